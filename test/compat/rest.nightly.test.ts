/** A client that openapi-typescript generates from a running node, and the REST examples. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { connect } from '../../src/client/index.js';
import { request } from '../e2e/support/security.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { outputOf } from '../support/programs.js';
import { tempDir } from '../support/tempDir.js';

const TOKEN = 'token-of-the-rest-clients-0123456789';

const PROGRAM = `
import assert from 'node:assert/strict';
import createClient from 'openapi-fetch';
import type { paths } from './api.js';

const headers = { authorization: 'Bearer ${TOKEN}' };
const api = createClient<paths>({ baseUrl: process.argv[2], headers });
const params = { path: { key: 'a/b ü' } };

const put = await api.PUT('/v1/keys/{key}', {
  params: { ...params, query: { ttl: '1h' }, header: { 'orlop-level': 'quorum' } },
  body: { n: 1 },
});
assert.equal(put.response.status, 204);
assert.deepEqual((await api.GET('/v1/keys/{key}', { params })).data, { n: 1 });
assert.equal((await api.GET('/v1/meta/{key}', { params })).data?.type, 'json');

const counter = { path: { key: 'n' } };
const delta = '9007199254740993';
const sum = await api.POST('/v1/counters/{key}', { params: counter, body: { delta } });
assert.equal(sum.data?.value satisfies string | undefined, delta);
const refused = await api.POST('/v1/counters/{key}', { params, body: {} });
assert.equal(refused.error?.code, 'NOT_A_NUMBER');

await api.POST('/v1/batch/set', {
  body: { items: [{ key: 'b', value: { encoding: 'text', data: 'x' } }] },
});
const { data } = await api.POST('/v1/batch/get', { body: { items: [{ key: 'b' }] } });
const value = data?.results[0]?.value;
assert.equal(value?.encoding === 'text' && value.data.toUpperCase(), 'X');
const keys: string[] = [];
for (let cursor: string | null | undefined = ''; typeof cursor === 'string'; ) {
  const query: { prefix: string; cursor: string } = { prefix: 'a/b ', cursor };
  const page = await api.GET('/v1/keys', { params: { query } });
  keys.push(...(page.data?.keys ?? []).map(({ key }) => key));
  cursor = page.data?.cursor;
}
assert.deepEqual(keys, ['a/b ü']);

const txn = await api.POST('/v1/strong/txn', { body: { on_success: [{ op: 'incr', key: 'n' }] } });
assert.equal(txn.data?.succeeded, true);
const backup = await api.POST('/cache/backup', {
  params: { query: { plain: true, scope: 'node' } },
  parseAs: 'blob',
});
assert.equal(backup.response.status, 200);

await api.POST('/v1/clear', { body: {} });
assert.equal((await api.GET('/v1/keys/{key}', { params })).error?.code, 'NOT_FOUND');

// @ts-expect-error: a batch needs its items
assert.equal((await api.POST('/v1/batch/get', { body: {} })).error?.status, 400);
// @ts-expect-error: there is no such field
assert.equal((await api.GET('/v1/stats')).data?.items.absent, undefined);
console.log('done');
`;

const env = { PATH: process.env.PATH, ORLOP_TOKEN: TOKEN };
const folder = tempDir();
let server: TestServer;

const run = (...command: string[]) => outputOf(command, { cwd: folder, env });

beforeAll(async () => {
  server = await startServer({ environment: { ORLOP_AUTH_TOKEN: TOKEN } });
  symlinkSync(packageFile('node_modules'), join(folder, 'node_modules'));
  writeFileSync(join(folder, 'package.json'), '{"type": "module"}');
  writeFileSync(join(folder, 'program.ts'), PROGRAM);
  copyFileSync(packageFile('examples', 'rest', 'client.ts'), join(folder, 'example.ts'));
  const url = `${server.httpUrl}/openapi.json`;
  await run(packageFile('tools/node_modules/.bin/openapi-typescript'), url, '--output', 'api.ts');
  const flags = '--strict --skipLibCheck --module nodenext --target es2022 --types node'.split(' ');
  await run('node_modules/.bin/tsc', ...flags, 'program.ts', 'example.ts');
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

it('a generated client works', async () => {
  expect(await run(process.execPath, 'program.js', server.httpUrl)).toBe('done\n');
});

it('CORS is off by default', async () => {
  const headers = { origin: 'https://app.example.com' };
  for (const method of ['OPTIONS', 'GET']) {
    const reply = await request(server, TOKEN, '/v1/whoami', { method, headers });
    expect([...reply.headers.keys()].join()).not.toMatch(/access-control|vary/);
  }
});

it('the examples work', async () => {
  const python = packageFile('examples', 'rest', 'client.py');
  expect(await run(process.execPath, 'example.js', server.httpUrl)).toBe(
    'hello\n2\nAda NOT_FOUND\n',
  );
  expect(await run('python3', python, server.httpUrl)).toBe('hello\n4\nAda NOT_FOUND\n');
});

it("the Python lock waits for the client's, renews its lease, and releases it", async () => {
  const client = connect(server.url, { token: TOKEN, timeoutMs: 30_000 });
  onTestFinished(() => client.close());
  const listed = async () => {
    for await (const lock of client.strong.locks()) return lock;
    return undefined;
  };
  const first = await client.lock('nightly-report');
  const args = [packageFile('examples', 'rest', 'lock.py'), server.httpUrl];
  const python = promisify(execFile)('python3', args, { env });
  onTestFinished(() => void python.child.kill());
  await expect.poll(listed).toMatchObject({ waiters: [expect.stringMatching(/^python\//)] });
  const printed = once(python.child.stdout as Readable, 'data');
  await first.release();
  await printed;
  const version = async () => (await client.strong.getWithMeta('nightly-report'))?.version;
  const beforeRenewal = await version();
  await expect.poll(version).not.toBe(beforeRenewal);
  const token = (await listed())?.token;
  expect(token).toBeGreaterThan(first.token);
  python.child.stdin?.end('\n');
  expect((await python).stdout).toMatch(new RegExp(`^token ${token}\n.*\nstill held\n$`));
  expect(await listed()).toBeUndefined();
});
