import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { ProtocolError } from '../../../src/protocol/errors.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { encodeRequest, type Request } from '../../../src/protocol/request.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { encodeResponse, responseMessage } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { readRawScanPage, readScanPage } from '../../../src/protocol/results.js';
import { FIELD_FLAGS, OP_SCAN, RESPONSE_CURSOR } from '../../../src/protocol/wire.js';
import { encodeScanPage } from '../../support/scanPage.js';
import { FIELD_NAMES, readFields } from './support/requestFields.js';

const u64 = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
const i64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
const safe = fc.maxSafeNat();
const bytes = fc.uint8Array({ maxLength: 300 });
const wellFormed = fc.string({ unit: 'binary' });

const request = fc.record({
  id: fc.nat(0xffff_ffff),
  opcode: fc.nat(255),
  // Bit 7 (`FLAG_LOCATION`) is internal to a node; the encoder does not write that field.
  flags: fc.nat(0xffff).map((flags) => flags & ~0x0080),
  deadlineMs: fc.nat(65_535),
  encoding: fc.nat(255),
  ttlMs: safe,
  version: u64,
  delta: i64,
  initial: i64,
  cursor: u64,
  limit: safe,
  expiryMs: safe,
  key: fc.oneof(wellFormed, bytes),
  value: fc.oneof(wellFormed, bytes),
});

function bytesOf(data: string | Uint8Array): Uint8Array {
  return typeof data === 'string' ? new TextEncoder().encode(data) : Uint8Array.from(data);
}

function fieldsOf(expected: Request): (bigint | undefined)[] {
  return FIELD_NAMES.map((name, bit) => {
    const announced = ((expected.flags ?? 0) & FIELD_FLAGS & (1 << bit)) !== 0;
    return announced ? BigInt(expected[name] ?? 0) : undefined;
  });
}

describe('requests', () => {
  test('round-trip, several per frame', () => {
    fc.assert(
      fc.property(fc.array(request, { maxLength: 8 }), fc.nat(64), (requests, capacity) => {
        const writer = new FrameWriter(capacity);
        for (const expected of requests) encodeRequest(writer, expected);
        const reader = new RequestReader(writer.frame());
        for (const expected of requests) {
          expect(reader.next()).toBe(true);
          const { id, opcode, flags, deadlineMs, encoding } = reader;
          expect(expected).toMatchObject({ id, opcode, flags, deadlineMs, encoding });
          expect(readFields(reader)).toEqual(fieldsOf(expected));
          expect(reader.key()).toEqual(bytesOf(expected.key));
          expect(reader.value()).toEqual(bytesOf(expected.value));
        }
        expect(reader.next()).toBe(false);
        expect(reader.malformed).toBe(false);
      }),
    );
  });

  test('the decoder never reads past the end of arbitrary bytes', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (frame) => {
        const reader = new RequestReader(frame);
        let end = 0;
        while (reader.next()) {
          expect(reader.at).toBe(end);
          expect(reader.end).toBeGreaterThanOrEqual(end + 20);
          expect(reader.keyAt).toBeLessThanOrEqual(reader.valueAt);
          expect(reader.valueAt).toBeLessThanOrEqual(reader.end);
          expect(reader.validate()).toBeLessThan(28);
          end = reader.end;
        }
        expect(end <= frame.length && (reader.malformed || end === frame.length)).toBe(true);
      }),
      { numRuns: 2000 },
    );
  });
});

const response = fc.record({
  id: fc.nat(0xffff_ffff),
  status: fc.nat(255),
  opcode: fc.nat(255),
  flags: fc.nat(255),
  encoding: fc.nat(255),
  version: u64,
  ttlMs: safe,
  cursor: u64,
  body: fc.oneof(wellFormed, bytes),
});

describe('responses', () => {
  test('round-trip at any offset, including in shared memory', () => {
    fc.assert(
      fc.property(
        fc.array(response, { maxLength: 8 }),
        fc.nat(40),
        fc.boolean(),
        (all, at, shared) => {
          const writer = new FrameWriter();
          for (const expected of all) encodeResponse(writer, expected);
          const length = at + writer.at + 8;
          const memory = new Uint8Array(
            shared ? new SharedArrayBuffer(length) : new ArrayBuffer(length),
          );
          memory.set(writer.frame(), at);
          const reader = new ResponseReader();
          reader.reset(memory, at, writer.at);
          for (const expected of all) {
            expect(reader.next()).toBe(true);
            const { id, status, opcode, flags, encoding } = reader;
            expect(expected).toMatchObject({ id, status, opcode, flags, encoding });
            expect(reader.version()).toBe(flags & 1 ? expected.version : undefined);
            expect(reader.ttlMs()).toBe(flags & 2 ? expected.ttlMs : undefined);
            expect(reader.cursor()).toBe(flags & 4 ? expected.cursor : undefined);
            expect(reader.hasValue).toBe((flags & 16) !== 0);
            expect(reader.body()).toEqual(bytesOf(expected.body));
          }
          expect(reader.next()).toBe(false);
        },
      ),
    );
  });

  test('the decoder parses arbitrary bytes or throws ProtocolError', () => {
    const reader = new ResponseReader();
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (message) => {
        reader.reset(message);
        try {
          while (reader.next()) {
            expect(reader.bodyAt).toBeLessThanOrEqual(reader.bodyEnd);
            expect(reader.bodyEnd).toBeLessThanOrEqual(message.length);
            expect(reader.size).toBeGreaterThanOrEqual(12);
          }
        } catch (error) {
          expect(error).toBeInstanceOf(ProtocolError);
        }
        expect(reader.next()).toBe(false);
      }),
      { numRuns: 2000 },
    );
  });
});

describe('scan pages', () => {
  function responseWith(body: Uint8Array): ResponseReader {
    const response = new ResponseReader();
    response.reset(
      responseMessage({ id: 0, opcode: OP_SCAN, status: 0, flags: RESPONSE_CURSOR, body }),
    );
    response.next();
    return response;
  }

  test('round-trip', () => {
    fc.assert(
      fc.property(fc.array(bytes), fc.array(wellFormed), (raw, texts) => {
        const writer = new FrameWriter(1);
        encodeScanPage(
          writer,
          raw.map((name) => storedKey(0, name)),
        );
        expect(readRawScanPage(responseWith(writer.frame())).keys.map((key) => [...key])).toEqual(
          raw.map((key) => [...key]),
        );
        writer.clear();
        encodeScanPage(writer, texts);
        expect(readScanPage(responseWith(writer.frame())).keys).toEqual(texts);
      }),
    );
  });

  test.each([[[1]], [[2, 0, 65]], [[1, 0, 65, 0]]])('a truncated page is rejected: %j', (page) => {
    expect(() => readScanPage(responseWith(Uint8Array.from(page)))).toThrow(ProtocolError);
    expect(() => readRawScanPage(responseWith(Uint8Array.from(page)))).toThrow(ProtocolError);
  });
});
