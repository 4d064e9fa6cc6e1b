import { expect, test } from 'vitest';
import { viewOf } from '../../../src/protocol/bytes.js';
import { encodeReceivers } from '../../../src/protocol/pubsub.js';
import { encodeRequest } from '../../../src/protocol/request.js';
import { writeCallHead } from '../../../src/protocol/resp/call.js';
import { writeCommand } from '../../../src/protocol/resp/command.js';
import { double } from '../../../src/protocol/resp/reply.js';
import { copyRange, ReplyWriter } from '../../../src/protocol/resp/replyWriter.js';
import { encodeResponse } from '../../../src/protocol/response.js';
import { FIELD_FLAGS, RESPONSE_FIELD_FLAGS } from '../../../src/protocol/wire.js';

const key = Buffer.from('a key');
const long = Buffer.alloc(200, 7);

const WRITES: Record<string, (writer: ReplyWriter) => unknown> = {
  u8: (writer) => writer.u8(1),
  u16: (writer) => writer.u16(0x0102),
  u32: (writer) => writer.u32(-2),
  u64: (writer) => writer.u64(2 ** 53 - 1),
  bigU64: (writer) => writer.bigU64(2n ** 64n - 1n),
  bigI64: (writer) => writer.bigI64(-2n),
  bytes: (writer) => writer.data(key),
  text: (writer) => writer.data('Grüße, 世界'),
  'a short range': (writer) => copyRange(viewOf(key), 0, key.length, writer),
  'a long range': (writer) => copyRange(viewOf(long), 0, long.length, writer),
  'a request': (writer) =>
    encodeRequest(writer, { id: 1, opcode: 2, flags: FIELD_FLAGS, author: 3, key, value: 'v' }, 5),
  'a command': (writer) => writeCommand(writer, [key, long]),
  'a response': (writer) =>
    encodeResponse(writer, { id: 1, opcode: 2, status: 0, flags: RESPONSE_FIELD_FLAGS, body: key }),
  'a count of receivers': (writer) => encodeReceivers(writer, 1, 70_000),
  'the head of a call': (writer) =>
    writeCallHead(writer, { version: 3, watched: [{ key, version: 7n }] }),
  'a reply': (writer) => writer.write([12_345, 'text', key, null, double(25), double(0.5)]),
};

test.each(Object.entries(WRITES))('writes %s whole, wherever the buffer ends', (_, write) => {
  const written = (capacity: number): Uint8Array => {
    const writer = new ReplyWriter(2, capacity);
    writer.u8(0xff);
    write(writer);
    return writer.frame();
  };
  const expected = written(4096);
  for (let capacity = 0; capacity <= expected.length; capacity++)
    expect(written(capacity), `capacity ${capacity}`).toEqual(expected);
});

test('truncating never moves the end forward', () => {
  const writer = new ReplyWriter(2, 4);
  writer.u16(0x0201);
  writer.truncate(100);
  expect([...writer.frame()]).toEqual([1, 2]);
  writer.truncate(1);
  expect([...writer.frame()]).toEqual([1]);
});
