/** Walks through MessagePack without decoding it, also in a browser. */
import { viewOf } from './bytes.js';

const FIRST_SIZED = 0xc4;
/** From `FIRST_SIZED` to 0xdf: the bytes after the first that hold a length, and the fixed ones. */
const LENGTH_BYTES = [1, 2, 4, 1, 2, 4, ...new Array<number>(15).fill(0), 1, 2, 4, 0, 0, 0, 0];
const FIXED_BYTES = [
  ...[0, 0, 0, 1, 1, 1], // bin and ext
  ...[4, 8, 1, 2, 4, 8, 1, 2, 4, 8], // numbers
  ...[2, 3, 5, 9, 17], // fixext
  ...[0, 0, 0, 2, 4, 2, 4], // str, array and map
];

export const isBetween = (byte: number, low: number, high: number): boolean =>
  byte >= low && byte <= high;
export const isArray = (first: number): boolean =>
  isBetween(first, 0x90, 0x9f) || isBetween(first, 0xdc, 0xdd);
export const isString = (first: number): boolean =>
  isBetween(first, 0xa0, 0xbf) || isBetween(first, 0xd9, 0xdb);
export const isExtension = (first: number): boolean =>
  isBetween(first, 0xc7, 0xc9) || isBetween(first, 0xd4, 0xd8);
const isMap = (first: number): boolean =>
  isBetween(first, 0x80, 0x8f) || isBetween(first, 0xde, 0xdf);

export const lengthBytesOf = (first: number): number => LENGTH_BYTES[first - FIRST_SIZED] as number;

function readLength(bytes: Uint8Array, at: number, size: number): number {
  let length = 0;
  for (let n = 0; n < size; n++) length = 256 * length + (bytes[at + n] as number);
  return length;
}

/** The end of the token at `at`. The elements of an array or a map are tokens of their own. */
export function endOf(bytes: Uint8Array, at: number): number {
  const first = bytes[at] as number;
  if (isBetween(first, 0xa0, 0xbf)) return at + 1 + (first & 0x1f);
  if (!isBetween(first, FIRST_SIZED, 0xdf)) return at + 1;
  const lengthBytes = lengthBytesOf(first);
  const end = at + 1 + lengthBytes + (FIXED_BYTES[first - FIRST_SIZED] as number);
  return lengthBytes === 0 || end > bytes.length
    ? end
    : end + readLength(bytes, at + 1, lengthBytes);
}

/** Whether JSON has a token's type and value. The client reads 64-bit integers as bigints. */
function isJsonToken(bytes: Uint8Array, at: number): boolean {
  const first = bytes[at] as number;
  if (first === 0xca) return Number.isFinite(viewOf(bytes).getFloat32(at + 1));
  if (first === 0xcb) return Number.isFinite(viewOf(bytes).getFloat64(at + 1));
  return !isExtension(first) && !isBetween(first, 0xc4, 0xc6) && first !== 0xcf && first !== 0xd3;
}

/** Whether a value keeps all its types if it is stored as JSON instead. */
export function hasOnlyJsonTypes(bytes: Uint8Array): boolean {
  /** The open arrays and maps, each with the number of its tokens to come. */
  const open = [{ isMap: false, left: 1 }];
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    const first = bytes[at] as number;
    const parent = open.at(-1);
    end = endOf(bytes, at);
    if (parent === undefined || end > bytes.length || !isJsonToken(bytes, at)) return false;
    if (parent.isMap && parent.left % 2 === 0 && !isString(first)) return false;
    if (--parent.left === 0) open.pop();
    if (!isArray(first) && !isMap(first)) continue;
    const count = first < FIRST_SIZED ? first & 0x0f : readLength(bytes, at + 1, end - at - 1);
    if (count > 0) open.push({ isMap: isMap(first), left: isMap(first) ? 2 * count : count });
  }
  return open.length === 0;
}
