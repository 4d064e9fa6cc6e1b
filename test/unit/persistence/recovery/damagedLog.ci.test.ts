/** Damage at any byte of a log with transactions of a durable database. */
import { cpSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import { DataKeys, KEY_BYTES, NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { LogDamageError } from '../../../../src/persistence/format/damage.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { openLockedFolder } from '../../../../src/persistence/recovery/open.js';
import { salvageFolder } from '../../../../src/persistence/recovery/salvage.js';
import { InlineLog } from '../../../faults/crash/inlineLog.js';
import { MemoryDevice } from '../../../faults/crash/memoryDevice.js';
import { transact } from '../../../support/edits.js';
import type { RespCommand } from '../../../support/respClient.js';
import { MIB, Rig, START_MS } from '../../../support/rig.js';
import { tempDir } from '../../../support/tempDir.js';
import { recoverUnlocked } from '../support/recoveryRig.js';

const folder = '/data';
const BOOT = 'first';
const STORE = {
  memoryBytes: 16 * MIB,
  feedBytes: MIB,
  quotas: [{ database: 0, bytes: 4 * MIB, mode: 'noeviction' }],
} as const;
const KEYS = new DataKeys([new Uint8Array(KEY_BYTES).fill(7)]);
const CACHED = storedKey(1, Buffer.from('cached'));

const open = (device: Device, bootId: string, path = folder) =>
  openLockedFolder({ device, random: seededRandom(1), bootId }, path);

function start(device: Device, fsync: FsyncPolicy = 'everysec', fileBytes = MIB, path = folder) {
  const rig = new Rig({ ...STORE, lanes: 2, build: 'release' });
  const { manifest } = open(device, BOOT, path);
  const log = new InlineLog({
    device,
    folder: path,
    manifest,
    fileBytes,
    rig,
    fsync,
    bootId: BOOT,
  });
  const run = (...commands: RespCommand[]): void => {
    transact(rig, 'any', () => commands);
    log.writer.commit();
  };
  return { rig, log, run };
}

/** A copy of the disk on which `change` has replaced a file. */
function damaged(disk: Device & MemoryDevice, number: number, change: (it: Buffer) => Uint8Array) {
  const copy = Object.assign(disk.afterKill(), { keys: disk.keys ?? NO_KEYS });
  copy.put(logPath(folder, number), change(Buffer.from(disk.get(logPath(folder, number)))));
  return copy;
}

const flip =
  (at: number, bits = 0xff) =>
  (bytes: Buffer): Uint8Array =>
    Uint8Array.from(bytes).with(at, (bytes[at] ?? 0) ^ bits);

function blocksOf(device: Device, number: number): { from: number; to: number }[] {
  const scan = new FileScan(device, logPath(folder, number));
  const blocks = [];
  while (scan.step()) blocks.push({ from: scan.offset, to: scan.next });
  return blocks;
}

async function salvageAndLoad(device: Device) {
  const clock = { nowMs: () => START_MS, monotonicMs: () => 0 };
  const { files } = salvageFolder({ device, clock, random: seededRandom(2), bootId: BOOT }, folder);
  const { rig } = await recoverUnlocked({ ...STORE, folder, device, nowMs: START_MS });
  return { files, rig };
}

describe.each<[FsyncPolicy, DataKeys]>([
  ['everysec', NO_KEYS],
  ['always', KEYS],
])('the end of the log with fsync %s', (fsync, keys) => {
  const write = () => {
    const disk = Object.assign(new MemoryDevice(), { keys });
    const { run } = start(disk, fsync);
    for (const n of [1, 2]) run(['SET', 'key', `${n}`.repeat(700)]);
    const last = blocksOf(disk, 1).at(-1) as { from: number; to: number };
    return {
      disk,
      last,
      offsets: Array.from({ length: last.to - last.from }, (_, n) => last.from + n),
    };
  };

  test('never counts as complete with a flipped byte', () => {
    const { disk, last, offsets } = write();
    for (const at of offsets.filter((it) => it < last.from + 33 || it % 251 === 0)) {
      expect(open(damaged(disk, 1, flip(at)), 'second').manifest.loss, `at ${at}`).toBe('tail');
      const copy = damaged(disk, 1, flip(at));
      // A longer length makes the block look like an interrupted write.
      if (at >= last.from + 9 && at < last.from + 12) {
        expect(open(copy, BOOT).manifest.loss).toBe('tail');
        continue;
      }
      expect(inspectFolder(copy, folder, BOOT).files[0]?.condition, `at ${at}`).toBe('damaged');
      expect(() => open(copy, BOOT)).toThrow(LogDamageError);
    }
  });

  test('is cut off if a kill has interrupted its write', () => {
    const { disk, last, offsets } = write();
    const isPreallocated = fsync === 'always';
    for (const at of offsets.filter((it) => it % (isPreallocated ? 512 : 61) === 0)) {
      const cut = (it: Buffer) =>
        Uint8Array.from(isPreallocated ? it.fill(0, at) : it.subarray(0, at));
      expect(open(damaged(disk, 1, cut), BOOT).files[0]?.end).toBe(last.from);
    }
    expect(
      open(
        damaged(disk, 1, (it) => Uint8Array.from(it)),
        BOOT,
      ).manifest.loss,
    ).toBeUndefined();
  });
});

test('a copy of the directory does not count as complete, where files have birth times', () => {
  const [original, copy] = [join(tempDir(), 'original'), join(tempDir(), 'copy')];
  mkdirSync(original);
  const isOlder = () => statSync(original).ctimeMs > statSync(original).birthtimeMs;
  const { log, run } = start(systemDevice, 'everysec', MIB, original);
  run(['SET', 'key', 'value']);
  while (statSync(original).birthtimeMs > 0 && !isOlder() && log.writer.manifest.next < 50)
    log.writer.forceRotate();
  log.writer.close();
  const hasBirthTimes = systemDevice.birthOf?.(join(original, 'MANIFEST')) !== undefined;
  cpSync(original, copy, { recursive: true, preserveTimestamps: true });
  const losses = [original, copy].map((it) => open(systemDevice, BOOT, it).manifest.loss);
  expect(losses).toEqual([undefined, hasBirthTimes ? 'tail' : undefined]);
});

describe('a salvage', () => {
  test.each([NO_KEYS, KEYS])('keeps each transaction whole or not at all', async (keys) => {
    const disk = Object.assign(new MemoryDevice(), { keys });
    const { log, run } = start(disk);
    const namesOf = (n: number) => ['first', 'second', 'third'].map((it) => `${it}-${n}`);
    for (const n of [0, 1, 2]) run(...namesOf(n).map((it) => ['SET', it, 'v'.repeat(10_000)]));
    log.writer.close();
    const keptAfter = async (device: Device): Promise<string> => {
      const { rig } = await salvageAndLoad(device);
      return [0, 1, 2].map((n) => namesOf(n).filter((it) => rig.get(it)).length).join('');
    };
    for (const [n, { from, to }] of blocksOf(disk, 1).slice(3, 6).entries()) {
      const keptWith = (change: (it: Buffer) => Uint8Array) => keptAfter(damaged(disk, 1, change));
      expect(await keptWith(flip(to - 100))).toBe('303');
      // Without the header of a lost block, the next batch may be the rest of its own.
      const expected = n === 2 ? '300' : '303';
      expect(await keptWith(flip(from + 24, 2))).toBe(expected);
      expect(await keptWith((it) => Uint8Array.from(it.fill(0, from, to)))).toBe(expected);
    }
    const once = damaged(disk, 1, flip(1000));
    expect(await keptAfter(once)).toBe('033');
    expect(await keptAfter(damaged(once, 2, flip(1000)))).toBe('003');
  });

  const writeQueue = () => {
    const disk = new MemoryDevice();
    const { rig, log, run } = start(disk, 'everysec', 14_000);
    run(['RPUSH', 'queue', ...new Array<string>(10).fill('x'.repeat(500))]);
    for (let n = 1; n <= 20; n++) {
      rig.set(CACHED, `${n}`);
      run(['RPUSH', 'queue', `job-${n}-${'x'.repeat(500)}`], ['INCR', 'added']);
      if (n % 4 === 0) run(['SET', 'seen', `${n}`], ['INCRBY', 'added', 0]);
      run(['SET', `other-${n}`, 'value']);
    }
    expect(log.writer.manifest.files.length).toBeGreaterThan(1);
    const load = () => {
      log.writer.close();
      return salvageAndLoad(damaged(disk, 1, (it) => flip(it.indexOf('job-5-'))(it)));
    };
    return { run, load };
  };
  const lengthOf = (rig: Rig) => transact(rig, 'queue', () => [['LLEN', 'queue']])[0]?.raw;

  test('drops the transactions that build on a lost edit, also in later files', async () => {
    const { files, rig } = await writeQueue().load();
    expect([lengthOf(rig), rig.get('added'), rig.get('seen')]).toEqual([':14\r\n', '4', '4']);
    expect([rig.get('other-20'), rig.get(CACHED)]).toEqual(['value', '20']);
    expect(files.at(-1)?.problem).toMatch(/continues a collection/);
  });

  test('keeps them if the collection was replaced later', async () => {
    const { run, load } = writeQueue();
    run(['DEL', 'queue'], ['RPUSH', 'queue', 'last']);
    const { files, rig } = await load();
    expect([files.length, lengthOf(rig), rig.get('added')]).toEqual([1, ':1\r\n', '20']);
  });
});
