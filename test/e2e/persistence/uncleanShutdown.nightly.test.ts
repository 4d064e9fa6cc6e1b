/**
 * Recovery state after a restart from the data log. A node that acknowledges writes before syncing
 * them may have lost the latest ones, unless it shut down cleanly.
 */
import { readdirSync, readFileSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseFileNumber } from '../../../src/persistence/disk/fileNames.js';
import { tempDir } from '../../support/tempDir.js';
import { waitForView } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

async function startPersistentCluster(
  fsync: string,
): Promise<{ cluster: TestCluster; folder: string }> {
  const folder = tempDir();
  const cluster = await TestCluster.start((name) => [
    ...['--replicas', '3', '--fsync', fsync, '--data-dir', join(folder, name)],
  ]);
  return { cluster, folder };
}

function newestFile(folder: string): string {
  const logs = readdirSync(folder).filter((name) => parseFileNumber(name) !== undefined);
  return join(folder, logs.sort().at(-1) ?? '');
}

/** Truncates the newest log file, as a power failure might. */
function truncateLog(folder: string, bytes: number): void {
  const path = newestFile(folder);
  truncateSync(path, statSync(path).size - bytes);
}

describe('a node restarted from its log', () => {
  it.each([
    ['everysec', 'SIGKILL', false],
    ['everysec', 'SIGTERM', true],
    ['always', 'SIGKILL', true],
  ] as const)(
    'with fsync %s after %s is immediately recovered: %s',
    async (fsync, signal, recovered) => {
      const { cluster } = await startPersistentCluster(fsync);
      await cluster.at(2).stop('SIGKILL');
      await waitForView(cluster.at(0), 'a alive, b alive, c dead');
      await cluster.at(1).stop(signal);
      await cluster.launch(1);
      await expect.poll(() => cluster.get(1, 'settled 0')).toBe('1');
      expect(await cluster.isRecovered(1)).toBe(recovered);
      await cluster.launch(2);
      await expect.poll(() => cluster.isRecovered(1)).toBe(true);
      await expect.poll(() => cluster.get(0, 'settled 0', 'quorum')).toBe('1');
    },
  );

  it('does not let a quorum read miss a write that its log lost', async () => {
    const { cluster, folder } = await startPersistentCluster('everysec');
    await cluster.at(2).stop('SIGKILL');
    await waitForView(cluster.at(0), 'a alive, b alive, c dead');
    await expect.poll(() => cluster.put(0, 'last', 'here', 'quorum')).toBe(204);
    // Make sure that the truncation removes this write, not the previous one.
    const written = (): boolean => readFileSync(newestFile(join(folder, 'b'))).includes('last');
    await expect.poll(written).toBe(true);
    await cluster.at(1).stop('SIGKILL');
    truncateLog(join(folder, 'b'), 8);
    await cluster.at(0).freeze();
    await Promise.all([cluster.launch(1), cluster.launch(2)]);
    await expect.poll(() => cluster.get(1, 'settled 0')).toBe('1');
    // Only the frozen node has the write.
    expect(await cluster.get(1, 'last')).toBeUndefined();
    for (let n = 0; n < 20; n++)
      expect(await cluster.status(1 + (n % 2), 'last', 'quorum')).toBe(503);
    cluster.at(0).process.kill('SIGCONT');
    await expect.poll(() => cluster.get(1, 'last', 'quorum')).toBe('here');
  });
});
