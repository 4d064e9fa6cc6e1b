/**
 * Measures recovery time for the same data: Orlop from its data log, Redis and Valkey from their
 * AOF and from an RDB snapshot. The time runs from process start until the server is ready, with
 * the files in the page cache. The servers alternate in each round.
 */
import { type Binary, ORLOP } from '../../lib/binaries.js';
import { type Defer, temporaryDirectory } from '../../lib/cleanup.js';
import { cpuSecondsOf } from '../../lib/processCpu.js';
import { median, rateText, table, UNMEASURED, usText } from '../../lib/report.js';
import { call } from '../../lib/respCalls.js';
import { type DataOptions, Server, type ServerOptions } from '../../lib/servers.js';
import type { LogRow } from './rows.js';
import type { LogSettings } from './settings.js';
import { preload } from './throughput.js';

const START_TIMEOUT_MS = 300_000;
const MEMORY_MB = 2048;

/** A server and the data it recovers from. */
interface Subject {
  readonly binary: Binary;
  readonly source: 'log' | 'snapshot';
  readonly options: ServerOptions;
}

interface Timing {
  readonly seconds: number;
  readonly cpuSeconds: number;
}

/** Measures recovery times, prints them and returns the rows. */
export async function benchRecovery(settings: LogSettings, defer: Defer): Promise<LogRow[]> {
  const timings = new Map<Subject, Timing[]>();
  for (const binary of [ORLOP, ...settings.peers]) {
    for (const subject of await prepare(binary, settings, defer)) timings.set(subject, []);
  }
  for (let round = 0; round < settings.rounds; round++) {
    for (const [subject, rounds] of timings) rounds.push(await measure(subject));
  }
  return report(timings, settings);
}

/** Stores the records in a server and stops it. Redis and Valkey also write a snapshot. */
async function prepare(binary: Binary, settings: LogSettings, defer: Defer): Promise<Subject[]> {
  const { threads, records, print, flags } = settings;
  const directory = temporaryDirectory(defer, settings.dir);
  const subjectFor = (source: Subject['source']): Subject => {
    const data: DataOptions = { directory, fsync: 'everysec', kind: source };
    const limits = { threads, memoryMb: MEMORY_MB, startTimeoutMs: START_TIMEOUT_MS };
    return { binary, source, options: { path: binary.path, ...limits, data, flags } };
  };
  const fromLog = subjectFor('log');
  const hasSnapshot = binary.system === 'redis';
  print(`${binary.name}: storing ${records} records`);
  const server = await Server.start(binary.system, fromLog.options);
  await preload(server, records);
  if (hasSnapshot) await call(server.port, 'SAVE');
  await server.stop();
  return hasSnapshot ? [fromLog, subjectFor('snapshot')] : [fromLog];
}

async function measure({ binary, options }: Subject): Promise<Timing> {
  const startMs = performance.now();
  const server = await Server.start(binary.system, options);
  const seconds = (performance.now() - startMs) / 1000;
  const cpuSeconds = cpuSecondsOf(server.pid);
  await server.stop();
  return { seconds, cpuSeconds };
}

function report(timings: ReadonlyMap<Subject, readonly Timing[]>, settings: LogSettings): LogRow[] {
  const { records, print } = settings;
  const results = [...timings].map(([{ binary, source }, rounds]) => ({
    binary,
    source,
    name: `${binary.name} from its ${source}`,
    seconds: median(rounds.map(({ seconds }) => seconds)),
    cpuUs: (median(rounds.map(({ cpuSeconds }) => cpuSeconds)) * 1e6) / records,
  }));
  const lines = results.map(({ name, seconds, cpuUs }) => {
    return [name, `${seconds.toFixed(2)} s`, rateText(records / seconds), usText(cpuUs)];
  });
  print(table(['recovery', 'time', 'records', 'CPU per record, µs'], lines));
  const [ours, ...others] = results;
  for (const { name, seconds } of others) {
    const ratio = (ours?.seconds ?? Number.NaN) / seconds;
    print(`Orlop / ${name}: time ${ratio.toFixed(2)}`);
  }
  return results.map(({ binary, source, seconds, cpuUs }) => ({
    ...UNMEASURED,
    system: binary.id,
    server: binary.name,
    scenario: `log recovery of ${records} records, from the ${source}`,
    opsPerSecond: records / seconds,
    cpuUsPerOp: cpuUs,
    writtenPerByte: null,
  }));
}
