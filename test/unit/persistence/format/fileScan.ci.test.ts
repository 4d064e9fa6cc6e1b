import { readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { BLOCK_HEADER_BYTES } from '../../../../src/persistence/format/block.js';
import { FILE_HEADER_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { encodeRecord, recordBytes } from '../../../../src/persistence/format/record.js';
import { type FileReport, verifyFile } from '../../../../src/persistence/format/verify.js';
import { replayLine, seed } from '../../../support/seed.js';
import { bySet, sampleOf } from '../../../support/sets.js';
import { fileOf, newFolder, putRecord, readKeys } from '../support/files.js';

const FILE = 'test/unit/persistence/format/fileScan.ci.test.ts';
const keysTo = (count: number): string[] => Array.from({ length: count }, (_, n) => `key ${n}`);

const verify = (folder: string, active = true, end?: number): FileReport =>
  verifyFile(systemDevice, folder, end === undefined ? { number: 1 } : { number: 1, end }, active);

/** Writes blocks of one record each and returns their end offsets. */
function writeBlocks(folder: string, blocks: number, syncEvery = 0): number[] {
  const file = fileOf(folder, 1, []);
  const ends: number[] = [];
  for (let n = 0; n < blocks; n++) {
    file.add(encodeRecord(putRecord(n % 10, 50 + n)));
    file.closeBlock();
    file.flush();
    ends.push(file.length);
    if (syncEvery > 0 && n % syncEvery === syncEvery - 1) file.sync();
  }
  file.close();
  return ends;
}

test('a finished file is intact and ends with its footer', () => {
  const folder = newFolder();
  const file = fileOf(folder, 1, [[putRecord(0), putRecord(1)], [putRecord(2)]]);
  file.finish();
  file.close();
  expect(readKeys(folder, 1)).toMatchObject({ keys: keysTo(3), ended: 'last' });
  const { condition, blocks, footer } = verify(folder, false);
  expect({ condition, blocks, puts: footer.puts }).toEqual({
    condition: 'intact',
    blocks: 3,
    puts: 3,
  });
});

test('a file without a footer must be active or have its end in the manifest', () => {
  const folder = newFolder();
  const file = fileOf(folder, 1, [[putRecord(0)]]);
  const { length } = file;
  file.close();
  expect(verify(folder, true)).toMatchObject({ condition: 'torn', end: length, problem: '' });
  expect(verify(folder, false).condition).toBe('damaged');
  expect(verify(folder, false, length).condition).toBe('intact');
  expect(verify(folder, false, length - 8).condition).toBe('damaged');
  expect(verify(folder, false, length + 8).condition).toBe('intact');
});

test('reads blocks larger than the buffer and records larger than a block', () => {
  const folder = newFolder();
  const sizes = [10, 3_000_000, 20_000, 1_048_576, 0, 16_384, 2_097_152 - 100];
  const file = fileOf(folder, 1, [sizes.map((bytes, n) => putRecord(n, bytes))]);
  file.finish();
  file.close();
  const { keys, ended } = readKeys(folder, 1);
  expect({ keys, ended }).toEqual({ keys: keysTo(sizes.length), ended: 'last' });
});

test('truncation at any byte yields exactly the complete blocks', () => {
  const folder = newFolder();
  const ends = writeBlocks(folder, bySet({ ci: 8, nightly: 40 }));
  const path = logPath(folder, 1);
  for (let length = statSync(path).size; length >= FILE_HEADER_BYTES; length--) {
    truncateSync(path, length);
    const validBlocks = ends.filter((end) => end <= length).length;
    const { blocks, condition, end } = verify(folder);
    expect({ blocks, condition }).toEqual({ blocks: validBlocks, condition: 'torn' });
    expect(end).toBe(validBlocks === 0 ? FILE_HEADER_BYTES : ends[validBlocks - 1]);
  }
  truncateSync(path, FILE_HEADER_BYTES - 1);
  expect(verify(folder)).toMatchObject({ condition: 'damaged', blocks: 0, purpose: undefined });
});

test('detects every single-bit flip', () => {
  const folder = newFolder();
  writeBlocks(folder, 4, 1);
  const path = logPath(folder, 1);
  const bytes = readFileSync(path);
  const before = verify(folder);
  // This stride reaches every byte, and each position of a bit.
  for (const bit of sampleOf([...Array(bytes.length * 8).keys()], 7)) {
    const at = bit >> 3;
    bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit & 7));
    writeFileSync(path, bytes);
    const { blocks, end, condition } = verify(folder);
    expect(blocks).toBeLessThan(before.blocks);
    expect(end).toBeLessThanOrEqual(at);
    // No later block proves that the last one was synced.
    expect(condition).toBe(
      at < before.end - BLOCK_HEADER_BYTES - recordBytes(5, 53) ? 'damaged' : 'torn',
    );
    bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit & 7));
  }
});

test('losing unsynced pages in any order is a torn write, not damage', () => {
  const folder = newFolder();
  const path = logPath(folder, 1);
  const random = seededRandom(seed);
  for (let round = 0; round < 120; round++) {
    const syncEvery = 1 + random.below(30);
    const ends = writeBlocks(folder, 25, syncEvery);
    const bytes = readFileSync(path);
    const synced = ends[Math.floor(25 / syncEvery) * syncEvery - 1] ?? FILE_HEADER_BYTES;
    const page = random.below(2) === 0 ? 512 : 64;
    const from = round % 2 === 0 ? synced : FILE_HEADER_BYTES;
    let lost = bytes.length;
    for (let at = from; at < bytes.length; at = at - (at % page) + page) {
      if (random.below(4) !== 0) continue;
      const to = Math.min(bytes.length, at - (at % page) + page);
      bytes.fill(0, at, to);
      lost = Math.min(lost, at);
    }
    writeFileSync(path, bytes);
    const { condition, end, blocks } = verify(folder);
    const validBlocks = ends.filter((each) => each <= lost).length;
    expect(blocks, replayLine(FILE)).toBe(validBlocks);
    expect(end).toBe(validBlocks === 0 ? FILE_HEADER_BYTES : ends[validBlocks - 1]);
    if (round % 2 === 0) expect(condition, replayLine(FILE)).toBe('torn');
  }
});

test('rejects misplaced blocks and blocks from another file', () => {
  const folder = newFolder();
  const file = fileOf(folder, 1, [[putRecord(0)], [putRecord(1)], [putRecord(2)]]);
  file.close();
  const path = logPath(folder, 1);
  const bytes = readFileSync(path);
  const length = BLOCK_HEADER_BYTES + recordBytes(5, 20);
  const block = (n: number): Buffer =>
    bytes.subarray(FILE_HEADER_BYTES + n * length, FILE_HEADER_BYTES + (n + 1) * length);
  const swapped = [bytes.subarray(0, FILE_HEADER_BYTES), block(0), block(2), block(1)];
  writeFileSync(path, Buffer.concat(swapped));
  expect(readKeys(folder, 1)).toMatchObject({ keys: ['key 0'], ended: 'broken' });
  writeFileSync(path, Buffer.concat([bytes.subarray(0, FILE_HEADER_BYTES), block(1)]));
  expect(readKeys(folder, 1)).toMatchObject({ keys: [], ended: 'broken' });
  const other = fileOf(folder, 2, [[putRecord(0)], [putRecord(1)], [putRecord(2)]]);
  other.close();
  const foreign = readFileSync(logPath(folder, 2)).subarray(FILE_HEADER_BYTES + length);
  writeFileSync(path, Buffer.concat([bytes.subarray(0, FILE_HEADER_BYTES + length), foreign]));
  expect(verify(folder)).toMatchObject({
    condition: 'torn',
    blocks: 1,
    trailingBlocks: { blocks: 0 },
  });
});

test('ignores block-like bytes inside a value', () => {
  const folder = newFolder();
  const donor = fileOf(folder, 2, [[putRecord(0)]]);
  donor.close();
  const embeddedBlock = readFileSync(logPath(folder, 2)).subarray(FILE_HEADER_BYTES);
  const record = { ...putRecord(1), value: Buffer.concat(Array(200).fill(embeddedBlock)) };
  const file = fileOf(folder, 1, [[putRecord(0)]]);
  file.sync();
  file.add(encodeRecord(record));
  file.flush();
  const end = file.length;
  file.close();
  truncateSync(logPath(folder, 1), end - 8);
  expect(verify(folder)).toMatchObject({
    condition: 'torn',
    blocks: 1,
    trailingBlocks: { blocks: 0 },
  });
});

test('data after the footer is damage', () => {
  const folder = newFolder();
  const file = fileOf(folder, 1, [[putRecord(0)]]);
  file.finish();
  const { length } = file;
  file.close();
  truncateSync(logPath(folder, 1), length + 8);
  expect(verify(folder, true)).toMatchObject({ end: length, blocks: 2 });
  expect(verify(folder, false).condition).toBe('damaged');
});
