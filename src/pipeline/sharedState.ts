/**
 * The memory that all threads of a node share besides the arena: the node's lifecycle state, the
 * counter of the siblings' dots, the numbers of open connections and sockets, and one block of
 * counters per lane that only its thread writes. A block ends with the lane's `RequestTable`.
 *
 *    0            8            16       32                  576            1088
 *   +------------+------------+--------+-------------------+--------------+-----------------+ …
 *   | state      | last dot   | flags, | wait reason       | connections, | lane 0 counters |
 *   | i32 atomic | u64 atomic | counts | i32 length, UTF-8 | sockets      | f64 each        |
 *   +------------+------------+--------+-------------------+--------------+-----------------+ …
 *
 * Each block has a single writer and needs no atomics. A reader on another thread may see two
 * counters from different moments, but never a torn value (they are aligned 8-byte words).
 */
import { HISTOGRAM_WORDS, recordLatency } from '../base/latencyHistogram.js';
import { ERROR_CODES } from '../protocol/resp/errorCodes.js';
import { RULES } from '../security/audit.js';
import { LANES_MAX } from '../store/geometry.js';
import { REQUEST_TABLE_BYTES, RequestTable } from './requestStats/requestTable.js';

export const STARTING = 0;
export const SERVING = 1;
/** The node finishes the requests in progress and then stops. */
export const DRAINING = 2;

/** A thread is *busy* once an attempt at a call has run for this long. */
export const BUSY_THREAD_MS = 250;
/** A thread is *blocked* once its write to the data log has taken this long. */
const BLOCKED_WRITE_MS = 250;

const STATE = 0;
const LAST_DOT_AT = 8;
const RAFT_CATCHING_UP = 4;
const SCRIPT_FLUSHES = 5;
const SLOW_LOG_IDS = 7;
const WAIT_REASON_LENGTH = 8;
const WAIT_REASON_AT = 36;
const WAIT_REASON_END = 576;
/** A word per lane, and no total: a thread can be terminated between any two updates. */
const CONNECTIONS = WAIT_REASON_END / 4;
const SOCKETS = CONNECTIONS + LANES_MAX;
const HEADER_BYTES = 4 * (SOCKETS + LANES_MAX);

/** The per-thread counters and gauges, in storage order. */
export const COUNTER_NAMES = [
  'opened',
  'closed',
  'rejected',
  'peerLinks',
  'closedText',
  'closedTooBig',
  'closedMalformed',
  'closedUnauthenticated',
  'closedFrameTimeout',
  'closedPipelined',
  'closedSlow',
  'closedUnavailable',
  'framesIn',
  'messagesOut',
  'bytesIn',
  'bytesOut',
  'http2xx',
  'http3xx',
  'http4xx',
  'http5xx',
  'batches',
  'memoryWaits',
  'loopDelayP50Us',
  'loopDelayP99Us',
  'loopDelayMaxUs',
  'heapCompactions',
  'heapCompactionMs',
  'tierHits',
  'tierLost',
  'tierFailed',
  'tierReads',
  'topologyVersion',
  'viewGeneration',
  'blockedClients',
  'subscribers',
  'subscribedChannels',
  'subscribedPatterns',
  'subscribedShardChannels',
  'trackingClients',
  'trackedKeys',
  'trackedItems',
  // The Unix time at which the running attempt at a call began, or 0.
  'attemptStartMs',
  // The Unix time at which the thread's write to the data log began, or 0.
  'logWriteStartMs',
  // The supervisor keeps these three, in the main thread's block.
  'threadFailures',
  'stuckThreads',
  'unavailableThreads',
  ...RULES.map((rule) => `refused_${rule}` as const),
  ...ERROR_CODES.map((code) => `respErrors_${code}` as const),
] as const;

export type CounterName = (typeof COUNTER_NAMES)[number];

/** The index of each counter in `ThreadCounters`. */
export const COUNTER = Object.fromEntries(
  COUNTER_NAMES.map((name, index) => [name, index]),
) as Readonly<Record<CounterName, number>>;

/** Index of the histogram of tier reads in `ThreadCounters`. */
export const TIER_HISTOGRAM_AT = COUNTER_NAMES.length;

const COUNTERS_WORDS = TIER_HISTOGRAM_AT + HISTOGRAM_WORDS;
/** Rounded up to whole cache lines to avoid false sharing between threads. */
const COUNTERS_BYTES = Math.ceil((COUNTERS_WORDS * 8) / 64) * 64;
const LANE_BYTES = COUNTERS_BYTES + REQUEST_TABLE_BYTES;

/** One thread's counters, indexed by `COUNTER`, followed by the histogram of tier reads. */
export type ThreadCounters = Float64Array<SharedArrayBuffer>;

export function increment(counters: ThreadCounters, at: number, amount = 1): void {
  counters[at] = (counters[at] ?? 0) + amount;
}

export function recordTierRead(counters: ThreadCounters, latencyUs: number): void {
  increment(counters, COUNTER.tierReads);
  recordLatency(counters, TIER_HISTOGRAM_AT, latencyUs);
}

/** A view of the shared memory; each thread constructs its own from the same buffer. */
export class SharedState {
  readonly buffer: SharedArrayBuffer;
  readonly lanes: number;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #lastDot: BigUint64Array<SharedArrayBuffer>;
  readonly #counters: (ThreadCounters | undefined)[] = [];
  readonly #requests: (RequestTable | undefined)[] = [];

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.lanes = (buffer.byteLength - HEADER_BYTES) / LANE_BYTES;
    this.#words = new Int32Array(buffer, 0, HEADER_BYTES / 4);
    this.#lastDot = new BigUint64Array(buffer, LAST_DOT_AT, 1);
  }

  static create(lanes: number): SharedState {
    return new SharedState(new SharedArrayBuffer(HEADER_BYTES + lanes * LANE_BYTES));
  }

  /** `STARTING`, `SERVING` or `DRAINING`. */
  get state(): number {
    return Atomics.load(this.#words, STATE);
  }

  set state(state: number) {
    Atomics.store(this.#words, STATE, state);
  }

  /** Whether the node has yet to become a voter in some of its Raft groups. */
  get isRaftCatchingUp(): boolean {
    return Atomics.load(this.#words, RAFT_CATCHING_UP) === 1;
  }

  set isRaftCatchingUp(isCatchingUp: boolean) {
    Atomics.store(this.#words, RAFT_CATCHING_UP, Number(isCatchingUp));
  }

  /**
   * Why the node has no cluster yet; empty if that is not known. A long text is truncated, and a
   * read during a write may mix two texts, so it is only for display.
   */
  get waitReason(): string {
    const length = Atomics.load(this.#words, WAIT_REASON_LENGTH);
    return Buffer.from(this.buffer, WAIT_REASON_AT, length).toString();
  }

  set waitReason(reason: string) {
    const bytes = Buffer.from(this.buffer, WAIT_REASON_AT, WAIT_REASON_END - WAIT_REASON_AT);
    Atomics.store(this.#words, WAIT_REASON_LENGTH, bytes.write(reason));
  }

  /** How often SCRIPT FLUSH has emptied the node's script cache. */
  get scriptFlushes(): number {
    return Atomics.load(this.#words, SCRIPT_FLUSHES);
  }

  countScriptFlush(): void {
    Atomics.add(this.#words, SCRIPT_FLUSHES, 1);
  }

  /** Counts from 0 in each run, across all threads, and wraps around after 2^32. */
  nextSlowLogId(): number {
    return Atomics.add(this.#words, SLOW_LOG_IDS, 1) >>> 0;
  }

  /** Open connections of clients across all threads. */
  get connections(): number {
    return this.#sumOverLanes(CONNECTIONS);
  }

  /** Counts a new connection, or returns false if there are already `limit`. */
  tryAddConnection(lane: number, limit: number): boolean {
    Atomics.add(this.#words, CONNECTIONS + lane, 1);
    if (this.connections <= limit) return true;
    this.removeConnection(lane);
    return false;
  }

  removeConnection(lane: number): void {
    Atomics.sub(this.#words, CONNECTIONS + lane, 1);
  }

  /** Accepted sockets across all threads. */
  get sockets(): number {
    return this.#sumOverLanes(SOCKETS);
  }

  /** Returns the new total. */
  addSockets(lane: number, count: number): number {
    Atomics.add(this.#words, SOCKETS + lane, count);
    return this.sockets;
  }

  #sumOverLanes(first: number): number {
    let total = 0;
    for (let lane = 0; lane < this.lanes; lane++) total += Atomics.load(this.#words, first + lane);
    return total;
  }

  /** Counts all connections and sockets of a dead thread as closed. */
  releaseLane(lane: number): void {
    const counters = this.counters(lane);
    for (const first of [CONNECTIONS, SOCKETS]) Atomics.store(this.#words, first + lane, 0);
    counters[COUNTER.closed] = counters[COUNTER.opened] ?? 0;
    const { peerLinks, blockedClients, trackingClients, trackedKeys, trackedItems } = COUNTER;
    for (const gauge of [peerLinks, blockedClients, trackingClients, trackedKeys, trackedItems])
      counters[gauge] = 0;
    counters[COUNTER.attemptStartMs] = counters[COUNTER.logWriteStartMs] = 0;
  }

  /** Counts from 1 in each run, across all threads and keys. */
  nextDotCounter(): bigint {
    return Atomics.add(this.#lastDot, 0, 1n) + 1n;
  }

  /** I/O threads that have not responded for `thread-timeout`. */
  get stuckThreads(): number {
    return this.counters(0)[COUNTER.stuckThreads] ?? 0;
  }

  /**
   * A node sends neither gossip nor Raft messages while a thread is stuck or blocked by the disk.
   * Its peers then treat it like a paused process, and take over if that lasts.
   */
  isSilent(nowMs: number): boolean {
    return (
      this.stuckThreads > 0 || this.#hasLasted(COUNTER.logWriteStartMs, BLOCKED_WRITE_MS, nowMs)
    );
  }

  /** Whether a thread serves no socket because of a long call. A stuck one is not expected back. */
  hasBusyThread(nowMs: number): boolean {
    return this.#hasLasted(COUNTER.attemptStartMs, BUSY_THREAD_MS, nowMs) && !this.isSilent(nowMs);
  }

  /** Whether any thread's `counter` has a start time that is at least `forMs` ago. */
  #hasLasted(counter: number, forMs: number, nowMs: number): boolean {
    for (let lane = 0; lane < this.lanes; lane++) {
      const startMs = this.counters(lane)[counter] ?? 0;
      if (startMs !== 0 && nowMs - startMs >= forMs) return true;
    }
    return false;
  }

  /** Whether the node has I/O threads, but none of them takes connections. */
  get areAllThreadsUnavailable(): boolean {
    return this.lanes > 1 && this.counters(0)[COUNTER.unavailableThreads] === this.lanes - 1;
  }

  /** The lowest topology version that any thread routes by. */
  get minTopologyVersion(): number {
    return this.#minOf(COUNTER.topologyVersion);
  }

  /** The lowest `ClusterView.generation` that any thread routes by. */
  get minViewGeneration(): number {
    return this.#minOf(COUNTER.viewGeneration);
  }

  #minOf(counter: number): number {
    let min = Number.POSITIVE_INFINITY;
    for (let lane = 0; lane < this.lanes; lane++)
      min = Math.min(min, this.counters(lane)[counter] ?? 0);
    return min;
  }

  counters(lane: number): ThreadCounters {
    const at = HEADER_BYTES + lane * LANE_BYTES;
    this.#counters[lane] ??= new Float64Array(this.buffer, at, COUNTERS_WORDS);
    return this.#counters[lane];
  }

  requests(lane: number): RequestTable {
    const at = HEADER_BYTES + lane * LANE_BYTES + COUNTERS_BYTES;
    this.#requests[lane] ??= new RequestTable(this.buffer, at);
    return this.#requests[lane];
  }
}
