/**
 * The layout of siblings, as far as a client needs it: contexts and clocks are opaque here.
 *
 *   register      context length u16 | context | siblings
 *   sibling       size u32 | clock length u16 | encoding u8 | clock | value
 *   PUT_SIBLING   context length u16 | context | value
 *
 * A register is both the stored value and the body of a read, so the core serves reads alone.
 */

import { tryDecode } from '../base/fields.js';
import { fromBase64Url } from './base64Url.js';
import { u16At, u32At } from './bytes.js';
import { errorOfStatus } from './errors.js';
import { STATUS } from './status.js';
import { textBytes } from './text.js';

/** In place of an encoding: the sibling is a delete, and has no value. */
export const ENCODING_DELETED = 0xff;
export const SIBLING_HEADER_BYTES = 7;
const CLOCK_LENGTH_AT = 4;
const ENCODING_AT = 6;
const LENGTH_BYTES = 2;
/** In characters; above the length of any context that a node returns. */
const MAX_CONTEXT_LENGTH = 1024;

/** The parts of a sibling, as views. */
export interface SiblingParts {
  /** The dot, followed by the writer's version vector. */
  readonly clock: Uint8Array;
  readonly encoding: number;
  readonly value: Uint8Array;
}

/** Decodes the text form of a context. Throws `BadContextError`. The node checks its contents. */
export function parseContext(text: string): Uint8Array {
  const bytes = text.length > MAX_CONTEXT_LENGTH ? undefined : tryDecode(() => fromBase64Url(text));
  if (bytes === undefined) throw errorOfStatus(STATUS.BAD_CONTEXT);
  return bytes;
}

/** Builds the value of a PUT_SIBLING. */
export function encodeSiblingWrite(context: Uint8Array, value: string | Uint8Array): Uint8Array {
  const rest = typeof value === 'string' ? textBytes(value) : value;
  const bytes = new Uint8Array(LENGTH_BYTES + context.length + rest.length);
  bytes[0] = context.length & 0xff;
  bytes[1] = context.length >> 8;
  bytes.set(context, LENGTH_BYTES);
  bytes.set(rest, LENGTH_BYTES + context.length);
  return bytes;
}

/** Splits a register or the value of a PUT_SIBLING after its context; undefined if too short. */
export function splitContext(
  bytes: Uint8Array,
): { context: Uint8Array; rest: Uint8Array } | undefined {
  const end = LENGTH_BYTES + u16At(bytes, 0);
  if (end > bytes.length) return undefined;
  return { context: bytes.subarray(LENGTH_BYTES, end), rest: bytes.subarray(end) };
}

/** Splits a register into views; undefined if its lengths are inconsistent. */
export function splitRegister(
  bytes: Uint8Array,
): { context: Uint8Array; siblings: Uint8Array[] } | undefined {
  const parts = splitContext(bytes);
  if (parts === undefined) return undefined;
  const { context, rest } = parts;
  const siblings: Uint8Array[] = [];
  for (let at = 0; at < rest.length; ) {
    const size = u32At(rest, at);
    const minSize = SIBLING_HEADER_BYTES + u16At(rest, at + CLOCK_LENGTH_AT);
    if (size < minSize || at + size > rest.length) return undefined;
    siblings.push(rest.subarray(at, at + size));
    at += size;
  }
  return { context, siblings };
}

export function splitSibling(sibling: Uint8Array): SiblingParts {
  const valueAt = SIBLING_HEADER_BYTES + u16At(sibling, CLOCK_LENGTH_AT);
  return {
    clock: sibling.subarray(SIBLING_HEADER_BYTES, valueAt),
    encoding: sibling[ENCODING_AT] ?? 0,
    value: sibling.subarray(valueAt),
  };
}

export function encodeSibling({ clock, encoding, value }: SiblingParts): Uint8Array {
  const bytes = new Uint8Array(SIBLING_HEADER_BYTES + clock.length + value.length);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, bytes.length, true);
  view.setUint16(CLOCK_LENGTH_AT, clock.length, true);
  view.setUint8(ENCODING_AT, encoding);
  bytes.set(clock, SIBLING_HEADER_BYTES);
  bytes.set(value, SIBLING_HEADER_BYTES + clock.length);
  return bytes;
}

/** The siblings that are not deletes. */
export function storedValuesOf(siblings: readonly Uint8Array[]): SiblingParts[] {
  return siblings.map(splitSibling).filter(({ encoding }) => encoding !== ENCODING_DELETED);
}
