/**
 * The open key as a Redis string. That is the stored value without the type name in front of a
 * protobuf or custom one (`src/protocol/typedValue.ts`), which a Redis client could not parse.
 */
import { ENCODING_GZIP, ENCODING_PROTOBUF, TYPE_MASK } from "../base/wire";
import { WRONG_TYPE, exists, kind, length, open, replyValue, value, valuePart } from "./keyspace";
import { fail, replyBulk } from "./reply";

/** The bytes of the type name and its length, or 0. If there are some, the data is at `dataAt`. */
let nameBytes: u32 = 0;
let dataAt: u32 = 0;

/** Returns whether the open key is absent or a string. If so, the functions below apply to it. */
@inline
export function viewAsString(): bool {
  nameBytes = 0;
  if ((kind & ~ENCODING_GZIP) < ENCODING_PROTOBUF) return true;
  if (kind & TYPE_MASK) return false;
  skipTypeName();
  return true;
}

/** Any client can store a value whose name is empty or cut off. All of that counts as data. */
function skipTypeName(): void {
  if (length() == 0) return;
  const at = value();
  const nameLength = u32(load<u8>(at));
  if (nameLength == 0 || nameLength >= length()) return;
  nameBytes = 1 + nameLength;
  dataAt = at + nameBytes;
}

/** Opens a key, and fails unless it is absent or a string. */
export function openString(n: u32, access: u32): bool {
  open(n, access);
  if (!viewAsString()) fail(WRONG_TYPE);
  return exists;
}

export function stringLength(): u32 {
  return length() - nameBytes;
}

/** Like `value`. In scratch space, it need not be at the start. */
export function stringValue(): u32 {
  return nameBytes == 0 ? value() : dataAt;
}

export function stringPart(offset: u32, bytes: u32): u32 {
  return nameBytes == 0 ? valuePart(offset, bytes) : dataAt + offset;
}

@inline
export function replyString(): void {
  if (nameBytes == 0) replyValue();
  else replyBulk(dataAt, stringLength());
}
