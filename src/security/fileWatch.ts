/** Reloads security files when their contents change. */
import { messageOf } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import type { Timer, Timers } from '../base/timers.js';
import { readVerbatim } from '../config/readFile.js';

/** Polling, unlike `fs.watch`, also sees a replaced symbolic link, as in a Kubernetes Secret. */
const POLL_INTERVAL_MS = 500;

export interface FileWatchDeps {
  /** Names the files in the log, such as `users file`. */
  readonly description: string;
  readonly log: Pick<Logger, 'info' | 'error'>;
  readonly timers: Timers;
  /** Reads and applies the files. If it throws, it must have changed nothing. */
  readonly reload: () => void;
  /** Reads a file to detect a change. A different error counts as a change too. */
  readonly read?: (file: string) => string;
}

function contentsOf(files: readonly string[], read: (file: string) => string): string {
  const tryRead = (file: string): string => {
    try {
      return read(file);
    } catch (error) {
      return messageOf(error);
    }
  };
  return JSON.stringify(files.map(tryRead));
}

/**
 * Calls `reload` once the files have changed and then stayed the same for one poll, so that a file
 * that is being written is not used. Call it in the same tick as the first load of the files.
 */
export function watchFiles(files: readonly string[], deps: FileWatchDeps): Timer {
  const { description, log, timers, reload, read = (file) => readVerbatim(file, 'file') } = deps;
  let loaded = contentsOf(files, read);
  let previous = loaded;
  const poll = (): void => {
    const current = contentsOf(files, read);
    const isStable = current === previous;
    previous = current;
    if (!isStable || current === loaded) return;
    loaded = current;
    try {
      reload();
      log.info({ files }, `${description} reloaded`);
    } catch (error) {
      const message = `failed to reload the ${description}; keeping the previous state`;
      log.error({ files, problem: messageOf(error) }, message);
    }
  };
  return timers.every(POLL_INTERVAL_MS, poll).unref();
}
