/** examples/next with the packed client, and with more routes from the folders `*Site`. */
import { once } from 'node:events';
import { cpSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import type { Snapshot } from '../../../src/adapters/nextRevalidations.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { byTier } from '../../support/tier.js';
import {
  copyApplication,
  type Deployment,
  type Instance,
  keysOf,
  runProgram,
  startInstance,
} from './deployment.js';

const NEXT = join(import.meta.dirname, 'node_modules', 'next', 'dist', 'bin', 'next');
const UNREACHABLE = 'ws://127.0.0.1:1';

/** One deployment of the application. */
interface Release {
  readonly id: string;
  /** The folders that are copied over the example. */
  readonly additions: string[];
  readonly cacheComponents: boolean;
  /** Routes that have only the page `listed`. */
  readonly closedRoutes: string[];
  /** Routes that revalidate a tag. */
  readonly revalidators: string[];
  readonly instances: Instance[];
}

const FIRST: Release = {
  id: 'one',
  additions: ['site'],
  cacheComponents: true,
  closedRoutes: ['/fixed'],
  revalidators: ['/revalidate'],
  instances: [],
};

/** Has what `'use cache'` excludes: `dynamicParams`, and an edge route in `app`. */
const SECOND: Release = {
  id: 'two',
  additions: ['site', 'classicSite'],
  cacheComponents: false,
  closedRoutes: ['/fixed', '/listed'],
  revalidators: ['/revalidate', '/edge'],
  instances: [],
};

const RELEASES = byTier({ ci: [FIRST], nightly: [FIRST, SECOND] });

/** The application's database, which has the same data for every name. */
class Origin {
  data = 1;
  isDown = false;
  readonly loads: string[] = [];
  readonly server = createServer((request, response) => {
    this.loads.push(request.url ?? '');
    if (this.isDown) response.destroy();
    else response.end(`${this.data}`);
  });

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }
}

const origin = new Origin();
const folderOf = ({ id }: Release): string => join(import.meta.dirname, 'build', `next-${id}`);

function variablesOf({ id }: Release, ORLOP_URL: string): Record<string, string> {
  return { NEXT_TELEMETRY_DISABLED: '1', RELEASE: id, ORIGIN: origin.url, ORLOP_URL };
}

async function build(release: Release): Promise<void> {
  const folder = copyApplication(packageFile('examples', 'next'), `next-${release.id}`);
  for (const name of release.additions) {
    cpSync(join(import.meta.dirname, name), folder, { recursive: true });
  }
  const { cacheComponents } = release;
  const experimental = { cpus: 1 };
  renameSync(join(folder, 'next.config.mjs'), join(folder, 'example.mjs'));
  writeFileSync(
    join(folder, 'next.config.mjs'),
    `import example from './example.mjs';
    export default { ...example, ...${JSON.stringify({ cacheComponents, experimental })} };`,
  );
  const output = await runProgram(folder, [NEXT, 'build'], variablesOf(release, UNREACHABLE));
  expect(output).not.toMatch(/@orlop|cacheHandler\.mjs/);
}

function start(release: Release, url: string, timeoutMs = 30_000): Promise<Instance> {
  const args = [NEXT, 'start', '--hostname', '127.0.0.1', '--port', '0'];
  const variables = { ...variablesOf(release, url), CACHE_TIMEOUT_MS: `${timeoutMs}` };
  return startInstance(folderOf(release), args, variables);
}

/** `data` is that of the origin, and `render` differs for each rendering. */
async function visit({ url }: Instance, path: string): Promise<{ data: number; render: string }> {
  const response = await fetch(url + path);
  const [, data, render = ''] = /data=(\d+) render=([\d.]+)/.exec(await response.text()) ?? [];
  expect(response.status).toBe(200);
  return { data: Number(data), render };
}

/** Submits the form of a page as a browser without JavaScript does, which runs `updateTag`. */
async function submit({ url }: Instance, tag: string): Promise<Response> {
  const html = await (await fetch(`${url}/prices/${tag}`)).text();
  const body = new FormData();
  body.set(/\$ACTION_ID_\w+/.exec(html)?.[0] ?? '', '');
  body.set('tag', tag);
  return fetch(`${url}/prices/${tag}`, { method: 'POST', body, headers: { origin: url } });
}

const post = ({ url }: Instance, target: object, route = '/revalidate'): Promise<Response> =>
  fetch(url + route, { method: 'POST', body: JSON.stringify(target) });

/** Next.js writes and revalidates after it has responded, so the tests wait for the cache. */
class Site {
  readonly #deployment: Deployment;
  readonly release: Release;

  constructor(deployment: Deployment, release: Release) {
    this.#deployment = deployment;
    this.release = release;
  }

  at(index: number): Instance {
    return this.release.instances[index] as Instance;
  }

  readonly one = (path: string) => visit(this.at(0), path);
  readonly two = (path: string) => visit(this.at(1), path);

  /** Waits for an entry with `tag` or a revalidation, under a key that matches. */
  async stored(pattern: RegExp, tag?: string): Promise<void> {
    const { first } = this.#deployment;
    const exists = async (): Promise<boolean> => {
      const keys = (await keysOf(first)).filter((key) => pattern.test(key));
      const values = await first.getMany<{ isPlaceholder?: boolean; snapshot?: Snapshot }>(keys);
      return values.some((value) =>
        tag ? value?.snapshot?.versions.has(`expired:${tag}`) : value && !value.isPlaceholder,
      );
    };
    await expect.poll(exists).toBe(true);
  }

  /** Resolves to a page once both instances serve the same rendering. */
  async shared(path: string): Promise<{ data: number; render: string }> {
    await expect
      .poll(async () => (await this.one(path)).render === (await this.two(path)).render)
      .toBe(true);
    return this.one(path);
  }

  /** Waits until the second instance serves new data, and checks that the first does too. */
  async expectRenewed(path: string): Promise<void> {
    await expect.poll(async () => (await this.two(path)).data).toBe(origin.data);
    await expect.poll(async () => (await this.one(path)).data).toBe(origin.data);
  }
}

function describeSharing(site: Site): void {
  it('runs middleware and an edge route, into which Next.js bundles the handler', async () => {
    const page = await fetch(site.at(0).url);
    expect([page.status, page.headers.get('x-middleware')]).toEqual([200, 'passed']);
    expect(await (await fetch(`${site.at(0).url}/api/edge`)).text()).toBe('runtime=edge');
  });

  it.each(['/products/shared', '/prices/shared', '/blocking/shared', '/fixed/listed'])(
    'renders %s once for both instances',
    async (path) => {
      const first = await site.one(path);
      await site.stored(new RegExp(`^next:route:.*${path}$`));
      expect(await site.two(path)).toEqual(first);
      expect(first.render).not.toBe('');
    },
  );

  it('shares the response of a route handler', async () => {
    const first = await site.one('/route');
    await site.stored(/^next:route:/, 'route');
    expect(await site.two('/route')).toEqual(first);
  });

  it.each(['fetched', 'cached', 'remote'])(
    'shares %s data between routes, and renews it for a route that did not load it',
    async (source) => {
      const query = `?source=${source}&name=${source}`;
      // A path that the cache has never seen counts as revalidated by any `revalidatePath`.
      await site.two(`/live/b?source=${source}&name=known`);
      expect((await site.one(`/live/a${query}`)).data).toBe(1);
      await site.stored(/^next:(data|function):/, source);
      origin.data++;
      expect((await site.two(`/live/b${query}`)).data).toBe(1);
      await post(site.at(0), { path: '/live/b' });
      await site.expectRenewed(`/live/b${query}`);
    },
  );

  it('uses no page of the build, whose revalidations it cannot know', async () => {
    origin.data++;
    expect((await site.one('/products/tea')).data).toBe(2);
  });
}

function describeRevalidation(site: Site): void {
  type Case = [name: string, (tag: string, path: string) => Promise<Response>];
  const cases: Case[] = [
    ["revalidateTag with 'max'", (tag) => post(site.at(0), { tag })],
    ['revalidatePath', (_, path) => post(site.at(0), { path })],
    ...site.release.revalidators.map(
      (route): Case => [
        `revalidateTag with { expire: 0 } in ${route}`,
        (tag) => post(site.at(0), { tag, profile: { expire: 0 } }, route),
      ],
    ),
  ];
  // A rendering in the background can outlast its test, so no two tests share a page.
  let pages = 0;

  describe.each(['/products', '/prices'])('%s', (route) => {
    it.each(cases)('is renewed on the other instance by %s', async (_, revalidate) => {
      const tag = `café${++pages}`;
      // The second instance computes the data, so a copy in its memory would undo the revalidation.
      expect((await site.two(`${route}/${tag}`)).data).toBe(1);
      const other = await site.shared(`${route}/not-${tag}`);
      origin.data++;
      expect((await revalidate(tag, `${route}/${tag}`)).status).toBe(200);
      await site.expectRenewed(`${route}/${tag}`);
      expect(await site.two(`${route}/not-${tag}`)).toEqual(other);
    });

    it("is served stale after revalidateTag with 'max' while the origin is down", async () => {
      const tag = `kept${++pages}`;
      const path = `${route}/${tag}`;
      await site.shared(path);
      Object.assign(origin, { data: 2, isDown: true, loads: [] });
      await post(site.at(0), { tag });
      await site.stored(new RegExp(`^next:stale:${tag}$`));
      // A second request to the origin shows that a failure does not end the revalidation.
      for (let visits = 0; origin.loads.filter((url) => url === `/${tag}`).length < 2; visits++) {
        expect(visits).toBeLessThan(600);
        expect((await site.two(path)).data).toBe(1);
        await sleep(50);
      }
      expect((await site.one(path)).data).toBe(1);
      origin.isDown = false;
      await site.expectRenewed(path);
    });
  });

  it('renews a page on the other instance before a server action with updateTag ends', async () => {
    await site.shared('/prices/updated');
    origin.data++;
    expect(await (await submit(site.at(0), 'updated')).text()).toContain('data=2');
    expect((await site.two('/prices/updated')).data).toBe(2);
  });

  it.each([
    ['a,b', { tag: 'a,b', profile: { expire: 0 } }],
    ['a%20b', { path: '/products/a%20b' }],
  ])('like the built-in cache, does not renew the page %s after %j', async (id, target) => {
    const page = await site.shared(`/products/${id}`);
    await post(site.at(0), target);
    await site.stored(/^next:expired:/);
    expect(await site.two(`/products/${id}`)).toEqual(page);
  });
}

/** The built-in cache behaves in the same way. */
function describeStaticPaths(site: Site): void {
  const statusOf = async (at: number, path: string): Promise<number> =>
    (await fetch(site.at(at).url + path, { redirect: 'manual' })).status;

  it.each(site.release.closedRoutes)('serves only the listed page of %s', async (route) => {
    expect(await statusOf(0, `${route}/listed`)).toBe(200);
    expect(await statusOf(0, `${route}/other`)).toBe(404);
  });

  it.each([
    ['missing', 404],
    ['moved', 307],
  ])('shares that the page %s has the status %i', async (id, status) => {
    expect(await statusOf(0, `/blocking/${id}`)).toBe(status);
    await site.stored(new RegExp(`^next:route:.*/blocking/${id}$`));
    expect(await statusOf(1, `/blocking/${id}`)).toBe(status);
  });

  it('serves a fallback until the data of the page is requested', async () => {
    const html = await (await fetch(`${site.at(0).url}/shell/new`)).text();
    expect(html).toContain('<p>fallback</p>');
    const buildId = readFileSync(join(folderOf(site.release), '.next', 'BUILD_ID'), 'utf8');
    const page = await site.one(`/_next/data/${buildId}/shell/new.json`);
    await expect.poll(() => site.two('/shell/new')).toEqual(page);
  });

  it.each([
    ['timed', '/'],
    ['renewed', '/api/renew?path=/blocking/renewed'],
  ])('renews the page %s by its revalidate or by res.revalidate', async (id, trigger) => {
    const page = await site.two(`/blocking/${id}`);
    expect(await statusOf(0, trigger)).toBe(200);
    await expect.poll(() => site.two(`/blocking/${id}`)).not.toEqual(page);
  });
}

function describeRelease(deployment: Deployment, release: Release): void {
  const site = new Site(deployment, release);
  describeSharing(site);
  describeRevalidation(site);
  describeStaticPaths(site);

  it('serves while the cache is unreachable, and logs the failed writes', async () => {
    const alone = await start(release, UNREACHABLE, 50);
    onTestFinished(async () => void (await alone.stop()));
    for (const path of ['/products/a', '/prices/a', '/live/a?source=remote', '/route']) {
      expect((await visit(alone, path)).data).toBe(1);
    }
    expect((await post(alone, { tag: 'a' })).status).toBe(200);
    expect((await submit(alone, 'a')).status).toBe(200);
    await expect.poll(alone.output).toContain('Failed to update prerender cache');
    await expect.poll(alone.output).toContain('failed to revalidate');
  });
}

export function describeNext(deployment: Deployment): void {
  beforeAll(async () => {
    await once(origin.server.listen(0, '127.0.0.1'), 'listening');
    for (const release of RELEASES) {
      await build(release);
      for (const url of deployment.urls.slice(0, 2)) {
        release.instances.push(await start(release, url));
      }
    }
  }, 600_000);

  afterAll(async () => {
    await Promise.all(RELEASES.flatMap(({ instances }) => instances.map(({ stop }) => stop())));
    origin.server.close();
  });

  beforeEach(() => void Object.assign(origin, { data: 1, isDown: false, loads: [] }));

  describe.each(RELEASES)('the deployment $id', (release) => describeRelease(deployment, release));

  it("loads 'use cache' once for concurrent misses on one instance", async () => {
    const site = new Site(deployment, FIRST);
    await Promise.all([1, 2, 3, 4].map(() => site.one('/live/a?source=cached&name=once')));
    expect(origin.loads.filter((url) => url === '/once')).toHaveLength(1);
  });

  it(`serves its own pages and scripts in each of ${RELEASES.length} deployments`, async () => {
    for (const release of RELEASES) {
      const site = new Site(deployment, release);
      const buildId = readFileSync(join(folderOf(release), '.next', 'BUILD_ID'), 'utf8');
      await fetch(`${site.at(0).url}/products/deployed`);
      await site.stored(new RegExp(`^next:route:${buildId}:${release.id}:.*/deployed$`));
      const html = await (await fetch(`${site.at(1).url}/products/deployed`)).text();
      const scripts = new Set(html.match(/\/_next\/static\/[^"\\]+\.js\?dpl=\w+/g));
      expect(new Set([...scripts].map((path) => path.split('=')[1]))).toEqual(
        new Set([release.id]),
      );
      for (const path of scripts) expect((await fetch(site.at(1).url + path)).status).toBe(200);
    }
  });
}
