import { describe, expect, test } from 'vitest';
import { commandOf } from '../../../src/protocol/commands.js';
import { ProtocolError } from '../../../src/protocol/errors.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { encodeRequest, type Request, requestFrame } from '../../../src/protocol/request.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { encodeResponse } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import { heldLockOf, readStrongPage, strongScanRequest } from '../../../src/protocol/strongScan.js';
import { FIELD_NAMES, readFields } from './support/requestFields.js';
import {
  bigOf,
  bytesOf,
  dataOf,
  fieldOf,
  hex,
  numberOf,
  unhex,
  type Vector,
  vectorsOf,
} from './support/vectors.js';

function requestOf(vector: Vector): Request {
  return {
    id: numberOf(vector, 'id'),
    opcode: numberOf(vector, 'opcode'),
    flags: numberOf(vector, 'flags'),
    deadlineMs: numberOf(vector, 'deadlineMs'),
    encoding: numberOf(vector, 'encoding'),
    ttlMs: Number(bigOf(vector, 'ttlMs') ?? 0n),
    version: bigOf(vector, 'version') ?? 0n,
    delta: bigOf(vector, 'delta') ?? 0n,
    initial: bigOf(vector, 'initial') ?? 0n,
    cursor: bigOf(vector, 'cursor') ?? 0n,
    limit: Number(bigOf(vector, 'limit') ?? 0n),
    expiryMs: Number(bigOf(vector, 'expiryMs') ?? 0n),
    key: dataOf(vector, 'key'),
    value: dataOf(vector, 'value'),
  };
}

describe('the specification has vectors', () => {
  test.each([
    ['request', 14],
    ['response', 10],
    ['rejected', 13],
    ['malformed', 6],
    ['malformed-response', 4],
    ['exchange', 1],
  ])('of kind %s', (kind, min) => {
    expect(vectorsOf(kind).length).toBeGreaterThanOrEqual(min);
  });
});

describe('a request vector', () => {
  test.each(vectorsOf('request').map((v) => [v.name, v] as const))('is encoded: %s', (_, v) => {
    const writer = new FrameWriter(1);
    expect(encodeRequest(writer, requestOf(v))).toBe(bytesOf(v).length);
    expect(hex(writer.frame())).toBe(hex(bytesOf(v)));
  });

  test.each(vectorsOf('request').map((v) => [v.name, v] as const))('is decoded: %s', (_, v) => {
    const reader = new RequestReader(bytesOf(v));
    expect(reader.next()).toBe(true);
    expect(reader.validate(commandOf(reader.opcode))).toBe(STATUS.OK);
    const { id, opcode, flags, deadlineMs, encoding } = reader;
    const expected = requestOf(v);
    expect(expected).toMatchObject({ id, opcode, flags, deadlineMs, encoding });
    expect(readFields(reader)).toEqual(FIELD_NAMES.map((name) => bigOf(v, name)));
    expect(reader.key()).toEqual(expected.key);
    expect(reader.value()).toEqual(expected.value);
    expect(reader.next()).toBe(false);
    expect(reader.malformed).toBe(false);
  });
});

describe('a response vector', () => {
  test.each(vectorsOf('response').map((v) => [v.name, v] as const))('is encoded: %s', (_, v) => {
    const writer = new FrameWriter(1);
    encodeResponse(writer, {
      id: numberOf(v, 'id'),
      status: numberOf(v, 'status'),
      opcode: numberOf(v, 'opcode'),
      flags: numberOf(v, 'flags'),
      encoding: numberOf(v, 'encoding'),
      version: bigOf(v, 'version') ?? 0n,
      ttlMs: Number(bigOf(v, 'ttlMs') ?? 0n),
      cursor: bigOf(v, 'cursor') ?? 0n,
      expiryMs: Number(bigOf(v, 'expiryMs') ?? 0n),
      body: dataOf(v, 'body'),
    });
    expect(hex(writer.frame())).toBe(hex(bytesOf(v)));
  });

  test.each(vectorsOf('response').map((v) => [v.name, v] as const))('is decoded: %s', (_, v) => {
    const reader = new ResponseReader();
    reader.reset(bytesOf(v));
    expect(reader.next()).toBe(true);
    for (const name of ['id', 'status', 'opcode', 'flags', 'encoding'] as const) {
      expect([name, reader[name]]).toEqual([name, numberOf(v, name)]);
    }
    expect(reader.version()).toBe(bigOf(v, 'version'));
    expect(reader.ttlMs()).toBe(fieldOf(v, 'ttlMs') && numberOf(v, 'ttlMs'));
    expect(reader.cursor()).toBe(bigOf(v, 'cursor'));
    expect(reader.expiryMs()).toBe(Number(bigOf(v, 'expiryMs') ?? 0n));
    expect(reader.body()).toEqual(dataOf(v, 'body'));
    expect(reader.size).toBe(bytesOf(v).length);
    expect(reader.next()).toBe(false);
  });
});

describe('an invalid vector', () => {
  test.each(vectorsOf('rejected').map((v) => [v.name, v] as const))('is rejected: %s', (_, v) => {
    const reader = new RequestReader(bytesOf(v));
    expect(reader.next()).toBe(true);
    expect(reader.id).toBe(numberOf(v, 'id'));
    expect(reader.validate()).toBe(numberOf(v, 'status'));
  });

  test.each(vectorsOf('malformed').map((v) => [v.name, v] as const))('is malformed: %s', (_, v) => {
    const reader = new RequestReader(bytesOf(v));
    let before = 0;
    while (reader.next()) before++;
    expect(before).toBe(numberOf(v, 'responsesBefore'));
    expect(reader.malformed).toBe(true);
    expect(reader.hasId ? String(reader.id) : 'none').toBe(fieldOf(v, 'id'));
  });

  test.each(vectorsOf('malformed-response').map((v) => [v.name, v] as const))(
    'is a malformed response: %s',
    (_, v) => {
      const reader = new ResponseReader();
      reader.reset(bytesOf(v));
      expect(() => reader.next()).toThrow(ProtocolError);
      expect(reader.next()).toBe(false);
    },
  );
});

test('the strong scan vector is encoded and decoded', () => {
  const [vector] = vectorsOf('strong-scan') as [Vector];
  const request = strongScanRequest('locks', { prefix: 'j', match: '*ob' }, 0n);
  expect(hex(requestFrame({ ...request, id: 9 }))).toBe(
    hex(unhex(fieldOf(vector, 'request') ?? '')),
  );
  const reader = new ResponseReader();
  reader.reset(unhex(fieldOf(vector, 'response') ?? ''));
  reader.next();
  const { entries, cursor } = readStrongPage(reader);
  const lock = { name: 'job', holder: 'a/x', token: 7n, ttlMs: 1000, waiters: ['b/y'] };
  expect([entries.map(heldLockOf), cursor]).toEqual([[{ ...lock, waiterCount: 1 }], 1n]);
});

describe('the exchange vector', () => {
  test('has only send and receive frames, in even number', () => {
    for (const vector of vectorsOf('exchange')) {
      const frames = vector.fields.filter(([name]) => name === 'send' || name === 'receive');
      expect(frames.length % 2).toBe(0);
      for (const [name] of vector.fields)
        expect(['vector', 'name', 'send', 'receive']).toContain(name);
    }
  });
});
