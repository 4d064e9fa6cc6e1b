/** A node whose memory was not full recovers every key, however long its log is. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { bySet } from '../../../support/sets.js';
import { FLAG, OP } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { type RecoveredRig, type RecoverOptions, recoverRig } from '../support/recoveryRig.js';

const FILE = 'test/unit/persistence/recovery/memoryBudget.ci.test.ts';
const memoryBytes = 16 * MIB;
const VALUE = 'x'.repeat(500);

/** A workload that produces a log larger than memory. */
interface Workload {
  /** Share of memory that the keys occupy. */
  readonly share: number;
  /** Share of the keys that are overwritten repeatedly. */
  readonly hotShare: number;
  /** Time per hundred writes. */
  readonly stepMs: number;
}

/** Sets each key once, then overwrites hot keys until the log is 2.4 times the live data. */
function writeLog({ share, hotShare, stepMs }: Workload): { log: LogRig; keys: number } {
  const log = new LogRig({ lanes: 2, fsync: 'never', memoryBytes, fileBytes: MIB });
  const { rig, writer, walState } = log;
  const random = seededRandom(seed);
  const setSome = (draw: () => number): void => {
    for (let n = 0; n < 100; n++) rig.set(`key ${draw()}`, VALUE);
    rig.nowMs += stepMs;
    writer.commit();
  };
  const itemBytes = (): number => rig.arena.stats().itemBytes;
  let keys = 0;
  while (itemBytes() < share * memoryBytes) setSome(() => keys++);
  const hot = keys * hotShare;
  while (walState.counter('logBytes') < 2.4 * itemBytes()) setSome(() => random.below(hot));
  expect(itemCount(rig)).toBe(keys);
  return { log, keys };
}

const itemCount = (rig: Rig): number => rig.arena.stats().items;

const restart = (
  { folder, rig }: LogRig,
  options: Partial<RecoverOptions>,
): Promise<RecoveredRig> => recoverRig({ folder, memoryBytes, nowMs: rig.nowMs, ...options });

const HISTORIES = [
  ['all keys overwritten', { share: 0.6, hotShare: 1, stepMs: 20 }],
  ['a few hot keys', { share: 0.6, hotShare: 0.01, stepMs: 20 }],
  ['all writes in one millisecond', { share: 0.6, hotShare: 0.5, stepMs: 0 }],
] as const;

test.each(bySet({ quick: HISTORIES.slice(0, 1), nightly: [...HISTORIES] }))(
  'recovers every key: %s',
  async (_, history) => {
    const { log, keys } = writeLog(history);
    for (const options of [{ lanes: 1 }, { lanes: 2, policy: 'tinylfu' }] as const) {
      const { rig, recovered, stores } = await restart(log, options);
      expect([itemCount(rig), recovered.sinceMs, stores], replayLine(FILE)).toEqual([keys, 0, 1]);
    }
  },
);

test('raises the eviction watermark over unloaded records, even if memory is left', async () => {
  const { log } = writeLog({ share: 0.75, hotShare: 1, stepMs: 20 });
  const { rig, recovered } = await restart(log, {});
  expect(recovered.sinceMs).toBeGreaterThan(0);
  const flags = FLAG.PEEK | FLAG.WITH_META;
  const { cursor } = rig.call({ op: OP.GET, key: 'never there', flags });
  expect(cursor).toBe(firstVersionAt(recovered.sinceMs) - 1n);
});
