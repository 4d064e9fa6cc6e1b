import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import {
  BackupDamageError,
  BackupReader,
} from '../../../../src/persistence/backup/backupReader.js';
import { BackupWriter } from '../../../../src/persistence/backup/backupWriter.js';
import { readWholeFile, systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { ENCODING_PART, TYPE_LIST } from '../../../../src/protocol/wire.js';
import { replayLine, seed } from '../../../support/seed.js';
import { BufferGrowth } from '../support/bufferGrowth.js';
import { fileOf, newFolder, putRecord } from '../support/files.js';
import { GOLDEN_ITEMS, GOLDEN_KEYS, makeGoldenBackup } from '../support/goldenLogs.js';

const FILE = 'test/unit/persistence/backup/backup.ci.test.ts';

interface Item {
  readonly key: string;
  readonly value: string;
  readonly version: bigint;
  readonly expiryMs: number;
  readonly encoding: number;
}

function itemsOf(count: number, maxBytes: number): Item[] {
  const random = seededRandom(seed);
  return Array.from({ length: count }, (_, n) => ({
    key: `key ${n}`,
    value: 'v'.repeat(random.below(maxBytes)),
    version: BigInt(n) + 1n,
    expiryMs: n % 3 === 0 ? 1_750_000_000_000 + n : 0,
    encoding: n % 3,
  }));
}

function backupOf(items: readonly Item[]): Uint8Array {
  const chunks: Uint8Array[] = [];
  const writer = new BackupWriter(new Uint8Array(32).fill(7), 5, (bytes) => {
    chunks.push(bytes.slice());
  });
  for (const { key, value, ...fields } of items) {
    writer.put({ ...fields, kind: 'put' }, Buffer.from(key), Buffer.from(value));
  }
  writer.finish();
  return Buffer.concat(chunks);
}

/** Reads a backup in chunks of at most `chunkBytes`. */
function read(bytes: Uint8Array, chunkBytes: number, maxBlockBytes = 1 << 30) {
  const items: Item[] = [];
  const reader = new BackupReader(maxBlockBytes, (cursor) => {
    items.push({
      key: Buffer.from(cursor.key()).toString(),
      value: Buffer.from(cursor.value()).toString(),
      version: cursor.version(),
      expiryMs: cursor.expiryMs,
      encoding: cursor.encoding,
    });
  });
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    reader.push(bytes.subarray(at, at + chunkBytes));
  }
  reader.finish();
  return { items, reader };
}

test.each([1, 7, 128, 4096, 1 << 20])('round-trips a backup read in chunks of %i bytes', (size) => {
  const items = itemsOf(400, size === 1 ? 200 : 3000);
  items.push({ ...itemsOf(1, 1)[0], key: 'long', value: 'x'.repeat(100_000) } as Item);
  const { items: found, reader } = read(backupOf(items), size);
  expect(found).toEqual(items);
  expect([reader.items, reader.skipped]).toEqual([items.length, 0]);
});

test('round-trips an empty backup', () => {
  expect(read(backupOf([]), 100).items).toEqual([]);
});

test('detects truncation at any byte, and trailing data', () => {
  const bytes = backupOf(itemsOf(20, 100));
  for (let end = 0; end < bytes.length; end++) {
    expect(() => read(bytes.subarray(0, end), 1000)).toThrow(/the footer is missing/);
  }
  expect(() => read(Buffer.concat([bytes, Uint8Array.of(0)]), 1000)).toThrow(
    /data after the footer/,
  );
});

test('detects a flipped bit and emits no record from its block', () => {
  const items = itemsOf(300, 300);
  const bytes = backupOf(items);
  const random = seededRandom(seed);
  for (let run = 0; run < 2000; run++) {
    const wrong = bytes.slice();
    const at = random.below(wrong.length);
    wrong[at] = (wrong[at] ?? 0) ^ (1 << random.below(8));
    const found: string[] = [];
    const reader = new BackupReader(1 << 30, (cursor) => found.push(cursor.key().toString()));
    const readAll = (): void => {
      reader.push(wrong);
      reader.finish();
    };
    expect(readAll, replayLine(FILE)).toThrow(BackupDamageError);
    expect(found.length).toBeLessThan(items.length);
  }
});

test('a collection in parts counts as one item, also without the key', () => {
  const reader = new BackupReader(1 << 30, () => {}, 'verify-only');
  const writer = new BackupWriter(new Uint8Array(32), 0, (it) => reader.push(it), GOLDEN_KEYS);
  const fields = { encoding: TYPE_LIST | ENCODING_PART, version: 1n, expiryMs: 0 };
  for (const kind of ['part', 'part', 'part', 'put'] as const)
    writer.put({ ...fields, kind }, Buffer.from('k'), new Uint8Array(kind === 'put' ? 12 : 7000));
  writer.finish();
  expect(reader.items).toBe(1);
});

test('an encrypted backup can be verified but not read without its key', () => {
  const bytes = makeGoldenBackup(GOLDEN_KEYS);
  const check = (backup: Uint8Array): number => {
    const failOnPut = (): never => {
      throw new Error('unexpected record');
    };
    const reader = new BackupReader(1 << 30, failOnPut, 'verify-only');
    reader.push(backup);
    reader.finish();
    return reader.items;
  };
  expect(check(bytes)).toBe(GOLDEN_ITEMS.length);
  expect(() => read(bytes, 1000)).toThrow(/encrypted with the key/);
  for (let at = 0; at < bytes.length; at += 7) {
    const wrong = bytes.slice();
    wrong[at] = (wrong[at] ?? 0) ^ 4;
    expect(() => check(wrong)).toThrow(BackupDamageError);
    expect(() => check(bytes.subarray(0, at))).toThrow(/the footer is missing/);
  }
});

test('encryption and decryption free their buffers immediately', () => {
  const [key, value] = [Buffer.from('key'), new Uint8Array(60_000)];
  const fields = { kind: 'put', encoding: 0, expiryMs: 0, version: 1n } as const;
  const reader = new BackupReader(1 << 30, () => undefined, GOLDEN_KEYS);
  const send = (bytes: Uint8Array): void => reader.push(bytes);
  const writer = new BackupWriter(new Uint8Array(32), 5, send, GOLDEN_KEYS);
  const growth = new BufferGrowth();
  for (let n = 0; n < 500; n++) {
    writer.put(fields, key, value);
    growth.sample();
  }
  writer.finish();
  expect(reader.items).toBe(500);
  expect(growth.bytes).toBeLessThan(2 ** 20);
});

test('skips oversized blocks and counts their records', () => {
  const [first, , last] = itemsOf(3, 50) as [Item, Item, Item];
  const long = { ...first, key: 'long', value: 'x'.repeat(300_000) };
  for (const size of [999, 1 << 20]) {
    const { items, reader } = read(backupOf([first, long, last]), size, 100_000);
    expect(items).toEqual([first, last]);
    expect(reader.skipped).toBe(1);
  }
});

test('rejects a log file or an unrelated file', () => {
  const folder = newFolder();
  const file = fileOf(folder, 1, [[putRecord(1)]]);
  file.finish();
  file.close();
  const bytes = readWholeFile(systemDevice, logPath(folder, 1));
  expect(() => read(bytes, 1000)).toThrow(/a log file, not a backup/);
  expect(() => read(Buffer.from('{"an":"other file"}'.repeat(20)), 1000)).toThrow(/not a log file/);
});
