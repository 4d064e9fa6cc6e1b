const INITIAL_SLOTS = 16;
/** A table with more slots is replaced when it becomes empty. */
const KEEP_SLOTS = 1024;

function emptySlots<T>(count: number): (T | undefined)[] {
  return new Array<T | undefined>(count).fill(undefined);
}

/**
 * A direct-mapped table of short-lived items with nearly consecutive 32-bit ids. A `Map` costs
 * several times as much, and a long-lived one retains its deleted entries
 * (`pipeline/tierReads.ts`).
 */
export class IdTable<T extends { readonly id: number }> {
  #slots = emptySlots<T>(INITIAL_SLOTS);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The first id from `id` on that has a free slot. With it, old items never enlarge the table. */
  nextFreeId(id: number): number {
    if (2 * this.#size >= this.#slots.length) this.#grow();
    let free = id;
    while (this.#slots[this.#slotOf(free)] !== undefined) free = (free + 1) >>> 0;
    return free;
  }

  /** The id must not be in the table, which grows up to the distance between its ids. */
  add(item: T): void {
    while (this.#slots[this.#slotOf(item.id)] !== undefined) this.#grow();
    this.#slots[this.#slotOf(item.id)] = item;
    this.#size++;
  }

  has(id: number): boolean {
    return this.#slots[this.#slotOf(id)]?.id === id;
  }

  /** Removes and returns an item. */
  take(id: number): T | undefined {
    const slot = this.#slotOf(id);
    const item = this.#slots[slot];
    if (item === undefined || item.id !== id) return undefined;
    this.#slots[slot] = undefined;
    if (--this.#size === 0 && this.#slots.length > KEEP_SLOTS)
      this.#slots = emptySlots(INITIAL_SLOTS);
    return item;
  }

  /** A copy, in no particular order. */
  values(): T[] {
    return this.#slots.filter((item) => item !== undefined);
  }

  #slotOf(id: number): number {
    return id & (this.#slots.length - 1);
  }

  #grow(): void {
    const items = this.values();
    this.#slots = emptySlots(2 * this.#slots.length);
    for (const item of items) this.#slots[this.#slotOf(item.id)] = item;
  }
}
