/** The servers that the rows run against. One setup runs at a time. */
import { findEtcd, withEtcd } from '../cluster/etcd.js';
import { startServers } from '../cluster/localCluster.js';
import { startRedisCluster } from '../cluster/redisCluster.js';
import { type Defer, withCleanup } from '../commands/load.js';
import { startReplicatedRedis, temporaryLog } from '../commands/setups.js';
import type { Binary } from '../lib/binaries.js';
import { Server } from '../lib/servers.js';
import type { Feature } from './feature.js';
import type { SideName } from './sides.js';

/** The servers of one side. */
export interface Deployment {
  readonly urls: readonly string[];
  readonly pids: readonly number[];
}

export type Deployments = Partial<Record<SideName, Deployment>>;

export interface Environment {
  readonly redis: Binary;
  readonly etcd: string | undefined;
  readonly print: (text: string) => void;
  isWanted(side: SideName): boolean;
}

interface Setup {
  readonly title: string;
  has(feature: Feature): boolean;
  run(environment: Environment, use: (deployments: Deployments) => Promise<void>): Promise<void>;
}

const NODES = 3;
const MEMORY_MB = 256;
const ON_REDIS = ['ioredis', 'node-redis', 'BentoCache', 'cache-manager'] as const;

function deploymentOf(scheme: string, servers: readonly Server[], defer: Defer): Deployment {
  defer(() => Promise.all(servers.map((server) => server.stop('SIGKILL'))));
  const urls = servers.map(({ port }) => `${scheme}://127.0.0.1:${port}`);
  return { urls, pids: servers.map(({ pid }) => pid) };
}

const onRedis = (deployment: Deployment): Deployments =>
  Object.fromEntries(ON_REDIS.map((side) => [side, deployment]));

const threeNodes =
  (...flags: string[]): Setup['run'] =>
  ({ redis, isWanted }, use) =>
    withCleanup(async (defer) => {
      const [nodes, replicated, cluster] = await Promise.all([
        startServers(NODES, () => ({ flags })),
        ON_REDIS.some(isWanted) && startReplicatedRedis(redis, false, defer),
        isWanted('redis-cluster') && startRedisCluster(redis, defer),
      ]);
      await use({
        orlop: deploymentOf('ws', nodes, defer),
        ...(replicated &&
          onRedis({ urls: [`redis://127.0.0.1:${replicated.port}`], pids: replicated.pids })),
        ...(cluster && { 'redis-cluster': deploymentOf('redis', cluster, defer) }),
      });
    });

const isForAnyCluster = ({ orlop, group }: Feature): boolean => !!orlop && group !== 'siblings';

export const SETUPS = {
  one: {
    title: 'one node',
    has: isForAnyCluster,
    run: ({ redis }, use) =>
      withCleanup(async (defer) => {
        const node = await Server.start('orlop', { threads: 1, memoryMb: MEMORY_MB });
        const orlop = deploymentOf('ws', [node], defer);
        const peer = await Server.start('redis', { threads: 1, path: redis.path });
        await use({ orlop, ...onRedis(deploymentOf('redis', [peer], defer)) });
      }),
  },
  three: { title: 'three nodes', has: isForAnyCluster, run: threeNodes() },
  'multi-master': {
    title: 'three nodes, multi-master',
    has: ({ group }) => group === 'siblings',
    run: threeNodes('--strategy', 'multi-master'),
  },
  durable: {
    title: 'three nodes that sync each strong write',
    has: ({ etcd }) => etcd !== undefined,
    run: (environment, use) =>
      withCleanup(async (defer) => {
        const nodes = await startServers(NODES, () => ({ data: temporaryLog(defer) }));
        const orlop = deploymentOf('ws', nodes, defer);
        const etcd = await findEtcd(environment.print, environment.etcd);
        if (etcd === undefined) return use({ orlop });
        return withEtcd(etcd, temporaryLog(defer).directory, ({ pids }, leaderUrl) =>
          use({ orlop, etcd: { urls: [leaderUrl], pids } }),
        );
      }),
  },
  process: {
    title: 'in the process',
    has: ({ embedded }) => embedded !== undefined,
    run: (_, use) => use({ embedded: { urls: [], pids: [] }, 'lru-cache': { urls: [], pids: [] } }),
  },
} as const satisfies Record<string, Setup>;

export type SetupName = keyof typeof SETUPS;
