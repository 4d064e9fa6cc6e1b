/**
 * The last step of a compaction with a tier, on a thread of the job pool: tells the store where the
 * values lie now that were copied.
 *
 * Not while they are copied: a compaction may come to nothing, and then they lie where they were.
 * So the old files stay until the new one is part of the log and this is done. The new file is read
 * once more for it, as it may have more values than memory has room to note.
 */
import { Store } from '../../store/store.js';
import { isShortage } from '../disk/device.js';
import { logName, logPath } from '../disk/names.js';
import { Throttle } from '../disk/throttle.js';
import { FileScan } from '../format/fileScan.js';
import { scanBlocks } from '../format/survey.js';
import { judge } from '../format/tail.js';
import { Locator } from '../tier/locator.js';
import type { CompactDeps, CompactTask } from './compact.js';

/** Which values have moved. */
export interface RelocateTask
  extends Pick<CompactTask, 'folder' | 'store' | 'lane' | 'bytesPerSecond' | 'stop'> {
  /** The number of the file that has them. */
  readonly file: number;
}

/** Until a file is opened again of which there were too many. */
const AGAIN_MS = 100;

/** Opens a file; nothing if it is stopped while the process may open no more. */
function openSoon(path: string, deps: CompactDeps, stopped: () => boolean): FileScan | undefined {
  while (!stopped()) {
    try {
      return new FileScan(deps.device, path);
    } catch (error) {
      if (!isShortage(error)) throw error;
      deps.pause(AGAIN_MS);
    }
  }
  return undefined;
}

/** Tells of all values of a file, or of some if it is stopped. Throws if it can't be read. */
export function relocate(task: RelocateTask, deps: CompactDeps): void {
  const { folder, file, bytesPerSecond } = task;
  const { clock, pause } = deps;
  const stop = new Int32Array(task.stop);
  const stopped = (): boolean => Atomics.load(stop, 0) !== 0;
  const locator = Locator.open(Store.attach(task.store), task.lane, clock);
  const throttle = new Throttle(clock, pause, bytesPerSecond);
  const scan = openSoon(logPath(folder, file), deps, stopped);
  if (scan === undefined) return;
  try {
    scanBlocks(scan, (walk) => {
      while (walk.next()) locator.note(walk, file, scan.offset);
      locator.settle();
      throttle.took(scan.recordsEnd - scan.recordsAt);
      if (stopped()) scan.refuse('it was given up');
    });
    if (stopped() || judge(scan, false, false) === 'whole') return;
    throw new Error(`${logName(file)}, ${scan.next}: ${scan.problem}`);
  } finally {
    scan.close();
  }
}
