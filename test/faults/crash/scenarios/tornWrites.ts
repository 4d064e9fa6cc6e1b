/**
 * Corrupts log files directly: truncates the active file at every byte of its last 64 KiB, drops or
 * swaps disk blocks written since the last sync, and flips bits anywhere. Opening the log must
 * either recover exactly the records before the first damaged byte, or fail. It must not fail for
 * damage that a power loss can explain.
 *
 *   file 1, closed │ file 2: header │ block … block │ block … block
 *                                                synced           end
 */
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { logPath, MANIFEST } from '../../../../src/persistence/disk/fileNames.js';
import { LogDamageError } from '../../../../src/persistence/format/damage.js';
import type { FileHeader } from '../../../../src/persistence/format/fileHeader.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import { LogFile } from '../../../../src/persistence/format/logFile.js';
import { replaceManifest } from '../../../../src/persistence/format/manifest.js';
import { encodeRecord } from '../../../../src/persistence/format/record.js';
import { scanBlocks } from '../../../../src/persistence/format/verify.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { MemoryDevice } from '../memoryDevice.js';
import { emptyResults, type Results, recordFailure } from '../oracle.js';

export interface TornOptions {
  readonly seed: number;
  /** The distance in bytes between truncation points. */
  readonly step: number;
  /** The number of rounds of random block damage and bit flips. */
  readonly rounds: number;
}

const FOLDER = '/log';
const CUT_BYTES = 65_536;
const FIRST_RECORDS = 40;
const RECORDS = 500;
const NODE = new Uint8Array(16);

/** A sample log, and which records survive if only a prefix of its last file is intact. */
interface Sample {
  readonly device: MemoryDevice;
  readonly random: Random;
  readonly closed: Uint8Array;
  readonly bytes: Uint8Array;
  readonly manifest: Uint8Array;
  /** The end offset of each block in the last file, with the cumulative record count. */
  readonly blocks: readonly { readonly end: number; readonly records: number }[];
  /** The end of the synced part of the last file. */
  readonly syncedTo: number;
  /** The highest synced offset recorded in any of its blocks. */
  readonly proven: number;
}

export async function tearWrites({ seed, step, rounds }: TornOptions): Promise<Results> {
  const results = emptyResults();
  const sample = makeSample(seededRandom(seed));
  const { bytes, closed } = sample;
  for (let length = bytes.length; length > bytes.length - CUT_BYTES; length -= step) {
    expectPrefix(sample, bytes.subarray(0, length), length, results, `truncated at ${length}`);
  }
  for (let length = closed.length - 1; length > 0; length -= 13 * step) {
    expectDamageError(
      sample,
      closed.subarray(0, length),
      results,
      `closed file truncated at ${length}`,
    );
  }
  for (let round = 0; round < rounds; round++) {
    mixBlocks(sample, results, `seed ${seed}, mix ${round}`);
    flipBits(sample, results, `seed ${seed}, flip ${round}`);
  }
  return results;
}

function makeSample(random: Random): Sample {
  const device = new MemoryDevice();
  const first = newFile(device, 1, random);
  for (let n = 1; n <= FIRST_RECORDS; n++) addRecord(first, n, random);
  first.finish();
  const second = newFile(device, 2, random);
  const cutFrom = FIRST_RECORDS + Math.floor(RECORDS / 4);
  let syncedTo = 0;
  for (let n = FIRST_RECORDS + 1; n <= RECORDS; n++) {
    addRecord(second, n, random);
    if (random.below(3) === 0) second.flush();
    if (n > cutFrom || n % 20 !== 0) continue;
    second.flush();
    second.sync();
    syncedTo = second.synced;
  }
  second.flush();
  const files = [{ number: 1 }, { number: 2 }];
  replaceManifest(device, FOLDER, { node: NODE, next: 3, floor: 0n, files });
  const [closed, bytes] = [device.get(logPath(FOLDER, 1)), device.get(logPath(FOLDER, 2))];
  const manifest = device.get(`${FOLDER}/${MANIFEST}`);
  return { device, random, closed, bytes, manifest, ...blocksOf(device), syncedTo };
}

function newFile(device: MemoryDevice, number: number, random: Random): LogFile {
  const [salt, keyId] = [random.bytes(32), new Uint8Array(16)];
  const header: FileHeader = { purpose: 'feed', number, node: NODE, salt, keyId, createdMs: 0 };
  return LogFile.create(device, FOLDER, header);
}

function addRecord(file: LogFile, n: number, random: Random): void {
  const key = Buffer.from(`key ${n}`);
  const value = Buffer.alloc(random.below(300), `${n} `);
  const fields = { kind: 'put', encoding: 0, version: BigInt(n) << 22n, expiryMs: 0 } as const;
  file.add(encodeRecord({ ...fields, key, value }));
}

function blocksOf(device: MemoryDevice): Pick<Sample, 'blocks' | 'proven'> {
  const scan = new FileScan(device, logPath(FOLDER, 2));
  const blocks: { end: number; records: number }[] = [];
  let [records, proven] = [FIRST_RECORDS, 0];
  scanBlocks(scan, (walk) => {
    while (walk.next()) records++;
    blocks.push({ end: scan.next, records });
    proven = Math.max(proven, scan.block.synced);
  });
  return { blocks, proven };
}

/** Returns the number of recovered records, or the error if opening failed. */
function openSample(
  sample: Sample,
  closed: Uint8Array,
  bytes: Uint8Array,
): number | LogDamageError {
  const { device, random } = sample;
  device.put(logPath(FOLDER, 1), closed);
  device.put(logPath(FOLDER, 2), bytes);
  device.put(`${FOLDER}/${MANIFEST}`, sample.manifest);
  try {
    const { files } = openLockedFolder({ device, random }, FOLDER);
    let count = 0;
    for (const { number, end } of files) {
      const scan = new FileScan(device, logPath(FOLDER, number), end);
      scanBlocks(scan, (walk) => {
        while (walk.next()) {
          if (walk.kind === 'footer') continue;
          if (walk.version() !== BigInt(++count) << 22n) count = Number.NaN;
        }
      });
    }
    return count;
  } catch (error) {
    if (error instanceof LogDamageError) return error;
    throw error;
  }
}

/** The expected record count if the last file is intact up to `length`. */
function recordsIn({ blocks }: Sample, length: number): number {
  return blocks.findLast(({ end }) => end <= length)?.records ?? FIRST_RECORDS;
}

/** Checks that exactly the records before the first damaged byte are recovered. */
function expectPrefix(
  sample: Sample,
  bytes: Uint8Array,
  intact: number,
  results: Results,
  name: string,
): void {
  results.faultsFired++;
  results.checks++;
  const expected = recordsIn(sample, intact);
  results.acked += expected;
  const count = openSample(sample, sample.closed, bytes);
  if (count === expected) return;
  if (count instanceof LogDamageError)
    recordFailure(results, `${name}: open failed: ${count.message}`);
  else if (count < expected) {
    results.lost++;
    results.problems.push(`${name}: recovered ${count} of ${expected} records`);
  } else recordFailure(results, `${name}: recovered ${count} records, expected ${expected}`);
}

function expectDamageError(
  sample: Sample,
  closed: Uint8Array,
  results: Results,
  name: string,
): void {
  results.faultsFired++;
  results.checks++;
  const count = openSample(sample, closed, sample.bytes);
  if (!(count instanceof LogDamageError))
    recordFailure(results, `${name}: damage was not detected`);
}

/** Zeroes or misplaces disk blocks written since the last sync. */
function mixBlocks(sample: Sample, results: Results, name: string): void {
  const { random, syncedTo } = sample;
  const size = random.below(2) === 0 ? 512 : 4096;
  const bytes = sample.bytes.slice();
  const first = Math.ceil(syncedTo / size);
  const last = Math.floor(bytes.length / size);
  for (let block = first; block < last; block++) {
    if (random.below(5) !== 0) continue;
    const from = block * size;
    const other = (first + random.below(last - first)) * size;
    if (random.below(2) === 0) bytes.fill(0, from, from + size);
    else bytes.set(sample.bytes.subarray(other, other + size), from);
  }
  const intact = bytes.findIndex((byte, at) => byte !== sample.bytes[at]);
  if (intact >= 0) expectPrefix(sample, bytes, intact, results, name);
}

/** Flips a few bits, which must always be detected. */
function flipBits(sample: Sample, results: Results, name: string): void {
  const { random, proven } = sample;
  const bytes = sample.bytes.slice();
  for (let remaining = 1 + random.below(8); remaining > 0; remaining--) {
    const at = random.below(bytes.length);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << random.below(8));
  }
  const intact = bytes.findIndex((byte, at) => byte !== sample.bytes[at]);
  if (intact < 0) return;
  results.faultsFired++;
  results.checks++;
  const count = openSample(sample, sample.closed, bytes);
  if (count instanceof LogDamageError) return;
  // Damage in a range known to be synced is corruption. Beyond it, it may be a torn tail.
  if (count !== recordsIn(sample, intact))
    recordFailure(results, `${name}: recovered the wrong records`);
  const block = sample.blocks.findIndex(({ end }) => end > intact);
  if ((sample.blocks[block]?.end ?? 0) > proven) return;
  if (isStillProven(sample, bytes))
    recordFailure(results, `${name}: corruption was mistaken for a torn tail`);
}

/** Whether an intact block still records how far the file was synced. */
function isStillProven({ blocks, bytes, proven }: Sample, changed: Uint8Array): boolean {
  return blocks.some(({ end }, n) => {
    const from = blocks[n - 1]?.end ?? 0;
    if (from < proven) return false;
    return Buffer.compare(bytes.subarray(from, end), changed.subarray(from, end)) === 0;
  });
}
