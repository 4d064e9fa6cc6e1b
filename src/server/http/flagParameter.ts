/** Boolean query parameters. */

/** True for `?name` and `?name=true`; undefined for any value but those and `false`. */
export function flagOf(query: URLSearchParams, name: string): boolean | undefined {
  const text = query.get(name) ?? 'false';
  return text === 'false' ? false : text === '' || text === 'true' ? true : undefined;
}
