import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../../src/base/random.js';
import { HintBuffer } from '../../../../../src/cluster/replication/hints/hintBuffer.js';
import {
  HINT_FILE,
  HintFile,
  readHints,
} from '../../../../../src/cluster/replication/hints/hintFile.js';
import {
  type Device,
  encryptedDevice,
  systemDevice,
} from '../../../../../src/persistence/disk/device.js';
import { DataKeys, KEY_BYTES } from '../../../../../src/persistence/disk/encryption.js';
import { BLOCK_FILE_HEADER_BYTES } from '../../../../../src/persistence/format/blockFile.js';
import { tempDir } from '../../../../support/tempDir.js';

const LIMITS = { bytes: 1000, ageMs: 10_000 };
const [OLD, FRESH] = [1, 2].map((byte) => new Uint8Array(KEY_BYTES).fill(byte)) as [
  Uint8Array,
  Uint8Array,
];
const deviceWith = (...keys: readonly Uint8Array[]): Device => encryptedDevice(new DataKeys(keys));
/** Shared by all tests so that salts never repeat, as in production. */
const random = seededRandom(1);

let folder = '';
beforeEach(() => {
  folder = tempDir();
});

const path = (): string => join(folder, HINT_FILE);

/** One process lifetime. The wall clock continues across runs; the monotonic clock restarts. */
class Run {
  readonly failures: unknown[] = [];
  readonly clock = { nowMs: () => this.nowMs, monotonicMs: () => this.nowMs - this.startedMs };
  readonly file: HintFile;
  readonly hints: HintBuffer;
  readonly corruptBytes: number;
  nowMs: number;
  readonly startedMs: number;

  constructor(nowMs: number, device: Device = systemDevice, limits = LIMITS) {
    this.nowMs = nowMs;
    this.startedMs = nowMs - 77;
    const failed = (error: unknown): void => void this.failures.push(error);
    this.file = new HintFile({ device, folder, clock: this.clock, random, onError: failed });
    this.hints = new HintBuffer(limits, this.file);
    const found = readHints(device, folder, this.clock);
    this.corruptBytes = found.corruptBytes;
    for (const [id, kept] of found.hints) {
      this.hints.restore(id, kept, this.clock.monotonicMs());
    }
    this.file.rewrite(this.hints.all());
  }

  keep(id: string, key: string, version: number, bytes = 10): void {
    const record = new Uint8Array(bytes).fill(version);
    this.hints.add(id, { key, version: BigInt(version), record }, this.clock.monotonicMs());
  }

  flush(isLast = false): void {
    this.file.flush(this.hints.entryBytes, () => this.hints.all(), isLast);
  }

  /** The stored hints as "node key version". */
  get kept(): string[] {
    return [...this.hints.all()].map(([id, { key, version }]) => `${id} ${key} ${version}`);
  }
}

const KINDS = [
  ['unencrypted', systemDevice],
  ['encrypted', deviceWith(OLD)],
] as const;

describe.each(KINDS)('hints across restarts (%s)', (_, device) => {
  test('survive unless delivered, replaced or discarded', () => {
    const first = new Run(1_000_000, device);
    for (const key of ['x', 'y', 'ÿ\u0000']) first.keep('b', key, 1);
    first.keep('b', 'x', 3);
    first.keep('b', 'x', 2);
    first.keep('c', 'x', 9);
    first.keep('d', 'z', 1);
    first.flush();
    first.hints.markDelivered('b', first.hints.nextBatch('b', 10, 0, 9n).slice(0, 1));
    first.hints.discardFor('d');
    first.flush();
    const second = new Run(1_000_500, device);
    expect(second.kept).toEqual(first.kept);
    expect([...second.hints.all()].map(([, kept]) => kept.record)).toEqual(
      [...first.hints.all()].map(([, kept]) => kept.record),
    );
    expect([second.corruptBytes, second.kept.length]).toEqual([0, 3]);
    expect(new Run(1_001_000, device).kept).toEqual(first.kept);
  });

  test('keep aging and eventually expire', () => {
    const first = new Run(1_000_000, device);
    first.keep('b', 'x', 1);
    first.flush();
    const second = new Run(1_009_000, device);
    second.keep('b', 'y', 1);
    second.flush();
    const third = new Run(1_010_500, device);
    expect(third.kept).toEqual(['b y 1']);
    expect(third.hints.needsRepair('b')).toBe(true);
  });

  test('do not report an empty file as corrupt', () => {
    const first = new Run(1_000_000, device);
    expect(statSync(path()).size).toBe(BLOCK_FILE_HEADER_BYTES);
    expect([first.corruptBytes, new Run(1_000_001, device).corruptBytes]).toEqual([0, 0]);
  });

  test('are lost if the process is killed before a flush', () => {
    const first = new Run(1_000_000, device);
    first.keep('b', 'x', 1);
    first.flush();
    first.keep('b', 'y', 1);
    expect(new Run(1_000_001, device).kept).toEqual(['b x 1']);
  });
});

describe.each(KINDS)('hint file (%s)', (_, device) => {
  test('keeps complete blocks after truncation and counts the rest', () => {
    const first = new Run(1_000_000, device);
    first.keep('b', 'x', 1);
    first.flush();
    const intactBytes = statSync(path()).size;
    first.keep('b', 'y', 2);
    first.flush();
    const bytes = readFileSync(path());
    for (let length = intactBytes; length < bytes.length; length++) {
      writeFileSync(path(), bytes.subarray(0, length));
      const found = readHints(device, folder, first.clock);
      expect(found.hints.map(([, { key }]) => key)).toEqual(['x']);
      expect(found.corruptBytes).toBe(length - intactBytes);
    }
  });

  test('loads only a valid prefix when any byte is corrupt', () => {
    const first = new Run(1_000_000, device);
    for (const [n, key] of ['x', 'y', 'z'].entries()) {
      first.keep('b', key, n + 1);
      first.flush();
    }
    const bytes = readFileSync(path());
    for (let at = 0; at < bytes.length; at++) {
      const broken = Buffer.from(bytes);
      broken[at] = (broken[at] ?? 0) ^ 0x10;
      writeFileSync(path(), broken);
      const found = readHints(device, folder, first.clock);
      expect(found.corruptBytes).toBeGreaterThan(0);
      const loaded = found.hints.map(([id, { key, version }]) => `${id} ${key} ${version}`);
      expect(['b x 1', 'b y 2', 'b z 3'].slice(0, loaded.length)).toEqual(loaded);
    }
    const next = new Run(1_000_001, device);
    expect(next.corruptBytes).toBeGreaterThan(0);
    expect(new Run(1_000_002, device).corruptBytes).toBe(0);
  });

  test('is compacted when most entries are obsolete', () => {
    const run = new Run(1_000_000, device);
    for (let n = 1; n <= 12_000; n++) {
      run.keep('b', 'x', n, 500);
      if (n % 100 === 0) run.flush();
      expect(run.kept).toEqual([`b x ${n}`]);
    }
    expect(statSync(path()).size).toBeLessThan(5 * 1024 * 1024);
    expect(new Run(1_000_001, device).kept).toEqual(['b x 12000']);
  });

  test('queues a bounded amount for a disk that is behind, and then catches up', () => {
    let isBehind = true;
    const run = new Run(1_000_000, { ...device, isBehind: () => isBehind });
    for (let n = 1; n <= 12_000; n++) run.keep('b', 'x', n, 500);
    run.flush();
    expect(statSync(path()).size).toBe(BLOCK_FILE_HEADER_BYTES);
    isBehind = false;
    run.flush();
    expect(new Run(1_000_001, device).kept).toEqual(['b x 12000']);
  });

  test.each([10, 12_000])(
    'has all of %i hints after a stop with a disk that is behind',
    (count) => {
      const run = new Run(1_000_000, { ...device, isBehind: () => true });
      for (let n = 1; n <= count; n++) run.keep('b', 'x', n, 500);
      run.flush(true);
      run.file.close();
      expect(new Run(1_000_001, device).kept).toEqual([`b x ${count}`]);
    },
  );

  test('is abandoned after an I/O error, and hints stay in memory', () => {
    let closed = 0;
    const full: Device = {
      ...device,
      create(name) {
        const file = systemDevice.create(name);
        let writes = 0;
        return {
          size: () => file.size(),
          read: (...all) => file.read(...all),
          write: (...all) => {
            if (++writes > 2) throw new Error('no room');
            return file.write(...all);
          },
          sync: () => file.sync(),
          truncate: (bytes) => file.truncate(bytes),
          close: () => {
            closed++;
            file.close();
          },
        };
      },
    };
    const run = new Run(1_000_000, full);
    for (let n = 1; n <= 5; n++) {
      run.keep('b', `key ${n}`, n);
      run.flush();
    }
    expect([run.failures.length, run.kept.length, closed]).toEqual([1, 5, 1]);
    expect(new Run(1_000_001, device).kept).toEqual(['b key 1 1']);
  });
});

describe('encrypted hint file', () => {
  const known = { id: 'a-known-node', key: 'a known key', bytes: Buffer.from('a known value') };
  const found = (): string[] => {
    const bytes = readFileSync(path());
    return [known.id, known.key, known.bytes].filter((part) => bytes.includes(part)).map(String);
  };
  const writeKnownHint = (device: Device): void => {
    const run = new Run(1_000_000, device);
    const hint = { key: known.key, version: 1n, record: known.bytes };
    run.hints.add(known.id, hint, run.clock.monotonicMs());
    run.flush();
  };

  test('contains no plaintext, unlike an unencrypted one', () => {
    writeKnownHint(systemDevice);
    expect(found()).toEqual([known.id, known.key, 'a known value']);
    // The unencrypted file is replaced as soon as a key is configured.
    expect(new Run(1_000_001, deviceWith(OLD)).kept).toEqual(['a-known-node a known key 1']);
    expect(found()).toEqual([]);
    writeKnownHint(deviceWith(OLD));
    expect(found()).toEqual([]);
  });

  test('is written with the first key and read with any configured key', () => {
    writeKnownHint(deviceWith(OLD));
    expect(new Run(1_000_001, deviceWith(FRESH, OLD)).kept.length).toBe(1);
    expect(new Run(1_000_002, deviceWith(FRESH)).kept.length).toBe(1);
    expect(() => new Run(1_000_003, deviceWith(OLD))).toThrow(/encrypted with the key/);
    expect(() => new Run(1_000_004)).toThrow(/no key was given/);
    expect(new Run(1_000_005, deviceWith(FRESH)).kept.length).toBe(1);
  });

  test('uses a unique key per file, so blocks cannot be transplanted', () => {
    const blocks = [1, 2].map(() => {
      writeKnownHint(deviceWith(OLD));
      return readFileSync(path()).subarray(BLOCK_FILE_HEADER_BYTES);
    });
    expect(blocks[0]?.length).toBe(blocks[1]?.length);
    const halves = blocks.map((block) => block.subarray(8).toString('hex'));
    expect(halves[0]).not.toBe(halves[1]);
  });
});

test('does not compact on every flush when keys are larger than records', () => {
  const run = new Run(1_000_000);
  for (let n = 0; n < 100; n++) run.keep('b', `${n}`.padEnd(60_000), 1, 1);
  run.flush();
  const { ino } = statSync(path());
  run.keep('b', 'one more', 1);
  run.flush();
  expect(statSync(path()).ino).toBe(ino);
});

test('compacts in steps, between which hints change and the file has them all', () => {
  const run = new Run(1_000_000, systemDevice, { ...LIMITS, bytes: 1e9 });
  const saved = (): string[] =>
    readHints(systemDevice, folder, run.clock).hints.map(
      ([id, { key, version }]) => `${id} ${key} ${version}`,
    );
  const { ino } = statSync(path());
  for (let n = 0; n < 100; n++) run.keep('b', `${n}`, 1, 5000);
  run.keep('c', 'obsolete', 1, 5_000_000);
  run.flush();
  run.hints.discardFor('c');
  let steps = 0;
  for (; statSync(path()).ino === ino && steps < 20; steps++) {
    run.keep('b', `${2 * steps + 1}`, 2);
    run.hints.markDelivered('b', run.hints.nextBatch('b', 1, 0, 9n));
    run.flush();
    expect(saved()).toEqual(run.kept);
  }
  expect(steps).toBeGreaterThan(5);
  expect(statSync(path()).size).toBeLessThan(600_000);
});
