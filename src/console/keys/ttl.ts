import { parseDuration } from '../../base/durations.js';
import { sumOf } from '../../base/sum.js';
import { MAX_TTL_MS } from '../../protocol/wire.js';

/** The API reads a bare number as milliseconds, which few users would expect. So none matches. */
const PART = /\d+(?:\.\d+)? *(?:ms|min|[smhdw])/gi;

/** The milliseconds of a time to live in one or several units, such as the page's `1h 30m`. */
export function parseTtl(text: string): number {
  if (text.replace(PART, '').trim() !== '')
    throw new Error('The time to live needs numbers with units, such as 30s, 1h 30m or 7d.');
  const ttlMs = sumOf(text.match(PART) ?? [], parseDuration);
  if (ttlMs >= 1 && ttlMs <= MAX_TTL_MS) return ttlMs;
  throw new Error('The time to live must be between 1ms and 34 years.');
}
