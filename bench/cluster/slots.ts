/**
 * The cost of CLUSTER SLOTS for clients. Placement scatters slots, so the reply has many ranges.
 */
import { Cluster, Redis } from 'ioredis';
import { createCluster } from 'redis';
import { ORLOP } from '../lib/binaries.js';
import { withCleanup } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { cpuRow, median, type Row, table } from '../lib/report.js';
import type { Flags, Print } from './benchmark.js';

const HOST = '127.0.0.1';
const SIZES = [1, 3];

/** The median CPU time of this process for a call, in milliseconds. */
async function cpuMsOf(rounds: number, work: () => Promise<unknown>): Promise<number> {
  const samples: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const before = process.cpuUsage();
    await work();
    const { user, system } = process.cpuUsage(before);
    samples.push((user + system) / 1000);
  }
  return median(samples);
}

async function replySize(port: number): Promise<number[]> {
  const redis = new Redis({ host: HOST, port });
  await redis.ping();
  const before = redis.stream.bytesRead;
  const ranges = await redis.cluster('SLOTS');
  const bytes = redis.stream.bytesRead - before;
  redis.disconnect();
  return [ranges.length, Math.round(bytes / 1000)];
}

/** node-redis has no public method that refreshes; it repeats the discovery of `connect`. */
async function clientCosts(port: number, rounds: number): Promise<Record<string, number>> {
  const openIoredis = async (): Promise<Cluster> => {
    const cluster = new Cluster([{ host: HOST, port }], { lazyConnect: true });
    await cluster.connect();
    return cluster;
  };
  const connectMs = await cpuMsOf(rounds, async () => (await openIoredis()).disconnect());
  const cluster = await openIoredis();
  const refresh = (): Promise<void> =>
    new Promise((resolve, reject) =>
      cluster.refreshSlotsCache((error) => (error ? reject(error) : resolve())),
    );
  const refreshMs = await cpuMsOf(rounds, refresh);
  cluster.disconnect();
  const nodeRedisMs = await cpuMsOf(rounds, async () => {
    const client = createCluster({ rootNodes: [{ url: `redis://${HOST}:${port}` }] });
    await client.connect();
    client.destroy();
  });
  return {
    'ioredis connect': connectMs,
    'ioredis refresh': refreshMs,
    'node-redis connect': nodeRedisMs,
  };
}

export async function benchSlots({ rounds }: Flags, print: Print): Promise<Row[]> {
  const rows: Row[] = [];
  const lines: string[][] = [];
  let names: string[] = [];
  for (const nodes of SIZES) {
    await withCleanup(async (defer) => {
      const cluster = await new OrlopCluster(ORLOP, { nodes, resp: 'cluster' }, defer).start();
      const port = cluster.respPort(0);
      const size = await replySize(port);
      const costs = Object.entries(await clientCosts(port, rounds));
      names = costs.map(([name]) => `${name}, CPU ms`);
      lines.push([...[nodes, ...size].map(String), ...costs.map(([, ms]) => ms.toFixed(1))]);
      rows.push(...costs.map(([name, ms]) => cpuRow('orlop', `${name}, ${nodes} nodes`, ms * 1e6)));
    });
  }
  print(table(['nodes', 'ranges', 'kB', ...names], lines));
  return rows;
}
