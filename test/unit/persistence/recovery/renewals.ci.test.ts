/** Renewals in the data log: their size, recovery, compaction and the disk tier. */
import { cpSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { clearTarget, storedKey } from '../../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { systemAsyncDevice } from '../../../../src/persistence/disk/asyncDevice.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { encodeRecord, RecordCursor } from '../../../../src/persistence/format/record.js';
import { RenewalIndex } from '../../../../src/persistence/recovery/renewalIndex.js';
import { Locator } from '../../../../src/persistence/tier/locator.js';
import { RecordReader } from '../../../../src/persistence/tier/recordReader.js';
import { TYPE_SET } from '../../../../src/protocol/wire.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { pendingReadsOf } from '../../../model/support/disk.js';
import { canonical, pack } from '../../../support/collections.js';
import { describeKey, edit, type Key, transact } from '../../../support/edits.js';
import { ALL_PERMISSIONS, MIB, Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { bySet, nightlyAfterFirst } from '../../../support/sets.js';
import { decodeResponses, encodeFrame, FLAG, OP } from '../../../support/wire.js';
import { newFolder } from '../support/files.js';
import { inlineCompactor } from '../support/inlineCompactor.js';
import { LogRig, type LogRigOptions } from '../support/logRig.js';
import { type RecoverOptions, recoverUnlocked } from '../support/recoveryRig.js';

const FILE = 'test/unit/persistence/recovery/renewals.ci.test.ts';
const SIZES = { memoryBytes: 16 * MIB, feedBytes: MIB, maxValueBytes: 128 * 1024 };
const HOUR_MS = 3_600_000;
const key = 'key';

const padded = (end: string | number, bytes = 1000): string => `${end}`.padStart(bytes);

function touch(rig: Rig, key: Key, ttlMs?: number): void {
  rig.call({ op: OP.TOUCH, key, ...(ttlMs && { ttlMs }) });
}

function stateOf(rig: Rig, key: Key): string | undefined {
  const flags = FLAG.WITH_META | FLAG.PEEK;
  const { value, version, ttlMs, encoding } = rig.call({ op: OP.GET, key, flags });
  const bytes = value && Buffer.from(encoding === TYPE_SET ? canonical(TYPE_SET, value) : value);
  return bytes && `${version} ${ttlMs} ${bytes.length} ${bytes.subarray(-40).toString('hex')}`;
}

function openLog(store: Partial<StoreOptions> = {}, options: LogRigOptions = {}): LogRig {
  const { lanes = 3 } = store;
  const rig = new Rig({ ...SIZES, lanes, ...store });
  return new LogRig({ rig, lanes, fsync: 'never', ...options });
}

/** Recovers from a copy of the log. */
function recoverCopy(log: LogRig, options: Partial<RecoverOptions> = {}) {
  const folder = newFolder();
  cpSync(log.folder, folder, { recursive: true });
  return recoverUnlocked({ ...SIZES, folder, nowMs: log.rig.nowMs, ...options });
}

async function restart(log: LogRig, options: Partial<RecoverOptions> = {}): Promise<Rig> {
  log.writer.commit();
  return (await recoverCopy(log, options)).rig;
}

test.each([['PEXPIRE', 5000], ['PERSIST'], ['GETEX', 'EX', 5]])(
  '%s logs at most 100 bytes, also in a transaction',
  (name, ...args) => {
    const { rig, writer, walState } = openLog();
    for (const others of [[], [['GET', 'other']]]) {
      rig.set(key, padded('a', 20_000), { ttlMs: 1000 });
      writer.commit();
      const before = walState.counter('logBytes');
      transact(rig, key, (it) => [[name, it, ...args], ...others]);
      writer.commit();
      expect(walState.counter('logBytes') - before).toBeGreaterThan(0);
      expect(walState.counter('logBytes') - before).toBeLessThanOrEqual(100);
    }
  },
);

function writeAtRandom(rig: Rig, random: Random, key: Uint8Array, isSet: boolean): void {
  const draw = random.below(20);
  const ttlMs = random.below(5) === 0 ? undefined : 1 + random.below(300);
  const member = (n: number) => ({ member: Buffer.from(padded(n, 20)) });
  const members = (length: number) => Array.from({ length }, (_, n) => member(n));
  const more = ttlMs === undefined ? {} : { ttlMs };
  if (draw === 0) rig.delete(key);
  else if (draw > 7) touch(rig, key, ttlMs);
  else if (draw > 5) transact(rig, key, (it) => [['PEXPIRE', it, ttlMs ?? HOUR_MS]]);
  else if (!isSet)
    rig.set(key, padded(random.below(9), [10, 256, 3000, 100_000][random.below(4)]), more);
  else if (draw === 1) edit(rig, TYPE_SET, key, [{ kind: 'put', ...member(random.below(999)) }]);
  else if (draw === 2) describeKey(rig, key, 1);
  else
    rig.set(key, pack(TYPE_SET, members(draw === 3 ? 20 : 400)), { encoding: TYPE_SET, ...more });
}

test.each(nightlyAfterFirst([true, false]))(
  'random renewals survive restarts; with peers: %s',
  async (hasPeers) => {
    const random = seededRandom(seed);
    const keys = Array.from({ length: 12 }, (_, n) => storedKey(n % 2, Buffer.from(`key ${n}`)));
    const folder = newFolder();
    let rig = new Rig({ ...SIZES, lanes: 4 });
    // Each round continues with the recovered store, whose items must remember their puts.
    for (let round = 0; round < bySet({ quick: 5, nightly: 150 }); round++) {
      const log = new LogRig({ rig, folder, lanes: 4, fsync: 'never', fileBytes: 50_000 });
      const compactor = inlineCompactor(log, {});
      const peers = rig.store.openAllFeeds('peers');
      rig.store.publish(hasPeers, 'peers');
      for (let step = 0; step < 300; step++) {
        const n = random.below(keys.length);
        writeAtRandom(log.rigs[random.below(3)] as Rig, random, keys[n] as Uint8Array, n >= 8);
        for (const lane of log.rigs) lane.nowMs++;
        for (const feed of peers) feed.skip();
        if (random.below(500) === 0) rig.call({ op: OP.CLEAR, encoding: clearTarget(1) });
        if (random.below(5) === 0 || step % 8 === 0) log.writer.commit();
        if (random.below(60) === 0) expect(await compactor.compact()).toBe(true);
      }
      log.writer.close();
      const restarted = await recoverUnlocked({
        ...SIZES,
        folder,
        nowMs: rig.nowMs,
        lanes: 3,
        random,
      });
      const [had, has] = [rig, restarted.rig].map((of) => keys.map((it) => stateOf(of, it)));
      expect(has, replayLine(FILE)).toEqual(had);
      expect(restarted.recovered.rejected, replayLine(FILE)).toBe(0);
      rig = restarted.rig;
    }
  },
);

describe('a restart', () => {
  test('keeps an acknowledged renewal if a later one has lost its put', async () => {
    const log = openLog();
    const { rig, rigs, feeds } = log;
    rig.set(key, padded('old'), { ttlMs: 1000 });
    touch(rig, key, HOUR_MS);
    log.writer.commit();
    const acknowledged = stateOf(rig, key);
    rig.set(key, padded('new'));
    touch(rigs[1] as Rig, key, 2 * HOUR_MS);
    feeds[0]?.skip();
    expect(stateOf(await restart(log), key)).toBe(acknowledged);
  });

  test('renews only the winner of two values with the same version', async () => {
    const log = openLog();
    const { rig } = log;
    const { version = 0n } = rig.set(key, padded('z'), { ttlMs: 1000 });
    rig.call({ op: OP.MERGE, key, encoding: 1, value: padded('a'), version });
    touch(rig, key, HOUR_MS);
    expect((await restart(log)).get(key)).toBe(padded('a'));
    await inlineCompactor(log, {}).compact();
    expect((await restart(log)).get(key)).toBe(padded('a'));
  });

  test('forgets the renewals of a purged key that has returned', async () => {
    const log = openLog();
    const { rig } = log;
    const { version = 0n } = rig.set(key, padded('a'));
    touch(rig, key, HOUR_MS);
    rig.call({ op: OP.PURGE, key, version: rig.meta(key).version ?? 0n });
    expect(stateOf(await restart(log), key)).toBeUndefined();
    rig.call({ op: OP.MERGE, key, encoding: 1, value: padded('a'), version });
    expect(stateOf(await restart(log), key)).toBe(stateOf(rig, key));
  });

  test("keeps a value whose renewal is newer than a peer's clear", async () => {
    const log = openLog();
    const { rig } = log;
    const { version = 0n } = rig.set(key, padded('a'));
    touch(rig, key, HOUR_MS);
    rig.call({ op: OP.CLEAR, version });
    expect((await restart(log)).get(key)).toBe(padded('a'));
  });

  test('keeps a value that a lane renews just after compaction has found it expired', async () => {
    const log = openLog();
    log.rig.set(key, padded('a'), { ttlMs: 1000 });
    log.rig.nowMs += 1001;
    await inlineCompactor(log, {}).compact();
    touch(log.rigs[1] as Rig, key, HOUR_MS);
    expect((await restart(log)).get(key)).toBe(padded('a'));
  });
});

test('the index of renewals reports that it is too small', () => {
  const cursor = new RecordCursor();
  const index = RenewalIndex.create(2);
  const overflows = ['a', 'b', 'a', 'c'].map((name) => {
    const fields = { kind: 'renewal', encoding: 0, version: 2n, expiryMs: 0 } as const;
    const record = encodeRecord({ ...fields, key: Buffer.from(name), value: new Uint8Array(20) });
    cursor.reset(record, 0, record.length);
    cursor.next();
    index.add(record, cursor);
    return index.hasOverflowed;
  });
  expect(overflows).toEqual([false, false, false, true]);
});

test('the disk tier serves renewed values, also after a compaction and a restart', async () => {
  const tier = { minValueBytes: 256, stubs: 10_000 };
  const options = { memoryBytes: 6 * MIB, segmentBytes: 16_384, maxValueBytes: 65_536, tier };
  const rig = new Rig({ ...SIZES, ...options, lanes: 3, build: 'release' });
  const lane = rig.store.openLane(1);
  const locator = new Locator({ lane, permissions: ALL_PERMISSIONS, nowMs: () => rig.nowMs });
  const log = new LogRig({ rig, lanes: 3, locator, fsync: 'never', fileBytes: MIB });
  const count = 3000;
  const expiryMs = rig.nowMs + HOUR_MS;
  for (let n = 0; n < count; n++) {
    rig.set(`key ${n}`, padded(n, 3000), { ttlMs: 10_000 });
    // Half of the values are renewed before the log has told their location.
    if (n % 2 === 0) log.writer.commit();
    rig.call({ op: OP.TOUCH, key: `key ${n}`, expiryMs });
    log.writer.commit();
    rig.nowMs++;
  }
  rig.nowMs += 10_000;
  const expectAll = async (of: Rig): Promise<void> => {
    const reader = new RecordReader({
      device: systemAsyncDevice,
      folder: log.folder,
      keys: NO_KEYS,
    });
    const found = { inMemory: 0, onDisk: 0 };
    for (let n = 0; n < count; n++) {
      const key = Buffer.from(`key ${n}`);
      const isRight = (value?: Uint8Array) => `${Buffer.from(value ?? [])}` === padded(n, 3000);
      const [message] = of.send(encodeFrame([{ op: OP.GET, key }]));
      const [read] = pendingReadsOf(of.lane);
      if (message && isRight(decodeResponses(message.bytes)[0]?.value)) found.inMemory++;
      if (read?.expiryMs === expiryMs && (await reader.read({ ...read, key }, isRight)))
        found.onDisk++;
    }
    reader.close();
    expect(found.inMemory + found.onDisk).toBe(count);
    expect(found.onDisk).toBeGreaterThan(count / 5);
  };
  expect(log.walState.counter('logBytes')).toBeLessThan(1.1 * count * 3000);
  await expectAll(rig);
  await expectAll(await restart(log, options));
  await inlineCompactor(log, { fileBytes: MIB, tierBytes: 20 * MIB }).compact();
  await expectAll(rig);
  await expectAll(await restart(log, options));
});
