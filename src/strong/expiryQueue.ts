/** A binary min-heap of items by expiry time, from which any item can be removed. */

export interface Expiring {
  readonly expiryMs: number;
  /** The item's position in the queue, which maintains it. */
  queueIndex: number;
}

export class ExpiryQueue<T extends Expiring> {
  readonly #items: T[] = [];

  /** The item that expires first. */
  peek(): T | undefined {
    return this.#items[0];
  }

  add(item: T): void {
    this.#place(item, this.#items.length);
  }

  remove({ queueIndex }: T): void {
    const last = this.#items.pop() as T;
    if (queueIndex < this.#items.length) this.#place(last, queueIndex);
  }

  /** Fills the gap at `start` with `item`, sifting it up or down as necessary. */
  #place(item: T, start: number): void {
    const items = this.#items;
    const expiryAt = (index: number): number => items[index]?.expiryMs ?? Number.POSITIVE_INFINITY;
    let at = start;
    const moveGapTo = (index: number): void => {
      this.#put(items[index] as T, at);
      at = index;
    };
    while (at > 0 && expiryAt((at - 1) >> 1) > item.expiryMs) moveGapTo((at - 1) >> 1);
    for (;;) {
      const left = 2 * at + 1;
      const child = expiryAt(left + 1) < expiryAt(left) ? left + 1 : left;
      if (expiryAt(child) >= item.expiryMs) break;
      moveGapTo(child);
    }
    this.#put(item, at);
  }

  #put(item: T, index: number): void {
    this.#items[index] = item;
    item.queueIndex = index;
  }
}
