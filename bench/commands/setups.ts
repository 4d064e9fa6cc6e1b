/** The configurations in which commands are measured. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startServers } from '../cluster/localCluster.js';
import type { Binary } from '../lib/binaries.js';
import { MIN_WARM_UP_MS } from '../lib/cpuComparison.js';
import { startRespServer } from '../lib/respServer.js';
import { type DataOptions, freePort, Server } from '../lib/servers.js';
import { parseExample } from './examples.js';
import { openClient } from './libraries.js';
import { cycleWorkload, type Defer, type Target, withCleanup } from './load.js';
import { largeValues } from './workloads.js';

/** As much as a node of `startServers` has. */
const MEMORY_MB = 256;
/** Large, since each write takes milliseconds at level `quorum`. */
const FILL_KIB = 60;
const FILL_WRITES = (1.25 * MEMORY_MB * 1024) / FILL_KIB;

const NODES = 3;
const SYNC_TIMEOUT_MS = 30_000;
const CLUSTER_KEY = ['--cluster-key', Buffer.alloc(32, 'bench').toString('base64')];

export interface Setup {
  /** Follows the name of each row. */
  readonly suffix: string;
  /** For Orlop. */
  readonly flags?: readonly string[];
  readonly hasLog?: boolean;
  /** The I/O threads of a single node; 1 by default. */
  readonly threads?: number;
  /**
   * Three nodes with three copies of each key, with all load on the plain Redis port of one; or a
   * Redis primary with two replicas.
   */
  readonly isCluster?: boolean;
}

export const SETUPS = {
  node: { suffix: '' },
  arenas: { suffix: ', three arenas', flags: ['--arenas', '3'] },
  log: { suffix: ', data log', hasLog: true },
  forwarding: { suffix: ', three nodes', isCluster: true },
  quorum: {
    suffix: ', three nodes at quorum',
    isCluster: true,
    flags: ['--consistency', 'quorum'],
  },
  encrypted: { suffix: ', three nodes with a key', isCluster: true, flags: CLUSTER_KEY },
  'encrypted-quorum': {
    suffix: ', three nodes with a key at quorum',
    isCluster: true,
    flags: [...CLUSTER_KEY, '--consistency', 'quorum'],
  },
} as const satisfies Record<string, Setup>;

export interface Deployment extends Target {
  readonly binary: Binary;
  readonly pids: readonly number[];
}

export function temporaryLog(defer: Defer): DataOptions {
  const directory = mkdtempSync(join(tmpdir(), 'orlop-bench-'));
  defer(() => rmSync(directory, { recursive: true, force: true }));
  return { directory, fsync: 'everysec' };
}

/** Resolves to the primary's port, and the process ids of all three. */
export async function startReplicatedRedis({ path }: Binary, hasLog: boolean, defer: Defer) {
  const start = async (...redisFlags: string[]): Promise<Server> => {
    // A replica saves the primary's snapshot even without a log.
    const data = { ...temporaryLog(defer), kind: hasLog ? 'log' : 'snapshot' } as const;
    const server = await Server.start('redis', { path, threads: 1, data, redisFlags });
    defer(() => server.stop('SIGKILL'));
    return server;
  };
  const { port, pid } = await start('--repl-diskless-sync-delay', '0');
  const pids = [pid];
  while (pids.length < NODES) pids.push((await start('--replicaof', '127.0.0.1', `${port}`)).pid);
  await withCleanup(async (deferClose) => {
    const client = await openClient({ port, isCluster: false }, deferClose);
    await client.set('probe', '1');
    if ((await client.wait(NODES - 1, SYNC_TIMEOUT_MS)) < NODES - 1)
      throw new Error('the replicas of Redis have not connected');
  });
  return { port, pids };
}

export async function start(binary: Binary, setup: Setup, defer: Defer): Promise<Deployment> {
  const { flags = [], hasLog = false, threads = 1, isCluster = false } = setup;
  if (isCluster && binary.system === 'redis')
    return { binary, isCluster, ...(await startReplicatedRedis(binary, hasLog, defer)) };
  if (isCluster) {
    const port = await freePort();
    const servers = await startServers(NODES, (n) => ({
      path: binary.path,
      data: hasLog ? temporaryLog(defer) : undefined,
      flags: n === 0 ? [...flags, '--resp-port', `${port}`] : flags,
    }));
    defer(() => Promise.all(servers.map((server) => server.stop('SIGKILL'))));
    return { binary, port, isCluster, pids: servers.map(({ pid }) => pid) };
  }
  const data = hasLog ? temporaryLog(defer) : undefined;
  const options = { threads, memoryMb: MEMORY_MB, flags, data };
  const { server, port } = await startRespServer(binary, options);
  defer(() => server.stop('SIGKILL'));
  return { binary, port, isCluster, pids: [server.pid] };
}

/**
 * Starts the servers and warms them up. Orlop appends every write, so it touches all of its memory
 * before it reuses any. Until then, the kernel's page faults would be part of each write's cost.
 */
export async function deploy(binary: Binary, setup: Setup, defer: Defer): Promise<Deployment> {
  const deployment = await start(binary, setup, defer);
  await withCleanup(async (deferFill) => {
    const shape = { ...largeValues(FILL_KIB), connections: 4 };
    const fill = await cycleWorkload(parseExample('SET other value'), shape)(deployment, deferFill);
    for (let writes = 0; writes < FILL_WRITES; ) writes += await fill(100);
    const mix = cycleWorkload(parseExample('SET string value; GET string'));
    await (await mix(deployment, deferFill))(MIN_WARM_UP_MS);
  });
  return deployment;
}
