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
import { bySet } from '../../support/sets.js';
import {
  copyApplication,
  type Deployment,
  type Instance,
  keysOf,
  runProgram,
  startInstance,
} from './deployment.js';

const NEXT = join(import.meta.dirname, 'node_modules', 'next', 'dist', 'bin', 'next');
const START = [NEXT, 'start', '--hostname', '127.0.0.1', '--port', '0'];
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

const RELEASES = bySet({ ci: [FIRST], nightly: [FIRST, SECOND] });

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
  const variables = { ...variablesOf(release, UNREACHABLE), CMS_KEY: 'key' };
  const output = await runProgram(folder, [NEXT, 'build'], variables);
  expect(output).not.toMatch(/@orlop|cacheHandler\.mjs/);
}

function start(release: Release, url: string, timeoutMs = 30_000): Promise<Instance> {
  const variables = { ...variablesOf(release, url), CACHE_TIMEOUT_MS: `${timeoutMs}` };
  return startInstance(folderOf(release), START, variables);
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

  it.each(['/products/shared', '/prices/shared', '/blocking/shared'])(
    'renders %s once for both instances',
    async (path) => {
      const first = await site.one(path);
      await site.stored(new RegExp(`^next:route:.*${path}$`));
      expect(await site.two(path)).toEqual(first);
      expect(first.render).not.toBe('');
    },
  );

  it.each(['/route', '/fixed/listed', '/prices/tea'])(
    'renews %s of the build for both instances, since a new cache cannot vouch for it',
    async (path) => {
      origin.data++;
      const built = await site.one(path);
      expect(built.data).toBeLessThan(2);
      await site.stored(new RegExp(`^next:route:.*${path}$`));
      const renewed = await site.two(path);
      expect(renewed.render).not.toBe(built.render);
      expect(await site.one(path)).toEqual(renewed);
    },
  );

  it.each(['fetched', 'cached', 'remote'])(
    'shares %s data between routes, and renews it for a route that did not load it',
    async (source) => {
      const query = `?source=${source}&name=${source}`;
      expect((await site.one(`/live/a${query}`)).data).toBe(1);
      await site.stored(/^next:(data|function):/, source);
      origin.data++;
      expect((await site.two(`/live/b${query}`)).data).toBe(1);
      await post(site.at(0), { path: '/live/b' });
      await site.expectRenewed(`/live/b${query}`);
    },
  );

  it('keeps serving a page that only the build can render', async () => {
    const built = await site.one('/about');
    await site.stored(/^next:route:.*\/about$/);
    expect([await site.one('/about'), await site.two('/about')]).toEqual([built, built]);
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
    for (let visits = 0; visits < 3; visits++) await visit(alone, '/about');
    expect((await post(alone, { tag: 'a' })).status).toBe(200);
    expect((await submit(alone, 'a')).status).toBe(200);
    await expect.poll(alone.output).toContain('Failed to update prerender cache');
    await expect.poll(alone.output).toContain('failed to revalidate');
  });
}

/** Starts a copy of the build without the handlers. Next.js's own cache writes into the build. */
function startWithOwnCache(release: Release): Promise<Instance> {
  const folder = copyApplication(folderOf(release), 'next-own');
  const file = join(folder, '.next', 'required-server-files.json');
  const manifest = JSON.parse(readFileSync(file, 'utf8'));
  Object.assign(manifest.config, { cacheHandler: undefined, cacheHandlers: {} });
  writeFileSync(file, JSON.stringify(manifest));
  const config = { cacheComponents: release.cacheComponents, deploymentId: release.id };
  writeFileSync(join(folder, 'next.config.mjs'), `export default ${JSON.stringify(config)};`);
  return startInstance(folder, START, variablesOf(release, UNREACHABLE));
}

const MENU = '?source=fetched&name=menu';

/** A path is a visit. An object is a change of the origin's data, with its revalidation. */
const STEPS: (string | object)[] = [
  ...['/about', '/products/tea', '/prices/tea', '/route', '/fixed/listed', `/live/a${MENU}`],
  { path: '/contact' },
  ...[`/live/b${MENU}`, `/live/c${MENU}`, '/products/tea', '/about'],
  { tag: 'tea', profile: { expire: 0 } },
  ...['/products/tea', '/prices/tea', '/route', '/about'],
  { path: '/live/d' },
  ...[`/live/a${MENU}`, `/live/d${MENU}`],
  { path: '/route' },
  ...['/route', '/products/new', '/products/new'],
];

/** Resolves to the data that each visit has shown, and the names that it had loaded. */
async function takeSteps(instance: Instance, settle: () => Promise<unknown>): Promise<string[]> {
  const seen: string[] = [];
  origin.data = 2;
  for (const step of STEPS) {
    origin.loads.length = 0;
    if (typeof step === 'string') {
      const { data } = await visit(instance, step);
      seen.push(`${step}: data ${data}, loaded [${[...new Set(origin.loads)]}]`);
    } else {
      origin.data++;
      await post(instance, step);
    }
    await settle();
  }
  return seen;
}

function describeBuiltPages(deployment: Deployment): void {
  const LOG = 'next:revalidations';
  async function startNew(starting = start(FIRST, deployment.urls[0] as string)) {
    const instance = await starting;
    onTestFinished(async () => void (await instance.stop()));
    return instance;
  }

  /** Next.js writes after it has responded, so this waits until nothing changes any more. */
  async function settle(): Promise<void> {
    const versions = async (): Promise<string> => {
      const keys = (await keysOf(deployment.first)).filter((key) => key !== LOG);
      const items = await Promise.all(keys.map((key) => deployment.first.getWithMeta(key)));
      return items.map((item) => item?.version).join();
    };
    for (let last = '', quiet = 0; quiet < 3; await sleep(50)) {
      const now = await versions();
      [last, quiet] = [now, now === last ? quiet + 1 : 0];
    }
  }

  // The cache has been in use since before the build.
  beforeEach(async () => void (await deployment.everywhere.sortedSets.set(LOG, { horizon: 0 })));

  it("shows the same data and loads the same as Next.js's own cache, step by step", async () => {
    const own = await takeSteps(await startNew(startWithOwnCache(FIRST)), () => sleep(50));
    expect(await keysOf(deployment.first)).toEqual([LOG]);
    expect(own).toContain('/products/tea: data 1, loaded []');
    expect(await takeSteps(await startNew(), settle)).toEqual(own);
  });

  it('does not return to a page that was revalidated or replaced, after an eviction', async () => {
    const site = new Site(deployment, FIRST);
    const [writer, reader] = [await startNew(), await startNew()];
    const built = await visit(writer, '/blocking/listed');
    await fetch(`${writer.url}/api/renew?path=/blocking/listed`);
    origin.data++;
    await post(writer, { tag: 'tea', profile: { expire: 0 } });
    await site.stored(/^next:expired:tea$/);
    await settle();
    await deployment.everywhere.delMany((await keysOf(deployment.first)).filter((k) => k !== LOG));
    expect((await visit(reader, '/products/tea')).data).toBe(2);
    expect(await visit(reader, '/blocking/listed')).not.toEqual(built);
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

  describe('the pages of the build', () => describeBuiltPages(deployment));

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
