/** The server's codec against Apache's generated client, and against hostile input. */
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ProtocolError } from '../../../../src/protocol/errors.js';
import { readCall } from '../../../../src/server/thrift/calls.js';
import { FrameSplitter } from '../../../../src/server/thrift/frameSplitter.js';
import { MessageReader } from '../../../../src/server/thrift/messageReader.js';
import { MessageWriter } from '../../../../src/server/thrift/messageWriter.js';
import { checkProperty } from '../../../support/seed.js';
import {
  frameOf,
  messageOf,
  PROTOCOL_NAMES,
  PROTOCOLS,
  thrift,
} from '../../../support/thriftClient.js';

const FILE = 'test/unit/server/thrift/messages.test.ts';
const { Type } = thrift.Thrift;
const key = Buffer.from('key');
const i64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });

const decode = (frame: Buffer) => readCall(new MessageReader(frame.subarray(4)));

describe.each(PROTOCOL_NAMES)('the %s protocol', (protocol) => {
  it('writes integers and bytes as the library reads them', () => {
    const int = fc.integer();
    const property = fc.property(int, int, i64, fc.uint8Array(), (sequenceId, i32, big, bytes) => {
      const header = { isCompact: protocol === 'compact', name: 'get', sequenceId };
      const writer = new MessageWriter(header, 2);
      writer.i32(0, i32);
      writer.i64(3, big);
      writer.binary(300, bytes);
      const frame = writer.finish();
      expect(frame.readInt32BE(0)).toBe(frame.length - 4);
      const input = new PROTOCOLS[protocol](new thrift.TFramedTransport(frame.subarray(4)));
      expect(input.readMessageBegin().rseqid | 0).toBe(sequenceId);
      input.readStructBegin();
      expect([input.readFieldBegin().fid, input.readI32()]).toEqual([0, i32]);
      expect([input.readFieldBegin().fid, thrift.toBigInt(input.readI64())]).toEqual([3, big]);
      expect([input.readFieldBegin().fid, ...input.readBinary()]).toEqual([300, ...bytes]);
      expect(input.readFieldBegin().ftype).toBe(Type.STOP);
    });
    checkProperty(FILE, 100, property);
  });

  it('reads all 64 bits, with a version as unsigned', () => {
    const property = fc.property(i64, (big) => {
      const value = thrift.fromBigInt(big);
      const increment = frameOf(protocol, (cache) => cache.increment({ key, delta: value }));
      expect(decode(increment)).toMatchObject({ operations: [{ delta: big }] });
      const remove = frameOf(protocol, (cache) => cache.remove({ key, if_version: value }));
      const ifVersion = BigInt.asUintN(64, big);
      expect(decode(remove)).toMatchObject({ operations: [{ ifVersion }] });
    });
    checkProperty(FILE, 20, property);
  });

  it('skips unknown fields, but refuses a known field of another type', () => {
    const withField = (id: number): Buffer =>
      messageOf(protocol, 'get', (output) => {
        output.writeFieldBegin('', Type.LIST, id);
        output.writeListBegin(Type.BOOL, 1);
        output.writeBool(true);
        output.writeFieldBegin('', Type.STRING, 1);
        output.writeBinary(key);
      });
    expect(decode(withField(9))).toMatchObject({ operations: [{ key }] });
    expect(() => decode(withField(2))).toThrow('field 2 has the wrong type');
  });

  it('skips a UUID of any variant', () => {
    const frame = messageOf(protocol, 'get', (output) => {
      output.writeFieldBegin('', 16 as never, 9);
      output.getTransport().write(Buffer.from('0000000000000000c000000000000046', 'hex'));
      output.writeFieldBegin('', Type.STRING, 1);
      output.writeBinary(key);
    });
    expect(decode(frame)).toMatchObject({ operations: [{ key }] });
  });

  it('does not trust the declared size of a list', () => {
    const listOf = (id: number, size: number): Buffer =>
      messageOf(protocol, 'get_batch', (output) => {
        output.writeFieldBegin('', Type.LIST, id);
        output.writeListBegin(Type.STRING, size);
      });
    expect(() => decode(listOf(1, 2 ** 31 - 1))).toThrow('limited to 1000 entries');
    expect(() => decode(listOf(1, 1000))).toThrow();
    expect(() => decode(listOf(9, 2 ** 31 - 1))).toThrow();
  });

  it('stops early in a large frame of tiny or deeply nested values', () => {
    const head = messageOf(protocol, 'get', (output) => {
      output.writeFieldBegin('', Type.LIST, 9);
      output.writeListBegin(Type.STRUCT, 100_000);
    });
    expect(() => decode(Buffer.concat([head, Buffer.alloc(100_000)]))).toThrow('32000 values');
    const nested = messageOf(protocol, 'get', (output) => {
      for (let depth = 0; depth < 100; depth++) output.writeFieldBegin('', Type.STRUCT, 9);
    });
    expect(() => decode(nested)).toThrow('depth exceeded');
  });

  it('decodes a damaged call to a well-formed one, or refuses it without a type error', () => {
    const value = { data: key, encoding: 4, type_name: 'a.B' };
    const put = { key, value, if_present: true, if_version: thrift.fromBigInt(-2n) };
    const samples = [
      frameOf(protocol, (cache) => cache.put_batch([put, put], 1)),
      frameOf(protocol, (cache) => cache.get_batch([key, key])),
      frameOf(protocol, (cache) => cache.login({ username: 'a', password: 'b' })),
      frameOf(protocol, (cache) => cache.scan({ prefix: 'a', limit: 5, cursor: 'c' })),
    ];
    const byte = fc.oneof(fc.nat(16), fc.nat(255), fc.constantFrom(0x7f, 0x80, 0xff));
    const edits = fc.array(fc.tuple(fc.nat(), byte), { minLength: 1, maxLength: 4 });
    const seen = new Set<string>();
    const property = fc.property(fc.constantFrom(...samples), edits, (sample, changes) => {
      const frame = Buffer.from(sample);
      for (const [at, to] of changes) frame[5 + (at % (frame.length - 5))] = to;
      let call: ReturnType<typeof decode>;
      try {
        call = decode(frame);
      } catch (error) {
        if (error instanceof TypeError || error instanceof RangeError) throw error;
        seen.add('refused');
      }
      if (call?.type !== 'keys') return;
      seen.add('decoded');
      expect([0, 1, 2, 3]).toContain(call.level);
      const bytes = call.operations.map((one) => one.key.length + (one.value?.data.length ?? 0));
      expect(bytes.reduce((sum, count) => sum + count, 0)).toBeLessThan(frame.length);
    });
    checkProperty(FILE, 1000, property, () => seen.size === 2);
  });
});

describe('FrameSplitter', () => {
  const LIMIT = 600;

  function framed(size: number): Buffer {
    const frame = Buffer.alloc(4 + size, size);
    frame.writeInt32BE(size);
    frame[4] = 0x82;
    return frame;
  }

  it('finds the same frames however the bytes arrive, and the head of an oversized one', () => {
    const sizes = fc.array(fc.integer({ min: 1, max: 2 * LIMIT }), { maxLength: 6 });
    const steps = fc.array(fc.integer({ min: 1, max: 900 }), { minLength: 1 });
    const property = fc.property(sizes, steps, (frameSizes, chunkSizes) => {
      const frames = frameSizes.map(framed);
      const stream = Buffer.concat(frames);
      const splitter = new FrameSplitter();
      const found: Buffer[] = [];
      for (let at = 0, index = 0; at < stream.length; index++) {
        const end = at + (chunkSizes[index % chunkSizes.length] ?? 1);
        splitter.push(stream.subarray(at, end));
        at = end;
        for (let size = splitter.nextSize(); size !== undefined; size = splitter.nextSize()) {
          const frame = splitter.take(size, LIMIT);
          if (frame === undefined) break;
          found.push(frame.bytes);
        }
      }
      const expected = frames.map((one) => one.subarray(4, one.length > 4 + LIMIT ? 516 : 9999));
      const hex = (bytes: Buffer): string => bytes.toString('hex');
      expect(found.map(hex)).toEqual(expected.map(hex));
      expect([splitter.hasInput, splitter.memoryBytes]).toEqual([false, 0]);
    });
    checkProperty(FILE, 100, property);
  });

  it.each([
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\n')],
    ['an empty frame', Buffer.alloc(4)],
    ['binary without a frame', frameOf('binary', (cache) => cache.get(key)).subarray(4)],
    ['compact without a frame', frameOf('compact', (cache) => cache.get(key)).subarray(4)],
  ])('refuses %s', (_, bytes) => {
    const splitter = new FrameSplitter();
    splitter.push(bytes);
    expect(() => splitter.nextSize()).toThrow(ProtocolError);
  });
});
