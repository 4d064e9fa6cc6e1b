/** Runs Prometheus and promtool, which Debian's package `prometheus` provides. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { ServerProcess } from '../../bench/lib/serverProcess.js';
import { accepts } from '../../bench/lib/servers.js';
import { freePort } from '../e2e/support/ports.js';

/** Returns the output. Throws it if promtool fails. */
export function promtool(args: readonly string[], input = ''): string {
  const { status, stdout, stderr, error } = spawnSync('promtool', args, {
    input,
    encoding: 'utf8',
  });
  if (error !== undefined) throw new Error(`install the package prometheus: ${error.message}`);
  if (status !== 0) throw new Error(`promtool ${args.join(' ')}:\n${stdout}${stderr}`);
  return stdout + stderr;
}

export interface QuerySample {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [seconds: number, value: string];
}

export interface Prometheus {
  /** Returns `data` of a response of `/api/v1/PATH`. */
  get<T>(path: string): Promise<T>;
  query(expr: string): Promise<QuerySample[]>;
  stop(): Promise<void>;
}

/** Starts a server for `prometheus.yml` in `folder`. Requests fail until it is ready. */
export async function startPrometheus(folder: string): Promise<Prometheus> {
  const port = await freePort();
  const address = `127.0.0.1:${port}`;
  const flags = [
    `--config.file=${join(folder, 'prometheus.yml')}`,
    `--storage.tsdb.path=${join(folder, 'data')}`,
    `--web.listen-address=${address}`,
  ];
  const server = new ServerProcess(['prometheus', ...flags], port);
  await server.waitUntil(() => accepts(port), 90_000);
  const get = async <T>(path: string): Promise<T> => {
    const response = await fetch(`http://${address}/api/v1/${path}`);
    if (!response.ok) throw new Error(`${decodeURIComponent(path)}: ${await response.text()}`);
    return ((await response.json()) as { data: T }).data;
  };
  return {
    get,
    query: async (expr) =>
      (await get<{ result: QuerySample[] }>(`query?query=${encodeURIComponent(expr)}`)).result,
    stop: () => server.stop('SIGKILL'),
  };
}
