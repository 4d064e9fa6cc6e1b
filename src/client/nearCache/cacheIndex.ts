/**
 * The near caches of one database, by prefix. The first ones last as long as the client, so that a
 * namespace that is made for each request finds its cache again. Further ones last only while a
 * namespace refers to them.
 */
import { TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';
import type { NearCache } from './nearCache.js';

const MAX_KEPT = 1000;

export class CacheIndex {
  readonly #caches = new Map<string, Pick<WeakRef<NearCache>, 'deref'>>();
  /** A key is looked up once for each length of a prefix, however many caches there are. */
  readonly #lengths: number[] = [];
  #collected: FinalizationRegistry<string> | undefined;

  get(prefix: string): NearCache | undefined {
    return this.#caches.get(prefix)?.deref();
  }

  add(cache: NearCache): void {
    const { prefix } = cache.settings;
    if (!this.#lengths.includes(prefix.length)) this.#lengths.push(prefix.length);
    if (this.#caches.size < MAX_KEPT) {
      this.#caches.set(prefix, { deref: () => cache });
      return;
    }
    this.#collected ??= this.#createRegistry();
    this.#collected.register(cache, prefix);
    this.#caches.set(prefix, new WeakRef(cache));
  }

  /** Within `add`, the callback would keep that call's cache alive. */
  #createRegistry(): FinalizationRegistry<string> {
    return new FinalizationRegistry((prefix) => this.get(prefix) ?? this.#caches.delete(prefix));
  }

  /** Drops one key, or all if it is undefined. Every cache may hold the key of a tag. */
  invalidate(key: string | undefined): void {
    if (key === undefined) for (const cache of this.#caches.values()) cache.deref()?.clear();
    else if (key.startsWith(TAG_KEY_PREFIX))
      for (const cache of this.#caches.values()) cache.deref()?.invalidate(key);
    else for (const length of this.#lengths) this.get(key.slice(0, length))?.invalidate(key);
  }
}
