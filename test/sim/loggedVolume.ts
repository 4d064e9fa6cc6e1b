/**
 * A data directory with the production log writer, appenders and recovery, on a device in memory. A
 * kill keeps what the device has been given, and loses what is still in the feeds. A power failure
 * also loses what is not synced, and changes the boot id.
 */
import { ignore } from '../../src/base/ignore.js';
import { type StampStore, stampFile } from '../../src/cluster/durable/stampFile.js';
import type { Config } from '../../src/config/config.js';
import { Compactor } from '../../src/persistence/compaction/compactor.js';
import type { DeviceFile } from '../../src/persistence/disk/device.js';
import { logPath } from '../../src/persistence/disk/fileNames.js';
import { readManifest } from '../../src/persistence/format/manifest.js';
import { loadFiles } from '../../src/persistence/recovery/load.js';
import { type OpenedLog, openLockedFolder } from '../../src/persistence/recovery/open.js';
import { readPositions, recoverPositions } from '../../src/persistence/recovery/positions.js';
import { recover } from '../../src/persistence/recovery/recovery.js';
import { type SalvagedFile, salvageFolder } from '../../src/persistence/recovery/salvage.js';
import { storeOptions } from '../../src/persistence/storeOptions.js';
import type { PositionTable } from '../../src/persistence/wal/positionTable.js';
import { WalState } from '../../src/persistence/wal/walState.js';
import { WalWriter } from '../../src/persistence/wal/writeAheadLog.js';
import type { LogLink } from '../../src/pipeline/executor.js';
import { Store } from '../../src/store/store.js';
import { MemoryDevice } from '../faults/crash/memoryDevice.js';
import { SILENT_LOG } from '../support/silentLog.js';
import { errorOf } from '../unit/persistence/support/faultyDevice.js';
import { inlineJobs, inlineWalControl } from '../unit/persistence/support/inlineCompactor.js';
import { Volume } from './fullNode.js';
import type { Host } from './host.js';

export const DATA_DIR = '/simulated';
/** Small, so that the log rotates. */
const FILE_BYTES = 64 * 1024;
const POLL_MS = 50;
/** The log thread is late by up to this time, and so often slower than the network. */
const WAKE_MAX_MS = 10;
/** A process gets one of these as its `declineRate`. */
const DECLINE_RATES = [0.2, 0.9, 1];
/** A thread that waits for memory retries at once, so virtual time would stand still. */
const RETRIES = { count: 100, takeMs: 1 };

/** The state that a process finds when it starts. */
interface Machine {
  readonly device: MemoryDevice;
  /** The number of power failures so far. */
  readonly boots: number;
}

/** The contents of the data directory at one moment. */
interface Directory {
  readonly device: MemoryDevice;
  readonly isUnclean: boolean;
  readonly checkpoints: ReturnType<Volume['checkpointStore']['load']>;
  readonly baseline: ReturnType<Volume['clearBaseline']['load']>;
}

interface Recovered {
  readonly store: Store;
  readonly opened: OpenedLog;
  readonly positions: PositionTable;
}

const bootIdOf = ({ boots }: Machine): string => `boot-${boots}`;

async function recoverOn(host: Host, machine: Machine, config: Config, threads: number) {
  const { clock, timers, random } = host;
  const { device } = machine;
  const deps = { device, random, bootId: bootIdOf(machine) };
  const files = openLockedFolder(deps, DATA_DIR);
  const opened = { ...files, folder: DATA_DIR, lock: { release: ignore } };
  const logged = readPositions(device, opened);
  const recovered = await recover({
    horizonMs: logged.horizonMs,
    clock,
    timers,
    opened,
    makeStore: () => Store.create({ ...storeOptions(config, threads), build: 'release', random }),
    lanes: [1],
    tier: false,
    load: async (task) => loadFiles(task, { device, pause: ignore }),
    onProgress: ignore,
  });
  return { store: recovered.store, opened, positions: recoverPositions(logged, opened, recovered) };
}

/** Serves one process. */
export class LoggedVolume extends Volume {
  override readonly acksBeforeSync = true;
  override readonly log: LogLink = {
    walState: WalState.create(),
    secrets: [],
    fileOf: (descriptor) => this.#appendersFile(descriptor),
  };
  override readonly stamps: StampStore;
  /** The share of its commits after which the log thread admits no appender, as during a sync. */
  declineRate: number;
  /** The share of the appenders' writes that lack space. */
  failureRate = 0;
  /** Counts the writes of the appenders, those that have failed, and the log thread's commits. */
  readonly writes = { appended: 0, failed: 0, committed: 0 };
  readonly #host: Host;
  #machine: Machine;
  #restored: Directory | undefined;
  readonly #writer: WalWriter;
  readonly #waiters: (() => void)[] = [];
  #isWoken = false;
  #hasAppended = false;
  #wakes = { atMs: 0, count: 0 };

  /** Recovers what the `previous` process of the host has left. */
  static async open(host: Host, config: Config, threads: number, previous?: LoggedVolume) {
    const machine =
      previous === undefined ? { device: new MemoryDevice(), boots: 0 } : previous.#copyMachine();
    const volume = new LoggedVolume(host, machine, await recoverOn(host, machine, config, threads));
    if (previous === undefined) return volume;
    const { isUnclean, checkpoints, baseline } = previous.#directory();
    volume.save(isUnclean);
    if (checkpoints) volume.checkpointStore.save(checkpoints);
    if (baseline) volume.clearBaseline.save(baseline);
    return volume;
  }

  private constructor(host: Host, machine: Machine, { store, opened, positions }: Recovered) {
    super(host, store, positions);
    this.#host = host;
    this.#machine = machine;
    const { clock, timers, random } = host;
    const { walState } = this.log;
    const { device } = machine;
    const files = { device, folder: DATA_DIR, fileBytes: FILE_BYTES, existingBytes: 0 };
    const feeds = store.openAllFeeds();
    const deps = { clock, random, walState, feeds, notify: ignore, bootId: bootIdOf(machine) };
    const ofStore = { positions, durableDatabases: () => store.durableDatabases };
    this.#writer = new WalWriter({ ...files, ...deps, ...ofStore }, opened.manifest);
    this.stamps = stampFile(device, DATA_DIR);
    this.declineRate = DECLINE_RATES[random.below(DECLINE_RATES.length)] as number;
    store.publish(true);
    walState.wake = () => this.#wake();
    const unlock = walState.unlock.bind(walState);
    walState.unlock = () => {
      unlock();
      for (const waiter of this.#waiters.splice(0)) timers.soon(waiter);
    };
    walState.onProgress = (progress, callback) => {
      if (progress === walState.progress) this.#waiters.push(callback);
      else timers.soon(callback);
    };
    timers.every(POLL_MS, () => {
      if (this.#hasAppended || this.#writer.publishedBytes() > 0) this.#wake();
    });
  }

  get device(): MemoryDevice {
    return this.#machine.device;
  }

  #appendersFile(descriptor: number): DeviceFile {
    const file = this.device.fileOf(descriptor);
    const write: DeviceFile['write'] = (...args) => {
      const fails = this.failureRate > 0 && this.#host.random.fraction() < this.failureRate;
      this.writes[fails ? 'failed' : 'appended']++;
      if (fails) throw errorOf('ENOSPC', 'write');
      this.#hasAppended = true;
      return file.write(...args);
    };
    return Object.assign(Object.create(file), { write });
  }

  #wake(): void {
    const nowMs = this.#host.clock.monotonicMs();
    if (this.#wakes.atMs !== nowMs) this.#wakes = { atMs: nowMs, count: 0 };
    if (++this.#wakes.count === RETRIES.count) this.#host.pause(RETRIES.takeMs);
    if (this.#isWoken) return;
    this.#isWoken = true;
    const { timers, random } = this.#host;
    timers.after(WAKE_MAX_MS * random.fraction() ** 2, () => {
      this.#isWoken = this.#hasAppended = false;
      if (this.#writer.commit() > 0) this.writes.committed++;
      if (random.fraction() < this.declineRate) this.log.walState.activeFile.set('limit', 0);
      if (this.#writer.failed) throw new Error('the data log has failed');
      if (this.#writer.hasUnpublishedWrites) this.#wake();
    });
  }

  /** Compacts the oldest files. Returns false if the log cannot rotate now. */
  compact(): Promise<boolean> {
    const { clock, timers, random } = this.#host;
    const { device } = this.#machine;
    const { store } = this;
    return new Compactor({
      clock,
      timers,
      random,
      device,
      store,
      folder: DATA_DIR,
      fileBytes: FILE_BYTES,
      walState: this.log.walState,
      lane: store.lanes - 1,
      staleUpTo: 0,
      jobs: inlineJobs(device, clock),
      log: inlineWalControl(this.#writer),
      logger: SILENT_LOG,
    }).compact();
  }

  #copyMachine(): Machine {
    return { ...this.#machine, device: this.#machine.device.afterKill() };
  }

  #directory(): Directory {
    const [checkpoints, baseline] = [this.checkpointStore.load(), this.clearBaseline.load()];
    return this.#restored ?? { device: this.device, isUnclean: this.load(), checkpoints, baseline };
  }

  /** Like a snapshot of a block device, it keeps the birth times of the files. */
  snapshot(): Directory {
    return { ...this.#directory(), device: this.device.afterKill() };
  }

  /** Call it once the process has ended. The machine does not restart. */
  restore(directory: Directory): void {
    this.#restored = directory;
    this.#machine = { ...this.#machine, device: directory.device };
  }

  /** The paths, oldest first. */
  get logFiles(): string[] {
    const { files = [] } = readManifest(this.device, DATA_DIR) ?? {};
    return files.map(({ number }) => logPath(DATA_DIR, number));
  }

  /** Salvages the log of an ended process. It stays as it is if a start would accept it. */
  salvage(): readonly SalvagedFile[] {
    const { clock, random } = this.#host;
    const deps = { device: this.device, clock, random, bootId: bootIdOf(this.#machine) };
    const { files } = salvageFolder(deps, DATA_DIR);
    // These two are not on the device, where the salvage changes them.
    if (files.length > 0)
      this.#restored = { ...this.#directory(), isUnclean: true, checkpoints: undefined };
    return files;
  }

  /** Loses any part of what is not synced. Call it once the process has ended. */
  powerOff(): void {
    const { device, boots } = this.#machine;
    this.#machine = { device: device.afterPowerLoss(this.#host.random), boots: boots + 1 };
  }

  /** Damages the blocks that have these texts, and salvages the log of an ended process. */
  salvageWithout(texts: readonly string[]): void {
    const { device } = this.#machine;
    for (const path of this.logFiles) {
      const bytes = Buffer.from(device.get(path));
      for (const text of texts)
        for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at)) bytes[at] = 0;
      device.put(path, new Uint8Array(bytes));
    }
    if (this.salvage().length === 0) throw new Error('the salvage has found no damage');
  }

  /** The store that the next process would start with. The disk does not change. */
  async recoverCopy(config: Config): Promise<Store> {
    return (await recoverOn(this.#host, this.#copyMachine(), config, 0)).store;
  }

  override close(): boolean {
    return this.#writer.close();
  }
}
