import { beforeEach, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { PREALLOC_BYTES } from '../../../../src/persistence/format/logFile.js';
import { readManifest, replaceManifest } from '../../../../src/persistence/format/manifest.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { Locator } from '../../../../src/persistence/tier/locator.js';
import { CLOSED, FAILED, FULL, RUNNING } from '../../../../src/persistence/wal/walState.js';
import type { FeedReader } from '../../../../src/store/feedReader.js';
import { DONE } from '../../../../src/store/lane.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { sampleOf } from '../../../support/sets.js';
import { STATUS } from '../../../support/wire.js';
import { type Call, FaultyDevice } from '../support/faultyDevice.js';
import { newFolder } from '../support/files.js';
import { LogRig, preemptDuring, replay } from '../support/logRig.js';

const FILE = 'test/unit/persistence/wal/writeAheadLog.ci.test.ts';

/** The client-visible state of each key. */
const snapshot = (rig: Rig, keys: readonly string[]): unknown[] =>
  keys.map((key) => {
    const { status, version, ttlMs, value } = rig.meta(key);
    return [key, status, version, ttlMs, value === undefined ? '' : Buffer.from(value).toString()];
  });

test('a commit persists all earlier writes and makes them durable', () => {
  const log = new LogRig();
  const { rig, walState, writer } = log;
  rig.set('a', '1');
  rig.set('b', '2', { ttlMs: 60_000 });
  rig.delete('a');
  rig.incr('n');
  const sequence = walState.syncSequence();
  expect(walState.isDurable(sequence)).toBe(false);
  expect(writer.commit()).toBeGreaterThan(0);
  expect(walState.isDurable(sequence)).toBe(true);
  expect(walState.isDurable(walState.syncSequence())).toBe(false);
  const copy = replay(log.folder, rig.nowMs);
  expect(snapshot(copy, ['a', 'b', 'n'])).toEqual(snapshot(rig, ['a', 'b', 'n']));
  expect(walState.counter('records')).toBe(4);
  expect(walState.counter('syncs')).toBe(1);
});

test('updates the counters before reporting a commit as durable', () => {
  const { rig, walState, writer } = new LogRig({ fileBytes: 10_000 });
  const counted: number[] = [];
  const finish = walState.markDurable.bind(walState);
  walState.markDurable = (round) => {
    counted.push(walState.counter('records'));
    finish(round);
  };
  for (let n = 1; n <= 30; n++) {
    rig.set(`key ${n}`, 'x'.repeat(1000));
    counted.length = 0;
    writer.commit();
    // A commit that rotates the file reports durability twice.
    expect(new Set(counted)).toEqual(new Set([n]));
  }
  expect(walState.counter('files')).toBeGreaterThan(2);
});

test('reports value locations after each write, before the sync', () => {
  const order: string[] = [];
  const device = new FaultyDevice(systemDevice, ({ name, bytes }) => {
    // Ignore preallocation writes.
    if (name === 'sync' || (name === 'write' && bytes !== PREALLOC_BYTES)) order.push(name);
    return undefined;
  });
  const push = (): boolean => order.push('locate') > 0;
  const lane = { push, execute: () => DONE as typeof DONE, next: () => false };
  const locator = new Locator({ lane, permissions: 0, nowMs: () => 0 });
  const { rig, writer } = new LogRig({ device, locator, feedBytes: 2 * MIB });
  order.length = 0;
  for (const key of ['a', 'b', 'c']) rig.set(key, Buffer.alloc(200_000, key));
  writer.commit();
  expect(order).toEqual(['write', 'locate', 'write', 'locate', 'sync']);
});

test('an empty commit advances the durable sequence without a sync', () => {
  const { walState, writer } = new LogRig();
  const sequence = walState.syncSequence();
  expect(writer.commit()).toBe(0);
  expect(walState.isDurable(sequence)).toBe(true);
  expect(walState.counter('syncs')).toBe(0);
});

test('group commit: writes from all lanes share one sync', () => {
  const { rigs, walState, writer } = new LogRig({ lanes: 3 });
  rigs.forEach((rig, lane) => {
    for (let n = 0; n < 10; n++) rig.set(`key ${lane} ${n}`, 'v');
  });
  writer.commit();
  expect(walState.counter('syncs')).toBe(1);
  expect(walState.counter('records')).toBe(30);
});

test('a commit follows a change of the policy, and syncs on request under any', () => {
  const { rig, walState, writer } = new LogRig({ fsync: 'never' });
  const isSynced = (): boolean => {
    rig.set('key', 'v');
    const sequence = walState.syncSequence();
    writer.commit();
    return walState.isDurable(sequence);
  };
  walState.requestSync();
  expect([isSynced(), isSynced()]).toEqual([true, false]);
  walState.fsync = 'always';
  expect([isSynced(), isSynced()]).toEqual([true, true]);
});

test('fsync=everysec syncs once a second, and fsync=never does not sync', () => {
  const log = new LogRig({ fsync: 'everysec' });
  const { rig, walState, writer } = log;
  for (let ms = 0; ms < 5000; ms += 10) {
    log.clockMs = ms;
    rig.set('key', `${ms}`);
    writer.commit();
  }
  expect(walState.counter('syncs')).toBe(4);
  expect(replay(log.folder, rig.nowMs).get('key')).toBe('4990');
  const unsynced = new LogRig({ fsync: 'never' });
  unsynced.rig.set('key', 'v');
  unsynced.clockMs = 10_000;
  unsynced.writer.commit();
  expect(unsynced.walState.counter('syncs')).toBe(0);
  expect(unsynced.walState.isDurable(1)).toBe(false);
  expect(replay(unsynced.folder, unsynced.rig.nowMs).get('key')).toBe('v');
});

test('rotates files at the size limit without losing records', () => {
  const log = new LogRig({ fileBytes: 10_000, fsync: 'never' });
  const { rig, writer } = log;
  const keys = Array.from({ length: 300 }, (_, n) => `key ${n}`);
  for (const key of keys) {
    rig.set(key, key.repeat(20));
    writer.commit();
  }
  expect(writer.manifest.files.length).toBeGreaterThan(4);
  const before = inspectFolder(systemDevice, log.folder);
  expect(before.orphans).toEqual([]);
  expect(before.files.map(({ condition }) => condition).filter((c) => c !== 'intact')).toEqual([
    'torn',
  ]);
  expect(before.files.every(({ problem }) => problem === '')).toBe(true);
  expect(writer.close()).toBe(true);
  const after = inspectFolder(systemDevice, log.folder);
  expect(after.files.every(({ condition }) => condition === 'intact')).toBe(true);
  expect(snapshot(replay(log.folder, rig.nowMs), keys)).toEqual(snapshot(rig, keys));
  const bytes = after.files.reduce((sum, { fileBytes }) => sum + fileBytes, 0);
  expect(log.walState.counter('files')).toBe(after.files.length);
  expect(log.walState.counter('logBytes')).toBeLessThanOrEqual(bytes);
  expect(log.walState.status).toBe(CLOSED);
});

test('values of any size pass through a small feed', () => {
  const log = new LogRig({ feedBytes: 1 << 20, fsync: 'never', fileBytes: 1 << 20 });
  const random = seededRandom(seed);
  const keys = new Set<string>();
  for (let n = 0; n < 400; n++) {
    const key = `key ${random.below(50)}`;
    const length = [random.below(50), random.below(2000), random.below(500_000)][n % 3] ?? 0;
    keys.add(key);
    log.rig.set(key, Buffer.alloc(length, `${n} `));
    if (random.below(2) === 0) log.writer.commit();
  }
  log.writer.commit();
  const copy = replay(log.folder, log.rig.nowMs);
  expect(snapshot(copy, [...keys]), replayLine(FILE)).toEqual(snapshot(log.rig, [...keys]));
});

/** Runs a fixed workload against a new log, injecting the faults in `plan`. */
function runWorkload(plan: (call: Call) => { code: string } | { short: number } | undefined): {
  log: LogRig;
  device: FaultyDevice;
  durable: Map<string, string>;
} {
  const device = new FaultyDevice(systemDevice);
  const log = new LogRig({ device, fileBytes: 2000, folder: newFolder() });
  device.calls.length = 0;
  device.plan = plan;
  const durable = new Map<string, string>();
  for (let n = 0; n < 40; n++) {
    const key = `key ${n % 7}`;
    const value = `${n} `.repeat(20);
    log.rig.set(key, value);
    const sequence = log.walState.syncSequence();
    log.writer.commit();
    if (log.walState.isDurable(sequence)) durable.set(key, value);
  }
  return { log, device, durable };
}

/** Asserts that the files hold every durable value or a newer one. */
function expectPersisted(log: LogRig, durable: ReadonlyMap<string, string>): void {
  const copy = replay(log.folder, log.rig.nowMs);
  for (const [key, value] of durable) {
    const kept = copy.get(key);
    expect(Number.parseInt(kept ?? '-1', 10)).toBeGreaterThanOrEqual(Number.parseInt(value, 10));
  }
}

/** Upper bound on the size of one commit of the workload, and of the manifest. */
const MAX_COMMIT_BYTES = 1000;
const isAt = (call: Call, index: number): boolean => call.index === index;

/** The device calls of a fault-free run. */
let baselineCalls: readonly Call[] = [];
beforeEach(() => {
  if (baselineCalls.length === 0) baselineCalls = runWorkload(() => undefined).device.calls;
});
/** Excludes syncs of a new file header or manifest, which are rewritten after a failure. */
const syncsRecords = ({ name, index }: Call): boolean =>
  name === 'sync' && baselineCalls[index - 2]?.name !== 'create';

test('an I/O error at any call fails the log but keeps durable writes', () => {
  expect(baselineCalls.length).toBeGreaterThan(100);
  for (const { index } of sampleOf(baselineCalls, 5)) expectFatal(index, 'EIO');
});

test('a sync that fails with ENOSPC is fatal and is never retried', () => {
  const syncs = baselineCalls.filter(syncsRecords);
  expect(syncs.length).toBeGreaterThanOrEqual(40);
  for (const { index } of sampleOf(syncs, 5))
    for (const code of ['ENOSPC', 'EDQUOT']) expectFatal(index, code);
});

/** Asserts that an error at call `index` fails the log, with no device calls afterwards. */
function expectFatal(index: number, code: string): void {
  const { log, device, durable } = runWorkload((call) =>
    isAt(call, index) ? { code } : undefined,
  );
  expect(device.fired).toBe(1);
  expect([log.writer.failed, log.walState.status]).toEqual([true, FAILED]);
  expect(log.rig.set('key', 'refused').status).toBe(STATUS.DISK_FAILED);
  expect(log.events.filter(({ kind }) => kind === 'failed')).toHaveLength(1);
  expect(device.calls.length).toBe(index + 1);
  const sequence = log.walState.syncSequence();
  log.writer.commit();
  expect(log.walState.isDurable(sequence)).toBe(false);
  expectPersisted(log, durable);
  expect(log.writer.close()).toBe(false);
  expect(device.calls.length).toBe(index + 1);
}

/** Asserts that the log recovers from an error at this call in the next commit, without loss. */
function expectRetried({ index, name, bytes }: Call, code: string): void {
  const { log, device } = runWorkload((call) => (isAt(call, index) ? { code } : undefined));
  expect(device.fired).toBe(1);
  log.writer.commit();
  expect([log.writer.full, log.walState.status], name).toEqual([false, RUNNING]);
  const kinds = log.events.map(({ kind }) => kind);
  // A failed preallocation is not reported.
  expect(kinds, name).toEqual(bytes > MAX_COMMIT_BYTES ? [] : ['full', 'space']);
  expect(log.walState.isDurable((log.walState.syncSequence() - 1) | 0)).toBe(true);
  const keys = Array.from({ length: 7 }, (_, n) => `key ${n}`);
  expect(snapshot(replay(log.folder, log.rig.nowMs), keys)).toEqual(snapshot(log.rig, keys));
  expect(log.writer.close()).toBe(true);
  const { files, orphans } = inspectFolder(systemDevice, log.folder);
  expect(orphans).toEqual([]);
  expect(files.map(({ condition }) => condition)).toEqual(files.map(() => 'intact'));
}

test('ENOSPC at any other call is retried without data loss', () => {
  const others = baselineCalls.filter((call) => !syncsRecords(call));
  for (const call of sampleOf(others, 3)) expectRetried(call, 'ENOSPC');
});

test('running out of file descriptors is retried without data loss', () => {
  const opens = baselineCalls.filter(({ name }) => name === 'create' || name === 'syncFolder');
  expect(opens.length).toBeGreaterThan(4);
  for (const call of opens) for (const code of ['EMFILE', 'ENFILE']) expectRetried(call, code);
});

test('never recreates a file that the manifest may already list', () => {
  const index = baselineCalls.findIndex(({ name }) => name === 'rename') + 1;
  const { device } = runWorkload((call) => (isAt(call, index) ? { code: 'EMFILE' } : undefined));
  const created = device.calls.filter(
    ({ name, path }) => name === 'create' && path.endsWith('.orlop'),
  );
  expect(created.length).toBeGreaterThan(1);
  expect(new Set(created.map(({ path }) => path)).size).toBe(created.length);
});

test('a full disk rejects writes and stalls durability until space returns', () => {
  const device = new FaultyDevice(systemDevice);
  const log = new LogRig({ device, feedBytes: 65_536 });
  device.plan = ({ name }) => (name === 'write' ? { code: 'ENOSPC' } : undefined);
  const statuses = Array.from({ length: 200 }, (_, n) => {
    const { status } = log.rig.set(`key ${n}`, 'x'.repeat(1000));
    log.writer.commit();
    return status;
  });
  expect(log.walState.status).toBe(FULL);
  expect(statuses).toEqual([STATUS.OK, ...Array(199).fill(STATUS.DISK_FULL)]);
  expect(log.walState.isDurable(log.walState.syncSequence())).toBe(false);
  expect(log.walState.counter('pendingBytes')).toBeLessThan(300_000);
  expect(log.rig.get('key 0')).toHaveLength(1000);
  device.plan = () => undefined;
  log.writer.commit();
  expect(log.rig.set('key 0', 'again').status).toBe(0);
  log.writer.commit();
  expect(log.walState.status).toBe(RUNNING);
  expect(replay(log.folder, log.rig.nowMs).get('key 0')).toBe('again');
  expect(log.walState.counter('diskFullEvents')).toBe(1);
});

test('tolerates short writes', () => {
  const { log, device } = runWorkload(({ name }) => (name === 'write' ? { short: 13 } : undefined));
  expect(device.fired).toBeGreaterThan(100);
  expect(log.walState.status).toBe(RUNNING);
  expectPersisted(log, new Map([['key 4', '39 ']]));
});

/** Runs `act` once, after the writer has marked lane 0 but before it marks the others. */
function betweenMarks({ feeds }: LogRig, act: () => void): void {
  const feed = feeds[0] as FeedReader;
  const mark = feed.mark.bind(feed);
  feed.mark = () => {
    feed.mark = mark;
    const settled = mark();
    act();
    return settled;
  };
}

/** Drops files oldest first, as compaction does, and asserts that no older value reappears. */
function expectNewest({ folder, rig, writer }: LogRig, keys: readonly string[]): void {
  const { manifest } = writer;
  expect(manifest.files.length).toBeGreaterThan(5);
  for (let from = 0; from < manifest.files.length; from++) {
    const files = manifest.files.slice(from);
    replaceManifest(systemDevice, folder, { ...manifest, files });
    const copy = replay(folder, rig.nowMs);
    expect(keys.filter((key) => copy.get(key) === 'older')).toEqual([]);
  }
}

/** Fails the first attempt to create some log files with ENOSPC. */
function flakyDevice(): FaultyDevice {
  const tried = new Set<string>();
  return new FaultyDevice(systemDevice, ({ name, path }) => {
    if (name !== 'create' || !path.endsWith('2.orlop') || tried.has(path)) return undefined;
    tried.add(path);
    return { code: 'ENOSPC' };
  });
}

test.each([
  ['rotation by size', systemDevice, ({ writer }: LogRig) => writer.commit()],
  ['retried rotation', flakyDevice(), ({ writer }: LogRig) => writer.commit()],
  ['forced rotation', systemDevice, ({ writer }: LogRig) => writer.forceRotate()],
])('%s preserves the file order invariant', (_, device, advance) => {
  const log = new LogRig({ device, lanes: 2, fileBytes: 500, fsync: 'never' });
  const [one, two] = log.rigs as [Rig, Rig];
  const keys = Array.from({ length: 30 }, (_, n) => `key ${n}`);
  for (const [n, key] of keys.entries()) {
    // The writer sees the newer write first.
    betweenMarks(log, () => {
      one.set(key, 'older');
      if (n % 2 === 0) two.delete(key);
      else two.set(key, 'newer');
    });
    advance(log);
  }
  log.writer.commit();
  expectNewest(log, keys);
});

test('does not rotate while a visible write is unpublished', () => {
  const log = new LogRig({ lanes: 2, fileBytes: 1000, fsync: 'never' });
  const [one, two] = log.rigs as [Rig, Rig];
  const keys = Array.from({ length: 10 }, (_, n) => `key ${n}`);
  for (const key of keys) {
    const resume = preemptDuring(log, 0, () => one.set(key, 'older'));
    two.delete(key);
    const { length } = log.writer.manifest.files;
    for (let n = 0; n < 20; n++) {
      two.set(`fill ${n}`, 'x'.repeat(100));
      log.writer.commit();
    }
    expect(log.writer.forceRotate()).toBe(false);
    expect(log.writer.manifest.files).toHaveLength(length);
    resume();
    log.writer.commit();
    expect(log.writer.manifest.files).toHaveLength(length + 1);
  }
  expectNewest(log, keys);
});

test('does not advance the durable sequence while a write is unpublished', () => {
  const log = new LogRig({ lanes: 2 });
  const [one, two] = log.rigs as [Rig, Rig];
  one.set('key', '1');
  log.writer.commit();
  const resume = preemptDuring(log, 1, () => two.set('key', '2'));
  const sequence = log.walState.syncSequence();
  log.writer.commit();
  expect([log.walState.isDurable(sequence), log.writer.hasUnpublishedWrites]).toEqual([
    false,
    true,
  ]);
  resume();
  log.writer.commit();
  expect([log.walState.isDurable(sequence), log.writer.hasUnpublishedWrites]).toEqual([
    true,
    false,
  ]);
  expect(replay(log.folder, one.nowMs).get('key')).toBe('2');
  expect(readManifest(systemDevice, log.folder)?.files).toHaveLength(1);
});
