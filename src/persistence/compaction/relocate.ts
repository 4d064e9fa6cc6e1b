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
import { createThrottle } from '../disk/throttle.js';
import type { FileScan } from '../format/fileScan.js';
import type { RecordCursor } from '../format/record.js';
import { scanFinishedFile } from '../format/verify.js';
import { Locator } from '../tier/locator.js';
import type { CompactDeps, CompactTask } from './compact.js';

export interface RelocateTask
  extends Pick<CompactTask, 'folder' | 'store' | 'lane' | 'bytesPerSecond' | 'stop'> {
  /** Number of the compaction's output file. */
  readonly file: number;
}

/** Retry interval when out of file descriptors. */
const RETRY_MS = 100;

/** Reports the location of every value in a file, until cancelled. Throws if it is damaged. */
export function relocate(task: RelocateTask, deps: CompactDeps): void {
  const { folder, file, bytesPerSecond } = task;
  const { device, clock, pause } = deps;
  const stop = new Int32Array(task.stop);
  const stopped = (): boolean => Atomics.load(stop, 0) !== 0;
  const locator = Locator.open(Store.attach(task.store), task.lane, clock);
  const throttle = createThrottle(clock, pause, bytesPerSecond);
  const onBlock = (scan: FileScan, cursor: RecordCursor): void => {
    while (cursor.next()) locator.add(cursor, file, scan.offset);
    locator.flush();
    throttle(scan.recordsEnd - scan.recordsAt);
    if (stopped()) scan.abort('cancelled');
  };
  while (!stopped()) {
    try {
      const damage = scanFinishedFile(device, folder, { number: file }, onBlock);
      if (damage === undefined || stopped()) return;
      throw new Error(`${damage.file}, ${damage.offset}: ${damage.reason}`);
    } catch (error) {
      // Retry while out of file descriptors.
      if (!isResourceExhausted(error)) throw error;
      pause(RETRY_MS);
    }
  }
}
