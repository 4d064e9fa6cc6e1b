/** Accessors for the current request. `execute` has already checked its framing. */
import { L_RECORD_REQUEST, VERSION_COUNTER_BITS, laneAt } from "../base/layout";
import {
  FIELD_BYTES, FIELD_FLAGS, FLAG_EXPIRY, FLAG_TTL, FLAG_VERSION, REQUEST_HEADER_BYTES,
} from "../base/wire";
import { nowMs } from "../memory/version";

const REQUEST_ID: u32 = 4;
const REQUEST_OPCODE: u32 = 8;
const REQUEST_LEVEL: u32 = 9;
const REQUEST_NAMESPACE: u32 = 10;
const REQUEST_FLAGS: u32 = 12;
const REQUEST_KEY_LENGTH: u32 = 14;
const REQUEST_DEADLINE: u32 = 16;
const REQUEST_ENCODING: u32 = 18;
const REQUEST_ZERO: u32 = 19;
/** The longest TTL that an item's lifetime field can hold: about 34 years. */
export const TTL_MS_MAX: u64 = 1000 * ((1 << 30) - 1);

export let requestAt: u32 = 0;
export let flags: u32 = 0;
export let keyAt: u32 = 0;
export let keyLength: u32 = 0;
export let valueAt: u32 = 0;
export let valueLength: u32 = 0;

@inline
export function requestSize(at: u32): u32 {
  return load<u32>(at);
}

@inline
export function opcodeAt(at: u32): u32 {
  return u32(load<u8>(at, REQUEST_OPCODE));
}

@inline
export function flagsAt(at: u32): u32 {
  return u32(load<u16>(at, REQUEST_FLAGS));
}

@inline
function fieldBytes(bits: u32): u32 {
  return popcnt<u32>(bits & FIELD_FLAGS) * FIELD_BYTES;
}

/** Bytes before the key. */
@inline
export function keyOffsetOf(at: u32): u32 {
  return REQUEST_HEADER_BYTES + fieldBytes(flagsAt(at));
}

@inline
export function keyAtOf(at: u32): u32 {
  return at + keyOffsetOf(at);
}

@inline
export function keyLengthOf(at: u32): u32 {
  return u32(load<u16>(at, REQUEST_KEY_LENGTH));
}

/** Whether a complete, consistently sized request lies in the `remaining` bytes at `at`. */
@inline
export function isWellFramed(at: u32, remaining: u32): bool {
  if (remaining < REQUEST_HEADER_BYTES) return false;
  const size = requestSize(at);
  return (u32(size > remaining) | u32(keyAtOf(at) - at + keyLengthOf(at) > size)) == 0;
}

/** The level `one`, in the word that starts at the opcode. */
const LEVEL_ONE_BITS: u32 = 1 << 8;

/**
 * The opcode of a request with no level above `one`, no namespace and only `allowed` flags. For any
 * other request the result is not a valid opcode.
 */
@inline
export function simpleOpcodeAt(at: u32, allowed: u32): u32 {
  return (load<u32>(at, REQUEST_OPCODE) & ~LEVEL_ONE_BITS) | ((flagsAt(at) & ~allowed) << 8);
}

/** The kind of the request's value, with the reserved zero byte above it. */
@inline
export function kindAt(at: u32): u32 {
  return u32(load<u16>(at, REQUEST_ENCODING));
}

@inline
export function idAt(at: u32): u32 {
  return load<u32>(at, REQUEST_ID);
}

@inline
export function deadlineAt(at: u32): u32 {
  return u32(load<u16>(at, REQUEST_DEADLINE));
}

/** Writes the header of a request for another store. Returns the offset of its key. */
@inline
export function writeRequestHeader(
  at: u32, size: u32, id: u32, op: u32, bits: u32, keyBytes: u32, valueKind: u32,
): u32 {
  store<u32>(at, size);
  store<u32>(at, id, REQUEST_ID);
  store<u32>(at, op, REQUEST_OPCODE);
  store<u32>(at, bits | (keyBytes << 16), REQUEST_FLAGS);
  store<u32>(at, valueKind << 16, REQUEST_DEADLINE);
  return at + REQUEST_HEADER_BYTES + fieldBytes(bits);
}

/** Parses the request at `at` and makes it the current request. */
@inline
export function readRequest(at: u32): void {
  requestAt = at;
  flags = flagsAt(at);
  keyAt = at + REQUEST_HEADER_BYTES + fieldBytes(flags);
  keyLength = keyLengthOf(at);
  valueAt = keyAt + keyLength;
  valueLength = at + requestSize(at) - valueAt;
}

/** Like `readRequest`, for a request whose key and value do not follow its fields. */
@inline
export function readDetachedRequest(at: u32, dataAt: u32, length: u32): void {
  readRequest(at);
  keyAt = dataAt;
  valueAt = dataAt + keyLength;
  valueLength = length;
}

/** Whether the current request stands for a record of a peer (`streamedRecord.ts`). */
@inline
export function isOfRecord(): bool {
  return requestAt == laneAt + L_RECORD_REQUEST;
}

@inline
export function requestId(): u32 {
  return idAt(requestAt);
}

@inline
export function opcode(): u32 {
  return opcodeAt(requestAt);
}

@inline
export function level(): u32 {
  return u32(load<u8>(requestAt, REQUEST_LEVEL));
}

@inline
export function namespace_(): u32 {
  return u32(load<u16>(requestAt, REQUEST_NAMESPACE));
}

@inline
export function deadlineMs(): u32 {
  return deadlineAt(requestAt);
}

@inline
export function kind(): u32 {
  return u32(load<u8>(requestAt, REQUEST_ENCODING));
}

@inline
export function reservedByte(): u32 {
  return u32(load<u8>(requestAt, REQUEST_ZERO));
}

@inline
export function has(flag: u32): bool {
  return (flags & flag) != 0;
}

/** The eight-byte field selected by `flag`. Valid only if `has(flag)`. */
@inline
export function field(flag: u32): u64 {
  return load<u64>(requestAt + REQUEST_HEADER_BYTES + fieldBytes(flags & (flag - 1)));
}

@inline
export function isValidTtl(ttlMs: u64): bool {
  return ttlMs - 1 < TTL_MS_MAX;
}

/**
 * Whether the request's TTL or expiry, if any, is in range. That of a record may count from its
 * version, so that a clock which has been reset to 1970 rejects none.
 */
export function isExpiryValid(isRecord: bool): bool {
  if (!has(FLAG_TTL | FLAG_EXPIRY)) return true;
  if (has(FLAG_TTL)) return !has(FLAG_EXPIRY) && isValidTtl(field(FLAG_TTL));
  const expiryMs = field(FLAG_EXPIRY);
  const writtenMs = isRecord && has(FLAG_VERSION) ? field(FLAG_VERSION) >> VERSION_COUNTER_BITS : 0;
  return expiryMs != 0 && expiryMs <= max<u64>(nowMs, writtenMs) + TTL_MS_MAX;
}

/** Like `field`, but 0 if the request lacks it. */
@inline
export function fieldOrZero(flag: u32): u64 {
  return has(flag) ? field(flag) : 0;
}

/** The requested expiry in Unix ms; 0 = never. */
@inline
export function expiryMs(): u64 {
  if (has(FLAG_TTL)) return nowMs + field(FLAG_TTL);
  return has(FLAG_EXPIRY) ? field(FLAG_EXPIRY) : 0;
}
