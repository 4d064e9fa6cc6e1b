/**
 * File system abstraction. All access to the data directory goes through a `Device`, so that tests
 * can inject a fault into any call. Calls block, and are meant for background threads. Errors are
 * Node system errors with a `code`.
 */
import {
  closeSync,
  constants,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  type StatsFs,
  statfsSync,
  statSync,
  unlinkSync,
  writeSync,
} from 'node:fs';
import { open, statfs } from 'node:fs/promises';
import { constants as osConstants } from 'node:os';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { codeOf, messageOf } from '../../base/errors.js';
import { blockBytesOf } from './blockSize.js';
import type { DataKeys } from './encryption.js';

/** An open file. Offsets and lengths are in bytes. */
export interface DeviceFile {
  /** Only a file of the operating system has one. See `systemFile`. */
  readonly descriptor?: number | undefined;
  size(): number;
  /** Reads up to `length` bytes at file `offset` into `bytes` at `at`. Returns 0 at EOF. */
  read(bytes: Uint8Array, at: number, length: number, offset: number): number;
  /** Returns the number of bytes written, which may be less than `length`. */
  write(bytes: Uint8Array, at: number, length: number, offset: number): number;
  /** Makes all earlier writes durable (fdatasync). */
  sync(): void;
  /** Like `sync`, without blocking. The file must stay open until it has ended. */
  readonly startSync?: (() => Promise<void>) | undefined;
  truncate(bytes: number): void;
  close(): void;
}

export type FileSink = Omit<DeviceFile, 'size' | 'read'>;

export interface Device {
  /** Keys for encrypting log files. If absent, files are unencrypted. */
  readonly keys?: DataKeys;
  /** Like `mkdir -p`. */
  makeFolder(folder: string): void;
  /** Free space on the folder's file system; infinite if unknown. */
  freeBytes(folder: string): number;
  /** Returns an empty list if the folder does not exist. */
  list(folder: string): string[];
  openToRead(path: string): DeviceFile;
  openToWrite(path: string): DeviceFile;
  /** Creates a file, truncating an existing one. */
  create(path: string): DeviceFile;
  rename(from: string, to: string): void;
  remove(path: string): void;
  /** Makes creations, renames and removals in the folder durable. */
  syncFolder(folder: string): void;
  /** When a file was created, which no copy of it shares. Undefined if that is not recorded. */
  birthOf?(path: string): string | undefined;
  /** Only if changes are queued (`writeBehindDevice`): calls back with the result of all so far. */
  whenWritten?(done: (error?: unknown) => void): void;
  /** Only if changes are queued: whether the next one would have to wait. */
  isBehind?(): boolean;
}

/** Any thread of the process may use a descriptor. */
export function systemFile(descriptor: number): DeviceFile {
  return {
    descriptor,
    startSync: () => promisify(fdatasync)(descriptor),
    size: () => fstatSync(descriptor).size,
    read: (bytes, at, length, offset) => readSync(descriptor, bytes, at, length, offset),
    write: (bytes, at, length, offset) => writeSync(descriptor, bytes, at, length, offset),
    sync: () => fdatasyncSync(descriptor),
    truncate: (bytes) => ftruncateSync(descriptor, bytes),
    close: () => closeSync(descriptor),
  };
}

/** The log contains user data, so only the owner may read it. */
export const FILE_MODE = 0o600;
export const FOLDER_MODE = 0o700;

/** Errors from file systems that cannot sync a folder, such as VM shared folders. */
const SYNC_UNSUPPORTED_CODES: ReadonlySet<string> = new Set(['EINVAL', 'ENOTSUP']);

export interface DiskSpace {
  readonly freeBytes: number;
  readonly sizeBytes: number;
}

function toDiskSpace(folder: string, stats: StatsFs): DiskSpace | undefined {
  // Some file systems report no size.
  if (stats.blocks === 0) return undefined;
  const blockBytes = blockBytesOf(folder, stats);
  return { freeBytes: stats.bavail * blockBytes, sizeBytes: stats.blocks * blockBytes };
}

/** The space on a folder's file system; undefined if unknown. */
export function diskSpaceOf(folder: string): DiskSpace | undefined {
  try {
    return toDiskSpace(folder, statfsSync(folder));
  } catch {
    // A real problem will surface on the next write.
    return undefined;
  }
}

/** `diskSpaceOf` without blocking. */
export function diskSpaceOfAsync(folder: string): Promise<DiskSpace | undefined> {
  return statfs(folder).then(
    (stats) => toDiskSpace(folder, stats),
    () => undefined,
  );
}

/** `Device.syncFolder` without blocking. */
export async function syncFolderAsync(folder: string): Promise<void> {
  const handle = await open(folder, constants.O_RDONLY);
  try {
    await handle.sync();
  } catch (error) {
    if (!SYNC_UNSUPPORTED_CODES.has(codeOf(error) ?? '')) throw error;
  } finally {
    await handle.close();
  }
}

/**
 * Without birth times, Node reports 0 or the time of the last change, which is not constant. The
 * folder shows which it is, since that has changed after its creation.
 */
function birthOf(path: string): string | undefined {
  const { birthtimeNs, ctimeNs } = statSync(dirname(path), { bigint: true });
  if (birthtimeNs === 0n || birthtimeNs === ctimeNs) return undefined;
  return String(statSync(path, { bigint: true }).birthtimeNs);
}

/** The real file system. */
export const systemDevice: Device = {
  makeFolder(folder) {
    mkdirSync(folder, { recursive: true, mode: FOLDER_MODE });
  },
  freeBytes: (folder) => diskSpaceOf(folder)?.freeBytes ?? Number.POSITIVE_INFINITY,
  list(folder) {
    try {
      return readdirSync(folder);
    } catch (error) {
      if (codeOf(error) === 'ENOENT') return [];
      throw error;
    }
  },
  openToRead: (path) => systemFile(openSync(path, constants.O_RDONLY)),
  openToWrite: (path) => systemFile(openSync(path, constants.O_RDWR)),
  create: (path) => {
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC;
    return systemFile(openSync(path, flags, FILE_MODE));
  },
  birthOf,
  rename: renameSync,
  remove: unlinkSync,
  syncFolder(folder) {
    const descriptor = openSync(folder, constants.O_RDONLY);
    try {
      fsyncSync(descriptor);
    } catch (error) {
      if (!SYNC_UNSUPPORTED_CODES.has(codeOf(error) ?? '')) throw error;
    } finally {
      closeSync(descriptor);
    }
  },
};

/** The real file system, with keys for encrypting log files. */
export function encryptedDevice(keys: DataKeys): Device {
  return { ...systemDevice, keys };
}

/** Calls `use`, and then closes the file, also after an exception. */
export function closing<File extends { close(): void }, T>(file: File, use: (file: File) => T): T {
  try {
    return use(file);
  } finally {
    file.close();
  }
}

/** Removes files, ignoring those that do not exist. */
export function removeFiles(device: Device, paths: readonly string[]): void {
  for (const path of paths) {
    try {
      device.remove(path);
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
    }
  }
}

/** Whether an error is a lack of disk space or quota. */
export function isOutOfSpace(error: unknown): boolean {
  if (['ENOSPC', 'EDQUOT'].includes(codeOf(error) ?? '')) return true;
  // libuv has no name for EDQUOT, so only the number identifies it.
  return (error as NodeJS.ErrnoException | undefined)?.errno === -osConstants.errno.EDQUOT;
}

/**
 * Whether an error is a transient lack of disk space or file descriptors. Only `open` can run out
 * of descriptors, so that error never puts written data in doubt.
 */
export function isResourceExhausted(error: unknown): boolean {
  return isOutOfSpace(error) || ['EMFILE', 'ENFILE'].includes(codeOf(error) ?? '');
}

/** Formats a read error as a damage reason. */
export function describeReadError(error: unknown): string {
  return `read failed: ${messageOf(error)}`;
}

/** Reads until `length` bytes or EOF. Returns the number of bytes read. */
export function readFully(
  file: DeviceFile,
  bytes: Uint8Array,
  at: number,
  length: number,
  offset: number,
): number {
  let done = 0;
  while (done < length) {
    const count = file.read(bytes, at + done, length - done, offset + done);
    if (count === 0) break;
    done += count;
  }
  return done;
}

/** Writes all of `bytes`. Throws if a write makes no progress. */
export function writeFully(file: FileSink, bytes: Uint8Array, offset: number): void {
  let done = 0;
  while (done < bytes.length) {
    const count = file.write(bytes, done, bytes.length - done, offset + done);
    if (count === 0) throw new Error('write returned 0 bytes without an error');
    done += count;
  }
}

export function readWholeFile(device: Device, path: string): Uint8Array<ArrayBuffer> {
  return closing(device.openToRead(path), (file) => {
    const bytes = new Uint8Array(file.size());
    return bytes.subarray(0, readFully(file, bytes, 0, bytes.length, 0));
  });
}
