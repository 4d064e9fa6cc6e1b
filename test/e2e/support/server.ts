/** Runs a node as a child process, the way users do: `dist/src/main.js serve`. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { setTimeout as wait } from 'node:timers/promises';
import { packageFile } from '../../../src/base/packageRoot.js';
import { bySet } from '../../support/sets.js';
import type { ClientTls } from './certificates.js';
import { httpRequest } from './httpRequest.js';

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A running node process. */
export interface TestServer {
  /** `ws://HOST:PORT` */
  readonly url: string;
  /** `http://HOST:PORT` */
  readonly httpUrl: string;
  readonly port: number;
  /** With `--grpc-port` (see `RPC_PORT_FLAGS`); otherwise 0. */
  readonly grpcPort: number;
  /** With `--thrift-port`; otherwise 0. */
  readonly thriftPort: number;
  /** With `--resp-port`; otherwise 0. */
  readonly respPort: number;
  readonly pid: number;
  readonly process: ChildProcess;
  /** Returns stdout and stderr so far, interleaved. */
  readonly output: () => string;
  readonly exited: Promise<Exit>;
  /** Sends a signal (default SIGTERM) and waits for the process to exit. */
  readonly stop: (signal?: NodeJS.Signals) => Promise<Exit>;
  /** Sends SIGSTOP and resolves once all threads are stopped. Resume with SIGCONT. */
  readonly freeze: () => Promise<void>;
}

/** Turn gRPC and Thrift on, on free ports. */
export const RPC_PORT_FLAGS = ['--grpc-port', '0', '--thrift-port', '0'] as const;

/** Generous, to allow for heavily loaded machines. Nightly tests replay millions of edits. */
const START_TIMEOUT_MS = bySet({ quick: 90_000, nightly: 360_000 });
const POLL_MS = 50;
const MAIN = packageFile('dist', 'src', 'main.js');
/** The default of `--threads`. `scripts/testVersions.mjs` sets it. */
export const THREADS = process.env.TEST_THREADS ?? '1';
/** The major version of Node on which nodes optimize their code later than usual. */
const OPTIMIZING_LATER = bySet({ quick: '', ci: '20', nightly: '' });
const NODE_FLAGS = process.versions.node.startsWith(`${OPTIMIZING_LATER}.`)
  ? ['--require', packageFile('test', 'e2e', 'support', 'optimizeLater.cjs')]
  : [];
/** A clone has uWebSockets.js, but the npm package does not, and tests run what users install. */
const AS_PACKAGE = { ORLOP_LISTENER: 'portable' };
/** Tests reuse ports, and restart a node without a data directory so that it loses everything. */
const WITHOUT_PREDECESSOR = { ORLOP_KEEP_STATE: 'false', ORLOP_LOCK_GRACE: 'false' };
/** The running nodes, each with its output so far. */
const running = new Map<ChildProcess, () => string>();
process.on('exit', () => {
  for (const child of running.keys()) kill(child);
});

export function outputsOfRunningNodes(): string[] {
  return [...running.values()].map((output) => output());
}

/** Kills a process and its children: a node would outlive a wrapper such as strace. */
function kill(child: ChildProcess): void {
  signalChildren(child, 'SIGKILL');
  child.kill('SIGKILL');
}

/** Signals the children of a process, but not the process itself. */
export function signalChildren({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  for (const childPid of pid === undefined ? [] : childPids(pid)) {
    try {
      process.kill(childPid, signal);
    } catch {
      // The child has already exited.
    }
  }
}

function childPids(pid: number): number[] {
  try {
    const text = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8');
    return text.split(' ').filter(Boolean).map(Number);
  } catch {
    return [];
  }
}

/** Whether all threads of a process are stopped. Assumes true if /proc is unavailable. */
function isStopped(pid: number): boolean {
  const tasks = `/proc/${pid}/task`;
  if (!existsSync('/proc/self/task')) return true;
  try {
    return readdirSync(tasks).every((task) => {
      const stat = readFileSync(`${tasks}/${task}/stat`, 'utf8');
      // The state follows the command name, which may itself contain parentheses.
      return stat.charAt(stat.lastIndexOf(')') + 2) === 'T';
    });
  } catch {
    // A thread exited during the scan.
    return false;
  }
}

/** The environment without settings, and without extra certificates, which slow each start. */
export function plainEnvironment(): Record<string, string> {
  const isKept = (name: string): boolean => !/^(ORLOP_(?!TEST_)|NODE_EXTRA_CA_CERTS$)/.test(name);
  const entries = Object.entries(process.env).filter(([name]) => isKept(name));
  return Object.fromEntries(entries) as Record<string, string>;
}

function parsePort(output: string, field = 'port'): number | undefined {
  const port = new RegExp(`"${field}":(\\d+)[^\\n]*"msg":"listening"`).exec(output)?.[1];
  return port === undefined ? undefined : Number(port);
}

/** Throws unless the node reports as many I/O threads as its last `--threads` asks for. */
function checkThreads(child: ChildProcess, command: readonly string[], output: string): void {
  const wanted = [...command.join(' ').matchAll(/--threads[ =](\d+)/g)].at(-1)?.[1];
  if (/"threads":(\d+)[^\n]*"msg":"listening"/.exec(output)?.[1] === wanted) return;
  kill(child);
  throw new Error(`--threads ${wanted} is not in effect:\n${output}`);
}

async function get(url: string, tls?: ClientTls): Promise<{ status: number; body: string }> {
  // Imported lazily, because it loads a certificate library.
  if (tls !== undefined) return (await import('./certificates.js')).fetchTls(url, tls);
  const { status, bytes } = await httpRequest(url, { headers: { connection: 'close' } });
  return { status, body: bytes.toString() };
}

async function isHealthy(url: string, { tls, toleratedError }: ServerOptions): Promise<boolean> {
  try {
    const { status, body } = await get(url, tls);
    return status === 200 || (toleratedError !== undefined && body.includes(toleratedError));
  } catch {
    return false;
  }
}

/** Polls until `probe` returns a value. Throws with the node's output on exit or timeout. */
async function until<T>(
  child: ChildProcess,
  output: () => string,
  probe: () => Promise<T | undefined> | T | undefined,
): Promise<T> {
  for (let waitedMs = 0; waitedMs < START_TIMEOUT_MS; waitedMs += POLL_MS) {
    const found = await probe();
    if (found !== undefined) return found;
    if (child.exitCode !== null || child.signalCode !== null) {
      throw new Error(`the node exited with ${child.exitCode ?? child.signalCode}:\n${output()}`);
    }
    await wait(POLL_MS);
  }
  kill(child);
  throw new Error(`the node is not ready after ${START_TIMEOUT_MS} ms:\n${output()}`);
}

export interface ServerOptions {
  /** The `orlop` command of another build or installation. */
  readonly main?: string | undefined;
  /** Flags for `serve`. They override the defaults: a free port, 64mb, `THREADS`, JSON logs. */
  readonly flags?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** File descriptor limit (`ulimit -n`). */
  readonly openFiles?: number;
  /** Waits for `/livez` only, so the node need not have joined its cluster. */
  readonly skipReadiness?: boolean;
  /** A `/readyz` error that also ends the wait for readiness. */
  readonly toleratedError?: string | undefined;
  /** A wrapper command with its arguments, such as `strace …`. It must forward signals. */
  readonly wrapper?: readonly string[];
  /** The address to connect to. Defaults to 127.0.0.1. */
  readonly host?: string;
  /** How to connect if `flags` turn TLS on. The URLs are then `wss://` and `https://`. */
  readonly tls?: ClientTls | undefined;
}

/** `exec` keeps the pid, so that signals reach the node and not the shell. */
function withOpenFiles(limit: number | undefined, command: readonly string[]): string[] {
  if (limit === undefined) return [...command];
  return ['sh', '-c', `ulimit -n ${limit} && exec "$0" "$@"`, ...command];
}

/** Starts a node and waits until it is ready. */
export async function startServer(options: ServerOptions = {}): Promise<TestServer> {
  const { flags = [], environment = {}, tls } = options;
  const node = process.env.ORLOP_TEST_NODE ?? process.execPath;
  const defaults = [
    '--port',
    '0',
    '--memory',
    '64mb',
    '--threads',
    THREADS,
    '--log-format',
    'json',
  ];
  const env = {
    ...plainEnvironment(),
    ...(options.main === undefined && { ...AS_PACKAGE, ...WITHOUT_PREDECESSOR }),
    ...environment,
  };
  const command = [node, ...NODE_FLAGS, options.main ?? MAIN, 'serve', ...defaults, ...flags];
  const limited = withOpenFiles(options.openFiles, command);
  const [file = node, ...rest] = [...(options.wrapper ?? []), ...limited];
  const child = spawn(file, rest, { env });
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => (text += chunk));
  child.stderr.on('data', (chunk: Buffer) => (text += chunk));
  const output = (): string => text;
  running.set(child, output);
  const exited = new Promise<Exit>((resolve) => {
    child.once('close', (code, signal) => {
      running.delete(child);
      resolve({ code, signal });
    });
  });
  const port = await until(child, output, () => parsePort(text));
  if (process.env.TEST_THREADS !== undefined) checkThreads(child, command, text);
  const host = options.host ?? '127.0.0.1';
  const httpUrl = `${tls ? 'https' : 'http'}://${host}:${port}`;
  const path = options.skipReadiness === true ? '/livez' : '/readyz';
  await until(child, output, async () => (await isHealthy(httpUrl + path, options)) || undefined);
  const stop = (signal: NodeJS.Signals = 'SIGTERM'): Promise<Exit> => {
    // After `child.kill`, Deno 2.8.0 reports the signal in place of the exit code.
    if ('deno' in process.versions) process.kill(pid, signal);
    // strace cannot forward SIGKILL, so its node would keep running.
    else if (signal === 'SIGKILL' && options.wrapper?.[0] === 'strace') kill(child);
    else child.kill(signal);
    return exited;
  };
  const pid = child.pid ?? 0;
  const freeze = async (): Promise<void> => {
    child.kill('SIGSTOP');
    await until(child, output, () => isStopped(pid) || undefined);
  };
  const url = `${tls ? 'wss' : 'ws'}://${host}:${port}`;
  const ports = {
    port,
    grpcPort: parsePort(text, 'grpcPort') ?? 0,
    thriftPort: parsePort(text, 'thriftPort') ?? 0,
    respPort: parsePort(text, 'respPort') ?? 0,
  };
  return { url, httpUrl, ...ports, pid, process: child, output, exited, stop, freeze };
}
