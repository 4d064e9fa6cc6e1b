/** Keys as the diagnostics keep them: strings with one character for each byte. */
import type { JsonKey } from '../protocol/diagnostics.js';

/** Of a longer key, only this prefix is shown. */
const MAX_SHOWN_BYTES = 256;

/** The key `bytes[at, end)`. A long one keeps one byte more than is shown, to mark it as cut. */
export function sampledKey(bytes: Uint8Array, at: number, end: number): string {
  const length = Math.min(end - at, MAX_SHOWN_BYTES + 1);
  return Buffer.from(bytes.buffer, bytes.byteOffset + at, length).toString('latin1');
}

export function jsonKeyOf(bytes: Buffer): JsonKey {
  const key = bytes.toString();
  return Buffer.from(key).equals(bytes) ? { key } : { key, key_base64: bytes.toString('base64') };
}

/** Converts a result of `sampledKey`. */
export function jsonKeyOfSample(key: string): JsonKey {
  const shown = jsonKeyOf(Buffer.from(key.slice(0, MAX_SHOWN_BYTES), 'latin1'));
  return key.length > MAX_SHOWN_BYTES ? { ...shown, key_truncated: true } : shown;
}
