/** The body of a SCAN response: a sequence of (u16 length, key bytes). */
import { prefixLength } from '../base/databases.js';
import { copyBytes } from './bytes.js';
import { ProtocolError } from './errors.js';
import { readText } from './text.js';

/** Calls `visit` with the start and end offset of each key in a page. */
export function forEachKey(
  bytes: Uint8Array,
  at: number,
  end: number,
  visit: (keyAt: number, keyEnd: number) => void,
): void {
  let next = at;
  while (next < end) {
    const keyAt = next + 2;
    const length = keyAt <= end ? (bytes[next] as number) | ((bytes[next + 1] as number) << 8) : 0;
    next = keyAt + length;
    if (next > end) throw new ProtocolError('the SCAN page ends in the middle of a key');
    visit(keyAt, next);
  }
}

/** Decodes names as strings; invalid UTF-8 becomes U+FFFD. Throws `ProtocolError` if malformed. */
export function decodeScanPage(bytes: Uint8Array, at = 0, end = bytes.length): string[] {
  const keys: string[] = [];
  forEachKey(bytes, at, end, (keyAt, keyEnd) =>
    keys.push(readText(bytes, keyAt + prefixLength(bytes, keyAt, keyEnd), keyEnd)),
  );
  return keys;
}

/** Decodes stored keys. Throws `ProtocolError` if the page is malformed. */
export function decodeRawScanPage(bytes: Uint8Array, at = 0, end = bytes.length): Uint8Array[] {
  const keys: Uint8Array[] = [];
  forEachKey(bytes, at, end, (keyAt, keyEnd) => keys.push(copyBytes(bytes, keyAt, keyEnd)));
  return keys;
}
