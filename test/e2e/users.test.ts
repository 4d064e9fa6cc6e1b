/** Users, the firewall and the audit log on a real node, with both listeners. */
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { type ClientRequest, request as httpRequest } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { passwordToken } from '../../src/protocol/hello.js';
import { STATUS } from '../../src/protocol/status.js';
import { CLOSE_GOING_AWAY, OP_CLEAR, SUBPROTOCOL } from '../../src/protocol/wire.js';
import { apiKeyId, hashApiKey } from '../../src/security/credentialHashing.js';
import { PEER_LINK_HEADER } from '../../src/security/remoteEndpoint.js';
import { nightlyAfterFirst } from '../support/sets.js';
import {
  type ClientTls,
  fetchTls,
  makeAuthority,
  makeCertificate,
  writeCertificate,
} from './support/certificates.js';
import { orlop } from './support/cli.js';
import { tryLink } from './support/keyedLink.js';
import { LISTENER_NAMES } from './support/listeners.js';
import { connect } from './support/patientClient.js';
import { get, hello, RawSocket, set } from './support/rawSocket.js';
import {
  auditLines,
  keyOf,
  request,
  SecretFolder,
  untilLogged,
  usersFile,
} from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const PASSWORD = 'correct hörse:battery';
const basic = (pair: string) => ({
  authorization: `Basic ${Buffer.from(pair).toString('base64')}`,
});
const folder = new SecretFolder();
const idOf = (key: string): string => apiKeyId(hashApiKey(key.trim()));

async function user(file: string, args: string, input?: string): Promise<string> {
  const result = await orlop(
    ['user', ...args.split(' '), '--users-file', file],
    input === undefined ? {} : { stdin: input },
  );
  expect(result.code, result.stderr).toBe(0);
  return result.stdout;
}

async function refusedUpgrade(url: string, headers: object): Promise<string> {
  const { socket } = new RawSocket(url, SUBPROTOCOL, headers);
  return new Promise((resolve) => socket.on('error', ({ message }) => resolve(message)));
}

/** Sends the headers and the first chunk of a PUT. The caller ends or destroys it. */
async function startPut({ httpUrl }: TestServer, token: string): Promise<ClientRequest> {
  const headers = { authorization: `Bearer ${token}` };
  const put = httpRequest(`${httpUrl}/v1/keys/late`, { method: 'PUT', headers, agent: false });
  put.on('error', () => {});
  await new Promise((resolve) => put.write('x', resolve));
  return put;
}

const FIREWALL = `
trusted-proxies: [127.0.0.1]
deny: [192.0.2.0/24]
allow: [127.0.0.0/8, 192.0.0.0/8, "2001:db8::/32"]
per-address: {connections: 12}
users:
  slow: {requests-per-second: 1, burst: 100}
  single: {connections: 1}
denied-commands: [restore, touch]
roles:
  small: {max-value: 10b, max-key: 5b}
login-backoff: {failures: 3, max-delay: 1h}
`;

describe.each(nightlyAfterFirst(LISTENER_NAMES))('the %s listener', (listener) => {
  const users = {
    root: ['admin'],
    slow: ['writer'],
    single: ['reader'],
    small: ['small'],
    ann: ['writer'],
  };
  const text = usersFile(users, { small: [{ allow: ['write'] }] });
  const file = folder.write(`${listener}.yaml`, text);
  let server: TestServer;
  const from = (address: string) => ({ 'x-forwarded-for': address });
  const read = async (token: string, headers = {}): Promise<number> =>
    (await request(server, token, '/v1/keys/absent', { headers })).status;
  const refusals = async (rule: string): Promise<number> => {
    const metrics = (await request(server, keyOf('root'), '/metrics')).text;
    return Number(new RegExp(`orlop_refusals_total\\{rule="${rule}"\\} (\\d+)`).exec(metrics)?.[1]);
  };

  beforeAll(async () => {
    await user(file, 'passwd ann', `${PASSWORD}\n`);
    const flags = [
      '--users-file',
      file,
      '--firewall-file',
      folder.write('firewall.yaml', FIREWALL),
    ];
    const more = ['--listener', listener, '--threads', '2', '--cluster-key', 'ab'.repeat(32)];
    server = await startServer({ flags: [...flags, ...more] });
  });
  afterAll(() => server.stop());

  it('keeps the body and the frames that arrive while a password is verified', async () => {
    const body = 'x'.repeat(3_000_000);
    const init = { method: 'PUT', body, headers: basic(`ann:${PASSWORD}`) };
    expect((await request(server, '', '/v1/keys/big', init)).status).toBe(204);
    expect((await request(server, keyOf('root'), '/v1/keys/big')).text.length).toBe(body.length);
    const socket = await RawSocket.open(server.url);
    // Decomposed, so that it is the same password but not in the cache.
    socket.send(hello(0, passwordToken('ann', PASSWORD.normalize('NFD'))), set(1, 'a', 'one'));
    socket.send(get(2, 'a'));
    const responses = (await socket.take(3)).sort((a, b) => a.id - b.id);
    expect(responses.map(({ status }) => status)).toEqual([0, 0, 0]);
    expect(Buffer.from(responses[2]?.body ?? []).toString()).toBe('one');
    await socket.close();
    const url = server.url.replace('//', `//ann:${encodeURIComponent(PASSWORD)}@`);
    expect(String((await orlop(['get', 'a', '--url', url])).stdout)).toBe('one');
  });

  it('checks addresses, and believes only what trusted proxies forward', async () => {
    const root = keyOf('root');
    expect(await read(root, from('192.0.3.1'))).toBe(404);
    expect(await read(root, from('[2001:db8::1]:443'))).toBe(404);
    expect(await read(root, from('192.0.3.1, 192.0.2.7'))).toBe(403);
    expect(await read(root, from('::ffff:192.0.2.7, 127.0.0.1'))).toBe(403);
    expect(await read(root, from('198.51.100.1'))).toBe(403);
    expect(await refusedUpgrade(server.url, from('192.0.2.7'))).toContain('403');
    expect([await refusals('denied_address'), await refusals('unlisted_address')]).toEqual([3, 1]);
  });

  it('applies the rules for clients to a connection that only claims to be a node', async () => {
    const headers = { [PEER_LINK_HEADER]: '1', 'x-forwarded-for': '198.51.100.1' };
    expect(await refusedUpgrade(server.url, headers)).toContain('403');
  });

  it('accepts a node without a login, and counts a wrong cluster key', async () => {
    const before = await refusals('authentication');
    expect(await tryLink(server.port, Buffer.alloc(32, 0xab))).toBe('up');
    expect(await tryLink(server.port, Buffer.alloc(32, 0xcd))).toBe('key rejected');
    await expect.poll(() => refusals('authentication')).toBeGreaterThan(before);
  });

  it('caps connections across threads', async () => {
    const first = await RawSocket.connect(server.url, keyOf('single'));
    const login = async (): Promise<number> => {
      const socket = await RawSocket.open(server.url);
      const { status } = await socket.request(hello(0, keyOf('single')));
      await socket.close();
      return status;
    };
    expect([await login(), await login()]).toEqual([STATUS.RATE_LIMITED, STATUS.RATE_LIMITED]);
    await first.close();
    await expect.poll(login).toBe(STATUS.OK);
    const sockets: RawSocket[] = [];
    for (let n = 0; n < 12; n++) {
      const socket = new RawSocket(server.url, SUBPROTOCOL, from('192.0.9.9'));
      await new Promise((resolve) => socket.socket.on('open', resolve));
      await socket.request(hello(0, keyOf('root')));
      sockets.push(socket);
    }
    expect(await refusedUpgrade(server.url, from('192.0.9.9'))).toContain('429');
    await Promise.all(sockets.map((socket) => socket.close()));
  });

  it('limits the rate of a user across connections and protocols', async () => {
    const socket = await RawSocket.connect(server.url, keyOf('slow'));
    socket.send(...Array.from({ length: 150 }, (_, id) => get(id, 'absent')));
    const limited = (await socket.take(150)).filter(({ status }) => status === STATUS.RATE_LIMITED);
    expect(limited.map(({ id }) => id)).toEqual(Array.from({ length: 50 }, (_, n) => 100 + n));
    const replies = await Promise.all(
      Array.from({ length: 30 }, () => request(server, keyOf('slow'), '/v1/keys/a')),
    );
    expect(replies.find(({ status }) => status === 429)?.headers.get('retry-after')).toBe('1');
    expect(await read(keyOf('root'))).toBe(404);
    await socket.close();
  });

  it('applies denied commands and the size limits of a role', async () => {
    const put = async (key: string, body: string): Promise<number> =>
      (await request(server, keyOf('small'), `/v1/keys/${key}`, { method: 'PUT', body })).status;
    expect([
      await put('12345', '0123456789'),
      await put('123456', ''),
      await put('k', '0123456789a'),
    ]).toEqual([204, 413, 413]);
    expect(
      (await request(server, keyOf('root'), '/cache/restore', { method: 'POST' })).status,
    ).toBe(403);
    const client = connect(server.url, { credentials: keyOf('root') });
    await expect(client.touch('a', 1000)).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await client.close();
    expect([await refusals('size'), await refusals('denied_command')]).toEqual([2, 2]);
  });

  it('backs off an address after failed logins, except for valid keys', async () => {
    const attacker = from('192.0.8.8');
    let guesses = 0;
    await expect.poll(() => read(`wrong${guesses++}`, attacker)).toBe(429);
    expect(await read(keyOf('root'), attacker)).toBe(404);
    expect(await read('wrong', from('192.0.8.9'))).toBe(401);
  });

  it('audits administrative actions, and logs no secret, key or value', async () => {
    await request(server, keyOf('root'), '/cache/backup', { method: 'POST' });
    await read('', basic('secret-typed-as-name:secret-password'));
    await request(server, keyOf('single'), '/v1/keys/secret-key', {
      method: 'PUT',
      body: 'secret-value',
    });
    const socket = await RawSocket.connect(server.url, keyOf('root'));
    await socket.request({ id: 1, opcode: OP_CLEAR });
    await socket.close();
    const lines = [
      { event: 'admin', action: 'backup', user: 'root', outcome: 'succeeded', status: 200 },
      { event: 'admin', action: 'clear', user: 'root', outcome: 'allowed' },
      { event: 'login', user: '-', outcome: 'failed', reason: 'unknown user' },
      { event: 'refusal', action: 'set', user: 'single', rule: 'role' },
    ].map((line) => expect.objectContaining({ ...line, address: '127.0.0.1' }));
    await expect.poll(() => auditLines(server)).toEqual(expect.arrayContaining(lines));
    expect(server.output()).not.toMatch(/secret-|test-key-of|battery/);
  });

  it('reserves no memory for the body of a user that may not write', async () => {
    const puts: ClientRequest[] = [];
    for (let n = 0; n < 20; n++) puts.push(await startPut(server, keyOf('single')));
    const allowed = await startPut(server, keyOf('root'));
    const [reply] = await once(allowed.end(), 'response');
    for (const put of puts) put.destroy();
    expect(reply.resume().statusCode).toBe(204);
  });

  it('refuses a PUT whose key is revoked before its body is complete', async () => {
    const put = await startPut(server, keyOf('slow'));
    const sockets = [
      await RawSocket.connect(server.url, keyOf('slow')),
      await RawSocket.connect(server.url, keyOf('slow')),
    ];
    const [revoked, next] = [hashApiKey(keyOf('slow')), hashApiKey(keyOf('next'))];
    folder.write(`${listener}.yaml`, readFileSync(file, 'utf8').replace(revoked, next));
    // One on each thread.
    await Promise.all(sockets.map(({ closed }) => closed));
    const [reply] = await once(put.end(), 'response');
    expect(reply.resume().statusCode).toBe(401);
  });

  it('ignores a broken file, and applies a repaired one to open connections', async () => {
    const [ann, small] = [
      await RawSocket.connect(server.url, keyOf('ann')),
      await RawSocket.connect(server.url, keyOf('small')),
    ];
    await untilLogged(server, `${file}, line 2`, () =>
      folder.write(`${listener}.yaml`, 'users:\n  ann: {role: []}'),
    );
    expect((await ann.request(set(1, 'a', 'b'))).status).toBe(STATUS.OK);
    folder.write(`${listener}.yaml`, usersFile({ ann: ['reader'] }));
    expect((await small.closed).code).toBe(CLOSE_GOING_AWAY);
    await expect
      .poll(async () => (await ann.request(set(1, 'a', 'b'))).status)
      .toBe(STATUS.FORBIDDEN);
    expect(await read('', { ...basic(`ann:${PASSWORD}`), ...from('192.0.7.7') })).toBe(401);
    await ann.close();
  });
});

it('a key is rotated under load without a failed or repeated call @nightly', async () => {
  const file = join(folder.path, 'rotation.yaml');
  const first = await user(file, 'add app --role writer');
  expect(first).toMatch(/^orlop_[\w-]{43}\n$/);
  expect(readFileSync(file, 'utf8')).not.toContain(first.trim());
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const monitorKey = (await user(file, 'add ops --role monitor')).trim();
  const server = await startServer({ flags: ['--users-file', file] });
  onTestFinished(async () => void (await server.stop()));
  let [key, logins, count, isRunning] = [first.trim(), 0, 0, true];
  const credentials = (): string => {
    logins++;
    return key;
  };
  const client = connect(server.url, { credentials, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  const work = async (): Promise<void> => {
    for (; isRunning; count++) await client.incr('count');
  };
  const load = Promise.all(Array.from({ length: 32 }, work));
  let second = '';
  await untilLogged(server, 'users file reloaded', async () => {
    second = (await user(file, 'rotate app')).trim();
  });
  key = second;
  const retire = ['user', 'rotate', 'app', '--retire-old', '--users-file', file];
  const nodeFlags = ['--url', server.url, '--auth-token', monitorKey, '--timeout', '1m'];
  const refusal = `key ${idOf(first)} of app has 1 open connection;`;
  await expect.poll(() => count).toBeGreaterThan(0);
  expect(await orlop([...retire, ...nodeFlags])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(refusal),
  });
  await user(file, 'rotate app --retire-old --force');
  await expect.poll(() => logins).toBe(2);
  isRunning = false;
  await load;
  expect(await client.incr('count', 0)).toBe(count);
  expect((await request(server, first.trim(), '/v1/keys/count')).status).toBe(401);
  const failure = expect.objectContaining({ event: 'login', key_id: idOf(first) });
  await expect.poll(() => auditLines(server)).toContainEqual(failure);
  await user(file, 'disable app');
  await expect.poll(async () => (await request(server, key, '/v1/keys/count')).status).toBe(401);
  const app = { name: 'app', roles: ['writer'], keys: 1, password: false, disabled: true };
  const [listed] = JSON.parse(await user(file, 'list --json'));
  expect(listed).toEqual({ ...app, api_keys: [{ id: idOf(key) }] });
  await user(file, 'remove app');
  expect(await user(file, 'list --json')).not.toContain('app');
});

it('a broken file stops the start', async () => {
  const file = folder.write('broken.yaml', 'deny:\n  - 10.0.0.0/8\n  - 10.0.0.0/33\n');
  const { code, stderr } = await orlop(['serve', '--port', '0', '--firewall-file', file]);
  expect([code, stderr]).toEqual([
    2,
    expect.stringContaining(`${file}, line 3: deny: must be an address`),
  ]);
});

it.each(nightlyAfterFirst(LISTENER_NAMES))(
  'a client certificate names a user, and can be required: %s',
  async (listener) => {
    const issuer = await makeAuthority();
    const own = writeCertificate(folder.path, 'server', await makeCertificate({ issuer }));
    const tlsOf = async (name: string) => {
      const { cert, key } = await makeCertificate({ issuer, name });
      return { ca: issuer.cert, cert, key };
    };
    const [ann, stranger, none] = [
      await tlsOf('ann'),
      await tlsOf('stranger'),
      { ca: issuer.cert },
    ];
    const flags = [
      ...[...own, '--tls-client-auth', 'required'],
      ...['--tls-ca', folder.write('ca.pem', issuer.cert), '--listener', listener],
      ...[
        '--users-file',
        folder.write('certified.yaml', usersFile({ ann: ['reader'], root: ['admin'] })),
      ],
    ];
    const server = await startServer({ flags, tls: stranger });
    onTestFinished(async () => void (await server.stop()));
    const status = async (tls: ClientTls, path: string, headers = {}): Promise<number> =>
      (await fetchTls(server.httpUrl + path, tls, { headers })).status;
    const root = { authorization: `Bearer ${keyOf('root')}` };
    expect([await status(ann, '/v1/keys/k'), await status(ann, '/metrics')]).toEqual([404, 403]);
    expect(await status(ann, '/v1/keys/k', { origin: 'https://other.example' })).toBe(401);
    expect([await status(stranger, '/metrics'), await status(stranger, '/metrics', root)]).toEqual([
      401, 200,
    ]);
    expect([await status(none, '/metrics', root), await status(none, '/livez')]).toEqual([
      401, 401,
    ]);
    const [named, missing] = [
      connect(server.url, { tls: ann }),
      connect(server.url, { tls: none, token: keyOf('root'), timeoutMs: 500 }),
    ];
    expect(await named.get('k')).toBeUndefined();
    await expect(named.set('k', 'v')).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await expect(missing.get('k')).rejects.toThrow();
    await Promise.all([named.close(), missing.close()]);
  },
);
