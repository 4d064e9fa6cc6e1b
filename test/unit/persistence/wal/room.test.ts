/** A node whose memory was not full gets every key back, however long its log has become. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { FLAG, OP } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { type RecoveredRig, type RecoverOptions, recoverRig } from '../support/recovering.js';

const FILE = 'test/unit/persistence/wal/room.test.ts';
const memoryBytes = 16 * MIB;
const VALUE = 'x'.repeat(500);

/** How a log came to be that is longer than memory. */
interface History {
  /** What its keys take of the memory. */
  readonly share: number;
  /** How many of them are written over and over. */
  readonly hotShare: number;
  /** So much time passes with each hundred writes. */
  readonly stepMs: number;
}

/** Sets keys once, and then some of them again until the log has 2.4 times what the store holds. */
function written({ share, hotShare, stepMs }: History): { log: LogRig; keys: number } {
  const log = new LogRig({ lanes: 2, fsync: 'never', memoryBytes, fileBytes: MIB });
  const { rig, writer, signals } = log;
  const random = seededRandom(seed);
  const setSome = (draw: () => number): void => {
    for (let n = 0; n < 100; n++) rig.set(`key ${draw()}`, VALUE);
    rig.nowMs += stepMs;
    writer.round();
  };
  const itemBytes = (): number => rig.arena.stats().itemBytes;
  let keys = 0;
  while (itemBytes() < share * memoryBytes) setSome(() => keys++);
  const hot = keys * hotShare;
  while (signals.figure('logBytes') < 2.4 * itemBytes()) setSome(() => random.below(hot));
  expect(countIn(rig)).toBe(keys);
  return { log, keys };
}

const countIn = (rig: Rig): number => rig.arena.stats().items;

const restarted = ({ folder, rig }: LogRig, how: Partial<RecoverOptions>): Promise<RecoveredRig> =>
  recoverRig({ folder, memoryBytes, nowMs: rig.nowMs, ...how });

test.each([
  ['a few were written over and over', { share: 0.6, hotShare: 0.01, stepMs: 20 }],
  ['all were written again', { share: 0.6, hotShare: 1, stepMs: 20 }],
  ['all was written at once', { share: 0.6, hotShare: 0.5, stepMs: 0 }],
])('every key comes back: %s', async (_, history) => {
  const { log, keys } = written(history);
  for (const how of [{ lanes: 1 }, { lanes: 2, policy: 'tinylfu' }] as const) {
    const { rig, recovered, stores } = await restarted(log, how);
    expect([countIn(rig), recovered.sinceMs, stores], replayLine(FILE)).toEqual([keys, 0, 1]);
  }
});

test('what is missing where there is room does not count as evicted', async () => {
  const { log } = written({ share: 0.75, hotShare: 1, stepMs: 20 });
  const { rig, recovered } = await restarted(log, {});
  expect(recovered.sinceMs).toBeGreaterThan(0);
  const flags = FLAG.PEEK | FLAG.WITH_META;
  expect(rig.one({ op: OP.GET, key: 'never there', flags }).cursor).toBe(0n);
});
