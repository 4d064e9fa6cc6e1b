/** A durable database is recovered as of a cut, wherever the log ends. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import type { Device } from '../../../../src/persistence/disk/device.js';
import { DataKeys, NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { FILE_HEADER_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { changeSequence } from '../../../../src/store/consistentCut.js';
import { InlineLog } from '../../../faults/crash/inlineLog.js';
import { MemoryDevice } from '../../../faults/crash/memoryDevice.js';
import { MIB, Rig, START_MS } from '../../../support/rig.js';
import { sampleOf } from '../../../support/sets.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { recoverUnlocked } from '../support/recoveryRig.js';

const folder = '/data';
const KEYS = ['a', 'b', 'c', 'd'];
const STORE = {
  memoryBytes: 24 * MIB,
  arenas: 2,
  feedBytes: MIB,
  quotas: [{ database: 0, bytes: MIB, mode: 'noeviction' }],
} as const;

const openLog = (device: Device) => openLockedFolder({ device, random: seededRandom(1) }, folder);

function start(device: Device, fileBytes = MIB) {
  const rig = new Rig({ ...STORE, lanes: 3, build: 'release' });
  const { manifest } = openLog(device);
  const log = new InlineLog({ rig, device, folder, manifest, fsync: 'everysec', fileBytes });
  const lanes = [rig, rig.onLane(2)];
  /** Sets all keys to `n` in one batch, and calls `between` after each. */
  const transact = (n: number, between?: () => void, bytes = 0): void => {
    const lane = lanes[n % 2] as Rig;
    lane.firstLane.core.functions.beginDurableBatch();
    for (const key of KEYS) {
      lane.set(key, String(n).padEnd(bytes));
      between?.();
    }
    lane.firstLane.core.functions.endDurableBatch();
  };
  const isWritten = () => log.walState.isWritten(changeSequence(rig.store.openAllFeeds()));
  return { rig, log, transact, isWritten, commit: () => log.writer.commit() };
}

/** The number of the transaction that all keys are from, or 0. */
async function recovered(device: Device, hasTier = false): Promise<number> {
  const tier = hasTier ? { minValueBytes: 256, stubs: 100 } : undefined;
  const { rig } = await recoverUnlocked({ ...STORE, folder, device, tier, nowMs: START_MS });
  const numbers = new Set(KEYS.map((key) => Number(rig.get(key) ?? 0)));
  expect(numbers.size).toBe(1);
  return Math.min(...numbers);
}

test.each([
  ['plain', NO_KEYS],
  ['encrypted', new DataKeys([new Uint8Array(32).fill(7)])],
])('%s: a log that ends at any byte keeps the batches before it', (_, keys) => {
  const device = Object.assign(new MemoryDevice(), { keys });
  const { transact, commit } = start(device);
  const path = logPath(folder, 1);
  const ends = [1, 2].map((n) => {
    transact(n, n === 2 ? commit : undefined);
    commit();
    return device.get(path).length;
  });
  for (let end = FILE_HEADER_BYTES; end <= device.get(path).length; end++) {
    const copy = Object.assign(device.afterKill(), { keys });
    copy.put(path, device.get(path).subarray(0, end));
    const batches = ends.filter((it) => it <= end).length;
    const expected = { end: ends[batches - 1] ?? FILE_HEADER_BYTES, footer: { puts: 4 * batches } };
    expect(openLog(copy).files).toMatchObject([expected]);
  }
});

test('a crash at any disk call tears no batch, and a kill loses no written one', async () => {
  const disk = new MemoryDevice();
  const device = new FaultyDevice(disk);
  const { log, transact, commit, isWritten } = start(device, 30_000);
  const random = seededRandom(72);
  const crashes: [MemoryDevice, atLeast: number][] = [];
  let written = 0;
  device.plan = ({ name }) => {
    if (name === 'sync') crashes.push([disk.afterPowerLoss(random), 0]);
    if (['write', 'rename', 'remove'].includes(name)) crashes.push([disk.afterKill(), written]);
  };
  for (let n = 1; n <= 5; n++) {
    transact(n, n % 2 === 0 ? commit : undefined, 6000);
    expect(isWritten()).toBe(false);
    commit();
    expect(isWritten()).toBe(true);
    written = n;
    if (n === 3) await log.compact();
  }
  expect(log.walState.counter('compactions')).toBe(1);
  for (const [n, [crashed, atLeast]] of sampleOf(crashes, 5).entries())
    expect(await recovered(crashed, n % 2 === 0)).toBeGreaterThanOrEqual(atLeast);
});

test('an open batch survives no rotation, compaction, close or second restart', async () => {
  const device = new MemoryDevice();
  const { rig, log, transact, commit } = start(device);
  transact(1);
  commit();
  rig.firstLane.core.functions.beginDurableBatch();
  rig.set('a', '2');
  rig.clear();
  expect(log.writer.forceRotate()).toBe(false);
  await log.compact().catch(() => undefined);
  expect(log.writer.close()).toBe(false);
  expect(await recovered(device)).toBe(1);
  const second = start(device);
  second.rig.set('other', 'v');
  second.commit();
  expect(await recovered(device.afterKill())).toBe(1);
});

test('a batch that a full disk interrupts counts only once the rest is written', async () => {
  const disk = new MemoryDevice();
  const device = new FaultyDevice(disk);
  const { transact, commit, isWritten } = start(device);
  transact(1, undefined, 150_000);
  let writes = 0;
  device.plan = ({ name }) => (name === 'write' && writes++ > 0 ? { code: 'ENOSPC' } : undefined);
  commit();
  expect([isWritten(), await recovered(disk.afterKill())]).toEqual([false, 0]);
  device.plan = () => undefined;
  commit();
  expect([isWritten(), await recovered(disk.afterKill())]).toEqual([true, 1]);
});
