/** The connections that a client uses for locks. */
import { expect, test } from 'vitest';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_LOCK, OP_SET, RESPONSE_VERSION } from '../../../src/protocol/wire.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, type FakeSocket, track } from './support/fakeEnvironment.js';

const locksOn = (socket: FakeSocket) =>
  socket.requests().filter(({ opcode }) => opcode === OP_LOCK);

/** Grants the latest lock request of a socket, if it has a new one. */
function grant(socket: FakeSocket): void {
  const id = locksOn(socket).at(-1)?.id;
  socket.frames.length = 0;
  const fields = { status: STATUS.OK, flags: RESPONSE_VERSION, version: 1n };
  if (id !== undefined) socket.respond({ id, opcode: OP_LOCK, ...fields });
}

async function serve(env: FakeEnvironment, socket: FakeSocket, spanMs: number): Promise<void> {
  for (let ms = 0; ms < spanMs; ms += 250) {
    await env.advance(250);
    await env.tick();
    grant(socket);
    await env.tick();
  }
}

async function connectToTwoNodes() {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const shards = [{ generation: 1, founder: '0'.repeat(16) }];
  nodes.topology = { ...nodes.topology, shards };
  return { env, nodes, client: await nodes.connect() };
}

async function twoNodes() {
  const { env, nodes, client } = await connectToTwoNodes();
  track(client.lock('job'));
  nodes.handshake('a');
  await env.tick();
  return { env, nodes };
}

test('a lock is acquired and renewed while the writes of its client are stuck', async () => {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake({ maxInFlightCalls: 1, timeoutMs: 60_000 });
  const data = env.socket;
  for (const key of 'abc') track(client.set(key, 'v'));
  const lock = client.lock('job', { ttl: '3s' });
  env.socket.handshake();
  await serve(env, env.socket, 6_000);
  expect((await lock).signal.aborted).toBe(false);
  expect(data.requests().map(({ opcode }) => opcode)).toEqual([OP_SET]);
});

test('a lock uses the connection of the other calls if it can get none of its own', async () => {
  const env = new FakeEnvironment();
  const client = env.connectAndHandshake();
  const data = env.socket;
  const lock = track(client.lock('job', { ttl: '3s' }));
  await serve(env, data, 2_000);
  expect(lock.value).toMatchObject({ token: 1n });
});

test('a node that holds the response to a waiter is left only once that is overdue', async () => {
  const { env, nodes } = await twoNodes();
  expect(locksOn(nodes.socket('a'))).toHaveLength(1);
  const socketsToB = (): number => env.sockets.filter(({ url }) => url.includes(':7002')).length;
  await env.advance(1_100);
  expect(socketsToB()).toBe(0);
  await env.advance(500);
  expect(socketsToB()).toBe(1);
});

test('the first lock avoids a node that other calls have found silent', async () => {
  const { env, nodes, client } = await connectToTwoNodes();
  track(client.set(nodes.keysOf('a', 1)[0] ?? '', 'v'));
  await env.advance(300);
  track(client.lock('job'));
  nodes.handshake('b');
  await env.tick();
  expect(locksOn(nodes.socket('b'))).toHaveLength(1);
});

test('a topology that arrives on the connection of a lock is used for all calls', async () => {
  const { env, nodes } = await twoNodes();
  const version = nodes.topology.version + 1;
  nodes.push('a', { ...nodes.topology, version });
  expect(env.events.at(-1)).toMatchObject({ type: 'topology', version });
});
