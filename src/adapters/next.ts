/**
 * A `cacheHandler` for Next.js: rendered routes, and the data of `fetch` and `unstable_cache`.
 *
 * A route is a tagged entry. Data is shared between routes, and each reader brings its own tags,
 * among them its path, which the writer may not have known. So data carries the writer's tokens,
 * and a tag without one is checked against a tag that every revalidation of its kind invalidates.
 * That can cause a needless miss, but no stale hit (ADR 62).
 */
import { systemClock } from '../base/clock.js';
import type { Client } from '../client/client.js';
import type { TagSnapshot } from '../protocol/taggedEntry.js';
import { MAX_TTL_MS } from '../protocol/wire.js';
import { type AdapterOptions, type KeyNamespace, openNamespace } from './keyNamespace.js';

export type { AdapterOptions };

/** The parts of Next.js's contexts and values that the handler reads. */
interface HandlerContext {
  readonly serverDistDir?: string | undefined;
  readonly fs?: { readFile(path: string, encoding: 'utf8'): Promise<string> } | undefined;
}

interface GetContext {
  readonly kind: string;
  readonly tags?: readonly string[] | undefined;
  readonly softTags?: readonly string[] | undefined;
}

interface SetContext {
  readonly fetchCache?: boolean | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly cacheControl?: { readonly expire?: number | undefined } | undefined;
}

type Value = { readonly kind: string; readonly headers?: Record<string, unknown> } | null;

interface Entry {
  readonly value: Value;
  readonly lastModified: number;
  readonly cacheControl?: SetContext['cacheControl'];
}

type DataEntry = Entry & { readonly tokens: TagSnapshot };

/** The methods that Next.js calls. */
export interface CacheHandler {
  get(key: string, context: GetContext): Promise<Entry | null>;
  set(key: string, value: Value, context: SetContext): Promise<void>;
  revalidateTag(tags: string | readonly string[]): Promise<void>;
  resetRequestCache(): void;
}

/** Next.js turns `revalidatePath` into tags that start with this. */
const PATH_TAG_PREFIX = '_N_T_';
const TAGS_HEADER = 'x-next-cache-tags';

/** A build must work without the cache, and must not write to the one that production uses. */
const isBuilding = (): boolean => process.env.NEXT_PHASE === 'phase-production-build';

/** Next.js creates one for each request. */
class OrlopCacheHandler implements CacheHandler {
  readonly #keys: KeyNamespace;
  readonly #buildId: () => Promise<string>;
  /** The tokens from before data was fetched, so that a revalidation meanwhile is not lost. */
  readonly #snapshots = new Map<string, TagSnapshot>();

  constructor(keys: KeyNamespace, buildId: () => Promise<string>) {
    this.#keys = keys;
    this.#buildId = buildId;
  }

  async get(key: string, context: GetContext): Promise<Entry | null> {
    if (isBuilding()) return null;
    try {
      if (context.kind === 'FETCH') return await this.#getData(key, context);
      return (await this.#keys.client.get<Entry>(await this.#routeKey(key))) ?? null;
    } catch {
      // Next.js would answer 500. After a miss it renders, and logs the failure of `set`.
      return null;
    }
  }

  async #getData(key: string, { tags = [], softTags = [] }: GetContext): Promise<Entry | null> {
    const all = [...tags, ...softTags];
    const [entry, current] = await Promise.all([
      this.#keys.client.get<DataEntry>(this.#keys.key(`data:${key}`)),
      this.#snapshot(all),
    ]);
    if (!this.#snapshots.has(key)) this.#snapshots.set(key, current);
    if (entry === undefined) return null;
    const { tokens, ...found } = entry;
    const isUnchanged = (tag: string): boolean => {
      const name = tokens.has(this.#nameOf(tag)) ? this.#nameOf(tag) : this.#kindOf(tag);
      return tokens.get(name) === current.get(name);
    };
    return all.every(isUnchanged) ? found : null;
  }

  async set(key: string, value: Value, context: SetContext): Promise<void> {
    if (isBuilding()) return;
    const { client } = this.#keys;
    const lastModified = systemClock.nowMs();
    if (context.fetchCache) {
      const tokens = this.#snapshots.get(key) ?? (await this.#snapshot(context.tags ?? []));
      this.#snapshots.delete(key);
      await client.set(this.#keys.key(`data:${key}`), { value, lastModified, tokens });
      return;
    }
    const header = value?.headers?.[TAGS_HEADER];
    const tags = typeof header === 'string' ? header.split(',').map((t) => this.#nameOf(t)) : [];
    const { cacheControl } = context;
    const ttl = cacheControl?.expire ? Math.min(cacheControl.expire * 1000, MAX_TTL_MS) : undefined;
    const entry = { value, lastModified, cacheControl };
    await client.set(await this.#routeKey(key), entry, { tags, ttl });
  }

  async revalidateTag(tags: string | readonly string[]): Promise<void> {
    if (isBuilding()) return;
    const names = [tags].flat().flatMap((tag) => [this.#nameOf(tag), this.#kindOf(tag)]);
    await this.#keys.client.invalidateTags(names);
  }

  resetRequestCache(): void {
    this.#snapshots.clear();
  }

  /** A route refers to the scripts of its build, so builds do not share routes. */
  async #routeKey(key: string): Promise<string> {
    return this.#keys.key(`route:${await this.#buildId()}:${key}`);
  }

  #nameOf(tag: string): string {
    return this.#keys.key(`tag:${tag}`);
  }

  #kindOf(tag: string): string {
    return this.#keys.key(tag.startsWith(PATH_TAG_PREFIX) ? 'any-path' : 'any-tag');
  }

  #snapshot(tags: readonly string[]): Promise<TagSnapshot> {
    const kinds = [this.#kindOf(PATH_TAG_PREFIX), this.#kindOf('')];
    return this.#keys.client.snapshotTags([...kinds, ...tags.map((tag) => this.#nameOf(tag))]);
  }
}

/**
 * Creates the class that the `cacheHandler` module of a Next.js application exports by default. The
 * default prefix is `next:`. Throws `InvalidArgumentError`.
 */
export function createCacheHandler(
  client: Client,
  options?: AdapterOptions,
): new (
  context: HandlerContext,
) => CacheHandler {
  const keys = openNamespace(client, options, 'next:');
  let buildId: string | undefined;
  return class extends OrlopCacheHandler {
    constructor({ fs, serverDistDir }: HandlerContext) {
      super(keys, async () => {
        buildId ??= await fs?.readFile(`${serverDistDir}/../BUILD_ID`, 'utf8');
        if (buildId === undefined) throw new Error('the cache handler needs the Node.js runtime');
        return buildId;
      });
    }
  };
}
