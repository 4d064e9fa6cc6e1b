import { promisify } from 'node:util';
import fastifyCookie from '@fastify/cookie';
import fastifySession from '@fastify/session';
import { fastify, type Session } from 'fastify';
import { expect, it, onTestFinished } from 'vitest';
import { createSessionStore } from '../../../src/adapters/expressSession.js';
import type { Client } from '../../../src/client/index.js';
import { browser, type Deployment, keysOf } from './deployment.js';

declare module 'fastify' {
  interface Session {
    visits?: number;
  }
}

async function serve(
  client: Client,
  beforeSave = async (): Promise<unknown> => 0,
): Promise<string> {
  const store = createSessionStore(fastifySession, client);
  const cookie = { secure: false, maxAge: 7_200_000 };
  const application = fastify({ forceCloseConnections: true });
  onTestFinished(() => application.close());
  await application.register(fastifyCookie);
  await application.register(fastifySession, { store, cookie, secret: 's'.repeat(32) });
  application.post('/', async ({ session }) => {
    session.visits = (session.visits ?? 0) + 1;
    await beforeSave();
    return session.visits;
  });
  application.put('/', ({ session }) => session.regenerate().then(() => 0));
  application.delete('/', ({ session }) => session.destroy().then(() => 0));
  return application.listen({ host: '127.0.0.1', port: 0 });
}

/** Source: the option `store` in its README. */
export function describeFastifySessions(deployment: Deployment): void {
  it('shares a session between two servers, for as long as its cookie lives', async () => {
    const [one, two] = [await serve(deployment.everywhere), await serve(deployment.second)];
    const visit = browser();
    const counts = [];
    for (const url of [one, two, one]) counts.push(await (await visit(url, 'POST')).json());
    expect(counts).toEqual([1, 2, 3]);
    const [key = ''] = await keysOf(deployment.first);
    expect(Math.round(((await deployment.first.ttl(key)) ?? 0) / 3_600_000)).toBe(2);
  });

  it('saves the concurrent requests of one session', async () => {
    const urls = [await serve(deployment.first), await serve(deployment.second)];
    const visit = browser();
    await visit(urls[0] as string, 'POST');
    const requests = Array.from({ length: 10 }, (_, n) => visit(urls[n % 2] as string, 'POST'));
    expect((await Promise.all(requests)).filter(({ ok }) => ok)).toHaveLength(10);
  });

  it.each([
    ['destroyed', 'DELETE'],
    ['regenerated', 'PUT'],
  ])('does not restore a session that was %s during a request', async (_, method) => {
    const other = await serve(deployment.second);
    const cookie = (await fetch(other, { method: 'POST' })).headers.get('set-cookie') ?? '';
    const headers = { cookie: cookie.split(';')[0] ?? '' };
    const slow = await serve(deployment.first, () => fetch(other, { method, headers }));
    await fetch(slow, { method: 'POST', headers });
    expect(await (await fetch(other, { method: 'POST', headers })).json()).toBe(1);
  });

  it('takes the id as the generation of a session without one, and reports ENOENT', async () => {
    const store = createSessionStore(fastifySession, deployment.first);
    const compareAndSet = promisify(store.compareAndSet.bind(store));
    const data = { cookie: { originalMaxAge: null } } as Session;
    await expect(compareAndSet('id', 'id', data)).rejects.toMatchObject({ code: 'ENOENT' });
    await promisify(store.set.bind(store))('id', data);
    await expect(compareAndSet('id', 'other', data)).rejects.toMatchObject({ code: 'ENOENT' });
    await compareAndSet('id', 'id', { cookie: { originalMaxAge: 1, expires: new Date(1) } });
    expect(await deployment.first.has('session:id')).toBe(false);
  });
}
