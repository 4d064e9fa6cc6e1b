/** The near caches of a client and its namespaces. A write through any view invalidates all. */
import type { Key } from '../../protocol/apiTypes.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { readText } from '../../protocol/text.js';
import { keysOf } from '../calls/call.js';
import type { SingleCall } from '../calls/singleCall.js';
import type { Router } from '../routing/router.js';
import type { ChangeStreams } from '../watch/changeStreams.js';
import { CacheIndex } from './cacheIndex.js';
import { NearCache, observed } from './nearCache.js';
import type { NearCacheSettings } from './options.js';
import { Watches } from './watches.js';

export class NearCaches {
  readonly #router: Router;
  readonly #changes: ChangeStreams;
  readonly #watches: Watches;
  readonly #totals = { hits: 0, misses: 0 };
  #hits = 0;
  /** By database. */
  readonly #indexes: (CacheIndex | undefined)[] = [];

  constructor(router: Router, changes: ChangeStreams) {
    this.#router = router;
    this.#changes = changes;
    this.#watches = new Watches({
      clock: router.context.clock,
      invalidate: (database, key) => this.#indexes[database]?.invalidate(key),
    });
    changes.onUpdate(() => this.#clear());
    // The entries may be older than the writes that another client's token covers.
    if (router.session !== undefined) router.session.onMerge = () => this.#clear();
  }

  get isEmpty(): boolean {
    return this.#indexes.length === 0;
  }

  /** The counts of all caches. A hit of a tagged entry may be revoked, but these never fall. */
  get reads(): { hit: number; miss: number } {
    this.#hits = Math.max(this.#hits, this.#totals.hits);
    return { hit: this.#hits, miss: this.#totals.misses };
  }

  /** Views with one database and prefix share a cache. Throws if their limits differ. */
  open(database: number, settings: NearCacheSettings): NearCache {
    this.#indexes[database] ??= new CacheIndex();
    const index = this.#indexes[database];
    const known = index.get(settings.prefix);
    if (known !== undefined) {
      if (JSON.stringify(known.settings) === JSON.stringify(settings)) return known;
      const message = `the prefix "${settings.prefix}" has a near cache with other options already`;
      throw new InvalidArgumentError(message);
    }
    // After a failover, a fill may come from a node that lacks an own write.
    this.#router.session?.activate();
    const cache = new NearCache(
      settings,
      database,
      this.#router,
      this.#changes,
      this.#watches,
      this.#totals,
    );
    index.add(cache);
    return cache;
  }

  /** Invalidates the keys of a write, and returns the call to send in its place. */
  write(database: number, call: SingleCall<unknown>, request: Request): SingleCall<void> {
    return observed(call, call.policy, this.beginWrite(database, keysOf(request)));
  }

  /**
   * Invalidates `keys`, or everything if they are undefined. Call the result when the write
   * settles: a read that overtook the write may have stored the old value again.
   */
  beginWrite(database: number, keys: readonly Key[] | undefined): () => void {
    // The caller may reuse its buffers.
    const names = keys?.map((key) => (typeof key === 'string' ? key : readText(key)));
    const invalidate = (): void => {
      if (names === undefined) this.#clear();
      else for (const name of names) this.#indexes[database]?.invalidate(name);
    };
    invalidate();
    return invalidate;
  }

  #clear(): void {
    for (const index of this.#indexes) index?.invalidate(undefined);
  }
}
