/** A log can hold two values of one version. The disk tier must never serve the one that lost. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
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
  logValues(log, fill);
  return log;
}

function logValues({ rig, writer }: LogRig, count: number): void {
  for (let n = 0; n <= count; n++) {
    rig.set(`key ${n}`, 'x'.repeat(1000));
    if (n % 100 !== 0) continue;
    writer.commit();
    rig.nowMs += 20;
  }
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

test.each([1, 2, 3])('keeps the stub of the later value of a version, in order %i', async (n) => {
  // The store does not see a tie if the earlier value has left it.
  const first = new LogRig({ fileBytes: MIB, fsync: 'never' });
  const { folder } = first;
  const merge = { op: OP.MERGE, key: 'tied', version: BigInt(first.rig.nowMs) << 22n };
  first.rig.call({ ...merge, value: LOSER });
  first.writer.close();
  const second = new LogRig({ folder, fileBytes: MIB, fsync: 'never' });
  second.rig.call({ ...merge, ...WINNERS['other bytes'] });
  const fingerprintOf = (rig: Rig): string =>
    Buffer.from(rig.call({ op: OP.SCAN, flags: FLAG.PEEK, key: 'tied' }).body).toString('hex');
  const expected = fingerprintOf(second.rig);
  expect(fingerprintOf(first.rig)).not.toBe(expected);
  logValues(second, 8000);
  const options = { folder, memoryBytes: 8 * MIB, nowMs: second.rig.nowMs, tier };
  const { rig } = await recoverRig({ ...options, random: seededRandom(n) });
  expect(fingerprintOf(rig)).toBe(expected);
});
