/**
 * The latency of one user's GETs while another user sends costly requests to the same thread,
 * without pause and on many connections. GETs are sent at a fixed rate, whether or not the earlier
 * ones have been answered, so that a stall counts for as long as it lasts.
 */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { formatSize, MIB } from '../../src/base/sizes.js';
import { DEFAULT_MAX_WORK } from '../../src/base/workBudget.js';
import { LatencyCounts, percentilesOf } from '../../src/cli/bench/latencies.js';
import { detectMachine } from '../../src/config/machine.js';
import { planMemory } from '../../src/config/processBudget.js';
import { hashApiKey } from '../../src/security/credentialHashing.js';
import { temporaryDirectory } from '../lib/cleanup.js';
import { cpuSecondsOf } from '../lib/processCpu.js';
import { cpuRow, median, type Row, table } from '../lib/report.js';
import { encodeCommands } from '../lib/respCalls.js';
import { freePort, Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';

const CONNECTIONS = 20;
const GET_PERIOD_MS = 2;
const MEMORY_MB = 256;
const BUDGET_MS = DEFAULT_MAX_WORK / 1000;
const ELEMENTS = 100_000;
/** The reply to the PING that follows each costly request. */
const MARK = 'end of the replies';

const keyOf = (user: string): string => `orlop_key-of-${user}`;
const userOf = (name: string) => ({ roles: ['writer'], keys: [hashApiKey(keyOf(name))] });
const times = <T>(length: number, make: (n: number) => T): T[] =>
  Array.from({ length }, (_, n) => make(n));

type Command = readonly (string | number)[];

const script = (body: string): Command[] => [['EVAL', `for i = 1, 1e9 do ${body} end`, 0]];
const transaction = (count: number, command: Command): Command[] => [
  ['MULTI'],
  ...times(count, () => command),
  ['EXEC'],
];

/** One for each kind of work that is charged. Most of them exceed the budget. */
const LOADS: Readonly<Record<string, () => Command[]>> = {
  'script: arithmetic': () => script('local x = i * i % 7'),
  'script: strings': () => script("local s = ('%d:%s'):format(i, i):gsub('1', 'x')"),
  'script: errors': () => script('pcall(error)'),
  'script: many keys': () => script("redis.call('get', i)"),
  'script: cjson': () => script("cjson.decode(cjson.encode({ i, 'a', { b = 1.5 } }))"),
  'LRANGE of a million': () => transaction(8, ['LRANGE', 'list', 0, -1]),
  'ZRANGE with scores': () => transaction(15, ['ZRANGE', 'zset', 0, -1, 'WITHSCORES']),
  'SINTER of many sets': () => [['SINTER', ...times(100, () => 'set')]],
  'ZUNIONSTORE, repeated': () => transaction(20, ['ZUNIONSTORE', 'union', 2, 'zset', 'set']),
  'SSCAN with a pattern': () => transaction(100, ['SSCAN', 'set', 0, 'MATCH', '*[a-f]x*']),
  'LSET, repeated': () => transaction(2000, ['LSET', 'list', 0, '']),
  'SADD of many members': () => [['SADD', 'new', ...times(4 * ELEMENTS, (n) => n)]],
};

const encode = (commands: readonly Command[]): Buffer =>
  encodeCommands(commands.map((command) => command.map(String)));

/** It does not parse replies, which would delay the GETs of this process. */
async function openNoisy(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  // The node may close connections that buffer too much together.
  socket.on('error', () => socket.destroy());
  socket.write(encode([['AUTH', keyOf('noisy')]]));
  await once(socket, 'data');
  return socket;
}

/** Resolves when the replies have arrived or the connection has closed. */
function exchange(socket: Socket, request: Buffer): Promise<void> {
  return new Promise((resolve) => {
    let tail = '';
    const finish = (): void => {
      socket.off('data', onData).off('close', finish);
      resolve();
    };
    const onData = (bytes: Buffer): void => {
      tail = (tail + bytes.subarray(-64).toString('latin1')).slice(-64);
      if (tail.endsWith(`${MARK}\r\n`)) finish();
    };
    socket.on('data', onData).on('close', finish).write(request);
  });
}

async function fill(client: Redis): Promise<void> {
  const members = times(ELEMENTS, (n) => `member:${n}`);
  await client.set('key', 'x'.repeat(100));
  await client.sadd('set', members);
  await client.call('ZADD', ['zset', ...members.flatMap((member, n) => [n / 7, member])]);
  for (let n = 0; n < 10; n++) await client.call('RPUSH', ['list', ...members.map(() => '')]);
}

async function timeGets(client: Redis, durationMs: number): Promise<LatencyCounts> {
  const latencies = new LatencyCounts();
  const gets: Promise<void>[] = [];
  for (const endMs = performance.now() + durationMs; performance.now() < endMs; ) {
    const sentMs = performance.now();
    gets.push(client.get('key').then(() => latencies.record(performance.now() - sentMs, 1)));
    await sleep(GET_PERIOD_MS);
  }
  await Promise.all(gets);
  return latencies;
}

/** Returns the CPU time of one request alone, and the median p99 of the GETs, in milliseconds. */
async function measure(
  { pid, port, quiet }: { pid: number; port: number; quiet: Redis },
  commands: readonly Command[],
  { rounds, measuredMs }: Settings,
): Promise<[requestMs: number, p99Ms: number]> {
  const request = encode([...commands, ['PING', MARK]]);
  const sockets = await Promise.all(times(CONNECTIONS, () => openNoisy(port)));
  const startSeconds = cpuSecondsOf(pid);
  await exchange(sockets[0] as Socket, request);
  const requestMs = (cpuSecondsOf(pid) - startSeconds) * 1000;
  const senders = sockets.map(async (socket) => {
    while (!socket.destroyed) await exchange(socket, request);
  });
  const p99s: number[] = [];
  for (let round = 0; round < rounds; round++)
    p99s.push(percentilesOf((await timeGets(quiet, measuredMs)).histogram()).p99Us / 1000);
  for (const socket of sockets) socket.resetAndDestroy();
  await Promise.all(senders);
  await quiet.scard('set');
  return [requestMs, median(p99s)];
}

function peakBytesOf(pid: number): number {
  return Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024;
}

export async function benchNeighbour(settings: Settings): Promise<Row[]> {
  const directory = temporaryDirectory(settings.defer);
  const file = join(directory, 'users.yaml');
  const users = { noisy: userOf('noisy'), quiet: userOf('quiet') };
  writeFileSync(file, JSON.stringify({ users }), { mode: 0o600 });
  const port = await freePort();
  // The scripts and transactions of a user without any limit would have a time limit instead.
  const firewall = join(directory, 'firewall.yaml');
  writeFileSync(firewall, JSON.stringify({ roles: { writer: { 'max-work': DEFAULT_MAX_WORK } } }));
  const flags = ['--resp-port', String(port), '--users-file', file, '--firewall-file', firewall];
  const { node, print } = settings;
  const server = await Server.start(
    'orlop',
    { threads: 1, memoryMb: MEMORY_MB, node, flags },
    settings.defer,
  );
  const quiet = new Redis(port, '127.0.0.1', { protocol: 2, password: keyOf('quiet') });
  settings.defer(() => quiet.disconnect());
  await fill(quiet);
  const results: [name: string, requestMs: number, p99Ms: number][] = [];
  for (const [name, load] of Object.entries(LOADS))
    results.push([name, ...(await measure({ pid: server.pid, port, quiet }, load(), settings))]);
  const lines = results.map(([name, ...ms]) => [name, ...ms.map((one) => one.toFixed(0))]);
  print(table([`${CONNECTIONS} connections send`, 'CPU ms for one', 'GET p99 ms'], lines));
  const ratio = Math.max(...results.map(([, , p99Ms]) => p99Ms)) / BUDGET_MS;
  print(`worst p99 / budget of ${BUDGET_MS} ms: ${ratio.toFixed(2)}`);
  const plan = planMemory(detectMachine(), { memoryBytes: MEMORY_MB * MIB, threads: 1 });
  const [peak, { requiredBytes }] = [peakBytesOf(server.pid), plan.budget];
  print(
    `peak resident memory: ${formatSize(peak)}; the node plans for ${formatSize(requiredBytes)}`,
  );
  return results.map(([name, requestMs, p99Ms]) => ({
    ...cpuRow('orlop', `neighbour ${name}`, requestMs * 1e6),
    p99Us: p99Ms * 1000,
  }));
}
