/**
 * Replication progress per peer, in memory shared by all threads. Server threads read it to decide
 * when enough replicas have acknowledged a write.
 *
 *   header  0 change counter i32 | 4 wake counter i32 | 8 row count i32 | 12 sleep flag i32
 *           16 run id u64 | 24 round u64 | 32 skew i32, ms | 36 max skew i32, ms
 *           40 future writes rejected i32 | 44 `ReplicaState` | 52 row sequence i32
 *           56 cluster time minus monotonic time i32, ms | 60 late writes i32
 *           64 time of the peers' highest version u64, ms | 72 resync requests i32
 *           76 completed resyncs i32 | 80 fan-out requested i32 | 84 release requested i32
 *           88 clock spread i32, ms | 92 missed writes of all rows i32 | 96 busy i32
 *           100 tick requested i32 | 104 number of feeds i32
 *           124 changes of the peers' state flags i32 | 128 rows
 *   row     0 id length u32 | 4 generation i32 | 8 connected i32 | 12 repaired generation i32
 *           16 id, 64 bytes | 80 peer's run id u64 | 88 acked round u64
 *           96 repair requested i32 | 100 peer's state flags i32 | 104 reached round u64
 *           112 copying i32 | 116 missed writes i32 | 120 their executors, a mask i32
 *           124 busy i32 | 128 position u32 per feed
 *
 * The `DurableState`, the `ForwardedWrites` and the `FeedShares` follow the rows.
 *
 * There is one feed per lane and arena. A position means that the peer has applied every write up
 * to there for the keys it owns. The stream generation increases when writes for a peer are
 * dropped, or when it lags so far that positions could wrap (`fanOut.ts`). Positions reached
 * afterwards say nothing about earlier writes. Waiters block on the change counter, and use the
 * wake counter to wake the replicator.
 *
 * When all rows are taken, a new peer reuses the row of a former member. The row sequence changes
 * before and after, which invalidates each thread's cached row index.
 *
 * For read-your-writes, the round is a single position over all feeds: a write acknowledged during
 * round n is on every owner that has acknowledged round n + 1. Rounds restart with each run id. The
 * repaired generation covers the opposite direction: it is the peer's stream generation up to which
 * this node has repaired all writes that the peer dropped. The reached round is the peer's latest
 * round that this node is known to have completely.
 */
import type { Clock } from '../../base/clock.js';
import { Futex } from '../../base/futex.js';
import { SleepFlag } from '../../base/sleepFlag.js';
import { DURABLE_STATE_BYTES, DurableState } from './durableState.js';
import { FeedShares, feedSharesBytes } from './feedShares.js';
import { FORWARDED_WRITES_BYTES, ForwardedWrites, ROWS_MAX } from './forwardedWrites.js';
import { hasReadOnlyFlag, hasRecoveringFlags, ReplicaState } from './replicaState.js';

const CHANGE_COUNT = 0;
const WAKE_COUNT = 1;
const ROWS = 2;
const SLEEP_FLAG = 3;
const RUN_ID_AT = 16;
const ROUND_AT = 24;
const SKEW = 8;
const MAX_SKEW = 9;
const FUTURE_WRITES_REJECTED = 10;
const REPLICA_STATE = 11;
const REPLICA_STATE_END = 13;
const ROW_SEQUENCE = 13;
const CLUSTER_TIME_OFFSET = 14;
const LATE_WRITES = 15;
const RESYNC_REQUESTS = 18;
const RESYNCED = 19;
const FAN_OUT_REQUESTED = 20;
const RELEASE_REQUESTED = 21;
const CLOCK_SPREAD = 22;
const ALL_MISSED_WRITES = 23;
const SELF_BUSY = 24;
const TICK_REQUESTED = 25;
const FEEDS = 26;
const PEER_STATE_CHANGES = 31;
/** Disables the skew limit. */
const UNLIMITED_SKEW_MS = 2 ** 31 - 1;
const PEER_VERSION_MS_AT = 64;
const HEADER_BYTES = 128;
const ROW_HEADER_BYTES = 128;
const GENERATION = 1;
const CONNECTED = 2;
const REPAIRED_GENERATION = 3;
const ID_AT = 16;
const PEER_RUN_ID_AT = 80;
const ACKED_ROUND_AT = 88;
const REACHED_ROUND_AT = 104;
/** The bits above hold part of the run id, because a thread may store a round of an ended run. */
const ROUND_BITS = 44;
const REPAIR_REQUESTED = 24;
const PEER_STATE = 25;
const COPYING = 28;
const MISSED_WRITES = 29;
const EXECUTORS = 30;
const BUSY = 31;
/** Placeholder for an unknown run id. */
export const NO_RUN_ID = '0'.repeat(16);
/** The repaired generation until the first repair from the peer's current run. */
const NO_GENERATION = -1;
const ID_BYTES_MAX = 64;
const TRAILER_BYTES = DURABLE_STATE_BYTES + FORWARDED_WRITES_BYTES;

/** A view of the shared buffer. Each thread constructs its own. */
export class ReplicationProgress {
  readonly buffer: SharedArrayBuffer;
  readonly replicaState: ReplicaState;
  readonly durable: DurableState;
  readonly forwardedWrites: ForwardedWrites;
  readonly shares: FeedShares;
  /** Set while the replicator does not poll the feeds. */
  readonly sleepFlag: SleepFlag;
  /** Notified when the progress changes. Read its value before checking progress. */
  readonly changed: Futex;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;
  readonly #rowWords: number;
  readonly #wake: Futex;
  /** This thread's cached row index, by node id. */
  readonly #rows = new Map<string, number>();
  #rowSequence = 0;
  #clockCheckedMs = 0;
  #isBatching = false;
  #hasBatchedChanges = false;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Int32Array(buffer);
    this.#longs = new BigUint64Array(buffer);
    this.replicaState = new ReplicaState(this.#words.subarray(REPLICA_STATE, REPLICA_STATE_END));
    this.changed = new Futex(this.#words, CHANGE_COUNT);
    this.#wake = new Futex(this.#words, WAKE_COUNT);
    this.sleepFlag = new SleepFlag(this.#words, SLEEP_FLAG);
    const sharesAt = buffer.byteLength - feedSharesBytes(this.#words[FEEDS] as number);
    const rowsEnd = sharesAt - TRAILER_BYTES;
    this.shares = new FeedShares(buffer, sharesAt);
    this.durable = new DurableState(buffer, rowsEnd);
    this.forwardedWrites = new ForwardedWrites(buffer, rowsEnd + DURABLE_STATE_BYTES);
    this.#rowWords = (rowsEnd - HEADER_BYTES) / 4 / ROWS_MAX;
  }

  /** Allocates the shared buffer. `runId` is 16 hex digits. */
  static create(
    feeds: number,
    runId = NO_RUN_ID,
    maxSkewMs = UNLIMITED_SKEW_MS,
  ): ReplicationProgress {
    const rowBytes = ROW_HEADER_BYTES + Math.ceil(feeds / 16) * 64;
    const bytes = HEADER_BYTES + ROWS_MAX * rowBytes + TRAILER_BYTES + feedSharesBytes(feeds);
    const buffer = new SharedArrayBuffer(bytes);
    new Int32Array(buffer)[FEEDS] = feeds;
    const progress = new ReplicationProgress(buffer);
    progress.#longs[RUN_ID_AT / 8] = BigInt(`0x${runId}`);
    progress.#words[MAX_SKEW] = Math.min(maxSkewMs, UNLIMITED_SKEW_MS);
    return progress;
  }

  /** This node's run id, as 16 hex digits. */
  get runId(): string {
    return hexOf(this.#longs[RUN_ID_AT / 8] ?? 0n);
  }

  get maxSkewMs(): number {
    return this.#words[MAX_SKEW] ?? 0;
  }

  /**
   * How far ahead of `nowMs` a replicated version may be. That is the skew limit, counted from the
   * peers' highest version if a clock that has since been corrected put it beyond that limit.
   */
  maxVersionLeadMs(nowMs: number): number {
    const { maxSkewMs } = this;
    const leadMs = Number(Atomics.load(this.#longs, PEER_VERSION_MS_AT / 8)) - nowMs;
    return leadMs > maxSkewMs ? leadMs + maxSkewMs : maxSkewMs;
  }

  /** Records the time of a version held by a peer whose clock is right. Main thread only. */
  raisePeerVersionTime(timeMs: number): void {
    if (timeMs > Atomics.load(this.#longs, PEER_VERSION_MS_AT / 8))
      Atomics.store(this.#longs, PEER_VERSION_MS_AT / 8, BigInt(timeMs));
  }

  /** How far this node's clock is ahead of the cluster median; negative if behind. */
  get skewMs(): number {
    return Atomics.load(this.#words, SKEW);
  }

  setSkew(skewMs: number): void {
    const clamped = Math.max(-UNLIMITED_SKEW_MS, Math.min(UNLIMITED_SKEW_MS, Math.round(skewMs)));
    Atomics.store(this.#words, SKEW, clamped);
  }

  /** By how much the clocks of any two members may differ, as last measured. */
  get clockSpreadMs(): number {
    return Atomics.load(this.#words, CLOCK_SPREAD);
  }

  /** A clock that is further off than `maxSkewMs` stamps no writes. */
  setClockSpread(spreadMs: number): void {
    const limitMs = Math.min(2 * this.maxSkewMs, UNLIMITED_SKEW_MS);
    Atomics.store(this.#words, CLOCK_SPREAD, Math.min(Math.ceil(spreadMs), limitMs));
  }

  /** Records the cluster's median time as an offset from the process-wide monotonic clock. */
  setClusterTime(clusterMs: number, monotonicMs: number): void {
    Atomics.store(this.#words, CLUSTER_TIME_OFFSET, (clusterMs - monotonicMs) | 1);
  }

  /**
   * Lets any thread detect a clock jump before the main thread does. Otherwise every write until
   * then would get a wrong timestamp. `nowMs` is the wall time just read.
   */
  detectClockJump(nowMs: number, clock: Clock): void {
    if (nowMs === this.#clockCheckedMs) return;
    this.#clockCheckedMs = nowMs;
    const offsetMs = Atomics.load(this.#words, CLUSTER_TIME_OFFSET);
    const skewMs = (nowMs - clock.monotonicMs() - offsetMs) | 0;
    if (offsetMs === 0 || Math.abs(skewMs) <= this.maxSkewMs || this.isSkewExceeded) return;
    // A pause between the two clock reads looks like a jump back, but not in the opposite order.
    const monotonicMs = clock.monotonicMs();
    this.setSkew(skewMs > 0 ? skewMs : Math.min(0, (clock.nowMs() - monotonicMs - offsetMs) | 0));
  }

  /** Whether this replica may take part in quorum reads. */
  get countsForQuorum(): boolean {
    return !this.replicaState.isRecovering && !this.isSkewExceeded;
  }

  /**
   * Records that writes arrived under an older topology, so current owners may have missed them.
   */
  markLateWrites(): void {
    Atomics.store(this.#words, LATE_WRITES, 1);
    this.requestTick();
  }

  /** Returns and clears the flag set by `markLateWrites`. */
  takeLateWrites(): boolean {
    return Atomics.exchange(this.#words, LATE_WRITES, 0) !== 0;
  }

  /** Records the RESYNC request of a remote cluster's node, which `bit` stands for. */
  requestResync(bit: number): void {
    Atomics.or(this.#words, RESYNC_REQUESTS, bit);
    this.requestTick();
  }

  /** Returns and clears the bits set by `requestResync`. */
  takeResyncRequests(): number {
    const bits = Atomics.load(this.#words, RESYNC_REQUESTS);
    // In this order, `isResynced` never takes an earlier resync for the requested one.
    Atomics.and(this.#words, RESYNCED, ~bits);
    Atomics.and(this.#words, RESYNC_REQUESTS, ~bits);
    return bits;
  }

  /** Publishes the bits of the nodes whose requested resync is complete. */
  setResynced(bits: number): void {
    Atomics.store(this.#words, RESYNCED, bits);
  }

  isResynced(bit: number): boolean {
    const isRequested = (Atomics.load(this.#words, RESYNC_REQUESTS) & bit) !== 0;
    return !isRequested && (Atomics.load(this.#words, RESYNCED) & bit) !== 0;
  }

  /** Whether the clock skew exceeds the limit, in which case this node rejects writes. */
  get isSkewExceeded(): boolean {
    return Math.abs(this.skewMs) > this.maxSkewMs;
  }

  /** Whether this node's clock or disk keeps it from executing writes. */
  get cannotWrite(): boolean {
    return this.isSkewExceeded || this.replicaState.isReadOnly;
  }

  /** Counts a replicated write rejected for its future timestamp, and wakes the clock monitor. */
  countFutureWriteRejected(): void {
    Atomics.add(this.#words, FUTURE_WRITES_REJECTED, 1);
    this.requestTick();
  }

  /** Wraps at 2^32. */
  get futureWritesRejected(): number {
    return Atomics.load(this.#words, FUTURE_WRITES_REJECTED) >>> 0;
  }

  get round(): number {
    return Number(Atomics.load(this.#longs, ROUND_AT / 8));
  }

  /** Starts the next round and returns its number. Main thread only. */
  beginRound(): number {
    return Number(Atomics.add(this.#longs, ROUND_AT / 8, 1n)) + 1;
  }

  #at(row: number): number {
    return HEADER_BYTES / 4 + row * this.#rowWords;
  }

  /** Returns a member's row, or undefined if it has none yet. */
  rowOf(id: string): number | undefined {
    const sequence = Atomics.load(this.#words, ROW_SEQUENCE);
    if (sequence !== this.#rowSequence) this.#rows.clear();
    this.#rowSequence = sequence;
    const rows = Atomics.load(this.#words, ROWS);
    for (let row = this.#rows.size; row < rows; row++) this.#rows.set(this.#idAt(row), row);
    return this.#rows.get(id);
  }

  #idAt(row: number): string {
    const at = this.#at(row);
    const length = this.#words[at] ?? 0;
    const bytes = new Uint8Array(this.buffer, at * 4 + ID_AT, length).slice();
    return Buffer.from(bytes).toString('latin1');
  }

  /**
   * Returns a member's row, allocating one if needed and reusing those of former members. Returns
   * undefined if the table is full. Main thread only.
   */
  allocateRow(id: string, isMember: (id: string) => boolean = () => true): number | undefined {
    const known = this.rowOf(id);
    if (known !== undefined) return known;
    const row = Atomics.load(this.#words, ROWS);
    if (id.length > ID_BYTES_MAX) return undefined;
    if (row >= ROWS_MAX) return this.#reuseRow(id, isMember);
    this.#writeId(row, id);
    Atomics.store(this.#words, ROWS, row + 1);
    return row;
  }

  #writeId(row: number, id: string): void {
    const at = this.#at(row);
    new Uint8Array(this.buffer, at * 4 + ID_AT, id.length).set(Buffer.from(id, 'latin1'));
    Atomics.store(this.#words, at, id.length);
  }

  #reuseRow(id: string, isMember: (id: string) => boolean): number | undefined {
    const [, row] = [...this.#rows].find(([other]) => !isMember(other)) ?? [];
    if (row === undefined) return undefined;
    // Exceed all generations: a member that had another row before must appear to have a gap.
    const generation = Math.max(...this.generations().values()) + 1;
    const at = this.#at(row);
    Atomics.store(this.#words, at, 0);
    Atomics.add(this.#words, ROW_SEQUENCE, 1);
    this.#words.fill(0, at + CONNECTED, at + ROW_HEADER_BYTES / 4);
    Atomics.store(this.#words, at + GENERATION, generation);
    this.#writeId(row, id);
    Atomics.add(this.#words, ROW_SEQUENCE, 1);
    this.changed.notify();
    return row;
  }

  /**
   * Wakes the replicator because a request is waiting for acknowledgements. If that is only for
   * durable writes, it leaves the writes of the cache to their threads.
   */
  wakeReplicator(isOnlyDurable = false): void {
    if (!isOnlyDurable) Atomics.store(this.#words, FAN_OUT_REQUESTED, 1);
    this.#wake.notify();
  }

  /** Whether any wake-up since the last call was for more than durable writes. */
  takeFanOutRequest(): boolean {
    return Atomics.exchange(this.#words, FAN_OUT_REQUESTED, 0) !== 0;
  }

  /** Asks the replicator to free the confirmed records, before a feed fills up. */
  requestRelease(): void {
    if (Atomics.exchange(this.#words, RELEASE_REQUESTED, 1) === 0) this.#wake.notify();
  }

  takeReleaseRequest(): boolean {
    return Atomics.exchange(this.#words, RELEASE_REQUESTED, 0) !== 0;
  }

  /** Called after publishing work for the replicator's housekeeping. */
  requestTick(): void {
    if (Atomics.exchange(this.#words, TICK_REQUESTED, 1) === 0) this.wakeReplicator();
  }

  takeTickRequest(): boolean {
    return Atomics.exchange(this.#words, TICK_REQUESTED, 0) !== 0;
  }

  /** Called after publishing a write that no request waits for. */
  wakeIfAsleep(): void {
    if (this.sleepFlag.take()) this.wakeReplicator();
  }

  /** Read this first, then pass it to `whenWoken`. */
  get wakeCount(): number {
    return this.#wake.value;
  }

  /** Calls back once `wakeReplicator` has been called since `wakeCount` was read. */
  whenWoken(wakeCount: number, callback: () => void): void {
    this.#wake.waitAsync(wakeCount, callback);
  }

  /** Runs `work`, and wakes the waiting threads once for all acknowledgements that it records. */
  batchAcks(work: () => void): void {
    const wasBatching = this.#isBatching;
    this.#isBatching = true;
    try {
      work();
    } finally {
      this.#isBatching = wasBatching;
      if (this.#hasBatchedChanges) this.#notifyAck();
    }
  }

  #notifyAck(): void {
    this.#hasBatchedChanges = this.#isBatching;
    if (!this.#isBatching) this.changed.notify();
  }

  /** See `FeedShares.take`. Also wakes the threads that wait for it. */
  setTaken(feedIndex: number, position: number): void {
    if (this.shares.takenOf(feedIndex) === position) return;
    this.shares.take(feedIndex, position);
    this.#notifyAck();
  }

  /** Records that a peer has applied a feed up to `position`. */
  advance(row: number, feedIndex: number, position: number): void {
    Atomics.store(this.#words, this.#at(row) + ROW_HEADER_BYTES / 4 + feedIndex, position | 0);
    this.#notifyAck();
  }

  /** Whether a peer has applied a feed up to `position`. */
  hasApplied(row: number, feedIndex: number, position: number): boolean {
    // A distance of exactly 2^31 counts as behind.
    return ((this.lagBytes(row, feedIndex, position) - 1) | 0) < 0;
  }

  /** Bytes of a feed before `position` that a peer has not applied, modulo 2^32. */
  lagBytes(row: number, feedIndex: number, position: number): number {
    const word = this.#at(row) + ROW_HEADER_BYTES / 4 + feedIndex;
    return (position - Atomics.load(this.#words, word)) >>> 0;
  }

  #longAt(row: number, byte: number): number {
    return (this.#at(row) * 4 + byte) / 8;
  }

  /** Records that a peer has applied all its writes up to and including `round`. */
  setAckedRound(row: number, round: number): void {
    Atomics.store(this.#longs, this.#longAt(row, ACKED_ROUND_AT), BigInt(round));
    this.#notifyAck();
  }

  /** See `DurableState.setCommittedRound`. Also wakes the threads that wait for it. */
  setCommittedRound(round: number): void {
    if (this.durable.setCommittedRound(round)) this.#notifyAck();
  }

  /** The last round that a peer has fully applied, apart from dropped writes. */
  ackedRound(row: number): number {
    return Number(Atomics.load(this.#longs, this.#longAt(row, ACKED_ROUND_AT)));
  }

  /** The run id that a peer last reported. */
  runIdOf(row: number): string {
    return hexOf(Atomics.load(this.#longs, this.#longAt(row, PEER_RUN_ID_AT)));
  }

  /**
   * Records a peer's run id. After a restart, both its applied and its unsent writes may be lost.
   */
  setPeerRunId(row: number, runId: string): void {
    const before = this.runIdOf(row);
    if (before === runId) return;
    if (before !== NO_RUN_ID) this.markDropped(row);
    this.setRepairedGeneration(row, NO_GENERATION);
    Atomics.store(this.#longs, this.#longAt(row, REACHED_ROUND_AT), 0n);
    Atomics.store(this.#longs, this.#longAt(row, PEER_RUN_ID_AT), BigInt(`0x${runId}`));
    this.changed.notify();
  }

  /** Whether a peer last reported that it is catching up. */
  isPeerCatchingUp(id: string): boolean {
    return this.#peerState(id) !== 0;
  }

  /** Whether a peer last reported that it is recovering. */
  isPeerRecovering(id: string): boolean {
    return hasRecoveringFlags(this.#peerState(id));
  }

  /** Whether the disk of member `id` keeps it from taking writes. `self` is this node's id. */
  isReadOnly(id: string, self: string): boolean {
    return id === self ? this.replicaState.isReadOnly : hasReadOnlyFlag(this.#peerState(id));
  }

  /** Whether member `id` has run a long call in the last seconds (`membership/linkMonitor.ts`). */
  isBusy(id: string, self: string): boolean {
    const at = this.#busyAt(id, self);
    return at !== undefined && Atomics.load(this.#words, at) !== 0;
  }

  setBusy(id: string, self: string, isBusy: boolean): void {
    const at = this.#busyAt(id, self);
    if (at !== undefined) Atomics.store(this.#words, at, Number(isBusy));
  }

  #busyAt(id: string, self: string): number | undefined {
    if (id === self) return SELF_BUSY;
    const row = this.rowOf(id);
    return row === undefined ? undefined : this.#at(row) + BUSY;
  }

  /** Whether a peer is connected for replication, and can store the writes that it is sent. */
  canAcknowledge(id: string): boolean {
    const row = this.rowOf(id);
    return row !== undefined && this.isConnected(row) && !hasReadOnlyFlag(this.#peerState(id));
  }

  #peerState(id: string): number {
    const row = this.rowOf(id);
    return row === undefined ? 0 : Atomics.load(this.#words, this.#at(row) + PEER_STATE);
  }

  setPeerState(id: string, flags: number): void {
    const row = this.rowOf(id);
    if (row === undefined) return;
    if (Atomics.exchange(this.#words, this.#at(row) + PEER_STATE, flags) !== flags)
      this.invalidateRoutes();
  }

  /** Changes the `routingState`. */
  invalidateRoutes(): void {
    Atomics.add(this.#words, PEER_STATE_CHANGES, 1);
  }

  /** A number that changes with the state flags of any replica, the lease and `isSkewExceeded`. */
  get routingState(): number {
    const peerChanges = Atomics.load(this.#words, PEER_STATE_CHANGES) & 0xfffff;
    const { flags, isLeaseValid } = this.replicaState;
    return (
      (peerChanges << 10) | (flags << 2) | (isLeaseValid ? 2 : 0) | (this.isSkewExceeded ? 1 : 0)
    );
  }

  /**
   * Whether this node has repaired all writes that a peer dropped up to this run and generation.
   */
  isRepaired(row: number, runId: string, generation: number): boolean {
    // Order matters: `setPeerRunId` resets the generation before it stores the run id.
    if (this.runIdOf(row) !== runId) return false;
    return Atomics.load(this.#words, this.#at(row) + REPAIRED_GENERATION) === generation;
  }

  /** Records that all writes a peer dropped up to `generation` have been repaired. */
  setRepairedGeneration(row: number, generation: number): void {
    Atomics.store(this.#words, this.#at(row) + REPAIRED_GENERATION, generation);
  }

  /** The latest round of a peer's run that this node is known to have completely, or 0. */
  reachedRound(row: number, runId: string): number {
    const word = Atomics.load(this.#longs, this.#longAt(row, REACHED_ROUND_AT));
    return this.runIdOf(row) === runId ? roundIn(word, runId) : 0;
  }

  raiseReachedRound(row: number, runId: string, round: number): void {
    const at = this.#longAt(row, REACHED_ROUND_AT);
    for (;;) {
      const word = Atomics.load(this.#longs, at);
      if (roundIn(word, runId) >= round) return;
      if (Atomics.compareExchange(this.#longs, at, word, roundWord(runId, round)) === word) return;
    }
  }

  /** Asks the scheduler for a repair from this peer because a read is waiting for it. */
  requestRepair(row: number): void {
    Atomics.store(this.#words, this.#at(row) + REPAIR_REQUESTED, 1);
  }

  /** Returns and clears the flag set by `requestRepair`. */
  takeRepairRequest(row: number): boolean {
    return Atomics.exchange(this.#words, this.#at(row) + REPAIR_REQUESTED, 0) !== 0;
  }

  /** Starts a new stream generation because writes for a peer were dropped. */
  markDropped(row: number): void {
    Atomics.add(this.#words, this.#at(row) + GENERATION, 1);
    this.changed.notify();
  }

  /** A peer's stream generation, which counts the gaps in its stream. */
  generation(row: number): number {
    return Atomics.load(this.#words, this.#at(row) + GENERATION);
  }

  /** The stream generations of all peers, by node id. */
  generations(): Map<string, number> {
    this.rowOf('');
    return new Map([...this.#rows].map(([id, row]) => [id, this.generation(row)]));
  }

  isConnected(row: number): boolean {
    return Atomics.load(this.#words, this.#at(row) + CONNECTED) !== 0;
  }

  /** Counts a write that ran on another owner in place of a peer (`peerHealth.ts`). */
  countMissedWrite(row: number, executorBit: number): void {
    Atomics.or(this.#words, this.#at(row) + EXECUTORS, executorBit);
    Atomics.add(this.#words, this.#at(row) + MISSED_WRITES, 1);
    Atomics.add(this.#words, ALL_MISSED_WRITES, 1);
  }

  /** Changes with `missedWritesOf` of any row. */
  get missedWrites(): number {
    return Atomics.load(this.#words, ALL_MISSED_WRITES);
  }

  /** Their number, and the bits of all their executors since the last `forgetExecutors`. */
  missedWritesOf(row: number): { readonly count: number; readonly executors: number } {
    const count = Atomics.load(this.#words, this.#at(row) + MISSED_WRITES);
    return { count, executors: Atomics.load(this.#words, this.#at(row) + EXECUTORS) };
  }

  forgetExecutors(row: number): void {
    Atomics.store(this.#words, this.#at(row) + EXECUTORS, 0);
  }

  /** See `Sender.isCopying`. */
  isCopyingTo(id: string): boolean {
    const row = this.rowOf(id);
    return row !== undefined && Atomics.load(this.#words, this.#at(row) + COPYING) !== 0;
  }

  setCopying(row: number, isCopying: boolean): void {
    Atomics.store(this.#words, this.#at(row) + COPYING, Number(isCopying));
  }

  setConnected(row: number, connected: boolean): void {
    Atomics.store(this.#words, this.#at(row) + CONNECTED, connected ? 1 : 0);
    this.changed.notify();
  }
}

function roundWord(runId: string, round: number): bigint {
  return BigInt.asUintN(64, BigInt(`0x${runId}`) << BigInt(ROUND_BITS)) | BigInt(round);
}

/** The round in a `roundWord`, or 0 if that belongs to another run. */
function roundIn(word: bigint, runId: string): number {
  const round = Number(BigInt.asUintN(ROUND_BITS, word));
  return word === roundWord(runId, round) ? round : 0;
}

function hexOf(long: bigint): string {
  return long.toString(16).padStart(16, '0');
}
