/**
 * The JSON routes, CORS and the OpenAPI document, on two nodes with different listeners. Every
 * response is validated against the document. The tests run in order.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get as httpGet } from 'node:http';
import { connect as connectTcp } from 'node:net';
import { dirname, join } from 'node:path';
import { json as readJson } from 'node:stream/consumers';
import { Validator } from '@seriousme/openapi-schema-validator';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { HTTP_ROUTES, RESP_MEDIA_TYPE } from '../../src/protocol/http/httpRoutes.js';
import type { OpenApiDocument } from '../../src/protocol/http/openApi.js';
import {
  ENCODING_JSON,
  ENCODING_UTF8,
  LEVEL_ALL,
  OP_SET,
  SUBPROTOCOL,
} from '../../src/protocol/wire.js';
import { TAGS } from '../../src/server/http/openApi/endpoints.js';
import { openLoadingServer } from '../../src/server/listeners/loadingServer.js';
import { waitFor } from '../support/waitFor.js';
import { ApiChecker } from './support/apiChecker.js';
import { NEAREST } from './support/httpRequest.js';
import { LISTENER_NAMES } from './support/listeners.js';
import { RawSocket } from './support/rawSocket.js';
import { keyOf, request, SecretFolder, usersFile } from './support/security.js';
import type { TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';
import { TestCluster } from './support/testCluster.js';

const ORIGIN = 'https://app.example.com';
const MAX_VALUE_BYTES = 256 * 1024;
const VERSION = expect.stringMatching(/^\d+$/);
const ALL = { 'orlop-level': 'all' };

const folder = new SecretFolder();
let cluster: TestCluster;
let a: TestServer;
let b: TestServer;
let document: OpenApiDocument;
let checker: ApiChecker;

interface Options {
  readonly headers?: Record<string, string>;
  readonly to?: TestServer;
}

/** `line` is a method and a path. A body is sent as JSON; a string or bytes, unchanged. */
async function api(line: string, given?: unknown, { headers, to = a }: Options = {}) {
  const [method = '', path = ''] = line.split(' ');
  const isRaw = typeof given === 'string' || given instanceof Uint8Array;
  const response = await fetch(to.httpUrl + path, {
    method,
    headers: {
      authorization: `Bearer ${keyOf('ada')}`,
      'content-type': 'application/json',
      ...headers,
    },
    body: isRaw ? (given as BodyInit) : (JSON.stringify(given) ?? null),
    redirect: 'manual',
  });
  const bytes = Buffer.from(await response.arrayBuffer());
  // The checker has validated the shape.
  const body = checker.check(method, path, response, bytes) as ReturnType<typeof JSON.parse>;
  return { status: response.status, headers: response.headers, body, text: `${bytes}` };
}

async function batch(kind: string, items: object[], options: Options = { headers: ALL }) {
  return (await api(`POST /v1/batch/${kind}`, { items }, options)).body.results;
}

const text = (data: string) => ({ encoding: 'text', data });
const codesOf = (results: { code: string }[]): string[] => results.map(({ code }) => code);

beforeAll(async () => {
  const users = folder.write('users.yaml', usersFile({ ada: ['admin'] }));
  const flags = (name: string, n: number): string[] => [
    ...['--users-file', users, '--cluster-key', 'ab'.repeat(32), '--partitioner', 'range'],
    ...['--listener', LISTENER_NAMES[n] ?? 'portable', '--cors-origins', `http://x.test,${ORIGIN}`],
    ...['--data-dir', join(dirname(users), name), '--tier', 'ssd:256mb', '--memory', '64mb'],
    ...['--max-value', `${MAX_VALUE_BYTES}`, '--slowlog-threshold', '0ms', '--strong-shards', '1'],
  ];
  cluster = await TestCluster.prepare(flags, 2);
  [a, b] = await Promise.all([cluster.launch(0), cluster.launch(1)]);
  await cluster.waitUntilReady();
  document = JSON.parse((await request(a, '', '/openapi.json')).text);
  checker = new ApiChecker(document);
  await waitFor(async () => {
    expect((await api('GET /cache/cluster/status')).body).toMatchObject({
      health: { overall: 'healthy' },
      replication: { copies: 2 },
      shards: [{ voters: [expect.any(String), expect.any(String)] }],
    });
  });
});

afterAll(() => cluster?.stop());

describe('/openapi.json', () => {
  it('is valid OpenAPI 3.1', async () => {
    const validator = new Validator();
    expect(await validator.validate({ ...structuredClone(document) })).toEqual({ valid: true });
    expect(validator.version).toBe('3.1');
  });

  it('describes exactly the routes, each with an id of its own', () => {
    const routes = HTTP_ROUTES.map(({ method, path }) => `${method} ${path}`).sort();
    const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([name, it]) => [
        `${name.toUpperCase()} ${path}`,
        it.operationId,
      ]),
    );
    expect(operations.map(([label]) => label).sort()).toEqual(routes);
    expect(TAGS.flatMap(({ endpoints }) => Object.keys(endpoints)).sort()).toEqual(
      HTTP_ROUTES.map(({ id }) => id).sort(),
    );
    expect(new Set(operations.map(([, id]) => id)).size).toBe(routes.length);
  });

  it('has only fields in snake_case', () => {
    const names: string[] = [];
    JSON.stringify(document, (name, value) => {
      if (name === 'properties') names.push(...Object.keys(value));
      return value;
    });
    expect(names).toContain('on_success');
    expect(names.filter((name) => !/^[a-z][a-z\d]*(_[a-z\d]+)*$/.test(name))).toEqual([]);
  });

  it('does not make an I/O thread load zod when it starts', () => {
    const loaded = new Set([packageFile('dist', 'workers', 'io.js')]);
    for (const file of loaded) {
      const source = file.endsWith('.js') ? readFileSync(file, 'utf8') : '';
      for (const [, name = ''] of source.matchAll(/^(?:import|export) .* from "(.+)";$/gm))
        loaded.add(name.startsWith('.') ? join(dirname(file), name) : name);
    }
    expect(loaded).toContain(packageFile('dist', 'src', 'server', 'http', 'keyRoutes.js'));
    expect(loaded).not.toContain('zod');
  });
});

describe('a counter', () => {
  it('has 64 bits, and a TTL from its creation', async () => {
    const first = await api('POST /v1/counters/n', {
      initial: '9007199254740992',
      ttl_ms: 600_000,
    });
    expect(first.body).toEqual({
      value: '9007199254740993',
      version: VERSION,
      ttl_ms: expect.any(Number),
    });
    expect((await api('POST /v1/counters/n', { delta: -3 }, { to: b })).body.value).toBe(
      '9007199254740990',
    );
    expect((await api('POST /v1/counters/n')).body.value).toBe('9007199254740991');
  });

  it.each([
    [409, 'OVERFLOW', 'n', { delta: '9223372036854775807' }],
    [400, 'BAD_REQUEST', 'n', { delta: '9223372036854775808' }],
    [400, 'BAD_REQUEST', 'n', { delta: 2 ** 53 }],
    [400, 'BAD_REQUEST', 'n', { ttlMs: 1 }],
    [400, 'BAD_REQUEST', '', {}],
    [404, 'NOT_FOUND', 'absent', { if_present: true }],
  ])('fails with %i %s (%#)', async (status, code, key, body) => {
    expect((await api(`POST /v1/counters/${key}`, body)).body).toMatchObject({ status, code });
  });
});

describe('a batch', () => {
  it('carries every encoding and binary keys', async () => {
    const values = [
      text('grüß "dich"\n'),
      { encoding: 'json', data: { camelCase: [null] } },
      { encoding: 'json', data: null },
      { encoding: 'bytes', base64: 'AP8=' },
      { encoding: 'msgpack', base64: 'kQE=' },
      { encoding: 'protobuf', base64: 'CAE=', type_name: 'shop.Item' },
      { encoding: 'custom', base64: '', type_name: 'csv' },
    ];
    const keys = values.map((_, n) => ({ key_base64: btoa(`bin\xff${n}`) }));
    const written = await batch(
      'set',
      keys.map((key, n) => ({ ...key, value: values[n] })),
    );
    expect(await batch('get', keys, { to: b })).toEqual(
      values.map((value, n) => ({ code: 'OK', value, version: written[n].version })),
    );
    const listed: object[] = [];
    for (let cursor = ''; cursor !== null; ) {
      const { body } = await api(`GET /v1/keys?prefix=bin&cursor=${cursor}`);
      listed.push(...body.keys);
      cursor = body.cursor;
    }
    expect(codesOf(await batch('delete', listed))).toEqual(values.map(() => 'OK'));
    expect(codesOf(await batch('get', keys))).toEqual(values.map(() => 'NOT_FOUND'));
  });

  it('has a result for each item', async () => {
    const [key, value] = ['each', text('1')];
    const [{ version }] = await batch('set', [{ key, value, ttl_ms: 600_000 }]);
    const results = await batch('set', [
      { key, value, if_absent: true },
      { key: 'absent', value, if_present: true },
      { key, value, if_version: version, keep_ttl: true },
      { key, value, if_version: version },
      { key: '', value },
      { key: 'x'.repeat(70_000), value },
      { key, value, ttl_ms: 0 },
      { key, value: { encoding: 'json', base64: btoa('{') } },
      { key, value: text('x'.repeat(MAX_VALUE_BYTES + 1)) },
    ]);
    expect(codesOf(results)).toEqual([
      ...['EXISTS', 'NOT_FOUND', 'OK', 'VERSION_MISMATCH'],
      ...['BAD_REQUEST', 'BAD_REQUEST', 'BAD_REQUEST', 'BAD_REQUEST', 'TOO_LARGE'],
    ]);
    expect(await batch('get', [{ key }])).toMatchObject([{ value, ttl_ms: expect.any(Number) }]);
    expect(await batch('get', [])).toEqual([]);
  });

  it('takes part in a read-your-writes session', async () => {
    const items = [{ key: 'session', value: text('mine') }];
    const written = await api(
      'POST /v1/batch/set',
      { items },
      { headers: { 'orlop-session': 'new' } },
    );
    const headers = { 'orlop-session': written.headers.get('orlop-session') ?? '' };
    const empty = await api(
      'POST /v1/batch/get',
      { items: [] },
      { headers: { 'orlop-session': 'new' } },
    );
    expect(headers['orlop-session']).not.toBe(empty.headers.get('orlop-session'));
    expect(await batch('get', [{ key: 'session' }], { headers, to: b })).toMatchObject([
      { value: text('mine') },
    ]);
  });

  it('returns a document verbatim, and a malformed value as bytes', async () => {
    const socket = await RawSocket.connect(a.url, keyOf('ada'));
    const stored = [
      { key: 'exact', encoding: ENCODING_JSON, value: '[12345678901234567890]' },
      { key: 'forged', encoding: ENCODING_JSON, value: '1}},{"code":"OK","value":{"data":1' },
      { key: 'latin', encoding: ENCODING_UTF8, value: Uint8Array.of(0xff) },
    ];
    for (const item of stored)
      await socket.request({ id: 1, opcode: OP_SET, level: LEVEL_ALL, ...item });
    await socket.close();
    const reply = await api('POST /v1/batch/get', { items: stored.map(({ key }) => ({ key })) });
    expect(reply.text).toContain('[12345678901234567890]');
    expect(reply.body.results).toMatchObject(
      ['json', 'bytes', 'bytes'].map((encoding) => ({ value: { encoding } })),
    );
  });

  it.each(['x', '\0'])('limits the size of its response (%j)', async (character) => {
    const headers = { 'content-type': 'text/plain', ...ALL };
    await api('PUT /v1/keys/large', character.repeat(MAX_VALUE_BYTES / 4), { headers });
    const reply = await api('POST /v1/batch/get', { items: Array(200).fill({ key: 'large' }) });
    expect(new Set(codesOf(reply.body.results))).toEqual(new Set(['OK', 'TOO_LARGE']));
    expect(reply.text.length).toBeLessThan(10 * MAX_VALUE_BYTES);
  });
});

describe('bad input', () => {
  const setting = (value: string) =>
    `{"items":[{"key":"good","value":{"encoding":"text","data":""}},{"key":"k","value":${value}}]}`;
  const json = (data: string) => setting(`{"encoding":"json","data":${data}}`);
  it.each([
    ['is not JSON', '{"items":['],
    ['is not UTF-8', Buffer.from('{"\xff":1}', 'latin1')],
    ['items: ', ''],
    ['expected object', 'null'],
    ['items: must have at most', `{"items":[${'0,'.repeat(200_000)}0]}`],
    ['at most 1000', { items: Array(1001).fill({ key: 'good', value: text('') }) }],
    ['Unrecognized key', { items: [], ['x'.repeat(100_000)]: 1 }],
    ['needs a key', { items: [{ value: text('') }] }],
    ['items[0].key: has a lone surrogate', { items: [{ key: '\ud800', value: text('') }] }],
    ['items[0].if_version', { items: [{ key: 'k', value: text(''), if_version: 'x' }] }],
    ['items[1].value', setting('{"encoding":"json"}')],
    ['padded base64', setting('{"encoding":"bytes","base64":"a b"}')],
    ['beyond 2^53', json('1e30')],
    ['nested too deeply', json(`${'['.repeat(100_000)}${']'.repeat(100_000)}`)],
  ])('gets 400 "%s", and changes nothing', async (detail, body) => {
    for (const to of [a, b]) {
      const reply = await api('POST /v1/batch/set', body, { to });
      expect(reply.body).toMatchObject({ status: 400, detail: expect.stringContaining(detail) });
      expect(reply.text.length).toBeLessThan(500);
    }
    expect(codesOf(await batch('get', [{ key: 'good' }]))).toEqual(['NOT_FOUND']);
  });

  it('gets 413 for a large body, and 400 for a content type that any page can send', async () => {
    expect((await api('POST /v1/batch/get', ' '.repeat(20 * MAX_VALUE_BYTES))).status).toBe(413);
    const headers = { 'content-type': 'text/plain' };
    expect((await api('POST /v1/clear', {}, { headers })).status).toBe(400);
  });

  it('of clients that stop sending or never read does not affect others', async () => {
    const body = JSON.stringify({ items: Array(200).fill({ key: 'large' }) });
    const whole =
      `POST /v1/batch/get HTTP/1.1\r\nhost: a\r\nauthorization: Bearer ${keyOf('ada')}\r\n` +
      `content-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
    for (const to of [a, b]) {
      const sockets = [whole.slice(0, -1), whole, whole.repeat(50)].map((sent) => {
        const socket = connectTcp(Number(new URL(to.httpUrl).port), '127.0.0.1').pause();
        socket.on('error', () => {}).write(sent);
        return socket;
      });
      await Promise.all(sockets.map((socket) => once(socket, 'connect')));
      expect(codesOf(await batch('get', [{ key: 'each' }], { to }))).toEqual(['OK']);
      for (const socket of sockets) socket.resetAndDestroy();
      expect(codesOf(await batch('get', [{ key: 'each' }], { to }))).toEqual(['OK']);
    }
  });
});

it('an error is problem details, whose status is that of the response', async () => {
  const { headers, body } = await api('DELETE /v1/keys/absent', undefined, {
    headers: { 'if-match': '*' },
  });
  expect(headers.get('content-type')).toBe('application/problem+json');
  expect(body).toEqual({
    type: 'urn:orlop:problem:NOT_FOUND',
    title: 'Not found',
    status: 412,
    detail: 'key not found',
    code: 'NOT_FOUND',
  });
  const codes = [
    await api('GET /v1/stats', undefined, { headers: { authorization: '' } }),
    await api('GET /v1/keys?cursor=x'),
    await api('POST /cache/restore', 'damaged'),
    await api('POST /cache/cluster/nodes', { id: 'a', weight: 1, extra: 1 }),
    await api('DELETE /cache/cluster/nodes/absent'),
  ].map((reply) => reply.body.code);
  expect(codes).toEqual([
    'UNAUTHENTICATED',
    'BAD_REQUEST',
    'BAD_REQUEST',
    'BAD_REQUEST',
    'NOT_FOUND',
  ]);
});

it('a refused WebSocket upgrade gets problem details, also while the node loads', async () => {
  const loading = await openLoadingServer('127.0.0.1', 0, () => ({ pass: 1, share: 0.5 }));
  onTestFinished(() => loading.close());
  const refusal = async (url: string): Promise<unknown> => {
    const headers = {
      connection: 'upgrade',
      upgrade: 'websocket',
      'sec-websocket-protocol': SUBPROTOCOL,
    };
    const [response] = await once(httpGet(`${url}/v1`, { headers }), 'response');
    expect(response.headers['content-type']).toBe('application/problem+json');
    return readJson(response);
  };
  expect(await refusal(`http://127.0.0.1:${loading.port}`)).toMatchObject({
    code: 'LOADING',
    percent: 50,
  });
  // The handshake has no key.
  expect(await refusal(b.httpUrl)).toMatchObject({ status: 400, code: 'BAD_REQUEST' });
});

describe('CORS', () => {
  const corsOf = ({ headers }: { headers: Headers }) =>
    Object.fromEntries([...headers].filter(([name]) => /^(access-control|vary)/.test(name)));
  const preflight = (server: TestServer, origin: string) =>
    request(server, '', '/v1/keys/k', {
      method: 'OPTIONS',
      headers: { origin, 'access-control-request-method': 'PUT' },
    });

  it('lets a listed origin send requests, and read responses, errors and streams', async () => {
    for (const to of [a, b]) {
      const reply = await preflight(to, ORIGIN);
      expect([reply.status, corsOf(reply)]).toMatchObject([
        204,
        {
          'access-control-allow-origin': ORIGIN,
          'access-control-allow-methods': expect.stringContaining('PUT'),
          'access-control-allow-headers': expect.stringContaining('authorization'),
        },
      ]);
      for (const line of [
        'GET /v1/keys/each',
        'GET /v1/keys/absent',
        'POST /cache/backup?scope=node',
      ]) {
        expect(corsOf(await api(line, undefined, { to, headers: { origin: ORIGIN } }))).toEqual({
          'access-control-allow-origin': ORIGIN,
          'access-control-expose-headers': expect.stringContaining('etag'),
          vary: 'origin',
        });
      }
    }
  });

  it.each([`${ORIGIN}.evil.test`, 'http://app.example.com', 'null'])(
    'allows nothing to %s',
    async (origin) => {
      expect(corsOf(await preflight(a, origin))).toEqual({ vary: 'origin' });
      expect(corsOf(await api('GET /v1/keys/each', undefined, { headers: { origin } }))).toEqual({
        vary: 'origin',
      });
    },
  );

  it('exempts only listed origins from the checks of a node without a token', async () => {
    const server = await startTemporaryServer({
      flags: ['--cors-origins', ORIGIN, '--threads', '0'],
    });
    const statusFor = async (origin: string): Promise<number> =>
      (await request(server, '', '/v1/whoami', { headers: { origin } })).status;
    expect([await statusFor(ORIGIN), await statusFor('https://other.test')]).toEqual([200, 403]);
  });
});

it('a PUT can keep the TTL, and a clear reaches all nodes', async () => {
  await api('PUT /v1/keys/each?ttl=keep', 2, { headers: ALL });
  expect((await api('GET /v1/meta/each')).body.ttl_ms).toBeGreaterThan(0);
  expect((await api('POST /v1/clear', {})).status).toBe(204);
  const statusOn = async (to: TestServer) =>
    (await api('GET /v1/keys/each', undefined, { to, headers: NEAREST })).status;
  expect(await statusOn(a)).toBe(404);
  await expect.poll(() => statusOn(b)).toBe(404);
});

it('a lease is renewed, released or filled, and then gives the value', async () => {
  for (const methods of [['PATCH', 'DELETE'], ['PUT']]) {
    const { headers } = await api('POST /v1/leases/lease', {});
    const options = { headers: { 'if-match': headers.get('etag') ?? '' } };
    for (const method of methods) {
      const body = method === 'PUT' ? [1] : undefined;
      expect((await api(`${method} /v1/leases/lease`, body, options)).status).toBe(204);
    }
  }
  expect((await api('POST /v1/leases/lease', { wait: true })).body).toEqual([1]);
});

/**
 * No member is left to remove, no remote cluster is set, and ranges cannot be unsharded. Other
 * changes have the same schemas.
 */
const ROUTES_WITHOUT_SUCCESS = [
  'DELETE /cache/cluster/nodes/{id}',
  'POST /cache/cluster/follow',
  'POST /cache/cluster/unshard',
];

it('every route responds as the document says', async () => {
  // A busy machine can cause an election, or delay a topology change.
  const succeed = (line: string, body?: unknown) =>
    waitFor(async () => {
      const reply = await api(line, body);
      expect(reply.status, `${line}: ${reply.text}`).toBeLessThan(400);
      return reply;
    });
  for (const space of ['keys', 'strong/keys', 'siblings'])
    await succeed(`PUT /v1/${space}/${space}`, [1]);
  await succeed('PATCH /v1/keys/keys?ttl=1h');
  await succeed('POST /v1/collections/collections', { type: 'set', put: { value: 'member' } });
  await succeed('GET /v1/keys?details=true');
  const owner = 'o'.repeat(16);
  await succeed('POST /v1/strong/locks/acquire/lock', { owner });
  await succeed('POST /v1/strong/locks/renew/lock', { owner, ttl_ms: 60_000 });
  await succeed('POST /v1/strong/locks/release/lock', { owner });
  await succeed('POST /v1/strong/txn', {
    on_success: [
      { op: 'set', key: 'k', base64: '', encoding: 'custom', type_name: 'csv', ttl: '1h' },
      { op: 'set', key: 'k', base64: '', encoding: 'custom', type_name: 'csv', keep_ttl: true },
      { op: 'get', key: 'k' },
    ],
  });
  const resp = { headers: { 'content-type': RESP_MEDIA_TYPE } };
  expect((await api('POST /v1/commands', Buffer.from('PING\n'), resp)).text).toBe('+PONG\r\n');
  const consume =
    'XADD stream 1 f v\nXGROUP CREATE stream g 0\nXREADGROUP GROUP g c STREAMS stream >\n';
  expect((await api('POST /v1/commands', Buffer.from(consume), resp)).text).toContain('1-0');
  const gets = HTTP_ROUTES.filter(({ method }) => method === 'GET').map(({ path }) =>
    path
      .replace('{file}', 'index.html')
      .replace('meta/{key}', 'meta/keys')
      .replace('groups/{key}', 'groups/stream')
      .replace('pending/{key}', 'pending/stream?group=g')
      .replace(/v1\/(.*)\/\{key\}/, 'v1/$1/$1'),
  );
  for (const path of gets) await succeed(`GET ${path}`);
  const { context } = (await api('GET /v1/siblings/siblings')).body;
  await succeed(`DELETE /v1/siblings/siblings?context=${context}`);
  for (const space of ['keys', 'strong/keys']) await api(`DELETE /v1/${space}/${space}`);
  await succeed('POST /cache/restore', (await succeed('POST /cache/backup?plain=true')).body);
  await succeed('POST /cache/partitioning', { split: 'm' });
  await succeed('POST /cache/cluster/raise-version', {});
  await succeed('POST /cache/cluster/lease', { lease_ms: 3_000 });
  expect((await api('POST /cache/cluster/lease', { lease_ms: 1_000 })).status).toBe(400);
  await succeed('POST /cache/cluster/promote', { databases: [2] });
  await succeed('POST /cache/cluster/replicas', { replicas: 4 });
  expect((await api('POST /cache/cluster/replicas', { replicas: 8 })).status).toBe(400);
  expect((await api('POST /cache/cluster/unshard', { databases: [16] })).status).toBe(400);
  expect((await api('POST /cache/cluster/unshard', { databases: [2] })).text).toMatch('range');
  await succeed('POST /cache/cluster/shard', { databases: [2] });
  await succeed('POST /cache/cluster/rebalance', {});
  await succeed('POST /cache/cluster/rebalance', { rate: 1024 * 1024 });
  await succeed('POST /v1/settings', { settings: { 'slowlog-threshold': '1s' } });
  await succeed('GET /v1/diagnostics/config');
  await succeed('POST /cache/cluster/nodes', { id: 'b', weight: 2 });
  await succeed('GET /cache/partitioning');
  // Only the loss of the casting vote needs a recovery. The requests go to the survivor.
  const holder = (await succeed('GET /cache/cluster/status')).body.replication.casting_vote;
  if (holder === 'a') [a, b] = [b, a];
  await b.stop('SIGKILL');
  await succeed('POST /cache/cluster/recover', { lost: [holder] });
  await succeed('GET /cache/cluster/status');
  await succeed('POST /cache/cluster/reset-shard', { shard: 0, confirm: [0] });
  const left = HTTP_ROUTES.map(({ method, path }) => `${method} ${path}`).filter(
    (it) => !checker.succeeded.has(it),
  );
  expect(left).toEqual(ROUTES_WITHOUT_SUCCESS);
});
