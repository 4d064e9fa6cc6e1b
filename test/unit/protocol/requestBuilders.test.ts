import { describe, expect, test } from 'vitest';
import { DEFAULT_CODEC } from '../../../src/protocol/codec.js';
import { InvalidArgumentError } from '../../../src/protocol/errors.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import {
  decodeHelloResponse,
  encodeHello,
  encodeHelloResponse,
  tokenOf,
  validateHello,
} from '../../../src/protocol/hello.js';
import { encodeRequest, type Request } from '../../../src/protocol/request.js';
import {
  clearRequest,
  delRequest,
  getRequest,
  incrRequest,
  parseTtl,
  pingRequest,
  scanRequest,
  setRequest,
  touchRequest,
} from '../../../src/protocol/requestBuilders.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { encodeResponse } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import {
  readApplied,
  readBigCounter,
  readCounter,
  readOk,
  readScanPage,
} from '../../../src/protocol/results.js';
import { STATUS } from '../../../src/protocol/status.js';
import {
  FLAG_DELTA,
  FLAG_EXPIRY,
  FLAG_INITIAL,
  FLAG_PEEK,
  FLAG_TTL,
  FLAG_VERSION,
  OP_GET,
} from '../../../src/protocol/wire.js';

const { readGet, readGetWithMeta, readSetWithMeta, readDelWithMeta } = DEFAULT_CODEC;

function parseValid(request: Request): RequestReader {
  const writer = new FrameWriter();
  encodeRequest(writer, request);
  const reader = new RequestReader(writer.frame());
  expect(reader.next()).toBe(true);
  expect(reader.validate()).toBe(STATUS.OK);
  return reader;
}

test('GET accepts a version only together with PEEK', () => {
  const get: Request = { id: 1, opcode: OP_GET, flags: FLAG_VERSION, key: 'k', version: 7n };
  const writer = new FrameWriter();
  encodeRequest(writer, get);
  const reader = new RequestReader(writer.frame());
  expect([reader.next(), reader.validate()]).toEqual([true, STATUS.BAD_REQUEST]);
  expect(parseValid({ ...get, flags: FLAG_VERSION | FLAG_PEEK }).id).toBe(1);
});

describe('request builders produce valid requests', () => {
  test.each<[string, Request]>([
    ['get', getRequest('k', false)],
    ['get with meta', getRequest(Uint8Array.of(0), true)],
    ['set', setRequest('k', { a: 1 }, undefined, false)],
    ['set with ttl', setRequest('k', 'v', { ttl: '10m', ifAbsent: true, returnOld: true }, true)],
    ['set with date', setRequest('k', 'v', { expiresAt: new Date(2e12), ifPresent: true }, false)],
    ['set with version', setRequest('k', '', { keepTtl: true, ifVersion: 7n }, false)],
    ['set without expiry', setRequest('k', '', { ttl: 'never' }, false)],
    ['delete', delRequest('k', { ifVersion: 2n ** 64n - 1n, returnOld: true }, true)],
    ['touch', touchRequest('k', 5, { ifVersion: 0n })],
    ['touch at', touchRequest('k', new Date(2e12), undefined)],
    ['touch without expiry', touchRequest('k', Number.POSITIVE_INFINITY, undefined)],
    ['incr', incrRequest('k', 1, undefined)],
    ['incr with all options', incrRequest('k', -5n, { initial: 10, ttl: 1000, ifPresent: true })],
    ['scan', scanRequest(undefined, undefined)],
    ['scan on', scanRequest({ prefix: 'user:', pageSize: 10_000 }, 5n)],
    ['clear', clearRequest()],
    ['ping', pingRequest()],
  ])('%s', (_, request) => {
    parseValid(request);
  });

  test('options are encoded as request fields', () => {
    const set = parseValid(setRequest('k', 'v', { ttl: '1.5s', ifAbsent: true }, false));
    expect([set.field(FLAG_TTL), set.field(FLAG_EXPIRY)]).toEqual([1500n, undefined]);
    const incr = parseValid(incrRequest('k', -5, { initial: 10n }));
    expect([incr.signedField(FLAG_DELTA), incr.signedField(FLAG_INITIAL)]).toEqual([-5n, 10n]);
    expect(parseValid(setRequest('k', 'v', { ttl: Number.POSITIVE_INFINITY }, false)).flags).toBe(
      0,
    );
  });
});

describe('invalid arguments are rejected with a descriptive message', () => {
  test.each<[string, () => Request, RegExp]>([
    ['empty key', () => getRequest('', false), /empty/],
    ['key of the wrong type', () => getRequest(5 as unknown as string, false), /string or a Uint8/],
    ['long key', () => getRequest('k'.repeat(65_536), false), /65535/],
    ['undefined', () => setRequest('k', undefined, undefined, false), /it is undefined/],
    ['ttl 0', () => setRequest('k', 1, { ttl: 0 }, false), /at least 1 ms/],
    ['ttl NaN', () => setRequest('k', 1, { ttl: Number.NaN }, false), /at least 1 ms/],
    ['ttl below 0', () => touchRequest('k', -5, undefined), /at least 1 ms/],
    ['ttl too long', () => setRequest('k', 1, { ttl: '3650000d' }, false), /34 years/],
    ['ttl text without a unit', () => setRequest('k', 1, { ttl: '10' }, false), /needs a unit/],
    ['unparsable ttl', () => setRequest('k', 1, { ttl: 'soon' }, false), /not a duration/],
    ['two expiries', () => setRequest('k', 1, { ttl: 1, expiresAt: 5 }, false), /only one/],
    ['keepTtl and ttl', () => setRequest('k', 1, { ttl: 1, keepTtl: true }, false), /only one/],
    ['both', () => setRequest('k', 1, { ifAbsent: true, ifPresent: true }, false), /only one/],
    [
      'ifAbsent+version',
      () => setRequest('k', 1, { ifAbsent: true, ifVersion: 1n }, false),
      /only/,
    ],
    ['bad date', () => setRequest('k', 1, { expiresAt: new Date('?') }, false), /valid date/],
    ['bad version', () => delRequest('k', { ifVersion: -1n }, false), /bigint/],
    [
      'number version',
      () => delRequest('k', { ifVersion: 1 as unknown as bigint }, false),
      /bigint/,
    ],
    ['fractional delta', () => incrRequest('k', 0.5, undefined), /an integer/],
    ['large delta', () => incrRequest('k', 2n ** 63n, undefined), /64 bits/],
    ['unsafe delta', () => incrRequest('k', 2 ** 60, undefined), /an integer/],
    ['page size', () => scanRequest({ pageSize: 0 }, undefined), /pageSize/],
    ['page size', () => scanRequest({ pageSize: 10_001 }, undefined), /pageSize/],
    ['ttl as options', () => setRequest('k', 1, 5000 as never, false), /must be an object/],
    ['null options', () => delRequest('k', null as never, false), /must be an object/],
    ['callback as options', () => getRequest('k', false, () => 1), /must be an object/],
    [
      'a Redis option',
      () => setRequest('k', 1, { EX: 5 } as never, false),
      /"EX"; expected one of: ttl/,
    ],
    ['touch with ifAbsent', () => touchRequest('k', 5, { ifAbsent: true } as never), /"ifAbsent"/],
    ['incr with ifVersion', () => incrRequest('k', 1, { ifVersion: 1n } as never), /"ifVersion"/],
    ['scan with a pattern', () => scanRequest({ match: 'a*' } as never, undefined), /"match"/],
    ['clear with a prefix', () => clearRequest({ prefix: 'session:' } as object), /"prefix"/],
  ])('%s', (_, make, message) => {
    expect(make).toThrow(InvalidArgumentError);
    expect(make).toThrow(message);
  });

  test('a key that is too long as UTF-8 leaves the frame unchanged', () => {
    const writer = new FrameWriter();
    encodeRequest(writer, getRequest('fine', false));
    const before = writer.at;
    expect(() => encodeRequest(writer, getRequest('é'.repeat(40_000), false))).toThrow(
      /80000 bytes/,
    );
    expect(() => encodeRequest(writer, getRequest('\ud800', false))).toThrow(/surrogate/);
    expect(writer.at).toBe(before);
  });

  test('TTLs are rounded up to milliseconds', () => {
    expect([parseTtl(0.2), parseTtl('250ms'), parseTtl('2h'), parseTtl('never')]).toEqual([
      1,
      250,
      7_200_000,
      undefined,
    ]);
  });
});

function responseWith(status: number, fields: Partial<Parameters<typeof encodeResponse>[1]> = {}) {
  const writer = new FrameWriter();
  encodeResponse(writer, { id: 1, opcode: 0x10, status, ...fields });
  const reader = new ResponseReader();
  reader.reset(writer.frame());
  reader.next();
  return reader;
}

describe('results', () => {
  const hit = { flags: 16, encoding: 1, body: 'v' };

  test('get', () => {
    expect(readGet(responseWith(STATUS.OK, hit))).toBe('v');
    expect(readGet(responseWith(STATUS.OK, { flags: 16 }))).toEqual(Buffer.alloc(0));
    expect(readGet(responseWith(STATUS.NOT_FOUND))).toBeUndefined();
    expect(() => readGet(responseWith(STATUS.BUSY))).toThrow(/try again/);
    const meta = responseWith(STATUS.OK, { ...hit, flags: 19, version: 5n, ttlMs: 7 });
    expect(readGetWithMeta(meta)).toEqual({ value: 'v', version: 5n, ttlMs: 7 });
    expect(readGetWithMeta(responseWith(STATUS.NOT_FOUND))).toBeUndefined();
  });

  test('writes', () => {
    expect(readApplied(responseWith(STATUS.OK))).toBe(true);
    for (const status of [STATUS.EXISTS, STATUS.NOT_FOUND, STATUS.VERSION_MISMATCH]) {
      expect(readApplied(responseWith(status))).toBe(false);
    }
    expect(() => readApplied(responseWith(STATUS.NO_SPACE))).toThrow(/does not fit/);
    expect(readSetWithMeta(responseWith(STATUS.EXISTS, hit))).toMatchObject({
      stored: false,
      reason: 'exists',
      old: 'v',
    });
    expect(
      readDelWithMeta(responseWith(STATUS.VERSION_MISMATCH, { flags: 1, version: 9n })),
    ).toEqual({
      deleted: false,
      reason: 'version',
      version: 9n,
      old: undefined,
    });
    expect(() => readOk(responseWith(STATUS.NOT_FOUND))).toThrow();
  });

  test('counters, including unsafe integers', () => {
    const counter = (body: string) => responseWith(STATUS.OK, { ...hit, body });
    expect(readCounter(counter('-12'))).toBe(-12);
    expect(readBigCounter(counter('9223372036854775807'))).toBe(2n ** 63n - 1n);
    expect(() => readCounter(counter('9007199254740993'))).toThrow(
      expect.objectContaining({ code: 'UNSAFE_INTEGER', value: 9007199254740993n }),
    );
    expect(() => readCounter(counter('x'))).toThrow(/not an integer/);
    expect(readCounter(responseWith(STATUS.NOT_FOUND))).toBeUndefined();
    expect(() => readCounter(responseWith(STATUS.OVERFLOW))).toThrow(/64-bit range/);
  });

  test('scans', () => {
    const body = Uint8Array.of(1, 0, 65, 2, 0, 66, 67);
    const page = responseWith(STATUS.OK, { flags: 4, cursor: 3n, body });
    expect(readScanPage(page)).toEqual({ keys: ['A', 'BC'], cursor: 3n });
    expect(() => readScanPage(responseWith(STATUS.BAD_REQUEST))).toThrow();
  });
});

describe('hello', () => {
  test('the request round-trips and is validated', () => {
    const hello = encodeHello('sécret');
    expect(validateHello(hello)).toBe(STATUS.OK);
    expect(new TextDecoder().decode(tokenOf(hello))).toBe('sécret');
    expect(validateHello(Uint8Array.of(1, 0, 0))).toBe(STATUS.BAD_REQUEST);
    expect(validateHello(Uint8Array.of(1, 0, 1, 0))).toBe(STATUS.BAD_REQUEST);
    expect(validateHello(Uint8Array.of(2, 0, 1, 0))).toBe(STATUS.UNSUPPORTED_VERSION);
  });

  test('the response round-trips, with defaults for missing limits', () => {
    const greeting = { server: 'a/1', protocol: 1, maxKey: 9, maxValue: 1000, maxFrame: 2000 };
    expect(decodeHelloResponse(encodeHelloResponse(greeting))).toEqual(greeting);
    expect(decodeHelloResponse('{"maxValue":1000}').maxFrame).toBe(1024 * 1024);
    expect(decodeHelloResponse('{"maxValue":"a lot","new":1}')).toEqual({
      server: 'unknown',
      protocol: 1,
      maxKey: 65_535,
      maxValue: 16 * 1024 * 1024,
      maxFrame: 16 * 1024 * 1024 + 128 * 1024,
    });
    expect(() => decodeHelloResponse('hello')).toThrow(/not JSON/);
    expect(() => decodeHelloResponse('null')).toThrow(/not a JSON object/);
  });
});
