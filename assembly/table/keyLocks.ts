/**
 * The locks that a commit of several keys holds on them (`redis/commit.ts`). They are a table of
 * bytes, striped by hash like the locks of TL2 (Dice, Shalev and Shavit, 2006). So an absent key
 * has a lock too, and the cleaners, which change no value, ignore them.
 *
 *   a commit          takes its locks, and then waits for the writes that are announced on them
 *   a write of a key  announces the key's lock in its lane, and then finds that free or withdraws
 *   a read            finds the lock free, and then looks the key up
 *   a clear           announces ALL_KEYS, and then waits for the commits in progress
 *
 * The accesses are sequentially consistent, so of a commit and a write, at least one sees the
 * other. Writes of single keys never wait for each other. `test/spin/commit.pml` is a model.
 *
 * Every wait is a short spin. After that the caller gives up, and repeats its request later.
 */
import {
  H_LOCK_SPINS, KEY_LOCKS, KEY_LOCKS_AT, L_COMMIT, L_WRITING, lane, laneAt, laneBlock, lanes,
} from "../base/layout";
import { EVENTS_OF_WRITES, hasEvents } from "./events";

/** Otherwise a lock is its holder's lane plus 1. */
const FREE: u8 = 0;
/** Otherwise L_WRITING is the offset of a lock. */
const NO_KEY: u32 = 0;
const ALL_KEYS: u32 = 1;
/** Tens of microseconds, in which a running thread commits a hundred keys. */
const SPINS: u32 = 40_000;

/** Whether this lane is between `beginLocking` and `endLocking`. */
export let isLocking: bool = false;
/** This lane's L_WRITING. Only a literal as its first value needs no start function. */
let writing: u32 = 0;

/** It depends only on the key's tag. */
@inline
export function lockOf(hash: u64): u32 {
  return KEY_LOCKS_AT + (u32(hash) & (KEY_LOCKS - 1));
}

/** The result is meaningless. */
@inline
export function prefetchLock(hash: u64): u64 {
  return load<u8>(lockOf(hash));
}

/** Whether any lane holds the lock. */
@inline
export function isLocked(lock: u32): bool {
  return atomic.load<u8>(lock) != FREE;
}

@inline
function isHeldBy(lock: u32, n: u32): bool {
  return u32(atomic.load<u8>(lock)) == n + 1;
}

function spinsMax(): u32 {
  return load<u32>(H_LOCK_SPINS) == 0 ? SPINS : load<u32>(H_LOCK_SPINS);
}

/** Must precede the lookup of a key. Returns false if another lane keeps its lock. */
@inline
export function awaitUnlocked(lock: u32): bool {
  return !isLocked(lock) || spinUntilUnlocked(lock);
}

function spinUntilUnlocked(lock: u32): bool {
  // A commit that has taken it since the announcement is waiting for this lane.
  if (lock == writing || isHeldBy(lock, lane)) return true;
  for (let spins = spinsMax(); spins != 0; spins--) if (!isLocked(lock)) return true;
  return false;
}

@inline
export function tryLock(lock: u32): bool {
  const holder = u32(atomic.cmpxchg<u8>(lock, FREE, u8(lane + 1)));
  return holder == u32(FREE) || holder == lane + 1;
}

/** The atomic load keeps the plain store behind the lane's atomic writes, at less cost. */
@inline
export function unlock(lock: u32): void {
  if (isHeldBy(lock, lane)) store<u8>(lock, FREE);
}

@inline
function announce(lock: u32): void {
  writing = lock;
  atomic.store<u32>(laneAt, lock, L_WRITING);
}

/** Ends an announcement, and is ordered like `unlock`. */
@inline
export function withdraw(): void {
  writing = NO_KEY;
  if (atomic.load<u32>(laneAt, L_WRITING) != NO_KEY) store<u32>(laneAt, NO_KEY, L_WRITING);
}

/** Like `beginKeyWrite` for a write that raises no event, without waiting. `withdraw` ends it. */
@inline
export function tryAnnounce(lock: u32): bool {
  announce(lock);
  if (!isLocked(lock)) return true;
  withdraw();
  return false;
}

/**
 * Keeps commits off a key until `endKeyWrite`. Returns false if another lane keeps its lock. While
 * writes raise events, it takes the lock, so that a key's events have the order of its writes.
 */
@inline
export function beginKeyWrite(lock: u32): bool {
  return (!hasEvents(EVENTS_OF_WRITES) && tryAnnounce(lock)) || waitToWrite(lock);
}

function waitToWrite(lock: u32): bool {
  for (let spins = spinsMax(); spins != 0; spins--) {
    if (isLocked(lock)) continue;
    if (!hasEvents(EVENTS_OF_WRITES)) {
      if (tryAnnounce(lock)) return true;
    } else if (tryLock(lock)) {
      writing = lock;
      return true;
    }
  }
  return false;
}

/** Like `beginKeyWrite`, for a clear. It would otherwise divide the writes of a commit. */
export function beginClear(): bool {
  announce(ALL_KEYS);
  for (let n: u32 = 0, spins = spinsMax(); n < lanes; n++) {
    while (atomic.load<u32>(laneBlock(n), L_COMMIT) != 0) {
      if (--spins != 0) continue;
      withdraw();
      return false;
    }
  }
  return true;
}

/** May follow any request. */
@inline
export function endKeyWrite(): void {
  if (writing == NO_KEY) return;
  if (writing != ALL_KEYS) unlock(writing);
  withdraw();
}

/** Precedes a commit's `tryLock`. Lane recovery finds its writes at `entries`, which is not 0. */
export function beginLocking(entries: u32): void {
  assert(writing == NO_KEY && entries != 0);
  isLocking = true;
  atomic.store<u32>(laneAt, entries, L_COMMIT);
}

/** Follows its last `unlock`, and is ordered like that. */
export function endLocking(): void {
  isLocking = false;
  if (atomic.load<u32>(laneAt, L_COMMIT) != 0) store<u32>(laneAt, 0, L_COMMIT);
}

/** Follows its last `tryLock`. Returns false if a write of a locked key, or a clear, goes on. */
export function awaitWriters(): bool {
  for (let n: u32 = 0, spins: u32 = 0; n < lanes; n++) {
    while (true) {
      const lock = atomic.load<u32>(laneBlock(n), L_WRITING);
      // The clear is waiting for this lane.
      if (lock == ALL_KEYS) return false;
      if (lock == NO_KEY || !isHeldBy(lock, lane)) break;
      if (++spins >= spinsMax()) return false;
    }
  }
  return true;
}

/** Releases the locks of dead lane `n`, and ends its announcement. */
export function recoverLocks(n: u32): void {
  const holders = i8x16.splat(i8(n + 1));
  for (let at = KEY_LOCKS_AT; at < KEY_LOCKS_AT + KEY_LOCKS; at += 16) {
    for (let bits = i8x16.bitmask(i8x16.eq(v128.load(at), holders)); bits != 0; bits &= bits - 1) {
      atomic.store<u8>(at + ctz(bits), FREE);
    }
  }
  atomic.store<u32>(laneBlock(n), NO_KEY, L_WRITING);
  atomic.store<u32>(laneBlock(n), 0, L_COMMIT);
}
