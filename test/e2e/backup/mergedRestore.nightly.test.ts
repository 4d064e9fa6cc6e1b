/** A merge brings back keys whose deletes a cluster has forgotten. libfaketime skips the day. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Skew, skewProblem } from '../../faults/cluster/skew.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { fetchMetric } from '../support/documents.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const KEYS = Array.from({ length: 20 }, (_, n) => `report:${n}`);
const LATER_MS = 25 * 3_600_000;

const temp = useTempDir();

it.each(['evict', 'noeviction'])('keeps a merged restore through a restart, %s', async (mode) => {
  expect(skewProblem()).toBeUndefined();
  const skew = new Skew();
  onTestFinished(() => skew.close());
  const environment = skew.environment(0);
  const flags = (name: string) => [
    ...['--replicas', '2', '--quota', `0=4mb:${mode}`],
    ...['--data-dir', join(temp.root, name)],
  ];
  const cluster = await TestCluster.start(flags, 3, { environment });
  await cluster.waitUntilRecovered();
  const file = join(temp.root, 'backup');
  const run = (...args: string[]) => orlop([...args, '--url', cluster.at(0).url, '--json']);
  const readAll = () => Promise.all(KEYS.map((key) => cluster.get(1, key, 'all')));
  for (const key of KEYS) expect(await cluster.put(0, key, key, 'all')).toBe(204);
  expect(await run('backup', file)).toMatchObject({ code: 0 });
  await withClient(cluster.at(0), (client) =>
    Promise.all(KEYS.map((key) => client.del(key, { level: 'all' }))),
  );

  skew.set(0, LATER_MS);
  let writes = 0;
  const countTombstones = async ({ httpUrl }: TestServer, n: number): Promise<number> => {
    // A write wakes the sweeper, whose timer does not follow the clock.
    await cluster.put(n, `other:${writes++}`, '');
    return fetchMetric({ httpUrl }, /^orlop_tombstones\S* /);
  };
  await expect
    .poll(() => Promise.all(cluster.servers.map(countTombstones)), {
      timeout: 60_000,
      interval: 500,
    })
    .toEqual([0, 0, 0]);
  const { code, stdout, stderr } = await run('restore', file, '--merge');
  expect([code, stderr, JSON.parse(stdout).restored]).toEqual([0, '', KEYS.length]);
  await expect.poll(readAll, { timeout: 30_000 }).toEqual(KEYS);
  await cluster.stop('SIGTERM');
  await cluster.launchAll();
  await cluster.waitUntilRecovered();
  // A read at `all` fails until the nodes have connected again.
  await expect.poll(readAll, { timeout: 30_000 }).toEqual(KEYS);
});
