/** Scripts and transactions beyond the budget of work, in a durable database on three nodes. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { openDatabase } from '../../support/openClient.js';
import { plainValue, type RespClient } from '../../support/respClient.js';
import { tempDir } from '../../support/tempDir.js';
import { fetchNodes } from '../support/cluster.js';
import { fetchStatus } from '../support/documents.js';
import { TestCluster } from '../support/testCluster.js';

/** The deletes of their absent keys would exceed a feed. */
const JOBS = 40_000;
const FIELDS = 60_000;
/** One connection for each thread. */
const NODES = [0, 0, 1, 1, 2, 2];
const ADD_JOBS = `for id = ARGV[1], ARGV[1] + 999 do
  redis.call('hset', 'job:' .. id, 'name', 'welcome') redis.call('zadd', KEYS[1], id, id)
end`;
/** It reads a key that the other clients keep changing. */
const REMOVE_JOBS = `redis.call('get', 'count')
for _, id in ipairs(redis.call('zrevrange', KEYS[1], 10, -1)) do
  local job = 'job:' .. id
  redis.call('del', job, job .. ':a', job .. ':b', job .. ':c', job .. ':d', job .. ':e')
end
return redis.call('zremrangebyrank', KEYS[1], 0, -11)`;

const folder = tempDir();
// A call may take 6.5 s, which is longer than any timeout of a link or of a forwarded request.
const cluster = TestCluster.shared((name) => [
  ...['--resp-port', '0', '--threads', '2', '--thread-timeout', '13s', '--max-work', '100000'],
  ...['--memory', '128mb', '--max-value', '2mb', '--data-dir', join(folder, name)],
  ...['--unsharded-databases', '2', '--quota', '2=48mb:noeviction'],
]);

const through = (n: number, database = 2) => openDatabase(cluster.at(n).respPort, database);

async function throughReplica(): Promise<RespClient> {
  const { partitioning } = await fetchStatus(cluster.at(0));
  return through('abc'.indexOf(partitioning.unsharded_databases?.[0]?.owners[1] ?? ''));
}

/**
 * Runs `task` while clients of each node count, also in the cache, whose keys the busy node has to
 * forward. None may fail, and no role may move.
 */
async function besideOthers<T>(task: () => Promise<T>): Promise<T> {
  const versionOf = async () => (await fetchNodes(cluster.at(0))).topology?.version;
  const clients = await Promise.all(NODES.map((n) => through(n)));
  const cacheClients = await Promise.all(NODES.map((n) => through(n, 0)));
  await expect.poll(() => clients[0]?.call('SET', 'count', 0)).toBe('OK');
  const version = await versionOf();
  const counts: unknown[] = [];
  let isDone = false;
  const counting = clients.map(async (client) => {
    while (!isDone) counts.push(await client.call('INCR', 'count'));
  });
  const cached: unknown[] = [];
  const increments = [...'abcdefgh'].map((key) => ['INCR', `cached:${key}`]);
  const caching = cacheClients.map(async (client) => {
    while (!isDone) cached.push(...(await client.pipeline(increments)).map(plainValue));
  });
  const running = task().finally(() => {
    isDone = true;
  });
  const [result] = await Promise.all([running, ...counting, ...caching]);
  expect([...counts, ...cached].filter((count) => typeof count !== 'number')).toEqual([]);
  expect(await clients[0]?.call('GET', 'count')).toBe(`${counts.length}`);
  expect(await versionOf()).toBe(version);
  for (const { output } of cluster.servers) expect(output()).not.toMatch(/stuck|cannot reach/);
  return result;
}

it('stops a script that never ends, while all other clients wait', async () => {
  await cluster.waitUntilRecovered();
  const client = await throughReplica();
  // With SCAN, it keeps the master's other threads waiting too.
  const endless = "redis.call('scan', 0) redis.call('set', KEYS[1], 1) while true do end";
  const commands = [
    ['EVAL', endless, 1, 'mark'],
    ['INCRBY', 'later', 7],
  ];
  const replies = await besideOthers(() => client.pipeline(commands));
  expect(replies.map(({ raw }) => raw)).toEqual([
    expect.stringMatching(/^-ERR .* time limit \(6500 ms.*nothing was stored/),
    ':7\r\n',
  ]);
  expect(await client.call('EXISTS', 'mark')).toBe(0);
});

it('runs a script that removes many jobs', async () => {
  const client = await throughReplica();
  for (let id = 0; id < JOBS; id += 1000) await client.call('EVAL', ADD_JOBS, 1, 'done', id);
  expect(await besideOthers(() => client.call('EVAL', REMOVE_JOBS, 1, 'done'))).toBe(JOBS - 10);
});

it('runs a transaction that exceeds a frame, and edits much of a large hash', async () => {
  const client = await throughReplica();
  const fill = "for n = 1, ARGV[1] do redis.call('hset', KEYS[1], 'field:' .. n, 'old') end";
  expect(await client.call('EVAL', fill, 1, 'hash', FIELDS)).toBe(null);
  const edits = Array.from({ length: FIELDS / 3 }, (_, n) => ['HSET', 'hash', `field:${3 * n}`, n]);
  const values = ['a', 'b', 'c'].map((key) => ['SET', key, key.repeat(2 ** 20)]);
  const commands = [['MULTI'], ...edits, ...values, ['EXEC']];
  const exec = (await besideOthers(() => client.pipeline(commands))).at(-1);
  const added = edits.map((_, n) => Number(n === 0));
  expect(exec && plainValue(exec)).toEqual([...added, 'OK', 'OK', 'OK']);
});

it('has all of their writes after a crash of all nodes', async () => {
  await cluster.stop();
  await cluster.launchAll();
  const client = await through(0);
  await expect.poll(() => client.call('ZCARD', 'done')).toBe(10);
  expect(await client.call('EXISTS', 'job:0', `job:${JOBS - 11}`, `job:${JOBS - 10}`)).toBe(1);
  expect(await client.call('HMGET', 'hash', 'field:3', 'field:4')).toEqual(['1', 'old']);
  expect(await client.call('STRLEN', 'c')).toBe(2 ** 20);
});
