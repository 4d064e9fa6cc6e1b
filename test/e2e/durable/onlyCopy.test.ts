/** A node with the only copy of a durable database's writes is given up only by an operator. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { orlop } from '../support/cli.js';
import { fetchStatus } from '../support/documents.js';
import { TestCluster } from '../support/testCluster.js';

const FLAGS = ['--replicas', '1', '--quota', '0=4mb:noeviction', '--unsharded-databases', '0'];

it('it neither resigns nor is replaced, and forget says what it gives up', async () => {
  const cluster = await TestCluster.start([...FLAGS, '--replace-after', '1s']);
  const statusAt = (n: number) => fetchStatus(cluster.at(n));
  const id = (await statusAt(0)).partitioning?.unsharded_databases?.[0]?.owners[0] ?? '';
  const owner = 'abc'.indexOf(id);
  const other = (owner + 1) % 3;
  const forget = (...flags: string[]) =>
    orlop(['cluster', 'forget', id, ...flags, '--url', cluster.at(other).url]);
  await expect.poll(() => cluster.put(other, 'job', '1')).toBe(204);

  await cluster.at(owner).stop('SIGTERM');
  await sleep(3_000);
  await expect
    .poll(async () => (await statusAt(other)).health.issues.join())
    .toContain(`durable databases wait for ${id}, which may have the only`);
  const { nodes } = await statusAt(other);
  expect(nodes.find((node) => node.id === id)?.role).toBe('owner');
  expect(await forget()).toMatchObject({
    code: 4,
    stderr: expect.stringContaining(`removing ${id} gives up the acknowledged writes`),
  });

  expect(await forget('--force')).toMatchObject({ code: 0 });
  await expect.poll(() => cluster.put(other, 'next', '2')).toBe(204);
  expect(await cluster.status(other, 'job')).toBe(404);
});
