/** A trace in memory. Keys are numbered in order of first appearance. */
export interface Stream {
  readonly name: string;
  /** The key of each request, from 0 to `keyCount - 1`. */
  readonly keys: Uint32Array;
  readonly keyCount: number;
  /**
   * The request index at which each key expires. Expired keys are not requested again. Undefined if
   * nothing expires.
   */
  readonly expiries?: Uint32Array | undefined;
}

/** Builds a stream by mapping arbitrary ids to dense key numbers. */
export function streamOf(name: string, ids: Iterable<number | bigint | string>): Stream {
  const numbers = new Map<number | bigint | string, number>();
  const keys = Uint32Array.from(ids, (id) => {
    const known = numbers.get(id);
    if (known !== undefined) return known;
    numbers.set(id, numbers.size);
    return numbers.size - 1;
  });
  return { name, keys, keyCount: numbers.size };
}
