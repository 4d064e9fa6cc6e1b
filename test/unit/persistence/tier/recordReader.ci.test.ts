import { readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import {
  type AsyncDevice,
  systemAsyncDevice,
} from '../../../../src/persistence/disk/asyncDevice.js';
import { encryptedDevice } from '../../../../src/persistence/disk/device.js';
import { DataKeys, KEY_BYTES, NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { BLOCK_BYTES, LogFile } from '../../../../src/persistence/format/logFile.js';
import { encodeRecord } from '../../../../src/persistence/format/record.js';
import { type RecordLookup, RecordReader } from '../../../../src/persistence/tier/recordReader.js';
import { BufferGrowth } from '../support/bufferGrowth.js';
import { headerOf, newFolder } from '../support/files.js';

interface Written {
  readonly folder: string;
  readonly lookups: readonly RecordLookup[];
}

function flipByte(path: string, at: number): void {
  const bytes = readFileSync(path);
  bytes[at] = (bytes[at] ?? 0) ^ 0x10;
  writeFileSync(path, bytes);
}

const valueFor = (n: number, length: number): Uint8Array =>
  Uint8Array.from({ length }, (_, at) => (at * 31 + n) & 0xff);

/** Writes a log file with one record per length, and returns the lookups for them. */
function write(
  folder: string,
  number: number,
  lengths: readonly number[],
  keys = NO_KEYS,
): Written {
  const file = LogFile.create(encryptedDevice(keys), folder, headerOf(number));
  const lookups: RecordLookup[] = [];
  file.onRecord = (cursor, offset) => {
    const { valueLength: length } = cursor;
    const key = cursor.key().slice();
    lookups.push({ file: number, offset, key, version: cursor.version(), length });
  };
  lengths.forEach((length, n) => {
    const fields = { kind: 'put', encoding: 0, version: BigInt(n + 7), expiryMs: 0 } as const;
    const key = Buffer.from(`key ${n}`);
    file.add(encodeRecord({ ...fields, key, value: valueFor(n, length) }));
  });
  file.onRecord = undefined;
  file.finish();
  file.close();
  return { folder, lookups };
}

function open(
  folder: string,
  device: AsyncDevice = systemAsyncDevice,
  keys = NO_KEYS,
): RecordReader {
  return new RecordReader({ device, folder, keys });
}

const read = (
  reader: RecordReader,
  sought: RecordLookup | undefined,
): Promise<Uint8Array | undefined> =>
  sought === undefined ? Promise.reject(new Error('none')) : reader.read(sought, (v) => v.slice());

test('reads small and large records', async () => {
  const lengths = [256, 1000, 1, 16_000, BLOCK_BYTES, 70_000, 300, 1 << 20, 256];
  const { folder, lookups } = write(newFolder(), 3, lengths);
  expect(lookups).toHaveLength(lengths.length);
  const reader = open(folder);
  const values = await Promise.all(lookups.map((each) => read(reader, each)));
  values.forEach((value, n) => {
    const wanted = valueFor(n, lengths[n] ?? 0);
    expect([n, Buffer.compare(value ?? Buffer.of(), wanted)]).toEqual([n, 0]);
  });
  reader.close();
});

test('reads the later of two values of one version in a block', async () => {
  const folder = newFolder();
  const file = LogFile.create(encryptedDevice(NO_KEYS), folder, headerOf(3));
  const item = { key: Buffer.from('key'), version: 7n };
  const lookup = { ...item, file: 3, offset: 0, length: 300 };
  file.onRecord = (_, offset) => Object.assign(lookup, { offset });
  for (const value of [valueFor(1, 300), valueFor(2, 300)])
    file.add(encodeRecord({ ...item, kind: 'put', encoding: 0, expiryMs: 0, value }));
  file.onRecord = undefined;
  file.finish();
  file.close();
  const reader = open(folder);
  expect(await read(reader, lookup)).toEqual(valueFor(2, 300));
  reader.close();
});

test('frees decryption buffers immediately', async () => {
  const keys = new DataKeys([new Uint8Array(KEY_BYTES)]);
  const { folder, lookups } = write(newFolder(), 3, Array(1000).fill(10_000), keys);
  const reader = open(folder, systemAsyncDevice, keys);
  const growth = new BufferGrowth();
  for (const each of lookups) {
    expect(await reader.read(each, ({ length }) => length)).toBe(10_000);
    growth.sample();
  }
  reader.close();
  expect(growth.bytes).toBeLessThan(2 ** 20);
});

test('reads an encrypted file only with the right key', async () => {
  const keyOf = (byte: number): Uint8Array => new Uint8Array(KEY_BYTES).fill(byte);
  const lengths = [256, BLOCK_BYTES, 70_000, 300];
  const { folder, lookups } = write(newFolder(), 3, lengths, new DataKeys([keyOf(1)]));
  const reader = open(folder, systemAsyncDevice, new DataKeys([keyOf(2), keyOf(1)]));
  for (const [n, each] of lookups.entries()) {
    const value = (await read(reader, each)) ?? Buffer.of();
    expect([n, Buffer.compare(value, valueFor(n, lengths[n] ?? 0))]).toEqual([n, 0]);
  }
  reader.close();
  for (const keys of [NO_KEYS, new DataKeys([keyOf(2)])]) {
    await expect(read(open(folder, systemAsyncDevice, keys), lookups[0])).rejects.toThrow('key');
  }
});

test('reads from the active file while it grows', async () => {
  const folder = newFolder();
  const file = LogFile.create(encryptedDevice(NO_KEYS), folder, headerOf(1));
  let offset = 0;
  file.onRecord = (_, at) => {
    offset = at;
  };
  const key = Buffer.from('key');
  for (let n = 0; n < 3; n++) {
    const fields = { kind: 'put', encoding: 0, version: BigInt(n), expiryMs: 0 } as const;
    file.add(encodeRecord({ ...fields, key, value: valueFor(n, 500) }));
    file.flush();
    const reader = open(folder);
    const value = await read(reader, { file: 1, offset, key, version: BigInt(n), length: 500 });
    expect(value).toEqual(valueFor(n, 500));
    reader.close();
  }
  file.close();
});

test('finds nothing if the key, version, length or offset differs', async () => {
  const { folder, lookups } = write(newFolder(), 1, [400, 400, 20_000, 400]);
  const reader = open(folder);
  const [first] = lookups;
  if (first === undefined) throw new Error('nothing was written');
  for (const wrong of [
    { key: Buffer.from('key 1') },
    { version: 8n },
    { length: 401 },
    { length: 20_000 },
    { offset: lookups[2]?.offset ?? 0 },
    { offset: first.offset + 8 },
    { offset: 8 },
    { offset: 1 << 30 },
  ]) {
    expect(await read(reader, { ...first, ...wrong })).toBeUndefined();
  }
  expect(await read(reader, first)).toEqual(valueFor(0, 400));
  reader.close();
});

test('detects a flipped bit anywhere in the block', async () => {
  const { folder, lookups } = write(newFolder(), 1, [300]);
  const [first] = lookups;
  const at = first?.offset ?? 0;
  for (let byte = at; byte < at + 32 + 340; byte += 7) {
    flipByte(logPath(folder, 1), byte);
    const reader = open(folder);
    expect(await read(reader, first)).toBeUndefined();
    reader.close();
    flipByte(logPath(folder, 1), byte);
  }
  const reader = open(folder);
  expect(await read(reader, first)).toEqual(valueFor(0, 300));
  reader.close();
});

test('finds nothing in a truncated or misnumbered file', async () => {
  const { folder, lookups } = write(newFolder(), 1, [300, 300]);
  renameSync(logPath(folder, 1), logPath(folder, 2));
  const reader = open(folder);
  const [first] = lookups;
  if (first === undefined) throw new Error('nothing was written');
  expect(await read(reader, { ...first, file: 2 })).toBeUndefined();
  renameSync(logPath(folder, 2), logPath(folder, 1));
  truncateSync(logPath(folder, 1), first.offset + 100);
  expect(await read(reader, first)).toBeUndefined();
  truncateSync(logPath(folder, 1), 20);
  reader.close();
  expect(await read(reader, first)).toBeUndefined();
});

test('rejects for a missing file and retries on the next read', async () => {
  const folder = newFolder();
  const reader = open(folder);
  const sought = { file: 1, offset: 128, key: Buffer.from('key 0'), version: 7n, length: 300 };
  await expect(read(reader, sought)).rejects.toMatchObject({ code: 'ENOENT' });
  write(folder, 1, [300]);
  expect(await read(reader, sought)).toEqual(valueFor(0, 300));
  // An open file stays readable after it is unlinked.
  rmSync(logPath(folder, 1));
  expect(await read(reader, sought)).toEqual(valueFor(0, 300));
  reader.closeIdle();
  expect(await read(reader, sought)).toEqual(valueFor(0, 300));
  reader.closeIdle();
  reader.closeIdle();
  await expect(read(reader, sought)).rejects.toMatchObject({ code: 'ENOENT' });
});

test('caches open files and closes those beyond the limit', async () => {
  const folder = newFolder();
  let opened = 0;
  let closed = 0;
  const device: AsyncDevice = {
    async openToRead(path) {
      opened++;
      const file = await systemAsyncDevice.openToRead(path);
      const close = (): void => {
        closed++;
        file.close();
      };
      return { read: (bytes, length, offset) => file.read(bytes, length, offset), close };
    },
  };
  const reader = open(folder, device);
  const all = Array.from({ length: 100 }, (_, n) => write(folder, n + 1, [300]).lookups[0]);
  await Promise.all(Array.from({ length: 20 }, () => read(reader, all[0])));
  expect(opened).toBe(1);
  for (const sought of all) expect(await read(reader, sought)).toEqual(valueFor(0, 300));
  expect(opened).toBe(100);
  await expect.poll(() => closed).toBe(100 - 64);
  reader.close();
  await expect.poll(() => closed).toBe(100);
});
