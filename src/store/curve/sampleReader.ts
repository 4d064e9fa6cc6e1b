/** Reads an arena's ring of sampled requests. `assembly/memory/keySample.ts` has the layout. */
import type { Arena } from '../arena.js';

/** The core's `SAMPLE_…` constants. */
export const SAMPLE_EVENT = { HIT: 1, MISS: 2, DISK_READ: 3, WRITE: 4, DELETE: 5 } as const;

/** A request for a sampled key. A reader reuses one object for all of them. */
export interface SampledRequest {
  event: number;
  database: number;
  /** Stands for the key: 32 bits of its hash. */
  id: number;
  /** The memory that the key's item takes; 0 if there is none. */
  bytes: number;
  /** 0 if the item does not expire. */
  ttlMs: number;
}

const WORD_BYTES = 4;
const RECORD_WORDS = 4;
const FULL_RATE = 2 ** 31;

export class SampleReader {
  /** The number of records that the ring holds. */
  readonly capacity: number;
  readonly #words: Uint32Array;
  readonly #limitWord: number;
  readonly #headWord: number;
  readonly #recordsWord: number;
  /** For each lane, the words that count its hits and its misses. */
  readonly #counterWords: { readonly hits: number[]; readonly misses: number[] };
  readonly #counted = { hits: 0, misses: 0 };
  readonly #request: SampledRequest = { event: 0, database: 0, id: 0, bytes: 0, ttlMs: 0 };
  #tail = 0;

  /** An arena may have only one reader. Nothing is sampled before `setRate`. */
  constructor(arena: Arena) {
    const words = new Uint32Array(arena.handle.memory.buffer);
    const wordOf = (name: string): number => arena.constant(name) / WORD_BYTES;
    const inEachLane = (name: string): number[] =>
      Array.from({ length: arena.geometry.lanes }, (_, lane) => {
        const lanesWord = (words[wordOf('H_LANES_AT')] ?? 0) / WORD_BYTES;
        return lanesWord + lane * wordOf('LANE_BYTES') + wordOf(name);
      });
    this.capacity = arena.constant('SAMPLE_RECORDS');
    this.#words = words;
    this.#limitWord = wordOf('H_SAMPLE_LIMIT');
    this.#recordsWord = words.length - this.capacity * RECORD_WORDS;
    this.#headWord = this.#recordsWord - wordOf('LINE_BYTES');
    this.#counterWords = {
      hits: inEachLane('L_SAMPLE_HITS'),
      misses: inEachLane('L_SAMPLE_MISSES'),
    };
    Atomics.store(words, wordOf('H_SAMPLES_AT'), this.#headWord * WORD_BYTES);
  }

  /** Samples this share of the keys from now on, and discards what has not been read. */
  setRate(rate: number): void {
    Atomics.store(this.#words, this.#limitWord, Math.round(rate * FULL_RATE));
    this.#tail = Atomics.load(this.#words, this.#headWord);
    this.takeCount('hits');
    this.takeCount('misses');
  }

  /** The hits or misses of all keys, sampled or not, since the last call. */
  takeCount(outcome: 'hits' | 'misses'): number {
    let total = 0;
    for (const word of this.#counterWords[outcome]) total += Atomics.load(this.#words, word);
    const count = (total - this.#counted[outcome]) >>> 0;
    this.#counted[outcome] = total;
    return count;
  }

  /**
   * Visits at most the `max` latest of the new records, and returns the number of all new ones. A
   * record that a thread is still writing, or has overwritten, is skipped.
   */
  drain(max: number, visit: (request: SampledRequest) => void): number {
    const head = Atomics.load(this.#words, this.#headWord);
    const written = (head - this.#tail) >>> 0;
    this.#tail = head;
    for (let back = Math.min(written, max, this.capacity); back > 0; back--) {
      if (this.#read((head - back) >>> 0)) visit(this.#request);
    }
    return written;
  }

  #read(position: number): boolean {
    const words = this.#words;
    const at = this.#recordsWord + (position % this.capacity) * RECORD_WORDS;
    const tag = Atomics.load(words, at);
    const request = this.#request;
    request.event = (tag >>> 4) & 0xf;
    request.database = tag & 0xf;
    request.id = (words[at + 1] ?? 0) | 0;
    request.bytes = words[at + 2] ?? 0;
    request.ttlMs = words[at + 3] ?? 0;
    return request.event !== 0 && tag >>> 8 === (position & 0xff_ffff);
  }
}
