/**
 * Runs every row of the command table on a small and on a large collection. Its work and the size
 * of its records may grow with the collection only as in Redis, or if the docs list it.
 */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../../../src/base/packageRoot.js';
import { DEFAULT_WORK_LIMITS, MIN_MAX_WORK } from '../../../../src/base/workBudget.js';
import { ReplyWriter } from '../../../../src/protocol/resp/replyWriter.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { W } from '../../../../src/redis/engine/workspace.js';
import { loadScriptEngine } from '../../../../src/redis/scripting/evalCommands.js';
import type { FeedReader } from '../../../../src/store/feedReader.js';
import { fillCommand } from '../../../support/commandExamples.js';
import { MIB, Rig } from '../../../support/rig.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const SIZES = [500, 8000];
/** For a further level of the tree, in the core's units. One copy would add over 180. */
const EXTRA_WORK = 30;
const EXTRA_BYTES = 16;
/** It is the last element of a list and of a sorted set. */
const LARGE_ELEMENT = 'x'.repeat(17_000);
/** By group, a read that makes a collection a tree. */
const READS: Readonly<Record<string, string>> = {
  hash: 'hget',
  'expiring hash': 'hget',
  list: 'lindex',
  set: 'sismember',
  'sorted-set': 'zscore',
};

/**
 * By group: commands, and the arguments with which they use a few elements, such as `E`. The
 * collection is `k`, and follows another key where it can. `few` has three of its elements.
 */
const EXAMPLES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  hash: {
    'hset hmset hsetnx hincrby hincrbyfloat': 'k new 1',
    'hdel hget hexists hstrlen': 'k E',
    hmget: 'k E new',
    'hgetdel httl hpttl hexpiretime hpexpiretime hpersist': 'k FIELDS 1 E',
    'hlen hgetall hkeys hvals': 'k',
    hrandfield: 'k 2',
    hscan: 'k 2 MATCH e*',
    'del unlink exists touch type ttl pttl expiretime pexpiretime persist': 'k',
    'object|encoding memory|usage': 'k',
    'expire pexpire': 'k 5000',
    'expireat pexpireat': 'k 4000000000000',
    'rename renamenx copy': 'k other',
  },
  'expiring hash': {
    'hexpire hpexpire': 'k 5000 FIELDS 1 E',
    'hexpireat hpexpireat': 'k 4000000000 FIELDS 1 E',
    'hgetdel httl hpersist': 'k FIELDS 1 E',
    hgetex: 'k EX 9 FIELDS 1 E',
    hsetex: 'k EX 9 FIELDS 1 new 1',
    'hset hincrby': 'k new 1',
    'hdel hget': 'k E',
    'hlen exists': 'k',
    hrandfield: 'k 2',
    hscan: 'k 2 MATCH e*',
  },
  list: {
    'lpush rpush lpushx rpushx': 'k new',
    lpos: 'k E',
    'lpop rpop lindex': 'k 2',
    llen: 'k',
    lmpop: '2 none k RIGHT',
    lmove: 'k k LEFT RIGHT',
    rpoplpush: 'k other',
    'blpop brpop': 'none k 0',
    blmpop: '0 2 none k RIGHT',
    blmove: 'k k LEFT RIGHT 0',
    brpoplpush: 'few k 0',
    lset: 'k 250 new',
    lrem: 'k 1 E',
    linsert: 'k BEFORE E new',
    lrange: 'k 250 255',
    ltrim: 'k 1 -2',
    'sort sort_ro': 'k BY nosort LIMIT 250 5',
  },
  set: {
    'sadd srem sismember smismember': 'k E',
    smove: 'k other E',
    'spop srandmember sscan': 'k 2',
    'scard smembers': 'k',
    'sunion sinter sdiff': 'few k',
    'sunionstore sinterstore sdiffstore': 'other few k',
    sintercard: '2 few k',
  },
  'sorted-set': {
    'zadd zincrby': 'k 5 E',
    'zrem zscore zmscore zrank zrevrank': 'k E',
    zcard: 'k',
    'zpopmin zpopmax zrandmember zscan': 'k 2',
    zmpop: '2 none k MAX',
    'bzpopmin bzpopmax': 'none k 0',
    bzmpop: '0 2 none k MAX',
    'zrange zrevrange zremrangebyrank': 'k 250 252',
    'zrangebyscore zrevrangebyscore': 'k 1 1 LIMIT 250 5',
    'zrangebylex zrevrangebylex zremrangebylex': 'k [E [E',
    zlexcount: 'k [E +',
    zcount: 'k 0 1',
    zremrangebyscore: 'k (1 5',
    zrangestore: 'other k 0 1 BYSCORE LIMIT 250 3',
    'zunion zinter zdiff zintercard': '2 few k',
    'zunionstore zinterstore zdiffstore': 'other 2 few k',
  },
};

const ROWS = Object.entries(EXAMPLES).flatMap(([group, examples]) =>
  Object.entries(examples).flatMap(([names, operands]) =>
    names
      .split(' ')
      .map((name) => ({ group, name, line: `${name.replace('|', ' ')} ${operands}` })),
  ),
);

/** The other commands get a collection in place of their keys, and refuse or replace it. */
const OTHER_ROWS = KEYSPACE_COMMANDS.filter(({ name }) => !ROWS.some((row) => row.name === name));
const withCollection = (example: string): string =>
  example.replace(/;.*/, '').replace(/\b(string|number|visitors|other|stream)\d?\b/g, 'k');

const LINEAR_IN_REDIS = 'hgetall hkeys hvals smembers sunion zunion'.split(' ');
const STORED_UNIONS = ['sunionstore', 'zunionstore'];

/** Redis takes time for each element that these visit, but logs only the command. */
const LONG_EDITS = [
  ['list', 'ltrim k 20 420'],
  ['list', 'lrem k 0 E'],
  ['list', 'lrem k -1 E'],
  ['sorted-set', 'zremrangebyrank k 200 -200'],
] as const;

const WAYS: Readonly<Record<string, (words: string[]) => string[][]>> = {
  alone: (words) => [words],
  'in a transaction': (words) => [words, ['exists', 'none']],
  'in a script': (words) => [['eval', 'return redis.pcall(unpack(ARGV))', '0', ...words]],
};

const sourceOf = (group: string, size: number): string => `${group.replace(' ', '-')}${size}`;

class Meter {
  readonly #keyspace: TestKeyspace;
  readonly #feeds: FeedReader[];
  /** The names that the words of an example stand for. */
  readonly #names: Record<string, string> = { E: 'element:250' };
  /** The key that `k` is an unchanged copy of. */
  #source = '';
  #work = 0;

  constructor(arenas: number, hasLargeElement: boolean) {
    const memoryBytes = arenas * 64 * MIB;
    const rig = new Rig({ arenas, memoryBytes, feedBytes: 4 * MIB, build: 'release' });
    const keyspace = new TestKeyspace(rig);
    for (const [n, name] of ['k', 'few', 'other', 'none'].entries()) {
      const arena = Math.min(n, arenas - 1);
      let key = name;
      while (rig.store.arenaOf(Buffer.from(key)) !== arena) key += '.';
      this.#names[name] = key;
    }
    for (const group in READS) {
      for (const key of SIZES.map((size) => ({ size, name: sourceOf(group, size) }))) {
        keyspace.reply(fillCommand(group, key.name, key.size));
        const one = fillCommand(group, key.name, 1);
        if (hasLargeElement) keyspace.reply(one.map((it) => it.replace('element:', LARGE_ELEMENT)));
      }
    }
    const { engine } = keyspace;
    const run = engine.run.bind(engine);
    engine.run = (...args) => {
      const outcome = run(...args);
      // The command under test is the costliest of its call.
      this.#work = Math.max(this.#work, engine.current.word(W.WORK));
      return outcome;
    };
    this.#keyspace = keyspace;
    this.#feeds = rig.store.openFeeds(0);
    rig.store.publish(true);
  }

  #wordsOf(line: string): string[] {
    return line.split(' ').map((word) => this.#names[word] ?? word);
  }

  #takeRecordBytes(): number {
    let bytes = 0;
    for (const feed of this.#feeds) {
      while (feed.next()) bytes += 1 + feed.valueLength;
      feed.release();
    }
    return bytes;
  }

  #reset(group: string, size: number): void {
    if (this.#source === sourceOf(group, size)) return;
    this.#source = sourceOf(group, size);
    const few = fillCommand(group, 'few', 3).join(' ');
    const lines = ['del k few other', `copy ${this.#source} k`, few, `${READS[group]} k 0`];
    this.#keyspace.reply(...[...lines, 'expire k 100'].map((line) => this.#wordsOf(line)));
    this.#takeRecordBytes();
  }

  /** The cost of the command in each of `WAYS`. */
  #costsOf(group: string, size: number, line: string) {
    return Object.values(WAYS).map((commandsOf) => {
      for (;;) {
        this.#reset(group, size);
        this.#work = 0;
        const reply = this.#keyspace.call(...commandsOf(this.#wordsOf(line)));
        const bytes = this.#takeRecordBytes();
        if (bytes > 0) this.#source = '';
        // A random choice of the large element would look like growth.
        if (/^(spop|.rand)/.test(line) && reply.includes(LARGE_ELEMENT)) continue;
        return { work: this.#work, bytes, reply };
      }
    });
  }

  growthOf(group: string, line: string, reply = /^[+:$*]/) {
    const [small = [], large = []] = SIZES.map((size) => this.#costsOf(group, size, line));
    for (const cost of [...small, ...large]) expect(cost.reply, line).toMatch(reply);
    const grows = (measure: 'work' | 'bytes', extra: number): boolean =>
      large.some((cost, way) => cost[measure] > (small[way]?.[measure] ?? 0) + extra);
    return { work: grows('work', EXTRA_WORK), bytes: grows('bytes', EXTRA_BYTES) };
  }
}

/** The commands in the part of the docs that a pattern matches. */
function documented(pattern: RegExp): string[] {
  const docs = readFileSync(packageFile('docs', 'reference', 'redis.md'), 'utf8');
  return (pattern.exec(docs)?.[0].match(/(?<=`)[A-Z]+(?=`)/g) ?? []).map((it) => it.toLowerCase());
}

it('has an example of each command that accepts a collection', () => {
  expect(OTHER_ROWS.filter(({ group }) => group in READS || group === 'generic')).toEqual([]);
});

it.each([
  ['list', 'ltrim k 5 7', 'lrange', ['5 7']],
  ['sorted-set', 'zremrangebyrank k 2 -2', 'zrange', ['0 1', '-1 -1']],
])('a transaction removes most of a large %s with little work', (group, line, read, ranges) => {
  const keyspace = new TestKeyspace(new Rig({ memoryBytes: 64 * MIB }));
  keyspace.reply(fillCommand(group, 'k', 34_000), 'expire k 100');
  const kept = ranges.flatMap((range) => keyspace.run(`${read} k ${range}`));
  const attempt = keyspace.newAttempt(keyspace.prepare([line, 'exists k']));
  expect(attempt.run(new ReplyWriter(2))).toBe(STATUS.OK);
  expect(attempt.usedWork).toBeLessThan(100);
  expect([keyspace.run(`${read} k 0 -1`), keyspace.run('ttl k')]).toEqual([kept, 100]);
});

describe.each(nightlyAfterFirst([1, 3]))('with %i arenas', (arenas) => {
  it.each(nightlyAfterFirst(['with', 'without']))(
    'costs grow only as in Redis, %s a large element',
    async (word) => {
      await loadScriptEngine();
      const meter = new Meter(arenas, word === 'with');
      const rows = ROWS.map(({ group, name, line }) => ({ name, ...meter.growthOf(group, line) }));
      const growing = (measure: 'work' | 'bytes') =>
        new Set(rows.filter((row) => row[measure]).map(({ name }) => name));
      const copying = [...documented(/.*\| copy and log the whole/), ...STORED_UNIONS];
      expect(growing('bytes')).toEqual(new Set(copying));
      expect(growing('work')).toEqual(new Set([...copying, ...LINEAR_IN_REDIS]));
      for (const [group, line] of LONG_EDITS)
        expect(meter.growthOf(group, line).bytes, line).toBe(false);
      for (const { example } of OTHER_ROWS) {
        const line = withCollection(example);
        expect(line).toMatch(/ k\b/);
        const { work, bytes } = meter.growthOf('list', line, /^([+:$*]|-.*type)/i);
        expect([work, bytes], line).toEqual([false, false]);
      }
    },
  );

  it('an attempt ends once the trees that it has built exceed its budget', () => {
    const rig = new Rig({ arenas, memoryBytes: arenas * 64 * MIB });
    const keys = ['a', 'b', 'c', 'd'];
    for (const key of keys) new TestKeyspace(rig).reply(fillCommand('set', key, 5000));
    const keyspace = new TestKeyspace(rig, { ...DEFAULT_WORK_LIMITS, maxWork: MIN_MAX_WORK });
    const call = keyspace.prepare(['sadd one element:1', ['sinter', 'one', ...keys]]);
    const attempt = () => keyspace.newAttempt(call).run(new ReplyWriter(2));
    for (const built of [1, 2, 3, 4])
      expect([attempt(), rig.store.stats().trees.built]).toEqual(['stalled', built]);
    expect(attempt()).toBe(STATUS.OK);
  });
});
