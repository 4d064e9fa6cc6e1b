/** The client checks which node it has reached before it sends anything else. */
import { describe, expect, test } from 'vitest';
import { createClient } from '../../../src/client/client.js';
import type { NodeIdentity } from '../../../src/protocol/hello.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_HELLO, OP_IDENTIFY } from '../../../src/protocol/wire.js';
import type { Topology } from '../../../src/topology/topology.js';
import { connectToFirst, FakeCluster, identityOf, SEED } from './support/fakeCluster.js';
import { FakeEnvironment, type FakeSocket, requestsIn, track } from './support/fakeEnvironment.js';

const withNewId = (topology: Topology): Topology => ({ ...topology, cluster: 'f'.repeat(16) });
const withNewName = (topology: Topology): Topology => ({ ...withNewId(topology), name: 'other' });
const opcodesOf = ({ frames }: FakeSocket): number[] =>
  frames.flatMap(requestsIn).map(({ opcode }) => opcode);
const lose = (socket: FakeSocket): void => socket.events.onClose(1006, '', undefined);

/** A client that is connected to node a, and a key whose first owner is the last node. */
const setUp = (ids = ['a', 'b'], token?: string) =>
  connectToFirst(ids, 2, ids.at(-1) ?? '', { token });

const STRANGERS: [string, (topology: Topology) => NodeIdentity][] = [
  ['a cluster with another name', (topology) => identityOf('b', withNewName(topology))],
  ['another cluster with the same name', (topology) => identityOf('b', withNewId(topology))],
  ['another member', (topology) => identityOf('a', topology)],
  ['a node without a cluster', () => ({ node: 'b' })],
];

describe.each(STRANGERS)("when a member's address leads to %s", (_, strangerOf) => {
  test('it gets no request, and the calls go to another node', async () => {
    const { env, nodes, client, key } = await setUp();
    const result = track(client.set(key, 'v'));
    nodes.socket('b').handshake(1024, strangerOf(nodes.topology));
    await env.tick();
    expect(opcodesOf(nodes.socket('b'))).toEqual([OP_HELLO]);
    expect(nodes.socket('b').terminated).toBe(true);
    nodes.socket('a').respondTo(nodes.received('a'));
    await env.tick();
    expect(result.value).toBe(true);
  });

  test('it does not get the token', async () => {
    const { nodes, client, key } = await setUp(['a', 'b'], 'secret');
    track(client.set(key, 'v'));
    const socket = nodes.socket('b');
    socket.events.onOpen();
    socket.respondTo(socket.requests(), () => JSON.stringify(strangerOf(nodes.topology)));
    expect(opcodesOf(socket)).toEqual([OP_IDENTIFY]);
    expect(socket.terminated).toBe(true);
  });

  test('a reconnection is checked too, until the member is back', async () => {
    const { env, nodes, client, key } = await setUp();
    await nodes.connectAndRead(client, key, 'b');
    lose(nodes.socket('b'));
    await env.advance(500);
    nodes.socket('b').handshake(1024, strangerOf(nodes.topology));
    expect(opcodesOf(nodes.socket('b'))).toEqual([OP_HELLO]);
    await env.advance(500);
    nodes.handshake('b');
    track(client.get(key));
    await env.tick();
    expect(nodes.received('b')).toMatchObject([{ key }]);
  });
});

test('a node that refuses IDENTIFY does not get the token', async () => {
  const { nodes, client, key } = await setUp(['a', 'b'], 'secret');
  track(client.set(key, 'v'));
  const socket = nodes.socket('b');
  socket.events.onOpen();
  socket.respond({ id: 0, opcode: OP_IDENTIFY, status: STATUS.UNAUTHENTICATED });
  expect(opcodesOf(socket)).toEqual([OP_IDENTIFY]);
  expect(socket.terminated).toBe(true);
});

test('a member that confirms its identity gets the token', async () => {
  const { nodes, client, key } = await setUp(['a', 'b'], 'secret');
  track(client.set(key, 'v'));
  const socket = nodes.socket('b');
  const body = JSON.stringify(identityOf('b', nodes.topology));
  socket.events.onOpen();
  socket.respond({ id: 0, opcode: OP_IDENTIFY, status: STATUS.OK, body });
  expect(opcodesOf(socket)).toEqual([OP_IDENTIFY, OP_HELLO]);
  socket.respond({ id: 0, opcode: OP_HELLO, status: STATUS.OK, body });
  expect(socket.requests().at(-1)).toMatchObject({ key });
});

test('a member that moves to another cluster is disconnected', async () => {
  const { env, nodes, client, key } = await setUp();
  await nodes.connectAndRead(client, key, 'b');
  nodes.push('b', withNewId(nodes.topology));
  expect(nodes.socket('b').terminated).toBe(true);
  track(client.get(key));
  await env.tick();
  expect(nodes.received('a')).toMatchObject([{ key }]);
});

describe('a seed URL', () => {
  /** Fails all members and returns the client's new connection to the seed URL. */
  async function loseCluster() {
    const fixture = await setUp();
    const { env, nodes, client, key } = fixture;
    const isSeed = ({ url }: FakeSocket): boolean => url.includes(SEED);
    lose(nodes.socket('a'));
    const result = track(client.set(key, 'v'));
    for (const id of ['b', 'a']) lose(nodes.socket(id));
    await env.advance(25);
    return { ...fixture, result, seed: env.sockets.filter(isSeed)[1] as FakeSocket };
  }

  test('leads to a restarted cluster once all known members have failed', async () => {
    const { env, nodes, result, seed } = await loseCluster();
    expect(nodes.socket('a')).toBe(seed);
    nodes.handshake('a', withNewId(nodes.topology));
    await env.advance(300);
    seed.respondTo(seed.requests().slice(1));
    await env.tick();
    expect(result.value).toBe(true);
  });

  test('does not lead to a cluster with another name', async () => {
    const { env, nodes, seed } = await loseCluster();
    seed.handshake(1024, identityOf('a', withNewName(nodes.topology)));
    await env.advance(100);
    expect(opcodesOf(seed)).toEqual([OP_HELLO]);
  });

  test('does not lead to a new cluster after a known member has returned', async () => {
    const { env, nodes, seed } = await loseCluster();
    await env.advance(100);
    nodes.handshake('b');
    seed.handshake(1024, identityOf('a', withNewId(nodes.topology)));
    await env.advance(100);
    expect(seed.requests()).toEqual([]);
  });

  test('of a single node may have a new cluster id, but not a new name', async () => {
    const { env, nodes, client, key } = await setUp(['a']);
    lose(nodes.socket('a'));
    const result = track(client.get(key));
    await env.advance(100);
    nodes.socket('a').handshake(1024, identityOf('a', withNewName(nodes.topology)));
    expect(opcodesOf(nodes.socket('a'))).toEqual([OP_HELLO]);
    const message = expect.stringContaining('belongs to the cluster "other"');
    expect(env.events.at(-1)).toMatchObject({ type: 'disconnected', error: { message } });
    await env.advance(100);
    nodes.handshake('a', withNewId(nodes.topology));
    await env.tick();
    nodes.socket('a').respondTo(nodes.received('a'));
    await env.tick();
    expect(result.value).toBe(key);
  });

  test('is checked on the first connection if the cluster is named', async () => {
    const env = new FakeEnvironment();
    const { topology } = new FakeCluster(env, ['a'], 1);
    const client = createClient(env.runtime, ['ws://x:1', 'ws://y:1'], { cluster: topology.name });
    track(client.get('k'));
    env.socket.handshake(1024, identityOf('a', withNewName(topology)));
    expect(opcodesOf(env.socket)).toEqual([OP_HELLO]);
    await env.advance(50);
    env.socket.handshake(1024, identityOf('a', topology));
    expect(client.connected).toBe(true);
  });
});
