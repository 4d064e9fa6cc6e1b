/** Consensus on the topology: bootstrap, joins, restarts and loss of the majority. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import {
  fetchNodes,
  freePorts,
  startMember,
  type TopologyJson,
  waitForView,
} from '../support/cluster.js';
import { startServer, type TestServer } from '../support/server.js';

const LIMIT = { timeout: 60_000, interval: 50 };
const running: TestServer[] = [];
const folders: string[] = [];
afterEach(async () => {
  const servers = running.splice(0);
  for (const { process } of servers) process.kill('SIGCONT');
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true });
});

async function start(...args: Parameters<typeof startMember>): Promise<TestServer> {
  const server = await startMember(...args);
  running.push(server);
  return server;
}

function createDataDir(): string {
  const path = mkdtempSync(join(tmpdir(), 'orlop-members-'));
  folders.push(path);
  return path;
}

async function fetchTopology(server: TestServer): Promise<TopologyJson | undefined> {
  return (await fetchNodes(server)).topology;
}

/** Waits until all nodes have the same topology, with exactly these members. */
async function waitForTopology(
  servers: readonly TestServer[],
  members: string,
): Promise<TopologyJson> {
  let last = '';
  for (let attempt = 0; attempt < 600; attempt++) {
    const all = await Promise.all(servers.map(fetchTopology));
    const [first] = all;
    last = JSON.stringify(all);
    const same =
      new Set(all.map((topology) => `${topology?.cluster} ${topology?.version}`)).size === 1;
    const ids = first?.members.map(({ id }) => id).join(' ');
    if (first !== undefined && same && ids === members) return first;
    await wait(50);
  }
  throw new Error(`expected a common topology of ${members}, got ${last}`);
}

describe('nodes with the same seed list', () => {
  it('bootstrap one cluster regardless of start order', async () => {
    const ports = await freePorts(3);
    const c = await start('c', ports[2] ?? 0, ports);
    await wait(1_500);
    expect(await fetchTopology(c)).toBeUndefined();
    expect((await fetch(`${c.httpUrl}/readyz`)).status).toBe(503);
    const b = await start('b', ports[1] ?? 0, ports);
    const { cluster } = await waitForTopology([b, c], 'b c');
    const a = await start('a', ports[0] ?? 0, ports);
    expect((await waitForTopology([a, b, c], 'a b c')).cluster).toBe(cluster);
    for (const { httpUrl } of [a, b, c]) {
      // A node may have the topology shortly before it reports ready.
      const ready = async () => (await fetch(`${httpUrl}/readyz`)).status;
      await expect.poll(ready, LIMIT).toBe(200);
    }
  });

  it('cannot change the topology as a minority, and remain one cluster', async () => {
    const ports = await freePorts(3);
    const flags = ['--replace-after', '1s', '--replicas', '1'];
    const [a, b, c] = (await Promise.all(
      ['a', 'b', 'c'].map((name, at) => start(name, ports[at] ?? 0, ports, flags)),
    )) as [TestServer, TestServer, TestServer];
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
    const ports = await freePorts(3);
    const dataDir = createDataDir();
    const flags = ['--data-dir', dataDir];
    const [a, b] = await Promise.all([
      start('a', ports[0] ?? 0, ports),
      start('b', ports[1] ?? 0, ports),
    ]);
    const c = await start('c', ports[2] ?? 0, ports, flags);
    const initial = await waitForTopology([a, b, c], 'a b c');
    await c.stop('SIGKILL');
    const kept = await start('c', ports[2] ?? 0, ports, flags);
    // Only the client port has changed.
    const moved = await waitForTopology([a, b, kept], 'a b c');
    expect(moved.cluster).toBe(initial.cluster);
    await kept.stop();
    const bare = await start('c', ports[2] ?? 0, ports);
    const version = async () => (await fetchTopology(bare))?.version ?? 0;
    await expect.poll(version, LIMIT).toBeGreaterThan(moved.version);
    expect((await waitForTopology([a, b, bare], 'a b c')).cluster).toBe(initial.cluster);
  });

  it('remembers its one-node cluster, and joins another with --join', async () => {
    const ports = await freePorts(2);
    const dataDir = createDataDir();
    const first = await start('a', ports[0] ?? 0, [], ['--data-dir', dataDir]);
    const alone = await waitForTopology([first], 'a');
    await first.stop();
    const again = await start('a', ports[0] ?? 0, [], ['--data-dir', dataDir]);
    expect((await waitForTopology([again], 'a')).cluster).toBe(alone.cluster);
    await again.stop();
    const b = await start('b', ports[1] ?? 0, []);
    const other = await waitForTopology([b], 'b');
    const joined = await start('a', ports[0] ?? 0, [ports[1] ?? 0], ['--data-dir', dataDir]);
    expect((await waitForTopology([b, joined], 'a b')).cluster).toBe(other.cluster);
  });

  it('keeps its generated name and rejects a different one', async () => {
    const flags = ['--data-dir', createDataDir(), '--memory', '16mb'];
    const unnamed = async (): Promise<TestServer> => {
      const server = await startServer({ flags });
      running.push(server);
      return server;
    };
    const first = await unnamed();
    const { self } = await fetchNodes(first);
    await first.stop('SIGKILL');
    const again = await unnamed();
    expect(again.port).not.toBe(first.port);
    expect((await fetchNodes(again)).self).toBe(self);
    await again.stop();
    const renamed = startServer({ flags: [...flags, '--name', 'other'], skipReadiness: true });
    await expect(renamed).rejects.toThrow(`the data directory belongs to node ${self}`);
  });
});
