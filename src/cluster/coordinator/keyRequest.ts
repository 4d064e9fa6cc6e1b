/** A request for one key that has left the local fast path, and its progress in the coordinator. */
import type { MemoryReservation } from '../../pipeline/memoryBudget.js';
import type { Session } from '../../pipeline/session.js';
import { isRead } from '../../protocol/commands.js';
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { hashKey, type OrderedRequest } from './keyOrder.js';

/** Applies to requests without a deadline. */
const DEFAULT_TIMEOUT_MS = 5000;

export class KeyRequest implements OrderedRequest<KeyRequest> {
  readonly session: Session;
  readonly id: number;
  readonly opcode: number;
  readonly flags: number;
  readonly level: ConsistencyLevel;
  readonly isRead: boolean;
  /** A copy of the whole request, and the position of the key in it. */
  readonly bytes: Uint8Array;
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly keyHash: number;
  readonly timeoutMs: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number;

  /** `queued`: behind earlier requests for its key. `waiting`: for other nodes or for time. */
  state: 'new' | 'queued' | 'waiting' | 'finished' = 'new';
  next: KeyRequest | undefined;
  /** Set unless the state is `new`. */
  reservation: MemoryReservation | undefined;
  /** The session's earlier local requests have been executed. */
  followsLocalRequests = false;
  /** A batch could not resolve it, so it reads the owners on its own. */
  hasLeftBatch = false;
  /** For a write above level `one`; see `versionCheck.ts`. */
  versionCheck: 'due' | 'running' | 'passed' | 'failed' = 'due';
  /** A write must not be executed before this node's clock reaches this Unix time in ms. */
  notBeforeMs = 0;

  /** Copies the reader's current request. `nowMs` is on the monotonic clock. */
  constructor(
    session: Session,
    frame: Uint8Array,
    reader: RequestReader,
    level: ConsistencyLevel,
    nowMs: number,
  ) {
    const { at, end } = reader;
    this.session = session;
    this.id = reader.id;
    this.opcode = reader.opcode;
    this.flags = reader.flags;
    this.level = level;
    this.isRead = isRead(reader.opcode);
    // Node's pool serves small buffers; an ArrayBuffer each would cost more than all the routing.
    this.bytes = Buffer.allocUnsafe(end - at);
    this.bytes.set(end - at === frame.length ? frame : frame.subarray(at, end));
    this.keyAt = reader.keyAt - at;
    this.keyEnd = reader.valueAt - at;
    this.keyHash = hashKey(frame, reader.keyAt, reader.valueAt);
    this.timeoutMs = reader.deadlineMs || DEFAULT_TIMEOUT_MS;
    this.deadlineMs = nowMs + this.timeoutMs;
  }

  #key: Uint8Array | undefined;

  get key(): Uint8Array {
    this.#key ??= this.bytes.subarray(this.keyAt, this.keyEnd);
    return this.#key;
  }
}
