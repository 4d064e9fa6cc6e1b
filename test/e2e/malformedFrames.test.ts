/** Malformed frames get the documented error or close code and do not affect other clients. */
import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_GET, OP_PING, OP_SET } from '../../src/protocol/wire.js';
import { waitFor } from '../support/waitFor.js';
import { CanaryClient } from './support/canaryClient.js';
import { LISTENERS } from './support/listeners.js';
import { frameOf, get, hello, RawSocket, set, webSocketHeader } from './support/rawSocket.js';
import { startServer, type TestServer } from './support/server.js';

const MAX_FRAME = 1024 * 1024 + 128 * 1024;

function join(...parts: readonly Uint8Array[]): Uint8Array {
  return Buffer.concat(parts);
}

function withSize(frame: Uint8Array, size: number): Uint8Array {
  const copy = Buffer.from(frame);
  copy.writeUInt32LE(size, 0);
  return copy;
}

/** Malformed bytes to append to a valid request, with the request id if it is still readable. */
const MALFORMED: readonly (readonly [string, Uint8Array, number | undefined])[] = [
  ['three bytes', Uint8Array.of(1, 2, 3), undefined],
  ['size and id only', withSize(frameOf(get(9, 'k')), 8).subarray(0, 8), 9],
  ['a truncated header', frameOf(get(9, 'k')).subarray(0, 19), 9],
  ['a size below the header', withSize(frameOf(get(9, 'k')), 19), 9],
  ['a size of zero', withSize(frameOf(get(9, 'k')), 0), 9],
  ['a size beyond the frame', withSize(frameOf(get(9, 'k')), 22), 9],
  ['the largest size', withSize(frameOf(get(9, 'k')), 0xffffffff), 9],
  ['a key beyond its request', withSize(frameOf(get(9, 'long key')), 24).subarray(0, 24), 9],
  [
    'fields beyond their request',
    withSize(frameOf({ id: 9, opcode: OP_SET, flags: 0x7f, key: 'k' }), 40).subarray(0, 40),
    9,
  ],
];

/** Single-byte header corruptions that are rejected without closing the connection. */
const REJECTED: readonly (readonly [string, number, number, number])[] = [
  ['an unknown opcode', 8, 0xff, STATUS.UNSUPPORTED],
  ['opcode zero', 8, 0, STATUS.UNSUPPORTED],
  ['a reserved opcode', 8, 0x20, STATUS.UNSUPPORTED],
  ['a topology request with a key', 8, 0x30, STATUS.BAD_REQUEST],
  ['a reserved pub/sub request', 8, 0x4f, STATUS.UNSUPPORTED],
  ['a transaction in the cache', 8, 0x50, STATUS.UNSUPPORTED],
  ['an unknown consistency level', 9, 4, STATUS.UNSUPPORTED],
  ['an unknown namespace', 10, 2, STATUS.BAD_NAMESPACE],
  ['a flag that is invalid for GET', 13, 0x08, STATUS.BAD_REQUEST],
  ['a reserved type', 18, 0xe0, STATUS.BAD_REQUEST],
  ['a non-zero reserved byte', 19, 1, STATUS.BAD_REQUEST],
];

/** WebSocket frames that violate RFC 6455. All have a zero mask. */
const INVALID_WEBSOCKET_FRAMES: readonly (readonly [string, Uint8Array])[] = [
  ['a reserved bit', Uint8Array.of(0xa2, 0x81, 0, 0, 0, 0, 1)],
  ['a reserved opcode', Uint8Array.of(0x83, 0x81, 0, 0, 0, 0, 1)],
  ['a continuation of nothing', Uint8Array.of(0x80, 0x81, 0, 0, 0, 0, 1)],
  ['a fragmented ping', Uint8Array.of(0x09, 0x81, 0, 0, 0, 0, 1)],
  ['an oversized ping', join(Uint8Array.of(0x89, 0xfe, 0, 126), new Uint8Array(4 + 126))],
  ['text that is not UTF-8', Uint8Array.of(0x81, 0x81, 0, 0, 0, 0, 0xff)],
];

describe.each(LISTENERS)('malformed frames ($name)', ({ flags }) => {
  let server: TestServer;
  let canary: CanaryClient;
  beforeAll(async () => {
    server = await startServer({ flags: [...flags, '--memory', '64mb', '--max-value', '1mb'] });
    canary = await CanaryClient.start(server.url);
  });
  afterAll(async () => {
    await waitFor(() => expect(canary.served).toBeGreaterThan(10));
    await canary.stop();
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it.each(MALFORMED)('closes on %s after responding to earlier requests', async (_, bytes, id) => {
    const socket = await RawSocket.connect(server.url);
    socket.socket.send(join(frameOf(set(8, 'before', 'it')), bytes));
    expect(await socket.closed).toEqual({ code: 4400, reason: 'malformed frame' });
    const expected = [{ id: 8, status: 0 }, ...(id === undefined ? [] : [{ id, status: 16 }])];
    expect(socket.responses.map(({ id, status }) => ({ id, status }))).toEqual(expected);
  });

  it.each(MALFORMED)('closes on %s before HELLO', async (_, bytes, id) => {
    const socket = await RawSocket.open(server.url);
    socket.socket.send(join(frameOf({ id: 8, opcode: OP_PING }), bytes));
    expect(await socket.closed).toEqual({ code: 4400, reason: 'malformed frame' });
    const expected = [{ id: 8, status: 0 }, ...(id === undefined ? [] : [{ id, status: 16 }])];
    expect(socket.responses.map(({ id, status }) => ({ id, status }))).toEqual(expected);
  });

  it.each(REJECTED)('rejects %s and keeps the connection', async (_, at, byte, status) => {
    const socket = await RawSocket.connect(server.url);
    const bad = Buffer.from(frameOf(get(1, 'k')));
    bad[at] = byte;
    socket.socket.send(join(bad, frameOf(get(2, 'k'))));
    const [refused, served] = await socket.take(2);
    expect([refused?.id, refused?.status]).toEqual([1, status]);
    expect([served?.id, served?.status]).toEqual([2, STATUS.NOT_FOUND]);
    await socket.close();
  });

  it('rejects an empty key and a GET with a value', async () => {
    const socket = await RawSocket.connect(server.url);
    expect((await socket.request({ id: 1, opcode: OP_GET })).status).toBe(STATUS.BAD_REQUEST);
    const withValue = { id: 2, opcode: OP_GET, key: 'k', value: 'v' };
    expect((await socket.request(withValue)).status).toBe(STATUS.BAD_REQUEST);
    await socket.close();
  });

  it('keeps fragments and control frames in order, and stops at a close frame', async () => {
    const socket = await RawSocket.connect(server.url);
    const pong = once(socket.socket, 'pong');
    const fragmented = frameOf(set(2, 'order', 'second'));
    socket.stream.cork();
    socket.send(set(1, 'order', 'first'));
    socket.socket.send(fragmented.subarray(0, 9), { fin: false });
    socket.socket.ping('between');
    socket.socket.send(fragmented.subarray(9));
    socket.send(get(3, 'order'));
    socket.stream.uncork();
    const responses = await socket.take(3);
    expect(responses.map(({ id }) => id)).toEqual([1, 2, 3]);
    expect(Buffer.from(responses[2]?.body ?? []).toString()).toBe('second');
    expect(String(await pong)).toBe('between');
    const late = frameOf(set(4, 'order', 'after the close'));
    socket.stream.write(
      join(Uint8Array.of(0x88, 0x80, 0, 0, 0, 0), webSocketHeader(late.length), late),
    );
    await socket.closed;
    const reader = await RawSocket.connect(server.url);
    expect(Buffer.from((await reader.request(get(5, 'order'))).body).toString()).toBe('second');
    await reader.close();
  });

  it.each(INVALID_WEBSOCKET_FRAMES)('executes nothing after %s', async (key, invalid) => {
    const socket = await RawSocket.connect(server.url);
    const late = frameOf(set(1, key, 'executed'));
    socket.stream.write(join(invalid, webSocketHeader(late.length), late));
    await socket.closed;
    const reader = await RawSocket.connect(server.url);
    expect((await reader.request(get(2, key))).status).toBe(STATUS.NOT_FOUND);
    await reader.close();
  });

  it('closes on an empty message', async () => {
    for (const socket of [await RawSocket.open(server.url), await RawSocket.connect(server.url)]) {
      socket.socket.send(Buffer.alloc(0));
      expect((await socket.closed).code).toBe(4400);
    }
  });

  it('closes on a text message', async () => {
    for (const socket of [await RawSocket.open(server.url), await RawSocket.connect(server.url)]) {
      socket.socket.send('GET k');
      expect(await socket.closed).toEqual({
        code: 1003,
        reason: 'text messages are not supported',
      });
    }
  });

  it('responds to requests that precede a text message', async () => {
    const socket = await RawSocket.connect(server.url);
    socket.send(set(1, 'before', 'text'), get(2, 'before'));
    socket.socket.send('now text');
    expect((await socket.closed).code).toBe(1003);
    expect(socket.responses.map(({ id, status }) => [id, status])).toEqual([
      [1, 0],
      [2, 0],
    ]);
  });

  it('closes on text that is not UTF-8', async () => {
    const socket = await RawSocket.connect(server.url);
    socket.stream.write(Buffer.from([0x81, 0x82, 0, 0, 0, 0, 0xff, 0xfe]));
    expect([1006, 1007]).toContain((await socket.closed).code);
  });

  it('accepts the maximum frame size and closes on a larger frame', async () => {
    const socket = await RawSocket.connect(server.url);
    const ping = (bytes: number): Uint8Array =>
      frameOf({ id: 1, opcode: OP_PING, value: Buffer.alloc(bytes - 20) });
    socket.socket.send(ping(MAX_FRAME));
    expect((await socket.take(1))[0]?.id).toBe(1);
    socket.socket.send(ping(MAX_FRAME + 1));
    expect((await socket.closed).code).toBe(1009);
  });

  it('closes a connection that announces an oversized message', async () => {
    const socket = await RawSocket.connect(server.url);
    const head = Buffer.from([0x82, 0xff, 0, 0, 0, 0x40, 0, 0, 0, 0, 1, 2, 3, 4]);
    socket.stream.write(head);
    expect([1006, 1009]).toContain((await socket.closed).code);
  });

  it('survives random bytes on the TCP stream', async () => {
    const random = seededRandom(20);
    const sockets = await Promise.all(
      Array.from({ length: 40 }, () => RawSocket.connect(server.url)),
    );
    for (const { stream } of sockets) stream.write(random.bytes(1 + random.below(4096)));
    await new Promise((resolve) => setTimeout(resolve, 200));
    for (const { socket } of sockets) socket.terminate();
    await Promise.all(sockets.map(({ closed }) => closed));
  });

  it('survives random bytes in WebSocket messages', async () => {
    const random = seededRandom(21);
    for (let round = 0; round < 100; round++) {
      const socket = await RawSocket.connect(server.url);
      const bytes = Buffer.from(random.bytes(1 + random.below(200)));
      if (bytes.length > 24) bytes.writeUInt32LE(20 + random.below(bytes.length - 20), 0);
      if (bytes[8] === 0x17) bytes[8] = 0x10;
      socket.socket.send(bytes);
      socket.send({ id: 0, opcode: OP_PING });
      const alive = socket.take(1).then(
        () => 'answered',
        () => 'closed',
      );
      expect(['answered', 'closed']).toContain(await alive);
      socket.socket.terminate();
    }
  });

  it('rejects upgrades with a wrong subprotocol or a foreign origin', async () => {
    const none = new RawSocket(server.url, []);
    expect((await none.closed).code).toBe(1006);
    const other = new RawSocket(server.url, ['chat.v2']);
    expect((await other.closed).code).toBe(1006);
    const foreign = new RawSocket(server.url, 'orlop.v1', { origin: 'https://example.com' });
    expect((await foreign.closed).code).toBe(1006);
    const local = new RawSocket(server.url, 'orlop.v1', { origin: 'http://localhost:3000' });
    await once(local.socket, 'open');
    expect((await local.request(hello())).status).toBe(0);
    local.socket.terminate();
  });
});
