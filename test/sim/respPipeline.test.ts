import { expect, it } from 'vitest';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster } from './scriptedCluster.js';

it('a pipeline on one key does not fall behind for good after a change of the routes', async () => {
  const cluster = new ScriptedCluster('abcd');
  const { world } = cluster;
  const key = cluster.keyWithOwners('a', 'b', 'c');
  const socket = new RespSocket(cluster, 'd');
  await socket.send(['set', key, '0']);
  for (let ms = 0; ms < 200; ms++) {
    // Any change of the view empties the route table.
    if (ms === 50) cluster.node('d').view.setRespPorts(new Map([['a', { cluster: 1 }]]));
    for (let n = 0; n < 4; n++) socket.write(['incr', key]);
    await world.runAsync(1);
  }
  world.run(30);
  expect(await new RespSocket(cluster, 'a').send(['get', key])).toBe('$3 800');
});
