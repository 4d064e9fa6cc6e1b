/** Pub/sub, keyspace events and `call` with native and Redis clients, on node processes. */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { type Client, type ClientOptions, connect } from '../../src/client/index.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_PATTERN, OP_SUBSCRIBE } from '../../src/protocol/wire.js';
import { plainValue, RespClient } from '../support/respClient.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import { orlop } from './support/cli.js';
import { LATE_FAULTS } from './support/cluster.js';
import { RawSocket } from './support/rawSocket.js';
import { respClusterPortOf } from './support/respPorts.js';
import { keyOf, SecretFolder, untilLogged, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const RESP_PORT = ['--resp-port', '0'];
const cleanups: (() => unknown)[] = [];

const folder = new SecretFolder();
/** All tests share these. The last test on each kills a thread or a node. */
let server: TestServer;
/** Each key has two copies. The first node has two threads, and the third no Redis port. */
let cluster: TestCluster;

/** The user `ann` may read only `prefix` and `end`. */
function writeUsers(prefix: string): string {
  const roles = { some: [{ allow: ['read'], prefixes: [prefix, 'end'], databases: [0, 2] }] };
  const users = { ann: ['some'], bob: ['writer'], root: ['admin'] };
  return folder.write('users.yaml', usersFile(users, roles));
}

beforeAll(async () => {
  const limits = ['--max-value', '1mb', '--max-backpressure', '2mb'];
  const flags = [...RESP_PORT, ...limits, '--threads', '2', '--users-file', writeUsers('a:')];
  const common = [...LATE_FAULTS, '--cluster-key', 'ab'.repeat(32), '--replicas', '2'];
  const ports = [...RESP_PORT, '--resp-cluster-port', '0'];
  const threadsOf = (name: string): string[] => (name === 'a' ? ['--threads', '2'] : []);
  [server, cluster] = await Promise.all([
    startServer({ flags, environment: { ORLOP_FAULT_INJECTION: '1' } }),
    TestCluster.start((name) => [...common, ...(name === 'c' ? [] : ports), ...threadsOf(name)]),
  ]);
});

afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

function clientOf({ url }: TestServer, options: ClientOptions = {}): Client {
  const client = connect(url, { timeoutMs: 60_000, ...options });
  cleanups.push(() => client.close({ drainMs: 0 }));
  return client;
}

async function respClientOf({ respPort }: TestServer, ...first: string[]): Promise<RespClient> {
  const client = await RespClient.connect(respPort);
  cleanups.push(() => client.close());
  expect(await client.call(...first)).not.toBeInstanceOf(Error);
  return client;
}

async function listen(client: Client, name: string) {
  const state = { messages: [] as unknown[], resubscribed: 0 };
  const subscription = await client[name.includes('*') ? 'psubscribe' : 'subscribe'](
    name,
    (message) => state.messages.push(message),
    { onResubscribe: () => state.resubscribed++ },
  );
  return Object.assign(state, { subscription });
}

const BOB = { token: keyOf('bob') };
const NUMBERS = Array.from({ length: bySet({ ci: 200, nightly: 2000 }) }, (_, n) => ({ n }));

it('disconnects a subscriber that does not read, and limits subscriptions', async () => {
  const slow = await RawSocket.connect(server.url, BOB.token);
  const patterns = Array.from({ length: 1001 }, (_, id) => ({ id, key: `${id}*` }));
  slow.send(...patterns.map((one) => ({ ...one, opcode: OP_SUBSCRIBE, flags: FLAG_PATTERN })));
  const statuses = (await slow.take(patterns.length)).map(({ status }) => status);
  expect(statuses.slice(-2)).toEqual([STATUS.OK, STATUS.NO_SPACE]);
  slow.stream.pause();
  cleanups.push(() => slow.stream.destroy());
  const slowRedis = await respClientOf(server, 'AUTH', BOB.token);
  expect(await slowRedis.call('SUBSCRIBE', '0')).toEqual(['subscribe', '0', 1]);
  slowRedis.socket.pause();
  const client = clientOf(server, BOB);
  const fast = await listen(client, '0');
  let sent = 1;
  while ((await client.publish('0', new Uint8Array(500_000))) > 1 && sent < 500) sent++;
  expect(sent).toBeGreaterThan(10);
  expect(sent).toBeLessThan(500);
  await expect.poll(() => fast.messages.length).toBe(sent);
});

const EVENTS = 'notify-keyspace-events';

/** Subscribes to a pattern, and collects the channel and text of each message. */
async function collect(client: RespClient, pattern: string): Promise<string[]> {
  const messages: string[] = [];
  await client.call('PSUBSCRIBE', pattern);
  const readAll = async (): Promise<void> => {
    for (;;) messages.push((plainValue(await client.read()) as string[]).slice(2).join(' '));
  };
  readAll().catch(() => {});
  return messages;
}

/** Runs a task on several connections at once, which the node spreads over its threads. */
async function onConnections(
  node: TestServer,
  first: string[],
  task: (client: RespClient, n: number) => Promise<unknown>,
): Promise<void> {
  const clients = await Promise.all([0, 1, 2, 3, 4, 5].map(() => respClientOf(node, ...first)));
  await Promise.all(
    clients.map(async (client) => {
      for (let n = 0; n < ROUNDS; n++) await task(client, n);
    }),
  );
}

const ROUNDS = 60;
const NUMBER_AND_PUBLISH = "redis.call('publish', KEYS[1], redis.call('incr', KEYS[1]))";
const upTo = (count: number, channel: string): string[] =>
  Array.from({ length: count }, (_, n) => `${channel} ${n + 1}`);

it('sends the messages of scripts in the order of their commits', async () => {
  const heard = await collect(await respClientOf(server, 'AUTH', BOB.token), 'serial');
  await onConnections(server, ['AUTH', BOB.token], (client) =>
    client.call('EVAL', NUMBER_AND_PUBLISH, 1, 'serial'),
  );
  await expect.poll(() => heard.length).toBe(6 * ROUNDS);
  expect(heard).toEqual(upTo(6 * ROUNDS, 'serial'));
});

it('keeps that order on the way to other nodes', async () => {
  const [a, b] = [cluster.at(0), cluster.at(1)];
  const heard = await collect(await respClientOf(b, 'PING'), 'serial:*');
  // The node with threads is the master of some of them.
  const keys = Array.from({ length: 10 }, (_, n) => `serial:${n}`);
  await onConnections(a, ['PING'], (client, n) =>
    client.call('EVAL', NUMBER_AND_PUBLISH, 1, keys[Math.floor((n * 10) / ROUNDS)] as string),
  );
  await expect.poll(() => heard.length).toBe(6 * ROUNDS);
  for (const key of keys)
    expect(heard.filter((it) => it.startsWith(key))).toEqual(upTo((6 * ROUNDS) / 10, key));
});

it('reports the events of a key only to those who may read it', async () => {
  const root = await respClientOf(server, 'AUTH', keyOf('root'));
  const logInAnn = () => respClientOf(server, 'AUTH', keyOf('ann'));
  expect(await root.call('CONFIG', 'SET', EVENTS, 'EK$')).toBe('OK');
  cleanups.push(() => root.call('CONFIG', 'SET', EVENTS, ''));
  const [ann, native] = [await logInAnn(), clientOf(server, { token: keyOf('ann') })];
  for (const channel of ['__keyspace@0__:b:1', '__keyspace@1__:a:1', '__keyevent@1__:set']) {
    expect(await ann.raw('SUBSCRIBE', channel)).toMatch(/^-NOPERM/);
    await expect(listen(native, channel)).rejects.toMatchObject({ code: 'FORBIDDEN' });
  }
  await ann.call('SUBSCRIBE', '__keyevent@2__:set');
  const all = await collect(await logInAnn(), '*');
  const keys = await listen(native, '__keyevent@0__:set');
  for (const database of [0, 1, 2]) {
    await root.call('SELECT', database);
    await root.call('MSET', 'b:1', 0, 'a:1', 0);
  }
  await clientOf(server, BOB).set('end', 0);
  await expect
    .poll(() => all)
    .toEqual([
      ...['__keyspace@0__:a:1 set', '__keyevent@0__:set a:1'],
      ...['__keyspace@2__:a:1 set', '__keyevent@2__:set a:1'],
      ...['__keyspace@0__:end set', '__keyevent@0__:set end'],
    ]);
  await expect.poll(() => keys.messages.map(String)).toEqual(['a:1', 'end']);
  expect(plainValue(await ann.read())).toEqual(['message', '__keyevent@2__:set', 'a:1']);
});

it('treats a channel like a key, also through a pattern and after a reload', async () => {
  const ann = clientOf(server, { token: keyOf('ann') });
  const bob = clientOf(server, BOB);
  await expect(listen(ann, 'b:1')).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await expect(ann.publish('a:1', 0)).rejects.toMatchObject({ code: 'FORBIDDEN' });
  const redis = await respClientOf(server, 'AUTH', keyOf('ann'));
  for (const command of ['SUBSCRIBE a:1 b:1', 'PUBLISH a:1 0', 'PUBSUB NUMSUB b:1'])
    expect(await redis.raw(...command.split(' '))).toMatch(/^-NOPERM/);
  const [one, all] = [await listen(ann, 'a:1'), await listen(ann, '*')];
  expect([await bob.publish('a:1', 'a'), await bob.publish('b:1', 'hidden')]).toEqual([2, 0]);
  await untilLogged(server, 'users file reloaded', () => writeUsers('b:'));
  await expect.poll(() => bob.publish('b:1', 'b')).toBe(1);
  expect(await bob.publish('a:1', 'hidden')).toBe(0);
  await bob.publish('end', 'end');
  await expect.poll(() => all.messages).toEqual(['a', 'b', 'end']);
  expect(one.messages).toEqual(['a']);
  expect(await redis.call('PUBSUB', 'CHANNELS')).toEqual([]);
});

it('delivers in order across I/O threads, and after one has failed', async () => {
  const publisher = clientOf(server, BOB);
  const names = ['news:1', 'news:*', 'news:1', '*:1', 'news:1', 'news:1'];
  const listeners = [];
  for (const name of names) listeners.push(await listen(clientOf(server, BOB), name));
  await expect.poll(() => publisher.publish('other', 0)).toBe(0);
  const counts = await Promise.all(NUMBERS.map((value) => publisher.publish('news:1', value)));
  expect(new Set(counts)).toEqual(new Set([names.length]));
  for (const { messages } of listeners) await expect.poll(() => messages).toEqual(NUMBERS);
  await listeners[0]?.subscription.unsubscribe();
  expect(await publisher.publish('news:1', 0)).toBe(names.length - 1);
  await untilLogged(server, 'I/O thread failed', () => process.kill(server.pid, 'SIGUSR2'));
  await expect.poll(() => publisher.publish('news:1', 0)).toBe(names.length - 1);
});

it('serves Redis clients on three nodes, and counts their subscribers', async () => {
  const subscribers = [];
  for (const n of [0, 1, 1])
    subscribers.push(await respClientOf(cluster.at(n), 'SUBSCRIBE', 'news'));
  const sharded = await respClientOf(cluster.at(1), 'SSUBSCRIBE', 'news');
  const native = await listen(clientOf(cluster.at(2)), 'n*');
  const publisher = await respClientOf(cluster.at(0), 'PING');
  expect(await publisher.call('PUBSUB', 'NUMSUB', 'news', 'x')).toEqual(['news', 3, 'x', 0]);
  expect(await publisher.call('PUBSUB', 'SHARDCHANNELS')).toEqual(['news']);
  expect(await publisher.call('PUBSUB', 'NUMPAT')).toBe(1);
  const texts = NUMBERS.map(({ n }) => `${n}`);
  await publisher.pipeline(texts.map((text) => ['PUBLISH', 'news', text]));
  for (const subscriber of subscribers) {
    for (const text of texts)
      expect(plainValue(await subscriber.read())).toEqual(['message', 'news', text]);
  }
  await expect.poll(() => native.messages.map(String)).toEqual(texts);
  await publisher.call('SPUBLISH', 'news', 'one');
  expect(plainValue(await sharded.read())).toEqual(['smessage', 'news', 'one']);
  const named = await respClientOf(
    cluster.at(1),
    'CLIENT',
    'SETNAME',
    'ioredis-cluster(subscriber)',
  );
  await named.call('SUBSCRIBE', 'own');
  const neighbor = await respClientOf(cluster.at(1), 'PING');
  expect(await neighbor.call('PUBSUB', 'NUMSUB', 'own')).toEqual(['own', 1]);
  expect(await publisher.call('PUBSUB', 'NUMSUB', 'own')).toEqual(['own', 0]);
  await subscribers[2]?.close();
  await expect.poll(() => publisher.call('PUBSUB', 'NUMSUB', 'news')).toEqual(['news', 2]);
  for (const n of [0, 1, 2])
    expect(await clientOf(cluster.at(n)).call('RPUSH', 'l', n)).toBe(n + 1);
});

it('reaches a new subscriber on a node whose filter has ruled out its channel', async () => {
  const publisher = await respClientOf(cluster.at(0), 'PING');
  const subscriber = await respClientOf(cluster.at(1), 'PING');
  for (const channel of ['late:1', 'late:2']) {
    for (let n = 0; n < 5; n++) expect(await publisher.call('PUBLISH', channel, 'early')).toBe(0);
    expect(await subscriber.call('SUBSCRIBE', channel)).toContain(channel);
    await publisher.call('PUBLISH', channel, 'late');
    // An early one arrives if this node has stopped waiting for the other.
    await expect.poll(async () => (await subscriber.read()).items?.[2]?.text).toBe('late');
  }
});

it('runs Redis commands from the client and the command line, without a Redis port', async () => {
  const node = cluster.at(2);
  const client = clientOf(node);
  expect(await client.call('HSET', 'user', 'name', 'Ada', 'visits', 1)).toBe(2);
  expect(await client.call('HGETALL', 'user')).toEqual({ name: 'Ada', visits: '1' });
  await expect(client.call('LPOP', 'user')).rejects.toMatchObject({ prefix: 'WRONGTYPE' });
  await expect(client.call('INFO')).rejects.toMatchObject({ code: 'COMMAND_FAILED' });
  await client.call('RPUSH', 'jobs', 'a', 'b');
  const call = (...args: string[]) => orlop(['call', '--url', node.url, ...args]);
  const [list, found, absent, wrong] = await Promise.all([
    call('LRANGE', 'jobs', '0', '-1'),
    call('HGET', 'user', 'name'),
    call('HGET', 'user', 'age'),
    call('LPOP', 'user'),
  ]);
  expect(JSON.parse(list.stdout)).toEqual(['a', 'b']);
  expect(found).toMatchObject({ code: 0, stdout: 'Ada\n' });
  expect(absent).toMatchObject({ code: 1 });
  expect(wrong.stderr).toContain('WRONGTYPE');
  expect(wrong.code).toBeGreaterThan(1);
});

const EVENT_KEYS = Array.from({ length: 60 }, (_, n) => `event:${n}`);
const eventsOf = (...names: string[]): string[] =>
  names.flatMap((name) => EVENT_KEYS.map((key) => `__keyevent@0__:${name} ${key}`)).sort();

it('reports each event once on a plain port, and on the cluster port of one node', async () => {
  const writer = await respClientOf(cluster.at(0), 'CONFIG', 'SET', EVENTS, 'Egx$');
  const pattern = '__keyevent@0__:*';
  const plain: string[][] = [];
  const local: string[][] = [];
  for (const node of [cluster.at(0), cluster.at(1)]) {
    plain.push(await collect(await respClientOf(node, 'PING'), pattern));
    const onClusterPort = { ...node, respPort: respClusterPortOf(node) };
    local.push(await collect(await respClientOf(onClusterPort, 'PING'), pattern));
  }
  await writer.pipeline(EVENT_KEYS.map((key) => ['INCR', key]));
  for (const key of EVENT_KEYS) await cluster.put(2, key, 'x', 'all');
  await writer.pipeline(EVENT_KEYS.map((key) => ['PEXPIRE', key, 1]));
  const expected = eventsOf('incrby', 'set', 'expire', 'expired');
  for (const events of plain) await expect.poll(() => events.toSorted()).toEqual(expected);
  // By the time these have expired, the other owners have swept the earlier keys too.
  await writer.pipeline(EVENT_KEYS.map((key) => ['SET', key, 1, 'PX', 600]));
  expected.push(...eventsOf('set', 'expire', 'expired'));
  for (const events of plain) await expect.poll(() => events.toSorted()).toEqual(expected.sort());
  const expired = local.flat().filter((event) => event.includes(':expired'));
  const masters = local.map((events) => new Set(events.filter((it) => expired.includes(it))));
  expect(masters.map(({ size }) => size > 0)).toEqual([true, true]);
  expect(new Set(expired).size).toBe(masters.reduce((sum, { size }) => sum + size, 0));
});

it('delivers on three nodes, and subscribes again when a node fails and restarts', async () => {
  const clients = [0, 1, 2].map((n) => clientOf(cluster.at(n)));
  const listeners = await Promise.all(clients.map((client) => listen(client, 'news')));
  const publisher = clients[0] as Client;
  // Quorum writes put other requests on the same peer links.
  const send = (value: object): Promise<unknown> =>
    Promise.all([publisher.set('k', value, { level: 'quorum' }), publisher.publish('news', value)]);
  await Promise.all(NUMBERS.map(send));
  for (const { messages } of listeners) await expect.poll(() => messages).toEqual(NUMBERS);
  const writer = await respClientOf(cluster.at(0), 'CONFIG', 'SET', EVENTS, 'Ex');
  const events = await collect(await respClientOf(cluster.at(0), 'PING'), '__keyevent@0__:*');
  let rounds = 0;
  const runRound = async (): Promise<void> => {
    const suffix = `/${rounds++}`;
    await writer.pipeline(EVENT_KEYS.map((key) => ['SET', key + suffix, 1, 'PX', 100]));
    const ofRound = () => events.filter((it) => it.endsWith(suffix)).map((it) => it.split('/')[0]);
    await expect.poll(() => ofRound().sort(), { timeout: 5000 }).toEqual(eventsOf('expired'));
  };
  // A round during which a key changes its master may lose that key's event.
  const expectExpiries = () => waitFor(runRound);
  await cluster.at(1).stop('SIGKILL');
  await expect.poll(() => listeners[1]?.resubscribed).toBe(1);
  await publisher.publish('news', 'later');
  for (const { messages } of listeners) await expect.poll(() => messages.at(-1)).toBe('later');
  await expectExpiries();
  await cluster.launch(1);
  const subscriber = await respClientOf(cluster.at(1), 'SUBSCRIBE', 'back');
  await expect.poll(() => publisher.publish('back', 'in')).toBe(1);
  expect(plainValue(await subscriber.read())).toEqual(['message', 'back', 'in']);
  const restarted = clientOf(cluster.at(1));
  await expect.poll(() => restarted.publish('news', 'out')).toBe(listeners.length);
  for (const { messages } of listeners) await expect.poll(() => messages.at(-1)).toBe('out');
  // The restarted node adopts the setting, and reports its keys again.
  await cluster.waitUntilRecovered();
  const admin = await respClientOf(cluster.at(1), 'PING');
  await expect.poll(() => admin.call('CONFIG', 'GET', EVENTS)).toEqual([EVENTS, 'xE']);
  await expectExpiries();
});
