/**
 * The commands that `serve` leaves to other nodes, without stopping. It encodes their CALLs
 * (`src/protocol/resp/call.ts`), and lists where their replies belong among its own.
 * `packForwarded` sorts the calls by peer, so that the host sends each peer's with one copy.
 *
 * A command that treats each of its keys by itself is split into a *part* for each node, of which
 * `serve` runs the local one. A part has keys of several slots, so the pipeline can neither order
 * it nor send it elsewhere; the host repeats a refused one slot by slot. That is safe because no
 * other command of the connection is in flight for its slots, unless both only read.
 */
import { copyVectors } from "../base/bytes";
import { PREFIX_BYTES, PREFIX_MARK, prefixLength } from "../base/database";
import { writeNumber } from "../base/decimal";
import { SLOTS, slotOfName } from "../base/slot";
import { FLAG_SLOTS, OP_CALL, OP_READ_CALL, REQUEST_HEADER_BYTES } from "../base/wire";
import {
  Queued, endCommand, extendBatch, hasRoomInBatch, queueCommand, runQueued, skipTo,
} from "./commandBatch";
import { database, hasMode, setWord, word, workspace } from "./context";
import { Listed, Packed, PackedCall } from "./forwardLayout";
import { hits, misses } from "./keyspace";
import { isInScope, valueBytesLimit } from "./limits";
import {
  OUTCOME_AFTER_REPLIES, OUTCOME_DONE, OUTCOME_FORWARD, OUTCOME_MORE, OUTCOME_NOT_NOW,
  OUTCOME_OTHER_NODE, OUTCOME_UNKNOWN_SLOT,
} from "./outcome";
import {
  argumentAt, argumentCount, argumentHash, argumentLength, keepArguments, moveArgument, parsedAt,
  parsedEnd, setArgumentHash, storedCount,
} from "./parser";
import { replyBytes } from "./reply";
import { checkCommand, routingKey, routingSlot } from "./runner";
import {
  BLOCKS, GROWS, IS_SCRIPT, SPLITS, WRITES, hasSeveralKeys, nextKey, rowFlags, rowIndex,
} from "./table";
import {
  FORWARDED_MAX, KEY_PEERS_BYTES, LISTED_BYTES, MODE_FORWARDS, MODE_LIMITS, MODE_LOCAL_READS,
  MODE_READS, MODE_RESP3, MODE_SPLITS, MODE_SPLITS_MSET, MODE_WRITES, MODE_ZONE_READS,
  REQUESTS_BYTES, SEVERAL_SLOTS, SLOT_RELAYED, USE_PART_SHIFT, USE_READ, USE_WRITE,
  W_COMMAND_BYTES_MAX, W_FORWARDED, W_FORWARD_LIST, W_FORWARD_ROOM, W_IN_FLIGHT, W_KEY_PEERS,
  W_PACKED, W_PEER_COUNT, W_REQUESTS, W_SLOTS, W_SLOT_PEERS, W_SLOT_USES,
} from "./workspace";

@external("env", "mayReadCopy")
declare function mayReadCopy(slot: i32): bool;

/** Whether the host has cached the script that this first argument of the row names. */
@external("env", "hasScript")
declare function hasScript(row: u32, at: u32, length: u32): bool;

/** A script is no READ_CALL even if it only reads, because it may publish. */
const HAS_EFFECTS: u32 = WRITES | IS_SCRIPT;
/** The RESP version, the number of watched keys, and the length of the command. */
const HEAD_BYTES: u32 = 9;
/** A bit in the byte of the version. */
export const ONE_KEY: u32 = 0x40;
/** The most that a request has besides its key, its slots and the arguments after the name. */
const OVERHEAD_BYTES: u32 = 64;
/** Room for what the pipeline adds to a CALL. */
const MARGIN_BYTES: u32 = 1024;
const LOCAL: u32 = 0;

/** A listed command in the batch. Its first two fields are those of `Queued`. */
@unmanaged
export class QueuedForward {
  /** Always 1. */
  row: u32;
  end: u32;
  /** The next element of the batch is its local part. */
  hasLocalPart: u32;
}

/** These include the commands whose turn has not come. W_FORWARDED counts the others. */
let listedCount: u32 = 0;
let requestsEnd: u32 = 0;
let keyPeersEnd: u32 = 0;
/** The commands, and the keys of split ones, that the connection may still have in flight. */
let room: i32 = 0;
/** Whether W_SLOT_USES is up to date. Only split commands and local reads need it. */
let knowsUses: bool = false;

export function openForwardList(): void {
  assert(offsetof<Listed>() == LISTED_BYTES);
  listedCount = requestsEnd = keyPeersEnd = 0;
  room = min<i32>(word(W_FORWARD_ROOM), FORWARDED_MAX);
  knowsUses = false;
}

@inline
function listedAt(n: u32): Listed {
  return changetype<Listed>(workspace + W_FORWARD_LIST + n * LISTED_BYTES);
}

@inline
function useOfCommand(): u32 {
  return rowFlags & HAS_EFFECTS ? USE_WRITE : USE_READ;
}

/** The uses of a slot that the current command must not overlap with. */
@inline
function conflictsOf(isSplit: bool): u32 {
  const uses = rowFlags & HAS_EFFECTS ? USE_READ | USE_WRITE : USE_WRITE;
  return (uses << USE_PART_SHIFT) | (isSplit ? uses : 0);
}

@inline
function listedUsesOf(slot: u32): u32 {
  return knowsUses ? u32(load<u8>(workspace + W_SLOT_USES + slot)) : 0;
}

@inline
function usesOf(slot: u32): u32 {
  return word(W_IN_FLIGHT) | listedUsesOf(slot);
}

@inline
function addUse(slot: u32, use: u32): void {
  const at = workspace + W_SLOT_USES + slot;
  store<u8>(at, u8(load<u8>(at) | use));
}

function collectUses(): void {
  knowsUses = true;
  memory.fill(workspace + W_SLOT_USES, 0, SLOTS);
  for (let n: u32 = 0, at = workspace + W_REQUESTS; n < listedCount; n++, at += load<u32>(at)) {
    addUse(listedAt(n).slot, u32(load<u8>(at, 8)) == OP_CALL ? USE_WRITE : USE_READ);
  }
}

/** Whether the command may use this node's copy. The host does not know the listed writes yet. */
function readsCopy(slot: u32): bool {
  if (!hasMode(MODE_LOCAL_READS) || (rowFlags & HAS_EFFECTS) != 0) return false;
  if (listedCount != 0 && !knowsUses) collectUses();
  const writes = USE_WRITE | (USE_WRITE << USE_PART_SHIFT);
  return (listedUsesOf(slot) & writes) == 0 && mayReadCopy(slot);
}

/**
 * Takes an outcome of `admitForServe` other than DONE. Returns FORWARD if the command may be listed
 * now, and DONE if it may run here after all: on a copy, or on several slots that are all here.
 */
export function admitForForward(outcome: u32): u32 {
  if (outcome == OUTCOME_NOT_NOW && maySplit()) return admitParts();
  if (outcome != OUTCOME_OTHER_NODE) return outcome;
  if (readsCopy(routingSlot())) return OUTCOME_DONE;
  if (!hasMode(MODE_FORWARDS) || (rowFlags & BLOCKS) != 0) return outcome;
  if ((rowFlags & IS_SCRIPT) != 0 && !hasScript(rowIndex(), argumentAt(1), argumentLength(1))) {
    return outcome;
  }
  if (usesOf(routingSlot()) & conflictsOf(false)) return OUTCOME_AFTER_REPLIES;
  return checkRoom(OVERHEAD_BYTES + argumentLength(routingKey), outcome);
}

function maySplit(): bool {
  if (storedCount < argumentCount || (rowFlags & SPLITS) == 0) return false;
  if (!hasMode(MODE_READS) || !hasMode(MODE_WRITES) || routingSlot() != SEVERAL_SLOTS) return false;
  if ((rowFlags & GROWS) == 0) return hasMode(MODE_SPLITS);
  return hasMode(MODE_SPLITS_MSET) && (argumentCount & 1) != 0;
}

/** For requests that have `extra` bytes more than the command. The host takes larger ones. */
function checkRoom(extra: u32, otherwise: u32): u32 {
  const bytes = extra + (parsedEnd - parsedAt);
  if (bytes > REQUESTS_BYTES || bytes + MARGIN_BYTES > word(W_COMMAND_BYTES_MAX)) return otherwise;
  return room > 0 && bytes <= REQUESTS_BYTES - requestsEnd ? OUTCOME_FORWARD : OUTCOME_MORE;
}

@inline
function keyStep(): u32 {
  return rowFlags & GROWS ? 2 : 1;
}

/** Whatever would make one part fail must keep the others from running, and is left to the host. */
function isRefused(n: u32): bool {
  if (argumentLength(n) - 1 >= REQUESTS_BYTES / 2) return true;
  if (hasMode(MODE_LIMITS) && !isInScope(n, (rowFlags & WRITES) != 0)) return true;
  return keyStep() == 2 && argumentLength(n + 1) > valueBytesLimit();
}

/** Notes the peer of each key behind `keyPeersEnd`, and its slot in place of its hash. */
function admitParts(): u32 {
  if (argumentCount > KEY_PEERS_BYTES) return OUTCOME_NOT_NOW;
  if (argumentCount > KEY_PEERS_BYTES - keyPeersEnd) return OUTCOME_MORE;
  if (!knowsUses) collectUses();
  const needed = rowFlags & WRITES ? MODE_WRITES : MODE_READS;
  let foreign: u32 = 0, longest: u32 = 0, uses: u32 = 0;
  for (let n: u32 = 1, to = workspace + W_KEY_PEERS + keyPeersEnd; n != 0; n = nextKey(n), to++) {
    if (isRefused(n)) return OUTCOME_NOT_NOW;
    const slot = slotOfName(argumentAt(n), argumentLength(n));
    const allowed = u32(load<u8>(workspace + W_SLOTS + slot));
    if (allowed == 0) return OUTCOME_UNKNOWN_SLOT;
    store<u8>(to, u8(LOCAL));
    if ((allowed & needed) != 0 || (allowed == SLOT_RELAYED && readsCopy(slot))) continue;
    const peer = allowed == SLOT_RELAYED ? load<u8>(workspace + W_SLOT_PEERS + slot) : 0;
    if (peer == 0 || (needed == MODE_READS && hasMode(MODE_ZONE_READS))) return OUTCOME_NOT_NOW;
    store<u8>(to, peer);
    setArgumentHash(n, slot);
    foreign++;
    longest = max<u32>(longest, argumentLength(n));
    uses |= usesOf(slot);
  }
  if (foreign == 0) return OUTCOME_DONE;
  if (uses & conflictsOf(true)) return OUTCOME_AFTER_REPLIES;
  const parts = min<u32>(foreign, word(W_PEER_COUNT));
  return checkRoom(2 * foreign + parts * (OVERHEAD_BYTES + longest), OUTCOME_NOT_NOW);
}

/** Lists the command that `admitForForward` has just admitted, unless the batch is full. */
export function queueForward(): bool {
  if (!hasRoomInBatch(2)) return false;
  const queued = changetype<QueuedForward>(extendBatch());
  const listed = listedAt(listedCount++);
  queued.row = 1;
  queued.end = parsedEnd;
  queued.hasLocalPart = 0;
  listed.row = rowIndex();
  listed.keys = 0;
  listed.keyAt = argumentAt(routingKey);
  listed.keyLength = argumentLength(routingKey);
  const slot = routingSlot();
  if (slot != SEVERAL_SLOTS) {
    const commandAt = beginRequest(routingKey, load<u8>(workspace + W_SLOT_PEERS + slot), 0);
    const end = append(commandAt, parsedAt, parsedEnd);
    endRequest(commandAt, end, end);
    listed.slot = slot;
    if (knowsUses) addUse(slot, useOfCommand());
    room--;
  } else {
    listed.keys = (argumentCount - 1) / keyStep();
    queued.hasLocalPart = u32(queueParts(listed.keys));
  }
  listed.requestsEnd = requestsEnd;
  return true;
}

/** Writes a request up to its command, and returns where that goes. Argument `n` is its key. */
function beginRequest(n: u32, peer: u32, flags: u32): u32 {
  const at = workspace + W_REQUESTS + requestsEnd;
  const length = argumentLength(n);
  const prefix = database() != 0 ? PREFIX_BYTES : prefixLength(argumentAt(n), length);
  store<u32>(at, peer, 4);
  store<u32>(at, rowFlags & HAS_EFFECTS ? OP_CALL : OP_READ_CALL, 8);
  store<u64>(at, flags | ((prefix + length) << 16), 12);
  store<u16>(at + REQUEST_HEADER_BYTES, PREFIX_MARK | (database() << 8));
  const head = append(at + REQUEST_HEADER_BYTES + prefix, argumentAt(n), argumentAt(n) + length);
  const isOneKey = flags == 0 && (rowFlags & IS_SCRIPT) == 0 && !hasSeveralKeys();
  store<u64>(head, (hasMode(MODE_RESP3) ? 3 : 2) | (isOneKey ? ONE_KEY : 0));
  return head + HEAD_BYTES;
}

@inline
function endRequest(commandAt: u32, commandEnd: u32, end: u32): void {
  const at = workspace + W_REQUESTS + requestsEnd;
  store<u32>(commandAt - 4, commandEnd - commandAt);
  store<u32>(at, end - at);
  requestsEnd += end - at;
}

@inline
function append(to: u32, at: u32, end: u32): u32 {
  copyVectors(to, at, end - at);
  return to + (end - at);
}

/** The end of an argument in the input, where the next one's length starts. */
@inline
function endOfArgument(n: u32): u32 {
  return argumentAt(n) + argumentLength(n) + 2;
}

/** Encodes a part for each peer, and queues the local one. Returns whether there is one. */
function queueParts(keys: u32): bool {
  const peersAt = workspace + W_KEY_PEERS + keyPeersEnd;
  const step = keyStep();
  const firstAt = requestsEnd;
  keyPeersEnd += keys;
  for (let key: u32 = 0; key < keys; key++) {
    const peer = u32(load<u8>(peersAt + key));
    if (peer != LOCAL && !hasPart(firstAt, peer)) encodePart(peersAt, key, keys);
  }
  let count: u32 = 1;
  for (let n: u32 = 1; n < argumentCount; n++) {
    if (u32(load<u8>(peersAt + ((n - 1) >> (step - 1)))) == LOCAL) moveArgument(n, count++);
  }
  if (count == 1) return false;
  keepArguments(count);
  checkCommand();
  queueCommand();
  return true;
}

/** Whether a request from this offset on is for the peer. */
@inline
function hasPart(from: u32, peer: u32): bool {
  const end = workspace + W_REQUESTS + requestsEnd;
  let at = workspace + W_REQUESTS + from;
  while (at != end && load<u32>(at, 4) != peer) at += load<u32>(at);
  return at != end;
}

/** Encodes the keys that have the peer of the key with the number `first`. */
function encodePart(peersAt: u32, first: u32, keys: u32): void {
  const peer = load<u8>(peersAt + first);
  const step = keyStep();
  let count: u32 = 0;
  for (let key = first; key < keys; key++) count += u32(load<u8>(peersAt + key) == peer);
  room -= count;
  const commandAt = beginRequest(1 + first * step, peer, FLAG_SLOTS);
  let to = appendNumber(commandAt, "*", 1 + count * step);
  to = append(appendNumber(to, "$", argumentLength(0)), argumentAt(0), endOfArgument(0));
  for (let key = first; key < keys; key++) {
    if (load<u8>(peersAt + key) != peer) continue;
    to = append(to, endOfArgument(key * step), endOfArgument(key * step + step));
  }
  const commandEnd = to;
  for (let key = first; key < keys; key++) {
    if (load<u8>(peersAt + key) != peer) continue;
    const slot = u32(argumentHash(1 + key * step));
    addUse(slot, useOfCommand() << USE_PART_SHIFT);
    store<u16>(to, u16(slot));
    to += 2;
  }
  store<u16>(to, u16(count));
  endRequest(commandAt, commandEnd, to + 2);
}

function appendNumber(to: u32, type: string, n: u32): u32 {
  store<u8>(to, load<u8>(changetype<usize>(type)));
  to += 1 + writeNumber(to + 1, n);
  store<u16>(to, 0x0a0d);
  return to + 2;
}

/** The turn of a listed command has come. Nothing of it is sent unless its local part succeeds. */
export function runForward(queued: QueuedForward): u32 {
  const listed = listedAt(word(W_FORWARDED));
  listed.replyAt = replyBytes();
  listed.hits = listed.misses = 0;
  if (queued.hasLocalPart) {
    const outcome = runQueued(changetype<Queued>(queued).plus(1));
    if (outcome != OUTCOME_DONE) return outcome;
    listed.hits = hits;
    listed.misses = misses;
    endCommand(rowIndex(), queued.end);
  } else skipTo(queued.end);
  listed.replyEnd = replyBytes();
  setWord(W_FORWARDED, word(W_FORWARDED) + 1);
  return OUTCOME_DONE;
}

/**
 * Copies the W_FORWARDED commands to W_PACKED, clears that word, and returns the size of the copy.
 * The ids of the calls rise from `id` in steps of `step`, in the order of the commands.
 */
export function packForwarded(id: u32, step: u32): u32 {
  const start = workspace + W_PACKED;
  const packed = changetype<Packed>(start);
  const count = word(W_FORWARDED);
  const peers = word(W_PEER_COUNT) + 1;
  const requests = workspace + W_REQUESTS;
  const end = requests + listedAt(count - 1).requestsEnd;
  setWord(W_FORWARDED, 0);
  copyVectors(start + offsetof<Packed>(), workspace + W_FORWARD_LIST, count * LISTED_BYTES);
  let to = u32(offsetof<Packed>()) + count * LISTED_BYTES;
  packed.callsAt = to;
  for (let at = requests; at != end; at += load<u32>(at)) to += offsetof<PackedCall>();
  packed.peerEndsAt = to;
  packed.keyPeersAt = to + 4 * peers;
  copyVectors(start + packed.keyPeersAt, workspace + W_KEY_PEERS, keyPeersEnd);
  packed.requestsAt = packed.keyPeersAt + keyPeersEnd;

  // A counting sort: each peer's word has its size, then its start, and at last its end.
  const ends = start + packed.peerEndsAt;
  for (let peer: u32 = 0; peer < peers; peer++) store<u32>(ends + 4 * peer, 0);
  for (let at = requests; at != end; at += load<u32>(at)) {
    const size = ends + 4 * load<u32>(at, 4);
    store<u32>(size, load<u32>(size) + load<u32>(at));
  }
  to = packed.requestsAt;
  for (let peer: u32 = 0; peer < peers; peer++) {
    const size = load<u32>(ends + 4 * peer);
    store<u32>(ends + 4 * peer, to);
    to += size;
  }
  packCalls(packed, id, step);
  return to;
}

function packCalls(packed: Packed, id: u32, step: u32): void {
  const start = changetype<u32>(packed);
  let callAt = packed.callsAt;
  let at = workspace + W_REQUESTS;
  packed.uses = packed.keysInParts = 0;
  for (let offset = u32(offsetof<Packed>()); offset < packed.callsAt; offset += LISTED_BYTES) {
    const listed = changetype<Listed>(start + offset);
    listed.firstCall = callAt;
    listed.calls = 0;
    for (; at != workspace + W_REQUESTS + listed.requestsEnd; at += load<u32>(at), id += step) {
      const call = changetype<PackedCall>(start + callAt);
      const use = u32(load<u8>(at, 8)) == OP_CALL ? USE_WRITE : USE_READ;
      call.listedAt = offset;
      call.peer = load<u32>(at, 4);
      const peerEnd = start + packed.peerEndsAt + 4 * call.peer;
      call.at = load<u32>(peerEnd);
      call.end = call.at + load<u32>(at);
      store<u32>(peerEnd, call.end);
      copyVectors(start + call.at, at, load<u32>(at));
      store<u32>(start + call.at, id, 4);
      packed.uses |= listed.keys == 0 ? use : use << USE_PART_SHIFT;
      if (listed.keys != 0) packed.keysInParts += load<u16>(start + call.end - 2);
      listed.calls++;
      callAt += offsetof<PackedCall>();
    }
  }
}
