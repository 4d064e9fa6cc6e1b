/** Three copies of one key, in Orlop or in Redis. Each server has a network namespace and a log. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withCleanup } from '../../../bench/lib/cleanup.js';
import { Deployment, type DeploymentOptions } from '../../../bench/lib/deployment/deployment.js';
import { ServerProcess } from '../../../bench/lib/serverProcess.js';
import { SLOTS, slotOf } from '../../../src/base/slot.js';
import { NEAREST } from '../../e2e/support/httpRequest.js';
import { addressOf, Network } from '../cluster/network.js';
import { Nodes, TOKEN, until, WAIT_TIMEOUT_MS } from '../cluster/nodes.js';
import {
  callOnce,
  masterOfSlot,
  PipelinedClient,
  RESP_FLAGS,
  RESP_PORT,
} from '../cluster/pipelinedClient.js';

export const KEY = 'measured';
export const SERVERS = [0, 1, 2];
export const DURABLE_DATABASE = 1;
const SENTINEL_PORT = 26379;
/** About as long as Orlop takes to declare a node dead. Sentinel's default is 30 s. */
const DOWN_AFTER_MS = 2_000;
const FAILOVER_TIMEOUT_MS = 5_000;

/** The servers whose losses are measured. */
export interface Subject {
  readonly database: number;
  readonly network: Network;
  restart(n: number): Promise<void>;
  kill(n: number, signal: NodeJS.Signals): Promise<void>;
  signal(n: number, signal: NodeJS.Signals): void;
  /** Waits until all servers are in sync, and returns the master of `KEY`. */
  settle(): Promise<number>;
  /** A server's own copy of `KEY`, as a number. */
  readCopy(n: number): Promise<number>;
}

export type Use = (subject: Subject) => Promise<void>;

/** `main` is the entry script of another build. */
export function withOrlop(database: number, main: string | undefined, use: Use): Promise<void> {
  const quota = database === DURABLE_DATABASE ? ['--quota', `${database}=8mb:noeviction`] : [];
  const flags = [...RESP_FLAGS, ...quota, '--listener', 'portable'];
  return Nodes.with(
    SERVERS.length,
    { persistent: true, flags, server: () => ({ main }) },
    (nodes) =>
      use({
        database,
        network: nodes.network,
        restart: (n) => nodes.launch(n),
        kill: (n, signal) => nodes.stop(n, signal),
        signal: (n, signal) => void nodes.at(n).process.kill(signal),
        async settle() {
          await until('all nodes are in sync', async () => !(await nodes.findInstability()));
          const address = await masterOfSlot(0, slotOf(Buffer.from(KEY)));
          return SERVERS.map(addressOf).indexOf(address ?? '');
        },
        readCopy: async (n) =>
          Number(
            await (
              await nodes.request(n, `/v1/keys/${KEY}?database=${database}`, { headers: NEAREST })
            ).text(),
          ),
      }),
  );
}

interface RedisOptions extends DeploymentOptions {
  readonly path: string;
  readonly network: Network;
  readonly port: number;
  readonly linesOf: (n: number) => string[];
}

/** Redis servers or sentinels. Both record each failover in their configuration files. */
class RedisProcesses extends Deployment<RedisOptions> {
  protected spawn(n: number, directory: string): Promise<ServerProcess> {
    const { path, network, port, linesOf, redisFlags = [] } = this.options;
    const file = join(directory, 'redis.conf');
    const common = [`bind ${addressOf(n)}`, `dir ${directory}`, `requirepass ${TOKEN}`];
    if (!existsSync(file)) writeFileSync(file, [...common, ...linesOf(n)].join('\n'));
    const [enter = '', ...args] = network.enter(n);
    const server = new ServerProcess([enter, ...args, path, file, ...redisFlags], port);
    return server.waitUntil(
      async () => (await callOnce(n, ['PING'], 0, port)) === 'PONG',
      WAIT_TIMEOUT_MS,
    );
  }
}

const FIRST = `${addressOf(0)} ${RESP_PORT}`;
const SERVER_LINES = [`masterauth ${TOKEN}`, 'appendonly yes', 'repl-diskless-sync-delay 0'];
const SENTINEL_LINES = [
  `sentinel monitor main ${FIRST} 2`,
  `sentinel auth-pass main ${TOKEN}`,
  `sentinel down-after-milliseconds main ${DOWN_AFTER_MS}`,
  `sentinel failover-timeout main ${FAILOVER_TIMEOUT_MS}`,
];

/** One shard with two replicas. */
async function formCluster(): Promise<void> {
  await callOnce(0, ['CLUSTER', 'ADDSLOTSRANGE', 0, SLOTS - 1]);
  const replicate = ['CLUSTER', 'REPLICATE', `${await callOnce(0, ['CLUSTER', 'MYID'])}`];
  for (const n of SERVERS.slice(1)) {
    await callOnce(n, ['CLUSTER', 'MEET', addressOf(0), RESP_PORT]);
    await until('a replica has joined', async () => (await callOnce(n, replicate)) === 'OK');
  }
}

async function settleRedis(hasSentinels: boolean): Promise<number> {
  const askAll = (command: string[], port = RESP_PORT): Promise<string[]> =>
    Promise.all(SERVERS.map(async (n) => `${await callOnce(n, command, 0, port)}`));
  let master = -1;
  await until('Redis has a master with two replicas', async () => {
    const infos = await askAll(['INFO', 'replication']);
    master = infos.findIndex((info) => info.match(/state=online/g)?.length === 2);
    if (master < 0) return false;
    if (!hasSentinels)
      return (await askAll(['CLUSTER', 'INFO'])).every((info) => info.includes('state:ok'));
    const expected = `status=ok,address=${addressOf(master)}:${RESP_PORT},slaves=2,sentinels=3`;
    const views = await askAll(['INFO', 'sentinel'], SENTINEL_PORT);
    return views.every((view) => view.includes(expected) && view.includes('sentinel_tilt:0'));
  });
  return master;
}

async function readRedisCopy(n: number): Promise<number> {
  const client = new PipelinedClient(n);
  return Number(await client.send(['READONLY'], ['GET', KEY]).finally(() => client.close()));
}

/** A fault of a server is also one of the sentinel beside it. */
export function withRedis(path: string, mode: 'sentinel' | 'cluster', use: Use): Promise<void> {
  return withCleanup(async (defer) => {
    const network = new Network(SERVERS.length);
    defer(() => network.close());
    const linesOf = (n: number): string[] => {
      if (mode === 'cluster') return [...SERVER_LINES, 'cluster-enabled yes'];
      return n === 0 ? SERVER_LINES : [...SERVER_LINES, `replicaof ${FIRST}`];
    };
    const groups = [new RedisProcesses({ path, network, port: RESP_PORT, linesOf }, defer)];
    const sentinel = {
      port: SENTINEL_PORT,
      linesOf: () => SENTINEL_LINES,
      redisFlags: ['--sentinel'],
    };
    if (mode === 'sentinel') groups.push(new RedisProcesses({ path, network, ...sentinel }, defer));
    for (const group of groups) await group.start();
    if (mode === 'cluster') await formCluster();
    await use({
      database: 0,
      network,
      restart: async (n) => void (await Promise.all(groups.map((group) => group.restart(n)))),
      kill: async (n, signal) => void (await Promise.all(groups.map((it) => it.kill(n, signal)))),
      signal(n, signal) {
        for (const group of groups) group.at(n).signal(signal);
      },
      settle: () => settleRedis(mode === 'sentinel'),
      readCopy: readRedisCopy,
    });
  });
}
