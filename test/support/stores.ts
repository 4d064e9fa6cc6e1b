/** Helpers for multi-arena stores: key placement and single-step execution. */
import { WAIT } from '../../src/store/lane.js';
import { MIB, messageOf, Rig } from './rig.js';
import { decodeResponses, encodeFrame, OP, type Request, type Response } from './wire.js';

export const ARENAS = 3;
/** Longer than the maximum time that a request waits for feed space or memory. */
export const BUSY_MS = 1100;
const FEED_BYTES = 4096;

/** Opens a rig with three arenas. */
export const openStore = (options = {}): Rig =>
  new Rig({ arenas: ARENAS, memoryBytes: 24 * MIB, lanes: 2, ...options });

/** The integers 0..`count`-1. */
export const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

export const keyBytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** The first `count` keys that map to `arena`. */
export function keysOf(rig: Rig, arena: number, count: number): string[] {
  const keys: string[] = [];
  for (let n = 0; keys.length < count; n++) {
    if (rig.store.arenaOf(keyBytes(`key ${n}`)) === arena) keys.push(`key ${n}`);
  }
  return keys;
}

/** One key for each arena. */
export const keyPerArena = (rig: Rig): string[] =>
  upTo(ARENAS).map((n) => keysOf(rig, n, 1)[0] ?? '');

/** Queues requests for a connection, with ids starting at `firstId`. */
export function push(
  rig: Rig,
  connection: number,
  requests: readonly Request[],
  firstId = 0,
): boolean {
  const frame = encodeFrame(requests.map((request, n) => ({ ...request, id: firstId + n })));
  return rig.lane.push(connection, rig.permissions, rig.nowMs, frame);
}

/** Calls `execute` once and returns its result and the output messages. */
export function execute(rig: Rig) {
  const result = rig.lane.execute(rig.nowMs);
  const messages: { connection: number; closeCode: number; responses: Response[] }[] = [];
  while (rig.lane.next()) {
    const { messageConnection: connection, closeCode } = rig.lane;
    messages.push({ connection, closeCode, responses: decodeResponses(messageOf(rig.lane)) });
  }
  return { result, messages };
}

/** The response ids in ascending order. */
export const idsOf = (responses: readonly Response[]): number[] =>
  responses.map(({ id }) => id).sort((a, b) => a - b);

/** Opens a store in which the feed of `arena` is full because it has no reader. */
export function openWithFullFeed(arena: number): Rig {
  const rig = openStore({ feedBytes: FEED_BYTES });
  rig.store.publish(true);
  const [key = ''] = keysOf(rig, arena, 1);
  // 40-byte records leave 16 of 4096 bytes, too few for another record.
  for (let n = 0; n < 110; n++) {
    push(rig, 1, [{ op: OP.SET, key, value: '' }]);
    if (execute(rig).result === WAIT) return rig;
  }
  throw new Error('the feed did not fill up');
}
