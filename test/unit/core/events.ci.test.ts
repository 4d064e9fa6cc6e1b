/** The keyspace events that the core raises. The differential test covers each command. */
import { expect, test, vi } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { POLICIES } from '../../../src/config/config.js';
import { eventClassesOf } from '../../../src/config/keyspaceEvents.js';
import { EventQueue, RING_BYTES } from '../../../src/store/eventQueue.js';
import { EXPIRY_RANGES } from '../../../src/store/geometry.js';
import { DONE, WAIT } from '../../../src/store/lane.js';
import { Disk } from '../../model/support/disk.js';
import { describeBuilds, describeStores, type Open } from '../../support/builds.js';
import { ALL_PERMISSIONS, MIB, type Rig } from '../../support/rig.js';
import { TestKeyspace } from '../../support/testKeyspace.js';
import { encodeFrame, FLAG, OP, STATUS } from '../../support/wire.js';

function openWithEvents(open: Open, letters = 'EA', options: Parameters<Open>[0] = {}): Rig {
  const rig = open({ hasEvents: true, ...options });
  rig.store.setEventClasses(eventClassesOf(letters));
  return rig;
}

function takeEvents({ store }: Rig): string[] {
  const events: string[] = [];
  store.events?.take(({ nameAt, database, key }) => {
    events.push(`${store.stringAt(nameAt)} ${database ? `${database}/` : ''}${Buffer.from(key)}`);
    return true;
  });
  return events;
}

function sweepDue(rig: Rig): void {
  for (const lane of rig.lane.arenaLanes) lane.sweepDue(rig.nowMs, 0, EXPIRY_RANGES);
}

const names = (count: number): string[] => Array.from({ length: count }, (_, n) => `key:${n}`);

describeStores('keyspace events', (open) => {
  test('follow the native writes that take effect, and no merge', () => {
    const rig = openWithEvents(open);
    expect(rig.store.constant('EXPIRY_RANGES')).toBe(EXPIRY_RANGES);
    rig.set('a', '1');
    rig.set('a', '2', { flags: FLAG.IF_ABSENT });
    rig.set(storedKey(3, Buffer.from('b')), '1', { ttlMs: 1000 });
    rig.incr('a');
    for (const more of [{}, { ttlMs: 1000 }, {}]) rig.call({ op: OP.TOUCH, key: 'a', ...more });
    rig.delete('a');
    rig.delete('a');
    const { version = 0n } = rig.call({ op: OP.LEASE, key: 'c', ttlMs: 1000 });
    rig.call({ op: OP.FILL, key: 'c', value: '1', version });
    const merged = rig.call({ op: OP.MERGE, key: 'd', value: '1', version });
    expect(merged.status).toBe(STATUS.OK);
    rig.clear();
    rig.nowMs += 1000;
    sweepDue(rig);
    expect(takeEvents(rig).join()).toBe(
      'set a,set 3/b,expire 3/b,incrby a,expire a,persist a,del a,set c',
    );
  });

  test.each([
    ['', ''],
    ['A', ''],
    ['Kg', 'expire s,del l'],
    ['E$', 'set s'],
    ['El', 'rpush l,lpop l'],
    ['Es', 'sadd m'],
    ['Eh', 'hset h'],
    ['Ez', 'zadd z'],
    ['Ex', 'expired s'],
    ['Eetda', ''],
  ])('of the classes "%s" are raised, and no others', (letters, expected) => {
    const rig = openWithEvents(open, letters);
    const commands = 'SET s 1 PX 1,RPUSH l 1,LPOP l,SADD m 1,HSET h f 1,ZADD z 1 m';
    new TestKeyspace(rig).reply(...commands.split(','));
    rig.nowMs++;
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    expect(takeEvents(rig).join()).toBe(expected);
  });

  test.each([
    ['a native write', (rig: Rig) => rig.set('a', '1')],
    ['a lone command', (rig: Rig) => new TestKeyspace(rig).reply('SET a 1')],
    ['a transaction on one key', (rig: Rig) => new TestKeyspace(rig).call('INCR a', 'INCR a')],
    ['an MSET', (rig: Rig) => new TestKeyspace(rig).reply('MSET a 1 b 1')],
  ])('of %s are queued before another lane can write the key', (_, write) => {
    const rig = openWithEvents(open, 'EA', { lanes: 2 });
    const other = rig.onLane(1).lane;
    const results = new Set<number>();
    other.push(1, ALL_PERMISSIONS, rig.nowMs, encodeFrame([{ op: OP.DELETE, key: 'a' }]));
    const queue = rig.store.events as EventQueue;
    const append = vi.spyOn(queue, 'append').mockImplementation((lane, event) => {
      if (lane === 0) results.add(other.execute(rig.nowMs));
      EventQueue.prototype.append.call(queue, lane, event);
    });
    write(rig);
    append.mockRestore();
    expect([...results, other.execute(rig.nowMs)]).toEqual([WAIT, DONE]);
    expect(takeEvents(rig).at(-1)).toBe('del a');
  });

  test('come only from the attempt that commits', () => {
    const rig = openWithEvents(open, 'EA', { lanes: 2 });
    const [keyspace, other] = [new TestKeyspace(rig), rig.onLane(1)];
    const conflict = (): void => {
      expect(() =>
        keyspace.transact(
          (host) => {
            host.call(keyspace.encode('INCR a'), 2, false);
            other.set('a', '5');
          },
          { isExclusive: false },
        ),
      ).toThrow('the commit has the outcome');
    };
    conflict();
    keyspace.reply('RPUSH l 1');
    conflict();
    keyspace.call('INCR a', 'INCR l', 'RENAME a b');
    expect(takeEvents(rig).join()).toBe('set a,rpush l,set a,incrby a,rename_from a,rename_to b');
  });

  test('keep their order between threads', () => {
    const rig = openWithEvents(open, 'E$', { lanes: 3 });
    const lanes = [rig, rig.onLane(1), rig.onLane(2)];
    for (const [n, key] of names(50).entries()) lanes[(n * n + (n >> 2)) % 3]?.set(key, '');
    expect(takeEvents(rig)).toEqual(names(50).map((key) => `set ${key}`));
  });

  test.each([false, true])('report each expiry once, with replication: %s', (isReplicating) => {
    const rig = openWithEvents(open, '', { feedBytes: 4 * MIB });
    rig.store.publish(isReplicating, 'peers');
    const keyspace = new TestKeyspace(rig);
    rig.set('early', '', { ttlMs: 100 });
    rig.store.setEventClasses(eventClassesOf('Ex'));
    sweepDue(rig);
    for (const key of names(300)) rig.set(key, '', { ttlMs: 100 });
    const { version = 0n } = rig.meta('early');
    rig.call({ op: OP.MERGE, key: 'merged', version, expiryMs: rig.nowMs + 100 });
    keyspace.reply(['RPUSH', 'tree', ...names(2000)], 'LPOP tree', 'PEXPIRE tree 100');
    keyspace.reply('SET touched 1', 'PEXPIRE touched 100', 'SET later 1 PX 200');
    keyspace.reply('SET kept 1 PX 100', 'PERSIST kept', 'SET deleted 1 PX 100', 'DEL deleted');
    rig.nowMs += 99;
    sweepDue(rig);
    expect(takeEvents(rig)).toEqual([]);
    rig.nowMs++;
    keyspace.reply('SET key:0 again', 'GET key:1', 'DEL key:2');
    sweepDue(rig);
    const keys = [...names(300), 'early', 'merged', 'tree', 'touched'];
    expect(takeEvents(rig).sort()).toEqual(keys.map((key) => `expired ${key}`).sort());
    // Tombstones expire too.
    rig.nowMs += 25 * 3_600_000;
    sweepDue(rig);
    expect(takeEvents(rig)).toEqual(['expired later']);
  });
});

describeBuilds('keyspace events', (open) => {
  const sizes = { memoryBytes: 2 * MIB, maxValueBytes: 65_536, segmentBytes: 16_384 };

  test('report an expired key before the write that replaces it', () => {
    const rig = openWithEvents(open);
    rig.set('a', '', { ttlMs: 1 });
    rig.nowMs++;
    new TestKeyspace(rig).reply('RPUSH a 1');
    expect(takeEvents(rig).slice(2)).toEqual(['expired a', 'rpush a']);
  });

  test.each(POLICIES)('name exactly the keys that a full store loses under %s', (policy) => {
    const rig = openWithEvents(open, 'Exe', { ...sizes, policy });
    const keys = names(5000);
    for (const [n, key] of keys.entries()) {
      rig.set(key, 'v'.repeat(1000), n % 3 === 0 ? { ttlMs: 1000 } : {});
      rig.nowMs++;
    }
    sweepDue(rig);
    const events = takeEvents(rig).map((event) => event.split(' '));
    const missing = keys.filter((key) => rig.get(key) === undefined);
    expect(events.map(([, key]) => key).sort()).toEqual(missing.sort());
    expect(new Set(events.map(([name]) => name))).toEqual(new Set(['expired', 'evicted']));
  });

  test('do not take a move to the disk tier for an eviction', () => {
    const tier = { minValueBytes: 256, stubs: 10_000 };
    const options = { ...sizes, memoryBytes: 6 * MIB, feedBytes: MIB, tier };
    const rig = openWithEvents(open, 'Exe', options);
    rig.store.publish(true);
    rig.disk = new Disk(tier.minValueBytes);
    const keys = names(3000);
    for (const key of keys) rig.set(key, 'v'.repeat(4000), { ttlMs: 1000 });
    expect(rig.store.stats().tier.demoted).toBeGreaterThan(1000);
    expect(rig.get('key:0')).toBeDefined();
    expect(takeEvents(rig)).toEqual([]);
    rig.nowMs += 1000;
    sweepDue(rig);
    expect(takeEvents(rig).sort()).toEqual(keys.map((key) => `expired ${key}`).sort());
  });

  test('are dropped and counted while their ring is full', () => {
    const rig = openWithEvents(open, 'E$');
    const keyspace = new TestKeyspace(rig);
    const keys = names(100).map((key) => key.padEnd(60_000, 'x'));
    const fitting = Math.floor(RING_BYTES / 60_020);
    const writeEach = (): void => {
      for (const key of keys) rig.set(key, '');
    };
    const writeAll = () =>
      keyspace.transact((host) => {
        for (const key of keys) host.call(keyspace.encode(`SET ${key} 1`), 2, false);
      });
    // The later rounds cross the end of the ring.
    for (const [round, write] of [writeEach, writeAll, writeEach].entries()) {
      write();
      expect(takeEvents(rig)).toEqual(keys.slice(0, fitting).map((key) => `set ${key}`));
      expect((rig.store.events as EventQueue).stats.dropped).toBe((round + 1) * (100 - fitting));
    }
  });
});
