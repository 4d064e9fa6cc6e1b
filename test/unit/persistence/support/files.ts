/** Builds log files for tests with the production writer. */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import type { FileHeader, Purpose } from '../../../../src/persistence/format/fileHeader.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import { LogFile } from '../../../../src/persistence/format/logFile.js';
import { encodeRecord, type LogRecord } from '../../../../src/persistence/format/record.js';
import { scanBlocks } from '../../../../src/persistence/format/verify.js';
import { tempDir } from '../../../support/tempDir.js';

/** Base time for test versions, in Unix ms. */
export const START_MS = 1_750_000_000_000;

/** Prefer tmpfs, because these tests sync thousands of times. */
const TEMP_ROOT = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

/** Creates a temporary folder that is removed after the test. */
export const newFolder = (): string => tempDir(TEMP_ROOT);

export const versionAt = (timeMs: number): bigint => BigInt(timeMs) << 22n;

/** A put for `key ${n}` with a value unique to that key. */
export function putRecord(n: number, valueBytes = 20, timeMs = START_MS + n): LogRecord {
  const value = Buffer.alloc(valueBytes, `value ${n} `);
  const key = Buffer.from(`key ${n}`);
  return { kind: 'put', encoding: 1, version: versionAt(timeMs), expiryMs: 0, key, value };
}

/** The value of an edit record, with a ticket of 0. */
export function editValue(previous: bigint, digest: bigint, operations: readonly number[]): Buffer {
  const header = new Uint8Array(BigUint64Array.of(0n, previous, digest).buffer);
  return Buffer.concat([header, Uint8Array.from(operations)]);
}

/** A deterministic file header. */
export function headerOf(number: number, purpose: Purpose = 'feed'): FileHeader {
  const node = Uint8Array.from({ length: 16 }, (_, index) => index);
  const salt = Uint8Array.from({ length: 32 }, (_, index) => (number * 31 + index * 7) & 0xff);
  return { purpose, number, node, salt, keyId: new Uint8Array(16), createdMs: START_MS };
}

/** Creates a file with the given blocks, flushed but without a footer. */
export function fileOf(
  folder: string,
  number: number,
  blocks: readonly (readonly LogRecord[])[],
  device: Device = systemDevice,
  purpose: Purpose = 'feed',
): LogFile {
  const file = LogFile.create(device, folder, headerOf(number, purpose));
  for (const records of blocks) {
    for (const record of records) file.add(encodeRecord(record));
    file.closeBlock();
  }
  file.flush();
  return file;
}

/** Returns the keys in a file's valid prefix, and how the scan ended. */
export function readKeys(
  folder: string,
  number: number,
): { keys: string[]; ended: string; next: number; problem: string } {
  const scan = new FileScan(systemDevice, logPath(folder, number));
  const keys: string[] = [];
  scanBlocks(scan, (cursor) => {
    while (cursor.next())
      if (cursor.kind !== 'footer') keys.push(Buffer.from(cursor.key()).toString());
  });
  scan.close();
  return { keys, ended: String(scan.ended), next: scan.next, problem: scan.problem };
}
