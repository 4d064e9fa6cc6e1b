/**
 * A row for each peer, in memory shared by all threads. It says how far the peer has applied this
 * node's writes, how far this node has the peer's, and what the peer has reported of itself.
 *
 *   header  0 row count i32 | 4 row sequence i32 | 8 missed writes of all rows i32
 *           12 this node is busy i32 | 16 route changes i32 | 64 rows
 *   row     0 id length u32 | 4 generation i32 | 8 connected i32 | 12 repaired generation i32
 *           16 id, 64 bytes | 80 peer's run id u64 | 88 acked round u64
 *           96 repair requested i32 | 100 peer's state flags i32 | 104 reached round u64
 *           112 copying i32 | 116 missed writes i32 | 120 their executors, a mask i32
 *           124 busy i32 | 128 acked round of the cache u64 | 136 behind i32
 *
 * Progress is counted in *rounds*, which restart with each run id. A write that has run during
 * round n is on every owner that has acknowledged round n + 1, unless it was dropped from that
 * owner's stream. Each drop raises the stream's generation.
 *
 * When all rows are taken, a new peer reuses the row of a former member. The row sequence changes
 * before and after, which invalidates each thread's cached row index.
 *
 * The repaired generation covers the opposite direction: it is the peer's stream generation up to
 * which this node has repaired all writes that the peer dropped. The reached round is the peer's
 * latest round that this node is known to have completely.
 */
import { ROWS_MAX } from './forwardedWrites.js';
import { hasReadOnlyFlag, hasRecoveringFlags } from './replicaState.js';
import type { Wakeups } from './wakeups.js';

const ROWS = 0;
const ROW_SEQUENCE = 1;
const ALL_MISSED_WRITES = 2;
const SELF_BUSY = 3;
const ROUTE_CHANGES = 4;
const HEADER_BYTES = 64;
const ROW_BYTES = 192;
const GENERATION = 1;
const CONNECTED = 2;
const REPAIRED_GENERATION = 3;
const ID_AT = 16;
const PEER_RUN_ID_AT = 80;
const ACKED_ROUND_AT = 88;
const REACHED_ROUND_AT = 104;
const CACHE_ROUND_AT = 128;
/** The bits above hold part of the run id, because a thread may store a round of an ended run. */
const ROUND_BITS = 44;
const REPAIR_REQUESTED = 24;
const FLAGS = 25;
const COPYING = 28;
const MISSED_WRITES = 29;
const EXECUTORS = 30;
const BUSY = 31;
const BEHIND = 34;
/** Is stored with a peer's flags, to tell a healthy peer from one that has reported none. */
const HAS_REPORTED = 1 << 30;
/** Placeholder for an unknown run id. */
export const NO_RUN_ID = '0'.repeat(16);
/** The repaired generation until the first repair from the peer's current run. */
const NO_GENERATION = -1;
const ID_BYTES_MAX = 64;

export const PEER_ROWS_BYTES = HEADER_BYTES + ROWS_MAX * ROW_BYTES;

export class PeerRows {
  readonly #bytes: Uint8Array<SharedArrayBuffer>;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;
  readonly #wakeups: Wakeups;
  /** This thread's cached row index, by node id. */
  readonly #rows = new Map<string, number>();
  #rowSequence = 0;

  constructor(buffer: SharedArrayBuffer, at: number, wakeups: Wakeups) {
    this.#bytes = new Uint8Array(buffer, at);
    this.#words = new Int32Array(buffer, at);
    this.#longs = new BigUint64Array(buffer, at);
    this.#wakeups = wakeups;
  }

  #at(row: number): number {
    return (HEADER_BYTES + row * ROW_BYTES) / 4;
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
    const bytes = this.#bytes.slice(at * 4 + ID_AT, at * 4 + ID_AT + length);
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
    this.#bytes.set(Buffer.from(id, 'latin1'), at * 4 + ID_AT);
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
    this.#words.fill(0, at + CONNECTED, at + ROW_BYTES / 4);
    Atomics.store(this.#words, at + GENERATION, generation);
    this.#writeId(row, id);
    Atomics.add(this.#words, ROW_SEQUENCE, 1);
    this.#wakeups.changed.notify();
    return row;
  }

  #longAt(row: number, byte: number): number {
    return (this.#at(row) * 4 + byte) / 8;
  }

  /** Records that a peer has all writes up to `round`, and the cache's up to `cacheRound`. */
  raiseAckedRound(row: number, round: number, cacheRound = round): void {
    if (round <= this.ackedRound(row) && cacheRound <= this.ackedCacheRound(row)) return;
    const highest = BigInt(Math.max(round, this.ackedRound(row)));
    Atomics.store(this.#longs, this.#longAt(row, ACKED_ROUND_AT), highest);
    Atomics.store(this.#longs, this.#longAt(row, CACHE_ROUND_AT), BigInt(cacheRound));
    this.#wakeups.notifyAck();
  }

  /** Like `ackedRound`, without the durable databases, whose entries may be delivered later. */
  ackedCacheRound(row: number): number {
    return Number(Atomics.load(this.#longs, this.#longAt(row, CACHE_ROUND_AT)));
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
  setRunId(row: number, runId: string): void {
    const before = this.runIdOf(row);
    if (before === runId) return;
    if (before !== NO_RUN_ID) this.markDropped(row);
    this.setRepairedGeneration(row, NO_GENERATION);
    Atomics.store(this.#longs, this.#longAt(row, REACHED_ROUND_AT), 0n);
    Atomics.store(this.#longs, this.#longAt(row, PEER_RUN_ID_AT), BigInt(`0x${runId}`));
    this.#wakeups.changed.notify();
  }

  /** Whether a peer last reported that it is catching up. */
  isCatchingUp(id: string): boolean {
    return this.#flagsOf(id) !== 0;
  }

  /** Whether a peer last reported that it is recovering. */
  isRecovering(id: string): boolean {
    return hasRecoveringFlags(this.#flagsOf(id));
  }

  /** Whether a peer last reported that its disk keeps it from taking writes. */
  isReadOnly(id: string): boolean {
    return hasReadOnlyFlag(this.#flagsOf(id));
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
    return row !== undefined && this.isConnected(row) && !hasReadOnlyFlag(this.#flagsOf(id));
  }

  /** Whether a peer is connected, but too slow to be waited for (`flowControl.ts`). */
  isBehind(id: string): boolean {
    const row = this.rowOf(id);
    return row !== undefined && Atomics.load(this.#words, this.#at(row) + BEHIND) !== 0;
  }

  setBehind(row: number, isBehind: boolean): void {
    Atomics.store(this.#words, this.#at(row) + BEHIND, Number(isBehind));
  }

  /** Whether answers wait until the fan-out has sent their writes to a peer. */
  keepsUp(id: string): boolean {
    return this.canAcknowledge(id) && !this.isBehind(id);
  }

  /** Whether a peer has reported its state to this run of the node. */
  hasReported(id: string): boolean {
    return this.#stateOf(id) !== 0;
  }

  #flagsOf(id: string): number {
    return this.#stateOf(id) & ~HAS_REPORTED;
  }

  #stateOf(id: string): number {
    const row = this.rowOf(id);
    return row === undefined ? 0 : Atomics.load(this.#words, this.#at(row) + FLAGS);
  }

  /** Records the flags of a `ReplicaState`, which a peer has reported. */
  setFlags(id: string, flags: number): void {
    const row = this.rowOf(id);
    if (row === undefined) return;
    const state = flags | HAS_REPORTED;
    if (Atomics.exchange(this.#words, this.#at(row) + FLAGS, state) !== state)
      this.invalidateRoutes();
  }

  /** Changes `ReplicationProgress.routingState`. */
  invalidateRoutes(): void {
    Atomics.add(this.#words, ROUTE_CHANGES, 1);
  }

  /** Counts the changes of any peer's flags, and the calls of `invalidateRoutes`. */
  get routeChanges(): number {
    return Atomics.load(this.#words, ROUTE_CHANGES);
  }

  /**
   * Whether this node has repaired all writes that a peer dropped up to this run and generation.
   */
  isRepaired(row: number, runId: string, generation: number): boolean {
    // Order matters: `setRunId` resets the generation before it stores the run id.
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
    this.#wakeups.changed.notify();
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

  setConnected(row: number, connected: boolean): void {
    Atomics.store(this.#words, this.#at(row) + CONNECTED, connected ? 1 : 0);
    this.#wakeups.changed.notify();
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

  /** A peer's missed writes, and the bits of their executors since the last `forgetExecutors`. */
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
}

function roundWord(runId: string, round: number): bigint {
  return BigInt.asUintN(64, BigInt(`0x${runId}`) << BigInt(ROUND_BITS)) | BigInt(round);
}

/** The round in a `roundWord`, or 0 if that belongs to another run. */
function roundIn(word: bigint, runId: string): number {
  const round = Number(BigInt.asUintN(ROUND_BITS, word));
  return word === roundWord(runId, round) ? round : 0;
}

/** Formats a run id. */
export function hexOf(long: bigint): string {
  return long.toString(16).padStart(16, '0');
}
