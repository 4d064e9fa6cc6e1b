/** With replication on, an expired item leaves a tombstone for as long as memory allows. */
import { expect, test } from 'vitest';
import { entriesOf } from '../../../src/pipeline/scan.js';
import { describeBuilds, describeStores, openReplicated } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const DAY_MS = 24 * 3_600_000;
const POLICIES = ['fifo', 's3fifo', 'lru', 'lfu', 'tinylfu'] as const;

const peek = (rig: Rig, key: string) => {
  const { status, version, cursor } = rig.call({ op: OP.GET, key, flags: PEEK });
  return { status, version, watermark: cursor };
};

const sweep = (rig: Rig): number => rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());

function drain(rig: Rig): void {
  for (const feed of rig.store.openFeeds(0, 'peers')) {
    while (feed.next());
    feed.release();
  }
}

describeStores('an item that expires with replication on', (open) => {
  test('leaves a tombstone below its version that lasts for a day', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v'.repeat(5000), { ttlMs: 10 });
    rig.nowMs += 10;
    const gone = { status: STATUS.NOT_FOUND, version: version - 1n };
    expect(peek(rig, 'key')).toMatchObject(gone);
    const bytes = rig.store.stats().itemBytes;
    expect(sweep(rig)).toBe(1);
    expect(sweep(rig)).toBe(0);
    expect(rig.store.stats()).toMatchObject({ items: 1, tombstones: 1, expired: 1 });
    expect(rig.store.stats().itemBytes).toBeLessThan(bytes - 5000 + 100);
    expect(peek(rig, 'key')).toEqual({ ...gone, watermark: 0n });
    const older = { op: OP.MERGE, key: 'key', value: 'old', flags: FLAG.VERSION };
    expect(rig.call({ ...older, version: version - 1n }).status).toBe(STATUS.EXISTS);
    expect(rig.call({ ...older, version, expiryMs: rig.nowMs }).status).toBe(STATUS.EXISTS);
    rig.nowMs += DAY_MS - 1;
    expect(sweep(rig)).toBe(0);
    expect(rig.get('key')).toBeUndefined();
    rig.nowMs += 1;
    expect(sweep(rig)).toBe(1);
    expect(rig.store.stats()).toMatchObject({ items: 0, tombstones: 0, expired: 1 });
    expect(peek(rig, 'key')).toMatchObject({ version: undefined, watermark: version });
  });

  test('is replaced by a copy of the same version that another node has touched for longer', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v', { ttlMs: 10 });
    rig.nowMs += 10;
    sweep(rig);
    rig.call({ op: OP.MERGE, key: 'key', value: 'v', version, expiryMs: rig.nowMs + 5 });
    expect(rig.meta('key')).toMatchObject({ version, ttlMs: 5 });
  });

  test('is not replicated, since every owner expires it locally', () => {
    const rig = openReplicated(open);
    rig.set('key', 'v', { ttlMs: 10 });
    drain(rig);
    rig.nowMs += 10;
    sweep(rig);
    const published = rig.store.openFeeds(0, 'peers').map((feed) => feed.next());
    expect(published.some((any) => any)).toBe(false);
  });

  test('can be written again with a higher version', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v', { ttlMs: 10 });
    rig.nowMs += 10;
    sweep(rig);
    rig.nowMs -= 1000;
    expect(rig.set('key', 'w', { flags: FLAG.IF_ABSENT }).version).toBeGreaterThan(version);
    expect(rig.get('key')).toBe('w');
    expect(rig.store.stats()).toMatchObject({ items: 1, tombstones: 0 });
  });

  test('is purged by its replicated version', () => {
    const rig = openReplicated(open);
    rig.set('key', 'v', { ttlMs: 10 });
    rig.nowMs += 10;
    const { version = 0n } = peek(rig, 'key');
    rig.call({ op: OP.PURGE, key: 'key', version });
    expect(rig.store.stats().items).toBe(0);
  });

  test('leaves no tombstone after a clear', () => {
    const rig = openReplicated(open);
    rig.set('key', 'v', { ttlMs: 10 });
    rig.nowMs += 10;
    rig.call({ op: OP.CLEAR });
    sweep(rig);
    expect(rig.store.stats()).toMatchObject({ items: 0, tombstones: 0 });
  });

  test('frees the pages of a large value', () => {
    const rig = openReplicated(open, { memoryBytes: 16 * MIB });
    rig.set('key', 'v'.repeat(900_000), { ttlMs: 10 });
    rig.nowMs += 10;
    sweep(rig);
    expect(rig.store.stats()).toMatchObject({ items: 1, tombstones: 1 });
    for (let n = 0; n < 20; n++) {
      expect(rig.set('other', 'v'.repeat(900_000)).status).toBe(STATUS.OK);
      drain(rig);
    }
  });
});

describeBuilds('expiry tombstones', (open) => {
  test('appear in repair scans, both before and after the sweep', () => {
    const rig = openReplicated(open);
    const { version = 0n } = rig.set('key', 'v', { ttlMs: 10 });
    const versions = ({ body }: { body: Uint8Array }) =>
      // Each key is a view into the page, and its version follows it.
      entriesOf(body).map(({ key }) =>
        new DataView(key.buffer).getBigUint64(key.byteOffset + key.length, true),
      );
    const scan = () => rig.call({ op: OP.SCAN, flags: FLAG.PEEK | FLAG.CURSOR, cursor: 0n });
    expect(versions(scan())).toEqual([version]);
    rig.nowMs += 10;
    expect(versions(scan())).toEqual([version - 1n]);
    sweep(rig);
    expect(versions(scan())).toEqual([version - 1n]);
    expect(rig.call({ op: OP.SCAN, flags: FLAG.CURSOR, cursor: 0n }).body.length).toBe(0);
  });

  test('do not count towards maxItems', () => {
    const rig = openReplicated(open, { maxItems: 1000 });
    for (let n = 0; n < 500; n++) rig.set(`brief ${n}`, 'v', { ttlMs: 10 });
    rig.nowMs += 10;
    sweep(rig);
    for (let n = 0; n < 1000; n++) {
      rig.set(`living ${n}`, 'v');
      if (n % 100 === 0) drain(rig);
    }
    expect(rig.store.stats()).toMatchObject({ items: 1500, tombstones: 500 });
    expect(rig.get('living 0')).toBe('v');
  });

  test.each(POLICIES)('are evicted first under memory pressure (%s)', (policy) => {
    const rig = openReplicated(open, { memoryBytes: 5 * MIB, policy });
    const first: bigint[] = [];
    for (let round = 0; round < 12; round++) {
      for (let n = 0; n < 1000; n++) {
        const { version = 0n } = rig.set(`brief ${round} ${n}`, 'v'.repeat(300), { ttlMs: 100 });
        if (round === 0) first.push(version);
        if (n % 100 === 0) drain(rig);
      }
      rig.nowMs += 200;
      sweep(rig);
    }
    const { items, tombstones } = rig.store.stats();
    expect(tombstones).toBeGreaterThan(0);
    expect(items).toBe(tombstones);
    // Three times the memory in live keys evicts the tombstones and raises the watermark.
    for (let n = 0; n < 7000; n++) {
      rig.set(`living ${n}`, 'v'.repeat(2000));
      if (n % 100 === 0) drain(rig);
    }
    const after = rig.store.stats();
    expect(after.tombstones).toBeLessThan(tombstones / 2);
    expect(after.items - after.tombstones).toBeGreaterThan(1200);
    for (const [n, version] of first.entries()) {
      const peeked = peek(rig, `brief 0 ${n}`);
      if (peeked.version === undefined) expect(peeked.watermark).toBeGreaterThanOrEqual(version);
      else expect(peeked.version).toBe(version - 1n);
    }
  });
});

describeStores('an item that expires with replication off', (open) => {
  test('leaves no tombstone', () => {
    const rig = open({ feedBytes: 4 * MIB });
    rig.store.publish(true, 'log');
    rig.set('key', 'v', { ttlMs: 10 });
    rig.nowMs += 10;
    sweep(rig);
    expect(rig.store.stats()).toMatchObject({ items: 0, tombstones: 0, expired: 1 });
    expect(peek(rig, 'key').version).toBeUndefined();
  });
});
