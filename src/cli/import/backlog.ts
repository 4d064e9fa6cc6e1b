/** The names of the keys that have changed in Redis and have not been copied since. */
import { MIB } from '../../base/sizes.js';

/** A name counts with its length and the overhead of its entry: about 700,000 short names. */
const MAX_BYTES = 64 * MIB;
const ENTRY_BYTES = 64;

export class Backlog {
  /** Set once the names no longer cover all changes, to the reason. */
  whyIncomplete: string | undefined;
  readonly #names = new Set<string>();
  #bytes = 0;

  get size(): number {
    return this.#names.size;
  }

  get isHalfFull(): boolean {
    return this.#bytes > MAX_BYTES / 2;
  }

  /** `names` is null after a flush. */
  add(names: readonly Buffer[] | null): void {
    if (names === null) this.whyIncomplete ??= 'Redis has flushed a database';
    for (const name of names ?? []) {
      if (this.#bytes > MAX_BYTES) this.whyIncomplete ??= 'keys change faster than they are copied';
      if (this.whyIncomplete !== undefined) return;
      const { size } = this;
      if (this.#names.add(name.toString('latin1')).size > size)
        this.#bytes += name.length + ENTRY_BYTES;
    }
  }

  /** `also` has further names, in Latin-1. */
  takeAll(also: Iterable<string> = []): Buffer[] {
    for (const name of also) this.#names.add(name);
    const names = Array.from(this.#names, (name) => Buffer.from(name, 'latin1'));
    this.#names.clear();
    this.#bytes = 0;
    return names;
  }
}
