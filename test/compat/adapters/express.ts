import { promisify } from 'node:util';
import express, { type Express } from 'express';
import { type Options, rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { expect, it } from 'vitest';
import { RateLimitStore } from '../../../src/adapters/expressRateLimit.js';
import { createSessionStore } from '../../../src/adapters/expressSession.js';
import type { Client } from '../../../src/client/index.js';
import { browser, closedClient, type Deployment, keysOf, listen } from './deployment.js';

declare module 'express-session' {
  interface SessionData {
    visits: number;
  }
}

const HOUR_MS = 3_600_000;
const hoursOf = (ms = 0): number => Math.round(ms / HOUR_MS);

function withSessions(client: Client, cookie: session.CookieOptions = {}): Express {
  const store = createSessionStore(session, client);
  return express()
    .use(session({ store, cookie, secret: 'test', resave: false, saveUninitialized: false }))
    .get('/', (request, response) => void response.json(request.session.visits ?? 0))
    .post('/', (request, response) => {
      request.session.visits = (request.session.visits ?? 0) + 1;
      response.json(request.session.visits);
    })
    .delete('/', (request, response) => void request.session.destroy(() => response.end()));
}

export function describeSessions(deployment: Deployment): void {
  it('shares a session between two servers until it is destroyed', async () => {
    const one = await listen(withSessions(deployment.first));
    const two = await listen(withSessions(deployment.second));
    const visit = browser();
    expect(await (await visit(one, 'POST')).json()).toBe(1);
    expect(await (await visit(two, 'POST')).json()).toBe(2);
    expect(await (await browser()(two)).json()).toBe(0);
    await visit(one, 'DELETE');
    expect(await (await visit(two)).json()).toBe(0);
  });

  it.each([
    [{ maxAge: 2 * HOUR_MS }, 2],
    [{}, 24],
  ])('with the cookie %j, keeps a session for %i hours after a request', async (cookie, hours) => {
    const { everywhere } = deployment;
    const url = await listen(withSessions(everywhere, cookie));
    const visit = browser();
    await visit(url, 'POST');
    const [key = ''] = await keysOf(everywhere);
    expect(hoursOf(await everywhere.ttl(key))).toBe(hours);
    await everywhere.touch(key, '10m');
    await visit(url);
    expect(hoursOf(await everywhere.ttl(key))).toBe(hours);
  });

  it('lists and clears sessions, and revives neither expired nor destroyed ones', async () => {
    const store = createSessionStore(session, deployment.everywhere) as Required<session.Store>;
    const set = promisify(store.set.bind(store));
    const data = { cookie: { originalMaxAge: null }, visits: 1 };
    await deployment.everywhere.set('other', 1);
    for (const id of ['kept', 'expired']) await set(id, data);
    await set('expired', { ...data, cookie: { originalMaxAge: 1, expires: new Date(1) } });
    await new Promise<void>((resolve) => store.touch('destroyed', data, resolve));
    expect(await promisify(store.all.bind(store))()).toEqual({ kept: data });
    expect(await promisify(store.length.bind(store))()).toBe(1);
    await promisify(store.clear.bind(store))();
    expect(await keysOf(deployment.first)).toEqual(['other']);
  });

  it('continues a session that is stored as JSON text, as by every release', async () => {
    const url = await listen(withSessions(deployment.everywhere));
    const visit = browser();
    await visit(url, 'POST');
    const [key = ''] = await keysOf(deployment.first);
    await deployment.first.set(key, '{"cookie":{"originalMaxAge":null,"path":"/"},"visits":7}');
    await visit(url, 'POST');
    expect(await (await visit(url)).json()).toBe(8);
  });

  it('fails a request instead of starting a new session if the cache fails', async () => {
    const visit = browser();
    await visit(await listen(withSessions(deployment.first)), 'POST');
    const failing = await listen(withSessions(await closedClient(deployment)));
    expect((await visit(failing)).status).toBe(500);
  });
}

export function describeExpiringSessions(deployment: Deployment): void {
  it('is kept until its request ends, but not if it is only polled', async () => {
    const { everywhere } = deployment;
    const store = createSessionStore(session, everywhere);
    const minutesLeft = async () => Math.round(((await everywhere.ttl(key)) ?? 0) / 60_000);
    const application = withSessions(everywhere, { maxAge: 60_000 });
    application.put('/', async (_request, response) => void response.json(await minutesLeft()));
    const [url, visit] = [await listen(application), browser()];
    await visit(url, 'POST');
    const [key = ''] = await keysOf(everywhere);
    expect(await (await visit(url, 'PUT')).json()).toBe(5);
    await promisify(store.load.bind(store))(key.slice('session:'.length));
    expect(await minutesLeft()).toBe(1);
    // The store of @fastify/session is never shown a request.
    const plain = createSessionStore({ Store: class {} }, everywhere) as session.Store;
    await promisify(plain.get.bind(plain))(key.slice('session:'.length));
    expect(await minutesLeft()).toBe(5);
  });
}

function withLimit(store: RateLimitStore, options: Partial<Options> = {}): Express {
  return express()
    .use(rateLimit({ store, windowMs: HOUR_MS, limit: 10, ...options }))
    .get('/', (_request, response) => void response.end());
}

export function describeRateLimit(deployment: Deployment): void {
  it('admits exactly the limit over two servers', async () => {
    const store = new RateLimitStore(deployment.everywhere);
    const one = await listen(withLimit(store));
    const two = await listen(withLimit(new RateLimitStore(deployment.second)));
    const responses = await Promise.all(
      Array.from({ length: 40 }, (_, n) => fetch(n % 2 ? one : two)),
    );
    const refused = responses.filter(({ status }) => status === 429);
    expect([responses.filter(({ ok }) => ok).length, refused.length]).toEqual([10, 30]);
    expect(hoursOf(1000 * Number(refused[0]?.headers.get('retry-after')))).toBe(1);
    expect(await store.get('127.0.0.1')).toEqual({ totalHits: 40, resetTime: expect.any(Date) });
    await store.resetKey('127.0.0.1');
    expect((await fetch(two)).status).toBe(200);
  });

  it('takes back skipped requests, but not below zero', async () => {
    const store = new RateLimitStore(deployment.everywhere, { prefix: 'limit:skipped:' });
    await fetch(await listen(withLimit(store, { skipSuccessfulRequests: true })));
    await expect.poll(() => store.get('127.0.0.1')).toMatchObject({ totalHits: 0 });
    await store.decrement('127.0.0.1');
    await store.decrement('unknown');
    expect(await store.get('127.0.0.1')).toMatchObject({ totalHits: 0 });
    expect(await store.get('unknown')).toBeUndefined();
    await store.resetAll();
    expect(await keysOf(deployment.first)).toEqual([]);
  });

  it('fails a request if the cache fails', async () => {
    const store = new RateLimitStore(await closedClient(deployment));
    expect((await fetch(await listen(withLimit(store)))).status).toBe(500);
  });
}
