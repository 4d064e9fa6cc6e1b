/**
 * The limits of the client's user, which the host compiles (`src/security/callLimits.ts`):
 *
 *   0 longest key u32 | 4 longest value u32 | 8 denied native commands u32, as in a row's flags
 *   12 end of the readable prefixes u32 | 16 end of the writable ones u32 | 20 prefixes
 *   prefix   mask of databases u16 | length u16 | bytes
 *
 * The permissions that a command needs for a key are not derived from its arguments: the keyspace
 * asks at each use.
 */
import { sameBytes } from "../base/bytes";
import { storedBytesMax, valueBytesMax } from "../base/layout";
import { TYPE_STREAM } from "../base/wire";
import { database, hasMode, word, workspace } from "./context";
import { REFUSAL_CATEGORY, REFUSAL_DENIED_COMMAND, REFUSAL_KEY, REFUSAL_KEY_SIZE } from "./outcome";
import { argumentAt, argumentLength } from "./parser";
import { IS_SCRIPT, WRITES, firstKey, nextKey, rowFlags } from "./table";
import { MODE_LIMITS, W_LIMITS } from "./workspace";

const KEY_BYTES: u32 = W_LIMITS;
const VALUE_BYTES: u32 = W_LIMITS + 4;
const DENIED: u32 = W_LIMITS + 8;
const READABLE_END: u32 = W_LIMITS + 12;
const WRITABLE_END: u32 = W_LIMITS + 16;
const PREFIXES_AT: u32 = 20;

@inline
export function valueBytesLimit(): u32 {
  return hasMode(MODE_LIMITS) ? min<u32>(word(VALUE_BYTES), valueBytesMax) : valueBytesMax;
}

/** The limit for a value that a client has not sent, such as that of a renamed key. */
export function storedBytesLimit(): u32 {
  return min<u32>(collectionBytesLimit(), storedBytesMax);
}

/** Unlike the node's limit, that of a role applies to a whole collection. */
@inline
export function collectionBytesLimit(): u32 {
  return hasMode(MODE_LIMITS) ? word(VALUE_BYTES) : u32.MAX_VALUE;
}

/** The limit for an edit. A stream that XADD has filled needs room for its pending entries. */
export function editBytesLimit(type: u32): u32 {
  return u32(min<u64>(u64(collectionBytesLimit()) << u64(type == TYPE_STREAM), u32.MAX_VALUE));
}

@inline
function scopeAt(isWrite: bool): u32 {
  return workspace + W_LIMITS + (isWrite ? word(READABLE_END) : PREFIXES_AT);
}

@inline
function scopeEnd(isWrite: bool): u32 {
  return workspace + W_LIMITS + word(isWrite ? WRITABLE_END : READABLE_END);
}

/** Whether the user may write, or else read, the key that is argument `n`. */
export function isInScope(n: u32, isWrite: bool): bool {
  const end = scopeEnd(isWrite);
  for (let at = scopeAt(isWrite); at < end; at += 4 + u32(load<u16>(at, 2))) {
    const length = u32(load<u16>(at, 2));
    if (((u32(load<u16>(at)) >> database()) & 1) == 0 || length > argumentLength(n)) continue;
    if (sameBytes(at + 4, argumentAt(n), length)) return true;
  }
  return false;
}

/**
 * Refuses a command that cannot be permitted whatever it does with its keys; returns 0 otherwise.
 * A script is only checked for its category: each command that it runs is checked itself.
 */
export function refusalOfCommand(): u32 {
  const isWrite = (rowFlags & WRITES) != 0;
  if (scopeAt(isWrite) == scopeEnd(isWrite)) return REFUSAL_CATEGORY;
  if (rowFlags & word(DENIED)) return REFUSAL_DENIED_COMMAND;
  if (rowFlags & IS_SCRIPT) return 0;
  let hasKeyInScope = firstKey == 0;
  for (let n = firstKey; n != 0; n = nextKey(n)) {
    if (isInScope(n, isWrite)) hasKeyInScope = true;
    else if (!isInScope(n, false)) return REFUSAL_KEY;
    if (argumentLength(n) > word(KEY_BYTES)) return REFUSAL_KEY_SIZE;
  }
  return hasKeyInScope ? 0 : REFUSAL_KEY;
}
