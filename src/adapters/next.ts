/**
 * Both cache handlers of Next.js in one class. Its instances are the `cacheHandler`, for rendered
 * routes and the data of `fetch` and `unstable_cache`. Its static methods are the `cacheHandlers`,
 * for `'use cache'`.
 */
import { AsyncResource } from 'node:async_hooks';
import { systemClock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import type { Client } from '../client/client.js';
import { type AdapterOptions, type KeyNamespace, openNamespace } from './keyNamespace.js';
import { Build, type BuildContext } from './nextBuild.js';
import {
  type Durations,
  freshnessOf,
  Revalidations,
  type Snapshot,
  snapshotAfter,
  snapshotBefore,
  ttlMsOf,
  withStaleTags,
} from './nextRevalidations.js';
import { nextClockMs, type UseCacheEntry, UseCacheStore } from './nextUseCache.js';

export type { AdapterOptions };

/** The parts of Next.js's contexts and values that the handler reads. */
interface GetContext {
  readonly kind: string;
  readonly isFallback?: boolean | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly softTags?: readonly string[] | undefined;
}

/** In seconds. */
interface CacheControl {
  readonly revalidate?: number | false | undefined;
  readonly expire?: number | undefined;
}

interface SetContext {
  readonly fetchCache?: boolean | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly cacheControl?: CacheControl | undefined;
}

type Value = { readonly kind: string; readonly headers?: Record<string, unknown> } | null;

interface Entry {
  readonly value: Value;
  readonly lastModified: number;
  readonly cacheControl?: CacheControl | undefined;
}

interface Route extends Entry {
  /** The value is that of the build, which Next.js stores if it fails to render a new one. */
  readonly isBuilt?: boolean | undefined;
}

type StoredEntry = Route & { readonly snapshot: Snapshot };

/** The methods that Next.js calls on its `cacheHandler`. */
export interface CacheHandler {
  get(key: string, context: GetContext): Promise<Entry | null>;
  set(key: string, value: Value, context: SetContext): Promise<void>;
  revalidateTag(tags: string | readonly string[], durations?: Durations): Promise<void>;
  resetRequestCache(): void;
}

/** The methods that Next.js calls on each of its `cacheHandlers`. */
export interface UseCacheHandler {
  get(key: string, softTags: readonly string[]): Promise<UseCacheEntry | undefined>;
  set(key: string, pendingEntry: Promise<UseCacheEntry>): Promise<void>;
  refreshTags(): Promise<void>;
  getExpiration(tags: readonly string[]): Promise<number>;
  updateTags(tags: readonly string[], durations?: Durations): Promise<void>;
}

/** Runs a task that uses the cache. During a build, resolves to undefined instead. */
type Run = <T>(task: () => Promise<T>) => Promise<T | undefined>;

/** A read of data whose `tags` were stale. */
interface StaleRead {
  readonly atMs: number;
  readonly tags: readonly string[];
}

interface Deps {
  readonly keys: KeyNamespace;
  readonly revalidations: Revalidations;
  readonly run: Run;
  /**
   * The last reads of stale data that was not renewed afterwards. If the origin is down, Next.js
   * with `cacheComponents` renders a route from such data and stores it as a new one, through
   * another instance of the handler.
   */
  readonly staleReads: Set<StaleRead>;
}

const MAX_STALE_READS = 1000;
const TAGS_HEADER = 'x-next-cache-tags';

/** A build must work without the cache, and must not write to the one that production uses. */
const isBuilding = (): boolean => process.env.NEXT_PHASE === 'phase-production-build';

/** Next.js answers 500 to a failed read. After a miss it renders, and logs the failed write. */
const asMiss = ignore;

/** A server action would fail on a rejected write or revalidation, after it has done its work. */
const logAs = (message: string) => (error: unknown) => console.error(`Orlop: ${message}:`, error);
const logLostResult = logAs("failed to store a result of 'use cache'");
const logLostRevalidation = logAs(
  'failed to revalidate, so other instances may serve old entries until a repetition succeeds',
);
const logUnreadableBuild = logAs(
  'failed to read the pages of the build, so they are rendered again',
);

function tagsOf(route: Value): string[] {
  const header = route?.headers?.[TAGS_HEADER];
  return typeof header === 'string' ? header.split(',') : [];
}

/** Only an age above `revalidate` makes Next.js serve a route while it renders the next one. */
function asStaleRoute({ lastModified, cacheControl, ...route }: Route): Route {
  return {
    ...route,
    lastModified: Math.min(lastModified, nextClockMs() - 1001),
    cacheControl: { ...cacheControl, revalidate: 1 },
  };
}

/** For each request, Next.js creates one for the route and one for its data. */
class OrlopCacheHandler implements CacheHandler {
  readonly #deps: Deps;
  readonly #openBuild: () => Promise<Build>;
  /** Precedes the rendering of a route, whose tags are known only afterwards. */
  readonly #startMs = systemClock.nowMs();
  /** Taken before data is fetched, so that a revalidation meanwhile is not lost. */
  readonly #snapshots = new Map<string, Snapshot>();
  /** This instance's part of the `staleReads` of all, by key. */
  readonly #staleReads = new Map<string, StaleRead>();
  #servedRoute: Route | undefined;

  constructor(deps: Deps, openBuild: () => Promise<Build>) {
    this.#deps = deps;
    this.#openBuild = openBuild;
  }

  async get(key: string, context: GetContext): Promise<Entry | null> {
    const read = () =>
      context.kind === 'FETCH' ? this.#getData(key, context) : this.#getRoute(key, context);
    return (await this.#deps.run(read).catch(asMiss)) ?? null;
  }

  async #getRoute(key: string, context: GetContext): Promise<Entry | undefined> {
    const build = await this.#openBuild();
    this.#servedRoute = await this.#getStoredRoute(build, key).then(
      (stored) => stored ?? this.#getBuiltRoute(build, key, context, true),
      () => this.#getBuiltRoute(build, key, context, false),
    );
    return this.#servedRoute;
  }

  async #getStoredRoute(build: Build, key: string): Promise<Route | undefined> {
    const { keys, revalidations } = this.#deps;
    const found = await keys.get<StoredEntry>(build.nameOf(key));
    if (found === undefined) return undefined;
    const { snapshot, ...route } = found;
    if (!route.isBuilt) build.retire(key);
    const tags = tagsOf(route.value);
    const freshness = freshnessOf(snapshot, tags, await revalidations.read(tags));
    if (freshness === 'expired') return undefined;
    return freshness === 'fresh' ? route : asStaleRoute(route);
  }

  async #getBuiltRoute(
    build: Build,
    key: string,
    context: GetContext,
    isCacheUp: boolean,
  ): Promise<Route | undefined> {
    const page = await build.readPage<Entry>(key, context);
    if (page === undefined) return undefined;
    const route = { ...page, isBuilt: true };
    // A fallback of the Pages Router has no data, and only the build renders it.
    if (context.kind === 'PAGES' && context.isFallback) return route;
    const tags = tagsOf(page.value);
    const inOutage = () => build.freshnessInOutage(key, tags);
    const freshness = isCacheUp ? await build.freshnessOf(key, tags).catch(inOutage) : inOutage();
    if (freshness === 'expired') return undefined;
    return freshness === 'fresh' ? route : asStaleRoute(route);
  }

  async #getData(key: string, context: GetContext): Promise<Entry | undefined> {
    const { keys, revalidations } = this.#deps;
    const tags = [...(context.tags ?? []), ...(context.softTags ?? [])];
    const [found, records] = await Promise.all([
      keys.get<StoredEntry>(`data:${key}`),
      revalidations.read(tags),
    ]);
    if (!this.#snapshots.has(key)) this.#snapshots.set(key, snapshotBefore(records));
    if (found === undefined) return undefined;
    const { snapshot, ...entry } = found;
    const freshness = freshnessOf(snapshot, tags, records);
    if (freshness === 'expired') return undefined;
    if (freshness === 'fresh') return entry;
    const isStale = (tag: string): boolean => freshnessOf(snapshot, [tag], records) === 'stale';
    this.#addStaleRead(key, tags.filter(isStale));
    // The age must exceed the reader's `revalidate`, which is 136 years for `force-cache`.
    return { ...entry, lastModified: -Infinity };
  }

  #addStaleRead(key: string, tags: readonly string[]): void {
    if (this.#staleReads.has(key)) return;
    const { staleReads } = this.#deps;
    const read = { atMs: systemClock.nowMs(), tags };
    this.#staleReads.set(key, read);
    staleReads.add(read);
    if (staleReads.size > MAX_STALE_READS)
      staleReads.delete(staleReads.values().next().value as StaleRead);
  }

  async set(key: string, value: Value, context: SetContext): Promise<void> {
    await this.#deps.run(() =>
      context.fetchCache ? this.#setData(key, value, context) : this.#setRoute(key, value, context),
    );
  }

  async #setRoute(key: string, value: Value, { cacheControl }: SetContext): Promise<void> {
    const { keys, revalidations, staleReads } = this.#deps;
    const tags = tagsOf(value);
    const reads = [...staleReads].filter(({ atMs }) => atMs >= this.#startMs);
    const wasReadStale = (tag: string): boolean => reads.some((read) => read.tags.includes(tag));
    // After a failed rendering, Next.js stores the old route again to pause for a few seconds.
    const retained = value === this.#servedRoute?.value ? this.#servedRoute : undefined;
    const staleTags = retained ? [] : tags.filter(wasReadStale);
    const isBuilt = retained?.isBuilt;
    const build = await this.#openBuild();
    const name = build.nameOf(key);
    const store = async (): Promise<void> => {
      const records = await revalidations.read(tags).catch((error) => keys.abandon(name, error));
      const snapshot = withStaleTags(snapshotAfter(records, this.#startMs), staleTags);
      const entry = { value, lastModified: nextClockMs(), cacheControl, snapshot, isBuilt };
      await keys.set(name, entry satisfies StoredEntry, ttlMsOf(cacheControl?.expire));
    };
    await Promise.all([store(), isBuilt || build.replace(key)]);
  }

  async #setData(key: string, value: Value, { tags = [] }: SetContext): Promise<void> {
    const { keys, revalidations, staleReads } = this.#deps;
    staleReads.delete(this.#staleReads.get(key) as StaleRead);
    this.#staleReads.delete(key);
    const snapshot =
      this.#snapshots.get(key) ?? snapshotAfter(await revalidations.read(tags), this.#startMs);
    this.#snapshots.delete(key);
    const entry: StoredEntry = { value, lastModified: nextClockMs(), snapshot };
    await keys.set(`data:${key}`, entry, ttlMsOf(), { keepInOutage: true });
  }

  async revalidateTag(tags: string | readonly string[], durations?: Durations): Promise<void> {
    const { run, revalidations } = this.#deps;
    await run(() => revalidations.revalidate([tags].flat(), durations)).catch(logLostRevalidation);
  }

  resetRequestCache(): void {
    this.#snapshots.clear();
  }
}

function createUseCacheHandler({ keys, revalidations, run }: Deps): UseCacheHandler {
  const store = new UseCacheStore(keys, revalidations);
  return {
    get: (key, softTags) => run(() => store.get(key, softTags)).catch(asMiss),
    set: (key, pendingEntry) => run(() => store.set(key, pendingEntry)).catch(logLostResult),
    // `get` reads the current state of all tags, and `Infinity` tells Next.js so.
    refreshTags: async () => {},
    getExpiration: async () => Infinity,
    async updateTags(tags, durations) {
      // Next.js also passes the revalidations of an edge route to the `cacheHandler` in Node.js.
      if (process.env.NEXT_RUNTIME === 'edge') return;
      await run(() => revalidations.revalidate(tags, durations)).catch(logLostRevalidation);
    },
  };
}

/**
 * Creates the default export of the module that a Next.js application names as its `cacheHandler`,
 * and as `default` and `remote` in its `cacheHandlers`. The default prefix is `next:`. Throws
 * `InvalidArgumentError`.
 */
export function createCacheHandler(
  client: Client,
  options?: AdapterOptions,
): (new (context: BuildContext) => CacheHandler) & UseCacheHandler {
  const keys = openNamespace(client, options, 'next:');
  // With `cacheComponents`, Next.js aborts a prerendering in whose asynchronous context anything
  // reads the time or a random number, as the client does.
  const scope = new AsyncResource('OrlopCacheHandler');
  const run: Run = async (task) => (isBuilding() ? undefined : scope.runInAsyncScope(task));
  const deps: Deps = { keys, revalidations: new Revalidations(keys), run, staleReads: new Set() };
  let opening: Promise<Build> | undefined;
  const openBuild = (context: BuildContext): Promise<Build> => {
    opening ??= Build.open(context, deps.revalidations, logUnreadableBuild).catch((error) => {
      opening = undefined;
      throw error;
    });
    return opening;
  };
  class Handler extends OrlopCacheHandler {
    constructor(context: BuildContext) {
      super(deps, () => openBuild(context));
    }
  }
  return Object.assign(Handler, createUseCacheHandler(deps));
}
