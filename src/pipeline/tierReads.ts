/**
 * Reads values that are only in the disk tier, responds to the requests that wait for them, and
 * promotes the values back into memory.
 *
 *   execute ─▶ pending reads ─▶ queue ─▶ read on the libuv thread pool
 *                                              │
 *        respond to waiting reads ◀────────────┤
 *        promote: a merge into the inbox ◀─────┘──▶ held requests run again behind it
 *
 * The thread keeps serving meanwhile. A read returns the version that was current when it executed,
 * whatever has happened to the key since. Concurrent requests for one value share a disk read.
 *
 * If the file is missing or damaged, the stub is dropped (provided it still points there) and the
 * requests run again: they find a newer location, a newer value or nothing. On a transient error
 * such as EMFILE the stub is kept and the requests fail.
 *
 * A value that was evicted before the log wrote it has no location yet. Its requests wait for the
 * log's next commit, and then run again.
 *
 * Memory is bounded. A session that waits for `MAX_PENDING_READ_BYTES` is paused until half of that
 * has been delivered and it is not backpressured. At `MAX_WAITING` waiting requests in total,
 * execution stops for all sessions.
 */

import type { Clock } from '../base/clock.js';
import { codeOf } from '../base/errors.js';
import { NO_LOCATION } from '../persistence/format/location.js';
import { encodeTierRequest } from '../persistence/tier/locationFrame.js';
import type { RecordReader } from '../persistence/tier/recordReader.js';
import type { WalState } from '../persistence/wal/walState.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { firstRequest } from '../protocol/requestReader.js';
import { encodeResponse, metaFlagsFor, type Response } from '../protocol/response.js';
import { STATUS } from '../protocol/status.js';
import {
  FLAG_INSPECT,
  FLAG_PEEK,
  FLAG_VERSION,
  OP_DROP_STUB,
  OP_MERGE,
  OP_PROMOTE,
  RESPONSE_HAS_VALUE,
} from '../protocol/wire.js';
import { TIER } from '../security/principal.js';
import type { Lane } from '../store/lane.js';
import { type PendingRead, takePendingReads } from '../store/pendingReads.js';
import { MAX_PENDING_READ_BYTES } from './sessions/limits.js';
import { LocalClient } from './sessions/localClient.js';
import type { Session } from './sessions/session.js';
import { COUNTER, increment, recordTierRead, type ThreadCounters } from './sharedState.js';

/** More than libuv has threads, to keep its pool busy. */
const MAX_CONCURRENT_READS = 16;
/** Charged per value on top of its length, so a session waits for at most 256 short values. */
const VALUE_OVERHEAD_BYTES = MAX_PENDING_READ_BYTES / 256;
const MAX_WAITING = 8192;
/** Any other read error means that the value is lost on this node. */
const TRANSIENT_ERRORS: ReadonlySet<string> = new Set(['EMFILE', 'ENFILE', 'ENOMEM', 'EAGAIN']);
/** The response buffer is reused unless it has grown beyond this. */
const KEEP_BYTES = 64 * 1024;

export interface TierReadsDeps {
  readonly reader: Pick<RecordReader, 'read'>;
  readonly log: { readonly walState: WalState } | undefined;
  readonly clock: Clock;
  readonly counters: ThreadCounters;
  readonly executor: {
    readonly sessions: readonly (Session | undefined)[];
    open(session: Session): void;
    respond(session: Session, responses: Uint8Array): void;
    submit(session: Session, frame: Uint8Array): void;
    resume(session: Session): void;
  };
  /** Restarts execution after `full` has stopped it. */
  readonly wake: () => void;
}

/** One disk read and the requests that wait for it. */
interface DiskRead {
  readonly name: string;
  readonly pending: PendingRead;
  readonly key: Uint8Array;
  readonly waiters: { readonly session: Session; readonly pending: PendingRead }[];
}

export class TierReads {
  readonly #deps: TierReadsDeps;
  readonly #localClient = new LocalClient(TIER);
  /** Bytes of the values that each session waits for. */
  readonly #pendingBytes = new WeakMap<Session, number>();
  readonly #frame = new FrameWriter();
  readonly #response = new FrameWriter();
  /** Keyed by location, version and key. */
  #diskReads = new Map<string, DiskRead>();
  #queue: DiskRead[] = [];
  #reading = 0;
  #waiting = 0;

  constructor(deps: TierReadsDeps) {
    this.#deps = deps;
    deps.executor.open(this.#localClient);
  }

  get idle(): boolean {
    return this.#waiting === 0 && this.#reading === 0;
  }

  /** Whether so many requests wait that execution must stop. */
  get full(): boolean {
    return this.#waiting >= MAX_WAITING;
  }

  /** Whether the session waits for too many bytes to be resumed. */
  holds(session: Session): boolean {
    return (this.#pendingBytes.get(session) ?? 0) > MAX_PENDING_READ_BYTES / 2;
  }

  /**
   * Takes the pending reads of the last `execute`, and must be called before anything else is
   * pushed to the lanes. Returns true if a session was paused.
   */
  collect(lanes: readonly Lane[]): boolean {
    let paused = false;
    for (const lane of lanes) {
      if (lane.pendingReadCount === 0) continue;
      for (const pending of takePendingReads(lane)) if (this.#take(pending)) paused = true;
    }
    return paused;
  }

  #take(pending: PendingRead): boolean {
    const session = this.#deps.executor.sessions[pending.connection];
    if (session === undefined) return false;
    this.#addWaiter({ session, pending });
    const pendingBytes = this.#addPendingBytes(session, weightOf(pending));
    this.#waiting++;
    if (!pending.blocking && pendingBytes < MAX_PENDING_READ_BYTES) return false;
    session.pause();
    return true;
  }

  #addPendingBytes(session: Session, bytes: number): number {
    const total = (this.#pendingBytes.get(session) ?? 0) + bytes;
    this.#pendingBytes.set(session, total);
    return total;
  }

  #addWaiter(waiter: { readonly session: Session; readonly pending: PendingRead }): void {
    const { pending } = waiter;
    const key = firstRequest(pending.request).key();
    const { file, offset, version } = pending;
    const name = `${file}:${offset}:${version}:${Buffer.from(key).toString('latin1')}`;
    const existing = this.#diskReads.get(name);
    if (existing !== undefined) {
      existing.waiters.push(waiter);
      return;
    }
    const diskRead = { name, pending, key, waiters: [waiter] };
    this.#diskReads.set(name, diskRead);
    const { log } = this.#deps;
    if (log !== undefined && file === NO_LOCATION.file && offset === NO_LOCATION.offset)
      log.walState.whenLocated((isSettled) => this.#onLogged(diskRead, isSettled));
    else if (this.#reading < MAX_CONCURRENT_READS) void this.#run(diskRead);
    else this.#queue.push(diskRead);
  }

  /** Lets the held requests run again. Their stub is dropped only if it still has no location. */
  #onLogged(diskRead: DiskRead, isSettled: boolean): void {
    this.#stopSharing(diskRead);
    if (isSettled || diskRead.waiters.some(isMerge)) this.#updateStub(OP_DROP_STUB, diskRead);
    else this.#onFailed(diskRead);
    this.#release(diskRead);
  }

  async #run(diskRead: DiskRead): Promise<void> {
    const { reader, clock, counters } = this.#deps;
    const { file, offset, version, length } = diskRead.pending;
    const lookup = { file, offset, version, length, key: diskRead.key };
    this.#reading++;
    const startMs = clock.monotonicMs();
    const found = await reader
      .read(lookup, (value) => this.#onFound(diskRead, value))
      .catch((error) => (TRANSIENT_ERRORS.has(codeOf(error) ?? '') ? false : undefined));
    recordTierRead(counters, (clock.monotonicMs() - startMs) * 1000);
    this.#reading--;
    this.#stopSharing(diskRead);
    // A merge brings its own value, so it should not fail because the old one is unreadable.
    if (found === undefined || (!found && diskRead.waiters.some(isMerge))) this.#onLost(diskRead);
    else if (!found) this.#onFailed(diskRead);
    this.#release(diskRead);
    const next = this.#queue.shift();
    if (next !== undefined) void this.#run(next);
  }

  /** Responding and promoting can execute further requests, which are too late to share a read. */
  #stopSharing(diskRead: DiskRead): void {
    if (this.#diskReads.get(diskRead.name) !== diskRead) return;
    this.#diskReads.delete(diskRead.name);
    // V8 links each outgrown table of a Map to its successor. Once one is in the old generation, no
    // scavenge frees anything that has been in the map since.
    if (this.#diskReads.size === 0) this.#diskReads = new Map();
  }

  /** Responds with the value and promotes it. */
  #onFound(diskRead: DiskRead, value: Uint8Array): true {
    const { waiters } = diskRead;
    const { clock, counters } = this.#deps;
    this.#stopSharing(diskRead);
    for (const { session, pending } of waiters) {
      if (pending.blocking || !session.isOpen) continue;
      this.#respond(session, hitOf(pending, value, clock.nowMs()));
    }
    increment(counters, COUNTER.tierHits, waiters.length);
    if (!waiters.every(isPeek)) this.#updateStub(OP_PROMOTE, diskRead, value);
    return true;
  }

  #updateStub(opcode: number, { key, pending }: DiskRead, value?: Uint8Array): void {
    this.#frame.clear();
    encodeTierRequest(this.#frame, opcode, { key, version: pending.version }, pending, value);
    this.#deps.executor.submit(this.#localClient, this.#frame.frame());
  }

  #respond(session: Session, response: Response): void {
    encodeResponse(this.#response, response);
    session.waitedFor = 'disk';
    this.#deps.executor.respond(session, this.#response.frame());
    this.#response.clear(KEEP_BYTES);
  }

  /** Drops the stub of an unreadable value and resubmits the waiting requests. */
  #onLost(diskRead: DiskRead): void {
    const { executor, counters } = this.#deps;
    increment(counters, COUNTER.tierLost);
    this.#updateStub(OP_DROP_STUB, diskRead);
    for (const { session, pending } of diskRead.waiters) {
      if (!pending.blocking && session.isOpen) executor.submit(session, pending.request);
    }
  }

  /** Fails the waiting requests. A held request has not run yet and is removed from its queue. */
  #onFailed({ waiters }: DiskRead): void {
    increment(this.#deps.counters, COUNTER.tierFailed);
    for (const { session, pending } of waiters) {
      // A held request that has left the queue is about to run and will retry the read.
      if (!session.isOpen || (pending.blocking && !session.execution.queue.remove(pending.request)))
        continue;
      const { id, opcode } = firstRequest(pending.request);
      this.#respond(session, { id, opcode, status: STATUS.INTERNAL });
    }
  }

  /** Releases the waiters' budgets and resumes the sessions that may continue. */
  #release({ waiters }: DiskRead): void {
    const { executor, wake } = this.#deps;
    const wasFull = this.full;
    for (const { session, pending } of waiters) {
      this.#waiting--;
      if (pending.blocking) session.waitedFor = 'disk';
      const wasHeld = this.holds(session);
      this.#addPendingBytes(session, -weightOf(pending));
      const isBelowLimit = wasHeld && !this.holds(session);
      if ((pending.blocking || isBelowLimit) && !session.isBackpressured) executor.resume(session);
    }
    if (wasFull && !this.full) wake();
  }
}

const weightOf = ({ length }: PendingRead): number => length + VALUE_OVERHEAD_BYTES;

/** An internal peek and an inspection are no access, so they do not promote the value. */
function isPeek({ pending }: { readonly pending: PendingRead }): boolean {
  if (pending.blocking) return false;
  const { flags } = firstRequest(pending.request);
  return (flags & (FLAG_PEEK | FLAG_VERSION)) === FLAG_PEEK || (flags & FLAG_INSPECT) !== 0;
}

const isMerge = ({ pending }: { readonly pending: PendingRead }): boolean =>
  firstRequest(pending.request).opcode === OP_MERGE;

/** The response to a read, exactly as the core would make it. */
function hitOf(pending: PendingRead, value: Uint8Array, nowMs: number): Response {
  const { itemVersion: version, expiryMs, kind } = pending;
  const { id, opcode, flags } = firstRequest(pending.request);
  return {
    id,
    status: STATUS.OK,
    opcode,
    flags: RESPONSE_HAS_VALUE | metaFlagsFor(flags, expiryMs),
    encoding: kind,
    version,
    ttlMs: Math.max(0, expiryMs - nowMs),
    expiryMs,
    body: value,
  };
}
