/**
 * A group of requests and what they need from memory: passes 1 to 4 of `execute.ts`, for one
 * request or for all.
 *
 *   slot     0 request u32 | 4 frame u32 | 8 hash u64 | 16 key u32, 0 = malformed
 *            20 length of the key u16, 0 = none | 22 bytes between the touches of an item u8
 *            23 opcode u8 if the request is plain (`verbs/plain.ts`), else 0
 *            24 bucket to search next u32, 0 = none | 28 item u32
 *            32 entry of the candidate u32, 0 = none
 *            36 first empty entry of the chain u32, 0 = none seen
 */
import { L_GROUP, laneAt, policy } from "../base/layout";
import { POLICY_S3FIFO, POLICY_TINYLFU } from "../base/policyKind";
import { OP_GET, OP_SET, REQUEST_HEADER_BYTES } from "../base/wire";
import { hashKey } from "../memory/hash";
import { floorOf } from "../memory/version";
import { evenTags, matches, oddTags } from "../table/line";
import {
  ENTRY_BYTES, OVERFLOW_TOUCHED, bucketOf, overflowOf, peekItem, tagOf, touchBucket,
} from "../table/table";
import { ghostLine } from "../policy/ghost";
import { sketchBlock } from "../policy/sketch";
import { keyLengthOf, keyOffsetOf, opcodeAt, requestSize } from "../commands/request";
import { hasKey } from "../commands/run";
import { plainOpcodeOf } from "./plain";
import {
  GROUP_SLOT_BYTES, SLOT_BUCKET, SLOT_ENTRY, SLOT_FRAME, SLOT_FREE, SLOT_HASH, SLOT_ITEM, SLOT_KEY,
  SLOT_KEY_LENGTH, SLOT_PLAIN, SLOT_REACH,
} from "./slot";

export const GROUP: u32 = 64;

/** Where the touches of an item lie apart: of one to be read whole, and of others. */
const REACH_WHOLE: u32 = 64;
const REACH_HEADER: u32 = 18;

/** Where the touching loops leave what they load, so that it is loaded. */
let sink: u64 = 0;

/** Where the slot of the group's `n`th request is. */
@inline
export function slotAt(n: u32): u32 {
  return laneAt + L_GROUP + n * GROUP_SLOT_BYTES;
}

/** How many requests of the group come before that of a slot. */
@inline
export function slotsBefore(slot: u32): u32 {
  return (slot - slotAt(0)) / GROUP_SLOT_BYTES;
}

/** Whether a slot stands for the rest of a frame, which can't be taken apart. */
@inline
export function isMalformed(slot: u32): bool {
  return load<u32>(slot, SLOT_KEY) == 0;
}

/**
 * Notes where the key of the request at `at` is, in a frame that goes up to `end`; returns where
 * the next one is. The checks are those of `isWellFramed`.
 */
@inline
export function decodeInto(slot: u32, frame: u32, at: u32, end: u32): u32 {
  store<u32>(slot, at);
  store<u32>(slot, frame, SLOT_FRAME);
  if (end - at < REQUEST_HEADER_BYTES) return giveUp(slot, end);
  const size = requestSize(at);
  const keyOffset = keyOffsetOf(at);
  const keyLength = keyLengthOf(at);
  const op = opcodeAt(at);
  if (size > end - at) return giveUp(slot, end);
  if (keyOffset + keyLength > size) return giveUp(slot, end);
  store<u32>(slot, at + keyOffset, SLOT_KEY);
  store<u16>(slot, select<u32>(keyLength, 0, hasKey(op)), SLOT_KEY_LENGTH);
  store<u8>(slot, select<u32>(REACH_WHOLE, REACH_HEADER, op == OP_GET), SLOT_REACH);
  store<u8>(slot, plainOpcodeOf(at, frame), SLOT_PLAIN);
  return at + size;
}

@inline
function giveUp(slot: u32, end: u32): u32 {
  store<u32>(slot, 0, SLOT_KEY);
  store<u16>(slot, 0, SLOT_KEY_LENGTH);
  store<u8>(slot, 0, SLOT_PLAIN);
  return end;
}

/** The rest of pass 1, in a loop of its own: the hash needs all registers there are. */
export function hashGroup(n: u32): void {
  const end = slotAt(n);
  let slot = slotAt(0);
  do {
    const hash = hashKey(load<u32>(slot, SLOT_KEY), load<u16>(slot, SLOT_KEY_LENGTH));
    store<u64>(slot, hash, SLOT_HASH);
    store<u32>(slot, bucketOf(hash), SLOT_BUCKET);
    slot += GROUP_SLOT_BYTES;
  } while (slot != end);
}

/** Passes 2 to 4. */
export function touchGroup(n: u32): void {
  const first = slotAt(0);
  const end = slotAt(n);
  let seen: u64 = 0;
  for (let slot = first; slot < end; slot += GROUP_SLOT_BYTES) {
    seen += touchBucket(load<u32>(slot, SLOT_BUCKET));
  }
  let missed: u64 = 0;
  let bit: u64 = 1;
  for (let slot = first; slot < end; slot += GROUP_SLOT_BYTES) {
    store<u32>(slot, 0, SLOT_FREE);
    missed |= lookInto(slot, bit);
    bit <<= 1;
  }
  if (missed != 0) followChains(missed);
  for (let slot = first; slot < end; slot += GROUP_SLOT_BYTES) seen += touchItem(slot);
  sink += seen;
}

/**
 * Pass 4. Of an item that will be read whole, three lines: one of a short key and 100 bytes of
 * value reaches into the third. Of others what the header and a short key lie in.
 */
@inline
function touchItem(slot: u32): u64 {
  const item = load<u32>(slot, SLOT_ITEM);
  const reach = u32(load<u8>(slot, SLOT_REACH));
  return load<u64>(item) + load<u64>(item + reach) + load<u64>(item + 2 * reach);
}

/**
 * Pass 3: looks for a candidate in one bucket of the key's chain; returns `bit` if it has none.
 * Whether the bucket has room is chance, and is not branched upon.
 */
@inline
function lookInto(slot: u32, bit: u64): u64 {
  const bucket = load<u32>(slot, SLOT_BUCKET);
  const even = evenTags(bucket);
  const odd = oddTags(bucket);
  const matched = matches(even, odd, tagOf(load<u64>(slot, SLOT_HASH)));
  if (matched != 0) {
    const at = bucket + ctz(matched) * ENTRY_BYTES;
    store<u32>(slot, at, SLOT_ENTRY);
    store<u32>(slot, peekItem(at), SLOT_ITEM);
    return 0;
  }
  const empty = matches(even, odd, 0);
  const free = load<u32>(slot, SLOT_FREE);
  const here = select<u32>(bucket + ctz(empty) * ENTRY_BYTES, 0, empty != 0);
  store<u32>(slot, select<u32>(free, here, free != 0), SLOT_FREE);
  store<u32>(slot, overflowOf(bucket), SLOT_BUCKET);
  store<u32>(slot, 0, SLOT_ENTRY);
  return bit;
}

/** The slot of the lowest of some requests, a bit for each. */
@inline
function slotOfLowest(first: u32, requests: u64): u32 {
  return first + u32(ctz(requests)) * GROUP_SLOT_BYTES;
}

/**
 * Passes 2 and 3 again and again, for the `missed` requests, a bit for each, whose keys were not in
 * their first buckets. Whether a chain goes on is chance, too.
 */
function followChains(missed: u64): void {
  const first = slotAt(0);
  let absent: u64 = 0;
  let seen: u64 = 0;
  for (let n: u32 = 0; missed != 0 && n < OVERFLOW_TOUCHED; n++) {
    let going: u64 = 0;
    for (let left = missed; left != 0; left &= left - 1) {
      const bucket = load<u32>(slotOfLowest(first, left), SLOT_BUCKET);
      going |= select<u64>(left & -left, 0, bucket != 0);
      seen += touchBucket(bucket);
    }
    absent |= missed & ~going;
    missed = 0;
    for (let left = going; left != 0; left &= left - 1) {
      missed |= lookInto(slotOfLowest(first, left), left & -left);
    }
  }
  for (let left = absent | missed; left != 0; left &= left - 1) {
    seen += aimAtNew(slotOfLowest(first, left));
  }
  sink += seen;
}

/**
 * Has pass 4 touch what the policy knows of a key in the place of its item; and touches its floor,
 * which is nearer.
 */
@inline
function aimAtNew(slot: u32): u64 {
  const hash = load<u64>(slot, SLOT_HASH);
  let known = slot;
  if (policy == POLICY_TINYLFU) known = sketchBlock(hash);
  else if (policy == POLICY_S3FIFO && opcodeAt(load<u32>(slot)) == OP_SET) known = ghostLine(hash);
  store<u32>(slot, known, SLOT_ITEM);
  store<u8>(slot, 0, SLOT_REACH);
  return load<u64>(floorOf(hash));
}
