/** The systems of the failover benchmark, each with its clients and the process that is to fail. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Cluster, Redis } from 'ioredis';
import { ignore } from '../../../src/base/ignore.js';
import { type Client, connect } from '../../../src/client/index.js';
import type { Defer } from '../../commands/load.js';
import type { Binary } from '../../lib/binaries.js';
import { freePort, Server } from '../../lib/servers.js';
import { call, waitFor } from '../fullDeployments.js';
import { startServers } from '../localCluster.js';
import { startRedisCluster } from '../redisCluster.js';
import { type Caller, DEADLINE_MS, type Kind, kindsOf, STORED_KEYS, VALUE } from './load.js';

const HOST = '127.0.0.1';
/** Orlop declares a node dead after about 2.4 s, and Redis needs an election after this time. */
const REDIS_TIMEOUT_MS = 2000;
const FULL_MEMORY_MB = 32;
const FILLER = 'f'.repeat(1024);
const SENTINEL_NAME = 'bench';

export interface Deployment {
  readonly victim: Server;
  readonly kinds: readonly Kind[];
}

export interface OrlopOptions {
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
async function fill(client: Client, { nodes, replicas }: OrlopOptions): Promise<void> {
  for (let mb = 0; mb < (1.5 * FULL_MEMORY_MB * nodes) / replicas; mb++) {
    const keys = Array.from({ length: 1024 }, (_, n) => `filler:${mb}:${n}`);
    await Promise.all(keys.map((key) => client.set(key, FILLER, { level: 'all' })));
  }
}

/** `round` selects the node that fails. */
export async function deployOrlop(
  { path }: Binary,
  options: OrlopOptions,
  round: number,
  defer: Defer,
): Promise<Deployment> {
  const { nodes, replicas, memoryFull } = options;
  const [victim, survivor] = [round % nodes, (round + 1) % nodes];
  const respPort = await freePort();
  const servers = await startServers(nodes, (n) => ({
    path,
    ...(memoryFull && { memoryMb: FULL_MEMORY_MB }),
    flags: ['--replicas', `${replicas}`, '--resp-port', `${n === survivor ? respPort : 0}`],
  }));
  defer(() => Promise.all(servers.map((server) => server.stop('SIGKILL'))));
  const openClient = (): Client => {
    const urls = servers.map(({ port }) => `ws://${HOST}:${port}`);
    const client = connect(urls, { timeoutMs: DEADLINE_MS });
    defer(() => client.close({ drainMs: 0 }));
    return client;
  };
  const loader = openClient();
  if (memoryFull) await fill(loader, options);
  await Promise.all(STORED_KEYS.map((key) => loader.set(key, VALUE, { level: 'all' })));
  await loader.close();
  const openRedis = () => new Redis({ host: HOST, port: respPort, maxRetriesPerRequest: 0 });
  const kinds = [
    ...nativeKinds(openClient, memoryFull),
    ...redisKinds(openRedis, memoryFull, defer),
    ...restKinds((servers[survivor] as Server).port, memoryFull, defer),
  ];
  return { victim: servers[victim] as Server, kinds };
}

async function loadedRedis(
  victim: Server,
  open: () => Redis | Cluster,
  defer: Defer,
): Promise<Deployment> {
  const loader = open();
  defer(() => loader.disconnect());
  await Promise.all(STORED_KEYS.map((key) => loader.set(key, VALUE)));
  loader.disconnect();
  return { victim, kinds: redisKinds(open, false, defer) };
}

export async function deploySentinel({ path }: Binary, defer: Defer): Promise<Deployment> {
  const start = async (redisFlags: string[], sentinelLines?: string[]): Promise<Server> => {
    const directory = mkdtempSync(join(tmpdir(), 'orlop-bench-'));
    defer(() => rmSync(directory, { recursive: true, force: true }));
    const sentinelFile = join(directory, 'sentinel.conf');
    if (sentinelLines) writeFileSync(sentinelFile, sentinelLines.join('\n'));
    const server = await Server.start('redis', {
      path,
      threads: 1,
      redisFlags: ['--dir', directory, '--repl-diskless-sync-delay', '0', ...redisFlags],
      ...(sentinelLines && { sentinelFile }),
    });
    defer(() => server.stop('SIGKILL'));
    return server;
  };
  const master = await start([]);
  for (let n = 0; n < 2; n++) await start(['--replicaof', HOST, `${master.port}`]);
  const hasReplicas = async () => /(state=online.*){2}/s.test(await call(master, 'INFO'));
  await waitFor('the replicas', hasReplicas);
  const lines = [
    `sentinel monitor ${SENTINEL_NAME} ${HOST} ${master.port} 2`,
    `sentinel down-after-milliseconds ${SENTINEL_NAME} ${REDIS_TIMEOUT_MS}`,
    `sentinel failover-timeout ${SENTINEL_NAME} ${REDIS_TIMEOUT_MS}`,
  ];
  const sentinels: { host: string; port: number }[] = [];
  while (sentinels.length < 3) sentinels.push({ host: HOST, port: (await start([], lines)).port });
  for (const sentinel of sentinels) {
    const knowsAll = async () => (await call(sentinel, 'INFO')).includes('slaves=2,sentinels=3');
    await waitFor('the Sentinels', knowsAll);
  }
  const open = () => new Redis({ name: SENTINEL_NAME, sentinels, failoverDetector: true });
  return loadedRedis(master, open, defer);
}

export async function deployRedisCluster(redis: Binary, defer: Defer): Promise<Deployment> {
  const flags = ['--cluster-node-timeout', `${REDIS_TIMEOUT_MS}`];
  const servers = await startRedisCluster(redis, defer, flags);
  const open = () => new Cluster(servers.map(({ port }) => ({ host: HOST, port })));
  return loadedRedis(servers[0] as Server, open, defer);
}
