/**
 * Decides when a log is compacted, and sees to it: the steps below.
 *
 *   files, oldest first   │ 3 │ 4 │ 5 │ 6 │ 7*        * is being written
 *   divide                │ 3 │ 4 │ 5 │ 6 │ 7 │ 8*    9 is reserved
 *   copy what counts of     3   4 into 9
 *   replace               │ 5 │ 6 │ 7 │ 9 │ 8*
 *   relocate                with a tier, tell the store where in 9 the values lie
 *   remove                  3   4
 *
 * The oldest files go first, always: that what is dropped hides nothing depends on it. When the log
 * may be `GROWTH` times what the store holds, each file is read once in a turn of the log, and what
 * is still alive then is written once more. In the worst case, all of it, that is `GROWTH` to
 * `GROWTH` - 1 bytes written for each byte of changes: 1.67.
 *
 * With a tier the log may have its size besides, of which values that only the disk has get
 * `TIER_VALUES_SHARE`; that much of it then still counts, too, and the worst case is 2.5.
 */

import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Store } from '../../store/store.js';
import { type Device, isShortage } from '../disk/device.js';
import { logPath } from '../disk/names.js';
import { readEnding } from '../format/ending.js';
import { SALT_BYTES } from '../format/fileHeader.js';
import { readManifest } from '../format/folder.js';
import type { NewFileHeader } from '../format/logFile.js';
import { decodeManifest, type Manifest, type ManifestFile } from '../format/manifest.js';
import type { Jobs } from '../jobs.js';
import type { Replacement } from '../wal/replacement.js';
import { batchBytes, reserveBytes } from '../wal/reserve.js';
import { RUNNING, type Signals } from '../wal/signals.js';

/** The log may be so many times what the store holds … */
const GROWTH = 2.5;
/** … and have this share of the tier besides; the rest is for what is being written anew. */
const TIER_SHARE = 0.9;
/** A log of fewer files than this is left alone, unless the disk has no room for them … */
const LEAST_FILES = 3;
/** … and one that has hardly more than this beside what is alive always is. */
const LEAST_BYTES = 1 << 20;
/**
 * Never more than this is compacted at once, which is then the longest that a file gets: where a
 * value lies has to be less than 32 GiB from the start of its file (`LOCATION_BLOCK_SHIFT` in the
 * core).
 */
const BATCH_BYTES_MAX = 8 * 2 ** 30;
/** Each start begins a file, however little comes into it: so many more than … */
const SPARE_FILES = 32;
/** … so many times what their bytes would fill are too many. */
const SPARE_SHARE = 2;
/** A compaction was worth it if it left at most this share. */
const GAIN = 0.8;
const PERIOD_MS = 1000;
/** So long nothing is done after a shortage: the next time may copy as much in vain. */
const REST_MS = 180_000;
/** Old files are read at this rate, unless changes are refused or the log is far too large. */
const BYTES_PER_SECOND = 64 << 20;
const HURRY = 1.5;
/** What a record has beyond the bytes that the store counts for its item. */
const RECORD_EXTRA_BYTES = 14;

/** A log that was divided: files before `before` may be compacted into one of that number. */
export interface Divided {
  /** The text of the manifest. */
  readonly manifest: string;
  readonly before: number;
  readonly number: number;
}

/** The thread of the log, as far as compaction asks it. */
export interface LogThreadLink {
  /** Nothing when the log can't be divided now. */
  divide(): Promise<Divided | undefined>;
  install(change: Replacement): Promise<boolean>;
}

/** What the compactor works with. */
export interface CompactorDeps {
  readonly folder: string;
  readonly fileBytes: number;
  readonly device: Device;
  readonly clock: Clock;
  readonly random: Random;
  readonly timers: Timers;
  readonly signals: Signals;
  readonly store: Store;
  /** What the log may have, in bytes, for values that memory evicted, if there is a tier. */
  readonly tierBytes?: number | undefined;
  /** A lane that nobody else uses. */
  readonly lane: number;
  /** Files up to this number were written without the key that is to be written with now. */
  readonly staleUpTo: number;
  readonly jobs: Pick<Jobs, 'compact' | 'relocate' | 'remove'>;
  readonly log: LogThreadLink;
  readonly news: {
    info(fields: object, message: string): void;
    error(fields: object, message: string): void;
  };
}

/** Files that are to be compacted together. */
interface Batch {
  readonly files: readonly ManifestFile[];
  readonly bytes: number;
  readonly cleared: bigint;
  readonly highest: bigint;
}

/** What a compaction came to. */
interface Figures {
  readonly files: number;
  readonly bytesDropped: number;
  readonly bytesAdded: number;
  readonly tookMs: number;
}

/** See the top of this file. */
export class Compactor {
  readonly #deps: CompactorDeps;
  readonly #stop = new SharedArrayBuffer(4);
  #timer: Timer | undefined;
  #work: Promise<void> = Promise.resolve();
  #busy = false;
  /** What was compacted since that last gained anything. */
  #vainBytes = 0;
  /** Nothing is done before the log has this size, as a whole turn of it gained little. */
  #enoughBytes = 0;
  /** That holds while so much is alive: on a full disk the log can't grow, but items expire. */
  #vainAliveBytes = 0;
  /** Nothing is done before this time, as the last time came to nothing. */
  #restUntilMs = 0;
  #staleUpTo: number;

  constructor(deps: CompactorDeps) {
    this.#deps = deps;
    this.#staleUpTo = deps.staleUpTo;
  }

  /** Looks every second whether there is something to do. */
  start(): void {
    this.#timer = this.#deps.timers.every(PERIOD_MS, () => this.look()).unref();
  }

  /** Gives up what it is at, and does no more. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    Atomics.store(new Int32Array(this.#stop), 0, 1);
    await this.#work;
  }

  /** Begins to compact if that is due and not under way. */
  look(): void {
    const stopped = Atomics.load(new Int32Array(this.#stop), 0) !== 0;
    if (stopped || this.#busy || !this.#isDue()) return;
    this.#busy = true;
    this.#work = this.compact().then(
      (done) => {
        this.#busy = false;
        if (done) this.look();
      },
      (error) => {
        if (isShortage(error)) {
          this.#busy = false;
          this.#rest();
          return;
        }
        // What was damaged stays so: it is not tried again until the node is started anew.
        this.#timer?.cancel();
        this.#deps.news.error({ reason: messageOf(error) }, 'the log is not compacted any more');
      },
    );
  }

  #rest(): void {
    this.#restUntilMs = this.#deps.clock.monotonicMs() + REST_MS;
  }

  /** Whether the log is too large, in too many files, or partly written with another key. */
  #isDue(): boolean {
    if (this.#deps.clock.monotonicMs() < this.#restUntilMs) return false;
    if (this.#staleUpTo > 0) return true;
    const few = this.#deps.signals.figure('logBytes') < this.#enoughBytes;
    if (few && this.#aliveBytes() >= this.#vainAliveBytes) return false;
    return this.#excess() > 1 || this.#hasManyFiles();
  }

  #aliveBytes(): number {
    const { itemBytes, tier } = this.#deps.store.stats();
    return itemBytes + tier.bytes;
  }

  /** Whether the log has far more files than its bytes need; a start opens each of them. */
  #hasManyFiles(): boolean {
    const { signals, fileBytes } = this.#deps;
    const filled = signals.figure('logBytes') / fileBytes;
    return signals.figure('files') > SPARE_FILES + SPARE_SHARE * filled;
  }

  /** The size of the log, as a share of what it may have; above 1 it is to be compacted. */
  #excess(): number {
    return this.#deps.signals.figure('logBytes') / this.#mayBytes();
  }

  /**
   * What the log may have, in bytes. Where the disk has less room than that, compaction begins
   * before changes are refused, unless there is little to gain.
   */
  #mayBytes(): number {
    const { store, fileBytes, tierBytes = 0, signals, device, folder } = this.#deps;
    const { items, itemBytes, tier } = store.stats();
    const aliveBytes = itemBytes + items * RECORD_EXTRA_BYTES;
    const cheap = Math.max(aliveBytes * GROWTH, LEAST_FILES * fileBytes) + tierBytes * TIER_SHARE;
    const logBytes = signals.figure('logBytes');
    const kept = reserveBytes(logBytes, fileBytes) + batchBytes(logBytes, fileBytes);
    const least = (aliveBytes + tier.bytes) / GAIN + LEAST_BYTES;
    return Math.min(cheap, Math.max(least, logBytes + device.freeBytes(folder) - kept));
  }

  /** Compacts the oldest files once; whether that was possible. Throws when one is damaged. */
  async compact(): Promise<boolean> {
    const divided = await this.#deps.log.divide();
    if (divided === undefined) return false;
    const manifest = decodeManifest(divided.manifest);
    if (typeof manifest === 'string') throw new Error(manifest);
    const batch = this.#choose(manifest, divided.before);
    if (batch.files.length === 0 || !(await this.#replace(batch, manifest, divided))) return false;
    this.#noteKeys(manifest, batch);
    return true;
  }

  /** What was compacted was written with the key to write with. */
  #noteKeys({ files }: Manifest, batch: Batch): void {
    const left = files.filter((file) => !batch.files.includes(file));
    if (this.#staleUpTo === 0 || left.some(({ number }) => number <= this.#staleUpTo)) return;
    this.#staleUpTo = 0;
    const key = this.#deps.device.keys?.writingName;
    this.#deps.news.info({ key }, 'all files of the log are written with the first key');
  }

  /** The oldest files, as many as make a batch. */
  #choose(manifest: Manifest, before: number): Batch {
    const { device, folder } = this.#deps;
    const files: ManifestFile[] = [];
    const enough = batchBytes(this.#mayBytes(), this.#deps.fileBytes);
    const most = Math.min(2 * enough, BATCH_BYTES_MAX, device.freeBytes(folder));
    let [bytes, cleared, highest] = [0, 0n, 0n];
    for (const file of manifest.files) {
      if (file.number === before || bytes >= enough) break;
      const fileBytes = file.end ?? sizeOf(device, folder, file.number);
      if (files.length > 0 && bytes + fileBytes > most) break;
      const summary = file.summary ?? readEnding(device, folder, file);
      if (summary === undefined) throw new Error(`log file ${file.number} has no end`);
      files.push(file);
      bytes += fileBytes;
      cleared = summary.cleared > cleared ? summary.cleared : cleared;
      highest = summary.highest > highest ? summary.highest : highest;
    }
    return { files, bytes, cleared, highest };
  }

  async #replace(batch: Batch, manifest: Manifest, divided: Divided): Promise<boolean> {
    const { folder, jobs, log, store, lane, clock, signals } = this.#deps;
    const { number, before } = divided;
    const { files, cleared, highest } = batch;
    const startMs = clock.monotonicMs();
    const hurries = signals.state !== RUNNING || this.#excess() > HURRY;
    const bytesPerSecond = hurries ? Number.MAX_SAFE_INTEGER : BYTES_PER_SECOND;
    const shared = { folder, store: store.handle, lane, bytesPerSecond, stop: this.#stop };
    const result = await jobs.compact({
      ...shared,
      files: files.map((file) => ({ number: file.number, end: file.end })),
      header: this.#header(number, manifest.node),
      cleared,
    });
    const { damage, stopped, records, bytes } = result;
    const added = records > 0 ? number : undefined;
    const dropped = files.map((file) => file.number);
    const sizes = { bytesDropped: batch.bytes, bytesAdded: added === undefined ? 0 : bytes };
    const done =
      damage === undefined &&
      !stopped &&
      (await log.install({ dropped, added, before, floor: highest, ...sizes }));
    const moved = done && added !== undefined && this.#deps.tierBytes !== undefined;
    if (moved) await jobs.relocate({ ...shared, file: number });
    const gone = [...(done ? dropped : []), ...(this.#mayBeListed(number) ? [] : [number])];
    await jobs.remove(gone.map((each) => logPath(folder, each)));
    if (damage !== undefined) throw new Error(`${damage.file}, ${damage.offset}: ${damage.reason}`);
    if (!done) {
      this.#rest();
      return false;
    }
    const tookMs = Math.round(clock.monotonicMs() - startMs);
    this.#noteDone({ files: files.length, ...sizes, tookMs });
    return true;
  }

  #noteDone(figures: Figures): void {
    const { signals, news } = this.#deps;
    const { bytesAdded, bytesDropped } = figures;
    const logBytes = signals.figure('logBytes');
    // Behind old files that are all alive there may be others that are not. Only when the whole log
    // was copied in vain, as much has to be written before it is copied again.
    this.#vainBytes = bytesAdded < GAIN * bytesDropped ? 0 : this.#vainBytes + bytesDropped;
    const isTurned = this.#vainBytes >= logBytes;
    this.#enoughBytes = isTurned ? logBytes + bytesDropped : 0;
    this.#vainAliveBytes = GAIN * this.#aliveBytes();
    if (isTurned) this.#vainBytes = 0;
    signals.add('compactions', 1);
    signals.add('compactedBytes', bytesAdded);
    signals.add('droppedBytes', bytesDropped);
    news.info(figures, 'compacted the log');
  }

  /**
   * Whether the manifest on disk may list a file. After a failed installation it may, or may not:
   * if only the sync of the folder failed, the new manifest is there, and needs the new file.
   */
  #mayBeListed(number: number): boolean {
    const { device, folder } = this.#deps;
    try {
      const manifest = readManifest(device, folder);
      return manifest === undefined || manifest.files.some((file) => file.number === number);
    } catch {
      // What is left over is removed by the next start.
      return true;
    }
  }

  #header(number: number, node: Uint8Array): NewFileHeader {
    const { random, clock } = this.#deps;
    const salt = random.bytes(SALT_BYTES);
    return { purpose: 'compacted', number, node, salt, madeMs: clock.nowMs() };
  }
}

function sizeOf(device: Device, folder: string, number: number): number {
  const file = device.openToRead(logPath(folder, number));
  try {
    return file.size();
  } finally {
    file.close();
  }
}
