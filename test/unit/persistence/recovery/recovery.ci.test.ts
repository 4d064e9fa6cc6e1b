import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { LogDamageError } from '../../../../src/persistence/format/damage.js';
import { readManifest } from '../../../../src/persistence/format/manifest.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, steadySeed } from '../../../support/seed.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { newFolder } from '../support/files.js';
import { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

const FILE = 'test/unit/persistence/recovery/recovery.ci.test.ts';

/** The latest value of each key, or undefined if it was deleted. */
type Oracle = Map<string, string | undefined>;

/** If the oracle contains this key, the workload sets no TTLs. */
const NO_TTL_KEY = 'nothing expires';

/** Runs a random mix of sets, deletes and clears, and records the results in the oracle. */
function work(log: LogRig, oracle: Oracle, steps: number, keys: number, valueBytes: number): void {
  const random = seededRandom(steadySeed);
  for (let step = 0; step < steps; step++) {
    const rig = log.rigs[random.below(log.rigs.length)] as Rig;
    const key = `key ${random.below(keys)}`;
    const draw = random.below(100);
    const value = `${step} `.padEnd(random.below(2 * valueBytes), `${key} `);
    if (draw < 80) {
      expect(rig.set(key, value).status).toBe(STATUS.OK);
      oracle.set(key, value);
    } else if (draw < 95) {
      rig.delete(key);
      oracle.set(key, undefined);
    } else if (draw < 96) {
      // Setting the clock back would revive expired values.
      const noTtl = oracle.has(NO_TTL_KEY);
      rig.set(key, value, noTtl ? {} : { ttlMs: 1 + random.below(20) });
      oracle.set(key, noTtl ? value : undefined);
    } else if (step === Math.floor(steps / 3)) {
      rig.clear();
      for (const each of oracle.keys()) oracle.set(each, undefined);
    }
    if (random.below(50) === 0) log.writer.commit();
    if (random.below(10) === 0) for (const each of log.rigs) each.nowMs += random.below(5);
  }
  log.writer.commit();
}

/** The tombstone version of an absent key. */
const tombstoneOf = (rig: Rig, key: string): bigint | undefined =>
  rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META }).version;

/** Asserts that each key is absent or has its latest value. Returns the number present. */
function check(rig: Rig, oracle: Oracle): number {
  let present = 0;
  for (const [key, value] of oracle) {
    const found = rig.get(key);
    if (found === undefined) continue;
    present++;
    expect(found, `${key}\n${replayLine(FILE)}`).toBe(value);
  }
  return present;
}

const countLive = (oracle: Oracle): number =>
  [...oracle.values()].filter((value) => value !== undefined).length;

test('recovers all data if it fits in memory', async () => {
  const log = new LogRig({ lanes: 3, fileBytes: 100_000, fsync: 'never' });
  const oracle: Oracle = new Map();
  work(log, oracle, 8000, 600, 200);
  const nowMs = log.rig.nowMs + 1000;
  const options = { folder: log.folder, memoryBytes: 16 * MIB, nowMs };
  const { rig, recovered, opened, stores } = await recoverRig({
    ...options,
    random: seededRandom(steadySeed),
  });
  expect(opened.files.length).toBeGreaterThan(5);
  expect(check(rig, oracle)).toBe(countLive(oracle));
  expect(recovered).toMatchObject({ sinceMs: 0, rejected: 0, files: opened.files.length });
  expect(stores).toBe(1);
  expect(recovered.records).toBe(log.walState.counter('records'));
});

test('recovers the newest data of an oversized log, and no stale value @nightly', async () => {
  const memoryBytes = 8 * MIB;
  const log = new LogRig({ lanes: 2, fileBytes: 500_000, fsync: 'never', memoryBytes });
  const oracle: Oracle = new Map();
  work(log, oracle, 54_000, 24_000, 1000);
  const nowMs = log.rig.nowMs + 1000;
  const { rig, recovered, opened } = await recoverRig({
    folder: log.folder,
    memoryBytes,
    nowMs,
    random: seededRandom(steadySeed),
  });
  const bytes = opened.files.reduce((sum, file) => sum + file.bytes, 0);
  expect(bytes).toBeGreaterThan(4 * memoryBytes);
  const present = check(rig, oracle);
  expect(recovered.sinceMs).toBeGreaterThan(0);
  const { itemBytes } = recovered.store.stats();
  expect(itemBytes).toBeGreaterThan(memoryBytes * 0.55);
  expect(present).toBeGreaterThan(1500);
  const newest = [...oracle].slice(-1000).filter(([, value]) => value !== undefined);
  expect(newest.length).toBeGreaterThan(100);
});

test('new writes win after the clock was set back', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.set('kept', 'old');
  log.rig.set('gone', 'old');
  log.rig.delete('gone');
  log.rig.set('cleared', 'old');
  log.rig.clear();
  log.rig.set('after', 'old');
  log.writer.commit();
  const nowMs = log.rig.nowMs - 288_000;
  const { rig } = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
  expect(['kept', 'gone', 'cleared', 'after'].map((key) => rig.get(key))).toEqual([
    undefined,
    undefined,
    undefined,
    'old',
  ]);
  const next = new LogRig({ rig, folder: log.folder, fsync: 'never' });
  for (const key of ['kept', 'gone', 'cleared', 'after', 'new']) {
    expect(rig.set(key, 'new').status).toBe(STATUS.OK);
    expect(rig.get(key)).toBe('new');
  }
  next.writer.commit();
  const again = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
  for (const key of ['kept', 'gone', 'cleared', 'after', 'new']) {
    expect(again.rig.get(key)).toBe('new');
  }
});

test('new writes survive restarts after evictions and a clock rollback', async () => {
  const memoryBytes = 8 * MIB;
  const log = new LogRig({ lanes: 3, fileBytes: 500_000, fsync: 'never', memoryBytes });
  const oracle: Oracle = new Map([[NO_TTL_KEY, undefined]]);
  work(log, oracle, 54_000, 24_000, 1000);
  const evicted = log.rig.arena.stats().evicted.policy;
  expect(evicted).toBeGreaterThan(10_000);
  const options = { folder: log.folder, memoryBytes, nowMs: log.rig.nowMs - 288_000 };
  const random = seededRandom(steadySeed);
  const first = await recoverRig({ ...options, random });
  expect(check(first.rig, oracle)).toBeGreaterThan(1500);
  const next = new LogRig({ rig: first.rig, folder: log.folder, fsync: 'never' });
  [...oracle.keys()].forEach((key, n) => {
    if (n % 5 !== 0) return;
    first.rig.set(key, `new ${n}`);
    oracle.set(key, `new ${n}`);
    expect(first.rig.get(key), replayLine(FILE)).toBe(`new ${n}`);
    if (n % 10 === 0) {
      first.rig.delete(key);
      oracle.set(key, undefined);
    }
    if (n % 100 === 0) next.writer.commit();
  });
  next.writer.commit();
  for (let restart = 0; restart < 2; restart++) {
    const { rig } = await recoverRig({ ...options, random });
    expect(check(rig, oracle)).toBeGreaterThan(1500);
  }
});

test('a deleted key stays deleted through any number of restarts', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.set('key', '1');
  log.writer.commit();
  let { nowMs } = log.rig;
  for (let start = 0; start < 5; start++) {
    nowMs += 1000;
    const { rig, opened } = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
    expect(opened.files.length).toBe(start + 1);
    expect(rig.get('key')).toBe(start === 0 ? '1' : undefined);
    const next = new LogRig({ rig, folder: log.folder, fsync: 'never' });
    if (start === 0) rig.delete('key');
    rig.set('other', `${start}`);
    next.writer.commit();
    if (start === 3) expect(next.writer.close()).toBe(true);
  }
});

test('a key that was evicted and then deleted does not come back', async () => {
  const log = new LogRig({ memoryBytes: 7 * MIB, fsync: 'never' });
  log.rig.set('key', 'value');
  for (let n = 0; n < 10_000; n++) {
    log.rig.set(`other ${n}`, 'x'.repeat(1000));
    if (n % 100 === 0) log.writer.commit();
  }
  expect(log.rig.delete('key').status).toBe(STATUS.NOT_FOUND);
  log.writer.commit();
  const { nowMs } = log.rig;
  const { rig, recovered } = await recoverRig({ folder: log.folder, memoryBytes: 64 * MIB, nowMs });
  expect(recovered.sinceMs).toBe(0);
  expect(rig.get('other 0')).toHaveLength(1000);
  expect(rig.get('key')).toBeUndefined();
});

test('an expired value does not uncover an older one, and TTLs keep running', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.set('a', 'forever');
  log.rig.set('a', 'short', { ttlMs: 500 });
  log.rig.set('b', 'v', { ttlMs: 5000 });
  log.writer.commit();
  const nowMs = log.rig.nowMs + 1000;
  const { rig } = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
  expect(rig.get('a')).toBeUndefined();
  expect(rig.meta('b').ttlMs).toBe(4000);
  expect(rig.set('a', 'x', { flags: FLAG.IF_ABSENT }).status).toBe(STATUS.OK);
});

test('recovers without evictions when values need more memory than their size', async () => {
  const memoryBytes = 6 * MIB;
  const log = new LogRig({ fileBytes: 500_000, fsync: 'never', memoryBytes, feedBytes: 4 * MIB });
  const oracle: Oracle = new Map();
  // With 8 KiB pages, a 33,000-byte value takes five pages, about 25% more than its size.
  for (let n = 0; n < 600; n++) {
    log.rig.nowMs += 20;
    const value = `${n} `.padEnd(33_000, 'x');
    log.rig.set(`key ${n % 250}`, value);
    oracle.set(`key ${n % 250}`, value);
    log.writer.commit();
  }
  const { nowMs } = log.rig;
  const { rig, stores } = await recoverRig({ folder: log.folder, memoryBytes, nowMs });
  expect(check(rig, oracle)).toBeGreaterThan(30);
  expect(rig.arena.stats().evicted).toEqual({ policy: 0, chain: 0, forced: 0 });
  expect(stores).toBeGreaterThanOrEqual(1);
});

test('skips only the values that exceed a lowered max-value', async () => {
  const log = new LogRig({
    fsync: 'never',
    maxValueBytes: 4 * MIB,
    feedBytes: 16 * MIB,
    memoryBytes: 32 * MIB,
  });
  log.rig.set('big', 'small once');
  for (let n = 0; n < 100; n++) log.rig.set(`small ${n}`, 'x');
  const { version } = log.rig.set('big', 'x'.repeat(4 * MIB));
  log.writer.commit();
  const { nowMs } = log.rig;
  const { rig, recovered } = await recoverRig({
    folder: log.folder,
    memoryBytes: 16 * MIB,
    nowMs,
  });
  expect(recovered.rejected).toBe(1);
  expect(rig.scan('small')).toHaveLength(100);
  expect(rig.get('big')).toBeUndefined();
  // The tombstone is older than the value, so a peer that has the value keeps it.
  expect(tombstoneOf(rig, 'big')).toBeLessThan(version ?? 0n);
});

test('a skipped value can be deleted and stays deleted', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.set('big', 'x'.repeat(2000));
  log.rig.set('bigger', 'x'.repeat(3000));
  log.writer.commit();
  const { folder } = log;
  const options = { folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs + 1000 };
  const { rig } = await recoverRig({ ...options, maxValueBytes: 1024 });
  const next = new LogRig({ rig, folder, fsync: 'never' });
  for (let n = 0; n < 2; n++) expect(rig.delete('big').status).toBe(STATUS.NOT_FOUND);
  next.writer.commit();
  const { rig: last } = await recoverRig(options);
  expect([last.get('big'), last.get('bigger')?.length]).toEqual([undefined, 3000]);
});

test('a skipped value written right after a clear can be deleted', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.clear();
  log.rig.set('big', 'x'.repeat(2000));
  log.writer.commit();
  const { folder } = log;
  const options = { folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs };
  const { rig } = await recoverRig({ ...options, maxValueBytes: 1024 });
  const next = new LogRig({ rig, folder, fsync: 'never' });
  expect(rig.delete('big').status).toBe(STATUS.NOT_FOUND);
  next.writer.commit();
  expect((await recoverRig(options)).rig.get('big')).toBeUndefined();
});

test('a replicated tombstone keeps its grace period across a restart', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.arena.publish(true, 'peers');
  log.rig.set('key', 'v');
  log.rig.delete('key');
  log.writer.commit();
  const version = tombstoneOf(log.rig, 'key');
  const { nowMs } = log.rig;
  const { rig } = await recoverRig({ folder: log.folder, memoryBytes: 16 * MIB, nowMs });
  for (const [hours, expected] of [
    [23, version],
    [24, undefined],
  ] as const) {
    rig.nowMs = nowMs + hours * 3_600_000;
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    expect(tombstoneOf(rig, 'key')).toBe(expected);
  }
});

test('truncates a torn tail once', async () => {
  const log = new LogRig({ fsync: 'never' });
  for (let n = 0; n < 20; n++) {
    log.rig.set(`key ${n}`, 'v'.repeat(100));
    log.writer.commit();
  }
  const path = logPath(log.folder, 1);
  const { length } = readFileSync(path);
  truncateSync(path, length - 15);
  const options = { folder: log.folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs };
  const { rig, opened } = await recoverRig(options);
  expect(opened.truncated).toMatchObject({ name: '0000000001.orlop', bytes: 176 - 15 });
  expect(rig.scan()).toHaveLength(19);
  expect(readFileSync(path)).toHaveLength(length - 176);
  const again = await recoverRig(options);
  expect(again.opened.truncated).toBeUndefined();
  expect(again.rig.scan()).toHaveLength(19);
});

test('damage mid-file fails the start with file, offset and remedy', async () => {
  const log = new LogRig({ fileBytes: 3000 });
  for (let n = 0; n < 60; n++) {
    log.rig.set(`key ${n}`, 'v'.repeat(100));
    log.writer.commit();
  }
  const files = readManifest(systemDevice, log.folder)?.files ?? [];
  expect(files.length).toBeGreaterThan(3);
  const options = { folder: log.folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs };
  for (const { number } of [files[1], files.at(-1)] as { number: number }[]) {
    const path = logPath(log.folder, number);
    const bytes = readFileSync(path);
    bytes[300] = (bytes[300] ?? 0) ^ 4;
    writeFileSync(path, bytes);
    const attempt = recoverRig(options);
    await expect(attempt).rejects.toThrow(LogDamageError);
    await expect(attempt).rejects.toThrow(
      new RegExp(`000000000${number}.orlop, offset (128|304): .*orlop log salvage ${log.folder}`),
    );
    bytes[300] = (bytes[300] ?? 0) ^ 4;
    writeFileSync(path, bytes);
  }
  expect((await recoverRig(options)).rig.scan()).toHaveLength(60);
});

test('rejects invalid, misnumbered, truncated and missing files', async () => {
  const log = new LogRig({ fileBytes: 3000 });
  for (let n = 0; n < 60; n++) {
    log.rig.set(`key ${n}`, 'v'.repeat(100));
    log.writer.commit();
  }
  const options = { folder: log.folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs };
  const path = logPath(log.folder, 2);
  const bytes = readFileSync(path);
  writeFileSync(path, 'something else');
  await expect(recoverRig(options)).rejects.toThrow(/truncated file header: only 14 bytes/);
  writeFileSync(path, readFileSync(logPath(log.folder, 3)));
  await expect(recoverRig(options)).rejects.toThrow(/the header has file number 3/);
  writeFileSync(path, bytes.subarray(0, 1000));
  await expect(recoverRig(options)).rejects.toThrow(LogDamageError);
  systemDevice.remove(path);
  await expect(recoverRig(options)).rejects.toThrow(/the file is missing/);
});

test('removes orphaned files', async () => {
  const log = new LogRig({ fsync: 'never' });
  log.rig.set('key', 'v');
  log.writer.commit();
  writeFileSync(logPath(log.folder, 77), 'half of a file');
  const options = { folder: log.folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs };
  const { opened, rig } = await recoverRig(options);
  expect(opened.removed).toEqual(['0000000077.orlop']);
  expect(rig.get('key')).toBe('v');
  expect(inspectFolder(systemDevice, log.folder).orphans).toEqual([]);
});

test('a new folder recovers as an empty log', async () => {
  const { rig, opened } = await recoverRig({
    folder: `${newFolder()}/new/one`,
    memoryBytes: 16 * MIB,
    nowMs: 1_750_000_000_000,
  });
  expect(opened.files).toEqual([]);
  expect(rig.scan()).toEqual([]);
});
