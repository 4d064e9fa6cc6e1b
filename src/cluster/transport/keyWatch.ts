/** Reloads a key file when it changes, so that keys can be rotated without a restart. */
import type { Logger } from '../../base/logger.js';
import type { Timer, Timers } from '../../base/timers.js';
import { readSecretFile } from '../../config/readFile.js';
import { watchFiles } from '../../security/fileWatch.js';

export interface KeyWatchDeps<Keys> {
  readonly log: Pick<Logger, 'info' | 'error'>;
  readonly timers: Timers;
  readonly description: string;
  readonly parse: (text: string) => Keys | undefined;
  readonly onChange: (keys: Keys) => void;
}

/** Calls `onChange` with the new keys. An invalid file is logged and ignored. */
export function watchKeys<Keys>(file: string, deps: KeyWatchDeps<Keys>): Timer {
  const { log, timers, description, parse, onChange } = deps;
  const reload = (): void => {
    const keys = parse(readSecretFile(file));
    if (keys === undefined) throw new Error('invalid key file');
    onChange(keys);
  };
  // With `readSecretFile`, a corrected file mode is a change too.
  return watchFiles([file], { description, log, timers, reload, read: readSecretFile });
}
