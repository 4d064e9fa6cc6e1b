/**
 * A valid line for each Redis command on keys, with the lookups that Redis counts for it in
 * `keyspace_hits` and `keyspace_misses`. `test/compat/serverCommands.test.ts` checks them.
 */

/** `K` and `J` are keys of the command's type, `D` is an absent key, and `T` a future Unix time. */
type Lines = Readonly<Record<KeyType, string>>;
type KeyType = keyof typeof FILLS;

const FILLS = {
  string: 'set K 10',
  hash: 'hset K a 1',
  list: 'rpush K a b',
  set: 'sadd K a b',
  zset: 'zadd K 1 a 2 b',
  hyperloglog: 'pfadd K a',
  stream: 'xadd K 1 f v',
};

/** These look up `K` and `J`. */
const WITH_LOOKUPS: Lines = {
  string: `get K, set K 1 get, getset K 1, getdel K, getex K, getex K ex 99, getex K persist,
    delex K ifeq 10, bitpos K 1, bitop or D K J, bitfield K get u8 0, bitfield_ro K get u8 0,
    object encoding K,
    digest K, mget K, mget K J K, strlen K, getrange K 0 1, substr K 0 1, getbit K 1, bitcount K,
    exists K, exists K J, touch K J, type K, copy K D, ttl K, pttl K, expiretime K, pexpiretime K`,
  hash: `hget K a, hget K absent, hmget K a b, hexists K absent, hstrlen K a, hlen K, hgetall K,
    hkeys K, hvals K, hrandfield K, hscan K 0, httl K fields 1 a, hpttl K fields 1 a,
    hexpiretime K fields 1 a, hpexpiretime K fields 1 absent`,
  list: `llen K, lindex K 0, lindex K 9, lrange K 0 -1, lpos K a, sort K alpha,
    sort K alpha store D, sort_ro K alpha`,
  set: `srandmember K, scard K, smembers K, sismember K absent, smismember K a b, sscan K 0,
    sunion K J, sunionstore D K J, sinter K J, sinterstore D K J, sdiff K J, sdiffstore D K J,
    sintercard 2 K J`,
  zset: `zcard K, zscore K absent, zmscore K a b, zrank K a, zrevrank K a, zrandmember K, zscan K 0,
    zrange K 0 -1, zrevrange K 0 -1, zrangebyscore K 0 9, zrevrangebyscore K 9 0,
    zrangebylex K - +, zrevrangebylex K + -, zrangestore D K 0 -1, zcount K 0 9, zlexcount K - +,
    zunion 2 K J, zunionstore D 2 K J, zinter 2 K J, zinterstore D 2 K J, zdiff 2 K J,
    zdiffstore D 2 K J, zintercard 2 K J`,
  hyperloglog: 'pfcount K, pfcount K J, pfmerge K J',
  stream: `xlen K, xrange K - +, xrevrange K + -, xread streams K 0, xinfo stream K, xinfo groups K,
    xinfo consumers K g, xpending K g, xclaim K g c 0 1, xautoclaim K g c 0 0,
    xreadgroup group g c streams K >`,
};

const WITHOUT_LOOKUPS: Lines = {
  string: `set K 1, set K 1 nx, set K 1 keepttl, setnx K 1, setex K 99 1,
    psetex K 99000 1, delex K, mset K 1 J 1, msetnx K 1 J 1, msetex 2 K 1 J 1,
    delifeq K 10, bitfield K set u8 0 1,
    append K 1, setrange K 0 1, incr K, decr K, incrby K 2, decrby K 2, incrbyfloat K 0.5,
    increx K, setbit K 1 1, del K, del K J, unlink K J, rename K D, renamenx K D, memory usage K,
    expire K 99, expire K 99 gt, pexpire K 99000, expireat K T, pexpireat K T000, persist K`,
  hash: `hset K b 1, hmset K b 1, hsetnx K a 1, hincrby K a 1, hincrbyfloat K a 0.5, hdel K a,
    hgetdel K fields 1 a, hexpire K 99 fields 1 a, hpexpire K 99000 gt fields 1 a,
    hexpireat K T fields 1 a, hpexpireat K T000 fields 1 a, hpersist K fields 1 a,
    hgetex K ex 99 fields 1 a, hsetex K ex 99 fields 1 a 1`,
  list: `lpush K c, rpush K c, lpushx K c, rpushx K c, lpop K, rpop K 2, lmpop 2 K J left,
    lmove K D left right, rpoplpush K D, lset K 0 c, linsert K before a c, ltrim K 0 0, lrem K 0 a,
    blpop K J 0.001, brpop K 0.001, blmpop 0.001 2 K J left, blmove K D left right 0.001,
    brpoplpush K D 0.001`,
  set: 'sadd K c, srem K a, smove K D a, spop K',
  zset: `zadd K 3 c, zincrby K 1 a, zrem K a, zpopmin K, zpopmax K, zmpop 2 K J min,
    zremrangebyrank K 0 0, zremrangebyscore K 0 1, zremrangebylex K - +, bzpopmin K J 0.001,
    bzpopmax K 0.001, bzmpop 0.001 2 K J min`,
  hyperloglog: 'pfadd K a, pfadd K b',
  stream: `xadd K 2 f v, xtrim K maxlen 0, xdel K 1, xsetid K 2, xack K g 1, xgroup create K g 0,
    xgroup setid K g 0, xgroup destroy K g, xgroup createconsumer K g c, xgroup delconsumer K g c`,
};

export interface RedisCase {
  /** As in the command table. */
  readonly name: string;
  /** The commands that prepare its keys, each with one key. */
  readonly setup: readonly string[][];
  readonly words: readonly string[];
  readonly hits: number;
  readonly misses: number;
}

const isSource = (word: string): boolean => word === 'K' || word === 'J';

function* casesOf(lines: Lines, hasLookups: boolean): Generator<RedisCase> {
  const inAnHour = `${Math.floor(Date.now() / 1000) + 3600}`;
  for (const [type, text] of Object.entries(lines) as [KeyType, string][]) {
    for (const line of text.split(/,\s+/)) {
      const words = line.replace('T', inAnHour).split(' ');
      const name = words.slice(0, /^(memory|object|xgroup|xinfo) /.test(line) ? 2 : 1).join('|');
      const sources = words.filter(isSource);
      const fill = (as: KeyType): string[][] =>
        [...new Set(sources)].map((key) => FILLS[as].replace('K', key).split(' '));
      const lookups = hasLookups ? sources.length : 0;
      yield { name, words, setup: fill(type), hits: lookups, misses: 0 };
      yield { name, words, setup: [], hits: 0, misses: lookups };
      // A command that fails at its first key does not look up the others.
      if (sources.length > 1) continue;
      const setup = fill(type === 'string' ? 'list' : 'string');
      yield { name, words, setup, hits: lookups, misses: 0 };
    }
  }
}

/** Each line on keys that exist, on absent keys, and on a key of another type. */
export const REDIS_CASES = [...casesOf(WITH_LOOKUPS, true), ...casesOf(WITHOUT_LOOKUPS, false)];

/** The case on keys of its own, whose names start with `prefix`. */
export function withKeys(redisCase: RedisCase, prefix: string): RedisCase {
  const rename = (words: readonly string[]): string[] =>
    words.map((word) => (isSource(word) || word === 'D' ? prefix + word : word));
  return { ...redisCase, setup: redisCase.setup.map(rename), words: rename(redisCase.words) };
}
