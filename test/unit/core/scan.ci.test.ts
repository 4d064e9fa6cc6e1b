import { expect, test } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { describeBuilds, describeStores } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { decodeKeys, OP, type Request, STATUS, textOf } from '../../support/wire.js';

const names = (count: number, prefix = 'key '): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}${index}`);

describeBuilds('a scan page', (open) => {
  test('holds all keys that have the same position', () => {
    const rig = open();
    // Under the rig's hash key, the upper halves of their hashes are equal.
    const keys = ['tie 125632', 'tie 84835'];
    for (const key of keys) rig.set(key, 'v');
    expect(decodeKeys(rig.call({ op: OP.SCAN, limit: 1 }).body)).toHaveLength(2);
    expect(rig.scan('', 1).sort()).toEqual(keys);
  });
});

describeBuilds('a scan of a small database', (open) => {
  const keyOf = (database: number, name: string) => storedKey(database, Buffer.from(name));

  function run(rig: Rig, op: number, database: number, keys: readonly string[]): void {
    for (let n = 0; n < keys.length; n += 1000)
      rig.run(keys.slice(n, n + 1000).map((name) => ({ op, key: keyOf(database, name) })));
  }

  /** Lists the database in one call, in both ways. Returns the work of the first, in chains. */
  function expectListed(rig: Rig, database: number, keys: readonly string[]): number {
    const key = keyOf(database, '');
    const direct = rig.firstLane.listKeys('direct', key, 0xffff, 0, 1000, rig.nowMs);
    const response = rig.call({ op: OP.SCAN, key, limit: 1000 });
    expect([direct?.cursor, response.cursor]).toEqual([0, 0n]);
    for (const body of [direct?.body ?? Buffer.of(), response.body]) {
      const listed = decodeKeys(body).map((each) => Buffer.from(each.subarray(key.length)));
      expect(listed.map(String).sort()).toEqual([...keys].sort());
    }
    return direct?.chains ?? Number.NaN;
  }

  const few = names(20, 'queue ');

  test.each([
    [2, 0],
    [0, 15],
  ])('%i skips the keys of database %i', (small, large) => {
    const rig = open({ memoryBytes: 64 * MIB });
    run(rig, OP.SET, large, names(40_000));
    run(rig, OP.SET, small, few);
    expect(expectListed(rig, small, few)).toBeLessThan(150);
    expect(expectListed(rig, 7, [])).toBeLessThan(30);
  });

  test('finds the keys in overflow buckets, also after a sweep', () => {
    const rig = open({ memoryBytes: 8 * MIB, itemBytes: 2048 });
    run(rig, OP.SET, 0, names(20_000));
    run(rig, OP.SET, 2, few);
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    expect(expectListed(rig, 2, few)).toBeLessThan(50);
  });

  test.each(['sweep', 'scan'])('skips its tombstones after a %s, until they are replaced', (by) => {
    const rig = open({ feedBytes: 4 * MIB });
    rig.store.publish(true, 'peers');
    const jobs = names(5000, 'job ');
    run(rig, OP.SET, 2, [...few, ...jobs]);
    run(rig, OP.DELETE, 2, jobs);
    if (by === 'sweep') rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    else rig.call({ op: OP.SCAN, key: keyOf(2, '') });
    expect(expectListed(rig, 2, few)).toBeLessThan(150);
    run(rig, OP.SET, 2, jobs.slice(0, 100));
    expectListed(rig, 2, [...few, ...jobs.slice(0, 100)]);
  });
});

describeStores('scan', (open) => {
  test('of an empty store completes with no keys', () => {
    const rig = open();
    const response = rig.call({ op: OP.SCAN });
    expect(response).toMatchObject({ status: STATUS.OK, value: undefined });
    expect(response.cursor).toBeDefined();
    expect(decodeKeys(response.body)).toEqual([]);
    expect(rig.scan()).toEqual([]);
  });

  test('returns every key once when nothing changes', () => {
    const rig = open();
    const keys = names(5000);
    for (const key of keys) rig.set(key, 'v');
    for (const limit of [undefined, 1, 7, 10_000]) {
      expect(rig.scan('', limit).sort()).toEqual([...keys].sort());
    }
  });

  test('returns only keys with the prefix', () => {
    const rig = open();
    for (const key of names(500, 'a:')) rig.set(key, 'v');
    for (const key of names(500, 'b:')) rig.set(key, 'v');
    expect(rig.scan('b:').sort()).toEqual(names(500, 'b:').sort());
    expect(rig.scan('c')).toEqual([]);
    expect(rig.scan('b:77').sort()).toEqual(['b:77']);
  });

  test('roughly honours its limit and never exceeds the maximum', () => {
    const rig = open();
    for (const key of names(30_000)) rig.set(key, 'v');
    const page = (more: Partial<Request>) =>
      decodeKeys(rig.call({ op: OP.SCAN, ...more }).body).length;
    expect(page({})).toBeGreaterThanOrEqual(100);
    expect(page({})).toBeLessThan(200);
    expect(page({ limit: 1 })).toBeLessThan(50);
    expect(page({ limit: 2000 })).toBeGreaterThanOrEqual(2000);
    expect(page({ limit: 10_000 })).toBeGreaterThan(5000);
    expect(page({ limit: 10_000 })).toBeLessThanOrEqual(10_000);
  });

  test('rejects or caps a zero or huge limit', () => {
    const rig = open();
    for (const key of names(12_000)) rig.set(key, 'v');
    for (const limit of [0n, 10_001n, 2n ** 32n, 2n ** 64n - 1n]) {
      const response = rig.call({ op: OP.SCAN, limit });
      if (response.status === STATUS.OK) {
        expect(decodeKeys(response.body).length).toBeLessThan(10_100);
      } else {
        expect(response.status).toBe(STATUS.BAD_REQUEST);
      }
    }
  });

  test('returns every stable key while others are inserted and deleted', () => {
    const rig = open();
    const stable = names(2000, 'stay ');
    for (const key of stable) rig.set(key, 'v');
    const seen = new Set<string>();
    let cursor: bigint | undefined;
    for (let round = 0; cursor !== 0n; round++) {
      const response = rig.call({
        op: OP.SCAN,
        limit: 50,
        ...(cursor === undefined ? {} : { cursor }),
      });
      for (const key of decodeKeys(response.body)) seen.add(textOf(key) ?? '');
      cursor = response.cursor;
      for (const key of names(40, `turn ${round} `)) rig.set(key, 'v');
      for (const key of names(40, `turn ${round - 1} `)) rig.delete(key);
      for (const key of stable.slice(round * 10, round * 10 + 20)) rig.set(key, `again ${round}`);
      if (round > 20_000) throw new Error('the scan does not terminate');
    }
    expect(stable.filter((key) => !seen.has(key))).toEqual([]);
  });

  test('omits expired and cleared keys', () => {
    const rig = open();
    for (const key of names(200, 'brief ')) rig.set(key, 'v', { ttlMs: 10 });
    for (const key of names(200, 'long ')) rig.set(key, 'v');
    rig.nowMs += 10;
    expect(rig.scan().sort()).toEqual(names(200, 'long ').sort());
    rig.clear();
    expect(rig.scan()).toEqual([]);
  });

  test('tolerates arbitrary cursors', () => {
    const rig = open();
    for (const key of names(1000)) rig.set(key, 'v');
    for (const cursor of [1n, 12_345n, 2n ** 31n, 2n ** 32n, 2n ** 63n, 2n ** 64n - 1n]) {
      const response = rig.call({ op: OP.SCAN, cursor });
      expect([STATUS.OK, STATUS.BAD_REQUEST]).toContain(response.status);
      expect(rig.get('key 7')).toBe('v');
    }
  });

  test('returns keys of the maximum length', () => {
    const rig = open();
    const keys = Array.from({ length: 30 }, (_, index) => `${index} ${'x'.repeat(65_530 - 2)}`);
    for (const key of keys) expect(rig.set(key, 'v').status).toBe(STATUS.OK);
    expect(rig.scan('', 10_000).sort()).toEqual([...keys].sort());
  });
});
