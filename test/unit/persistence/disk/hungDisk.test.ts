import { mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { StateStoreFullError } from '../../../../src/cluster/metadata/metadataService.js';
import { stateFile } from '../../../../src/cluster/metadata/stateFile.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import {
  DiskActivity,
  DiskWatchdog,
  HUNG_CHECKS,
} from '../../../../src/persistence/disk/diskWatchdog.js';
import { readLine, writeLine } from '../../../../src/persistence/disk/lineFile.js';
import { DiskQueue, writeBehindDevice } from '../../../../src/persistence/disk/writeBehind.js';
import { tempDir } from '../../../support/tempDir.js';

test('a disk is hung while one call lasts, and not while it is idle or busy', () => {
  const activity = new DiskActivity();
  const watchdog = new DiskWatchdog([new DiskActivity(), activity]);
  const checks = (length: number): boolean[] => Array.from({ length }, () => watchdog.check());
  expect(checks(3 * HUNG_CHECKS)).not.toContain(true);
  for (let call = 0; call < 3; call++) {
    activity.advance();
    expect(checks(HUNG_CHECKS)).not.toContain(true);
    activity.advance();
  }
  activity.advance();
  expect(checks(3 * HUNG_CHECKS).indexOf(true)).toBe(HUNG_CHECKS);
  activity.advance();
  expect(watchdog.check()).toBe(false);
});

test('saves of the cluster state fail on a hung disk, and work once it responds', async () => {
  const [folder, queue] = [tempDir(), new DiskQueue()];
  const store = stateFile(writeBehindDevice(systemDevice, queue), folder, seededRandom(1));
  const save = (byte: number) => new Promise((done) => store.save(Uint8Array.of(byte), done));
  const respond = await new Promise<() => void>((onStarted) => {
    void queue.run(() => new Promise<void>(onStarted));
  });
  const waiting = save(1);
  expect(queue.activity.currentCall).toBeDefined();
  queue.setHung(true);
  expect(await waiting).toBeInstanceOf(StateStoreFullError);
  expect(await save(2)).toBeInstanceOf(StateStoreFullError);
  respond();
  queue.setHung(false);
  expect(await save(3)).toBeUndefined();
  expect(stateFile(systemDevice, folder, seededRandom(1)).load()).toEqual(Uint8Array.of(3));
});

test('a queued write that fails replaces no file, and is reported once', async () => {
  const [folder, queue] = [tempDir(), new DiskQueue()];
  const device = writeBehindDevice(systemDevice, queue);
  const write = async (line: string): Promise<string | undefined> => {
    writeLine(device, folder, 'file', line);
    await new Promise((done) => queue.whenDrained(done));
    return readLine(device, folder, 'file');
  };
  mkdirSync(join(folder, 'file.new'));
  expect(await write('one')).toBeUndefined();
  rmdirSync(join(folder, 'file.new'));
  await expect(write('two')).rejects.toMatchObject({ code: 'EISDIR' });
  expect(await write('three')).toBe('three');
});
