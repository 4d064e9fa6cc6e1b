/**
 * A collection for objects that come and go quickly, such as connections. A long-lived `Set` or
 * `Map` keeps rehashing then, and V8 leaves each former table in the old generation, entries and
 * all. So every object would survive the young collections, with everything that it refers to.
 */
export class SlotTable<T extends object> {
  readonly #items: (T | undefined)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#items.length - this.#free.length;
  }

  /** All slots are below this. */
  get slots(): number {
    return this.#items.length;
  }

  /** Returns the item's slot, which must be deleted at most once. */
  add(item: T): number {
    const slot = this.#free.pop() ?? this.#items.length;
    this.#items[slot] = item;
    return slot;
  }

  get(slot: number): T | undefined {
    return this.#items[slot];
  }

  delete(slot: number): void {
    this.#items[slot] = undefined;
    this.#free.push(slot);
  }

  *[Symbol.iterator](): Iterator<T> {
    for (const item of this.#items) if (item !== undefined) yield item;
  }
}
