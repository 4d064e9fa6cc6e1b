/** The Redis port of a real node with TLS, users, roles and a firewall. */
import { once } from 'node:events';
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { systemRandom } from '../../src/base/random.js';
import { hashApiKey, hashPassword } from '../../src/security/credentialHashing.js';
import { block } from '../support/blockedClients.js';
import { RespClient } from '../support/respClient.js';
import { makeAuthority, makeCertificate, writeCertificate } from './support/certificates.js';
import { auditLines, keyOf, SecretFolder } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const PASSWORD = 'correct horse battery';
const TOKEN = 'the-auth-token-0123456789abcdef0123456789';
const NO_AUTH = 'NOAUTH Authentication required.';
const WRONG_PASSWORD = 'WRONGPASS invalid username-password pair or user is disabled.';
const NO_KEY_ACCESS = 'NOPERM No permissions to access a key';
const noPermission = (user: string, command: string): string =>
  `NOPERM User ${user} has no permissions to run the '${command}' command`;

const folder = new SecretFolder();
const authority = await makeAuthority();
const password = await hashPassword(PASSWORD, systemRandom);
const ROLES = {
  shop: [
    { allow: ['read', 'write'], prefixes: ['shop:'] },
    { allow: ['write'], prefixes: ['inbox:'] },
  ],
};
const USERS = {
  alice: 'writer',
  viewer: 'reader',
  shop: 'shop',
  slow: 'writer',
  bob: 'writer',
  carol: 'writer',
};
const FIREWALL = {
  deny: ['127.0.0.9'],
  users: {
    slow: { 'requests-per-second': 1, burst: 5 },
    carol: { 'requests-per-second': 1, burst: 5 },
  },
  'denied-commands': ['incr'],
};
let server: TestServer;

function writeUsers(roleOf: Record<string, string>): string {
  const users = Object.entries(roleOf).map(([name, role]) => [
    name,
    { roles: [role], password, keys: [hashApiKey(keyOf(name))] },
  ]);
  const file = { users: Object.fromEntries(users), roles: ROLES };
  return folder.write('users.yaml', JSON.stringify(file));
}

beforeAll(async () => {
  const certificate = await makeCertificate({ issuer: authority });
  server = await startServer({
    flags: [
      ...['--resp-port', '0', '--auth-token', TOKEN, '--users-file', writeUsers(USERS)],
      ...['--firewall-file', folder.write('firewall.yaml', JSON.stringify(FIREWALL))],
      ...writeCertificate(folder.path, 'server', certificate),
      ...['--tls-ca', folder.write('ca.pem', authority.cert), '--tls-client-auth', 'optional'],
    ],
    tls: { ca: authority.cert },
  });
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

async function open(options: object = {}): Promise<RespClient> {
  const socket = connect({
    host: '127.0.0.1',
    port: server.respPort,
    ca: authority.cert,
    ...options,
  });
  await once(socket, 'secureConnect');
  const client = new RespClient(socket);
  onTestFinished(() => client.close());
  return client;
}

async function openAs(user: string): Promise<RespClient> {
  const client = await open();
  expect(await client.call('AUTH', keyOf(user))).toBe('OK');
  return client;
}

/** Sends the commands in one write, and returns the text of each reply, or its type. */
async function send(client: RespClient, ...commands: (string | string[])[]): Promise<string[]> {
  const split = commands.map((one) => (typeof one === 'string' ? one.split(' ') : one));
  return (await client.pipeline(split)).map(({ text, type }) => text ?? type);
}

it('finishes the password check before the commands that are pipelined behind it', async () => {
  const hello = ['HELLO', '3', 'AUTH', 'alice', PASSWORD, 'SETNAME', 'app'];
  const commands = ['SELECT 0', 'SET a 1', 'GET none', 'ACL WHOAMI', 'CLIENT GETNAME'];
  const replies = await send(await open(), hello, ...commands);
  expect(replies).toEqual(['%', 'OK', 'OK', '_', 'alice', 'app']);
});

it('runs nothing before a login, behind a wrong password, or after RESET', async () => {
  const client = await open();
  const wrong = 'HELLO 3 AUTH alice not-the-password';
  expect(await send(client, 'SET b 1', 'PING', 'HELLO 3', wrong, 'HSET b f 1', 'MULTI')).toEqual([
    ...[NO_AUTH, NO_AUTH, expect.stringMatching(/^NOAUTH HELLO/)],
    ...[WRONG_PASSWORD, NO_AUTH, NO_AUTH],
  ]);
  const replies = await send(client, ['AUTH', 'alice', PASSWORD], 'GET b', 'RESET', 'GET b');
  expect(replies).toEqual(['OK', '$', 'RESET', NO_AUTH]);
  const failure = expect.objectContaining({ event: 'login', outcome: 'failed' });
  await expect.poll(() => auditLines(server)).toContainEqual(failure);
  expect(server.output()).not.toContain('not-the-password');
});

it('takes the auth token or an API key as the password of the default user', async () => {
  const hello = (secret: string): string => `HELLO 3 AUTH default ${secret}`;
  expect(await send(await open(), hello(TOKEN), 'SET c 1')).toEqual(['%', 'OK']);
  expect(await send(await open(), hello(keyOf('shop')), 'ACL WHOAMI')).toEqual(['%', 'shop']);
});

it('identifies a client by its certificate', async () => {
  const { cert, key } = await makeCertificate({ name: 'viewer', issuer: authority });
  expect(await send(await open({ cert, key }), 'GET none', 'ACL WHOAMI')).toEqual(['$', 'viewer']);
});

it('keeps the previous user after a refused login, and runs each command as its user', async () => {
  const commands = ['SET d 1', 'AUTH wrong', 'SET d 2', `AUTH ${keyOf('viewer')}`, 'SET d 3'];
  const replies = await send(await openAs('alice'), ...commands, 'GET d');
  expect(replies).toEqual(['OK', WRONG_PASSWORD, 'OK', 'OK', noPermission('viewer', 'set'), '2']);
});

it.each([
  ['*11\r\n', 'multibulk'],
  ['*1\r\n$16385\r\n', 'bulk'],
])('closes at %j before a login', async (input, kind) => {
  const client = await open();
  client.socket.write(input);
  expect((await client.read()).text).toBe(`ERR Protocol error: unauthenticated ${kind} length`);
  await client.closed;
});

it('accepts a large command that is pipelined behind the login', async () => {
  const set = ['SET', 'e', 'x'.repeat(100_000)];
  expect(await send(await open(), ['AUTH', 'alice', PASSWORD], set)).toEqual(['OK', 'OK']);
});

it('checks every key against the prefixes of a role', async () => {
  const client = await openAs('shop');
  const refused = ['GET f', 'SET f 1', 'MGET shop:f f', 'RENAME shop:f f', 'WATCH f'];
  const replies = await send(client, 'SET shop:f 1', ...refused, 'GET shop:f');
  expect(replies).toEqual(['OK', ...refused.map(() => NO_KEY_ACCESS), '1']);
  expect(await send(client, 'CLIENT LIST')).toEqual([noPermission('shop', 'client|list')]);
});

it('discards a transaction that has a refused command', async () => {
  const commands = ['MULTI', 'SET shop:g 1', 'SET g 1', 'EXEC', 'EXISTS shop:g'];
  const aborted = expect.stringMatching(/^EXECABORT/);
  const replies = await send(await openAs('shop'), ...commands);
  expect(replies).toEqual(['OK', 'QUEUED', NO_KEY_ACCESS, aborted, '0']);
});

it('discards a transaction in which a write turns out to read', async () => {
  const commands = ['MULTI', 'SET shop:j 1', 'SET inbox:j 1 GET', 'EXEC', 'EXISTS shop:j'];
  const aborted = expect.stringMatching(/^EXECABORT.*NOPERM/);
  const replies = await send(await openAs('shop'), ...commands);
  expect(replies).toEqual(['OK', 'QUEUED', 'QUEUED', aborted, '0']);
});

it('applies a changed role to an open connection, and closes that of a removed user', async () => {
  const client = await openAs('bob');
  expect(await send(client, 'SET h 1')).toEqual(['OK']);
  writeUsers({ ...USERS, bob: 'reader' });
  await expect.poll(() => send(client, 'SET h 1')).toEqual([noPermission('bob', 'set')]);
  const { bob: _, ...others } = USERS;
  writeUsers(others);
  await client.closed;
});

it('pops for a blocked command only under the role that its user has by then', async () => {
  const { viewer: _, ...others } = USERS;
  const users = { ...USERS, root: 'admin', demoted: 'writer', removed: 'writer' };
  writeUsers(users);
  await expect.poll(async () => (await open()).call('AUTH', keyOf('root'))).toBe('OK');
  const root = await openAs('root');
  expect(await send(await openAs('shop'), 'BLPOP shop:q q 0')).toEqual([NO_KEY_ACCESS]);
  const demoted = await block(root, await openAs('demoted'), 'BLPOP q 0');
  const removed = await block(root, await openAs('removed'), 'BLPOP q 0');
  const limited = await block(root, await openAs('slow'), 'BLPOP q 0');
  expect(await send(await openAs('alice'), `CLIENT UNBLOCK ${limited.id}`)).toEqual([
    noPermission('alice', 'client|unblock'),
  ]);
  writeUsers({ ...others, root: 'admin', demoted: 'reader' });
  await expect.poll(async () => (await open()).call('AUTH', keyOf('viewer'))).not.toBe('OK');
  await root.call('RPUSH', 'q', 'job');
  expect(await limited.reply).toEqual(['q', 'job']);
  expect(`${await demoted.reply}`).toContain('NOPERM');
  await removed.client.closed;
  writeUsers(USERS);
});

it('applies the firewall: commands, rates and addresses', async () => {
  const denied = await send(await openAs('alice'), 'INCR i', 'INCRBYFLOAT i 1', 'EXISTS i');
  expect(denied).toEqual([expect.stringMatching(/^NOPERM/), expect.stringMatching(/^NOPERM/), '0']);
  for (const command of ['GET none', 'HGET none f', 'PING', 'PUBLISH none m']) {
    const replies = await send(await openAs('slow'), ...new Array(100).fill(command));
    expect(replies.join()).toContain('ERR too many requests');
  }
  await expect(open({ localAddress: '127.0.0.9' })).rejects.toThrow();
});

it('runs a transaction whole or not at all when the rate limit is reached', async () => {
  const transaction = ['MULTI', 'RPUSH first x', 'RPUSH second x', 'EXEC'];
  const replies = await send(await openAs('carol'), ...new Array(50).fill(transaction).flat());
  expect(replies.join()).toContain('ERR too many requests');
  const executed = String(
    replies.filter((reply, n) => n % 4 === 3 && !/ERR|ABORT/.test(reply)).length,
  );
  expect(executed).not.toBe('0');
  expect(await send(await openAs('alice'), 'LLEN first', 'LLEN second')).toEqual([
    executed,
    executed,
  ]);
});

it('does not answer a client without TLS', async () => {
  const client = await RespClient.connect(server.respPort);
  await expect(client.call('PING')).rejects.toThrow();
});
