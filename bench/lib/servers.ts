/** Starts and stops the servers under test, and defines their configuration. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { memoize } from '../../src/base/memoize.js';
import type { Defer } from './cleanup.js';
import type { System } from './driver/messages.js';
import { call } from './respCalls.js';
import { ORLOP_MAIN } from './runMetadata.js';
import { type CommandLine, ServerProcess } from './serverProcess.js';

/** The default memory limit in MiB. */
export const MEMORY_MB = 1024;
/** memcached's default. */
const HASH_POWER = 16;

/** A server's data directory and fsync policy. */
export interface DataOptions {
  readonly directory: string;
  readonly fsync: 'always' | 'everysec';
  /** Redis only: use the append-only file (default), or load the RDB snapshot. */
  readonly kind?: 'log' | 'snapshot';
}

/** The PEM files of a server that speaks only TLS. */
export interface TlsFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

/** Server settings. */
export interface ServerOptions {
  /** The path of a `Binary`. Defaults to this checkout for Orlop and to PATH for its peers. */
  readonly path?: string | undefined;
  /** The Node.js binary for Orlop. Defaults to the one running the benchmark. */
  readonly node?: string | undefined;
  /** A free one by default. */
  readonly port?: number | undefined;
  /** I/O threads of Orlop, Redis or Valkey; worker threads of memcached. */
  readonly threads: number;
  /** Memory limit in MiB; default 1024. Redis and Valkey run without a limit. */
  readonly memoryMb?: number | undefined;
  /** Log2 of memcached's initial hash table size; default 16. */
  readonly hashPower?: number | undefined;
  /** Enables persistence. */
  readonly data?: DataOptions | undefined;
  /** Orlop and Redis only. */
  readonly tls?: TlsFiles | undefined;
  /** Extra flags for Orlop. */
  readonly flags?: readonly string[];
  /** Extra flags for Redis and Valkey. */
  readonly redisFlags?: readonly string[];
  /** Makes Redis a Sentinel with this configuration file, which it rewrites. */
  readonly sentinelFile?: string;
  /** Extra environment variables. */
  readonly env?: NodeJS.ProcessEnv;
  /** Timeout for becoming ready. */
  readonly startTimeoutMs?: number;
}

/** Disables automatic AOF rewrites, which would start at unpredictable times. */
function redisData({ directory, fsync, kind = 'log' }: DataOptions): string[] {
  const appendonly = kind === 'log' ? 'yes' : 'no';
  const plain = ['--aof-use-rdb-preamble', 'no', '--auto-aof-rewrite-percentage', '0'];
  const log = ['--appendonly', appendonly, '--appendfsync', fsync, ...plain];
  return ['--save', '', '--dir', directory, '--dbfilename', 'dump.rdb', ...log];
}

function redisPort(port: number, tls: TlsFiles | undefined): string[] {
  if (tls === undefined) return ['--port', String(port)];
  const files = ['--tls-cert-file', tls.certFile, '--tls-key-file', tls.keyFile];
  return ['--port', '0', '--tls-port', String(port), '--tls-auth-clients', 'no', ...files];
}

/** A round must find no state of an earlier one. Builds before 0.3.0 lack these flags. */
const inMemoryFlags = memoize((main): string[] => {
  const help = execFileSync(process.execPath, [main, 'serve', '--help'], { encoding: 'utf8' });
  return help.includes('--keep-state') ? ['--keep-state', 'false', '--lock-grace', 'false'] : [];
});

function commandLine(system: System, port: number, options: ServerOptions): CommandLine {
  const { path, data, tls, memoryMb = MEMORY_MB, hashPower = HASH_POWER } = options;
  const threads = String(options.threads);
  if (system === 'redis') {
    const persistence = data ? redisData(data) : ['--save', '', '--appendonly', 'no'];
    const address = [...redisPort(port, tls), '--bind', '127.0.0.1'];
    const flags = ['--io-threads', threads, ...persistence, ...(options.redisFlags ?? [])];
    const sentinel = options.sentinelFile === undefined ? [] : [options.sentinelFile, '--sentinel'];
    return [path ?? 'redis-server', ...sentinel, ...address, ...flags];
  }
  if (system === 'memcached') {
    const root = process.getuid?.() === 0 ? ['-u', 'root'] : [];
    const limits = ['-t', threads, '-m', String(memoryMb), '-o', `hashpower=${hashPower}`];
    const address = ['-l', '127.0.0.1', '-p', String(port), '-U', '0'];
    return [path ?? 'memcached', ...address, ...limits, ...root];
  }
  const flags = ['--port', String(port), '--threads', threads, '--memory', `${memoryMb}mb`];
  const main = path ?? ORLOP_MAIN;
  const log = data ? ['--data-dir', data.directory, '--fsync', data.fsync] : inMemoryFlags(main);
  return [
    options.node ?? process.execPath,
    main,
    'serve',
    ...flags,
    ...log,
    ...(tls ? ['--tls-cert', tls.certFile, '--tls-key', tls.keyFile] : []),
    ...(options.flags ?? []),
  ];
}

/** A TCP port that is currently free. */
export async function freePort(): Promise<number> {
  const server = createServer();
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, 'close');
  return port;
}

/** Whether a local TCP port accepts connections. */
export function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.once('connect', () => resolve(true));
    socket.once('error', () => resolve(false));
    socket.once('close', () => resolve(false));
    socket.once('connect', () => socket.destroy());
  });
}

async function isReady(system: System, port: number, hasTls: boolean): Promise<boolean> {
  // These have no data to load, so they serve as soon as they listen.
  if (hasTls) return accepts(port);
  // Redis responds to PING only after loading its data.
  if (system === 'redis') return (await call(port, 'PING')) === 'PONG';
  if (system !== 'orlop') return accepts(port);
  return (await fetch(`http://127.0.0.1:${port}/readyz`)).ok;
}

/** Orlop, Redis, Valkey or memcached, on a local port. */
export class Server extends ServerProcess {
  readonly system: System;

  private constructor(system: System, port: number, options: ServerOptions) {
    super(commandLine(system, port, options), port, options.env);
    this.system = system;
  }

  /** Starts a server and waits until it is ready. With `defer`, it is killed in the cleanup. */
  static async start(system: System, options: ServerOptions, defer?: Defer): Promise<Server> {
    const server = new Server(system, options.port ?? (await freePort()), options);
    defer?.(() => server.stop('SIGKILL'));
    const hasTls = options.tls !== undefined;
    return server.waitUntil(() => isReady(system, server.port, hasTls), options.startTimeoutMs);
  }
}

/** Reads a document from the HTTP API of an Orlop node. */
export async function getJson<T>({ port }: { readonly port: number }, path: string): Promise<T> {
  return (await (await fetch(`http://127.0.0.1:${port}${path}`)).json()) as T;
}
