/**
 * Benchmarks the HTTP API with autocannon: GET and PUT of preloaded keys, in rounds that alternate
 * with an empty `node:http` server, which sends a copy of one of the node's replies.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import autocannon from 'autocannon';
import type { Histogram } from 'hdr-histogram-js';
import { packageFile } from '../../src/base/packageRoot.js';
import { newLatencies, percentilesOf, TICKS_PER_MS } from '../../src/cli/bench/latencies.js';
import { CpuComparison, type Side } from '../lib/cpuComparison.js';
import { median, metricCells, type Row, table } from '../lib/report.js';
import { permutation } from '../lib/requestSequence.js';
import type { Settings } from '../lib/settings.js';
import { keyText, VALUE_BYTES, writeValue } from '../lib/workload.js';
import type { FixedReply } from './httpEmptyServer.js';
import type { Target } from './loadTest.js';

/** autocannon encodes each connection's requests within the measured time, so they are few. */
const KEYS_PER_CONNECTION = 20;
const MIN_ROUNDS = 5;
/** `node:http` adds these itself. */
const AUTOMATIC_HEADERS = ['date', 'connection', 'keep-alive'];
const SEED = 7;

type Method = 'GET' | 'PUT';

function valueText(index: number): string {
  const bytes = Buffer.alloc(VALUE_BYTES);
  writeValue(bytes, 0, index);
  return bytes.toString('latin1');
}

const pathOf = (key: number): string => `/v1/keys/${encodeURIComponent(keyText(key))}`;

/** One server under one method. */
interface Load {
  readonly method: Method;
  readonly port: number;
  /** The body of every reply, if it is not the key's value. */
  readonly fixedBody?: string;
}

function requestsOf(
  { method, fixedBody }: Load,
  keys: Uint32Array,
  failures: string[],
): autocannon.Request[] {
  return Array.from(keys, (key) => {
    const value = valueText(key);
    const path = pathOf(key);
    const expected = fixedBody ?? value;
    const onResponse = (status: number, body: string): void => {
      if (status >= 200 && status < 300 && (method === 'PUT' || body === expected)) return;
      failures.push(`${method} ${path} returned ${status} ${JSON.stringify(body.slice(0, 120))}`);
    };
    return method === 'GET'
      ? { method, path, onResponse }
      : { method, path, body: value, onResponse };
  });
}

function runAutocannon(
  options: autocannon.Options,
  latencies: Histogram,
): Promise<autocannon.Result> {
  return new Promise((resolve, reject) => {
    const instance = autocannon(options, (error, result) => {
      if (error) reject(error);
      else resolve(result);
    });
    instance.on('response', (_client, _status, _bytes, ms) => {
      latencies.recordValue(Math.round(ms * TICKS_PER_MS));
    });
  });
}

function check(method: Method, result: autocannon.Result, failures: readonly string[]): void {
  const { errors, timeouts, non2xx } = result;
  if (errors + timeouts + non2xx + failures.length === 0 && result['2xx'] > 0) return;
  throw new Error(
    `HTTP ${method}: ${errors} errors, ${timeouts} timeouts, ${non2xx} non-2xx; ` +
      `${failures[0] ?? ''}`,
  );
}

/** Loads a server for `ms`. Throws on an error, or if a GET returns a wrong value. */
export async function runHttp(
  load: Load,
  ms: number,
  settings: Pick<Settings, 'keys' | 'connections'>,
) {
  const { method, port } = load;
  const latencies = newLatencies();
  const failures: string[] = [];
  const keys = permutation(settings.keys, SEED);
  let usedKeys = 0;
  const options = {
    url: `http://127.0.0.1:${port}`,
    connections: settings.connections,
    duration: ms / 1000,
    setupClient(client: autocannon.Client): void {
      const own = keys.subarray(usedKeys, usedKeys + KEYS_PER_CONNECTION);
      usedKeys = (usedKeys + KEYS_PER_CONNECTION) % keys.length;
      client.setRequests(requestsOf(load, own, failures));
    },
  };
  const driverBefore = process.cpuUsage();
  const result = await runAutocannon(options, latencies);
  const driver = process.cpuUsage(driverBefore);
  check(method, result, failures);
  return {
    operations: result['2xx'],
    opsPerSecond: result['2xx'] / result.duration,
    latencies,
    driverCpu: (driver.user + driver.system) / 1e6 / result.duration,
  };
}

/** Has the throughput and the latencies of its runs, which a `CpuComparison` does not keep. */
function sideOf(load: Load & Omit<Side, 'run'>, settings: Settings) {
  const runs: Awaited<ReturnType<typeof runHttp>>[] = [];
  return {
    ...load,
    async run(ms: number): Promise<number> {
      const result = await runHttp(load, ms, settings);
      runs.push(result);
      return result.operations;
    },
    summarize(): Partial<Row> {
      const rounds = runs.slice(-settings.rounds);
      const latencies = newLatencies();
      for (const round of rounds) latencies.add(round.latencies);
      return {
        opsPerSecond: median(rounds.map((round) => round.opsPerSecond)),
        driverCpu: median(rounds.map((round) => round.driverCpu)),
        ...percentilesOf(latencies),
      };
    },
  };
}

async function sampleReply(method: Method, port: number): Promise<FixedReply> {
  const body = method === 'PUT' ? Buffer.from(valueText(0)) : null;
  const reply = await fetch(`http://127.0.0.1:${port}${pathOf(0)}`, { method, body });
  const headers = [...reply.headers].filter(([name]) => !AUTOMATIC_HEADERS.includes(name));
  return { status: reply.status, headers: headers.flat(), body: await reply.text() };
}

async function compare(
  method: Method,
  { server }: Target,
  comparison: CpuComparison,
  settings: Settings,
): Promise<Row[]> {
  const reply = await sampleReply(method, server.port);
  const script = packageFile('dist', 'bench', 'server', 'httpEmptyServer.js');
  const execPath = settings.node ?? process.execPath;
  const child = fork(script, [JSON.stringify(reply)], { execPath });
  try {
    const [port] = (await once(child, 'message')) as [number];
    const sides = [
      { id: 'orlop', name: 'Orlop', pids: [server.pid], port: server.port },
      { id: 'empty', name: 'empty node:http', pids: [child.pid ?? 0], port, fixedBody: reply.body },
    ].map((load) => sideOf({ ...load, method }, settings));
    await comparison.add(`${method} ${settings.connections} connections`, sides);
    return comparison.rows.slice(-2).map((row, n) => ({ ...row, ...sides[n]?.summarize() }));
  } finally {
    child.kill();
  }
}

/** Benchmarks a preloaded node, prints the table and returns the rows. */
export async function benchHttp(target: Target, settings: Settings): Promise<Row[]> {
  const ownSettings = { ...settings, rounds: Math.max(MIN_ROUNDS, settings.rounds) };
  const comparison = new CpuComparison('http', ownSettings);
  const rows: Row[] = [];
  for (const method of ['GET', 'PUT'] as const)
    rows.push(...(await compare(method, target, comparison, ownSettings)));
  const head = ['scenario', 'throughput', 'p50', 'p99', 'p99.9', 'server CPU', 'driver'];
  const lines = rows.map((row) => [
    `${row.scenario}, ${row.server}`,
    ...metricCells(row),
    `${((row.driverCpu ?? 0) * 100).toFixed(0)} %`,
  ]);
  settings.print(`${table(head, lines)}\nlatencies and server CPU per operation in µs`);
  settings.print(`${comparison}`);
  return rows;
}
