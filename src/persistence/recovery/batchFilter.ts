/**
 * Chooses the valid records that a salvage must leave out, or else a transaction of a durable
 * database would take effect in part. These are the durable writes of two kinds of batches:
 *
 * - A batch that has lost a block.
 * - A *dependent* batch. It has an edit that no replay can apply, because an earlier change of that
 *   collection is lost, or it writes a key that an earlier dependent batch has written.
 *
 * Only the files since the last compaction have dependent batches. A compaction has stored the
 * whole collection again, and has removed the older values that dropped writes would give way to.
 */
import {
  ALL_DATABASES,
  clearVersionOf,
  databaseOf,
  higherVersion,
  isInMask,
  NO_CLEARS,
} from '../../base/databases.js';
import { viewOf } from '../../protocol/bytes.js';
import { toLatin1 } from '../../protocol/text.js';
import { closing } from '../disk/device.js';
import {
  forEachBatch,
  forEachRecord,
  hasContinuedBlock,
  type LogBatch,
} from '../format/batches.js';
import type { FileScan } from '../format/fileScan.js';
import { EDIT_PREVIOUS_VERSION_AT, type RecordCursor } from '../format/record.js';
import type { FileReport } from '../format/verify.js';

export interface BatchFilterDeps {
  /** All files of the log, oldest first. */
  readonly reports: readonly FileReport[];
  readonly open: (report: FileReport) => FileScan;
  /** See `Manifest`. An earlier release has not recorded it, and a rebuilt manifest lacks it. */
  readonly durable: number | undefined;
  readonly nowMs: number;
}

/** Consecutive edits, which lead from one version of a collection to another. */
interface EditRun {
  readonly from: bigint;
  to: bigint;
  /** The expiry of the collection after the last of them. */
  expiryMs: number;
}

/** The records of one edited key. */
interface History {
  /** The highest version of a record that needs no earlier one. */
  base: bigint;
  readonly runs: EditRun[];
}

/** A clear is never undone, and a purge or a record of positions belongs to no transaction. */
function isWriteIn(databases: number, cursor: RecordCursor): boolean {
  const { kind } = cursor;
  if (kind === 'clear' || kind === 'purge' || kind === 'positions') return false;
  return isInMask(databases, databaseOf(cursor.key()));
}

function addRecord(history: History, cursor: RecordCursor): void {
  const to = cursor.version();
  if (cursor.kind !== 'edit') {
    if (cursor.kind !== 'part') history.base = higherVersion(history.base, to);
    return;
  }
  const from = viewOf(cursor.value()).getBigUint64(EDIT_PREVIOUS_VERSION_AT, true);
  const { expiryMs } = cursor;
  const last = history.runs.at(-1);
  if (last?.to === from) Object.assign(last, { to, expiryMs });
  else history.runs.push({ from, to, expiryMs });
}

/** The version at which a replay stops, if that is before the last edit of a live collection. */
function findGap({ base, runs }: History, cleared: bigint, nowMs: number): bigint | undefined {
  let reached = higherVersion(base, cleared);
  for (const { from, to } of runs.sort((a, b) => (a.to < b.to ? -1 : 1)))
    if (from <= reached) reached = higherVersion(reached, to);
  const last = runs.at(-1);
  if (last === undefined || last.to <= reached) return undefined;
  // Compaction drops the value of an expired collection, but not its edits in later files.
  return last.expiryMs === 0 || last.expiryMs > nowMs ? reached : undefined;
}

export class BatchFilter {
  readonly #deps: BatchFilterDeps;
  readonly #durable: number;
  /** The files that may have dependent batches. */
  readonly #recent: readonly FileReport[];
  /** Maps `toLatin1(key)` to a version. A batch with a later write of that key is dependent. */
  readonly #limits = new Map<string, bigint>();

  constructor(deps: BatchFilterDeps) {
    this.#deps = deps;
    const { reports, open, durable } = deps;
    const isDamaged = ({ condition }: FileReport): boolean => condition === 'damaged';
    const hasBatches = (it: FileReport) => it.belongsToLog && closing(open(it), hasContinuedBlock);
    this.#durable = durable ?? (reports.filter(isDamaged).some(hasBatches) ? ALL_DATABASES : 0);
    const recent = reports.slice(reports.findLastIndex((it) => it.purpose === 'compacted') + 1);
    const first = recent.findIndex(isDamaged);
    // In other databases, the edits of an evicted collection would look like a gap.
    this.#recent = durable === undefined || first < 0 ? [] : recent.slice(first);
    this.#findGaps();
  }

  #forEachBatchIn(
    reports: readonly FileReport[],
    visit: (scan: FileScan, batch: LogBatch) => void,
  ) {
    for (const report of reports.filter(({ belongsToLog }) => belongsToLog))
      closing(this.#deps.open(report), (scan) => forEachBatch(scan, (it) => visit(scan, it)));
  }

  #findGaps(): void {
    const histories = new Map<string, History>();
    this.#forEachBatchIn(this.#recent, (scan, batch) =>
      forEachRecord(scan, batch, (cursor) => {
        if (cursor.kind === 'edit' && isWriteIn(this.#durable, cursor))
          histories.set(toLatin1(cursor.key()), { base: 0n, runs: [] });
      }),
    );
    const clears = [...NO_CLEARS];
    for (const report of histories.size > 0 ? this.#deps.reports : [])
      this.#forEachBatchIn([report], (scan, batch) =>
        forEachRecord(scan, batch, (cursor) => {
          const { kind, encoding } = cursor;
          if (kind === 'clear')
            clears[encoding] = higherVersion(clears[encoding] ?? 0n, cursor.version());
          const history = histories.get(toLatin1(cursor.key()));
          const isKept = kind === 'purge' || !isBroken(report, batch);
          if (history !== undefined && isKept) addRecord(history, cursor);
        }),
      );
    for (const [name, history] of histories) {
      const cleared = clearVersionOf(clears, databaseOf(Buffer.from(name, 'latin1')));
      const gap = findGap(history, cleared, this.#deps.nowMs);
      if (gap !== undefined) this.#limits.set(name, gap);
    }
  }

  /** Returns the test for the records to drop. Call it for the batches in the order of the log. */
  dropsFrom(report: FileReport, scan: FileScan, batch: LogBatch): (it: RecordCursor) => boolean {
    const isDropped = this.#isDependent(report, scan, batch) || isBroken(report, batch);
    return (cursor) => isDropped && isWriteIn(this.#durable, cursor);
  }

  /** Whether an undamaged file has a dependent batch. */
  dropsAnyFrom(report: FileReport): boolean {
    let isFound = false;
    if (this.#limits.size > 0 && this.#recent.includes(report))
      this.#forEachBatchIn([report], (scan, batch) => {
        isFound ||= this.#isDependent(report, scan, batch);
      });
    return isFound;
  }

  #isDependent(report: FileReport, scan: FileScan, batch: LogBatch): boolean {
    const limits = this.#limits;
    if (limits.size === 0 || !this.#recent.includes(report)) return false;
    const forEachWrite = (visit: (name: string, version: bigint) => void): void =>
      forEachRecord(scan, batch, (cursor) => {
        if (isWriteIn(this.#durable, cursor)) visit(toLatin1(cursor.key()), cursor.version());
      });
    let isDependent = false;
    forEachWrite((name, version) => {
      isDependent ||= version > (limits.get(name) ?? version);
    });
    if (!isDependent) return false;
    forEachWrite((name, version) => {
      if (version <= (limits.get(name) ?? version)) limits.set(name, version - 1n);
    });
    return true;
  }
}

/** The output of a compaction has no batches, but only single records. */
const isBroken = ({ purpose }: FileReport, { isWhole }: LogBatch): boolean =>
  !isWhole && purpose !== 'compacted';
