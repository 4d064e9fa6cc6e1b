/**
 * The cost of everyday load on three nodes with three copies, beside a Redis primary with two
 * replicas. It covers single requests, rest and large values (`plainClient.ts`), the share of
 * replication that falls on the main thread, and the bytes that renewing a TTL writes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { openClient } from '../commands/libraries.js';
import { type RunningSetup, SETUPS, start } from '../commands/setups.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { withCleanup } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { DriverProcess } from '../lib/driverProcess.js';
import { threadUsageOf } from '../lib/processCpu.js';
import { sentBytesOf } from '../lib/processDisk.js';
import { median, medianRatio, type Row, table, usText } from '../lib/report.js';
import type { ServerProcess } from '../lib/serverProcess.js';
import { isSelected, type Settings } from '../lib/settings.js';
import { compareCases, everydayPlan } from './plainClient.js';

const THREADS = 'main thread ÷ I/O thread';
const RENEWAL = 'bytes logged and sent to renew the TTL of 20 KB';
const SETS = { keys: 100_000, depth: 64, perFrame: 64, setShare: 1, warmMs: 0 };
const CONNECTIONS = 8;
const WARM_UP_MS = 3000;
const SESSIONS = Array.from({ length: 200 }, (_, n) => `session:${n}`);
/** Longer than it takes to replicate a write, and to log it. */
const SETTLE_MS = 2000;

/** The CPU µs per SET of a node's main thread, and of its busiest other thread. */
async function measureThreads({ pid }: ServerProcess, driver: DriverProcess, measuredMs: number) {
  const before = threadUsageOf(pid);
  const { operations } = await driver.run({ ...SETS, measuredMs });
  const micros = new Map<string, number>();
  for (const [id, { cpuSeconds }] of threadUsageOf(pid))
    micros.set(id, ((cpuSeconds - (before.get(id)?.cpuSeconds ?? 0)) * 1e6) / operations);
  const main = micros.get(`${pid}`) as number;
  micros.delete(`${pid}`);
  return { main, io: Math.max(...micros.values()) };
}

/** One node of three, without a log, runs all of a native client's pipelined SETs itself. */
function compareThreads(binaries: readonly Binary[], settings: Settings): Promise<string> {
  return withCleanup(async (defer) => {
    const sides = [];
    for (const binary of binaries) {
      const cluster = await new OrlopCluster(
        binary,
        { flags: ['--routing', 'nearest'] },
        defer,
      ).start();
      const server = cluster.at(0);
      const { port, pid } = server;
      const driver = await DriverProcess.open(
        { system: 'orlop', port, pid, connections: CONNECTIONS },
        defer,
      );
      await measureThreads(server, driver, WARM_UP_MS);
      sides.push({ name: binary.name, server, driver, main: [] as number[], io: [] as number[] });
    }
    for (let round = 0; round < settings.rounds; round++) {
      for (const side of sides) {
        const { main, io } = await measureThreads(side.server, side.driver, settings.measuredMs);
        side.main.push(main);
        side.io.push(io);
      }
    }
    const lines = sides.map(({ name, main, io }) => [
      name,
      ...[main, io].map((micros) => usText(median(micros))),
      medianRatio(main, io).toFixed(2),
    ]);
    return table(['CPU µs per replicated SET', 'main thread', 'I/O thread', THREADS], lines);
  });
}

/** It includes what the processes write meanwhile for other reasons, and the replies. */
function renewalBytes(deployment: RunningSetup): Promise<number> {
  return withCleanup(async (defer) => {
    const client = await openClient({ ...deployment, isCluster: false }, defer);
    const written = (): number => deployment.pids.reduce((sum, pid) => sum + sentBytesOf(pid), 0);
    for (const key of SESSIONS)
      await client.set(key, 's'.repeat(20_000), { expiration: { type: 'EX', value: 600 } });
    await sleep(SETTLE_MS);
    const before = written();
    for (const key of SESSIONS)
      if ((await client.expire(key, 1800)) !== 1) throw new Error(`${key} was not renewed`);
    await sleep(SETTLE_MS);
    return (written() - before) / SESSIONS.length;
  });
}

async function compareRenewals(binaries: readonly Binary[]): Promise<string> {
  const lines: string[][] = [];
  for (const binary of binaries) {
    const bytes = await withCleanup(async (defer) =>
      renewalBytes(await start(binary, { ...SETUPS.forwarding, hasLog: true }, defer)),
    );
    lines.push([binary.name, bytes.toFixed(0)]);
  }
  return table(['', RENEWAL], lines);
}

export async function benchEveryday(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const builds = [ORLOP, ...settings.baseline.map(baselineAt)];
  const rows = await compareCases('everyday', everydayPlan(), [...builds, redis], settings);
  if (isSelected(settings, THREADS)) settings.print(await compareThreads(builds, settings));
  if (isSelected(settings, RENEWAL)) settings.print(await compareRenewals([...builds, redis]));
  return rows;
}
