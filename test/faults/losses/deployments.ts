/** Three copies of one key, in Orlop or in Redis. Each server has a network namespace and a log. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SLOTS, slotOf } from '../../../src/base/slot.js';
import { NEAREST } from '../../e2e/support/httpRequest.js';
import { addressOf, Network } from '../cluster/network.js';
import { Nodes, TOKEN, until } from '../cluster/nodes.js';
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

export interface Deployment {
  readonly database: number;
  readonly network: Network;
  start(n: number): Promise<void>;
  stop(n: number, signal: NodeJS.Signals): Promise<void>;
  signal(n: number, signal: NodeJS.Signals): void;
  /** Waits until all servers are in sync, and returns the master of `KEY`. */
  settle(): Promise<number>;
  /** A server's own copy of `KEY`, as a number. */
  readCopy(n: number): Promise<number>;
}

export type Use = (deployment: Deployment) => Promise<void>;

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
        start: (n) => nodes.launch(n),
        stop: (n, signal) => nodes.stop(n, signal),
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

type RedisMode = 'sentinel' | 'cluster';

/** A fault of a server is also one of the sentinel beside it. */
class Redis implements Deployment {
  readonly database = 0;
  readonly network = new Network(SERVERS.length);
  readonly #folder = mkdtempSync(join(tmpdir(), 'orlop-losses-'));
  readonly #path: string;
  readonly #hasSentinels: boolean;
  readonly #children = new Map<number, ChildProcess[]>();

  constructor(path: string, mode: RedisMode) {
    this.#path = path;
    this.#hasSentinels = mode === 'sentinel';
    for (const n of SERVERS) this.#configure(n);
    process.once('exit', this.#killAll);
  }

  /** Sentinel records each failover in these files. */
  #configure(n: number): void {
    const folder = join(this.#folder, `${n}`);
    mkdirSync(folder);
    const common = [`bind ${addressOf(n)}`, `dir ${folder}`, `requirepass ${TOKEN}`];
    const write = (name: string, lines: string[]): void =>
      writeFileSync(join(folder, name), [...common, ...lines].join('\n'));
    const first = `${addressOf(0)} ${RESP_PORT}`;
    const server = [`masterauth ${TOKEN}`, 'appendonly yes', 'repl-diskless-sync-delay 0'];
    if (!this.#hasSentinels) server.push('cluster-enabled yes');
    else if (n > 0) server.push(`replicaof ${first}`);
    write('redis.conf', server);
    write('sentinel.conf', [
      `sentinel monitor main ${first} 2`,
      `sentinel auth-pass main ${TOKEN}`,
      `sentinel down-after-milliseconds main ${DOWN_AFTER_MS}`,
      `sentinel failover-timeout main ${FAILOVER_TIMEOUT_MS}`,
    ]);
  }

  async start(n: number): Promise<void> {
    const [enter = '', ...args] = this.network.enter(n);
    const run = (file: string, ...flags: string[]): ChildProcess =>
      spawn(enter, [...args, this.#path, join(this.#folder, `${n}`, file), ...flags], {
        stdio: 'ignore',
      });
    const sentinel = this.#hasSentinels ? [run('sentinel.conf', '--sentinel')] : [];
    this.#children.set(n, [run('redis.conf'), ...sentinel]);
    await until('Redis has started', async () => (await callOnce(n, ['PING'])) === 'PONG');
  }

  /** One shard with two replicas. */
  async formCluster(): Promise<void> {
    await callOnce(0, ['CLUSTER', 'ADDSLOTSRANGE', 0, SLOTS - 1]);
    const replicate = ['CLUSTER', 'REPLICATE', `${await callOnce(0, ['CLUSTER', 'MYID'])}`];
    for (const n of SERVERS.slice(1)) {
      await callOnce(n, ['CLUSTER', 'MEET', addressOf(0), RESP_PORT]);
      await until('a replica has joined', async () => (await callOnce(n, replicate)) === 'OK');
    }
  }

  async stop(n: number, signal: NodeJS.Signals): Promise<void> {
    const running = this.#children.get(n)?.filter(({ exitCode }) => exitCode === null) ?? [];
    this.signal(n, signal);
    this.#children.delete(n);
    await Promise.all(running.map((child) => once(child, 'exit')));
  }

  signal(n: number, signal: NodeJS.Signals): void {
    for (const child of this.#children.get(n) ?? []) child.kill(signal);
  }

  async settle(): Promise<number> {
    const askAll = (command: string[], port = RESP_PORT): Promise<string[]> =>
      Promise.all(SERVERS.map(async (n) => `${await callOnce(n, command, 0, port)}`));
    let master = -1;
    await until('Redis has a master with two replicas', async () => {
      const infos = await askAll(['INFO', 'replication']);
      master = infos.findIndex((info) => info.match(/state=online/g)?.length === 2);
      if (master < 0) return false;
      if (!this.#hasSentinels)
        return (await askAll(['CLUSTER', 'INFO'])).every((info) => info.includes('state:ok'));
      const expected = `status=ok,address=${addressOf(master)}:${RESP_PORT},slaves=2,sentinels=3`;
      const views = await askAll(['INFO', 'sentinel'], SENTINEL_PORT);
      return views.every((view) => view.includes(expected) && view.includes('sentinel_tilt:0'));
    });
    return master;
  }

  async readCopy(n: number): Promise<number> {
    const client = new PipelinedClient(n);
    return Number(await client.send(['READONLY'], ['GET', KEY]).finally(() => client.close()));
  }

  readonly #killAll = (): void => {
    for (const n of SERVERS) this.signal(n, 'SIGKILL');
  };

  async close(): Promise<void> {
    await Promise.all(SERVERS.map((n) => this.stop(n, 'SIGKILL')));
    process.off('exit', this.#killAll);
    this.network.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

export async function withRedis(path: string, mode: RedisMode, use: Use): Promise<void> {
  const redis = new Redis(path, mode);
  try {
    for (const n of SERVERS) await redis.start(n);
    if (mode === 'cluster') await redis.formCluster();
    await use(redis);
  } finally {
    await redis.close();
  }
}
