/** Clears and nodes with data directories that return to a cluster, or enter one. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { bySet } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { NO_IO_THREADS } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const STRATEGIES = bySet({ ci: ['multi-master'], nightly: ['multi-master', 'primary-replica'] });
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
    // A node that learns of its removal stays out, so c is down by then.
    await c.stop('SIGTERM');
    await fetch(`${a.httpUrl}/cache/cluster/nodes/c?force`, { method: 'DELETE' });
    await waitForMembers([0, 1]);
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

it('only an empty node is added, and its past removes no keys, also after a restart', async () => {
  const folder = tempDir();
  const flags = (name: string) => ['--data-dir', join(folder, name), ...NO_IO_THREADS];
  const cluster = await TestCluster.prepare(flags, 3);
  const [a, b, c] = await Promise.all([0, 1, 2].map((n) => cluster.launch(n, [])));
  const clear = (n: number) => withClient(cluster.at(n), (client) => client.clear());
  const add = (n: number) =>
    orlop(['cluster', 'add', `127.0.0.1:${cluster.ports[n]}`, '--url', cluster.at(0).url]);
  await cluster.waitUntilReady();
  await cluster.put(2, 'own', 'v');
  await statusesOf((key) => cluster.put(0, key, key));
  await statusesOf((key) => cluster.put(1, key, 'tried'));
  await cluster.put(1, 'tried', 'v');
  const refusal = 'the node has keys in database 0, and only an empty node can join';
  expect((await add(1)).stderr).toContain(refusal);
  await clear(1);
  // These deletes leave no tombstones, but the log has them.
  await statusesOf((key) => cluster.put(1, key, 'tried again'));
  await withClient(cluster.at(1), (client) => Promise.all(KEYS.map((key) => client.del(key))));
  expect(await add(1)).toMatchObject({ code: 0 });
  await cluster.waitForTopology([0, 1]);
  await cluster.waitUntilReady([0, 1]);

  // Without its peer, the node can have the keys only from its own log.
  await Promise.all([a?.stop('SIGTERM'), b?.stop('SIGTERM')]);
  await cluster.launch(1, []);
  await expect.poll(() => Promise.all(KEYS.map((key) => cluster.get(1, key)))).toEqual(KEYS);
  expect(await cluster.get(1, 'tried')).toBeUndefined();
  await cluster.launch(0, []);
  await cluster.waitUntilReady([0, 1]);

  // A node that has a log but no cluster state joins without forming a cluster first.
  await c?.stop('SIGTERM');
  for (const file of ['cluster.memory', 'cluster.raft']) rmSync(join(folder, 'c', file));
  const waiting = await cluster.launch(2, cluster.ports.slice(0, 2));
  await expect
    .poll(async () => (await fetch(`${waiting.httpUrl}/readyz`)).text())
    .toContain(refusal);
  expect(waiting.output()).toContain('refusing to join a cluster');
});
