/** All connections of a client share one view of which nodes are alive. */
import { describe, expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { OP_GET, OP_PING, OP_SET } from '../../../src/protocol/wire.js';
import { FakeCluster, identityOf } from './support/fakeCluster.js';
import { FakeEnvironment, type FakeSocket, track } from './support/fakeEnvironment.js';

const opcodesOf = (socket: FakeSocket): number[] => socket.requests().map(({ opcode }) => opcode);
const respondToLast = (socket: FakeSocket): void => socket.respondTo(socket.requests().slice(-1));

describe('with calls and a subscription on one node of a cluster', () => {
  async function setUp() {
    const env = new FakeEnvironment();
    const nodes = new FakeCluster(env, ['a', 'b'], 2);
    const client = await nodes.connect();
    await nodes.connectAndRead(client, nodes.keysOf('b', 1)[0] ?? '', 'b');
    const [calls, other] = [nodes.socket('a'), nodes.socket('b')];
    const subscribed = client.subscribe('news', () => {});
    const messages = env.socket;
    messages.handshake(1024, identityOf('a', nodes.topology));
    respondToLast(messages);
    await subscribed;
    return { env, client, calls, other, messages, key: nodes.keysOf('a', 1)[0] ?? '' };
  }

  test('the subscription leaves a node that is silent towards calls', async () => {
    const { env, client, messages, key } = await setUp();
    track(client.get(key));
    await env.advance(2400);
    expect(messages.terminated).toBe(true);
    expect(env.socket.url).not.toBe(messages.url);
  });

  test('the subscription stays if the node responds on its connection', async () => {
    const { env, client, messages, key } = await setUp();
    track(client.get(key));
    await env.advance(300);
    expect(opcodesOf(messages).at(-1)).toBe(OP_PING);
    respondToLast(messages);
    await env.advance(4000);
    expect(messages.terminated).toBe(false);
  });

  test.each<[string, (env: FakeEnvironment, messages: FakeSocket) => unknown]>([
    ['breaks', (_, messages) => messages.events.onClose(1006, '', undefined)],
    ['is silent', (env) => env.advance(8000)],
  ])('calls avoid the node when the subscription %s, until it responds', async (_, fail) => {
    const { env, client, calls, other, messages, key } = await setUp();
    await fail(env, messages);
    track(client.set(key, 'v'));
    await env.tick();
    expect([opcodesOf(calls).at(-1), opcodesOf(other).at(-1)]).toEqual([OP_PING, OP_SET]);
    respondToLast(calls);
    respondToLast(other);
    track(client.set(key, 'v'));
    await env.tick();
    expect(opcodesOf(calls).at(-1)).toBe(OP_SET);
  });

  test('a suspicion does not end a call that still has time', async () => {
    const { env, client, calls, messages, key } = await setUp();
    const write = track(client.set(key, 'v', { timeoutMs: 60_000 }));
    await env.tick();
    messages.events.onClose(1006, '', undefined);
    await env.advance(12_000);
    expect([write.state, calls.terminated]).toEqual(['pending', false]);
  });
});

describe.each<[string, (env: FakeEnvironment) => unknown]>([
  ['before its timers', (env) => (env.nowMs += 600_000)],
  ['after its timers', (env) => env.stall(600_000, () => {})],
  [
    'after the machine was suspended',
    (env) => {
      env.clock.nowMs = () => env.nowMs + 600_000;
      return env.advance(1250);
    },
  ],
])('when a thawed process calls %s', (_, freeze) => {
  async function thaw() {
    const env = new FakeEnvironment();
    const client: Client = env.connectAndHandshake({ timeoutMs: 1000 });
    const { socket } = env;
    await freeze(env);
    const results = [track<unknown>(client.set('k', 'v')), track(client.get('k'))];
    await env.tick();
    expect(opcodesOf(socket)).toEqual([OP_PING]);
    return { env, socket, results };
  }

  test('a connection that works is kept', async () => {
    const { env, socket } = await thaw();
    respondToLast(socket);
    await env.advance(500);
    expect(opcodesOf(socket)).toEqual([OP_PING, OP_SET, OP_GET]);
    expect(env.sockets).toHaveLength(1);
  });

  test('a dead connection is replaced, and no call fails', async () => {
    const { env, socket, results } = await thaw();
    await env.advance(300);
    expect(socket.terminated).toBe(true);
    env.socket.handshake();
    env.socket.respondTo(env.socket.requests());
    await env.tick();
    expect(results.map(({ value }) => value)).toEqual([true, 'k']);
  });
});
