/**
 * Finds the largest values in a sample of this node's keys. The hash table's order is unrelated to
 * keys and sizes, so any stretch of it is a fair sample. Each one starts where the last has ended.
 * The scan reads only item headers: it is no access for eviction, and loads nothing from disk.
 */
import type { Runtime } from '../../base/runtime.js';
import { sleep } from '../../base/timers.js';
import { sampledKey } from '../../pipeline/sampledKey.js';
import { type SendRequest, visitEntries } from '../../pipeline/scan.js';
import { FLAG_PEEK, FLAG_WITH_META } from '../../protocol/wire.js';
import { scanLocally } from './localScan.js';

const LISTED_KEYS = 50;
const SAMPLE_KEYS = 20_000;
const PAGE_KEYS = 1000;
/** Bounds the work in a large table with few keys. */
const MAX_PAGES = 256;
/** Ends a sample early on a busy node, so that the caller's RPC does not time out. */
const MAX_DURATION_MS = 1000;
const PAUSE_MS = 1;
const CACHE_MS = 10_000;

export interface BigKeySample {
  readonly sampled: number;
  /** The largest first. For `key`, see `sampledKey`. */
  readonly keys: readonly { readonly key: string; readonly bytes: number }[];
}

export interface BigKeysDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly send: SendRequest;
}

export class BigKeys {
  readonly #deps: BigKeysDeps;
  #cursor = 0n;
  #latest: { readonly startMs: number; readonly sample: Promise<BigKeySample> } | undefined;

  constructor(deps: BigKeysDeps) {
    this.#deps = deps;
  }

  /** Callers within ten seconds share one sample. */
  sample(): Promise<BigKeySample> {
    const nowMs = this.#deps.clock.monotonicMs();
    if (this.#latest === undefined || nowMs - this.#latest.startMs >= CACHE_MS)
      this.#latest = { startMs: nowMs, sample: this.#scan(nowMs + MAX_DURATION_MS) };
    return this.#latest.sample;
  }

  async #scan(deadlineMs: number): Promise<BigKeySample> {
    const { send, clock, timers } = this.#deps;
    const flags = FLAG_PEEK | FLAG_WITH_META;
    let keys: { key: string; bytes: number }[] = [];
    let sampled = 0;
    for (let pages = 0; pages < MAX_PAGES && sampled < SAMPLE_KEYS; pages++) {
      const page = await scanLocally(send, { flags, cursor: this.#cursor, limit: PAGE_KEYS });
      if (page === undefined) throw new Error('the store rejected the scan for big keys');
      const minBytes = keys[LISTED_KEYS - 1]?.bytes ?? -1;
      visitEntries(page, (body, start, end, _low, _high, bytes) => {
        sampled++;
        if (bytes > minBytes) keys.push({ key: sampledKey(body, start, end), bytes });
      });
      keys = keys.sort((a, b) => b.bytes - a.bytes).slice(0, LISTED_KEYS);
      this.#cursor = page.cursor;
      if (page.cursor === 0n || clock.monotonicMs() >= deadlineMs) break;
      await sleep(timers, PAUSE_MS);
    }
    return { sampled, keys };
  }
}
