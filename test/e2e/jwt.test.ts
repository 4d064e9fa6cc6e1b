/** JSON Web Tokens on a real node. The invalid ones follow RFC 8725. */
import { constants, createHmac, generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import { createServer } from 'node:http';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/index.js';
import { STATUS } from '../../src/protocol/status.js';
import { CLOSE_GOING_AWAY, CLOSE_UNAUTHENTICATED } from '../../src/protocol/wire.js';
import { listenInTest } from '../support/listen.js';
import { orlop } from './support/cli.js';
import { hello, RawSocket, set } from './support/rawSocket.js';
import { auditLines, request, SecretFolder, untilLogged } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const rsa = (modulusLength = 2048) => generateKeyPairSync('rsa', { modulusLength });
const [ISSUER, STRANGER] = [rsa(), rsa()];
const EC = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const jwkOf = (key: KeyObject, kid: string): object => ({ ...key.export({ format: 'jwk' }), kid });
const JWKS = { keys: [jwkOf(ISSUER.publicKey, 'rsa'), jwkOf(EC.publicKey, 'ec')] };
const FLAGS = ['--jwt-issuer', 'https://issuer.example', '--jwt-audience', 'orlop'];

type Signer = (data: Buffer) => Buffer;
const rs =
  (key: KeyObject, hash = 'sha256'): Signer =>
  (data) =>
    sign(hash, data, key);
const hs =
  (secret: string): Signer =>
  (data) =>
    createHmac('sha256', secret).update(data).digest();
const es: Signer = (data) =>
  sign('sha256', data, { key: EC.privateKey, dsaEncoding: 'ieee-p1363' });
const encode = (part: unknown): string => Buffer.from(JSON.stringify(part)).toString('base64url');
const inSeconds = (seconds: number): number => Math.floor(Date.now() / 1000) + seconds;

function signed(head: string, payload: string, signer = rs(ISSUER.privateKey)): string {
  return `${head}.${payload}.${signer(Buffer.from(`${head}.${payload}`)).toString('base64url')}`;
}

function jwt(claims: object = {}, header: object = {}, signer?: Signer): string {
  const valid = {
    iss: FLAGS[1],
    aud: 'orlop',
    sub: 'app',
    exp: inSeconds(3600),
    roles: ['writer'],
  };
  return signed(
    encode({ alg: 'RS256', kid: 'rsa', ...header }),
    encode({ ...valid, ...claims }),
    signer,
  );
}

const [HEAD = '', PAYLOAD = '', SIGNATURE = ''] = jwt().split('.');
const PUBLIC_PEM = String(ISSUER.publicKey.export({ type: 'spki', format: 'pem' }));
const pss: Signer = (data) =>
  sign('sha256', data, {
    key: ISSUER.privateKey,
    padding: constants.RSA_PKCS1_PSS_PADDING,
    saltLength: 32,
  });

const INVALID: Readonly<Record<string, string>> = {
  'alg none': jwt({}, { alg: 'none' }, () => Buffer.alloc(0)),
  'alg none with a signature': jwt({}, { alg: 'none' }),
  'alg in another case': jwt({}, { alg: 'rs256' }),
  'no alg': jwt({}, { alg: undefined }),
  'HMAC with the public key as its secret': jwt({}, { alg: 'HS256' }, hs(PUBLIC_PEM)),
  'RS512, which is not allowed': jwt({}, { alg: 'RS512' }, rs(ISSUER.privateKey, 'sha512')),
  'PS256, which is not allowed': jwt({}, { alg: 'PS256' }, pss),
  'an algorithm that does not fit the key': jwt({}, { alg: 'ES256' }, es),
  'an ECDSA signature of zeros': jwt({}, { alg: 'ES256', kid: 'ec' }, () => Buffer.alloc(64)),
  'an ECDSA signature in DER': jwt({}, { alg: 'ES256', kid: 'ec' }, rs(EC.privateKey)),
  'another key': jwt({}, {}, rs(STRANGER.privateKey)),
  'an unknown key id': jwt({}, { kid: 'other' }),
  'its own key in the header': jwt(
    {},
    { jwk: jwkOf(STRANGER.publicKey, 'rsa') },
    rs(STRANGER.privateKey),
  ),
  'its own key URL': jwt({}, { jku: 'http://127.0.0.1:1/keys' }, rs(STRANGER.privateKey)),
  'a changed payload': `${HEAD}.${jwt({ roles: ['admin'] }).split('.')[1]}.${SIGNATURE}`,
  'a changed header': `${encode({ alg: 'RS256' })}.${PAYLOAD}.${SIGNATURE}`,
  'a truncated signature': `${HEAD}.${PAYLOAD}.${SIGNATURE.slice(0, -4)}`,
  'no signature': `${HEAD}.${PAYLOAD}`,
  'five parts, like an encrypted token': `${HEAD}.${PAYLOAD}.${SIGNATURE}.AA.AA`,
  'an unknown critical header': jwt({}, { crit: ['x'], x: 1 }),
  'an unencoded payload': jwt({}, { crit: ['b64'], b64: false }),
  'the type of a logout token': jwt({}, { typ: 'logout+jwt' }),
  'an expiry in the past': jwt({ exp: inSeconds(-60) }),
  'an expiry within the clock tolerance': jwt({ exp: inSeconds(0) }),
  'no expiry': jwt({ exp: undefined }),
  'an expiry as text': jwt({ exp: `${inSeconds(3600)}` }),
  'a start in the future': jwt({ nbf: inSeconds(3000) }),
  'a start as text': jwt({ nbf: 'now' }),
  'another issuer': jwt({ iss: 'https://issuer.example/' }),
  'no issuer': jwt({ iss: undefined }),
  'another audience': jwt({ aud: 'orlop2' }),
  'a list of other audiences': jwt({ aud: ['a', 'b'] }),
  'no audience': jwt({ aud: undefined }),
  'no subject': jwt({ sub: undefined }),
  'a subject that is not text': jwt({ sub: 7 }),
  'the subject of a disabled user': jwt({ sub: 'former' }),
  'a list as payload': signed(HEAD, encode([])),
  'a payload in UTF-16': signed(
    HEAD,
    Buffer.from(Buffer.from(PAYLOAD, 'base64url').toString(), 'utf16le').toString('base64url'),
  ),
  'a header that is not JSON': signed('AAAA', PAYLOAD),
  'more than 12 KiB': jwt({ padding: 'x'.repeat(10_000) }),
};

const USERS = {
  users: { former: { roles: [], disabled: true } },
  roles: { 'write:cache': [{ allow: ['write'] }], 'orlop/write': [{ allow: ['write'] }] },
};

const folder = new SecretFolder();
let server: TestServer;

beforeAll(async () => {
  const users = folder.write('users.yaml', JSON.stringify(USERS));
  const keys = folder.write('keys.json', JSON.stringify(JWKS));
  const files = ['--jwt-key-file', keys, '--users-file', users];
  server = await startServer({ flags: [...FLAGS, ...files, '--jwt-client-ids', 'shop, billing'] });
});

afterAll(async () => {
  await server.stop();
});

const put = async (node: TestServer, token: string): Promise<number> =>
  (await request(node, token, '/v1/keys/k', { method: 'PUT', body: 'v' })).status;

it('a valid token has the roles of its claim', async () => {
  expect(await put(server, jwt())).toBe(204);
  expect(
    await put(
      server,
      jwt(
        { aud: ['x', 'orlop'], roles: 'x writer' },
        { alg: 'ES256', kid: 'ec', typ: 'at+jwt' },
        es,
      ),
    ),
  ).toBe(204);
  expect(await put(server, jwt({ roles: ['reader', 'constructor'] }))).toBe(403);
  expect(await put(server, jwt({ roles: undefined }))).toBe(403);
});

it.each(Object.entries(INVALID))('a token with %s gets the generic refusal', async (_, token) => {
  const [reply, wrong] = await Promise.all(
    [token, 'wrong'].map((one) => request(server, one, '/v1/keys/k')),
  );
  expect([reply?.status, reply?.text]).toEqual([401, wrong?.text]);
  const socket = await RawSocket.open(server.url);
  expect((await socket.request(hello(0, token))).status).toBe(STATUS.UNAUTHENTICATED);
  expect(await socket.closed).toEqual({
    code: CLOSE_UNAUTHENTICATED,
    reason: 'authentication failed',
  });
});

// These are hosted services without versions, so the titles have a year.
it.each([
  ['Auth0 (2026) has a bar in subjects, and a colon in permissions', 'auth0|123', 'write:cache'],
  ['Kubernetes 1.34 has colons in subjects', 'system:serviceaccount:shop:web', 'writer'],
])('%s, and such a subject can be blocked', async (_, sub, role) => {
  const token = jwt({ sub, roles: [role] });
  expect(await put(server, token)).toBe(204);
  const block = ['user', 'block', sub, '--users-file', `${folder.path}/users.yaml`];
  expect(await orlop(block)).toMatchObject({ code: 0 });
  await expect.poll(() => put(server, token)).toBe(401);
});

it('Amazon Cognito (2026) has client_id and no aud in access tokens', async () => {
  const claims = { aud: undefined, token_use: 'access', roles: 'orlop/write' };
  expect(await put(server, jwt({ ...claims, client_id: 'billing' }))).toBe(204);
  for (const other of [
    { client_id: 'other' },
    { client_id: 'shop', aud: 'other' },
    { aud: 'shop' },
  ])
    expect(await put(server, jwt({ ...claims, ...other }))).toBe(401);
});

it('the audit log says why a login failed, without the token', async () => {
  const line = { event: 'login', reason: 'JWT: invalid claim aud', address: '127.0.0.1' };
  await put(server, INVALID['another audience'] ?? '');
  await expect.poll(() => auditLines(server)).toContainEqual(expect.objectContaining(line));
  for (const part of [PAYLOAD, SIGNATURE]) expect(server.output()).not.toContain(part.slice(0, 40));
});

it('an expired token ends its connection, and a client with fresh ones loses no call', async () => {
  let logins = 0;
  const exp = inSeconds(4);
  const client = connect(server.url, {
    timeoutMs: 60_000,
    // The first token is returned until it has expired, so that the client has to reconnect.
    credentials: async () => jwt(inSeconds(0) < exp ? { exp } : {}),
    onEvent: ({ type }) => type === 'connected' && logins++,
  });
  onTestFinished(() => client.close());
  const token = jwt({ exp: inSeconds(4) });
  const socket = await RawSocket.connect(server.url, token);
  let count = 0;
  for (; logins < 2 && inSeconds(0) < exp + 3; count += 20)
    await Promise.all(Array.from({ length: 20 }, () => client.incr('n')));
  expect(await client.incr('n', 0)).toBe(count);
  // On a very slow machine, the token may expire before the login.
  expect([CLOSE_GOING_AWAY, CLOSE_UNAUTHENTICATED]).toContain((await socket.closed).code);
  expect(await put(server, token)).toBe(401);
});

it('another HELLO of the same user replaces the login, and a refusal keeps it', async () => {
  const socket = await RawSocket.connect(server.url, jwt({ roles: ['reader'] }));
  onTestFinished(async () => void (await socket.close()));
  for (const token of [jwt({ sub: 'other' }), jwt({ exp: inSeconds(-60) }), '']) {
    expect((await socket.request(hello(2, token))).status).toBe(STATUS.UNAUTHENTICATED);
    expect((await socket.request(set(3, 'renewed', 'v'))).status).toBe(STATUS.FORBIDDEN);
  }
  const { body } = await socket.request(hello(4, jwt({ exp: inSeconds(7200) })));
  expect(JSON.parse(Buffer.from(body).toString()).expiresInMs).toBeGreaterThan(3_600_000);
  expect((await socket.request(set(5, 'renewed', 'v'))).status).toBe(STATUS.OK);
});

it('a key that is removed from the file ends its connections and cached logins', async () => {
  const token = jwt();
  const socket = await RawSocket.connect(server.url, token);
  const pem = String(STRANGER.publicKey.export({ type: 'spki', format: 'pem' }));
  await untilLogged(server, 'JWT key file reloaded', () => folder.write('keys.json', pem));
  expect((await socket.closed).code).toBe(CLOSE_GOING_AWAY);
  expect(await put(server, token)).toBe(401);
  expect(await put(server, jwt({}, {}, rs(STRANGER.privateKey)))).toBe(204);
});

it('keys from a URL are cached, and an outage is not reported as a wrong token', async () => {
  let [fetches, status] = [0, 500];
  const provider = createServer((_, response) => {
    fetches++;
    response.writeHead(status).end(JSON.stringify(JWKS));
  });
  const url = `http://127.0.0.1:${await listenInTest(provider)}/keys`;
  const node = await startServer({
    flags: [...FLAGS, '--jwt-jwks-url', url, '--jwt-roles-claim', 'realm.roles', '--threads', '1'],
  });
  onTestFinished(async () => void (await node.stop()));
  const tokenOf = (sub: string): string => jwt({ sub, roles: [], realm: { roles: ['writer'] } });
  expect(await put(node, tokenOf('a'))).toBe(503);
  const reason = 'cannot read jwt-jwks-url: HTTP status 500';
  await expect.poll(() => auditLines(node)).toContainEqual(expect.objectContaining({ reason }));
  [fetches, status] = [0, 200];
  await expect.poll(() => put(node, tokenOf('a'))).toBe(204);
  for (const sub of 'abc') expect(await put(node, tokenOf(sub))).toBe(204);
  expect(fetches).toBe(1);
  expect(await put(node, INVALID['another key'] ?? '')).toBe(401);
});
