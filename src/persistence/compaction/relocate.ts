/**
 * The last compaction step when the disk tier is enabled, run on the job pool: reports the new
 * locations of the copied values to the store.
 *
 * This cannot happen during the copy, because a compaction may be abandoned. The old files are
 * therefore kept until the output is in the manifest and this step has finished. The output is read
 * a second time, since the list of its values may not fit in memory.
 */
import { Store } from '../../store/store.js';
import { isResourceExhausted } from '../disk/device.js';
import { isCancelled } from '../recovery/residentFile.js';
import { Locator } from '../tier/locator.js';
import { type CompactDeps, type CompactTask, throttledScan } from './compact.js';

export interface RelocateTask
  extends Pick<CompactTask, 'folder' | 'store' | 'lane' | 'bytesPerSecond' | 'stop'> {
  /** Number of the compaction's output file. */
  readonly file: number;
}

/** Retry interval when out of file descriptors. */
const RETRY_MS = 100;

/** Reports the location of every value in a file, until cancelled. Throws if it is damaged. */
export function relocate(task: RelocateTask, deps: CompactDeps): void {
  const locator = Locator.open(Store.attach(task.store), task.lane, deps.clock);
  const locateAll = throttledScan(task, deps, (scan, cursor) => {
    while (cursor.next()) locator.add(cursor, task.file, scan.offset);
    locator.flush();
  });
  while (!isCancelled(task)) {
    try {
      const damage = locateAll({ number: task.file });
      if (damage === undefined) return;
      throw new Error(`${damage.file}, ${damage.offset}: ${damage.reason}`);
    } catch (error) {
      // Retry while out of file descriptors.
      if (!isResourceExhausted(error)) throw error;
      deps.pause(RETRY_MS);
    }
  }
}
