/** The client's costs: CPU time for compression and tracing, and its size. */
import { deepStrictEqual } from 'node:assert';
import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import { context, trace } from '@opentelemetry/api';
import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
import { build } from 'rolldown';
import { instrument } from '../../src/adapters/openTelemetry.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { type Client, connect } from '../../src/client/index.js';
import { VALUE } from '../cluster/callers.js';
import { baselineAt } from '../lib/binaries.js';
import { cpuRow, median, medianRatio, type Row, table, usText } from '../lib/report.js';
import { Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';

const CALLERS = 64;
/** Clients alternate this often, so that the machine's drift affects them alike. */
const SLICE_MS = 20;
const COMMANDS = ['set', 'get'] as const;

interface Workload {
  readonly command: (typeof COMMANDS)[number];
  readonly value: unknown;
  readonly durationMs: number;
}

/** The CPU time of this process per call, in nanoseconds. */
async function measureSlice(client: Client, key: string, { command, value }: Workload) {
  const call = command === 'set' ? () => client.set(key, value) : () => client.get(key);
  const before = process.cpuUsage();
  let calls = 0;
  for (const endMs = performance.now() + SLICE_MS; calls === 0 || performance.now() < endMs; ) {
    const pending = [];
    for (let n = 0; n < CALLERS; n++) pending.push(call());
    if (!(await Promise.all(pending)).every(Boolean)) throw new Error(`a ${command} failed`);
    calls += CALLERS;
  }
  const { user, system } = process.cpuUsage(before);
  return ((user + system) * 1000) / calls;
}

/** The samples of each client, whose key is its index. The first quarter is the warm-up. */
async function alternate(clients: readonly Client[], workload: Workload): Promise<number[][]> {
  const samples = clients.map((): number[] => []);
  const order = [...clients.entries()];
  for (const endMs = performance.now() + workload.durationMs; performance.now() < endMs; ) {
    for (const [n, client] of order.reverse())
      samples[n]?.push(await measureSlice(client, `${n}`, workload));
  }
  for (const [n, client] of order) deepStrictEqual(await client.get(`${n}`), workload.value);
  return samples.map((all) => all.slice(all.length >> 2));
}

async function withClients(
  { threads, node }: Settings,
  connectors: readonly ((url: string) => Client)[],
  run: (clients: Client[]) => Promise<void>,
): Promise<void> {
  const server = await Server.start('orlop', { threads, node });
  const clients = connectors.map((open) => open(`ws://127.0.0.1:${server.port}`));
  try {
    await run(clients);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await server.stop();
  }
}

/** Real documents that every checkout has. JSON is text without white space. */
function documents(): Record<string, string> {
  const read = (path: string): string => readFileSync(packageFile(path), 'utf8');
  const json = (path: string): string => JSON.stringify(JSON.parse(read(path)));
  const html = read('node_modules/bignumber.js/doc/API.html');
  return {
    'HTML page': html,
    'HTML fragment': html.slice(20_000, 24_000),
    'JSON package manifest': json('package.json'),
    'JSON dashboard': json('deploy/monitoring/grafana/dashboards/node.json'),
    'JSON lock file': json('package-lock.json'),
  };
}

export async function benchCompression(settings: Settings): Promise<Row[]> {
  const rows: Row[] = [];
  const all = Object.entries(documents());
  const durationMs = (settings.measuredMs * settings.rounds) / all.length;
  await withClients(settings, [connect, (url) => connect(url, { compress: {} })], async (both) => {
    for (const [name, value] of all) {
      for (const command of COMMANDS) {
        const samples = await alternate(both, { command, value, durationMs });
        for (const [n, client] of both.entries()) {
          const scenario = `compression ${name}, ${command}, ${n === 0 ? 'plain' : 'gzip'}`;
          const bytes = await client.call<number>('STRLEN', `${n}`);
          rows.push({ ...cpuRow('orlop', scenario, median(samples[n] ?? [])), bytes });
        }
      }
    }
  });
  const lines = rows.map((row) => [row.scenario, `${row.bytes}`, usText(row.cpuUsPerOp)]);
  settings.print(table(['scenario', 'stored bytes', 'client CPU µs'], lines));
  return rows;
}

export async function benchTracing(settings: Settings): Promise<Row[]> {
  const baselines = settings.baseline.map(baselineAt);
  const connectors = [connect];
  for (const { path = '' } of baselines)
    connectors.push((await import(new URL('client/index.js', pathToFileURL(path)).href)).connect);
  const rows: Row[] = [];
  const measure = async (clients: Client[], state: string, durationMs: number): Promise<void> => {
    for (const command of COMMANDS) {
      const [ours = [], ...others] = await alternate(clients, {
        command,
        value: VALUE,
        durationMs,
      });
      rows.push(cpuRow('orlop', `tracing ${command}, ${state}`, median(ours)));
      settings.print(`${command}, ${state}: ${median(ours).toFixed(0)} ns of client CPU`);
      for (const [n, theirs] of others.entries())
        settings.print(`  ${medianRatio(ours, theirs).toFixed(3)} times ${baselines[n]?.name}`);
    }
  };
  await withClients(settings, connectors, async (clients) => {
    await measure(clients, 'no subscriber', settings.measuredMs * settings.rounds);
    // Last, because tracking the context slows all promises of the process.
    new NodeTracerProvider().register();
    const stop = instrument();
    await measure(clients.slice(0, 1), 'OpenTelemetry', settings.measuredMs);
    stop();
    context.disable();
    trace.disable();
  });
  return rows;
}

/** Bundles the client with its dependencies, as an application's bundler would. */
export async function benchClientSize({ print }: Settings): Promise<Row[]> {
  const lines: string[][] = [];
  for (const platform of ['browser', 'node'] as const) {
    const { output } = await build({
      input: packageFile('dist/src/client', platform === 'node' ? 'index.js' : 'browser.js'),
      platform,
      // As in `@orlop/client`, without the optional native addons.
      external: ['bufferutil', 'utf-8-validate'],
      resolve: { alias: { msgpackr: packageFile('node_modules/msgpackr/index.js') } },
      output: { minify: true },
      write: false,
    });
    const code = Buffer.from(output[0].code);
    lines.push([platform, `${code.length}`, `${gzipSync(code).length}`]);
  }
  print(table(['bytes of the client', 'minified', 'gzipped'], lines));
  return [];
}
