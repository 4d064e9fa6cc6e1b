/** Reloads the cluster key file when it changes, so that keys can be rotated without a restart. */
import { messageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Timer, Timers } from '../../base/timers.js';
import { parseKeys } from '../../config/keys.js';
import { readSecretFile } from '../../config/readFile.js';

const POLL_INTERVAL_MS = 2_000;

export interface KeyWatchDeps {
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly timers: Timers;
  readonly onChange: (keys: readonly Uint8Array[]) => void;
}

function read(file: string): { readonly text?: string; readonly problem?: string } {
  try {
    return { text: readSecretFile(file) };
  } catch (error) {
    return { problem: messageOf(error) };
  }
}

/**
 * Polls a key file and calls `onChange` with the new keys. An invalid file is logged and ignored.
 */
export function watchKeys(file: string, { log, timers, onChange }: KeyWatchDeps): Timer {
  let last = read(file);
  const poll = (): void => {
    const current = read(file);
    if (current.text === last.text && current.problem === last.problem) return;
    last = current;
    const keys = current.text === undefined ? undefined : parseKeys(current.text);
    if (keys === undefined) {
      const { problem = 'invalid key file' } = current;
      log.warn({ file, problem }, 'failed to reload cluster keys; keeping the current keys');
      return;
    }
    onChange(keys);
    log.info({ file, keys: keys.length }, 'cluster keys reloaded');
  };
  return timers.every(POLL_INTERVAL_MS, poll).unref();
}
