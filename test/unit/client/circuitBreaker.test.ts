/** `getOrSet` does not wait for a node that has failed, and uses it again once it responds. */
import { expect, test } from 'vitest';
import { type Client, createClient } from '../../../src/client/client.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, type FakeSocket, track } from './support/fakeEnvironment.js';

const refuse = (socket: FakeSocket): void => socket.events.onClose(1006, '', undefined);

/** Calls `getOrSet`, and returns what it has resolved to without any time passing. */
async function immediateResult(env: FakeEnvironment, client: Client): Promise<unknown> {
  const result = track(client.getOrSet('k', () => 'loaded'));
  await env.tick();
  return result.value;
}

async function expectCacheIsUsed(env: FakeEnvironment, client: Client): Promise<void> {
  const result = track(client.getOrSet('k', () => 'loaded'));
  await env.tick();
  env.socket.respondTo(env.socket.requests().slice(-1), () => 'cached');
  await env.tick();
  expect(result.value).toBe('cached');
}

test('opens when the connection is refused, and closes with the next handshake', async () => {
  const env = new FakeEnvironment();
  const client = env.connect();
  const [first, plain] = [track(client.getOrSet('k', () => 'first')), track(client.get('k'))];
  await env.tick();
  expect(first.state).toBe('pending');
  refuse(env.socket);
  await env.tick();
  expect([first.value, plain.state]).toEqual(['first', 'pending']);
  expect(await immediateResult(env, client)).toBe('loaded');
  await env.advance(100);
  expect(env.sockets).toHaveLength(2);
  expect(await immediateResult(env, client)).toBe('loaded');
  env.socket.handshake();
  await expectCacheIsUsed(env, client);
});

test('opens when a call times out, and closes with the late response', async () => {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake({ timeoutMs: 200 });
  const first = track(client.getOrSet('k', () => 'first'));
  await env.advance(200);
  expect(first.value).toBe('first');
  expect(await immediateResult(env, client)).toBe('loaded');
  expect(env.socket.requests()).toHaveLength(1);
  env.socket.respondTo(env.socket.requests());
  await expectCacheIsUsed(env, client);
});

test('opens when a call times out during the handshake', async () => {
  const env = new FakeEnvironment();
  const client = env.connect({ timeoutMs: 200 });
  track(client.get('other'));
  await env.advance(200);
  expect(await immediateResult(env, client)).toBe('loaded');
  env.socket.handshake();
  await expectCacheIsUsed(env, client);
});

test('stays closed until every seed URL has failed', async () => {
  const env = new FakeEnvironment();
  const client = createClient(env.runtime, ['ws://one:1', 'ws://two:1'], {});
  const result = track(client.getOrSet('k', () => 'loaded'));
  refuse(env.socket);
  await env.advance(50);
  expect(result.state).toBe('pending');
  refuse(env.socket);
  await env.tick();
  expect(result.value).toBe('loaded');
});

test('in a cluster, the loader runs at once only when no node is left', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect();
  const [key = ''] = nodes.keysOf('b', 1);
  await nodes.connectAndRead(client, key, 'b');
  refuse(nodes.socket('b'));
  const result = track(client.getOrSet(key, () => 'loaded'));
  await env.tick();
  expect(nodes.received('a')).toMatchObject([{ key }]);
  refuse(nodes.socket('a'));
  await env.tick();
  expect(result.value).toBe('loaded');
  // That was the seed connection. The member's own address has not been tried yet.
  track(client.get(key));
  refuse(nodes.socket('a'));
  expect(await immediateResult(env, client)).toBe('loaded');
});

test('a hedged call that times out opens the breaker of every node that it tried', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect({ timeoutMs: 200 });
  const [key = ''] = nodes.keysOf('b', 1);
  await nodes.connectAndRead(client, key, 'b');
  const next = () => client.getOrSet(key, () => 'second');
  const result = track(client.getOrSet(key, () => 'first').then(next));
  await env.advance(205);
  expect(result.value).toBe('second');
});

test('in a cluster, an overdue connection attempt is not waited for again', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect({ timeoutMs: 200 });
  refuse(nodes.socket('a'));
  const first = track(client.getOrSet('k', () => 'first'));
  await env.advance(205);
  expect(first.value).toBe('first');
  expect(await immediateResult(env, client)).toBe('loaded');
});

test('a loaded value that cannot be stored is refused while the breaker is open too', async () => {
  const env = new FakeEnvironment();
  const client = env.connect();
  refuse(env.socket);
  const load = () => ({ user: Promise.resolve(7) });
  const results = [track(client.getOrSet('k', load)), track(client.getOrSet('k', load))];
  await env.tick();
  expect(results.map(({ state }) => state)).toEqual(['rejected', 'rejected']);
});
