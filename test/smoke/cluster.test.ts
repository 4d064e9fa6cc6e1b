import { expect, it } from 'vitest';
import { NO_FAULTS } from '../e2e/support/cluster.js';
import { TestCluster } from '../e2e/support/testCluster.js';

it('three nodes replicate writes and deletes from any node', async () => {
  const cluster = await TestCluster.start([...NO_FAULTS, '--replicas', '3']);
  for (const n of [0, 1, 2]) {
    expect(await cluster.put(n, `key ${n}`, `from ${n}`, 'all')).toBe(204);
  }
  for (const n of [0, 1, 2]) {
    for (const m of [0, 1, 2]) expect(await cluster.get(n, `key ${m}`)).toBe(`from ${m}`);
  }
  expect(await cluster.put(0, 'later', 'is there')).toBe(204);
  await expect.poll(() => cluster.get(2, 'later')).toBe('is there');
  expect(await cluster.del(1, 'key 0', 'all')).toBe(204);
  for (const n of [0, 1, 2]) expect(await cluster.get(n, 'key 0')).toBeUndefined();
});
