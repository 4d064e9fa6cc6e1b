/** Gossip membership: discovery, failure detection, rejoining and cluster keys. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { beforeEach, describe, expect, it } from 'vitest';
import { tempDir } from '../../support/tempDir.js';
import { fetchNodes, fetchView, NO_IO_THREADS, waitForView } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

const ALL_ALIVE = 'a alive, b alive, c alive';

describe('three nodes with the same seed list', () => {
  const three = TestCluster.shared([...NO_IO_THREADS, '--zone', 'rack-1', '--weight', '3']);
  beforeEach(async () => {
    for (const server of three.servers) await waitForView(server, ALL_ALIVE);
  });

  it('discover each other and report their metadata', async () => {
    const a = three.at(0);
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
    await expect.poll(metrics).toMatch(probed);
  });

  it('readmit a node that was paused', async () => {
    const [a, b, c] = three.abc;
    await c.freeze();
    await waitForView(a, 'a alive, b alive, c dead');
    await waitForView(b, 'a alive, b alive, c dead');
    c.process.kill('SIGCONT');
    for (const server of [a, b, c]) await waitForView(server, ALL_ALIVE);
    // The paused node must not have declared the others dead.
    expect(c.output()).not.toContain('member dead');
  });

  it('distinguish a node that left from one that died', async () => {
    const [a, b, c] = three.abc;
    expect(await c.stop()).toEqual({ code: 0, signal: null });
    await waitForView(a, 'a alive, b alive, c left');
    await waitForView(b, 'a alive, b alive, c left');
    await wait(4_000);
    expect(await fetchView(a)).toBe('a alive, b alive, c left');
  });
});

it('--failure-timeout keeps a node that is paused for longer than the default allows', async () => {
  const cluster = await TestCluster.prepare([...NO_IO_THREADS, '--failure-timeout', '5m'], 2);
  await cluster.launchAll();
  await waitForView(cluster.at(0), 'a alive, b alive');
  await cluster.at(1).freeze();
  await wait(5_000);
  expect(await fetchView(cluster.at(0))).toBe('a alive, b alive');
});

describe('a cluster key', () => {
  const key = randomBytes(32).toString('base64');

  it('admits only nodes that have it', async () => {
    const keys = [key, key, randomBytes(32).toString('hex')];
    const cluster = await TestCluster.prepare(NO_IO_THREADS, 4, {
      environment: (_, n) => (keys[n] === undefined ? {} : { ORLOP_CLUSTER_KEY: keys[n] }),
    });
    await cluster.launchAll();
    const [a, wrongKeyNode, keylessNode] = [cluster.at(0), cluster.at(2), cluster.at(3)];
    await waitForView(a, 'a alive, b alive');
    await wait(3_000);
    expect(await fetchView(a)).toBe('a alive, b alive');
    expect(await fetchView(wrongKeyNode)).toBe('c alive');
    expect(await fetchView(keylessNode)).toBe('d alive');
    const metrics = async () => (await fetch(`${a.httpUrl}/metrics`)).text();
    const refused = /orlop_gossip_refused_total\{reason="forged"\} [1-9]/;
    await expect.poll(metrics).toMatch(refused);
    expect(a.output()).not.toContain(key);
  });

  it('can be rotated while the nodes run @nightly', async () => {
    const file = join(tempDir(), 'keys');
    const next = randomBytes(32).toString('base64');
    writeFileSync(file, key, { mode: 0o600 });
    const cluster = await TestCluster.prepare([...NO_IO_THREADS, '--cluster-key-file', file]);
    await cluster.launchAll();
    const all = cluster.servers;
    for (const server of all) await waitForView(server, ALL_ALIVE);
    for (const [step, text] of [`${key}\n${next}`, `${next}\n${key}`, next].entries()) {
      writeFileSync(file, text);
      for (const server of all) {
        const read = (): number => server.output().match(/cluster keys reloaded/g)?.length ?? 0;
        await expect.poll(read).toBe(step + 1);
      }
      await wait(3_000);
      for (const server of all) expect(await fetchView(server)).toBe(ALL_ALIVE);
    }
    for (const server of all) {
      expect(server.output()).not.toContain('member dead');
      expect(server.output()).not.toContain(next);
    }
  });
});

describe('a join file', () => {
  it('can be written after the node has started', async () => {
    const file = join(tempDir(), 'nodes');
    const cluster = await TestCluster.prepare(NO_IO_THREADS, 2);
    const [a, b] = await Promise.all([
      cluster.launch(0, []),
      cluster.launch(1, [], ['--join-file', file]),
    ]);
    expect(await fetchView(b)).toBe('b alive');
    writeFileSync(file, `# the first node\nlocalhost:${cluster.ports[0]}\n`);
    await waitForView(b, 'a alive, b alive');
    await waitForView(a, 'a alive, b alive');
  });
});

describe('nodes with different cluster names', () => {
  it('do not join each other', async () => {
    const cluster = await TestCluster.prepare(NO_IO_THREADS, 2);
    const [a, b] = await Promise.all([
      cluster.launch(0, []),
      cluster.launch(1, cluster.ports.slice(0, 1), ['--cluster', 'other']),
    ]);
    await wait(2_500);
    expect(await fetchView(a)).toBe('a alive');
    expect(await fetchView(b)).toBe('b alive');
  });
});
