/**
 * Versions: a 64-bit hybrid logical clock, with 42 bits of Unix milliseconds and a 22-bit counter.
 *
 *   63                              22 21               0
 *   +---------------------------------+------------------+
 *   | milliseconds since 1970         | counter          |
 *   +---------------------------------+------------------+
 *
 * An overwrite takes max(clock, old + 1), validated by the compare-and-swap that publishes it, so a
 * key's versions only grow. A key that is removed and reinserted must not start lower, or log
 * replay would lose the newer write. Keeping a version per removed key would cost too much, so the
 * arena has FLOORS version floors, striped by hash. A removal first raises its floor to the removed
 * version. An insert takes max(clock, floor + 1) and rechecks the floor before it commits.
 *
 * With replication, a touch copies a value that another node may have replaced or deleted already.
 * It therefore stays in the *room* between the value's version and the least version of its next
 * write. Its place there grows with the value's age, so that the later of two touches wins. The
 * first version of a millisecond, which most values have, has FIRST_ROOM, and the others
 * REPLICATED_STEP.
 *
 * A clear has a target: one database or all. It raises its target's version, and then the maximum
 * over all targets. New versions exceed the maximum, so most items need only that comparison.
 */
import { CLEAR_ALL, CLEAR_TARGETS } from "../base/database";
import {
  FLOORS, H_CLEAR_VERSION, H_CLEAR_VERSIONS, H_HAS_REMOTES,
  H_OBSERVED_VERSION, L_CLEAR_SEEN, L_NOW, L_VERSION_BEFORE_CLEAR, L_VERSION_MAX,
  VERSION_COUNTER_BITS, floorsAt, laneAt, laneBlock, lanes,
} from "../base/layout";
import { readExpiryHorizon } from "./expiryHorizon";
import { ITEM_MERGED, itemFlags, itemVersion } from "./item";
import { readWithholding, withheldVersion } from "./withholding";

/** Records with a later version are rejected, which leaves fifty days of headroom. */
export const VERSION_MAX: u64 = u64.MAX_VALUE - (1 << 54);
/** The limit for clears is higher, because a clear must exceed every existing version. */
export const CLEAR_VERSION_MAX: u64 = u64.MAX_VALUE - (1 << 53);

/** Masks the low bits of a version that span 64 ms. */
const FLOOR_SPAN: u64 = (1 << (22 + 6)) - 1;

/**
 * Exceeds the number of touches that a write must win over if its clock has not passed the version
 * that it replaces. It leaves 3072 writes of a key per millisecond, more than can be replicated.
 */
const REPLICATED_STEP: u64 = 1024;
const FIRST_ROOM: u64 = 1 << 20;
const COUNTER_MASK: u64 = (1 << 22) - 1;

/** The least by which a clear exceeds the highest version, and how often that may double. */
const CLEAR_MARGIN_MIN: u64 = 256;
const CLEAR_DOUBLINGS_MAX: u32 = 16;

/** The current time in Unix ms, supplied by the host. */
export let nowMs: u64 = 0;
/** The lowest version allowed at the current time. */
export let clockVersion: u64 = 0;
/** The highest version of any clear. No item above it is cleared. */
export let clearVersion: u64 = 0;
/** No item above it is cleared or withheld, so that a read needs one comparison for both. */
export let hiddenVersion: u64 = 0;
/** The floor read by the last `readFloor` of a merged item. */
let mergedFloor: u64 = 0;
/** The least by which a write raises the version. */
let step: u64 = 1;
/** The least counter of a write that follows another in its millisecond. */
let firstRoom: u64 = 0;

@inline
export function setReplicated(isReplicated: bool): void {
  step = isReplicated ? REPLICATED_STEP : 1;
  firstRoom = isReplicated ? FIRST_ROOM : 0;
}

/** The least version that wins over `version` and over its touches. */
@inline
function successorOf(version: u64): u64 {
  return max<u64>(version + step, (version & ~COUNTER_MASK) | firstRoom);
}

/** Sets the time for subsequent operations, and publishes it for concurrent clears. */
export function setClock(now: u64): void {
  nowMs = now;
  clockVersion = now << VERSION_COUNTER_BITS;
  atomic.store<u64>(laneAt, now, L_NOW);
  readExpiryHorizon();
  readWithholding(now);
  hiddenVersion = max<u64>(clearVersion, withheldVersion);
}

/** Refreshes `clearVersion`; call after pinning. */
@inline
export function readClearVersion(): void {
  const version = atomic.load<u64>(H_CLEAR_VERSION);
  if (version != clearVersion) adoptClearVersion(version);
}

/** Lets a clear tell the versions that this lane issued before it saw the clear from later ones. */
function adoptClearVersion(version: u64): void {
  clearVersion = version;
  hiddenVersion = max<u64>(version, withheldVersion);
  store<u64>(laneAt, load<u64>(laneAt, L_VERSION_MAX), L_VERSION_BEFORE_CLEAR);
  atomic.store<u64>(laneAt, version, L_CLEAR_SEEN);
}

@inline
export function targetVersion(target: u32): u64 {
  return atomic.load<u64>(H_CLEAR_VERSIONS + (target << 3));
}

/**
 * Items of the database at or below this version are cleared. A clear that has yet to raise the
 * maximum is completed here, so that no later write gets a version below it.
 */
export function clearVersionOf(database: u32): u64 {
  const version = max<u64>(targetVersion(CLEAR_ALL), targetVersion(database + 1));
  if (version > clearVersion) raiseClearVersion(version);
  return version;
}

export function raiseClearVersion(version: u64): void {
  raise(H_CLEAR_VERSION, version);
  readClearVersion();
}

@inline
export function floorOf(hash: u64): u32 {
  return floorsAt + ((u32(hash >> 20) & (FLOORS - 1)) << 3);
}

@inline
export function floorVersion(hash: u64): u64 {
  return atomic.load<u64>(floorOf(hash));
}

/** Atomically raises the version at `at` to at least `version`. */
export function raise(at: u32, version: u64): void {
  let current = atomic.load<u64>(at);
  while (current < version) {
    const seen = atomic.cmpxchg<u64>(at, current, version);
    if (seen == current) return;
    current = seen;
  }
}

/**
 * Raises the floor of `hash` to `version`; call before removing the entry. Evicted items are old
 * and come in roughly ascending order, so the floor is rounded up to the end of its 64 ms span if
 * that has passed. Most evictions then need no write.
 */
@inline
export function raiseFloor(hash: u64, version: u64): void {
  const at = floorOf(hash);
  if (atomic.load<u64>(at) >= version) return;
  const end = version | FLOOR_SPAN;
  raise(at, end < clockVersion ? end : version);
}

/** Records that this lane issued `version`, so that a later clear exceeds it. */
@inline
export function recordIssued(version: u64): u64 {
  if (version > load<u64>(laneAt, L_VERSION_MAX)) store<u64>(laneAt, version, L_VERSION_MAX);
  return version;
}

/**
 * Call before checking whether an item to be overwritten is alive. A merged item may be older than
 * an earlier removal that only the floor records. The floor may in turn be above a clear that this
 * batch has not seen, and a successor above it would survive the clear that removed its
 * predecessor. So the clear version is re-read after the floor. For any item, that also leaves a
 * lane at most one write that is unaware of a clear, which `latestBesides` relies on.
 */
@inline
export function readFloor(item: u32, hash: u64): void {
  if (itemFlags(item) & ITEM_MERGED) mergedFloor = floorVersion(hash);
  readClearVersion();
}

/** The version for overwriting `item`. Requires a prior `readFloor`. */
@inline
export function versionAfter(item: u32): u64 {
  const merged = (itemFlags(item) & ITEM_MERGED) != 0;
  const old = merged ? max<u64>(itemVersion(item), mergedFloor) : itemVersion(item);
  return recordIssued(max<u64>(clockVersion, successorOf(max<u64>(old, clearVersion))));
}

/**
 * The version for changing only the expiry of `item`, which is alive. A node without replication
 * uses its clock, so that recovery counts a small item as recently written.
 *
 * A client's touch in a durable database uses the clock too, because only the master writes there.
 * If damaged copies are merged, it then wins over an earlier master's unacknowledged write. With
 * remote clusters there are other writers, and it would undo a delete that is still on its way.
 */
@inline
export function versionOfTouch(item: u32, isDurable: bool): u64 {
  if (step == 1 || (isDurable && atomic.load<u32>(H_HAS_REMOTES) == 0)) return versionAfter(item);
  return recordIssued(touched(itemVersion(item)));
}

/** The end of each room is left to touches that come faster than their places advance. */
function touched(version: u64): u64 {
  const writtenMs = version >> VERSION_COUNTER_BITS;
  const ageMs = nowMs > writtenMs ? nowMs - writtenMs : 0;
  const place = (version & COUNTER_MASK) < FIRST_ROOM
    ? (version & ~COUNTER_MASK) + min<u64>(logScale(ageMs >> 2, 16), FIRST_ROOM - FIRST_ROOM / 16)
    : (version & ~(REPLICATED_STEP - 1)) + min<u64>(logScale(ageMs >> 7, 5), REPLICATED_STEP / 2);
  return max<u64>(version + 1, place);
}

/** Counts like a floating-point number with `bits` of mantissa: exactly at first, then coarser. */
function logScale(value: u64, bits: u64): u64 {
  const biased = value + (u64(1) << bits);
  const exponent = 63 - clz<u64>(biased) - bits;
  return (exponent << bits) + (biased >> exponent) - (u64(1) << bits);
}

/** Whether a replicated version may be that of a touch or a fill, and so older than its write. */
@inline
export function mayBeTouched(version: u64): bool {
  const counter = version & COUNTER_MASK;
  return counter % (counter < FIRST_ROOM ? FIRST_ROOM : REPLICATED_STEP) != 0;
}

/**
 * The version for replacing `lease`. It ignores the clock, so that it loses to a write which
 * another node made during the lease, even if that write arrives later.
 */
@inline
export function versionOfFill(lease: u32): u64 {
  return recordIssued(itemVersion(lease) + 1);
}

/** The version for inserting a key that has no entry. */
@inline
export function versionOfInsert(hash: u64): u64 {
  const floor = max<u64>(floorVersion(hash), clearVersion);
  return recordIssued(max<u64>(clockVersion, successorOf(floor)));
}

/** The highest version allowed by the published clock of any lane. */
export function latestClock(): u64 {
  let top = clockVersion;
  for (let n: u32 = 0; n < lanes; n++) {
    const published = atomic.load<u64>(laneBlock(n), L_NOW);
    top = max<u64>(top, ((published + 1) << VERSION_COUNTER_BITS) - 1);
  }
  return top;
}

/** The highest version issued, merged, cleared or observed. */
export function highestVersion(): u64 {
  let top = max<u64>(atomic.load<u64>(H_CLEAR_VERSION), atomic.load<u64>(H_OBSERVED_VERSION));
  for (let n: u32 = 0; n < lanes; n++) {
    top = max<u64>(top, atomic.load<u64>(laneBlock(n), L_VERSION_MAX));
  }
  return top;
}

/**
 * The version for a clear that starts now, after `retries` attempts.
 *
 * A thread in mid-write may still hold the old clear version, read an item that this clear removes,
 * and write its successor. That successor must be cleared too. So a clear is placed above every
 * published clock and some writes above every version, and is retried until no such successor can
 * reach it. A thread that reads the clear afterwards writes above it.
 *
 * Each clear exceeds the one before, so the margin must be small: hundreds of them fit into a
 * millisecond. It doubles with each retry, so that the clear overtakes the writes of a hot key.
 */
export function versionOfClear(retries: u32): u64 {
  const margin = max<u64>(4 * step, CLEAR_MARGIN_MIN) << min<u32>(retries, CLEAR_DOUBLINGS_MAX);
  return max<u64>(latestClock() + 1, successorOf(highestVersion()) - step + margin);
}

/**
 * The highest version that a thread may write without having seen the clear of `target` at
 * `version`: it follows its clock, or is one step above the clear of another target or above what
 * was written before the clear.
 */
export function latestBesides(target: u32, version: u64): u64 {
  let top: u64 = 0;
  for (let other: u32 = 0; other < CLEAR_TARGETS; other++) {
    if (other != target) top = max<u64>(top, targetVersion(other));
  }
  for (let n: u32 = 0; n < lanes; n++) {
    const block = laneBlock(n);
    // In this order: a lane that has not seen the clear by now had not when it issued the version.
    const issued = atomic.load<u64>(block, L_VERSION_MAX);
    const hasSeen = atomic.load<u64>(block, L_CLEAR_SEEN) >= version;
    top = max<u64>(top, hasSeen ? atomic.load<u64>(block, L_VERSION_BEFORE_CLEAR) : issued);
  }
  return max<u64>(latestClock(), successorOf(top));
}

/**
 * Clears `target` up to `version`. Returns false if a clock, a write or another clear has reached
 * it meanwhile; the caller retries with a higher one. Versions issued above it come from threads
 * that saw the clear, and survive.
 */
export function clearUpTo(target: u32, version: u64): bool {
  raise(H_CLEAR_VERSIONS + (target << 3), version);
  raiseClearVersion(version);
  return latestBesides(target, version) < version;
}
