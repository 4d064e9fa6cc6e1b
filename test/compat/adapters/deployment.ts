/** The cluster that the suites share, and the applications that they run against it. */
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, rmSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, beforeEach, expect, vi } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { type Client, connect } from '../../../src/client/index.js';
import { NO_FAULTS } from '../../e2e/support/cluster.js';
import { plainEnvironment } from '../../e2e/support/server.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { listenInTest } from '../../support/listen.js';

/** Filled in before the first test. */
export interface Deployment {
  urls: string[];
  /** Clients at `quorum` that stand for two instances of an application. */
  first: Client;
  second: Client;
  /** A client at `all`, whose writes a scan finds at once. */
  everywhere: Client;
}

/** Starts three nodes for the test file, and clears them before each test. */
export function useDeployment(): Deployment {
  const deployment = {} as Deployment;

  beforeAll(async () => {
    const cluster = await TestCluster.start(NO_FAULTS);
    await cluster.waitUntilRecovered();
    deployment.urls = cluster.servers.map(({ url }) => url);
    const options = { level: 'quorum', timeoutMs: 30_000 } as const;
    deployment.first = connect(cluster.at(0).url, options);
    deployment.everywhere = connect(cluster.at(2).url, { ...options, level: 'all' });
    // The adapters must not depend on the application's serializer.
    deployment.second = connect(cluster.at(1).url, { ...options, serializer: 'json' });
  });

  afterAll(async () => {
    const { first, second, everywhere } = deployment;
    await Promise.all([first, second, everywhere].map((client) => client?.close()));
  });

  beforeEach(() => deployment.first.clear({ level: 'all' }));

  return deployment;
}

export async function closedClient({ urls }: Deployment): Promise<Client> {
  const client = connect(urls);
  await client.close();
  return client;
}

export async function keysOf(client: Client): Promise<string[]> {
  const keys = new Set<string>();
  for await (const key of client.scan()) keys.add(key);
  return [...keys].sort();
}

/** Serves until the test ends, and resolves to the URL. */
export async function listen(application: RequestListener): Promise<string> {
  return `http://127.0.0.1:${await listenInTest(createServer(application))}`;
}

/** Returns a `fetch` that keeps the session cookie, as a browser does. */
export function browser(): (url: string, method?: string) => Promise<Response> {
  let cookie = '';
  return async (url, method = 'GET') => {
    const response = await fetch(url, { method, headers: { cookie } });
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
    // express-session holds back the last byte until the session is stored.
    await response.clone().arrayBuffer();
    return response;
  };
}

/** Copies an application to a folder from which the frameworks resolve, and returns that folder. */
export function copyApplication(source: string, name: string): string {
  const folder = join(import.meta.dirname, 'build', name);
  rmSync(folder, { recursive: true, force: true });
  cpSync(source, folder, { recursive: true });
  mkdirSync(join(folder, 'node_modules'), { recursive: true });
  return folder;
}

export const CLIENT_FOLDER = join(import.meta.dirname, 'node_modules', '@orlop', 'client');

/** Unpacks `@orlop/client` beside the frameworks, as a user gets it. */
export function installClient(): void {
  const pack = [
    packageFile('scripts', 'packClient.mjs'),
    '--out',
    join(import.meta.dirname, 'build'),
  ];
  const tarball = execFileSync(process.execPath, pack, { encoding: 'utf8' }).trim();
  mkdirSync(CLIENT_FOLDER, { recursive: true });
  execFileSync('tar', ['-xzf', tarball, '-C', CLIENT_FOLDER, '--strip-components=1']);
}

const environmentWith = (variables: Record<string, string>) =>
  ({ ...plainEnvironment(), NO_COLOR: '1', ...variables }) as NodeJS.ProcessEnv;

/** Runs a Node.js program to its end, and resolves to its output. */
export async function runProgram(
  cwd: string,
  args: string[],
  variables: Record<string, string>,
): Promise<string> {
  const env = environmentWith(variables);
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd, env });
  return stdout + stderr;
}

export interface Instance {
  readonly url: string;
  readonly output: () => string;
  /** Resolves to the exit code and the signal. The default is SIGKILL. */
  readonly stop: (signal?: NodeJS.Signals) => Promise<unknown>;
}

/** Starts a Node.js program, and waits until it prints its URL. */
export async function startInstance(
  cwd: string,
  args: string[],
  variables: Record<string, string>,
): Promise<Instance> {
  const child = spawn(process.execPath, args, { cwd, env: environmentWith(variables) });
  const exited = once(child, 'exit');
  const stop = (signal: NodeJS.Signals = 'SIGKILL'): Promise<unknown> => {
    child.kill(signal);
    return exited;
  };
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (output += data));
  const printed = /http:\/\/127\.0\.0\.1:\d+/;
  try {
    await vi.waitFor(() => expect(output).toMatch(printed), 60_000);
  } catch (error) {
    await stop();
    throw error;
  }
  return { url: printed.exec(output)?.[0] ?? '', output: () => output, stop };
}
