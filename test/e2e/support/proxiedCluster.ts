import { expect, onTestFinished } from 'vitest';
import { proxyAddress, RecordingProxy } from './recordingProxy.js';
import { TestCluster } from './testCluster.js';

/** Three nodes with two copies of each key, whose peer traffic passes through `proxy`. */
export interface ProxiedCluster {
  readonly cluster: TestCluster;
  readonly proxy: RecordingProxy;
}

/** Starts the nodes for the current test, and waits until their peer links are up. */
export async function startProxiedCluster(flags: readonly string[]): Promise<ProxiedCluster> {
  const proxy = new RecordingProxy();
  onTestFinished(() => proxy.close());
  const cluster = await TestCluster.prepare(['--replicas', '2', ...flags]);
  await proxy.forwardGossip(cluster.ports);
  const join = cluster.ports.map((port, n) => `${proxyAddress(n)}:${port}`).join(',');
  await Promise.all(
    cluster.ports.map(async (_, n) => {
      const { port } = await cluster.launch(
        n,
        [],
        ['--advertise', proxyAddress(n), '--join', join],
      );
      await proxy.forwardConnections(n, port);
    }),
  );
  await cluster.waitForTopology();
  // One key has only two owners, so it does not need every link.
  for (const n of cluster.ports.keys()) {
    for (let key = 0; key < 8; key++) {
      await expect.poll(() => cluster.put(n, `settled-${key}`, '1', 'all')).toBe(204);
    }
  }
  return { cluster, proxy };
}
