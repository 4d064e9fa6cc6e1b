import type { Arena } from '../../src/store/arena.js';
import type { StoreLane } from '../../src/store/lane.js';
import { DONE, type Lane, MORE } from '../../src/store/lane.js';
import { Store, type StoreOptions } from '../../src/store/store.js';
import { type Disk, pendingReadsOf, TIER_CONNECTION } from '../model/support/disk.js';
import {
  borrowNumberedFrame,
  decodeKeys,
  decodeResponses,
  FLAG,
  OP,
  type Request,
  type Response,
  textOf,
} from './wire.js';

/** Initial time of the test clock, in Unix milliseconds. */
export const START_MS = 1_750_000_000_000;

export const MIB = 1024 * 1024;

/** Permission masks: all client commands, and all commands including MERGE. */
export const CLIENT_PERMISSIONS = 0b1_1101_1111;
export const ALL_PERMISSIONS = 0b1_1111_1111;

/** A fixed SipHash key, so that runs are reproducible. */
export const HASH_KEY = Uint8Array.from({ length: 16 }, (_, index) => index * 7 + 1);

/** A copy of the current message of a lane. */
export function messageOf({ memory, messageAt, messageLength }: StoreLane): Uint8Array {
  return memory.slice(messageAt, messageAt + messageLength);
}

function storeOf(shared: Arena | Store | undefined): Store | undefined {
  if (shared === undefined || shared instanceof Store) return shared;
  return Store.attach({ runId: '', arenas: [shared.handle] });
}

export interface Message {
  connection: number;
  closeCode: number;
  bytes: Uint8Array;
}

/**
 * Test harness that drives the core synchronously: one store (with one arena by default), one lane,
 * and a manual clock.
 */
export class Rig {
  readonly store: Store;
  /** The first arena. */
  readonly arena: Arena;
  readonly lane: StoreLane;
  nowMs = START_MS;
  permissions = ALL_PERMISSIONS;
  /** The fake disk that holds evicted values, if the store has a tier. */
  disk: Disk | undefined;

  constructor(options: Partial<StoreOptions> = {}, laneIndex = 0, shared?: Arena | Store) {
    this.store =
      storeOf(shared) ??
      Store.create({
        memoryBytes: 16 * MIB,
        lanes: 1,
        maxValueBytes: MIB,
        hashKey: HASH_KEY,
        build: 'debug',
        ...options,
      });
    const [arena] = this.store.arenas;
    if (arena === undefined) throw new Error('the store has no arena');
    this.arena = arena;
    this.lane = this.store.openLane(laneIndex);
  }

  /** The lane of the first arena, for methods that only a single-arena lane has. */
  get firstLane(): Lane {
    const [lane] = this.lane.arenaLanes;
    if (lane === undefined) throw new Error('the store has no arena');
    return lane;
  }

  /** A rig on another lane of the same store, standing in for a second thread. */
  onLane(laneIndex: number): Rig {
    const rig = new Rig({}, laneIndex, this.store);
    rig.nowMs = this.nowMs;
    rig.disk = this.disk;
    return rig;
  }

  /** Executes all queued frames and returns the output messages in order. */
  drain(): Message[] {
    const messages: Message[] = [];
    for (let round = 0; round < 100_000; round++) {
      const result = this.lane.execute(this.nowMs);
      // Pending reads must be taken before any push and before `takeUnexecuted`.
      const reads = this.disk === undefined ? [] : pendingReadsOf(this.lane);
      while (this.lane.next()) {
        if (this.lane.messageConnection === TIER_CONNECTION) continue;
        messages.push({
          connection: this.lane.messageConnection,
          closeCode: this.lane.closeCode,
          bytes: messageOf(this.lane),
        });
      }
      if (reads.length > 0) {
        this.disk?.serve(this, reads, result === DONE, messages);
        continue;
      }
      if (result === DONE) return messages;
      if (result !== MORE) this.nowMs += 10;
    }
    throw new Error('the core did not finish executing');
  }

  /** Sends raw bytes as one frame. */
  send(bytes: Uint8Array, connection = 1): Message[] {
    if (!this.lane.push(connection, this.permissions, this.nowMs, bytes)) {
      throw new Error(`a frame of ${bytes.length} bytes does not fit into the inbox`);
    }
    return this.drain();
  }

  /** Sends `requests` as one frame and returns the responses in request order. */
  run(requests: readonly Request[]): Response[] {
    this.disk?.retried.clear();
    const inOrder = requests.map((): Response | undefined => undefined);
    let count = 0;
    for (const { closeCode, bytes } of this.send(borrowNumberedFrame(requests))) {
      if (closeCode !== 0) throw new Error(`closed with ${closeCode}`);
      for (const response of decodeResponses(bytes)) {
        inOrder[response.id] = response;
        count++;
      }
    }
    if (count !== requests.length || inOrder.includes(undefined)) {
      throw new Error(`${requests.length} requests got ${count} responses`);
    }
    this.disk?.write(this);
    this.drain();
    return inOrder as Response[];
  }

  call(request: Request): Response {
    const [response] = this.run([request]);
    if (response === undefined) throw new Error('no response');
    return response;
  }

  get(key: string | Uint8Array): string | undefined {
    return textOf(this.call({ op: OP.GET, key }).value);
  }

  meta(key: string | Uint8Array): Response {
    return this.call({ op: OP.GET, key, flags: FLAG.WITH_META });
  }

  set(key: string | Uint8Array, value: string | Uint8Array, more: Partial<Request> = {}): Response {
    const flags = (more.flags ?? 0) | FLAG.WITH_META;
    return this.call({ op: OP.SET, key, value, encoding: 1, ...more, flags });
  }

  delete(key: string | Uint8Array, more: Partial<Request> = {}): Response {
    return this.call({ op: OP.DELETE, key, ...more });
  }

  incr(key: string, more: Partial<Request> = {}): Response {
    return this.call({ op: OP.INCR, key, ...more });
  }

  clear(): Response {
    return this.call({ op: OP.CLEAR });
  }

  /** The keys of a full scan, as text, including duplicates. */
  scan(prefix = '', limit?: number): string[] {
    const keys: string[] = [];
    let cursor: bigint | undefined;
    do {
      const request: Request = { op: OP.SCAN, key: prefix };
      if (cursor !== undefined) request.cursor = cursor;
      if (limit !== undefined) request.limit = limit;
      const response = this.call(request);
      if (response.status !== 0) throw new Error(`scan returned status ${response.status}`);
      keys.push(...decodeKeys(response.body).map((key) => textOf(key) ?? ''));
      cursor = response.cursor;
    } while (cursor !== undefined && cursor !== 0n);
    return keys;
  }
}
