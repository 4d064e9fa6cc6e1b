/** A node behind the proxies of Debian. Each title names the version that showed the behavior. */
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { ServerProcess } from '../../bench/lib/serverProcess.js';
import { accepts } from '../../bench/lib/servers.js';
import { freePort } from '../e2e/support/ports.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { tempDir } from '../support/tempDir.js';

const HOST = '127.0.0.1';

let node: TestServer;

beforeAll(async () => {
  node = await startServer({ flags: ['--resp-port', '0', '--threads', '0'] });
});

afterAll(() => node.stop('SIGKILL'));

/** Runs a proxy until the test ends, and resolves to its port. The file follows the last flag. */
async function startProxy(
  [program, ...flags]: readonly string[],
  configOf: (port: number, folder: string) => string,
): Promise<number> {
  const [port, folder] = [await freePort(), tempDir()];
  const file = join(folder, 'proxy.conf');
  writeFileSync(file, configOf(port, folder));
  const proxy = new ServerProcess([`/usr/sbin/${program}`, ...flags, file], port);
  onTestFinished(() => proxy.stop('SIGKILL'));
  await proxy.waitUntil(() => accepts(port), 90_000);
  return port;
}

// Source: the table of supported commands in twemproxy's notes/redis.md.
describe('twemproxy 0.5.0', () => {
  async function startTwemproxy(): Promise<number> {
    const stats = ['--stats-addr', HOST, '--stats-port', `${await freePort()}`];
    return startProxy(
      ['nutcracker', ...stats, '--conf-file'],
      (port) => `orlop:
  listen: ${HOST}:${port}
  redis: true
  servers:
    - ${HOST}:${node.respPort}:1
`,
    );
  }

  it('closes the connection on HELLO, CLIENT and INFO', async () => {
    const port = await startTwemproxy();
    for (const command of ['HELLO 3', 'CLIENT ID', 'INFO server']) {
      const words = command.split(' ').map((word) => `$${word.length}\r\n${word}\r\n`);
      const socket = connect(port, HOST);
      socket.write(`*2\r\n${words.join('')}`);
      expect(await socket.toArray(), command).toEqual([]);
    }
  });

  it('serves ioredis and node-redis if their options turn those commands off', async () => {
    const port = await startTwemproxy();
    const common = { disableClientInfo: true };
    const ioredis = new Redis(port, HOST, { ...common, protocol: 2, enableReadyCheck: false });
    onTestFinished(() => ioredis.disconnect());
    const nodeRedis = createClient({ ...common, RESP: 2, socket: { host: HOST, port } });
    await nodeRedis.connect();
    onTestFinished(() => nodeRedis.destroy());
    await ioredis.mset({ a: '1', b: '2' });
    expect(await nodeRedis.mGet(['a', 'b'])).toEqual(['1', '2']);
  });
});

// Source: `option redis-check`, `option tcp-check` and `option httpchk` in HAProxy's manual.
// The default of `httpchk` is `OPTIONS / HTTP/1.0`.
it('quietly passes the health checks of HAProxy 2.6.12', async () => {
  const logged = node.output();
  const port = await startProxy(
    ['haproxy', '-db', '-f'],
    (statsPort) => `
global
  maxconn 100
defaults
  timeout connect 1m
  timeout client 1m
  timeout server 1m
frontend stats
  mode http
  bind ${HOST}:${statsPort}
  stats uri /
backend ping
  option redis-check
  server node ${HOST}:${node.respPort} check inter 300ms
backend role
  option tcp-check
  tcp-check send PING\\r\\n
  tcp-check expect string +PONG
  tcp-check send info\\ replication\\r\\n
  tcp-check expect string role:master
  tcp-check send QUIT\\r\\n
  tcp-check expect string +OK
  server node ${HOST}:${node.respPort} check inter 300ms
backend ready
  option httpchk
  http-check send meth GET uri /readyz ver HTTP/1.1 hdr Host orlop
  server node ${HOST}:${node.port} check inter 300ms
backend http10
  option httpchk
  server node ${HOST}:${node.port} check inter 300ms
`,
  );
  const results = async (): Promise<string[]> => {
    const csv = await (await fetch(`http://${HOST}:${port}/;csv`)).text();
    const rows = csv.matchAll(/^(\w+),node,.*(L7OK|L7STS,\d+),/gm);
    return [...rows].map(([, backend, result]) => `${backend} ${result}`);
  };
  await expect.poll(results).toEqual(['ping L7OK', 'role L7OK', 'ready L7OK', 'http10 L7OK']);
  // On a loaded machine, the node may log other things.
  expect(node.output().slice(logged.length)).not.toMatch(/connection|client|request|socket/i);
});

function startNginx(uri: string): Promise<number> {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  return startProxy(
    ['nginx', '-e', 'stderr', '-c'],
    (proxyPort, folder) => `
daemon off;
master_process off;
pid ${folder}/pid;
events {}
http {
  access_log off;
  gzip on;
  gzip_types application/json;
  gzip_min_length 1;
  ${temporary.map((name) => `${name}_temp_path ${folder}/${name};`).join(' ')}
  server {
    listen ${HOST}:${proxyPort};
    location / { proxy_http_version 1.1; proxy_pass ${node.httpUrl}${uri}; }
  }
}
`,
  );
}

// Source: `proxy_pass` in the documentation of ngx_http_proxy_module.
it.each([
  ['keeps keys if proxy_pass has no URI', '', 'c//d'],
  ['rewrites keys if proxy_pass has a URI, even a slash', '/', 'c/d'],
])('nginx 1.22.1 %s', async (title, uri, storedKey) => {
  const port = await startNginx(uri);
  await fetch(`http://${HOST}:${port}/v1/keys/c%2F%2Fd`, { method: 'PUT', body: title });
  const stored = await fetch(`${node.httpUrl}/v1/keys/${encodeURIComponent(storedKey)}`);
  expect(await stored.text()).toBe(title);
});

it('nginx 1.22.1 weakens the tag of what it compresses, and If-Match takes that', async () => {
  const url = `http://${HOST}:${await startNginx('')}/v1/keys/cart`;
  const put = async (condition = {}): Promise<number> => {
    const headers = { 'content-type': 'application/json', ...condition };
    return (await fetch(url, { method: 'PUT', body: '["book"]', headers })).status;
  };
  await put();
  const headers = { 'if-match': (await fetch(url)).headers.get('etag') ?? '' };
  expect(headers['if-match']).toMatch(/^W\//);
  expect((await fetch(url, { headers })).status).toBe(200);
  expect([await put(headers), await put(headers)]).toEqual([204, 412]);
});
