/** The `primary-replica` and `chain` strategies on three nodes, with node failures under load. */
import { setTimeout as wait } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { bySet } from '../../support/sets.js';
import { fetchOwners } from '../support/documents.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

const RESTORED_UNDER = bySet({ ci: ['primary-replica'], nightly: ['primary-replica', 'chain'] });
/** Without pauses, the writers take all the CPU time that they can get. */
const PAUSE_MS = bySet({ ci: 10, nightly: 0 });

async function ownersOf(cluster: TestCluster, n: number, key: string): Promise<string[]> {
  return (await fetchOwners(cluster.at(n)))(key);
}

const nodeIndex = (name: string): number => 'abc'.indexOf(name);

interface Load {
  /** The last acknowledged value of each key. `attempted` has the last value sent. */
  readonly acked: Map<string, number>;
  readonly attempted: Map<string, number>;
  /** Reads that returned a value older than an acknowledged write. */
  readonly stale: string[];
  /** The longest time between two acknowledged writes, in milliseconds. */
  gapMs: number;
  stop(): Promise<void>;
}

/** Starts writers that write increasing values to their own keys through a cluster client. */
async function startLoad(
  cluster: TestCluster,
  level: 'one' | 'quorum',
  checksReads: boolean,
): Promise<Load> {
  const urls = cluster.servers.map(({ url }) => url);
  const client = await connect(urls, { level, timeoutMs: 1_000 });
  const load = { acked: new Map<string, number>(), attempted: new Map<string, number>() };
  const state = { ...load, stale: [] as string[], gapMs: 0 };
  let running = true;
  let lastMs = performance.now();
  const write = async (key: string, n: number): Promise<void> => {
    state.attempted.set(key, n);
    try {
      await client.set(key, n);
      state.acked.set(key, n);
      state.gapMs = Math.max(state.gapMs, performance.now() - lastMs);
      lastMs = performance.now();
    } catch {
      await wait(20);
    }
  };
  const check = async (key: string): Promise<void> => {
    const min = state.acked.get(key) ?? 0;
    const got = await client.get<number>(key).catch(() => undefined);
    if (typeof got === 'number' && got < min) state.stale.push(`${key}: ${got} < ${min}`);
  };
  const writer = async (id: number): Promise<void> => {
    for (let n = 1; running; n++) {
      const key = `load ${id}/${n % 8}`;
      await write(key, n);
      if (checksReads) await check(key);
      if (PAUSE_MS > 0) await wait(PAUSE_MS);
    }
  };
  const writers = Array.from({ length: 6 }, (_, id) => writer(id));
  const stop = async (): Promise<void> => {
    running = false;
    await Promise.all(writers);
    await client.close();
  };
  return Object.assign(state, { stop });
}

/** Lists the keys whose last acknowledged value is missing on node `n`. */
async function missingAt(cluster: TestCluster, n: number, load: Load): Promise<string[]> {
  const missing: string[] = [];
  const client = await connect(cluster.at(n).url, { timeoutMs: 3_000 });
  for (const [key, min] of load.acked) {
    const got = await client.get<number>(key);
    const max = load.attempted.get(key) ?? min;
    if (typeof got !== 'number' || got < min || got > max) missing.push(`${key}: ${got}`);
  }
  await client.close();
  return missing;
}

async function waitForProgress(load: Load, by: number): Promise<void> {
  const sum = (): number => [...load.acked.values()].reduce((all, n) => all + n, 0);
  const before = sum();
  await expect.poll(sum).toBeGreaterThan(before + by);
}

interface Replication {
  readonly strategy: string;
  readonly demoted: readonly string[];
}

async function replicationOf(cluster: TestCluster, n: number): Promise<Replication> {
  const reply = await fetch(`${cluster.at(n).httpUrl}/cache/replication`);
  return reply.json() as Promise<Replication>;
}

describe('primary-replica', () => {
  const cluster = TestCluster.shared(['--strategy', 'primary-replica', '--replicas', '3']);

  it('fails over when the primary is killed, and fails back after repair', async () => {
    expect((await replicationOf(cluster, 1)).strategy).toBe('primary-replica');
    // The primary executes the write whichever node receives it, and all replicas converge.
    for (const n of [0, 1, 2]) {
      await expect.poll(() => cluster.put(n, 'counted', `${n}`, 'quorum')).toBe(204);
    }
    for (const n of [0, 1, 2]) await expect.poll(() => cluster.get(n, 'counted')).toBe('2');
    const load = await startLoad(cluster, 'quorum', false);
    await waitForProgress(load, 300);
    const [primary = ''] = await ownersOf(cluster, 0, 'load 0/1');
    const dead = nodeIndex(primary);
    const alive = (dead + 1) % 3;
    await cluster.at(dead).stop('SIGKILL');
    const first = async (): Promise<string | undefined> =>
      (await ownersOf(cluster, alive, 'load 0/1'))[0];
    await expect.poll(first).not.toBe(primary);
    await waitForProgress(load, 300);
    // The node restarts empty, is repaired, and becomes primary again.
    await cluster.launch(dead);
    await expect.poll(first).toBe(primary);
    await waitForProgress(load, 300);
    await load.stop();
    for (const n of [0, 1, 2]) {
      await expect.poll(() => missingAt(cluster, n, load)).toEqual([]);
    }
    expect(load.gapMs).toBeLessThan(15_000);
  });

  it('converges after a frozen primary resumes with requests in its sockets', async () => {
    await cluster.waitUntilReady();
    const keys = Array.from({ length: 200 }, (_, n) => `key ${n}`);
    for (const key of keys) {
      await expect.poll(() => cluster.put(0, key, 'old', 'all')).toBe(204);
    }
    const firsts = keys.map(await fetchOwners(cluster.at(0)));
    const keysLedByC = keys.filter((_, at) => firsts[at]?.[0] === 'c');
    expect(keysLedByC.length).toBeGreaterThan(20);
    await cluster.at(2).freeze();
    const [sampleKey = ''] = keysLedByC;
    await expect.poll(async () => (await ownersOf(cluster, 0, sampleKey))[0]).not.toBe('c');
    for (const key of keysLedByC) {
      await expect.poll(() => cluster.put(0, key, 'new', 'quorum')).toBe(204);
    }
    // These writes queue in its sockets and run before it learns of its demotion.
    const late = keysLedByC.map((key) => cluster.put(2, key, 'late').catch(() => 0));
    await wait(300);
    cluster.at(2).process.kill('SIGCONT');
    await Promise.all(late);
    await expect.poll(async () => (await ownersOf(cluster, 0, sampleKey))[0]).toBe('c');
    const readAll = (key: string) => Promise.all([0, 1, 2].map((n) => cluster.get(n, key)));
    // Writes that ran after it learned of the new primary were forwarded, and reach all replicas.
    for (const key of keysLedByC) {
      const first = await readAll(key);
      await expect.poll(async () => new Set(await readAll(key)).size).toBe(1);
      const expected = first.includes('late') ? 'late' : 'new';
      expect(await readAll(key), `${key}, first ${first}`).toEqual([expected, expected, expected]);
    }
  });
});

describe('chain replication', () => {
  it('no read misses an acknowledged write when head, tail or middle dies', async () => {
    const cluster = await TestCluster.start(['--strategy', 'chain', '--replicas', '3']);
    expect((await replicationOf(cluster, 2)).strategy).toBe('chain');
    for (const position of [0, 2, 1]) {
      const load = await startLoad(cluster, 'one', true);
      await waitForProgress(load, 200);
      const before = await ownersOf(cluster, 0, 'load 0/1');
      const name = before[position] ?? '';
      const dead = nodeIndex(name);
      const alive = (dead + 1) % 3;
      await cluster.at(dead).stop('SIGKILL');
      const owners = async (): Promise<string[]> => ownersOf(cluster, alive, 'load 0/1');
      const isDemoted = async (): Promise<boolean> => {
        return (await replicationOf(cluster, alive)).demoted.includes(name);
      };
      await expect.poll(isDemoted).toBe(true);
      expect((await owners())[2]).toBe(name);
      await waitForProgress(load, 200);
      expect(await missingAt(cluster, alive, load)).toEqual([]);
      await cluster.launch(dead);
      await expect.poll(isDemoted).toBe(false);
      expect(await owners()).toEqual(before);
      await waitForProgress(load, 200);
      await load.stop();
      for (const n of [0, 1, 2]) {
        await expect.poll(() => missingAt(cluster, n, load)).toEqual([]);
      }
      expect(load.stale).toEqual([]);
      expect(load.gapMs).toBeLessThan(15_000);
    }
  });
});

describe('a backup', () => {
  const KEYS = Array.from({ length: 60 }, (_, n) => `key ${n}`);
  const backUp = async ({ httpUrl }: TestServer): Promise<ArrayBuffer> =>
    (await fetch(`${httpUrl}/cache/backup`, { method: 'POST' })).arrayBuffer();
  const restore = async (
    { httpUrl }: TestServer,
    body: ArrayBuffer,
    query = '',
  ): Promise<string> => {
    const reply = await fetch(`${httpUrl}/cache/restore${query}`, { method: 'POST', body });
    return `${reply.status} ${await reply.text()}`;
  };

  it.each(RESTORED_UNDER)('is restored through the primaries (%s)', async (strategy) => {
    const cluster = await TestCluster.start(['--strategy', strategy, '--replicas', '3']);
    for (const key of KEYS) await expect.poll(() => cluster.put(0, key, key, 'all')).toBe(204);
    await expect.poll(() => cluster.isReady(0)).toBe(true);
    const backup = await backUp(cluster.at(0));
    // A rejected delete may have been partly applied, so the retry can return 404.
    for (const key of KEYS) {
      await expect.poll(() => cluster.del(1, key, 'all')).toBeOneOf([204, 404]);
    }
    expect(await restore(cluster.at(2), backup)).toMatch(/^200 .*"restored":63,/);
    for (const key of KEYS) {
      for (const n of [0, 1, 2]) await expect.poll(() => cluster.get(n, key)).toBe(key);
    }
    // An isolated node has no lease, so it accepts no write.
    for (const n of [0, 1]) await cluster.at(n).freeze();
    const refused = async (): Promise<boolean> => {
      const all = await Promise.all(KEYS.map((key) => cluster.put(2, key, 'late')));
      return all.every((status) => status === 503);
    };
    await expect.poll(refused).toBe(true);
    expect(await restore(cluster.at(2), backup)).toMatch(/^503 .*"NO_MASTER"/);
  });

  it('is not restored by a node that has not joined its cluster', async () => {
    const cluster = await TestCluster.prepare();
    const [lone, source] = await Promise.all([cluster.launch(0), startTemporaryServer()]);
    await fetch(`${source.httpUrl}/v1/keys/a`, { method: 'PUT', body: '1' });
    const backup = await backUp(source);
    for (const query of ['', '?merge']) {
      expect(await restore(lone, backup, query)).toMatch(/^503 .*"UNAVAILABLE"/);
    }
  });
});
