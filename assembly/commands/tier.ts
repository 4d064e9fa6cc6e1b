/**
 * Disk tier operations, which a node sends only to itself. Each names a record by its key, version
 * and location, and applies only if the key's item has that base version (`renewal.ts`). None
 * changes the key's logical state, so none writes a feed record. They are counted as merges.
 *
 *   LOCATE       records where this version's value is on disk
 *   PROMOTE      replaces the stub with the value read from disk
 *   DROP_STUB    removes a stub whose record is no longer readable
 *
 * Recovery creates a stub by a MERGE with NO_VALUE, whose value describes the real one:
 *
 *   0 length u32 | 4 first deadline of an expiring hash f64 | 12 the bytes of its fingerprint
 */
import {
  COUNTER_MERGE_MISS, COUNTER_MERGE_OK, COUNTER_TIER_DROPPED, COUNTER_TIER_PROMOTED, count,
} from "../base/counters";
import { storedBytesMax } from "../base/layout";
import {
  FLAG_BASE, FLAG_DIGEST, FLAG_LOCATION, FLAG_VERSION, STATUS_NOT_FOUND, STATUS_OK,
} from "../base/wire";
import { CURSOR_STUB, undoAllocation } from "../memory/allocator";
import { deadlineOfScore } from "../memory/deadlines";
import { hashPrefix } from "../memory/fingerprint";
import {
  ITEM_LOCATED, ITEM_MERGED, ITEM_TOMBSTONE, itemBaseVersion, itemDatabase, itemExpiryMs, itemFlags,
  itemKind, itemVersion, lifetimeFor, renewedBase, renewedDigest,
} from "../memory/item";
import { isLargeCollection } from "../memory/packed";
import { buildItem, discardPending } from "../memory/pendingItem";
import { ITEM_CHARGE, exceedsQuota, isPersistent, newValueCharge } from "../memory/quota";
import {
  buildStub, inheritLocation, isStub, itemLocation, setLocation, stubLength,
} from "../memory/stub";
import { removeEntry, replaceEntry } from "../table/entry";
import { swapEntry } from "../table/table";
import { initialPolicyState, onWritten, poolForNew } from "../policy/policy";
import { insertItem } from "./insert";
import {
  expiryMs, field, fieldOrZero, keyAt, keyLength, kind, valueAt, valueLength,
} from "./request";
import { DEFERRED, finishWith } from "./response";
import {
  CONFLICT, NO_MEMORY, WRITTEN, checkFits, current, entryAt, entryWord, lookUp, present,
} from "./write";

const STUB_REQUEST_DEADLINE: u32 = 4;
export const STUB_REQUEST_PREFIX: u32 = 12;

function finish(ok: bool): u32 {
  return finishWith(ok ? COUNTER_MERGE_OK : COUNTER_MERGE_MISS, ok ? STATUS_OK : STATUS_NOT_FOUND);
}

/** Whether the item has the request's version as its base, and a location field. */
@inline
function matchesVersion(item: u32): bool {
  return item != 0 && itemBaseVersion(item) == field(FLAG_VERSION)
    && (itemFlags(item) & (ITEM_LOCATED | ITEM_TOMBSTONE)) == ITEM_LOCATED;
}

/** Whether the item is also a stub with the request's location. */
@inline
function matchesStub(item: u32): bool {
  return matchesVersion(item) && isStub(item) && itemLocation(item) == field(FLAG_LOCATION);
}

/** Sets an item's location, retrying if a cleaner relocated the item meanwhile. */
export function locate(hash: u64): u32 {
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (!matchesVersion(present)) return finish(false);
    setLocation(present, field(FLAG_LOCATION));
    // Unlike a load, the swap orders the store before the other thread's `inheritLocation`.
    if (swapEntry(entryAt, entryWord, entryWord)) return finish(true);
  }
}

/** Brings a value back into memory. The policy treats it as a new insert. */
export function promote(hash: u64): u32 {
  if (checkFits(keyLength, valueLength, storedBytesMax) != STATUS_OK) return finish(false);
  const pool = poolForNew(hash);
  while (true) {
    lookUp(hash, keyAt, keyLength);
    const stub = current;
    if (!matchesStub(stub) || stubLength(stub) != valueLength) return finish(false);
    const bytes = newValueCharge(itemKind(stub), valueAt, valueLength) + keyLength + ITEM_CHARGE;
    if (exceedsQuota(itemDatabase(stub), bytes, isPersistent(stub) ? bytes : 0, true)) {
      return finish(false);
    }
    const flags = ITEM_LOCATED | (itemFlags(stub) & ITEM_MERGED);
    const item = buildItem(
      pool, itemVersion(stub), itemExpiryMs(stub), flags, false, keyAt, keyLength, valueAt,
      valueLength, itemKind(stub), initialPolicyState(), renewedBase(stub), renewedDigest(stub),
    );
    if (item == 0) return DEFERRED;
    setLocation(item, field(FLAG_LOCATION));
    if (!replaceEntry(entryAt, entryWord, hash, item, false)) {
      discardPending(item, true);
      continue;
    }
    inheritLocation(item, stub);
    onWritten(hash, true);
    count(COUNTER_TIER_PROMOTED);
    return finish(true);
  }
}

export function dropStub(hash: u64): u32 {
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (!matchesStub(present)) return finish(false);
    if (!removeEntry(entryAt, entryWord, hash, itemVersion(present))) continue;
    count(COUNTER_TIER_DROPPED);
    return finish(true);
  }
}

/** Like `write`, but publishes a stub and writes no feed record. */
export function writeStub(hash: u64, version: u64): u32 {
  const pending = present == 0;
  const lifetime = lifetimeFor(version, expiryMs());
  const length = load<u32>(valueAt);
  const prefixHash = isLargeCollection(kind(), length)
    ? 0 : hashPrefix(valueAt + STUB_REQUEST_PREFIX, valueLength - STUB_REQUEST_PREFIX);
  const stub = buildStub(
    version, lifetime, ITEM_MERGED, pending, keyAt, keyLength, kind(), length, prefixHash,
    deadlineOfScore(load<f64>(valueAt, STUB_REQUEST_DEADLINE)), field(FLAG_LOCATION),
    fieldOrZero(FLAG_BASE), u32(fieldOrZero(FLAG_DIGEST)),
  );
  if (stub == 0) return NO_MEMORY;
  if (pending) return insertItem(hash, stub) ? WRITTEN : CONFLICT;
  if (replaceEntry(entryAt, entryWord, hash, stub, false)) return WRITTEN;
  undoAllocation(CURSOR_STUB, stub);
  return CONFLICT;
}
