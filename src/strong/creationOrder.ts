/**
 * The keys of a shard by the log index that created them. A `Map` cannot resume an iteration, and
 * this order is the same on all replicas, so any of them can continue a scan.
 */

/** A key keeps its position until it is deleted. */
export interface Position<Item> {
  readonly index: number;
  /** Undefined once the key is deleted. */
  item: Item | undefined;
}

/** Spares a small shard from compacting after nearly every delete. */
const MIN_COMPACTED_POSITIONS = 64;

export class CreationOrder<Item> {
  #positions: Position<Item>[] = [];

  /** Unless `sort` follows, `index` must be the highest so far. */
  add(index: number): Position<Item> {
    const position = { index, item: undefined };
    this.#positions.push(position);
    return position;
  }

  sort(): void {
    this.#positions.sort((a, b) => a.index - b.index);
  }

  /** Drops the empty positions once they outnumber the others. They cannot be filled again. */
  compact(itemCount: number): void {
    if (this.#positions.length > 2 * itemCount + MIN_COMPACTED_POSITIONS)
      this.#positions = this.#positions.filter(({ item }) => item !== undefined);
  }

  /** The positions below `index`, the newest first, so that new keys cannot prolong a scan. */
  *below(index: number): Generator<Position<Item>> {
    const positions = this.#positions;
    let low = 0;
    let high = positions.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((positions[middle] as Position<Item>).index < index) low = middle + 1;
      else high = middle;
    }
    while (low > 0) yield positions[--low] as Position<Item>;
  }
}
