/**
 * Server CPU time of common commands on the Redis port, against Redis. The load comes from
 * `redis-benchmark` and from two libraries, so it is what real clients send.
 */
import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { RedisStore } from 'connect-redis';
import { Cookie } from 'express-session';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import { baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { CpuComparison } from '../lib/cpuComparison.js';
import type { Row } from '../lib/report.js';
import { type RespServer, startRespServer } from '../lib/respServer.js';
import { isSelected, type Settings } from '../lib/settings.js';

const KEYS = 100_000;
const KEY = 'key:__rand_int__';
const VALUE = 'x'.repeat(100);
const CONNECTIONS = 20;
const DEPTH = 16;
/** Small, so that the fill touches all of it and the rounds measure no first-touch page faults. */
const MEMORY_MB = 256;
const FILL_WRITES = 2_500_000;
const FIRST_REQUESTS = 4000;
/** Long enough that no key expires during the benchmark. */
const TTL_SECONDS = 3600;
const SESSIONS = 10_000;

const RATE_LIMITER = `local n = redis.call('INCR', KEYS[1])
if n == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return n`;

/** Generates load for about `ms`, and resolves with the number of operations. */
type Load = (ms: number) => Promise<number>;

interface Context {
  /** The path of `redis-benchmark`. */
  readonly program: string;
  readonly port: number;
  /** Registers the end of something that the load holds. */
  readonly defer: (close: () => Promise<unknown>) => void;
}

type Workload = (context: Context) => Load | Promise<Load>;

const PIPELINED = ['-c', `${CONNECTIONS}`, '-P', `${DEPTH}`];
const UNPIPELINED = ['-c', '50', '-P', '1'];
const RECONNECTING = ['-c', `${CONNECTIONS}`, '-k', '0'];

/** Rejects if the server replies with an error. */
async function send({ program, port }: Context, count: number, args: string[]): Promise<void> {
  const common = ['-p', `${port}`, '-r', `${KEYS}`, '-n', `${count}`, '-q'];
  await promisify(execFile)(program, [...common, ...args]);
}

/** `redis-benchmark` takes a count, so each run is sized by the rate of the one before it. */
function command(flags: readonly string[], ...words: string[]): Workload {
  return (context) => {
    let perMs: number | undefined;
    const run = async (count: number): Promise<number> => {
      const startMs = performance.now();
      await send(context, count, [...flags, ...words]);
      perMs = count / (performance.now() - startMs);
      return count;
    };
    const countFor = (ms: number): number =>
      Math.max(FIRST_REQUESTS, Math.round((perMs ?? 0) * ms));
    return async (ms) => {
      if (perMs === undefined) for (const firstMs of [0, 200]) await run(countFor(firstMs));
      return run(countFor(ms));
    };
  };
}

const connect = (port: number) => createClient({ url: `redis://127.0.0.1:${port}` }).connect();
type Client = Awaited<ReturnType<typeof connect>>;

/** Runs `DEPTH` callers on each connection. An operation is one call of what `open` returns. */
function library(open: (client: Client) => (n: number) => Promise<unknown>): Workload {
  return async ({ port, defer }) => {
    const clients = await Promise.all(Array.from({ length: CONNECTIONS }, () => connect(port)));
    for (const client of clients) defer(() => client.close());
    const callers = clients.flatMap((client) => new Array(DEPTH).fill(open(client)));
    let next = 0;
    return async (ms) => {
      const [first, endMs] = [next, performance.now() + ms];
      await Promise.all(
        callers.map(async (call: ReturnType<typeof open>) => {
          while (performance.now() < endMs) await call(next++);
        }),
      );
      return next - first;
    };
  };
}

/** A request of express-session loads the session, and then saves it or renews its expiry. */
const sessionRequest = library((client) => {
  const store = new RedisStore({ client, ttl: TTL_SECONDS });
  const session = { cookie: new Cookie(), user: VALUE };
  return async (n) => {
    const id = `${n % SESSIONS}`;
    const isChanged = (await store.get(id)) === null || n % 10 === 0;
    await (isChanged ? store.set(id, session) : store.touch(id, session));
  };
});

const limitedRequest = library((storeClient) => {
  const limits = { points: 2 ** 31, duration: TTL_SECONDS };
  const limiter = new RateLimiterRedis({ storeClient, useRedisPackage: true, ...limits });
  return (n) => limiter.consume(n % SESSIONS);
});

const WORKLOADS: Readonly<Record<string, Workload>> = {
  'GET, depth 16': command(PIPELINED, 'GET', KEY),
  'SET, depth 16': command(PIPELINED, 'SET', KEY, VALUE),
  'GET, depth 1': command(UNPIPELINED, 'GET', KEY),
  'SET, depth 1': command(UNPIPELINED, 'SET', KEY, VALUE),
  'MGET of 10 keys': command(PIPELINED, 'MGET', ...new Array<string>(10).fill(KEY)),
  EXPIRE: command(PIPELINED, 'EXPIRE', KEY, `${TTL_SECONDS}`),
  'EVAL of a rate limiter': command(PIPELINED, 'EVAL', RATE_LIMITER, '1', `n:${KEY}`, '60000'),
  'PUBLISH without subscribers': command(PIPELINED, 'PUBLISH', 'channel', VALUE),
  'connect, GET, close': command(RECONNECTING, 'GET', KEY),
  'express-session with connect-redis': sessionRequest,
  'rate-limiter-flexible': limitedRequest,
};

export async function benchCommands(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const program = join(dirname(redis.path ?? ''), 'redis-benchmark');
  const closers: (() => Promise<unknown>)[] = [];
  const defer: Context['defer'] = (close) => closers.unshift(close);
  const comparison = new CpuComparison('commands', settings);
  try {
    const targets: (RespServer & Context)[] = [];
    for (const binary of [ORLOP, ...settings.baseline.map(baselineAt), redis]) {
      const started = await startRespServer(binary, { ...settings, memoryMb: MEMORY_MB });
      defer(() => started.server.stop());
      const target = { ...started, program, defer };
      targets.push(target);
      await send(target, FILL_WRITES, ['-c', '4', '-P', '256', 'SET', KEY, VALUE]);
    }
    for (const [name, workload] of Object.entries(WORKLOADS)) {
      if (!isSelected(settings, name)) continue;
      const sides = targets.map(async (target) => ({
        ...target.binary,
        pids: [target.server.pid],
        run: await workload(target),
      }));
      await comparison.add(name, await Promise.all(sides));
    }
  } finally {
    for (const close of closers) await close();
  }
  settings.print(comparison.toString());
  return comparison.rows;
}
