/** Reloads the cluster key file when it changes, so that keys can be rotated without a restart. */
import type { Logger } from '../../base/logger.js';
import type { Timer, Timers } from '../../base/timers.js';
import { parseKeys } from '../../config/keys.js';
import { readSecretFile } from '../../config/readFile.js';
import { watchFiles } from '../../security/fileWatch.js';

export interface KeyWatchDeps {
  readonly log: Pick<Logger, 'info' | 'error'>;
  readonly timers: Timers;
  readonly onChange: (keys: readonly Uint8Array[]) => void;
}

/** Calls `onChange` with the new keys. An invalid file is logged and ignored. */
export function watchKeys(file: string, { log, timers, onChange }: KeyWatchDeps): Timer {
  const reload = (): void => {
    const keys = parseKeys(readSecretFile(file));
    if (keys === undefined) throw new Error('invalid key file');
    onChange(keys);
  };
  // With `readSecretFile`, a corrected file mode is a change too.
  const read = readSecretFile;
  return watchFiles([file], { description: 'cluster keys', log, timers, reload, read });
}
