/** How a node serves the console's files. */
import { get, type IncomingMessage } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { SLOW_SUITE_LISTENERS } from './support/listeners.js';
import { startServer, type TestServer } from './support/server.js';

describe.each(SLOW_SUITE_LISTENERS)('a node with a token ($name)', ({ flags }) => {
  let server: TestServer;
  beforeAll(async () => {
    server = await startServer({ flags, environment: { ORLOP_AUTH_TOKEN: 'secret' } });
  });
  afterAll(() => server.stop());

  /** Unlike `fetch`, this neither normalizes the path nor decompresses the body. */
  async function load(path: string, encoding = 'gzip, br') {
    const options = {
      host: '127.0.0.1',
      port: server.port,
      path,
      headers: { 'accept-encoding': encoding },
    };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      get(options, resolve).on('error', reject);
    });
    return { status: response.statusCode, headers: response.headers, body: await buffer(response) };
  }

  it('prints the address of the console, and redirects to it', async () => {
    expect(server.output()).toContain(`"console":"${server.httpUrl}/console"`);
    expect(await load('/')).toMatchObject({ status: 302, headers: { location: '/console' } });
  });

  it('serves the page without credentials, under a strict policy', async () => {
    const { status, headers } = await load('/console');
    expect(status).toBe(200);
    expect(headers).toMatchObject({
      'x-content-type-options': 'nosniff',
      'cache-control': 'no-cache',
    });
    expect(headers['content-security-policy']).toMatch(
      /default-src 'none'.*frame-ancestors 'none'/,
    );
    expect(headers['content-security-policy']).not.toMatch(/unsafe|\*|data:/);
    expect(JSON.parse(`${(await load('/console/login.json')).body}`)).toEqual({ required: true });
    expect((await load('/v1/whoami')).status).toBe(401);
  });

  it('sends at most 250 KB, in files that can be cached', async () => {
    const page = await load('/console');
    const paths = `${gunzipSync(page.body)}`.match(/\/console\/[^"]+/g) ?? [];
    expect(paths.map((path) => path.split('.').at(-1)).sort()).toEqual(['css', 'js', 'svg']);
    const files = await Promise.all(paths.map((path) => load(path)));
    for (const { headers } of files) expect(headers['cache-control']).toContain('immutable');
    const bytes = [page, ...files].reduce((sum, { body }) => sum + body.length, 0);
    expect(bytes).toBeLessThanOrEqual(250_000);
  });

  it.each(['identity', 'gzip;q=0'])('does not compress for %s', async (encoding) => {
    const { headers, body } = await load('/console', encoding);
    expect(headers['content-encoding']).toBeUndefined();
    expect(`${body}`).toMatch(/^<!doctype html>/);
  });

  it.each(['../../README.md', '..%2f..%2fpackage.json', 'index.html.gz', 'absent.js'])(
    'does not serve /console/%s',
    async (name) => expect((await load(`/console/${name}`)).status).toBe(404),
  );
});
