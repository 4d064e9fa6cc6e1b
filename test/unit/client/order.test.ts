/** A call follows its client's earlier write of the key, and an abort takes it out of the line. */
import { getEventListeners } from 'node:events';
import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_CLEAR, OP_DELETE, OP_GET, OP_SET } from '../../../src/protocol/wire.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

const TOKEN = 'a'.repeat(16);
const sent = (env: FakeEnvironment): unknown[] =>
  env.socket.requests().map(({ opcode, key }) => [opcode, key]);

test.each<[string, (client: Client, key: string) => Promise<unknown>]>([
  ['get', (client, key) => client.get(key)],
  ['getMany', (client, key) => client.getMany([Buffer.from(key)])],
  ['getOrSet', (client, key) => client.getOrSet(key, () => 1)],
])('%s passes a large batch of writes only for another key', async (_, read) => {
  const positionOf = async (key: string): Promise<number> => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    track(client.setMany(Array.from({ length: 9000 }, (_, n) => [`key ${n}`, ''])));
    track(read(client, key));
    await env.tick().then(() => env.tick());
    return env.socket.requests().findIndex(({ opcode }) => opcode === OP_GET);
  };
  expect([await positionOf('key 8999'), await positionOf('other')]).toEqual([9000, 8192]);
});

test('under chain replication, a read goes to the node that has a write of its key', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  nodes.topology = { ...nodes.topology, strategy: 'chain' };
  const client = await nodes.connect();
  const [key = ''] = nodes.keysOf('a', 1);
  track(client.touch(nodes.keysOf('b', 1)[0] ?? '', 'never'));
  nodes.handshake('b');
  await env.tick();
  nodes.socket('b').respondTo(nodes.received('b'));
  track(client.set(key, 'new'));
  track(client.get(key));
  await env.tick();
  expect(nodes.received('a').map(({ opcode }) => opcode)).toEqual([OP_SET, OP_GET]);
  // Neither does the read leave a silent node, nor does a later one avoid it.
  await env.advance(1000);
  track(client.getMany([key]));
  await env.advance(300);
  expect(nodes.received('b').map(({ opcode }) => opcode)).not.toContain(OP_GET);
  nodes.socket('a').respondTo(nodes.received('a'));
  await env.tick();
  track(client.get(key));
  await env.tick();
  expect(nodes.received('b').at(-1)).toMatchObject({ opcode: OP_GET, key });
});

test('a read leaves a silent node whose write is of another key, or has timed out', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect();
  await nodes.connectAndRead(client, nodes.keysOf('b', 1)[0] ?? '', 'b');
  const [written, other] = ['1', '2'].map((it) => `{${nodes.keysOf('a', 1)[0]}}${it}`) as [
    string,
    string,
  ];
  track(client.set(written, 'new', { timeoutMs: 1000 }));
  for (const key of [written, other]) track(client.get(key));
  const moved = async (ms: number): Promise<string[]> => {
    await env.advance(ms);
    const requests = nodes.received('b').slice(2);
    return requests.map(({ key }) => key);
  };
  expect(await moved(300)).toEqual([other]);
  nodes.socket('b').respondTo(nodes.received('b').slice(2));
  expect([await moved(600), await moved(200)]).toEqual([[other], [other, written]]);
});

describe.each<[string, (client: Client) => Promise<unknown>]>([
  ['set', (client) => client.set('k', 1, { tags: ['t'] })],
  ['setMany', (client) => client.setMany([['k', 1]], { tags: ['t'] })],
])('while %s reads the tokens of its tags', (_, write) => {
  test('the calls for its key wait in order, and others pass', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    for (const call of [write(client), client.getMany(['k']), client.del('k')]) track(call);
    track(client.get('other'));
    track(client.clear());
    await env.tick();
    env.socket.respondTo(env.socket.requests().slice(0, 1), () => TOKEN);
    await env.tick().then(() => env.tick());
    expect(sent(env)).toEqual([
      [OP_GET, 'orlop:tag:t'],
      [OP_GET, 'other'],
      [OP_SET, 'k'],
      [OP_GET, 'k'],
      [OP_DELETE, 'k'],
      [OP_CLEAR, ''],
    ]);
  });

  test('close waits for it', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const [written, closed] = [track(write(client)), track(client.close())];
    for (let step = 0; step < 2; step++) {
      await env.tick().then(() => env.tick());
      env.socket.respondTo(env.socket.requests().slice(-1), () => TOKEN);
    }
    await env.tick();
    expect([written.state, closed.state]).toEqual(['fulfilled', 'fulfilled']);
  });

  test('a waiting call keeps its own deadline', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    track(write(client));
    const read = track(client.get('k', { timeoutMs: 100 }));
    await env.advance(100);
    expect(read.error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
  });

  test('an invalidation keeps it from creating a token', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    track(write(client));
    track(client.invalidateTags(['t']));
    await env.tick();
    const id = env.socket.requests()[0]?.id ?? -1;
    env.socket.respond({ id, opcode: OP_GET, status: STATUS.NOT_FOUND });
    await env.tick().then(() => env.tick());
    expect(sent(env).slice(2)).toEqual([[OP_SET, 'k']]);
  });
});

describe('a signal', () => {
  const REASON = new Error('the caller has gone');
  type Call = (client: Client, options: { signal: AbortSignal }) => Promise<unknown>;
  const CALLS: Record<string, Call> = {
    get: (client, options) => client.get('k', options),
    'get with tags': (client, options) => client.get('k', { ...options, tags: ['t'] }),
    set: (client, options) => client.set('k', 1, options),
    'set with tags': (client, options) => client.set('k', 1, { ...options, tags: ['t'] }),
    setMany: (client, options) => client.setMany([['k', 1]], options),
    incr: (client, options) => client.incr('k', 1, options),
    rateLimit: (client, options) => client.rateLimit('k', { ...options, limit: 1, window: 1 }),
    invalidateTags: (client, options) => client.invalidateTags(['t'], options),
    scan: (client, options) => client.scan(options).next(),
    clear: (client, options) => client.namespace('n').clear(options),
    call: (client, options) => client.call('SCARD', 'k', options),
    'strong.set': (client, options) => client.strong.set('k', 1, options),
    'strong.scan': (client, options) => client.strong.scan(options).next(),
    ping: (client, options) => client.ping(options),
  };
  const SHARED: Record<string, Call> = {
    getOrSet: (client, options) => client.getOrSet('k', () => 1, options),
    getOrSetMany: (client, options) => client.getOrSetMany(['k'], () => ({}), options),
    publish: (client, options) => client.publish('c', 1, options),
    subscribe: (client, options) => client.subscribe('c', () => {}, options),
    watch: (client, options) => client.watch('', options).next(),
  };

  test.each(Object.entries({ ...CALLS, ...SHARED }))('ends %s', async (name, call) => {
    const env = new FakeEnvironment();
    const client = env.connect({ nearCache: {} });
    const { socket } = env;
    const controller = new AbortController();
    const options = { signal: controller.signal };
    const pending = track(call(client, options));
    await env.tick();
    controller.abort(REASON);
    const late = track(call(client, options));
    await env.tick();
    expect([pending.error, late.error]).toEqual([REASON, REASON]);
    socket.handshake();
    await env.tick();
    if (name in CALLS) expect(socket.requests()).toEqual([]);
    expect(client.stats.errors).toBe(0);
  });

  test('has one listener for many calls, and none after them', async () => {
    const env = new FakeEnvironment();
    const client = env.connectAndHandshake();
    const { signal } = new AbortController();
    for (let n = 0; n < 20; n++) track(client.get('k', { signal }));
    await env.tick();
    expect(getEventListeners(signal, 'abort')).toHaveLength(1);
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(getEventListeners(signal, 'abort')).toHaveLength(0);
  });

  test('must be one', async () => {
    const signal = new AbortController() as never;
    const read = new FakeEnvironment().connect().get('k', { signal });
    await expect(read).rejects.toThrow('signal must be an AbortSignal');
  });
});
