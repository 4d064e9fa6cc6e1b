/** The deterministic logs and backups whose bytes are in `test/unit/formats/golden`. */
import { BackupWriter } from '../../../../src/persistence/backup/backupWriter.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { DataKeys, NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { replaceManifest } from '../../../../src/persistence/format/manifest.js';
import type { LogRecord } from '../../../../src/persistence/format/record.js';
import { TYPE_SET } from '../../../../src/protocol/wire.js';
import { editValue, fileOf, headerOf, putRecord, START_MS, versionAt } from './files.js';

const clearAt = (timeMs: number): LogRecord => ({
  kind: 'clear',
  encoding: 0,
  version: versionAt(timeMs),
  expiryMs: 0,
  key: new Uint8Array(0),
  value: new Uint8Array(0),
});

/** A remove, a clear, a value with an expiry, an empty value, and one larger than a block. */
const SPECIAL: readonly LogRecord[] = [
  { ...putRecord(3, 0), kind: 'remove', encoding: 0 },
  clearAt(START_MS + 5000),
  { ...putRecord(6000), expiryMs: START_MS + 86_400_000, encoding: 2 },
  putRecord(6001, 0),
  putRecord(6002, 20_000),
];

const EDIT_PUT = 1;

/** Adds the member `m` to a set. */
const EDIT: LogRecord = {
  ...putRecord(7001),
  kind: 'edit',
  encoding: TYPE_SET,
  value: editValue(versionAt(START_MS + 7000), 0x0123456789abcdefn, [EDIT_PUT, 1, 0x6d]),
};

const BLOCKS = [[putRecord(1), putRecord(2, 100), putRecord(3)], [putRecord(4, 7)]];

/** The blocks of each log file, by its number. */
export const GOLDEN_BLOCKS = {
  1: BLOCKS,
  2: [SPECIAL, [putRecord(7000), EDIT]],
  5: BLOCKS,
  8: [[clearAt(START_MS + 4000), putRecord(5001, 300)], [putRecord(5002, 1000)]],
  9: [SPECIAL],
};

export const GOLDEN_KEY = Uint8Array.from({ length: 32 }, (_, index) => index * 5 + 1);
export const GOLDEN_KEYS = new DataKeys([GOLDEN_KEY]);

/** A manifest otherwise has the creation time of its file. */
const WITHOUT_BIRTH_TIMES: Device = { ...systemDevice, birthOf: () => undefined };

/** Writes a log with one finished and one unfinished file. */
export function makeGolden(folder: string, device: Device = systemDevice): void {
  const ended = fileOf(folder, 1, GOLDEN_BLOCKS[1], device);
  ended.finish();
  ended.close();
  const open = fileOf(folder, 2, GOLDEN_BLOCKS[2], device);
  open.sync();
  open.close();
  const { node } = headerOf(1);
  replaceManifest(WITHOUT_BIRTH_TIMES, folder, {
    node,
    next: 3,
    floor: 0n,
    files: [{ number: 1 }, { number: 2 }],
  });
}

/**
 * Writes a log as after a crash, a restart and a compaction: a file without a footer whose end is
 * in the manifest, a compacted file, and the active file.
 */
export function makeGoldenCompacted(folder: string, device: Device = systemDevice): void {
  const torn = fileOf(folder, 5, GOLDEN_BLOCKS[5], device);
  const [end, footer] = [torn.length, torn.footer];
  torn.close();
  const compacted = fileOf(folder, 8, GOLDEN_BLOCKS[8], device, 'compacted');
  compacted.finish();
  compacted.close();
  fileOf(folder, 9, GOLDEN_BLOCKS[9], device).close();
  replaceManifest(WITHOUT_BIRTH_TIMES, folder, {
    node: headerOf(1).node,
    next: 10,
    floor: versionAt(START_MS + 4500),
    files: [{ number: 5, end, footer }, { number: 8 }, { number: 9 }],
  });
}

export const GOLDEN_ITEMS: readonly LogRecord[] = [
  putRecord(1),
  { ...putRecord(2), expiryMs: 4_102_444_800_000, encoding: 2 },
  putRecord(3, 0),
  putRecord(4, 20_000),
  putRecord(5, 300),
];

export function makeGoldenBackup(keys: DataKeys = NO_KEYS): Uint8Array {
  const pieces: Uint8Array[] = [];
  const { salt } = headerOf(0);
  const writer = new BackupWriter(salt, START_MS, (bytes) => void pieces.push(bytes.slice()), keys);
  for (const { key, value, ...fields } of GOLDEN_ITEMS) writer.put(fields, key, value);
  writer.finish();
  return new Uint8Array(Buffer.concat(pieces));
}
