/** A decommissioned node returns with its old data directory after the cache was cleared. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { byTier } from '../../support/tier.js';
import { TestCluster } from '../support/testCluster.js';

const STRATEGIES = byTier({ ci: ['multi-master'], nightly: ['multi-master', 'primary-replica'] });
const KEYS = Array.from({ length: 50 }, (_, n) => `key${n}`);

/** The distinct statuses of one request for each key. */
async function statusesOf(send: (key: string) => Promise<number>): Promise<number[]> {
  return [...new Set(await Promise.all(KEYS.map(send)))];
}

it.each(STRATEGIES)(
  'cleared keys stay cleared although the other nodes have restarted (%s)',
  async (strategy) => {
    const folder = tempDir();
    const cluster = await TestCluster.start((name) => [
      ...['--strategy', strategy, '--data-dir', join(folder, name)],
    ]);
    const waitForMembers = async (nodes: number[]): Promise<void> => {
      await cluster.waitForTopology(nodes);
      await cluster.waitUntilReady(nodes);
    };
    const [a, b, c] = cluster.abc;
    await cluster.waitUntilReady();
    await expect.poll(() => statusesOf((key) => cluster.put(0, key, key, 'all'))).toEqual([204]);
    await fetch(`${a.httpUrl}/cache/cluster/nodes/c?force`, { method: 'DELETE' });
    await waitForMembers([0, 1]);
    await c.stop('SIGTERM');
    const client = connect(a.url);
    await client.clear();
    await client.close();
    await expect.poll(() => statusesOf((key) => cluster.status(1, key))).toEqual([404]);
    await Promise.all([a, b].map((server) => server.stop('SIGTERM')));
    await Promise.all([cluster.launch(0), cluster.launch(1)]);
    await waitForMembers([0, 1]);
    await cluster.launch(2);
    await waitForMembers([0, 1, 2]);
    for (const level of ['one', 'all'])
      await expect.poll(() => statusesOf((key) => cluster.status(2, key, level))).toEqual([404]);
  },
);
