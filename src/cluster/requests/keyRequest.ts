/** A request for one key that has left the local fast path, and its progress in the coordinator. */
import { routingSlotOf } from '../../base/slot.js';
import type { MemoryReservation } from '../../pipeline/sessions/memoryBudget.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { isCall, isRead } from '../../protocol/commands.js';
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { TYPE_MASK } from '../../protocol/wire.js';
import { hashKey, type OrderedRequest } from './keyOrder.js';
import type { OwnerSet } from './quorum/ownerSets.js';

/** Applies to requests without a deadline. */
export const DEFAULT_TIMEOUT_MS = 5000;

/** Node serves buffers up to this size from its pool. */
const PIECE_BYTES = 4095;

/**
 * Copies the requests of one frame in pieces that several of them share, because a buffer per
 * request costs more than routing it. One waiting request must not retain a large frame.
 */
export class FrameCopier {
  /** The offset in the frame at which the latest piece starts. */
  offset = 0;
  readonly #frame: Uint8Array;
  #piece: Uint8Array | undefined;

  constructor(frame: Uint8Array) {
    this.#frame = frame;
  }

  /** Returns a piece that includes `frame[at, end)`. Calls must be in ascending order. */
  copy(at: number, end: number): Uint8Array {
    if (this.#piece !== undefined && end <= this.offset + this.#piece.length) return this.#piece;
    const frame = this.#frame;
    const length = Math.min(frame.length - at, Math.max(end - at, PIECE_BYTES));
    this.offset = at;
    this.#piece = Buffer.allocUnsafe(length);
    this.#piece.set(length === frame.length ? frame : frame.subarray(at, at + length));
    return this.#piece;
  }
}

/** Identifies the key in `bytes[at, end)` for `keyOrder.ts`. `unsharded` is the view's mask. */
export function orderHashOf(
  session: Session,
  unsharded: number,
  bytes: Uint8Array,
  at: number,
  end: number,
): number {
  // A CALL can use every key of its slot, so the sessions that send them are ordered by slot.
  return session.routesToMaster
    ? routingSlotOf(unsharded, bytes, at, end)
    : hashKey(bytes, at, end);
}

export class KeyRequest implements OrderedRequest<KeyRequest> {
  readonly session: Session;
  readonly id: number;
  readonly opcode: number;
  readonly flags: number;
  /** The item type that a read asks for; 0 for a plain value. */
  readonly type: number;
  readonly level: ConsistencyLevel;
  readonly isRead: boolean;
  /** The size of the request in bytes. */
  readonly length: number;
  /** A copy of part of the frame, and the offsets of the request and its key in that copy. */
  readonly buffer: Uint8Array;
  readonly at: number;
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly keyHash: number;
  readonly timeoutMs: number;
  /** On the monotonic clock. That of a Redis command moves during a long call. */
  deadlineMs: number;

  /** See `RoutedRequest`. */
  routesToMaster: boolean;
  /** `queued`: behind earlier requests for its key. `waiting`: for other nodes or for time. */
  state: 'new' | 'queued' | 'waiting' | 'finished' = 'new';
  next: KeyRequest | undefined;
  followsRemoteWrite = false;
  precedence = 0;
  /** The request's share of the memory budget. Set once it is `queued` or `waiting`. */
  reservation: MemoryReservation | undefined;
  /** The cached result of `OwnerSets.ofRequest`, valid until the topology changes. */
  owners: OwnerSet | undefined;
  /** The session's earlier local requests have been executed. */
  followsLocalRequests = false;
  /** A batch (`readBatch.ts`) could not resolve this read, so `quorumRead.ts` takes it. */
  hasLeftBatch = false;
  /** The request was relayed before, and has waited long enough to be hedged at once. */
  isOverdue = false;
  /**
   * For a read that is retried after a later write of its connection may have run: the Unix time in
   * ms before which its key's version must be, or else the read could have seen that write.
   */
  writtenBeforeMs: number | undefined;
  /** For a write or a call above level `one`; see `versionCheck.ts`. */
  versionCheck: 'due' | 'running' | 'passed' | 'failed' = 'due';
  /** The version check has found that the owners differ in a value which is not a collection. */
  needsRepair = false;
  /** For a call above level `one`: the stored keys that it names, once they are known. */
  callKeys: readonly Uint8Array[] | undefined;
  /** A write must not be executed before this node's clock reaches this Unix time in ms. */
  notBeforeMs = 0;

  /** Copies the reader's current request. `nowMs` is on the monotonic clock. */
  constructor(
    session: Session,
    copier: FrameCopier,
    reader: RequestReader,
    level: ConsistencyLevel,
    nowMs: number,
    unsharded: number,
  ) {
    const { at, end } = reader;
    this.session = session;
    this.routesToMaster = session.routesToMaster;
    this.id = reader.id;
    this.opcode = reader.opcode;
    this.flags = reader.flags;
    this.type = reader.encoding & TYPE_MASK;
    this.level = level;
    this.isRead = isRead(reader.opcode);
    this.buffer = copier.copy(at, end);
    this.at = at - copier.offset;
    this.length = end - at;
    this.keyAt = reader.keyAt - copier.offset;
    this.keyEnd = reader.valueAt - copier.offset;
    this.keyHash = orderHashOf(session, unsharded, this.buffer, this.keyAt, this.keyEnd);
    this.timeoutMs = reader.deadlineMs || DEFAULT_TIMEOUT_MS;
    this.deadlineMs = nowMs + this.timeoutMs;
  }

  #key: Uint8Array | undefined;

  /** Whether this is a read that returns a stored item, so that several owners can answer it. */
  get isPlainRead(): boolean {
    return this.isRead && !isCall(this.opcode);
  }

  /** Whether it needs the master and has no deadline of its own, like a Redis command. */
  get waitsLikeRedis(): boolean {
    return this.session.routesToMaster && this.timeoutMs === DEFAULT_TIMEOUT_MS;
  }

  /** A view of the whole request. */
  get bytes(): Uint8Array {
    const { buffer, at, length } = this;
    return length === buffer.length ? buffer : buffer.subarray(at, at + length);
  }

  get key(): Uint8Array {
    this.#key ??= this.buffer.subarray(this.keyAt, this.keyEnd);
    return this.#key;
  }
}

/** Joins the requests to one frame, which is a copy unless they are adjacent in their buffer. */
export function frameOf(requests: readonly KeyRequest[]): Uint8Array {
  const { buffer, at } = requests[0] as KeyRequest;
  let length = 0;
  let areAdjacent = true;
  for (const request of requests) {
    areAdjacent &&= request.buffer === buffer && request.at === at + length;
    length += request.length;
  }
  if (areAdjacent) return buffer.subarray(at, at + length);
  return Buffer.concat(
    requests.map(({ bytes }) => bytes),
    length,
  );
}
