/** Reads a simulated node's store behind the back of its pipeline. */
import { storedKey } from '../../src/base/databases.js';
import { joinPacked } from '../../src/protocol/packed.js';
import { nextPartCursor, readPartRequest } from '../../src/protocol/parts.js';
import { requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
  PART_HEADER_BYTES,
} from '../../src/protocol/wire.js';
import type { StoreLane } from '../../src/store/lane.js';
import type { Store } from '../../src/store/store.js';

/** The state of a key on one node. */
export interface KeyState {
  readonly status: number;
  readonly version: bigint;
  /** Decoded as Latin-1. */
  readonly value: string;
  /** Unix milliseconds; absent if the key does not expire. */
  readonly expiryMs?: number;
}

/** Reads the state of a key without side effects, on a lane that no pipeline uses. */
export function peekKey(
  store: Store,
  lane: StoreLane,
  nowMs: number,
  key: string,
  database = 0,
): KeyState {
  const flags = FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY;
  const permissions = store.constant('PERMISSIONS_ALL');
  const reader = new ResponseReader();
  const read = (frame: Uint8Array): Uint8Array => {
    if (!lane.push(1, permissions, nowMs, frame)) throw new Error('the inbox is full');
    lane.execute(nowMs);
    if (!lane.next()) throw new Error('the core returned no response');
    reader.reset(lane.memory, lane.messageAt, lane.messageLength);
    reader.next();
    return Buffer.from(reader.body());
  };
  let value = read(requestFrame({ id: 0, opcode: OP_GET, flags, key, database }));
  const version = reader.version() ?? 0n;
  const expiryMs = reader.expiryMs();
  if (reader.status === STATUS.TOO_LARGE) {
    const parts: Uint8Array[] = [];
    const stored = storedKey(database, Buffer.from(key));
    do parts.push(read(readPartRequest(stored, nextPartCursor(reader))));
    while (nextPartCursor(reader) !== 0n);
    value = joinPacked(parts.slice(0, -1).map((part) => part.subarray(PART_HEADER_BYTES)));
  }
  const state = { status: reader.status, version, value: Buffer.from(value).toString('latin1') };
  return expiryMs === 0 ? state : { ...state, expiryMs };
}
