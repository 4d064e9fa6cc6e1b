/**
 * Makes a damaged log usable again. The valid blocks of each damaged file are copied into a
 * replacement, and the original is kept under another name. A file from another node is set aside
 * without a replacement. A damaged manifest is rebuilt from the files. Nothing is deleted.
 * The transactions of durable databases are kept whole or not at all (`batchFilter.ts`).
 *
 * The unclean-shutdown marker is written first, so that a cluster member runs anti-entropy repair
 * before it serves quorum reads again. The manifest then records the loss, so that the node's
 * copies of durable databases do not count until they have caught up.
 *
 * Later writes are kept although they may have read a lost one, because compaction has removed the
 * older values that a cut at the damage would need. Salvaged files get new numbers, and a rebuilt
 * manifest orders files by number. So if the manifest is damaged after a salvage, a later
 * compaction and restart can bring back keys that were deleted before the damage.
 */
import { join } from 'node:path';
import { InputError } from '../../base/errors.js';
import type { Runtime } from '../../base/runtime.js';
import { replaceFile } from '../disk/atomicFile.js';
import { closing, type Device } from '../disk/device.js';
import {
  DAMAGED_SUFFIX,
  logFileName,
  logPath,
  REPAIR_CHECKPOINTS,
  UNCLEAN_SHUTDOWN_MARKER,
} from '../disk/fileNames.js';
import { forEachBatch, forEachRecord } from '../format/batches.js';
import { BLOCK_HEADER_BYTES } from '../format/block.js';
import { FILE_HEADER_BYTES, SALT_BYTES } from '../format/fileHeader.js';
import { FileScan } from '../format/fileScan.js';
import { LogFile } from '../format/logFile.js';
import type { Manifest, ManifestFile } from '../format/manifest.js';
import { replaceManifest } from '../format/manifest.js';
import { verifyListedFile } from '../format/manifestCheck.js';
import { countTrailingBlocks, countTrailingBytes, forEachValidBlock } from '../format/tornWrite.js';
import type { FileReport } from '../format/verify.js';
import { BatchFilter } from './batchFilter.js';
import { readOrRebuildManifest } from './rebuildManifest.js';

export interface SalvagedFile {
  readonly name: string;
  readonly problem: string;
  /** The replacement file. Undefined if the original was missing or from another node. */
  readonly into: string | undefined;
  readonly keptRecords: number;
  /** Valid records that were left out, because the rest of their transactions is lost. */
  readonly droppedRecords: number;
  /** Bytes of the damaged file that were not in a valid block. */
  readonly lostBytes: number;
  /** New name of the damaged file. Undefined if it was missing. */
  readonly keptAs: string | undefined;
}

type RewriteResult = Pick<SalvagedFile, 'into' | 'keptRecords' | 'droppedRecords' | 'lostBytes'>;
const NOTHING_KEPT: RewriteResult = {
  into: undefined,
  keptRecords: 0,
  droppedRecords: 0,
  lostBytes: 0,
};
const DEPENDENT_PROBLEM = 'it continues a collection of which an earlier change is lost';
const WRITE_BYTES = 256 * 1024;

export interface SalvageReport {
  /** Set if the manifest had to be rebuilt. */
  readonly manifestProblem: string | undefined;
  readonly files: readonly SalvagedFile[];
}

export interface SalvageDeps extends Pick<Runtime, 'clock' | 'random'> {
  readonly device: Device;
  /** See `WalWriterDeps`. */
  readonly bootId?: string | undefined;
}

/** Salvages a folder that the caller has locked. Throws `InputError` if a key is missing. */
export function salvageFolder(deps: SalvageDeps, folder: string): SalvageReport {
  const { device } = deps;
  const found = readOrRebuildManifest(device, folder);
  let { manifest } = found;
  const reports = manifest.files.map((file) =>
    verifyListedFile(device, folder, file, found.manifest, deps.bootId),
  );
  const damaged = reports.filter(({ condition }) => condition === 'damaged');
  for (const { belongsToLog, number } of damaged)
    if (belongsToLog) requireKey(device, logPath(folder, number));
  const isIntact = found.problem === undefined && damaged.length === 0;
  if (!isIntact && device.list(folder).includes(REPAIR_CHECKPOINTS))
    device.remove(join(folder, REPAIR_CHECKPOINTS));
  if (!isIntact) replaceFile(device, folder, UNCLEAN_SHUTDOWN_MARKER, new Uint8Array(0));
  if (!isIntact) {
    manifest = { ...manifest, loss: 'damage' };
    replaceManifest(device, folder, manifest);
  }
  const files = manifest.files.map((file, n) => withKnownEnd(file, reports[n]));
  const salvaged = isIntact ? [] : replaceFiles(deps, folder, { ...manifest, files }, reports);
  return { manifestProblem: found.problem, files: salvaged };
}

/**
 * Replaces the damaged files, and those with batches that depend on lost ones. The manifest changes
 * once for them all, because the second kind cannot be found again without the first.
 */
function replaceFiles(
  deps: SalvageDeps,
  folder: string,
  before: Manifest,
  reports: readonly FileReport[],
): SalvagedFile[] {
  const { device, clock } = deps;
  const open = (report: FileReport): FileScan =>
    report.condition === 'damaged'
      ? openDamaged(device, logPath(folder, report.number))
      : new FileScan(device, logPath(folder, report.number), report.end);
  const filter = new BatchFilter({ reports, open, durable: before.durable, nowMs: clock.nowMs() });
  let manifest = before;
  const salvaged: Omit<SalvagedFile, 'keptAs'>[] = [];
  for (const report of reports) {
    const isDamaged = report.condition === 'damaged';
    if (!isDamaged && !filter.dropsAnyFrom(report)) continue;
    const kept = report.belongsToLog
      ? closing(open(report), (scan) => rewrite(deps, { folder, scan, filter }, report, manifest))
      : NOTHING_KEPT;
    manifest = replaceEntry(manifest, report);
    const problem = isDamaged ? report.problem || 'the footer is missing' : DEPENDENT_PROBLEM;
    salvaged.push({ name: report.name, problem, ...kept });
  }
  if (salvaged.length > 0) replaceManifest(device, folder, manifest);
  return salvaged.map((file) => ({ ...file, keptAs: setAside(device, folder, file.name) }));
}

/** A damaged header hides the key id. Fail rather than discard valid encrypted blocks. */
function requireKey(device: Device, path: string): void {
  const scan = openDamaged(device, path);
  if (scan.header === undefined) countTrailingBlocks(scan, 0);
  scan.close();
  if (!scan.keyMissing) return;
  throw new InputError(
    `${path} appears to be encrypted with a key that was not given. Pass that key with ` +
      'data-key-file, or move this file away to continue without it',
  );
}

/** Opens a damaged file, falling back to the stored seed if the computed one matches no block. */
function openDamaged(device: Device, path: string): FileScan {
  const scan = new FileScan(device, path);
  const { header, readable } = scan;
  if (header === undefined && readable && countTrailingBlocks(scan, 0).blocks === 0)
    scan.trustStoredSeed();
  return scan;
}

/** Puts the replacement at the damaged file's position, to preserve the file order. */
function replaceEntry(manifest: Manifest, { number, belongsToLog }: FileReport): Manifest {
  const { next } = manifest;
  const replacement = belongsToLog ? [{ number: next }] : [];
  const files = manifest.files.flatMap((file) => (file.number === number ? replacement : file));
  return { ...manifest, next: next + 1, files };
}

/** Renames a file that has left the log. Returns the new name, or undefined if it is missing. */
function setAside(device: Device, folder: string, name: string): string | undefined {
  if (!device.list(folder).includes(name)) return undefined;
  const keptAs = `${name}${DAMAGED_SUFFIX}`;
  device.rename(join(folder, name), join(folder, keptAs));
  device.syncFolder(folder);
  return keptAs;
}

/** A torn file may no longer be last after salvage, so the manifest must record its end. */
function withKnownEnd(file: ManifestFile, report: FileReport | undefined): ManifestFile {
  if (report?.condition !== 'torn') return file;
  return { ...file, end: report.end, footer: report.footer };
}

/** Copies the valid blocks of a file into a new one, without the records that `filter` drops. */
function rewrite(
  { device, clock, random }: SalvageDeps,
  { folder, scan, filter }: { folder: string; scan: FileScan; filter: BatchFilter },
  report: FileReport,
  { next: number, node, files }: Manifest,
): RewriteResult {
  const salt = random.bytes(SALT_BYTES);
  const purpose = report.purpose ?? 'feed';
  const header = { purpose, number, node, salt, createdMs: clock.nowMs() };
  return closing(LogFile.create(device, folder, header), (file) => {
    let droppedRecords = 0;
    forEachBatch(scan, (batch) => {
      const isDropped = filter.dropsFrom(report, scan, batch);
      // The marks stay, since the new file may be salvaged one day too.
      if (batch.offsets.length > 1) file.beginBatch();
      forEachRecord(scan, batch, (cursor) => {
        if (isDropped(cursor)) droppedRecords++;
        else file.add(scan.bytes.subarray(cursor.at, cursor.at + cursor.size));
        if (file.pendingBytes >= WRITE_BYTES) file.flush();
      });
      file.endBatch();
      file.flush();
    });
    file.finish();
    const listed = files.find((entry) => entry.number === report.number);
    const lostBytes = countLostBytes(scan, listed?.end ?? 0);
    const keptRecords = file.footer.records;
    return { into: logFileName(number), keptRecords, droppedRecords, lostBytes };
  });
}

function countLostBytes(scan: FileScan, listedEnd: number): number {
  let end = FILE_HEADER_BYTES + countTrailingBytes(scan, FILE_HEADER_BYTES);
  let kept = FILE_HEADER_BYTES;
  forEachValidBlock(scan, FILE_HEADER_BYTES, (block, offset) => {
    const bytes = BLOCK_HEADER_BYTES + block.bytes;
    kept += bytes;
    end = Math.max(end, offset + bytes);
  });
  return Math.max(end, listedEnd) - kept;
}
