import { expect, test } from 'vitest';
import { clearTarget, type Quota, storedKey } from '../../../../src/base/databases.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { upTo } from '../../../support/stores.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { OP, overQuota, STATUS } from '../../../support/wire.js';
import { openCompacted, recoverCopy } from '../support/compactionRig.js';
import { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

const keyOf = (database: number, name: string): Uint8Array =>
  storedKey(database, Buffer.from(name));

test('the clear of a database spares the others after a restart and a compaction', async () => {
  const { log, compactor } = openCompacted();
  const { rig, writer } = log;
  for (const database of [0, 1, 2, 3]) rig.set(keyOf(database, 'k'), 'v');
  for (const database of [1, 3]) rig.call({ op: OP.CLEAR, encoding: clearTarget(database) });
  writer.commit();
  const check = (copy: Rig): void => {
    expect([0, 1, 2, 3].map((n) => copy.get(keyOf(n, 'k')))).toEqual([
      'v',
      undefined,
      'v',
      undefined,
    ]);
    expect(copy.store.clearVersions).toEqual(rig.store.clearVersions);
  };
  check(await recoverCopy(log));
  await compactor.compact();
  expect(log.walState.counter('compactions')).toBe(1);
  check(await recoverCopy(log));
});

test.each([0, 3])(
  'old keys that are never evicted are recovered from a flood of database %i',
  async (flooded) => {
    const quotas: Quota[] = [
      { database: 2, bytes: 64 * 1024, mode: 'noeviction' },
      { database: 3, bytes: 64 * 1024, mode: 'volatile' },
    ];
    const log = new LogRig({ fsync: 'never', fileBytes: MIB });
    const { rig } = log;
    const value = new Uint8Array(20_000);
    // Until the deletes are replayed, these exceed the quota.
    for (let n = 0; n < 10; n++) rig.set(keyOf(2, `deleted ${n}`), value);
    for (const database of [1, 2, 3]) rig.set(keyOf(database, 'old'), 'v');
    for (let n = 0; n < 10; n++) rig.delete(keyOf(2, `deleted ${n}`));
    for (let n = 0; n < 600; n++) {
      rig.nowMs += 100;
      rig.set(keyOf(flooded, `${n}`), value, { ttlMs: 3_600_000 });
      log.writer.commit();
    }
    const options = { folder: log.folder, memoryBytes: 8 * MIB, nowMs: rig.nowMs, quotas };
    const { rig: copy, recovered } = await recoverRig(options);
    expect([1, 2, 3].map((n) => copy.get(keyOf(n, 'old')))).toEqual([undefined, 'v', 'v']);
    expect(copy.meta(keyOf(flooded, '599')).status).toBe(STATUS.OK);
    expect(recovered.rejected).toBe(0);
    expect(copy.set(keyOf(2, 'large'), new Uint8Array(100_000)).status).toBe(overQuota(2));
  },
);

test.each([
  [10, 1],
  [600, 0],
])('of %i durable keys, DEL may skip absent ones only if all were loaded', async (keys, mask) => {
  const log = new LogRig({ fsync: 'never', fileBytes: MIB });
  for (let n = 0; n < keys; n++) {
    log.rig.nowMs += 100;
    log.rig.set(`${n}`, new Uint8Array(20_000));
    log.writer.commit();
  }
  const quotas: Quota[] = [{ database: 0, bytes: MIB, mode: 'noeviction' }];
  const options = { folder: log.folder, memoryBytes: 8 * MIB, nowMs: log.rig.nowMs, quotas };
  const { rig } = await recoverRig(options);
  expect(rig.store.arenas[0]?.headerWord('H_ALWAYS_DURABLE')[0]).toBe(mask);
});

test.each(['deleted', 'expired', 'deleted with peers'])(
  'a durable database is recovered whole after more jobs were %s than memory holds',
  async (end) => {
    const quotas: Quota[] = [{ database: 0, bytes: 256 * 1024, mode: 'noeviction' }];
    const log = new LogRig({ fsync: 'never', fileBytes: 4 * MIB });
    const { rig } = log;
    const peers = rig.store.openAllFeeds('peers');
    rig.store.publish(end === 'deleted with peers', 'peers');
    const jobs = (round: number) => upTo(500).map((n) => `${round}:${n}`.padEnd(200));
    for (const round of upTo(80)) {
      rig.set(`delayed ${round}`, 'v');
      const ttlMs = end === 'expired' ? 50 : 3_600_000;
      rig.run(jobs(round).map((key) => ({ op: OP.SET, key, value: 'v', ttlMs })));
      if (end !== 'expired') rig.run(jobs(round).map((key) => ({ op: OP.DELETE, key })));
      rig.set(keyOf(1, 'cached'), `${round}`);
      rig.nowMs += 100;
      log.writer.commit();
      for (const feed of peers) feed.skip();
    }
    const options = { folder: log.folder, memoryBytes: 8 * MIB, nowMs: rig.nowMs, quotas };
    const { rig: copy } = await recoverRig(options);
    expect(new Set(copy.scan())).toEqual(new Set(upTo(80).map((n) => `delayed ${n}`)));
    expect(copy.get(keyOf(1, 'cached'))).toBe('79');
    if (end !== 'deleted with peers') return;
    const stale = copy.run(jobs(79).map((key) => ({ op: OP.MERGE, key, value: 'v', version: 1n })));
    expect(new Set(stale.map(({ status }) => status))).toEqual(new Set([STATUS.EXISTS]));
  },
);

const LARGE = 'x'.repeat(30_000);

test.each([
  ['a string', [['SET', 'k', LARGE]]],
  [
    'an element',
    [
      ['RPUSH', 'k', ...upTo(1000).map((n) => `job ${n}`)],
      ['RPUSH', 'k', LARGE],
      ['RPUSH', 'k', 'last'],
    ],
  ],
])('a lower max-value stops the start while a durable key has %s above it', async (_, commands) => {
  const log = new LogRig({ fsync: 'never' });
  const keyspace = new TestKeyspace(log.rig);
  for (const command of commands) keyspace.run(...command);
  log.writer.commit();
  const quotas: Quota[] = [{ database: 0, bytes: MIB, mode: 'noeviction' }];
  const options = { folder: log.folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs, quotas };
  const restart = (maxValueBytes: number) => recoverRig({ ...options, maxValueBytes });
  await expect(restart(16_384)).rejects.toThrow('set max-value to 32kb or more');
  const { rig, recovered } = await restart(32_768);
  expect(recovered.rejected).toBe(0);
  const next = new LogRig({ rig, folder: log.folder, fsync: 'never' });
  rig.set('k', 'small');
  next.writer.commit();
  expect((await restart(16_384)).rig.get('k')).toBe('small');
});
