/** Recovery when the clock was wrong, is wrong, or advances during the replay. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { MIB } from '../../../support/rig.js';
import { replayLine, steadySeed } from '../../../support/seed.js';
import { FLAG, OP } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

const FILE = 'test/unit/persistence/recovery/clocks.ci.test.ts';
const DAY_MS = 24 * 3_600_000;
const [KEYS, WRITES] = [20_000, 30_000];
const memoryBytes = 8 * MIB;

const valueFor = (write: number): string => `${write} `.padEnd(1000, 'x');

/** Writes four times the memory size after one write or a clear that was a day in the future. */
function writeOversizedLog(ahead: 'one key' | 'all keys'): LogRig {
  const log = new LogRig({ fileBytes: 500_000, fsync: 'never', memoryBytes });
  log.rig.nowMs += DAY_MS;
  log.rig.set('counter', '0');
  if (ahead === 'all keys') log.rig.clear();
  log.rig.nowMs -= DAY_MS;
  for (let n = 0; n < WRITES; n++) {
    log.rig.set(`key ${n % KEYS}`, valueFor(n));
    if (n % 50 !== 49) continue;
    log.rig.nowMs += 10;
    log.rig.set('counter', `${n}`);
    log.writer.commit();
  }
  return log;
}

test.each([
  ['one key', false],
  ['all keys', false],
  ['all keys', true],
] as const)('recovers the newest data with %s in the future (tier: %s)', async (ahead, hasTier) => {
  const { folder, rig: before } = writeOversizedLog(ahead);
  const tier = hasTier ? { minValueBytes: 256, bytes: 64 * MIB, stubs: KEYS } : undefined;
  const options = { folder, memoryBytes, nowMs: before.nowMs, tier };
  const { rig } = await recoverRig({ ...options, random: seededRandom(steadySeed) });
  expect(rig.get('counter')).toBe(`${WRITES - 1}`);
  expect(rig.scan().length).toBeGreaterThan(hasTier ? 15_000 : 3500);
  for (let n = WRITES - (hasTier ? 1000 : KEYS); n < WRITES; n++) {
    const found = rig.get(`key ${n % KEYS}`);
    const isDue = found !== undefined || n >= WRITES - 1000;
    if (isDue) expect(found, replayLine(FILE)).toBe(valueFor(n));
  }
});

test('a value that expires during recovery does not uncover older values', async () => {
  const log = new LogRig({ fileBytes: 500_000, fsync: 'never', memoryBytes });
  const write = (count: number, action: (n: number) => unknown): void => {
    for (let n = 0; n < count; n++) {
      action(n);
      log.rig.nowMs++;
      if (n % 100 === 99) log.writer.commit();
    }
  };
  write(2500, (n) => log.rig.set(`key ${n}`, 'old'));
  write(10_000, (n) => log.rig.set(`filler ${n >> 7}`, valueFor(n)));
  write(2500, (n) => log.rig.set(`key ${n}`, valueFor(n), { ttlMs: 60_000 }));
  const options = { folder: log.folder, memoryBytes, nowMs: log.rig.nowMs };
  const { rig, recovered } = await recoverRig({ ...options, loadMs: 100_000 });
  expect(recovered.sinceMs).toBe(0);
  expect(rig.scan('key')).toEqual([]);
});

test('a value that the core rejects still shadows older values', async () => {
  const sizes = { feedBytes: 16 * MIB, maxValueBytes: 4 * MIB };
  const log = new LogRig({ ...sizes, fsync: 'never', memoryBytes: 64 * MIB });
  log.rig.set('key', 'old');
  log.rig.set('key', 'new'.repeat(MIB));
  log.writer.commit();
  // The value is within the limit, but too large for this store.
  const { folder, rig: before } = log;
  const options = { ...sizes, folder, memoryBytes: 6 * MIB, nowMs: before.nowMs };
  const { rig, recovered } = await recoverRig(options);
  expect([rig.get('key'), recovered.rejected]).toEqual([undefined, 1]);
});

test('the tombstone for an expired value is one version below it', async () => {
  const log = new LogRig({ fsync: 'never' });
  const { version = 0n } = log.rig.set('key', 'v', { ttlMs: 1000 });
  log.writer.commit();
  const nowMs = log.rig.nowMs + DAY_MS;
  const { rig } = await recoverRig({ folder: log.folder, memoryBytes, nowMs });
  const flags = FLAG.PEEK | FLAG.WITH_META;
  expect(rig.call({ op: OP.GET, key: 'key', flags }).version).toBe(version - 1n);
});
