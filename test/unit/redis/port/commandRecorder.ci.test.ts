/** The cases that real nodes cannot be made to show; `test/e2e/counting/` has every command. */
import { expect, it, vi } from 'vitest';
import { jsonKeyOfSample } from '../../../../src/pipeline/monitoring/sampledKey.js';
import {
  NO_DATABASE,
  type SeriesStats,
} from '../../../../src/pipeline/requestStats/requestTable.js';
import { COUNTER } from '../../../../src/pipeline/sharedState.js';
import { keyspaceCommandOf } from '../../../../src/redis/engine/commandTable.js';
import { constant } from '../../../../src/redis/engine/tableCore.js';
import { OUTCOME, W } from '../../../../src/redis/engine/workspace.js';
import { PORT_COMMANDS } from '../../../../src/redis/port/portCommands.js';
import type { RespConnection } from '../../../../src/redis/port/respConnection.js';
import { principalWith } from '../../../support/accessHarness.js';
import { useAttempts } from '../../../support/callFixture.js';
import { type PipelineHarness, SLOW_MS } from '../../../support/pipelineHarness.js';
import { connect, engineOf, newNode, withoutDirectAccess } from './support/localNode.js';

const ROW_COUNTS_BYTES = constant('ROW_COUNTS_BYTES');

function statsOf({ recorder }: PipelineHarness, name: string): SeriesStats {
  const command = PORT_COMMANDS.find(({ command }) => command === name);
  if (command === undefined) throw new Error(`no command ${name}`);
  return recorder.series(command).read();
}

const countsOf = (node: PipelineHarness, name: string) => statsOf(node, name).databases[0];

const timedOf = (node: PipelineHarness, name: string): number =>
  statsOf(node, name).latency.buckets.reduce((a, b) => a + b);

/** Each run of this command takes `ms` of the node's time. */
function slowDown(node: PipelineHarness, command: string, ms: number): void {
  // As a call does that really takes long.
  useAttempts();
  const engine = engineOf(node);
  const [run, serve] = [engine.run.bind(engine), engine.serve.bind(engine)];
  const countsAt =
    W.COUNTS + (keyspaceCommandOf([Buffer.from(command)])?.index ?? 0) * ROW_COUNTS_BYTES;
  engine.run = (...args) => {
    const outcome = run(...args);
    if (engine.row.name === command) node.timers.advance(ms);
    return outcome;
  };
  engine.serve = (...args) => {
    const outcome = serve(...args);
    node.timers.advance(engine.current.word(countsAt) * ms);
    return outcome;
  };
}

it.each([
  ['mget a b c', 1, 2],
  ['sunion a2 b c', 1, 2],
])('counts the keys of %s once, although its call is repeated', async (line, hits, misses) => {
  const node = withoutDirectAccess(newNode());
  const send = await connect(node, { hasPeers: false });
  await send('set a 1', 'sadd a2 1');
  useAttempts();
  const commit = vi.spyOn(engineOf(node), 'commit').mockReturnValueOnce(OUTCOME.CONFLICT);
  await send(line);
  expect(commit).toHaveBeenCalledTimes(2);
  const counts = countsOf(node, line.split(' ')[0] as string);
  expect(counts).toMatchObject({ hits, misses, outcomes: { ok: 1 } });
});

it('tells refusals from errors, and counts error replies by their code', async () => {
  const node = newNode();
  const send = await connect(node);
  const refused = ['FORBIDDEN', 'RATE_LIMITED', 'NO_SPACE', 'BUSY', 'TOO_LARGE', 'DISK_FULL'];
  const failed = ['UNAVAILABLE', 'TIMEOUT', 'INTERNAL'];
  await send(...[...refused, ...failed].map((status) => `get ${status}`));
  await send("eval return(redis.error_reply('MINE\\32x')) 0");
  expect(countsOf(node, 'get')).toMatchObject({ misses: 0, outcomes: { refused: 6, error: 3 } });
  const codes = ['NOPERM', 'OOM', 'TRYAGAIN', 'CLUSTERDOWN', 'OTHER'] as const;
  expect(codes.map((code) => node.counters[COUNTER[`respErrors_${code}`]])).toEqual([
    1, 1, 2, 1, 1,
  ]);
});

it('counts and times a long pipeline, and commands whose replies are off', async () => {
  const node = newNode();
  let connection: RespConnection | undefined;
  const send = await connect(node, { onConnection: (it) => (connection = it) });
  await send(...Array.from({ length: 300 }, (_, n) => (n % 3 ? `incr ${n}` : `strlen ${n}`)));
  expect([timedOf(node, 'incr'), timedOf(node, 'strlen')]).toEqual([200, 100]);
  connection?.replies.recorder.trim();
  connection?.socket.emit('data', Buffer.from('client reply off\r\nget 1\r\nnothing\r\n'));
  await send('client reply on');
  expect(countsOf(node, 'get')?.outcomes.hit).toBe(1);
  expect(countsOf(node, 'unknown')).toMatchObject({
    database: NO_DATABASE,
    outcomes: { error: 1 },
  });
  expect(countsOf(node, 'client|reply')?.outcomes).toMatchObject({ ok: 2, error: 0 });
});

it('counts the commands that never ran, or got no reply, as canceled', async () => {
  const node = withoutDirectAccess(newNode());
  let connection: RespConnection | undefined;
  const send = await connect(node, { onConnection: (it) => (connection = it) });
  await send('multi', 'hlen k', 'discard', 'multi', 'hlen k', 'exec 1', 'multi', 'hlen k', 'reset');
  await send('watch k', 'set k 1', 'multi', 'hlen k', 'exec');
  expect(countsOf(node, 'hlen')?.outcomes).toMatchObject({ canceled: 4, ok: 0 });
  connection?.socket.emit('data', Buffer.from('multi\r\nllen k\r\nexec\r\nttl k\r\necho 1\r\n'));
  connection?.runInput();
  connection?.destroy();
  connection?.destroy();
  node.timers.runUntilIdle();
  for (const name of ['llen', 'ttl', 'echo'])
    expect(countsOf(node, name)?.outcomes, name).toMatchObject({ canceled: 1, ok: 0, hit: 0 });
});

const PIPELINE = ['get before', 'lpos slow x', 'set after a-longer-value-than-the-other'];

it.each([
  [PIPELINE, 'lpos', true],
  [PIPELINE, 'lpos', false],
  [['multi', 'lpos slow x', 'exec'], 'exec', true],
  [["eval redis.call('lpos',KEYS[1],1) 1 slow"], 'eval', true],
])(
  'times and logs a slow command of %j as %s, with direct access: %s',
  async (lines, command, isDirect) => {
    const node = isDirect ? newNode() : withoutDirectAccess(newNode());
    const send = await connect(node);
    await send('select 3', `rpush slow${' a'.repeat(100)}`, ...lines);
    slowDown(node, 'lpos', 1000 * SLOW_MS);
    node.slowLog.thresholdMs = 1000 * SLOW_MS;
    node.slowLog.reset();
    await send(...lines);
    expect(statsOf(node, command).latency.sumUs).toBeGreaterThanOrEqual(1e6 * SLOW_MS);
    const [entry] = node.slowLog.entries;
    expect(entry).toMatchObject({ protocol: 'resp', command });
    expect(jsonKeyOfSample({ key: entry?.key ?? '' })).toEqual({ key: 'slow', database: 3 });
  },
);

it('logs the key of each slow collection command of a pipeline', async () => {
  const node = withoutDirectAccess(newNode());
  const send = await connect(node);
  await send('smembers warm');
  slowDown(node, 'smembers', 1000 * SLOW_MS);
  node.slowLog.thresholdMs = 1000 * SLOW_MS;
  node.slowLog.reset();
  await send('smembers a', 'smembers b', 'smembers c');
  expect(node.slowLog.entries.map(({ key }) => key)).toEqual(['a', 'b', 'c']);
});

it('finds the hot key of a few long pipelines', async () => {
  const node = newNode();
  const send = await connect(node, { hasPeers: false });
  const lines = Array.from({ length: 1000 }, (_, n) => (n % 10 ? `get cold${n}` : 'get hot'));
  for (let n = 0; n < 5; n++) await send(...lines);
  const [hottest] = node.recorder.hotKeys.rates().sort((a, b) => b.perSecond - a.perSecond);
  expect(hottest?.key).toBe('hot');
  expect(hottest?.samples).toBeGreaterThan(5);
});

it('does not log a command as slow for the time of another connection in its batch', async () => {
  const node = newNode();
  const connections: RespConnection[] = [];
  for (let n = 0; n < 3; n++) {
    const onConnection = (connection: RespConnection) => connections.push(connection);
    await (await connect(node, { hasPeers: false, onConnection }))('get k');
  }
  slowDown(node, 'hlen', 1000 * SLOW_MS);
  node.slowLog.thresholdMs = 1000 * SLOW_MS;
  node.slowLog.reset();
  for (const [n, command] of ['llen a', 'hlen b', 'scard c'].entries())
    connections[n]?.socket.emit('data', Buffer.from(`${command}\r\n`));
  node.timers.runUntilIdle();
  expect(node.slowLog.entries.map(({ command }) => command)).toEqual(['hlen']);
});

it('logs no argument but a key', async () => {
  const node = newNode();
  const send = await connect(node);
  node.slowLog.thresholdMs = 0;
  const lines = [
    'auth secret',
    'echo secret',
    'eval return 0 secret',
    'secret secret',
    'hset secret',
  ];
  for (const line of [...lines, 'expire k 9']) await send(line);
  const logged = node.slowLog.entries.map(({ command, key = '' }) => `${command} ${key}`.trim());
  expect(logged).toEqual(['echo', 'eval', 'unknown', 'hset', 'expire k']);
});

it('counts the commands of a client without a login, and logs none as slow', async () => {
  const node = newNode();
  const send = await connect(node, { needsLogin: true });
  node.slowLog.thresholdMs = 0;
  await send('get k', 'unheard-of');
  expect(countsOf(node, 'get')).toMatchObject({ outcomes: { refused: 1 } });
  expect(node.slowLog.entries).toEqual([]);
});

it('samples hot keys, as reads or writes by the command table', async () => {
  const node = newNode();
  const send = await connect(node);
  vi.spyOn(node.recorder.hotKeys, 'weigh').mockReturnValue(1);
  const add = vi.spyOn(node.recorder.hotKeys, 'add');
  for (const line of ['hgetall h', 'append s x', 'mget k k k', 'ping']) await send(line);
  const samples = add.mock.calls.map(([{ key }, isWrite, weight]) => [key, isWrite, weight]);
  expect(samples).toEqual([
    ['h', false, 1],
    ['s', true, 1],
    ['k', false, 1],
    ['k', false, 1],
    ['k', false, 1],
  ]);
});

it('audits a refused command under its own name, not that of its request', async () => {
  const firewall = { users: { ann: { 'requests-per-second': 1000 } } };
  const principal = await principalWith(
    [{ allow: ['read', 'write'], prefixes: ['own:'] }],
    firewall,
  );
  const recordRefusal = vi.spyOn(principal, 'recordRefusal');
  const send = await connect(newNode(), { principal });
  const lines = ['expire k 9', 'hset k a 1', 'hget k a', 'decr k', 'watch k', 'spublish k 1'];
  await send(...lines);
  const actions = () => recordRefusal.mock.calls.splice(0).map(([, action]) => action);
  expect(actions()).toEqual(lines.map((line) => line.split(' ')[0]));
  await send('unwatch', 'multi', 'strlen own:a');
  vi.spyOn(principal, 'takeRequests').mockReturnValue(0);
  for (const line of ['exec', 'mget own:a own:b', 'strlen own:a']) await send(line);
  expect(actions()).toEqual(['exec', 'mget', 'strlen']);
});
