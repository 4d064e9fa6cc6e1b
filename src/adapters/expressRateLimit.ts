/** A store for express-rate-limit, on the fixed windows of `client.rateLimit`. */
import { systemClock } from '../base/clock.js';
import { cached } from '../base/memoize.js';
import type { Client } from '../client/client.js';
import {
  type AdapterOptions,
  fromDigits,
  type KeyNamespace,
  mapForEachClient,
  openNamespace,
} from './keyNamespace.js';

export type { AdapterOptions };

/** The state of one caller's window. */
export interface Hits {
  totalHits: number;
  resetTime: Date | undefined;
}

function hitsOf(totalHits: number, resetMs = Number.POSITIVE_INFINITY): Hits {
  const expires = Number.isFinite(resetMs);
  return { totalHits, resetTime: expires ? new Date(systemClock.nowMs() + resetMs) : undefined };
}

/** The options of a limiter that the store reads. */
interface LimiterOptions {
  readonly windowMs: number;
  readonly limit?: unknown;
}

/** The limiters of one client that have the default prefix, and the same window and limit. */
interface Twins {
  count: number;
  hasServed: boolean;
}

const twinsOf = mapForEachClient<Twins>();

/** Pass it to `rateLimit` as `store`. Each limiter needs its own. */
export class RateLimitStore {
  /** Undefined if the application has chosen the prefix. */
  readonly #allLimiters: KeyNamespace | undefined;
  readonly #twinsByName: Map<string, Twins>;
  #twins: Twins | undefined;
  #keys: KeyNamespace;
  #windowMs = 0;

  /**
   * The default prefix is `limit:WINDOW:LIMIT:`, so that different limiters do not share a counter.
   * Further limiters with the same two get `limit:WINDOW:LIMIT#2:` and so on, or
   * `limit:WINDOW:LIMIT#late:` once one of them has counted. Throws `InvalidArgumentError`.
   */
  constructor(client: Client, options?: AdapterOptions) {
    this.#keys = openNamespace(client, options, 'limit:');
    this.#allLimiters = options?.prefix === undefined ? this.#keys : undefined;
    this.#twinsByName = twinsOf(client);
  }

  /** express-rate-limit reads it to detect requests that are counted twice. */
  get prefix(): string {
    return this.#keys.prefix;
  }

  /** Called by express-rate-limit before any other method. */
  init({ windowMs, limit }: LimiterOptions): void {
    this.#windowMs = fromDigits(windowMs);
    if (this.#allLimiters === undefined) return;
    const fixedLimit = typeof limit === 'function' ? undefined : fromDigits(limit);
    const name = `${this.#windowMs}:${fixedLimit ?? 'variable'}`;
    this.#twins = cached(this.#twinsByName, name, () => ({ count: 0, hasServed: false }));
    // All instances create their limiters in the same order only at their start, so later ones get
    // no number. They share one name, because one that is made for each request would otherwise
    // never refuse any. An error would be worse: with `passOnStoreError` it lifts the limit.
    const place = this.#twins.hasServed ? 'late' : ++this.#twins.count;
    this.#keys = this.#allLimiters.within(place === 1 ? `${name}:` : `${name}#${place}:`);
  }

  async increment(key: string): Promise<Hits> {
    if (this.#twins !== undefined) this.#twins.hasServed = true;
    if (this.#keys.backlog.has(key)) await this.#keys.delete(key);
    // The middleware compares the count itself, because its limit can differ for each request.
    const options = { limit: 0, window: this.#windowMs };
    const { count, resetMs } = await this.#keys.client.rateLimit(this.#keys.key(key), options);
    return hitsOf(count, resetMs);
  }

  async decrement(key: string): Promise<void> {
    const { client } = this.#keys;
    const count = await client.decr(this.#keys.key(key), 1, { ifPresent: true });
    // The request was counted in an earlier window, and must not raise this one's limit.
    if (count !== undefined && count < 0) {
      await client.incr(this.#keys.key(key), 1, { ifPresent: true });
    }
  }

  async get(key: string): Promise<Hits | undefined> {
    if (this.#keys.backlog.has(key)) return undefined;
    const counter = await this.#keys.client.getWithMeta(this.#keys.key(key));
    return counter && hitsOf(Number(counter.value), counter.ttlMs);
  }

  async resetKey(key: string): Promise<void> {
    await this.#keys.delete(key);
  }

  resetAll(): Promise<void> {
    return this.#keys.clear();
  }
}
