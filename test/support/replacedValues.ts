/**
 * The promise of the cache, as a model of one key: no read returns a value that an acknowledged
 * write has replaced, deleted or let expire. A miss is always right. Every written value is unique,
 * and the writes of a key are sent one after another, while reads may overlap them.
 */
export class KeyModel {
  /** By value, the time from which no read may return it. */
  readonly #endsMs = new Map<string, number>();

  /** Call before a value is sent, because a read may see it before its write is answered. */
  willWrite(value: string): void {
    this.#endsMs.set(value, Number.POSITIVE_INFINITY);
  }

  /** A write is acknowledged, after which all values but `kept` are gone by `endMs`. */
  end(endMs: number, kept?: string): void {
    for (const [value, ms] of this.#endsMs)
      if (value !== kept) this.#endsMs.set(value, Math.min(ms, endMs));
  }

  /** Call before a longer TTL is sent. It prolongs the values that have not ended at `nowMs`. */
  willRenew(nowMs: number): void {
    for (const [value, ms] of this.#endsMs)
      if (ms > nowMs) this.#endsMs.set(value, Number.POSITIVE_INFINITY);
  }

  /** Describes what is wrong with the result of a read that was sent at `sentMs`. */
  check(value: string | undefined, sentMs: number): string | undefined {
    if (value === undefined) return undefined;
    const endMs = this.#endsMs.get(value);
    if (endMs === undefined) return `${value} was never written`;
    return endMs < sentMs
      ? `${value} had been gone for ${Math.round(sentMs - endMs)} ms`
      : undefined;
  }
}
