/** Handling of the last log file at startup. */
import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { readManifest } from '../../../../src/persistence/format/manifest.js';
import { MIB } from '../../../support/rig.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { newFolder, START_MS } from '../support/files.js';
import { inlineCompactor } from '../support/inlineCompactor.js';
import { LogRig } from '../support/logRig.js';
import { type RecoverOptions, recoverRig } from '../support/recoveryRig.js';

const KEYS = 20;
/** Size of a block with one record. */
const BLOCK_BYTES = 176;

/** Writes and closes a one-file log. The final sync fails unless `clean` is set. */
function closedLog(fsync: FsyncPolicy, clean: boolean): RecoverOptions & { path: string } {
  const device = new FaultyDevice(systemDevice);
  const log = new LogRig({ fsync, device });
  for (let n = 0; n < KEYS; n++) {
    log.rig.set(`key ${n}`.padEnd(6), 'v'.repeat(100));
    log.writer.commit();
  }
  if (!clean) device.plan = ({ name }) => (name === 'sync' ? { code: 'EIO' } : undefined);
  expect(log.writer.close()).toBe(clean);
  const { folder, rig } = log;
  return { folder, path: logPath(folder, 1), memoryBytes: 16 * MIB, nowMs: rig.nowMs };
}

/** Recovers and counts the keys. */
async function countAfter(log: RecoverOptions): Promise<number> {
  return (await recoverRig(log)).rig.scan().length;
}

function zeroBlock(path: string, block: number): void {
  const bytes = readFileSync(path);
  bytes.fill(0, 128 + block * BLOCK_BYTES, 128 + (block + 1) * BLOCK_BYTES);
  writeFileSync(path, bytes);
}

test('truncates at a hole even if the footer reached the disk', async () => {
  const log = closedLog('never', false);
  zeroBlock(log.path, 7);
  const { rig, opened } = await recoverRig(log);
  expect(rig.scan()).toHaveLength(7);
  expect(opened.truncated).toMatchObject({ offset: 128 + 7 * BLOCK_BYTES });
  const again = await recoverRig(log);
  expect([again.rig.scan().length, again.opened.truncated]).toEqual([7, undefined]);
});

test('missing data in a cleanly closed file is damage', async () => {
  for (const fsync of ['always', 'never'] as const) {
    const log = closedLog(fsync, true);
    const bytes = readFileSync(log.path);
    zeroBlock(log.path, 7);
    const offset = 128 + 7 * BLOCK_BYTES;
    await expect(countAfter(log)).rejects.toThrow(`0000000001.orlop, offset ${offset}: `);
    truncateSync(log.path, offset);
    await expect(countAfter(log)).rejects.toThrow(`0000000001.orlop, offset ${offset}: `);
    writeFileSync(log.path, bytes);
    expect(await countAfter(log)).toBe(KEYS);
  }
});

test('rewrites and syncs data that the last sync did not cover', async () => {
  const log = closedLog('never', false);
  const device = new FaultyDevice(systemDevice);
  const { rig } = await recoverRig({ ...log, device });
  expect(rig.scan()).toHaveLength(KEYS);
  const { length } = readFileSync(log.path);
  const calls = device.calls.filter(({ path }) => path === log.path);
  const written = calls.filter(({ name }) => name === 'write');
  expect(written.map(({ bytes }) => bytes)).toEqual([length - 128]);
  expect(calls.slice(calls.indexOf(written[0] as never)).map(({ name }) => name)).toContain('sync');
});

test('does not write to a cleanly closed file', async () => {
  const log = closedLog('always', true);
  const { length } = readFileSync(log.path);
  expect(readManifest(systemDevice, log.folder)?.files).toMatchObject([{ number: 1, end: length }]);
  const device = new FaultyDevice(systemDevice);
  await recoverRig({ ...log, device });
  const calls = device.calls.filter(({ path }) => path === log.path);
  expect(calls.filter(({ name }) => name === 'write' || name === 'sync')).toEqual([]);
});

test('repeated restarts keep the file count and folder listings bounded @nightly', async () => {
  const [folder, memoryBytes] = [newFolder(), 16 * MIB];
  const device = new FaultyDevice(systemDevice);
  let files = 0;
  for (let start = 0; start < 100; start++) {
    device.calls.length = 0;
    const nowMs = START_MS + start * 1000;
    const { opened, rig } = await recoverRig({ folder, memoryBytes, nowMs, device });
    expect(device.calls.filter(({ name }) => name === 'list').length).toBeLessThan(5);
    files = Math.max(files, opened.files.length);
    // Simulate a crash after one write.
    const log = new LogRig({ folder, rig, lanes: 2 });
    log.rig.set(`key ${start}`, 'v');
    log.writer.commit();
    inlineCompactor(log, {}).maybeCompact();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(files).toBeGreaterThan(20);
  expect(files).toBeLessThan(40);
  const { rig } = await recoverRig({ folder, memoryBytes, nowMs: START_MS + 100_000 });
  expect(rig.scan()).toHaveLength(100);
});
