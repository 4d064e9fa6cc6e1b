/**
 * Recovery of in-memory nodes after a crash. A node that lost its data must not count for quorum
 * reads until it has been repaired.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { beforeEach, describe, expect, it } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { bySet } from '../../support/sets.js';
import { waitForView } from '../support/cluster.js';
import { fetchOwners } from '../support/documents.js';
import { TestCluster } from '../support/testCluster.js';

const STRATEGIES = bySet({ ci: ['multi-master'], nightly: ['multi-master', 'primary-replica'] });
const CALLERS = 8;
const BATCH_KEYS = 1000;
const KILLS = bySet({ ci: 2, nightly: 3 });
const NAMES = 'abcde';

/** Returns the node indexes of a key's owners. */
async function ownersOf(cluster: TestCluster, key: string): Promise<number[]> {
  const lookUp = await fetchOwners(cluster.at(0));
  return lookUp(key).map((name) => NAMES.indexOf(name));
}

/** Returns the number of increments that node `n` has executed locally. */
async function localIncrements(cluster: TestCluster, n: number): Promise<number> {
  const text = await (await fetch(`${cluster.at(n).httpUrl}/metrics`)).text();
  const lines = text
    .split('\n')
    .filter((line) => /^orlop_store_operations_total.*"incr"/.test(line));
  expect(lines.length).toBeGreaterThan(0);
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

/** Kills owner `down`, waits until `survivor` sees it dead, then restarts owner `lost` empty. */
async function loseTwo(
  cluster: TestCluster,
  down: number,
  lost: number,
  survivor: number,
): Promise<void> {
  await cluster.at(down).stop('SIGKILL');
  const view = [...NAMES].map((name, n) => `${name} ${n === down ? 'dead' : 'alive'}`);
  await waitForView(cluster.at(survivor), view.join(', '));
  await cluster.at(lost).stop('SIGKILL');
  await cluster.launch(lost);
}

/**
 * Runs `call` for one batch of keys at a time, because all calls at once could keep a new node busy
 * for so long that its peers demote it.
 */
async function mapInBatches<T>(keys: string[], call: (key: string) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (let at = 0; at < keys.length; at += BATCH_KEYS)
    results.push(...(await Promise.all(keys.slice(at, at + BATCH_KEYS).map(call))));
  return results;
}

/** Clients that write at `quorum` and record any `quorum` read that misses such a write. */
class QuorumWorkload {
  readonly stale: string[] = [];
  reads = 0;
  #stopped = false;
  readonly #work: Promise<unknown>;

  constructor(cluster: TestCluster) {
    this.#work = Promise.all(Array.from({ length: CALLERS }, (_, n) => this.#call(cluster, n)));
  }

  async #call(cluster: TestCluster, caller: number): Promise<void> {
    const client = connect(cluster.servers.map(({ url }) => url));
    const known: string[] = [];
    for (let round = 0; !this.#stopped; round++) {
      const key = `${caller}/${round}`;
      const options = { level: 'quorum', timeoutMs: 2_000 } as const;
      const wrote = await client.set(key, key, options).then(
        () => true,
        () => false,
      );
      if (wrote) known.push(key);
      for (const written of [known.at(-1), known[round % Math.max(1, known.length)]]) {
        if (written === undefined) continue;
        const found = await client.get(written, options).catch(() => written);
        this.reads++;
        if (found !== written) this.stale.push(written);
      }
    }
    await client.close();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#work;
  }
}

/** Waits until a cluster has overcome the faults of the previous test. */
async function waitUntilHealthy(cluster: TestCluster): Promise<void> {
  await cluster.waitUntilReady();
  await cluster.waitUntilStable();
}

describe('a node that restarts empty after a crash', () => {
  describe('among three nodes', () => {
    const cluster = TestCluster.shared(['--replicas', '3']);
    beforeEach(() => waitUntilHealthy(cluster));

    it('rejoins without a seed list and recovers all data', async () => {
      const keys = Array.from({ length: 300 }, (_, n) => `key ${n}`);
      for (const key of keys) expect(await cluster.put(1, key, 'here', 'quorum')).toBe(204);
      await cluster.at(0).stop('SIGKILL');
      await cluster.launch(0, []);
      await cluster.waitUntilStable();
      await expect.poll(() => cluster.isRecovered(0)).toBe(true);
      for (const key of keys) expect(await cluster.get(0, key)).toBe('here');
    });

    it('causes no stale quorum reads, and recovers', async () => {
      for (const n of [0, 1, 2]) expect(await cluster.isRecovered(n)).toBe(true);
      const workload = new QuorumWorkload(cluster);
      for (let kill = 0; kill < KILLS; kill++) {
        const victim = kill % 3;
        await wait(500);
        await cluster.at(victim).stop('SIGKILL');
        await cluster.launch(victim);
        await expect.poll(() => cluster.isRecovered(victim)).toBe(true);
      }
      await workload.stop();
      expect(workload.reads).toBeGreaterThan(100);
      expect(workload.stale).toEqual([]);
      // With another node frozen, a quorum needs the restarted node.
      await expect.poll(() => cluster.put(0, 'before', 'here', 'quorum')).toBe(204);
      await cluster.at(0).freeze();
      await expect.poll(() => cluster.get(1, 'before', 'quorum')).toBe('here');
    });
  });

  describe('among five nodes', () => {
    const cluster = TestCluster.shared(['--replicas', '3'], 5);
    beforeEach(() => waitUntilHealthy(cluster));

    it('waits for an owner that is down, but not for one that is also empty', async () => {
      const [down, lost, survivor] = (await ownersOf(cluster, 'key')) as [number, number, number];
      await expect.poll(() => cluster.put(survivor, 'key', 'here', 'all')).toBe(204);
      await loseTwo(cluster, down, lost, survivor);
      // Two of three owners lost their data, so no read quorum can cover acknowledged writes.
      await expect.poll(() => cluster.get(lost, 'key')).toBe('here');
      expect(await cluster.isRecovered(lost)).toBe(false);
      expect(await cluster.get(survivor, 'key', 'quorum')).toBeUndefined();
      // A write at quorum begins with such a read, so it is refused and not applied.
      expect(await cluster.put(survivor, 'key', 'refused', 'quorum')).toBe(503);
      await cluster.launch(down);
      await expect.poll(() => cluster.get(survivor, 'key', 'quorum')).toBe('here');
      await expect.poll(() => cluster.put(survivor, 'key', 'there', 'quorum')).toBe(204);
      await expect.poll(() => cluster.get(survivor, 'key', 'quorum')).toBe('there');
      await expect.poll(() => cluster.isRecovered(lost)).toBe(true);
      await expect.poll(() => cluster.isRecovered(down)).toBe(true);
    });

    it('runs read-modify-writes only from the values of the remaining owner', async () => {
      const [first, down, survivor] = (await ownersOf(cluster, 'counter')) as [
        number,
        number,
        number,
      ];
      const count = async (n: number): Promise<number> => {
        const client = connect(cluster.at(n).url, { timeoutMs: 20_000 });
        const counted = await client.incr('counter');
        await client.close();
        return counted;
      };
      expect(await count(survivor)).toBe(1);
      await expect.poll(() => cluster.get(survivor, 'counter', 'all')).toBe('1');
      await loseTwo(cluster, down, first, survivor);
      await expect.poll(() => cluster.get(first, 'counter')).toBe('1');
      // It stays recovering while another owner is down, whatever it has repaired so far.
      expect(await cluster.isRecovered(first)).toBe(false);
      for (let n = 2; n < 12; n++) expect(await count(n % 2 === 0 ? first : survivor)).toBe(n);
      await cluster.launch(down);
      await expect.poll(() => cluster.isRecovered(first)).toBe(true);
      await expect
        .poll(
          async () => (await count(survivor)) > 0 && (await localIncrements(cluster, first)) > 0,
        )
        .toBe(true);
    });
  });

  it.each(STRATEGIES)('is ready only when a rolling restart can continue: %s', async (strategy) => {
    const cluster = await TestCluster.start(['--replicas', '3', '--strategy', strategy]);
    const keys = Array.from({ length: 30_000 }, (_, n) => `key ${n}`);
    const options = { level: 'quorum', timeoutMs: 60_000 } as const;
    const client = connect(
      cluster.servers.map(({ url }) => url),
      options,
    );
    await mapInBatches(keys, (key) => client.set(key, key));
    await client.close();
    for (const n of [2, 1, 0]) {
      await cluster.at(n).stop();
      await cluster.launch(n);
      await expect.poll(() => cluster.isReady(n)).toBe(true);
    }
    const again = connect(cluster.at(0).url, options);
    const found = await mapInBatches(keys, (key) => again.get(key));
    await again.close();
    expect(found).toEqual(keys);
  });

  it('is readmitted by the only other node after an orderly stop', async () => {
    const cluster = await TestCluster.start([], 2);
    await cluster.at(1).stop();
    await cluster.launch(1);
    await expect.poll(() => cluster.isReady(1)).toBe(true);
    expect(await cluster.get(1, 'settled 0')).toBe('1');
  });

  it('does not block read-modify-writes when no majority can readmit it', async () => {
    const cluster = await TestCluster.start(['--replicas', '2'], 2);
    // The first node has the casting vote.
    await cluster.at(0).stop('SIGKILL');
    await cluster.launch(0);
    await waitForView(cluster.at(1), 'a alive, b alive');
    const client = connect(cluster.at(1).url, { timeoutMs: 20_000 });
    const counters = Array.from({ length: 20 }, (_, n) => client.incr(`counter ${n}`));
    expect(await Promise.all(counters)).toEqual(counters.map(() => 1));
    await client.close();
    expect(await localIncrements(cluster, 1)).toBe(20);
  });
});
