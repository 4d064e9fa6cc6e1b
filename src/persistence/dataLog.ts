/**
 * The main thread's interface to the data log, which serves as the node's write-ahead log. It opens
 * and replays the log, then starts the log thread and the compactor.
 *
 *   opened ──recover──▶ recovered ──start──▶ running ⇄ full or hung
 *                                               └──▶ failed or abandoned    then closed
 */

import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads';
import { ALL_DATABASES } from '../base/databases.js';
import { messageOf } from '../base/errors.js';
import { bundleEntry } from '../base/packageRoot.js';
import type { Runtime } from '../base/runtime.js';
import type { Timer } from '../base/timers.js';
import type { DiskFullPolicy, FsyncPolicy } from '../config/config.js';
import type { Store } from '../store/store.js';
import { Compactor, type CompactorDeps, type WalControl } from './compaction/compactor.js';
import { type DiskSpace, diskSpaceOf, diskSpaceOfAsync } from './disk/device.js';
import { DISK_CHECK_INTERVAL_MS, DiskWatchdog } from './disk/diskWatchdog.js';
import { NO_KEYS } from './disk/encryption.js';
import { diskQueue } from './disk/writeBehind.js';
import type { TierSource } from './format/location.js';
import { encodeManifest } from './format/manifest.js';
import { type Jobs, LOG_THREAD_LIMITS } from './jobs.js';
import { type OpenedLog, openFolder, toFolderError } from './recovery/open.js';
import { readPositions, recoverPositions } from './recovery/positions.js';
import { type RecoveryResult, recover } from './recovery/recovery.js';
import { isWorthRestoring } from './recovery/residentFile.js';
import { logFilesIn } from './wal/abandonedLog.js';
import { reserveBytes } from './wal/diskReserve.js';
import type { WalThreadCommand, WalThreadMessage, WalThreadOptions } from './wal/groupCommit.js';
import { PositionTable } from './wal/positionTable.js';
import { ABANDONED, FAILED, HUNG, readOnlyStatusFor, WalState } from './wal/walState.js';

export interface DataLogDeps
  extends Runtime,
    Pick<CompactorDeps, 'folder' | 'fileBytes' | 'tierBytes' | 'device' | 'logger'> {
  readonly fsync: FsyncPolicy;
  readonly onDiskFull: DiskFullPolicy;
  /** See `WalWriterDeps`. */
  readonly bootId: string;
  /** Masks of the databases that it has logged so far, and will log. Default: all. */
  readonly databases?: { readonly before: number; readonly now: number } | undefined;
}

export interface DataLogStartOptions {
  readonly jobs: Jobs;
  /** The lane reserved for compaction jobs. */
  readonly lane: number;
  /** The lane for reporting value locations to the store, if the disk tier is enabled. */
  readonly tierLane: number | undefined;
}

export interface LogDiskSpace extends DiskSpace {
  /** The part of the free space that is kept for compaction. */
  readonly reservedBytes: number;
}

export class DataLog {
  readonly walState: WalState;
  /** Whether recovery has left out records that did not fit. */
  hasSkippedRecords = false;
  /** Replaced by recovery. The log saves the changes that are made to it. */
  positions = new PositionTable();
  readonly #deps: DataLogDeps;
  readonly #opened: OpenedLog;
  /** Set while the log thread runs. */
  #commands: MessagePort | undefined;
  #store: Store | undefined;
  #compactor: Compactor | undefined;
  #jobs: Jobs | undefined;
  readonly #pendingRequests: ((response: unknown) => void)[] = [];
  #diskTimer: Timer | undefined;
  /** Measured in the background, because even that call blocks on a hung network file system. */
  #space: DiskSpace | undefined;
  #loadProgress = { pass: 1, share: 0 };
  #issue: string | undefined;
  /** The removal of an abandoned log's files. */
  #removal: Promise<void> | undefined;
  /** Whether the log was closed with every write persisted. */
  #closedCleanly = false;

  private constructor(deps: DataLogDeps, opened: OpenedLog) {
    this.#deps = deps;
    this.#opened = opened;
    this.walState = WalState.create(deps.fsync);
    const logged = deps.databases?.now ?? ALL_DATABASES;
    this.walState.activeFile.set('skippedDatabases', ALL_DATABASES & ~logged);
    this.#space = diskSpaceOf(deps.folder);
  }

  /** Locks and opens the data directory. Throws `InputError` or `LogDamageError`. */
  static open(deps: DataLogDeps): DataLog {
    const opened = openFolder(deps, deps.folder);
    const { folder, logger } = deps;
    if (opened.wasAbandoned)
      logger.warn({ folder }, 'discarded the data log that was abandoned on a full disk');
    if (opened.truncated !== undefined) {
      logger.warn({ folder, ...opened.truncated }, 'truncated the torn tail of a log file');
    }
    for (const name of opened.removed)
      logger.info({ folder, name }, 'removed an orphaned log file');
    return new DataLog(deps, opened);
  }

  /** Undefined if the disk tier is disabled. */
  get tier(): TierSource | undefined {
    const { tierBytes, folder } = this.#deps;
    return tierBytes === undefined ? undefined : { folder };
  }

  /** The encryption keys, active key first. Empty if the log is unencrypted. */
  get secrets(): readonly Uint8Array[] {
    return (this.#deps.device.keys ?? NO_KEYS).secrets;
  }

  /** How the disk currently impairs this node, if it does. Follows the node's name. */
  get issue(): string | undefined {
    if (this.walState.status !== HUNG) return this.#issue;
    return `rejects writes: the disk of ${this.#deps.folder} does not respond`;
  }

  /** Undefined if the file system does not report its size. */
  diskSpace(): LogDiskSpace | undefined {
    const { fileBytes } = this.#deps;
    const space = this.#space;
    const reservedBytes = reserveBytes(this.walState.counter('logBytes'), fileBytes);
    return space && { ...space, reservedBytes };
  }

  get #existingBytes(): number {
    return this.#opened.files.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** See `RecoveryProgress`. */
  get loadProgress(): { readonly pass: number; readonly share: number } {
    return this.#loadProgress;
  }

  /**
   * Replays the log into a store created by `makeStore`, with one loader per lane in `lanes`.
   * Throws `LogDamageError`.
   */
  async recover(
    makeStore: () => Store,
    jobs: Pick<Jobs, 'load' | 'readResidents'>,
    lanes: readonly number[],
  ): Promise<RecoveryResult> {
    const { folder, clock, timers, logger } = this.#deps;
    // The first attempt takes this store, and must be able to discard it.
    const unused = [makeStore()];
    const logBytes = this.#existingBytes;
    const isWanted = isWorthRestoring(unused[0] as Store, logBytes);
    const reading = logBytes > 0 ? jobs.readResidents({ folder, isWanted }) : undefined;
    const residents = await reading?.catch((error): undefined => {
      logger.warn({ folder, reason: messageOf(error) }, 'ignored an unreadable resident set');
    });
    const logged = readPositions(this.#deps.device, this.#opened);
    const recovered = await recover({
      horizonMs: logged.horizonMs,
      opened: this.#opened,
      residents,
      makeStore: () => unused.pop() ?? makeStore(),
      lanes,
      tier: this.#deps.tierBytes !== undefined,
      load: (task) => jobs.load(task),
      clock,
      timers,
      onProgress: ({ pass, share, records }) => {
        this.#loadProgress = { pass, share };
        logger.info({ folder, pass, percent: Math.round(share * 100), records }, 'loading');
      },
    });
    this.#loadProgress.share = 1;
    this.hasSkippedRecords = recovered.rejected > 0 || recovered.sinceMs > 0;
    // A peer's quota can make a database durable whose keys this log does not take.
    const hasAllOf = recovered.hasAllOf & (this.#deps.databases?.before ?? ALL_DATABASES);
    this.positions = recoverPositions(logged, this.#opened, { hasAllOf });
    const { store: _, hasAllOf: __, ...stats } = recovered;
    logger.info({ folder, ...stats, tookMs: Math.round(stats.tookMs) }, 'data log loaded');
    if (recovered.rejected > 0) {
      const { rejected } = recovered;
      logger.warn({ rejected }, 'skipped records that are too large for the memory of this node');
    }
    return recovered;
  }

  /**
   * Starts logging all writes to the store, and starts compaction. Needs exclusive use of the given
   * lanes.
   */
  async start(store: Store, { jobs, lane, tierLane }: DataLogStartOptions): Promise<void> {
    const { folder, onDiskFull, fileBytes, bootId } = this.#deps;
    this.#jobs = jobs;
    this.#store = store;
    const { port1, port2 } = new MessageChannel();
    const options: WalThreadOptions = {
      store: store.handle,
      walState: this.walState.buffer,
      positions: this.positions.buffer,
      bootId,
      folder,
      manifest: encodeManifest(this.#opened.manifest),
      onDiskFull,
      isOutOfSpace: this.#opened.isOutOfSpace,
      fileBytes,
      secrets: this.secrets,
      existingBytes: this.#existingBytes,
      tierLane,
      commands: port2,
    };
    const worker = new Worker(bundleEntry('log'), {
      workerData: options,
      transferList: [port2],
      name: 'orlop-log',
      execArgv: [],
      resourceLimits: LOG_THREAD_LIMITS,
    });
    this.#commands = port1;
    await this.#watch(worker);
    store.publish(true);
    const { walState } = this;
    const log: WalControl = {
      rotate: () => this.#request({ kind: 'rotate' }),
      install: (edit) => this.#request({ kind: 'install', edit }),
    };
    const { staleUpTo } = this.#opened;
    const freeBytes = (): number => this.#space?.freeBytes ?? Number.POSITIVE_INFINITY;
    const device = { ...this.#deps.device, freeBytes };
    const deps = { ...this.#deps, device, walState, store, lane, jobs, log, staleUpTo };
    this.#compactor = new Compactor(deps);
    if (walState.status !== ABANDONED) this.#compactor.start();
    this.#watchDisk();
  }

  #watchDisk(): void {
    const { folder, timers } = this.#deps;
    const { diskActivity, syncActivity } = this.walState;
    const watchdog = new DiskWatchdog([diskActivity, syncActivity, diskQueue.activity]);
    let wasHung = false;
    const check = (): void => {
      const isHung = watchdog.check();
      if (isHung !== wasHung) this.#setHung(isHung);
      wasHung = isHung;
      if (isHung) return;
      void diskQueue.run(async () => {
        this.#space = await diskSpaceOfAsync(folder);
      });
    };
    this.#diskTimer = timers.every(DISK_CHECK_INTERVAL_MS, check).unref();
  }

  #setHung(isHung: boolean): void {
    const { logger, folder } = this.#deps;
    if (isHung)
      logger.error({ folder }, 'log disk does not respond; rejecting writes until it does');
    else logger.info({ folder }, 'log disk responds again');
    // Before any client learns of it, so that a write that follows an error is not applied.
    if (isHung) this.#store?.rejectWrites(readOnlyStatusFor(HUNG));
    this.walState.setHung(isHung);
    this.#applyStatus();
    diskQueue.setHung(isHung);
  }

  /**
   * The log thread also sets the store's status, and the two threads can overwrite each other. So
   * this is repeated after each change that the log thread reports.
   */
  #applyStatus(): void {
    this.#store?.rejectWrites(readOnlyStatusFor(this.walState.status));
  }

  /** See `Compactor.hasDroppedClears`. An abandoned log is never loaded again. */
  hasDroppedClears(version: bigint): boolean {
    return (
      this.walState.status === ABANDONED || this.#compactor?.hasDroppedClears(version) === true
    );
  }

  /** See `Compactor.syncEvictions`. */
  async syncEvictions(): Promise<boolean> {
    return this.walState.status === ABANDONED || (await this.#compactor?.syncEvictions()) === true;
  }

  /** Sends a command to the log thread. Resolves to undefined if the thread exits first. */
  #request<T>(command: WalThreadCommand): Promise<T> {
    if (this.#commands === undefined) return Promise.resolve(undefined as T);
    return new Promise((resolve) => {
      this.#pendingRequests.push(resolve as (response: unknown) => void);
      this.#commands?.postMessage(command);
      this.walState.wake();
    });
  }

  /** Subscribes to the thread's events. Resolves when the thread is ready. */
  #watch(worker: Worker): Promise<void> {
    return new Promise((resolve, reject) => {
      worker.on('message', (message: WalThreadMessage) => {
        if (message.kind === 'ready') resolve();
        else this.#handleMessage(message);
      });
      worker.on('error', (error) => {
        reject(toFolderError(error, this.#deps.folder));
        this.#fail(messageOf(error));
      });
      worker.on('exit', () => {
        this.#commands?.close();
        this.#commands = undefined;
        for (const respond of this.#pendingRequests.splice(0)) respond(undefined);
      });
    });
  }

  #handleMessage(message: WalThreadMessage): void {
    const { logger, folder } = this.#deps;
    if (message.kind !== 'done') this.#applyStatus();
    if (message.kind === 'done') this.#pendingRequests.shift()?.(message.result);
    else if (message.kind === 'failed') this.#fail(message.reason);
    else if (message.kind === 'abandoned') this.#onAbandoned(message.reason);
    else if (message.kind === 'full') {
      const { reason } = message;
      this.#issue = `rejects writes: the disk of ${folder} is full (${reason})`;
      logger.error(
        { folder, reason },
        'log disk is full; rejecting writes until space is available',
      );
    } else if (message.kind === 'space') {
      this.#issue = undefined;
      logger.info({ folder }, 'log disk has space again; accepting writes');
    } else if (message.kind === 'closed') {
      this.#closedCleanly = message.clean;
      if (!message.clean && this.walState.status !== ABANDONED)
        logger.error({ folder }, 'log closed uncleanly; the latest writes may be lost');
    }
  }

  #onAbandoned(reason: string): void {
    const { logger, folder, tierBytes } = this.#deps;
    this.#issue = `caches in memory only until it is restarted: the disk of ${folder} was full`;
    const message = 'log disk is full; abandoned the data log and continuing in memory';
    logger.error({ folder, reason }, message);
    // The disk tier keeps reading its values, which are found by version and so are never stale.
    if (tierBytes !== undefined) return;
    this.#removal = this.#removeFiles().catch((error) =>
      logger.warn({ folder, reason: messageOf(error) }, 'failed to remove the abandoned data log'),
    );
  }

  /** Frees the space for the Raft log and the cluster state, which cannot be abandoned. */
  async #removeFiles(): Promise<void> {
    await this.#compactor?.stop();
    await this.#jobs?.remove(logFilesIn(this.#deps.device, this.#deps.folder));
  }

  #fail(reason: string): void {
    const { logger, folder } = this.#deps;
    this.#issue = `rejects writes: the disk of ${folder} has failed (${reason})`;
    this.#store?.rejectWrites(readOnlyStatusFor(FAILED));
    this.walState.status = FAILED;
    const message = 'log I/O failed; rejecting writes until the node is restarted';
    logger.error({ folder, reason }, message);
  }

  /**
   * Flushes and finishes the log, then unlocks the folder. If every write was persisted,
   * `onCleanClose` is called while the lock is still held.
   */
  async close(onCleanClose?: () => void): Promise<void> {
    await this.#compactor?.stop();
    // This command has no response, so it resolves when the thread has exited.
    await this.#request({ kind: 'close' });
    await this.#removal;
    if (this.#closedCleanly) onCleanClose?.();
    if (this.#closedCleanly) await this.#compactor?.saveResidentsAtShutdown();
    await this.#jobs?.close();
    this.#diskTimer?.cancel();
    await new Promise((resolve) => diskQueue.whenDrained(resolve));
    diskQueue.setHung(false);
    this.#opened.lock.release();
  }
}
