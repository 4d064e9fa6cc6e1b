/** The change stream with `client.watch`, raw frames and the CLI, on node processes. */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import {
  type Client,
  type ClientOptions,
  connect,
  type WatchEvent,
} from '../../src/client/index.js';
import { CHANGE_RESET, ChangeReader, MAX_WATCHED } from '../../src/protocol/changes.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_EXACT,
  FLAG_VERSION,
  OP_CHANGES,
  OP_SYNC_CHANGES,
  OP_UNWATCH,
  OP_WATCH,
} from '../../src/protocol/wire.js';
import { bySet } from '../support/sets.js';
import { upTo } from '../support/stores.js';
import { orlop } from './support/cli.js';
import { PortForwarder } from './support/portForwarder.js';
import { freePort } from './support/ports.js';
import { type DecodedResponse, RawSocket } from './support/rawSocket.js';
import { keyOf, SecretFolder, untilLogged, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const COUNT = bySet({ ci: 1000, nightly: 50_000 });
const BOB = { token: keyOf('bob') };
const folder = new SecretFolder();
const cleanups: (() => unknown)[] = [];
/** With users but no cluster key it has no gossip, and so no replicator. */
let server: TestServer;
let cluster: TestCluster;

function writeUsers(
  prefix: string,
  others: Record<string, string[]> = { eve: ['reader'], joe: ['reader'] },
): string {
  const roles = { some: [{ allow: ['read'], prefixes: [prefix] }] };
  return folder.write('users.yaml', usersFile({ ann: ['some'], bob: ['admin'], ...others }, roles));
}

const denyCommands = (...names: string[]): string =>
  folder.write('firewall.yaml', JSON.stringify({ 'denied-commands': names }));

beforeAll(async () => {
  const flags = ['--users-file', writeUsers('a:'), '--firewall-file', denyCommands()];
  [server, cluster] = await Promise.all([
    startServer({ flags: [...flags, '--threads', '2', '--arenas', '2'] }),
    TestCluster.start(),
  ]);
  expect(server.output()).toContain('gossip is disabled');
});

afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

function clientOf(url: string, options: ClientOptions = BOB): Client {
  const client = connect(url, { timeoutMs: 60_000, ...options });
  cleanups.push(() => client.close({ drainMs: 0 }));
  return client;
}

const lineOf = (event: WatchEvent): string =>
  'key' in event ? `${event.type} ${event.key}` : event.type;

async function collect(client: Client, prefix: string) {
  const watcher = client.watch(prefix);
  await watcher.ready;
  const lines: string[] = [];
  const ended = (async () => {
    for await (const event of watcher) lines.push(lineOf(event));
  })().catch((error: unknown) => error);
  const until = (line: string) => expect.poll(() => lines.includes(line)).toBe(true);
  return { lines, ended, until, watcher };
}

async function rawWatcher(key: string, flags = 0): Promise<RawSocket> {
  const raw = await RawSocket.connect(server.url, BOB.token);
  cleanups.push(() => raw.stream.destroy());
  expect((await raw.request({ id: 1, opcode: OP_WATCH, key, flags })).status).toBe(STATUS.OK);
  return raw;
}

/** The keys of the changes that were applied so far, with `reset` for a reset. */
async function synced(raw: RawSocket): Promise<string[]> {
  raw.send({ id: 3, opcode: OP_SYNC_CHANGES });
  const keys: string[] = [];
  for (;;) {
    const [{ id, body }] = (await raw.take(1)) as [DecodedResponse];
    if (id === 3) return keys;
    for (const change = new ChangeReader(body); change.next(); )
      keys.push(change.kind === CHANGE_RESET ? 'reset' : change.text());
  }
}

/** Writes keys of 60 kB. The ring holds 128 of them. */
async function writeLongKeys(client: Client, prefix: string, count: number): Promise<void> {
  for (let n = 0; n < count; n++) await client.set(`${prefix}${n}`.padEnd(60_000, '.'), 0);
}

it('reports every kind of write under its prefix, with its version', async () => {
  const client = clientOf(server.url);
  await client.set('p:early', 0);
  const watcher = client.watch('p:');
  await watcher.ready;
  const next = async () => (await watcher.next()).value as WatchEvent;
  await client.set('other', 0);
  const { version } = await client.setWithMeta('p:é', 1);
  expect(await next()).toEqual({ type: 'set', key: 'p:é', version });
  const steps: [() => Promise<unknown>, string][] = [
    [() => client.incr('p:n'), 'set p:n'],
    [() => client.touch('p:n', '1h'), 'set p:n'],
    [() => client.call('HSET', 'p:h', 'a', 'b'), 'set p:h'],
    [() => client.set('p:n', 0, { ifAbsent: true }).then(() => client.del('p:n')), 'delete p:n'],
    [() => client.clear(), 'clear'],
    [() => client.set('p:last', 0), 'set p:last'],
  ];
  for (const [write, line] of steps) {
    await write();
    expect(lineOf(await next())).toBe(line);
  }
  const pending = watcher.next();
  await client.close();
  expect(await pending).toEqual({ done: true, value: undefined });
});

it('rejects bad arguments, a closed client and an unreachable node', async () => {
  const client = clientOf(server.url);
  const bad = [
    client.watch(7 as never),
    client.watch('\ud800'),
    client.watch('', { x: 1 } as never),
  ];
  for (const watcher of bad)
    await expect(watcher.next()).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await client.close();
  await expect(client.watch().ready).rejects.toMatchObject({ code: 'CLOSED' });
  const unreachable = clientOf('ws://127.0.0.1:1').watch('', { timeoutMs: 50 });
  await expect(unreachable.next()).rejects.toMatchObject({ code: 'TIMEOUT' });
});

it('resumes after a reconnect without a gap, or resets if it missed too much', async () => {
  const link = new PortForwarder();
  cleanups.push(() => link.close());
  const host = '127.0.0.1';
  const open = (port: number) => link.forwardTcp({ host, port }, { host, port: server.port });
  // Another connection could take an ephemeral port while the link is closed.
  const port = await open(await freePort());
  const writer = clientOf(server.url);
  const { lines, until } = await collect(clientOf(`ws://${host}:${port}`), 'r:');
  await writer.set('r:before', 0);
  await until('set r:before');
  link.close();
  const keys = upTo(COUNT).map((n) => `r:${n}`);
  await writer.setMany(keys.map((key) => [key, 0]));
  await open(port);
  await expect.poll(() => lines.length).toBe(1 + COUNT);
  expect(lines.splice(0).sort()).toEqual([...keys, 'r:before'].map((key) => `set ${key}`).sort());
  link.close();
  await writeLongKeys(writer, 'x', 140);
  await open(port);
  await until('reset');
  await writer.set('r:after', 0);
  await until('set r:after');
  expect(lines).toEqual(['reset', 'set r:after']);
});

it('resets a connection that does not read and a loop that does not iterate', async () => {
  const slow = await rawWatcher('');
  await slow.request({ id: 2, opcode: OP_CHANGES });
  slow.stream.pause();
  const writer = clientOf(server.url);
  const idle = writer.watch('s:');
  const fast = await collect(writer, 's:');
  await writeLongKeys(writer, 's:', 500);
  await writer.set('s:end', 0);
  await fast.until('set s:end');
  expect((await idle.next()).value).toEqual({ type: 'reset' });
  slow.stream.resume();
  const keys = await synced(slow);
  expect(keys).toContain('reset');
  expect(keys.length).toBeLessThan(400);
  await writer.set('again', 0);
  expect(await synced(slow)).toEqual(['again']);
});

it('reports a transaction of more values than the feed holds', async () => {
  const client = clientOf(server.url);
  const { until } = await collect(client, '{m}');
  const value = 'x'.repeat(5 * 1024 * 1024);
  await client.call('MSET', '{m}1', value, '{m}2', value);
  await until('set {m}2');
});

it('watches single keys, and refuses bad requests and positions', async () => {
  const writer = clientOf(server.url);
  const raw = await rawWatcher('k', FLAG_EXACT);
  const statusOf = async (opcode: number, flags = 0) =>
    (await raw.request({ id: 2, opcode, flags })).status;
  expect(await statusOf(OP_SYNC_CHANGES)).toBe(STATUS.BAD_REQUEST);
  expect(await statusOf(OP_CHANGES, FLAG_CURSOR)).toBe(STATUS.BAD_REQUEST);
  const { version = 0n, cursor = 0n } = await raw.request({ id: 2, opcode: OP_CHANGES });
  expect(await statusOf(OP_CHANGES)).toBe(STATUS.BAD_REQUEST);
  for (const key of ['k', 'k2', 'j']) await writer.set(key, 0);
  expect(await synced(raw)).toEqual(['k']);
  await raw.request({ id: 1, opcode: OP_UNWATCH, key: 'k', flags: FLAG_EXACT });
  await writer.set('k', 0);
  expect(await synced(raw)).toEqual([]);
  for (const [position, expected] of [
    [{ version, cursor }, ['k2']],
    [{ version, cursor: cursor + 1n }, ['reset']],
    [{ version, cursor: 2n ** 64n - 1n }, ['reset']],
    [{ version: version ^ 1n, cursor }, ['reset']],
  ] as const) {
    const other = await rawWatcher('k2');
    other.send({ id: 2, opcode: OP_CHANGES, flags: FLAG_VERSION | FLAG_CURSOR, ...position });
    expect(await synced(other)).toEqual(expected);
  }
  const prefixes = upTo(MAX_WATCHED.prefixes + 1);
  raw.send(...prefixes.map((id) => ({ id, opcode: OP_WATCH, key: `${id}` })));
  const statuses = (await raw.take(prefixes.length)).map(({ status }) => status);
  expect(statuses.slice(-2)).toEqual([STATUS.OK, STATUS.NO_SPACE]);
});

it('names the limit of prefixes when a client exceeds it', async () => {
  const client = clientOf(server.url);
  await Promise.all(upTo(MAX_WATCHED.prefixes).map((n) => client.watch(`${n}:`).ready));
  await expect(client.watch('last:').ready).rejects.toThrow(/too many watches.* 256 prefixes/);
});

it('shows only readable keys, resets when roles change, and ends for a removed user', async () => {
  const bob = clientOf(server.url);
  const ann = clientOf(server.url, { token: keyOf('ann') });
  await expect(ann.watch('b:').next()).rejects.toMatchObject({ code: 'FORBIDDEN' });
  const { lines, until } = await collect(ann, '');
  const eve = await collect(clientOf(server.url, { token: keyOf('eve') }), 'e:');
  const joe = await collect(clientOf(server.url, { token: keyOf('joe') }), '');
  for (const key of ['b:1', 'a:1']) await bob.set(key, 0);
  await until('set a:1');
  await untilLogged(server, 'users file reloaded', () => writeUsers('b:', { joe: ['monitor'] }));
  await until('reset');
  for (const key of ['a:2', 'b:2']) await bob.set(key, 0);
  await until('set b:2');
  expect(lines).toEqual(['set a:1', 'reset', 'set b:2']);
  expect(await eve.ended).toMatchObject({ code: 'UNAUTHENTICATED' });
  expect(await joe.ended).toMatchObject({ code: 'FORBIDDEN' });
  expect(joe.lines).not.toContain('set a:2');
});

it('ends a watch when the firewall begins to deny it', async () => {
  const { ended } = await collect(clientOf(server.url), '');
  cleanups.push(() => untilLogged(server, 'firewall file reloaded', () => denyCommands()));
  await untilLogged(server, 'firewall file reloaded', () => denyCommands('watch'));
  expect(await ended).toMatchObject({ code: 'FORBIDDEN' });
});

it('prints changes with orlop watch', async () => {
  const writer = clientOf(server.url);
  const variables = { ORLOP_URL: server.url, ORLOP_AUTH_TOKEN: BOB.token };
  const args = ['watch', '--prefix', 'c:', '--count', '1', '--timeout', '60s'];
  const timer = setInterval(() => writer.set('c:\n', 0).catch(() => undefined), 20);
  cleanups.push(() => clearInterval(timer));
  const [text, json] = await Promise.all([
    orlop(args, { variables }),
    orlop([...args, '--json'], { variables }),
  ]);
  expect(text).toMatchObject({ code: 0, stdout: 'set c:\\x0a\n' });
  const version = expect.stringMatching(/^\d+$/);
  expect(JSON.parse(json.stdout)).toEqual({ type: 'set', key: 'c:\n', version });
});

it('reports a change of a cluster once, through a failure, a restart and a join', async () => {
  const writer = clientOf(cluster.at(0).url, { level: 'quorum' });
  const { lines, until } = await collect(clientOf(cluster.at(1).url, {}), 'w:');
  const writeAndExpect = async (name: string): Promise<void> => {
    const keys = upTo(COUNT).map((n) => `w:${name}${n}`);
    await writer.setMany(keys.map((key) => [key, 0]));
    const reported = () => lines.filter((line) => line.startsWith(`set w:${name}`));
    await expect.poll(() => new Set(reported()).size).toBe(COUNT);
    await writer.del(`w:${name}`);
    await until(`delete w:${name}`);
    expect(reported()).toHaveLength(COUNT);
  };
  await writeAndExpect('all');
  await cluster.at(1).stop('SIGKILL');
  await writeAndExpect('down');
  expect(lines).not.toContain('reset');
  await cluster.launch(1);
  await until('reset');
  lines.length = 0;
  await cluster.addNode();
  await until('reset');
  await writeAndExpect('joined');
});
