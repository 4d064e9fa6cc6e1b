import fc from 'fast-check';
import { expect, it } from 'vitest';
import {
  blockingOf,
  callRequest,
  firstKeyAt,
  parseCall,
} from '../../../src/client/calls/redisCall.js';
import { AS_BYTES, AS_TEXT, ReplyReader } from '../../../src/client/calls/redisReply.js';
import { ElementCodec } from '../../../src/client/collections/elements.js';
import { DEFAULT_CODEC } from '../../../src/protocol/codec.js';
import { encodeCall } from '../../../src/protocol/resp/call.js';
import { double, error, map, OK, type Reply, set } from '../../../src/protocol/resp/reply.js';
import { encodeReply } from '../../../src/protocol/resp/replyWriter.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { KEYSPACE_COMMANDS } from '../../../src/redis/engine/commandTable.js';
import { seed } from '../../support/seed.js';

function read(reply: Reply, asBytes = false): unknown {
  const reader = new ResponseReader();
  reader.reset(responseMessage({ id: 0, opcode: 0, status: 0, body: encodeReply(reply, 3) }));
  reader.next();
  return new ReplyReader(reader).next(asBytes ? AS_BYTES : AS_TEXT);
}

it('finds the first key of every command in the table', () => {
  for (const { name, keys } of KEYSPACE_COMMANDS) {
    if ('afterStreams' in keys) continue;
    const at = 'first' in keys ? keys.first : keys.hasDestination ? 1 : keys.countAt + 1;
    expect([name, firstKeyAt(name.split('|')[0] as string)]).toEqual([name, at]);
  }
});

it('routes a read of streams by its first key, whatever its group is called', () => {
  const { key } = parseCall('xreadgroup', 'group streams c count 1 streams k >'.split(' '));
  expect(key).toBe('k');
});

it('knows every blocking command of the table, with its keys and its timeout', () => {
  const lines = [
    ...['blpop', 'brpop', 'bzpopmin', 'bzpopmax'].map((name) => `${name} a b 1.5`),
    ...['blmpop 1.5 2 a b LEFT', 'bzmpop 1.5 2 a b MIN COUNT 2'],
    ...['xread BLOCK 1500 STREAMS a b 0 0', 'xreadgroup GROUP block c block 1500 STREAMS a b > >'],
  ];
  const moves = ['blmove a b LEFT LEFT 0', 'brpoplpush a b 0'];
  const nameOf = (line: string): string => line.split(' ')[0] as string;
  const waitOf = (line: string) => blockingOf(parseCall(nameOf(line), line.split(' ').slice(1)));
  const names = KEYSPACE_COMMANDS.filter(({ blocks }) => blocks).map(({ name }) => name);
  expect([...lines, ...moves].map(nameOf).sort()).toEqual(names.sort());
  for (const line of lines) expect(waitOf(line)).toEqual({ keys: ['a', 'b'], waitMs: 1500 });
  for (const line of moves) expect(waitOf(line)).toEqual({ keys: ['a'], waitMs: Infinity });
  expect(waitOf('xread STREAMS block 0')).toBeUndefined();
  expect(() => waitOf('xread BLOCK 0 STREAMS a $')).toThrow('the id $');
});

it('encodes commands as a node does, and leaves earlier requests intact', () => {
  const long = fc.nat(9000).map((length) => 'é'.repeat(length));
  const word = fc.oneof(
    fc.string({ unit: fc.constantFrom('a', 'é', '😀') }),
    long,
    fc.uint8Array(),
    fc.integer(),
  );
  const calls = fc.array(fc.array(fc.array(word, { maxLength: 4 }), { maxLength: 3 }));
  const bytesOf = (it: unknown) => (it instanceof Uint8Array ? it : Buffer.from(String(it)));
  const property = fc.property(calls, (all) => {
    const values = all.map((commands) => callRequest('k', commands).value as Uint8Array);
    return all.every((words, n) => {
      const commands = words.map((command) => command.map(bytesOf));
      return Buffer.from(encodeCall({ version: 3, commands, watched: [] })).equals(
        values[n] as Uint8Array,
      );
    });
  });
  fc.assert(property, { seed, numRuns: 20 });
});

it('reads bytes as the same bytes, whatever element they resemble', () => {
  const elements = new ElementCodec(DEFAULT_CODEC);
  const starts = [[], [0xc1], [...(elements.encode(true) as Uint8Array)], [0xef, 0xbf, 0xbd]];
  const rest = fc.oneof(
    fc.uint8Array(),
    fc.string().map((text) => Buffer.from(text)),
  );
  const property = fc.property(fc.constantFrom(...starts), rest, (start, end) => {
    const bytes = Buffer.from([...start, ...end]);
    const stored = elements.encode(bytes) as Uint8Array;
    expect(elements.read.bulk(stored, 0, stored.length)).toEqual(bytes);
  });
  fc.assert(property, { seed });
});

it('returns bytes instead of garbled text', () => {
  expect(read([Uint8Array.of(255), '\ufffd'])).toEqual([Buffer.of(255), '\ufffd']);
  expect(() => read(map([Uint8Array.of(255), 'a']))).toThrow('not UTF-8');
});

it('converts replies to JavaScript values', () => {
  const reply = [OK, null, -7, 2n ** 60n, double(-Infinity), map(['é', set(['a\r\nb'])])];
  expect(read(reply)).toEqual(['OK', null, -7, 2n ** 60n, -Infinity, { é: ['a\r\nb'] }]);
  expect(read(map(['f', Uint8Array.of(255)]), true)).toEqual({ f: Buffer.of(255) });
  expect(() => read(error('WRONGTYPE no'))).toThrow(
    expect.objectContaining({ name: 'CommandError', prefix: 'WRONGTYPE' }),
  );
});

it('takes options after the arguments, and refuses other values', () => {
  expect(parseCall('GET', ['k', { bytes: true }]).words).toHaveLength(2);
  expect(() => parseCall('SET', ['k', undefined])).toThrow('an argument must be');
  expect(() => parseCall('HSET', ['k', { name: 'Ada' }])).toThrow('unknown option');
});
