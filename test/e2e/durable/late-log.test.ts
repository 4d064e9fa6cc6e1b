/**
 * What a node counts for when it is back over its log: one that acknowledges changes before they
 * are on disk may lack the last ones, unless it was ended in order.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { numberIn } from '../../../src/persistence/disk/names.js';
import { seen } from '../support/cluster.js';
import { endTrios, Trio } from '../support/trio.js';

const LIMIT = { timeout: 60_000, interval: 50 };

const folders: string[] = [];
afterEach(async () => {
  await endTrios();
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true });
});

async function startLogged(fsync: string): Promise<{ trio: Trio; folder: string }> {
  const folder = mkdtempSync(join(tmpdir(), 'orlop-late-'));
  folders.push(folder);
  const trio = await Trio.start((name) => [
    ...['--replicas', '3', '--fsync', fsync, '--data-dir', join(folder, name)],
  ]);
  return { trio, folder };
}

function newestFile(folder: string): string {
  const logs = readdirSync(folder).filter((name) => numberIn(name) !== undefined);
  return join(folder, logs.sort().at(-1) ?? '');
}

/** Takes the last bytes from the newest file of a log, as a loss of power may. */
function cut(folder: string, bytes: number): void {
  const path = newestFile(folder);
  truncateSync(path, statSync(path).size - bytes);
}

describe('a node that is back over its log', () => {
  it.each([
    ['everysec', 'SIGKILL', false],
    ['everysec', 'SIGTERM', true],
    ['always', 'SIGKILL', true],
  ] as const)('with fsync %s and after %s counts at once: %s', async (fsync, signal, counts) => {
    const { trio } = await startLogged(fsync);
    await trio.at(2).stop('SIGKILL');
    await seen(trio.at(0), 'a alive, b alive, c dead');
    await trio.at(1).stop(signal);
    await trio.launch(1);
    await expect.poll(() => trio.get(1, 'settled 0'), LIMIT).toBe('1');
    expect(await trio.counts(1)).toBe(counts);
    await trio.launch(2);
    await expect.poll(() => trio.counts(1), LIMIT).toBe(true);
    await expect.poll(() => trio.get(0, 'settled 0', 'quorum'), LIMIT).toBe('1');
  });

  it('does not make a read at quorum miss what its log has lost', async () => {
    const { trio, folder } = await startLogged('everysec');
    await trio.at(2).stop('SIGKILL');
    await seen(trio.at(0), 'a alive, b alive, c dead');
    await expect.poll(() => trio.put(0, 'last', 'here', 'quorum'), LIMIT).toBe(204);
    // What is cut off is this change, not the one before.
    const written = (): boolean => readFileSync(newestFile(join(folder, 'b'))).includes('last');
    await expect.poll(written, LIMIT).toBe(true);
    await trio.at(1).stop('SIGKILL');
    cut(join(folder, 'b'), 8);
    await trio.at(0).freeze();
    await Promise.all([trio.launch(1), trio.launch(2)]);
    await expect.poll(() => trio.get(1, 'settled 0'), LIMIT).toBe('1');
    // Only the one that stands still knows the change.
    expect(await trio.get(1, 'last')).toBeUndefined();
    for (let n = 0; n < 20; n++) expect(await trio.status(1 + (n % 2), 'last', 'quorum')).toBe(503);
    trio.at(0).process.kill('SIGCONT');
    await expect.poll(() => trio.get(1, 'last', 'quorum'), LIMIT).toBe('here');
  });
});
