/**
 * Measures the readable contents of a cache: the header, key and value bytes of every item that a
 * scan lists and a read returns. Independent of the core's own counters.
 */

/** The item header size. The few items with the longest values have four more bytes. */
const ITEM_HEADER_BYTES = 18;
const BATCH = 1000;
const BATCHES_AT_A_TIME = 4;

export interface Reachable {
  readonly items: number;
  /** Headers, keys and values. */
  readonly bytes: number;
}

/** The methods shared by the embedded cache and the client. */
export interface Readable {
  scanBytes(): Iterable<Uint8Array> | AsyncIterable<Uint8Array>;
  getMany(keys: readonly Uint8Array[]): readonly unknown[] | Promise<readonly unknown[]>;
}

/** Reads the keys and sums the sizes of those present. */
async function readBatch(cache: Readable, keys: readonly Uint8Array[]): Promise<Reachable> {
  let items = 0;
  let bytes = 0;
  (await cache.getMany(keys)).forEach((value, index) => {
    if (value === undefined) return;
    if (!(value instanceof Uint8Array)) throw new Error('a value is not bytes');
    items++;
    bytes += ITEM_HEADER_BYTES + (keys[index]?.length ?? 0) + value.length;
  });
  return { items, bytes };
}

/** Yields `first`, then all keys in the cache. */
async function* keysOf(cache: Readable, first: readonly string[]): AsyncGenerator<Uint8Array> {
  for (const key of first) yield Buffer.from(key);
  yield* cache.scanBytes();
}

/** Deduplicates and batches the keys. */
async function* batchesOf(keys: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array[]> {
  const listed = new Set<string>();
  let batch: Uint8Array[] = [];
  for await (const key of keys) {
    const copy = Buffer.from(key);
    const name = copy.toString('latin1');
    if (listed.has(name)) continue;
    listed.add(name);
    batch.push(copy);
    if (batch.length < BATCH) continue;
    yield batch;
    batch = [];
  }
  yield batch;
}

/**
 * Reads every item once, several batches at a time, because items expire during the scan. Keys that
 * are about to expire should be passed in `first`. The cache must not be written concurrently.
 * Throws if a value is not bytes.
 */
export async function reachableIn(
  cache: Readable,
  first: readonly string[] = [],
): Promise<Reachable> {
  const parts: Promise<Reachable>[] = [];
  for await (const batch of batchesOf(keysOf(cache, first))) {
    if (parts.length >= BATCHES_AT_A_TIME) await parts[parts.length - BATCHES_AT_A_TIME];
    parts.push(readBatch(cache, batch));
  }
  const all = await Promise.all(parts);
  const sum = (pick: (part: Reachable) => number): number =>
    all.reduce((total, part) => total + pick(part), 0);
  return { items: sum(({ items }) => items), bytes: sum(({ bytes }) => bytes) };
}
