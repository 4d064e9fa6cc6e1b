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
import { logFileName, logPath } from '../disk/fileNames.js';
import { createThrottle } from '../disk/throttle.js';
import { FileScan } from '../format/fileScan.js';
import { classifyFile } from '../format/tornWrite.js';
import { scanBlocks } from '../format/verify.js';
import { Locator } from '../tier/locator.js';
import type { CompactDeps, CompactTask } from './compact.js';

export interface RelocateTask
  extends Pick<CompactTask, 'folder' | 'store' | 'lane' | 'bytesPerSecond' | 'stop'> {
  /** Number of the compaction's output file. */
  readonly file: number;
}

/** Retry interval when out of file descriptors. */
const RETRY_MS = 100;

/** Retries while out of file descriptors. Returns undefined if cancelled meanwhile. */
function openWithRetry(
  path: string,
  deps: CompactDeps,
  stopped: () => boolean,
): FileScan | undefined {
  while (!stopped()) {
    try {
      return new FileScan(deps.device, path);
    } catch (error) {
      if (!isResourceExhausted(error)) throw error;
      deps.pause(RETRY_MS);
    }
  }
  return undefined;
}

/** Reports the location of every value in a file, until cancelled. Throws if it is damaged. */
export function relocate(task: RelocateTask, deps: CompactDeps): void {
  const { folder, file, bytesPerSecond } = task;
  const { clock, pause } = deps;
  const stop = new Int32Array(task.stop);
  const stopped = (): boolean => Atomics.load(stop, 0) !== 0;
  const locator = Locator.open(Store.attach(task.store), task.lane, clock);
  const throttle = createThrottle(clock, pause, bytesPerSecond);
  const scan = openWithRetry(logPath(folder, file), deps, stopped);
  if (scan === undefined) return;
  try {
    scanBlocks(scan, (cursor) => {
      while (cursor.next()) locator.add(cursor, file, scan.offset);
      locator.flush();
      throttle(scan.recordsEnd - scan.recordsAt);
      if (stopped()) scan.abort('cancelled');
    });
    if (stopped() || classifyFile(scan, false, false) === 'intact') return;
    throw new Error(`${logFileName(file)}, ${scan.next}: ${scan.problem}`);
  } finally {
    scan.close();
  }
}
