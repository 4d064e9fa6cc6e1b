/** A log can hold two values of one version. The disk tier must never serve the one that lost. */
import { expect, test } from 'vitest';
import { MIB, Rig } from '../../../support/rig.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

const tier = { minValueBytes: 256, stubs: 20_000 };
const LOSER = 'a'.repeat(300);
const WINNERS = {
  'other bytes': { value: 'b'.repeat(300) },
  'a longer value': { value: 'a'.repeat(400) },
  'a short value of another encoding': { value: 'b', encoding: 1 },
};

/** Logs a tie on `tied` and none on `single`, and then `fill` newer values. */
function logTie(winner: object, lanes: readonly [number, number], fill: number): LogRig {
  const rig = new Rig({ lanes: 2, feedBytes: MIB, memoryBytes: 16 * MIB, tier, build: 'release' });
  const log = new LogRig({ rig, lanes: 2, fileBytes: MIB, fsync: 'never' });
  const merge = { op: OP.MERGE, key: 'tied', value: LOSER, version: BigInt(rig.nowMs) << 22n };
  expect(log.rigs[lanes[0]]?.call(merge).status).toBe(STATUS.OK);
  expect(log.rigs[lanes[1]]?.call({ ...merge, ...winner }).status).toBe(STATUS.OK);
  rig.call({ ...merge, key: 'single' });
  for (let n = 0; n <= fill; n++) {
    rig.set(`key ${n}`, 'x'.repeat(1000));
    if (n % 100 !== 0) continue;
    log.writer.commit();
    rig.nowMs += 20;
  }
  return log;
}

const cases = Object.entries(WINNERS).flatMap(([name, winner]) => [
  { name, winner, order: 'last', lanes: [0, 1] as const },
  { name, winner, order: 'first', lanes: [1, 0] as const },
]);

test.each(cases)('leaves no stub of a tie with $name logged $order', async ({ winner, lanes }) => {
  const { folder, rig: before } = logTie(winner, lanes, 8000);
  const { rig } = await recoverRig({ folder, memoryBytes: 8 * MIB, nowMs: before.nowMs, tier });
  const exists = (key: string): boolean =>
    rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.NO_VALUE }).status === STATUS.OK;
  expect([exists('single'), exists('tied')]).toEqual([true, false]);
});

test.each(cases)('loads $name, logged $order, for memory only', async ({ winner, lanes }) => {
  const { folder, rig: before } = logTie(winner, lanes, 0);
  const { rig } = await recoverRig({ folder, memoryBytes: 8 * MIB, nowMs: before.nowMs, tier });
  expect(rig.get('tied')).toBe(winner.value);
  // After a compaction, the record of either value may be reported as the item's location.
  const locate = (key: string): number => {
    const { version = 0n } = rig.meta(key);
    return rig.call({ op: OP.LOCATE, key, version, location: 1n << 32n }).status;
  };
  expect([locate('single'), locate('tied')]).toEqual([STATUS.OK, STATUS.NOT_FOUND]);
});
