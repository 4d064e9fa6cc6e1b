/** Calls avoid a node that accepts a connection attempt or a request and never responds. */
import { describe, expect, test } from 'vitest';
import { type Client, createClient } from '../../../src/client/client.js';
import type { CallOptions, ClientOptions } from '../../../src/client/options.js';
import { OP_GET, OP_SET } from '../../../src/protocol/wire.js';
import { connectToFirst } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

type Call = (client: Client, key: string, options?: CallOptions) => Promise<unknown>;

const READS: [string, Call][] = [
  ['get', (client, key, options) => client.get(key, options)],
  ['getMany', (client, key, options) => client.getMany([key], options)],
];
const WRITES: [string, Call][] = [
  ['set', (client, key, options) => client.set(key, 'v', options)],
  ['setMany', (client, key, options) => client.setMany([[key, 'v']], options)],
];
const SHORT = { timeoutMs: 200 };

/** A client that is connected to node a only, and a key whose first owner is node b. */
const setUp = (options: ClientOptions = {}, replicas = 2) =>
  connectToFirst(['a', 'b'], replicas, 'b', options);

describe.each(READS)('%s', (_, read) => {
  test.each([1, 2])('waits for the owner until connecting is overdue (%d replicas)', async (n) => {
    const { env, nodes, client, key } = await setUp(SHORT, n);
    track(read(client, key));
    await env.tick();
    expect(nodes.received('a')).toEqual([]);
    await env.advance(100);
    expect(nodes.received('a')).toMatchObject([{ key }]);
    nodes.handshake('b');
    track(read(client, key));
    // The frame waits one tick for a response of node a.
    await env.tick();
    await env.tick();
    expect(nodes.received('b')).toMatchObject([{ key }]);
  });

  test('does not overtake a write that waits for the owner', async () => {
    const { env, nodes, client, key } = await setUp();
    track(client.set(key, 'v'));
    track(read(client, key));
    await env.tick();
    nodes.handshake('b');
    expect(nodes.received('b').map(({ opcode }) => opcode)).toEqual([OP_SET, OP_GET]);
  });

  test.each([
    ['the client', SHORT, {}],
    ['the call', {}, SHORT],
  ])('is hedged within a short timeout of %s', async (_, ofClient, ofCall) => {
    const { env, nodes, client, key } = await setUp(ofClient);
    await nodes.connectAndRead(client, key, 'b');
    track(read(client, key, ofCall));
    await env.advance(100);
    expect(nodes.received('a')).toMatchObject([{ key }]);
  });
});

describe.each(WRITES)('%s', (_, write) => {
  test('moves to another owner within a short timeout of the call', async () => {
    const { env, nodes, client, key } = await setUp();
    track(write(client, key, SHORT));
    await env.advance(100);
    expect(nodes.received('a')).toMatchObject([{ key }]);
  });

  test('no longer waits once the connection attempt is overdue', async () => {
    const { env, nodes, client, key } = await setUp(SHORT);
    track(write(client, key));
    await env.advance(40);
    track(write(client, key));
    await env.advance(10);
    expect(nodes.received('a')).toHaveLength(2);
    track(write(client, key));
    await env.tick();
    expect(nodes.received('a')).toHaveLength(3);
  });
});

test('a silent seed URL is given up within a short timeout', async () => {
  const env = new FakeEnvironment();
  createClient(env.runtime, ['ws://silent:1', 'ws://good:1'], SHORT);
  await env.advance(100);
  expect(env.socket.url).toBe('ws://good:1/v1');
});
