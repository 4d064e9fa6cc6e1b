/** Converts keys and values between bytes and what the page shows. */
import { messageOf } from '../../base/errors.js';
import { tryParseJson } from '../../base/json.js';
import type { JsonBytes } from '../../protocol/collections.js';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { fromLatin1, toLatin1 } from '../../protocol/text.js';

/** A request's head is limited to 16 KiB, which the other headers share. */
const MAX_ENCODED_KEY_LENGTH = 12_000;
const HEX_ROW_BYTES = 16;
/** Without a limit, the indentation of a deeply nested value would grow quadratically. */
const MAX_INDENT_LEVELS = 16;

/** Says why no URL names exactly this key, or returns undefined if one does. */
export function addressProblem({ key, key_base64, key_truncated }: JsonKey): string | undefined {
  if (key_truncated) return 'Only the start of the key is known.';
  if (key_base64 !== undefined || /\p{Surrogate}/u.test(key)) return 'The key is not valid UTF-8.';
  if (key === '') return 'The key is empty.';
  // Browsers resolve these as path segments, even if they are percent-encoded.
  if (key === '.' || key === '..') return 'A browser cannot put this key into a URL.';
  const isTooLong = encodeURIComponent(key).length > MAX_ENCODED_KEY_LENGTH;
  return isTooLong ? 'The key is too long for a URL.' : undefined;
}

/** Throws if the key cannot be addressed, so that no request reaches another key. */
export function keyUrl(
  resource: 'keys' | 'meta' | 'siblings' | 'collections' | 'streams/groups' | 'streams/pending',
  key: string,
): string {
  const problem = addressProblem({ key });
  if (problem !== undefined) throw new Error(problem);
  return `/v1/${resource}/${encodeURIComponent(key)}`;
}

/** Undefined unless the bytes are UTF-8. A prefix may end within a character. */
export function decodeText(bytes: Uint8Array, isPrefix = false): string | undefined {
  try {
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    return decoder.decode(bytes, { stream: isPrefix });
  } catch {
    return undefined;
  }
}

/** The text of bytes that are UTF-8 without control characters other than white space. */
export function readableText(bytes: Uint8Array, isPrefix = false): string | undefined {
  const text = decodeText(bytes, isPrefix);
  return text === undefined || /[^\P{Cc}\t\n\r]/u.test(text) ? undefined : text;
}

export function fromJsonBytes(bytes: JsonBytes): Uint8Array {
  if (typeof bytes === 'string') return new TextEncoder().encode(bytes);
  return fromLatin1(atob(bytes.base64));
}

export function toJsonBytes(bytes: Uint8Array): JsonBytes {
  return decodeText(bytes) ?? { base64: btoa(toLatin1(bytes)) };
}

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

/** Ignores white space. Throws on anything but pairs of hex digits. */
export function parseHex(text: string): Uint8Array<ArrayBuffer> {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 === 1 || /[^0-9a-f]/i.test(digits))
    throw new Error('Expected pairs of hex digits, such as 00 ff.');
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

export const TEXT_FORMATS = ['Text', 'JSON'] as const;
export const FORMATS = [...TEXT_FORMATS, 'Hex'] as const;
export type Format = (typeof FORMATS)[number];

/** Bytes as they are written in an editor. */
export interface Draft {
  readonly format: Format;
  readonly text: string;
}

/** In `format`, or in hex if a text area would not keep the bytes as they are. */
export function draftOf(bytes: Uint8Array, format: Format = 'Text'): Draft {
  const text = format === 'Hex' ? undefined : readableText(bytes);
  if (text === undefined || text.includes('\r')) return { format: 'Hex', text: toHex(bytes) };
  return { format, text };
}

const unvalidatedBytesOf = ({ format, text }: Draft): Uint8Array<ArrayBuffer> =>
  format === 'Hex' ? parseHex(text) : new TextEncoder().encode(text);

/** Throws unless the text is valid in its format. */
export function bytesOf(draft: Draft): Uint8Array<ArrayBuffer> {
  if (draft.format === 'JSON') requireJson(draft.text);
  return unvalidatedBytesOf(draft);
}

export function requireJson(text: string): void {
  try {
    JSON.parse(text);
  } catch (error) {
    throw new Error(`This is not valid JSON: ${messageOf(error)}`);
  }
}

/** The same bytes in another format. Throws if that cannot show them. */
export function convertDraft(draft: Draft, format: Format): Draft {
  const converted = draftOf(unvalidatedBytesOf(draft), format);
  if (converted.format === format) return converted;
  throw new Error('Only hex keeps these bytes: they are not UTF-8, or have control characters.');
}

export function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length; offset += HEX_ROW_BYTES) {
    const row = bytes.subarray(offset, offset + HEX_ROW_BYTES);
    const ascii = toLatin1(row).replace(/[^ -~]/g, '.');
    const hex = toHex(row).padEnd(3 * HEX_ROW_BYTES);
    lines.push(`${offset.toString(16).padStart(4, '0')}  ${hex} ${ascii}`);
  }
  return lines.join('\n');
}

/** Undefined unless the text is JSON. Works on tokens, because parsing rounds large numbers. */
export function indentJson(text: string): string | undefined {
  if (tryParseJson(text) === undefined) return undefined;
  let depth = 0;
  const newline = (): string => `\n${'  '.repeat(Math.min(depth, MAX_INDENT_LEVELS))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') depth--;
    if (token === '{' || token === '[' || token === ',') return token + newline();
    if (token === '}' || token === ']') return newline() + token;
    return token === ':' ? ': ' : token.trim();
  });
}
