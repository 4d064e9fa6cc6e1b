/** Compaction when disk space or file descriptors run out. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { parseFileNumber } from '../../../../src/persistence/disk/fileNames.js';
import { RUNNING } from '../../../../src/persistence/wal/walState.js';
import { MIB } from '../../../support/rig.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { STATUS } from '../../../support/wire.js';
import { compactUntilIdle, openCompacted, recoverCopy } from '../support/compactionRig.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { newFolder } from '../support/files.js';
import type { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

const filesOf = (log: LogRig): number[] => log.writer.manifest.files.map(({ number }) => number);

test('backs off after ENOSPC and then retries', async () => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor, messages } = openCompacted({ device });
  for (let n = 0; n < 1200; n++) {
    log.rig.set(`key ${n % 100}`, `${n} `.repeat(50));
    log.writer.commit();
  }
  const before = filesOf(log);
  // The first file created is the new active file; the second is the compaction output.
  const created: string[] = [];
  device.plan = ({ name, path }) => {
    if (name === 'create' && path.endsWith('.orlop')) created.push(path);
    return name === 'write' && path === created[1] ? { code: 'ENOSPC' } : undefined;
  };
  await compactor.compact();
  expect(device.fired).toBe(1);
  expect(log.walState.status).toBe(RUNNING);
  expect(filesOf(log).slice(0, before.length)).toEqual(before);
  // No retry happens before the backoff ends.
  const after = filesOf(log);
  for (const passedMs of [0, 60_000, 180_000]) {
    expect(filesOf(log)).toEqual(after);
    log.clockMs += passedMs;
    compactor.maybeCompact();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(log.walState.counter('compactions')).toBeGreaterThan(0);
  expect(messages.filter((each) => each.startsWith('{'))).toEqual([]);
  const onDisk = readdirSync(log.folder).map(parseFileNumber);
  expect(onDisk.filter((number) => number !== undefined).length).toBe(filesOf(log).length);
  const { nowMs } = log.rig;
  const { rig } = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
  for (let n = 1100; n < 1200; n++) expect(rig.get(`key ${n % 100}`)).toBe(`${n} `.repeat(50));
});

/** A device that limits the total size of one folder to `bytes`. */
function smallDevice(folder: string, bytes: number): FaultyDevice {
  const device = new FaultyDevice(systemDevice, (call) => {
    return call.name === 'write' && call.bytes > free() ? { code: 'ENOSPC' } : undefined;
  });
  const free = (): number => {
    const sizes = readdirSync(folder).map((name) => statSync(join(folder, name)).size);
    return bytes - sizes.reduce((sum, size) => sum + size, 0);
  };
  device.freeBytes = free;
  return device;
}

test.each(
  nightlyAfterFirst([
    ['only hot keys', 0],
    ['hot and cold keys', 800],
  ]),
)('reclaims space on a disk full of overwritten data: %s', async (_, cold) => {
  const folder = newFolder();
  const { log, compactor } = openCompacted({ folder, device: smallDevice(folder, 2_000_000) });
  const { rig, writer, walState } = log;
  for (let n = 0; n < cold; n++) {
    rig.set(`cold ${n}`, 'x'.repeat(500));
    if (n % 20 === 0) writer.commit();
  }
  for (let burst = 0; burst < 5; burst++) {
    let writes = 0;
    // Fill the disk before compaction can run.
    while (rig.set(`key ${writes % 100}`, `${burst} `.repeat(250)).status === STATUS.OK) {
      if (writes++ % 20 === 0) writer.commit();
    }
    expect(writes).toBeGreaterThan(500);
    expect([writer.full, rig.delete('key 1').status]).toEqual([true, STATUS.DISK_FULL]);
    await compactUntilIdle(log, compactor);
    writer.commit();
    expect([writer.full, walState.status]).toEqual([false, RUNNING]);
  }
  const copy = await recoverCopy(log);
  for (let n = 0; n < cold; n++) expect(copy.get(`cold ${n}`)).toBe('x'.repeat(500));
  for (let n = 0; n < 100; n++) expect(copy.get(`key ${n}`)).toBe(rig.get(`key ${n}`));
});

test('does not repeatedly rewrite a disk full of live data', async () => {
  const folder = newFolder();
  const { log, compactor } = openCompacted({ folder, device: smallDevice(folder, 2_000_000) });
  for (let n = 0; log.rig.set(`key ${n}`, 'x'.repeat(500)).status === STATUS.OK; n++) {
    if (n % 20 === 0) log.writer.commit();
  }
  for (let checks = 0; checks < 20; checks++) {
    log.clockMs += 180_000;
    await compactUntilIdle(log, compactor);
  }
  expect(log.writer.full).toBe(true);
  expect(log.walState.counter('compactedBytes')).toBeLessThan(2_000_000);
});

test.each([
  ['opening an input file', 'open'],
  ['creating the output file', 'create'],
])('retries after EMFILE when %s', async (_, call) => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor, messages } = openCompacted({ device });
  for (let n = 0; n < 1200; n++) {
    log.rig.set(`key ${n % 100}`, `${n} `.repeat(50));
    log.writer.commit();
  }
  device.plan = ({ name }) => (name === call ? { code: 'EMFILE' } : undefined);
  await compactUntilIdle(log, compactor);
  expect(device.fired).toBeGreaterThan(0);
  device.plan = () => undefined;
  log.clockMs += 180_000;
  await compactUntilIdle(log, compactor);
  expect(log.walState.counter('compactions')).toBeGreaterThan(0);
  expect(messages.filter((each) => each.startsWith('{'))).toEqual([]);
});

test('resumes after an unproductive pass once live data shrinks', async () => {
  const { log, compactor } = openCompacted();
  for (let n = 0; n < 4_000; n++) {
    log.rig.set(`key ${n}`, 'x'.repeat(500));
    if (n % 20 === 0) log.writer.commit();
  }
  log.writer.commit();
  const { walState } = log;
  const fullBytes = walState.counter('logBytes');
  // Force a full pass, as key rotation does.
  while (walState.counter('droppedBytes') < walState.counter('logBytes')) await compactor.compact();
  log.rig.clear();
  log.rig.lane.sweep(log.rig.nowMs, log.rig.lane.sweepLines());
  log.writer.commit();
  await compactUntilIdle(log, compactor);
  expect(walState.counter('logBytes')).toBeLessThan(fullBytes / 2);
});
