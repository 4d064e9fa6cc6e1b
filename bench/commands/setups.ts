/** The configurations in which commands are measured. */
import type { Binary } from '../lib/binaries.js';
import { type Defer, temporaryDirectory, withCleanup } from '../lib/cleanup.js';
import { MIN_WARM_UP_MS } from '../lib/cpuComparison.js';
import { NODE_MEMORY_MB } from '../lib/deployment/deployment.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { RedisReplicas } from '../lib/deployment/redis.js';
import { startRespServer } from '../lib/respServer.js';
import { parseExample } from './examples.js';
import { cycleWorkload, type Target } from './load.js';
import { largeValues } from './workloads.js';

/** Large, since each write takes milliseconds at level `quorum`. */
const FILL_KIB = 60;
const FILL_WRITES = (1.25 * NODE_MEMORY_MB * 1024) / FILL_KIB;

const CLUSTER_KEY = ['--cluster-key', Buffer.alloc(32, 'bench').toString('base64')];

export interface Setup {
  /** Follows the name of each row. */
  readonly suffix: string;
  /** For Orlop. */
  readonly flags?: readonly string[];
  readonly hasLog?: boolean;
  /** The I/O threads of a single node; 1 by default. */
  readonly threads?: number;
  /** The memory of a single node in MiB; by default that of a cluster's node. */
  readonly memoryMb?: number;
  /**
   * Three nodes with three copies of each key, with all load on the plain Redis port of one; or a
   * Redis primary with two replicas.
   */
  readonly isCluster?: boolean;
  /** Leaves the cluster's databases unsharded, as by default. Otherwise they are sharded. */
  readonly hasDefaultSharding?: boolean;
}

export const SETUPS = {
  node: { suffix: '' },
  arenas: { suffix: ', three arenas', flags: ['--arenas', '3'] },
  log: { suffix: ', data log', hasLog: true },
  forwarding: { suffix: ', three nodes', isCluster: true },
  unsharded: { suffix: ', three nodes, unsharded', isCluster: true, hasDefaultSharding: true },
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

export interface RunningSetup extends Target {
  readonly binary: Binary;
  readonly pids: readonly number[];
}

export async function start(binary: Binary, setup: Setup, defer: Defer): Promise<RunningSetup> {
  const {
    flags = [],
    hasLog = false,
    threads = 1,
    isCluster = false,
    hasDefaultSharding = false,
    memoryMb = NODE_MEMORY_MB,
  } = setup;
  if (isCluster) {
    const cluster =
      binary.system === 'redis'
        ? new RedisReplicas(binary, { hasLog }, defer)
        : new OrlopCluster(binary, { hasLog, flags, hasDefaultSharding, resp: 'first' }, defer);
    await cluster.start();
    return { binary, port: cluster.respPort(0), isCluster, pids: cluster.pids };
  }
  const data = hasLog
    ? { directory: temporaryDirectory(defer), fsync: 'everysec' as const }
    : undefined;
  const { server, port } = await startRespServer(binary, { threads, memoryMb, flags, data }, defer);
  return { binary, port, isCluster, pids: [server.pid] };
}

/**
 * Starts the servers and warms them up. Orlop appends every write, so it touches all of its memory
 * before it reuses any. Until then, the kernel's page faults would be part of each write's cost.
 */
export async function deploy(binary: Binary, setup: Setup, defer: Defer): Promise<RunningSetup> {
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
