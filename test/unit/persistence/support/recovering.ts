/** Recovery as a node does it, on the thread of the test. */

import { type Random, seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import type { Policy } from '../../../../src/config/config.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { type LoadTask, loadFiles } from '../../../../src/persistence/recovery/load.js';
import {
  lookInto,
  type OpenedLog,
  openFolder,
} from '../../../../src/persistence/recovery/opening.js';
import { type Recovered, recover } from '../../../../src/persistence/recovery/recovery.js';
import type { TierOptions } from '../../../../src/store/arena.js';
import { Store } from '../../../../src/store/store.js';
import { HASH_KEY, Rig } from '../../../support/rig.js';

/** How to recover. */
export interface RecoverOptions {
  readonly folder: string;
  readonly memoryBytes: number;
  readonly nowMs: number;
  /** How far the clock moves on with each task; not at all by default. */
  readonly loadMs?: number;
  readonly tier?: TierOptions | undefined;
  readonly lanes?: number;
  readonly feedBytes?: number;
  readonly maxValueBytes?: number;
  readonly policy?: Policy;
  /** Shuffles the files. */
  readonly random?: Random;
  readonly device?: Device;
}

/** What was recovered, ready to be asked, and how many stores that took. */
export interface RecoveredRig {
  readonly rig: Rig;
  readonly recovered: Recovered;
  readonly stores: number;
}

/** Recovers from a folder, which is unlocked again. */
export async function recoverRig(
  options: RecoverOptions,
): Promise<RecoveredRig & { opened: OpenedLog }> {
  const { device = systemDevice, folder } = options;
  const opened = openFolder({ device, random: seededRandom(1) }, folder);
  opened.lock.release();
  return { ...(await recoverOpened(opened, options)), opened };
}

/** Recovers from a folder without its lock, for which a process would have to be started. */
export async function recoverUnlocked(options: RecoverOptions): Promise<RecoveredRig> {
  const { device = systemDevice, folder } = options;
  const found = lookInto({ device, random: seededRandom(1) }, folder);
  return recoverOpened({ ...found, folder, lock: { release: () => undefined } }, options);
}

/** Recovers from a folder that was opened. */
async function recoverOpened(
  opened: OpenedLog,
  options: Omit<RecoverOptions, 'folder'>,
): Promise<RecoveredRig> {
  let { nowMs } = options;
  const clock = { nowMs: () => nowMs, monotonicMs: () => performance.now() };
  const pause = (): void => undefined;
  const { memoryBytes, lanes = 2, feedBytes = 1 << 20, maxValueBytes = 1 << 20 } = options;
  const { device = systemDevice } = options;
  let stores = 0;
  const recovered = await recover({
    opened: { ...opened, files: shuffled(opened.files, options.random) },
    makeStore: () => {
      stores++;
      return Store.create({
        memoryBytes,
        lanes: lanes + 1,
        feedBytes,
        maxValueBytes,
        policy: options.policy,
        tier: options.tier,
        hashKey: HASH_KEY,
      });
    },
    lanes: Array.from({ length: lanes }, (_, n) => n + 1),
    tier: options.tier !== undefined,
    load: async (task: LoadTask) => {
      const result = loadFiles(task, { device, pause });
      nowMs += options.loadMs ?? 0;
      return result;
    },
    clock,
    timers: systemTimers,
    onProgress: () => undefined,
  });
  const arena = recovered.store.arenas[0];
  if (arena === undefined) throw new Error('a store without arenas');
  const rig = new Rig({}, 0, arena);
  rig.nowMs = nowMs;
  return { rig, recovered, stores };
}

function shuffled<T>(items: readonly T[], random: Random | undefined): T[] {
  if (random === undefined) return [...items];
  const places = items.map((item) => ({ item, place: random.fraction() }));
  return places.sort((a, b) => a.place - b.place).map(({ item }) => item);
}
