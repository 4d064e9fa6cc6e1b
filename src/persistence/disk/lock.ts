/**
 * Exclusive lock on the data directory, using flock(2). Node has no binding for it, so the `flock`
 * command locks a descriptor inherited from this process. Where there is no such command, as on
 * macOS and in minimal images, the call is made through koffi. The lock belongs to the open file
 * description: it outlives the command, and the kernel releases it however this process ends. A pid
 * file would survive a crash, and its pid could be reused.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { InputError, messageOf } from '../../base/errors.js';
import { lastErrno, loadNativeFunction } from '../../base/ffi.js';
import { LOCK } from './fileNames.js';

export interface FolderLock {
  release(): void;
}

/** Exit status of `flock` when another process holds the lock. */
const EXIT_LOCK_HELD = 1;
/** The lock file's descriptor in the child, after stdin, stdout and stderr. */
const CHILD_FD = 3;
/** Flags of flock(2), the same on Linux and macOS. */
const LOCK_EX = 2;
const LOCK_NB = 4;

/** Locks an existing folder. Throws `InputError` if another process holds the lock. */
export function lockFolder(folder: string): FolderLock {
  const descriptor = openLock(folder);
  const release = (): void => closeSync(descriptor);
  try {
    acquire(folder, descriptor);
  } catch (error) {
    release();
    throw error;
  }
  return { release };
}

function openLock(folder: string): number {
  try {
    return openSync(join(folder, LOCK), 'a', 0o600);
  } catch (error) {
    throw new InputError(`cannot use ${folder} as the data directory: ${messageOf(error)}`);
  }
}

function acquire(folder: string, descriptor: number): void {
  const isLocked = lockWithCommand(folder, descriptor) ?? lockWithSystemCall(folder, descriptor);
  if (isLocked) return;
  throw new InputError(`another process uses ${folder}; each node needs its own data directory`);
}

/** Returns false if another process holds the lock, and undefined if there is no command. */
function lockWithCommand(folder: string, descriptor: number): boolean | undefined {
  const { status, error, stderr } = spawnSync('flock', ['-n', '-x', String(CHILD_FD)], {
    stdio: ['ignore', 'ignore', 'pipe', descriptor],
  });
  if (status === 0 || status === EXIT_LOCK_HELD) return status === 0;
  if (error !== undefined) return undefined;
  throw new InputError(`cannot lock ${folder}: ${String(stderr).trim()}`);
}

/** Returns false if another process holds the lock. */
function lockWithSystemCall(folder: string, descriptor: number): boolean {
  const flock = loadNativeFunction('int flock(int descriptor, int operation)');
  if (flock === undefined) {
    throw new InputError(
      `cannot lock ${folder}: --data-dir needs Linux or macOS, with either the flock command ` +
        'from util-linux or the npm package koffi',
    );
  }
  if (flock(descriptor, LOCK_EX | LOCK_NB) === 0) return true;
  const errno = lastErrno();
  if (errno === constants.errno.EWOULDBLOCK) return false;
  throw new InputError(`cannot lock ${folder}: ${getSystemErrorName(-errno)}`);
}
