/** Reads an arena's ring of sampled requests. `assembly/memory/keySample.ts` has the layout. */
import type { Arena } from '../arena.js';
import { PAGE_BYTES } from '../wasm.js';

/** The core's `SAMPLE_…` constants. */
export const SAMPLE_EVENT = {
  HIT: 1,
  MISS: 2,
  DISK_READ: 3,
  WRITE: 4,
  DELETE: 5,
  PICKED_HIT: 6,
  PICKED_MISS: 7,
} as const;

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
  /** When the item expires, or 0. Without an item, the time of the request. */
  timeMs: number;
  /** Of a miss: the start of the key's name, with one character for each byte. */
  name: string;
}

/** A read of any key, which stands for `weight` reads. */
export interface PickedRead extends Pick<SampledRequest, 'database' | 'name'> {
  readonly isHit: boolean;
  readonly weight: number;
}

const WORD_BYTES = 4;
const RECORD_WORDS = 16;
const TIME_AT = 16;
const NAME_AT = 25;
const FULL_RATE = 2 ** 31;
/** The core halves the share of picked reads after 64 picks, so there are about 256 a second. */
const PICK_DOUBLING_MS = 250;

export class SampleReader {
  /** The number of records that the ring holds. */
  readonly capacity: number;
  readonly #words: Uint32Array;
  readonly #bytes: Buffer;
  readonly #limitWord: number;
  readonly #pickLimitWord: number;
  readonly #headWord: number;
  readonly #recordsWord: number;
  /** For each lane, the words that count its hits and its misses. */
  readonly #counterWords: { readonly hits: number[]; readonly misses: number[] };
  readonly #counted = { hits: 0, misses: 0 };
  readonly #request: SampledRequest = {
    event: 0,
    database: 0,
    id: 0,
    bytes: 0,
    ttlMs: 0,
    timeMs: 0,
    name: '',
  };
  #tail = 0;

  /** An arena may have only one reader. Nothing is sampled before `setRate`. */
  constructor(arena: Arena) {
    const frontBytes = arena.geometry.frontPages * PAGE_BYTES;
    const words = new Uint32Array(arena.handle.memory.buffer, 0, frontBytes / WORD_BYTES);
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
    this.#bytes = Buffer.from(
      words.buffer,
      this.#recordsWord * WORD_BYTES,
      this.capacity * RECORD_WORDS * WORD_BYTES,
    );
    this.#pickLimitWord = wordOf('H_PICK_LIMIT');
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

  /** Starts with all reads. */
  setPicking(isOn: boolean): void {
    Atomics.store(this.#words, this.#pickLimitWord, isOn ? FULL_RATE : 0);
  }

  /** Raises the share of picked reads for the time since the last call. */
  raisePickRate(elapsedMs: number): void {
    const limit = Atomics.load(this.#words, this.#pickLimitWord);
    const raised = Math.min(FULL_RATE, Math.ceil(limit * 2 ** (elapsedMs / PICK_DOUBLING_MS)));
    Atomics.compareExchange(this.#words, this.#pickLimitWord, limit, raised);
  }

  /** The hits or misses of all keys, sampled or not, since the last call. */
  takeCount(outcome: 'hits' | 'misses'): number {
    let total = 0;
    for (const word of this.#counterWords[outcome]) total += Atomics.load(this.#words, word);
    // The words wrap, and a hit on an invalid tagged entry is taken back.
    const count = (total - this.#counted[outcome]) | 0;
    this.#counted[outcome] = total;
    return count;
  }

  /**
   * Visits at most the `max` latest of the new records, and returns the number of all new ones
   * but the visited picks. A record that a thread is still writing, or has overwritten, is skipped.
   */
  drain(
    max: number,
    visit: (request: SampledRequest) => void,
    visitPick?: (read: PickedRead) => void,
  ): number {
    const head = Atomics.load(this.#words, this.#headWord);
    const written = (head - this.#tail) >>> 0;
    this.#tail = head;
    let picks = 0;
    for (let back = Math.min(written, max, this.capacity); back > 0; back--) {
      if (!this.#read((head - back) >>> 0)) continue;
      const { event, database, name, bytes: limit } = this.#request;
      if (event < SAMPLE_EVENT.PICKED_HIT) visit(this.#request);
      else {
        picks++;
        const isHit = event === SAMPLE_EVENT.PICKED_HIT;
        visitPick?.({ database, name, isHit, weight: FULL_RATE / limit });
      }
    }
    return written - picks;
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
    const start = (at - this.#recordsWord) * WORD_BYTES;
    const nameAt = start + NAME_AT;
    const length = this.#bytes[nameAt - 1] ?? 0;
    request.timeMs = this.#bytes.readDoubleLE(start + TIME_AT);
    request.name = length === 0 ? '' : this.#bytes.toString('latin1', nameAt, nameAt + length);
    // A name that was overwritten meanwhile could show a part of a key under another's prefix.
    const isIntact = (Atomics.load(words, this.#headWord) - position) >>> 0 <= this.capacity;
    return isIntact && request.event !== 0 && tag >>> 8 === (position & 0xff_ffff);
  }
}
