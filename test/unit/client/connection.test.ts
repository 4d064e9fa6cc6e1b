import { describe, expect, test } from 'vitest';
import { createClient } from '../../../src/client/client.js';
import { WATCH_TOPOLOGY_ID } from '../../../src/client/routing/topologyWatch.js';
import {
  ClosedError,
  DisconnectedError,
  UnauthenticatedError,
} from '../../../src/protocol/errors.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_HELLO, OP_WATCH_TOPOLOGY, RESPONSE_HAS_VALUE } from '../../../src/protocol/wire.js';
import { encodeTopology } from '../../../src/topology/topologyCodec.js';
import { firstTopology } from '../cluster/support/clusters.js';
import { identityOf, members } from './support/fakeCluster.js';
import {
  FakeEnvironment,
  type ReceivedRequest,
  requestsIn,
  track,
} from './support/fakeEnvironment.js';

const refused = new Error('connect ECONNREFUSED');

describe('connecting', () => {
  test('starts immediately and sends HELLO with the name and token', () => {
    const env = new FakeEnvironment();
    env.connect({ token: 'secret', name: 'test' });
    env.socket.events.onOpen();
    const [hello] = requestsIn(env.socket.frames[0] as Uint8Array);
    expect(hello).toMatchObject({ opcode: OP_HELLO, key: 'test', value: '\x01\0\0\0secret' });
  });

  test('queued calls are sent after the handshake', async () => {
    const env = new FakeEnvironment();
    const client = env.connect();
    const bytes = Uint8Array.of(65, 66);
    const results = [track(client.set('a', bytes)), track(client.get('b'))];
    bytes.fill(0);
    env.socket.handshake();
    const requests = env.socket.requests();
    expect(requests).toMatchObject([{ key: 'a', value: 'AB' }, { key: 'b' }]);
    env.socket.respondTo(requests);
    await env.tick();
    expect(results.map((result) => result.state)).toEqual(['fulfilled', 'fulfilled']);
    expect(env.events).toMatchObject([{ type: 'connected', server: 'fake/1' }]);
  });

  test('is retried with capped exponential backoff and jitter', async () => {
    const env = new FakeEnvironment();
    env.fraction = 1;
    env.connect({ backoffMinMs: 100, backoffMaxMs: 1000 });
    const waits: number[] = [];
    for (let attempt = 0; attempt < 6; attempt++) {
      env.socket.events.onClose(1006, '', refused);
      const event = env.events.at(-1);
      if (event?.type !== 'disconnected') throw new Error('a disconnected event');
      waits.push(event.retryInMs);
      await env.advance(event.retryInMs - 1);
      expect(env.sockets.length).toBe(attempt + 1);
      await env.advance(1);
      expect(env.sockets.length).toBe(attempt + 2);
    }
    expect(waits).toEqual([100, 200, 400, 800, 1000, 1000]);
    env.fraction = 0.25;
    env.socket.events.onClose(1006, '', refused);
    expect(env.events.at(-1)).toMatchObject({ retryInMs: 250, attempt: 7 });
  });

  test('only a stable connection resets the backoff', async () => {
    const env = new FakeEnvironment();
    env.fraction = 1;
    env.connect({ backoffMinMs: 100, backoffMaxMs: 1000 });
    for (const [lastsMs, retryInMs] of [
      [0, 100],
      [10, 200],
      [999, 400],
      [1000, 100],
    ] as const) {
      env.socket.handshake();
      await env.advance(lastsMs);
      env.socket.events.onClose(4503, 'going away', undefined);
      expect(env.events.at(-1)).toMatchObject({ type: 'disconnected', retryInMs });
      await env.advance(retryInMs);
    }
  });

  test('times out, and events of the abandoned attempt are ignored', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ connectTimeoutMs: 200, backoffMinMs: 10 });
    await env.advance(250);
    const [first, second] = env.sockets;
    expect(first?.terminated).toBe(true);
    second?.handshake();
    expect(client.connected).toBe(true);
    first?.handshake();
    first?.events.onClose(1006, '', undefined);
    first?.events.onProtocolError('a text message');
    expect(client.connected).toBe(true);
  });

  test.each([0, 1, 2])('keeps slow attempts, and uses the first to succeed: %d', async (winner) => {
    const env = new FakeEnvironment();
    const urls = ['ws://a:1/v1', 'ws://b:1/v1', 'ws://c:1/v1'];
    const client = createClient(env.runtime, urls);
    track(client.get('k'));
    for (const count of [1, 2, 3, 3]) {
      expect(env.sockets.map(({ url }) => url)).toEqual(urls.slice(0, count));
      await env.advance(250);
    }
    await env.advance(3000);
    env.sockets[winner]?.handshake();
    expect(env.sockets.map((it) => it.terminated)).toEqual(urls.map((_, n) => n !== winner));
    expect(env.sockets[winner]?.requests()).toMatchObject([{ key: 'k' }]);
  });

  test('the connection of pub/sub moves to a member that it has learned of since', async () => {
    const env = new FakeEnvironment();
    const client = env.connect();
    const main = env.socket;
    track(client.publish('news', 1));
    const own = env.socket;
    const topology = firstTopology(members('a', 'b'), 2);
    main.handshake(1024, identityOf('a', topology));
    const response = { id: WATCH_TOPOLOGY_ID, opcode: OP_WATCH_TOPOLOGY, status: STATUS.OK };
    main.respond({ ...response, flags: RESPONSE_HAS_VALUE, body: encodeTopology(topology) });
    own.events.onClose(1006, '', refused);
    await env.advance(100);
    expect(env.socket.url).toContain('127.0.0.1:7001');
  });

  test('an address that refuses is retried, and is no outage while another is slow', async () => {
    const env = new FakeEnvironment();
    const client = createClient(env.runtime, ['ws://slow:1', 'ws://down:1'], { timeoutMs: 1000 });
    await env.advance(250);
    for (let n = 0; n < 5; n++) {
      expect(env.sockets).toHaveLength(2 + n);
      env.socket.events.onClose(1006, '', refused);
      await env.advance(300);
    }
    const read = track(client.get('k'));
    await env.tick();
    env.sockets[0]?.handshake();
    env.sockets[0]?.respondTo(env.sockets[0].requests());
    await env.tick();
    expect(read.value).toBe('k');
  });

  test('a handshake that never completes is a failed attempt', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ connectTimeoutMs: 200 });
    env.socket.events.onOpen();
    await env.advance(200);
    expect(env.events.at(-1)).toMatchObject({ type: 'disconnected' });
    expect(client.connected).toBe(false);
  });

  test('is retried after a transient HELLO error', async () => {
    const env = new FakeEnvironment();
    env.connect();
    env.socket.events.onOpen();
    env.socket.respond({ id: 0, opcode: OP_HELLO, status: STATUS.SHUTTING_DOWN });
    expect(env.events.at(-1)).toMatchObject({ type: 'disconnected' });
    await env.advance(100);
    expect(env.sockets.length).toBe(2);
  });
});

/** Drops the connection and returns the requests sent on the next one. */
async function requestsAfterReconnect(env: FakeEnvironment): Promise<ReceivedRequest[]> {
  env.socket.events.onClose(1006, '', undefined);
  await env.advance(100);
  env.socket.handshake();
  await env.tick();
  return env.socket.requests();
}

describe('a lost connection', () => {
  test('fails sent writes and keeps unsent ones for the next connection', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const sent = track(client.set('a', '1'));
    await env.tick();
    const bytes = Uint8Array.of(65, 66);
    const unsent = track(client.set('b', bytes));
    bytes.fill(0);
    const requests = await requestsAfterReconnect(env);
    expect(sent.error).toBeInstanceOf(DisconnectedError);
    expect(sent.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    expect(requests).toMatchObject([{ key: 'b', value: 'AB' }]);
    env.socket.respondTo(requests);
    await env.tick();
    expect(unsent.value).toBe(true);
  });

  test('resends unanswered reads, in order', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightCalls: 4 });
    const results = [track<unknown>(client.get('a')), track(client.getMany(['b', 'c', 'd', 'e']))];
    const last = track(client.get('f', { timeoutMs: 50 }));
    await env.tick();
    env.socket.respondTo(env.socket.requests().slice(1, 3));
    const requests = await requestsAfterReconnect(env);
    expect(requests.map(({ key }) => key)).toEqual(['a', 'd', 'e']);
    env.socket.respondTo(requests);
    await env.tick();
    expect(results.map(({ value }) => value)).toEqual(['a', ['b', 'c', 'd', 'e']]);
    expect(last.error).toMatchObject({ code: 'TIMEOUT' });
  });

  test('resends all unanswered requests after a graceful shutdown', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const results = [track<unknown>(client.incr('n')), track(client.delMany(['a', 'b']))];
    await env.tick();
    env.socket.respondTo(env.socket.requests().slice(1, 2));
    env.socket.events.onClose(4503, '', undefined);
    await env.advance(100);
    env.socket.handshake();
    await env.tick();
    expect(env.socket.requests().map(({ key }) => key)).toEqual(['n', 'b']);
    expect(results.map(({ state }) => state)).toEqual(['pending', 'pending']);
  });

  test('resends writes only with retryWrites', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const results = [true, false].map((retryWrites) => track(client.set('k', 1, { retryWrites })));
    await env.tick();
    expect((await requestsAfterReconnect(env)).length).toBe(1);
    expect(results.map(({ state }) => state)).toEqual(['pending', 'rejected']);
  });

  test('gets no more requests once the socket starts closing', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const first = track(client.set('first', 1));
    env.socket.open = false;
    const second = track(client.set('second', 2));
    await env.tick();
    expect(client.connected).toBe(false);
    expect(env.socket.requests()).toEqual([]);
    const requests = await requestsAfterReconnect(env);
    expect(requests.map(({ key }) => key)).toEqual(['first', 'second']);
    env.socket.respondTo(requests);
    await env.tick();
    expect([first.value, second.value]).toEqual([true, true]);
  });

  test('keeps calls queued until the next connection or their deadline', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    env.socket.events.onClose(4503, 'going away', undefined);
    const brief = track(client.get('brief', { timeoutMs: 20 }));
    const patient = track(client.get('patient'));
    await env.advance(100);
    expect(brief.error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
    expect((brief.error as Error).message).toContain('going away');
    env.socket.handshake();
    await env.tick();
    expect(env.socket.requests().map((request) => request.key)).toEqual(['patient']);
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(patient.value).toBe('patient');
  });

  test('fails calls immediately without offlineQueue', async () => {
    const env = new FakeEnvironment();
    const client = env.connect({ offlineQueue: false });
    const early = track(client.get('k'));
    env.socket.handshake();
    env.socket.events.onClose(1013, 'full', undefined);
    const late = track(client.get('k'));
    await env.tick();
    expect(early.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'none' });
    expect(late.error).toMatchObject({ code: 'DISCONNECTED', closeCode: 1013 });
  });
});

describe('a rejected handshake', () => {
  test.each([
    ['token status', STATUS.UNAUTHENTICATED, undefined, 'UNAUTHENTICATED'],
    ['token close code', undefined, 4401, 'UNAUTHENTICATED'],
    ['version status', STATUS.UNSUPPORTED_VERSION, undefined, 'UNSUPPORTED_VERSION'],
  ])('(%s) fails every call and is not retried', async (_, status, code, name) => {
    const env = new FakeEnvironment();
    const client = env.connect();
    const waiting = track(client.get('k'));
    env.socket.events.onOpen();
    if (status !== undefined) env.socket.respond({ id: 0, opcode: OP_HELLO, status });
    if (code !== undefined) env.socket.events.onClose(code, 'no', undefined);
    await env.advance(60_000);
    const later = track(client.get('k'));
    await env.tick();
    expect(waiting.error).toMatchObject({ code: name, outcome: 'none' });
    expect(later.error).toMatchObject({ code: name });
    expect(env.sockets.length).toBe(1);
    expect(env.keepsProcessAlive).toBe(false);
    expect(env.events.map((event) => event.type)).toEqual(['failed']);
    await client.close();
  });

  test('after connecting fails the in-flight calls', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const result = track(client.set('k', 'v'));
    await env.tick();
    env.socket.events.onClose(4401, '', undefined);
    await env.tick();
    expect(result.error).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    expect((result.error as Error).cause).toBeInstanceOf(UnauthenticatedError);
  });
});

describe('close', () => {
  test('drains pending calls and rejects new ones', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const before = track(client.get('before'));
    const closing = track(client.close());
    const after = track(client.get('after'));
    await env.tick();
    expect(after.error).toBeInstanceOf(ClosedError);
    expect(closing.state).toBe('pending');
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(before.value).toBe('before');
    expect(closing.state).toBe('fulfilled');
    expect(env.socket.closedWith).toBe(1000);
    expect(env.keepsProcessAlive).toBe(false);
    expect(env.events.map((event) => event.type)).toEqual(['connected', 'closed']);
    await client.close();
  });

  test('waits no longer than drainMs', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({ maxInFlightCalls: 1 });
    const sent = track(client.get('sent', { timeoutMs: 60_000 }));
    const queued = track(client.get('queued', { timeoutMs: 60_000 }));
    const closing = track(client.close({ drainMs: 300 }));
    await env.advance(299);
    expect(closing.state).toBe('pending');
    await env.advance(1);
    expect(closing.state).toBe('fulfilled');
    expect(sent.error).toMatchObject({ code: 'CLOSED', outcome: 'unknown' });
    expect(queued.error).toMatchObject({ code: 'CLOSED', outcome: 'none' });
    expect(env.keepsProcessAlive).toBe(false);
  });

  test('waits indefinitely if drainMs is Infinity', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const result = track(client.get('k', { timeoutMs: 60_000 }));
    const closing = track(client.close({ drainMs: Number.POSITIVE_INFINITY }));
    await env.advance(50_000);
    expect([result.state, closing.state]).toEqual(['pending', 'pending']);
    env.socket.respondTo(env.socket.requests().slice(0, 1));
    await env.tick();
    expect(result.value).toBe('k');
  });

  test('resolves immediately when disconnected', async () => {
    const env = new FakeEnvironment();
    const client = env.connect();
    env.socket.events.onClose(1006, '', refused);
    const result = track(client.get('k'));
    await client.close();
    expect(result.error).toMatchObject({ code: 'CLOSED', outcome: 'none' });
    await env.advance(60_000);
    expect(env.sockets.length).toBe(1);
    expect(env.keepsProcessAlive).toBe(false);
  });

  test('waits for a connection attempt that has queued calls', async () => {
    const env = new FakeEnvironment();
    const client = env.connect();
    const result = track(client.set('k', 'v'));
    const closing = track(client.close());
    await env.advance(100);
    expect([result.state, closing.state]).toEqual(['pending', 'pending']);
    env.socket.handshake();
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect([result.value, closing.state]).toEqual([true, 'fulfilled']);
    expect(env.keepsProcessAlive).toBe(false);
  });

  test('does not wait for a connection attempt without calls', async () => {
    const env = new FakeEnvironment();
    await env.connect().close();
    expect(env.socket.terminated).toBe(true);
    expect(env.keepsProcessAlive).toBe(false);
  });

  test('resolves if the connection is lost while draining', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const result = track(client.get('k'));
    const closing = track(client.close());
    await env.tick();
    env.socket.events.onClose(1006, '', undefined);
    await env.tick();
    expect(result.error).toMatchObject({ code: 'DISCONNECTED' });
    expect(closing.state).toBe('fulfilled');
    await env.advance(60_000);
    expect(env.sockets.length).toBe(1);
  });
});

const broken = new Error('the listener is broken');

test.each<[string, () => void]>([
  [
    'throws',
    () => {
      throw broken;
    },
  ],
  ['rejects', () => Promise.reject(broken)],
])('a listener that %s does not affect the client', async (_, onEvent) => {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake({ onEvent });
  const result = track(client.get('k'));
  await env.tick();
  env.socket.respondTo(env.socket.requests());
  await env.tick();
  expect(result.value).toBe('k');
  env.socket.events.onClose(1006, '', undefined);
  await client.close();
});
