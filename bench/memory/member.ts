/**
 * The resident memory of a full cluster member beyond `--memory`, after writes of large values.
 * Each round starts a new cluster, and counts its largest member.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { MIB } from '../../src/base/sizes.js';
import { startServers } from '../cluster/localCluster.js';
import { type Binary, baselineAt, ORLOP } from '../lib/binaries.js';
import { DriverProcess } from '../lib/driverProcess.js';
import { median, table } from '../lib/report.js';
import { freePort } from '../lib/servers.js';
import { residentBytesOf } from './readings.js';
import type { MemberRow } from './rows.js';
import type { MemorySettings } from './settings.js';

const NODES = 3;
const MEMORY_MIB = 64;
const VALUE_BYTES = 20_000;
/** Three times what fits. */
const KEYS = 10_000;
const LOAD = { keys: KEYS, setShare: 1, depth: 1, perFrame: 1, warmMs: 0, measuredMs: 5000 };
const REST_MS = 20_000;

type Round = Pick<MemberRow, 'loadedMib' | 'restedMib'>;

/** Redis clients all write through one member, which forwards and replicates. */
async function measure({ path }: Binary): Promise<Round> {
  const port = await freePort();
  const servers = await startServers(NODES, (n) => ({
    path,
    flags: ['--memory', `${MEMORY_MIB}mb`, ...(n === 0 ? ['--resp-port', `${port}`] : [])],
  }));
  const beyondMib = (): number =>
    Math.round(Math.max(...servers.map(({ pid }) => residentBytesOf(pid))) / MIB) - MEMORY_MIB;
  try {
    const target = { system: 'redis', port, pid: servers[0]?.pid ?? 0 } as const;
    const driver = await DriverProcess.open({
      ...target,
      connections: 30,
      valueBytes: VALUE_BYTES,
    });
    try {
      // A slow machine might not fill the members within the time of a run.
      for (let writes = 0; writes < 2 * KEYS; ) writes += (await driver.run(LOAD)).operations;
    } finally {
      await driver.close();
    }
    const loadedMib = beyondMib();
    await sleep(REST_MS);
    return { loadedMib, restedMib: beyondMib() };
  } finally {
    await Promise.all(servers.map((server) => server.stop('SIGKILL')));
  }
}

export async function benchMember(settings: MemorySettings): Promise<MemberRow[]> {
  const { baseline, rounds = 5, print } = settings;
  const binaries = baseline === undefined ? [ORLOP] : [ORLOP, baselineAt(baseline)];
  const series = binaries.map((binary) => ({ binary, results: [] as Round[] }));
  for (let round = 1; round <= rounds; round++) {
    for (const { binary, results } of series) {
      const result = await measure(binary);
      print(`round ${round}, ${binary.name}: ${result.loadedMib}, then ${result.restedMib} MiB`);
      results.push(result);
    }
  }
  const rows = series.map(({ binary, results }) => ({
    bench: 'member' as const,
    system: binary.id,
    loadedMib: median(results.map(({ loadedMib }) => loadedMib)),
    restedMib: median(results.map(({ restedMib }) => restedMib)),
  }));
  const lines = rows.map((row) => [row.system, `${row.loadedMib}`, `${row.restedMib}`]);
  print(table(['MiB beyond --memory', 'as the load ends', `${REST_MS / 1000} s later`], lines));
  return rows;
}
