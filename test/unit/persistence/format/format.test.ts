import { expect, test } from 'vitest';
import { systemAsyncDevice } from '../../../../src/persistence/disk/asyncDevice.js';
import {
  type Device,
  encryptedDevice,
  systemDevice,
} from '../../../../src/persistence/disk/device.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import {
  BLOCK_HEADER_BYTES,
  finalizeBlock,
  verifyBlock,
} from '../../../../src/persistence/format/block.js';
import { checksum } from '../../../../src/persistence/format/checksum.js';
import {
  decodeFileHeader,
  encodeFileHeader,
  FILE_HEADER_BYTES,
  seedOf,
} from '../../../../src/persistence/format/fileHeader.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import { FOOTER_BYTES, Footer } from '../../../../src/persistence/format/footer.js';
import {
  decodeManifest,
  encodeManifest,
  readManifest,
} from '../../../../src/persistence/format/manifest.js';
import {
  encodeRecord,
  KIND,
  RECORD_HEADER_BYTES,
  RecordCursor,
} from '../../../../src/persistence/format/record.js';
import { scanBlocks } from '../../../../src/persistence/format/verify.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { type RecordLookup, RecordReader } from '../../../../src/persistence/tier/recordReader.js';
import { instantiateCore } from '../../../../src/store/core.js';
import { createMemory, loadCore } from '../../../../src/store/wasm.js';
import { goldenPath } from '../../formats/support/golden.js';
import { fileOf, headerOf, newFolder, putRecord, START_MS, versionAt } from '../support/files.js';
import { GOLDEN_KEYS } from '../support/goldenLogs.js';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

test('the checksum is CRC32C', () => {
  expect(checksum(Buffer.from('123456789'))).toBe(0xe3069283);
  expect(checksum(Buffer.from('56789'), checksum(Buffer.from('1234')))).toBe(0xe3069283);
});

test('the file header has the documented layout', () => {
  const header = headerOf(7, 'compacted');
  const bytes = encodeFileHeader({ ...header, keyId: new Uint8Array(16).fill(0xee) });
  const view = new DataView(bytes.buffer);
  expect(bytes.length).toBe(FILE_HEADER_BYTES);
  expect(Buffer.from(bytes.subarray(0, 8)).toString()).toBe('ORLOPLOG');
  expect(view.getUint16(8, true)).toBe(1);
  expect(view.getUint16(10, true)).toBe(1);
  expect(view.getUint32(12, true)).toBe(7);
  expect(hex(bytes.subarray(16, 32))).toBe(hex(header.node));
  expect(hex(bytes.subarray(32, 64))).toBe(hex(header.salt));
  expect(hex(bytes.subarray(64, 80))).toBe('ee'.repeat(16));
  expect(Number(view.getBigUint64(80, true))).toBe(START_MS);
  expect(hex(bytes.subarray(88, 124))).toBe('00'.repeat(36));
  expect(view.getUint32(124, true)).toBe(checksum(bytes.subarray(0, 124)));
  expect(seedOf(bytes)).toBe(view.getUint32(124, true));
  expect(decodeFileHeader(bytes)).toEqual({ ...header, keyId: new Uint8Array(16).fill(0xee) });
});

test('distinguishes a damaged header, a foreign file and an unknown format', () => {
  const bytes = encodeFileHeader(headerOf(7));
  for (let at = 8; at < FILE_HEADER_BYTES; at++) {
    const damaged = bytes.slice();
    damaged[at] = (damaged[at] ?? 0) ^ 1;
    expect(decodeFileHeader(damaged)).toBe('file header checksum mismatch');
  }
  expect(decodeFileHeader(bytes.subarray(0, 127))).toMatch(/only 127 bytes/);
  expect(decodeFileHeader(new Uint8Array(128))).toBe('not a log file');
  const view = new DataView(bytes.buffer);
  view.setUint16(8, 2, true);
  view.setUint32(124, seedOf(bytes), true);
  expect(decodeFileHeader(bytes)).toBe('the file has format 2; this version reads 1');
});

test('a record has the documented layout', () => {
  const bytes = encodeRecord({
    kind: 'put',
    encoding: 2,
    version: 0x0123456789abcdefn,
    expiryMs: START_MS,
    key: Buffer.from('key'),
    value: Buffer.from('value'),
  });
  const view = new DataView(bytes.buffer);
  expect(view.getUint32(0, true)).toBe(40);
  expect([bytes[4], bytes[5]]).toEqual([1, 2]);
  expect(view.getUint16(6, true)).toBe(3);
  expect(view.getBigUint64(8, true)).toBe(0x0123456789abcdefn);
  expect(Number(view.getBigUint64(16, true))).toBe(START_MS);
  expect(view.getUint32(24, true)).toBe(5);
  expect(view.getUint32(28, true)).toBe(0);
  expect(Buffer.from(bytes.subarray(32)).toString()).toBe('keyvalue');
});

test("record constants match the core's change feed", () => {
  const core = instantiateCore(loadCore('release'), createMemory(2));
  expect(core.constant('RECORD_HEADER_BYTES')).toBe(RECORD_HEADER_BYTES);
  expect(core.constant('RECORD_PUT')).toBe(KIND.put);
  expect(core.constant('RECORD_REMOVE')).toBe(KIND.remove);
  expect(core.constant('RECORD_CLEAR')).toBe(KIND.clear);
  expect(core.constant('RECORD_PURGE')).toBe(KIND.purge);
  expect(core.constant('RECORD_EDIT')).toBe(KIND.edit);
  expect(core.constant('RECORD_FILLER')).toBe(0);
});

test('the record cursor stops at truncated or invalid records', () => {
  const records = [putRecord(1), putRecord(2, 0), putRecord(3, 1000)].map(encodeRecord);
  const bytes = new Uint8Array(Buffer.concat(records));
  const cursor = new RecordCursor();
  const steps = (of: Uint8Array): number => {
    let count = 0;
    cursor.reset(of, 0, of.length);
    while (cursor.next()) count++;
    return count;
  };
  expect(steps(bytes)).toBe(3);
  expect(cursor.problem).toBeUndefined();
  const ends = [64, 64 + 40];
  for (let end = 8; end < bytes.length; end += 8) {
    expect(steps(bytes.subarray(0, end))).toBe(ends.filter((boundary) => boundary <= end).length);
    expect(cursor.problem === undefined).toBe(ends.includes(end));
  }
  for (const [at, value] of [
    [4, 0],
    [4, 99],
    [0, 44],
    [0, 56],
    [6, 200],
    [27, 0xff],
  ] as const) {
    const broken = bytes.slice();
    broken[at] = value;
    expect(steps(broken)).toBe(0);
    expect(cursor.problem).toMatch(/record/);
  }
});

test('a block has the documented layout', () => {
  const record = encodeRecord(putRecord(1));
  const bytes = new Uint8Array(BLOCK_HEADER_BYTES + record.length);
  bytes.set(record, BLOCK_HEADER_BYTES);
  const header = {
    bytes: record.length,
    number: 5,
    synced: 4096,
    records: 1,
    earlyParts: 0,
    flags: 1,
  };
  finalizeBlock(bytes, 0, header, 0xcafe, 8192);
  const view = new DataView(bytes.buffer);
  expect(view.getUint32(0, true)).toBe(checksum(bytes.subarray(4), 0xcafe ^ 8192));
  expect(Buffer.from(bytes.subarray(4, 8)).toString()).toBe('OBLK');
  expect(view.getUint32(8, true)).toBe(record.length);
  expect(view.getUint32(12, true)).toBe(5);
  expect(view.getUint32(16, true)).toBe(4096);
  expect(view.getUint32(20, true)).toBe(1);
  expect(view.getUint16(24, true)).toBe(1);
  expect(hex(bytes.subarray(26, 32))).toBe('00'.repeat(6));
  expect(verifyBlock(bytes, 0, 0xcafe, 8192)).toEqual(header);
  expect(verifyBlock(bytes, 0, 0xcafe, 8200)).toBe('block checksum mismatch');
  expect(verifyBlock(bytes, 0, 0xcaff, 8192)).toBe('block checksum mismatch');
});

test('the footer counts records and has the documented layout', () => {
  const folder = newFolder();
  const clear = { ...putRecord(9, 0), kind: 'clear', key: new Uint8Array(0) } as const;
  const removal = { ...putRecord(4, 0), kind: 'remove' } as const;
  const purge = { ...putRecord(1, 0), kind: 'purge' } as const;
  const file = fileOf(folder, 1, [
    [putRecord(2), putRecord(7), { ...putRecord(8), kind: 'edit' }],
    [removal, clear, purge],
  ]);
  const { footer } = file;
  const encoded = footer.encode();
  expect(encoded.length).toBe(FOOTER_BYTES);
  for (const each of [footer, Footer.decode(encoded)]) {
    expect(each).toMatchObject({
      records: 6,
      puts: 2,
      removes: 1,
      edits: 1,
      clears: 1,
      bytes: 232,
    });
    expect(each?.purges).toBe(1);
    expect(each?.minVersion).toBe(versionAt(START_MS + 2));
    expect(each?.maxVersion).toBe(versionAt(START_MS + 9));
    expect(each?.clearVersions[clear.encoding]).toBe(versionAt(START_MS + 9));
    expect(each?.ages.bytes.reduce((sum, bytes) => sum + bytes, 0)).toBe(232);
  }
  expect(Footer.decode(encoded.subarray(1))).toBeUndefined();
  const view = new DataView(encoded.buffer);
  expect([0, 4, 8, 12, 448].map((at) => view.getUint32(at, true))).toEqual([6, 2, 1, 1, 1]);
  expect(view.getBigUint64(16, true)).toBe(232n);
  expect(view.getBigUint64(24, true)).toBe(versionAt(START_MS + 2));
  expect(view.getBigUint64(32, true)).toBe(versionAt(START_MS + 9));
  expect(Number(view.getBigUint64(40, true))).toBe(START_MS + 2);
  expect(view.getBigUint64(312 + 8 * clear.encoding, true)).toBe(versionAt(START_MS + 9));
  file.close();
});

test('the manifest round-trips, and any edit or truncation is detected', () => {
  const manifest = {
    node: Uint8Array.from({ length: 16 }, (_, index) => index * 16),
    next: 9,
    floor: 77n,
    files: [{ number: 6, end: 1_048_576, footer: new Footer() }, { number: 8 }],
  };
  const text = encodeManifest(manifest);
  const footer = Buffer.from(new Footer().encode()).toString('base64');
  expect(text.split('\n')[0]).toBe(
    '{"format":1,"node":"00102030405060708090a0b0c0d0e0f0","next":9,"floor":"77",' +
      `"files":[{"number":6,"end":1048576,"summary":"${footer}"},{"number":8}]}`,
  );
  expect(decodeManifest(text)).toEqual(manifest);
  for (let at = 0; at < text.length; at++) {
    const changed = `${text.slice(0, at)}${text[at] === '1' ? '2' : '1'}${text.slice(at + 1)}`;
    expect(decodeManifest(changed)).toBeTypeOf('string');
    expect(decodeManifest(text.slice(0, at))).toBeTypeOf('string');
  }
});

test('rejects a manifest with invalid file numbers', () => {
  const node = new Uint8Array(16);
  const decodeWith = (next: number, number: number): unknown =>
    decodeManifest(encodeManifest({ node, next, floor: 0n, files: [{ number }] }));
  expect(decodeWith(9, 8)).toBeTypeOf('object');
  expect(decodeWith(8, 8)).toMatch(/invalid file entry/);
  expect(decodeWith(9, 0)).toMatch(/invalid file entry/);
  expect(decodeWith(0, 0)).toMatch(/invalid file list/);
});

const encrypted = encryptedDevice(GOLDEN_KEYS);
const [ORDINARY, COMPACTED] = [
  [
    ['intact', 4, 0],
    ['torn', 4, 1],
  ],
  [
    ['intact', 4, 0],
    ['intact', 2, 1],
    ['torn', 3, 1],
  ],
];

test.each([
  ['format-1', systemDevice, ORDINARY],
  ['format-1-encrypted', encrypted, ORDINARY],
  ['format-1-compacted', systemDevice, COMPACTED],
  ['format-1-compacted-encrypted', encrypted, COMPACTED],
] as const)('inspects the golden files of %s', (golden, device, found) => {
  const { files } = inspectFolder(device, goldenPath(golden));
  const seen = files.map(({ condition, footer }) => [condition, footer.puts, footer.clears]);
  expect(seen).toEqual(found);
});

/** Returns a lookup for each put in a file. */
function lookupsIn(device: Device, folder: string, number: number, end?: number): RecordLookup[] {
  const scan = new FileScan(device, logPath(folder, number), end);
  const lookups: RecordLookup[] = [];
  scanBlocks(scan, (cursor) => {
    while (cursor.next()) {
      if (cursor.kind !== 'put') continue;
      const [key, version] = [cursor.key().slice(), cursor.version()];
      lookups.push({ file: number, offset: scan.offset, key, version, length: cursor.valueLength });
    }
  });
  scan.close();
  return lookups;
}

test.each([
  ['format-1-compacted', systemDevice, NO_KEYS],
  ['format-1-compacted-encrypted', encrypted, GOLDEN_KEYS],
] as const)('the disk tier reads the values of %s', async (golden, device, keys) => {
  const folder = goldenPath(golden);
  const reader = new RecordReader({ device: systemAsyncDevice, folder, keys });
  const { files } = readManifest(device, folder) ?? { files: [] };
  const lookups = files.flatMap(({ number, end }) => lookupsIn(device, folder, number, end));
  const values = await Promise.all(lookups.map((lookup) => reader.read(lookup, textOf)));
  const numbers = [1, 2, 3, 4, 5001, 5002, 6000, 6001, 6002];
  const lengths = [20, 100, 20, 7, 300, 1000, 20, 0, 20_000];
  const wanted = numbers.map((n, at) => textOf(putRecord(n, lengths[at]).value));
  expect(values).toEqual(wanted);
  reader.close();
});
