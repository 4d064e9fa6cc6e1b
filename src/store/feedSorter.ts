/** The host's side of `assembly/exec/sortFeed.ts`, for the feeds of one arena. */
import { SLOTS } from '../base/slot.js';
import type { Core } from './core.js';
import type { FeedReader } from './feedReader.js';
import { SORT_AREA_BYTES } from './geometry.js';

/** The rules for sorting and encoding a record. The first two are masks of databases. */
export interface SortRules {
  readonly skipped: number;
  readonly unsharded: number;
  /** The Unix time at which a tombstone expires if its record does not say. */
  readonly tombstoneExpiryMs: number;
}

/** Takes `count` encoded requests, which are valid only during the call. */
export interface BatchSink {
  putBatch(requests: Uint8Array, count: number): void;
}

export class FeedSorter {
  readonly #core: Core;
  readonly #at: number;
  readonly #bytes: Uint8Array;
  readonly #words: Uint32Array;
  readonly #filledAt: number;
  readonly #batchBytes: number;
  readonly #requestsAt: number;
  /** The sink of the core's route n is at index n - 1. */
  readonly #sinks: BatchSink[] = [];

  /** An arena may have one sorter. `at` is the offset of its area. */
  constructor(core: Core, memory: SharedArrayBuffer, at: number) {
    this.#core = core;
    this.#at = at;
    this.#bytes = new Uint8Array(memory, at, SORT_AREA_BYTES);
    this.#words = new Uint32Array(memory, at, SORT_AREA_BYTES / 4);
    this.#filledAt = core.constant('SORT_FILLED_AT');
    this.#batchBytes = core.constant('SORT_BATCH_BYTES');
    this.#requestsAt = core.constant('SORT_REQUESTS_AT');
    this.clearRoutes();
  }

  clearRoutes(): void {
    this.#bytes.fill(0, 0, SLOTS);
    this.#sinks.length = 0;
  }

  /** Routes the slots in `[first, end)` to `sink`, unless the area has no batch left for it. */
  setRoute(sink: BatchSink, first: number, end: number): void {
    const known = this.#sinks.indexOf(sink);
    const route = 1 + (known < 0 ? this.#sinks.length : known);
    if (this.#filledAt + (route + 1) * this.#batchBytes > SORT_AREA_BYTES) return;
    this.#sinks[route - 1] = sink;
    this.#bytes.fill(route, first, end);
  }

  /**
   * Passes the next records of `feed` to their sinks, and moves it past them. It stops after about
   * `maxBytes`, or at a record that the caller must read itself.
   */
  sort(feed: FeedReader, maxBytes: number, rules: SortRules): void {
    const { lane, position, head } = feed;
    if (position === head) return;
    const { skipped, unsharded, tombstoneExpiryMs } = rules;
    const { sortFeed } = this.#core.functions;
    feed.skipTo(
      sortFeed(this.#at, lane, position, head, maxBytes, skipped, unsharded, tombstoneExpiryMs),
    );
    for (let at = this.#filledAt; this.#bytes[at] !== 0; at++)
      this.#takeBatch(this.#bytes[at] as number);
  }

  #takeBatch(route: number): void {
    const words = this.#words;
    const batchAt = this.#filledAt + route * this.#batchBytes;
    const requestsAt = batchAt + this.#requestsAt;
    const word = batchAt / 4;
    const requests = this.#bytes.subarray(requestsAt, requestsAt + (words[word] as number));
    const count = words[word + 1] as number;
    words[word] = 0;
    words[word + 1] = 0;
    this.#sinks[route - 1]?.putBatch(requests, count);
  }
}
