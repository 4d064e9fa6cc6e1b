/** The query parameters that several routes share. */
import { parseDuration } from '../../base/durations.js';
import { messageOf } from '../../base/errors.js';
import { badRequest } from '../../protocol/badRequest.js';
import { MAX_TTL_MS } from '../../protocol/wire.js';

/** True for `?name` and `?name=true`; undefined for any value but those and `false`. */
export function flagOf(query: URLSearchParams, name: string): boolean | undefined {
  const text = query.get(name) ?? 'false';
  return text === 'false' ? false : text === '' || text === 'true' ? true : undefined;
}

export function parseFlag(query: URLSearchParams, name: string): boolean {
  const flag = flagOf(query, name);
  if (flag === undefined) throw badRequest(`${name} must be true or false`);
  return flag;
}

/** Returns 0 without `database`, and NaN unless it is one number. The caller checks the range. */
export function parseDatabaseParameter(query: string): number {
  const texts = query === '' ? [] : new URLSearchParams(query).getAll('database');
  if (texts.length === 0) return 0;
  return /^\d+$/.test(texts.join()) ? Number(texts[0]) : Number.NaN;
}

/** Returns the `ttl` parameter in ms, `word` if it is that, or undefined if it is absent. */
export function parseTtl<Word extends string = never>(query: string, word?: Word) {
  const texts = query === '' ? [] : new URLSearchParams(query).getAll('ttl');
  const [text] = texts;
  if (text === undefined) return undefined;
  if (text === word && texts.length === 1) return word;
  try {
    const ttlMs = parseDuration(text);
    if (ttlMs >= 1 && ttlMs <= MAX_TTL_MS) return ttlMs;
  } catch (error) {
    throw badRequest(messageOf(error));
  }
  throw badRequest('ttl must be between 1ms and about 34 years');
}

/** Whether a name occurs twice. A route would read only its first value. */
export function hasRepeatedParameter(query: string): boolean {
  if (!query.includes('&')) return false;
  const names = [...new URLSearchParams(query).keys()];
  return new Set(names).size < names.length;
}
