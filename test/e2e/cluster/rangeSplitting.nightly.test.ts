/** Automatic size-based and load-based splitting with the range partitioner. */
import { describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import { orlop } from '../support/cli.js';
import { NO_FAULTS } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

const LONG_TIMEOUT = { timeoutMs: 20_000 };
const RANGES = ['--partitioner', 'range', '--replicas', '1', '--rebalance-threshold', '20'];

interface Partitioning {
  readonly migrating: boolean;
  readonly ranges: readonly { from: string; bytes: number; requests_per_second: number }[];
  readonly splitting: {
    readonly largest_bytes: number;
    readonly hottest_requests_per_second: number;
    readonly splits: { readonly size: number; readonly load: number };
  };
  readonly owners: readonly { owners: readonly string[] }[];
}

async function fetchPartitioning(cluster: TestCluster, n = 0): Promise<Partitioning> {
  const reply = await fetch(`${cluster.at(n).httpUrl}/cache/partitioning`);
  return reply.json() as Promise<Partitioning>;
}

const nameOf = (n: number): string => `user:${String(n).padStart(5, '0')}`;

/** Returns the start keys of the ranges as strings. */
const startKeys = ({ ranges }: Partitioning): string[] =>
  ranges.map(({ from }) => Buffer.from(from, 'hex').toString());

async function fill(client: Client, keys: number, value: string): Promise<void> {
  for (let at = 0; at < keys; at += 200) {
    const some = Array.from({ length: Math.min(200, keys - at) }, (_, n) => nameOf(at + n));
    await Promise.all(some.map((key) => client.set(key, value)));
  }
}

async function missingKeys(client: Client, keys: number, value: string): Promise<string[]> {
  const names = Array.from({ length: keys }, (_, n) => nameOf(n));
  const values = await client.getMany(names);
  return names.filter((_, n) => values[n] !== value);
}

describe('range splitting', () => {
  it('splits ranges until all are within the size limit, without data loss', async () => {
    const cluster = await TestCluster.start([
      ...NO_FAULTS,
      ...RANGES,
      '--split-size',
      '400kb',
      '--split-rate',
      '0',
    ]);
    const client = await connect(
      cluster.servers.map(({ url }) => url),
      LONG_TIMEOUT,
    );
    // Almost a megabyte in total, under keys with a common prefix.
    const value = 'x'.repeat(300);
    await fill(client, 3_000, value);
    const isSplit = async (): Promise<boolean> => {
      const { splitting, ranges, migrating } = await fetchPartitioning(cluster, 1);
      const known = ranges.length >= 3 && ranges.every(({ bytes }) => bytes > 0);
      return known && !migrating && splitting.largest_bytes <= 400 * 1024;
    };
    await expect.poll(isSplit).toBe(true);
    const all = await fetchPartitioning(cluster);
    expect(all.ranges.length).toBeGreaterThanOrEqual(3);
    // No split point may fall inside the common prefix.
    for (const from of startKeys(all).slice(1)) expect(from).toMatch(/^user:0[012]/);
    expect(all.ranges.length).toBeLessThanOrEqual(6);
    expect(all.splitting.splits).toEqual({ size: all.ranges.length - 1, load: 0 });
    const metrics = await (await fetch(`${cluster.at(0).httpUrl}/metrics`)).text();
    expect(metrics).toContain(`orlop_range_splits_total{reason="size"} ${all.ranges.length - 1}`);
    expect(metrics).toContain(`orlop_cluster_ranges ${all.ranges.length}`);
    expect(await missingKeys(client, 3_000, value)).toEqual([]);
    await client.close();
  });

  it('splits a hot range at its hot keys', async () => {
    const cluster = await TestCluster.start([
      ...NO_FAULTS,
      ...RANGES,
      '--split-size',
      '0',
      '--split-rate',
      '50',
    ]);
    const client = await connect(
      cluster.servers.map(({ url }) => url),
      LONG_TIMEOUT,
    );
    await fill(client, 2_000, 'v');
    let running = true;
    // Nine in ten requests go to twenty hot keys.
    const reader = async (id: number): Promise<void> => {
      for (let n = id; running; n += 7) {
        const key = nameOf(n % 10 === 0 ? n % 2_000 : 1_500 + (n % 20));
        await client.get(key).catch(() => undefined);
      }
    };
    const readers = [1, 2, 3, 4].map(reader);
    // On a slow machine, the load of `fill` can cause an earlier split elsewhere.
    const hotSplits = async (n: number): Promise<number> =>
      startKeys(await fetchPartitioning(cluster, n)).filter(
        (from) => from >= nameOf(1_500) && from < nameOf(1_521),
      ).length;
    await expect.poll(() => hotSplits(2)).toBeGreaterThanOrEqual(1);
    const shown = await orlop(['cluster', 'status', '--url', cluster.at(1).url]);
    expect(shown.stdout).toMatch(/range, multi-master, 1 copies/);
    expect(shown.stdout).toMatch(/\d ranges, largest .*, hottest \d+ requests\/s/);
    running = false;
    await Promise.all(readers);
    const all = await fetchPartitioning(cluster);
    expect(await hotSplits(0)).toBeGreaterThanOrEqual(1);
    expect(all.splitting.splits.load).toBe(all.ranges.length - 1);
    await expect.poll(async () => (await fetchPartitioning(cluster)).migrating).toBe(false);
    expect(await missingKeys(client, 2_000, 'v')).toEqual([]);
    await client.close();
  });
});
