/** Base64url without padding, for tokens of a few kilobytes. Browsers have no `Buffer`. */
import { FormatError } from '../base/fields.js';
import { fromLatin1, toLatin1 } from './text.js';

const BASE64URL = /^[A-Za-z0-9_-]*$/;

export function toBase64Url(bytes: Uint8Array): string {
  const text = btoa(toLatin1(bytes));
  return text.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

/** Throws `FormatError` if the text is not base64url. */
export function fromBase64Url(text: string): Uint8Array {
  if (!BASE64URL.test(text) || text.length % 4 === 1) throw new FormatError('not base64url');
  return fromLatin1(atob(text.replaceAll('-', '+').replaceAll('_', '/')));
}
