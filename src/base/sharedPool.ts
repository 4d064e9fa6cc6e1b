/**
 * Memory that users share, under dynamic thresholds (Choudhury and Hahne, 1998): a user may hold a
 * multiple of what stays free. So one user alone gets most of the pool, and no user gets the last
 * of it.
 */

/** One user alone gets 15/16 of a pool, which is above the level at which alerts fire. */
const DEFAULT_FACTOR = 15;

/** The bytes that each user holds. */
export class Usage<User> {
  totalBytes = 0;
  readonly #bytes = new Map<User, number>();

  of(user: User): number {
    return this.#bytes.get(user) ?? 0;
  }

  /** `bytes` is negative for a release. */
  add(user: User, bytes: number): void {
    const held = this.of(user) + bytes;
    this.totalBytes += bytes;
    if (held === 0) this.#bytes.delete(user);
    else this.#bytes.set(user, held);
  }
}

/** Whether a user may hold `heldBytes`, if that leaves `freeBytes`. */
export function isWithinShare(
  heldBytes: number,
  freeBytes: number,
  factor = DEFAULT_FACTOR,
): boolean {
  return heldBytes <= factor * freeBytes;
}

/** The user null, which is an administrator or a client of a node without users, may fill it. */
export class SharedPool extends Usage<string | null> {
  readonly capacityBytes: number;
  readonly #factor: number;

  constructor(capacityBytes: number, factor = DEFAULT_FACTOR) {
    super();
    this.capacityBytes = capacityBytes;
    this.#factor = factor;
  }

  hasRoom(user: string | null, bytes: number): boolean {
    const freeBytes = this.capacityBytes - this.totalBytes - bytes;
    if (user === null) return freeBytes >= 0;
    return isWithinShare(this.of(user) + bytes, freeBytes, this.#factor);
  }
}
