/**
 * One loader thread of recovery. Several loaders replay different files of the log into the same
 * store in parallel. Order does not matter, because every record is merged by version. Edits are
 * the exception, and have a pass of their own with one loader.
 */
import {
  type ClearVersions,
  clearVersionOf,
  DATABASES,
  databaseOf,
  isInMask,
} from '../../base/databases.js';
import { maxFrameBytes } from '../../base/frameLimit.js';
import { ignore } from '../../base/ignore.js';
import { isEarlyPart, isPart } from '../../protocol/parts.js';
import { FIELD_BYTES, REQUEST_HEADER_BYTES } from '../../protocol/wire.js';
import { Store, type StoreHandle } from '../../store/store.js';
import type { Device } from '../disk/device.js';
import type { DamageLocation } from '../format/damage.js';
import type { FileScan } from '../format/fileScan.js';
import { NO_LOCATION, TIER_MIN_VALUE_BYTES } from '../format/location.js';
import type { ManifestFile } from '../format/manifest.js';
import { PURGE_OF_PREFIX, RENEWAL_MIN_BYTES, type RecordCursor } from '../format/record.js';
import { scanFinishedFile } from '../format/verify.js';
import { hashKey, KeyFilter } from './keyFilter.js';
import { LoadProgress } from './loadProgress.js';
import { PartSeries } from './partSeries.js';
import { type LogPosition, PurgeAndTieIndex } from './purgeAndTieIndex.js';
import { type Renewal, RenewalIndex } from './renewalIndex.js';
import { Replayer } from './replayer.js';
import { ResidentSet, type Residents } from './residentSet.js';
import { ScanIndex } from './scanIndex.js';

/**
 * The work of one pass over the log:
 * - `values`: load values (no disk tier).
 * - `located`: load values, and the locations of large ones.
 * - `stubs`: load only the locations of large values.
 * - `keys`: load nothing; add the keys of puts and edits to the key filter.
 * - `purgesAndTies`: load nothing; build the index of purges and ties.
 * - `renewals`: load nothing; build the renewal index.
 * - `newest`: load nothing; find the newest record of each key of the resident set.
 * - `lost`: load nothing; count the keys whose newest value is missing, and find the largest value.
 * - `forget`: load nothing; drop tombstones, but those of replicated deletes only in the range.
 */
export type LoadMode =
  | 'values'
  | 'located'
  | 'stubs'
  | 'keys'
  | 'purgesAndTies'
  | 'renewals'
  | 'newest'
  | 'lost'
  | 'forget';

/** The keys that a pass looks at: those of a mask of databases, in one of some slices by hash. */
export interface Scope {
  readonly databases: number;
  readonly slice: number;
  readonly slices: number;
}

/**
 * How a pass treats the keys that are loaded together with their edits:
 * - `collect`: load nothing; add the keys of the selected edits to them.
 * - `whole`: load all their puts and removes, and nothing else.
 * - `parts`: load their values that were logged in parts, and nothing else.
 * - `edits`: apply all their edits, and nothing else.
 * - `skip`: load only other keys.
 */
export type EditedStep = 'collect' | 'whole' | 'parts' | 'edits' | 'skip';

/** A log file, and its length if the manifest records one. */
export type LoadFile = Pick<ManifestFile, 'number' | 'end'>;

export interface OrderedFile extends LoadFile {
  /** Position in the manifest; 0 is the oldest file. */
  readonly order: number;
}

export interface LoadTask {
  readonly folder: string;
  readonly files: readonly OrderedFile[];
  readonly store: StoreHandle;
  /** A lane reserved for this loader. */
  readonly lane: number;
  readonly progress: SharedArrayBuffer;
  /** This loader's index in `LoadProgress`. */
  readonly thread: number;
  /** Buffer of a `KeyFilter`. Matching records are loaded regardless of age. */
  readonly keys: SharedArrayBuffer | undefined;
  /** `keys` is the buffer of a `KeyFilter`. */
  readonly edited?: { readonly keys: SharedArrayBuffer; readonly step: EditedStep } | undefined;
  /** Buffer of a `PurgeAndTieIndex`. Purged records are skipped. */
  readonly purgesAndTies: SharedArrayBuffer | undefined;
  /** Buffer of a `ScanIndex`, and the mask of the databases to which it applies. */
  readonly scans?: SharedArrayBuffer | undefined;
  readonly scanned?: number;
  /** Buffer of a `RenewalIndex`. */
  readonly renewals?: SharedArrayBuffer | undefined;
  /** The resident set, which gives the loaded values their ranks. */
  readonly residents?: Residents | undefined;
  /** A mask of databases in which the keys that it lacks are left out. */
  readonly evicting?: number;
  /** Whether to load the keys that it has selected, regardless of age. */
  readonly byRank?: boolean;
  /** Other records are loaded if their version time is in [sinceMs, beforeMs), in Unix ms. */
  readonly sinceMs: number;
  readonly beforeMs: number;
  /** Whether to load unexpired replicated tombstones regardless of age. */
  readonly tombstones?: boolean;
  /** A mask of databases whose records are loaded regardless of age. */
  readonly databases?: number;
  /** Default: all keys. */
  readonly scope?: Scope | undefined;
  /** Whether the mode `keys` skips the records that have an expiry. */
  readonly skipsExpiring?: boolean;
  readonly clearVersions: ClearVersions;
  readonly mode: LoadMode;
  /** The current time in Unix ms, frozen for the duration of recovery. */
  readonly nowMs: number;
}

export interface LoadDeps {
  readonly device: Device;
  /** Blocks the thread. */
  readonly pause: (ms: number) => void;
}

/** Claims and loads files until none are left or any loader finds damage. */
export function loadFiles(task: LoadTask, deps: LoadDeps): DamageLocation | undefined {
  const progress = new LoadProgress(task.progress);
  const loader = new Loader(task, deps, progress);
  if (task.edited?.step === 'parts') return loader.loadParts();
  while (!progress.stopped) {
    const file = task.files[progress.claimFile()];
    if (file === undefined) break;
    const damage = loader.load(file);
    if (damage === undefined) continue;
    progress.stop();
    return damage;
  }
  return undefined;
}

class Loader {
  readonly #task: LoadTask;
  readonly #deps: LoadDeps;
  readonly #progress: LoadProgress;
  readonly #replayer: Replayer;
  /** By database, the halves of its clear version. */
  readonly #cleared: readonly { readonly high: number; readonly low: number }[];
  readonly #keys: KeyFilter | undefined;
  readonly #editedKeys: KeyFilter | undefined;
  readonly #step: EditedStep | undefined;
  /** Whether this pass loads the edited keys. */
  readonly #loadsEdited: boolean;
  readonly #purgesAndTies: PurgeAndTieIndex | undefined;
  readonly #scans: ScanIndex | undefined;
  readonly #renewals: RenewalIndex | undefined;
  readonly #residents: ResidentSet | undefined;
  readonly #hasRanks: boolean;
  readonly #maxStoredBytes: number;
  #onPart: (cursor: RecordCursor) => void = ignore;
  #file: OrderedFile = { number: 0, order: 0, end: 0 };

  constructor(task: LoadTask, deps: LoadDeps, progress: LoadProgress) {
    this.#task = task;
    this.#deps = deps;
    this.#progress = progress;
    this.#editedKeys = task.edited && new KeyFilter(task.edited.keys);
    this.#step = task.edited?.step;
    this.#loadsEdited = this.#step === 'whole' || this.#step === 'parts' || this.#step === 'edits';
    const store = Store.attach(task.store);
    this.#replayer = new Replayer({
      lane: store.openLane(task.lane),
      permissions: store.constant('PERMISSIONS_ALL'),
      fingerprintPrefixBytes: store.constant('FINGERPRINT_PREFIX_BYTES'),
      nowMs: task.nowMs,
      keepsExpired: this.#loadsEdited,
      pause: deps.pause,
    });
    this.#cleared = Array.from({ length: DATABASES }, (_, database) => {
      const version = clearVersionOf(task.clearVersions, database);
      return { high: Number(version >> 32n), low: Number(version & 0xffff_ffffn) };
    });
    this.#keys = task.keys && new KeyFilter(task.keys);
    this.#purgesAndTies = task.purgesAndTies && new PurgeAndTieIndex(task.purgesAndTies);
    this.#scans = task.scans && new ScanIndex(task.scans);
    this.#renewals = task.renewals && new RenewalIndex(task.renewals);
    this.#residents = task.residents && new ResidentSet(task.residents);
    this.#hasRanks = task.residents?.policy === store.arenas[0]?.headerWord('H_POLICY')[0];
    this.#maxStoredBytes = store.geometry.maxStoredBytes;
  }

  /** Reads all files twice. Returns the location of any damage. */
  loadParts(): DamageLocation | undefined {
    const series = new PartSeries();
    const damage = this.#readParts((cursor) => series.note(cursor));
    if (damage !== undefined) return damage;
    for (const last of series.select()) this.#replayer.shadowRecord(last);
    return this.#readParts((cursor) => {
      for (const part of series.take(cursor))
        if (this.#fitsFrame(part.key.length + part.value.length)) this.#replayer.part(part);
        else if (!isEarlyPart(part.encoding, part.value.length)) this.#replayer.rejected++;
    });
  }

  #readParts(onPart: (cursor: RecordCursor) => void): DamageLocation | undefined {
    this.#onPart = onPart;
    let damage: DamageLocation | undefined;
    for (const file of this.#task.files) damage ??= this.load(file);
    return damage;
  }

  /** For edits and parts, whose elements the store checks. */
  #fitsFrame(bytes: number): boolean {
    return REQUEST_HEADER_BYTES + 2 * FIELD_BYTES + bytes <= maxFrameBytes(this.#maxStoredBytes);
  }

  /** Returns the location of any damage in the file. */
  load(file: OrderedFile): DamageLocation | undefined {
    this.#file = file;
    const damage = scanFinishedFile(this.#deps.device, this.#task.folder, file, (scan, cursor) =>
      this.#loadBlock(scan, cursor),
    );
    if (this.#renewals?.hasOverflowed) this.#progress.stop();
    if (this.#step === 'edits') this.#replayer.finishEdits();
    else this.#replayer.flush();
    for (const counter of ['applied', 'rejected'] as const) {
      this.#progress.add(this.#task.thread, counter, this.#replayer[counter]);
      this.#replayer[counter] = 0;
    }
    return damage;
  }

  #loadBlock(scan: FileScan, cursor: RecordCursor): void {
    const { mode } = this.#task;
    let records = 0;
    while (cursor.next()) {
      if (cursor.kind === 'footer' || cursor.kind === 'positions') continue;
      records++;
      if (mode === 'purgesAndTies') this.#indexPurgeOrTie(scan, cursor);
      else if (mode === 'renewals') this.#indexRenewal(scan, cursor);
      else if (this.#shouldLoad(scan, cursor)) this.#loadRecord(scan, cursor);
    }
    this.#progress.add(this.#task.thread, 'records', records);
    this.#progress.add(this.#task.thread, 'bytes', scan.recordsEnd - scan.recordsAt);
  }

  #indexPurgeOrTie(scan: FileScan, cursor: RecordCursor): void {
    if (cursor.kind === 'purge' && cursor.encoding === PURGE_OF_PREFIX) {
      const savedVersion = this.#task.residents?.highestVersion ?? 0n;
      if (cursor.version() > savedVersion) this.#scans?.add(scan.bytes, cursor);
    } else if (cursor.kind === 'purge')
      this.#purgesAndTies?.addPurge(scan.bytes, cursor, this.#positionOf(scan, cursor));
    else if (cursor.isTie()) this.#purgesAndTies?.addTie(scan.bytes, cursor);
  }

  #indexRenewal(scan: FileScan, cursor: RecordCursor): void {
    if (cursor.kind === 'renewal' && !this.#isPurged(scan, cursor))
      this.#renewals?.add(scan.bytes, cursor);
  }

  #renewalOf(bytes: Uint8Array, cursor: RecordCursor): Renewal | undefined {
    if (cursor.kind !== 'put' || cursor.valueLength < RENEWAL_MIN_BYTES) return undefined;
    return this.#renewals?.find(bytes, cursor);
  }

  #positionOf({ offset, recordsAt }: FileScan, { at }: RecordCursor): LogPosition {
    return { file: this.#file.order, at: offset + at - recordsAt };
  }

  #loadRecord({ bytes, offset }: FileScan, cursor: RecordCursor): void {
    const { mode, nowMs } = this.#task;
    // The resident set selects a put by its own version.
    const renewal = mode === 'newest' ? undefined : this.#renewalOf(bytes, cursor);
    const hasTiedBase =
      renewal !== undefined && this.#purgesAndTies?.isTied(bytes, cursor) === true;
    if (renewal) cursor.restamp(renewal.versionLow, renewal.versionHigh, renewal.expiryMs);
    const { kind, expiryMs } = cursor;
    const isExpired = expiryMs !== 0 && expiryMs <= nowMs;
    const isDependent = kind === 'edit' || isPart(cursor.encoding);
    if (this.#step === 'parts') {
      this.#onPart(cursor);
    } else if (this.#step === 'collect') {
      if (isDependent && !isExpired) this.#collectEdited(bytes, cursor);
    } else if (mode === 'newest') {
      if (this.#residents?.note(bytes, cursor))
        this.#progress.add(this.#task.thread, 'collected', cursor.size);
    } else if (mode === 'keys') {
      const isSkipped = kind === 'remove' || (this.#task.skipsExpiring && expiryMs !== 0);
      if (!isSkipped) this.#keys?.add(bytes, cursor.keyAt, cursor.valueAt);
    } else if (mode === 'lost') {
      if (kind !== 'remove') this.#noteIfLost(cursor, isExpired);
    } else if (mode === 'forget') {
      if (kind !== 'put' || isExpired) this.#replayer.forget(cursor);
    } else if (kind === 'remove') {
      this.#replayer.remove(cursor);
    } else if (!this.#loadsEdited && (isExpired || isDependent)) {
      // An expired value must still shadow older versions of its key, and so must an unused edit.
      this.#replayer.shadow(cursor);
    } else this.#loadValue(bytes, cursor, hasTiedBase ? undefined : offset, renewal);
  }

  #noteIfLost(cursor: RecordCursor, isExpired: boolean): void {
    const { thread } = this.#task;
    if (cursor.valueLength > this.#maxStoredBytes)
      this.#progress.raise(thread, 'largest', cursor.valueLength);
    if (cursor.kind !== 'part' && !isExpired && this.#replayer.isShadowed(cursor))
      this.#progress.add(thread, 'collected', 1);
  }

  #collectEdited(bytes: Uint8Array, { keyAt, valueAt }: RecordCursor): void {
    this.#editedKeys?.add(bytes, keyAt, valueAt);
    // The filter may take only a sample.
    if (this.#editedKeys?.has(bytes, keyAt, valueAt))
      this.#progress.add(this.#task.thread, 'collected', 1);
  }

  /** `offset` is that of the record's block, unless the disk tier must not use it. */
  #loadValue(bytes: Uint8Array, cursor: RecordCursor, offset?: number, renewal?: Renewal): void {
    const { mode } = this.#task;
    const { valueLength } = cursor;
    const isTiered = mode !== 'values' && valueLength >= TIER_MIN_VALUE_BYTES;
    const isTied = offset === undefined || (isTiered && this.#purgesAndTies?.isTied(bytes, cursor));
    const block = isTied ? NO_LOCATION : { file: this.#file.number, offset };
    const location = isTiered ? block : undefined;
    const rank = this.#hasRanks ? this.#residents?.rankOf(bytes, cursor) : undefined;
    const fits =
      cursor.kind === 'edit'
        ? this.#fitsFrame(cursor.keyLength + valueLength)
        : valueLength <= this.#maxStoredBytes;
    if (!fits) this.#replayer.rejected++;
    if (fits && cursor.kind === 'edit') this.#replayer.edit(bytes, cursor);
    else if (fits && mode !== 'stubs')
      this.#replayer.put(bytes, cursor, { location, rank, renewal });
    else if (fits && isTiered && !isTied) this.#replayer.putStub(cursor, block, renewal);
    // A value that is not loaded must still shadow older versions.
    else this.#replayer.shadow(cursor);
  }

  #shouldLoad(scan: FileScan, cursor: RecordCursor): boolean {
    const { kind } = cursor;
    if (kind === 'clear' || kind === 'purge' || kind === 'renewal') return false;
    if (!this.#belongsToPass(scan.bytes, cursor)) return false;
    if (kind !== 'remove' && this.#wasEvicted(scan.bytes, cursor)) return false;
    // Only the last part is a write of its key.
    if (kind === 'part') return this.#step === 'parts' || this.#task.mode === 'lost';
    return !this.#isPurged(scan, cursor);
  }

  #wasEvicted(bytes: Uint8Array, cursor: RecordCursor): boolean {
    const { evicting = 0, scanned = 0 } = this.#task;
    const database = databaseOf(bytes, cursor.keyAt, cursor.valueAt);
    if (isInMask(scanned, database) && this.#scans?.covers(bytes, cursor)) return true;
    return isInMask(evicting, database) && this.#residents?.lacks(bytes, cursor) === true;
  }

  #isPurged(scan: FileScan, cursor: RecordCursor): boolean {
    return (
      this.#purgesAndTies?.isPurged(scan.bytes, cursor, this.#positionOf(scan, cursor)) ?? false
    );
  }

  #isCleared(database: number, high: number, low: number): boolean {
    const cleared = this.#cleared[database] as { high: number; low: number };
    return high < cleared.high || (high === cleared.high && low <= cleared.low);
  }

  /**
   * Clears do not apply to edited keys yet: an edit may be newer than a clear that its put is not.
   */
  #belongsToPass(bytes: Uint8Array, cursor: RecordCursor): boolean {
    if (!this.#isInScope(bytes, cursor)) return false;
    const isEdited = this.#editedKeys?.has(bytes, cursor.keyAt, cursor.valueAt) ?? false;
    if (!this.#loadsEdited) return !isEdited && this.#isSelected(bytes, cursor);
    const step = isPart(cursor.encoding) ? 'parts' : cursor.kind === 'edit' ? 'edits' : 'whole';
    return isEdited && step === this.#step;
  }

  #isInScope(bytes: Uint8Array, { keyAt, valueAt }: RecordCursor): boolean {
    const { scope } = this.#task;
    if (scope === undefined) return true;
    if (!isInMask(scope.databases, databaseOf(bytes, keyAt, valueAt))) return false;
    if (scope.slices === 1) return true;
    // The key filters use the low bits.
    return (hashKey(bytes, keyAt, valueAt) >>> 16) % scope.slices === scope.slice;
  }

  /** Applies the clears, the databases, the time range, the resident set and the key filter. */
  #isSelected(bytes: Uint8Array, cursor: RecordCursor): boolean {
    const high = cursor.versionHigh();
    const low = cursor.versionLow();
    const database = databaseOf(bytes, cursor.keyAt, cursor.valueAt);
    if (this.#isCleared(database, high, low)) {
      // A renewal may be newer than a peer's clear that its put is not.
      const renewal = this.#renewalOf(bytes, cursor);
      if (!renewal || this.#isCleared(database, renewal.versionHigh, renewal.versionLow))
        return false;
    }
    if (((this.#task.databases ?? 0) >> database) & 1) return true;
    const timeMs = high * 2 ** 10 + (low >>> 22);
    if (timeMs >= this.#task.sinceMs && timeMs < this.#task.beforeMs) return true;
    if (this.#task.mode === 'forget') return !this.#isLiveTombstone(cursor);
    if (this.#task.tombstones && this.#isLiveTombstone(cursor)) return true;
    if (this.#task.byRank && this.#residents?.isSelected(bytes, cursor)) return true;
    return this.#keys?.has(bytes, cursor.keyAt, cursor.valueAt) ?? false;
  }

  /** Whether a record is a replicated delete that is still within its grace period. */
  #isLiveTombstone({ kind, expiryMs }: RecordCursor): boolean {
    return kind === 'remove' && expiryMs > this.#task.nowMs;
  }
}
