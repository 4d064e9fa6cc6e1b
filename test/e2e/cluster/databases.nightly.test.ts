import { join } from 'node:path';
import { expect, it } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { NO_FAULTS } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

const KEYS = Array.from({ length: 40 }, (_, n) => `key:${n}`);

it('a flush that one node has missed affects only its database after a restart', async () => {
  const folder = tempDir();
  const flags = ['--replicas', '2', '--quota', '2=1mb:noeviction'];
  const cluster = await TestCluster.start((name) => [
    ...NO_FAULTS,
    ...flags,
    '--data-dir',
    join(folder, name),
  ]);
  await cluster.waitUntilReady();
  async function inDatabase<T>(database: number, task: (client: Client) => Promise<T>): Promise<T> {
    const client = connect(cluster.at(0).url, { database, level: 'all' });
    return waitFor(() => task(client)).finally(() => client.close());
  }
  for (const database of [0, 1, 2])
    await inDatabase(database, (client) => client.setMany(KEYS.map((key) => [key, database])));
  await cluster.at(2).stop('SIGTERM');
  await inDatabase(1, (client) => client.clear({ level: 'one' }));
  await cluster.stop('SIGTERM');
  await cluster.launchAll();
  await cluster.waitUntilReady();
  for (const database of [0, 1, 2]) {
    const expected = KEYS.map(() => (database === 1 ? undefined : database));
    await inDatabase(database, async (client) =>
      expect(await client.getMany(KEYS)).toEqual(expected),
    );
  }
});

it('a new node adopts quotas from run time, and the status names a difference', async () => {
  const cluster = await TestCluster.start([...NO_FAULTS, '--memory', '32mb'], 1);
  const run = (...args: string[]) => orlop([...args, '--url', cluster.at(0).url]);
  const health = async () => JSON.parse((await run('cluster', 'status', '--json')).stdout).health;
  await cluster.waitUntilReady();
  expect((await run('config', 'set', 'quota', '1=4mb:noeviction')).code).toBe(0);
  await cluster.addNode();
  await cluster.waitUntilStable();
  await expect.poll(health).toMatchObject({ overall: 'healthy' });
  await expect
    .poll(async () => (await run('config', 'reset', 'quota', '--node', 'b')).code)
    .toBe(0);
  await expect.poll(health).toMatchObject({
    overall: 'degraded',
    issues: [
      'b may evict keys of durable database 1: give it a noeviction quota',
      'the setting quota differs: 1=4mb:noeviction on a; none on b',
    ],
  });
});
