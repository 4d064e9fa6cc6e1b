/** Real nodes on several loopback addresses, which are given nothing but one DNS name. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { dnsServer } from '../../support/dnsServer.js';
import { tempDir } from '../../support/tempDir.js';
import { fetchNodes, NO_IO_THREADS } from '../support/cluster.js';
import { expectContents, writeContents } from '../support/contents.js';
import { freePorts } from '../support/ports.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';

/** Returns a function that starts node `name` on 127.0.0.`n`, and adds that address to DNS. */
async function openService() {
  const hosts: { now: string[] } = { now: [] };
  const dns = await dnsServer(hosts);
  const [port] = await freePorts(1);
  const folder = tempDir();
  const start = (name: string, n: number, expected = 3): Promise<TestServer> => {
    const host = `127.0.0.${n}`;
    hosts.now.push(host);
    const flags = Object.entries({
      name,
      host,
      memory: '16mb',
      'data-dir': join(folder, name),
      'gossip-port': port,
      join: `orlop.test:${port}`,
      'join-dns': dns.server,
      'bootstrap-expect': expected,
    }).flatMap(([flag, value]) => [`--${flag}`, String(value)]);
    return startTemporaryServer({ flags: [...flags, ...NO_IO_THREADS], host, skipReadiness: true });
  };
  return { hosts, start };
}

async function fetchReadiness({ httpUrl }: TestServer): Promise<string> {
  const response = await fetch(`${httpUrl}/readyz`);
  return `${response.status} ${await response.text()}`;
}

/** Waits until all nodes are ready members of one cluster, and returns its id. */
async function waitForCluster(servers: readonly TestServer[]): Promise<string | undefined> {
  const clusters = new Set<string | undefined>();
  for (const server of servers) {
    const fetchTopology = async () => (await fetchNodes(server)).topology;
    await expect.poll(async () => (await fetchTopology())?.members.length).toBe(servers.length);
    await expect.poll(() => fetchReadiness(server)).toMatch(/^200/);
    clusters.add((await fetchTopology())?.cluster);
  }
  expect(clusters.size).toBe(1);
  return [...clusters][0];
}

it('forms one cluster, which survives new addresses and grows from three to six', async () => {
  const { hosts, start } = await openService();
  const [a, b] = await Promise.all([start('a', 2), start('b', 3)]);
  const reason = 'found 2 of the 3 nodes that --bootstrap-expect requires (a, b)';
  await expect.poll(() => fetchReadiness(a)).toContain(reason);
  expect(await fetchReadiness(a)).toMatch(/^503/);
  await expect.poll(() => a.output()).toContain(reason);
  const first = [a, b, await start('c', 4)];
  const cluster = await waitForCluster(first);
  const token = await writeContents(a);

  await Promise.all(first.map((server) => server.stop()));
  hosts.now = [];
  // Two of the nodes get an address that another one had.
  const moved = await Promise.all([start('a', 3), start('b', 4), start('c', 5)]);
  expect(await waitForCluster(moved)).toBe(cluster);

  const added = await Promise.all([start('d', 6), start('e', 7), start('f', 8)]);
  expect(await waitForCluster([...moved, ...added])).toBe(cluster);
  await expectContents(added[0], token);
});

it('logs an error on each node if they expect different numbers', async () => {
  const { start } = await openService();
  for (const server of await Promise.all([start('a', 2, 2), start('b', 3, 3)])) {
    await expect.poll(() => fetchReadiness(server)).toMatch(/^503 .*cannot bootstrap: /);
    await expect.poll(() => server.output()).toMatch(/"error".*disagree on the bootstrap/);
  }
});
