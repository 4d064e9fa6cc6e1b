import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it, onTestFinished } from 'vitest';
import { orlop } from '../support/cli.js';
import { fetchNodes, freePorts, startMember, waitForView } from '../support/cluster.js';
import { fetchMetric, type TestServer } from '../support/server.js';

const KEYS = 1_500;
const FLAGS = ['--replicas', '2'];

const running: TestServer[] = [];
afterEach(async () => {
  await Promise.all(running.splice(0).map((server) => server.stop('SIGKILL')));
});

async function start(
  name: string,
  port: number,
  join: readonly number[],
  flags = FLAGS,
): Promise<TestServer> {
  const server = await startMember(name, port, join, flags);
  running.push(server);
  return server;
}

/** Waits until a node's topology has exactly these members and no migration is running. */
async function waitForStableTopology(server: TestServer, members: string): Promise<void> {
  const topologyState = async (): Promise<string> => {
    const { topology } = await fetchNodes(server);
    const ids = topology?.members.map(({ id }) => id).join(' ') ?? '';
    return topology?.migrating === true ? `${ids}, moving` : ids;
  };
  await expect.poll(topologyState, { timeout: 60_000, interval: 100 }).toBe(members);
}

async function put({ httpUrl }: TestServer, key: string, value: string): Promise<number> {
  const reply = await fetch(`${httpUrl}/v1/keys/${key}`, { method: 'PUT', body: value });
  await reply.arrayBuffer();
  return reply.status;
}

/** Reads a key, retrying while the node cannot reach any of its owners. */
async function get({ httpUrl }: TestServer, key: string): Promise<string> {
  for (let attempt = 0; ; attempt++) {
    const reply = await fetch(`${httpUrl}/v1/keys/${key}`);
    const text = await reply.text();
    if (reply.status === 200) return text;
    if (reply.status !== 503 || attempt === 200) return `${reply.status} ${text}`;
    await wait(50);
  }
}

async function fill(server: TestServer): Promise<void> {
  for (let at = 0; at < KEYS; at += 50) {
    const some = Array.from({ length: 50 }, (_, n) => at + n);
    const statuses = await Promise.all(some.map((n) => put(server, `key-${n}`, `value-${n}`)));
    expect(new Set(statuses)).toEqual(new Set([204]));
  }
}

async function expectAll(server: TestServer, extra: ReadonlyMap<string, string>): Promise<void> {
  const expected = new Map(extra);
  for (let n = 0; n < KEYS; n++) expected.set(`key-${n}`, `value-${n}`);
  const lost: string[] = [];
  for (const [key, value] of expected) {
    const found = await get(server, key);
    if (found !== value) lost.push(`${key} is ${found} instead of ${value}`);
  }
  expect(lost).toEqual([]);
}

async function keyCounts(server: TestServer): Promise<Record<string, number>> {
  const reply = await fetch(`${server.httpUrl}/cache/cluster/status`);
  const { nodes } = (await reply.json()) as { nodes: { id: string; keys: number }[] };
  return Object.fromEntries(nodes.map(({ id, keys }) => [id, keys]));
}

describe('partition migration', () => {
  it('resumes after the only source node is killed and restarted', async () => {
    const folder = mkdtempSync(`${tmpdir()}/orlop-moving-`);
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    const [first = 0, second = 0] = await freePorts(2);
    const persistentFlags = ['--replicas', '1', '--data-dir', folder, '--fsync', 'always'];
    const a = await start('a', first, [first], persistentFlags);
    await waitForStableTopology(a, 'a');
    await fill(a);
    const large = new Map(Array.from({ length: 100 }, (_, n) => [`l${n}`, `${n}`.padEnd(10_000)]));
    for (const [key, value] of large) await put(a, key, value);
    const b = await start('b', second, [first], ['--replicas', '1', '--rebalance-rate', '64kb']);
    const migrated = (): Promise<number> => fetchMetric(b, 'orlop_migration_items_total');
    await expect.poll(migrated, { timeout: 60_000 }).toBeGreaterThan(0);
    await a.stop('SIGKILL');
    const before = await migrated();
    const until = /0 % \| 0 of \d+/;
    expect((await orlop(['cluster', 'watch', '--url', b.url], { until })).stdout).toMatch(until);
    await start('a', first, [first], [...persistentFlags, '--port', String(a.port)]);
    await expect
      .poll(() => fetchMetric(b, 'orlop_cluster_migrating'), { timeout: 120_000 })
      .toBe(0);
    await expectAll(b, large);
    expect(await migrated()).toBeGreaterThan(before);
  });

  it('copies the data of a dead node to the standby that replaces it', async () => {
    const [first = 0, second = 0, third = 0] = await freePorts(3);
    const a = await start('a', first, [first]);
    const b = await start('b', second, [first]);
    const c = await start('c', third, [first], [...FLAGS, '--weight', '0']);
    for (const server of [a, b, c]) await waitForStableTopology(server, 'a b c');
    await fill(a);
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
    const ports = await freePorts(3);
    const list = ports.slice(0, 2);
    const [a, b] = (await Promise.all(
      ['a', 'b'].map((name, at) => start(name, ports[at] ?? 0, list)),
    )) as [TestServer, TestServer];
    for (const server of [a, b]) await waitForStableTopology(server, 'a b');
    await fill(a);
    const c = await start('c', ports[2] ?? 0, list);
    await expect
      .poll(async () => (await fetchNodes(a)).topology?.members.length, { timeout: 60_000 })
      .toBe(3);
    await c.stop('SIGKILL');
    const again = await start('c', ports[2] ?? 0, list);
    for (const server of [a, b, again]) await waitForStableTopology(server, 'a b c');
    await expectAll(again, new Map());
    expect((await keyCounts(a)).c).toBeGreaterThan(KEYS / 2);
  });
});
