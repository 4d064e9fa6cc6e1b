/**
 * The keys on which blocked commands wait (docs/internals/store.md#waiters).
 *
 * Each thread keeps its own queues, and publishes here the length of each and the ticket of its
 * first waiter. It is the turn of the lowest ticket while the key has the awaited type. Only its
 * lane writes a table, apart from the signals. A key is identified by its keyed 64-bit hash.
 *
 *   table   0 number of signals u32 | 64 longest probe sequence u32 | 128 a signal bit per slot
 *           WAITERS_KEY the host's key | ENTRIES the slots, with linear probing
 *   slot    0 hash u64, 0 = free | 8 lowest ticket u64 | 16 number of waiters u32 | 20 type u32
 *
 * Every write of a stream signals its slot in all lanes, whose hosts then check their waiters
 * (`exec/streamWaiters.ts`). The consumers of a group have a further slot, which gives them their
 * order. Its key ends with the group, and its type has the stream's key length in the high bits.
 *
 * A writer stores a key and then reads the tables; a lane changes its table and then reads the key.
 * All four accesses are sequentially consistent, so at least one of them starts the turn.
 */
import {
  H_WAITER_TICKET, H_WAITING_LANES, H_WORKSPACES_AT, WAITERS_BYTES, WORKSPACE_BYTES, lane,
} from "../base/layout";
import { TYPE_LIST, TYPE_SORTED_SET, TYPE_STREAM } from "../base/wire";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { hashKey } from "../memory/hash";
import { itemKind } from "../memory/item";
import { isAlive } from "../memory/itemStatus";
import { readClearVersion, setClock } from "../memory/version";
import { entryItem, find, foundEntry } from "./table";

const SLOTS: u32 = 1 << 15;
/** The host must keep a lane's number of queues within this. */
export const WAITED_KEYS_MAX: u32 = SLOTS / 4 * 3;
const PROBES: u32 = 64;
const SIGNALS: u32 = 128;
export const WAITERS_KEY: u32 = 8 << 10;
const ENTRIES: u32 = 128 << 10;
const ENTRY_BYTES: u32 = 24;
const TICKET: u32 = 8;
const COUNT: u32 = 16;
const TYPE: u32 = 20;

let usedSlots: u32 = 0;
/** Set by `countWaiters`: where the lowest ticket is. */
let firstLane: u32 = 0;
let firstSlot: u32 = 0;

/** The offset of lane `n`'s table, which is the end of its workspace. */
export function waitersAt(n: u32): u32 {
  return load<u32>(H_WORKSPACES_AT) + (n + 1) * WORKSPACE_BYTES - WAITERS_BYTES;
}

@inline
function entryAt(table: u32, slot: u32): u32 {
  return table + ENTRIES + slot * ENTRY_BYTES;
}

/** Returns -1 if there is none. Entries never move, and a free slot does not end the search. */
function findSlot(table: u32, hash: u64, type: u32): i32 {
  for (let n: u32 = 0, probes = atomic.load<u32>(table, PROBES); n < probes; n++) {
    const slot = (u32(hash) + n) & (SLOTS - 1);
    const at = entryAt(table, slot);
    if (atomic.load<u64>(at) == hash && atomic.load<u32>(at, TYPE) == type) return slot;
  }
  return -1;
}

/** The number of waiters of all lanes for a key to have this type. */
export function countWaiters(hash: u64, type: u32): u32 {
  if (type != TYPE_LIST && type != TYPE_SORTED_SET && (type & 0xff) != TYPE_STREAM) return 0;
  let total: u32 = 0;
  let lowest = u64.MAX_VALUE;
  for (let bits = atomic.load<u64>(H_WAITING_LANES); bits != 0; bits &= bits - 1) {
    const table = waitersAt(u32(ctz(bits)));
    const slot = findSlot(table, hash, type);
    const count = slot < 0 ? 0 : atomic.load<u32>(entryAt(table, slot), COUNT);
    if (count == 0) continue;
    total += count;
    const ticket = atomic.load<u64>(entryAt(table, slot), TICKET);
    if (ticket >= lowest) continue;
    lowest = ticket;
    firstLane = u32(ctz(bits));
    firstSlot = slot;
  }
  return total;
}

/** The host looks for signals after each call of the core, so only another thread is woken. */
function signal(n: u32, slot: u32): void {
  const table = waitersAt(n);
  atomic.or<u64>(table + SIGNALS + ((slot >> 6) << 3), u64(1) << (slot & 63));
  atomic.add<u32>(table, 1);
  if (n != lane) atomic.notify(table, -1);
}

/** Follows a write of a key with this type, which a waiter may have found without it. */
@inline
export function signalWaiters(hash: u64, type: u32): void {
  if (countWaiters(hash, type) != 0) signal(firstLane, firstSlot);
}

/** Follows any write of a key that is or was a stream. */
export function signalStreamWaiters(hash: u64): void {
  for (let bits = atomic.load<u64>(H_WAITING_LANES); bits != 0; bits &= bits - 1) {
    const slot = findSlot(waitersAt(u32(ctz(bits))), hash, TYPE_STREAM);
    if (slot >= 0) signal(u32(ctz(bits)), slot);
  }
}

/** Clears and returns the first signal from `slot` on, or -1. */
export function takeSignal(slot: u32): i32 {
  const signals = waitersAt(lane) + SIGNALS;
  for (let word = slot >> 6; word < SLOTS >> 6; word++) {
    const bits = load<u64>(signals + (word << 3));
    if (bits == 0) continue;
    atomic.and<u64>(signals + (word << 3), ~(bits & -bits));
    return (word << 6) + u32(ctz(bits));
  }
  return -1;
}

/** Tickets increase, and follow the clock, so that those of different nodes can be compared. */
export function takeTicket(now: f64): f64 {
  const least = u64(now) << 10;
  const last = atomic.load<u64>(H_WAITER_TICKET);
  if (last < least) atomic.cmpxchg<u64>(H_WAITER_TICKET, last, least);
  return f64(atomic.add<u64>(H_WAITER_TICKET, 1));
}

/** Finds or takes this lane's slot for the key at WAITERS_KEY. `updateWaiters` must follow. */
export function openWaiters(keyLength: u32, type: u32): u32 {
  const table = waitersAt(lane);
  const hash = hashKey(table + WAITERS_KEY, keyLength);
  const found = findSlot(table, hash, type);
  if (found >= 0) return found;
  if (usedSlots > WAITED_KEYS_MAX) unreachable();
  let slot = u32(hash) & (SLOTS - 1);
  let probes: u32 = 1;
  for (; load<u64>(entryAt(table, slot)) != 0; probes++) slot = (slot + 1) & (SLOTS - 1);
  if (usedSlots++ == 0) atomic.or<u64>(H_WAITING_LANES, u64(1) << lane);
  if (probes > load<u32>(table, PROBES)) atomic.store<u32>(table, probes, PROBES);
  store<u32>(entryAt(table, slot), 0, COUNT);
  store<u32>(entryAt(table, slot), type, TYPE);
  atomic.store<u64>(entryAt(table, slot), hash);
  return slot;
}

/**
 * Publishes a queue, whose key is at WAITERS_KEY; a `count` of 0 frees its slot. Returns whether it
 * is the turn of its first waiter. If it is that of another lane's, it signals that lane.
 */
export function updateWaiters(slot: u32, keyLength: u32, count: u32, ticket: f64, now: f64): bool {
  const table = waitersAt(lane);
  const hash = load<u64>(entryAt(table, slot));
  const type = load<u32>(entryAt(table, slot), TYPE);
  if (!publishWaiters(slot, count, ticket)) return false;
  setClock(u64(now));
  return mayHaveType(hash, table + WAITERS_KEY, keyLength, type) && startTurn();
}

/** The first step of `updateWaiters`. Returns whether any lane has waiters in that queue. */
export function publishWaiters(slot: u32, count: u32, ticket: f64): bool {
  const at = entryAt(waitersAt(lane), slot);
  const hash = load<u64>(at);
  const type = load<u32>(at, TYPE);
  if (count == 0) {
    atomic.store<u64>(at, 0);
    if (--usedSlots == 0) closeTable(lane);
  } else {
    atomic.store<u64>(at, u64(ticket), TICKET);
    atomic.store<u32>(at, count, COUNT);
  }
  return countWaiters(hash, type) != 0;
}

/** The last step of `updateWaiters`. */
export function startTurn(): bool {
  if (firstLane != lane) signal(firstLane, firstSlot);
  return firstLane == lane;
}

/** The table cannot be read while the gate is closed. A turn too many does no harm. */
function mayHaveType(hash: u64, keyAt: u32, keyLength: u32, type: u32): bool {
  pin();
  readClearVersion();
  const mayHave = isGateClosed() || (find(hash, keyAt, keyLength)
    && isAlive(entryItem(foundEntry)) && itemKind(entryItem(foundEntry)) == type);
  unpin();
  return mayHave;
}

function closeTable(n: u32): void {
  atomic.and<u64>(H_WAITING_LANES, ~(u64(1) << n));
  atomic.store<u32>(waitersAt(n), 0, PROBES);
}

/** Forgets the waiters of dead lane `n`. It may have owed a signal to any of the others. */
export function recoverWaiters(n: u32): void {
  const lanes = atomic.load<u64>(H_WAITING_LANES);
  if ((lanes >> n) & 1) {
    closeTable(n);
    memory.fill(entryAt(waitersAt(n), 0), 0, SLOTS * ENTRY_BYTES);
  }
  for (let bits = lanes & ~(u64(1) << n); bits != 0; bits &= bits - 1) {
    const other = u32(ctz(bits));
    for (let slot: u32 = 0; slot < SLOTS; slot++) {
      if (atomic.load<u64>(entryAt(waitersAt(other), slot)) != 0) signal(other, slot);
    }
    // The lane that recovers may be one of them.
    atomic.notify(waitersAt(other), -1);
  }
}
