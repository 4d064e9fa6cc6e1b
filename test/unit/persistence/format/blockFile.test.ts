import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import {
  DataKeys,
  KEY_BYTES,
  NO_KEYS,
  TAG_BYTES,
} from '../../../../src/persistence/disk/encryption.js';
import {
  BLOCK_FILE_HEADER_BYTES,
  BlockWriter,
  encodeBlock,
  readBlocks,
} from '../../../../src/persistence/format/blockFile.js';

const MAGIC = 0x54534554;
const KEYS = new DataKeys([new Uint8Array(KEY_BYTES).fill(7)]);
const random = seededRandom(1);
const part = (...bytes: number[]): Uint8Array => Uint8Array.from(bytes);

/** Builds a file with the given block numbers. Each payload is the number followed by 99. */
function fileOf(keys: DataKeys, numbers: readonly number[]): Buffer {
  const { header } = new BlockWriter(MAGIC, keys, random);
  const salt = header.subarray(8, 40);
  const cipher = keys.cipherOf(keys.activeKeyId, salt, '');
  let file = Buffer.from(header);
  for (const number of numbers) {
    const block = encodeBlock([part(number), part(99)], cipher, number, file.length);
    file = Buffer.concat([file, block]);
  }
  return file;
}

function contentsOf(keys: DataKeys, file: Uint8Array): number[][] {
  return [...readBlocks(MAGIC, file, keys, 'a file')].map(([bytes]) => [...bytes]);
}

describe.each([
  ['unencrypted', NO_KEYS, 0],
  ['encrypted', KEYS, TAG_BYTES],
])('block file, %s', (_, keys, tagBytes) => {
  test('round-trips payloads and ignores a file with another magic', () => {
    const file = fileOf(keys, [0, 1, 2]);
    expect(contentsOf(keys, file)).toEqual([0, 1, 2].map((number) => [number, 99]));
    expect(file.length).toBe(BLOCK_FILE_HEADER_BYTES + 3 * (8 + 2 + tagBytes));
    expect([...readBlocks(MAGIC + 1, file, keys, 'a file')]).toEqual([]);
    expect(contentsOf(keys, fileOf(keys, []))).toEqual([]);
  });

  test('rejects swapped blocks', () => {
    const file = fileOf(keys, [0, 1]);
    const secondAt = BLOCK_FILE_HEADER_BYTES + 10 + tagBytes;
    const swapped = Buffer.concat([
      file.subarray(0, BLOCK_FILE_HEADER_BYTES),
      file.subarray(secondAt),
      file.subarray(BLOCK_FILE_HEADER_BYTES, secondAt),
    ]);
    expect(contentsOf(keys, swapped)).toEqual([]);
  });
});

describe('encrypted block file', () => {
  test('rejects a block encrypted with the wrong block number', () => {
    expect(contentsOf(KEYS, fileOf(KEYS, [1, 0]))).toEqual([]);
    expect(contentsOf(KEYS, fileOf(KEYS, [0, 2]))).toEqual([[0, 99]]);
  });

  test('rejects a block from another file with the same node key', () => {
    const [one, other] = [fileOf(KEYS, [0]), fileOf(KEYS, [0])];
    expect(one.equals(other)).toBe(false);
    const mixed = [
      one.subarray(0, BLOCK_FILE_HEADER_BYTES),
      other.subarray(BLOCK_FILE_HEADER_BYTES),
    ];
    expect(contentsOf(KEYS, Buffer.concat(mixed))).toEqual([]);
  });

  test('cannot be read without its key', () => {
    const file = fileOf(KEYS, [0]);
    expect(() => contentsOf(NO_KEYS, file)).toThrow(/a file is encrypted .* no key was given/);
  });
});
