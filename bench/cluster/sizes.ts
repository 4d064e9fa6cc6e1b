/**
 * How cost grows with the cluster: the CPU time of all nodes per operation of a routing client,
 * that of a copy when each node has the same load, and that of one node without requests. Keys have
 * up to three copies.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { cpuSecondsOfAll } from '../lib/cpuComparison.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { cpuRow, median, type Row, table, usText } from '../lib/report.js';
import type { Flags, Print } from './benchmark.js';
import {
  alternate,
  type Contender,
  cacheContender,
  DRAIN_MS,
  KEYS,
  preload,
  WORKLOADS,
} from './callers.js';

const SIZES = [1, 3, 6, 9];
/** Replication and garbage collection go on for a moment after the load. */
const SETTLE_MS = 3000;
/** The load that grows with the cluster: so many operations for each node, in each step. */
const PACE = { operations: 20, stepMs: 5 };
const REPLICATED_COPIES = 2;

/** The CPU time in µs of an operation at `PACE`. */
async function pacedUs(contender: Contender, command: 'read' | 'write', seconds: number) {
  const { pids } = contender;
  const [before, startMs] = [cpuSecondsOfAll(pids), performance.now()];
  let operations = 0;
  const next = () => contender[command](KEYS[operations++ % KEYS.length] ?? '');
  for (let dueMs = 0; dueMs < seconds * 1000; dueMs += PACE.stepMs) {
    const earlyMs = startMs + dueMs - performance.now();
    if (earlyMs > 0) await sleep(earlyMs);
    await Promise.all(Array.from({ length: PACE.operations * pids.length }, next));
  }
  await sleep(DRAIN_MS);
  return ((cpuSecondsOfAll(pids) - before) * 1e6) / operations;
}

/** The median of what a write costs more than a read, for each copy on another node. */
async function copyUs(contender: Contender, { rounds, seconds }: Flags): Promise<number> {
  const costs: number[] = [];
  while (costs.length < rounds) {
    const readUs = await pacedUs(contender, 'read', seconds);
    costs.push(((await pacedUs(contender, 'write', seconds)) - readUs) / REPLICATED_COPIES);
  }
  return median(costs);
}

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

async function measureSize(
  nodes: number,
  flags: Flags,
  defer: Defer,
): Promise<{ rows: Row[]; idle: number }> {
  const cluster = await new OrlopCluster(ORLOP, { nodes }, defer).start();
  const contender = cacheContender(cluster, `${nodes} nodes`);
  await preload(contender);
  const rows: Row[] = [];
  for (const workload of [WORKLOADS.read, WORKLOADS.write])
    rows.push(...(await alternate([contender], workload, flags)).map(({ row }) => row));
  if (nodes > 1) {
    const row = cpuRow(
      'orlop',
      'a copy, at an equal load',
      1000 * (await copyUs(contender, flags)),
    );
    rows.push({ ...row, server: contender.name });
  }
  return { rows, idle: await idleShare(contender.pids, flags) };
}

export async function benchSizes(flags: Flags, print: Print): Promise<Row[]> {
  const all: Row[] = [];
  const lines: string[][] = [];
  for (const nodes of SIZES) {
    const { rows, idle } = await withCleanup((defer) => measureSize(nodes, flags, defer));
    all.push(...rows);
    const [read = '', write = '', copy = ''] = rows.map(({ cpuUsPerOp }) => usText(cpuUsPerOp));
    lines.push([`${nodes}`, read, write, copy, (100 * idle).toFixed(2)]);
  }
  const costs = ['CPU µs per read', 'per write', 'per copy, equal load per node'];
  print(table(['nodes', ...costs, 'idle node, % of a core'], lines));
  return all;
}
