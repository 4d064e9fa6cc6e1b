/**
 * A persistent node that was offline longer than the tombstone grace period must not resurrect
 * deleted keys. Time is simulated with libfaketime.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { Skew, skewProblem } from '../../faults/cluster/skew.js';
import { tempDir } from '../../support/tempDir.js';
import { fetchStatus } from '../support/documents.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

const skew = new Skew();
afterAll(() => skew.close());

/** Returns the number of keys stored locally on node `name`. */
async function keyCount(name: string, server: TestServer): Promise<number> {
  const { nodes } = await fetchStatus(server);
  return nodes.find(({ id }) => id === name)?.keys ?? -1;
}

async function tombstoneCount({ httpUrl }: TestServer): Promise<string> {
  const text = await (await fetch(`${httpUrl}/metrics`)).text();
  return /^orlop_tombstones (\d+)$/m.exec(text)?.[1] ?? '';
}

it('a node that was offline for over a day does not resurrect deleted keys', async () => {
  expect(skewProblem()).toBeUndefined();
  const folder = tempDir();
  const contactFile = (name: string): string => join(folder, name, 'cluster.touched');
  const lastContactMs = async (name: string): Promise<number> =>
    Number.parseInt(await readFile(contactFile(name), 'latin1'), 10);
  // All three nodes share one clock, set two days in the past.
  const environment = skew.environment(0, -2 * DAY_MS);
  const flags = (name: string): string[] => ['--replicas', '3', '--data-dir', join(folder, name)];
  const cluster = await TestCluster.prepare(flags, 3, { environment });
  await cluster.launchAll();
  await cluster.waitForTopology();
  const [a, b, c] = cluster.abc;
  for (const key of ['kept', 'deleted']) {
    await expect.poll(() => cluster.put(0, key, key, 'all')).toBe(204);
  }
  await expect.poll(() => keyCount('c', a)).toBe(2);
  await expect.poll(() => existsSync(contactFile('c'))).toBe(true);
  await c.stop('SIGTERM');
  expect(await lastContactMs('c')).toBeLessThan(Date.now() - DAY_MS);
  expect(await cluster.del(0, 'deleted')).toBe(204);
  for (const server of [a, b]) await expect.poll(() => tombstoneCount(server)).toBe('1');
  // Advance two days so that the tombstone expires. Each step is shorter than a day, and ends when
  // the running nodes have updated their last contact time.
  for (const hours of [32, 16, 0]) {
    skew.set(0, -hours * HOUR_MS);
    const sinceMs = Date.now() - (hours + 1) * HOUR_MS;
    for (const name of ['a', 'b'])
      await expect.poll(() => lastContactMs(name)).toBeGreaterThan(sinceMs);
  }
  for (const server of [a, b]) await expect.poll(() => tombstoneCount(server)).toBe('0');
  // Hints age by the monotonic clock, which has not jumped. So a still has one for the delete, and
  // would remove the key before c has checked it.
  await a.stop('SIGTERM');
  const restarted = await cluster.launch(2);
  // The first attempt can end incomplete, because c's new port changes the topology under it.
  await expect.poll(() => restarted.output()).toContain('"dropped":1,');
  await cluster.launch(0);
  await cluster.waitUntilReady();
  for (const name of ['a', 'b', 'c']) {
    await expect.poll(() => keyCount(name, restarted)).toBe(1);
  }
  for (const n of [0, 1, 2]) {
    expect([await cluster.status(n, 'kept'), await cluster.status(n, 'deleted')]).toEqual([
      200, 404,
    ]);
  }
  expect(await lastContactMs('c')).toBeGreaterThan(Date.now() - DAY_MS);
});
