/** Consensus on the topology: bootstrap, joins, restarts and loss of the majority. */
import { setTimeout as wait } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import type { TopologySummary } from '../../../src/protocol/http/clusterDocuments.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { fetchNodes, NO_IO_THREADS, waitForView } from '../support/cluster.js';
import { startServer, type TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

async function fetchTopology(server: TestServer): Promise<TopologySummary | undefined> {
  return (await fetchNodes(server)).topology;
}

/** Waits until all nodes have the same topology, with exactly these members. */
async function waitForTopology(
  servers: readonly TestServer[],
  members: string,
): Promise<TopologySummary> {
  return waitFor(async () => {
    const all = await Promise.all(servers.map(fetchTopology));
    const [first] = all;
    expect(first?.members.map(({ id }) => id).join(' ')).toBe(members);
    for (const other of all)
      expect(other).toMatchObject({ cluster: first?.cluster, version: first?.version });
    return first as TopologySummary;
  });
}

describe('nodes with the same seed list', () => {
  it('bootstrap one cluster regardless of start order', async () => {
    const nodes = await TestCluster.prepare(NO_IO_THREADS);
    // With data directories, the wait for a silent seed has no end that a slow machine could miss.
    const c = await nodes.launch(2, nodes.ports, ['--data-dir', tempDir()]);
    await wait(1_500);
    expect(await fetchTopology(c)).toBeUndefined();
    expect((await fetch(`${c.httpUrl}/readyz`)).status).toBe(503);
    const b = await nodes.launch(1, nodes.ports, ['--data-dir', tempDir()]);
    const readiness = async () => (await fetch(`${b.httpUrl}/readyz`)).text();
    await expect.poll(readiness).toContain('in case a cluster runs there');
    await waitForTopology([await nodes.launch(0), b, c], 'a b c');
    // A node may have the topology shortly before it reports ready.
    await nodes.waitUntilReady();
  });

  it('cannot change the topology as a minority, and remain one cluster', async () => {
    const flags = [...NO_IO_THREADS, '--replace-after', '1s', '--replicas', '1'];
    const nodes = await TestCluster.prepare(flags);
    await nodes.launchAll();
    const [a, b, c] = nodes.abc;
    const before = await waitForTopology([a, b, c], 'a b c');
    await Promise.all([b, c].map((server) => server.freeze()));
    await waitForView(a, 'a alive, b dead, c dead');
    await wait(3_000);
    expect((await fetchTopology(a))?.version).toBe(before.version);
    for (const { process } of [b, c]) process.kill('SIGCONT');
    for (const server of [a, b, c]) await waitForView(server, 'a alive, b alive, c alive');
    expect((await waitForTopology([a, b, c], 'a b c')).cluster).toBe(before.cluster);
  });
});

describe('a restarted node', () => {
  it('keeps its identity with its data directory, and is readmitted without', async () => {
    const nodes = await TestCluster.prepare(NO_IO_THREADS);
    const flags = ['--data-dir', tempDir()];
    const [a, b, c] = await Promise.all([
      nodes.launch(0),
      nodes.launch(1),
      nodes.launch(2, nodes.ports, flags),
    ]);
    const initial = await waitForTopology([a, b, c], 'a b c');
    await c.stop('SIGKILL');
    const kept = await nodes.launch(2, nodes.ports, flags);
    // Only the client port has changed.
    const moved = await waitForTopology([a, b, kept], 'a b c');
    expect(moved.cluster).toBe(initial.cluster);
    await kept.stop();
    const bare = await nodes.launch(2);
    const version = async () => (await fetchTopology(bare))?.version ?? 0;
    await expect.poll(version).toBeGreaterThan(moved.version);
    expect((await waitForTopology([a, b, bare], 'a b c')).cluster).toBe(initial.cluster);
  });

  it('remembers its one-node cluster, and joins another with --join', async () => {
    const nodes = await TestCluster.prepare(NO_IO_THREADS, 2);
    const dataDir = tempDir();
    const first = await nodes.launch(0, [], ['--data-dir', dataDir]);
    const alone = await waitForTopology([first], 'a');
    await first.stop();
    const again = await nodes.launch(0, [], ['--data-dir', dataDir]);
    expect((await waitForTopology([again], 'a')).cluster).toBe(alone.cluster);
    await again.stop();
    const b = await nodes.launch(1, []);
    const other = await waitForTopology([b], 'b');
    const joined = await nodes.launch(0, nodes.ports.slice(1), ['--data-dir', dataDir]);
    expect((await waitForTopology([b, joined], 'a b')).cluster).toBe(other.cluster);
  });

  it('keeps its generated name and rejects a different one', async () => {
    const flags = ['--data-dir', tempDir(), ...NO_IO_THREADS, '--memory', '16mb'];
    const first = await startTemporaryServer({ flags });
    const { self } = await fetchNodes(first);
    await first.stop('SIGKILL');
    const again = await startTemporaryServer({ flags });
    expect(again.port).not.toBe(first.port);
    expect((await fetchNodes(again)).self).toBe(self);
    await again.stop();
    const renamed = startServer({ flags: [...flags, '--name', 'other'], skipReadiness: true });
    await expect(renamed).rejects.toThrow(`the data directory belongs to node ${self}`);
  });
});
