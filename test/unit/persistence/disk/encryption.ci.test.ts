/** Encryption at rest: round trips, key selection, and absence of plaintext on disk. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { encryptedDevice, systemDevice } from '../../../../src/persistence/disk/device.js';
import {
  DataKeys,
  FileCipher,
  KEY_BYTES,
  TAG_BYTES,
} from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { FILE_HEADER_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import { scanBlocks } from '../../../../src/persistence/format/verify.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { openFolder } from '../../../../src/persistence/recovery/open.js';
import { salvageFolder } from '../../../../src/persistence/recovery/salvage.js';
import { replayLine, seed } from '../../../support/seed.js';
import { BufferGrowth } from '../support/bufferGrowth.js';
import { fileOf, newFolder, putRecord } from '../support/files.js';
import { LogRig } from '../support/logRig.js';

const FILE = 'test/unit/persistence/disk/encryption.ci.test.ts';
const random = seededRandom(seed);
const keyOf = (): Uint8Array => random.bytes(KEY_BYTES);
const deviceWith = (...keys: Uint8Array[]) => encryptedDevice(new DataKeys(keys));

/** Returns the puts of a file as text, followed by how the scan ended. */
function contentOf(folder: string, number: number, device = systemDevice): string[] {
  const scan = new FileScan(device, logPath(folder, number));
  const found: string[] = [];
  scanBlocks(scan, (cursor) => {
    while (cursor.next()) {
      if (cursor.kind === 'put')
        found.push(`${Buffer.from(cursor.key())}=${Buffer.from(cursor.value())}`);
    }
  });
  found.push(String(scan.ended ?? ''), scan.problem);
  scan.close();
  return found;
}

const BLOCKS = [[putRecord(1), putRecord(2, 300)], [putRecord(3, 20_000)], [putRecord(4, 0)]];

test('an encrypted file has the same records and no plaintext on disk', () => {
  const [plain, secret] = [newFolder(), newFolder()];
  const device = deviceWith(keyOf());
  for (const [folder, where] of [[plain, systemDevice] as const, [secret, device] as const]) {
    const file = fileOf(folder, 1, BLOCKS, where);
    file.finish();
    file.close();
  }
  expect(contentOf(secret, 1, device), replayLine(FILE)).toEqual(contentOf(plain, 1));
  const bytes = readFileSync(logPath(secret, 1));
  expect(bytes.length).toBe(readFileSync(logPath(plain, 1)).length + 4 * TAG_BYTES);
  expect(readFileSync(logPath(plain, 1)).includes('value 3')).toBe(true);
  for (const text of ['key 1', 'value 2', 'value 3']) expect(bytes.includes(text)).toBe(false);
});

test('a scan frees its decryption buffers immediately', () => {
  const [folder, device] = [newFolder(), deviceWith(keyOf())];
  fileOf(folder, 1, Array(500).fill([putRecord(1, 20_000)]), device).close();
  const scan = new FileScan(device, logPath(folder, 1));
  const growth = new BufferGrowth();
  while (scan.step()) growth.sample();
  scan.close();
  expect([scan.ended, scan.block.number]).toEqual(['end', 499]);
  expect(growth.bytes).toBeLessThan(2 ** 20);
});

test('identical records never produce the same ciphertext', () => {
  const device = deviceWith(keyOf());
  const folder = newFolder();
  const same = putRecord(1, 64);
  for (const number of [1, 2]) fileOf(folder, number, [[same], [same]], device).close();
  const pieces = [1, 2].flatMap((number) => {
    const bytes = readFileSync(logPath(folder, number)).subarray(FILE_HEADER_BYTES);
    const half = bytes.length / 2;
    return [bytes.subarray(32, half), bytes.subarray(half + 32)].map((b) => b.toString('hex'));
  });
  expect(new Set(pieces).size).toBe(4);
});

test.each([
  { how: 'crashed', closes: false },
  { how: 'closed', closes: true },
])('a wrong or missing key fails with the required key id ($how)', (end) => {
  const key = keyOf();
  const log = new LogRig({ device: deviceWith(key) });
  log.rig.set('key', 'v');
  log.writer.commit();
  if (end.closes) expect(log.writer.close()).toBe(true);
  const name = new DataKeys([key]).activeKeyHex ?? '';
  const open = (device = systemDevice) => openFolder({ device, random }, log.folder);
  expect(() => open()).toThrow(`encrypted with the key ${name}, and no key was given`);
  const other = keyOf();
  const wrong = new DataKeys([other]).activeKeyHex;
  expect(() => open(deviceWith(other))).toThrow(`${name}, and the keys given are ${wrong}`);
  open(deviceWith(other, key)).lock.release();
  open(deviceWith(key)).lock.release();
});

test('after a key rotation, writes use the new key and reads accept both', () => {
  const [old, fresh] = [keyOf(), keyOf()];
  const folder = newFolder();
  fileOf(folder, 1, [[putRecord(1)]]).close();
  fileOf(folder, 2, [[putRecord(2)]], deviceWith(old)).close();
  const both = deviceWith(fresh, old);
  fileOf(folder, 3, [[putRecord(3)]], both).close();
  for (const number of [1, 2, 3]) {
    expect(contentOf(folder, number, both)[0]).toMatch(new RegExp(`^key ${number}=value`));
  }
  const { keys } = both;
  const stale = [1, 2, 3].map((number) => {
    const scan = new FileScan(both, logPath(folder, number));
    scan.close();
    return keys?.isStale(scan.header?.keyId ?? new Uint8Array(16));
  });
  expect(stale).toEqual([true, true, false]);
  expect(() => contentOf(folder, 3, deviceWith(old))).toThrow(/is encrypted with the key/);
});

test('the GCM tag alone detects any change to a block or its header', () => {
  const cipher = new FileCipher(keyOf(), random.bytes(32));
  const bytes = random.bytes(32 + 64 + TAG_BYTES);
  const plain = bytes.slice(32, 96);
  cipher.encrypt(bytes, 0, 32, 96, 7);
  expect(cipher.decrypt(bytes, 0, 32, bytes.length, 8)).toBe(false);
  for (let at = 4; at < bytes.length; at++) {
    const changed = bytes.with(at, (bytes[at] ?? 0) ^ (1 << random.below(8)));
    const into = new Uint8Array(64);
    expect(cipher.decrypt(changed, 0, 32, bytes.length, 7, into), `byte ${at}`).toBe(false);
    expect(into, 'no unauthenticated plaintext is released').toEqual(new Uint8Array(64));
  }
  expect(cipher.decrypt(bytes, 0, 32, bytes.length, 7)).toBe(true);
  expect(bytes.subarray(32, 96)).toEqual(plain);
});

test('verifies and salvages an encrypted log', () => {
  const key = keyOf();
  const device = deviceWith(key);
  const log = new LogRig({ device, fileBytes: 4000 });
  for (let n = 0; n < 60; n++) {
    log.rig.set(`key ${n}`, 'secret'.repeat(20));
    log.writer.commit();
  }
  expect(log.writer.close()).toBe(true);
  const path = logPath(log.folder, 2);
  const bytes = readFileSync(path);
  bytes[FILE_HEADER_BYTES + 40] = (bytes[FILE_HEADER_BYTES + 40] ?? 0) ^ 1;
  writeFileSync(path, bytes);
  const conditions = () =>
    inspectFolder(device, log.folder).files.map(({ condition }) => condition);
  expect(conditions()[1]).toBe('damaged');
  const clock = { nowMs: () => 0, monotonicMs: () => 0 };
  const { files } = salvageFolder({ device, clock, random }, log.folder);
  expect(files).toHaveLength(1);
  expect(files[0]?.keptRecords).toBeGreaterThan(10);
  expect(conditions().every((condition) => condition === 'intact')).toBe(true);
  const into = readFileSync(join(log.folder, files[0]?.into ?? ''));
  expect(into.includes('secret')).toBe(false);
});
