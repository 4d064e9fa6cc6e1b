import { describe, expect, test } from 'vitest';
import {
  clearTarget,
  DATABASE_NUMBERS,
  databaseOf,
  nameOf,
  type Quota,
  type QuotaMode,
  storedKey,
} from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { slotOf, slotOfName } from '../../../src/base/slot.js';
import { POLICIES } from '../../../src/config/config.js';
import { parseQuotas } from '../../../src/config/quotas.js';
import { DONE } from '../../../src/store/lane.js';
import { Store } from '../../../src/store/store.js';
import { describeStores } from '../../support/builds.js';
import { MIB, Rig } from '../../support/rig.js';
import { replayLine, seed } from '../../support/seed.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { TestKeyspace } from '../../support/testKeyspace.js';
import { decodeKeys, encodeFrame, FLAG, OP, overQuota, STATUS } from '../../support/wire.js';

const FILE = 'test/unit/core/databases.ci.test.ts';
const KIB = 1024;

const keyOf = (database: number, name: string): Uint8Array =>
  storedKey(database, Buffer.from(name, 'latin1'));
const flush = (rig: Rig, database: number): number =>
  rig.call({ op: OP.CLEAR, encoding: clearTarget(database) }).status;

function namesIn(rig: Rig, database: number): string[] {
  const names: string[] = [];
  let cursor = 0n;
  do {
    const page = rig.call({ op: OP.SCAN, key: keyOf(database, ''), cursor });
    for (const key of decodeKeys(page.body))
      names.push(Buffer.from(nameOf(key)).toString('latin1'));
    cursor = page.cursor ?? 0n;
  } while (cursor !== 0n);
  return names.sort();
}

/** The last two look like the stored keys of other databases. */
const NAMES = ['a', '{tag}b', '\xff', '\xff\x00a', '\xff\x01a'];

test('a stored key gives back its database and name, and has the slot of its name', () => {
  for (const database of DATABASE_NUMBERS) {
    for (const name of NAMES.map((text) => Buffer.from(text, 'latin1'))) {
      const key = storedKey(database, name);
      expect([databaseOf(key), Buffer.from(nameOf(key))]).toEqual([database, name]);
      expect(slotOf(key)).toBe(slotOfName(name));
    }
  }
});

describeStores('databases', (open) => {
  test('are listed, counted and cleared one by one', () => {
    const rig = open();
    for (const database of [0, 1, 15])
      for (const name of NAMES) rig.set(keyOf(database, name), `${database}`);
    expect(rig.store.stats().databases.map(({ keys }) => keys)).toEqual(
      DATABASE_NUMBERS.map((database) => ([0, 1, 15].includes(database) ? NAMES.length : 0)),
    );
    expect([flush(rig, 1), flush(rig, 2), flush(rig, 16)]).toEqual([0, 0, STATUS.BAD_REQUEST]);
    expect([0, 1, 15].map((database) => namesIn(rig, database))).toEqual([NAMES, [], NAMES]);
    rig.set(keyOf(1, 'a'), 'a longer value', { ttlMs: 1000 });
    rig.set(keyOf(1, 'a'), 'new');
    flush(rig, 0);
    expect([0, 1, 15].map((n) => rig.get(keyOf(n, 'a')))).toEqual([undefined, 'new', '15']);
    rig.clear();
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    expect(rig.store.stats().databases.filter(({ keys, bytes }) => keys + bytes > 0)).toEqual([]);
  });

  test('an older record is merged unless its own database was cleared', () => {
    const rig = open();
    const { version = 0n } = rig.set('earlier', 'v');
    flush(rig, 1);
    const merge = (database: number): number =>
      rig.call({ op: OP.MERGE, key: keyOf(database, 'k'), value: 'v', version }).status;
    expect([0, 1, 2].map(merge)).toEqual([STATUS.OK, STATUS.EXISTS, STATUS.OK]);
    const flags = FLAG.PEEK | FLAG.WITH_META;
    const reportedBytes = (database: number): number =>
      rig.call({ op: OP.GET, key: keyOf(database, 'absent'), flags, version: 1n }).body.length;
    expect([0, 1].map(reportedBytes)).toEqual([0, 8]);
  });
});

describe('quotas', () => {
  const VALUE = 'v'.repeat(1000);
  const withQuota = (mode: QuotaMode): Rig =>
    new Rig({ quotas: [{ database: 1, bytes: 100 * KIB, mode }] });

  /** Returns how many writes were accepted. */
  function fill(rig: Rig, prefix: string, more: object = {}): number {
    const statuses = Array.from(
      { length: 200 },
      (_, n) => rig.set(keyOf(1, `${prefix}${n}`), VALUE, more).status,
    );
    expect(statuses.filter((one) => one !== STATUS.OK && one !== overQuota(1))).toEqual([]);
    return statuses.filter((status) => status === STATUS.OK).length;
  }

  test('noeviction refuses growth, until a delete, an expiry or a clear makes room', () => {
    const rig = withQuota('noeviction');
    expect(fill(rig, 'a', { ttlMs: 1000 })).toBe(98);
    expect(rig.store.stats().databases[1]).toMatchObject({ keys: 98, evicted: 0, refused: 102 });
    expect(rig.set(keyOf(1, 'a0'), VALUE).status).toBe(STATUS.OK);
    expect(rig.set(keyOf(1, 'a0'), VALUE + VALUE).status).toBe(overQuota(1));
    expect(rig.get(keyOf(1, 'a0'))).toBe(VALUE);
    expect(rig.set('other', VALUE).status).toBe(STATUS.OK);
    rig.delete(keyOf(1, 'a0'));
    expect(fill(rig, 'b')).toBe(1);
    rig.nowMs += 2000;
    expect(fill(rig, 'c')).toBe(97);
    flush(rig, 1);
    expect(fill(rig, 'd')).toBe(98);
  });

  test('cleared keys that are written again do not exceed a quota that was lowered', () => {
    const rig = new Rig();
    expect(fill(rig, 'a')).toBe(200);
    flush(rig, 1);
    rig.store.setQuotas([{ database: 1, bytes: 100 * KIB, mode: 'noeviction' }]);
    expect(fill(rig, 'a')).toBe(98);
  });

  /** Its table takes several slices to sweep. */
  const sparse = (mode: QuotaMode = 'noeviction'): Rig =>
    new Rig({
      memoryBytes: 512 * MIB,
      itemBytes: 64,
      build: 'release',
      quotas: [{ database: 1, bytes: 100 * KIB, mode }],
    });

  test('expired keys cause no refusal, however few they are in a large table', () => {
    const rig = sparse();
    for (let round = 0; round < 3; round++) {
      expect(fill(rig, `${round}:`, { ttlMs: 60_000 })).toBe(98);
      rig.nowMs += 60_000;
    }
    const large = (name: string): number =>
      rig.set(keyOf(1, name), VALUE.repeat(90), { ttlMs: 60_000 }).status;
    expect([large('a'), large('b')]).toEqual([STATUS.OK, overQuota(1)]);
    rig.nowMs += 60_000;
    // A transaction checks the quota for all its writes at once.
    const keyspace = new TestKeyspace(rig);
    keyspace.database = 1;
    const writes = ['c', 'd'].map((key) => ['psetex', key, 60_000, VALUE.repeat(45)]);
    expect(keyspace.call(...writes)).toBe('+OK\r\n+OK\r\n');
    rig.nowMs += 60_000;
    expect(large('b')).toBe(STATUS.OK);
  });

  test('a full quota sweeps one pass in slices, and only for keys that can expire', () => {
    function blocksSweptByRefusals(rig: Rig, more: object): number {
      const words = new Uint32Array(rig.arena.handle.memory.buffer);
      // The clock stands still, so no further pass is earned.
      for (let n = 0; n < 200; n++) {
        const frame = encodeFrame([
          { id: 0, op: OP.SET, key: keyOf(1, `${n}`), value: VALUE, ...more },
        ]);
        rig.lane.push(1, rig.permissions, rig.nowMs, frame);
        while (rig.lane.execute(rig.nowMs) !== DONE) slices++;
      }
      expect(rig.store.stats().databases[1]).toMatchObject({ keys: 98, refused: 102 });
      return words[rig.arena.constant('H_SWEEP_CURSOR') / 4] ?? 0;
    }
    let slices = 0;
    expect(blocksSweptByRefusals(sparse(), {})).toBe(0);
    expect(blocksSweptByRefusals(sparse('volatile'), {})).toBe(0);
    const rig = sparse();
    const passBlocks = Math.ceil(rig.lane.sweepLines() / 16);
    expect(blocksSweptByRefusals(rig, { ttlMs: 1000 })).toBe(passBlocks);
    expect(slices).toBeGreaterThan(1);
  });

  /** The bytes that database 1 accepts from peers, if a quota of `otherBytes` exists besides. */
  function mergedBytes(otherBytes: number): number {
    const quotas: Quota[] = [
      { database: 1, bytes: 100 * KIB, mode: 'noeviction' },
      { database: 2, bytes: otherBytes, mode: 'evict' },
    ];
    const rig = new Rig({ quotas, memoryBytes: 8 * MIB, segmentBytes: 32 * KIB });
    for (let n = 0; n < 1000; n++)
      rig.call({ op: OP.MERGE, key: keyOf(1, `k${n}`), value: VALUE, version: 1n });
    expect(rig.set(keyOf(1, 'new'), VALUE).status).toBe(overQuota(1));
    return rig.store.stats().databases[1]?.bytes ?? 0;
  }

  test('a replica accepts a quarter more, or its share of the memory that has no quota', () => {
    expect(Math.round(mergedBytes(4 * MIB) / KIB)).toBe(125);
    const bytes = mergedBytes(900 * KIB);
    expect(bytes).toBeGreaterThan(300 * KIB);
    expect(bytes).toBeLessThan(0.1 * 0.6 * 8 * MIB);
  });

  test('volatile limits only the keys without a TTL', () => {
    const rig = withQuota('volatile');
    expect([fill(rig, 'a', { ttlMs: 1000 }), fill(rig, 'b')]).toEqual([200, 98]);
    expect(rig.call({ op: OP.TOUCH, key: keyOf(1, 'a0') }).status).toBe(overQuota(1));
  });

  test('the evictions of other databases do not keep a missed write from being repaired', () => {
    const quotas: Quota[] = [{ database: 1, bytes: MIB, mode: 'evict' }];
    const rig = new Rig({ quotas, memoryBytes: 8 * MIB, feedBytes: 4 * MIB });
    rig.store.publish(true, 'peers');
    const feed = rig.arena.openFeed(0, 'peers');
    for (let n = 0; n < 200; n++) {
      rig.set(`{slot}${n}`, VALUE.repeat(100));
      feed.skip();
    }
    const watermarkOf = (database: number): bigint | undefined =>
      rig.call({ op: OP.GET, key: keyOf(database, '{slot}'), flags: FLAG.PEEK | FLAG.WITH_META })
        .cursor;
    expect(watermarkOf(0)).toBeGreaterThan(0n);
    expect(watermarkOf(1)).toBe(0n);
    // A quota that is added later must not forget the evictions before it.
    const before = watermarkOf(0);
    rig.store.setQuotas([...quotas, { database: 0, bytes: MIB, mode: 'evict' }]);
    expect([watermarkOf(0), watermarkOf(1)]).toEqual([before, 0n]);
  });

  test('a change applies at once to the open lanes of all arenas, also below the use', () => {
    const first = new Rig({ arenas: 2, lanes: 2, memoryBytes: 32 * MIB });
    const second = first.onLane(1);
    expect(fill(first, 'a')).toBe(200);
    for (const [bytes, accepted] of [
      [MIB, 200],
      [10 * KIB, 0],
    ] as const) {
      const quotas: Quota[] = [{ database: 1, bytes, mode: 'noeviction' }];
      first.store.checkSize(first.store.storeBytes, quotas);
      first.store.setQuotas(quotas);
      expect(Store.attach(first.store.handle).quotas).toEqual(quotas);
      expect([fill(first, `b${bytes}`), fill(second, `c${bytes}`)]).toEqual([accepted, accepted]);
    }
    expect([fill(second, 'a'), first.store.stats().databases[1]?.keys]).toEqual([200, 600]);
    first.store.setQuotas([]);
    expect([first.store.canQuotaRefuse(1), fill(second, 'd')]).toEqual([false, 200]);
  });

  test('a full store takes new quotas, unless they would protect too many of its keys', () => {
    const rig = new Rig({ memoryBytes: 8 * MIB, segmentBytes: 32 * KIB });
    const flood = (database: number, more: object = {}): number[] => {
      const keys = Array.from({ length: 1000 }, (_, n) => keyOf(database, `${n}`));
      return [...new Set(keys.map((key) => rig.set(key, VALUE.repeat(10), more).status))];
    };
    flood(1, { ttlMs: 1000 });
    const quotasOf = (mode: QuotaMode): Quota[] => [
      { database: 1, bytes: KIB, mode },
      { database: 2, bytes: 2 * MIB, mode: 'noeviction' },
    ];
    expect(() => rig.store.checkSize(rig.store.storeBytes, quotasOf('noeviction'))).toThrow(
      'delete keys first',
    );
    rig.store.checkSize(rig.store.storeBytes, quotasOf('volatile'));
    rig.store.setQuotas(quotasOf('volatile'));
    expect([flood(2), flood(0)]).toEqual([[STATUS.OK, overQuota(2)], [STATUS.OK]]);
    expect(rig.store.stats().databases[2]?.evicted).toBe(0);
  });

  test.each([
    ['16=1mb', 'the database must be'],
    ['1', 'expected DATABASE=SIZE'],
    ['1=1mb:never', 'the mode must be'],
    ['1=1mb,1=2mb', 'database 1 twice'],
    ['1=30mb,2=31mb:volatile', 'more than 60 % of memory'],
  ])('the setting refuses %s', (text, message) => {
    expect(() => parseQuotas(text, 100 * MIB)).toThrow(message);
  });

  const MEMORY = 8 * MIB;
  const QUOTAS = parseQuotas('1=1600kb,2=1600kb:noeviction,3=1600kb:volatile', MEMORY);

  test.each(nightlyAfterFirst(POLICIES))(
    '%s evicts none of their keys in a flood of ten times the memory',
    (policy) => {
      const random = seededRandom(seed);
      const options = { memoryBytes: MEMORY, segmentBytes: 32 * KIB, lanes: 2, policy };
      const first = new Rig({ ...options, quotas: QUOTAS });
      const rigs = [first, first.onLane(1)];
      const words = new Uint32Array(first.arena.handle.memory.buffer);
      const kept: Uint8Array[] = [];
      let [written, keptBytes] = [0, 0];
      for (let round = 0; written < 10 * MEMORY; round++) {
        // Small values fill the chains of the table, and the largest are paged.
        const [count, bytes] = [
          [400, 8],
          [100, 1000],
          [2, 50_000],
        ][random.below(3)] as [number, number];
        const isKept = keptBytes < 1300 * KIB && round % 8 === 0;
        const databases = isKept ? [1, 2, 3] : [0];
        const keys = databases.flatMap((database) =>
          Array.from({ length: count }, (_, n) => keyOf(database, `${round}:${n}`)),
        );
        if (round % 5 === 0)
          words[first.arena.constant('H_FAULT_COUNTDOWN') / 4] = 1 + random.below(3);
        const rig = rigs[random.below(2)] as Rig;
        const value = new Uint8Array(bytes);
        const responses = rig.run(keys.map((key) => ({ op: OP.SET, key, value })));
        expect(
          responses.filter(({ status }) => status !== STATUS.OK),
          replayLine(FILE),
        ).toEqual([]);
        if (round % 3 === 0)
          rig.run(keys.map((key) => ({ op: OP.GET, key, flags: FLAG.NO_VALUE })));
        if (isKept) kept.push(...keys);
        if (isKept) keptBytes += count * (bytes * 1.05 + 50);
        written += keys.length * (bytes + 26);
      }
      const found = first.run(kept.map((key) => ({ op: OP.GET, key, flags: FLAG.NO_VALUE })));
      expect(found.filter(({ status }) => status !== STATUS.OK).length, replayLine(FILE)).toBe(0);
      expect(first.store.stats().databases[0]?.evicted).toBeGreaterThan(0);
    },
  );

  test('above its quota a database is evicted, except for the volatile keys without a TTL', () => {
    const rig = new Rig({ memoryBytes: MEMORY, segmentBytes: 32 * KIB, quotas: QUOTAS });
    const value = new Uint8Array(4000);
    rig.set(keyOf(3, 'tag'), 'kept');
    for (const database of [1, 3, 0]) {
      for (let n = 0; n < 3000; n++) rig.set(keyOf(database, `${n}`), value, { ttlMs: 3_600_000 });
    }
    expect(rig.get(keyOf(3, 'tag'))).toBe('kept');
    for (const database of [1, 3]) {
      const { bytes = 0, evicted } = rig.store.stats().databases[database] ?? {};
      expect(evicted).toBeGreaterThan(0);
      expect(bytes).toBeGreaterThan(1550 * KIB);
    }
  });
});

test('the keys with a TTL are counted through every kind of change', () => {
  const keyspace = new TestKeyspace(new Rig({ memoryBytes: 16 * MIB }));
  const random = seededRandom(seed);
  const keys = ['a', 'b', 'c', 'long'.repeat(100)];
  const pick = <T>(items: readonly T[]): T =>
    items[Math.floor(random.fraction() * items.length)] as T;
  const members = Array.from({ length: 3000 }, (_, n) => `member${n}`);
  const changes = [
    ['set', 1],
    ['set', 1, 'ex', 100],
    ['set', 'x'.repeat(100_000), 'ex', 100],
    ['set', 2, 'keepttl'],
    ['incr'],
    ['expire', 100],
    ['persist'],
    ['del'],
    ['rename', 'a'],
    ['sadd', ...members],
    ['spop'],
  ] as const;
  for (let step = 0; step < 1000; step++) {
    const [command, ...args] = pick(changes);
    keyspace.database = pick([0, 15]);
    keyspace.run(command, pick(keys), ...args);
    const expected = keys.filter((key) => Number(keyspace.run('ttl', key)) > 0).length;
    const { expiring } = keyspace.rig.store.stats().databases[keyspace.database] ?? {};
    expect(expiring, replayLine(FILE)).toBe(expected);
  }
});
