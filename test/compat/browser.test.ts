import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join, normalize } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import type * as browserClient from '../../src/client/browser.js';
import { connect } from '../../src/client/index.js';
import { type Browser, chromium, type Page } from '../../tools/playwright.js';
import { SLOW_SUITE_LISTENERS } from '../e2e/support/listeners.js';
import { startServer, type TestServer } from '../e2e/support/server.js';

const CHROMIUM = '/usr/bin/chromium';
/** Timeout for browser operations, generous for loaded machines. */
const TIMEOUT_MS = 90_000;
const FLAGS = [
  '--no-sandbox',
  '--disable-gpu',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--no-first-run',
];

const PAGE = `<!doctype html>
<meta charset="utf-8">
<title>orlop</title>
<link rel="icon" href="data:,">
<script type="importmap">{"imports": {"msgpackr": "/node_modules/msgpackr/index.js"}}</script>
<script type="module">
  import * as orlop from '/dist/src/client/browser.js';
  globalThis.orlop = orlop;
</script>`;

/** Globals defined by the test page. */
interface PageGlobals {
  orlop: typeof browserClient;
}

/** Serves the built files unbundled, so the browser resolves their imports. */
function serveFiles(requested: Set<string>): Server {
  return createServer(async (request, reply) => {
    const path = normalize(new URL(request.url ?? '/', 'http://x').pathname);
    requested.add(path);
    if (path === '/') {
      reply.writeHead(200, { 'content-type': 'text/html' }).end(PAGE);
      return;
    }
    try {
      const bytes = await readFile(join(packageRoot(), path));
      reply.writeHead(200, { 'content-type': 'text/javascript' }).end(bytes);
    } catch {
      reply.writeHead(404).end();
    }
  });
}

describe('in a browser', () => {
  const requested = new Set<string>();
  const pageErrors: string[] = [];
  let files: Server;
  let browser: Browser;
  let page: Page;

  beforeAll(async () => {
    expect(existsSync(CHROMIUM), `${CHROMIUM} is needed: apt install chromium`).toBe(true);
    files = serveFiles(requested);
    files.listen(0, '127.0.0.1');
    await once(files, 'listening');
    const launchOptions = { headless: true, args: FLAGS, timeout: TIMEOUT_MS };
    browser = await chromium.launch({ executablePath: CHROMIUM, ...launchOptions });
    page = await browser.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    page.on('pageerror', (error) => pageErrors.push(String(error)));
    page.on('console', (message) => {
      // One test expects a connection failure, which the browser always logs.
      const harmless = message.text().includes('WebSocket connection to');
      if (message.type() === 'error' && !harmless) pageErrors.push(message.text());
    });
    await page.goto(`http://127.0.0.1:${(files.address() as AddressInfo).port}/`);
    await page.waitForFunction(() => 'orlop' in globalThis);
  });

  afterAll(async () => {
    await browser?.close();
    files?.close();
  });

  test('the client imports no Node-only modules', async () => {
    const modules = [...requested].filter((path) => path.endsWith('.js'));
    expect(modules).toContain('/dist/src/client/browser.js');
    for (const path of modules) {
      const text = await readFile(packageFile(...path.split('/').slice(1)), 'utf8');
      expect([path, /from ['"](node:|ws['"])/.test(text)]).toEqual([path, false]);
    }
    expect(pageErrors).toEqual([]);
  });

  describe.each(SLOW_SUITE_LISTENERS)('against a node ($name)', ({ flags }) => {
    let server: TestServer;
    beforeAll(async () => {
      server = await startServer({ flags });
    });
    afterAll(() => server.stop());

    test('stores, reads, increments, scans and expires values', async () => {
      const result = await page.evaluate(async (url) => {
        const { connect } = (globalThis as unknown as PageGlobals).orlop;
        const cache = connect(url, { name: 'browser', timeoutMs: 20_000 });
        const value = { list: [1, 'zwei', null], bytes: Uint8Array.of(1, 2, 3), at: new Date(5) };
        await cache.set('object', value);
        await cache.set('text', `語 😀 ${'x'.repeat(1000)}`);
        await cache.set('raw', Uint8Array.of(0, 255));
        await cache.set('brief', 'v', { ttl: 30 });
        const object = await cache.get<typeof value>('object');
        const text = await cache.get<string>('text');
        const raw = await cache.get<Uint8Array>('raw');
        const counters = [
          await cache.incr('n', 5),
          await cache.decr('n'),
          await cache.incr('n', 1n),
        ];
        const keys = Array.from({ length: 5000 }, (_, i) => `many:${i}`);
        const stored = await cache.setMany(keys.map((key) => [key, key] as const));
        const many = await cache.getMany<string>(keys);
        const scanned = new Set<string>();
        for await (const key of cache.scan({ prefix: 'many:', pageSize: 500 })) scanned.add(key);
        await new Promise((resolve) => setTimeout(resolve, 60));
        const brief = await cache.get('brief');
        const meta = await cache.getWithMeta('raw');
        await cache.close();
        return {
          list: object?.list,
          bytes: Array.from(object?.bytes ?? []),
          at: object?.at.getTime(),
          text,
          raw: Array.from(raw ?? []),
          counters: counters.map(String),
          stored,
          many: many.every((found, i) => found === keys[i]),
          scanned: scanned.size,
          brief,
          version: typeof meta?.version,
        };
      }, server.url);
      expect(result).toEqual({
        list: [1, 'zwei', null],
        bytes: [1, 2, 3],
        at: 5,
        text: `語 😀 ${'x'.repeat(1000)}`,
        raw: [0, 255],
        counters: ['5', '4', '5'],
        stored: 5000,
        many: true,
        scanned: 5000,
        brief: undefined,
        version: 'bigint',
      });
      expect(pageErrors).toEqual([]);
    });

    test('has namespaces, batch loaders and collections', async () => {
      const result = await page.evaluate(async (url) => {
        const { connect } = (globalThis as unknown as PageGlobals).orlop;
        const cache = connect(url, { timeoutMs: 60_000 });
        const shop = cache.namespace('shop', { ttl: '1h' });
        const loaded: number[][] = [];
        const read = (keys: number[]) =>
          shop.getOrSetMany(keys, (ids, { entry }) => {
            loaded.push(ids);
            for (const id of ids) entry(id).addTags([`shelf:${id}`]);
            return new Map(ids.map((id) => [id, new URL(`https://example.com/${id}`)]));
          });
        const reads = [await read([1, 2]), await read([1, 2])];
        await cache.invalidateTags(['shelf:2']);
        reads.push(await read([1, 2]));
        const order = shop.lists.shift<unknown>('orders:{7}', { wait: '1m' });
        const [, cart] = await shop.multi(({ hashes, lists }) => [
          hashes.set('cart:{7}', { tea: { count: 2 } }),
          hashes.getAll<unknown>('cart:{7}'),
          lists.push('orders:{7}', { id: 7 }),
        ]);
        const expires = Number.isFinite(await cache.ttl('shop:cart:{7}'));
        const seen = { reads, loaded, cart, order: await order, expires };
        await cache.close();
        return seen;
      }, server.url);
      expect(result).toEqual({
        reads: Array(3).fill(['https://example.com/1', 'https://example.com/2']),
        loaded: [[1, 2], [2]],
        cart: { tea: { count: 2 } },
        order: { id: 7 },
        expires: true,
      });
      expect(pageErrors).toEqual([]);
    });

    test('exchanges compressed values with a client in Node.js', async () => {
      const text = Array.from({ length: 20_000 }, (_, n) => `<li>${n}</li>`).join('');
      const client = connect(server.url, { compress: {}, timeoutMs: TIMEOUT_MS });
      await client.set('from node', text);
      const length = await page.evaluate(async (url) => {
        const { connect } = (globalThis as unknown as PageGlobals).orlop;
        const cache = connect(url, { compress: { above: '1kb' }, timeoutMs: 60_000 });
        void cache.set('from browser', await cache.get('from node'));
        return cache.call<number>('STRLEN', 'from browser').finally(() => cache.close());
      }, server.url);
      expect(length).toBeGreaterThan(0);
      expect(length).toBeLessThan(text.length / 2);
      expect(await client.get('from browser')).toBe(text);
      await client.close();
    });

    test('sequential calls are not delayed by timers', async () => {
      const count = await page.evaluate(async (url) => {
        const { connect } = (globalThis as unknown as PageGlobals).orlop;
        const cache = connect(url, { timeoutMs: 60_000 });
        await cache.ping();
        // With timers disabled, a client that waited for one to send a frame would never finish.
        const { setTimeout } = globalThis;
        Object.assign(globalThis, { setTimeout: () => 0 });
        try {
          for (let call = 1; call < 100; call++) await cache.incr('sequence');
          return await cache.incr('sequence');
        } finally {
          Object.assign(globalThis, { setTimeout });
          await cache.close();
        }
      }, server.url);
      expect(count).toBe(100);
    });

    test('calls time out without a reachable node', async () => {
      const code = await page.evaluate(async () => {
        const { connect, OrlopError } = (globalThis as unknown as PageGlobals).orlop;
        const cache = connect('ws://127.0.0.1:9', { timeoutMs: 200 });
        const error = await cache.get('k').catch((reason: unknown) => reason);
        await cache.close();
        return error instanceof OrlopError ? [error.code, error.outcome] : String(error);
      });
      expect(code).toEqual(['TIMEOUT', 'none']);
      expect(pageErrors).toEqual([]);
    });
  });

  test('the right token is accepted and a wrong one is rejected', async () => {
    const server = await startServer({ environment: { ORLOP_AUTH_TOKEN: 'secret' } });
    const result = await page.evaluate(async (url) => {
      const { connect } = (globalThis as unknown as PageGlobals).orlop;
      const wrong = connect(url, { token: 'guess', timeoutMs: 60_000 });
      const refused = await wrong.get('k').catch((error: { code: string }) => error.code);
      const right = connect(url, { token: 'secret', timeoutMs: 60_000 });
      const stored = await right.set('k', 'v');
      await Promise.all([wrong.close(), right.close()]);
      return [refused, stored];
    }, server.url);
    expect(result).toEqual(['UNAUTHENTICATED', true]);
    await server.stop();
  });
});
