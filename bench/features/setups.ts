/** The servers that the rows run against. One setup runs at a time. */
import { findEtcd, startEtcd } from '../cluster/etcd.js';
import { type Binary, ORLOP } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { NODE_MEMORY_MB } from '../lib/deployment/deployment.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { RedisCluster, RedisReplicas } from '../lib/deployment/redis.js';
import type { ServerProcess } from '../lib/serverProcess.js';
import { Server } from '../lib/servers.js';
import type { Feature } from './feature.js';
import type { SideName } from './sides.js';

/** The servers of one side. */
export interface Endpoints {
  readonly urls: readonly string[];
  readonly pids: readonly number[];
}

export type Deployments = Partial<Record<SideName, Endpoints>>;

export interface Environment {
  readonly redis: Binary;
  readonly etcd: string | undefined;
  readonly print: (text: string) => void;
  isWanted(side: SideName): boolean;
}

interface Setup {
  readonly title: string;
  has(feature: Feature): boolean;
  start(environment: Environment, defer: Defer): Promise<Deployments>;
}

const ON_REDIS = ['ioredis', 'node-redis', 'BentoCache', 'cache-manager'] as const;

const onRedis = (deployment: Endpoints): Deployments =>
  Object.fromEntries(ON_REDIS.map((side) => [side, deployment]));

const endpointOf = (
  scheme: string,
  { port }: ServerProcess,
  pids: readonly number[],
): Endpoints => ({ urls: [`${scheme}://127.0.0.1:${port}`], pids });

const threeNodes =
  (...flags: string[]): Setup['start'] =>
  async ({ redis, isWanted }, defer) => {
    const [orlop, replicated, cluster] = await Promise.all([
      new OrlopCluster(ORLOP, { flags }, defer).start(),
      ON_REDIS.some(isWanted) && new RedisReplicas(redis, {}, defer).start(),
      isWanted('redis-cluster') && new RedisCluster(redis, {}, defer).start(),
    ]);
    return {
      orlop,
      ...(replicated && onRedis(endpointOf('redis', replicated.at(0), replicated.pids))),
      ...(cluster && { 'redis-cluster': cluster }),
    };
  };

const isForAnyCluster = ({ orlop, group }: Feature): boolean => !!orlop && group !== 'siblings';

export const SETUPS = {
  one: {
    title: 'one node',
    has: isForAnyCluster,
    async start({ redis }, defer) {
      const node = await Server.start('orlop', { threads: 1, memoryMb: NODE_MEMORY_MB }, defer);
      const peer = await Server.start('redis', { threads: 1, path: redis.path }, defer);
      const orlop = endpointOf('ws', node, [node.pid]);
      return { orlop, ...onRedis(endpointOf('redis', peer, [peer.pid])) };
    },
  },
  three: { title: 'three nodes', has: isForAnyCluster, start: threeNodes() },
  'multi-master': {
    title: 'three nodes, multi-master',
    has: ({ group }) => group === 'siblings',
    start: threeNodes('--strategy', 'multi-master'),
  },
  durable: {
    title: 'three nodes that sync each strong write',
    has: ({ etcd }) => etcd !== undefined,
    async start(environment, defer) {
      const orlop = await new OrlopCluster(ORLOP, { hasLog: true }, defer).start();
      const etcd = await findEtcd(environment.print, environment.etcd);
      if (etcd === undefined) return { orlop };
      const { pids, leaderUrl } = await startEtcd(etcd, defer);
      return { orlop, etcd: { urls: [leaderUrl], pids } };
    },
  },
  process: {
    title: 'in the process',
    has: ({ embedded }) => embedded !== undefined,
    start: async () => ({ embedded: { urls: [], pids: [] }, 'lru-cache': { urls: [], pids: [] } }),
  },
} as const satisfies Record<string, Setup>;

export type SetupName = keyof typeof SETUPS;
