/** Calls about many keys of which a node that cannot be reached owns a part. */
import { expect, test } from 'vitest';
import { TURN } from '../../../src/client/batchCall.js';
import { Nodes } from './support/nodes.js';
import { fateOf, World } from './support/world.js';

/** More than a node is told in one turn. */
const KEYS = 3 * TURN;

test('go to other owners where nothing was sent, and only there', async () => {
  const world = new World();
  const nodes = new Nodes(world, ['a', 'b'], 2);
  const client = await nodes.connect({ timeoutMs: 60_000 });
  const keys = Array.from({ length: KEYS }, (_, n) => `key:${n}`);
  const fate = fateOf(client.setMany(keys.map((key) => [key, 1])));
  const asked: string[] = [];
  const serve = async (): Promise<void> => {
    for (let turn = 0; turn < KEYS / TURN + 2; turn++) {
      await world.tick();
      const requests = nodes.asked('a');
      nodes.socket('a').frames.length = 0;
      if (requests.length > 0) nodes.socket('a').responseTo(requests);
      asked.push(...requests.map(({ key }) => key));
    }
  };
  await serve();
  expect(fate.state).toBe('open');
  await world.pass(300);
  await serve();
  expect(fate.value).toBe(KEYS);
  expect(asked.sort()).toEqual(keys.sort());
  nodes.greet('b');
  await world.tick();
  expect(nodes.asked('b')).toEqual([]);
});
