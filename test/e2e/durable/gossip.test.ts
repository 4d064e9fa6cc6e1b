/** Gossip membership: discovery, failure detection, rejoining and cluster keys. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import { fetchNodes, fetchView, freePorts, startMember, waitForView } from '../support/cluster.js';
import type { TestServer } from '../support/server.js';

const LIMIT = { timeout: 60_000, interval: 50 };
const running: TestServer[] = [];
afterEach(async () => {
  const servers = running.splice(0);
  for (const { process } of servers) process.kill('SIGCONT');
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
});

async function start(...args: Parameters<typeof startMember>): Promise<TestServer> {
  const server = await startMember(...args);
  running.push(server);
  return server;
}

async function startCluster(
  flags: readonly string[] = [],
  environment = {},
): Promise<TestServer[]> {
  const ports = await freePorts(3);
  const names = ['a', 'b', 'c'];
  const all = await Promise.all(
    names.map((name, at) => start(name, ports[at] ?? 0, ports, flags, environment)),
  );
  for (const server of all) await waitForView(server, 'a alive, b alive, c alive');
  return all;
}

describe('three nodes with the same seed list', () => {
  it('discover each other and report their metadata', async () => {
    const [a] = (await startCluster(['--zone', 'rack-1', '--weight', '3'])) as [TestServer];
    const { cluster, self, nodes, seeds } = await fetchNodes(a);
    expect([cluster, self]).toEqual(['orlop', 'a']);
    expect(nodes.map(({ zone, weight }) => `${zone} ${weight}`)).toEqual(Array(3).fill('rack-1 3'));
    expect(new Set(nodes.map(({ boot_id }) => boot_id)).size).toBe(3);
    expect(seeds.map(({ id }) => id)).toEqual(['a', 'b', 'c']);
    expect(seeds.map(({ self }) => self)).toEqual([true, false, false]);
    const metrics = async (): Promise<string> => (await fetch(`${a.httpUrl}/metrics`)).text();
    expect(await metrics()).toMatch(/orlop_cluster_members\{state="alive"\} 3/);
    // Discovery completes before the first probe is due.
    const probed = /orlop_gossip_probe_seconds_count [1-9]/;
    await expect.poll(metrics, LIMIT).toMatch(probed);
  });

  it('readmit a node that was paused', async () => {
    const [a, b, c] = (await startCluster()) as [TestServer, TestServer, TestServer];
    await c.freeze();
    await waitForView(a, 'a alive, b alive, c dead');
    await waitForView(b, 'a alive, b alive, c dead');
    c.process.kill('SIGCONT');
    for (const server of [a, b, c]) await waitForView(server, 'a alive, b alive, c alive');
    // The paused node must not have declared the others dead.
    expect(c.output()).not.toContain('member dead');
  });

  it('distinguish a node that left from one that died', async () => {
    const [a, b, c] = (await startCluster()) as [TestServer, TestServer, TestServer];
    expect(await c.stop()).toEqual({ code: 0, signal: null });
    await waitForView(a, 'a alive, b alive, c left');
    await waitForView(b, 'a alive, b alive, c left');
    await wait(4_000);
    expect(await fetchView(a)).toBe('a alive, b alive, c left');
  });
});

describe('a cluster key', () => {
  const key = randomBytes(32).toString('base64');

  it('admits only nodes that have it', async () => {
    const ports = await freePorts(4);
    const [a] = await Promise.all(
      ['a', 'b'].map((name, at) => {
        return start(name, ports[at] ?? 0, ports, [], { ORLOP_CLUSTER_KEY: key });
      }),
    );
    const other = { ORLOP_CLUSTER_KEY: randomBytes(32).toString('hex') };
    const wrongKeyNode = await start('x', ports[2] ?? 0, ports, [], other);
    const keylessNode = await start('y', ports[3] ?? 0, ports);
    await waitForView(a as TestServer, 'a alive, b alive');
    await wait(3_000);
    expect(await fetchView(a as TestServer)).toBe('a alive, b alive');
    expect(await fetchView(wrongKeyNode)).toBe('x alive');
    expect(await fetchView(keylessNode)).toBe('y alive');
    const metrics = async () => (await fetch(`${(a as TestServer).httpUrl}/metrics`)).text();
    const refused = /orlop_gossip_refused_total\{reason="forged"\} [1-9]/;
    await expect.poll(metrics, LIMIT).toMatch(refused);
    expect((a as TestServer).output()).not.toContain(key);
  });

  it('can be rotated while the nodes run', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'orlop-keys-'));
    const file = join(folder, 'keys');
    const next = randomBytes(32).toString('base64');
    writeFileSync(file, key, { mode: 0o600 });
    const all = await startCluster(['--cluster-key-file', file]);
    for (const [step, text] of [`${key}\n${next}`, `${next}\n${key}`, next].entries()) {
      writeFileSync(file, text);
      for (const server of all) {
        const read = (): number => server.output().match(/cluster keys reloaded/g)?.length ?? 0;
        await expect.poll(read, LIMIT).toBe(step + 1);
      }
      await wait(3_000);
      for (const server of all) expect(await fetchView(server)).toBe('a alive, b alive, c alive');
    }
    for (const server of all) {
      expect(server.output()).not.toContain('member dead');
      expect(server.output()).not.toContain(next);
    }
    rmSync(folder, { recursive: true });
  });
});

describe('a join file', () => {
  it('can be written after the node has started', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'orlop-join-'));
    const file = join(folder, 'nodes');
    const ports = await freePorts(2);
    const a = await start('a', ports[0] ?? 0, []);
    const b = await start('b', ports[1] ?? 0, [], ['--join-file', file]);
    expect(await fetchView(b)).toBe('b alive');
    writeFileSync(file, `# the first node\nlocalhost:${ports[0]}\n`);
    await waitForView(b, 'a alive, b alive');
    await waitForView(a, 'a alive, b alive');
    rmSync(folder, { recursive: true });
  });
});

describe('nodes with different cluster names', () => {
  it('do not join each other', async () => {
    const ports = await freePorts(2);
    const a = await start('a', ports[0] ?? 0, []);
    const b = await start('b', ports[1] ?? 0, [ports[0] ?? 0], ['--cluster', 'other']);
    await wait(2_500);
    expect(await fetchView(a)).toBe('a alive');
    expect(await fetchView(b)).toBe('b alive');
  });
});
