import { setTimeout as wait } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { fetchNodes, waitForView } from '../support/cluster.js';
import { fetchMetric, fetchStatus } from '../support/documents.js';
import { httpRequest, NEAREST } from '../support/httpRequest.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const KEYS = 1_500;
const FLAGS = ['--replicas', '2'];

/** Waits until a node's topology has exactly these members and no migration is running. */
async function waitForStableTopology(server: TestServer, members: string): Promise<void> {
  const topologyState = async (): Promise<string> => {
    const { topology } = await fetchNodes(server);
    const ids = topology?.members.map(({ id }) => id).join(' ') ?? '';
    return topology?.migrating === true ? `${ids}, moving` : ids;
  };
  await expect.poll(topologyState).toBe(members);
}

/** Reads a key, retrying while the node cannot reach any of its owners. */
async function get({ httpUrl }: TestServer, key: string): Promise<string> {
  for (let attempt = 0; ; attempt++) {
    const reply = await httpRequest(`${httpUrl}/v1/keys/${key}`, { headers: NEAREST });
    const text = reply.bytes.toString();
    if (reply.status === 200) return text;
    if (reply.status !== 503 || attempt === 200) return `${reply.status} ${text}`;
    await wait(50);
  }
}

async function fill(cluster: TestCluster): Promise<void> {
  for (let at = 0; at < KEYS; at += 50) {
    const some = Array.from({ length: 50 }, (_, n) => at + n);
    const statuses = await Promise.all(some.map((n) => cluster.put(0, `key-${n}`, `value-${n}`)));
    expect(new Set(statuses)).toEqual(new Set([204]));
  }
}

async function expectAll(server: TestServer, extra: ReadonlyMap<string, string>): Promise<void> {
  const expected = new Map(extra);
  for (let n = 0; n < KEYS; n++) expected.set(`key-${n}`, `value-${n}`);
  const lost: string[] = [];
  const entries = [...expected];
  while (entries.length > 0) {
    const reads = entries.splice(0, 50).map(async ([key, value]) => {
      const found = await get(server, key);
      if (found !== value) lost.push(`${key} is ${found} instead of ${value}`);
    });
    await Promise.all(reads);
  }
  expect(lost).toEqual([]);
}

async function keyCounts(server: TestServer): Promise<Record<string, number | null>> {
  const { nodes } = await fetchStatus(server);
  return Object.fromEntries(nodes.map(({ id, keys }) => [id, keys]));
}

describe('partition migration', () => {
  it('resumes after the only source node is killed and restarted', async () => {
    const cluster = await TestCluster.prepare(['--replicas', '1'], 2);
    const seed = cluster.ports.slice(0, 1);
    const persistentFlags = ['--data-dir', tempDir(), '--fsync', 'always'];
    const a = await cluster.launch(0, seed, persistentFlags);
    await waitForStableTopology(a, 'a');
    await fill(cluster);
    const large = new Map(Array.from({ length: 100 }, (_, n) => [`l${n}`, `${n}`.padEnd(10_000)]));
    for (const [key, value] of large) await cluster.put(0, key, value);
    const b = await cluster.launch(1, seed, ['--rebalance-rate', '64kb']);
    const migrated = (): Promise<number> => fetchMetric(b, 'orlop_migration_items_total');
    await expect.poll(migrated).toBeGreaterThan(0);
    await a.stop('SIGKILL');
    const before = await migrated();
    const until = /0 % \| 0 of \d+/;
    const watch = await orlop(['cluster', 'watch', '--url', b.url], { until });
    expect(watch.stdout, watch.stderr).toMatch(until);
    await cluster.launch(0, seed, [...persistentFlags, '--port', String(a.port)]);
    // The low rate was only needed to interrupt the migration.
    await orlop(['cluster', 'set-rate', '32mb', '--url', b.url]);
    await expect.poll(() => fetchMetric(b, 'orlop_cluster_migrating')).toBe(0);
    await expectAll(b, large);
    expect(await migrated()).toBeGreaterThan(before);
  });

  it('copies the data of a dead node to the standby that replaces it', async () => {
    const cluster = await TestCluster.prepare((name) =>
      name === 'c' ? [...FLAGS, '--weight', '0'] : FLAGS,
    );
    await cluster.launchAll(cluster.ports.slice(0, 1));
    const [a, b, c] = cluster.abc;
    for (const server of [a, b, c]) await waitForStableTopology(server, 'a b c');
    await fill(cluster);
    const replace = () => orlop(['cluster', 'replace', 'b', 'c', '--url', a.url]);
    expect((await replace()).code).not.toBe(0);
    await b.stop('SIGKILL');
    await waitForView(a, 'a alive, b dead, c alive');
    expect((await replace()).code).toBe(0);
    await waitForStableTopology(c, 'a c');
    await a.stop('SIGKILL');
    await expectAll(c, new Map());
  });

  it('completes after the joining node is killed and restarted', async () => {
    const cluster = await TestCluster.prepare(FLAGS);
    const seeds = cluster.ports.slice(0, 2);
    const [a, b] = await Promise.all([cluster.launch(0, seeds), cluster.launch(1, seeds)]);
    for (const server of [a, b]) await waitForStableTopology(server, 'a b');
    await fill(cluster);
    const c = await cluster.launch(2, seeds);
    await expect.poll(async () => (await fetchNodes(a)).topology?.members.length).toBe(3);
    await c.stop('SIGKILL');
    const again = await cluster.launch(2, seeds);
    for (const server of [a, b, again]) await waitForStableTopology(server, 'a b c');
    await expectAll(again, new Map());
    expect((await keyCounts(a)).c).toBeGreaterThan(KEYS / 2);
  });
});
