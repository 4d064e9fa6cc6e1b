/** Base64url without padding, for tokens of a few kilobytes. Browsers have no `Buffer`. */
import { FormatError } from '../base/fields.js';
import { readText } from './text.js';

// Node 20 has `atob` and `btoa`, but they take microseconds for a short token.
const ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';
/** By character code; -1 outside the alphabet. */
const VALUES = Int8Array.from({ length: 128 }, (_, code) =>
  ALPHABET.indexOf(String.fromCharCode(code)),
);

export function toBase64Url(bytes: Uint8Array): string {
  const codes = new Uint8Array(Math.ceil((4 * bytes.length) / 3));
  for (let n = 0; n < codes.length; n++) {
    const at = (6 * n) >> 3;
    const pair = ((bytes[at] as number) << 8) | (bytes[at + 1] ?? 0);
    codes[n] = ALPHABET.charCodeAt((pair >> (10 - ((6 * n) & 7))) & 0x3f);
  }
  return readText(codes);
}

/** Throws `FormatError` if the text is not base64url. */
export function fromBase64Url(text: string): Uint8Array {
  if (text.length % 4 === 1) throw new FormatError('not base64url');
  const bytes = new Uint8Array((3 * text.length) >> 2);
  for (let n = 0, at = 0, bits = 0; n < text.length; n++) {
    const value = VALUES[text.charCodeAt(n)] ?? -1;
    if (value < 0) throw new FormatError('not base64url');
    bits = (bits << 6) | value;
    if (n % 4 !== 0) bytes[at++] = bits >> (6 - 2 * (n % 4));
  }
  return bytes;
}
