import { messageOf } from '../../base/errors.js';
import type { Log } from '../../base/logger.js';
import type { Timer, Timers } from '../../base/timers.js';
import { parseKeys } from '../../config/clusterKeys.js';
import { readSecretFile } from '../../config/readFile.js';

/** How often the file is read again, in milliseconds. */
const EVERY_MS = 2_000;

/** What a file of keys is watched with. */
export interface KeyWatchDeps {
  readonly log: Pick<Log, 'info' | 'warn'>;
  readonly timers: Timers;
  readonly changed: (keys: readonly Uint8Array[]) => void;
}

function read(file: string): { readonly text?: string; readonly problem?: string } {
  try {
    return { text: readSecretFile(file) };
  } catch (error) {
    return { problem: messageOf(error) };
  }
}

/** Reads a file of cluster keys again and again, so that a key is changed without a restart. */
export function watchKeys(file: string, { log, timers, changed }: KeyWatchDeps): Timer {
  let last = read(file);
  const look = (): void => {
    const now = read(file);
    if (now.text === last.text && now.problem === last.problem) return;
    last = now;
    const keys = now.text === undefined ? undefined : parseKeys(now.text);
    if (keys === undefined) {
      const { problem = 'the file makes no sense' } = now;
      log.warn({ file, problem }, 'the cluster keys stay as they are');
      return;
    }
    changed(keys);
    log.info({ file, keys: keys.length }, 'cluster keys read again');
  };
  return timers.every(EVERY_MS, look).unref();
}
