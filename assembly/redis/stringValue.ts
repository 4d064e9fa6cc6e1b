/**
 * The open key as a Redis string. That is the stored value without the header of a tagged entry,
 * and without the type name in front of a protobuf or custom value (`src/protocol/typedValue.ts`).
 * A Redis client could parse neither.
 */
import { ENCODING_GZIP, ENCODING_PROTOBUF, TYPE_MASK, TYPE_TAGGED } from "../base/wire";
import { headerBytes, innerKind, parseTagged, wrapValue } from "../memory/taggedValue";
import { temporary } from "./context";
import {
  WRONG_TYPE, exists, expiryMs, kind, length, open, put, replyValue, value, valuePart,
} from "./keyspace";
import { fail, replyBulk } from "./reply";

/** The encoding of the string. */
export let stringKind: u32 = 0;
/** The bytes in front of the data. If there are some, the data is at `dataAt`. */
let skippedBytes: u32 = 0;
let dataAt: u32 = 0;

/** Returns whether the open key is absent or a string. If so, the functions below apply to it. */
@inline
export function viewAsString(): bool {
  skippedBytes = 0;
  stringKind = kind;
  return (kind & ~ENCODING_GZIP) < ENCODING_PROTOBUF || skipToData();
}

function skipToData(): bool {
  if ((kind & TYPE_MASK) != 0 && kind != TYPE_TAGGED) return false;
  dataAt = value();
  if (kind == TYPE_TAGGED) {
    if (!parseTagged(dataAt, length())) return false;
    stringKind = innerKind;
    skip(headerBytes);
  }
  if ((stringKind & ~ENCODING_GZIP) >= ENCODING_PROTOBUF) skipTypeName();
  return true;
}

/** Any client can store a value whose name is empty or cut off. All of that counts as data. */
function skipTypeName(): void {
  const nameLength: u32 = stringLength() == 0 ? 0 : u32(load<u8>(dataAt));
  if (nameLength != 0 && nameLength < stringLength()) skip(1 + nameLength);
}

function skip(bytes: u32): void {
  skippedBytes += bytes;
  dataAt += bytes;
}

/** Opens a key, and fails unless it is absent or a string. */
export function openString(n: u32, access: u32): bool {
  open(n, access);
  if (!viewAsString()) fail(WRONG_TYPE);
  return exists;
}

export function stringLength(): u32 {
  return length() - skippedBytes;
}

/** Like `value`. In scratch space, it need not be at the start. */
export function stringValue(): u32 {
  return skippedBytes == 0 ? value() : dataAt;
}

export function stringPart(offset: u32, bytes: u32): u32 {
  return skippedBytes == 0 ? valuePart(offset, bytes) : dataAt + offset;
}

@inline
export function replyString(): void {
  if (skippedBytes == 0) replyValue();
  else replyBulk(dataAt, stringLength());
}

/** Replaces the value of the open key, which keeps its expiry and its tags. */
@inline
export function updateString(valueKind: u32, at: u32, bytes: u32): void {
  if (kind == TYPE_TAGGED) putWithTags(valueKind, at, bytes);
  else put(valueKind, at, bytes, expiryMs);
}

function putWithTags(valueKind: u32, at: u32, bytes: u32): void {
  // The stored value may need the scratch space in which the new one is.
  const copy = temporary(bytes);
  memory.copy(copy, at, bytes);
  if (!parseTagged(value(), length())) fail(WRONG_TYPE);
  const wrapped = temporary(headerBytes + bytes);
  put(TYPE_TAGGED, wrapped, wrapValue(wrapped, valueKind, copy, bytes), expiryMs);
}
