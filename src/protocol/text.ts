/**
 * UTF-8 encoding and decoding for Node.js and browsers. `TextEncoder` and `TextDecoder` cost 100 to
 * 300 ns per call even for short strings, and reject views on shared memory. Short ASCII strings
 * therefore use a loop, and the rest uses the `Buffer` methods where they exist.
 *
 * Strings with a lone surrogate are rejected. UTF-8 cannot represent one, and replacing it with
 * U+FFFD would make distinct keys collide.
 */
import { isWellFormed } from '../base/characters.js';
import { copyBytes, isShared } from './bytes.js';
import { InvalidArgumentError } from './errors.js';

interface BufferClass {
  readonly prototype: {
    utf8Write(this: Uint8Array, text: string, offset: number, length: number): number;
    utf8Slice(this: Uint8Array, start: number, end: number): string;
    latin1Slice?(this: Uint8Array, start: number, end: number): string;
  };
}

function bufferMethods(): BufferClass['prototype'] | undefined {
  const prototype = (globalThis as unknown as { Buffer?: BufferClass }).Buffer?.prototype;
  const usable =
    typeof prototype?.utf8Write === 'function' && typeof prototype.utf8Slice === 'function';
  return usable ? prototype : undefined;
}

const node = bufferMethods();
/** Measured lengths up to which a loop is faster than the native call. */
const SHORT_WRITE = node === undefined ? 32 : 22;
const SHORT_READ = node === undefined ? 64 : 16;

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Throws `InvalidArgumentError` if `text` contains a lone surrogate. */
export function requireWellFormed(text: string): void {
  if (!isWellFormed(text)) {
    throw new InvalidArgumentError(
      'the string contains a lone surrogate, which UTF-8 cannot encode: pass a Uint8Array ' +
        'instead',
    );
  }
}

/** An upper bound on the UTF-8 size of `text`, in bytes. */
export function maxTextBytes(text: string): number {
  return text.length * 3;
}

function writeLong(bytes: Uint8Array, at: number, text: string): number {
  const end =
    node === undefined
      ? at + encoder.encodeInto(text, bytes.subarray(at)).written
      : at + node.utf8Write.call(bytes, text, at, bytes.length - at);
  if (end - at !== text.length) requireWellFormed(text);
  return end;
}

/**
 * Writes `text` as UTF-8 at `at` and returns the end offset. `maxTextBytes(text)` bytes must be
 * available. Throws `InvalidArgumentError` for a lone surrogate.
 */
export function writeText(bytes: Uint8Array, at: number, text: string): number {
  const length = text.length;
  if (length > SHORT_WRITE) return writeLong(bytes, at, text);
  let allBits = 0;
  for (let i = 0; i < length; i++) {
    const unit = text.charCodeAt(i);
    allBits |= unit;
    bytes[at + i] = unit;
  }
  return allBits > 0x7f ? writeLong(bytes, at, text) : at + length;
}

function readLong(bytes: Uint8Array, at: number, end: number): string {
  if (node !== undefined) return node.utf8Slice.call(bytes, at, end);
  return decoder.decode(isShared(bytes) ? copyBytes(bytes, at, end) : bytes.subarray(at, end));
}

/** By length, the arguments for `String.fromCharCode`. Concatenation would make several strings. */
const CODES = Array.from({ length: SHORT_READ + 1 }, (_, length) =>
  Array.from({ length }, () => 0),
);

/** Decodes `bytes[at, end)` as UTF-8; invalid sequences become U+FFFD. */
export function readText(bytes: Uint8Array, at = 0, end = bytes.length): string {
  if (end - at > SHORT_READ) return readLong(bytes, at, end);
  if (end <= at) return '';
  const codes = CODES[end - at] as number[];
  let allBits = 0;
  for (let i = 0; i < codes.length; i++) {
    const byte = (bytes[at + i] as number) | 0;
    allBits |= byte;
    codes[i] = byte;
  }
  return allBits > 0x7f ? readLong(bytes, at, end) : String.fromCharCode.apply(undefined, codes);
}

/** Like `readText` for bytes that are known to be ASCII, and faster. */
export function readAscii(bytes: Uint8Array, at: number, end: number): string {
  return node?.latin1Slice?.call(bytes, at, end) ?? readText(bytes, at, end);
}

/** Encodes `text` into a new array. Throws `InvalidArgumentError` for a lone surrogate. */
export function textBytes(text: string): Uint8Array<ArrayBuffer> {
  const bytes = encoder.encode(text);
  if (bytes.length !== text.length) requireWellFormed(text);
  return bytes;
}

/** Well below the number of arguments that a function can take. */
const CHUNK_BYTES = 4096;

/**
 * One character for each byte, so that binary keys can be keys of a `Map`. A browser's
 * `TextDecoder` would use Windows-1252.
 */
export function toLatin1(bytes: Uint8Array): string {
  if (bytes.length <= CHUNK_BYTES) return Reflect.apply(String.fromCharCode, undefined, bytes);
  let text = '';
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
    text += toLatin1(bytes.subarray(at, at + CHUNK_BYTES));
  return text;
}

export function fromLatin1(text: string): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}
