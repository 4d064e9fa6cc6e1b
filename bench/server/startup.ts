/** The start of a node with default settings, beside each `--baseline`. The builds alternate. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Binary, baselineAt, ORLOP } from '../lib/binaries.js';
import { cpuSecondsOf } from '../lib/processCpu.js';
import { cpuRow, median, type Row, table } from '../lib/report.js';
import { Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';

/** Some modules are loaded after the node is ready. */
const SETTLE_MS = 500;

interface Start {
  readonly readyMs: number;
  readonly cpuMs: number;
  readonly residentMb: number;
}

async function measure({ path }: Binary, { threads, node }: Settings): Promise<Start> {
  const startMs = performance.now();
  const server = await Server.start('orlop', { path, threads, node, memoryMb: 64 });
  try {
    const readyMs = performance.now() - startMs;
    await sleep(SETTLE_MS);
    const status = readFileSync(`/proc/${server.pid}/status`, 'utf8');
    const residentMb = Number(/^VmRSS:\s*(\d+)/m.exec(status)?.[1]) / 1024;
    return { readyMs, cpuMs: cpuSecondsOf(server.pid) * 1000, residentMb };
  } finally {
    await server.stop();
  }
}

export async function benchStartup(settings: Settings): Promise<Row[]> {
  const binaries = [ORLOP, ...settings.baseline.map(baselineAt)];
  const results = binaries.map((binary) => ({ binary, starts: [] as Start[] }));
  for (let round = 0; round < settings.rounds; round++)
    for (const { binary, starts } of results) starts.push(await measure(binary, settings));
  const fields = ['readyMs', 'cpuMs', 'residentMb'] as const;
  const lines = results.map(({ binary, starts }) => [
    binary.name,
    ...fields.map((field) => median(starts.map((start) => start[field])).toFixed(1)),
  ]);
  settings.print(table(['server', 'ms until ready', 'CPU ms', 'resident MiB'], lines));
  return results.map(({ binary, starts }) => ({
    ...cpuRow(binary.id, 'startup', median(starts.map(({ cpuMs }) => cpuMs)) * 1e6),
    server: binary.name,
  }));
}
