/** Edit records in the data log: their size, recovery, compaction and the disk tier. */
import { cpSync, readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { describe, expect, test } from 'vitest';
import { clearTarget, type Quota, storedKey } from '../../../../src/base/databases.js';
import { packageFile } from '../../../../src/base/packageRoot.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import type { compactFiles } from '../../../../src/persistence/compaction/compact.js';
import { systemAsyncDevice } from '../../../../src/persistence/disk/asyncDevice.js';
import { encryptedDevice, systemDevice } from '../../../../src/persistence/disk/device.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { replaceManifest } from '../../../../src/persistence/format/manifest.js';
import type { LogRecord } from '../../../../src/persistence/format/record.js';
import { Locator } from '../../../../src/persistence/tier/locator.js';
import { RecordReader } from '../../../../src/persistence/tier/recordReader.js';
import { ReplyWriter } from '../../../../src/protocol/resp/replyWriter.js';
import {
  MAX_TTL_MS,
  TYPE_HASH,
  TYPE_LIST,
  TYPE_SET,
  TYPE_SORTED_SET,
} from '../../../../src/protocol/wire.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { pendingReadsOf } from '../../../model/support/disk.js';
import { canonical, pack, TINY_TREES } from '../../../support/collections.js';
import { edit, transact } from '../../../support/edits.js';
import type { Operation } from '../../../support/elements.js';
import { decodeElements } from '../../../support/packedElements.js';
import { fingerprintOf, grow, mergeAll, partsOf } from '../../../support/parts.js';
import { ALL_PERMISSIONS, MIB, Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { bySet, nightlyAfterFirst } from '../../../support/sets.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { encodeFrame, FLAG, OP, type Request, STATUS } from '../../../support/wire.js';
import { fileOf, headerOf, newFolder } from '../support/files.js';
import { GOLDEN_KEYS } from '../support/goldenLogs.js';
import { inlineCompactor, inlineJobs } from '../support/inlineCompactor.js';
import { LogRig, type LogRigOptions } from '../support/logRig.js';
import { type RecoverOptions, recoverUnlocked } from '../support/recoveryRig.js';

const FILE = 'test/unit/persistence/recovery/edits.ci.test.ts';
const TYPES = [TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET];
const SIZES = { memoryBytes: 16 * MIB, feedBytes: MIB, maxValueBytes: 256 * 1024 };
const TINY = { treeShape: TINY_TREES };

type Key = string | Uint8Array;

/** The operation that adds an element to a collection of any type. */
function adding(type: number, name: string, score = 1): Operation {
  const member = Buffer.from(name);
  if (type === TYPE_LIST) return { kind: 'pushRight', member };
  if (type === TYPE_HASH) return { kind: 'put', member, value: Buffer.from(`${score}`) };
  return type === TYPE_SET ? { kind: 'put', member } : { kind: 'put', member, score };
}

function add(rig: Rig, key: Key, name: string, ttlMs?: number): void {
  edit(rig, TYPE_SET, key, [adding(TYPE_SET, name)], ttlMs);
}

/** Stores a collection of 20-byte members that becomes a tree at its first edit. */
function create(rig: Rig, key: Key, count = 300, more: Partial<Request> = {}, type = TYPE_SET) {
  const names = Array.from({ length: count }, (_, n) => `${n}`.padStart(20, '0'));
  const elements = names.map((name) => adding(type, name)).filter((each) => 'member' in each);
  const response = rig.set(key, pack(type, elements), { encoding: type, ...more });
  expect(response.status).toBe(STATUS.OK);
  return response.version ?? 0n;
}

function stateOf(rig: Rig, key: Key, type = TYPE_SET): object | undefined {
  const flags = FLAG.WITH_META | FLAG.PEEK;
  const { value, version, ttlMs } = rig.call({ op: OP.GET, key, encoding: type, flags });
  return value && { version, ttlMs, value: Buffer.from(canonical(type, value)).toString('hex') };
}

function countOf(rig: Rig, key: Key): number | undefined {
  const { value } = rig.call({ op: OP.GET, key, encoding: TYPE_SET });
  return value && decodeElements(TYPE_SET, value).length;
}

function openLog(store: Partial<StoreOptions> = {}, options: LogRigOptions = {}): LogRig {
  const { lanes = 2 } = store;
  const rig = new Rig({ ...SIZES, lanes, build: 'release', ...store });
  return new LogRig({ rig, lanes, fsync: 'never', ...options });
}

/** Commits, and recovers from a copy of the log. */
async function restart(log: LogRig, options: Partial<RecoverOptions> = {}) {
  log.writer.commit();
  const folder = newFolder();
  cpSync(log.folder, folder, { recursive: true });
  return recoverUnlocked({ ...SIZES, folder, nowMs: log.rig.nowMs, ...options });
}

test.each(TYPES)('one element of the type %d costs at most 128 more bytes', (type) => {
  const { rig, writer, walState } = openLog({}, { fsync: 'always' });
  create(rig, 'key', 5000, {}, type);
  writer.commit();
  const before = walState.counter('logBytes');
  // Alone in its commit, the record also pays for a block header.
  edit(rig, type, 'key', [adding(type, 'member')]);
  writer.commit();
  const overhead = walState.counter('logBytes') - before - 'key'.length - 'member'.length;
  expect(overhead).toBeGreaterThan(0);
  expect(overhead).toBeLessThanOrEqual(128);
});

function writeAtRandom(rig: Rig, random: Random, type: number, key: Uint8Array): void {
  const draw = random.below(200);
  const n = random.below(40);
  // One is too large for a leaf.
  const name = `member ${n}`.padEnd(n === 0 ? 4200 : 0);
  const member = Buffer.from(name);
  const removal: Operation =
    type === TYPE_LIST ? { kind: 'dropLeft', count: 1 } : { kind: 'remove', member };
  const operation = draw < 60 ? removal : adding(type, name, random.below(9));
  if (draw === 0) rig.delete(key);
  else if (draw < 6) rig.call({ op: OP.TOUCH, key, ttlMs: 1 + random.below(3000) });
  else if (draw < 30 && type === TYPE_LIST)
    transact(rig, key, (it) => [
      ['LINSERT', it, 'AFTER', `member ${draw}`, name],
      ['LREM', it, -2, `member ${draw + 1}`],
    ]);
  else if (draw < 15 && type === TYPE_SORTED_SET)
    transact(rig, key, (it) => [['ZREMRANGEBYRANK', it, 5, draw]]);
  else edit(rig, type, key, [operation], random.below(10) === 0 ? 5000 : undefined);
}

/** Edits on three lanes, with compactions and restarts. Returns the keys that a restart changed. */
async function runRandomEdits(
  steps: number,
  { arenas = 1, device = systemDevice },
): Promise<string[]> {
  const random = seededRandom(seed);
  const store = { ...TINY, arenas, memoryBytes: arenas * SIZES.memoryBytes };
  const log = openLog({ ...store, lanes: 4 }, { device, fileBytes: 8000 });
  const compactor = inlineCompactor(log, { device, fileBytes: 8000 });
  const keys = Array.from({ length: 8 }, (_, n) => ({
    key: storedKey(n >> 2, Buffer.from(`key ${n}`)),
    type: TYPES[n % 4] as number,
  }));
  const changed: string[] = [];
  for (let step = 1; step <= steps; step++) {
    const { key, type } = keys[random.below(keys.length)] as (typeof keys)[number];
    writeAtRandom(log.rigs[random.below(3)] as Rig, random, type, key);
    for (const rig of log.rigs) rig.nowMs++;
    if (random.below(2000) === 0) log.rig.call({ op: OP.CLEAR, encoding: clearTarget(1) });
    if (random.below(30) === 0) log.writer.commit();
    if (step % 250 === 0) expect(await compactor.compact()).toBe(true);
    if (step % 600 !== 0) continue;
    const { rig, recovered } = await restart(log, { ...store, device, random });
    expect(recovered.rejected).toBe(0);
    for (const [n, each] of keys.entries()) {
      const [had, has] = [log.rig, rig].map((of) => stateOf(of, each.key, each.type));
      if (JSON.stringify(had, stringify) !== JSON.stringify(has, stringify))
        changed.push(`key ${n} after step ${step}`);
    }
  }
  return changed;
}

const stringify = (_: string, value: unknown): unknown =>
  typeof value === 'bigint' ? String(value) : value;

describe('a restart after random edits and compactions', () => {
  const steps = bySet({ quick: 1800, nightly: 30_000 });

  test('restores every collection', async () => {
    expect(await runRandomEdits(steps, {}), replayLine(FILE)).toEqual([]);
  });

  test('does so in two arenas, with encryption @nightly', async () => {
    const options = { arenas: 2, device: encryptedDevice(GOLDEN_KEYS) };
    expect(await runRandomEdits(steps, options), replayLine(FILE)).toEqual([]);
  });
});

describe('compaction', () => {
  /** Compacts a few files at a time, and returns the size of the collection after each restart. */
  async function compactEdited(compact?: typeof compactFiles): Promise<(number | undefined)[]> {
    const log = openLog({}, { fileBytes: 10_000 });
    const jobs = inlineJobs(systemDevice, log.clock);
    const deps = { device: systemDevice, clock: log.clock, pause: () => undefined };
    if (compact) jobs.compact = async (task) => compact(task, deps);
    const compactor = inlineCompactor(log, { fileBytes: 10_000, jobs });
    create(log.rig, 'key', 300, { ttlMs: 60_000 });
    for (let n = 0; n < 500; n++) {
      add(log.rig, 'key', `member ${n}`);
      log.writer.commit();
    }
    const counts = [];
    for (let round = 0; round < 3; round++) {
      await compactor.compact();
      add(log.rig, 'key', `round ${round}`);
      const { rig } = await restart(log);
      counts.push(countOf(rig, 'key'));
      if (!compact) expect(stateOf(rig, 'key')).toEqual(stateOf(log.rig, 'key'));
    }
    return counts;
  }

  test('replaces a put that edits follow with the current value', async () => {
    expect(await compactEdited()).toEqual([801, 802, 803]);
  });

  test('loses acknowledged edits with the planted bug of copying that put', async () => {
    const file = pathToFileURL(packageFile('dist/src/persistence/compaction/compact.js'));
    const parts = readFileSync(file, 'utf8').split(
      'push(encodeRecord(recordOfResponse(record.key(), response)))',
    );
    expect(parts).toHaveLength(2);
    const source = parts
      .join('push(bytes.subarray(record.at, record.at + record.size))')
      .replace(/from ['"](\..*)['"]/g, (_, path) => `from '${new URL(path, file)}'`);
    const planted = await import(`data:text/javascript;base64,${btoa(source)}`);
    expect(await compactEdited(planted.compactFiles)).toEqual([300, 300, 300]);
  });

  test('keeps a collection that recovery has rebuilt from its edits', async () => {
    let log = openLog();
    create(log.rig, 'key');
    for (let boot = 1; boot <= 3; boot++) {
      if (boot > 1) expect(await inlineCompactor(log, {}).compact()).toBe(true);
      add(log.rig, 'key', `boot ${boot}`);
      log.writer.close();
      const { folder } = log;
      const { rig } = await recoverUnlocked({ ...SIZES, folder, nowMs: log.rig.nowMs });
      expect(countOf(rig, 'key')).toBe(300 + boot);
      log = new LogRig({ rig, folder, lanes: 3, fsync: 'never' });
    }
  });

  test('drops an evicted collection, whose remaining edits then restore nothing', async () => {
    const log = openLog({ maxItems: 100 }, { fileBytes: 10_000 });
    create(log.rig, 'key');
    for (let n = 0; n < 500; n++) {
      add(log.rig, 'key', `member ${n}`);
      log.writer.commit();
    }
    for (let n = 0; stateOf(log.rig, 'key') && n < 100_000; n++) log.rig.set(`other ${n}`, 'v');
    await inlineCompactor(log, { fileBytes: 10_000 }).compact();
    expect(countOf((await restart(log)).rig, 'key')).toBeUndefined();
  });
});

describe('recovery', () => {
  test('keeps a collection whose TTL was extended by edits, until the last one ends', async () => {
    const log = openLog();
    const { rig } = log;
    create(rig, 'sliding', 300, { ttlMs: 10_000 });
    create(rig, 'ended');
    create(rig, 'longest');
    for (let n = 0; n < 5; n++) {
      rig.nowMs += 9000;
      add(rig, 'sliding', `member ${n}`, 10_000);
      add(rig, 'ended', `member ${n}`, n === 4 ? 1 : undefined);
    }
    add(rig, 'longest', 'member', MAX_TTL_MS);
    const keys = ['sliding', 'ended', 'longest'];
    for (const [laterMs, counts] of [
      [1, [305, undefined, 301]],
      [10_000, [undefined, undefined, 301]],
    ] as const) {
      const copy = await restart(log, { nowMs: rig.nowMs + laterMs });
      expect(keys.map((key) => countOf(copy.rig, key))).toEqual(counts);
    }
  });

  test('keeps a collection that was edited after the version of a peer’s clear', async () => {
    const log = openLog();
    create(log.rig, 'edited');
    const version = create(log.rig, 'cleared') + 100n;
    add(log.rig, 'cleared', 'member');
    log.rig.nowMs += 5;
    add(log.rig, 'edited', 'member');
    expect(log.rig.call({ op: OP.CLEAR, version }).status).toBe(STATUS.OK);
    for (const rig of [log.rig, (await restart(log)).rig])
      expect([countOf(rig, 'edited'), countOf(rig, 'cleared')]).toEqual([301, undefined]);
  });

  test('leaves out the edits of a purged key', async () => {
    const log = openLog();
    create(log.rig, 'key');
    add(log.rig, 'key', 'member');
    const { version = 0n } = log.rig.call({ op: OP.GET, key: 'key', flags: FLAG.NO_VALUE });
    log.rig.call({ op: OP.PURGE, key: 'key', version });
    expect(countOf((await restart(log)).rig, 'key')).toBeUndefined();
  });

  test('orders more early edits than it keeps at a time', async () => {
    const log = openLog({ feedBytes: 4 * MIB });
    create(log.rig, 'key');
    for (let n = 0; n < 25_000; n++) add(log.rigs[n % 2] as Rig, 'key', `${n}`);
    expect(countOf((await restart(log)).rig, 'key')).toBe(25_300);
  });

  test('shadows an edited collection whose tree no longer fits in memory', async () => {
    const log = openLog({ memoryBytes: 32 * MIB, maxValueBytes: MIB, feedBytes: 4 * MIB });
    create(log.rig, 'key', 35_000, {}, TYPE_SORTED_SET);
    edit(log.rig, TYPE_SORTED_SET, 'key', [adding(TYPE_SORTED_SET, 'member')]);
    const sizes = { memoryBytes: 8 * MIB, maxValueBytes: MIB, feedBytes: 4 * MIB };
    const { rig, recovered } = await restart(log, sizes);
    expect([stateOf(rig, 'key', TYPE_SORTED_SET), recovered.rejected]).toEqual([undefined, 1]);
  });

  test('shadows a collection whose last edit cannot be made to its tree', async () => {
    const sizes = { maxValueBytes: MIB, feedBytes: 4 * MIB };
    const log = openLog({ ...sizes, memoryBytes: 32 * MIB });
    create(log.rig, 'key', 12_000, {}, TYPE_SORTED_SET);
    const recoveries = [];
    for (const count of [1, 600, 1]) {
      const names = Array.from({ length: count }, () => `${log.rig.nowMs++}`.padEnd(1000));
      for (let at = 0; at < count; at += 200) {
        const operations = names.slice(at, at + 200).map((name) => adding(TYPE_SORTED_SET, name));
        edit(log.rig, TYPE_SORTED_SET, 'key', operations);
      }
      const { rig, recovered } = await restart(log, { ...sizes, memoryBytes: 8 * MIB });
      recoveries.push([stateOf(rig, 'key', TYPE_SORTED_SET) !== undefined, recovered.rejected]);
    }
    // Stored packed, it would have no whole record, and compaction would drop it unnoticed.
    expect(recoveries).toEqual([
      [true, 0],
      [true, 0],
      [false, 1],
    ]);
  });

  test('shadows a collection with an element above the maximum value size', async () => {
    const log = openLog();
    create(log.rig, 'key');
    for (let n = 0; n < 20; n++) add(log.rig, 'key', `${n}`.padEnd(1000));
    add(log.rig, 'key', 'large'.padEnd(20_000));
    const { rig, recovered } = await restart(log, { maxValueBytes: 16_384 });
    expect([countOf(rig, 'key'), recovered.rejected > 0]).toEqual([undefined, true]);
  });
});

describe('recovery from incomplete or damaged records', () => {
  /** The put of a set of 300 members, and three edits that each add one. */
  function recordsOfSet(): [LogRecord, LogRecord, LogRecord, LogRecord] {
    const rig = new Rig({ ...SIZES, build: 'release' });
    rig.arena.publish(true);
    const feed = rig.arena.openFeed(0);
    create(rig, 'key');
    for (const name of 'abc') add(rig, 'key', name);
    const next = (): LogRecord => {
      feed.next();
      const { kind, encoding, expiryMs } = feed;
      const [key, value] = [feed.key().slice(), feed.value().slice()];
      return { kind, encoding, expiryMs, version: feed.version(), key, value };
    };
    return [next(), next(), next(), next()];
  }

  async function recoveredCount(...files: LogRecord[][]): Promise<number | undefined> {
    const folder = newFolder();
    for (const [n, records] of files.entries()) {
      const file = fileOf(folder, n + 1, [records]);
      file.finish();
      file.close();
    }
    const listed = files.map((_, n) => ({ number: n + 1 }));
    const { node } = headerOf(1);
    replaceManifest(systemDevice, folder, { node, next: 99, floor: 0n, files: listed });
    const { rig } = await recoverUnlocked({ ...SIZES, folder, nowMs: 1_750_000_001_000 });
    return countOf(rig, 'key');
  }

  const cut = (record: LogRecord, bytes: number): LogRecord => ({
    ...record,
    value: record.value.subarray(0, -bytes),
  });

  test('applies edits in any order within a file, and each once', async () => {
    const [put, a, b, c] = recordsOfSet();
    expect(await recoveredCount([c, b], [c, b, a, put], [a])).toBe(303);
  });

  test('keeps the value before a lost edit, and has nothing without the put', async () => {
    const [put, a, b, c] = recordsOfSet();
    expect(await recoveredCount([put, a, c])).toBe(301);
    expect(await recoveredCount([a, b, c])).toBeUndefined();
  });

  test('never yields a value that a damaged record has superseded', async () => {
    const [put, a, b] = recordsOfSet();
    const otherDigest = { ...b, value: b.value.map((byte, at) => (at === 16 ? ~byte : byte)) };
    for (const damaged of [cut(b, 1), cut(b, 10), otherDigest])
      expect(await recoveredCount([put, a, damaged])).toBeUndefined();
    expect(await recoveredCount([cut(put, 1), a])).toBeUndefined();
  });
});

describe('a log larger than memory', () => {
  const memoryBytes = 8 * MIB;

  function flood({ rig, writer }: LogRig, values: number, each?: (n: number) => void): void {
    for (let n = 0; n < values; n++) {
      rig.nowMs += 100;
      rig.set(`flood ${n}`, new Uint8Array(20_000));
      each?.(n);
      writer.commit();
    }
  }

  test('restores an edited collection however old its put is', async () => {
    const log = openLog({ memoryBytes: 64 * MIB }, { fileBytes: MIB });
    create(log.rig, 'key');
    flood(log, 600, (n) => add(log.rig, 'key', `member ${n}`));
    const { rig, recovered } = await restart(log, { memoryBytes });
    expect(recovered.sinceMs).toBeGreaterThan(0);
    expect([countOf(rig, 'key'), rig.meta('flood 599').status]).toEqual([900, STATUS.OK]);
  });

  test('prefers new writes and protected databases to old collections', async () => {
    const quotas: Quota[] = [{ database: 2, bytes: 256 * 1024, mode: 'noeviction' }];
    const kept = storedKey(2, Buffer.from('kept'));
    const log = openLog({ memoryBytes: 64 * MIB }, { fileBytes: MIB });
    const keys = [kept, ...Array.from({ length: 150 }, (_, n) => `set ${n}`)];
    for (const key of keys) {
      log.rig.nowMs += 100;
      create(log.rig, key, 3000);
      add(log.rig, key, 'member');
      log.writer.commit();
    }
    flood(log, 100);
    add(log.rig, 'set 0', 'late');
    const { rig } = await restart(log, { memoryBytes, quotas });
    const counts = keys.map((key) => countOf(rig, key));
    expect(counts.slice(0, 3)).toEqual([3001, 3002, undefined]);
    expect(new Set(counts.slice(2))).toEqual(new Set([undefined, 3001]));
    for (let n = 0; n < 100; n++) expect(rig.meta(`flood ${n}`).status).toBe(STATUS.OK);
  });

  test('restores a part of the collections if all were edited just now', async () => {
    const log = openLog({ memoryBytes: 64 * MIB }, { fileBytes: MIB });
    const keys = Array.from({ length: 200 }, (_, n) => `set ${n}`);
    for (const key of keys) {
      create(log.rig, key, 3000);
      log.writer.commit();
    }
    log.rig.nowMs += 60_000;
    for (const key of keys) add(log.rig, key, 'member');
    const { rig } = await restart(log, { memoryBytes });
    expect(new Set(keys.map((key) => countOf(rig, key)))).toEqual(new Set([undefined, 3001]));
  });
});

describe('the disk tier', () => {
  const tier = { minValueBytes: 256, stubs: 10_000 };

  /** Reads a set that must be on disk only. */
  async function countOnDisk(rig: Rig, folder: string, name: string): Promise<number | undefined> {
    const key = Buffer.from(name);
    rig.send(encodeFrame([{ op: OP.GET, key, encoding: TYPE_SET }]));
    const [lookup] = pendingReadsOf(rig.lane);
    const reader = new RecordReader({ device: systemAsyncDevice, folder, keys: NO_KEYS });
    const count = (value: Uint8Array): number => decodeElements(TYPE_SET, value).length;
    const found = await (lookup && reader.read({ ...lookup, key }, count));
    reader.close();
    return found;
  }

  test('keeps an idle collection after its eviction, and never an older value', async () => {
    const rig = new Rig({ ...SIZES, memoryBytes: 8 * MIB, lanes: 3, tier, build: 'release' });
    const lane = rig.store.openLane(1);
    const locator = new Locator({ lane, permissions: ALL_PERMISSIONS, nowMs: () => rig.nowMs });
    const log = new LogRig({ rig, lanes: 3, locator, fsync: 'never', fileBytes: MIB });
    for (const key of ['idle', 'busy']) create(rig, key);
    log.writer.commit();
    add(rig, 'idle', 'member');
    rig.nowMs += rig.store.constant('CHECKPOINT_IDLE_MS') + 1000;
    add(rig, 'busy', 'member');
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    for (let n = 0; n < 1500; n++) {
      log.writer.commit();
      rig.nowMs += 100;
      rig.set(`flood ${n}`, new Uint8Array(20_000));
      rig.get(`flood ${n}`);
    }
    expect(await countOnDisk(rig, log.folder, 'idle')).toBe(301);
    expect(rig.call({ op: OP.GET, key: 'busy', encoding: TYPE_SET }).status).toBe(STATUS.NOT_FOUND);
    const options = { memoryBytes: 8 * MIB, tier };
    const before = await restart(log, options);
    expect(['idle', 'busy'].map((key) => countOf(before.rig, key))).toEqual([301, 301]);

    await inlineCompactor(log, { fileBytes: MIB, tierBytes: 20 * MIB }).compact();
    expect(await countOnDisk(rig, log.folder, 'idle')).toBe(301);
    const after = await restart(log, options);
    expect(await countOnDisk(after.rig, log.folder, 'idle')).toBe(301);
    expect(countOf(after.rig, 'busy')).toBeUndefined();
  });
});

describe('a collection above the largest value', () => {
  const small = { maxValueBytes: 16 * 1024 };
  const expectRestored = async (log: LogRig): Promise<void> => {
    const { rig, recovered } = await restart(log, small);
    expect([fingerprintOf(rig, 'key'), recovered.rejected]).toEqual([
      fingerprintOf(log.rig, 'key'),
      0,
    ]);
  };

  /** A log whose key is about to be replaced by the parts. */
  function prepare() {
    const [log, source] = [openLog({ ...small, lanes: 3 }), new Rig(small)];
    grow(log.rig, TYPE_SET, 'key', [0, 300]);
    source.nowMs += 1000;
    grow(source, TYPE_SET, 'key', [1000, 1600]);
    return { log, parts: [...partsOf(source, 'key')] };
  }

  test.each(nightlyAfterFirst(TYPES))(
    'of the type %d survives compactions between its edits',
    async (type) => {
      const log = openLog(small, { fileBytes: 30_000 });
      const compactor = inlineCompactor(log, { fileBytes: 30_000 });
      for (let round = 0; round < 6; round++) {
        grow(log.rig, type, 'key', [200 * round, 200 * round + 200]);
        await expectRestored(log);
        expect(await compactor.compact()).toBe(true);
      }
      await expectRestored(log);
    },
  );

  test('is under one of its names after a crash at any step of a RENAME', async () => {
    const log = openLog(small, { fileBytes: 30_000 });
    grow(log.rig, TYPE_SET, 'old', [0, 6000], 10);
    const old = fingerprintOf(log.rig, 'old');
    const keyspace = new TestKeyspace(log.rig);
    const call = keyspace.prepare(['RENAME old key', 'SADD key more', 'EXPIRE key 100']);
    while (keyspace.newAttempt(call).run(new ReplyWriter(2)) !== STATUS.OK) {
      const { rig } = await restart(log, small);
      expect([rig.scan(), fingerprintOf(rig, 'old')]).toEqual([['old'], old]);
    }
    expect((await restart(log, small)).rig.scan()).toEqual(['key']);
    await expectRestored(log);
    expect(await inlineCompactor(log, { fileBytes: 30_000 }).compact()).toBe(true);
    await expectRestored(log);
  });

  test('has its old value after a crash between two parts', async () => {
    const { log, parts } = prepare();
    const old = fingerprintOf(log.rig, 'key');
    for (const part of parts) {
      expect(fingerprintOf((await restart(log, small)).rig, 'key')).toBe(old);
      mergeAll(log.rig, [part]);
    }
    expect(fingerprintOf(log.rig, 'key')).not.toBe(old);
    await expectRestored(log);
  });

  test('is restored from parts that two threads have logged out of order', async () => {
    const { log, parts } = prepare();
    for (const [n, part] of parts.entries()) mergeAll(log.rigs[(n + 1) % 2] as Rig, [part]);
    add(log.rig, 'key', 'later');
    await expectRestored(log);
  });

  test('keeps compaction from dropping its first parts while it arrives', async () => {
    const { log, parts } = prepare();
    const compactor = inlineCompactor(log, {});
    mergeAll(log.rig, parts.slice(0, 2));
    log.writer.commit();
    expect(await compactor.compact()).toBe(false);
    mergeAll(log.rig, parts.slice(2));
    for (let round = 0; round < 3; round++) {
      await expectRestored(log);
      expect(await compactor.compact()).toBe(true);
    }
  });
});
