/** A Redis client that never waits for its replies, on a node that forwards its commands. */
import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

it('a pipeline on one key does not fall behind for good after a change of the routes', async () => {
  const cluster = new ScriptedCluster('a', 'b', 'c', 'd');
  const { world } = cluster;
  world.run(8 * SECOND_MS);
  const key = cluster.keyWithOwners('a', 'b', 'c');
  const socket = new RespSocket(cluster, 'd');
  await socket.send(['set', key, '0']);
  for (let ms = 0; ms < 200; ms++) {
    // Any change of the view empties the route table.
    if (ms === 50) cluster.node('d').view.setRespPorts(new Map([['a', { cluster: 1 }]]));
    for (let n = 0; n < 4; n++) socket.write(['incr', key]);
    world.run(1);
    await setImmediate();
  }
  world.run(30);
  expect(await new RespSocket(cluster, 'a').send(['get', key])).toBe('$3 800');
});
