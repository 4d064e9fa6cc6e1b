/** The behaviour that the comparison with Redis (test/compat/differential) cannot check. */

import fc from 'fast-check';
import { beforeEach, describe, expect, it } from 'vitest';
import { WRONG_TYPE } from '../../../../src/protocol/resp/reply.js';
import {
  ENCODING_MSGPACK,
  TYPE_HASH,
  TYPE_LIST,
  TYPE_SET,
  TYPE_SIBLINGS,
  TYPE_SORTED_SET,
} from '../../../../src/protocol/wire.js';
import { fillCommand } from '../../../support/commandExamples.js';
import { decodeElements, packStrings as pack } from '../../../support/packedElements.js';
import { checkProperty } from '../../../support/seed.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const FILE = 'test/unit/redis/engine/commands.ci.test.ts';
const CORRUPT = 'ERR the stored collection is corrupt';
const TOO_LARGE = 'ERR the value exceeds the size limit of 32 bytes';
const REPLY_TOO_LARGE = 'ERR the reply would exceed the maximum value size';
const anError = expect.any(Error);
const error = (text: string): Error => new Error(text);

let keyspace: TestKeyspace;
beforeEach(() => {
  keyspace = new TestKeyspace();
});

const run = (command: string) => keyspace.run(command);
const store = (kind: number, value: Uint8Array): void => keyspace.store('k', kind, value);

describe('expiry', () => {
  it('is exact to the millisecond, and TTL rounds to the nearest second', () => {
    run('set k 1 PX 1500');
    expect([run('pttl k'), run('ttl k')]).toEqual([1500, 2]);
    keyspace.rig.nowMs += 1;
    expect([run('incr k'), run('pttl k'), run('ttl k')]).toEqual([2, 1499, 1]);
    keyspace.rig.nowMs += 1499;
    expect([run('get k'), run('incr k'), run('pttl k')]).toEqual([null, 1, -1]);
  });

  it('is neither greater nor less than an equal one', () => {
    run('set k v EX 10');
    expect([run('expire k 10 GT'), run('expire k 10 LT')]).toEqual([0, 0]);
  });
});

describe('random elements', () => {
  const MEMBERS = ['a', 'b', 'c', 'd'];
  beforeEach(() => {
    run('sadd set a b c d');
    run('zadd zset 1 a 2 b 3 c 4 d');
    run('hset hash a 1 b 2 c 3 d 4');
  });

  it.each(['srandmember set', 'zrandmember zset', 'hrandfield hash'])('%s', (command) => {
    const draws = (suffix: string) => Array.from({ length: 200 }, () => run(command + suffix));
    for (const suffix of ['', ' 1', ' -2']) {
      expect([...new Set(draws(suffix).flat())].sort()).toEqual(MEMBERS);
    }
    for (const three of draws(' 3')) expect(new Set(three as string[]).size).toBe(3);
    expect(run(`${command} -9223372036854775807`)).toEqual(error(REPLY_TOO_LARGE));
  });

  it('SPOP removes exactly the members that it returns', () => {
    const itemsOf = (command: string) => run(command) as string[];
    const seen = [run('spop set'), ...itemsOf('spop set 2'), ...itemsOf('smembers set')];
    expect(seen.sort()).toEqual(MEMBERS);
  });
});

it.each([
  ['append string 1234567', anError],
  ['setrange string 31 12', anError],
  [`mset new 1 string ${'x'.repeat(33)}`, anError],
  ['hset hash field value', error(TOO_LARGE)],
  ['lmove shortList list LEFT LEFT', error(TOO_LARGE)],
  ['smove shortSet set 123456', error(TOO_LARGE)],
  ['sunionstore shortSet shortSet set', error(TOO_LARGE)],
  ['zadd zset 2 b', error(TOO_LARGE)],
])('changes nothing if a value would be too large: %s', (command, reply) => {
  keyspace.limits = { maxValueBytes: 32 };
  const long = 'x'.repeat(24);
  run(`set string ${long}12`);
  run(`hset hash f ${long}`);
  run(`rpush list ${long}`);
  run(`sadd set ${long}`);
  run(`zadd zset 1 ${long.slice(8)}`);
  run('rpush shortList 123456');
  run('sadd shortSet 123456');
  expect(keyspace.writes).toBe(7);
  expect(run(command)).toEqual(reply);
  // In a transaction, the writes of a command that has failed would stay in the staging area.
  expect(keyspace.call(command, 'exists none')).toMatch(/^-ERR/);
  expect(keyspace.writes).toBe(7);
});

it('refuses an index of LSET beyond 32 bits, and a short digest, with one error', () => {
  run('rpush list a');
  run('set k a');
  expect(run('lset list 4294967296 b')).toEqual(error('ERR index out of range'));
  expect(run('set k b GET IFDEQ e6')).toEqual(
    error('ERR must be exactly 16 hexadecimal characters'),
  );
});

it('restores only well-formed collections', () => {
  const restore = (kind: number, value: Uint8Array) =>
    keyspace.run('orlop.restore', 'k', kind, 0, value);
  run('zadd zset 1 a 1 b 2 a2');
  // Its strings, each a score and a member, are laid out like those of a list.
  const packed = keyspace.valueOf('zset', TYPE_SORTED_SET) as Uint8Array;
  const sorted = decodeElements(TYPE_LIST, packed).map(({ member }) => Buffer.from(member));
  const [a, b, c] = sorted as [Buffer, Buffer, Buffer];
  const malformed: [number, Buffer[]][] = [
    [TYPE_SIBLINGS, [a]],
    [TYPE_LIST, []],
    [TYPE_HASH, [a]],
    [TYPE_HASH, [a, b, a, c]],
    [TYPE_SET, [a, a]],
    [TYPE_SORTED_SET, [b, a]],
    [TYPE_SORTED_SET, [c, a]],
  ];
  for (const [kind, parts] of malformed) expect(restore(kind, pack(parts))).toEqual(error(CORRUPT));
  expect(restore(TYPE_LIST, pack([a]).subarray(0, -1))).toEqual(error(CORRUPT));
  expect(run('exists k')).toBe(0);
  restore(TYPE_SORTED_SET, pack(sorted));
  expect(run('zrange k 0 -1')).toEqual(['a', 'b', 'a2']);
});

describe('items of native clients', () => {
  it('a serialized value is a string but no number, and EXPIRE keeps its encoding', () => {
    store(ENCODING_MSGPACK, Buffer.from('1'));
    expect([run('get k'), run('incr k'), run('expire k 5')]).toEqual(['1', anError, 1]);
    expect(keyspace.rig.meta('k').encoding).toBe(ENCODING_MSGPACK);
  });

  it('siblings have the wrong type', () => {
    store(TYPE_SIBLINGS, pack([]));
    expect([run('get k'), run('llen k')]).toEqual([error(WRONG_TYPE), error(WRONG_TYPE)]);
  });

  it.each([
    [TYPE_HASH, 'hgetall k,hget k a,hset k a 1,hdel k a,hvals k,hrandfield k,hscan k 0'],
    [TYPE_LIST, 'lrange k 0 -1,rpop k 2,lindex k -1,ltrim k 1 2,lrem k 0 a,lpos k a RANK -1'],
    [TYPE_SET, 'smembers k,sadd k a,srem k a,spop k,srandmember k,sinter k k'],
    [TYPE_SORTED_SET, 'zrange k 0 -1 WITHSCORES,zadd k 1 a,zpopmax k,zcount k 0 1,zunion 1 k'],
  ])('a damaged collection of type %i gets a reply, never an exception', (kind, commands) => {
    let corrupt = 0;
    const elements = fc.array(fc.uint8Array({ maxLength: 12, size: 'max' }), { maxLength: 4 });
    const property = fc.property(elements, fc.nat(), fc.nat(9), (parts, at, byte) => {
      const value = pack(parts);
      value[at % value.length] = byte === 9 ? 0xff : byte;
      for (const command of commands.split(',')) {
        store(kind, value);
        if (keyspace.reply(command).includes(CORRUPT)) corrupt++;
      }
    });
    checkProperty(FILE, 400, property, () => corrupt > 0);
  });
});

it.each([
  ['SADD k a', 'SSCAN'],
  ['ZADD k 1 a', 'ZSCAN'],
  ['HSET k a 1', 'HSCAN'],
])('after %s, %s limits the length of its pattern', (write, scan) => {
  run(write);
  expect(run(`${scan} k 0 MATCH ${'a'.repeat(1024)}`)).not.toEqual(anError);
  expect(run(`${scan} k 0 MATCH ${'a'.repeat(1025)}`)).toEqual(
    error('ERR the pattern is longer than 1024 bytes'),
  );
});

it('names the encoding of a value by its type and size', () => {
  const keyspace = new TestKeyspace();
  const encodingAfter = (command: string[]) => {
    keyspace.reply('del k', command);
    return keyspace.run('object encoding k');
  };
  const strings = ['-12', '012', 'x'.repeat(44), 'x'.repeat(45)].map((text) => ['set', 'k', text]);
  expect(strings.map(encodingAfter)).toEqual(['int', 'embstr', 'embstr', 'raw']);
  const encodingsOf = (elements: number) =>
    ['list', 'hash', 'set', 'sorted-set'].map((it) =>
      encodingAfter(fillCommand(it, 'k', elements)),
    );
  expect(encodingsOf(3)).toEqual(['listpack', 'listpack', 'listpack', 'listpack']);
  expect(encodingsOf(1000)).toEqual(['quicklist', 'hashtable', 'hashtable', 'skiplist']);
});

it('saturates and bounds bit fields where the arithmetic of Redis overflows', () => {
  const keyspace = new TestKeyspace();
  const lowest = `bitfield k overflow sat set i8 0 ${-(2n ** 63n)} get i8 0`;
  expect(keyspace.run(lowest)).toEqual([0, -128]);
  expect(keyspace.reply(`bitfield k get u8 #${2n ** 61n}`)).toMatch(/^-ERR bit offset is not/);
  expect(keyspace.reply('bitfield k set u8 0 1 set i64 4294967295 1')).toMatch(/^-ERR string exc/);
  expect(keyspace.run('bitfield_ro k get i8 0 get i64 4294967295')).toEqual([-128, 0]);
});
