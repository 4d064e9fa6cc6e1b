/** An owner that was down does not overwrite the later writes in the others' salvaged logs. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { TestCluster } from '../support/testCluster.js';

/** Damage to a block that was not synced would count as a torn write. */
const FLAGS = ['--quota', '0=4mb:noeviction', '--fsync', 'always'];
const KEYS = Array.from({ length: 100 }, (_, n) => `job-${n}-key`);
const root = tempDir();

/** Damages the blocks that have this key, and salvages the log. */
async function salvageWithout(folder: string, key: string): Promise<void> {
  for (const name of readdirSync(folder).filter((it) => it.endsWith('.orlop'))) {
    const bytes = readFileSync(join(folder, name));
    for (let at = bytes.indexOf(key); at >= 0; at = bytes.indexOf(key, at)) bytes[at] = 0;
    writeFileSync(join(folder, name), bytes);
  }
  expect((await orlop(['log', 'salvage', folder])).stdout).toContain('records salvaged into');
}

it('keeps the writes and the delete that only two salvaged logs have', async () => {
  const cluster = await TestCluster.start((name) => [...FLAGS, '--data-dir', join(root, name)]);
  expect(await cluster.put(0, 'deleted', 'old', 'all')).toBe(204);
  await cluster.at(2).stop('SIGKILL');
  for (const key of KEYS) await expect.poll(() => cluster.put(0, key, 'new')).toBe(204);
  await expect.poll(() => cluster.del(0, 'deleted')).toBe(204);
  await cluster.stop('SIGKILL');
  await salvageWithout(join(root, 'a'), 'job-30-key');
  await salvageWithout(join(root, 'b'), 'job-60-key');

  await cluster.launchAll();
  await cluster.waitUntilStable();
  const lost = async (): Promise<string[]> => {
    const values = await Promise.all(KEYS.map((key) => cluster.get(2, key, 'all')));
    return KEYS.filter((_, n) => values[n] !== 'new');
  };
  await expect.poll(lost).toEqual([]);
  await expect.poll(() => cluster.status(2, 'deleted', 'all')).toBe(404);
});
