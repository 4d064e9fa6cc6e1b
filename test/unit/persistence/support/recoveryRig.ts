/** Runs the production recovery code on the test thread. */

import type { Quota } from '../../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import type { Policy } from '../../../../src/config/config.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { type LoadTask, loadFiles } from '../../../../src/persistence/recovery/load.js';
import {
  type OpenedLog,
  openFolder,
  openLockedFolder,
} from '../../../../src/persistence/recovery/open.js';
import { type RecoveryResult, recover } from '../../../../src/persistence/recovery/recovery.js';
import { readResidents } from '../../../../src/persistence/recovery/residentFile.js';
import type { TierOptions, TreeShape } from '../../../../src/store/arena.js';
import { Store } from '../../../../src/store/store.js';
import { HASH_KEY, Rig } from '../../../support/rig.js';

export interface RecoverOptions {
  readonly folder: string;
  readonly memoryBytes: number;
  readonly nowMs: number;
  /** Time by which the clock advances per load task. Default 0. */
  readonly loadMs?: number;
  readonly tier?: TierOptions | undefined;
  readonly treeShape?: TreeShape;
  readonly arenas?: number;
  readonly segmentBytes?: number;
  readonly lanes?: number;
  readonly feedBytes?: number;
  readonly maxValueBytes?: number;
  readonly policy?: Policy;
  readonly quotas?: readonly Quota[];
  readonly horizonMs?: number | undefined;
  /** If set, the files are loaded in random order. */
  readonly random?: Random;
  readonly device?: Device;
}

/** The recovered store. `stores` is the number of attempts that recovery needed. */
export interface RecoveredRig {
  readonly rig: Rig;
  readonly recovered: RecoveryResult;
  readonly stores: number;
}

/** Recovers from a folder and releases its lock. */
export async function recoverRig(
  options: RecoverOptions,
): Promise<RecoveredRig & { opened: OpenedLog }> {
  const { device = systemDevice, folder } = options;
  const opened = openFolder({ device, random: seededRandom(1) }, folder);
  opened.lock.release();
  return { ...(await recoverOpened(opened, options)), opened };
}

/** Skips the folder lock, which would spawn a process. */
export async function recoverUnlocked(options: RecoverOptions): Promise<RecoveredRig> {
  const { device = systemDevice, folder } = options;
  const found = openLockedFolder({ device, random: seededRandom(1) }, folder);
  return recoverOpened({ ...found, folder, lock: { release: () => undefined } }, options);
}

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
    residents: readResidents(opened.folder, device),
    makeStore: () => {
      stores++;
      return Store.create({
        memoryBytes,
        lanes: lanes + 1,
        feedBytes,
        maxValueBytes,
        policy: options.policy,
        quotas: options.quotas,
        tier: options.tier,
        treeShape: options.treeShape,
        arenas: options.arenas,
        ...(options.segmentBytes && { segmentBytes: options.segmentBytes }),
        hashKey: HASH_KEY,
      });
    },
    lanes: Array.from({ length: lanes }, (_, n) => n + 1),
    tier: options.tier !== undefined,
    horizonMs: options.horizonMs,
    load: async (task: LoadTask) => {
      const result = loadFiles(task, { device, pause });
      nowMs += options.loadMs ?? 0;
      return result;
    },
    clock,
    timers: systemTimers,
    onProgress: () => undefined,
  });
  const rig = new Rig({}, 0, recovered.store);
  rig.nowMs = nowMs;
  return { rig, recovered, stores };
}

function shuffled<T>(items: readonly T[], random: Random | undefined): T[] {
  if (random === undefined) return [...items];
  const ranked = items.map((item) => ({ item, rank: random.fraction() }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}
