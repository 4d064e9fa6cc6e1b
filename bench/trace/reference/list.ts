/**
 * Doubly linked lists of keys in typed arrays. Lists can share one `Links`, in which case a key may
 * be in only one of them at a time.
 */

/** The null link. */
export const NONE = -1;

export class Links {
  readonly newer: Int32Array;
  readonly older: Int32Array;

  /** Keys range from 0 to `keys - 1`. */
  constructor(keys: number) {
    this.newer = new Int32Array(keys).fill(NONE);
    this.older = new Int32Array(keys).fill(NONE);
  }
}

/** A list ordered from oldest to newest. */
export class List {
  newest = NONE;
  oldest = NONE;
  size = 0;

  readonly #newer: Int32Array;
  readonly #older: Int32Array;

  constructor(links: Links) {
    this.#newer = links.newer;
    this.#older = links.older;
  }

  /** Appends a key that is not in any list. */
  add(key: number): void {
    this.#newer[key] = NONE;
    this.#older[key] = this.newest;
    if (this.newest === NONE) this.oldest = key;
    else this.#newer[this.newest] = key;
    this.newest = key;
    this.size++;
  }

  /** The key must be in this list. */
  remove(key: number): void {
    const newer = this.#newer[key] as number;
    const older = this.#older[key] as number;
    if (newer === NONE) this.newest = older;
    else this.#older[newer] = older;
    if (older === NONE) this.oldest = newer;
    else this.#newer[older] = newer;
    this.size--;
  }

  /** The list must not be empty. */
  removeOldest(): number {
    const key = this.oldest;
    this.remove(key);
    return key;
  }

  moveToNewest(key: number): void {
    if (key === this.newest) return;
    this.remove(key);
    this.add(key);
  }
}
