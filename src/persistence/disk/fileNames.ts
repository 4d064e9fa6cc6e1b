/** Names of the files in the data directory. */
import { join } from 'node:path';
import { TEMP_SUFFIX } from './atomicFile.js';

/** Lists the files that make up the log. Replaced atomically. */
export const MANIFEST = 'MANIFEST';
/** The temporary file used while replacing the manifest. */
export const MANIFEST_TEMP = `${MANIFEST}${TEMP_SUFFIX}`;
/** The manifest of a log that misses writes and must never be loaded (`wal/abandonedLog.ts`). */
export const MANIFEST_ABANDONED = `${MANIFEST}.abandoned`;
/** The cluster version of the folder's formats (`versionFile.ts`). */
export const VERSION_FILE = 'VERSION';
/** The keys that were in memory (`recovery/residentFile.ts`). The log is complete without it. */
export const RESIDENT_SET = 'RESIDENT';
/** Empty file, locked by the process that uses the folder. */
export const LOCK = 'LOCK';
/** A file that exists while the folder may be missing acknowledged writes. */
export const UNCLEAN_SHUTDOWN_MARKER = 'cluster.gap';
/** How far the log has the keys of each peer. It is void once the log has lost older records. */
export const REPAIR_CHECKPOINTS = 'cluster.checkpoints';

/** Not `.log`, so that log rotation and cleanup tools leave these files alone. */
const SUFFIX = '.orlop';
const LOG_FILE = /^(\d{10})\.orlop$/;
const DIGITS = 10;

/** For example `0000000007.orlop`. */
export function logFileName(number: number): string {
  return `${String(number).padStart(DIGITS, '0')}${SUFFIX}`;
}

/** Returns undefined if `name` is not a log file name. */
export function parseFileNumber(name: string): number | undefined {
  const digits = LOG_FILE.exec(name)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

export function logPath(folder: string, number: number): string {
  return join(folder, logFileName(number));
}

/** Appended to the name of a damaged file that salvage has replaced. */
export const DAMAGED_SUFFIX = '.damaged';
