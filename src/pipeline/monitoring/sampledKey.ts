/** Keys as the diagnostics keep them: strings with one character for each byte. */
import { databaseOf, nameOf, PREFIX_BYTES, prefixLength, storedKey } from '../../base/databases.js';
import type { JsonKey } from '../../protocol/http/diagnostics.js';

/** Of a longer key, only this prefix is shown. */
const MAX_SHOWN_BYTES = 256;
/** The most bytes of a stored key that `sampledKey` reads. */
export const SAMPLED_KEY_BYTES = PREFIX_BYTES + MAX_SHOWN_BYTES + 1;

export interface SampledKey {
  /** A result of `sampledKey`, which includes the database. */
  readonly key: string;
  /** Set for a key of the strong keyspace. */
  readonly strong?: true | undefined;
}

/** The key `bytes[at, end)`. */
export function sampledKey(bytes: Uint8Array, at: number, end: number): string {
  const length = Math.min(end - at, prefixLength(bytes, at, end) + MAX_SHOWN_BYTES + 1);
  return Buffer.from(bytes.buffer, bytes.byteOffset + at, length).toString('latin1');
}

export function sampledName(database: number, name: Uint8Array): SampledKey {
  const stored = storedKey(database, name.subarray(0, SAMPLED_KEY_BYTES));
  return { key: sampledKey(stored, 0, stored.length) };
}

export function jsonKeyOf(bytes: Buffer): JsonKey {
  const key = bytes.toString();
  return Buffer.from(key).equals(bytes) ? { key } : { key, key_base64: bytes.toString('base64') };
}

export function jsonKeyOfSample({ key, strong }: SampledKey): JsonKey {
  const stored = Buffer.from(key, 'latin1');
  const [database, name] = strong ? [0, stored] : [databaseOf(stored), nameOf(stored)];
  const shown = {
    ...jsonKeyOf(name.subarray(0, MAX_SHOWN_BYTES)),
    ...(database && { database }),
    ...(strong && { strong }),
  };
  return name.length > MAX_SHOWN_BYTES ? { ...shown, key_truncated: true } : shown;
}
