/** Compaction where room, or open files, are short. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { numberIn } from '../../../../src/persistence/disk/names.js';
import { RUNNING } from '../../../../src/persistence/wal/signals.js';
import { MIB } from '../../../support/rig.js';
import { STATUS } from '../../../support/wire.js';
import { openCompacted, restarted, settle } from '../support/compacted.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { newFolder } from '../support/files.js';
import type { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recovering.js';

const filesOf = (log: LogRig): number[] => log.writer.manifest.files.map(({ number }) => number);

test('a disk that is full is waited for', async () => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor, told } = openCompacted({ device });
  for (let n = 0; n < 1200; n++) {
    log.rig.set(`key ${n % 100}`, `${n} `.repeat(50));
    log.writer.round();
  }
  const before = filesOf(log);
  // First comes the file that is divided off, then the one into which the job copies.
  const made: string[] = [];
  device.plan = ({ name, path }) => {
    if (name === 'create' && path.endsWith('.orlop')) made.push(path);
    return name === 'write' && path === made[1] ? { code: 'ENOSPC' } : undefined;
  };
  await compactor.compact();
  expect(device.fired).toBe(1);
  expect(log.signals.state).toBe(RUNNING);
  expect(filesOf(log).slice(0, before.length)).toEqual(before);
  // What had no room is not copied again and again.
  const after = filesOf(log);
  for (const passedMs of [0, 60_000, 180_000]) {
    expect(filesOf(log)).toEqual(after);
    log.clockMs += passedMs;
    compactor.look();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(log.signals.figure('compactions')).toBeGreaterThan(0);
  expect(told.filter((each) => each.startsWith('{'))).toEqual([]);
  const onDisk = readdirSync(log.folder).map(numberIn);
  expect(onDisk.filter((number) => number !== undefined).length).toBe(filesOf(log).length);
  const { nowMs } = log.rig;
  const { rig } = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
  for (let n = 1100; n < 1200; n++) expect(rig.get(`key ${n % 100}`)).toBe(`${n} `.repeat(50));
});

/** A device for the files of one folder, which have so many bytes together at most. */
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

test.each([
  ['nothing else is there', 0],
  ['others stay as they are', 800],
])('a disk full of what was overwritten gets room again: %s', async (_, cold) => {
  const folder = newFolder();
  const { log, compactor } = openCompacted({ folder, device: smallDevice(folder, 2_000_000) });
  const { rig, writer, signals } = log;
  for (let n = 0; n < cold; n++) {
    rig.set(`cold ${n}`, 'x'.repeat(500));
    if (n % 20 === 0) writer.round();
  }
  for (let burst = 0; burst < 5; burst++) {
    let writes = 0;
    // Faster than any compaction.
    while (rig.set(`key ${writes % 100}`, `${burst} `.repeat(250)).status === STATUS.OK) {
      if (writes++ % 20 === 0) writer.round();
    }
    expect(writes).toBeGreaterThan(500);
    expect([writer.full, rig.delete('key 1').status]).toEqual([true, STATUS.DISK_FULL]);
    await settle(log, compactor);
    writer.round();
    expect([writer.full, signals.state]).toEqual([false, RUNNING]);
  }
  const copy = await restarted(log);
  for (let n = 0; n < cold; n++) expect(copy.get(`cold ${n}`)).toBe('x'.repeat(500));
  for (let n = 0; n < 100; n++) expect(copy.get(`key ${n}`)).toBe(rig.get(`key ${n}`));
});

test('a disk that is full of what is alive is not copied over and over', async () => {
  const folder = newFolder();
  const { log, compactor } = openCompacted({ folder, device: smallDevice(folder, 2_000_000) });
  for (let n = 0; log.rig.set(`key ${n}`, 'x'.repeat(500)).status === STATUS.OK; n++) {
    if (n % 20 === 0) log.writer.round();
  }
  for (let looks = 0; looks < 20; looks++) {
    log.clockMs += 180_000;
    await settle(log, compactor);
  }
  expect(log.writer.full).toBe(true);
  expect(log.signals.figure('compactedBytes')).toBeLessThan(2_000_000);
});

test.each([
  ['to read what is old', 'open'],
  ['to write what is new', 'create'],
])('too many open files are waited for %s', async (_, call) => {
  const device = new FaultyDevice(systemDevice);
  const { log, compactor, told } = openCompacted({ device });
  for (let n = 0; n < 1200; n++) {
    log.rig.set(`key ${n % 100}`, `${n} `.repeat(50));
    log.writer.round();
  }
  device.plan = ({ name }) => (name === call ? { code: 'EMFILE' } : undefined);
  await settle(log, compactor);
  expect(device.fired).toBeGreaterThan(0);
  device.plan = () => undefined;
  log.clockMs += 180_000;
  await settle(log, compactor);
  expect(log.signals.figure('compactions')).toBeGreaterThan(0);
  expect(told.filter((each) => each.startsWith('{'))).toEqual([]);
});

test('a log that was copied in vain is compacted again when less of it is alive', async () => {
  const { log, compactor } = openCompacted();
  for (let n = 0; n < 4_000; n++) {
    log.rig.set(`key ${n}`, 'x'.repeat(500));
    if (n % 20 === 0) log.writer.round();
  }
  log.writer.round();
  const { signals } = log;
  const fullBytes = signals.figure('logBytes');
  // As after a change of the key.
  while (signals.figure('droppedBytes') < signals.figure('logBytes')) await compactor.compact();
  log.rig.clear();
  log.rig.lane.sweep(log.rig.nowMs, log.rig.lane.sweepLines());
  log.writer.round();
  await settle(log, compactor);
  expect(signals.figure('logBytes')).toBeLessThan(fullBytes / 2);
});
