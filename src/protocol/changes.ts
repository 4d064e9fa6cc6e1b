/**
 * The messages of the change stream. Each is a response to CHANGES whose VERSION field is the id of
 * the stream, whose CURSOR field is the position after it, and whose body is a list of changes:
 *
 *   kind u8 | key length u16 | version u64 | key
 */
import { databaseOf, prefixLength } from '../base/databases.js';
import { ProtocolError } from './errors.js';
import type { ResponseReader } from './responseReader.js';
import { readText } from './text.js';

/** A write of a value, or of its expiry. */
export const CHANGE_SET = 1;
/** A delete, also of an absent key, or a lease. */
export const CHANGE_DELETE = 2;
/** All keys of a database were deleted, or of all. Its key is the `keyOfClear`. */
export const CHANGE_CLEAR = 3;
/** Changes may have been missed. It has neither key nor version. */
export const CHANGE_RESET = 4;
/** Only in the response to a CALL: a key that it has read, and the version that it saw. */
export const CHANGE_READ = 5;
/** The version of a further read of a tagged entry, whose invalidation is no change of its key. */
export const UNTRACKABLE_VERSION = 2n;

export const CHANGE_KEY_LENGTH_AT = 1;
export const CHANGE_VERSION_AT = 3;
export const CHANGE_HEADER_BYTES = 11;
const LIST_SIZE_BYTES = 8;

/** Limits on the watches of one connection. Every change is compared with every prefix. */
export const MAX_WATCHED = { prefixes: 256, keys: 100_000 };

/** A reusable cursor over a list of changes. */
export class ChangeReader {
  /** A `CHANGE_…` constant. */
  kind = 0;
  /** Offsets into `bytes`. */
  at = 0;
  keyAt = 0;
  end = 0;
  readonly bytes: Uint8Array;
  readonly view: DataView;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Advances to the next change; false at the end. Throws `ProtocolError` if it is truncated. */
  next(): boolean {
    const { view, end: at } = this;
    const { length } = this.bytes;
    if (at === length) return false;
    this.at = at;
    this.keyAt = at + CHANGE_HEADER_BYTES;
    const keyBytes = this.keyAt > length ? 0 : view.getUint16(at + CHANGE_KEY_LENGTH_AT, true);
    this.end = this.keyAt + keyBytes;
    if (this.end > length) throw new ProtocolError('the node sent a truncated change');
    this.kind = view.getUint8(at);
    return true;
  }

  version(): bigint {
    return this.view.getBigUint64(this.at + CHANGE_VERSION_AT, true);
  }

  database(): number {
    return databaseOf(this.bytes, this.keyAt, this.end);
  }

  /** Makes the other methods see the key's name. */
  skipDatabase(): void {
    this.keyAt += prefixLength(this.bytes, this.keyAt, this.end);
  }

  /** A view of the key. */
  key(): Uint8Array {
    return this.bytes.subarray(this.keyAt, this.end);
  }

  /** The key as text. Invalid UTF-8 becomes U+FFFD. */
  text(): string {
    return readText(this.key());
  }

  keyStartsWith(prefix: Uint8Array): boolean {
    const { bytes, keyAt } = this;
    if (prefix.length > this.end - keyAt) return false;
    for (let n = 0; n < prefix.length; n++) if (bytes[keyAt + n] !== prefix[n]) return false;
    return true;
  }
}

/** Removes the list of keys from the body of the response to a call with `WITH_META`. */
export function takeUsedKeys(response: ResponseReader): ChangeReader {
  const end = response.bodyEnd - LIST_SIZE_BYTES;
  response.bodyEnd = end - response.view.getUint32(end, true);
  if (response.bodyEnd < response.bodyAt) throw new ProtocolError('malformed list of keys');
  return new ChangeReader(response.bytes.subarray(response.bodyEnd, end));
}
