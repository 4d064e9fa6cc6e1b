/** Limits, damage and edit records of collections. `test/model` has their ordinary behavior. */
import { expect, test } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { ignore } from '../../../src/base/ignore.js';
import { seededRandom } from '../../../src/base/random.js';
import { POLICIES } from '../../../src/config/config.js';
import * as wire from '../../../src/protocol/wire.js';
import type { FeedReader } from '../../../src/store/feedReader.js';
import { Sweeper } from '../../../src/store/sweeper.js';
import { ArenaMap, memoryOf } from '../../explorer/arenaMap.js';
import { auditArena } from '../../explorer/audit.js';
import { Disk } from '../../model/support/disk.js';
import { describeBuilds } from '../../support/builds.js';
import { canonical, mergeOf, pack, TINY_TREES } from '../../support/collections.js';
import { describeKey, edit, type Key, transact } from '../../support/edits.js';
import { type Element, editRecord, type Operation } from '../../support/elements.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { decodeElements } from '../../support/packedElements.js';
import { MIB, type Rig, START_MS } from '../../support/rig.js';
import { replayLine, steadySeed } from '../../support/seed.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { bytesOf, FLAG, OP, type Request, STATUS } from '../../support/wire.js';

const { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET } = wire;
const VERSION = BigInt(START_MS) << 22n;
const CORRUPT = 'ERR the stored collection is corrupt';

const memberOf = (n: number, bytes = 20): Uint8Array => bytesOf(String(n).padStart(bytes, '0'));
const members = (length: number, bytes = 20, from = 0): Element[] =>
  Array.from({ length }, (_, n) => ({ member: memberOf(from + n, bytes) }));
const put = (n: number, bytes = 20): Operation => ({ kind: 'put', member: memberOf(n, bytes) });
const add = (rig: Rig, n: number, key: Key = 'k'): void => edit(rig, TYPE_SET, key, [put(n)]);

function store(rig: Rig, elements: readonly Element[], key: Key = 'k', type = TYPE_SET): void {
  const value = pack(type, elements);
  expect(rig.call({ op: OP.SET, key, encoding: type, value }).status).toBe(STATUS.OK);
}

function isTree(rig: Rig, key = 'k'): boolean {
  const { entries } = new ArenaMap(memoryOf(rig.arena)).entries();
  return entries.some(({ item }) => item.key === key && item.headAt !== 0);
}

/** Reads the key, and returns whether it is a tree then. */
function becomesTree(rig: Rig, key = 'k'): boolean {
  describeKey(rig, key);
  return isTree(rig, key);
}

const versionOf = (rig: Rig): bigint =>
  rig.call({ op: OP.GET, key: 'k', flags: FLAG.NO_VALUE }).version ?? 0n;

function openFeed(rig: Rig, consumer: 'log' | 'watch' = 'log'): FeedReader {
  rig.store.publish(true, consumer);
  return rig.arena.openFeed(0, consumer);
}

function nextMerge(feed: FeedReader): Request {
  expect(feed.next()).toBe(true);
  return mergeOf(feed);
}

const problemsOf = (rig: Rig): string[] => auditArena(memoryOf(rig.arena), []);

describeBuilds('a collection', (open) => {
  test('is a tree only above 4 KiB, which is built without a new version or a record', () => {
    const rig = open({ feedBytes: MIB });
    store(rig, members(195));
    const feed = openFeed(rig);
    const version = versionOf(rig);
    expect(isTree(rig)).toBe(false);
    expect(describeKey(rig, 'k')).toMatchObject({ count: 195, length: 4099, version });
    expect([isTree(rig), feed.next()]).toEqual([true, false]);
    edit(rig, TYPE_SET, 'k', [{ kind: 'remove', member: memberOf(0) }]);
    expect([describeKey(rig, 'k')?.count, isTree(rig)]).toEqual([194, false]);
    expect([feed.next(), feed.kind]).toEqual([true, 'put']);
    expect(problemsOf(rig)).toEqual([]);
  });

  test.each([10, 300])('of %i elements obeys limits and expiry', (count) => {
    const rig = open({ maxValueBytes: 4 + 21 * (count + 2) });
    store(rig, members(count));
    const version = versionOf(rig);
    const tooLarge = { kind: 'put', member: Buffer.alloc(21 * (count + 2)) } as const;
    expect(() => edit(rig, TYPE_SET, 'k', [tooLarge])).toThrow('size limit');
    edit(rig, TYPE_SET, 'k', [put(0), { kind: 'remove', member: memberOf(-1) }]);
    expect(describeKey(rig, 'k')).toMatchObject({ count, version });
    edit(rig, TYPE_SET, 'k', [], 50);
    add(rig, -1);
    expect(describeKey(rig, 'k')?.ttlMs).toBe(50);
    rig.nowMs += 50;
    expect(describeKey(rig, 'k')).toBeUndefined();
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    expect(problemsOf(rig)).toEqual([]);
  });

  test('that is damaged is refused and left alone, or else is well-formed', () => {
    const rig = open({ treeShape: TINY_TREES });
    const random = seededRandom(steadySeed);
    let refused = 0;
    for (let round = 0; round < 400; round++) {
      const type = [TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET][round % 4] as number;
      const elements = members(1 + random.below(20), 3).map((element, score) => ({
        ...element,
        ...(type === TYPE_HASH && { value: memberOf(score, 2) }),
        ...(type === TYPE_SORTED_SET && { score }),
      }));
      const whole = pack(type, elements);
      whole[random.below(whole.length)] = random.below(256);
      const value = whole.slice(0, random.below(4) === 0 ? random.below(whole.length) : undefined);
      rig.call({ op: OP.SET, key: 'k', encoding: type, value });
      const [range] = transact(rig, 'k', (key) => [['orlop.elements', key, 0, 99]]);
      if (range?.type !== '-') {
        const packed = describeKey(rig, 'k', 99)?.packed as Uint8Array;
        expect(decodeElements(type, packed)).toHaveLength(decodeElements(type, value).length);
        continue;
      }
      refused++;
      const kind = type === TYPE_LIST ? 'pushLeft' : 'put';
      const editing = () => edit(rig, type, 'k', [{ kind, ...(elements[0] as Element) }]);
      expect(range.text, replayLine('collections')).toBe(CORRUPT);
      expect(editing, replayLine('collections')).toThrow(CORRUPT);
      expect(rig.call({ op: OP.GET, key: 'k', encoding: type }).value).toEqual(value);
    }
    expect(refused).toBeGreaterThan(50);
    expect(problemsOf(rig)).toEqual([]);
  });

  test('with repeated or unordered members does not become a tree', () => {
    const rig = open();
    store(rig, [...members(300), ...members(1)]);
    const unordered = members(300).map((element, n) => ({ ...element, score: n % 299 }));
    store(rig, unordered, 'z', TYPE_SORTED_SET);
    for (const key of ['k', 'z']) expect(() => describeKey(rig, key)).toThrow(CORRUPT);
    expect(problemsOf(rig)).toEqual([]);
  });

  test('near the maximum size is sorted in several passes, in a full arena', () => {
    const rig = open({ maxValueBytes: 800_000 });
    const fill = Array.from({ length: 200 }, (_, n) => n);
    for (const n of fill) rig.set(`other ${n}`, new Uint8Array(100_000));
    store(rig, members(100_000, 6));
    const [found] = transact(rig, 'k', (key) => [['SISMEMBER', key, memberOf(7, 6)]]);
    expect([found?.text, isTree(rig), describeKey(rig, 'k')?.count]).toEqual(['1', true, 100_000]);
  });

  test('of the maximum size with tiny members becomes a tree', () => {
    const rig = open({ memoryBytes: 64 * MIB, maxValueBytes: 4 + 7 * 300_000 });
    store(rig, members(300_000, 6));
    const names = members(300, 6, 299_800).map(({ member }) => member);
    const [found] = transact(rig, 'k', (key) => [['SREM', key, ...names.slice(100)]]);
    expect([found?.text, isTree(rig)]).toEqual(['100', true]);
  });

  test('takes and returns elements of many segments, in a full arena', () => {
    const rig = open();
    for (let n = 0; n < 200; n++) rig.set(`other ${n}`, new Uint8Array(100_000));
    store(rig, members(300), 'k', TYPE_LIST);
    const bytes = Buffer.from(seededRandom(steadySeed).bytes(900_000));
    // A chunk has 4070 bytes, of which two are the length.
    for (const length of [4068, 4069, 8138, 8139, ...Array(20).fill(bytes.length)]) {
      const member = bytes.subarray(0, length);
      edit(rig, TYPE_LIST, 'k', [{ kind: 'pushLeft', member }]);
      expect(isTree(rig)).toBe(true);
      const [popped] = transact(rig, 'k', (key) => [['LPOP', key]]);
      expect(popped?.text === member.toString('latin1'), replayLine('collections')).toBe(true);
    }
    expect(problemsOf(rig)).toEqual([]);
  });

  test('with a huge element becomes a tree', () => {
    const rig = open();
    const value = Buffer.concat([pack(TYPE_LIST, members(1, 17_000)), Buffer.alloc(200_000)]);
    value.writeUInt32LE(200_001);
    rig.call({ op: OP.SET, key: 'k', encoding: TYPE_LIST, value });
    const drops = (length: number): Operation[] =>
      Array(length).fill({ kind: 'dropRight', count: 1 });
    edit(rig, TYPE_LIST, 'k', drops(2));
    expect([describeKey(rig, 'k')?.count, isTree(rig)]).toEqual([199_999, true]);
  });

  test('is charged twice for its nodes, and can shrink in a full database', () => {
    const rig = open({ quotas: [{ database: 1, bytes: 50_000, mode: 'noeviction' }] });
    const key = storedKey(1, bytesOf('k'));
    let count = 0;
    expect(() => {
      for (;;) add(rig, count++, key);
    }).toThrow('NO_SPACE');
    const { databases, itemBytes } = rig.arena.stats();
    expect(databases[1]?.bytes).toBeGreaterThan(Math.max(49_000, 2 * itemBytes - 100));
    expect(databases[1]?.bytes).toBeLessThanOrEqual(50_000);
    for (const { member } of members(count)) edit(rig, TYPE_SET, key, [{ kind: 'remove', member }]);
    expect(rig.arena.stats().databases[1]).toMatchObject({ bytes: 0, keys: 0 });
  });

  test.each([TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET])(
    'of type %i is charged the same before and after a read builds its tree',
    (type) => {
      const random = seededRandom(steadySeed);
      const rig = open();
      const charged = () => rig.arena.stats().databases[0]?.bytes;
      // The largest are paged.
      for (const length of [4200, 5000, 9000, 30_000, 200_000]) {
        const bytes = 6 + random.below(1 << (2 + random.below(9)));
        const elements = members(Math.ceil(length / bytes), bytes).map((element, n) => ({
          ...element,
          ...(type === TYPE_HASH && { value: bytesOf('v') }),
          ...(type === TYPE_SORTED_SET && { score: n }),
        }));
        for (let n = 0; n < 2; n++) store(rig, elements, 'k', type);
        const before = charged();
        expect(becomesTree(rig)).toBe(true);
        expect(charged(), replayLine('test/unit/core/collections.ci.test.ts')).toBe(before);
        store(rig, elements, 'k', type);
        // The fast path of SET must not count the old value by its length.
        rig.set('k', 'small');
        rig.delete('k');
        expect(charged()).toBe(0);
      }
    },
  );

  test('is charged the same after the cleaner has moved leaves that an edit would split', () => {
    const rig = open();
    store(rig, members(60, 510));
    const before = rig.arena.stats().databases[0]?.bytes;
    expect(becomesTree(rig)).toBe(true);
    for (let round = 0; round < 50; round++) {
      store(rig, members(60, 510), 'other');
      becomesTree(rig, 'other');
      rig.delete('other');
    }
    const { trees, databases } = rig.arena.stats();
    expect(trees.nodesMoved).toBeGreaterThan(0);
    expect(databases[0]?.bytes).toBe(before);
  });

  test('keeps its order when the cleaner moves a long run of leaves with one label', () => {
    const rig = open({ memoryBytes: 4 * MIB, segmentBytes: 16_384, treeShape: TINY_TREES });
    const [stored, inserted] = [members(10), members(2000, 20, 10)];
    store(rig, stored, 'k', TYPE_LIST);
    for (const { member } of inserted)
      transact(rig, 'k', (key) => [['LINSERT', key, 'AFTER', memberOf(4), member]]);
    const expected = pack(TYPE_LIST, stored.toSpliced(5, 0, ...inserted.reverse()));
    expect(rig.arena.stats().trees.nodesMoved).toBeGreaterThan(500);
    expect(describeKey(rig, 'k', 9999)?.packed).toEqual(Uint8Array.from(expected));
    expect(problemsOf(rig)).toEqual([]);
  });

  test('that a quota has admitted becomes a tree when it is full, and stays within it', () => {
    const rig = open({ quotas: [{ database: 0, bytes: 200_000, mode: 'noeviction' }] });
    const value = pack(TYPE_SET, members(900, 4));
    const keys = Array.from({ length: 50 }, (_, n) => `k${n}`).filter(
      (key) => rig.call({ op: OP.SET, key, encoding: TYPE_SET, value }).status === STATUS.OK,
    );
    expect(keys.map((key) => becomesTree(rig, key))).toEqual(Array(6).fill(true));
    expect(rig.arena.stats().databases[0]?.bytes).toBeLessThanOrEqual(200_000);
  });

  test.each(POLICIES)('is evicted by %s although its head is with an idle lane', (policy) => {
    const rig = open({ memoryBytes: 4 * MIB, segmentBytes: 32_768, lanes: 2, policy });
    const idle = rig.onLane(1);
    const keys = Array.from({ length: 30 }, (_, n) => `k${n}`);
    for (const key of keys) {
      store(rig, members(300, 300), key);
      describeKey(rig, key);
    }
    for (const key of keys) add(idle, -1, key);
    expect(rig.set('large', new Uint8Array(MIB)).status).toBe(STATUS.OK);
    const left = keys.filter((key) => describeKey(rig, key)?.count === 301);
    expect(left.length).toBeGreaterThan(8);
    expect(left.length).toBeLessThan(keys.length);
    expect(problemsOf(rig)).toEqual([]);
  });
});

describeBuilds('a removed tree', (open) => {
  const nodeBytesOf = (rig: Rig): number => rig.arena.stats().memory.parts.trees;
  const sweep = (rig: Rig): number => rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());

  /** The trees have about 22,000 nodes together. */
  function withTrees(keys: readonly string[]): Rig {
    const rig = open({ treeShape: TINY_TREES, policy: 'fifo' });
    for (const key of keys) {
      store(rig, members(30_000 / keys.length, 30), key);
      edit(rig, TYPE_SET, key, [], 50);
    }
    return rig;
  }

  test.each<[string, number, (rig: Rig, keys: string[]) => unknown]>([
    ['a delete', 1, (rig) => rig.delete('0')],
    ['an overwrite', 1, (rig) => rig.set('0', 'small')],
    ['an expiry', 1, (rig) => sweep(Object.assign(rig, { nowMs: rig.nowMs + 50 }))],
    ['a clear', 30, (rig) => [rig.call({ op: OP.CLEAR }), sweep(rig)]],
    ['a transaction', 30, (rig, keys) => transact(rig, '0', () => keys.map((k) => ['SET', k, 1]))],
  ])('is freed in steps after %s of %i', (_, length, remove) => {
    const keys = Array.from({ length }, (_, n) => `${n}`);
    const rig = withTrees(keys);
    const before = nodeBytesOf(rig);
    remove(rig, keys);
    expect(nodeBytesOf(rig)).toBeGreaterThan(before / 2);
    const timers = new ManualTimers();
    const sweeper = new Sweeper(rig.lane, timers, timers, ignore);
    while (sweeper.slice() === 1);
    expect([nodeBytesOf(rig), problemsOf(rig)]).toEqual([0, []]);
  });

  test('that was evicted makes room before other keys are', () => {
    const rig = withTrees(['k']);
    let count = 0;
    const write = () => rig.set(`other ${count++}`, new Uint8Array(20_000)).status;
    const evicted = () => count - rig.arena.stats().items;
    const inspect = { op: OP.GET, key: 'k', flags: FLAG.INSPECT | FLAG.NO_VALUE };
    // Moving nodes renews the head, so older keys may go first.
    let earlier = 0;
    while (nodeBytesOf(rig) > 0) {
      if (rig.call({ ...inspect, encoding: TYPE_SET }).status === STATUS.OK)
        earlier = evicted() + 1;
      expect(write()).toBe(STATUS.OK);
    }
    // The head shares its segment with a few of them.
    expect(evicted() - earlier).toBeLessThan(15);
    expect(problemsOf(rig)).toEqual([]);
  });
});

describeBuilds('an edit record', (open) => {
  test('applies once, only to the state that it names, and is published again', () => {
    const [rig, replica] = [open({ feedBytes: MIB }), open({ feedBytes: MIB })];
    const [feed, log] = [openFeed(rig), openFeed(replica)];
    store(rig, members(300));
    add(rig, -1);
    rig.call({ op: OP.TOUCH, key: 'k', ttlMs: 5000 });
    const [whole, first] = [nextMerge(feed), nextMerge(feed)];
    const previousVersion = Buffer.from(feed.value()).readBigUInt64LE(8);
    expect([feed.kind, feed.ticket(), previousVersion]).toEqual(['edit', 0, whole.version]);
    expect(feed.valueLength).toBe(24 + 22);
    const touch = nextMerge(feed);
    expect([feed.kind, feed.ticket(), feed.nextTicket, feed.valueLength]).toEqual([
      'edit',
      1,
      2,
      24,
    ]);
    const other = { ...whole, value: pack(TYPE_SET, members(299)) };
    const statuses = replica.run([first, other, first, whole, touch, first, first, touch]);
    const { OK, BEHIND, EXISTS } = STATUS;
    const expected = [BEHIND, OK, BEHIND, OK, BEHIND, OK, EXISTS, OK];
    expect(statuses.map(({ status }) => status)).toEqual(expected);
    expect([1, 2, 3, 4].map(() => nextMerge(log))).toEqual([other, whole, first, touch]);
  });

  test.each<[string, number, number[]]>([
    ['a push onto a set', TYPE_SET, [4, 0]],
    ['a field without a value', TYPE_HASH, [1, 1, 65]],
    ['a member beyond the end', TYPE_SET, [1, 2, 65]],
    ['a score that is NaN', TYPE_SORTED_SET, [1, 8, ...Array(8).fill(255)]],
    ['an unknown operation', TYPE_SORTED_SET, [3, 8, ...Array(8).fill(0)]],
    ['a range of a set', TYPE_SET, [10, 0, 0, 0, 0, 1, 0, 0, 0]],
    ['a range without a count', TYPE_LIST, [10, 0, 0, 0, 0]],
    ['a plain type', 0, []],
  ])('is refused with %s', (_, encoding, operations) => {
    const record = { op: OP.MERGE, key: 'k', flags: FLAG.EDIT_RECORD, version: VERSION, encoding };
    const { status } = open().call({ ...record, value: editRecord(1n, operations) });
    expect(status).toBe(STATUS.BAD_REQUEST);
  });

  test.each([
    ['70,000 operations', Array(70_000).fill([7, 0, 0, 0, 0]).flat(), STATUS.OK],
    ['an insert beyond the end', [9, 45, 1, 0, 0, 1, 65], STATUS.BEHIND],
    ['a range beyond the end', [10, 2, 0, 0, 0, 255, 255, 255, 255], STATUS.BEHIND],
    ['an index beyond the end', [8, 44, 1, 0, 0, 1, 65], STATUS.BEHIND],
  ])('for the right state with %s gets its status', (_, operations, status) => {
    const [rig, replica] = [open({ feedBytes: MIB }), open()];
    const feed = openFeed(rig);
    store(rig, members(300), 'k', TYPE_LIST);
    edit(rig, TYPE_LIST, 'k', [{ kind: 'dropRight', count: 1 }]);
    const [whole, record] = [nextMerge(feed), nextMerge(feed)];
    const header = (record.value as Uint8Array).subarray(0, 24);
    const value = Buffer.concat([header, Uint8Array.from(operations)]);
    expect(replica.run([whole, { ...record, value }])[1]?.status).toBe(status);
  });

  test('removes a range of any length, even if that replaces over 32,768 nodes', () => {
    const options = { memoryBytes: 64 * MIB, treeShape: TINY_TREES };
    const [rig, replica] = [open({ ...options, feedBytes: 4 * MIB }), open(options)];
    const feed = openFeed(rig);
    const elements = members(30_000, 5).map((element, n) => ({ ...element, score: n >> 8 }));
    store(rig, elements, 'k', TYPE_SORTED_SET);
    transact(rig, 'k', (key) => [['ZREMRANGEBYRANK', key, 100, -101]]);
    replica.run([nextMerge(feed), nextMerge(feed)]);
    expect([feed.kind, feed.valueLength]).toEqual(['edit', 24 + 9]);
    const left = Uint8Array.from(pack(TYPE_SORTED_SET, elements.toSpliced(100, 29_800)));
    for (const each of [rig, replica])
      expect([describeKey(each, 'k', 999)?.packed, problemsOf(each)]).toEqual([left, []]);
  });

  test.each(
    nightlyAfterFirst([
      ['RPUSH', TYPE_LIST],
      ['SADD', TYPE_SET],
      ['ZADD', TYPE_SORTED_SET],
    ]),
  )('of a long %s has only the changes, and needs memory only for each leaf', (name, type) => {
    const options = { memoryBytes: 32 * MIB };
    const [rig, replica] = [open({ ...options, feedBytes: 4 * MIB }), open(options)];
    const feed = openFeed(rig);
    const score = type === TYPE_SORTED_SET ? { score: 0 } : {};
    const elements = members(20_000, 30).map((element) => ({ ...element, ...score }));
    store(rig, elements, 'k', type);
    const added = members(10_000, 4).flatMap(({ member }) => [...Object.values(score), member]);
    transact(rig, 'k', (key) => [[name, key, ...added]]);
    replica.run([nextMerge(feed), nextMerge(feed)]);
    expect([feed.kind, feed.valueLength < 150_000]).toEqual(['edit', true]);
    for (const each of [rig, replica]) {
      const { segments, segmentsReclaimed, itemBytes } = each.arena.stats();
      const used = (segments.nodes + segmentsReclaimed) * segments.bytes;
      expect(used).toBeLessThan(5 * itemBytes);
      expect([describeKey(each, 'k')?.count, problemsOf(each)]).toEqual([30_000, []]);
    }
  });

  test('has no operations in a feed that omits values', () => {
    const rig = open({ feedBytes: 4096, keysOnlyFeeds: true });
    store(rig, members(300));
    const feed = openFeed(rig, 'watch');
    add(rig, -1);
    expect([feed.next(), feed.kind, feed.valueLength]).toEqual([true, 'edit', 24]);
  });

  test('makes compaction write the current value in place of the put that it depends on', () => {
    const rig = open();
    store(rig, members(300));
    const [base = 0n, middle = 0n, last = 0n] = [0, -1, -2].map((n) => {
      add(rig, n);
      return versionOf(rig);
    });
    const flags = FLAG.PEEK | FLAG.NO_VALUE;
    const responses = rig.run(
      [base - 1n, base, middle, last].map((cursor) => ({ op: OP.GET, key: 'k', flags, cursor })),
    );
    const length = 4 + 302 * 21;
    expect(responses.map(({ value }) => value?.length)).toEqual([
      undefined,
      length,
      length,
      undefined,
    ]);
    expect(responses.map(({ version }) => version)).toEqual(Array(4).fill(last));
  });

  test('is followed by a checkpoint after a minute, from which the tier serves the value', () => {
    const tier = { minValueBytes: 256, stubs: 1000 };
    const rig = open({
      memoryBytes: 2 * MIB,
      segmentBytes: 16_384,
      feedBytes: MIB,
      policy: 'fifo',
      tier,
    });
    const feed = openFeed(rig);
    store(rig, members(300));
    add(rig, -1);
    const version = versionOf(rig);
    feed.skip();
    const sweep = (): number => rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    sweep();
    expect([feed.next(), rig.lane.sweptExpiryMs()]).toEqual([false, rig.nowMs + 60_000]);
    rig.nowMs += 60_000;
    sweep();
    sweep();
    expect(nextMerge(feed).version).toBe(version);
    expect([feed.kind, feed.isCheckpoint, feed.next()]).toEqual(['put', true, false]);
    rig.disk = new Disk(256);
    for (let n = 0; n < 600; n++) rig.set(`other ${n}`, new Uint8Array(4000));
    expect(transact(rig, 'k', (key) => [['orlop.isondisk', key]])[0]?.text).toBe('1');
    // This read promotes the value.
    rig.call({ op: OP.GET, key: 'k', encoding: TYPE_SET });
    expect(describeKey(rig, 'k')).toMatchObject({ count: 301, version });
    expect([isTree(rig), rig.disk.found]).toEqual([true, 1]);
  });
});

describeBuilds('two large collections of the same version', (open) => {
  test.each([
    [TYPE_SET, members(300, 20, 1)],
    [TYPE_LIST, members(300).reverse()],
  ])('of type %i have one winner, whether or not it is a tree', (type, others) => {
    const results = [false, true].flatMap((builds) =>
      [
        [members(300), others],
        [others, members(300)],
      ].map((values) => {
        const rig = open();
        for (const elements of values) {
          const value = pack(type, elements);
          rig.call({ op: OP.MERGE, key: 'k', encoding: type, value, version: VERSION });
          if (builds) expect(becomesTree(rig)).toBe(true);
        }
        const { body } = rig.call({ op: OP.GET, key: 'k', encoding: type });
        const fingerprints = rig.call({ op: OP.SCAN, flags: FLAG.PEEK }).body;
        return Buffer.concat([canonical(type, body), fingerprints]).toString('hex');
      }),
    );
    expect(new Set(results).size).toBe(1);
  });
});
