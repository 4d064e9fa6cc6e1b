/** Leases and tags under each replication strategy, when their node fails or restarts. */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import { bySet } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { TestCluster } from '../support/testCluster.js';

const STRATEGIES = bySet({
  ci: ['multi-master', 'primary-replica'],
  nightly: ['multi-master', 'primary-replica', 'chain'],
});
const LONG = { leaseTime: '10m', hardTimeout: '10m' };
const ALL = { level: 'all' } as const;

/** Enough keys that each node grants the leases of some. */
const keysOf = (prefix: string): string[] => Array.from({ length: 30 }, (_, n) => `${prefix}:${n}`);

/** Takes the leases of `keys`. Its result ends the loads with 'held', and awaits their fills. */
async function hold(client: Client, keys: readonly string[]): Promise<() => Promise<string[]>> {
  const finishes: ((value: string) => void)[] = [];
  const load = (): Promise<string> => new Promise((resolve) => finishes.push(resolve));
  const results = Promise.all(keys.map((key) => client.getOrSet(key, load, LONG)));
  await waitFor(() => expect(finishes).toHaveLength(keys.length));
  const grantedMs = Date.now();
  // Versions of different nodes are ordered only to the millisecond.
  await waitFor(() => expect(Date.now()).toBeGreaterThan(grantedMs));
  return () => {
    for (const finish of finishes) finish('held');
    return results;
  };
}

describe.each(STRATEGIES)('%s', (strategy) => {
  const folder = tempDir();
  const cluster = TestCluster.shared((name) => [
    ...['--strategy', strategy, '--fsync', 'always', '--data-dir', join(folder, name)],
  ]);
  let clients: [Client, Client, Client];

  function connectAll(): void {
    const to = (n: number): Client => connect(cluster.at(n).url, { timeoutMs: 60_000 });
    clients = [to(0), to(1), to(1)];
  }

  const closeAll = (): Promise<unknown> =>
    Promise.all((clients ?? []).map((client) => client.close({ drainMs: 0 })));

  /** Waits until each running node has `value` for all of `keys`. */
  async function expectEverywhere(keys: string[], value: string | undefined, nodes = [0, 1, 2]) {
    const read = (): Promise<unknown[]> =>
      Promise.all(nodes.flatMap((n) => keys.map((key) => cluster.get(n, key))));
    await waitFor(async () => expect(new Set(await read())).toEqual(new Set([value])));
  }

  beforeAll(async () => {
    await cluster.waitUntilRecovered();
    connectAll();
  });

  afterAll(closeAll);

  it.each(['one', 'quorum', 'all'] as const)('clients share one load at %s', async (level) => {
    const keys = keysOf(level);
    for (const tags of [[], [level]]) {
      const load = vi.fn(async () => 'value');
      const options = { ...LONG, level, tags };
      await Promise.all(keys.flatMap((key) => clients.map((c) => c.getOrSet(key, load, options))));
      expect(load).toHaveBeenCalledTimes(keys.length);
    }
    await clients[0].invalidateTags([level], ALL);
    expect(new Set(await clients[1].getMany(keys, { level }))).toEqual(new Set([undefined]));
  });

  it('a delete or a clear voids the result', async () => {
    const keys = keysOf('voided');
    const deletes = (): Promise<unknown> =>
      Promise.all(keys.map((key, n) => cluster.del(n % 3, key)));
    for (const remove of [deletes, () => clients[1].clear()]) {
      const finish = await hold(clients[0], keys);
      await remove();
      await finish();
      await expectEverywhere(keys, undefined);
    }
  });

  it('a failover costs at most one more load, and revives no deleted key', async () => {
    const [keys, deleted] = [keysOf('failover'), keysOf('deleted')];
    const finish = await hold(clients[0], [...keys, ...deleted]);
    const load = vi.fn((_key: string) => 'second');
    const waiters = Promise.all(
      keys.flatMap((key) => clients.slice(1).map((c) => c.getOrSet(key, () => load(key)))),
    );
    // The first read follows that of `getOrSet`, and the second its request for the lease.
    for (const client of [...clients, ...clients]) await client.getMany(keys);
    await cluster.at(2).stop('SIGKILL');
    await waitFor(() => clients[1].delMany(deleted, { level: 'quorum' }));
    const late = Promise.all(deleted.map((key) => clients[0].getOrSet(key, () => undefined)));
    // Only the keys whose leases were lost are loaded again.
    await waitFor(() => expect(load).toHaveBeenCalled());
    await finish();
    await waiters;
    expect(await late).not.toContain('held');
    const loaded = load.mock.calls.flat();
    expect(loaded).toEqual([...new Set(loaded)]);
    expect(await clients[1].getMany(keys)).not.toContain(undefined);
    await cluster.launch(2);
    await cluster.waitUntilStable();
    await cluster.waitUntilRecovered();
    // A demoted node is not ready. Its promotion moves leases, which would void the next fills.
    await cluster.waitUntilReady();
    await expectEverywhere(deleted, undefined);
  });

  it('a restart keeps filled values and invalidations, and frees the leases', async () => {
    const [filled, held, tagged] = [keysOf('filled'), keysOf('held'), keysOf('tagged')];
    await Promise.all(filled.map((key) => clients[1].getOrSet(key, () => 'value', ALL)));
    // `getOrSet` does not wait for a slow write, and `set` does.
    await Promise.all(tagged.map((key) => clients[1].set(key, 1, { ...ALL, tags: [key] })));
    await expectEverywhere(filled, 'value');
    await clients[1].invalidateTags(tagged.slice(1), ALL);
    await hold(clients[0], held);
    await closeAll();
    await cluster.stop();
    await cluster.launchAll();
    await cluster.waitUntilStable();
    await cluster.waitUntilRecovered();
    await cluster.waitUntilReady();
    connectAll();
    await expectEverywhere(filled, 'value');
    expect(await clients[0].getMany(tagged)).toEqual(tagged.map((_, n) => (n ? undefined : 1)));
    await Promise.all(held.map((key) => clients[0].getOrSet(key, () => 'new', LONG)));
    await expectEverywhere(held, 'new');
  });
});
