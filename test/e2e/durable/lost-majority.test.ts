/** A node without a majority, and `orlop cluster recover`. */
import { afterEach, expect, it } from 'vitest';
import { orlop } from '../support/cli.js';
import { stopClusters, TestCluster } from '../support/testCluster.js';

const LIMIT = { timeout: 60_000, interval: 50 };

afterEach(stopClusters);

it('a lone survivor reports that it is incomplete until it is recovered', async () => {
  const cluster = await TestCluster.start();
  const { url, httpUrl } = cluster.at(0);
  const run = (...args: string[]) => orlop([...args, '--url', url]);
  const get = async (path: string): Promise<unknown> => (await fetch(`${httpUrl}${path}`)).json();
  const health = async () => ((await get('/cache/cluster/status')) as { health: unknown }).health;
  await expect.poll(health, LIMIT).toEqual({ overall: 'healthy', issues: [] });
  const refusal = async () => (await run('cluster', 'recover', 'b,c')).stderr;
  await expect.poll(refusal, LIMIT).toMatch('a majority of the members is reachable');

  for (const n of [1, 2]) await cluster.at(n).stop('SIGKILL');
  await expect.poll(() => get('/readyz'), LIMIT).toMatchObject({ error: 'NO_MAJORITY' });
  expect(await get('/readyz?exclude=NO_MAJORITY')).toEqual({ status: 'ok' });
  expect(await get('/readyz?exclude=other')).toMatchObject({ error: 'BAD_REQUEST' });
  expect(await get('/v1/stats')).toMatchObject({ incomplete: expect.stringMatching('majority') });
  expect((await run('backup', '-')).stderr).toMatch('its backup may lack keys');
  const incomplete = await run('backup', '-', '--plain', '--incomplete', '--timeout', '60s');
  expect(incomplete.stderr).toMatch(/lacks the strong keys.*\(all\).*3 items/s);

  expect((await run('cluster', 'recover')).stderr).toMatch('"orlop cluster recover b,c"');
  expect(await run('cluster', 'recover', 'b,c')).toMatchObject({ code: 0 });
  await expect.poll(() => cluster.put(0, 'after', '1', 'quorum'), LIMIT).toBe(204);
  expect(await cluster.isReady(0)).toBe(true);
  expect(await health()).toEqual({
    overall: 'degraded',
    issues: [expect.stringMatching('only 1 of 3 copies')],
  });

  await Promise.all([1, 2].map((n) => cluster.launch(n)));
  await expect.poll(health, LIMIT).toEqual({ overall: 'healthy', issues: [] });
  for (const key of ['settled 0', 'after']) expect(await cluster.get(2, key)).toBe('1');
});

it('of two nodes, one that crashed and lost its state is readmitted after a recovery', async () => {
  const cluster = await TestCluster.start([], 2);
  await cluster.at(1).stop('SIGKILL');
  await cluster.launch(1);
  const recover = async () =>
    (await orlop(['cluster', 'recover', 'b', '--url', cluster.at(0).url])).code;
  await expect.poll(recover, LIMIT).toBe(0);
  await expect.poll(() => cluster.isReady(1), LIMIT).toBe(true);
  expect(await cluster.get(1, 'settled 0')).toBe('1');
});
