/** How long a contended lock takes to change hands, beside the latency of one strong write. */
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { LatencyCounts } from '../../src/cli/bench/latencies.js';
import { cpuSecondsOf } from '../lib/processCpu.js';
import { median, medianRatio } from '../lib/report.js';
import { type Benchmark, rowOf } from './benchmark.js';
import {
  MIN_WARM_UP_SECONDS,
  measure,
  medianUsOf,
  type Round,
  startDurableCluster,
  strongContender,
  tableOf,
  WORKLOADS,
} from './callers.js';
import type { Tenure } from './lockContender.js';

const PROCESSES = 10;
const ENTRY = fileURLToPath(new URL('./lockContender.js', import.meta.url));

function tenuresOf(child: ChildProcess, seconds: number): Promise<Tenure[]> {
  return new Promise((resolve, reject) => {
    const died = (): void => reject(new Error('a contender exited'));
    child.once('exit', died).once('message', (tenures: Tenure[]) => {
      child.off('exit', died);
      resolve(tenures);
    });
    child.send(seconds);
  });
}

async function contend(
  children: readonly ChildProcess[],
  pids: readonly number[],
  seconds: number,
): Promise<Round> {
  const cpuOf = (all: readonly number[]): number =>
    all.reduce((sum, pid) => sum + cpuSecondsOf(pid), 0);
  const clients = children.map(({ pid = 0 }) => pid);
  const [serverCpu, clientCpu] = [cpuOf(pids), cpuOf(clients)];
  const tenures = (await Promise.all(children.map((child) => tenuresOf(child, seconds)))).flat();
  tenures.sort((a, b) => Number(a.token - b.token));
  const latencies = new LatencyCounts();
  for (const [at, next] of tenures.slice(1).entries()) {
    const { token, releasedMs } = tenures[at] as Tenure;
    if (next.token === token || next.grantedMs < releasedMs)
      throw new Error('two processes held the lock at once');
    latencies.record(next.grantedMs - releasedMs, 1);
  }
  return {
    operations: tenures.length,
    seconds,
    cpuSeconds: cpuOf(pids) - serverCpu,
    latencies: [encodeIntoCompressedBase64(latencies.histogram())],
    driverCpu: (cpuOf(clients) - clientCpu) / seconds,
  };
}

export const benchLocks: Benchmark = async (flags, print, defer) => {
  const cluster = await startDurableCluster(defer);
  const children = Array.from({ length: PROCESSES }, () =>
    fork(ENTRY, cluster.urls, { serialization: 'advanced' }),
  );
  for (const child of children) defer(() => child.kill());
  const writer = strongContender(cluster, 'strong');
  const writes: Round[] = [];
  const handovers: Round[] = [];
  for (let round = 0; round <= flags.rounds; round++) {
    const seconds = round === 0 ? Math.max(MIN_WARM_UP_SECONDS, flags.seconds) : flags.seconds;
    const handover = await contend(children, cluster.pids, seconds);
    const write = await measure(writer, WORKLOADS.sequentialWrite, seconds);
    if (round === 0) continue;
    handovers.push(handover);
    writes.push(write);
  }
  const series = { 'sequential write': writes, [`handover, ${PROCESSES} processes`]: handovers };
  const rows = Object.entries(series).map(([scenario, rounds]) => ({
    ...rowOf(scenario, rounds),
    server: writer.name,
    driverCpu: median(rounds.map(({ driverCpu }) => driverCpu)),
  }));
  const ratio = medianRatio(handovers.map(medianUsOf), writes.map(medianUsOf));
  print(tableOf(rows));
  print(`median handover / write: ${ratio.toFixed(2)}`);
  return rows;
};
