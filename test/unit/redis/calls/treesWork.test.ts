/** The commands whose work grows with a collection are exactly those that the docs list. */
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { packageFile } from '../../../../src/base/packageRoot.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { fillCommand } from '../../../support/commandExamples.js';

const ELEMENTS = 10_000;
/** Copying the smallest of the collections once costs twice as much. */
const MAX_WORK = 60;
const MAX_RECORD_BYTES = 256;
/** By group, a read that makes a collection a tree. */
const READS: Readonly<Record<string, string>> = {
  hash: 'hget',
  list: 'lindex',
  set: 'sismember',
  'sorted-set': 'zscore',
};

/** By group: commands, and the arguments with which they use a few elements, such as `E`. */
const EXAMPLES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  hash: {
    'hset hmset hsetnx hincrby hincrbyfloat': 'k new 1',
    'hdel hget hexists hstrlen': 'k E',
    hmget: 'k E new',
    hgetdel: 'k FIELDS 1 E',
    'hlen hgetall hkeys hvals': 'k',
    'hrandfield hscan': 'k 2',
    'del unlink exists touch type ttl pttl expiretime pexpiretime persist': 'k',
    'object|encoding': 'k',
    'expire pexpire': 'k 5000',
    'expireat pexpireat': 'k 4000000000000',
    'rename renamenx copy': 'k other',
  },
  list: {
    'lpush rpush lpushx rpushx lpos': 'k new',
    'lpop rpop lindex': 'k 2',
    llen: 'k',
    lmpop: '1 k RIGHT',
    lmove: 'k k LEFT RIGHT',
    rpoplpush: 'k other',
    'blpop brpop': 'k 0',
    blmpop: '0 1 k RIGHT',
    blmove: 'k k LEFT RIGHT 0',
    brpoplpush: 'k other 0',
    'lset lrem': 'k 2500 E',
    linsert: 'k BEFORE E new',
    lrange: 'k 2500 2505',
    ltrim: 'k 1 -2',
  },
  set: {
    'sadd srem sismember smismember': 'k E',
    smove: 'k other E',
    'spop srandmember sscan': 'k 2',
    'scard smembers sunion sinter sdiff': 'k',
    'sunionstore sinterstore sdiffstore': 'other k',
    sintercard: '1 k',
  },
  'sorted-set': {
    'zadd zincrby': 'k 5 E',
    'zrem zscore zmscore zrank zrevrank': 'k E',
    zcard: 'k',
    'zpopmin zpopmax zrandmember zscan': 'k 2',
    zmpop: '1 k MAX',
    'bzpopmin bzpopmax': 'k 0',
    bzmpop: '0 1 k MAX',
    'zrange zrevrange zremrangebyrank': 'k 2500 2502',
    'zrangebyscore zrevrangebyscore': 'k 1 1 LIMIT 2500 5',
    'zrangebylex zrevrangebylex zremrangebylex': 'k [E [E',
    zlexcount: 'k [E +',
    zcount: 'k 0 1',
    zremrangebyscore: 'k (1 5',
    zrangestore: 'other k 2500 2502',
    'zunion zinter zdiff zintercard': '1 k',
    'zunionstore zinterstore zdiffstore': 'other 1 k',
  },
};

const ROWS = Object.entries(EXAMPLES).flatMap(([group, examples]) =>
  Object.entries(examples).flatMap(([names, operands]) =>
    names.split(' ').map((name) => {
      const line = `${name.replace('|', ' ')} ${operands.replace(/\bE\b/g, 'element:2500')}`;
      return { group, name, line };
    }),
  ),
);

it('has an example of each command that accepts a collection', () => {
  const rows = KEYSPACE_COMMANDS.filter(({ group }) => group in READS || group === 'generic');
  expect(ROWS.map(({ name }) => name).sort()).toEqual(rows.map(({ name }) => name).sort());
});

it('only the documented commands read or record a whole collection', async () => {
  const f = await CallFixture.start(undefined, []);
  const feeds = f.store.openFeeds(0);
  f.store.publish(true);
  const takeRecordBytes = (): number => {
    let bytes = 0;
    for (const feed of feeds) {
      while (feed.next()) bytes += feed.value().length;
      feed.release();
    }
    return bytes;
  };
  for (const group in READS) f.run(call(fillCommand(group, group, ELEMENTS)));
  const linear: string[] = [];
  for (const { group, name, line } of ROWS) {
    f.run(
      call(`copy ${group} k replace`, 'del other', 'expire k 100'),
      call(`${READS[group]} k 0`),
    );
    takeRecordBytes();
    const { built } = f.store.stats().trees;
    let reply: string | undefined;
    const work = f.workOf(() => {
      [reply] = f.runFor(5, [call(line)]);
    });
    expect(reply, line).toMatch(/^[+:$*]/);
    expect(f.store.stats().trees.built).toBe(built);
    if (work > MAX_WORK || takeRecordBytes() > MAX_RECORD_BYTES) linear.push(name.toUpperCase());
  }
  const docs = readFileSync(packageFile('docs', 'api', 'redis.md'), 'utf8');
  const table = /\| O\(n\) commands \|.*?\n\n/s.exec(docs)?.[0] ?? '';
  expect(linear.sort()).toEqual(table.match(/(?<=`)[A-Z]+(?=`)/g)?.sort());
});
