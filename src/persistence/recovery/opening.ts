/**
 * Opens the folder of a log when a node starts: takes its lock, reads the manifest or makes the
 * first one, looks at every file, cuts a torn tail off, and removes what interrupted steps left
 * behind. What it finds damaged it refuses.
 */
import { codeOf, InputError, messageOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { NO_KEYS } from '../disk/dataKeys.js';
import { type Device, type DeviceFile, readFully, writeFully } from '../disk/device.js';
import { type FolderLock, lockFolder } from '../disk/lock.js';
import { LOCK, logName, logPath, MANIFEST_NEW } from '../disk/names.js';
import { LogDamage } from '../format/damage.js';
import { readEnding } from '../format/ending.js';
import { FILE_HEADER_BYTES, type FileHeader, NODE_BYTES } from '../format/fileHeader.js';
import { readManifest, replaceManifest, strangersIn } from '../format/folder.js';
import { misfitOf, readHead } from '../format/listedFile.js';
import type { Manifest, ManifestFile } from '../format/manifest.js';
import type { Summary } from '../format/summary.js';
import { type Survey, surveyFile } from '../format/survey.js';

const AGAIN_BYTES = 1 << 20;

/** A file that is to be read. */
export interface OpenedFile {
  readonly number: number;
  /** How many files of the log are older. */
  readonly place: number;
  readonly end: number | undefined;
  readonly bytes: number;
  /** It was rewritten from older files: what is in it was in memory then. */
  readonly compacted: boolean;
  readonly summary: Summary;
}

/** A log that is ours, as it was found. */
export interface OpenedLog {
  readonly folder: string;
  readonly lock: FolderLock;
  readonly manifest: Manifest;
  readonly files: readonly OpenedFile[];
  /** The torn tail that was cut off, if there was one. */
  readonly cut:
    | { readonly name: string; readonly offset: number; readonly bytes: number }
    | undefined;
  /** Files of interrupted steps that were removed. */
  readonly removed: readonly string[];
  /** No file with a higher number was made without the key to write with; 0 when none was. */
  readonly staleUpTo: number;
}

/** What opening needs from outside. */
export interface OpeningDeps {
  readonly device: Device;
  readonly random: Random;
}

/**
 * Opens a folder, which is made if it is not there. Throws `InputError` when it can't be used, and
 * `LogDamage` when something in it is not as it was written.
 */
export function openFolder(deps: OpeningDeps, folder: string): OpenedLog {
  makeFolder(deps.device, folder);
  const lock = lockFolder(folder);
  try {
    return { folder, lock, ...lookInto(deps, folder) };
  } catch (error) {
    lock.release();
    throw explained(error, folder);
  }
}

/** What the device says about a folder, as something that whoever starts a node can do about. */
export function explained(error: unknown, folder: string): unknown {
  if (error instanceof InputError || codeOf(error) === undefined) return error;
  return new InputError(`can't use the folder ${folder} for a log: ${messageOf(error)}`);
}

function makeFolder(device: Device, folder: string): void {
  try {
    device.makeFolder(folder);
  } catch (error) {
    throw new InputError(`can't make the folder ${folder}: ${messageOf(error)}`);
  }
}

/** Looks into a folder that is locked, and puts it in order; see `openFolder`. */
export function lookInto(
  { device, random }: OpeningDeps,
  folder: string,
): Omit<OpenedLog, 'folder' | 'lock'> {
  let manifest = readManifest(device, folder) ?? firstManifest(device, random, folder);
  const removed = removeStrangers(device, folder, manifest);
  const found = manifest.files.map((file) => checkHeader(device, folder, file, manifest));
  const tail = surveyTail(device, folder, manifest);
  if (tail !== undefined) manifest = endTail(device, folder, manifest, tail);
  const files = manifest.files.map((file, n): OpenedFile => {
    const { number, end } = file;
    const bytes = end ?? found[n]?.bytes ?? 0;
    const compacted = found[n]?.header.purpose === 'compacted';
    return {
      number,
      place: n,
      end,
      bytes,
      compacted,
      summary: file.summary ?? endingOf(device, folder, file),
    };
  });
  const stale = found.map(({ header }) => (isStale(device, header) ? header.number : 0));
  return { manifest, files, cut: cutOf(tail), removed, staleUpTo: Math.max(0, ...stale) };
}

function isStale({ keys = NO_KEYS }: Device, { keyId }: FileHeader): boolean {
  return keys.isStale(keyId);
}

/** The summary of a file that its writer ended. */
function endingOf(device: Device, folder: string, file: ManifestFile): Summary {
  const summary = readEnding(device, folder, file);
  if (summary !== undefined) return summary;
  const { name, end, problem } = surveyFile(device, folder, file, false);
  const reason = problem || 'the end of the file is missing';
  throw new LogDamage({ folder, file: name, offset: end, reason });
}

/** What a folder may hold that is to be used for a log for the first time, but for hidden files. */
const NO_MATTER: readonly string[] = [LOCK, MANIFEST_NEW, 'lost+found'];

function firstManifest(device: Device, random: Random, folder: string): Manifest {
  const others = device
    .list(folder)
    .filter((name) => !name.startsWith('.') && !NO_MATTER.includes(name));
  if (others.length > 0) {
    const named = others.slice(0, 3).join(', ');
    throw new InputError(
      `the folder ${folder} holds other files (${named}) and no log. Give the log its own folder`,
    );
  }
  const manifest = { node: random.bytes(NODE_BYTES), next: 1, floor: 0n, files: [] };
  replaceManifest(device, folder, manifest);
  return manifest;
}

/** Files that are not in the manifest never were, or are no longer, part of the log. */
function removeStrangers(device: Device, folder: string, manifest: Manifest): string[] {
  const strangers = strangersIn(device, folder, manifest);
  for (const number of strangers) device.remove(logPath(folder, number));
  return strangers.map(logName);
}

/** A file that could be part of a log. */
interface Found {
  readonly header: FileHeader;
  readonly bytes: number;
}

/** Header and size of a file, which is refused if it is not what the manifest says it is. */
function checkHeader(
  device: Device,
  folder: string,
  listed: ManifestFile,
  manifest: Manifest,
): Found {
  const file = logName(listed.number);
  const refuse = (reason: string, offset = 0): never => {
    throw new LogDamage({ folder, file, offset, reason });
  };
  const { header, bytes } = readHead(device, folder, listed.number);
  if (typeof header === 'string') return refuse(header);
  const misfit = misfitOf(header, bytes, listed, manifest);
  if (misfit !== undefined) refuse(misfit.reason, misfit.offset);
  // A key that is not there is told here, not by the threads that load.
  (device.keys ?? NO_KEYS).cipherOf(header.keyId, header.salt, logPath(folder, listed.number));
  return { header, bytes };
}

/**
 * Reads the file that was written last, if the manifest does not say where it ends. That it has a
 * last block does not say that the others are there, or that any of them is on disk: perhaps the
 * machine went off during the sync that was to end the file, or that sync failed.
 */
function surveyTail(device: Device, folder: string, manifest: Manifest): Survey | undefined {
  const last = manifest.files.at(-1);
  if (last === undefined || last.end !== undefined) return undefined;
  const survey = surveyFile(device, folder, last, true);
  if (survey.condition !== 'damaged') return survey;
  const { name: file, end: offset, problem: reason } = survey;
  throw new LogDamage({ folder, file, offset, reason });
}

/** Makes a file end where its whole blocks do, and writes that down. */
function endTail(device: Device, folder: string, manifest: Manifest, tail: Survey): Manifest {
  const { number, end, summary } = tail;
  const file = device.openToWrite(logPath(folder, number));
  try {
    if (file.size() > end) file.truncate(end);
    writeAgain(file, Math.max(FILE_HEADER_BYTES, tail.synced), end);
    file.sync();
  } finally {
    file.close();
  }
  const files = manifest.files.map((other) =>
    other.number === number ? { number, end, summary } : other,
  );
  const ended = { ...manifest, files };
  replaceManifest(device, folder, ended);
  return ended;
}

/**
 * Writes a part of a file over itself. It was read without anybody knowing whether it is on disk:
 * if the last process ended because a sync failed, the kernel may have it in memory, marked as
 * written though it never was, and would sync nothing.
 */
function writeAgain(file: DeviceFile, from: number, to: number): void {
  const bytes = new Uint8Array(Math.max(0, Math.min(AGAIN_BYTES, to - from)));
  for (let at = from; at < to; ) {
    const length = readFully(file, bytes, 0, Math.min(bytes.length, to - at), at);
    if (length === 0) throw new Error('a log file became shorter while it was read');
    writeFully(file, bytes.subarray(0, length), at);
    at += length;
  }
}

function cutOf(tail: Survey | undefined): OpenedLog['cut'] {
  if (tail === undefined || tail.rest === 0) return undefined;
  return { name: tail.name, offset: tail.end, bytes: tail.rest };
}
