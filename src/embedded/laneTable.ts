/**
 * Lane ownership, shared by all threads of a cache: one word per lane, holding its holder's id or 0
 * if it is free. A claim is a single compare-and-swap, so a thread that dies at any point either
 * holds nothing or can be found by its id.
 */
const FREE = 0;

/** Maps lanes to their holders. */
export class LaneTable {
  readonly shared: SharedArrayBuffer;
  readonly #holders: Int32Array;

  constructor(shared: SharedArrayBuffer) {
    this.shared = shared;
    this.#holders = new Int32Array(shared);
  }

  /** Creates a table of `lanes` free lanes. */
  static create(lanes: number): LaneTable {
    return new LaneTable(new SharedArrayBuffer(lanes * Int32Array.BYTES_PER_ELEMENT));
  }

  /** The number of lanes. */
  get lanes(): number {
    return this.#holders.length;
  }

  /** Claims a free lane for `holder` (1 or more); undefined if all are held. */
  claim(holder: number): number | undefined {
    for (let lane = 0; lane < this.lanes; lane++) {
      if (Atomics.compareExchange(this.#holders, lane, FREE, holder) === FREE) return lane;
    }
    return undefined;
  }

  /** The lane held by `holder`, if any. */
  laneOf(holder: number): number | undefined {
    for (let lane = 0; lane < this.lanes; lane++) {
      if (Atomics.load(this.#holders, lane) === holder) return lane;
    }
    return undefined;
  }

  /** Atomically transfers a lane; false if `from` no longer holds it. */
  transfer(lane: number, from: number, to: number): boolean {
    return Atomics.compareExchange(this.#holders, lane, from, to) === from;
  }

  /** Frees a lane, which must already have been recovered. */
  free(lane: number): void {
    Atomics.store(this.#holders, lane, FREE);
  }
}
