import type { Key } from './apiTypes.js';
import { readText } from './text.js';

/** The map key for a cache key. A string and its UTF-8 bytes map to the same entry. */
export function mapKeyOf(key: Key): string {
  if (typeof key === 'string') return key;
  const text = readText(key);
  // Valid string keys contain no lone surrogate, so this prefix cannot collide.
  return text.includes('\ufffd') ? `\ud800${key.join()}` : text;
}
