/**
 * The same situations for each adapter and for its counterpart on a real Redis. Where the outcomes
 * differ, that of Orlop is the stricter one: a miss, a logout or a refusal.
 */
import { once } from 'node:events';
import { createConnection, createServer, type Socket } from 'node:net';
import { promisify } from 'node:util';
import KeyvRedis from '@keyv/redis';
import { createCache } from 'cache-manager';
import { RedisStore as RedisSessions } from 'connect-redis';
import express from 'express';
import { type Store as LimitStore, type Options, rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv } from 'keyv';
import { RedisStore as RedisLimits } from 'rate-limit-redis';
import { createClient } from 'redis';
import { createStorage, type Driver } from 'unstorage';
import redisDriver from 'unstorage/drivers/redis';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { RateLimitStore } from '../../../src/adapters/expressRateLimit.js';
import { createSessionStore } from '../../../src/adapters/expressSession.js';
import { KeyvOrlop } from '../../../src/adapters/keyv.js';
import { createCacheHandler } from '../../../src/adapters/next.js';
import { orlopDriver } from '../../../src/adapters/unstorage.js';
import { ignore } from '../../../src/base/ignore.js';
import { type Client, connect } from '../../../src/client/index.js';
import { startServer, type TestServer } from '../../e2e/support/server.js';
import { listenInTest } from '../../support/listen.js';
import { type RedisServer, startRedis } from '../../support/redisServer.js';
import { listen } from './deployment.js';
import { captureErrors, requestOf } from './nextHandlers.js';

/** A path to a server that can be cut. The server keeps its data, as it does in a restart. */
async function openLink(target: number) {
  const sockets: Socket[] = [];
  let held: Socket[] | undefined;
  function forward(near: Socket): void {
    const far = createConnection(target, '127.0.0.1').on('error', ignore);
    sockets.push(near.once('close', () => far.destroy()));
    near.pipe(far).pipe(near);
  }
  const server = createServer((near) => {
    near.on('error', ignore);
    if (held === undefined) forward(near);
    else held.push(near);
  });
  return {
    port: await listenInTest(server),
    /** Resolves once every client has noticed, and waits for the answer to a new connection. */
    async cut(): Promise<void> {
      const open = sockets.splice(0).filter(({ destroyed }) => !destroyed);
      held = [];
      for (const socket of open) socket.destroy();
      while (held.length < open.length) await once(server, 'connection');
    },
    restore(): void {
      held?.forEach(forward);
      held = undefined;
    },
  };
}

/** One instance of an application, with the stores that it can choose from. */
interface Stores {
  keyv(): Keyv;
  driver(ttl?: number): Driver;
  sessions(): session.Store;
  limits(): LimitStore;
}

function orlopStores(client: Client): Stores {
  return {
    keyv: () => new Keyv(new KeyvOrlop(client)),
    driver: (ttl) => orlopDriver(client, { ttl }),
    sessions: () => createSessionStore(session, client),
    limits: () => new RateLimitStore(client),
  };
}

async function redisStores(port: number): Promise<Stores> {
  const url = `redis://127.0.0.1:${port}`;
  const client = await createClient({ url }).on('error', ignore).connect();
  onTestFinished(() => client.destroy());
  return {
    keyv() {
      const store = new KeyvRedis(url);
      onTestFinished(() => store.disconnect(true));
      return new Keyv(store);
    },
    driver(ttl) {
      const driver = redisDriver({ url, ...(ttl && { ttl }) });
      driver.getInstance?.().on('error', ignore);
      onTestFinished(() => driver.dispose?.());
      return driver;
    },
    sessions: () => new RedisSessions({ client }),
    limits: () => new RedisLimits({ sendCommand: (...args) => client.sendCommand(args) }),
  };
}

/** The calls that all frameworks have. */
interface Values {
  get(): Promise<unknown>;
  set(value: string): Promise<unknown>;
  remove(): Promise<unknown>;
  clear(): Promise<unknown>;
}

/** `ttl` is in the unit of the framework. */
const FRAMEWORKS = {
  'cache-manager 7.2.9 (@keyv/redis 5.1.6)'(stores: Stores, ttl?: number): Values {
    const cache = createCache({ stores: [stores.keyv()], ...(ttl && { ttl }) });
    return {
      get: () => cache.get('key'),
      set: (value) => cache.set('key', value),
      remove: () => cache.del('key'),
      clear: () => cache.clear(),
    };
  },
  'unstorage 1.17.6 (its Redis driver)'(stores: Stores, ttl?: number): Values {
    const storage = createStorage({ driver: stores.driver(ttl) });
    return {
      get: async () => (await storage.getItem('key')) ?? undefined,
      set: (value) => storage.setItem('key', value),
      remove: () => storage.removeItem('key'),
      clear: () => storage.clear(),
    };
  },
};

/** The methods of connect-redis also return promises, of which `promisify` would warn. */
function promisesOf(store: session.Store) {
  type Methods = session.Store;
  return {
    get: promisify((...args: Parameters<Methods['get']>) => void store.get(...args)),
    set: promisify((...args: Parameters<Methods['set']>) => void store.set(...args)),
    destroy: promisify((...args: Parameters<Methods['destroy']>) => void store.destroy(...args)),
    clear: promisify((done: (error: unknown) => void) => void store.clear?.(done)),
  };
}

function sessionValues(stores: Stores): Values {
  const store = promisesOf(stores.sessions());
  const data = (text: string) => ({ cookie: { originalMaxAge: null }, visits: 1, text });
  return {
    get: async () => ((await store.get('key')) as { text?: string })?.text,
    set: (value) => store.set('key', data(value)),
    remove: () => store.destroy('key'),
    clear: () => store.clear(),
  };
}

/** The servers of the suite, and the way to run a situation on each. */
class Servers {
  orlop!: TestServer;
  redis!: RedisServer;

  get orlopPort(): number {
    return Number(new URL(this.orlop.url).port);
  }

  /** Without a queue, calls fail as soon as the connection is lost. */
  async connect(port = this.orlopPort): Promise<Client> {
    const client = connect(`ws://127.0.0.1:${port}`, { offlineQueue: false, timeoutMs: 30_000 });
    onTestFinished(() => client.close());
    await expect.poll(() => client.connected).toBe(true);
    return client;
  }

  /** `fail` cuts off the client for as long as `action` takes, and waits for its return. */
  async connectUnreliably() {
    const link = await openLink(this.orlopPort);
    const client = await this.connect(link.port);
    async function fail(action: () => Promise<unknown>): Promise<void> {
      await link.cut();
      await action().catch(ignore);
      link.restore();
      await expect.poll(() => client.connected, { interval: 1 }).toBe(true);
    }
    return { client, fail };
  }

  async clear(): Promise<void> {
    await (await this.connect()).clear();
    const client = await createClient({ url: this.redis.url }).connect();
    await client.flushAll();
    client.destroy();
  }

  async compare<T>(situation: (stores: Stores) => Promise<T>): Promise<{ orlop: T; redis: T }> {
    await this.clear();
    const orlop = await situation(orlopStores(await this.connect()));
    return { orlop, redis: await situation(await redisStores(this.redis.port)) };
  }
}

type Open = (stores: Stores, ttl?: number) => Values;
type Change = (values: Values) => Promise<unknown>;

const LARGE = 'x'.repeat(100_000);

function itDropsTheValueThatALargeOneReplaces(servers: Servers, open: Open): void {
  it('does not serve the value that one above max-value has replaced', async () => {
    const outcomes = await servers.compare(async (stores) => {
      await open(stores).set('old');
      await open(stores).set(LARGE).catch(ignore);
      return open(stores).get();
    });
    expect(outcomes).toEqual({ orlop: undefined, redis: LARGE });
  });
}

/** Resolves to what the writer reads next, once another instance no longer reads the old value. */
async function changeInOutage(servers: Servers, open: Open, change: Change) {
  await servers.clear();
  const { client, fail } = await servers.connectUnreliably();
  const onOrlop = open(orlopStores(client));
  await onOrlop.set('old');
  await fail(() => change(onOrlop));
  const orlop = await onOrlop.get();
  await expect.poll(open(orlopStores(await servers.connect())).get).not.toBe('old');
  await onOrlop.set('later');
  expect(await onOrlop.get()).toBe('later');

  // The clients of Redis hold a call until they have reconnected.
  const link = await openLink(servers.redis.port);
  const onRedis = open(await redisStores(link.port));
  await onRedis.set('old');
  await link.cut();
  const held = change(onRedis);
  link.restore();
  await held;
  return { orlop, redis: await onRedis.get() };
}

function itRemovesAfterAnOutage(servers: Servers, open: Open): void {
  it('does not serve a value that was removed during an outage', async () => {
    const outcomes = await changeInOutage(servers, open, (values) => values.remove());
    expect(outcomes).toEqual({ orlop: undefined, redis: undefined });
  });

  it.each(['remove', 'clear'] as const)('repeats a failed %s before it closes', async (change) => {
    const link = await openLink(servers.orlopPort);
    const client = await servers.connect(link.port);
    const values = open(orlopStores(client));
    await values.set('old');
    await link.cut();
    await values[change]().catch(ignore);
    const closing = client.close({ drainMs: 30_000 });
    link.restore();
    await closing;
    expect(await open(orlopStores(await servers.connect())).get()).toBeUndefined();
  });

  it.each(['remove', 'clear'] as const)('shares a failed %s with other stores', async (change) => {
    const { client, fail } = await servers.connectUnreliably();
    const [one, other] = [open(orlopStores(client)), open(orlopStores(client))];
    await one.set('old');
    // Only a store that knows of the change can answer without the cache.
    let seen: unknown = 'an error';
    await fail(async () => {
      await one[change]().catch(ignore);
      seen = await other.get();
    });
    expect([seen, await other.get()]).toEqual([undefined, undefined]);
  });
}

function describeValues(servers: Servers, open: Open): void {
  itDropsTheValueThatALargeOneReplaces(servers, open);
  itRemovesAfterAnOutage(servers, open);

  it('does not serve a value that was replaced during an outage', async () => {
    const outcomes = await changeInOutage(servers, open, (values) => values.set('new'));
    expect(outcomes).toEqual({ orlop: undefined, redis: 'new' });
  });

  it('takes a TTL that comes from the environment as text', async () => {
    const outcomes = await servers.compare(async (stores) => {
      const values = open(stores, '60000' as never);
      await values.set('value');
      return values.get();
    });
    expect(outcomes).toEqual({ orlop: 'value', redis: 'value' });
    const client = await servers.connect();
    for await (const key of client.scan()) expect(await client.ttl(key)).toBeLessThan(Infinity);
  });
}

type Ending = (request: express.Request) => Promise<unknown>;

/** Resolves to the visits of a session that `end` has ended while a request was changing it. */
async function visitsAfter(stores: Stores, end: Ending, isNew: boolean): Promise<unknown> {
  const store = stores.sessions();
  let id = '';
  const url = await listen(
    express()
      .use(session({ store, secret: 'test', resave: false, saveUninitialized: false }))
      .get('/login', (request, response) => {
        request.session.visits = 1;
        response.end();
      })
      .get('/slow', async (request, response) => {
        id = request.sessionID;
        if (isNew) await promisify(request.session.save.bind(request.session))();
        await end(request);
        request.session.visits = 2;
        response.end('done');
      }),
  );
  const login = await fetch(`${url}/login`);
  await login.text();
  const cookie = isNew ? '' : (login.headers.get('set-cookie')?.split(';')[0] ?? '');
  expect(await (await fetch(`${url}/slow`, { headers: { cookie } })).text()).toBe('done');
  return (await promisesOf(store).get(id))?.visits;
}

function describeSessionStores(servers: Servers): void {
  itDropsTheValueThatALargeOneReplaces(servers, sessionValues);
  itRemovesAfterAnOutage(servers, sessionValues);

  const logOut: Ending = ({ sessionStore, sessionID }) =>
    promisesOf(sessionStore).destroy(sessionID);
  const reloadAndLogOut: Ending = (request) =>
    promisify(request.session.reload.bind(request.session))().then(() => logOut(request));

  it.each([
    ['loaded', logOut, false],
    ['reloaded', reloadAndLogOut, false],
    ['created and saved', logOut, true],
  ])('a request that has %s a session does not undo a logout', async (_, end, isNew) => {
    const outcomes = await servers.compare((stores) => visitsAfter(stores, end, isNew));
    expect(outcomes).toEqual({ orlop: undefined, redis: 2 });
  });

  it('keeps a session that could not be saved during an outage', async () => {
    const { client, fail } = await servers.connectUnreliably();
    const values = sessionValues(orlopStores(client));
    await values.set('old');
    let error: unknown;
    await fail(() => values.set('new').catch((reason) => (error = reason)));
    expect([error, await values.get()]).toMatchObject([{ code: 'DISCONNECTED' }, 'old']);
  });
}

function describeLimiters(servers: Servers): void {
  /** Resolves to the logins that pass, each after a page view that does not count. */
  async function admit(stores: Stores, pages: Partial<Options>, windowMs: number) {
    const limiter = (options: Partial<Options>) =>
      rateLimit({ ...options, store: stores.limits(), validate: false });
    const ofPages = limiter(pages);
    const url = await listen(
      express()
        .get('/', ofPages, (_, response) => void response.end())
        .get('/login', limiter({ windowMs, limit: 2 }), (_, response) => void response.end()),
    );
    let admitted = 0;
    for (let attempt = 0; attempt < 5; attempt++) {
      await fetch(url);
      // This stands for the end of the pages' window.
      await ofPages.resetKey('127.0.0.1');
      if ((await fetch(`${url}/login`)).ok) admitted++;
    }
    return admitted;
  }

  it.each([
    ['window', { windowMs: 1000, limit: 2 }, 900_000],
    ['limit', { windowMs: 900_000, limit: 100 }, 900_000],
    ['order of creation', { windowMs: 900_000, limit: 2 }, 900_000],
    ['window, which is text,', { windowMs: 1000, limit: 2 }, '900000' as never],
  ])('two default stores whose limiters differ in their %s count apart', async (_, pages, ms) => {
    const outcomes = await servers.compare((stores) => admit(stores, pages, ms));
    expect(outcomes).toEqual({ orlop: 2, redis: 5 });
  });

  function openLimits(client: Client): RateLimitStore {
    const store = new RateLimitStore(client);
    store.init({ windowMs: 900_000, limit: 2 });
    return store;
  }

  it('does not count on from a counter that was reset during an outage', async () => {
    const { client, fail } = await servers.connectUnreliably();
    const store = openLimits(client);
    await store.increment('key');
    await fail(() => store.resetKey('key'));
    expect(await store.get('key')).toBeUndefined();
    expect(await store.increment('key')).toMatchObject({ totalHits: 1 });
  });
}

/** Next.js has no store for Redis. `next.ts` compares the handler with its own cache. */
function describeNextRoutes(servers: Servers): void {
  const page = (html: string) => ({ kind: 'PAGES', html, headers: { 'x-next-cache-tags': 'a' } });
  type Request = ReturnType<typeof requestOf>;

  it('does not serve the page that one above max-value has replaced', async () => {
    const client = await servers.connect();
    await requestOf(client).set('key', page('old'), {});
    await expect(requestOf(client).set('key', page(LARGE), {})).rejects.toThrow();
    expect(await requestOf(client).get('key', page(''))).toBeNull();
  });

  it.each<[string, (request: Request) => Promise<void>]>([
    ['revalidated', (request) => request.revalidateTag('a')],
    ['replaced, as by res.revalidate,', (request) => request.set('key', page('new'), {})],
  ])('does not serve a page that was %s during an outage', async (_, change) => {
    captureErrors();
    await servers.clear();
    const { client, fail } = await servers.connectUnreliably();
    const Handler = createCacheHandler(client);
    const request = () => requestOf(client, 'one', Handler);
    await request().set('key', page('old'), {});
    await fail(() => change(request()));
    expect(await request().get('key', page(''))).toBeNull();
    const other = await servers.connect();
    await expect.poll(() => requestOf(other).get('key', page(''))).toBeNull();
    const storeAndRead = () =>
      request()
        .set('key', page('later'), {})
        .then(() => request().get('key', page('')));
    await expect.poll(storeAndRead).toMatchObject({ value: { html: 'later' } });
  });
}

export function describeCounterparts(): void {
  const servers = new Servers();

  beforeAll(async () => {
    servers.orlop = await startServer({ flags: ['--max-value', '64kb'] });
    servers.redis = await startRedis();
  }, 600_000);

  afterAll(async () => {
    await Promise.all([servers.orlop?.stop('SIGKILL'), servers.redis?.stop()]);
  });

  describe.each(Object.entries(FRAMEWORKS))('%s', (_, open) => describeValues(servers, open));
  describe('express-session 1.19.0 (connect-redis 11.0.0)', () => describeSessionStores(servers));
  describe('express-rate-limit 8.7.6 (rate-limit-redis 6.0.1)', () => describeLimiters(servers));
  describe('Next.js 16.5.3', () => describeNextRoutes(servers));
}
