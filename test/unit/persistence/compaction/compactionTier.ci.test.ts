/** Compaction with the disk tier, which moves disk-only values between files. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import type { DiskFullPolicy } from '../../../../src/config/config.js';
import type { Compactor, CompactorDeps } from '../../../../src/persistence/compaction/compactor.js';
import { systemAsyncDevice } from '../../../../src/persistence/disk/asyncDevice.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { Footer } from '../../../../src/persistence/format/footer.js';
import { encodeManifest } from '../../../../src/persistence/format/manifest.js';
import { Locator } from '../../../../src/persistence/tier/locator.js';
import { RecordReader } from '../../../../src/persistence/tier/recordReader.js';
import { pendingReadsOf } from '../../../model/support/disk.js';
import { ALL_PERMISSIONS, MIB, Rig } from '../../../support/rig.js';
import { decodeResponses, encodeFrame, OP, STATUS } from '../../../support/wire.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { headerOf } from '../support/files.js';
import { inlineCompactor, inlineJobs } from '../support/inlineCompactor.js';
import { LogRig } from '../support/logRig.js';

const VALUES = 8000;
const longValue = (n: number): string => `${n} `.padEnd(1000, 'z');

/** Opens a tiered log that holds more values than fit in memory. */
function openTiered(
  device: Device,
  onDiskFull?: DiskFullPolicy,
): { log: LogRig; compactor: Compactor } {
  const tier = { minValueBytes: 256, stubs: 10_000 };
  const lanes = 3;
  const sizes = { memoryBytes: 6 * MIB, segmentBytes: 16_384, maxValueBytes: 65_536 };
  const rig = new Rig({ ...sizes, lanes, feedBytes: MIB, tier, build: 'release' });
  const permissions = ALL_PERMISSIONS;
  const locator = new Locator({
    lane: rig.store.openLane(1),
    permissions,
    nowMs: () => rig.nowMs,
  });
  const fileBytes = 3 * MIB;
  const log = new LogRig({ lanes, rig, locator, device, fileBytes, fsync: 'never', onDiskFull });
  for (let n = 0; n < VALUES; n++) {
    rig.set(`key ${n}`, longValue(n));
    if (n % 50 === 0) log.writer.commit();
  }
  log.writer.commit();
  return { log, compactor: inlineCompactor(log, { device, fileBytes, tierBytes: 1000 * MIB }) };
}

/** Counts the values that are readable from memory or from their recorded location. */
async function countReadable({ rig, folder }: LogRig): Promise<number> {
  const reader = new RecordReader({ device: systemAsyncDevice, folder, keys: NO_KEYS });
  let found = 0;
  for (let n = 0; n < VALUES; n++) {
    const key = Buffer.from(`key ${n}`);
    const [message] = rig.send(encodeFrame([{ op: OP.GET, key }]));
    const [want] = pendingReadsOf(rig.lane);
    const use = (value: Uint8Array): boolean => Buffer.from(value).toString() === longValue(n);
    if (want && (await reader.read({ ...want, key }, use).catch(() => false))) found++;
    else if (message && decodeResponses(message.bytes)[0]?.status === STATUS.OK) found++;
  }
  reader.close();
  return found;
}

test('a failed compaction leaves disk-only values readable', async () => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor } = openTiered(device);
  const before = await countReadable(log);
  expect(before).toBeGreaterThan(0.9 * VALUES);
  // The disk fills up after most of the output is written.
  const written = new Map<string, number>();
  device.plan = ({ name, path, bytes }) => {
    if (name !== 'write') return undefined;
    const sum = (written.get(path) ?? 0) + bytes;
    written.set(path, sum);
    return sum > 5 * MIB ? { code: 'ENOSPC' } : undefined;
  };
  expect(await compactor.compact()).toBe(false);
  expect(device.fired).toBe(1);
  expect(await countReadable(log)).toBe(before);
  device.plan = () => undefined;
  expect(await compactor.compact()).toBe(true);
  expect(await countReadable(log)).toBe(before);
});

test('relocation retries while out of file descriptors', async () => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor } = openTiered(device);
  const before = await countReadable(log);
  // The first file created is the new active file; the second is the compaction output.
  const created: string[] = [];
  device.plan = ({ name, path }) => {
    if (name === 'create' && path.endsWith('.orlop')) created.push(path);
    return name === 'open' && path === created[1] && device.fired < 3
      ? { code: 'EMFILE' }
      : undefined;
  };
  expect(await compactor.compact()).toBe(true);
  expect(device.fired).toBe(3);
  expect(await countReadable(log)).toBe(before);
});

test('the output file never exceeds the range that a location can address', async () => {
  const GIB = 1024 * MIB;
  const { node } = headerOf(1);
  const files = Array.from({ length: 100 }, (_, n) => {
    return { number: n + 1, end: GIB, footer: new Footer() };
  });
  const manifest = encodeManifest({ node, next: 102, floor: 0n, files });
  const batchSizes: number[] = [];
  const compact: CompactorDeps['jobs']['compact'] = async (task) => {
    batchSizes.push(task.files.length);
    return { damage: undefined, stopped: true, records: 0, bytes: 0 };
  };
  const compactor = inlineCompactor(new LogRig(), {
    device: { ...systemDevice, freeBytes: () => 1000 * GIB },
    tierBytes: 1000 * GIB,
    fileBytes: GIB,
    jobs: { ...inlineJobs(systemDevice, systemClock), compact, remove: async () => undefined },
    log: {
      rotate: async () => ({ manifest, before: 100, number: 101 }),
      install: async () => 'failed',
    },
  });
  await compactor.compact();
  // A block offset has 32 bits, in units of 8 bytes.
  expect(batchSizes[0]).toBeGreaterThan(1);
  expect(batchSizes[0]).toBeLessThan((2 ** 32 * 8) / GIB);
});

test('an abandoned log serves its disk-only values until they are overwritten', async () => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor } = openTiered(device, 'continue');
  device.plan = ({ name }) => (name === 'write' ? { code: 'ENOSPC' } : undefined);
  expect(await compactor.compact()).toBe(false);
  expect(log.events.at(-1)).toMatchObject({ kind: 'abandoned' });
  expect(await countReadable(log)).toBeGreaterThan(0.9 * VALUES);
  // These do not fit in memory either, and their eviction must not uncover the old values.
  for (let n = 0; n < VALUES; n++) {
    expect(log.rig.set(`key ${n}`, longValue(-n - 1)).status).toBe(STATUS.OK);
    if (n % 50 === 0) log.writer.commit();
  }
  for (let n = 0; n < VALUES; n++) {
    const [message] = log.rig.send(encodeFrame([{ op: OP.GET, key: Buffer.from(`key ${n}`) }]));
    expect([message !== undefined, pendingReadsOf(log.rig.lane)]).toEqual([true, []]);
  }
});
