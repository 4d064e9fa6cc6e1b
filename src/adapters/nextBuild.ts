/** The output of `next build` that a process serves: its identity, and its prerendered pages. */
import {
  type Freshness,
  freshnessOfBuilt,
  isPath,
  PATH_TAG_PREFIX,
  type Revalidations,
} from './nextRevalidations.js';

/** The part of the `cacheHandler`'s context that leads to the build. */
export interface BuildContext {
  readonly serverDistDir?: string | undefined;
  readonly fs?:
    | {
        readFile(path: string, encoding: 'utf8'): Promise<string>;
        stat(path: string): Promise<{ readonly mtime: Date }>;
      }
    | undefined;
}

/** The lifetimes are in seconds. */
interface PrerenderManifest {
  readonly routes?: Record<
    string,
    { readonly initialRevalidateSeconds?: number | false; readonly initialExpireSeconds?: number }
  >;
  readonly dynamicRoutes?: Record<
    string,
    { readonly fallbackRevalidate?: number | false; readonly fallbackExpire?: number }
  >;
}

interface Lifetime {
  readonly revalidate: number | false;
  readonly expire: number | undefined;
}

interface FileSystemCache {
  get(key: string, context: object): Promise<object | null>;
}

interface Pages {
  readonly files: FileSystemCache;
  /** A time before the first page was rendered. */
  readonly builtMs: number;
  /** By path, for the pages that this process does not know to be outdated. */
  readonly lifetimes: Map<string, Lifetime>;
}

const FILE_SYSTEM_CACHE = 'next/dist/server/lib/incremental-cache/file-system-cache.js';

/** A key is the path, or ends with `/$` and the path. The root is `/index`. */
const pathOf = (key: string): string =>
  key.replace(/^.*?\/\$(?=\/)/, '').replace(/^\/index(?=\/|$)/, '') || '/';

function lifetimesOf({ routes = {}, dynamicRoutes = {} }: PrerenderManifest): Pages['lifetimes'] {
  const lifetimes = new Map<string, Lifetime>();
  for (const [path, route] of Object.entries(dynamicRoutes)) {
    const { fallbackRevalidate: revalidate = false, fallbackExpire: expire } = route;
    lifetimes.set(path, { revalidate, expire });
  }
  for (const [path, route] of Object.entries(routes)) {
    const { initialRevalidateSeconds: revalidate = false, initialExpireSeconds: expire } = route;
    lifetimes.set(path, { revalidate, expire });
  }
  return lifetimes;
}

/**
 * The layout of the files changes between releases, so the application's own Next.js reads them.
 * An import of `node:module` would fail in the edge runtime, which also evaluates this module.
 */
function openFiles(context: BuildContext): FileSystemCache {
  const { createRequire } = globalThis.process.getBuiltinModule('node:module');
  const { default: Cache } = createRequire(`${context.serverDistDir}/`)(FILE_SYSTEM_CACHE);
  return new Cache({ ...context, flushToDisk: false });
}

export class Build {
  readonly #id: string;
  readonly #pages: Pages | undefined;
  readonly #revalidations: Revalidations;

  private constructor(id: string, pages: Pages | undefined, revalidations: Revalidations) {
    this.#id = id;
    this.#pages = pages;
    this.#revalidations = revalidations;
  }

  /** If the pages cannot be read, calls `onError` and resolves to a build without any. */
  static async open(
    context: BuildContext,
    revalidations: Revalidations,
    onError: (error: unknown) => void,
  ): Promise<Build> {
    const { fs, serverDistDir } = context;
    if (fs === undefined) throw new Error('the cache handler needs the Node.js runtime');
    const fileOf = (name: string): string => `${serverDistDir}/../${name}`;
    const read = (name: string): Promise<string> => fs.readFile(fileOf(name), 'utf8');
    // With `deploymentId`, all builds have the same `BUILD_ID`. The environment lacks the id with
    // `useSkewCookie`, or if only the build was given it. The manifest lacks one from run time.
    const deploymentId =
      process.env.NEXT_DEPLOYMENT_ID ||
      JSON.parse(await read('required-server-files.json')).config.deploymentId;
    const id = `${await read('BUILD_ID')}:${deploymentId ?? ''}`;
    const openPages = async (): Promise<Pages | undefined> => {
      const lifetimes = lifetimesOf(JSON.parse(await read('prerender-manifest.json')));
      if (lifetimes.size === 0) return undefined;
      // Next.js writes this file before it renders the pages.
      const { mtime } = await fs.stat(fileOf('BUILD_ID'));

      return { files: openFiles(context), builtMs: mtime.getTime(), lifetimes };
    };
    const pages = await openPages().catch((error) => void onError(error));
    return new Build(id, pages, revalidations);
  }

  /** A route refers to the scripts of its deployment, so deployments do not share routes. */
  nameOf(key: string): string {
    return `route:${this.#id}:${key}`;
  }

  /** Resolves to the entry of Next.js for a prerendered page, unless that has been retired. */
  async readPage<Entry>(key: string, context: object): Promise<Entry | undefined> {
    const cacheControl = this.#pages?.lifetimes.get(pathOf(key));
    const page = cacheControl && (await this.#pages?.files.get(key, context));
    return page ? ({ ...page, cacheControl } as Entry) : undefined;
  }

  /** For a page that `readPage` has returned. */
  async freshnessOf(key: string, tags: readonly string[]): Promise<Freshness> {
    const [ofTags, ofPage] = await Promise.all([
      this.#revalidations.read(tags),
      this.#revalidations.read([this.#tagOf(key)]),
    ]);
    const isReplaced = [...ofPage.values()].some(({ isPlaceholder }) => !isPlaceholder);
    // A cache that was emptied has forgotten what this process still knows.
    const freshness =
      isReplaced || this.#isKnownExpired(tags)
        ? 'expired'
        : freshnessOfBuilt(this.#pages?.builtMs ?? 0, new Map([...ofTags, ...ofPage]));
    if (freshness === 'expired') this.retire(key);
    return freshness;
  }

  /**
   * Like `freshnessOf`, if the cache is unreachable. Another process may have revalidated the page.
   * One with a lifetime or a tag of the application is meant to be rendered again, so it is a miss.
   * Any other may be impossible to render.
   */
  freshnessInOutage(key: string, tags: readonly string[]): Freshness {
    const isRenderable = this.#pages?.lifetimes.get(pathOf(key))?.revalidate || !tags.every(isPath);
    return isRenderable || this.#isKnownExpired(tags) ? 'expired' : 'stale';
  }

  #isKnownExpired(tags: readonly string[]): boolean {
    const known = this.#revalidations.recall(tags);
    return freshnessOfBuilt(this.#pages?.builtMs ?? 0, known) === 'expired';
  }

  /** Stops serving a page in this process, also in an outage. Returns whether it was served. */
  retire(key: string): boolean {
    return this.#pages?.lifetimes.delete(pathOf(key)) ?? false;
  }

  /** Retires a page in all processes, so that it does not return if its successor is evicted. */
  async replace(key: string): Promise<void> {
    if (this.retire(key)) await this.#revalidations.revalidate([this.#tagOf(key)]);
  }

  /** No path has this tag, since a path starts with a slash. */
  #tagOf(key: string): string {
    return PATH_TAG_PREFIX + this.nameOf(key);
  }
}
