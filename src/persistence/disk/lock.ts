/**
 * Exclusive lock on the data directory, using flock(2). Node has no binding for it, so the
 * util-linux `flock` command locks a descriptor inherited from this process. The lock belongs to
 * the open file description: it outlives the command, and the kernel releases it however this
 * process ends. A pid file would survive a crash, and its pid could be reused.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { InputError, messageOf } from '../../base/errors.js';
import { LOCK } from './fileNames.js';

export interface FolderLock {
  release(): void;
}

/** Exit status of `flock` when another process holds the lock. */
const EXIT_LOCK_HELD = 1;
/** The lock file's descriptor in the child, after stdin, stdout and stderr. */
const CHILD_FD = 3;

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
  const { status, error, stderr } = spawnSync('flock', ['-n', '-x', String(CHILD_FD)], {
    stdio: ['ignore', 'ignore', 'pipe', descriptor],
  });
  if (status === 0) return;
  if (status === EXIT_LOCK_HELD) {
    throw new InputError(`another process uses ${folder}; each node needs its own data directory`);
  }
  const reason = error === undefined ? String(stderr).trim() : messageOf(error);
  throw new InputError(
    `cannot lock ${folder}: ${reason}; the flock command from util-linux is required`,
  );
}
