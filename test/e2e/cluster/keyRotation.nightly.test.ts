/** Cluster key rotation under load: no request fails and peer links are not re-established. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { tempDir } from '../../support/tempDir.js';
import { openLink, tryLink } from '../support/keyedLink.js';
import { startProxiedCluster } from '../support/proxiedCluster.js';
import type { TestCluster } from '../support/testCluster.js';

/** Writes and reads through all nodes. `stop` returns the failures. */
function startTraffic(cluster: TestCluster): {
  stop: () => Promise<string[]>;
  rounds: () => number;
} {
  const failures: string[] = [];
  let [rounds, running] = [0, true];
  const worker = async (n: number): Promise<void> => {
    for (let round = 0; running; round++) {
      const [key, body] = [`known-${n}-${round % 50}`, `value-${n}-${round}`];
      const status = await cluster.put(n, key, body, 'all');
      const read = await cluster.get((n + 1) % 3, key);
      if (status !== 204 || read !== body)
        failures.push(`${key}: status ${status}, read ${read}, expected ${body}`);
      rounds++;
    }
  };
  const all = Promise.all([0, 1, 2].map(worker));
  const stop = async (): Promise<string[]> => {
    running = false;
    await all;
    return failures;
  };
  return { stop, rounds: () => rounds };
}

it('the cluster key is rotated without interruption', async () => {
  const file = join(tempDir(), 'keys');
  const [old, next] = [randomBytes(32), randomBytes(32)];
  const write = (...keys: Buffer[]): void =>
    writeFileSync(file, keys.map((key) => key.toString('base64')).join('\n'), { mode: 0o600 });
  write(old);
  const { cluster, proxy } = await startProxiedCluster(['--cluster-key-file', file]);
  const { servers } = cluster;
  // All links are up once every node has forwarded requests to every other.
  const traffic = startTraffic(cluster);
  await expect.poll(traffic.rounds).toBeGreaterThan(100);
  const stolen = servers.map(({ port }) => openLink(port, old));
  await expect.poll(() => stolen.map(({ up }) => up)).toEqual([true, true, true]);
  const before = proxy.connections.length;
  for (const [step, keys] of [[old, next], [next, old], [next]].entries()) {
    write(...keys);
    for (const server of servers) {
      const read = (): number => server.output().match(/cluster keys reloaded/g)?.length ?? 0;
      await expect.poll(read).toBe(step + 1);
    }
    const rounds = traffic.rounds();
    await expect.poll(traffic.rounds).toBeGreaterThan(rounds + 30);
  }
  await wait(200);
  expect(await traffic.stop()).toEqual([]);
  // A link may drop for unrelated reasons, but a rotation bug would reconnect all of them.
  expect(proxy.connections.length - before).toBeLessThan(before / 2);
  expect([proxy.count('known-'), proxy.count('value-')]).toEqual([0, 0]);
  // A node ends a link whose other side has only a removed key.
  await expect.poll(() => stolen.map(({ up }) => up)).toEqual([false, false, false]);
  // The I/O threads must have the new key too. Use several connections to reach each thread.
  for (let n = 0; n < 6; n++) {
    expect(await tryLink(servers[n % 3]?.port ?? 0, old)).toBe('key rejected');
    expect(await tryLink(servers[n % 3]?.port ?? 0, next)).toBe('up');
  }
});
