/** EVAL and SCRIPT through the Redis port of node processes. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ROWS } from '../../src/redis/engine/commandTable.js';
import { openClient } from '../support/openClient.js';
import { NO_FAULTS, SHARDED } from './support/cluster.js';
import { keyOf, SecretFolder, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const RESP = ['--resp-port', '0'];
/** Loses updates unless it is atomic. */
const INCREMENT =
  "local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n";

let server: TestServer;

beforeAll(async () => {
  server = await startServer({ flags: [...RESP, '--threads', '2', '--thread-timeout', '12s'] });
});

afterAll(() => server?.stop('SIGKILL'));

const clientOf = ({ respPort }: TestServer) => openClient(respPort);

it('shares scripts between threads, runs them atomically, and flushes them', async () => {
  const first = await clientOf(server);
  const clients = await Promise.all(Array.from({ length: 8 }, () => clientOf(server)));
  const sha = (await first.call('SCRIPT', 'LOAD', INCREMENT)) as string;
  const commands = Array.from({ length: 200 }, () => ['EVALSHA', sha.toUpperCase(), 1, 'n']);
  await Promise.all(clients.map((client) => client.pipeline(commands)));
  expect(await first.call('GET', 'n')).toBe('1600');
  expect(await first.call('SCRIPT', 'EXISTS', sha, 'x')).toEqual([1, 0]);
  expect(await first.call('SCRIPT', 'FLUSH')).toBe('OK');
  for (const client of clients) expect(await client.raw('EVALSHA', sha, 0)).toMatch(/^-NOSCRIPT/);
  expect(await first.call('EVAL', INCREMENT, 1, 'n')).toBe(1601);
  for (const client of clients)
    expect(await client.call('EVALSHA', sha, 1, 'n')).toBeTypeOf('number');
  expect(await first.raw('SCRIPT', 'LOAD', 'return +')).toMatch(/^-ERR Error compiling/);
  expect(await first.raw('EVAL', 'return 1', 2, 'a')).toMatch(/^-ERR Number of keys/);
  expect(await first.raw('EVALSHA_RO', sha, 1, 'n')).toMatch(/^-ERR Write commands/);
});

it('keeps the writes before an error, but none of a transaction over its time limit', async () => {
  const client = await clientOf(server);
  const write = "redis.call('mset', 'a', ARGV[1], 'b', ARGV[1])";
  expect(await client.raw('EVAL', `${write} error('x')`, 0, 1)).toMatch(/^-ERR user_script:1: x/);
  const costly = ['EVAL', `${write} while true do end`, 0, 2];
  const replies = await client.pipeline([['MULTI'], ['SET', 'c', 2], costly, ['EXEC']]);
  expect(replies.at(-1)?.raw).toContain('time limit (6000 ms');
  expect(await client.call('MGET', 'a', 'b', 'c')).toEqual(['1', '1', null]);
  expect(await client.call('EVAL', INCREMENT, 1, 'a')).toBe(2);
});

it('hides the internal commands from scripts', async () => {
  const client = await clientOf(server);
  for (const { name, arity } of ROWS.filter(({ isInternal }) => isInternal)) {
    const words = [name.toUpperCase(), ...new Array<number>(Math.abs(arity) - 1).fill(0)];
    const reply = await client.raw('EVAL', 'return redis.pcall(unpack(ARGV))', 0, ...words);
    expect(reply).toBe('-ERR Unknown Redis command called from script\r\n');
  }
});

it("forwards scripts in a cluster, also in transactions, with the user's permissions", async () => {
  const folder = new SecretFolder();
  const roles = { some: [{ allow: ['read', 'write'], prefixes: ['ann:'] }] };
  const users = folder.write('users.yaml', usersFile({ ann: ['some'], root: ['admin'] }, roles));
  const flags = [...RESP, ...SHARDED, '--cluster-key', 'ab'.repeat(32), '--users-file', users];
  const cluster = await TestCluster.start([...NO_FAULTS, ...flags], 3, { token: keyOf('root') });
  const client = await clientOf(cluster.at(0));
  expect(await client.call('AUTH', 'ann', keyOf('ann'))).toBe('OK');
  const sha = (await client.call('SCRIPT', 'LOAD', INCREMENT)) as string;
  for (let n = 0; n < 20; n++) {
    const key = `ann:{${n}}`;
    const increment = ['EVALSHA', sha, 1, key];
    expect(await client.call(...increment)).toBe(1);
    const replies = await client.pipeline([
      ['MULTI'],
      increment,
      ['EVALSHA', 'x', 0],
      increment,
      ['EXEC'],
    ]);
    expect(replies.at(-1)?.raw).toMatch(/^\*3\r\n:2\r\n-NOSCRIPT.*\r\n:3\r\n$/);
    const read = (other: string) =>
      client.raw('EVAL', "return redis.call('get', ARGV[1])", 1, key, other);
    expect(await read(`ann:{${n}}:2`)).toBe('$-1\r\n');
    expect(await read(`bob:{${n}}`)).toMatch(/^-.*No permissions to access a key/);
    expect(await read('ann:{other}')).toMatch(/^-ERR Script attempted to access a non local key/);
  }
  expect(await client.raw('SCRIPT', 'FLUSH')).toMatch(/^-NOPERM/);
  const elsewhere = await clientOf(cluster.at(1));
  await elsewhere.call('AUTH', 'ann', keyOf('ann'));
  expect(await elsewhere.call('EVALSHA', sha, 1, 'ann:{0}')).toBe(4);
  await elsewhere.call('AUTH', 'root', keyOf('root'));
  expect(await elsewhere.call('SCRIPT', 'FLUSH')).toBe('OK');
  await expect.poll(() => client.call('SCRIPT', 'EXISTS', sha)).toEqual([0]);
  expect(await client.raw('EVALSHA', sha, 1, 'ann:{0}')).toMatch(/^-NOSCRIPT/);
  expect(await client.call('EVAL', INCREMENT, 1, 'ann:{0}')).toBe(5);
  expect(await client.call('EVALSHA', sha, 1, 'ann:{0}')).toBe(6);
  // The other masters have to fetch the script, and the commands behind it must wait for that.
  const keys = Array.from({ length: 20 }, (_, n) => `ann:new:${n}`);
  const replies = await client.pipeline(
    keys.flatMap((key) => [
      ['SET', key, 1],
      ['EVALSHA', sha, 1, key],
      ['INCR', key],
    ]),
  );
  expect(replies.map(({ raw }) => raw).join('')).toBe('+OK\r\n:2\r\n:3\r\n'.repeat(keys.length));
});
