/** A write that misses a value which only the data log has keeps that value from returning. */
import { expect, it } from 'vitest';
import { MIB, Rig } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { FLAG, OP, type Request, STATUS } from '../../../support/wire.js';
import { LogRig } from '../../persistence/support/logRig.js';
import { recoverRig } from '../../persistence/support/recoveryRig.js';

/** Each is to change the key `k`. `other` exists, and `far` does not. */
const WRITES = [
  ...['set k v xx', 'set k v xx get', 'set k v ifeq old', 'msetex 2 other v k v xx'],
  ...['getdel k', 'getex k ex 1', 'delex k ifeq old', 'delifeq k old', 'msetnx k v other v'],
  ...['expire k 1', 'expire k 1 lt', 'persist k', 'hdel k f', 'hgetdel k fields 1 f'],
  ...['hexpire k 1 fields 1 f', 'hsetex k fxx fields 1 f v', 'hsetex k exat 1 fields 1 f v'],
  ...['lpushx k v', 'lpop k', 'lmpop 2 far k left', 'lmove k far left left', 'ltrim k 0 1'],
  ...['linsert k before a b', 'lrem k 0 v', 'srem k m', 'spop k', 'smove k far m'],
  ...['zadd k xx 1 m', 'zrem k m', 'zpopmin k', 'zremrangebyscore k 0 1', 'zremrangebyrank k 0 1'],
  ...['xadd k nomkstream * f v', 'xdel k 1-1', 'xtrim k maxlen 0', 'xack k group 1-1'],
];
const READS = ['get k', 'exists k other', 'copy k far', 'sunionstore far k', 'bitop or far k'];
const REQUESTS: Request[] = [
  { op: OP.SET, key: 'k', value: 'v', flags: FLAG.IF_PRESENT },
  { op: OP.SET, key: 'k', value: 'v', version: 1n },
  { op: OP.DELETE, key: 'k', flags: FLAG.IF_PRESENT },
  { op: OP.TOUCH, key: 'k', ttlMs: 1 },
  { op: OP.INCR, key: 'k', flags: FLAG.IF_PRESENT },
];

/** A logged store of two arenas. `removed` returns the keys that were logged as deleted since. */
function setUp(hasEvicted: boolean) {
  const rig = new Rig({ arenas: 2, feedBytes: MIB, memoryBytes: 16 * MIB });
  for (let n = 0; hasEvicted && n < 1000; n++) rig.set(`filler ${n}`, new Uint8Array(20_000));
  rig.set('other', 'v');
  rig.store.publish(true);
  const feeds = rig.store.openAllFeeds('log');
  const removed = (): string[] => {
    const keys: string[] = [];
    for (const feed of feeds)
      while (feed.next()) if (feed.kind === 'remove') keys.push(`${Buffer.from(feed.key())}`);
    return keys;
  };
  return { rig, keyspace: new TestKeyspace(rig), removed };
}

it.each([true, false])('only a write logs its miss, and only after an eviction (%s)', (isFull) => {
  const { rig, keyspace, removed } = setUp(isFull);
  const removes = (send: () => unknown): boolean => {
    expect(`${send()}`).not.toMatch(/^-/);
    return removed().includes('k');
  };
  for (const send of [keyspace.reply, keyspace.call]) {
    const removing = [...WRITES, ...READS].filter((it) => removes(() => send.call(keyspace, it)));
    expect(removing).toEqual(isFull ? WRITES : []);
  }
  for (const request of REQUESTS) {
    expect(rig.call(request).status).toBe(STATUS.NOT_FOUND);
    expect(removed()).toEqual(isFull ? ['k'] : []);
  }
});

it('a write that creates its key logs no delete', () => {
  const { keyspace, removed } = setUp(true);
  keyspace.reply('set a v nx', 'incr b', 'msetnx c v d v');
  keyspace.call('lpushx e v', 'lpush e v', 'hset f f v', 'hset f g v');
  expect([keyspace.run('exists a b c d e f'), removed()]).toEqual([6, []]);
});

it('a value that one restart has left out does not return with the next, once missed', async () => {
  const log = new LogRig({ fsync: 'never' });
  for (const key of ['k', 'unchanged']) log.rig.set(key, 'x'.repeat(2000));
  log.writer.commit();
  const { folder } = log;
  const options = { folder, memoryBytes: 16 * MIB, nowMs: log.rig.nowMs + 1000 };
  const { rig } = await recoverRig({ ...options, maxValueBytes: 1024 });
  const next = new LogRig({ rig, folder, fsync: 'never' });
  expect(rig.call(REQUESTS[0] as Request).status).toBe(STATUS.NOT_FOUND);
  next.writer.commit();
  const { rig: last } = await recoverRig(options);
  expect([last.get('k'), last.get('unchanged')?.length]).toEqual([undefined, 2000]);
});
