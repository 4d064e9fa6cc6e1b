/**
 * Group commit scheduling: the main loop of the write-ahead log thread. The thread blocks on disk
 * I/O during a commit, and sleeps between commits until it is woken or its poll interval ends.
 * Once all writes are synced and no more arrive, it stops polling, and the next write wakes it.
 * The periodic sync runs in Node's thread pool, so that the commits which answers wait for go on.
 *
 * With `fsync=always`, clients wait for each commit, and a commit takes as long for one write as
 * for fifty. The clients released by one commit send their next writes at about the same time, and
 * starting on the first arrival would make the rest wait for two commits. So the thread delays for
 * a fraction of the sync time, until the batch nears its usual size (compare PostgreSQL's
 * `commit_delay`). A lone writer is not delayed.
 *
 * On fast disks the CPU cost of a commit, which is taken from the serving threads, matters more
 * than its latency. Commits that have several records are therefore spaced by a minimum interval,
 * during which the thread sleeps rather than being woken for each write.
 */
import type { MessagePort } from 'node:worker_threads';
import { pause } from '../../base/futex.js';
import { systemTimers } from '../../base/timers.js';
import { Store, type StoreHandle } from '../../store/store.js';
import { decodeManifest, encodeManifest } from '../format/manifest.js';
import { Locator } from '../tier/locator.js';
import type { InstallResult, ManifestEdit, Rotation } from './manifestEdit.js';
import { PositionTable } from './positionTable.js';
import { WalState } from './walState.js';
import {
  SYNC_PERIOD_MS,
  UNPUBLISHED_RETRY_MS,
  type WalEvent,
  WalWriter,
  type WalWriterDeps,
} from './writeAheadLog.js';

/** The `workerData` of the log thread. */
export interface WalThreadOptions
  extends Pick<
    WalWriterDeps,
    'folder' | 'onDiskFull' | 'isOutOfSpace' | 'fileBytes' | 'existingBytes' | 'bootId'
  > {
  readonly store: StoreHandle;
  readonly walState: SharedArrayBuffer;
  /** The buffer of the `PositionTable`. */
  readonly positions?: SharedArrayBuffer;
  /** The encoded manifest, as it is on disk. */
  readonly manifest: string;
  /** Encryption keys; empty if the log is unencrypted. */
  readonly secrets: readonly Uint8Array[];
  /** The lane for reporting value locations to the store, if the disk tier is enabled. */
  readonly tierLane: number | undefined;
  readonly commands: MessagePort;
}

/** Messages from the log thread to the main thread. */
export type WalThreadMessage =
  | WalEvent
  | { readonly kind: 'ready' }
  /** Answers the oldest `rotate` or `install` that has no result yet. */
  | { readonly kind: 'done'; readonly result: Rotation | undefined | InstallResult }
  /** The thread is exiting. `clean` is false if the final writes may be lost. */
  | { readonly kind: 'closed'; readonly clean: boolean };

/** Messages to the log thread, which checks for one before each commit. */
export type WalThreadCommand =
  | { readonly kind: 'rotate' }
  | { readonly kind: 'install'; readonly edit: ManifestEdit }
  | { readonly kind: 'close' };

export interface WalThreadDeps extends Pick<WalWriterDeps, 'device' | 'clock' | 'random'> {
  readonly notify: (message: WalThreadMessage) => void;
  /** Returns the next command without blocking. */
  readonly receive: () => WalThreadCommand | undefined;
  /** Called when the policy becomes `always`, and when it ceases to be. */
  readonly onSyncAlways?: (isOn: boolean) => void;
}

/** Bounds the delay of a write that no answer waits for, such as a peer's. */
const POLL_MS = 100;
/** The poll interval after a commit of `BUSY_BYTES`, at which no feed fills up. */
const BUSY_POLL_MS = 10;
const BUSY_BYTES = 64 * 1024;
/** Interval of the disk space check while the thread sleeps until the next write. */
const ASLEEP_MS = 1_000;
/** Retry interval while the disk is full. */
const DISK_FULL_RETRY_MS = 100;

/** With `fsync=always`, the commit delay as a share of the last commit's duration. */
const COMMIT_DELAY_SHARE = 0.15;
const MAX_COMMIT_DELAY_MS = 1;
/**
 * Minimum time from the start of a commit with several records to the start of the next, unless the
 * batch fills earlier. Each commit costs about 0.1 ms of CPU.
 */
const COMMIT_INTERVAL_MS = 1.2;
/** The delay ends once this share of the usual batch size is pending. */
const BATCH_FILL_SHARE = 0.8;
/** The usual batch size is a running maximum that decays by this factor per commit. */
const BATCH_SIZE_DECAY = 0.95;
/** Poll interval during the delay. Backs off while batches do not fill early. */
const BATCH_POLL_MS = 0.2;

/** Runs group commits until a `close` command arrives. */
export function runGroupCommitLoop(options: WalThreadOptions, deps: WalThreadDeps): Promise<void> {
  return new GroupCommitLoop(options, deps).run();
}

class GroupCommitLoop {
  readonly #deps: WalThreadDeps;
  readonly #walState: WalState;
  readonly #writer: WalWriter;
  #syncAlways = false;
  #usualBatchBytes = 0;
  #syncMs = 0;
  /** Whether the last commit had more than one record. */
  #wasBatched = false;
  #commitStartMs = 0;
  /** When this thread last found that the log had grown, by any thread's commit. */
  #lastWriteMs = 0;
  #loggedBytes = 0;
  #batchPollMs = BATCH_POLL_MS;

  constructor(options: WalThreadOptions, deps: WalThreadDeps) {
    const { tierLane } = options;
    const store = Store.attach(options.store);
    const feeds = store.openAllFeeds();
    const walState = new WalState(options.walState);
    const manifest = decodeManifest(options.manifest);
    if (typeof manifest === 'string') throw new Error(manifest);
    this.#deps = deps;
    this.#walState = walState;
    const locator = tierLane === undefined ? undefined : Locator.open(store, tierLane, deps.clock);
    const setReadOnly = (status: number): void => store.rejectWrites(status);
    const positions = options.positions && new PositionTable(options.positions);
    const notify = (event: WalEvent): void => {
      if (event.kind === 'abandoned') store.expectLocations(false);
      deps.notify(event);
    };
    store.expectLocations(locator !== undefined);
    const ofStore = { feeds, setReadOnly, durableDatabases: () => store.durableDatabases };
    this.#writer = new WalWriter(
      { ...options, ...deps, ...ofStore, walState, locator, positions, notify },
      manifest,
    );
  }

  async run(): Promise<void> {
    const { notify, receive } = this.#deps;
    notify({ kind: 'ready' });
    for (;;) {
      const { work } = this.#walState;
      const command = this.#writer.syncing === undefined ? receive() : undefined;
      if (command?.kind === 'close') {
        notify({ kind: 'closed', clean: this.#writer.close() });
        return;
      }
      if (command?.kind === 'rotate') notify({ kind: 'done', result: this.#rotate() });
      else if (command) notify({ kind: 'done', result: this.#writer.install(command.edit) });
      this.#followPolicy();
      const sleepMs = this.#commit();
      const { syncing } = this.#writer;
      if (syncing !== undefined) await this.#waitBeside(syncing, work, sleepMs);
      else if (this.#wasBatched && this.#waitForInterval()) continue;
      else this.#walState.waitForWork(work, sleepMs);
      this.#walState.sleepFlag.clear();
      if (this.#syncAlways) this.#waitForBatch(this.#commitDelayMs());
    }
  }

  /** A blocking wait would not notice the end of the sync. */
  async #waitBeside(syncing: Promise<void>, work: number, sleepMs: number): Promise<void> {
    await Promise.race([syncing, this.#walState.whenWork(work, sleepMs)]);
    // The end of the sync arrives only in a turn of the event loop.
    await new Promise<void>((resolve) => systemTimers.soon(resolve));
  }

  #followPolicy(): void {
    const syncAlways = this.#walState.fsync === 'always';
    if (syncAlways !== this.#syncAlways) this.#deps.onSyncAlways?.(syncAlways);
    this.#syncAlways = syncAlways;
  }

  #rotate(): Rotation | undefined {
    if (!this.#writer.forceRotate()) return undefined;
    const { manifest } = this.#writer;
    const before = manifest.files.at(-1)?.number ?? 0;
    return {
      manifest: encodeManifest(manifest),
      before,
      number: this.#writer.allocateFileNumber(),
    };
  }

  /** Runs one commit. Returns the time to sleep afterwards, in milliseconds. */
  #commit(): number {
    const { clock } = this.#deps;
    this.#commitStartMs = clock.monotonicMs();
    const before = this.#walState.counter('records');
    const batchBytes = this.#writer.commit(true);
    const bytes = this.#walState.counter('bytes');
    if (bytes !== this.#loggedBytes) this.#lastWriteMs = clock.monotonicMs();
    this.#loggedBytes = bytes;
    this.#wasBatched = false;
    if (batchBytes > 0) {
      this.#usualBatchBytes = Math.max(batchBytes, this.#usualBatchBytes * BATCH_SIZE_DECAY);
      this.#syncMs = clock.monotonicMs() - this.#commitStartMs;
    }
    if (this.#writer.failed || this.#writer.full) return DISK_FULL_RETRY_MS;
    if (this.#writer.hasUnpublishedWrites) return UNPUBLISHED_RETRY_MS;
    this.#wasBatched = this.#syncAlways && this.#walState.counter('records') - before > 1;
    if (this.#trySleep()) return ASLEEP_MS;
    return batchBytes >= BUSY_BYTES ? BUSY_POLL_MS : POLL_MS;
  }

  /** A commit that began a whole sync period after the last write has left nothing to sync. */
  #trySleep(): boolean {
    if (this.#commitStartMs - this.#lastWriteMs < SYNC_PERIOD_MS) return false;
    return this.#walState.sleepFlag.trySleep(() => this.#writer.publishedBytes() > 0);
  }

  /** Sleeps until the next commit may start. Returns whether any writes are pending. */
  #waitForInterval(): boolean {
    const remainingMs = COMMIT_INTERVAL_MS - (this.#deps.clock.monotonicMs() - this.#commitStartMs);
    const early = this.#waitForBatch(Math.max(remainingMs, this.#commitDelayMs()));
    this.#batchPollMs = early ? BATCH_POLL_MS : Math.min(COMMIT_INTERVAL_MS, 2 * this.#batchPollMs);
    return this.#writer.publishedBytes() > 0;
  }

  #commitDelayMs(): number {
    return Math.min(MAX_COMMIT_DELAY_MS, this.#syncMs * COMMIT_DELAY_SHARE);
  }

  /** Sleeps for up to `limitMs`. Returns true as soon as the batch nears its usual size. */
  #waitForBatch(limitMs: number): boolean {
    const { clock } = this.#deps;
    const targetBytes = this.#usualBatchBytes * BATCH_FILL_SHARE;
    const endMs = clock.monotonicMs() + limitMs;
    for (let leftMs = limitMs; this.#writer.publishedBytes() < targetBytes; ) {
      if (leftMs <= 0) return false;
      pause(Math.min(this.#batchPollMs, leftMs));
      leftMs = endMs - clock.monotonicMs();
    }
    return true;
  }
}
