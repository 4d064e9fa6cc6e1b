/**
 * The value of a tagged entry (`src/protocol/taggedEntry.ts`). The core only takes it apart. The
 * host judges the tags, because their keys may be in other arenas or on other nodes.
 */
import { ENCODING_CUSTOM, ENCODING_GZIP } from "../base/wire";
import { itemInlineAt } from "./item";
import { copyValue, isPaged, valueLength } from "./itemStatus";

/** The host's verdicts. It has none for a request that is to see the entry as it is stored. */
export const VERDICT_VALID: u32 = 0;
export const VERDICT_INVALID: u32 = 1;
export const VERDICT_PENDING: u32 = 2;
export const VERDICT_NONE: u32 = 3;

const TOKEN_BYTES: u32 = 16;
const NAME_BYTES_MAX: u32 = 4096;
const STALE_PERIOD_NAME: u8 = 0xff;

/** Set by `parseTagged`. The header has the tags, and ends with the kind of the inner value. */
export let headerAt: u32 = 0;
export let headerBytes: u32 = 0;
export let innerKind: u32 = 0;
export let innerLength: u32 = 0;
/** False if the entry records only a stale period, and so is always valid. */
export let hasTags: bool = false;
export let staleMs: u64 = 0;

/** Returns false for a malformed value, which any client can store. */
export function parseTagged(at: u32, length: u32): bool {
  if (length < 2) return false;
  let offset: u32 = 1;
  hasTags = false;
  staleMs = 0;
  for (let count = u32(load<u8>(at)); count != 0; count--) {
    if (offset + 2 > length) return false;
    const nameAt = at + offset + 2;
    const nameBytes = u32(load<u16>(at + offset));
    offset += 2 + nameBytes + TOKEN_BYTES;
    if (nameBytes - 1 >= NAME_BYTES_MAX || offset >= length) return false;
    if (nameBytes == 1 && load<u8>(nameAt) == STALE_PERIOD_NAME) staleMs = parsePeriod(nameAt + 1);
    else hasTags = true;
  }
  headerAt = at;
  headerBytes = offset + 1;
  innerKind = load<u8>(at + offset);
  innerLength = length - headerBytes;
  return (innerKind & ~ENCODING_GZIP) <= ENCODING_CUSTOM;
}

function parsePeriod(at: u32): u64 {
  let period: u64 = 0;
  for (let n: u32 = 0; n < TOKEN_BYTES; n++) {
    const digit = u32(load<u8>(at + n)) - 0x30;
    if (digit > 9) return 0;
    period = 10 * period + digit;
  }
  return period;
}

/** Like `parseTagged`, for an item in memory. One that is in pages is copied to `scratch`. */
export function parseTaggedItem(item: u32, scratch: u32): bool {
  if (isPaged(item)) copyValue(scratch, item, valueLength(item));
  return parseTagged(isPaged(item) ? scratch : itemInlineAt(item), valueLength(item));
}

@inline
export function innerAt(): u32 {
  return headerAt + headerBytes;
}

/** Writes the parsed header with another inner value at `to`, and returns the length of both. */
export function wrapValue(to: u32, kind: u32, at: u32, length: u32): u32 {
  memory.copy(to, headerAt, headerBytes);
  store<u8>(to + headerBytes - 1, u8(kind));
  memory.copy(to + headerBytes, at, length);
  return headerBytes + length;
}
