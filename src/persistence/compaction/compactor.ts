/**
 * Schedules log compaction and drives its steps:
 *
 *   files, oldest first   │ 3 │ 4 │ 5 │ 6 │ 7*        * = active file
 *   rotate                │ 3 │ 4 │ 5 │ 6 │ 7 │ 8*    number 9 is reserved
 *   copy live records of    3   4 into 9
 *   install               │ 5 │ 6 │ 7 │ 9 │ 8*
 *   relocate                with a disk tier, point the store at the values in 9
 *   remove                  3   4
 *
 * Files are always compacted oldest first; otherwise dropping a record could uncover an older
 * version. The log may grow to `SPACE_AMPLIFICATION` (S) times the live data. Each pass over the
 * log reads every file once and rewrites the live records, so the worst-case write amplification is
 * S / (S - 1) = 1.67.
 *
 * With a disk tier the log may also use the tier's size, of which `TIER_VALUES_SHARE` holds live
 * disk-only values. The worst-case write amplification is then 2.5.
 *
 * Between compactions, the same lane saves the resident set (`recovery/residentSet.ts`).
 */

import { type ClearVersions, mergeClears, NO_CLEARS } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { shutdownSaveMs } from '../../config/shutdownTimes.js';
import type { Store } from '../../store/store.js';
import { closing, type Device, isResourceExhausted } from '../disk/device.js';
import { logPath } from '../disk/fileNames.js';
import { NODE_ID_BYTES, type Purpose, SALT_BYTES } from '../format/fileHeader.js';
import { readFooter } from '../format/fileScan.js';
import type { NewFileHeader } from '../format/logFile.js';
import {
  decodeManifest,
  type Manifest,
  type ManifestFile,
  readManifest,
} from '../format/manifest.js';
import { evictingOf, isWorthRestoring, type SaveTask } from '../recovery/residentFile.js';
import { SLOT_BYTES } from '../recovery/residentSet.js';
import { batchBytes, reserveBytes } from '../wal/diskReserve.js';
import type { InstallResult, ManifestEdit, Rotation } from '../wal/manifestEdit.js';
import { RUNNING, type WalState } from '../wal/walState.js';
import type { CompactResult, CompactTask } from './compact.js';
import type { RelocateTask } from './relocate.js';

/** Size limit of the log, as a multiple of the live data in memory. */
const SPACE_AMPLIFICATION = 2.5;
/** Share of the tier size added to the limit. The rest is headroom for compaction output. */
const TIER_SHARE = 0.9;
/** The limit is at least this many files, unless disk space is low. */
const MIN_FILES = 3;
/** Even when disk space is low, this much garbage is tolerated. */
const MIN_GARBAGE_BYTES = 1 << 20;
/**
 * Maximum input of one compaction, which also bounds the output file. A location must be within 32
 * GiB of the start of its file (`LOCATION_BLOCK_SHIFT` in the core).
 */
const MAX_BATCH_BYTES = 8 * 2 ** 30;
/**
 * Every restart adds a file, however small. Compaction also runs when the file count exceeds
 * `SPARE_FILES` plus `FILE_COUNT_FACTOR` times the count that the log's size requires.
 */
const SPARE_FILES = 32;
const FILE_COUNT_FACTOR = 2;
/** A compaction counts as productive if its output is below this share of its input. */
const PRODUCTIVE_RATIO = 0.8;
const PERIOD_MS = 1000;
const IDLE_TICKS = 15;
/** Backoff after running out of space or descriptors, since a retry may waste as much I/O. */
const BACKOFF_MS = 180_000;
/** Read rate limit, lifted while writes are rejected or the log is far above its limit. */
const BYTES_PER_SECOND = 64 << 20;
const URGENT_SIZE_RATIO = 1.5;
/** Size of a record beyond the item bytes that the store reports. */
const RECORD_OVERHEAD_BYTES = 14;
/** The resident set is saved this often while the node is in use. */
const SAVE_PERIOD_MS = 300_000;
/** It is saved sooner after writes of this share of memory, and of this many times its own size. */
const SAVE_AFTER = { memoryShare: 0.25, sizes: 10 };
/** After a scan, it is saved once this many times the duration of the last save has passed. */
const SCAN_SAVE_FACTOR = 20;

/** The part of the job pool that compaction uses. */
export interface CompactionJobs {
  compact(task: CompactTask): Promise<CompactResult>;
  relocate(task: RelocateTask): Promise<void>;
  saveResidents(task: SaveTask): Promise<void>;
  /** Removes files, ignoring those that do not exist. */
  remove(paths: readonly string[]): Promise<void>;
}

/** The operations that compaction requests from the log thread. */
export interface WalControl {
  /** Resolves to undefined if the log cannot rotate at present. */
  rotate(): Promise<Rotation | undefined>;
  install(edit: ManifestEdit): Promise<InstallResult>;
}

export interface CompactorDeps extends Runtime {
  readonly folder: string;
  readonly fileBytes: number;
  readonly device: Device;
  readonly walState: WalState;
  readonly store: Store;
  /** Log space in bytes for evicted values, if the disk tier is enabled. */
  readonly tierBytes?: number | undefined;
  /** A lane reserved for compaction jobs. */
  readonly lane: number;
  /** The highest number of a file that does not use the active key, or 0. */
  readonly staleUpTo: number;
  readonly jobs: CompactionJobs;
  readonly log: WalControl;
  readonly logger: Pick<Logger, 'info' | 'warn' | 'error'>;
}

/** The input files of one compaction. */
interface Batch {
  readonly files: readonly ManifestFile[];
  readonly bytes: number;
  readonly clearVersions: ClearVersions;
  readonly maxVersion: bigint;
}

export class Compactor {
  readonly #deps: CompactorDeps;
  readonly #stop = new Int32Array(new SharedArrayBuffer(4));
  #timer: Timer | undefined;
  #work: Promise<void> = Promise.resolve();
  #busy = false;
  /** Input bytes compacted since the last productive compaction. */
  #unproductiveBytes = 0;
  /** After an unproductive pass over the whole log, wait until it grows to this size. */
  #resumeAtLogBytes = 0;
  /** Also resume if live data falls below this: on a full disk the log cannot grow. */
  #resumeBelowLiveBytes = 0;
  /** End of the backoff after a failed compaction. */
  #backoffUntilMs = 0;
  #staleUpTo: number;
  /** The clears up to `version` are being dropped from the files numbered below `before`. */
  #dropping: { readonly version: bigint; before?: number } | undefined;
  #droppedVersion = 0n;
  /** The time, and the counts of logged bytes and of hits, when the resident set was last saved. */
  #saved: { readonly atMs: number; readonly bytes: number; readonly hits: number };
  /** The time and the count of logged scans at the start of the last complete save. */
  #covered = { atMs: Number.NEGATIVE_INFINITY, scans: 0 };
  /** From this time on, a scan makes the node save the set. */
  #scanDueMs = 0;
  #isSaveAwaited = false;

  constructor(deps: CompactorDeps) {
    this.#deps = deps;
    this.#staleUpTo = deps.staleUpTo;
    // Like the log, an old set may be unencrypted, or need a key that is about to be removed.
    const bytes = deps.staleUpTo > 0 ? Number.NEGATIVE_INFINITY : 0;
    this.#saved = { atMs: deps.clock.monotonicMs(), bytes, hits: 0 };
  }

  /** Checks once a second whether compaction is due, and less often while nothing is logged. */
  start(): void {
    let loggedBytes = -1;
    let idleTicks = 0;
    const tick = (): void => {
      const bytes = this.#deps.walState.counter('bytes');
      [loggedBytes, idleTicks] = [bytes, bytes === loggedBytes ? idleTicks + 1 : 0];
      if (idleTicks < IDLE_TICKS || idleTicks % IDLE_TICKS === 0) this.maybeCompact();
    };
    this.#timer = this.#deps.timers.every(PERIOD_MS, tick).unref();
  }

  /** Cancels a running compaction and schedules no more. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    Atomics.store(this.#stop, 0, 1);
    await this.#work;
  }

  /** Starts a compaction or saves the resident set, if that is due and neither is running. */
  maybeCompact(): void {
    if (this.#stop[0] || this.#busy || !(this.#isSaveDue() || this.#isDue())) return;
    this.#busy = true;
    this.#work = this.#runDueJobs().then(
      (done) => {
        this.#busy = false;
        if (done) this.maybeCompact();
      },
      (error) => {
        if (isResourceExhausted(error)) {
          this.#busy = false;
          this.#backOff();
          return;
        }
        // Damage is permanent, so do not retry until the node restarts.
        this.#timer?.cancel();
        this.#deps.logger.error(
          { reason: messageOf(error) },
          'log compaction failed; disabled until restart',
        );
      },
    );
  }

  /**
   * Whether the log is rid of the clears up to `version`, and of the records that they removed. If
   * not, it starts to compact all files.
   */
  hasDroppedClears(version: bigint): boolean {
    if (version <= this.#droppedVersion) return true;
    if (this.#dropping?.version === version) return false;
    this.#dropping = { version };
    this.maybeCompact();
    return false;
  }

  async #runDueJobs(): Promise<boolean> {
    if (this.#isSaveDue()) await this.#saveResidents(this.#stop.buffer);
    return !this.#stop[0] && this.#isDue() && this.compact();
  }

  #isSaveDue(): boolean {
    const { store, walState, clock } = this.#deps;
    const { items, hits } = store.stats();
    if (this.#isSaveAwaited) return true;
    if (this.#hasScanMissedKeys() && clock.monotonicMs() >= this.#scanDueMs) return true;
    const written = walState.counter('bytes') - this.#saved.bytes;
    const { memoryShare, sizes } = SAVE_AFTER;
    if (written > Math.max(memoryShare * store.storeBytes, sizes * items * SLOT_BYTES)) return true;
    const isOld = clock.monotonicMs() - this.#saved.atMs >= SAVE_PERIOD_MS;
    return isOld && (written > 0 || hits > this.#saved.hits);
  }

  /** Whether a start could not tell the keys that a scan has listed from evicted ones. */
  #hasScanMissedKeys(): boolean {
    const { store } = this.#deps;
    return store.loggedScans !== this.#covered.scans && evictingOf(store) !== 0;
  }

  /** Resolves to true once no start would load a key that the scans so far have missed. */
  async syncEvictions(): Promise<boolean> {
    if (!this.#hasScanMissedKeys()) return true;
    const askedMs = this.#deps.clock.monotonicMs();
    this.#isSaveAwaited = true;
    // The running job may have begun before the last scan.
    await this.#work;
    this.maybeCompact();
    await this.#work;
    return this.#covered.atMs >= askedMs;
  }

  /** Call it after `stop`. */
  async saveResidentsAtShutdown(): Promise<void> {
    const { store, walState } = this.#deps;
    if (!isWorthRestoring(store, walState.counter('logBytes')) && evictingOf(store) === 0) return;
    const stop = new Int32Array(new SharedArrayBuffer(4));
    const timer = this.#deps.timers.after(shutdownSaveMs(store.storeBytes), () =>
      Atomics.store(stop, 0, 1),
    );
    await this.#saveResidents(stop.buffer);
    timer.cancel();
  }

  /** Leaves the disk reserve alone. A failure only leaves an older set in place. */
  async #saveResidents(stop: SharedArrayBuffer): Promise<void> {
    const { store, walState, clock, device, folder, fileBytes, lane, jobs, logger } = this.#deps;
    const { items, hits } = store.stats();
    const atMs = clock.monotonicMs();
    this.#saved = { atMs, bytes: walState.counter('bytes'), hits };
    const covered = { atMs, scans: store.loggedScans };
    this.#isSaveAwaited = false;
    this.#scanDueMs = atMs + BACKOFF_MS;
    const neededBytes = reserveBytes(walState.counter('logBytes'), fileBytes) + items * SLOT_BYTES;
    if (device.freeBytes(folder) < neededBytes) return;
    const header = this.#header(0, new Uint8Array(NODE_ID_BYTES), 'resident');
    const onSaved = store.arenas.map(({ quotas }) => quotas.beginSave());
    try {
      await jobs.saveResidents({ folder, header, store: store.handle, lane, stop });
      for (const callback of onSaved) callback();
      this.#covered = covered;
      this.#scanDueMs = atMs + SCAN_SAVE_FACTOR * (clock.monotonicMs() - atMs);
    } catch (error) {
      // A shutdown cancels a periodic save, and then makes its own.
      if (stop === this.#stop.buffer && this.#stop[0]) return;
      logger.warn({ folder, reason: messageOf(error) }, 'failed to save the resident set');
    }
  }

  #backOff(): void {
    this.#backoffUntilMs = this.#deps.clock.monotonicMs() + BACKOFF_MS;
  }

  /** Whether the log is too large, has too many files, or must be rewritten. */
  #isDue(): boolean {
    if (this.#deps.clock.monotonicMs() < this.#backoffUntilMs) return false;
    if (this.#staleUpTo > 0 || this.#dropping !== undefined) return true;
    const belowResumeSize = this.#deps.walState.counter('logBytes') < this.#resumeAtLogBytes;
    if (belowResumeSize && this.#liveBytes() >= this.#resumeBelowLiveBytes) return false;
    return this.#sizeRatio() > 1 || this.#hasTooManyFiles();
  }

  #liveBytes(): number {
    const { itemBytes, tier } = this.#deps.store.stats();
    return itemBytes + tier.bytes;
  }

  /** Too many small files slow down startup, which opens each of them. */
  #hasTooManyFiles(): boolean {
    const { walState, fileBytes } = this.#deps;
    const filled = walState.counter('logBytes') / fileBytes;
    return walState.counter('files') > SPARE_FILES + FILE_COUNT_FACTOR * filled;
  }

  /** Log size divided by its limit. Compaction is due above 1. */
  #sizeRatio(): number {
    return this.#deps.walState.counter('logBytes') / this.#limitBytes();
  }

  /**
   * The log's size limit. It is lowered when disk space is short, so that compaction starts before
   * writes are rejected, unless there is little garbage to reclaim.
   */
  #limitBytes(): number {
    const { store, fileBytes, tierBytes = 0, walState, device, folder } = this.#deps;
    const { items, itemBytes, tier } = store.stats();
    const liveBytes = itemBytes + items * RECORD_OVERHEAD_BYTES;
    const normalLimit =
      Math.max(liveBytes * SPACE_AMPLIFICATION, MIN_FILES * fileBytes) + tierBytes * TIER_SHARE;
    const logBytes = walState.counter('logBytes');
    const reserved = reserveBytes(logBytes, fileBytes) + batchBytes(logBytes, fileBytes);
    const minLimit = (liveBytes + tier.bytes) / PRODUCTIVE_RATIO + MIN_GARBAGE_BYTES;
    return Math.min(
      normalLimit,
      Math.max(minLimit, logBytes + device.freeBytes(folder) - reserved),
    );
  }

  /** Compacts one batch of the oldest files. Returns whether it completed; throws on damage. */
  async compact(): Promise<boolean> {
    const dropping = this.#dropping;
    const rotation = await this.#deps.log.rotate();
    if (rotation === undefined) return false;
    if (dropping !== undefined) dropping.before ??= rotation.before;
    const manifest = decodeManifest(rotation.manifest);
    if (typeof manifest === 'string') throw new Error(manifest);
    const batch = this.#selectBatch(manifest, rotation.before);
    if (batch.files.length === 0 || !(await this.#compactBatch(batch, manifest, rotation)))
      return false;
    const remaining = manifest.files.filter((file) => !batch.files.includes(file));
    this.#trackKeyRotation(remaining);
    const { version = 0n, before } = this.#dropping ?? {};
    if (before !== undefined && remaining.every(({ number }) => number >= before))
      [this.#droppedVersion, this.#dropping] = [version, undefined];
    return true;
  }

  /** Compaction output uses the active key, so key rotation ends with the last stale file. */
  #trackKeyRotation(remaining: readonly ManifestFile[]): void {
    if (this.#staleUpTo === 0 || remaining.some(({ number }) => number <= this.#staleUpTo)) return;
    this.#staleUpTo = 0;
    const key = this.#deps.device.keys?.activeKeyHex;
    this.#deps.logger.info({ key }, 'key rotation complete; all log files use the first key');
  }

  #selectBatch(manifest: Manifest, before: number): Batch {
    const { device, folder } = this.#deps;
    const files: ManifestFile[] = [];
    const targetBytes = batchBytes(this.#limitBytes(), this.#deps.fileBytes);
    const maxBytes = Math.min(2 * targetBytes, MAX_BATCH_BYTES, device.freeBytes(folder));
    let bytes = 0;
    let clearVersions = NO_CLEARS;
    let maxVersion = 0n;
    for (const file of manifest.files) {
      if (file.number === before || bytes >= targetBytes) break;
      const path = logPath(folder, file.number);
      const fileBytes = file.end ?? closing(device.openToRead(path), (opened) => opened.size());
      if (files.length > 0 && bytes + fileBytes > maxBytes) break;
      const footer = file.footer ?? readFooter(device, folder, file);
      if (footer === undefined) throw new Error(`log file ${file.number} has no footer`);
      files.push(file);
      bytes += fileBytes;
      clearVersions = mergeClears(clearVersions, footer.clearVersions);
      maxVersion = footer.maxVersion > maxVersion ? footer.maxVersion : maxVersion;
    }
    const { version: dropped = 0n } = this.#dropping ?? {};
    clearVersions = clearVersions.map((version) => (version > dropped ? version : 0n));
    return { files, bytes, clearVersions, maxVersion };
  }

  async #compactBatch(batch: Batch, manifest: Manifest, rotation: Rotation): Promise<boolean> {
    const { folder, jobs, store, lane, clock, walState, logger } = this.#deps;
    const { number, before } = rotation;
    const { files, clearVersions, maxVersion } = batch;
    const startMs = clock.monotonicMs();
    const isUrgent = walState.status !== RUNNING || this.#sizeRatio() > URGENT_SIZE_RATIO;
    const bytesPerSecond = isUrgent || this.#dropping ? Number.MAX_SAFE_INTEGER : BYTES_PER_SECOND;
    const shared = { folder, store: store.handle, lane, bytesPerSecond, stop: this.#stop.buffer };
    const result = await jobs.compact({
      ...shared,
      files: files.map((file) => ({ number: file.number, end: file.end })),
      header: this.#header(number, manifest.node),
      clearVersions,
    });
    const { damage, stopped, records, bytes } = result;
    const added = records > 0 ? number : undefined;
    const dropped = files.map((file) => file.number);
    const sizes = { bytesDropped: batch.bytes, bytesAdded: added === undefined ? 0 : bytes };
    const done =
      damage === undefined &&
      !stopped &&
      (await this.#install({
        dropped,
        added,
        before,
        floor: maxVersion,
        evicted: this.#evictedUpTo(maxVersion),
        ...sizes,
      }));
    const needsRelocation = done && added !== undefined && this.#deps.tierBytes !== undefined;
    if (needsRelocation) await jobs.relocate({ ...shared, file: number });
    const obsolete = [...(done ? dropped : []), ...(this.#mayBeListed(number) ? [] : [number])];
    await jobs.remove(obsolete.map((each) => logPath(folder, each)));
    if (damage !== undefined) throw new Error(`${damage.file}, ${damage.offset}: ${damage.reason}`);
    if (!done) {
      this.#backOff();
      return false;
    }
    const tookMs = Math.round(clock.monotonicMs() - startMs);
    this.#recordResult(sizes.bytesDropped, sizes.bytesAdded);
    logger.info({ files: files.length, ...sizes, tookMs }, 'log compaction finished');
    return true;
  }

  /** A busy host can preempt a thread for long, which is no reason to discard the output. */
  async #install(edit: ManifestEdit): Promise<boolean> {
    for (;;) {
      const result = await this.#deps.log.install(edit);
      if (result !== 'delayed' || this.#stop[0]) return result === 'installed';
    }
  }

  #recordResult(bytesDropped: number, bytesAdded: number): void {
    const { walState } = this.#deps;
    const logBytes = walState.counter('logBytes');
    // Fully live old files may be followed by files with garbage, so back off only after an
    // unproductive pass over the entire log.
    this.#unproductiveBytes =
      bytesAdded < PRODUCTIVE_RATIO * bytesDropped ? 0 : this.#unproductiveBytes + bytesDropped;
    const isFullPass = this.#unproductiveBytes >= logBytes;
    this.#resumeAtLogBytes = isFullPass ? logBytes + bytesDropped : 0;
    this.#resumeBelowLiveBytes = PRODUCTIVE_RATIO * this.#liveBytes();
    if (isFullPass) this.#unproductiveBytes = 0;
    walState.add('compactions', 1);
    walState.add('compactedBytes', bytesAdded);
    walState.add('droppedBytes', bytesDropped);
  }

  /**
   * Whether the manifest on disk may list a file. A failed install is ambiguous: if only the folder
   * sync failed, the new manifest is in place and needs the new file.
   */
  #mayBeListed(number: number): boolean {
    const { device, folder } = this.#deps;
    try {
      const manifest = readManifest(device, folder);
      return manifest === undefined || manifest.files.some((file) => file.number === number);
    } catch {
      // Keep the file. If it is an orphan, the next start removes it.
      return true;
    }
  }

  #header(number: number, node: Uint8Array, purpose: Purpose = 'compacted'): NewFileHeader {
    const { random, clock } = this.#deps;
    const salt = random.bytes(SALT_BYTES);
    return { purpose, number, node, salt, createdMs: clock.nowMs() };
  }

  /**
   * The highest version that the store has evicted, but at most `limit`. Tombstones whose grace
   * period has ended give no reason to distrust a peer's keys after a restart.
   */
  #evictedUpTo(limit: bigint): bigint {
    const { store, clock } = this.#deps;
    const highest = store.hasEvictedEarly(clock.nowMs()) ? store.highestEvictedVersion : 0n;
    return highest < limit ? highest : limit;
  }
}
