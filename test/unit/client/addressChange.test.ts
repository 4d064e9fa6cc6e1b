/** Nodes that come back at a different address. */
import { expect, test } from 'vitest';
import { applyChange } from '../../../src/topology/change.js';
import type { Member } from '../../../src/topology/topology.js';
import { connectToFirst, members, SEED } from './support/fakeCluster.js';
import { track } from './support/fakeEnvironment.js';

/** Two nodes, a client connected to both, and a key owned by the second. */
async function setUp() {
  const fixture = await connectToFirst(['a', 'b'], 1, 'b', {
    connectTimeoutMs: 500,
    backoffMaxMs: 100,
  });
  const { nodes, client, key } = fixture;
  expect(await nodes.connectAndRead(client, key, 'b')).toBe(key);
  return fixture;
}

test("the client uses a member's new address once the old connection is lost", async () => {
  const { env, nodes, client, key } = await setUp();
  const old = nodes.socket('b');
  const b = { ...(members('a', 'b').at(-1) as Member), port: 7009 };
  nodes.topology = applyChange(nodes.topology, { kind: 'admit', member: b });
  nodes.push('a', nodes.topology);
  await env.tick();
  old.events.onClose(1006, '', undefined);
  expect(await nodes.connectAndRead(client, key, 'b')).toBe(key);
});

test('the client falls back to the seed URLs when no member is reachable', async () => {
  const { env, nodes, client, key } = await setUp();
  nodes.socket('a').events.onClose(1006, '', undefined);
  await env.advance(250);
  nodes.socket('b').events.onClose(1006, '', undefined);
  const { length } = env.sockets;
  track(client.get(key));
  await env.advance(3000);
  const hosts = env.sockets.slice(length).map(({ url }) => new URL(url).hostname);
  expect(hosts).toContain(SEED);
});
