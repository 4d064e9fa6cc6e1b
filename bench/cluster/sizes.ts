/**
 * How cost grows with the cluster: the CPU time of all nodes per operation of a routing client, and
 * the CPU time of one node without requests. Keys have up to three copies.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../src/client/index.js';
import { cpuSecondsOfAll } from '../lib/cpuComparison.js';
import { median, type Row, table, usText } from '../lib/report.js';
import type { Flags, Print } from './benchmark.js';
import { alternate, type Contender, preload, VALUE, WORKLOADS } from './callers.js';
import { startServers } from './localCluster.js';

const SIZES = [1, 3, 6, 9];
/** Replication and garbage collection go on for a moment after the load. */
const SETTLE_MS = 3000;

/** The median share of a core that one node uses. */
async function idleShare(pids: readonly number[], { rounds, seconds }: Flags): Promise<number> {
  await sleep(SETTLE_MS);
  const shares: number[] = [];
  while (shares.length < rounds) {
    const before = cpuSecondsOfAll(pids);
    await sleep(seconds * 1000);
    shares.push((cpuSecondsOfAll(pids) - before) / seconds / pids.length);
  }
  return median(shares);
}

async function measureSize(nodes: number, flags: Flags): Promise<{ rows: Row[]; idle: number }> {
  const servers = await startServers(nodes);
  const client = connect(servers.map(({ port }) => `ws://127.0.0.1:${port}`));
  try {
    const contender: Contender = {
      system: 'orlop',
      name: `${nodes} nodes`,
      pids: servers.map(({ pid }) => pid),
      write: (key) => client.set(key, VALUE),
      read: (key) => client.get(key),
      preload: (key) => client.set(key, VALUE, { level: 'all' }),
    };
    await preload(contender);
    const rows: Row[] = [];
    for (const workload of [WORKLOADS.read, WORKLOADS.write])
      rows.push(...(await alternate([contender], workload, flags)).map(({ row }) => row));
    return { rows, idle: await idleShare(contender.pids, flags) };
  } finally {
    await client.close();
    await Promise.all(servers.map((server) => server.stop()));
  }
}

export async function benchSizes(flags: Flags, print: Print): Promise<Row[]> {
  const all: Row[] = [];
  const lines: string[][] = [];
  for (const nodes of SIZES) {
    const { rows, idle } = await measureSize(nodes, flags);
    all.push(...rows);
    const micros = rows.map(({ cpuUsPerOp }) => usText(cpuUsPerOp));
    lines.push([`${nodes}`, ...micros, (100 * idle).toFixed(2)]);
  }
  print(table(['nodes', 'CPU µs per read', 'CPU µs per write', 'idle node, % of a core'], lines));
  return all;
}
