import { describe, expect, test } from 'vitest';
import { ProtocolError, TimeoutError, TooLargeError } from '../../../src/protocol/errors.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_GET, OP_PING } from '../../../src/protocol/wire.js';
import { FakeEnvironment, type FakeSocket, requestsIn, track } from './support/fakeEnvironment.js';

describe('calls in one tick', () => {
  test('are sent in one frame, in order', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const results = ['a', 'b', 'c'].map((key) => track(client.get(key)));
    expect(env.socket.frames.length).toBe(1);
    await env.tick();
    expect(env.socket.frames.length).toBe(2);
    const requests = requestsIn(env.socket.frames[1] as Uint8Array);
    expect(requests.map((request) => request.key)).toEqual(['a', 'b', 'c']);
    env.socket.respondTo([...requests].reverse());
    await env.tick();
    expect(results.map((result) => result.value)).toEqual(['a', 'b', 'c']);
  });

  test('are split at the frame size; a large request gets its own frame', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxFrameBytes: 100 }, 4096);
    for (const key of ['a', 'b']) track(client.get(key));
    track(client.set('c', 'x'.repeat(500)));
    track(client.set('d', 'y'.repeat(70)));
    track(client.get('e'));
    await env.tick();
    const frames = env.socket.frames.slice(1).map((frame) => requestsIn(frame).map((r) => r.key));
    expect(frames).toEqual([['a', 'b'], ['c'], ['d'], ['e']]);
  });

  test("never exceed the node's frame limit", async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxFrameBytes: 1e9, maxInFlightBytes: 1e9 }, 1000);
    const stored = track(
      client.setMany(Array.from({ length: 3000 }, (_, i) => [`${i}`, 'x'.repeat(900)])),
    );
    for (let i = 0; i < 5; i++) await env.tick();
    expect(env.socket.requests().length).toBe(3000);
    for (const frame of env.socket.frames) expect(frame.length).toBeLessThanOrEqual(1024 * 1024);
    expect(stored.state).toBe('pending');
  });

  test('are sent as soon as a frame fills, before the tick ends', () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxFrameBytes: 420 });
    for (let i = 0; i < 20; i++) track(client.get('k'));
    expect(env.socket.requests().length).toBe(20);
  });

  test('begin with an early frame, but only if the node has nothing to do', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    for (let tick = 0; tick < 2; tick++) {
      for (let i = 0; i < 200; i++) track(client.get('k'));
      await env.tick();
    }
    const counts = env.socket.frames.slice(1).map((frame) => requestsIn(frame).length);
    expect(counts).toEqual([128, 72, 200]);
  });
});

describe('a deadline', () => {
  test('rejects the call when it passes, and the late response is ignored', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const late = track(client.get('late', { timeoutMs: 100 }));
    await env.advance(99);
    expect(late.state).toBe('pending');
    await env.advance(10);
    expect(late.error).toBeInstanceOf(TimeoutError);
    expect(late.error).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
    const next = track(client.get('next'));
    await env.tick();
    const [first, second] = env.socket.requests();
    expect(second?.id).not.toBe(first?.id);
    if (first === undefined || second === undefined) throw new Error('two requests');
    env.socket.respondTo([first, second]);
    await env.tick();
    expect(next.value).toBe('next');
    expect(client.connected).toBe(true);
  });

  test('applies per call, in any order', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ timeoutMs: 300 });
    const timeouts = [200, 50, undefined, 120];
    const results = timeouts.map((timeoutMs) => track(client.get('k', { timeoutMs })));
    const rejected = (): boolean[] => results.map((result) => result.state === 'rejected');
    await env.advance(60);
    expect(rejected()).toEqual([false, true, false, false]);
    await env.advance(70);
    expect(rejected()).toEqual([false, true, false, true]);
    await env.advance(80);
    expect(rejected()).toEqual([true, true, false, true]);
    await env.advance(100);
    expect(rejected()).toEqual([true, true, true, true]);
  });

  test('is checked after pending responses when the event loop stalls', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ timeoutMs: 100 });
    const [answered, lost] = [track(client.get('answered')), track(client.get('lost'))];
    await env.tick();
    const [request] = env.socket.requests();
    await env.stall(150, () => env.socket.respondTo(request ? [request] : []));
    expect(answered.value).toBe('answered');
    expect(lost.error).toBeInstanceOf(TimeoutError);
  });

  test('is sent to the node as the remaining time', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ connectTimeoutMs: 60_000 });
    for (const timeoutMs of [1000, 70_000, 0.5]) track(client.get('k', { timeoutMs }));
    await env.advance(400);
    env.socket.handshake();
    await env.tick();
    expect(env.socket.requests().map((request) => request.deadlineMs)).toEqual([600, 0]);
  });

  test('keeps the process alive only while a call is pending', async () => {
    const env = new FakeEnvironment();
    const client = env.connect();
    env.socket.events.onClose(1006, '', new Error('refused'));
    expect(env.keepsProcessAlive).toBe(false);
    const result = track(client.get('k'));
    expect(env.keepsProcessAlive).toBe(true);
    env.fraction = 0.99;
    for (let i = 0; i < 100 && result.state === 'pending'; i++) {
      await env.advance(100);
      if (!env.socket.terminated) env.socket.events.onClose(1006, '', new Error('refused'));
    }
    expect(result.error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
    expect(env.keepsProcessAlive).toBe(false);
  });
});

describe('responses', () => {
  test('with an error status reject with the matching class', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const result = track(client.incr('k'));
    await env.tick();
    env.socket.respond({ id: env.socket.requests()[0]?.id ?? 0, opcode: 0x14, status: 4 });
    await env.tick();
    expect(result.error).toMatchObject({
      name: 'NotANumberError',
      code: 'NOT_A_NUMBER',
      status: 4,
    });
  });

  test.each<[string, (socket: FakeSocket) => void]>([
    ['malformed', (socket) => socket.events.onMessage(Uint8Array.of(1, 2, 3))],
    ['unsolicited', (socket) => socket.respond({ id: 4711, opcode: OP_GET, status: STATUS.OK })],
    ['text', (socket) => socket.events.onProtocolError('a text message')],
  ])('that are %s drop the connection, and the client reconnects', async (_, misbehave) => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const result = track(client.get('k'));
    await env.tick();
    misbehave(env.socket);
    await env.tick();
    expect(result.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    expect((result.error as Error).cause).toBeInstanceOf(ProtocolError);
    await env.advance(100);
    expect(env.sockets.length).toBe(2);
    env.socket.handshake();
    const again = track(client.get('k'));
    await env.tick();
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(again.value).toBe('k');
  });
});

describe("the node's size limits", () => {
  test('are checked locally, so a large value does not drop the connection', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({}, 1000);
    const fits = track(client.set('k', 'x'.repeat(1000), { ttl: '1m' }));
    const large = track(client.set('k', 'x'.repeat(1001)));
    const long = track(client.get('é'.repeat(40_000)));
    await env.tick();
    expect(large.error).toBeInstanceOf(TooLargeError);
    expect(large.error).toMatchObject({ code: 'TOO_LARGE', outcome: 'none' });
    expect(long.error).toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(env.socket.requests().length).toBe(1);
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(fits.value).toBe(true);
  });
});

describe('a half-open connection', () => {
  test('is dropped when it stays silent after a timeout', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ stallMs: 1000 });
    track(client.get('k', { timeoutMs: 100 }));
    await env.advance(1100);
    expect(client.connected).toBe(true);
    await env.advance(600);
    expect(client.connected).toBe(false);
    expect(env.events.at(-1)).toMatchObject({ type: 'disconnected' });
    expect(env.sockets[0]?.terminated).toBe(true);
  });

  test('is kept while no call has timed out or the send buffer drains', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ stallMs: 1000 });
    track(client.get('k', { timeoutMs: 60_000 }));
    await env.advance(5000);
    expect(client.connected).toBe(true);
    track(client.get('k', { timeoutMs: 100 }));
    env.socket.bufferedBytes = 1_000_000;
    for (let i = 0; i < 10; i++) {
      env.socket.bufferedBytes -= 1000;
      await env.advance(500);
    }
    expect(client.connected).toBe(true);
    await env.advance(2000);
    expect(client.connected).toBe(false);
  });

  test('is detected by a keepalive ping when idle', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ keepAliveMs: 1000, stallMs: 1000, timeoutMs: 500 });
    await env.advance(1200);
    expect(env.socket.requests().map((request) => request.opcode)).toEqual([OP_PING]);
    env.socket.respondTo(env.socket.requests());
    await env.advance(900);
    expect(client.connected).toBe(true);
    await env.advance(3000);
    expect(client.connected).toBe(false);
  });
});
