/**
 * Opens the data directory at startup: takes the lock, reads or creates the manifest, checks every
 * file against it, truncates a torn tail, and removes orphaned files. Any damage aborts the start.
 */
import { codeOf, InputError, messageOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import type { DiskFullPolicy } from '../../config/config.js';
import { closing, type Device, type DeviceFile, readFully, writeFully } from '../disk/device.js';
import { NO_KEYS } from '../disk/encryption.js';
import { LOCK, logFileName, logPath, MANIFEST_TEMP } from '../disk/fileNames.js';
import { type FolderLock, lockFolder } from '../disk/lock.js';
import { LogDamageError } from '../format/damage.js';
import { FILE_HEADER_BYTES, type FileHeader } from '../format/fileHeader.js';
import { readFooter } from '../format/fileScan.js';
import type { Footer } from '../format/footer.js';
import type { Manifest, ManifestFile } from '../format/manifest.js';
import {
  emptyManifest,
  findOrphanFiles,
  isSameBoot,
  readManifest,
  replaceManifest,
} from '../format/manifest.js';
import { findMismatch, readHeader } from '../format/manifestCheck.js';
import { type FileReport, verifyFile } from '../format/verify.js';
import { continuesAfter, discardAbandoned, isAbandoned } from '../wal/abandonedLog.js';
import type { OrderedFile } from './load.js';

const REWRITE_CHUNK_BYTES = 1 << 20;

export interface OpenedFile extends OrderedFile {
  readonly bytes: number;
  readonly footer: Footer;
}

/** A locked and validated log. */
export interface OpenedLog {
  readonly folder: string;
  readonly lock: FolderLock;
  readonly manifest: Manifest;
  readonly files: readonly OpenedFile[];
  /** The torn tail that was truncated, if any. */
  readonly truncated:
    | { readonly name: string; readonly offset: number; readonly bytes: number }
    | undefined;
  /** Whether the log is empty because the previous run had abandoned it. */
  readonly wasAbandoned: boolean;
  /** A write has failed under `on-disk-full continue`: the log may be loaded, but not continued. */
  readonly isOutOfSpace: boolean;
  /** Names of the orphaned files that were removed. */
  readonly removed: readonly string[];
  /** The highest number of a file that does not use the active key, or 0. */
  readonly staleUpTo: number;
}

export interface OpenDeps {
  readonly device: Device;
  readonly random: Random;
  /** Default: `refuse`. */
  readonly onDiskFull?: DiskFullPolicy;
  /** See `WalWriterDeps`. */
  readonly bootId?: string;
}

/**
 * Opens a data directory, creating it if necessary. Throws `InputError` if it is unusable and
 * `LogDamageError` if it is corrupt.
 */
export function openFolder(deps: OpenDeps, folder: string): OpenedLog {
  makeFolder(deps.device, folder);
  const lock = lockFolder(folder);
  try {
    return { folder, lock, ...openLockedFolder(deps, folder) };
  } catch (error) {
    lock.release();
    throw toFolderError(error, folder);
  }
}

/** Wraps a system error in an `InputError` that names the folder. */
export function toFolderError(error: unknown, folder: string): unknown {
  if (error instanceof InputError || codeOf(error) === undefined) return error;
  return new InputError(`cannot use ${folder} as the data directory: ${messageOf(error)}`);
}

function makeFolder(device: Device, folder: string): void {
  try {
    device.makeFolder(folder);
  } catch (error) {
    throw new InputError(`cannot create the data directory ${folder}: ${messageOf(error)}`);
  }
}

/** The part of `openFolder` that runs after the lock is taken. */
export function openLockedFolder(
  { device, random, onDiskFull, bootId }: OpenDeps,
  folder: string,
): Omit<OpenedLog, 'folder' | 'lock'> {
  let isOutOfSpace = false;
  const write = (work: () => void): void => {
    try {
      work();
    } catch (error) {
      if (!continuesAfter(error, onDiskFull)) throw error;
      isOutOfSpace = true;
    }
  };
  const wasAbandoned = isAbandoned(device, folder);
  if (wasAbandoned) write(() => discardAbandoned(device, random, folder));
  const known = readManifest(device, folder);
  const removed = known === undefined ? [] : removeOrphans(device, folder, known);
  // A new directory needs space in any case: its node has yet to save its cluster state.
  let manifest =
    known ?? (isOutOfSpace ? emptyManifest(random) : createManifest(device, random, folder));
  const found = manifest.files.map((file) => checkHeader(device, folder, file, manifest));
  const tail = verifyTail(device, folder, manifest, bootId);
  if (tail !== undefined) {
    const { number, end, footer } = tail;
    manifest = { ...manifest, files: [...manifest.files.slice(0, -1), { number, end, footer }] };
    if (mayHaveLostTail(manifest, tail, bootId))
      manifest = { ...manifest, loss: manifest.loss ?? 'tail' };
    write(() => truncateTail(device, folder, manifest, tail));
  }
  const files = manifest.files.map((file, n): OpenedFile => {
    const { number, end } = file;
    const bytes = end ?? found[n]?.bytes ?? 0;
    const footer = file.footer ?? requireFooter(device, folder, file);
    return { number, order: n, end, bytes, footer };
  });
  const { keys = NO_KEYS } = device;
  const stale = found.map(({ header }) => (keys.isStale(header.keyId) ? header.number : 0));
  return {
    manifest,
    files,
    truncated: describeTruncation(tail),
    wasAbandoned,
    isOutOfSpace,
    removed,
    staleUpTo: Math.max(0, ...stale),
  };
}

/** Reads the footer of a finished file. Without one, scans the file to locate the damage. */
function requireFooter(device: Device, folder: string, file: ManifestFile): Footer {
  const footer = readFooter(device, folder, file);
  if (footer !== undefined) return footer;
  const { name, end, problem } = verifyFile(device, folder, file, false);
  const reason = problem || 'the footer is missing';
  throw new LogDamageError({ folder, file: name, offset: end, reason });
}

/** Entries allowed in a new data directory, in addition to hidden files. */
const IGNORED_ENTRIES: readonly string[] = [LOCK, MANIFEST_TEMP, 'lost+found'];

function createManifest(device: Device, random: Random, folder: string): Manifest {
  const others = device
    .list(folder)
    .filter((name) => !name.startsWith('.') && !IGNORED_ENTRIES.includes(name));
  if (others.length > 0) {
    const named = others.slice(0, 3).join(', ');
    throw new InputError(
      `${folder} holds other files (${named}) and no log. Use a dedicated data directory`,
    );
  }
  const manifest = emptyManifest(random);
  replaceManifest(device, folder, manifest);
  return manifest;
}

/** Unlisted files are left over from an interrupted rotation or compaction. */
function removeOrphans(device: Device, folder: string, manifest: Manifest): string[] {
  const orphans = findOrphanFiles(device, folder, manifest);
  for (const number of orphans) device.remove(logPath(folder, number));
  return orphans.map(logFileName);
}

/** Throws `LogDamageError` if the file does not match its manifest entry. */
function checkHeader(
  device: Device,
  folder: string,
  listed: ManifestFile,
  manifest: Manifest,
): { readonly header: FileHeader; readonly bytes: number } {
  const file = logFileName(listed.number);
  const fail = (reason: string, offset = 0): never => {
    throw new LogDamageError({ folder, file, offset, reason });
  };
  const { header, bytes } = readHeader(device, folder, listed.number);
  if (typeof header === 'string') return fail(header);
  const mismatch = findMismatch(header, bytes, listed, manifest);
  if (mismatch !== undefined) fail(mismatch.reason, mismatch.offset);
  // Report a missing key here rather than from the loader threads.
  (device.keys ?? NO_KEYS).cipherOf(header.keyId, header.salt, logPath(folder, listed.number));
  return { header, bytes };
}

/**
 * Scans the last file unless the manifest records its end. A footer does not prove that the earlier
 * blocks are present or durable: the final sync may have failed or been cut off by a power loss.
 */
function verifyTail(
  device: Device,
  folder: string,
  manifest: Manifest,
  bootId: string | undefined,
): FileReport | undefined {
  const last = manifest.files.at(-1);
  if (last === undefined || last.end !== undefined) return undefined;
  const report = verifyFile(device, folder, last, true, isSameBoot(manifest, bootId));
  if (report.condition !== 'damaged') return report;
  const { name: file, end: offset, problem: reason } = report;
  throw new LogDamageError({ folder, file, offset, reason });
}

/**
 * Whether acknowledged writes may be missing from the end of the log. Invalid bytes there may be
 * damage as well as a torn write. So may zeros, unless the file was preallocated.
 */
function mayHaveLostTail({ boot }: Manifest, { tail }: FileReport, bootId?: string): boolean {
  return tail === 'invalid' || (boot !== undefined && (boot !== bootId || tail === 'zeros'));
}

/** Truncates the file to its valid prefix, syncs it, and saves the manifest with its end. */
function truncateTail(device: Device, folder: string, manifest: Manifest, tail: FileReport): void {
  const { number, end } = tail;
  closing(device.openToWrite(logPath(folder, number)), (file) => {
    if (file.size() > end) file.truncate(end);
    rewriteRange(file, Math.max(FILE_HEADER_BYTES, tail.synced), end);
    file.sync();
  });
  replaceManifest(device, folder, manifest);
}

/**
 * Rewrites a range in place, so that the next sync covers it. If the previous process ended after a
 * failed sync, the page cache may hold pages marked clean that never reached the disk.
 */
function rewriteRange(file: DeviceFile, from: number, to: number): void {
  const bytes = new Uint8Array(Math.max(0, Math.min(REWRITE_CHUNK_BYTES, to - from)));
  for (let at = from; at < to; ) {
    const length = readFully(file, bytes, 0, Math.min(bytes.length, to - at), at);
    if (length === 0) throw new Error('a log file was truncated while being read');
    writeFully(file, bytes.subarray(0, length), at);
    at += length;
  }
}

function describeTruncation(tail: FileReport | undefined): OpenedLog['truncated'] {
  if (tail === undefined || tail.trailingBytes === 0) return undefined;
  return { name: tail.name, offset: tail.end, bytes: tail.trailingBytes };
}
