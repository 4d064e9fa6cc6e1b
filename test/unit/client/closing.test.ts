/** Behaviour of a cluster client while `close` drains its calls. */
import { expect, test } from 'vitest';
import { createClient } from '../../../src/client/client.js';
import { STATUS } from '../../../src/protocol/status.js';
import { connectToFirst, FakeCluster, SEED } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

/** Three nodes, two owners per key, a client connected to node a, and a key that a owns first. */
const setUp = () => connectToFirst(['a', 'b', 'c'], 2, 'a');

/** Advances time and asserts that no second connection was opened. */
async function advanceWithoutConnecting(env: FakeEnvironment, spanMs: number): Promise<void> {
  await env.advance(spanMs);
  expect(env.sockets.length).toBe(1);
}

test('a slow read is not hedged on a node that needs a new connection', async () => {
  const { env, nodes, client, key } = await setUp();
  const results = [track<unknown>(client.get(key)), track<unknown>(client.getMany([key]))];
  await env.tick();
  const closing = track(client.close());
  await advanceWithoutConnecting(env, 1000);
  expect(results.map(({ state }) => state)).toEqual(['pending', 'pending']);
  nodes.socket('a').respondTo(nodes.received('a'));
  await advanceWithoutConnecting(env, 60_000);
  expect(results.map(({ value }) => value)).toEqual([key, [key]]);
  expect(closing.state).toBe('fulfilled');
  expect(env.keepsProcessAlive).toBe(false);
});

test('a rejected write does not fail over', async () => {
  const { env, nodes, client, key } = await setUp();
  const results = [track<unknown>(client.set(key, 1)), track<unknown>(client.setMany([[key, 1]]))];
  await env.tick();
  const closing = track(client.close());
  const status = STATUS.SHUTTING_DOWN;
  nodes
    .socket('a')
    .respond(...nodes.received('a').map(({ id, opcode }) => ({ id, opcode, status })));
  await advanceWithoutConnecting(env, 10);
  for (const { error } of results) expect(error).toMatchObject({ code: 'CLOSED' });
  expect(closing.state).toBe('fulfilled');
  await advanceWithoutConnecting(env, 60_000);
  expect(env.keepsProcessAlive).toBe(false);
});

test('a read survives although its second owner accepts no more calls', async () => {
  const { env, nodes, client, key } = await setUp();
  const [, second = ''] = nodes.ownersOf(key);
  const [other = ''] = nodes.keysOf(second, 1);
  expect(await nodes.connectAndRead(client, other, second)).toBe(other);
  const results = [track(client.get(key)), track(client.get(other))];
  await env.tick();
  const closing = track(client.close());
  await env.advance(1000);
  expect(results.map(({ state }) => state)).toEqual(['pending', 'pending']);
  for (const id of ['a', second]) nodes.socket(id).respondTo(nodes.received(id).slice(-1));
  await env.tick();
  expect(results.map(({ value }) => value)).toEqual([key, other]);
  expect(closing.state).toBe('fulfilled');
});

test('calls to nodes that are still connecting are delivered', async () => {
  const { env, nodes, client } = await setUp();
  const keys = ['a', 'b', 'c'].flatMap((id) => nodes.keysOf(id, 1));
  const results = keys.map((key) => track(client.set(key, 1)));
  await env.tick();
  const closing = track(client.close());
  for (const id of ['b', 'c']) nodes.handshake(id);
  for (const id of ['a', 'b', 'c']) nodes.socket(id).respondTo(nodes.received(id));
  await env.tick();
  expect(results.map(({ value }) => value)).toEqual([true, true, true]);
  expect(closing.state).toBe('fulfilled');
});

test('without a topology yet, all calls go to the seed node', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b', 'c'], 2);
  const client = createClient(env.runtime, `ws://${SEED}:7001`, {});
  const results = nodes.keysOf('b', 3).map((key) => track(client.set(key, 1)));
  const closing = track(client.close());
  nodes.handshake('a');
  await env.tick();
  nodes.socket('a').respondTo(nodes.received('a'));
  await advanceWithoutConnecting(env, 10);
  expect(results.map(({ value }) => value)).toEqual([true, true, true]);
  expect(closing.state).toBe('fulfilled');
});

test('a new scan fails without contacting any node', async () => {
  const { env, client, key } = await setUp();
  void client.get(key);
  void client.close();
  const first = track(client.scan().next());
  await advanceWithoutConnecting(env, 10);
  expect(first.error).toMatchObject({ code: 'CLOSED' });
});

test.each([
  ['does not fail over', ['b', 'c']],
  ['opens no connection to its other owner', ['c', 'b']],
])('a call whose node is still connecting %s', async (_, owners) => {
  const { env, nodes, client } = await setUp();
  const names = Array.from({ length: 1000 }, (_, n) => `key:${n}`);
  const key = names.find((name) => `${nodes.ownersOf(name)}` === `${owners}`) ?? '';
  const results = [track<unknown>(client.incr(key)), track<unknown>(client.delMany([key]))];
  await env.tick();
  const { length } = env.sockets;
  const closing = track(client.close());
  await env.advance(60_000);
  for (const { error } of results) expect(error).toMatchObject({ code: 'CLOSED', outcome: 'none' });
  expect(closing.state).toBe('fulfilled');
  expect(env.sockets.length).toBe(length);
  expect(env.keepsProcessAlive).toBe(false);
});
