/** Sources, writers and comparisons for the tests of `orlop import`. */
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { seededRandom, systemRandom } from '../../src/base/random.js';
import { orlop } from '../e2e/support/cli.js';
import { freePort } from '../e2e/support/ports.js';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { RespClient, type RespCommand } from '../support/respClient.js';
import { tempDir } from '../support/tempDir.js';

export interface ClusterRedis {
  readonly server: RedisServer;
  readonly client: RespClient;
  readonly id: string;
}

/** Two masters with half of the slots each, and then a replica of the first if asked for. */
export async function startRedisCluster(withReplica = false): Promise<ClusterRedis[]> {
  const directory = tempDir();
  const nodes: (ClusterRedis & { readonly busPort: number })[] = [];
  onTestFinished(async () => void (await Promise.all(nodes.map(({ server }) => server.stop()))));
  for (const at of withReplica ? [0, 1, 2] : [0, 1]) {
    const busPort = await freePort();
    const server = await startRedis([
      ...['--cluster-enabled', 'yes', '--cluster-port', `${busPort}`, '--dir', directory],
      ...['--cluster-config-file', join(directory, `${at}.conf`)],
      ...['--repl-diskless-sync-delay', '0'],
    ]);
    const client = await RespClient.connect(server.port);
    await client.call('CLUSTER', 'SET-CONFIG-EPOCH', at + 1);
    if (at < 2) await client.call('CLUSTER', 'ADDSLOTSRANGE', at * 8192, at * 8192 + 8191);
    for (const other of nodes)
      await client.call('CLUSTER', 'MEET', '127.0.0.1', other.server.port, other.busPort);
    nodes.push({ server, client, busPort, id: String(await client.call('CLUSTER', 'MYID')) });
  }
  for (const { client } of nodes)
    await expect.poll(() => client.call('CLUSTER', 'INFO')).toContain('cluster_state:ok');
  const [first, , replica] = nodes;
  if (first && replica)
    expect(await replica.client.call('CLUSTER', 'REPLICATE', first.id)).toBe('OK');
  return nodes;
}

/** Moves the slot of `tag` with all its keys. */
export async function migrateSlot(tag: string, from: ClusterRedis, to: ClusterRedis) {
  const slot = Number(await to.client.call('CLUSTER', 'KEYSLOT', tag));
  await to.client.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', from.id);
  await from.client.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', to.id);
  for (;;) {
    const keys = (await from.client.call('CLUSTER', 'GETKEYSINSLOT', slot, 5)) as string[];
    if (keys.length === 0) break;
    await from.client.call('MIGRATE', '127.0.0.1', to.server.port, '', 0, 30_000, 'KEYS', ...keys);
  }
  for (const { client } of [to, from])
    expect(await client.call('CLUSTER', 'SETSLOT', slot, 'NODE', to.id)).toBe('OK');
}

/** The TTLs of a `RandomWriter` are either this short, or longer than any test. */
const SHORT_TTL_MS = 50;
const LONG_TTL_SECONDS = 10_000;

const READS: Readonly<Record<string, RespCommand>> = {
  string: ['GET'],
  hash: ['HGETALL'],
  list: ['LRANGE', 0, -1],
  set: ['SMEMBERS'],
  zset: ['ZRANGE', 0, -1, 'WITHSCORES'],
};

async function describeKey(client: RespClient, key: string): Promise<string | undefined> {
  const type = String(await client.call('TYPE', key));
  const [name, ...rest] = READS[type] ?? [];
  const pttl = Number(await client.call('PTTL', key));
  // A key with a short TTL has expired by now, or is about to.
  if (name === undefined || (pttl !== -1 && pttl < 100_000)) return undefined;
  const words = [await client.call(name, key, ...rest)].flat();
  const pairs = words.flatMap((word, at) => (at % 2 === 0 ? `${word}=${words[at + 1]}` : []));
  const value = type === 'hash' ? pairs.sort() : type === 'set' ? words.sort() : words;
  const ttl = pttl === -1 ? 'none' : Math.round(pttl / 1000 / LONG_TTL_SECONDS);
  return `${key} ${type}, TTL ${ttl}: ${value.join()}`;
}

/** A sorted line for each key of the servers. A database is named by its index in `databases`. */
export async function contentsOf(ports: readonly number[], databases = [0]): Promise<string[]> {
  const lines: string[] = [];
  for (const port of ports) {
    const client = await RespClient.connect(port);
    for (const [index, database] of databases.entries()) {
      await client.call('SELECT', database);
      for (const key of (await client.call('KEYS', '*')) as string[]) {
        const line = await describeKey(client, key);
        if (line !== undefined) lines.push(`${index} ${line}`);
      }
    }
    await client.close();
  }
  return lines.sort();
}

/** Sends each command to all servers: in a cluster, all but the key's master refuse it. */
export class RandomWriter {
  readonly #seed = Number(process.env.SEED ?? systemRandom.below(2 ** 31));
  /** For the message of an assertion. */
  readonly seed = `SEED=${this.#seed}`;
  readonly databases: number[];
  readonly #random = seededRandom(this.#seed);
  readonly #clients: readonly RespClient[];
  #written = 0;
  #running: Promise<void> | undefined;
  #isStopping = false;

  private constructor(clients: readonly RespClient[], databases: number[]) {
    this.#clients = clients;
    this.databases = databases;
  }

  static async connect(ports: readonly number[], databases = [0]): Promise<RandomWriter> {
    const clients = await Promise.all(ports.map((port) => RespClient.connect(port)));
    const writer = new RandomWriter(clients, databases);
    onTestFinished(() => writer.stop());
    return writer;
  }

  /** Writes until `stop`. */
  start(): void {
    this.#running = (async () => {
      for (; !this.#isStopping; await sleep(10)) await this.#writeBatch();
    })();
  }

  /** Resolves after that many more commands. */
  async write(count: number): Promise<void> {
    const end = this.#written + count;
    while (this.#written < end) await (this.#running ? sleep(10) : this.#writeBatch());
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  #pick<T>(values: readonly T[]): T {
    return values[this.#random.below(values.length)] as T;
  }

  async #writeBatch(): Promise<void> {
    const commands = Array.from({ length: 20 }, () => this.#command());
    const batch = [['SELECT', this.#pick(this.databases)], ...commands];
    await Promise.allSettled(this.#clients.map((client) => client.pipeline(batch)));
    this.#written += commands.length;
  }

  #command(): RespCommand {
    const below = (limit: number): number => this.#random.below(limit);
    const tag = this.#pick(['{a}', '{b}', '{c}', '{d}']);
    const [key, other, word] = [`${tag}${below(50)}`, `${tag}${below(50)}`, `w${below(8)}`];
    const longTtl = LONG_TTL_SECONDS * (1 + below(3));
    // It takes several parts, and changes between them.
    if (below(300) === 0)
      return ['RPUSH', '{a}large', ...Array.from({ length: 1500 }, () => below(100))];
    return this.#pick<RespCommand>([
      ['SET', key, word],
      ['SET', key, below(100), 'EX', longTtl],
      ['INCR', key],
      ['APPEND', key, word],
      ['HSET', key, word, below(100)],
      ['HDEL', key, word],
      ['RPUSH', key, word, word],
      ['LPOP', key],
      ['SADD', key, word],
      ['SPOP', key],
      ['ZINCRBY', key, below(9) / 4, word],
      ['ZREM', key, word],
      ['DEL', key],
      ['RENAME', key, other],
      ['COPY', key, other, 'REPLACE'],
      ['MOVE', key, this.#pick(this.databases)],
      ['EXPIRE', key, longTtl],
      ['PEXPIRE', key, 1 + below(SHORT_TTL_MS)],
      ['PERSIST', key],
      ['LTRIM', '{a}large', 1, 4000],
    ]);
  }
}

/** Starts `orlop import --follow`. */
export function follow(source: string, target: string, flags: readonly string[] = []) {
  let child: ChildProcess | undefined;
  let unread = '';
  const args = ['import', source, '--follow', '--url', target, '--json', '--timeout', '30s'];
  const result = orlop([...args, ...flags], {
    onStart(started) {
      child = started;
      started.stderr.on('data', (chunk) => {
        unread += chunk;
      });
    },
  });
  onTestFinished(() => void child?.kill('SIGKILL'));
  return {
    result,
    /** Waits for a message on standard error that follows the one that it found last. */
    async next(pattern: RegExp): Promise<void> {
      const hasEnded = (): boolean => child?.exitCode !== null;
      await expect.poll(() => unread).toSatisfy((text: string) => pattern.test(text) || hasEnded());
      expect(unread).toMatch(pattern);
      unread = unread.slice(unread.search(pattern) + 1);
    },
    async stop() {
      child?.kill('SIGINT');
      const { code, stdout, stderr } = await result;
      return { code, stderr, summary: JSON.parse(stdout || '{}') };
    },
  };
}
