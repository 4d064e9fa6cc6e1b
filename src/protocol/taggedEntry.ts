/**
 * The value of an item of `TYPE_TAGGED`. It is valid only while the key of each of its tags holds
 * the token that is stored here. `tagKeys.ts` has the rules.
 *
 *   count u8 | count × (name length u16 | name | token, 16 bytes) | encoding u8 | value
 *
 * An entry that `getOrSet` keeps beyond its TTL records that stale period in place of its first
 * tag, and may have no other. The name is the byte 0xff, which no UTF-8 has, and the token is the
 * period in milliseconds, in decimal digits. A client that does not know this sees a miss.
 */
import { u16At } from './bytes.js';
import { InvalidArgumentError } from './errors.js';
import { endSlab, takeSlab } from './slab.js';
import { maxTextBytes, readText, requireWellFormed, textBytes } from './text.js';
import type { StoredValue } from './typedValue.js';
import { ENCODING_CUSTOM, ENCODING_GZIP } from './wire.js';

/** The key of a tag is this prefix and its name. */
export const TAG_KEY_PREFIX = 'orlop:tag:';
/** The most tags of one entry. */
const MAX_TAGS = 255;
/** The longest name of a tag, in bytes of UTF-8. */
const MAX_TAG_BYTES = 4096;
/** The length of a token, which is base64url text. */
export const TOKEN_LENGTH = 16;

/** The name under which an entry records its stale period. */
const STALE_PERIOD_NAME = 0xff;

const TOKEN = new RegExp(`^[\\w-]{${TOKEN_LENGTH}}$`);

/** The tokens that some tags had at one time, by tag. */
export type TagSnapshot = ReadonlyMap<string, string>;

export interface TaggedEntry extends StoredValue {
  readonly tags: TagSnapshot;
  /** The entry is stale for this long before it expires. 0 if it records no such period. */
  readonly staleMs: number;
}

export function isToken(token: unknown): token is string {
  return typeof token === 'string' && TOKEN.test(token);
}

const isTooLong = (name: string): boolean =>
  maxTextBytes(name) > MAX_TAG_BYTES && textBytes(name).length > MAX_TAG_BYTES;

/** For up to this many tags, a search costs less than a set. */
const FEW_TAGS = 8;

function withoutDuplicates(tags: readonly string[]): string[] {
  const copy = [...tags];
  const isUnique = copy.length <= FEW_TAGS && copy.every((tag, at) => copy.indexOf(tag) === at);
  return isUnique ? copy : [...new Set(copy)];
}

/** Returns a copy without duplicates. Throws `InvalidArgumentError`. */
export function checkTags(tags: readonly string[], limit = MAX_TAGS): string[] {
  if (!Array.isArray(tags)) throw new InvalidArgumentError('tags must be an array of strings');
  const names = withoutDuplicates(tags);
  if (names.length > limit) throw new InvalidArgumentError(`an entry has at most ${limit} tags`);
  for (const name of names) {
    if (typeof name !== 'string' || name === '' || isTooLong(name))
      throw new InvalidArgumentError(`a tag must be a string of 1 to ${MAX_TAG_BYTES} bytes`);
    requireWellFormed(name);
  }
  return names;
}

/** The tags must have passed `checkTags`, and their tokens `isToken`. */
export function encodeTaggedEntry(
  tags: TagSnapshot,
  value: string | Uint8Array,
  encoding: number,
  staleMs = 0,
): Uint8Array {
  const writer = takeSlab();
  const start = writer.at;
  const hasStalePeriod = staleMs > 0 && tags.size < MAX_TAGS;
  writer.u8(tags.size + Number(hasStalePeriod));
  if (hasStalePeriod) {
    const lengthAt = writer.extend(2);
    writer.view.setUint16(lengthAt, 1, true);
    writer.u8(STALE_PERIOD_NAME);
    writer.data(String(staleMs).padStart(TOKEN_LENGTH, '0'));
  }
  for (const [name, token] of tags) {
    const lengthAt = writer.extend(2);
    writer.data(name);
    writer.view.setUint16(lengthAt, writer.at - lengthAt - 2, true);
    writer.data(token);
  }
  writer.u8(encoding);
  writer.data(value);
  return endSlab(writer, start);
}

/** The offset of the value, which is beyond the end if the entry is truncated. */
export function taggedValueAt(bytes: Uint8Array): number {
  let at = 1;
  for (let count = bytes[0] ?? 0; count > 0; count--) at += 2 + u16At(bytes, at) + TOKEN_LENGTH;
  return at + 1;
}

/** The value is a view of `bytes`. Undefined if they are malformed, as any client may store. */
export function decodeTaggedEntry(bytes: Uint8Array): TaggedEntry | undefined {
  const tags = new Map<string, string>();
  let staleMs = 0;
  let at = 1;
  for (let count = bytes[0] ?? 0; count > 0; count--) {
    const nameBytes = u16At(bytes, at);
    const tokenAt = at + 2 + nameBytes;
    const end = tokenAt + TOKEN_LENGTH;
    if (nameBytes === 0 || nameBytes > MAX_TAG_BYTES || end > bytes.length) return undefined;
    const token = readText(bytes, tokenAt, end);
    if (nameBytes === 1 && bytes[at + 2] === STALE_PERIOD_NAME) staleMs = Number(token) || 0;
    else tags.set(readText(bytes, at + 2, tokenAt), token);
    at = end;
  }
  const encoding = bytes[at];
  if (encoding === undefined || (encoding & ~ENCODING_GZIP) > ENCODING_CUSTOM) return undefined;
  return { tags, staleMs, encoding, value: bytes.subarray(at + 1) };
}
