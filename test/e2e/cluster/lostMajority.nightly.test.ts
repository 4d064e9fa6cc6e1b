/** A node without a majority, `orlop cluster recover` and `orlop cluster reset-shard`. */
import { expect, it } from 'vitest';
import { orlop } from '../support/cli.js';
import { TestCluster } from '../support/testCluster.js';

it('a lone survivor reports that it is incomplete until it is recovered', async () => {
  const cluster = await TestCluster.start();
  const { url, httpUrl } = cluster.at(0);
  const run = (...args: string[]) => orlop([...args, '--url', url]);
  const get = async (path: string): Promise<unknown> => (await fetch(`${httpUrl}${path}`)).json();
  const health = async () => ((await get('/cache/cluster/status')) as { health: unknown }).health;
  await expect.poll(health).toEqual({ overall: 'healthy', issues: [] });
  const strongKey = `${httpUrl}/v1/strong/keys/k`;
  const putStrong = async () =>
    (await fetch(strongKey, { method: 'PUT', body: '1' })).headers.get('etag');
  await expect.poll(putStrong).not.toBeNull();
  const oldTag = (await fetch(strongKey)).headers.get('etag') ?? '';
  const shardsOf = async () => ((await get('/cache/cluster/status')) as { shards: unknown }).shards;
  const shard = { leader: expect.stringMatching(/^[abc]$/), voters: ['a', 'b', 'c'] };
  await expect.poll(shardsOf).toMatchObject(Array(8).fill(shard));
  const metrics = async () => (await fetch(`${httpUrl}/metrics?scope=cluster`)).text();
  await expect.poll(metrics).toMatch(/^orlop_strong_voters\{shard="0"\} 3$/m);
  const reset = (...args: string[]) => run('cluster', 'reset-shard', ...args);
  const resetFirst = async () => (await reset('0', '--confirm', '0')).stderr;
  await expect.poll(resetFirst).toMatch('shard 0 has a leader');
  const refusal = async () => (await run('cluster', 'recover', 'b,c')).stderr;
  await expect.poll(refusal).toMatch('a majority of the members is reachable');

  for (const n of [1, 2]) await cluster.at(n).stop('SIGKILL');
  await expect.poll(() => get('/readyz')).toMatchObject({ code: 'NO_MAJORITY' });
  expect(await get('/readyz?exclude=NO_MAJORITY')).toEqual({ status: 'ok' });
  expect(await get('/readyz?exclude=other')).toMatchObject({ code: 'BAD_REQUEST' });
  expect(await get('/v1/stats')).toMatchObject({ incomplete: expect.stringMatching('majority') });
  expect((await run('backup', '-')).stderr).toMatch(/needs a majority.*use --node/);
  const backUpNode = (...args: string[]) => run('backup', '-', '--node', ...args);
  expect((await backUpNode()).stderr).toMatch('its backup may lack keys');
  const incomplete = await backUpNode('--plain', '--incomplete', '--timeout', '60s');
  expect(incomplete.stderr).toMatch(/lacks the strong keys.*\(all\).*3 items/s);

  expect((await run('cluster', 'recover')).stderr).toMatch('"orlop cluster recover b,c"');
  expect(await resetFirst()).toMatch('"orlop cluster recover" first');
  expect(await run('cluster', 'recover', 'b,c')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/shards 0, .* 7 .*"orlop cluster reset-shard all"/),
  });
  await expect.poll(() => cluster.put(0, 'after', '1', 'quorum')).toBe(204);
  expect(await cluster.isReady(0)).toBe(true);
  const lostCopies = expect.stringMatching('only 1 of 3 copies');
  await expect.poll(health).toEqual({
    overall: 'degraded',
    issues: [lostCopies, expect.stringMatching(/^no leader in shards 0, .* 7: .*reset-shard all/)],
  });

  expect(await reset('0', '--confirm', '0')).toMatchObject({ code: 0, stdout: 'reset shard 0\n' });
  const rest = '1,2,3,4,5,6,7';
  expect((await reset('all')).stderr).toMatch(`"orlop cluster reset-shard all --confirm ${rest}"`);
  expect(await reset('all', '--confirm', rest)).toMatchObject({ code: 0 });
  await expect.poll(async () => (await fetch(strongKey)).status).toBe(404);
  const versionOf = (tag: string | null): bigint => BigInt(tag?.slice(1, -1) ?? 0);
  expect(versionOf(await putStrong())).toBeGreaterThan(versionOf(oldTag));
  expect(await health()).toEqual({ overall: 'degraded', issues: [lostCopies] });

  await Promise.all([1, 2].map((n) => cluster.launch(n)));
  await expect.poll(health).toEqual({ overall: 'healthy', issues: [] });
  for (const key of ['settled 0', 'after']) expect(await cluster.get(2, key)).toBe('1');
  await expect.poll(shardsOf).toMatchObject(Array(8).fill(shard));
});

it('a holder of the casting vote without its state is readmitted after a recovery', async () => {
  const cluster = await TestCluster.start([], 2);
  await cluster.at(0).stop('SIGKILL');
  await cluster.launch(0);
  const recover = async () =>
    (await orlop(['cluster', 'recover', 'a', '--url', cluster.at(1).url])).code;
  await expect.poll(recover).toBe(0);
  await expect.poll(() => cluster.isReady(0)).toBe(true);
  expect(await cluster.get(0, 'settled 0')).toBe('1');
});
