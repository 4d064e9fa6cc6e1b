import { describe, expect, test } from 'vitest';
import { POLICIES, type Policy } from '../../../src/config/config.js';
import { encodeTierRequest } from '../../../src/persistence/tier/locationFrame.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { OP_DROP_STUB, OP_LOCATE, OP_PROMOTE } from '../../../src/protocol/wire.js';
import * as pendingReads from '../../../src/store/pendingReads.js';
import { Disk } from '../../model/support/disk.js';
import { describeBuilds, type Open } from '../../support/builds.js';
import { CLIENT_PERMISSIONS, MIB, type Rig } from '../../support/rig.js';
import { bySet, nightlyAfterFirst } from '../../support/sets.js';
import { concat, encodeStub, FLAG, OP, STATUS, textOf } from '../../support/wire.js';

const VERSION = 1_700_000_000_000n << 22n;
const LENGTH = 1000;
const tier = { minValueBytes: 256, stubs: 10_000 };

const valueFor = (n: number): string => `value ${n} `.repeat(200).slice(0, LENGTH);

/** Opens a small store with a fake disk tier. */
function openTiered(open: Open, memoryBytes = 6 * MIB, policy: Policy = 's3fifo'): Rig {
  const rig = open({
    memoryBytes,
    policy,
    maxValueBytes: 65_536,
    segmentBytes: 16_384,
    feedBytes: MIB,
    tier,
  });
  rig.store.publish(true);
  rig.disk = new Disk(tier.minValueBytes);
  return rig;
}

/** Inserts `count` stubs whose values are on disk. */
function addStubs(rig: Rig, count: number): void {
  for (let from = 0; from < count; from += 500) {
    const stubs: Uint8Array[] = [];
    for (let n = from; n < Math.min(count, from + 500); n++) {
      const key = Buffer.from(`key:${String(n).padStart(12, '0')}`);
      const item = { key, version: VERSION, expiryMs: 0, kind: 0 };
      stubs.push(encodeStub(item, { file: 1, offset: 128 + 8 * n }, LENGTH));
    }
    rig.send(concat(stubs));
  }
}

describeBuilds('a tier', (open) => {
  test('has the same pending-read layout in the core and the host', () => {
    const { arena } = open();
    const all = (name: string): number => arena.constant(name);
    expect(pendingReads.PENDING_READS_AT).toBe(all('PENDING_READS_AT'));
    expect(pendingReads.PENDING_READ_BYTES).toBe(all('PENDING_READ_BYTES'));
    expect(pendingReads.READ_REQUEST_AT).toBe(all('PENDING_READ_REQUEST'));
    expect(pendingReads.READ_BLOCK_AT).toBe(all('PENDING_READ_LOCATION'));
    expect(pendingReads.READ_FILE_AT).toBe(
      all('PENDING_READ_LOCATION') + all('LOCATION_FILE_SHIFT') / 8,
    );
    expect(all('LOCATION_BLOCK_SHIFT')).toBe(3);
    expect(pendingReads.READ_VERSION_AT).toBe(all('PENDING_READ_VERSION'));
    expect(pendingReads.READ_EXPIRY_AT).toBe(all('PENDING_READ_EXPIRY'));
    expect(pendingReads.READ_LENGTH_AT).toBe(all('PENDING_READ_LENGTH'));
    expect(pendingReads.READ_KIND_AT).toBe(all('PENDING_READ_KIND'));
    expect(pendingReads.READ_BLOCKING_AT).toBe(all('PENDING_READ_BLOCKING'));
    const listBytes =
      all('PENDING_READS_AT') + all('PENDING_READS_MAX') * all('PENDING_READ_BYTES');
    expect(all('L_PENDING_READS') + listBytes).toBeLessThanOrEqual(all('LANE_BYTES'));
    expect(all('L_PENDING_READS')).toBeGreaterThanOrEqual(all('L_CANDIDATES') + 2 * 17 * 16);
    expect(all('L_CANDIDATES')).toBeGreaterThanOrEqual(all('L_VICTIMS') + 4 * 4 * 24);
    expect(all('L_CURSORS') + all('CURSORS') * all('CURSOR_BYTES')).toBeLessThanOrEqual(
      all('L_VICTIMS'),
    );
    expect([all('ITEM_LOCATED'), all('LOCATION_BYTES')]).toEqual([1 << 5, 8]);
    expect([all('STUB_INLINE_BYTES'), all('POOL_STUB')]).toEqual([8, 2]);
  });

  test('costs 34 bytes plus the key per stub, and 8 bytes per item', () => {
    const rig = openTiered(open, 16 * MIB);
    const used = (): number => rig.store.stats().memory.dataBytes;
    addStubs(rig, 20_000);
    const { tier: counts, items } = rig.store.stats();
    expect([counts.items, items]).toEqual([20_000, 20_000]);
    // A record is 32 bytes plus key and value, padded to a multiple of 8.
    expect(counts.bytes).toBe(20_000 * (32 + 16 + LENGTH));
    expect(used() / 20_000).toBeGreaterThan(44);
    expect(used() / 20_000).toBeLessThanOrEqual(34 + 16 + 1);
    const [plain, tiered] = [open(), openTiered(open)].map((each) => {
      each.set('key', 'v'.repeat(999));
      return each.store.stats().memory.dataBytes;
    });
    expect((tiered ?? 0) - (plain ?? 0)).toBe(8);
  });

  test.each(bySet({ quick: POLICIES.slice(0, 1), nightly: [...POLICIES] }))(
    'restores items evicted by %s with the same version',
    (policy) => {
      const rig = openTiered(open, undefined, policy);
      const versions = Array.from({ length: 8000 }, (_, n) => {
        return rig.set(`key ${n}`, valueFor(n), { ttlMs: 3_600_000 }).version;
      });
      const { tier: counts, evicted } = rig.store.stats();
      expect(counts.items).toBeGreaterThan(2000);
      expect(counts.demoted).toBeLessThanOrEqual(evicted.policy + evicted.forced);
      let found = 0;
      for (let n = 0; n < 8000; n++) {
        const { status, value, version, ttlMs } = rig.meta(`key ${n}`);
        if (status !== STATUS.OK) continue;
        found++;
        expect(Buffer.from(value ?? []).toString()).toBe(valueFor(n));
        expect([version, ttlMs]).toEqual([versions[n], 3_600_000]);
      }
      expect(found).toBeGreaterThan(6000);
      expect(rig.disk?.found).toBeGreaterThan(2000);
      expect(rig.store.stats().tier.promoted).toBeGreaterThan(2000);
    },
  );

  test('keeps the stubs of large values, although few values fit in memory', () => {
    const rig = openTiered(open);
    const large = (n: number): string => `large ${n} `.repeat(10_000).slice(0, 60_000);
    for (let n = 0; n < 300; n++) rig.set(`key ${n}`, large(n));
    const { items, tier: counts, evicted } = rig.store.stats();
    expect(evicted.policy).toBeGreaterThan(150);
    expect([items, counts.dropped]).toEqual([300, 0]);
    for (let n = 0; n < 300; n++) expect(rig.get(`key ${n}`)).toBe(large(n));
  });

  test.each(nightlyAfterFirst([...POLICIES]))('keeps what %s evicts ahead of the log', (policy) => {
    const sizes = { memoryBytes: 4 * MIB, maxValueBytes: 65_536, segmentBytes: 16_384 };
    const rig = open({ ...sizes, policy, feedBytes: 8 * MIB, tier });
    rig.store.publish(true);
    const disk = new Disk(tier.minValueBytes);
    disk.write(rig);
    for (let n = 0; n < 6000; n++) {
      rig.set(`key ${n}`, valueFor(n));
      if (n % 2 === 0) rig.call({ op: OP.TOUCH, key: `key ${n}`, ttlMs: 3_600_000 });
    }
    expect(rig.store.stats().items).toBe(6000);
    rig.disk = disk;
    const keys = Array.from({ length: 6000 }, (_, n) => `key ${n}`);
    // The value is read before it is replaced, although it has to wait for the log.
    const [read] = rig.run([
      { op: OP.GET, key: 'key 1' },
      { op: OP.SET, key: 'key 1', value: valueFor(1), encoding: 1 },
    ]);
    expect(textOf(read?.value)).toBe(valueFor(1));
    expect(keys.filter((key, n) => rig.get(key) !== valueFor(n))).toEqual([]);
  });

  test('leaves no stub while no log reports locations', () => {
    const sizes = { memoryBytes: 4 * MIB, maxValueBytes: 65_536, segmentBytes: 16_384 };
    const rig = open({ ...sizes, feedBytes: 8 * MIB, tier });
    rig.store.publish(true);
    for (let n = 0; n < 6000; n++) rig.set(`key ${n}`, valueFor(n));
    const { evicted, tier: counts } = rig.store.stats();
    expect([evicted.policy > 0, counts.items]).toEqual([true, 0]);
  });

  test.each(nightlyAfterFirst([...POLICIES]))(
    'finds room for stubs when %s keeps much',
    (policy) => {
      const sizes = { memoryBytes: 4 * MIB, maxValueBytes: 65_536, segmentBytes: 16_384 };
      const rig = open({ ...sizes, policy, lanes: 2, feedBytes: MIB, tier });
      rig.store.publish(true);
      rig.disk = new Disk(tier.minValueBytes);
      const words = new BigUint64Array(rig.firstLane.buffer);
      const at = (name: string): number => rig.arena.constant(name);
      const lanesAt = new DataView(words.buffer).getUint32(at('H_LANES_AT'), true);
      const otherEpoch = (lanesAt + at('LANE_BYTES') + at('L_EPOCH')) / 8;
      let stored = 0;
      for (let n = 0; n < 8000; n++) {
        // While another thread is pinned, no cleaned segment becomes free.
        if (n % 500 === 300) words[otherEpoch] = 1n;
        const key = `key ${n}`.padEnd(200);
        if (rig.set(key, valueFor(n)).status === STATUS.OK) stored++;
        else words[otherEpoch] = 0n;
        if (n % 4 !== 0) rig.get(key);
      }
      expect(stored).toBeLessThan(8000);
      const { items, evicted } = rig.store.stats();
      expect(items + evicted.chain).toBe(stored);
    },
  );

  test('compacts early for the stubs of what sampling evicts', () => {
    const rig = openTiered(open, 16 * MIB, 'lru');
    const value = 'v'.repeat(300);
    for (let from = 0; from < 45_000; from += 100) {
      const keys = Array.from({ length: 100 }, (_, n) => `key ${from + n}`.padEnd(40));
      rig.run(keys.map((key) => ({ op: OP.SET, key, value })));
    }
    const { items, tier: counts } = rig.store.stats();
    expect([items, counts.items > 5000]).toEqual([45_000, true]);
  });

  test('grows a full chain instead of evicting from it', () => {
    const rig = openTiered(open);
    for (let n = 0; n < 8000; n++) rig.set(`key ${n}`, valueFor(n));
    addStubs(rig, 40_000);
    expect(rig.store.stats()).toMatchObject({ items: 48_000, evicted: { chain: 0 } });
  });

  test('keeps the fingerprint of a value in its stub', () => {
    const rig = openTiered(open);
    const listed = () => rig.call({ op: OP.SCAN, flags: FLAG.PEEK, key: 'first' }).body.slice();
    rig.set('first', valueFor(0));
    const before = listed();
    for (let n = 0; n < 8000; n++) rig.set(`key ${n}`, valueFor(n));
    expect(listed()).toEqual(before);
    expect([rig.get('first'), rig.disk?.found]).toEqual([valueFor(0), 1]);
  });

  test('answers a lease with a value that is only on disk', () => {
    const rig = openTiered(open);
    for (let n = 0; n < 8000; n++) rig.set(`key ${n}`, valueFor(n));
    expect(rig.store.stats().tier.items).toBeGreaterThan(2000);
    for (let n = 0; n < 8000; n += 200) {
      const { value } = rig.call({ op: OP.LEASE, key: `key ${n}`, ttlMs: 1000 });
      expect(textOf(value)).toBe(valueFor(n));
    }
  });

  test('serves commands that need no value from the stub alone', () => {
    const rig = openTiered(open);
    addStubs(rig, 10);
    const key = (n: number): string => `key:${String(n).padStart(12, '0')}`;
    rig.disk = undefined;
    const meta = { op: OP.GET, key: key(0), flags: FLAG.NO_VALUE | FLAG.WITH_META };
    expect(rig.call(meta)).toMatchObject({ status: STATUS.OK, version: VERSION, value: undefined });
    expect(rig.scan('key:')).toHaveLength(10);
    expect(rig.set(key(1), 'x', { flags: FLAG.IF_ABSENT }).status).toBe(STATUS.EXISTS);
    const wrong = rig.set(key(1), 'x', { version: VERSION + 1n });
    expect(wrong).toMatchObject({ status: STATUS.VERSION_MISMATCH, version: VERSION });
    const right = rig.set(key(1), 'x', { version: VERSION });
    expect(right.version).toBeGreaterThan(VERSION);
    expect(rig.get(key(1))).toBe('x');
    expect(rig.incr(key(2)).status).toBe(STATUS.NOT_A_NUMBER);
    expect(rig.delete(key(3)).status).toBe(STATUS.OK);
    expect(rig.call({ ...meta, key: key(3) }).status).toBe(STATUS.NOT_FOUND);
    const merge = { op: OP.MERGE, key: key(4), value: 'm', version: VERSION - 1n };
    expect(rig.call(merge).status).toBe(STATUS.EXISTS);
    expect(rig.call({ ...merge, version: VERSION + 1n }).status).toBe(STATUS.OK);
    expect(rig.get(key(4))).toBe('m');
    expect(rig.clear().status).toBe(STATUS.OK);
    expect(rig.scan()).toEqual([]);
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    expect(rig.store.stats().tier.items).toBe(0);
  });

  test('caps stubs at 60% of memory and drops the oldest', () => {
    const rig = openTiered(open);
    addStubs(rig, 200_000);
    const { tier: counts, evicted } = rig.store.stats();
    expect(counts.dropped).toBeGreaterThan(10_000);
    expect(counts.items + counts.dropped + evicted.chain).toBe(200_000);
    for (let n = 0; n < 3000; n++) rig.set(`fresh ${n}`, valueFor(n));
    const after = rig.store.stats();
    expect(after.segments.stubs).toBeLessThanOrEqual(after.segments.total * 0.6 + 2);
    const first = rig.call({ op: OP.GET, key: `key:${'0'.repeat(12)}`, flags: FLAG.NO_VALUE });
    expect(first.status).toBe(STATUS.NOT_FOUND);
  });

  test('drops the oldest stubs when the tier exceeds its byte limit', () => {
    const options = { memoryBytes: 6 * MIB, maxValueBytes: 65_536, segmentBytes: 16_384 };
    const rig = open({ ...options, feedBytes: MIB, tier: { ...tier, bytes: 2 * MIB } });
    rig.store.publish(true);
    rig.disk = new Disk(tier.minValueBytes);
    for (let n = 0; n < 16_000; n++) rig.set(`key ${n}`, valueFor(n));
    const { tier: counts } = rig.store.stats();
    expect(counts.demoted).toBeGreaterThan(8000);
    expect(counts.bytes).toBeLessThan(2.5 * MIB);
    expect(counts.bytes).toBeGreaterThan(1.2 * MIB);
    rig.disk = undefined;
    const meta = { op: OP.GET, flags: FLAG.NO_VALUE };
    expect(rig.call({ ...meta, key: 'key 9' }).status).toBe(STATUS.NOT_FOUND);
  });

  // One segment has room for the stubs of more of these values than the whole tier.
  describe.each(nightlyAfterFirst([250_000, 30_000]))(
    'that is full of values of %i bytes',
    (length) => {
      const bytes = 32 * MIB;
      const capacity = Math.floor(bytes / length);
      const value = new Uint8Array(length);

      function openLanes(policy: Policy, memoryBytes: number): Rig[] {
        const sizes = { memoryBytes, maxValueBytes: length, segmentBytes: 65_536, feedBytes: MIB };
        const rig = open({ ...sizes, policy, lanes: 3, tier: { ...tier, bytes } });
        rig.store.publish(true);
        rig.disk = new Disk(tier.minValueBytes);
        return [rig, rig.onLane(1), rig.onLane(2)];
      }

      const policies = bySet<readonly Policy[]>({ ci: ['s3fifo', 'lru'], nightly: POLICIES });
      const cases = policies.flatMap((policy) => [1, 3].map((writers) => ({ policy, writers })));
      test.each(nightlyAfterFirst(cases))('stays near its limit: %o', ({ policy, writers }) => {
        const rigs = openLanes(policy, 12 * MIB);
        const shares = Array.from({ length: 4 * capacity }, (_, n) => {
          const rig = rigs[n % writers] as Rig;
          rig.set(`key ${n}`, value);
          return rig.store.stats().tier.bytes / bytes;
        });
        expect(Math.max(...shares)).toBeLessThan(1.15);
        expect(Math.min(...shares.slice(2 * capacity))).toBeGreaterThan(0.9);
      });

      test('drops the oldest, although the thread that evicted them is idle', () => {
        const [first, second] = openLanes('fifo', 32 * MIB) as [Rig, Rig];
        let written = 0;
        while (first.store.stats().tier.bytes < 0.9 * bytes) first.set(`old ${written++}`, value);
        for (let n = 0; n < 3 * capacity; n++) second.set(`new ${n}`, value);
        expect(second.scan('old').length).toBeLessThan(capacity / 4);
      });
    },
  );

  const item = { key: Buffer.from('key'), version: VERSION };
  const location = { file: 1, offset: 128 };

  test.each(['locate', 'promote', 'drop'] as const)(
    'accepts a %s only from the node itself and only with a tier',
    (operation) => {
      const frame = new FrameWriter();
      const opcode = { locate: OP_LOCATE, promote: OP_PROMOTE, drop: OP_DROP_STUB }[operation];
      const value = opcode === OP_PROMOTE ? Buffer.from('value') : undefined;
      encodeTierRequest(frame, opcode, item, location, value);
      const statusOf = (rig: Rig): number => rig.send(frame.frame())[0]?.bytes[8] ?? -1;
      const rig = openTiered(open);
      expect(statusOf(rig)).toBe(STATUS.NOT_FOUND);
      for (const permissions of [CLIENT_PERMISSIONS, rig.store.constant('PERMISSIONS_PEER')]) {
        rig.permissions = permissions;
        expect(statusOf(rig)).toBe(STATUS.UNSUPPORTED);
      }
      expect(statusOf(open())).toBe(STATUS.BAD_REQUEST);
    },
  );

  test('refuses a tier operation or a merge of a stub with the wrong fields', () => {
    const rig = openTiered(open);
    for (const op of [OP.LOCATE, OP.PROMOTE, OP.DROP_STUB]) {
      const valid = { op, ...item, location: 1n };
      expect(rig.call(valid).status).toBe(STATUS.NOT_FOUND);
      const invalid = [
        { op, ...item },
        { op, key: 'key', location: 1n },
        { ...valid, key: '' },
        { ...valid, flags: FLAG.IF_PRESENT },
        ...(op === OP.PROMOTE ? [] : [{ ...valid, value: 'v' }]),
      ];
      for (const request of invalid) expect(rig.call(request).status).toBe(STATUS.BAD_REQUEST);
    }
    const odd = { op: OP.MERGE, key: 'key', version: VERSION };
    expect(rig.call({ ...odd, flags: FLAG.NO_VALUE }).status).toBe(STATUS.BAD_REQUEST);
    expect(rig.call({ ...odd, flags: FLAG.IF_PRESENT }).status).toBe(STATUS.BAD_REQUEST);
    rig.permissions = CLIENT_PERMISSIONS;
    expect(rig.call({ ...odd, location: 1n }).status).toBe(STATUS.BAD_REQUEST);
  });
});
