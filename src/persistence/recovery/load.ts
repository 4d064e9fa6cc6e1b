/**
 * Loads files of a log into a store, on a thread of its own beside others that load other files of
 * the same log. The order does not matter, for every record is merged by its version.
 */
import { Store, type StoreHandle } from '../../store/store.js';
import type { Device } from '../disk/device.js';
import { logName, logPath } from '../disk/names.js';
import type { DamagePlace } from '../format/damage.js';
import { FileScan } from '../format/fileScan.js';
import { TIER_LEAST_BYTES } from '../format/place.js';
import type { RecordWalk } from '../format/record.js';
import { scanBlocks } from '../format/survey.js';
import { judge } from '../format/tail.js';
import { LoadBoard } from './loadBoard.js';
import { Merger } from './merger.js';
import { type LogPlace, Purges } from './purges.js';
import { Survivors } from './survivors.js';

/**
 * Without a tier, with one, and with one where memory has no room for the values; or nothing is
 * loaded, and the keys that have values become survivors, or the purges are gathered.
 */
export type LoadValues = 'all' | 'placed' | 'left' | 'keys' | 'purges';

/** A file to load, up to where it ends. */
export interface LoadFile {
  readonly number: number;
  readonly end: number | undefined;
}

/** The same where the order of the files matters. */
export interface OrderedFile extends LoadFile {
  /** How many files of the log are older. */
  readonly place: number;
}

/** Which records of which files are to be loaded. */
export interface LoadTask {
  readonly folder: string;
  readonly files: readonly OrderedFile[];
  readonly store: StoreHandle;
  /** A lane that is this thread's while it loads. */
  readonly lane: number;
  readonly board: SharedArrayBuffer;
  /** This thread's place on the board. */
  readonly thread: number;
  /** The words of `Survivors`; their records are loaded whatever their time. */
  readonly survivors: SharedArrayBuffer | undefined;
  /** The words of `Purges`; what was purged is not loaded. */
  readonly purges: SharedArrayBuffer | undefined;
  /** Of others only records whose version has a time from here … */
  readonly sinceMs: number;
  /** … to before here, in Unix milliseconds. */
  readonly beforeMs: number;
  /** Whether removals that peers may have missed are loaded whatever their time. */
  readonly graves?: boolean;
  /** Records up to this version were cleared. */
  readonly cleared: bigint;
  /** What is loaded of values: all, all with their places, or of the long ones only the places. */
  readonly values: LoadValues;
  /** What time it is as long as the log is loaded, Unix ms. */
  readonly nowMs: number;
}

/** What came of it: nothing, or the damage that was found. */
export interface LoadResult {
  readonly damage: DamagePlace | undefined;
}

/** What loading needs from outside. */
export interface LoadDeps {
  readonly device: Device;
  /** Blocks the thread. */
  readonly pause: (ms: number) => void;
}

/** Loads files that nobody else has taken, until there are none left. */
export function loadFiles(task: LoadTask, deps: LoadDeps): LoadResult {
  const board = new LoadBoard(task.board);
  const loader = new Loader(task, deps, board);
  while (!board.stopped) {
    const file = task.files[board.take()];
    if (file === undefined) break;
    const damage = loader.load(file);
    if (damage === undefined) continue;
    board.stop();
    return { damage };
  }
  return { damage: undefined };
}

class Loader {
  readonly #task: LoadTask;
  readonly #deps: LoadDeps;
  readonly #board: LoadBoard;
  readonly #merger: Merger;
  readonly #clearedHigh: number;
  readonly #clearedLow: number;
  readonly #survivors: Survivors | undefined;
  readonly #purges: Purges | undefined;
  readonly #maxValueBytes: number;
  /** The file in work. */
  #file: OrderedFile = { number: 0, place: 0, end: 0 };

  constructor(task: LoadTask, deps: LoadDeps, board: LoadBoard) {
    this.#task = task;
    this.#deps = deps;
    this.#board = board;
    const store = Store.attach(task.store);
    this.#merger = new Merger({
      lane: store.openLane(task.lane),
      grants: store.constant('GRANTS_ALL'),
      nowMs: task.nowMs,
      pause: deps.pause,
    });
    this.#clearedHigh = Number(task.cleared >> 32n);
    this.#clearedLow = Number(task.cleared & 0xffff_ffffn);
    this.#survivors = task.survivors && new Survivors(task.survivors);
    this.#purges = task.purges && new Purges(task.purges);
    this.#maxValueBytes = store.geometry.maxValueBytes;
  }

  /** Loads one file; the damage in it, if there is any. */
  load(file: OrderedFile): DamagePlace | undefined {
    const { folder } = this.#task;
    const { number, end } = file;
    this.#file = file;
    const scan = new FileScan(this.#deps.device, logPath(folder, number), end);
    try {
      scanBlocks(scan, (walk) => this.#loadBlock(scan, walk));
      this.#merger.flush();
      this.#report();
      if (judge(scan, false, end !== undefined) === 'whole') return undefined;
      const reason = scan.problem || 'the end of the file is missing';
      return { folder, file: logName(number), offset: scan.next, reason };
    } finally {
      scan.close();
    }
  }

  #loadBlock(scan: FileScan, walk: RecordWalk): void {
    const { values } = this.#task;
    let records = 0;
    while (walk.next()) {
      if (walk.kind === 'summary') continue;
      records++;
      if (values === 'purges') this.#notePurge(scan, walk);
      else if (this.#counts(scan, walk)) this.#loadRecord(scan, walk);
    }
    this.#board.add(this.#task.thread, 'records', records);
    this.#board.add(this.#task.thread, 'bytes', scan.recordsEnd - scan.recordsAt);
    this.#report();
  }

  #notePurge(scan: FileScan, walk: RecordWalk): void {
    if (walk.kind === 'purge') this.#purges?.add(scan.bytes, walk, this.#placeOf(scan, walk));
  }

  #placeOf({ offset, recordsAt }: FileScan, { at }: RecordWalk): LogPlace {
    return { file: this.#file.place, at: offset + at - recordsAt };
  }

  #loadRecord({ bytes, offset }: FileScan, walk: RecordWalk): void {
    const { values, nowMs } = this.#task;
    const { kind, expiryMs } = walk;
    if (values === 'keys') {
      if (kind === 'put') this.#survivors?.add(bytes, walk.keyAt, walk.valueAt);
    } else if (kind === 'remove') {
      this.#merger.bury(bytes, walk);
    } else if (expiryMs !== 0 && expiryMs <= nowMs) {
      // A value that has expired still hides older ones of its key.
      this.#merger.hide(bytes, walk);
    } else this.#loadPut(bytes, walk, offset);
  }

  #loadPut(bytes: Uint8Array, walk: RecordWalk, offset: number): void {
    const { values } = this.#task;
    const { valueLength } = walk;
    const long = values !== 'all' && valueLength >= TIER_LEAST_BYTES;
    const place = long ? { file: this.#file.number, offset } : undefined;
    const fits = valueLength <= this.#maxValueBytes;
    if (!fits) this.#merger.refused++;
    if (fits && values !== 'left') this.#merger.put(bytes, walk, place);
    else if (fits && place !== undefined) this.#merger.leave(bytes, walk, place);
    // What has no room hides older values all the same.
    else this.#merger.hide(bytes, walk);
  }

  /** Whether a record is to be loaded at all. */
  #counts(scan: FileScan, walk: RecordWalk): boolean {
    if (walk.kind === 'clear' || walk.kind === 'purge' || !this.#isWanted(scan.bytes, walk)) {
      return false;
    }
    const purges = this.#purges;
    return purges === undefined || !purges.hides(scan.bytes, walk, this.#placeOf(scan, walk));
  }

  /** Whether a record is of a time, or a key, that is to be loaded. */
  #isWanted(bytes: Uint8Array, walk: RecordWalk): boolean {
    const high = walk.versionHigh();
    const low = walk.versionLow();
    if (high < this.#clearedHigh) return false;
    if (high === this.#clearedHigh && low <= this.#clearedLow) return false;
    const timeMs = high * 2 ** 10 + (low >>> 22);
    if (timeMs >= this.#task.sinceMs && timeMs < this.#task.beforeMs) return true;
    if (this.#task.graves && this.#isGrave(walk)) return true;
    return this.#survivors?.has(bytes, walk.keyAt, walk.valueAt) ?? false;
  }

  /** Whether a record is a removal among peers that is still to be remembered. */
  #isGrave({ kind, expiryMs }: RecordWalk): boolean {
    return kind === 'remove' && expiryMs > this.#task.nowMs;
  }

  #report(): void {
    const { thread } = this.#task;
    this.#board.add(thread, 'taken', this.#merger.taken);
    this.#board.add(thread, 'refused', this.#merger.refused);
    this.#merger.taken = 0;
    this.#merger.refused = 0;
  }
}
