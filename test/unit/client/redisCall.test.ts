import { expect, it } from 'vitest';
import { firstKeyAt, parseCall, readReply } from '../../../src/client/redisCall.js';
import { double, error, map, OK, type Reply, set } from '../../../src/protocol/resp/reply.js';
import { encodeReply } from '../../../src/protocol/resp/replyWriter.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { KEYSPACE_COMMANDS } from '../../../src/redis/engine/commandTable.js';

function read(reply: Reply, asBytes = false): unknown {
  const reader = new ResponseReader();
  reader.reset(responseMessage({ id: 0, opcode: 0, status: 0, body: encodeReply(reply, 3) }));
  reader.next();
  return readReply(reader, asBytes);
}

it('finds the first key of every command in the table', () => {
  for (const { name, keys } of KEYSPACE_COMMANDS) {
    if ('afterStreams' in keys) continue;
    const at = 'first' in keys ? keys.first : keys.hasDestination ? 1 : keys.countAt + 1;
    expect([name, firstKeyAt(name.split('|')[0] as string)]).toEqual([name, at]);
  }
});

it('routes a read of streams by its first key, whatever its group is called', () => {
  const { request } = parseCall('xreadgroup', 'group streams c count 1 streams k >'.split(' '));
  expect(Buffer.from(request.key as Uint8Array).toString()).toBe('k');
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
  expect(parseCall('GET', ['k', { bytes: true }]).args).toHaveLength(2);
  expect(() => parseCall('SET', ['k', undefined])).toThrow('an argument must be');
  expect(() => parseCall('HSET', ['k', { name: 'Ada' }])).toThrow('unknown option');
});
