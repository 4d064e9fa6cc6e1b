/** Calls wait through a start or a short gap, and fail at once in a longer outage. */
import session from 'express-session';
import { describe, expect, test } from 'vitest';
import { RateLimitStore } from '../../../src/adapters/expressRateLimit.js';
import { createSessionStore } from '../../../src/adapters/expressSession.js';
import { KeyvOrlop } from '../../../src/adapters/keyv.js';
import { createCacheHandler } from '../../../src/adapters/next.js';
import { orlopDriver } from '../../../src/adapters/unstorage.js';
import type { Client } from '../../../src/client/client.js';
import { FakeCluster, identityOf } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

/** Breaks every connection, and refuses all attempts for `durationMs`. */
async function refuseFor(env: FakeEnvironment, durationMs: number): Promise<void> {
  for (let ms = 0; ms < durationMs; ms += 100) {
    for (const socket of env.sockets)
      if (!socket.terminated) socket.events.onClose(1006, '', undefined);
    await env.advance(100);
  }
}

/** The state of a call after a few turns of the event loop, in which no time passes. */
async function atOnce<T>(env: FakeEnvironment, call: Promise<T>) {
  const result = track(call);
  for (let n = 0; n < 5; n++) await env.tick();
  return result;
}

describe.each([1, 3])('with %d nodes', (count) => {
  async function setUp() {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a', 'b', 'c'].slice(0, count), count);
    const client = await nodes.connect();
    await refuseFor(env, 100);
    track(client.get('first'));
    return { env, nodes, client };
  }

  test('a call waits until the outage is longer than its timeout', async () => {
    const { env, client } = await setUp();
    await refuseFor(env, 4000);
    expect(await atOnce(env, client.get('k'))).toEqual({ state: 'pending' });
    await refuseFor(env, 2000);
    const failed = { error: { code: 'DISCONNECTED', outcome: 'none' } };
    expect(await atOnce(env, client.get('k'))).toMatchObject(failed);
    expect(await atOnce(env, client.setMany([['k', 1]]))).toMatchObject(failed);
    expect(await atOnce(env, client.get('k', { timeoutMs: 10_000 }))).toEqual({ state: 'pending' });
  });

  test('so does the first call of a client that was idle', async () => {
    const env = new FakeEnvironment();
    const client = await new FakeCluster(env, ['a', 'b', 'c'].slice(0, count), count).connect();
    await refuseFor(env, 7000);
    expect(await atOnce(env, client.get('k'))).toMatchObject({ error: { code: 'DISCONNECTED' } });
  });

  test('so does a call while all nodes hang, also once they are disconnected', async () => {
    const env = new FakeEnvironment();
    const client = await new FakeCluster(env, ['a', 'b', 'c'].slice(0, count), count).connect();
    const states: string[] = [];
    for (let second = 0; second < 20; second++) {
      states.push((await atOnce(env, client.get(`k${second}`))).state);
      for (let n = 0; n < 20; n++) await env.advance(50);
    }
    expect(states.slice(0, 5)).toEqual(Array(5).fill('pending'));
    expect(states.slice(8)).toEqual(Array(12).fill('rejected'));
  });

  test('the client reconnects under a caller that retries at once', async () => {
    const { env, nodes, client } = await setUp();
    await refuseFor(env, 6000);
    const result = track(client.get('k'));
    await new Promise((resolve) => setImmediate(resolve));
    expect(result.state).toBe('pending');
    await env.advance(500);
    nodes.socket('a').handshake(1024, identityOf('a', nodes.topology));
    track(client.get('back'));
    await env.tick();
    expect(env.sockets.flatMap((it) => it.requests())).toContainEqual(
      expect.objectContaining({ key: 'back' }),
    );
  });

  test('a process that was frozen does not assume that the outage has lasted', async () => {
    const { env, client } = await setUp();
    await refuseFor(env, 6000);
    env.nowMs += 3_600_000;
    expect(await atOnce(env, client.get('k'))).toEqual({ state: 'pending' });
  });
});

test('a slow first attempt is no outage', async () => {
  const env = new FakeEnvironment();
  const client = env.connect({ timeoutMs: 500 });
  await env.advance(3000);
  expect(await atOnce(env, client.get('k'))).toEqual({ state: 'pending' });
});

test.each<[string, (client: Client) => Promise<unknown>, string]>([
  ['Keyv', (client) => new KeyvOrlop(client).get('k'), 'rejected'],
  ['unstorage', (client) => orlopDriver(client).getItem('k'), 'rejected'],
  ['express-rate-limit', (client) => new RateLimitStore(client).get('k'), 'rejected'],
  ["Next.js's 'use cache'", (client) => createCacheHandler(client).get('k', []), 'fulfilled'],
  [
    'express-session',
    (client) =>
      new Promise((resolve, reject) =>
        createSessionStore(session, client).get('k', (error) =>
          error ? reject(error) : resolve(0),
        ),
      ),
    'rejected',
  ],
])('%s does not wait in a long outage', async (_, read, state) => {
  const env = new FakeEnvironment();
  const client = env.connect();
  await refuseFor(env, 6000);
  const result = track(read(client));
  // The adapter of Next.js hashes the key on another thread.
  await expect.poll(() => env.tick().then(() => result.state)).toBe(state);
});

describe('a credentials function', () => {
  function connect(delayMs: number) {
    const env = new FakeEnvironment();
    let calls = 0;
    const credentials = () =>
      new Promise<string>((resolve) => {
        const token = `token ${++calls}`;
        env.timers.after(delayMs, () => resolve(token));
      });
    return { env, client: env.connect({ credentials }), calls: () => calls };
  }

  test.each([3500, 7000])(
    'that takes %d ms is awaited before the socket opens',
    async (delayMs) => {
      const { env, client, calls } = connect(delayMs);
      await env.advance(delayMs - 1);
      expect(env.sockets).toEqual([]);
      await env.advance(1);
      env.socket.handshake();
      expect([client.connected, calls()]).toEqual([true, 1]);
    },
  );

  test('is called again if it hangs', async () => {
    const { env, calls } = connect(1e9);
    await env.advance(11_000);
    expect(calls()).toBe(2);
  });

  test('is called for each login, but not for each attempt of an outage', async () => {
    const { env, calls } = connect(0);
    await env.advance(0);
    env.socket.handshake();
    await refuseFor(env, 15_000);
    expect([env.sockets.length > 20, calls()]).toEqual([true, 3]);
  });
});

describe('behind a large value, a call that times out', () => {
  async function setUp(hidesProgress: boolean, isUpload = false) {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake({}, 1_000_000);
    const socket = Object.assign(env.socket, { hidesProgress });
    const options = { timeoutMs: 40_000 };
    if (isUpload) track(client.set('large', 'v'.repeat(100_000), options));
    else track(client.get('large', options));
    track(client.get('small'));
    return { env, socket };
  }

  test('drops the connection only once no bytes arrive', async () => {
    const { env, socket } = await setUp(false);
    for (let n = 0; n < 20; n++) {
      await env.advance(1000);
      socket.events.onProgress();
    }
    expect(socket.terminated).toBe(false);
    await env.advance(7000);
    expect(socket.terminated).toBe(true);
  });

  test.each([
    ['a download in a browser', true, false],
    ['an upload', false, true],
  ])('drops it only after %s has timed out too', async (_, hidesProgress, isUpload) => {
    const { env, socket } = await setUp(hidesProgress, isUpload);
    await env.advance(39_000);
    expect(socket.terminated).toBe(false);
    await env.advance(8000);
    expect(socket.terminated).toBe(true);
  });
});
