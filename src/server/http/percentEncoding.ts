/** Strict percent-decoding (RFC 3986) of URL paths into bytes. */

/**
 * Returns undefined for an invalid escape, a non-ASCII character, or a result that is not UTF-8. A
 * plus sign is not decoded as a space.
 */
export function percentDecode(text: string): Uint8Array | undefined {
  if (/[\x80-\uffff]/.test(text)) return undefined;
  try {
    return Buffer.from(text.includes('%') ? decodeURIComponent(text) : text);
  } catch {
    return undefined;
  }
}
