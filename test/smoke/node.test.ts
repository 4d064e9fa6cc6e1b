/** One node with a data log, through HTTP, the Redis port and the command line. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { orlop } from '../e2e/support/cli.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { tempDir } from '../support/tempDir.js';

const folder = tempDir();
const flags = ['--data-dir', join(folder, 'data'), '--fsync', 'always', '--resp-port', '0'];
let server: TestServer;

beforeAll(async () => {
  server = await startServer({ flags });
});

afterAll(async () => {
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});

const run = (...args: string[]) => orlop([...args, '--url', server.url]);
const request = (key: string, init?: RequestInit) =>
  fetch(`${server.httpUrl}/v1/keys/${key}`, init);

async function connectRedis(): Promise<RespClient> {
  return openClient(server.respPort);
}

it('stores, reads and deletes over HTTP', async () => {
  expect((await request('page', { method: 'PUT', body: 'text' })).status).toBe(204);
  expect(await (await request('page')).text()).toBe('text');
  expect((await request('page', { method: 'DELETE' })).status).toBe(204);
  expect((await request('page')).status).toBe(404);
});

it('runs a transaction and a script on the Redis port', async () => {
  const redis = await connectRedis();
  await redis.pipeline([['MULTI'], ['HSET', 'hash', 'n', 1], ['HINCRBY', 'hash', 'n', 2]]);
  expect(await redis.call('EXEC')).toEqual([1, 3]);
  expect(await redis.call('EVAL', "return redis.call('HGET', KEYS[1], 'n')", 1, 'hash')).toBe('3');
});

it('writes, backs up, restores and reads from the command line', async () => {
  const file = join(folder, 'backup.orlop');
  expect(await run('set', 'greeting', 'hello')).toMatchObject({ code: 0 });
  expect(await run('backup', file)).toMatchObject({ code: 0 });
  expect((await request('greeting', { method: 'DELETE' })).status).toBe(204);
  expect(await run('restore', file)).toMatchObject({ code: 0 });
  expect(await run('get', 'greeting')).toMatchObject({ code: 0, stdout: 'hello\n' });
});

it('keeps an acknowledged write through a crash', async () => {
  expect((await request('kept', { method: 'PUT', body: 'logged' })).status).toBe(204);
  await server.stop('SIGKILL');
  server = await startServer({ flags });
  expect(await (await connectRedis()).call('GET', 'kept')).toBe('logged');
});
