/** Request forwarding and repair on three nodes. */
import { setTimeout as wait } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { NO_FAULTS, waitForView } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

describe('three nodes', () => {
  it('forward requests for keys they do not own, and keep counters exact', async () => {
    const cluster = await TestCluster.start([...NO_FAULTS, '--replicas', '2']);
    const clients = cluster.servers.map(({ url }) => connect(url, { timeoutMs: 20_000 }));
    const sets = Array.from({ length: 300 }, (_, n) => clients[n % 3]?.set(`key ${n}`, n));
    await Promise.all(sets);
    await expect
      .poll(async () => {
        const gets = Array.from({ length: 300 }, (_, n) => clients[(n + 1) % 3]?.get(`key ${n}`));
        return (await Promise.all(gets)).filter((value, n) => value === n).length;
      })
      .toBe(300);
    const sums = Array.from({ length: 300 }, (_, n) => clients[n % 3]?.incr('counter'));
    expect(new Set((await Promise.all(sums)).map(Number)).size).toBe(300);
    await Promise.all(clients.map((client) => client.close()));
  });

  it('repair a node that restarts empty', async () => {
    const cluster = await TestCluster.start(['--replicas', '3']);
    for (let n = 0; n < 100; n++) await cluster.put(0, `old ${n}`, 'old');
    await cluster.at(2).stop('SIGKILL');
    await waitForView(cluster.at(0), 'a alive, b alive, c dead');
    for (let n = 0; n < 100; n++) await cluster.put(n % 2, `new ${n}`, 'new');
    expect(await cluster.del(0, 'old 0')).toBe(204);
    await cluster.launch(2);
    const missing = async (): Promise<number> => {
      let missing = 0;
      for (let n = 1; n < 100; n++) if ((await cluster.get(2, `old ${n}`)) !== 'old') missing++;
      for (let n = 0; n < 100; n++) if ((await cluster.get(2, `new ${n}`)) !== 'new') missing++;
      return missing;
    };
    await expect.poll(missing).toBe(0);
    expect(await cluster.get(2, 'old 0')).toBeUndefined();
    await wait(100);
    expect(await cluster.get(2, 'old 0', 'all')).toBeUndefined();
  });
});
