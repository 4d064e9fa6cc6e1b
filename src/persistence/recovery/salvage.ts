/**
 * Makes a damaged log usable again: of each damaged file, whatever blocks are still whole go into a
 * new file that takes its place, and the damaged one is kept under another name. A file of another
 * node is kept like that, too, but nothing takes its place. A manifest that is damaged itself is
 * made anew from the files that are there. Nothing is thrown away.
 *
 * First it is noted that the folder may lack something: then a member of a cluster compares itself
 * with the others before it counts as an owner.
 */
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { replaceFile } from '../disk/atomicFile.js';
import type { Device } from '../disk/device.js';
import { DAMAGED_SUFFIX, GAP, logName, logPath } from '../disk/names.js';
import { BLOCK_HEADER_BYTES, FLAG_LAST } from '../format/block.js';
import { FILE_HEADER_BYTES, SALT_BYTES } from '../format/fileHeader.js';
import { FileScan } from '../format/fileScan.js';
import { replaceManifest } from '../format/folder.js';
import { surveyListed } from '../format/listedFile.js';
import { LogFile } from '../format/logFile.js';
import type { Manifest, ManifestFile } from '../format/manifest.js';
import { RecordWalk } from '../format/record.js';
import type { Survey } from '../format/survey.js';
import { bytesBehind, eachWhole, findBeyond } from '../format/tail.js';
import { findManifest } from './foundManifest.js';

/** What was done about one file. */
export interface Salvaged {
  readonly name: string;
  /** Why it was damaged. */
  readonly problem: string;
  /** The file that takes its place; nothing when it was missing or of another node. */
  readonly into: string | undefined;
  readonly keptRecords: number;
  /** Bytes of the damaged file that are in no whole block. */
  readonly lostBytes: number;
  /** What the damaged file is called now; nothing when it was missing. */
  readonly keptAs: string | undefined;
}

type Kept = Pick<Salvaged, 'into' | 'keptRecords' | 'lostBytes'>;
const NOTHING_KEPT: Kept = { into: undefined, keptRecords: 0, lostBytes: 0 };

/** What was done about a log. */
export interface SalvageReport {
  /** Why the manifest had to be made anew; nothing when it was whole. */
  readonly manifestProblem: string | undefined;
  readonly files: readonly Salvaged[];
}

/** What salvaging needs from outside. */
export interface SalvageDeps {
  readonly device: Device;
  readonly clock: Clock;
  readonly random: Random;
}

/** Repairs the log in a folder that the caller has locked. Throws `InputError` without its key. */
export function salvageFolder(deps: SalvageDeps, folder: string): SalvageReport {
  const { device } = deps;
  const found = findManifest(device, folder);
  let { manifest } = found;
  const surveys = manifest.files.map((file) => surveyListed(device, folder, file, found.manifest));
  const damaged = surveys.filter(({ condition }) => condition === 'damaged');
  for (const { ours, number } of damaged) if (ours) demandKey(device, logPath(folder, number));
  const isWhole = found.problem === undefined && damaged.length === 0;
  if (!isWhole) replaceFile(device, folder, GAP, new Uint8Array(0));
  if (found.problem !== undefined) replaceManifest(device, folder, manifest);
  const salvaged: Salvaged[] = [];
  manifest = { ...manifest, files: manifest.files.map((file, n) => endOf(file, surveys[n])) };
  for (const survey of damaged) {
    const { name, ours } = survey;
    const kept = ours ? rewrite(deps, folder, survey, manifest) : NOTHING_KEPT;
    manifest = replaceIn(manifest, survey);
    replaceManifest(device, folder, manifest);
    const problem = survey.problem || 'its end is missing';
    salvaged.push({ name, problem, ...kept, keptAs: setAside(device, folder, name) });
  }
  return { manifestProblem: found.problem, files: salvaged };
}

/** A damaged header asks for no key; but whole blocks must not be given up for want of one. */
function demandKey(device: Device, path: string): void {
  const scan = scanOf(device, path);
  if (scan.header === undefined) findBeyond(scan, 0);
  scan.close();
  if (!scan.lacksKey) return;
  throw new InputError(
    `${path} seems to be encrypted with a key that was not given. Give the file with it as ` +
      'data-key-file, or move this one away to go on without it',
  );
}

/** Opens a damaged file so that its blocks can be told, if anything of its header allows that. */
function scanOf(device: Device, path: string): FileScan {
  const scan = new FileScan(device, path);
  const { header, readable } = scan;
  if (header === undefined && readable && findBeyond(scan, 0).blocks === 0) scan.trustStoredSeed();
  return scan;
}

/** Puts the next file in the place of a damaged one: files stand in the order of their ages. */
function replaceIn(manifest: Manifest, { number, ours }: Survey): Manifest {
  const { next } = manifest;
  const instead = ours ? [{ number: next }] : [];
  const files = manifest.files.flatMap((file) => (file.number === number ? instead : file));
  return { ...manifest, next: next + 1, files };
}

/** Gives a file that left the log another name, and returns that; nothing when it is missing. */
function setAside(device: Device, folder: string, name: string): string | undefined {
  if (!device.list(folder).includes(name)) return undefined;
  const keptAs = `${name}${DAMAGED_SUFFIX}`;
  device.rename(join(folder, name), join(folder, keptAs));
  device.syncFolder(folder);
  return keptAs;
}

/** The file that was written last will not be that any more, so it needs an end. */
function endOf(file: ManifestFile, survey: Survey | undefined): ManifestFile {
  if (survey?.condition !== 'torn') return file;
  return { ...file, end: survey.end, summary: survey.summary };
}

/** Copies what is whole of a damaged file into a new one. */
function rewrite(
  deps: SalvageDeps,
  folder: string,
  survey: Survey,
  { next: number, node, files }: Manifest,
): Kept {
  const { device, clock, random } = deps;
  const salt = random.bytes(SALT_BYTES);
  const purpose = survey.purpose ?? 'feed';
  const madeMs = clock.nowMs();
  const file = LogFile.create(device, folder, { purpose, number, node, salt, madeMs });
  const scan = scanOf(device, logPath(folder, survey.number));
  const listed = files.find((one) => one.number === survey.number);
  try {
    const lostBytes = copyWhole(scan, file, listed?.end ?? 0);
    file.finish();
    return { into: logName(number), keptRecords: file.summary.records, lostBytes };
  } finally {
    scan.close();
    file.close();
  }
}

/** Copies the records of all whole blocks; returns how many bytes are in none. */
function copyWhole(scan: FileScan, file: LogFile, listedEnd: number): number {
  const walk = new RecordWalk();
  let end = FILE_HEADER_BYTES + bytesBehind(scan, FILE_HEADER_BYTES);
  let kept = FILE_HEADER_BYTES;
  eachWhole(scan, FILE_HEADER_BYTES, (block, offset) => {
    const bytes = BLOCK_HEADER_BYTES + block.bytes;
    kept += bytes;
    end = Math.max(end, offset + bytes);
    if ((block.flags & FLAG_LAST) !== 0) return;
    walk.reset(scan.bytes, scan.recordsAt, scan.recordsEnd);
    while (walk.next()) file.add(scan.bytes.subarray(walk.at, walk.at + walk.size));
    file.flush();
  });
  return Math.max(end, listedEnd) - kept;
}
