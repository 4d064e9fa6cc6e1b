/**
 * Finds a request's frame and offset by its id: a chained hash table in flat arrays. A client
 * chooses the ids and may have millions of requests queued, so the hash function is keyed
 * (multiply-shift), ids may repeat, and there is no object for each entry.
 */

const MIN_CAPACITY = 64;
/** An empty table above this capacity is shrunk. */
const KEEP_CAPACITY = 1024;
/** The words of an entry. Links are entry numbers from 1, and 0 ends a chain. */
const ID = 0;
const OFFSET = 1;
const NEXT = 2;
const ENTRY_WORDS = 3;
/** An entry, its frame and a bucket. */
const BYTES_PER_ENTRY = 24;

export class RequestIndex<Frame> {
  size = 0;
  /** The offset of the request that `take` has found. */
  offset = 0;
  readonly #multiplier: number;
  #shift = 0;
  #buckets = new Int32Array(0);
  #entries = new Int32Array(0);
  /** By entry; undefined once it has been taken. */
  #frames: (Frame | undefined)[] = [];
  /** Entries are only appended, until the table is empty or is rebuilt. */
  #used = 0;
  #visited = 0;

  /** `seed` must be unknown to clients. */
  constructor(seed: number) {
    this.#multiplier = seed | 1;
    this.#rebuild();
  }

  get memoryBytes(): number {
    return this.size === 0 ? 0 : this.#buckets.length * BYTES_PER_ENTRY;
  }

  add(id: number, frame: Frame, offset: number): void {
    if (this.#used === this.#buckets.length) this.#rebuild();
    const bucket = Math.imul(id, this.#multiplier) >>> this.#shift;
    const at = this.#used * ENTRY_WORDS;
    this.#entries[at + ID] = id;
    this.#entries[at + OFFSET] = offset;
    this.#entries[at + NEXT] = this.#buckets[bucket] as number;
    this.#frames[this.#used] = frame;
    this.#buckets[bucket] = ++this.#used;
    this.size++;
  }

  /** Removes a request with this id, sets `offset`, and returns its frame. */
  take(id: number): Frame | undefined {
    const entries = this.#entries;
    const bucket = Math.imul(id, this.#multiplier) >>> this.#shift;
    let previousAt = -1;
    for (let link = this.#buckets[bucket] as number; link !== 0; ) {
      const at = (link - 1) * ENTRY_WORDS;
      const next = entries[at + NEXT] as number;
      if (entries[at + ID] === (id | 0)) {
        if (previousAt < 0) this.#buckets[bucket] = next;
        else entries[previousAt + NEXT] = next;
        return this.#remove(link - 1);
      }
      previousAt = at;
      link = next;
    }
    return undefined;
  }

  #remove(entry: number): Frame | undefined {
    const frame = this.#frames[entry];
    this.offset = this.#entries[entry * ENTRY_WORDS + OFFSET] as number;
    this.#frames[entry] = undefined;
    if (--this.size > 0) return frame;
    this.#used = 0;
    this.#visited = 0;
    if (this.#buckets.length > KEEP_CAPACITY) this.#rebuild();
    return frame;
  }

  forEach(visit: (frame: Frame, offset: number) => void, from = 0): void {
    for (let entry = from; entry < this.#used; entry++) {
      const frame = this.#frames[entry];
      if (frame !== undefined) visit(frame, this.#entries[entry * ENTRY_WORDS + OFFSET] as number);
    }
  }

  /** Visits at least the entries that were added since the last call. */
  forEachNew(visit: (frame: Frame) => void): void {
    this.forEach(visit, this.#visited);
    this.#visited = this.#used;
  }

  /** Leaves room for at least as many entries again. */
  #rebuild(): void {
    const entries = this.#entries;
    const frames = this.#frames;
    const used = this.#used;
    const bits = Math.ceil(Math.log2(Math.max(MIN_CAPACITY, 2 * this.size)));
    this.#shift = 32 - bits;
    this.#buckets = new Int32Array(1 << bits);
    this.#entries = new Int32Array(ENTRY_WORDS << bits);
    this.#frames = [];
    this.size = 0;
    this.#used = 0;
    this.#visited = 0;
    for (let entry = 0, at = 0; entry < used; entry++, at += ENTRY_WORDS) {
      const frame = frames[entry];
      if (frame !== undefined)
        this.add(entries[at + ID] as number, frame, entries[at + OFFSET] as number);
    }
  }
}
