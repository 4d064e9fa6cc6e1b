/** The rows of the benchmark: every data command, and then other sizes, depths and uses. */
import { ignore } from '../../src/base/ignore.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { encodeCommands } from '../lib/respCalls.js';
import { Connection } from './connection.js';
import { parseExample, TEN_STRINGS, VALUE } from './examples.js';
import { type Client, limitedRequest, openClient, sessionRequest } from './libraries.js';
import {
  closedLoop,
  cycleWorkload,
  DEFAULT_SHAPE,
  loadFixtures,
  type Shape,
  type Workload,
} from './load.js';

export interface NamedWorkload {
  readonly name: string;
  readonly workload: Workload;
  /** Whether it is the example of a data command, and so counts in the geometric mean. */
  readonly isExample: boolean;
  /** Whether every setup measures it. */
  readonly isCommon: boolean;
}

const KIB = 1024;
const WORKERS_PER_LIST = 4;
export const COMMON_COMMANDS = ['get', 'set', 'incr', 'mget', 'mset', 'hset', 'hgetall', 'zadd'];
const COMMANDS_AT_OTHER_DEPTHS = ['get', 'set', 'hset', 'hgetall'];
const COMMON_OTHERS = ['GET, depth 1', 'SET, depth 1', 'EVALSHA of a rate limiter', 'MULTI, EXEC'];

const ONE_GET = `return redis.call('GET', KEYS[1])`;
const RATE_LIMITER = `local n = redis.call('INCR', KEYS[1])
if n == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return n`;
const JSON_UPDATE = `local user = cjson.decode(redis.call('GET', KEYS[1]))
user.visits = user.visits + 1
redis.call('SET', KEYS[1], cjson.encode(user))
return user.visits`;
const TWO_KEYS = `redis.call('HINCRBY', KEYS[1], 'n', -ARGV[1])
return redis.call('INCRBY', KEYS[2], ARGV[1])`;

/** The source of each script, and the arguments that follow it. */
export const SCRIPTS = {
  'EVALSHA of one GET': [ONE_GET, '1 string'],
  'EVALSHA of a rate limiter': [RATE_LIMITER, '1 other 60000'],
  'EVALSHA with cjson': [JSON_UPDATE, '1 json'],
  'EVALSHA on two keys': [TWO_KEYS, '2 hash number 5'],
} as const;

export function example(text: string, shape?: Partial<Shape>): Workload {
  return cycleWorkload(parseExample(text), shape);
}

/** DELIFEQ is Valkey's, so Redis gets its own command for the same task. */
export function rowExample(text: string, shape?: Partial<Shape>): Workload {
  const forRedis = text.replace(/DELIFEQ (\w+)/, 'DELEX $1 IFEQ');
  return (target, defer) =>
    example(target.binary?.id === 'redis' ? forRedis : text, shape)(target, defer);
}

export function script(source: string, args: string, shape?: Partial<Shape>): Workload {
  return async (target, defer) => {
    const sha = await (await openClient(target, defer)).scriptLoad(source);
    return example(`EVALSHA ${sha} ${args}`, shape)(target, defer);
  };
}

/** 32 MiB of values, which is more than the CPU's caches and far less than the memory. */
export function largeValues(kib: number): Partial<Shape> {
  const keys = Math.floor((32 * KIB) / kib);
  return { value: 'x'.repeat(kib * KIB), keys, passes: keys };
}

/** An operation is a connection. */
const reconnecting: Workload = async (target, defer) => {
  const key = 'reconnecting';
  const client = await openClient(target, defer);
  await client.set(key, VALUE);
  defer(() => client.del(key));
  const request = encodeCommands([['GET', key]]);
  const call = async (): Promise<void> => {
    const connection = await Connection.open(target.port);
    await connection.send(request, 1).finally(() => connection.close());
  };
  return closedLoop(new Array(DEFAULT_SHAPE.connections).fill(call));
};

/**
 * An operation is a push and the blocking pop that it ends. Each list has several workers, so that
 * a push finds a waiter even while the last one to be woken has not asked again.
 */
const waking: Workload = async (target, defer) => {
  const open = async (): Promise<Connection> => {
    const connection = await Connection.open(target.port);
    defer(() => connection.close());
    return connection;
  };
  const callers: (() => Promise<unknown>)[] = [];
  for (let n = 0; n < DEFAULT_SHAPE.connections; n++) {
    const pop = encodeCommands([['BRPOP', `queue:${n}`, '30']]);
    const push = encodeCommands([['LPUSH', `queue:${n}`, VALUE]]);
    const workers: { connection: Connection; reply: Promise<void> }[] = [];
    const wait = (connection: Connection): void => {
      const reply = connection.send(pop, 1);
      // The last replies never arrive.
      reply.catch(ignore);
      workers.push({ connection, reply });
    };
    for (let worker = 0; worker < WORKERS_PER_LIST; worker++) wait(await open());
    const pusher = await open();
    callers.push(async () => {
      const woken = Promise.race(workers.map((it, at) => it.reply.then(() => at)));
      const [at] = await Promise.all([woken, pusher.send(push, 1)]);
      for (const { connection } of workers.splice(at, 1)) wait(connection);
    });
  }
  return closedLoop(callers);
};

/** An operation is one call of `count`, which must find all keys. */
function counting(keys: number, count: (client: Client) => Promise<number>): Workload {
  return async (target, defer) => {
    await loadFixtures(target, defer, ['string'], { keys });
    const client = await openClient(target, defer);
    const call = async (): Promise<void> => {
      const found = await count(client);
      // A scan may return a key twice.
      if (found < keys) throw new Error(`found ${found} of ${keys} keys`);
    };
    return closedLoop([call]);
  };
}

async function scanAll(client: Client): Promise<number> {
  let found = 0;
  for await (const page of client.scanIterator()) found += page.length;
  return found;
}

export const titleOf = (name: string): string => name.toUpperCase().replace('|', ' ');

function otherWorkloads(scannedKeys: number): Record<string, Workload> {
  const atOtherDepths = [1, 64].flatMap((depth) =>
    KEYSPACE_COMMANDS.filter(({ name }) => COMMANDS_AT_OTHER_DEPTHS.includes(name)).map((row) => [
      `${titleOf(row.name)}, depth ${depth}`,
      example(row.example, { depth, ...(depth === 1 && { connections: 50 }) }),
    ]),
  );
  const onePerConnection = { keys: DEFAULT_SHAPE.connections };
  return {
    ...Object.fromEntries(atOtherDepths),
    'GET, 900 connections, depth 1': example('GET string', { connections: 900, depth: 1 }),
    'GET, 900 connections, depth 16': example('GET string', { connections: 900 }),
    'GET of 4 KiB': example('GET string', largeValues(4)),
    'SET of 4 KiB': example('SET string value', largeValues(4)),
    'GET of 60 KiB': example('GET string', largeValues(60)),
    'SET of 60 KiB': example('SET string value', largeValues(60)),
    'MGET of 10 keys': example(`MGET ${TEN_STRINGS.join(' ')}`),
    'DEL, MSET of 10 keys': example(
      `DEL ${TEN_STRINGS.join(' ')}; MSET ${TEN_STRINGS.join(' value ')} value`,
    ),
    'SMEMBERS of 100 members': example('SMEMBERS mediumSet', { keys: 1000 }),
    'LPUSH, RPOP on a tree': example('LPUSH largeList value; RPOP largeList', onePerConnection),
    // With one score for each member, a repeated request would change nothing.
    'ZADD on a tree': example(
      'ZADD largeZset score member; ZADD largeZset score member',
      onePerConnection,
    ),
    'PFADD, PFCOUNT of a dense value': example(
      'PFADD largeVisitors member; PFCOUNT largeVisitors',
      onePerConnection,
    ),
    ...Object.fromEntries(
      Object.entries(SCRIPTS).map(([name, [source, args]]) => [name, script(source, args)]),
    ),
    'MULTI, EXEC': example('MULTI; INCR number; EXPIRE number 3600; EXEC'),
    PING: example('PING'),
    'PUBLISH without subscribers': example('PUBLISH channel value'),
    'a push that wakes a waiter': waking,
    'connect, GET, close': reconnecting,
    'express-session with connect-redis': sessionRequest,
    'rate-limiter-flexible': limitedRequest,
    [`full SCAN of ${scannedKeys} keys`]: counting(scannedKeys, scanAll),
    [`DBSIZE of ${scannedKeys} keys`]: counting(scannedKeys, (client) => client.dbSize()),
  };
}

export function allWorkloads(scannedKeys: number): NamedWorkload[] {
  const examples = KEYSPACE_COMMANDS.map((row) => ({
    name: `${titleOf(row.name)}, depth ${DEFAULT_SHAPE.depth}`,
    workload: rowExample(row.example),
    isExample: true,
    isCommon: COMMON_COMMANDS.includes(row.name),
  }));
  const others = Object.entries(otherWorkloads(scannedKeys)).map(([name, workload]) => ({
    name,
    workload,
    isExample: false,
    isCommon: COMMON_OTHERS.includes(name),
  }));
  return [...examples, ...others];
}
