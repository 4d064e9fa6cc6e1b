/**
 * A group of requests and what they need from memory: passes 1 to 4 of `execute.ts`, for one
 * request or for all.
 *
 *   slot     0 request u32 | 4 frame u32 | 8 hash u64 | 16 bucket u32 (0 = malformed) | 20 item u32
 *            24 what to touch when the key is absent u32
 *            28 overflow bucket u32, 0 = none or found
 *            32 bytes between the touches of an item u32
 *            36 entry of the candidate u32, 0 = none
 *            40 first empty entry of the chain u32, 0 = not wanted, 1 = none seen | 44 zero u32
 */
import { LINE_BYTES, L_GROUP, laneAt, policy, tableAt } from "./layout";
import { OP_GET, OP_SET } from "./wire";
import { POLICY_S3FIFO, POLICY_TINYLFU } from "./policy";
import {
  ENTRY_BYTES, bucketOf, entryItem, loadEntry, overflowOf, tagOf,
} from "./table";
import { ghostLine } from "./ghost";
import { hasKey } from "./verbs/run";
import { hashKey } from "./hash";
import { isWellFramed, keyAtOf, keyLengthOf, opcodeAt, requestSize } from "./request";
import { matches, tagsOf } from "./line";
import { sketchBlock } from "./sketch";

export const GROUP: u32 = 64;
export const GROUP_SLOT_BYTES: u32 = 48;
export const SLOT_FRAME: u32 = 4;
export const SLOT_HASH: u32 = 8;
const SLOT_BUCKET: u32 = 16;
const SLOT_ITEM: u32 = 20;
const SLOT_GHOST: u32 = 24;
const SLOT_OVER: u32 = 28;
const SLOT_REACH: u32 = 32;
export const SLOT_ENTRY: u32 = 36;
const SLOT_FREE: u32 = 40;
/** An empty entry is wanted, and none was seen yet. */
const FREE_WANTED: u32 = 1;
/** Where the touches of an item lie apart: of one to be read whole, and of others. */
const REACH_WHOLE: u32 = 64;
const REACH_HEADER: u32 = 18;

/** Overflow buckets of a chain that are touched; where, so that both lines are with any reach. */
export const OVERFLOW_TOUCHED: u32 = 8;
const OVERFLOW_TOUCH: u32 = LINE_BYTES - 2 * REACH_HEADER;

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
  return load<u32>(slot, SLOT_BUCKET) == 0;
}

/**
 * Hashes the key of the request at `at`, in a frame that goes up to `end`, and says what to touch
 * for it; returns where the next one is.
 */
@inline
export function decodeInto(slot: u32, at: u32, end: u32): u32 {
  store<u32>(slot, at);
  if (!isWellFramed(at, end - at)) {
    aim(slot, 0, 0, tableAt, 0, 0);
    return end;
  }
  const op = opcodeAt(at);
  const hash = hasKey(op) ? hashKey(keyAtOf(at), keyLengthOf(at)) : 0;
  const bucket = bucketOf(hash);
  let ghost = bucket;
  if (policy == POLICY_TINYLFU) ghost = sketchBlock(hash);
  if (op == OP_SET) {
    // Of the ghost one word is wanted: from the beginning of its line on no reach leaves it.
    if (policy == POLICY_S3FIFO) ghost = ghostLine(hash) & ~(LINE_BYTES - 1);
    aim(slot, hash, bucket, ghost, REACH_HEADER, FREE_WANTED);
  } else {
    aim(slot, hash, bucket, ghost, op == OP_GET ? REACH_WHOLE : REACH_HEADER, 0);
  }
  return at + requestSize(at);
}

@inline
function aim(slot: u32, hash: u64, bucket: u32, ghost: u32, reach: u32, free: u32): void {
  store<u64>(slot, hash, SLOT_HASH);
  store<u32>(slot, bucket, SLOT_BUCKET);
  store<u32>(slot, ghost, SLOT_GHOST);
  store<u32>(slot, reach, SLOT_REACH);
  store<u32>(slot, free, SLOT_FREE);
}

/** Passes 2 to 4. */
export function touchGroup(n: u32): void {
  const end = slotAt(n);
  let seen: u64 = 0;
  for (let slot = slotAt(0); slot < end; slot += GROUP_SLOT_BYTES) {
    const bucket = load<u32>(slot, SLOT_BUCKET);
    seen += load<u64>(bucket) + load<u64>(bucket + LINE_BYTES);
  }
  let going: u64 = 0;
  for (let slot = end; slot != slotAt(0);) {
    slot -= GROUP_SLOT_BYTES;
    going = (going << 1) | u64(chooseItem(slot));
  }
  for (let slot = slotAt(0); slot < end; slot += GROUP_SLOT_BYTES) seen += touchItem(slot);
  sink = seen;
  for (let n: u32 = 0; going != 0 && n < OVERFLOW_TOUCHED; n++) going = touchOverflow(going);
}

/**
 * Pass 4. Of an item that will be read whole, three lines: one of a short key and 100 bytes of
 * value reaches into the third. Of others what the header and a short key lie in.
 */
@inline
function touchItem(slot: u32): u64 {
  const item = load<u32>(slot, SLOT_ITEM);
  const reach = load<u32>(slot, SLOT_REACH);
  return load<u64>(item) + load<u64>(item + reach) + load<u64>(item + 2 * reach);
}

/** Pass 3 for one request; whether its chain goes on and has to be looked at further. */
@inline
function chooseItem(slot: u32): bool {
  const bucket = load<u32>(slot, SLOT_BUCKET);
  // What has no key has the hash 0: there is nothing to look for.
  if (load<u64>(slot, SLOT_HASH) != 0) return lookInto(slot, bucket);
  store<u32>(slot, 0, SLOT_ENTRY);
  store<u32>(slot, 0, SLOT_OVER);
  store<u32>(slot, load<u32>(slot, SLOT_GHOST), SLOT_ITEM);
  return false;
}

/**
 * Looks for a candidate in one bucket of the key's chain, and says what to touch: its item, else
 * the bucket behind, else the ghost. Whether there is one behind is chance, and so is whether there
 * is room, so neither is branched upon.
 */
@inline
function lookInto(slot: u32, bucket: u32): bool {
  const tag = tagOf(load<u64>(slot, SLOT_HASH));
  const even = tagsOf(bucket);
  const odd = tagsOf(bucket + LINE_BYTES);
  const matched = matches(even, odd, tag);
  if (matched != 0) {
    const at = bucket + ctz(matched) * ENTRY_BYTES;
    store<u32>(slot, at, SLOT_ENTRY);
    store<u32>(slot, 0, SLOT_OVER);
    store<u32>(slot, entryItem(loadEntry(at)), SLOT_ITEM);
    return false;
  }
  store<u32>(slot, 0, SLOT_ENTRY);
  const empty = matches(even, odd, 0);
  const free = load<u32>(slot, SLOT_FREE);
  const isFirst = (u32(empty != 0) & u32(free == FREE_WANTED)) != 0;
  store<u32>(slot, select<u32>(bucket + ctz(empty) * ENTRY_BYTES, free, isFirst), SLOT_FREE);
  const over = overflowOf(bucket);
  const ghost = load<u32>(slot, SLOT_GHOST);
  store<u32>(slot, over, SLOT_OVER);
  store<u32>(slot, select<u32>(over + OVERFLOW_TOUCH, ghost, over != 0), SLOT_ITEM);
  return over != 0;
}

/**
 * Passes 3 and 4 once more, for the `open` requests, a bit for each, whose keys were not found;
 * which have a chain that goes on still. In an arena that has long been full some have several
 * overflow buckets, and a key that is new is sought in all of them.
 */
function touchOverflow(open: u64): u64 {
  const first = slotAt(0);
  let going: u64 = 0;
  for (let left = open; left != 0; left &= left - 1) {
    const slot = first + u32(ctz(left)) * GROUP_SLOT_BYTES;
    going |= u64(lookInto(slot, load<u32>(slot, SLOT_OVER))) << ctz(left);
  }
  let seen: u64 = 0;
  for (let left = open; left != 0; left &= left - 1) {
    seen += touchItem(first + u32(ctz(left)) * GROUP_SLOT_BYTES);
  }
  sink += seen;
  return going;
}

/** An empty entry for a key that the whole chain was seen not to have, or 0. */
@inline
export function freeFor(slot: u32): u32 {
  if ((load<u32>(slot, SLOT_ENTRY) | load<u32>(slot, SLOT_OVER)) != 0) return 0;
  const free = load<u32>(slot, SLOT_FREE);
  return free == FREE_WANTED ? 0 : free;
}
