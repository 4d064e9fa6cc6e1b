/** The promises of a call, for collections that the store holds as trees. */

import { afterEach, expect, test, vi } from 'vitest';
import type { Quota } from '../../../../src/base/databases.js';
import { MIB } from '../../../../src/base/sizes.js';
import * as wire from '../../../../src/protocol/wire.js';
import { LOCAL_WRITER } from '../../../../src/security/principal.js';
import type { Lane } from '../../../../src/store/lane.js';
import { frameOf, set } from '../../../e2e/support/rawSocket.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { callRequest } from '../../../support/calls.js';
import { fillCommand } from '../../../support/commandExamples.js';
import { packStrings } from '../../../support/packedElements.js';
import { encodeStub } from '../../../support/wire.js';

const CORRUPT = 'ERR the stored collection is corrupt';
const ELEMENTS = 1000;
const NAMES = Array.from({ length: ELEMENTS }, (_, n) => `element:${n}`);
const membersIn = (reply = ''): string[] => reply.match(/element:\d+|new\d*/g) ?? [];

afterEach(() => void vi.restoreAllMocks());

/** Each key is a collection of `group`. `drain` returns the kinds and keys of new feed records. */
async function start(group: string, keys = ['k'], quotas: readonly Quota[] = []) {
  const f = await CallFixture.start(undefined, quotas);
  for (const key of keys) f.run(call(fillCommand(group, key, ELEMENTS)));
  const feeds = f.store.openFeeds(0);
  f.store.publish(true);
  const drain = (): string[] =>
    feeds.flatMap((feed) => {
      const records: string[] = [];
      while (feed.next()) records.push(`${feed.kind} ${Buffer.from(feed.key())}`);
      feed.release();
      return records;
    });
  return { f, drain };
}

test('a rate limiter commits one edit, and counts as one write and no read', async () => {
  const { f, drain } = await start('sorted-set');
  f.run(call('zadd k 0 old'));
  drain();
  const before = f.store.stats();
  const limiter = call('zremrangebyscore k 0 0', 'zadd k 2 new', 'zcard k', 'pexpire k 900');
  expect(f.run(limiter)).toEqual([':1 :1 :1001 :1']);
  expect(drain()).toEqual(['edit k']);
  const { commands } = f.store.stats();
  expect([commands.get, commands.set.ok]).toEqual([
    before.commands.get,
    before.commands.set.ok + 1,
  ]);
  expect(f.run(call('pttl k', 'zrange k -1 -1', 'zscore k old'))).toEqual([':900 *1 $3 new $-1']);
});

test.each([
  [500, 'edit k'],
  [1000, 'put k'],
])('a call with %i changes records: %s', async (count, record) => {
  const { f, drain } = await start('set');
  f.run(call(...Array.from({ length: count }, (_, n) => `sadd k ${n}`)));
  expect([drain(), f.run(call('scard k'))]).toEqual([[record], [`:${ELEMENTS + count}`]]);
});

test('members with one score are ranked with little work', async () => {
  const { f } = await start('sorted-set');
  const added = Array.from({ length: 200 }, (_, n) => `new${(n * 7) % 200}`);
  const adding = ['zadd', 'k', ...added.flatMap((member) => ['-1', member])];
  let reply: string | undefined;
  const work = f.workOf(() => {
    [reply] = f.run(call(adding, 'zrangebyscore k -1 -1'));
  });
  // The commit repeats each edit.
  expect(work).toBeLessThan(2 * 200 * 5);
  expect(membersIn(reply)).toEqual(added.toSorted());
});

test('a collection with a long element stays a tree', async () => {
  const { f, drain } = await start('list');
  const long = 'x'.repeat(20_000);
  expect(f.run(call('lpop k', ['rpush', 'k', long]), call('lpop k', 'lindex k -1'))).toEqual([
    '$9 element:0 :1000',
    `$9 element:1 $20000 ${long}`,
  ]);
  expect(drain()).toEqual(['edit k', 'edit k']);
});

test('a new expiry of a large collection that was written whole records no elements', async () => {
  const { f, drain } = await start('hash');
  expect([f.run(call('expire k 100')), drain()]).toEqual([[':1'], ['edit k']]);
});

test('an edit can replace the only element of a tree', async () => {
  const f = await CallFixture.start();
  const [a, b] = ['a'.repeat(6000), 'b'.repeat(5000)];
  f.run(call(`hset h f ${a}`, `zadd z 1 ${a}`));
  f.run(call(`hset h f ${b}`), call(`zincrby z 1 ${a}`));
  expect(f.run(call('hstrlen h f', `zscore z ${a}`))).toEqual([':5000 $1 2']);
});

test.each([
  ['hash', 'hscan'],
  ['set', 'sscan'],
  ['sorted-set', 'zscan'],
])('a %s has pages, which show the changes of their call', async (group, scan) => {
  const { f } = await start(group);
  const remove = { hash: 'hdel', set: 'srem' }[group] ?? 'zrem';
  const add = fillCommand(group, 'k', 1).map((word) => word.replace('element:', 'new'));
  const seen: string[] = [];
  let cursor = '0';
  for (let n = 0; n === 0 || cursor !== '0'; n++) {
    const changes = n === 0 ? [add, [remove, 'k', ...NAMES.slice(0, 100)]] : [];
    const [reply = ''] = f.run(call(...changes, `${scan} k ${cursor} COUNT 50`));
    cursor = /\*2 \$\d+ (\d+)/.exec(reply)?.[1] ?? '0';
    expect(membersIn(reply).length).toBeLessThan(60);
    seen.push(...membersIn(reply));
  }
  expect(new Set(seen)).toEqual(new Set(['new0', ...NAMES.slice(100)]));
  expect(f.run(call(`${scan} k 18446744073709551615`))).toEqual(['*2 $1 0 *0']);
});

test('SPOP removes exactly the members that it returns', async () => {
  const { f } = await start('set');
  const replies = f.run(call('sadd k new', 'spop k', 'spop k 50', 'spop k 50'), call('smembers k'));
  expect(membersIn(replies[0])).toHaveLength(101);
  expect(replies.flatMap(membersIn).sort()).toEqual([...NAMES, 'new'].sort());
});

test('a failed command leaves the earlier changes of its call', async () => {
  const { f } = await start('list');
  f.run(call('rpush packed element'));
  const push = ['lpush', 'k', 'x'.repeat(MIB - 10)];
  expect(f.run(call(push, 'lmove k packed left left', 'rpop k'), call('llen k'))).toEqual([
    `:1001 -ERR the value exceeds the size limit of ${MIB} bytes $11 element:999`,
    ':1000',
  ]);
});

test('a tree grows to its share of the arena and no further', async () => {
  const { f, drain } = await start('list');
  const push = (): string => {
    drain();
    return f.run(call(['rpush', 'k', 'x'.repeat(10_000)])).join();
  };
  let pushed = 0;
  while (push().startsWith(':')) pushed++;
  expect(push()).toBe('NO_SPACE');
  expect(pushed * 10_000).toBeGreaterThan(1.5 * MIB);
  expect(f.run(call('llen k'))).toEqual([`:${ELEMENTS + pushed}`]);
});

test('an edit and an expiry are changes for WATCH, and are listed for tracking', async () => {
  const { f } = await start('hash');
  for (const command of ['hincrby k element:1 1', 'expire k 5']) {
    const watched = [{ key: Buffer.from('k'), version: f.versionOf('k') }];
    f.pipeline.submit(f.client, frameOf({ ...call(command), flags: wire.FLAG_WITH_META }));
    f.timers.runUntilIdle();
    const body = Buffer.from(f.client.responses.pop()?.body ?? []);
    expect(body.includes(Buffer.from(BigUint64Array.of(f.versionOf('k')).buffer))).toBe(true);
    expect(f.run(callRequest(0, ['hlen k'], watched))).toEqual(['VERSION_MISMATCH']);
  }
});

test.each([1, 2])('a call is repeated if its tree changes after command %i', async (count) => {
  const { f } = await start('set');
  f.pauseAfter(count, () => f.other.delete('k'));
  expect(f.run(call('sadd k new', 'srem k element:1'), call('scard k'))).toEqual([':1 :0', ':1']);
});

test.each([1, 2])('a call fetches a tree that moves to disk after command %i', async (count) => {
  const packed = packStrings(NAMES.map((name) => Buffer.from(name)));
  const read = vi.fn(() => Promise.resolve(packed));
  const f = await CallFixture.start(undefined, undefined, { read: (_, use) => read().then(use) });
  f.run(call(fillCommand('set', 'k', ELEMENTS)));
  const item = {
    key: Buffer.from('k'),
    version: f.versionOf('k'),
    expiryMs: 0,
    kind: wire.TYPE_SET,
  };
  f.pauseAfter(count, () => {
    f.other.delete('k');
    f.other.permissions = LOCAL_WRITER.permissions;
    f.other.send(encodeStub(item, { file: 4, offset: 128 }, packed.length));
  });
  const outcomes = f.run(call('sadd k new', 'scard k'));
  await expect.poll(() => outcomes.push(...f.runFor(1)), { interval: 1 }).toBe(1);
  expect([outcomes, read.mock.calls.length]).toEqual([[`:1 :${ELEMENTS + 1}`], 1]);
});

test('a tree that is evicted while a transaction is stored gets a delete record', async () => {
  const { f, drain } = await start('set', ['{k}1', '{k}2']);
  const arena = f.store.arenaOf(Buffer.from('{k}1'));
  const { memory } = f.lane.arenaLanes[arena] as Lane;
  f.before(arena, 'commit', () => {
    // Like an eviction, this ignores the locks, and leaves no record in the feed that is drained.
    memory.fill(0, f.store.constant('KEY_LOCKS_AT'), f.store.constant('STATIC_END'));
    f.other.delete('{k}2');
  });
  // With a key of another arena, the steps of the commit are taken one by one.
  const transaction = call('sadd {k}1 new', 'sadd {k}2 new', `exists ${f.keyIn(1 - arena)}`);
  expect(f.run(transaction)).toEqual([':1 :1 :0']);
  expect(drain()).toEqual(['edit {k}1', 'remove {k}2']);
});

test('edits that exceed a quota together change nothing', async () => {
  // Each of the two arenas has half of the quota, and each tree takes about 50 kB of it.
  const quota: Quota = { database: 0, bytes: 2 * 125_000, mode: 'noeviction' };
  const { f, drain } = await start('set', ['{k}1', '{k}2'], [quota]);
  const adding = (bytes: number) =>
    call(...['{k}1', '{k}2'].map((key) => ['sadd', key, 'x'.repeat(bytes)]));
  expect(f.run(adding(10_000), adding(10))).toEqual(['NO_SPACE', ':1 :1']);
  expect(drain()).toEqual(['edit {k}1', 'edit {k}2']);
});

test('a transaction is charged for the trees of what it stores or deletes', async () => {
  // Each arena has room for two such trees, but for many more of their packed values.
  const quota: Quota = { database: 0, bytes: 2 * 125_000, mode: 'noeviction' };
  const { f, drain } = await start('set', ['{k}1'], [quota]);
  const second = fillCommand('set', '{k}2', ELEMENTS);
  const third = fillCommand('set', '{k}3', ELEMENTS);
  expect(f.run(call(second, third))).toEqual(['NO_SPACE']);
  expect(drain()).toEqual([]);
  expect(f.run(call('del {k}1', second, third))).toEqual([':1 :1000 :1000']);
});

test('a damaged large collection gets an error, and can be deleted', async () => {
  const f = await CallFixture.start();
  const damaged = { ...set(0, 'k', 'x'.repeat(5000)), encoding: wire.TYPE_SET };
  expect(f.runFor(0, [damaged], f.session(LOCAL_WRITER))).toEqual(['']);
  expect(f.run(call('sadd k a', 'smembers k', 'type k', 'del k'))).toEqual([
    `-${CORRUPT} -${CORRUPT} +set :1`,
  ]);
});
