/** Key rotation: compaction re-encrypts the log until the old key is no longer needed. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import type { Compactor } from '../../../../src/persistence/compaction/compactor.js';
import {
  type Device,
  encryptedDevice,
  systemDevice,
} from '../../../../src/persistence/disk/device.js';
import { DataKeys, KEY_BYTES } from '../../../../src/persistence/disk/encryption.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { openFolder } from '../../../../src/persistence/recovery/open.js';
import { newFolder } from '../support/files.js';
import { inlineCompactor } from '../support/inlineCompactor.js';
import { LogRig } from '../support/logRig.js';

const random = seededRandom(5);
const [OLD, FRESH] = [random.bytes(KEY_BYTES), random.bytes(KEY_BYTES)] as const;
const deviceWith = (...keys: Uint8Array[]): Device => encryptedDevice(new DataKeys(keys));
const PLAINTEXT = 'a value that must never leak';

function compactorOf(
  log: LogRig,
  device: Device,
  staleUpTo: number,
  messages: string[],
): Compactor {
  const record = (_: object, message: string): void => void messages.push(message);
  return inlineCompactor(log, {
    device,
    staleUpTo,
    fileBytes: 4000,
    logger: { info: record, warn: record, error: record },
  });
}

/** Whether any file in the folder contains the plaintext. */
const leaks = (folder: string): boolean =>
  readdirSync(folder).some((name) => readFileSync(join(folder, name)).includes(PLAINTEXT));

test.each([
  ['after a key rotation', deviceWith(OLD), deviceWith(FRESH, OLD)],
  ['after encryption is enabled', systemDevice, deviceWith(FRESH)],
])('compaction re-encrypts all files %s', async (_, before, after) => {
  const folder = newFolder();
  const first = new LogRig({ folder, device: before, lanes: 2, fileBytes: 4000 });
  for (let n = 0; n < 200; n++) {
    first.rig.set(`key ${n % 50}`, `${n} ${PLAINTEXT}`);
    first.writer.commit();
  }
  expect(first.writer.close()).toBe(true);
  expect(leaks(folder)).toBe(before === systemDevice);
  const { staleUpTo, lock, files } = openFolder({ device: after, random }, folder);
  lock.release();
  expect(staleUpTo).toBe(files.at(-1)?.number);
  const log = new LogRig({ folder, device: after, lanes: 2, fileBytes: 4000, rig: first.rig });
  // Closing the first log left its store read-only.
  log.rig.arena.rejectWrites(0);
  const messages: string[] = [];
  const compactor = compactorOf(log, after, staleUpTo, messages);
  for (let tries = 0; tries < 50 && !messages.some((text) => /first key/.test(text)); tries++) {
    log.rig.set('more', `${tries}`);
    log.writer.commit();
    await compactor.compact();
  }
  expect(messages).toContain('key rotation complete; all log files use the first key');
  expect(leaks(folder)).toBe(false);
  expect(log.writer.close()).toBe(true);
  const newKeyOnly = deviceWith(FRESH);
  const again = openFolder({ device: newKeyOnly, random }, folder);
  again.lock.release();
  expect(again.staleUpTo).toBe(0);
  const { files: reports } = inspectFolder(newKeyOnly, folder);
  expect(reports.every(({ condition }) => condition === 'intact')).toBe(true);
  const puts = reports.reduce((sum, { footer }) => sum + footer.puts, 0);
  expect(puts).toBeGreaterThanOrEqual(51);
});
