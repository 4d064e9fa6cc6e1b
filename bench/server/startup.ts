/**
 * The start of a node with default settings, and of `orlop get`, beside each `--baseline`. The
 * builds alternate.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Binary, baselineAt, ORLOP } from '../lib/binaries.js';
import { cpuSecondsOf, cpuSecondsOfChildren } from '../lib/processCpu.js';
import { cpuRow, median, type Row, table } from '../lib/report.js';
import { ORLOP_MAIN } from '../lib/runMetadata.js';
import { Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';

/** Some modules are loaded after the node is ready. */
const SETTLE_MS = 500;
/** Several, because CPU time is counted in ticks of 10 ms. */
const GETS = 3;

interface Start {
  readonly readyMs: number;
  readonly cpuMs: number;
  readonly residentMb: number;
  readonly getCpuMs: number;
}

function measureGet(node: string, main: string, port: number): number {
  const orlop = (...args: string[]): string =>
    execFileSync(node, [main, ...args, '--url', `127.0.0.1:${port}`], { encoding: 'utf8' });
  orlop('set', 'greeting', 'hello');
  const before = cpuSecondsOfChildren();
  for (let count = 0; count < GETS; count++) {
    const value = orlop('get', 'greeting').trim();
    if (value !== 'hello') throw new Error(`orlop get printed "${value}"`);
  }
  return ((cpuSecondsOfChildren() - before) * 1000) / GETS;
}

async function measure({ path }: Binary, { threads, node }: Settings): Promise<Start> {
  const startMs = performance.now();
  const server = await Server.start('orlop', { path, threads, node, memoryMb: 64 });
  try {
    const readyMs = performance.now() - startMs;
    await sleep(SETTLE_MS);
    const status = readFileSync(`/proc/${server.pid}/status`, 'utf8');
    const residentMb = Number(/^VmRSS:\s*(\d+)/m.exec(status)?.[1]) / 1024;
    const cpuMs = cpuSecondsOf(server.pid) * 1000;
    const main = path ?? ORLOP_MAIN;
    const getCpuMs = measureGet(node ?? process.execPath, main, server.port);
    return { readyMs, cpuMs, residentMb, getCpuMs };
  } finally {
    await server.stop();
  }
}

export async function benchStartup(settings: Settings): Promise<Row[]> {
  const binaries = [ORLOP, ...settings.baseline.map(baselineAt)];
  const results = binaries.map((binary) => ({ binary, starts: [] as Start[] }));
  for (let round = 0; round < settings.rounds; round++)
    for (const { binary, starts } of results) starts.push(await measure(binary, settings));
  const fields = ['readyMs', 'cpuMs', 'residentMb', 'getCpuMs'] as const;
  const medians = results.map(({ binary, starts }) => ({
    name: binary.name,
    values: fields.map((field) => median(starts.map((start) => start[field]))),
  }));
  const own = medians[0]?.values ?? [];
  const figures = medians.map(({ name, values }) => [name, ...values.map((one) => one.toFixed(1))]);
  const ratios = medians
    .slice(1)
    .map(({ name, values }) => [
      `ratio to ${name}`,
      ...values.map((value, at) => ((own[at] ?? 0) / value).toFixed(2)),
    ]);
  const header = ['server', 'ms until ready', 'CPU ms', 'resident MiB', 'orlop get, CPU ms'];
  settings.print(table(header, [...figures, ...ratios]));
  return results.map(({ binary, starts }) => ({
    ...cpuRow(binary.id, 'startup', median(starts.map(({ cpuMs }) => cpuMs)) * 1e6),
    server: binary.name,
  }));
}
