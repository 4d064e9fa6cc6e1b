/**
 * The resident memory of a full cluster member beyond `--memory`, after writes of large values.
 * Each round starts a new cluster, and counts its largest member.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { MIB } from '../../src/base/sizes.js';
import { type Binary, baselineAt, ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { DriverProcess } from '../lib/driverProcess.js';
import { median, table } from '../lib/report.js';
import { residentBytesOf } from './readings.js';
import type { MemberRow } from './rows.js';
import type { MemorySettings } from './settings.js';

const MEMORY_MIB = 64;
const VALUE_BYTES = 20_000;
/** Three times what fits. */
const KEYS = 10_000;
const LOAD = { keys: KEYS, setShare: 1, depth: 1, perFrame: 1, warmMs: 0, measuredMs: 5000 };
const REST_MS = 20_000;

type Round = Pick<MemberRow, 'loadedMib' | 'restedMib'>;

/** Redis clients all write through one member, which forwards and replicates. */
async function measure(binary: Binary, defer: Defer): Promise<Round> {
  const cluster = await new OrlopCluster(
    binary,
    { memoryMb: MEMORY_MIB, resp: 'first' },
    defer,
  ).start();
  const beyondMib = (): number =>
    Math.round(Math.max(...cluster.pids.map((pid) => residentBytesOf(pid))) / MIB) - MEMORY_MIB;
  const target = { system: 'redis', port: cluster.respPort(0), pid: cluster.at(0).pid } as const;
  const driver = await DriverProcess.open(
    { ...target, connections: 30, valueBytes: VALUE_BYTES },
    defer,
  );
  // A slow machine might not fill the members within the time of a run.
  for (let writes = 0; writes < 2 * KEYS; ) writes += (await driver.run(LOAD)).operations;
  await driver.close();
  const loadedMib = beyondMib();
  await sleep(REST_MS);
  return { loadedMib, restedMib: beyondMib() };
}

export async function benchMember(settings: MemorySettings): Promise<MemberRow[]> {
  const { baseline, rounds = 5, print } = settings;
  const binaries = baseline === undefined ? [ORLOP] : [ORLOP, baselineAt(baseline)];
  const series = binaries.map((binary) => ({ binary, results: [] as Round[] }));
  for (let round = 1; round <= rounds; round++) {
    for (const { binary, results } of series) {
      const result = await withCleanup((defer) => measure(binary, defer));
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
