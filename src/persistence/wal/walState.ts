/**
 * Shared-memory state between the write-ahead log thread and the threads that serve requests.
 *
 *    0 work | 4 started | 8 durable | 12 status | 16 progress | 20 sleep flag
 *   24 fsync policy | 28 sync request | 32 written cut | 36 written | 52 sync activity
 *   56 disk activity | 60 hung flag, i32 each | 64 counters, f64 each | the `ActiveFile`
 *
 * Each group commit drains all feeds, writes and syncs. `started` is the sequence number of the
 * latest commit to begin, and `durable` that of the latest one fully on disk. Any write that a
 * thread has made or observed is included in commit `started + 1` at the latest. That number is the
 * write's *sync sequence*: it is durable once `durable` reaches it. The numbers wrap around.
 *
 * `written cut` is the `changeSequence` (`store/consistentCut.ts`) of the last cut that the kernel
 * has. `written` is the latest commit that it has whole; with a disk tier, the store then has the
 * locations of its values.
 *
 * `work` and `progress` are futexes. `work` wakes the log thread. `progress` changes whenever
 * `durable`, the written cut, `written`, `status` or the policy does, and when the file is
 * unlocked: a waiter reads it, checks those, and then waits for it to change.
 */
import { Futex } from '../../base/futex.js';
import { SleepFlag } from '../../base/sleepFlag.js';
import { FSYNC_POLICIES, type FsyncPolicy } from '../../config/config.js';
import { STATUS } from '../../protocol/status.js';
import { DiskActivity } from '../disk/diskWatchdog.js';
import { ACTIVE_FILE_BYTES, ActiveFile } from './activeFile.js';

export const RUNNING = 0;
/** The disk is full: accepted writes cannot be written until space is freed. */
export const FULL = 1;
/** A write or sync failed: nothing becomes durable until the node is restarted. */
export const FAILED = 2;
export const CLOSED = 3;
/** Disk space is low: new writes are rejected, but accepted ones are still written. */
export const LOW_SPACE = 4;
/** The disk was full: writes are accepted but not logged until the node is restarted. */
export const ABANDONED = 5;
/** The disk does not respond: it counts as failed until it does. */
export const HUNG = 6;

export type WalStatus =
  | typeof RUNNING
  | typeof FULL
  | typeof FAILED
  | typeof CLOSED
  | typeof LOW_SPACE
  | typeof ABANDONED
  | typeof HUNG;

/** The response status with which writes are rejected, or 0 if they are accepted. */
export function readOnlyStatusFor(status: WalStatus): number {
  if (status === RUNNING || status === ABANDONED) return 0;
  return status === FULL || status === LOW_SPACE ? STATUS.DISK_FULL : STATUS.DISK_FAILED;
}

const WORK = 0;
const STARTED = 1;
const DURABLE = 2;
const STATUS_WORD = 3;
const PROGRESS = 4;
const SLEEP_FLAG = 5;
const FSYNC_POLICY = 6;
const SYNC_REQUEST = 7;
const DISK_ACTIVITY = 14;
const HUNG_FLAG = 15;
const WRITTEN_CUT = 8;
const WRITTEN = 9;
const SYNC_ACTIVITY = 13;
const HEADER_BYTES = 64;

/** Counters and gauges, in their order in shared memory. */
export const WAL_COUNTERS = [
  'records',
  'bytes',
  'commits',
  'syncs',
  'syncMs',
  'syncMsMax',
  'files',
  'logBytes',
  'pendingBytes',
  'diskFullEvents',
  // The remaining counters are updated by the main thread.
  'compactions',
  'compactedBytes',
  'droppedBytes',
] as const;

export type WalCounter = (typeof WAL_COUNTERS)[number];

const COUNTER_INDEX = Object.fromEntries(
  WAL_COUNTERS.map((name, index) => [name, index]),
) as Readonly<Record<WalCounter, number>>;

const ACTIVE_FILE_AT = HEADER_BYTES + WAL_COUNTERS.length * 8;

/** Each thread constructs its own view over the shared buffer. */
export class WalState {
  readonly buffer: SharedArrayBuffer;
  /** Set while the log thread does not poll the feeds. */
  readonly sleepFlag: SleepFlag;
  readonly activeFile: ActiveFile;
  /** The disk calls of the thread that has locked the file, and the syncs beside them. */
  readonly diskActivity: DiskActivity;
  readonly syncActivity: DiskActivity;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #counters: Float64Array<SharedArrayBuffer>;
  readonly #work: Futex;
  readonly #progress: Futex;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Int32Array(buffer, 0, HEADER_BYTES / 4);
    this.#counters = new Float64Array(buffer, HEADER_BYTES, WAL_COUNTERS.length);
    this.#work = new Futex(this.#words, WORK);
    this.#progress = new Futex(this.#words, PROGRESS);
    this.sleepFlag = new SleepFlag(this.#words, SLEEP_FLAG);
    this.diskActivity = new DiskActivity(this.#words.subarray(DISK_ACTIVITY));
    this.syncActivity = new DiskActivity(this.#words.subarray(SYNC_ACTIVITY));
    this.activeFile = new ActiveFile(buffer, ACTIVE_FILE_AT);
  }

  /** Allocates new state with status `RUNNING`. */
  static create(fsync: FsyncPolicy = 'everysec'): WalState {
    const state = new WalState(new SharedArrayBuffer(ACTIVE_FILE_AT + ACTIVE_FILE_BYTES));
    state.#words[FSYNC_POLICY] = FSYNC_POLICIES.indexOf(fsync);
    return state;
  }

  get fsync(): FsyncPolicy {
    return FSYNC_POLICIES[Atomics.load(this.#words, FSYNC_POLICY)] as FsyncPolicy;
  }

  /** Applies to all threads at once. */
  set fsync(policy: FsyncPolicy) {
    Atomics.store(this.#words, FSYNC_POLICY, FSYNC_POLICIES.indexOf(policy));
    this.#progress.notify();
    this.wake();
  }

  get status(): WalStatus {
    const status = Atomics.load(this.#words, STATUS_WORD) as WalStatus;
    const hasEnded = status === FAILED || status === CLOSED || status === ABANDONED;
    return !hasEnded && Atomics.load(this.#words, HUNG_FLAG) === 1 ? HUNG : status;
  }

  /** Wakes all waiters. Set only by the log thread, or by the main thread if that has died. */
  set status(status: WalStatus) {
    Atomics.store(this.#words, STATUS_WORD, status);
    this.#progress.notify();
  }

  /** The status for writes that the log does not have, if it cannot take them now. */
  get writeFailure(): number | undefined {
    const { status } = this;
    // Accepted writes are still flushed when space is low.
    return status === LOW_SPACE ? undefined : readOnlyStatusFor(status) || undefined;
  }

  /** Wakes all waiters. Called by the main thread, because the log thread may be blocked. */
  setHung(isHung: boolean): void {
    Atomics.store(this.#words, HUNG_FLAG, isHung ? 1 : 0);
    this.#progress.notify();
  }

  /** The commit that will cover every write the caller has made or observed. */
  syncSequence(): number {
    return (Atomics.load(this.#words, STARTED) + 1) | 0;
  }

  isDurable(syncSequence: number): boolean {
    return ((Atomics.load(this.#words, DURABLE) - syncSequence) | 0) >= 0;
  }

  /** Whether the changes of durable databases up to a `changeSequence` outlive the process. */
  isWritten(changeSequence: number): boolean {
    return ((Atomics.load(this.#words, WRITTEN_CUT) - changeSequence) | 0) >= 0;
  }

  /** The latest commit that outlives the process, although it may not be synced. */
  get writtenSequence(): number {
    return Atomics.load(this.#words, WRITTEN);
  }

  isCommitWritten(syncSequence: number): boolean {
    return ((this.writtenSequence - syncSequence) | 0) >= 0;
  }

  /** Waiters learn of it at the next `unlock`. */
  markWritten(cut: number, sequence = this.writtenSequence): void {
    Atomics.store(this.#words, WRITTEN_CUT, cut);
    Atomics.store(this.#words, WRITTEN, sequence);
  }

  /** Unlocks the active file, and wakes all waiters. */
  unlock(): void {
    this.activeFile.unlock();
    this.#progress.notify();
  }

  /**
   * Calls back, never synchronously, once the store has the disk location of every value that the
   * caller has observed, or will never get it. `isSettled` is false if the disk is full or hangs.
   */
  whenLocated(callback: (isSettled: boolean) => void): void {
    const sequence = this.syncSequence();
    const check = (): void => {
      const { progress, status } = this;
      if (this.isCommitWritten(sequence)) callback(true);
      else if (status === RUNNING || status === LOW_SPACE) this.onProgress(progress, check);
      else callback(status !== FULL && status !== HUNG);
    };
    this.wake();
    queueMicrotask(check);
  }

  /** Wakes the log thread. */
  wake(): void {
    this.#work.notify();
  }

  /** Wakes the log thread for a sync, whatever the policy. */
  requestSync(): void {
    Atomics.store(this.#words, SYNC_REQUEST, 1);
    this.wake();
  }

  /** Whether `requestSync` has been called since the last call of this method. */
  takeSyncRequest(): boolean {
    return Atomics.exchange(this.#words, SYNC_REQUEST, 0) === 1;
  }

  /** Called after publishing writes that no request waits for. */
  wakeIfAsleep(): void {
    if (this.sleepFlag.take()) this.wake();
  }

  /** The token for `onProgress`. Read it before checking `isDurable` and `status`. */
  get progress(): number {
    return this.#progress.value;
  }

  /** Calls back once a commit completes or the status changes after `progress` was read. */
  onProgress(progress: number, callback: () => void): void {
    this.#progress.waitAsync(progress, callback);
  }

  /** Starts a group commit and returns its sequence number. */
  beginCommit(): number {
    return (Atomics.add(this.#words, STARTED, 1) + 1) | 0;
  }

  /** Publishes that all commits up to `sequence` are on disk. */
  markDurable(sequence: number): void {
    Atomics.store(this.#words, DURABLE, sequence);
    this.#progress.notify();
  }

  /** The token for `waitForWork`. */
  get work(): number {
    return this.#work.value;
  }

  /** Blocks for up to `timeoutMs`, unless `wake` has been called since `work` was read. */
  waitForWork(work: number, timeoutMs: number): void {
    this.#work.wait(work, timeoutMs);
  }

  /** Like `waitForWork`, without blocking. */
  whenWork(work: number, timeoutMs: number): Promise<void> {
    return new Promise((resolve) => this.#work.waitAsync(work, resolve, timeoutMs));
  }

  counter(name: WalCounter): number {
    return this.#counters[COUNTER_INDEX[name]] ?? 0;
  }

  /** Not atomic: a counter belongs to the main thread, or to the one that has locked the file. */
  set(name: WalCounter, value: number): void {
    this.#counters[COUNTER_INDEX[name]] = value;
  }

  add(name: WalCounter, value: number): void {
    this.set(name, this.counter(name) + value);
  }
}
