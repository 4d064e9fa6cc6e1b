/** A full node gets back what it held, and the resident set never changes which value is right. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { QUOTA_MODES, type Quota, storedKey } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { Policy } from '../../../../src/config/config.js';
import { encryptedDevice, systemDevice } from '../../../../src/persistence/disk/device.js';
import { RESIDENT_SET } from '../../../../src/persistence/disk/fileNames.js';
import {
  isWorthRestoring,
  readResidents,
} from '../../../../src/persistence/recovery/residentFile.js';
import { FLAG_WITH_RANK, TYPE_SET } from '../../../../src/protocol/wire.js';
import { pack } from '../../../support/collections.js';
import { edit } from '../../../support/edits.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, steadySeed } from '../../../support/seed.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { compactUntilIdle } from '../support/compactionRig.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { FullNode, type FullNodeOptions } from '../support/fullNode.js';
import { GOLDEN_KEYS } from '../support/goldenLogs.js';

const REPLAY = replayLine('test/unit/persistence/recovery/residentSet.ci.test.ts');
const POLICIES: Policy[] = ['s3fifo', 'lru', 'lfu', 'tinylfu', 'fifo'];
const TIER = { minValueBytes: 256, bytes: 256 * MIB, stubs: 10_000 };

/** The rank of each key whose value is in memory. */
function ranksOf(rig: Rig): Map<string, number> {
  const ranks = new Map<string, number>();
  const flags = FLAG.PEEK | FLAG.WITH_META | FLAG_WITH_RANK;
  let cursor = 0n;
  do {
    const response = rig.call({ op: OP.SCAN, flags, cursor, limit: 1000 });
    const body = Buffer.from(response.body);
    for (let at = 0; at < body.length; at += 12) {
      const keyAt = at + 2;
      at = keyAt + body.readUInt16LE(at);
      const isStub = body.readUInt32LE(at + 8) === 0;
      if (!isStub) ranks.set(body.toString('latin1', keyAt, at), body.readUInt8(at));
    }
    cursor = response.cursor ?? 0n;
  } while (cursor !== 0n);
  return ranks;
}

/** The share of the keys in `before` that have about the same rank in `after`. */
function keptShare(before: Map<string, number>, after: Map<string, number>, within = 0): number {
  const kept = [...before].filter(
    ([key, rank]) => Math.abs((after.get(key) ?? Number.NaN) - rank) <= within,
  );
  return kept.length / before.size;
}

const watermarkOf = (rig: Rig, key: string | Uint8Array): bigint =>
  rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META }).cursor ?? 0n;

const SETUPS: [string, FullNodeOptions][] = [
  ...POLICIES.map((policy): [string, FullNodeOptions] => [policy, { store: { policy } }]),
  ['encryption', { device: encryptedDevice(GOLDEN_KEYS) }],
  ['three arenas', { store: { arenas: 3, memoryBytes: 9 * MIB }, valueBytes: 1500 }],
  ['small values', { store: { memoryBytes: 2 * MIB }, valueBytes: 100 }],
  ['values in pages', { valueBytes: 4200 }],
  ['values that leave slack', { valueBytes: 3400 }],
];

test.each(nightlyAfterFirst(SETUPS))(
  'a restart keeps the hit ratio and the ranks: %s',
  async (name, options) => {
    const node = new FullNode(options);
    const check = async (isOrderly: boolean): Promise<void> => {
      await node.save();
      if (!isOrderly) node.load(0.5);
      const { rig, stores } = await node.restart();
      // FIFO ranks all keys alike, so the few that are left out may be the hottest.
      if (name !== 'fifo')
        expect(node.hitRatio() - node.hitRatio(rig), REPLAY).toBeLessThan(isOrderly ? 1.5 : 3);
      expect(stores, REPLAY).toBe(1);
      // LFU ages its items by the requests that load them. One tick of a TinyLFU clock shifts the
      // ranks of a whole region, and keeps their order.
      const kept = keptShare(ranksOf(node.rig), ranksOf(rig), name.endsWith('lfu') ? 1 : 0);
      if (isOrderly) expect(kept, REPLAY).toBeGreaterThan(0.85);
      // A peer must not bring back what the node had evicted.
      expect(watermarkOf(rig, 'absent'), REPLAY).toBeGreaterThan(0n);
    };
    node.load(2);
    await check(true);
    while (node.log.walState.counter('compactions') < 3) {
      node.load(0.5);
      await compactUntilIdle(node.log, node.compactor);
    }
    await check(true);
    await check(false);
  },
);

describe('with other settings', () => {
  test.each(nightlyAfterFirst(POLICIES.slice(0, 2)))(
    'the highest ranks come first: %s',
    async (policy) => {
      const node = new FullNode({ store: { policy } });
      node.load(2);
      // The cleaner goes on evicting during any request, also during these scans.
      const before = ranksOf(node.rig);
      await node.save();
      const held = ranksOf(node.rig);
      const smaller = ranksOf((await node.restart({ memoryBytes: 2 * MIB })).rig);
      const left = [...held].filter(([key]) => !smaller.has(key)).map(([, rank]) => rank);
      const loaded = [...held].filter(([key]) => smaller.has(key)).map(([, rank]) => rank);
      expect(smaller.size, REPLAY).toBeGreaterThan(0.35 * held.size);
      expect(Math.max(...left), REPLAY).toBeLessThanOrEqual(loaded.sort((a, b) => a - b)[50] ?? 0);
      const larger = ranksOf((await node.restart({ memoryBytes: 6 * MIB })).rig);
      expect(keptShare(held, larger), REPLAY).toBe(1);
      expect(keptShare(larger, before, Number.POSITIVE_INFINITY), REPLAY).toBe(1);
      for (const other of [{ policy: 'tinylfu' }, { arenas: 2 }] as const) {
        const { rig } = await node.restart(other);
        expect(node.hitRatio() - node.hitRatio(rig), REPLAY).toBeLessThan(2);
      }
    },
  );

  test.each(nightlyAfterFirst([100, 1000]))(
    'a disk tier has the hot values of %i bytes in memory',
    async (bytes) => {
      const memoryBytes = (bytes === 100 ? 2 : 4) * MIB;
      const node = new FullNode({ store: { memoryBytes }, valueBytes: bytes });
      node.load(2);
      await node.save();
      const { rig } = await node.restart({ tier: TIER });
      const inMemory = ranksOf(rig);
      const hottest = Array.from({ length: 50 }, (_, n) => `key ${n}`);
      expect(
        hottest.filter((key) => !inMemory.has(key)),
        REPLAY,
      ).toEqual([]);
      expect(node.hitRatio() - node.hitRatio(rig), REPLAY).toBeLessThan(3);
    },
  );

  // Values of these sizes take more memory than estimated, and so part of that for the stubs.
  test.each(nightlyAfterFirst([3400, 6000]))(
    'a disk tier keeps every key with values of %i bytes',
    async (bytes) => {
      const node = new FullNode({ store: { tier: TIER }, valueBytes: bytes });
      const keys = Math.floor(1.5 * node.capacity);
      node.run(keys, (n) => ({ op: OP.SET, key: `key ${n}`, value: new Uint8Array(bytes) }));
      await node.save();
      for (const memoryBytes of [2 * MIB, 3 * MIB, 4 * MIB]) {
        const { rig } = await node.restart({ tier: TIER, memoryBytes });
        expect(rig.scan('key ', 10_000).length, `in ${memoryBytes} bytes`).toBe(keys);
      }
    },
  );
});

test.each(nightlyAfterFirst(POLICIES.slice(0, 2)))(
  'old collections return with their edits: %s',
  async (policy) => {
    const node = new FullNode({ store: { policy } });
    const members = Array.from({ length: 400 }, (_, n) => ({
      member: Buffer.from(`${n}`.padEnd(20)),
    }));
    const value = pack(TYPE_SET, members);
    const create = (key: string): void => {
      node.run(1, () => ({ op: OP.SET, key, value, encoding: TYPE_SET }));
      for (const n of [0, 1])
        edit(node.rig, TYPE_SET, key, [{ kind: 'put', member: Buffer.from(`new ${n}`) }]);
      node.log.writer.commit();
    };
    const read = (rig: Rig, key: string): number | undefined =>
      rig.call({ op: OP.GET, key, encoding: TYPE_SET }).value?.length;
    const hot = Array.from({ length: 10 }, (_, n) => `hot ${n}`);
    for (let n = 0; n < 700; n++) {
      create(`cold ${n}`);
      if (n % 5 === 0) for (const key of hot) read(node.rig, key) ?? create(key);
    }
    const before = hot.map((key) => read(node.rig, key));
    expect(before).not.toContain(undefined);
    await node.save();
    const { rig, stores } = await node.restart();
    expect(stores).toBe(1);
    expect(hot.map((key) => read(rig, key))).toEqual(before);
    expect(ranksOf(rig).size).toBeGreaterThan(0.8 * ranksOf(node.rig).size);
  },
);

test('a stale set brings back no old value, and keeps the newest writes', async () => {
  const node = new FullNode();
  const { rig } = node;
  const random = seededRandom(steadySeed);
  rig.arena.publish(true, 'peers');
  const peers = rig.arena.openFeed(0, 'peers');
  const latest = new Map<string, string | undefined>();
  const change = (count: number, valueBytes: number): void =>
    node.run(count, (n) => {
      if (n % 100 === 0) peers.skip();
      const [key, draw] = [`key ${random.below(5000)}`, random.below(50)];
      const value = `${random.below(2 ** 30)}`.padEnd(valueBytes);
      latest.set(key, draw < 2 ? undefined : value);
      if (draw === 0) return { op: OP.DELETE, key };
      return { op: OP.SET, key, value, ...(draw === 1 && { ttlMs: 1 }) };
    });
  change(7500, 1000);
  await node.save();
  rig.delete('gone');
  // The values grow, so the sizes in the set are wrong too.
  change(500, 2000);
  node.run(100, (n) => ({ op: OP.SET, key: `last ${n}`, value: 'v' }));
  const after = (await node.restart()).rig;
  const present = after.scan('key ', 10_000);
  expect(present.length, REPLAY).toBeGreaterThan(2000);
  expect(
    present.filter((key) => after.get(key) !== latest.get(key)),
    REPLAY,
  ).toEqual([]);
  expect(after.scan('last ')).toHaveLength(100);
  const gone = after.call({ op: OP.GET, key: 'gone', flags: FLAG.PEEK | FLAG.WITH_META });
  expect([gone.status, (gone.version ?? 0n) > 0n]).toEqual([STATUS.NOT_FOUND, true]);
  // Now the later writes do not fit either.
  change(5000, 2000);
  const later = (await node.restart()).rig;
  const stale = later.scan('key ', 10_000).filter((key) => later.get(key) !== latest.get(key));
  expect([stale, later.scan().length > 1000], REPLAY).toEqual([[], true]);
  rig.clear();
  expect((await node.restart()).rig.scan()).toEqual([]);
});

test.each([
  ['in memory', {}],
  ['with a disk tier', { store: { tier: TIER } }],
])('evicted keys stay absent after a scan has deleted all: %s', async (_, options) => {
  const node = new FullNode(options);
  // The small values are evicted without a stub.
  const value = (n: number): Uint8Array => new Uint8Array(n % 2 === 0 ? 2000 : 100);
  const write = (first: number, count: number): void =>
    node.run(count, (n) => ({ op: OP.SET, key: `key ${first + n}`, value: value(n) }));
  write(0, 2 * node.capacity);
  await node.save();
  write(2 * node.capacity, 1000);
  expect(node.rig.store.stats().tier.items > 0).toBe('store' in options);
  const listed = node.rig.scan('key ', 10_000);
  node.run(listed.length, (n) => ({ op: OP.DELETE, key: listed[n] ?? '' }));
  expect(await node.compactor.syncEvictions()).toBe(true);
  for (const memoryBytes of [4 * MIB, 32 * MIB]) {
    const { rig } = await node.restart({ memoryBytes });
    expect(rig.scan('key ', 10_000).length, REPLAY).toBe(0);
    expect(watermarkOf(rig, 'key 1')).toBeGreaterThan(0n);
  }
});

/** Lists the keys with a prefix as a script does, and returns whether it got to the end. */
function listInCall({ firstLane, nowMs }: Rig, prefix: string): boolean {
  let cursor: number | undefined = 0;
  do cursor = firstLane.listKeys('call', Buffer.from(prefix), -1, cursor, 1000, nowMs)?.cursor;
  while (cursor);
  return cursor === 0;
}

test.each(['request', 'script'])('a crash after a %s has scanned revives no key', async (by) => {
  const node = new FullNode();
  const value = new Uint8Array(1000);
  const write = (name: string, count: number): void =>
    node.run(count, (n) => ({ op: OP.SET, key: `${name} ${n}`, value }));
  write('page', 2 * node.capacity);
  await node.save();
  write('user', 300);
  // The next start has room for all that this evicts.
  write('page', 2 * node.capacity);
  write('other', 100);
  if (by === 'script') expect(listInCall(node.rig, 'user ')).toBe(true);
  else expect(node.rig.scan('user ').length).toBeLessThan(300);
  write('user again', 10);
  const counts = async (): Promise<number[]> => {
    const { rig } = await node.restart({ memoryBytes: 32 * MIB });
    return ['user ', 'other '].map((prefix) => rig.scan(prefix).length);
  };
  expect(await counts()).toEqual([10, 100]);
  // A set that is saved after a scan tells which keys were evicted.
  node.rig.scan('other ');
  await node.save();
  expect((await counts())[1]).toBe(100);
});

describe.each(nightlyAfterFirst(QUOTA_MODES))(
  'a database within its quota in the mode %s',
  (mode) => {
    const keyOf = (database: number, n: number): Uint8Array =>
      storedKey(database, Buffer.from(`${n}`));

    test('comes first, whatever the set knows of it', async () => {
      const quotas: Quota[] = [
        { database: 1, bytes: MIB / 4, mode },
        { database: 2, bytes: MIB / 4, mode: 'evict' },
        { database: 3, bytes: MIB / 4, mode: 'volatile' },
      ];
      const node = new FullNode({ store: { quotas } });
      const write = (database: number, from: number, count: number, bytes: number): void => {
        const more = { op: OP.SET, value: new Uint8Array(bytes), ttlMs: 3_600_000 };
        node.run(count, (n) => ({ ...more, key: keyOf(database, from + n) }));
      };
      const keysOf = (rig: Rig): number[] => rig.store.stats().databases.map(({ keys }) => keys);
      write(1, 0, 250, 200);
      write(2, 0, 2500, 2000);
      write(3, 0, 2500, 2000);
      expect(keysOf((await node.restart()).rig)[1]).toBe(250);
      await node.save();
      write(1, 250, 250, 200);
      write(0, 0, 3000, 2000);
      const crashed = await node.restart();
      expect([keysOf(crashed.rig)[1], crashed.stores]).toEqual([500, 1]);
      // Peers may repair the writes that it has missed, however old.
      expect(watermarkOf(crashed.rig, keyOf(1, -1))).toBe(0n);
      expect(watermarkOf(crashed.rig, keyOf(2, -1))).toBeGreaterThan(0n);
      await node.save();
      const [, within, ...atQuota] = keysOf((await node.restart({ memoryBytes: 2 * MIB })).rig);
      expect([within, ...atQuota.slice(0, 2)]).toEqual(keysOf(node.rig).slice(1, 4));
    });
  },
);

describe('the file', () => {
  function openSmall(options: FullNodeOptions = {}): { node: FullNode; path: string } {
    const node = new FullNode(options);
    node.run(50, (n) => ({ op: OP.SET, key: `key ${n}`, value: 'v' }));
    return { node, path: join(node.log.folder, RESIDENT_SET) };
  }

  test('is refused if any part is damaged or missing, or without its key', async () => {
    const device = encryptedDevice(GOLDEN_KEYS);
    const { node, path } = openSmall({ device });
    const read = (from = device) => readResidents(node.log.folder, from);
    expect(read()).toBeUndefined();
    await node.save();
    expect(read()?.highestVersion).toBe(node.rig.store.highestVersion);
    expect(() => read(systemDevice)).toThrow(/key/);
    const bytes = readFileSync(path);
    expect(bytes.includes('policy')).toBe(false);
    for (let at = 0; at < bytes.length; at += 37) {
      writeFileSync(path, bytes.subarray(0, at));
      expect(read, `cut at ${at}`).toThrow();
      writeFileSync(path, bytes.with(at, (bytes[at] ?? 0) ^ 1));
      expect(read, `changed at ${at}`).toThrow();
    }
  });

  test.each(['create', 'write', 'sync', 'rename'])('stays as it was if %s fails', async (call) => {
    const device = new FaultyDevice(systemDevice);
    const { node, path } = openSmall({ device });
    await node.save();
    const before = readFileSync(path);
    device.plan = ({ name }) => (name === call ? { code: 'EIO' } : undefined);
    await node.save();
    expect(node.warnings).toEqual(['failed to save the resident set']);
    expect([readFileSync(path), existsSync(`${path}.new`)]).toEqual([before, false]);
  });

  test('is saved after many writes, or after minutes of use, if the disk has space', async () => {
    const device = new FaultyDevice(systemDevice);
    const { node, path } = openSmall({ device });
    const isSavedAfter = async (ms: number): Promise<boolean> => {
      rmSync(path, { force: true });
      node.log.clockMs += ms;
      await compactUntilIdle(node.log, node.compactor);
      return existsSync(path);
    };
    expect([await isSavedAfter(1000), await isSavedAfter(300_000)]).toEqual([false, true]);
    expect(await isSavedAfter(300_000)).toBe(false);
    node.rig.get('key 1');
    expect(await isSavedAfter(0)).toBe(true);
    node.load(0.3);
    expect([await isSavedAfter(0), await isSavedAfter(0)]).toEqual([true, false]);
    device.freeBytes = () => MIB / 2;
    await node.save();
    expect(existsSync(path)).toBe(false);
  });
});

test('a restart does without the set only if the log is large and eviction is far off', () => {
  const store = { storeBytes: 4096 * MIB, quotas: [] };
  const uses = [10, 1000, 3000, 9000].map((mib) => isWorthRestoring(store, mib * MIB));
  expect(uses).toEqual([true, false, true, true]);
  const quotas: Quota[] = [{ database: 1, bytes: MIB, mode: 'evict' }];
  expect(isWorthRestoring({ ...store, quotas }, 1000 * MIB)).toBe(true);
});
