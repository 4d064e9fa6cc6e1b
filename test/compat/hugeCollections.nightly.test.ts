/**
 * A list and a sorted set far above `--max-value` are edited all the time, and stay equal to those
 * of a real Redis through everything that copies them. The nightly set needs 10 GiB of memory.
 */
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { orlop } from '../e2e/support/cli.js';
import { keyFlags } from '../e2e/support/keyFile.js';
import { freePorts } from '../e2e/support/ports.js';
import { respClusterPortOf } from '../e2e/support/respPorts.js';
import { TestCluster } from '../e2e/support/testCluster.js';
import { startRedis } from '../support/redisServer.js';
import { RespClient, type RespCommand } from '../support/respClient.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { tempDir } from '../support/tempDir.js';

const { jobs, members, maxValue, memory, quota } = bySet({
  ci: { jobs: 500, members: 20_000, maxValue: '64kb', memory: '64mb', quota: '24mb' },
  nightly: {
    jobs: 500_000,
    members: 5_000_000,
    maxValue: '16mb',
    memory: '3400mb',
    quota: '2000mb',
  },
});
const [LIST, BOARD] = ['{huge}jobs', '{huge}board'];
const JOB_BYTES = 1000;
const POLLING = { timeout: 400_000, interval: 100 };

const jobOf = (n: number): string => `job ${n}`.padEnd(JOB_BYTES, '.');
const scored = (n: number, salt = 0) => [(n * 7919 + salt) % 1_000_003, `player:${n}`];
const range = (from: number, count: number) => Array.from({ length: count }, (_, n) => from + n);

/** A step can be repeated, also after later ones. It always writes, so it waits for a quorum. */
const STEP = `
  if redis.call('LINDEX', KEYS[1], -1) == ARGV[1] then
    redis.call('RPUSH', KEYS[1], ARGV[2])
    redis.call('LPOP', KEYS[1])
  end
  redis.call('LSET', KEYS[1], 0, redis.call('LINDEX', KEYS[1], 0))
  redis.call('ZREM', KEYS[2], ARGV[4], ARGV[5])
  return redis.call('ZADD', KEYS[2], ARGV[3], ARGV[4])`;

function stepOf(n: number): RespCommand {
  const changes = [...scored((n * 104_729) % members, n), `player:${(n * 31) % members}`];
  return ['EVAL', STEP, 2, LIST, BOARD, jobOf(jobs + n - 1), jobOf(jobs + n), ...changes];
}

/** Sends the same commands to Redis and to one node of the cluster. */
class Twins {
  steps = 0;
  node = 0;
  readonly #redis: RespClient;
  readonly #cluster: TestCluster;
  #client: RespClient | undefined;

  constructor(redis: RespClient, cluster: TestCluster) {
    this.#redis = redis;
    this.#cluster = cluster;
  }

  /** Repeats a command until the cluster has acknowledged it. */
  send(command: RespCommand): Promise<string> {
    return vi.waitFor(async () => {
      const { respPort } = this.#cluster.at(this.node);
      if (this.#client?.socket.destroyed !== false || this.#client.socket.remotePort !== respPort)
        this.#client = await RespClient.connect(respPort);
      const reply = await this.#client.raw(...command);
      if (reply.startsWith('-')) throw new Error(reply);
      return reply;
    }, POLLING);
  }

  async #expectSame(...command: RespCommand): Promise<void> {
    const [ours, theirs] = await Promise.all([this.send(command), this.#redis.raw(...command)]);
    expect(ours === theirs, command.slice(0, 4).join(' ')).toBe(true);
  }

  async fill(): Promise<void> {
    for (let n = 0; n < jobs; n += 50)
      await this.#expectSame('RPUSH', LIST, ...range(n, 50).map(jobOf));
    for (let n = 0; n < members; n += 1000)
      await this.#expectSame('ZADD', BOARD, ...range(n, 1000).flatMap((it) => scored(it)));
  }

  async compare(): Promise<void> {
    for (let n = 0; n <= jobs; n += 100) await this.#expectSame('LRANGE', LIST, n, n + 99);
    for (let n = 0; n <= members; n += 1000)
      await this.#expectSame('ZRANGE', BOARD, n, n + 999, 'WITHSCORES');
  }

  /** The script can be repeated if it outlasts the wait of a node that has forwarded it. */
  async rename(from: string, to: string): Promise<void> {
    const startMs = Date.now();
    const script = `if redis.call('EXISTS', KEYS[1]) == 1 then
      return redis.call('RENAME', KEYS[1], KEYS[2]) end`;
    await this.send(['EVAL', script, 2, from, to]);
    console.info(`RENAME ${from}: ${Date.now() - startMs} ms`);
    expect(await this.send(['EXISTS', from])).toBe(':0\r\n');
  }

  /** Edits both collections before, during and after an event, and then compares them. */
  async through(name: string, event: () => Promise<unknown>): Promise<void> {
    const startMs = Date.now();
    let endStep = Number.POSITIVE_INFINITY;
    const edit = async (): Promise<void> => {
      for (; this.steps < endStep; await wait(2)) {
        await this.send(stepOf(this.steps));
        await this.#redis.call(...stepOf(this.steps++));
      }
    };
    const run = () =>
      event().finally(() => {
        endStep = this.steps + 10;
      });
    await Promise.all([edit(), wait(50).then(run)]);
    console.info(`${name}: ${Date.now() - startMs} ms, ${this.steps} edits so far`);
    await this.compare();
  }
}

async function masterOf(cluster: TestCluster): Promise<number> {
  const client = await RespClient.connect(respClusterPortOf(cluster.at(0)));
  const slot = Number(await client.call('CLUSTER', 'KEYSLOT', LIST));
  const ranges = (await client.call('CLUSTER', 'SLOTS')) as [number, number, [string, number]][];
  const port = ranges.find(([first, last]) => first <= slot && slot <= last)?.[2][1];
  return cluster.servers.findIndex((node) => respClusterPortOf(node) === port);
}

const DATABASES = [
  ['a durable database', ['--quota', `0=${quota}:noeviction`]],
  ['a cache', []],
] as const;

test.each(nightlyAfterFirst(DATABASES))('huge collections in %s', async (_, databaseFlags) => {
  const folder = tempDir();
  const flags = [
    ...[
      '--memory',
      memory,
      '--max-value',
      maxValue,
      '--resp-port',
      '0',
      '--resp-cluster-port',
      '0',
    ],
    ...['--consistency', 'quorum', '--fsync', 'always', ...databaseFlags],
  ];
  const cluster = await TestCluster.start(
    (name) => [...flags, '--data-dir', join(folder, name)],
    1,
  );
  const redis = await startRedis();
  onTestFinished(redis.stop);
  const twins = new Twins(await RespClient.connect(redis.port), cluster);
  const restart = async (signal: NodeJS.Signals): Promise<void> => {
    await cluster.at(0).stop(signal);
    await cluster.launch(0, cluster.ports, keyFlags(folder));
  };
  const run = async (...words: string[]): Promise<void> => {
    const result = await orlop([...words, '--url', cluster.at(twins.node).url]);
    expect(result.code, result.stdout + result.stderr).toBe(0);
  };
  await twins.fill();

  // The new key makes the node compact its whole log.
  await twins.through('restart and compaction', async () => {
    await restart('SIGTERM');
    await expect.poll(cluster.at(0).output, POLLING).toContain('key rotation complete');
  });
  await twins.through('kill -9', () => restart('SIGKILL'));
  await twins.through('join', async () => {
    cluster.ports.push(...(await freePorts(2)));
    await Promise.all([cluster.launch(1), cluster.launch(2)]);
    await vi.waitFor(() => cluster.waitUntilStable(), POLLING);
  });
  const master = await masterOf(cluster);
  // At full size, the quota has no room for a second copy.
  const hasRoom = databaseFlags.length === 0 || jobs < 100_000;
  const renamed = hasRoom ? [LIST, BOARD] : [];
  twins.node = master;
  for (const key of renamed) await twins.rename(key, `${key}:moved`);
  twins.node = master === 1 ? 2 : 1;
  for (const key of renamed) await twins.rename(`${key}:moved`, key);
  await twins.through('failover', () => cluster.at(master).stop('SIGKILL'));

  const file = join(folder, 'backup.orlop');
  const stepsBefore = twins.steps;
  await twins.through('backup', () => run('backup', file));
  await twins.send(['DEL', LIST]);
  await twins.rename(BOARD, LIST);
  expect(await twins.send(['TYPE', LIST])).toBe('+zset\r\n');
  await twins.send(['DEL', LIST]);
  await run('restore', file);
  for (let n = stepsBefore; n < twins.steps; n++) await twins.send(stepOf(n));
  await twins.compare();
});
