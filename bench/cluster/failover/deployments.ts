/** The systems of the failover benchmark, each with its clients and the process that is to fail. */
import { writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Cluster, Redis } from 'ioredis';
import { ignore } from '../../../src/base/ignore.js';
import type { Client } from '../../../src/client/index.js';
import type { Binary } from '../../lib/binaries.js';
import { type Defer, temporaryDirectory } from '../../lib/cleanup.js';
import { OrlopCluster } from '../../lib/deployment/orlop.js';
import { RedisCluster, RedisReplicas } from '../../lib/deployment/redis.js';
import { call } from '../../lib/respCalls.js';
import type { ServerProcess } from '../../lib/serverProcess.js';
import { Server } from '../../lib/servers.js';
import { waitFor } from '../../lib/waitFor.js';
import { type Caller, DEADLINE_MS, type Kind, kindsOf, STORED_KEYS, VALUE } from './load.js';

const HOST = '127.0.0.1';
/** Orlop declares a node dead after about 2.4 s, and Redis needs an election after this time. */
const REDIS_TIMEOUT_MS = 2000;
const FULL_MEMORY_MB = 32;
const FILLER = 'f'.repeat(1024);
const SENTINEL_NAME = 'bench';

export interface Setup {
  readonly victim: ServerProcess;
  readonly kinds: readonly Kind[];
}

export interface Layout {
  readonly nodes: number;
  readonly replicas: number;
  readonly memoryFull: boolean;
}

function redisKinds(open: () => Redis | Cluster, mayEvict: boolean, defer: Defer): Kind[] {
  const openCaller = (): Caller => {
    const redis = open();
    redis.on('error', ignore);
    defer(() => redis.disconnect());
    return {
      get: (key) => redis.get(key),
      set: (key) => redis.set(key, VALUE),
      incr: (key) => redis.incr(key),
    };
  };
  return kindsOf('Redis', ['GET', 'SET', 'INCR'], openCaller, mayEvict);
}

function restKinds(port: number, mayEvict: boolean, defer: Defer): Kind[] {
  const agent = new Agent({ keepAlive: true });
  defer(() => agent.destroy());
  const send = async (method: string, path: string, body?: string): Promise<string> => {
    const headers = { 'content-type': method === 'POST' ? 'application/json' : 'text/plain' };
    const [status, answer] = await new Promise<[number, string]>((resolve, reject) => {
      request({ host: HOST, port, agent, method, path, headers }, (response) => {
        text(response).then((all) => resolve([response.statusCode ?? 0, all]), reject);
      })
        .on('error', reject)
        .end(body);
    });
    if (status >= 300 && status !== 404) throw new Error(answer.trim());
    return answer;
  };
  const caller: Caller = {
    get: (key) => send('GET', `/v1/keys/${key}`),
    set: (key) => send('PUT', `/v1/keys/${key}`, VALUE),
    incr: async (key) => Number(JSON.parse(await send('POST', `/v1/counters/${key}`, '{}')).value),
  };
  return kindsOf('REST', ['GET', 'PUT', 'incr'], () => caller, mayEvict);
}

function nativeKinds(open: () => Client, mayEvict: boolean): Kind[] {
  const openCaller = (): Caller => {
    const client = open();
    return {
      get: (key) => client.get(key),
      set: (key) => client.set(key, VALUE),
      incr: (key) => client.incr(key),
    };
  };
  const loading = open();
  const load: Kind['send'] = (n, stopClock) =>
    loading.getOrSet(`loaded:${n}`, () => {
      stopClock();
      return VALUE;
    });
  return [
    ...kindsOf('native', ['get', 'set', 'incr'], openCaller, mayEvict),
    { name: 'native getOrSet', send: load },
  ];
}

/** Writes half as much again as the cluster holds. */
async function fill(client: Client, { nodes, replicas }: Layout): Promise<void> {
  for (let mb = 0; mb < (1.5 * FULL_MEMORY_MB * nodes) / replicas; mb++) {
    const keys = Array.from({ length: 1024 }, (_, n) => `filler:${mb}:${n}`);
    await Promise.all(keys.map((key) => client.set(key, FILLER, { level: 'all' })));
  }
}

/** `round` selects the node that fails. */
export async function deployOrlop(
  binary: Binary,
  options: Layout,
  round: number,
  defer: Defer,
): Promise<Setup> {
  const { nodes, replicas, memoryFull } = options;
  const [victim, survivor] = [round % nodes, (round + 1) % nodes];
  const cluster = await new OrlopCluster(
    binary,
    {
      nodes,
      ...(memoryFull && { memoryMb: FULL_MEMORY_MB }),
      resp: 'all',
      flags: ['--replicas', `${replicas}`],
    },
    defer,
  ).start();
  const openClient = (): Client => cluster.connect({ timeoutMs: DEADLINE_MS });
  const loader = openClient();
  if (memoryFull) await fill(loader, options);
  await Promise.all(STORED_KEYS.map((key) => loader.set(key, VALUE, { level: 'all' })));
  await loader.close();
  const openRedis = () =>
    new Redis({ host: HOST, port: cluster.respPort(survivor), maxRetriesPerRequest: 0 });
  const kinds = [
    ...nativeKinds(openClient, memoryFull),
    ...redisKinds(openRedis, memoryFull, defer),
    ...restKinds(cluster.at(survivor).port, memoryFull, defer),
  ];
  return { victim: cluster.at(victim), kinds };
}

async function loadedRedis(
  victim: ServerProcess,
  open: () => Redis | Cluster,
  defer: Defer,
): Promise<Setup> {
  const loader = open();
  defer(() => loader.disconnect());
  await Promise.all(STORED_KEYS.map((key) => loader.set(key, VALUE)));
  loader.disconnect();
  return { victim, kinds: redisKinds(open, false, defer) };
}

export async function deploySentinel(redis: Binary, defer: Defer): Promise<Setup> {
  const master = (await new RedisReplicas(redis, {}, defer).start()).at(0);
  const lines = [
    `sentinel monitor ${SENTINEL_NAME} ${HOST} ${master.port} 2`,
    `sentinel down-after-milliseconds ${SENTINEL_NAME} ${REDIS_TIMEOUT_MS}`,
    `sentinel failover-timeout ${SENTINEL_NAME} ${REDIS_TIMEOUT_MS}`,
  ];
  const sentinels: { host: string; port: number }[] = [];
  while (sentinels.length < 3) {
    const sentinelFile = join(temporaryDirectory(defer), 'sentinel.conf');
    writeFileSync(sentinelFile, lines.join('\n'));
    const { port } = await Server.start(
      'redis',
      { path: redis.path, threads: 1, sentinelFile },
      defer,
    );
    sentinels.push({ host: HOST, port });
  }
  for (const { port } of sentinels) {
    const knowsAll = async () => (await call(port, 'INFO')).includes('slaves=2,sentinels=3');
    await waitFor('the Sentinels', knowsAll);
  }
  const open = () => new Redis({ name: SENTINEL_NAME, sentinels, failoverDetector: true });
  return loadedRedis(master, open, defer);
}

export async function deployRedisCluster(redis: Binary, defer: Defer): Promise<Setup> {
  const redisFlags = ['--cluster-node-timeout', `${REDIS_TIMEOUT_MS}`];
  const cluster = await new RedisCluster(redis, { redisFlags }, defer).start();
  const open = () => new Cluster(cluster.servers.map(({ port }) => ({ host: HOST, port })));
  return loadedRedis(cluster.at(0), open, defer);
}
