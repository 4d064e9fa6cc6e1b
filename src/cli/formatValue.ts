/** Formats values for terminals, pipes, files and JSON output. */
import { toJsonText } from '../base/json.js';
import { systemRandom } from '../base/random.js';
import { formatSize } from '../base/sizes.js';
import { readText } from '../protocol/text.js';
import type { TypedValue } from '../protocol/typedValue.js';
import { decodeValue } from '../protocol/value.js';
import { ENCODING_JSON, ENCODING_MSGPACK, ENCODING_UTF8 } from '../protocol/wire.js';

/** A value in JSON output. Bytes are serialized as base64 and bigints as strings. */
export interface JsonValue {
  readonly type: 'text' | 'bytes' | 'data';
  readonly value: unknown;
}

/** Control characters that `JSON.stringify` does not escape but some terminals interpret. */
const BARE_CONTROLS = /[\x7f-\x9f]/g;

/** The strings, numbers and white space of a valid JSON text. */
const JSON_TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[-\d][\d.eE+-]*|\s+/g;

/** Finds a number in a valid JSON text that would change by being parsed and written again. */
export function inexactNumberIn(json: string): string | undefined {
  for (const [token] of json.matchAll(JSON_TOKENS)) {
    const isUnsafe = /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
    if (isUnsafe || Math.abs(Number(token)) === Infinity) return token;
  }
  return undefined;
}

/** Marks the strings that `jsonText` replaces with a stored document. No value can guess it. */
const VERBATIM = Buffer.from(systemRandom.bytes(16)).toString('hex');
const VERBATIM_STRINGS = new RegExp(`"${VERBATIM}([^"]*)"`, 'g');

/** Like `decodedValue`, but only for `jsonText`, which then prints every digit of stored JSON. */
export function exactValue(value: TypedValue): unknown {
  const decoded = decodedValue(value);
  const json = value.encoding === 'json' ? readText(value.data) : '';
  if (inexactNumberIn(json) === undefined) return decoded;
  const line = json.replace(JSON_TOKENS, (token) => token.trim());
  return { toJSON: () => VERBATIM + Buffer.from(line).toString('base64') };
}

/** Serializes any value to JSON that is safe to print on a terminal. */
export function jsonText(value: unknown, indent = 0): string {
  const text = toJsonText(value, indent).replace(VERBATIM_STRINGS, (_, base64: string) =>
    Buffer.from(base64, 'base64').toString(),
  );
  return text.replace(BARE_CONTROLS, (char) => `\\u00${char.charCodeAt(0).toString(16)}`);
}

export const counted = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`;

const DECODED_AS: Partial<Record<TypedValue['encoding'], number>> = {
  text: ENCODING_UTF8,
  msgpack: ENCODING_MSGPACK,
  json: ENCODING_JSON,
};

/** Text, JSON and MessagePack decoded, and the data of any other value. Throws `ValueError`. */
export function decodedValue({ encoding, data }: TypedValue): unknown {
  const code = DECODED_AS[encoding];
  return code === undefined ? data : decodeValue(data, 0, data.length, code);
}

export function jsonValue(value: unknown): JsonValue {
  if (typeof value === 'string') return { type: 'text', value };
  if (value instanceof Uint8Array) return { type: 'bytes', value };
  return { type: 'data', value };
}

/** The bytes to write to a file: text as UTF-8, data as JSON. */
export function fileBytes(value: unknown): Uint8Array {
  if (value instanceof Uint8Array) return value;
  return Buffer.from(typeof value === 'string' ? value : jsonText(value));
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: it is meant to match them
const CONTROLS = /[\x00-\x08\x0b-\x1f\x7f-\x9f]/g;

/** Escapes control characters, to prevent terminal escape sequence injection. */
export function escapeControls(text: string): string {
  const code = (char: string): string => char.charCodeAt(0).toString(16).padStart(2, '0');
  return text.replace(CONTROLS, (char) => `\\x${code(char)}`);
}

/** Clients choose keys and names, so control and invisible characters are escaped. */
export function printable(cell: string | number): string {
  return String(cell).replace(
    /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{DI}]/gu,
    (it) => `\\u{${it.codePointAt(0)?.toString(16)}}`,
  );
}

/** Decodes bytes that are valid UTF-8 without control characters; otherwise undefined. */
function readableText(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    return escapeControls(text) === text ? text : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Formats a value for stdout. Bytes go to a pipe unchanged, but are shown on a terminal only if
 * they are printable text.
 */
export function formatValue(value: unknown, isTerminal: boolean): string | Uint8Array {
  if (typeof value === 'string') return `${isTerminal ? escapeControls(value) : value}\n`;
  if (!(value instanceof Uint8Array)) return `${jsonText(value, 2)}\n`;
  if (!isTerminal) return value;
  const text = readableText(value);
  if (text !== undefined) return text.endsWith('\n') ? text : `${text}\n`;
  return `(${formatSize(value.length)} of binary data: use --out FILE)\n`;
}
