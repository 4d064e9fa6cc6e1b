/**
 * The write-ahead log (WAL) writer. It persists the change feeds of all threads by group commit:
 * mark each feed, pack the records into blocks, write them, and sync if the fsync policy requires.
 * With `fsync=always`, writes accumulate in the feeds during a sync, so a slower disk gives larger
 * batches. Unlike in a classic WAL, a write is applied in memory first; it is the response that
 * waits for the log. Between this writer's commits, the serving threads make small ones themselves
 * (`appender.ts`), within the limit that it leaves them when it unlocks the file.
 *
 * Failure handling:
 *
 * - Out of disk space or file descriptors: unwritten data stays buffered, the feeds are not drained
 *   further, and each later commit retries. Writes are rejected meanwhile; reads continue.
 *   Rejection starts before the disk is completely full, which leaves space for published records
 *   and for compaction. With `on-disk-full continue`, a lack of space ends logging instead, and the
 *   feeds are discarded from then on (`abandonedLog.ts`).
 * - A failed write or sync leaves the contents on disk unknown. After a failed sync, even with
 *   ENOSPC, the kernel may drop the dirty pages and report success next time ("fsyncgate"). The
 *   writer therefore fails permanently and reports nothing more as durable. It does so too if a
 *   write that lacked space turns out to have lost earlier blocks (`format/logFile.ts`).
 * - A thread may be preempted after making a write visible but before publishing its record. A
 *   request that observed the write must wait for it, so such a commit is written but does not
 *   advance the durable sequence; a later commit does.
 * - The same holds for a commit that finds no cut (`store/consistentCut.ts`). The blocks from one
 *   cut to the next are a batch, which recovery keeps whole or not at all, and which never spans
 *   two files.
 */

import { messageOf } from '../../base/errors.js';
import { pause } from '../../base/futex.js';
import { ignore } from '../../base/ignore.js';
import { invariant } from '../../base/invariant.js';
import type { Runtime } from '../../base/runtime.js';
import { formatSize } from '../../base/sizes.js';
import type { DiskFullPolicy } from '../../config/config.js';
import type { FeedReader } from '../../store/feedReader.js';
import { type Device, isResourceExhausted } from '../disk/device.js';
import { SALT_BYTES } from '../format/fileHeader.js';
import { LogFile } from '../format/logFile.js';
import { type Manifest, replaceManifest } from '../format/manifest.js';
import type { Locator } from '../tier/locator.js';
import { continuesAfter, markAbandoned } from './abandonedLog.js';
import { SLOW_WRITE_MS } from './appender.js';
import { reserveBytes } from './diskReserve.js';
import { copySpan, dropDatabases, FeedCommit } from './feedCommit.js';
import { applyManifestEdit, type InstallResult, type ManifestEdit } from './manifestEdit.js';
import type { PositionTable } from './positionTable.js';
import { RotationOverlap } from './rotationOverlap.js';
import {
  ABANDONED,
  CLOSED,
  FAILED,
  FULL,
  LOW_SPACE,
  RUNNING,
  readOnlyStatusFor,
  type WalState,
  type WalStatus,
} from './walState.js';

/** With `fsync=everysec`, the interval between the starts of two syncs. */
export const SYNC_PERIOD_MS = 1000;
const SYNC_PERIODS_MS = { always: 0, everysec: SYNC_PERIOD_MS, never: Number.POSITIVE_INFINITY };
/** The buffer is flushed when it reaches this size. */
const WRITE_BYTES = 256 * 1024;

/** Maximum attempts at a commit during which no thread has an unpublished write. */
const MAX_COMMIT_ATTEMPTS = 100;
/** The pause between them, since that thread may need the core that this one is running on. */
export const UNPUBLISHED_RETRY_MS = 0.2;

export type WalEvent =
  | { readonly kind: 'full' | 'abandoned' | 'failed'; readonly reason: string }
  | { readonly kind: 'space' };

export interface WalWriterDeps extends Pick<Runtime, 'clock' | 'random'> {
  readonly walState: WalState;
  /** Makes the store reject writes with `status`, or accept them again if it is 0. */
  readonly setReadOnly?: (status: number) => void;
  readonly notify: (event: WalEvent) => void;
  readonly device: Device;
  readonly folder: string;
  /** One per lane of each arena. */
  readonly feeds: readonly FeedReader[];
  /** Default: `refuse`. */
  readonly onDiskFull?: DiskFullPolicy | undefined;
  /** See `OpenedLog`. */
  readonly isOutOfSpace?: boolean | undefined;
  /** File size at which the log rotates. */
  readonly fileBytes: number;
  /** Total size of the files from earlier runs. */
  readonly existingBytes: number;
  /** Receives value locations if the disk tier is enabled. */
  readonly locator?: Locator | undefined;
  /** The positions of the durable partitions, which are logged with their keys. */
  readonly positions?: PositionTable | undefined;
  /** Changes when the machine restarts, and so loses the writes that were not synced. */
  readonly bootId?: string | undefined;
  /** The mask of the durable databases, which can change at run time. */
  readonly durableDatabases?: (() => number) | undefined;
}

const outOfSpaceError = (reason: string) => Object.assign(new Error(reason), { code: 'ENOSPC' });

export class WalWriter {
  readonly #deps: WalWriterDeps;
  #manifest: Manifest;
  /** Missing if the log is abandoned from the start. An abandoned log never uses it. */
  #file!: LogFile;
  /** Created, but not yet in the manifest. */
  #next: LogFile | undefined;
  /** The size of the positions with which the active file begins. They do not fill it. */
  #snapshotBytes = 0;
  /** A rotation has started but the next file is not active yet. */
  #rotating = false;
  #syncedMs: number;
  /** The sync that runs beside the commits, if there is one. It never rejects. */
  #syncing: Promise<void> | undefined;
  /** Whether the file was full before that sync, or before the last one. */
  #isSyncedForRotation = false;
  #status: WalStatus = RUNNING;
  readonly #marks: FeedCommit;
  /** The free disk space above the reserve, at the last check. */
  #spareBytes = 0;
  /** Total size of all files except the active one. */
  #finishedBytes: number;
  #finishedRecords = 0;
  /** Records from the file's last commit that must be repeated in the next file. */
  #overlap: RotationOverlap | undefined;

  /** Starts a new log file. Propagates I/O errors, unless it abandons the log. */
  constructor(deps: WalWriterDeps, manifest: Manifest) {
    this.#deps = deps;
    this.#manifest = manifest;
    this.#marks = new FeedCommit(deps.feeds, deps.walState.activeFile, deps.positions);
    this.#marks.positions?.start();
    this.#finishedBytes = deps.existingBytes;
    try {
      if (deps.isOutOfSpace) throw outOfSpaceError('no space is left to open the log');
      this.#file = this.#nextFile();
      this.#file.share(deps.walState.activeFile.file);
    } catch (error) {
      if (continuesAfter(error, deps.onDiskFull)) this.#abandon(messageOf(error));
      if (this.#status !== ABANDONED) throw error;
    }
    this.#syncedMs = deps.clock.monotonicMs();
    this.#updateCounters();
  }

  get manifest(): Manifest {
    return this.#manifest;
  }

  #nextFile(): LogFile {
    const { device, folder, locator } = this.#deps;
    // Reuse the file on a retry: the failed manifest update may have listed it already.
    this.#next ??= this.#createFile();
    const file = this.#next;
    // Recovery reads the positions from the last listed file alone.
    file.flush();
    file.sync();
    const { loss: _, boot: __, syncedBoot: ___, ...rest } = this.#manifest;
    const files = [...rest.files, { number: file.number }];
    const manifest = { ...rest, files, ...this.#bootField(), durable: this.#durableField() };
    replaceManifest(device, folder, manifest);
    this.#manifest = manifest;
    this.#next = undefined;
    if (locator !== undefined) {
      file.onRecord = (cursor, offset) => locator.add(cursor, file.number, offset);
    }
    return file;
  }

  #bootField(): Pick<Manifest, 'boot' | 'syncedBoot'> {
    const { walState, bootId } = this.#deps;
    return walState.fsync === 'always' ? { syncedBoot: bootId } : { boot: bootId };
  }

  #durableField(): number | undefined {
    return this.#deps.durableDatabases?.() || undefined;
  }

  /**
   * At any time, the policy can cease to be `always`, and a database can become durable. This
   * precedes the first reply after that.
   */
  #recordSettings(): void {
    const boot = this.#manifest.boot ?? this.#bootField().boot;
    const durable = this.#durableField();
    if (boot === this.#manifest.boot && durable === this.#manifest.durable) return;
    const manifest = { ...this.#manifest, boot, durable };
    replaceManifest(this.#deps.device, this.#deps.folder, manifest);
    this.#manifest = manifest;
  }

  #createFile(): LogFile {
    const { device, folder, random, clock, walState, fileBytes } = this.#deps;
    const { node, next } = this.#manifest;
    const named = { purpose: 'feed', number: next, node } as const;
    const header = { ...named, salt: random.bytes(SALT_BYTES), createdMs: clock.nowMs() };
    // Preallocation pays off only when clients wait for every sync.
    const preallocLimit = walState.fsync === 'always' ? fileBytes : 0;
    const file = LogFile.create(device, folder, header, preallocLimit);
    this.allocateFileNumber();
    const snapshot = this.#marks.positions?.snapshot();
    if (snapshot !== undefined) file.add(snapshot);
    this.#snapshotBytes = snapshot?.length ?? 0;
    return file;
  }

  /** Whether a write or sync has failed, which is permanent. */
  get failed(): boolean {
    return this.#status === FAILED;
  }

  /** Whether writes are being rejected for lack of space. */
  get full(): boolean {
    return this.#status === FULL || this.#status === LOW_SPACE;
  }

  /** Whether the last commit may have missed a write that is visible but not yet published. */
  get hasUnpublishedWrites(): boolean {
    return !this.#marks.isComplete;
  }

  /** Must have ended before `forceRotate`, `install` or `close`. */
  get syncing(): Promise<void> | undefined {
    return this.#syncing;
  }

  /** Runs `work` while no serving thread writes to the file. */
  #locked<T>(work: () => T): T {
    const { walState, clock } = this.#deps;
    const active = walState.activeFile;
    active.lock();
    const startMs = clock.monotonicMs();
    active.set('limit', 0);
    this.#file?.resume();
    try {
      return work();
    } finally {
      this.#marks.positions?.putBack();
      this.#file?.suspend();
      this.#updateCounters();
      if (clock.monotonicMs() - startMs <= SLOW_WRITE_MS) this.#admitAppenders();
      walState.unlock();
    }
  }

  #admitAppenders(): void {
    const { walState, locator, fileBytes } = this.#deps;
    if (this.#status !== RUNNING || this.#syncing || !this.#marks.isComplete) return;
    const { descriptor, length, pendingBytes } = this.#file;
    if (descriptor === undefined || pendingBytes > 0) return;
    if (locator !== undefined || walState.fsync === 'always') return;
    const limit = Math.min(fileBytes + this.#snapshotBytes, length + this.#spareBytes);
    walState.activeFile.set('descriptor', descriptor);
    walState.activeFile.set('durableDatabases', this.#manifest.durable ?? 0);
    walState.activeFile.set('limit', limit);
  }

  /**
   * Runs one group commit. Returns the number of record bytes drained. Never throws. With
   * `maySyncLater`, a sync that no answer waits for goes on after the call; see `syncing`.
   */
  commit(maySyncLater = false): number {
    if (this.failed) return 0;
    if (this.#status === ABANDONED) return this.#discardFeeds();
    return this.#locked(() => {
      try {
        const drainedBytes = this.#commit({ maySyncLater });
        this.#checkDiskSpace();
        return drainedBytes;
      } catch (error) {
        this.#handleError(error);
        return 0;
      }
    });
  }

  #discardFeeds(): number {
    const bytes = this.publishedBytes();
    for (const feed of this.#deps.feeds) feed.skip();
    return bytes;
  }

  /** Drains all feeds, then rotates if the file has reached its size or `forceRotate` is set. */
  #commit({ forceRotate = false, maySyncLater = false } = {}): number {
    const { walState, feeds } = this.#deps;
    // Data left over from an earlier commit must be written first.
    this.#resumePending();
    invariant(!this.#rotating, 'a rotation ends before the next commit begins');
    this.#recordSettings();
    const commit = walState.beginCommit();
    walState.add('commits', 1);
    const marks = this.#marks;
    marks.mark();
    if (marks.needsBatch) this.#file.beginBatch();
    const fileBytes = this.#file.length - this.#snapshotBytes + this.publishedBytes();
    const isFull = fileBytes >= this.#deps.fileBytes;
    // Answers wait during a rotation, so most of the file is synced before, beside the commits.
    const syncsLater = maySyncLater && walState.fsync !== 'always' && this.#file.canStartSync;
    const isSynced = this.#syncing === undefined && (this.#isSyncedForRotation || !syncsLater);
    const shouldRotate = forceRotate || (isFull && isSynced);
    // With an unpublished write outstanding, rotation is deferred to a later commit.
    this.#overlap = shouldRotate && marks.isComplete ? RotationOverlap.capture(feeds) : undefined;
    let drainedBytes = 0;
    for (const feed of feeds) drainedBytes += this.#drain(feed);
    marks.end(this.#file);
    this.#flush();
    invariant(this.#file.pendingBytes === 0, 'a commit writes all that it has drained');
    walState.markWritten(walState.activeFile.get('changes'), marks.isComplete ? commit : undefined);
    if (this.#overlap !== undefined) this.#rotate();
    else this.#syncIfDue(syncsLater, isFull);
    return drainedBytes;
  }

  /** Completes the flush or rotation that a full disk interrupted. */
  #resumePending(): void {
    this.#flush();
    if (this.#rotating) this.#rotate();
  }

  /** Reports locations before the sync: a value in the tier cannot be read until it has one. */
  #flush(): void {
    this.#file.flush();
    this.#deps.locator?.flush();
  }

  /** Copies a feed's records up to its mark into the file, releasing feed space as it goes. */
  #drain(feed: FeedReader): number {
    let drainedBytes = 0;
    while (copySpan(feed, this.#file, this.#deps.walState.activeFile)) {
      const { spanAt, spanBytes, memory } = feed;
      drainedBytes += spanBytes;
      this.#overlap?.examine(memory, spanAt, spanBytes);
      feed.release();
      if (this.#file.pendingBytes < WRITE_BYTES) continue;
      this.#flush();
      this.#checkDiskSpace();
    }
    feed.release();
    this.#deps.walState.add('bytes', drainedBytes);
    return drainedBytes;
  }

  #syncIfDue(syncsLater: boolean, isFull: boolean): void {
    const { walState, clock } = this.#deps;
    if (this.#syncing !== undefined) return;
    const periodMs = SYNC_PERIODS_MS[walState.fsync];
    const isDue = walState.takeSyncRequest() || clock.monotonicMs() - this.#syncedMs >= periodMs;
    this.#isSyncedForRotation = isFull;
    if (!isDue && !(isFull && syncsLater)) return;
    if (!syncsLater || this.#file.synced === this.#file.length) this.#sync();
    else this.#syncing = this.#syncBesideCommits();
  }

  async #syncBesideCommits(): Promise<void> {
    const { walState, clock } = this.#deps;
    const { writtenSequence } = walState;
    const { length } = this.#file;
    this.#syncedMs = clock.monotonicMs();
    const error = await this.#file.startSync().then(ignore, (thrown: unknown) => thrown);
    this.#syncing = undefined;
    if (this.#status === ABANDONED) this.#closeFiles();
    if (this.#status === ABANDONED || this.failed) return;
    this.#locked(() => {
      if (error !== undefined) return this.#handleError(error);
      this.#countSync();
      if (this.#file.markSynced(length)) this.#markDurable(writtenSequence);
    });
  }

  #sync(): void {
    this.#syncedMs = this.#deps.clock.monotonicMs();
    if (this.#file.synced !== this.#file.length) {
      this.#file.sync();
      this.#countSync();
    }
    this.#markDurable();
  }

  #countSync(): void {
    const { walState, clock } = this.#deps;
    const tookMs = clock.monotonicMs() - this.#syncedMs;
    walState.add('syncs', 1);
    walState.add('syncMs', tookMs);
    walState.set('syncMsMax', Math.max(walState.counter('syncMsMax'), tookMs));
  }

  /** Updates the counters first, since a released client may read the statistics at once. */
  #markDurable(sequence = this.#deps.walState.writtenSequence): void {
    invariant(!this.failed && !this.#file.syncFailed, 'nothing becomes durable after a failure');
    this.#updateCounters();
    this.#deps.walState.markDurable(sequence);
  }

  /** Finishes the active file and starts the next. Resumable after a full disk. */
  #rotate(): void {
    invariant(this.#marks.isComplete, 'the log rotates only when all writes are published');
    this.#rotating = true;
    this.#file.finish();
    const previous = this.#file;
    invariant(previous.synced === previous.length, 'a log file is synced before the next begins');
    this.#file = this.#nextFile();
    this.#finishedBytes += previous.length;
    this.#finishedRecords += previous.footer.records;
    this.#file.share(this.#deps.walState.activeFile.file);
    const skipped = this.#deps.walState.activeFile.get('skippedDatabases');
    for (const record of this.#overlap?.records ?? [])
      if (dropDatabases(skipped, record) > 0) this.#file.add(record);
    this.#rotating = this.#isSyncedForRotation = false;
    this.#markDurable();
    previous.close();
  }

  /** Rotates regardless of the file size. Returns false if that is not possible at present. */
  forceRotate(): boolean {
    return this.#attempt(false, () => {
      const { number } = this.#file;
      for (let tries = 0; tries < MAX_COMMIT_ATTEMPTS; tries++) {
        this.#commit({ forceRotate: true });
        if (this.#file.number !== number) return true;
        pause(UNPUBLISHED_RETRY_MS);
      }
      return false;
    });
  }

  /** Allocates a file number, for example for a compaction's output. */
  allocateFileNumber(): number {
    const number = this.#manifest.next;
    this.#manifest = { ...this.#manifest, next: number + 1 };
    return number;
  }

  /** Replaces a compaction's input files with its output. */
  install(edit: ManifestEdit): InstallResult {
    return this.#attempt<InstallResult>('failed', () => {
      // The writes that superseded the dropped records must be durable first.
      for (let tries = 0; tries < MAX_COMMIT_ATTEMPTS; tries++) {
        this.#commit();
        if (this.#marks.isComplete) break;
        pause(UNPUBLISHED_RETRY_MS);
      }
      if (!this.#marks.isComplete) return 'delayed';
      this.#sync();
      const { device, folder } = this.#deps;
      const manifest = applyManifestEdit(this.#manifest, edit);
      replaceManifest(device, folder, manifest);
      this.#manifest = manifest;
      this.#finishedBytes += edit.bytesAdded - edit.bytesDropped;
      return 'installed';
    });
  }

  /** Runs `work`. Returns `failure` if the disk is full or the log has ended. */
  #attempt<T>(failure: T, work: () => T): T {
    if (this.failed || this.#status === FULL || this.#status === ABANDONED) return failure;
    invariant(this.#syncing === undefined, 'the manifest changes between two syncs');
    return this.#locked(() => {
      try {
        return work();
      } catch (error) {
        this.#handleError(error);
        return failure;
      }
    });
  }

  /** Returns false if the log could not be marked, in which case writes must be rejected. */
  #abandon(reason: string): boolean {
    const { device, folder } = this.#deps;
    try {
      if (!markAbandoned(device, folder)) return false;
    } catch (error) {
      this.#setStatus(FAILED, { kind: 'failed', reason: messageOf(error) });
      return true;
    }
    if (this.#syncing === undefined) this.#closeFiles();
    if (!this.full) this.#deps.walState.add('diskFullEvents', 1);
    this.#setStatus(ABANDONED, { kind: 'abandoned', reason });
    return true;
  }

  /** An open file would keep its space after it is removed. Its contents no longer matter. */
  #closeFiles(): void {
    for (const file of [this.#file, this.#next]) {
      try {
        file?.close();
      } catch {
        // Network file systems report the lack of space again.
      }
    }
  }

  /**
   * Publishes whether the log can accept writes: to the store as a read-only status, to waiting
   * threads through `WalState`, and to the main thread as an event.
   */
  #setStatus(status: WalStatus, event?: WalEvent): void {
    this.#status = status;
    this.#deps.setReadOnly?.(readOnlyStatusFor(status));
    this.#deps.walState.status = status;
    if (event !== undefined) this.#deps.notify(event);
  }

  /** Rejects new writes. `FULL` means that accepted writes cannot be written either. */
  #markFull(status: typeof FULL | typeof LOW_SPACE, reason: string): void {
    if (!this.full) {
      this.#deps.walState.add('diskFullEvents', 1);
      this.#setStatus(status, { kind: 'full', reason });
    } else if (status !== this.#status) this.#setStatus(status);
  }

  #handleError(error: unknown): void {
    const mayAbandon = continuesAfter(error, this.#deps.onDiskFull);
    if (mayAbandon && this.#abandon(messageOf(error))) return;
    const isTransient =
      isResourceExhausted(error) && !this.#file.syncFailed && !this.#next?.syncFailed;
    if (isTransient) this.#markFull(FULL, messageOf(error));
    else this.#setStatus(FAILED, { kind: 'failed', reason: messageOf(error) });
  }

  /**
   * Rejects writes before the disk is completely full. Only compaction reclaims space, and it needs
   * free space for its output.
   */
  #checkDiskSpace(): void {
    const { device, folder, fileBytes } = this.#deps;
    const freeBytes = device.freeBytes(folder) - this.publishedBytes();
    const reserve = reserveBytes(this.#finishedBytes + this.#file.length, fileBytes);
    this.#spareBytes = freeBytes - reserve;
    if (freeBytes >= reserve) {
      if (this.full) this.#setStatus(RUNNING, { kind: 'space' });
      return;
    }
    const reason = `the last ${formatSize(reserve)} of the disk are reserved for compaction`;
    // The commit in progress has to end before its file is closed.
    if (this.#deps.onDiskFull === 'continue') throw outOfSpaceError(reason);
    this.#markFull(LOW_SPACE, reason);
  }

  /** Bytes in the feeds that have not been drained yet. */
  publishedBytes(): number {
    return this.#deps.feeds.reduce((sum, feed) => sum + feed.pendingBytes, 0);
  }

  #updateCounters(): void {
    const { walState } = this.#deps;
    if (this.#status === ABANDONED) {
      for (const gauge of ['pendingBytes', 'files', 'logBytes'] as const) walState.set(gauge, 0);
      return;
    }
    walState.set('pendingBytes', this.#file.pendingBytes + this.publishedBytes());
    walState.set('files', this.#manifest.files.length);
    walState.set('logBytes', this.#finishedBytes + this.#file.length);
    walState.set('records', this.#finishedRecords + this.#file.footer.records);
  }

  /**
   * Records the active file's length in the manifest, so that any later truncation is detected as
   * damage. If this fails, the next start finds the end by scanning the file.
   */
  #recordFileEnd(): void {
    const { device, folder } = this.#deps;
    const { number, length: end, footer } = this.#file;
    const files = [...this.#manifest.files.slice(0, -1), { number, end, footer }];
    try {
      replaceManifest(device, folder, { ...this.#manifest, files });
    } catch {
      // The file itself is complete and durable.
    }
  }

  /**
   * Drains the feeds, then finishes and closes the active file. Returns false on failure. All
   * publishing threads must have stopped.
   */
  close(): boolean {
    while (!this.failed && this.#status !== FULL && this.commit() > 0);
    return this.#status !== ABANDONED && this.#locked(() => this.#finish());
  }

  #finish(): boolean {
    if (this.failed || this.#status === FULL || this.#file.isInBatch) {
      this.#file.close();
      return false;
    }
    try {
      this.#file.finish();
      this.#markDurable();
      this.#recordFileEnd();
      this.#setStatus(CLOSED);
      return true;
    } catch (error) {
      this.#setStatus(FAILED, { kind: 'failed', reason: messageOf(error) });
      return false;
    } finally {
      this.#file.close();
    }
  }
}
