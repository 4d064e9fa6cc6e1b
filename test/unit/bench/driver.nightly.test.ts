/**
 * Tests the driver over real sockets against fake servers that send responses in odd-sized pieces.
 * The Orlop fake uses the `ws` package, which verifies the masking independently.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { describe, expect, onTestFinished, test } from 'vitest';
import { WebSocketServer } from 'ws';
import { Connection } from '../../../bench/lib/driver/connection.js';
import { Engine } from '../../../bench/lib/driver/engine.js';
import { memcached } from '../../../bench/lib/driver/memcached.js';
import { orlop } from '../../../bench/lib/driver/orlop.js';
import { encodePool } from '../../../bench/lib/driver/pool.js';
import type { Protocol } from '../../../bench/lib/driver/protocol.js';
import { resp } from '../../../bench/lib/driver/resp.js';
import { GET_BYTES, SET_BYTES } from '../../../bench/lib/orlopRequests.js';
import { generateRequests, sequentialWrites } from '../../../bench/lib/requestSequence.js';
import { keyText, VALUE_BYTES } from '../../../bench/lib/workload.js';
import { listenInTest } from '../../support/listen.js';

const KEYS = 500;

const valueText = (key: string): string => key.repeat(7).slice(0, VALUE_BYTES);

/** Writes in pieces, so that responses are split at arbitrary offsets. */
function writeInPieces(socket: Socket, text: string, pieceBytes: number): void {
  for (let at = 0; at < text.length; at += pieceBytes) {
    socket.write(text.slice(at, at + pieceBytes), 'latin1');
  }
}

/** A line-based server. `respond` maps the text of complete requests to their responses. */
function textServer(respond: (requests: string) => string, pieceBytes: number): Promise<number> {
  const server = createServer((socket) => {
    let got = '';
    socket.on('error', () => undefined);
    socket.on('data', (chunk) => {
      got += chunk.toString('latin1');
      const end = got.lastIndexOf('\r\n') + 2;
      writeInPieces(socket, respond(got.slice(0, end)), pieceBytes);
      got = got.slice(end);
    });
  });
  return listenInTest(server);
}

const RESP_GET = /\*2\r\n\$3\r\nGET\r\n\$16\r\n(key:\d{12})\r\n/g;
const META_GET = /mg (key:\d{12}) v\r\n/g;

const respResponses = (requests: string): string =>
  [...requests.matchAll(RESP_GET)]
    .map(([, key = '']) => `$${VALUE_BYTES}\r\n${valueText(key)}\r\n`)
    .join('');

const metaResponses = (requests: string): string =>
  [...requests.matchAll(META_GET)]
    .map(([, key = '']) => `VA ${VALUE_BYTES}\r\n${valueText(key)}\r\n`)
    .join('');

async function engineOn(port: number, protocol: Protocol, connections = 3): Promise<Engine> {
  const engine = await Engine.open(protocol, port, process.pid, connections);
  onTestFinished(() => void engine.close());
  return engine;
}

const gets = (protocol: Protocol, perUnit = 1) =>
  encodePool(generateRequests(KEYS, 'uniform', 0, 1), perUnit, protocol.encoder);

describe.each([
  ['resp', resp, respResponses],
  ['memcached', memcached, metaResponses],
] as const)('%s', (_name, protocol, responses) => {
  test.each([7, 64, 100_000])('counts responses split into %i-byte pieces', async (bytes) => {
    const engine = await engineOn(await textServer(responses, bytes), protocol);
    expect(await engine.pass(gets(protocol), 16)).toBe(KEYS);
  });

  test('measures operations, wall time and CPU time', async () => {
    const engine = await engineOn(await textServer(responses, 100_000), protocol);
    const timing = { depth: 4, warmMs: 20, measuredMs: 200 };
    const measured = await engine.measure(gets(protocol), timing);
    expect(measured.operations).toBeGreaterThan(100);
    expect(measured.operations).toBe(measured.latencies.totalCount);
    expect(measured.seconds).toBeGreaterThan(0.19);
    expect(measured.driverCpuSeconds).toBeGreaterThan(0);
  });

  test('fails when a value does not match its key', async () => {
    const wrong = (requests: string): string => responses(requests).replaceAll('key:0', 'key:1');
    const engine = await engineOn(await textServer(wrong, 100_000), protocol);
    await expect(engine.pass(gets(protocol), 16)).rejects.toThrow('wrong value for key:');
  });
});

describe('failures', () => {
  test('a miss fails the run', async () => {
    const redis = await engineOn(await textServer(() => '$-1\r\n', 100), resp);
    await expect(redis.pass(gets(resp), 1)).rejects.toThrow('unexpected response "$-1');
    const meta = await engineOn(await textServer(() => 'EN\r\n', 100), memcached);
    await expect(meta.pass(gets(memcached), 1)).rejects.toThrow('unexpected response "EN');
  });

  test('surplus responses fail the run', async () => {
    const twice = (requests: string): string => respResponses(requests).repeat(2);
    const engine = await engineOn(await textServer(twice, 100_000), resp);
    await expect(engine.pass(gets(resp), 1)).rejects.toThrow('more responses than requests');
  });

  test('a closed connection fails the run', async () => {
    const port = await listenInTest(
      createServer((socket) => socket.once('data', () => socket.end())),
    );
    const engine = await engineOn(port, resp);
    await expect(engine.pass(gets(resp), 1)).rejects.toThrow('the server closed a connection');
  });
});

test('encodes RESP and memcached meta requests', () => {
  const both = { keys: Uint32Array.of(7, 8), sets: Uint8Array.of(0, 1) };
  const text = (protocol: Protocol) =>
    encodePool(both, 1, protocol.encoder).bytes.toString('latin1');
  expect(text(resp)).toBe(
    `*2\r\n$3\r\nGET\r\n$16\r\n${keyText(7)}\r\n` +
      `*3\r\n$3\r\nSET\r\n$16\r\n${keyText(8)}\r\n$100\r\n${valueText(keyText(8))}\r\n`,
  );
  expect(text(memcached)).toBe(
    `mg ${keyText(7)} v\r\nms ${keyText(8)} 100\r\n${valueText(keyText(8))}\r\n`,
  );
});

test('a pool records unit offsets, including a short last unit', () => {
  const pool = encodePool(sequentialWrites(0, 5), 2, resp.encoder);
  const { setBytes } = resp.encoder;
  expect([...pool.starts]).toEqual([0, 2 * setBytes, 4 * setBytes, 5 * setBytes]);
});

interface SocketServer {
  readonly port: number;
  readonly frames: number[];
}

/** Serves GETs and SETs, one message per tick. `change` can alter each response. */
async function orlopServer(
  change: (response: Buffer) => Buffer = (response) => response,
): Promise<SocketServer> {
  const frames: number[] = [];
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0, path: '/v1' });
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  server.on('connection', (socket) => {
    socket.on('error', () => undefined);
    let waiting: Buffer[] = [];
    socket.on('message', (message: Buffer) => {
      frames.push(message.length);
      if (waiting.length === 0) {
        setImmediate(() => {
          socket.send(Buffer.concat(waiting));
          waiting = [];
        });
      }
      waiting.push(...responsesTo(message).map(change));
    });
    socket.ping();
  });
  return { port: (server.address() as AddressInfo).port, frames };
}

function responsesTo(message: Buffer): Buffer[] {
  const responses: Buffer[] = [];
  for (let at = 0; at < message.length; at += message.readUInt32LE(at)) {
    const opcode = message[at + 8] ?? 0;
    const key = message.toString('latin1', at + 20, at + 36);
    responses.push(
      response(message.readUInt32LE(at + 4), opcode, opcode === 0x10 ? valueText(key) : ''),
    );
  }
  return responses;
}

function response(id: number, opcode: number, body: string): Buffer {
  const bytes = Buffer.alloc(12 + body.length);
  bytes.writeUInt32LE(bytes.length, 0);
  bytes.writeUInt32LE(id, 4);
  bytes[9] = body === '' ? 0 : 0x10;
  bytes[11] = opcode;
  bytes.write(body, 12, 'latin1');
  return bytes;
}

describe('orlop', () => {
  test('sends single requests and frames, and counts all responses', async () => {
    const server = await orlopServer();
    const engine = await engineOn(server.port, orlop);
    server.frames.length = 0;
    expect(await engine.pass(gets(orlop), 16)).toBe(KEYS);
    expect(server.frames).toEqual(Array(KEYS).fill(GET_BYTES));
    server.frames.length = 0;
    expect(await engine.pass(encodePool(sequentialWrites(0, 128), 64, orlop.encoder), 64)).toBe(
      128,
    );
    expect(server.frames).toEqual([64 * SET_BYTES, 64 * SET_BYTES]);
  });

  test('encodes a frame longer than 64 KiB', async () => {
    const server = await orlopServer();
    const engine = await engineOn(server.port, orlop, 1);
    expect(
      await engine.pass(encodePool(sequentialWrites(0, 1000), 1000, orlop.encoder), 1000),
    ).toBe(1000);
    expect(server.frames).toContain(1000 * SET_BYTES);
  });

  test('an error status fails the run', async () => {
    const miss = (bytes: Buffer): Buffer => (bytes[11] === 0x10 ? bytes.fill(1, 8, 9) : bytes);
    const engine = await engineOn((await orlopServer(miss)).port, orlop);
    await expect(engine.pass(gets(orlop), 1)).rejects.toThrow('unexpected response');
  });

  test('a rejected HELLO fails', async () => {
    const server = await orlopServer((bytes) => bytes.fill(19, 8, 9));
    await expect(Engine.open(orlop, server.port, process.pid, 1)).rejects.toThrow('status 19');
  });

  test('a failed WebSocket upgrade fails', async () => {
    const port = await textServer(() => 'HTTP/1.1 404 Not Found\r\n\r\n', 100);
    await expect(Engine.open(orlop, port, process.pid, 1)).rejects.toThrow('404 Not Found');
  });
});

test('connecting to a closed port fails', async () => {
  const server = createServer();
  const port = await listenInTest(server);
  server.close();
  await once(server, 'close');
  await expect(Connection.open(port)).rejects.toThrow('ECONNREFUSED');
});
