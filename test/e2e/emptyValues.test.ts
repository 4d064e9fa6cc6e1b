/** A value that is empty, repeated or unknown never stands for "everything" or "nothing". */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { tempDir } from '../support/tempDir.js';
import { orlop } from './support/cli.js';
import { keyOf, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const folder = tempDir();
const backup = join(folder, 'backup.orlop');
const KEYS = ['/v1/keys/cart:1', '/v1/keys/wish:1', '/v1/keys/stock:1', '/v1/strong/keys/sum'];
let server: TestServer;

async function send(method: string, path: string, more: object = {}, body?: BodyInit) {
  const headers = { authorization: `Bearer ${keyOf('ada')}`, ...more };
  const reply = await fetch(server.httpUrl + path, { method, headers, ...(body && { body }) });
  return { status: reply.status, text: await reply.text() };
}

const writeAll = (value: string) => Promise.all(KEYS.map((path) => send('PUT', path, {}, value)));
const readAll = () => Promise.all(KEYS.map(async (path) => (await send('GET', path)).text));

function runAs(user: string, ...args: string[]) {
  const variables = { ORLOP_AUTH_TOKEN: keyOf(user), ORLOP_URL: server.url };
  return orlop([...args, '--timeout', '60s'], { variables });
}

beforeAll(async () => {
  const users = join(folder, 'users.yaml');
  const text = usersFile({ ada: ['admin'], app: ['writer'] });
  writeFileSync(users, `\ufeff${text.replaceAll('\n', '\r')}`, { mode: 0o600 });
  const flags = ['--users-file', users, '--data-dir', join(folder, 'data'), '--threads', '0'];
  server = await startServer({ flags });
  await writeAll('saved');
  expect(await runAs('ada', 'backup', backup)).toMatchObject({ code: 0 });
  await writeAll('newer');
});

afterAll(() => server?.stop('SIGKILL'));

it.each(['if-match', 'if-none-match', 'orlop-level', 'orlop-routing', 'orlop-session'])(
  'an empty %s changes no key',
  async (name) => {
    const paths = name.startsWith('if-') ? KEYS.slice(-2) : KEYS.slice(0, 1);
    const before = await readAll();
    for (const path of paths) {
      expect(await send('PUT', path, { [name]: '' }, 'mine')).toMatchObject({ status: 400 });
      expect(await send('DELETE', path, { [name]: '' })).toMatchObject({ status: 400 });
    }
    expect(await readAll()).toEqual(before);
  },
);

it('a read with an empty If-None-Match gets the value', async () => {
  const reply = await send('GET', '/v1/keys/stock:1', { 'if-none-match': '' });
  expect(reply).toEqual({ status: 200, text: 'newer' });
});

it.each([
  ['POST', '/cache/restore?prefix=', 'an empty value'],
  ['POST', '/cache/restore?overwrite_strong=', 'an empty value'],
  ['POST', '/cache/restore?prefix=cart:&prefix=wish:', 'given twice'],
  ['PUT', '/v1/keys/stock:1?ttl=1h&ttl=1s', 'given twice'],
])('%s %s is refused', async (method, path, reason) => {
  const reply = await send(method, path, {}, readFileSync(backup));
  expect(reply).toEqual({ status: 400, text: expect.stringContaining(reason) });
});

it('restore takes each prefix that it is given', async () => {
  const prefixes = ['--prefix', 'cart:', '--prefix', 'wish:'];
  expect(await runAs('ada', 'restore', backup, ...prefixes)).toMatchObject({ code: 0 });
  expect(await readAll()).toEqual(['saved', 'saved', 'newer', 'newer']);
});

it('a copy is not reported as complete to a user who cannot see evictions', async () => {
  expect(await runAs('app', 'warm', '--from', backup, '--skip-strong')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('incomplete: cannot tell whether keys were evicted'),
  });
});
