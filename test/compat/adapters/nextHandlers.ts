/**
 * The contracts of Next.js's two handlers, in orders of events that real requests cannot be made to
 * follow. Sources are files in next/dist.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { stat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CacheEntry, CacheHandler } from 'next/dist/server/lib/cache-handlers/types.js';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createCacheHandler } from '../../../src/adapters/next.js';
import type { Durations } from '../../../src/adapters/nextRevalidations.js';
import { systemClock } from '../../../src/base/clock.js';
import type { Client } from '../../../src/client/index.js';
import { closedClient, type Deployment, keysOf } from './deployment.js';

const MAX = { expire: 31_536_000 };
const PATH = '_N_T_/one';
const LOG = 'next:revalidations';
const nowMs = (): number => performance.timeOrigin + performance.now();
/** Separates two events on a clock of whole milliseconds. */
const tick = (): Promise<void> => sleep(5);

/** A new instance of the `cacheHandler`, as each request gets. */
export function requestOf(client: Client, builtFor = 'one', Handler = createCacheHandler(client)) {
  const readFile = async (path: string): Promise<string> =>
    path.endsWith('BUILD_ID') ? 'same' : JSON.stringify({ config: { deploymentId: builtFor } });
  return new Handler({ fs: { readFile, stat }, serverDistDir: '' });
}

function entryOf(text: string, more: Partial<CacheEntry> = {}): CacheEntry {
  const value = new Response(text).body as CacheEntry['value'];
  const lifetime = { stale: 300, revalidate: 900, expire: 4_294_967_294 };
  return { value, tags: ['a'], timestamp: nowMs(), ...lifetime, ...more };
}

export function captureErrors(): () => string {
  const log = vi.spyOn(console, 'error').mockReturnValue();
  onTestFinished(() => log.mockRestore());
  return () => log.mock.calls.join();
}

const textOf = (entry: CacheEntry | undefined) => entry && new Response(entry.value).text();
const ROUTE = { kind: 'APP_PAGE', headers: { 'x-next-cache-tags': `a,${PATH}` } };

/** One kind of entry with the tag `a`. Its states are derived as Next.js derives them. */
interface Kind {
  /** Reads, as Next.js does before it computes. Resolves to the step that stores the result. */
  start(client: Client): Promise<() => Promise<void>>;
  state(client: Client, path?: string): Promise<'fresh' | 'stale' | 'miss'>;
}

const stateOf = (entry: unknown, isStale: boolean) =>
  entry ? (isStale ? 'stale' : 'fresh') : 'miss';

const KINDS = {
  route: {
    async start(client) {
      const request = requestOf(client);
      await request.get('key', ROUTE);
      return () => request.set('key', ROUTE, { cacheControl: { revalidate: false } });
    },
    async state(client) {
      const entry = await requestOf(client).get('key', ROUTE);
      const revalidateMs = (entry?.cacheControl?.revalidate || Infinity) * 1000;
      return stateOf(entry, (entry?.lastModified ?? 0) + revalidateMs < nowMs());
    },
  },
  data: {
    async start(client) {
      const request = requestOf(client);
      await request.get('key', { kind: 'FETCH', tags: ['a'], softTags: [PATH] });
      return () => request.set('key', { kind: 'FETCH' }, { fetchCache: true, tags: ['a'] });
    },
    async state(client, path = PATH) {
      const context = { kind: 'FETCH', tags: ['a'], softTags: [path] };
      const entry = await requestOf(client).get('key', context);
      return stateOf(entry, (nowMs() - (entry?.lastModified ?? 0)) / 1000 > 4_294_967_294);
    },
  },
  "'use cache'": {
    async start(client) {
      await createCacheHandler(client).get('key', [PATH]);
      await tick();
      const entry = entryOf('value');
      return () => createCacheHandler(client).set('key', Promise.resolve(entry));
    },
    async state(client, path = PATH) {
      const entry = await createCacheHandler(client).get('key', [path]);
      return stateOf(entry, entry?.revalidate === -1);
    },
  },
} satisfies Record<string, Kind>;

type Revalidation = [tag: string, durations?: Durations];

/** The durations are those of `revalidateTags` in server/revalidation-utils.js. */
const REVALIDATIONS: [name: string, Revalidation[], expected: string][] = [
  ['updateTag', [['a']], 'miss'],
  ['revalidatePath', [[PATH]], 'miss'],
  ['revalidateTag with { expire: 0 }', [['a', { expire: 0 }]], 'miss'],
  ["revalidateTag with 'max'", [['a', MAX]], 'stale'],
  ['revalidateTag with an elapsed expire', [['a', { expire: 0.001 }]], 'miss'],
  ["updateTag and then 'max'", [['a'], ['a', MAX]], 'miss'],
  ['revalidations of other tags and paths', [['b'], ['c', MAX], ['_N_T_/two']], 'fresh'],
];

function describeKind(deployment: Deployment, kind: Kind): void {
  const store = async () => (await kind.start(deployment.first))();
  async function revalidate(revalidations: Revalidation[]): Promise<void> {
    await tick();
    for (const [tag, durations] of revalidations) {
      await createCacheHandler(deployment.second).updateTags([tag], durations);
    }
    await tick();
  }

  it.each(REVALIDATIONS)('after %s', async (_, revalidations, expected) => {
    await store();
    await revalidate(revalidations);
    expect(await kind.state(deployment.first)).toBe(expected);
    await store();
    expect(await kind.state(deployment.second)).toBe('fresh');
  });

  it.each(REVALIDATIONS)('with %s during its computation', async (_, revalidations, expected) => {
    const finish = await kind.start(deployment.first);
    await revalidate(revalidations);
    await finish();
    expect(await kind.state(deployment.first)).toBe(expected);
  });

  it('is revalidated by an instance whose clock is behind', async () => {
    await store();
    const clock = vi.spyOn(systemClock, 'nowMs').mockReturnValue(Date.now() - 60_000);
    await revalidate([['a']]).finally(() => clock.mockRestore());
    expect(await kind.state(deployment.first)).toBe('miss');
  });

  it('stays revalidated if the record of that is evicted', async () => {
    await store();
    await revalidate([['a']]);
    expect(await deployment.first.del('next:expired:a')).toBe(true);
    expect(await kind.state(deployment.first)).toBe('miss');
  });

  it('is a miss if the cache fails', async () => {
    await store();
    expect(await kind.state(await closedClient(deployment))).toBe('miss');
  });

  it('is neither read nor written by next build, which sets NEXT_PHASE', async () => {
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv('NEXT_PHASE', 'phase-production-build');
    await (await kind.start(deployment.everywhere))();
    await createCacheHandler(deployment.everywhere).updateTags(['a']);
    expect(await keysOf(deployment.first)).toEqual([]);
  });
}

function describeKeys(deployment: Deployment, kind: Kind): void {
  it('is a hit after its keys were copied with new versions, as orlop warm does', async () => {
    const { everywhere } = deployment;
    await (await kind.start(everywhere))();
    for (const key of await keysOf(everywhere)) {
      if (key !== LOG) await everywhere.set(key, await everywhere.get(key), { keepTtl: true });
    }
    expect(await kind.state(deployment.first)).toBe('fresh');
  });

  it('leaves only the log without a TTL, so that a volatile quota can evict the rest', async () => {
    const { everywhere } = deployment;
    await (await kind.start(everywhere))();
    await createCacheHandler(everywhere).updateTags(['b'], MAX);
    const keys = await keysOf(everywhere);
    const ttls = await Promise.all(keys.map((key) => everywhere.ttl(key)));
    expect(keys.filter((_, at) => ttls[at] === Infinity)).toEqual([LOG]);
  });

  it('extends a record that it reads, and stays a hit', async () => {
    await (await kind.start(deployment.first))();
    await deployment.everywhere.touch('next:expired:a', '1h');
    await kind.state(deployment.first);
    await expect.poll(() => deployment.first.ttl('next:expired:a')).toBeGreaterThan(3_600_000);
    expect(await kind.state(deployment.first)).toBe('fresh');
  });
}

function describeUseCache(deployment: Deployment): void {
  const create = (client = deployment.everywhere): CacheHandler => createCacheHandler(client);

  it('returns a new stream from each get, with the fields that were set', async () => {
    const handler = create();
    const { value, ...fields } = entryOf('value');
    await handler.set('key', Promise.resolve({ value, ...fields }));
    const entries = [await handler.get('key', []), await handler.get('key', [])];
    expect(await Promise.all(entries.map(textOf))).toEqual(['value', 'value']);
    expect(entries[0]).toEqual({ ...fields, value: expect.any(ReadableStream) });
  });

  it('waits in get for a pending set of the key, even one that fails', async () => {
    const handler = create();
    const pending = tick().then(() => entryOf('value'));
    void handler.set('key', pending);
    expect(await textOf(await handler.get('key', []))).toBe('value');
    const logged = captureErrors();
    void handler.set('key', Promise.reject(new Error('failed')));
    expect(await textOf(await handler.get('key', []))).toBe('value');
    await expect.poll(logged).toContain('Error: failed');
  });

  it.each([
    [3600, 1],
    [4_294_967_294, 8760],
  ])('with an expire of %i s, keeps an entry for %d hours', async (expire, hours) => {
    await create().set('key', Promise.resolve(entryOf('value', { expire })));
    const key = (await keysOf(deployment.first)).find((name) => name.startsWith('next:function:'));
    expect(Math.round(((await deployment.first.ttl(key ?? '')) ?? 0) / 3_600_000)).toBe(hours);
  });

  it('stores neither a stream that fails nor an entry that has expired', async () => {
    const value = new ReadableStream({ pull: (controller) => controller.error(new Error('lost')) });
    await create().set('key', Promise.resolve(entryOf('', { value })));
    await create().set('key', Promise.resolve(entryOf('value', { expire: 0 })));
    expect(await keysOf(deployment.first)).toEqual([]);
  });

  it('hashes the key, which has the arguments and can have any length and code units', async () => {
    const keys = ['\ud800', '\ud801'].map((end) => 'secret'.repeat(20_000) + end);
    for (const [at, key] of keys.entries()) {
      await create().set(key, Promise.resolve(entryOf(`${at}`)));
    }
    expect(await textOf(await create().get(keys[0] as string, []))).toBe('0');
    expect((await keysOf(deployment.first)).join()).not.toContain('secret');
  });
}

function describeUseCacheFailures(deployment: Deployment): void {
  it.each(['TIMEOUT', 'FORBIDDEN'])('misses after a revalidation has got %s', async (code) => {
    const client = deployment.first.withSerializer('msgpack');
    vi.spyOn(client, 'withSerializer').mockReturnValue(client);
    const handler = createCacheHandler(client);
    captureErrors();
    await handler.set('key', Promise.resolve(entryOf('old')));
    const write = vi.spyOn(client, 'setMany').mockRejectedValue({ code });
    onTestFinished(() => void vi.restoreAllMocks());
    await handler.updateTags(['a']);
    expect(await handler.get('key', [])).toBeUndefined();
    await expect.poll(() => write.mock.calls.length).toBeGreaterThan(1);
    expect(await handler.get('key', [])).toBeUndefined();
    write.mockRestore();
    await handler.updateTags(['a']);
    const renew = async () => {
      await handler.set('key', Promise.resolve(entryOf('new')));
      return textOf(await handler.get('key', []));
    };
    await expect.poll(renew).toBe('new');
  });

  it('leaves soft tags to get, and logs instead of rejecting if the cache fails', async () => {
    const handler = createCacheHandler(await closedClient(deployment));
    await handler.refreshTags();
    expect(await handler.getExpiration([PATH])).toBe(Infinity);
    const logged = captureErrors();
    await handler.set('key', Promise.resolve(entryOf('')));
    await handler.updateTags(['a']);
    expect(logged()).toMatch(/failed to store.*closed.*failed to revalidate.*closed/);
  });
}

function describeCacheHandler(deployment: Deployment): void {
  it.each([
    ['the build', 'two', ''],
    ['the environment', 'one', 'two'],
  ])('separates routes by a deploymentId in %s (getBuildId in build/index.js)', async (...row) => {
    const [, builtFor, variable] = row;
    onTestFinished(() => void vi.unstubAllEnvs());
    await requestOf(deployment.first).set('key', ROUTE, {});
    expect(await requestOf(deployment.first).get('key', ROUTE)).not.toBeNull();
    vi.stubEnv('NEXT_DEPLOYMENT_ID', variable);
    expect(await requestOf(deployment.first, builtFor).get('key', ROUTE)).toBeNull();
  });

  it('keeps data over revalidations that cannot concern the reader', async () => {
    await (await KINDS.data.start(deployment.first))();
    await requestOf(deployment.first).revalidateTag('b');
    expect(await KINDS.data.state(deployment.first, '_N_T_/two')).toBe('fresh');
    const context = { kind: 'FETCH', tags: ['b'], softTags: [PATH] };
    expect(await requestOf(deployment.first).get('key', context)).toBeNull();
    await requestOf(deployment.first).revalidateTag('_N_T_/two');
    expect(await KINDS.data.state(deployment.first)).toBe('fresh');
    expect(await KINDS.data.state(deployment.first, '_N_T_/two')).toBe('miss');
  });
}

/** Entries that routes share, read from a path whose record the cache lacks. */
function describeSharedKind(deployment: Deployment, kind: Kind): void {
  const NEW_PATH = '_N_T_/new';
  const revalidate = (tags: string[]) => createCacheHandler(deployment.everywhere).updateTags(tags);
  const stateOnNewPath = () => kind.state(deployment.first, NEW_PATH);

  beforeEach(async () => {
    await (await kind.start(deployment.first))();
    await tick();
  });

  it('is a hit after the revalidation of another path', async () => {
    await revalidate(['_N_T_/contact']);
    expect(await stateOnNewPath()).toBe('fresh');
  });

  it.each([
    ['its record was evicted', [], 0],
    ['its record and the log were evicted', [LOG], 0],
    ['its record was evicted and the log was trimmed', [], 4100],
  ])('is a miss after the revalidation of that path, if %s', async (_, evicted, later) => {
    await revalidate([NEW_PATH]);
    await tick();
    await revalidate(Array.from({ length: later }, (_, n) => `_N_T_/${n}`));
    await deployment.everywhere.delMany([`next:expired:${NEW_PATH}`, ...evicted]);
    expect(await stateOnNewPath()).toBe('miss');
    expect(await deployment.first.sortedSets.size(LOG)).toBeLessThan(4096);
  });
}

function describeEarlierRelease(deployment: Deployment): void {
  const record = () => ({ atMs: Date.now(), expiresAtMs: 0, isPlaceholder: false });

  it('misses an entry that names the versions of keys', async () => {
    const { first } = deployment;
    const { version } = await first.setWithMeta('next:expired:a', record());
    const snapshot = { startMs: Date.now() + 1, versions: new Map([['expired:a', version]]) };
    await first.set('next:data:key', { value: { kind: 'FETCH' }, lastModified: nowMs(), snapshot });
    expect(await KINDS.data.state(first)).toBe('miss');
  });

  it('sees each revalidation by an instance that writes no nonce', async () => {
    for (let round = 0; round < 2; round++) {
      await (await KINDS.route.start(deployment.first))();
      expect(await KINDS.route.state(deployment.first)).toBe('fresh');
      await deployment.first.set('next:expired:a', record());
      expect(await KINDS.route.state(deployment.first)).toBe('miss');
      await tick();
    }
  });
}

function describeRendering(deployment: Deployment): void {
  it.each([
    ['not renewed', 'stale'],
    ['renewed', 'fresh'],
  ])('stores a route whose stale data was %s as %s', async (data, expected) => {
    await (await KINDS.data.start(deployment.first))();
    await requestOf(deployment.first).revalidateTag('a', MAX);
    await tick();
    // `get` in server/lib/incremental-cache/index.js gives stale data to the final prerendering.
    // `handleResponse` in server/route-modules/route-module.js creates a handler of its own.
    const Handler = createCacheHandler(deployment.first);
    const forData = requestOf(deployment.first, 'one', Handler);
    const forRoute = requestOf(deployment.first, 'one', Handler);
    await forData.get('key', { kind: 'FETCH', tags: ['a'] });
    if (data === 'renewed') await forData.set('key', { kind: 'FETCH' }, { fetchCache: true });
    await forRoute.set('key', ROUTE, {});
    expect(await KINDS.route.state(deployment.first)).toBe(expected);
  });

  it('does not keep a route that started while a revalidation was on its way', async () => {
    const client = deployment.first.withSerializer('msgpack');
    vi.spyOn(client, 'withSerializer').mockReturnValue(client as never);
    const setMany = client.setMany.bind(client);
    vi.spyOn(client, 'setMany').mockImplementationOnce(async (...args) => {
      await tick();
      finish = await KINDS.route.start(deployment.first);
      return setMany(...args);
    });
    let finish = async (): Promise<void> => expect.unreachable();
    await requestOf(client).revalidateTag('a');
    await finish();
    expect(await KINDS.route.state(deployment.first)).toBe('miss');
  });

  it('reads no clock in a prerendering (node-environment-extensions/io-utils.js)', async () => {
    const prerendering = new AsyncLocalStorage<true>();
    const handler = createCacheHandler(deployment.first);
    const seen = new Set<unknown>();
    const clock = vi.spyOn(systemClock, 'nowMs').mockImplementation(() => {
      seen.add(prerendering.getStore());
      return Date.now();
    });
    await prerendering.run(true, () => handler.get('key', [PATH]));
    clock.mockRestore();
    expect([...seen]).toEqual([undefined]);
  });
}

export function describeNextHandlers(deployment: Deployment): void {
  describe.each(Object.entries(KINDS))('%s', (_, kind) => {
    describeKind(deployment, kind);
    describeKeys(deployment, kind);
  });
  describe('cacheHandlers (server/lib/cache-handlers/types.d.ts)', () => {
    describeUseCache(deployment);
    describeUseCacheFailures(deployment);
  });
  describe('cacheHandler', () => describeCacheHandler(deployment));
  describe.each(['data', "'use cache'"] as const)('%s on a new path', (name) =>
    describeSharedKind(deployment, KINDS[name]),
  );
  describe('beside an earlier release', () => describeEarlierRelease(deployment));
  describe('during a rendering', () => describeRendering(deployment));
}
