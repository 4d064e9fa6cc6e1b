import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { createCacheHandler } from '../../../src/adapters/next.js';
import { plainEnvironment } from '../../e2e/support/server.js';
import {
  copyApplication,
  type Deployment,
  type Instance,
  installClient,
  keysOf,
  startInstance,
} from './deployment.js';

const NEXT = join(import.meta.dirname, 'node_modules', 'next', 'dist', 'bin', 'next');
const QUIET = { NEXT_TELEMETRY_DISABLED: '1', NO_COLOR: '1' };

/** `data` counts the requests to the origin, and `render` differs for each rendering. */
async function visit({ url }: Instance, path: string): Promise<{ data: number; render: string }> {
  const response = await fetch(url + path);
  const [, data, render = ''] = /data=(\d+) render=([\w-]+)/.exec(await response.text()) ?? [];
  expect(response.status).toBe(200);
  return { data: Number(data), render };
}

export function describeNext(deployment: Deployment): void {
  const loads = new Map<string | undefined, number>();
  const origin = createServer(({ url }, response) => {
    loads.set(url, (loads.get(url) ?? 0) + 1);
    response.end(`${loads.get(url)}`);
  });
  let folder: string;
  const instances: Instance[] = [];

  function start(variables: Record<string, string>): Promise<Instance> {
    const ORIGIN = `http://127.0.0.1:${(origin.address() as AddressInfo).port}`;
    const args = [NEXT, 'start', '--hostname', '127.0.0.1', '--port', '0'];
    return startInstance(folder, args, { ...QUIET, ORIGIN, ...variables });
  }

  beforeAll(async () => {
    await once(origin.listen(0, '127.0.0.1'), 'listening');
    folder = copyApplication(join(import.meta.dirname, 'site'), 'site');
    installClient(folder);
    // No cache is reachable during the build.
    const env = { ...plainEnvironment(), ...QUIET } as unknown as NodeJS.ProcessEnv;
    await promisify(execFile)(process.execPath, [NEXT, 'build'], { cwd: folder, env });
    for (const ORLOP_URL of deployment.urls.slice(0, 2)) instances.push(await start({ ORLOP_URL }));
  });

  afterAll(async () => {
    await Promise.all(instances.map(({ stop }) => stop()));
    origin.close();
  });

  describeInstances(deployment, instances);
  describeHandler(deployment);

  it('keys routes by the build', async () => {
    await visit(instances[0] as Instance, '/route');
    const prefix = `next:route:${readFileSync(join(folder, '.next', 'BUILD_ID'), 'utf8')}:`;
    await expect.poll(async () => (await keysOf(deployment.first)).join()).toContain(prefix);
  });

  it('serves pages while the cache is unreachable', async () => {
    const alone = await start({ TIMEOUT_MS: '50' });
    onTestFinished(async () => void (await alone.stop()));
    expect((await visit(alone, '/page/alone')).data).toBeGreaterThan(0);
    await expect.poll(alone.output).toContain('Failed to update prerender cache');
  });
}

/** Next.js writes and revalidates after it has responded, so these tests wait for the cache. */
function describeInstances(deployment: Deployment, instances: Instance[]): void {
  const one = (path: string) => visit(instances[0] as Instance, path);
  const two = (path: string) => visit(instances[1] as Instance, path);
  const stored = (text: string) =>
    expect
      .poll(async () => {
        const keys = (await keysOf(deployment.first)).filter((key) => key.startsWith(text));
        return (await Promise.all(keys.map((key) => deployment.first.get(key)))).some(Boolean);
      })
      .toBe(true);
  const revalidate = (target: object) =>
    fetch(`${instances[0]?.url}/revalidate`, { method: 'POST', body: JSON.stringify(target) });

  it.each(['/page/shared', '/route'])('renders %s once for both instances', async (path) => {
    const first = await one(path);
    await stored('next:route:');
    expect(await two(path)).toEqual(first);
  });

  it.each([
    ['tagged', { tag: 'tagged' }],
    ['named', { path: '/page/named' }],
  ])('renews the page %s and its data on the other instance after %j', async (id, target) => {
    expect((await two(`/page/${id}`)).data).toBe(1);
    await stored('next:route:');
    const other = await one(`/page/not-${id}`);
    await expect.poll(() => one(`/page/not-${id}`)).toEqual(other);
    await revalidate(target);
    await expect.poll(async () => (await two(`/page/${id}`)).data).toBe(2);
    expect(await two(`/page/not-${id}`)).toEqual(other);
  });

  it('shares data between routes, and renews it for a route that did not fetch it', async () => {
    expect((await one('/dynamic/a?name=menu')).data).toBe(1);
    await stored('next:data:');
    expect((await two('/dynamic/b?name=menu')).data).toBe(1);
    await revalidate({ path: '/dynamic/b' });
    await expect.poll(async () => (await two('/dynamic/b?name=menu')).data).toBe(2);
  });
}

/** Orders of events that real requests cannot be made to follow. */
function describeHandler(deployment: Deployment): void {
  const create = () => new (createCacheHandler(deployment.first))({});
  const read = { kind: 'FETCH', tags: ['a'], softTags: ['_N_T_/one'] };
  const write = { fetchCache: true, tags: ['a'] };
  const value = { kind: 'FETCH' };

  it('does not serve data whose tag was revalidated while it was fetched', async () => {
    const handler = create();
    await handler.get('key', read);
    await create().revalidateTag('a');
    await handler.set('key', value, write);
    expect(await create().get('key', read)).toBeNull();
  });

  it('keeps data over revalidations that cannot concern the reader', async () => {
    const handler = create();
    await handler.get('key', read);
    await handler.set('key', value, write);
    await create().revalidateTag('b');
    expect(await create().get('key', { ...read, softTags: ['_N_T_/two'] })).toMatchObject({
      value,
    });
    expect(await create().get('key', { ...read, tags: ['b'] })).toBeNull();
    await create().revalidateTag('_N_T_/two');
    expect(await create().get('key', read)).toMatchObject({ value });
  });
}
