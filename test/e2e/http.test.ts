import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { connect } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connect as connectClient } from '../../src/client/index.js';
import { ENCODING_MSGPACK, OP_SET } from '../../src/protocol/wire.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { LISTENERS, SLOW_SUITE_LISTENERS } from './support/listeners.js';
import { get, RawSocket } from './support/rawSocket.js';
import { startServer, type TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';

interface HttpResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: Buffer;
}

interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
}

/** Sends a request verbatim. `fetch` normalises paths and rejects unusual methods. */
function send(
  server: TestServer,
  path: string,
  requestOptions: RequestOptions = {},
): Promise<HttpResponse> {
  const { method = 'GET', headers = {}, body } = requestOptions;
  return new Promise((resolve, reject) => {
    const options = { host: '127.0.0.1', port: server.port, path, method, headers, agent: false };
    const outgoing = httpRequest(options, (incoming) => {
      const chunks: Buffer[] = [];
      incoming.on('data', (chunk: Buffer) => chunks.push(chunk));
      incoming.on('end', () =>
        resolve({
          status: incoming.statusCode ?? 0,
          headers: incoming.headers,
          body: Buffer.concat(chunks),
        }),
      );
    });
    outgoing.on('error', reject);
    outgoing.end(body);
  });
}

/** Sends raw bytes and returns everything received until the connection closes. */
function sendRaw(server: TestServer, text: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(server.port, '127.0.0.1', () => socket.write(text, 'latin1'));
    let received = '';
    socket.on('data', (chunk) => {
      received += chunk.toString('latin1');
    });
    socket.on('error', reject);
    socket.on('close', () => resolve(received));
  });
}

const errorCode = (reply: HttpResponse): string => JSON.parse(reply.body.toString()).code;

describe.each(SLOW_SUITE_LISTENERS)('HTTP ($name)', ({ flags }) => {
  let server: TestServer;
  beforeAll(async () => {
    server = await startServer({ flags: [...flags, '--memory', '64mb', '--max-value', '1mb'] });
  });
  afterAll(async () => {
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it('reports liveness and readiness', async () => {
    for (const path of ['/livez', '/readyz']) {
      const reply = await send(server, path);
      expect(reply.status).toBe(200);
      expect(JSON.parse(reply.body.toString())).toEqual({ status: 'ok' });
      expect((await send(server, path, { method: 'POST' })).status).toBe(405);
    }
  });

  it('stores, reads and removes raw bytes', async () => {
    const body = Buffer.from([0, 1, 2, 255, 254]);
    const put = await send(server, '/v1/keys/raw', { method: 'PUT', body });
    expect(put.status).toBe(204);
    const read = await send(server, '/v1/keys/raw');
    expect(read.status).toBe(200);
    expect(read.body.equals(body)).toBe(true);
    expect(read.headers['content-type']).toBe('application/octet-stream');
    expect(read.headers.etag).toBe(put.headers.etag);
    const head = await send(server, '/v1/keys/raw', { method: 'HEAD' });
    expect(head.status).toBe(200);
    expect(head.headers['content-length']).toBe('5');
    expect(head.body.length).toBe(0);
    expect((await send(server, '/v1/keys/raw', { method: 'DELETE' })).status).toBe(204);
    expect(errorCode(await send(server, '/v1/keys/raw', { method: 'DELETE' }))).toBe('NOT_FOUND');
    expect((await send(server, '/v1/keys/raw')).status).toBe(404);
  });

  it('shares its keys with the WebSocket API', async () => {
    const headers = { 'content-type': 'text/plain; charset=utf-8' };
    await send(server, '/v1/keys/gr%C3%BC%C3%9Fe%2Fa+b', { method: 'PUT', headers, body: 'hallo' });
    const socket = await RawSocket.connect(server.url);
    const response = await socket.request(get(1, 'grüße/a+b'));
    expect(Buffer.from(response.body).toString()).toBe('hallo');
    expect(response.encoding).toBe(1);
    await socket.close();
    const read = await send(server, '/v1/keys/gr%C3%BC%C3%9Fe%2Fa+b');
    expect(read.headers['content-type']).toBe('text/plain; charset=utf-8');
    expect((await send(server, '/v1/keys/gr%C3%BC%C3%9Fe/a+b')).status).toBe(200);
  });

  it('returns a JSON body byte for byte, and a client reads it parsed', async () => {
    const put = { method: 'PUT', headers: { 'content-type': 'application/json; charset=utf-8' } };
    const body = '{ "name": "Zoë",\n  "price": 1.10, "id": 1e2 }\n';
    expect((await send(server, '/v1/keys/json', { ...put, body })).status).toBe(204);
    for (const invalid of ['', '{"name":', Buffer.from('"\xff"', 'latin1')]) {
      expect((await send(server, '/v1/keys/json', { ...put, body: invalid })).status).toBe(400);
    }
    const read = await send(server, '/v1/keys/json');
    expect([read.headers['content-type'], `${read.body}`]).toEqual(['application/json', body]);
    const client = connectClient(server.url, { timeoutMs: 20_000 });
    expect(await client.get('json')).toEqual({ name: 'Zoë', price: 1.1, id: 100 });
    await client.close();
  });

  it('serves a structured value in the format that the request accepts', async () => {
    const client = connectClient(server.url, { timeoutMs: 20_000 });
    await client.set('user', { é: 1 });
    await client.close();
    const read = (accept: string, method = 'GET') =>
      send(server, '/v1/keys/user', { method, headers: { accept } });
    const json = await read('application/json');
    expect(json.headers).toMatchObject({ 'content-type': 'application/json', vary: 'accept' });
    expect(`${json.body}`).toBe('{"é":1}');
    expect((await read('application/json', 'HEAD')).headers['content-length']).toBe('8');
    const msgpack = await read('application/vnd.msgpack');
    expect(msgpack.headers['content-type']).toBe('application/vnd.msgpack');
    expect(msgpack.body.toString('hex')).toBe('81a2c3a901');
  });

  it('responds 406 if only JSON is accepted and the value is not valid MessagePack', async () => {
    const socket = await RawSocket.connect(server.url);
    const junk = { key: 'junk', value: Uint8Array.of(0xdc), encoding: ENCODING_MSGPACK };
    await socket.request({ id: 1, opcode: OP_SET, ...junk });
    await socket.close();
    const read = await send(server, '/v1/keys/junk', { headers: { accept: 'application/json' } });
    expect([read.status, errorCode(read)]).toEqual([406, 'NOT_ACCEPTABLE']);
  });

  it('accepts empty and maximum-size values, and rejects larger ones', async () => {
    expect((await send(server, '/v1/keys/empty', { method: 'PUT' })).status).toBe(204);
    const empty = await send(server, '/v1/keys/empty');
    expect([empty.status, empty.body.length]).toEqual([200, 0]);
    const largest = Buffer.alloc(1024 * 1024, 3);
    const put = await send(server, '/v1/keys/large', { method: 'PUT', body: largest });
    expect(put.status).toBe(204);
    expect((await send(server, '/v1/keys/large')).body.equals(largest)).toBe(true);
    const larger = Buffer.alloc(1024 * 1024 + 1, 4);
    const refused = await send(server, '/v1/keys/large', { method: 'PUT', body: larger });
    expect([refused.status, errorCode(refused)]).toEqual([413, 'TOO_LARGE']);
    const chunked = { 'transfer-encoding': 'chunked' };
    const streamed = { method: 'PUT', headers: chunked, body: larger };
    expect((await send(server, '/v1/keys/large', streamed)).status).toBe(413);
    expect((await send(server, '/v1/keys/large')).body.equals(largest)).toBe(true);
  });

  it.each([
    [10_000_000_000, 'keep-alive'],
    [8_000_000, 'close'],
  ])('refuses a Content-Length of %d before its body, as nginx 1.22 does', async (bytes, mode) => {
    const socket = connect(server.port, '127.0.0.1');
    const headers = `host: localhost\r\nconnection: ${mode}\r\ncontent-length: ${bytes}`;
    socket.write(`PUT /v1/keys/large HTTP/1.1\r\n${headers}\r\n\r\n`);
    expect(String(await once(socket, 'data'))).toMatch(/^HTTP\/1.1 413 .*TOO_LARGE/s);
    // A client that sends its body before it reads must not get a reset.
    socket.end(Buffer.alloc(8_000_000));
    expect(await once(socket, 'close')).toEqual([false]);
  });

  it('expires values', async () => {
    await send(server, '/v1/keys/brief?ttl=1h', { method: 'PUT', body: 'x' });
    const ttlMs = Number((await send(server, '/v1/keys/brief')).headers['orlop-ttl-ms']);
    expect(ttlMs).toBeGreaterThan(3_000_000);
    expect(ttlMs).toBeLessThanOrEqual(3_600_000);
    await send(server, '/v1/keys/brief?ttl=40ms', { method: 'PUT', body: 'x' });
    await expect.poll(async () => (await send(server, '/v1/keys/brief')).status).toBe(404);
    for (const query of ['ttl=soon', 'ttl=0', 'ttl=-1', 'ttl=99999d', 'tll=10s']) {
      const reply = await send(server, `/v1/keys/brief?${query}`, { method: 'PUT', body: 'x' });
      expect([query, reply.status, errorCode(reply)]).toEqual([query, 400, 'BAD_REQUEST']);
    }
  });

  it('supports conditional writes with If-Match and If-None-Match', async () => {
    const path = '/v1/keys/versioned';
    const put = (headers: Record<string, string>, body = 'x') =>
      send(server, path, { method: 'PUT', headers, body });
    expect((await put({ 'if-match': '*' })).status).toBe(412);
    const first = await put({ 'if-none-match': '*' }, 'one');
    expect(first.status).toBe(204);
    expect((await put({ 'if-none-match': '*' }, 'two')).status).toBe(412);
    const second = await put({ 'if-match': String(first.headers.etag) }, 'two');
    expect(second.status).toBe(204);
    const stale = await put({ 'if-match': String(first.headers.etag) }, 'three');
    expect([stale.status, errorCode(stale)]).toEqual([412, 'VERSION_MISMATCH']);
    expect((await put({ 'if-match': '*' }, 'three')).status).toBe(204);
    expect((await put({ 'if-match': '"unheard-of"' }, 'four')).status).toBe(412);
    for (const headers of [{ 'if-match': 'bare' }, { 'if-none-match': '"1"' }]) {
      expect((await put(headers)).status).toBe(400);
    }
    const remove = { method: 'DELETE', headers: { 'if-match': String(second.headers.etag) } };
    expect((await send(server, path, remove)).status).toBe(412);
    const current = String((await send(server, path)).headers.etag);
    expect((await send(server, path, { ...remove, headers: { 'if-match': current } })).status).toBe(
      204,
    );
    expect((await send(server, path, remove)).status).toBe(412);
  });

  it('supports conditional reads with If-Match and If-None-Match', async () => {
    const path = '/v1/keys/cached';
    const put = await send(server, path, { method: 'PUT', body: 'x' });
    const etag = String(put.headers.etag);
    for (const header of [etag, `"7", ${etag}`, `W/${etag}`, '*']) {
      const reply = await send(server, path, { headers: { 'if-none-match': header } });
      expect([header, reply.status, reply.body.length]).toEqual([header, 304, 0]);
      expect(reply.headers.etag).toBe(etag);
    }
    expect((await send(server, path, { headers: { 'if-none-match': '"7"' } })).status).toBe(200);
    expect((await send(server, path, { headers: { 'if-match': '"7"' } })).status).toBe(412);
    expect((await send(server, path, { headers: { 'if-match': etag } })).status).toBe(200);
  });

  it('rejects invalid keys, unsupported methods and unknown paths', async () => {
    for (const key of ['', '%ff', '%zz', '%4', 'a%C3', '%ED%A0%80', '%C0%80']) {
      const reply = await send(server, `/v1/keys/${key}`);
      expect([key, reply.status, errorCode(reply)]).toEqual([key, 400, 'BAD_REQUEST']);
    }
    for (const method of ['POST', 'OPTIONS']) {
      const reply = await send(server, '/v1/keys/a', { method });
      expect([method, reply.status, reply.headers.allow]).toEqual([
        method,
        405,
        'GET, HEAD, PUT, DELETE, PATCH',
      ]);
    }
    expect(errorCode(await send(server, '/nowhere'))).toBe('NO_SUCH_PATH');
    expect((await send(server, '/v1')).status).toBe(426);
    expect((await send(server, `/v1/keys/${'k'.repeat(20_000)}`)).status).toBe(431);
  });

  it('answers health checks that use OPTIONS', async () => {
    for (const path of ['/', '/livez', '/readyz']) {
      const reply = await send(server, path, { method: 'OPTIONS' });
      expect([path, reply.status, `${reply.body}`.trim()]).toEqual([path, 200, '{"status":"ok"}']);
    }
  });

  it('rejects raw bytes in a path and non-HTTP input', async () => {
    const raw = await sendRaw(
      server,
      'GET /v1/keys/\xff\xfe HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n',
    );
    expect(raw).toMatch(/^HTTP\/1\.1 400 /);
    expect(await sendRaw(server, 'what is this?\r\n\r\n')).toMatch(/^HTTP\/1\.1 400 /);
  });

  it('rejects an invalid Content-Length', async () => {
    for (const length of ['abc', '-1', '1.5']) {
      const head = `PUT /v1/keys/long HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${length}`;
      expect(await sendRaw(server, `${head}\r\nconnection: close\r\n\r\n`)).toMatch(
        /^HTTP\/1\.1 400 /,
      );
    }
  });

  it('responds to pipelined requests', async () => {
    await send(server, '/v1/keys/pipelined', { method: 'PUT', body: 'p' });
    const one = 'GET /v1/keys/pipelined HTTP/1.1\r\nhost: localhost\r\n\r\n';
    const last = 'GET /v1/keys/pipelined HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n';
    const received = await sendRaw(server, one.repeat(4) + last);
    expect(received.match(/HTTP\/1\.1 200 /g)).toHaveLength(5);
  });

  const offered = '/v1/keys/offered HTTP/1.1\r\nhost: localhost';
  const offer = 'connection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABk';
  const putWithOffer = `PUT ${offered}\r\n${offer}\r\ncontent-length: 3\r\n\r\n`;
  const lastGet = `GET ${offered}\r\nconnection: close\r\n\r\n`;

  it('ignores an offer to upgrade to HTTP/2', async () => {
    const socket = connect(server.port, '127.0.0.1');
    let received = '';
    socket.on('data', (chunk) => (received += chunk));
    socket.write(`${putWithOffer}old`);
    await once(socket, 'data');
    socket.write(`GET ${offered}\r\n${offer}\r\n\r\n${lastGet}`);
    await once(socket, 'close');
    expect(received).toMatch(/^HTTP\/1\.1 204 (.*HTTP\/1\.1 200 .*old){2}$/s);
  });

  it('replies in order if an offer is pipelined behind a request', async () => {
    const put = `PUT ${offered}\r\ncontent-length: 3\r\n\r\nnew`;
    const received = await sendRaw(server, `${put}GET ${offered}\r\n${offer}\r\n\r\n${lastGet}`);
    expect(received).toMatch(/^HTTP\/1\.1 204 (.*HTTP\/1\.1 200 .*new){2}$/s);
  });

  // Later versions of node:http drop the request; see `UPGRADE_CONSUMES_BODY`.
  it.runIf(Number.parseInt(process.versions.node, 10) <= 24)(
    'serves a request pipelined behind an HTTP/2 offer with a body',
    async () => {
      const received = await sendRaw(server, `${putWithOffer}new${lastGet}`);
      expect(received).toMatch(/^HTTP\/1\.1 204 .*HTTP\/1\.1 200 .*new$/s);
    },
  );

  it('serves metrics and statistics', async () => {
    await send(server, '/v1/keys/counted', { method: 'PUT', body: 'x' });
    await send(server, '/v1/keys/counted');
    const metrics = (await send(server, '/metrics')).body.toString();
    expect(metrics).toMatch(
      /^orlop_requests_total\{protocol="http",command="get",.*"hit"\} [1-9]/m,
    );
    expect(metrics).toMatch(/^orlop_hits_total [1-9]/m);
    expect(metrics).toMatch(/^orlop_items [1-9]/m);
    expect(metrics).toMatch(/^orlop_bytes\{use="items"\} [1-9]/m);
    expect(metrics).toMatch(/^orlop_request_duration_seconds_count\{.*command="set".*\} [1-9]/m);
    expect(metrics).toMatch(/^orlop_http_requests_total\{class="2xx"\} [1-9]/m);
    const stats = JSON.parse((await send(server, '/v1/stats')).body.toString());
    expect(stats.items.count).toBeGreaterThan(0);
    expect(stats.reads.hits).toBeGreaterThan(0);
  });
});

describe.each(nightlyAfterFirst(LISTENERS))('browser requests ($name)', ({ flags }) => {
  let server: TestServer;
  beforeAll(async () => {
    server = await startServer({ flags: [...flags] });
  });
  afterAll(async () => {
    await server.stop();
  });

  it('are rejected from a foreign origin', async () => {
    for (const origin of ['https://example.com', 'null']) {
      for (const path of ['/cache/restore', '/cache/backup', '/cache/partitioning']) {
        const reply = await send(server, path, { method: 'POST', headers: { origin } });
        expect([path, reply.status, errorCode(reply)]).toEqual([path, 403, 'FORBIDDEN']);
      }
    }
  });

  it('are rejected for cross-site resource loads', async () => {
    await send(server, '/v1/keys/loaded', { method: 'PUT', body: 'x' });
    const headers = { 'sec-fetch-site': 'cross-site' };
    const reply = await send(server, '/v1/keys/loaded', { headers });
    expect([reply.status, errorCode(reply)]).toEqual([403, 'FORBIDDEN']);
    const own = await send(server, '/v1/keys/loaded', { headers: { 'sec-fetch-site': 'none' } });
    expect([own.status, own.headers['x-content-type-options']]).toEqual([200, 'nosniff']);
  });

  it('are rejected with a foreign Host header (DNS rebinding)', async () => {
    const headers = { host: `site.example:${server.port}` };
    for (const path of ['/v1/keys/a', '/metrics', '/v1/stats']) {
      const reply = await send(server, path, { headers });
      expect([path, reply.status, errorCode(reply)]).toEqual([path, 403, 'FORBIDDEN']);
      expect(reply.body.toString()).toContain('auth-token');
    }
    const origin = `http://${headers.host}`;
    const socket = new RawSocket(server.url, 'orlop.v1', { ...headers, origin });
    expect((await socket.closed).code).toBe(1006);
    expect((await send(server, '/readyz', { headers })).status).toBe(200);
  });

  it('are accepted from localhost', async () => {
    const headers = { origin: 'http://localhost:3000', host: `localhost:${server.port}` };
    const put = await send(server, '/v1/keys/own', { method: 'PUT', headers, body: 'x' });
    expect(put.status).toBe(204);
  });
});

describe.each(nightlyAfterFirst(LISTENERS))('HTTP with a token ($name)', ({ flags }) => {
  let server: TestServer;
  beforeAll(async () => {
    const environment = { ORLOP_AUTH_TOKEN: 'open-sesame' };
    server = await startServer({ flags: [...flags, '--memory', '64mb'], environment });
  });
  afterAll(async () => {
    await server.stop();
  });

  it('requires the token except for health checks', async () => {
    for (const path of ['/metrics', '/v1/stats', '/v1/keys/a', '/v1', '/nowhere']) {
      for (const headers of [{}, { authorization: 'Bearer wrong' }, { authorization: 'Basic b' }]) {
        const reply = await send(server, path, { headers });
        expect([path, reply.status, errorCode(reply)]).toEqual([path, 401, 'UNAUTHENTICATED']);
        expect(reply.headers['www-authenticate']).toMatch(/^Bearer/);
      }
    }
    expect((await send(server, '/livez')).status).toBe(200);
    expect((await send(server, '/readyz')).status).toBe(200);
  });

  it('accepts requests with the token', async () => {
    const headers = { authorization: 'Bearer open-sesame' };
    expect((await send(server, '/metrics', { headers })).status).toBe(200);
    expect((await send(server, '/v1/keys/a', { headers, method: 'PUT', body: 'x' })).status).toBe(
      204,
    );
    // The node must drain the body before rejecting, or the connection would be reset.
    const denied = { method: 'PUT', body: Buffer.alloc(8 * 1024 * 1024) };
    for (let i = 0; i < 10; i++) {
      expect((await send(server, '/v1/keys/b', denied)).status).toBe(401);
    }
    expect((await send(server, '/v1/keys/b', { headers })).status).toBe(404);
  });

  it('accepts HELLO with the token and closes on a wrong one', async () => {
    const unauthenticated = await RawSocket.open(server.url);
    unauthenticated.send({ id: 1, opcode: 1, key: 'x', value: Uint8Array.of(1, 0, 0, 0, 1) });
    expect((await unauthenticated.take(1))[0]?.status).toBe(19);
    expect(await unauthenticated.closed).toEqual({ code: 4401, reason: 'authentication failed' });
    const authenticated = await RawSocket.connect(server.url, 'open-sesame');
    expect((await authenticated.request(get(1, 'a'))).status).toBe(0);
    await authenticated.close();
  });
});

describe('a node on a non-loopback address', () => {
  it('does not start without a token', async () => {
    await expect(startServer({ flags: ['--host', '0.0.0.0'] })).rejects.toThrow(/ORLOP_AUTH_TOKEN/);
  });
});

describe.each(SLOW_SUITE_LISTENERS)('mixed responses ($name)', ({ flags }) => {
  it('cause no warnings from the HTTP library', async () => {
    const server = await startServer({ flags: [...flags, '--log-level', 'warn'] });
    const before = server.output();
    const value = Buffer.alloc(300_000, 'value');
    for (let n = 0; n < 20; n++) {
      const put = await send(server, `/v1/keys/key${n}`, { method: 'PUT', body: value });
      expect(put.status).toBeLessThan(300);
    }
    const backup = await send(server, '/cache/backup', { method: 'POST' });
    expect(backup.body.length).toBeGreaterThan(20 * value.length);
    const restored = await send(server, '/cache/restore', { method: 'POST', body: backup.body });
    expect(restored.status).toBe(200);
    for (const method of ['GET', 'HEAD', 'DELETE', 'DELETE']) {
      await send(server, '/v1/keys/key1', { method });
    }
    await send(server, '/metrics');
    await server.stop();
    expect(server.output().slice(before.length)).toMatch(/^\{.*"msg":"SIGTERM: .*\n$/);
  });
});

it.each(nightlyAfterFirst(LISTENERS))(
  'serves HTTP/1.0, and has the idle timeout ($name)',
  async ({ flags }) => {
    const server = await startTemporaryServer({ flags: [...flags, '--http-idle-timeout', '1s'] });
    // The first is the request of HAProxy's bare `option httpchk`.
    for (const line of ['OPTIONS / HTTP/1.0', 'GET /readyz HTTP/1.0'])
      expect(await sendRaw(server, `${line}\r\n\r\n`)).toMatch(/^HTTP\/1\.1 200 /);
    // It resolves only when the node has closed the connection.
    const reply = await sendRaw(server, 'GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n');
    expect(reply).toMatch(/^keep-alive: timeout=1\r$/im);

    // uWebSockets.js names itself in a header. Node serves a client that is too slow.
    const isUpgradedByUws = async (): Promise<boolean> => {
      const [response] = await once(new RawSocket(server.url).socket, 'upgrade');
      return 'uwebsockets' in response.headers;
    };
    await expect.poll(isUpgradedByUws).toBe(flags.includes('native'));
  },
);

it('replies to the pipelined requests of a client that has ended its side', async () => {
  const { port } = await startTemporaryServer({});
  const head = '/v1/keys/a HTTP/1.1\r\nhost: localhost\r\n';
  const pair = `PUT ${head}content-length: 1\r\n\r\nxGET ${head}\r\n`;
  const replies = await connect(port, '127.0.0.1').end(pair.repeat(2)).toArray();
  expect(replies.join('').match(/(?<=HTTP\/1.1 )\d+/g)).toEqual(['204', '200', '204', '200']);
});

it('shutdown is not delayed by a pipelining client that left without reading', async () => {
  // The test would time out before the drain does.
  const flags = ['--max-value', '8mb', '--drain-timeout', '1h'];
  const server = await startServer({ flags });
  const body = Buffer.alloc(8_000_000, 'x');
  const { headers } = await fetch(`${server.httpUrl}/v1/keys/large`, { method: 'PUT', body });
  // Nor by this connection, which may stay idle for longer than a load balancer keeps it.
  expect(headers.get('keep-alive')).toBe('timeout=620');
  const socket = connect(server.port, '127.0.0.1');
  await once(socket, 'connect');
  socket.pause();
  socket.write('GET /v1/keys/large HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n'.repeat(2));
  await new Promise((resolve) => setTimeout(resolve, 500));
  socket.destroy();
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});
