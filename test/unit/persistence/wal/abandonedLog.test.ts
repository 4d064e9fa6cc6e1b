/** `on-disk-full continue`: the node keeps writing in memory, and never loads that log again. */
import { cpSync, readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { ABANDONED, FAILED, FULL, RUNNING } from '../../../../src/persistence/wal/walState.js';
import { MIB } from '../../../support/rig.js';
import { STATUS } from '../../../support/wire.js';
import { type FaultPlan, FaultyDevice } from '../support/faultyDevice.js';
import { newFolder } from '../support/files.js';
import { LogRig } from '../support/logRig.js';
import { recoverUnlocked } from '../support/recoveryRig.js';

const failing =
  (code: string, ...names: string[]): FaultPlan =>
  ({ name }) =>
    names.includes(name) ? { code } : undefined;

/** Logs a value, and then commits another write under the plan. */
function afterFault(plan: FaultPlan, freeBytes = Number.POSITIVE_INFINITY) {
  const device = new FaultyDevice(systemDevice);
  const log = new LogRig({ device, feedBytes: 65_536, onDiskFull: 'continue' });
  log.rig.set('key', 'old');
  log.writer.commit();
  device.plan = plan;
  device.freeBytes = () => freeBytes;
  log.rig.set('other', 'value');
  log.writer.forceRotate();
  log.writer.commit();
  return { log, device };
}

const recoverFrom = async (folder: string, device = systemDevice) =>
  (await recoverUnlocked({ folder, device, memoryBytes: 16 * MIB, nowMs: 1 })).rig;

const FULL_DISK = failing('ENOSPC', 'write', 'create');

test.each([
  ['no file can be written or created', FULL_DISK, undefined],
  ['a sync exceeds the quota', failing('EDQUOT', 'sync'), undefined],
  ['only the reserve is left', () => undefined, 10],
])('accepts writes, and loads nothing after a crash, if %s', async (_, plan, freeBytes) => {
  const { log, device } = afterFault(plan, freeBytes);
  expect(log.walState.status).toBe(ABANDONED);
  // Logging must not resume with a gap when space returns.
  device.plan = () => undefined;
  device.calls.length = 0;
  for (let n = 0; n < 200; n++) {
    expect(log.rig.set('key', 'new'.repeat(300)).status).toBe(STATUS.OK);
    log.writer.commit();
  }
  expect([log.writer.forceRotate(), log.writer.close(), device.calls]).toEqual([false, false, []]);
  expect(() => inspectFolder(systemDevice, log.folder)).toThrow(/abandoned on a full disk/);
  expect((await recoverFrom(log.folder)).get('key')).toBeUndefined();
  expect(readdirSync(log.folder).sort()).toEqual(['MANIFEST', 'cluster.gap']);
});

test('rejects writes for as long as the log cannot be marked', () => {
  const { log, device } = afterFault(failing('ENOSPC', 'write', 'rename'));
  expect([log.walState.status, log.rig.set('key', 'new').status]).toEqual([FULL, STATUS.DISK_FULL]);
  device.plan = FULL_DISK;
  log.writer.commit();
  expect([log.walState.status, log.rig.set('key', 'new').status]).toEqual([ABANDONED, STATUS.OK]);
});

test.each([
  ['the mark may not be durable', failing('ENOSPC', 'write', 'syncFolder')],
  ['the disk is broken', failing('EIO', 'write')],
])('fails if %s', (_, plan) => {
  const { log } = afterFault(plan);
  expect([log.walState.status, log.rig.delete('key').status]).toEqual([FAILED, STATUS.DISK_FAILED]);
});

test('keeps the log through a lack of file descriptors', async () => {
  const { log, device } = afterFault(failing('EMFILE', 'create'));
  device.plan = () => undefined;
  log.writer.commit();
  expect(log.walState.status).toBe(RUNNING);
  expect((await recoverFrom(log.folder)).get('key')).toBe('old');
});

test('loads nothing after a start that fails at any step of discarding the log', async () => {
  const { log } = afterFault(FULL_DISK);
  for (let step = 0, hasFailed = true; hasFailed; step++) {
    const folder = newFolder();
    cpSync(log.folder, folder, { recursive: true });
    const plan: FaultPlan = ({ index }) => (index === step ? { code: 'EIO' } : undefined);
    const device = new FaultyDevice(systemDevice, plan);
    await recoverFrom(folder, device).catch(() => undefined);
    hasFailed = device.fired > 0;
    expect((await recoverFrom(folder)).get('key')).toBeUndefined();
    expect(readdirSync(folder)).toContain('cluster.gap');
  }
});
