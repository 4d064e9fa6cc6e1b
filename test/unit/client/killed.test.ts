/** What a client does while a node is gone that its cluster still counts on. */
import { expect, test } from 'vitest';
import type { Client } from '../../../src/client/client.js';
import { applied } from '../../../src/cluster/topology/change.js';
import { STATUS } from '../../../src/protocol/status.js';
import { Nodes } from './support/nodes.js';
import { fateOf, type SeenRequest, World } from './support/world.js';

interface Stage {
  readonly world: World;
  readonly nodes: Nodes;
  readonly client: Client;
}

/** Two nodes, both with all keys, and a client that is connected to both. */
async function stage(): Promise<Stage> {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b'], 2);
  const client = await nodes.connect({ timeoutMs: 2400 });
  const [key = ''] = nodes.keysOf('b', 1);
  expect(await nodes.readAnew(client, key, 'b')).toBe(key);
  for (const id of ['a', 'b']) nodes.socket(id).frames.length = 0;
  return { world, nodes, client };
}

/** Lets nodes refuse everything for a while, and returns what they were asked. */
async function refuse({ world, nodes }: Stage, spanMs: number): Promise<SeenRequest[]> {
  const asked: SeenRequest[] = [];
  for (const endMs = world.nowMs + spanMs; world.nowMs < endMs; await world.pass(5)) {
    for (const id of ['a', 'b', 'a']) {
      const requests = nodes.asked(id);
      nodes.socket(id).frames.length = 0;
      const responses = requests.map((one) => ({ ...one, status: STATUS.UNAVAILABLE }));
      if (responses.length > 0) nodes.socket(id).response(...responses);
      asked.push(...requests);
      await world.tick();
    }
  }
  return asked;
}

test.each([
  ['one key', (client: Client) => client.incr('k')],
  ['many keys', (client: Client) => client.setMany([['k', 1]], { ifAbsent: true })],
])('a call about %s that all nodes refuse is made ever less often', async (_, call) => {
  const all = await stage();
  const fate = fateOf<unknown>(call(all.client));
  // At first it is made again soon: most refusals pass.
  expect((await refuse(all, 100)).length).toBeGreaterThanOrEqual(6);
  expect((await refuse(all, 2000)).length).toBeLessThanOrEqual(20);
  // It need not wait where something has changed.
  const { nodes } = all;
  nodes.configuration = applied(nodes.configuration, { kind: 'weigh', id: 'b', weight: 2 });
  nodes.push('a', nodes.configuration);
  expect((await refuse(all, 5)).length).toBeGreaterThan(0);
  await refuse(all, 400);
  expect(fate.state).toBe('broken');
});

test('calls go to another node as soon as theirs refuses the connection', async () => {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b'], 2);
  const client = await nodes.connect();
  const [key = ''] = nodes.keysOf('b', 1);
  const fates = [fateOf<unknown>(client.get(key)), fateOf<unknown>(client.getMany([key]))];
  await world.tick();
  nodes.socket('b').events.closed(1006, '', undefined);
  await world.tick();
  nodes.socket('a').responseTo(nodes.asked('a'));
  await world.tick();
  expect(fates.map(({ value }) => value)).toEqual([key, [key]]);
});
