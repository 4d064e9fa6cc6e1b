/** The commands that the random differential test cannot draw get Redis' replies too. */

import { spawn } from 'node:child_process';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { REDIS_CASES, withKeys } from '../support/redisCases.js';
import { type RedisServer, redisProgram, startRedis } from '../support/redisServer.js';
import { encodeCommand, RespClient, type RespValue } from '../support/respClient.js';
import { subscribeToEvents } from './differential/events.js';
import { CLIENT_LEFT_OUT, INFO_LEFT_OUT } from './monitoringFields.js';

let orlop: TestServer;
let redis: RedisServer;

beforeAll(async () => {
  // Redis 8.8 adds fields to the statistics of a command once a call has entered the slow log.
  redis = await startRedis(['--slowlog-log-slower-than', '-1']);
  const flags = ['--resp-port', '0', '--threads', '2', '--slowlog-threshold', '0ms'];
  orlop = await startServer({ flags });
});

afterAll(() => Promise.all([orlop?.stop('SIGKILL'), redis?.stop()]));

/** DELIFEQ is Valkey's, and only a sentinel has SENTINEL. */
const isInRedis = (name: string): boolean => name !== 'delifeq' && !name.startsWith('sentinel');

it('describes each of its commands with the arity, flags and key positions of Redis', async () => {
  const [ours, theirs] = [
    await RespClient.connect(orlop.respPort),
    await RespClient.connect(redis.port),
  ];
  const names = ((await ours.call('COMMAND', 'LIST')) as string[]).filter(isInRedis);
  const describe = async (client: RespClient): Promise<string[]> => {
    const rows = (await client.call('COMMAND', 'INFO', ...names)) as (RespValue[] | null)[];
    await client.close();
    return rows.map((row) => JSON.stringify(row?.slice(0, 6)));
  };
  expect(await describe(ours)).toEqual(await describe(theirs));
});

it('reports the letters of notify-keyspace-events as Redis does', async () => {
  const name = 'notify-keyspace-events';
  const texts = ['KEA', 'Egx', 'xx', 'K', 'adtexzhsl$EK', 'Kg$lshzxetd', 'Kg$lshzxetda', 'X', ''];
  const [ours, theirs] = await Promise.all(
    [orlop.respPort, redis.port].map(async (port) => {
      const client = await RespClient.connect(port);
      const replies = await client.pipeline(
        texts.flatMap((text) => [
          ['CONFIG', 'SET', name, text],
          ['CONFIG', 'GET', name],
        ]),
      );
      await client.close();
      return replies.map(({ type, raw }) => (type === '-' ? type : raw));
    }),
  );
  expect(ours).toEqual(theirs);
});

it('reports the events of a blocked command once, when it is served', async () => {
  const [ours, theirs] = await Promise.all(
    [orlop.respPort, redis.port].map(async (port) => {
      const [client, waiter] = [await RespClient.connect(port), await RespClient.connect(port)];
      const takeEvents = await subscribeToEvents(port, client, 'KEA');
      const rounds = ['BLPOP b:a b:l 0; RPUSH b:l 1', 'BLMOVE b:l b:a LEFT RIGHT 0; LPUSH b:l 1 2'];
      for (const round of [...rounds, 'BZMPOP 0 1 b:z MAX; ZADD b:z 1 m']) {
        const [blocking = [], waking = []] = round.split('; ').map((it) => it.split(' '));
        const served = waiter.call(...blocking);
        await expect.poll(() => client.call('INFO', 'clients')).toContain('blocked_clients:1');
        await client.call(...waking);
        await served;
      }
      const events = await takeEvents('b:', (command) => client.call(...command));
      await client.call('CONFIG', 'SET', 'notify-keyspace-events', '');
      await Promise.all([client.close(), waiter.close()]);
      // The waiter runs on another thread, and may overtake the events of the write that woke it.
      return events.sort();
    }),
  );
  expect(ours).toEqual(theirs);
});

const RELAY = 'EVAL return(redis.pcall(unpack(ARGV))) 0';
const COMMANDS = `FLUSHALL; RANDOMKEY; SET k 1; RANDOMKEY; RANDOMKEY; MULTI; RANDOMKEY; EXEC
CLIENT REPLY x; CLIENT REPLY SKIP; INCR k; INCR k; CLIENT REPLY SKIP; CLIENT REPLY SKIP; NOTHING
GET k
CLIENT REPLY OFF; INCR k; APPEND k 0; CLIENT REPLY SKIP; PING; MULTI; INCR k; EXEC
CLIENT REPLY ON; GET k
CLIENT REPLY OFF; SUBSCRIBE a; UNSUBSCRIBE a; RESET; GET k; CLIENT REPLY SKIP; CLIENT REPLY ON
CLIENT KILL x; CLIENT KILL ID 0; CLIENT KILL ID x; CLIENT KILL ID 999999; CLIENT KILL ID 1 TYPE
CLIENT KILL TYPE x; CLIENT KILL MAXAGE x; CLIENT KILL MAXAGE 0; CLIENT KILL MAXAGE 9999
CLIENT KILL SKIPME x; CLIENT KILL a b; CLIENT KILL TYPE master; SLOWLOG RESET; SLOWLOG RESET x
CLUSTER; CLUSTER SLOTS; CLUSTER SHARDS; CLUSTER KEYSLOT; CLUSTER KEYSLOT a; CLUSTER HELP
MULTI; CLUSTER INFO; ROLE; EXEC; ROLE; ROLE x; ${RELAY} ROLE
COMMAND GETKEYS WATCH a b; COMMAND GETKEYS SPUBLISH a b; EVAL return(#KEYS) 2  k
${RELAY} PUBLISH a b; ${RELAY} SPUBLISH a b; ${RELAY} PUBLISH a; ${RELAY} KEYS *; ${RELAY} SCAN x
EVAL_RO return(redis.pcall('publish','a','b')) 0; ${RELAY} SELECT x; ${RELAY} SELECT 16
SELECT 1; ${RELAY} SELECT 1; ${RELAY} KEYS *; RANDOMKEY; SET one 1; ${RELAY} KEYS o*; PING end`
  .split(/; |\n/)
  .map((line) => encodeCommand(line.split(' ')));

async function transcript(port: number): Promise<string[]> {
  const client = await RespClient.connect(port);
  client.socket.write(Buffer.concat(COMMANDS));
  const lines: string[] = [];
  while (lines.at(-1) !== '$3\r\nend\r\n') lines.push((await client.read()).raw);
  await client.close();
  return lines;
}

it('replies like Redis', async () => {
  expect(await transcript(orlop.respPort)).toEqual(await transcript(redis.port));
});

it.each(['Orlop', 'Redis'])('%s closes the connections that CLIENT KILL selects', async (name) => {
  const connect = () => RespClient.connect(name === 'Orlop' ? orlop.respPort : redis.port);
  const [admin, byId, byAddress] = [await connect(), await connect(), await connect()];
  const subscribers = [await connect(), await connect(), await connect()];
  for (const subscriber of subscribers) await subscriber.call('SUBSCRIBE', 'a');
  expect(await admin.call('EVAL', "return redis.call('publish', 'a', 'b')", 0)).toBe(3);
  await admin.call('CLIENT', 'KILL', 'TYPE', 'pubsub');
  await admin.call('CLIENT', 'KILL', 'ID', Number(await byId.call('CLIENT', 'ID')));
  expect(await byAddress.call('PING')).toBe('PONG');
  await admin.call('CLIENT', 'KILL', `127.0.0.1:${byAddress.socket.localPort}`);
  await Promise.all([byId, byAddress, ...subscribers].map(({ closed }) => closed));
  const id = Number(await admin.call('CLIENT', 'ID'));
  expect(await admin.call('CLIENT', 'KILL', 'ID', id)).toBe(0);
  expect(await admin.call('CLIENT', 'KILL', 'ID', id, 'SKIPME', 'no')).toBe(1);
  await admin.closed;
});

it('empties the slow logs of all threads', async () => {
  const clients = await Promise.all([1, 2, 3].map(() => RespClient.connect(orlop.respPort)));
  for (const client of clients) await client.call('SET', 'slow', 1);
  const [client] = clients as [RespClient];
  expect(await client.call('SLOWLOG', 'LEN')).toBeGreaterThan(0);
  expect(await client.call('SLOWLOG', 'RESET')).toBe('OK');
  // As in Redis, the command that has emptied it is its first entry.
  const entries = (await client.call('SLOWLOG', 'GET')) as RespValue[][];
  expect(entries.map((entry) => entry[3])).toEqual([['slowlog', 'reset']]);
});

it('numbers the slow requests of all threads consecutively, also after a reset', async () => {
  const clients = await Promise.all([1, 2, 3].map(() => RespClient.connect(orlop.respPort)));
  const [client] = clients as [RespClient];
  const ids = async () => ((await client.call('SLOWLOG', 'GET')) as number[][]).map(([id]) => id);
  await client.call('PING');
  const [newest = 0] = await ids();
  await client.call('SLOWLOG', 'RESET');
  for (const other of clients) await other.call('SET', 'slow', 1);
  await expect.poll(async () => (await ids()).length).toBeGreaterThan(3);
  const later = await ids();
  // The first SLOWLOG GET has taken one id.
  expect(later.toReversed()).toEqual(later.map((_, n) => newest + 2 + n));
  await Promise.all(clients.map((other) => other.close()));
});

type Fields = Record<string, string>;

function fieldsOf(text: RespValue, field: RegExp): Fields {
  return Object.fromEntries([...String(text).matchAll(field)].map(([, ...pair]) => pair));
}

/** Orlop has each of Redis' fields, with the same kind of value, exactly if it is not left out. */
function expectSameFields(ours: Fields, theirs: Fields, leftOut: readonly string[]): void {
  const patterns = leftOut.map((name) => new RegExp(`^${name.replaceAll('*', '.*')}$`));
  const names = Object.keys(theirs);
  expect(patterns.filter((pattern) => !names.some((name) => pattern.test(name)))).toEqual([]);
  const kindOf = (value = ''): string =>
    /^-?\d+$/.test(value) ? 'integer' : /^\d+\.\d+$/.test(value) ? 'decimal' : 'text';
  const kinds = (fields: Fields, kept: readonly string[]): Fields =>
    Object.fromEntries(kept.map((name) => [name, kindOf(fields[name])]));
  const expected = names.filter((name) => !patterns.some((pattern) => pattern.test(name)));
  // Valkey has the last two.
  const actual = Object.keys(ours).filter(
    (name) => !/^(orlop_|server_name$|availability_zone$)/.test(name),
  );
  expect(kinds(ours, actual)).toEqual(kinds(theirs, expected));
}

it('has the fields of INFO and CLIENT LIST that Redis has, but for a list', async () => {
  const report = async (port: number) => {
    const [client, subscriber] = [
      await RespClient.connect(port),
      await RespClient.connect(port, 3),
    ];
    await client.pipeline([['FLUSHALL'], ['SET', 'k', 1], ['CONFIG', 'RESETSTAT']]);
    const id = Number(await subscriber.call('CLIENT', 'ID'));
    const setup = [
      'CLIENT TRACKING ON',
      'SSUBSCRIBE s',
      'PSUBSCRIBE p',
      'SUBSCRIBE a',
      'SUBSCRIBE b',
    ];
    await subscriber.pipeline(setup.map((line) => line.split(' ')));
    const line = async () =>
      fieldsOf(await client.call('CLIENT', 'LIST', 'ID', id), /(\S+?)=(\S*)/g);
    await expect.poll(async () => Number((await line()).idle)).toBeGreaterThan(0);
    const fields = {
      info: fieldsOf(await client.call('INFO'), /^(\w+):(.*)$/gm),
      line: await line(),
    };
    await Promise.all([client.close(), subscriber.close()]);
    return fields;
  };
  const [ours, theirs] = await Promise.all([report(orlop.respPort), report(redis.port)]);
  expectSameFields(ours.info, theirs.info, INFO_LEFT_OUT);
  expectSameFields(ours.line, theirs.line, CLIENT_LEFT_OUT);
  const pick = (fields: Fields, names: RegExp): Fields =>
    Object.fromEntries(Object.entries(fields).filter(([name]) => names.test(name)));
  const inInfo = /^(pubsub|blocked_|tracking_clients|role|connected_slaves|redis_mode|cluster_en)/;
  expect(pick(ours.info, inInfo)).toEqual(pick(theirs.info, inInfo));
  const inLine = /^(flags|db|[ps]?sub|multi|watch|cmd|user|redir|resp|tot-net-in|tot-cmds)$/;
  expect(pick(ours.line, inLine)).toEqual(pick(theirs.line, inLine));
  expect(ours.info.run_id).toMatch(/^[0-9a-f]{40}$/);
});

const COMPARED = /^(cmdstat|errorstat|latency_p|keyspace_|total_error|tracking_(?!total_prefixes))/;

/** The fields of INFO, with only the format of each time. */
async function statisticsOf(client: RespClient): Promise<string[]> {
  const times = /(?<=(?:usec|usec_per_call|p50|p99|p99\.9)=)\d+(?:\.(\d+))?/g;
  const lines = String(await client.call('INFO', 'all')).split('\r\n');
  return lines
    .filter((line) => COMPARED.test(line))
    .map((line) => line.replace(times, (_, decimals = '') => `(${decimals.length} decimals)`))
    .sort();
}

it('reports the statistics that Redis reports for the same commands', async () => {
  // Redis counts two lookups for a key of XREAD, and one for XACK, which only writes.
  const cases = REDIS_CASES.filter(
    ({ name }) => isInRedis(name) && name !== 'xread' && name !== 'xack',
  ).map((one, n) => withKeys(one, `${n}:`));
  const commands = [
    ...cases.flatMap(({ setup, words }) => [...setup, words]),
    ...`nothing; set s a; multi; incr s; get s; exec; multi; hlen h; discard; evalsha a 0
      client tracking on; mget tracked1 tracked2; client id`
      .split(/; |\n */)
      .map((line) => line.split(' ')),
  ];
  const run = async (port: number): Promise<string[]> => {
    const client = await RespClient.connect(port);
    await client.pipeline([['config', 'resetstat'], ...commands]);
    const statistics = await statisticsOf(client);
    await client.close();
    return statistics;
  };
  expect(await run(orlop.respPort)).toEqual(await run(redis.port));
});

it('redis-cli monitor prints the same line as with Redis, for clients on all threads', async () => {
  for (const port of [redis.port, orlop.respPort]) {
    const child = spawn(await redisProgram('redis-cli'), ['-p', `${port}`, 'monitor']);
    onTestFinished(() => void child.kill());
    let output = '';
    child.stdout.on('data', (chunk) => {
      output += chunk;
    });
    for (const client of await Promise.all([0, 1].map(() => RespClient.connect(port)))) {
      const source = `127.0.0.1:${client.socket.localPort}`;
      const send = () => client.call('set', 'seen', 'é "b"\n').then(() => output);
      await expect.poll(send).toContain(String.raw` [0 ${source}] "set" "seen" "\xc3\xa9 \"b\"\n"`);
      await client.call('eval', "redis.call('get', ARGV[1])", 0, source);
      await expect.poll(() => output).toContain(` [0 lua] "get" "${source}"`);
      await client.close();
    }
    expect(output).toMatch(/^OK\n\d+\.\d{6} \[/);
  }
});
