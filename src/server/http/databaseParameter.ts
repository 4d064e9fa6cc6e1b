/** The query parameter `database` of the routes for the cache's keys. */

/** Returns 0 without it, and NaN unless it is one number. The caller checks the range. */
export function parseDatabaseParameter(query: string): number {
  const texts = query === '' ? [] : new URLSearchParams(query).getAll('database');
  if (texts.length === 0) return 0;
  return /^\d+$/.test(texts.join()) ? Number(texts[0]) : Number.NaN;
}
