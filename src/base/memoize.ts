const MAX_ENTRIES = 1024;
const MAX_TEXT_LENGTH = 256;

/**
 * Remembers the results of a pure function for texts that recur, such as the value of a header.
 * Clients choose the texts, so their number and length are bounded.
 */
export function memoize<Result>(compute: (text: string) => Result): (text: string) => Result {
  const results = new Map<string, Result>();
  return (text) => (text.length > MAX_TEXT_LENGTH ? compute(text) : cached(results, text, compute));
}

/** The value of `key`, which is created if necessary. A full cache starts again. */
export function cached<V>(cache: Map<string, V>, key: string, create: (key: string) => V): V {
  let value = cache.get(key);
  if (value !== undefined) return value;
  value = create(key);
  if (cache.size >= MAX_ENTRIES) cache.clear();
  cache.set(key, value);
  return value;
}
