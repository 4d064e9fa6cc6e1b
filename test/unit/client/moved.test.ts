/** Nodes that come back at other addresses than a client knows. */
import { expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { applied } from '../../../src/cluster/topology/change.js';
import type { Member } from '../../../src/cluster/topology/configuration.js';
import { members, Nodes, SEED } from './support/nodes.js';
import { fateOf, World } from './support/world.js';

/** Two nodes, and a client that is connected to both and has a key of the second. */
async function stage(): Promise<{ world: World; nodes: Nodes; client: Client; key: string }> {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b'], 1);
  const client = await nodes.connect({ connectTimeoutMs: 500, backoffMaxMs: 100 });
  const [key = ''] = nodes.keysOf('b', 1);
  expect(await nodes.readAnew(client, key, 'b')).toBe(key);
  return { world, nodes, client, key };
}

test('one that has moved is met there once the old connection is lost', async () => {
  const { world, nodes, client, key } = await stage();
  const old = nodes.socket('b');
  const b = { ...(members('a', 'b').at(-1) as Member), port: 7009 };
  nodes.configuration = applied(nodes.configuration, { kind: 'admit', member: b });
  nodes.push('a', nodes.configuration);
  await world.tick();
  old.events.closed(1006, '', undefined);
  expect(await nodes.readAnew(client, key, 'b')).toBe(key);
});

test('they are looked for where the program said while no known address answers', async () => {
  const { world, nodes, client, key } = await stage();
  nodes.socket('a').events.closed(1006, '', undefined);
  await world.pass(250);
  nodes.socket('b').events.closed(1006, '', undefined);
  const { length } = world.sockets;
  fateOf(client.get(key));
  await world.pass(3000);
  const hosts = world.sockets.slice(length).map(({ url }) => new URL(url).hostname);
  expect(hosts).toContain(SEED);
});
