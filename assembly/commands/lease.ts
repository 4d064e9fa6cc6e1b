/**
 * LEASE and FILL: the right to compute a missing value, as in memcached (Nishtala et al., "Scaling
 * Memcache at Facebook", section 3.2.1).
 *
 * A lease is a tombstone of KIND_LEASE, and its version identifies it. Any write replaces it, and
 * so voids it. It may replace the tombstone of a delete, so it expires one grace period after the
 * lease ends. To the data log and to peers it is a delete. The store counts both as SET.
 */
import { COUNTER_SET_ERROR, COUNTER_SET_MISS, COUNTER_SET_OK, count } from "../base/counters";
import {
  FIELD_BYTES, FLAG_IF_PRESENT, FLAG_NO_VALUE, FLAG_TTL, FLAG_VERSION, LEASE_MS_MAX, RESPONSE_TTL,
  RESPONSE_VERSION, STATUS_EXISTS, STATUS_NOT_FOUND, STATUS_OK, STATUS_WRONG_TYPE, TYPE_TAGGED,
} from "../base/wire";
import { ITEM_LOCATED, ITEM_TOMBSTONE, itemExpiryMs, itemType, itemVersion } from "../memory/item";
import { KIND_LEASE, TOMBSTONE_GRACE_MS, isExpired, isLease } from "../memory/itemStatus";
import { isStub } from "../memory/stub";
import { nowMs, versionOfFill } from "../memory/version";
import { EVENTS_GENERIC, notifyWrite } from "../table/events";
import { isReplicating } from "../table/feed";
import { hasPlainValue } from "./condition";
import { awaitValue } from "./pendingReads";
import { expiryMs, field, has, keyAt, keyLength, kind, valueAt, valueLength } from "./request";
import { DEFERRED, DONE, finishWith, respond, respondStatus, respondValue } from "./response";
import { notifySet } from "./set";
import { checkTags, pendingOutcome } from "./tagCheck";
import {
  NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, checkFits, current, lookUp, nextVersion, present,
  quotaStatus, write,
} from "./write";

/**
 * Responds with the key's value, or grants a lease of TTL milliseconds, or reports the lease of
 * another client. A value that has the request's VERSION counts as missing. With IF_PRESENT, the
 * lease is granted only in place of that value.
 */
export function lease(hash: u64): u32 {
  const fit = checkFits(keyLength, 0);
  if (fit != STATUS_OK) return finishWith(COUNTER_SET_ERROR, fit);
  const leaseMs = min<u64>(field(FLAG_TTL), LEASE_MS_MAX);
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (kind() != TYPE_TAGGED && !checkTags(hash, COUNTER_SET_ERROR)) return pendingOutcome;
    if (current != 0 && !isRequestedVersion(current)) return respondCurrent();
    if (current == 0 && has(FLAG_IF_PRESENT)) return finishWith(COUNTER_SET_MISS, STATUS_NOT_FOUND);
    const heldMs = present == 0 ? 0 : remainingMs(present);
    if (heldMs != 0) {
      count(COUNTER_SET_MISS);
      return respondLease(STATUS_EXISTS, itemVersion(present), heldMs);
    }
    const version = nextVersion(hash);
    const expiry = nowMs + leaseMs + TOMBSTONE_GRACE_MS;
    const result = write(hash, keyAt, keyLength, 0, 0, KIND_LEASE, ITEM_TOMBSTONE, version, expiry);
    if (result == NO_MEMORY) return DEFERRED;
    if (result != WRITTEN) continue;
    count(COUNTER_SET_OK);
    if (current != 0) notifyWrite(EVENTS_GENERIC, "del", keyAt, keyLength);
    return respondLease(STATUS_OK, version, leaseMs);
  }
}

/**
 * Replaces the lease that has the request's VERSION with a value, or with NO_VALUE releases it. A
 * lease that has ended can be filled until another replaces it or its tombstone expires.
 *
 * NO_VALUE with TTL renews the lease. It keeps its version, so that it still loses to a write which
 * another node has made since it was granted.
 */
export function fill(hash: u64): u32 {
  const fit = checkFits(keyLength, valueLength);
  if (fit != STATUS_OK) return finishWith(COUNTER_SET_ERROR, fit);
  const isEmpty = has(FLAG_NO_VALUE);
  const isRenewal = isEmpty && has(FLAG_TTL);
  const flags = isEmpty ? ITEM_TOMBSTONE : ITEM_LOCATED;
  const newKind = isRenewal ? KIND_LEASE : isEmpty ? 0 : kind();
  // Without replication a release needs no tombstone, so it expires at once.
  let expiry = isEmpty ? nowMs + (isReplicating ? TOMBSTONE_GRACE_MS : 0) : expiryMs();
  if (isRenewal) expiry = nowMs + min<u64>(field(FLAG_TTL), LEASE_MS_MAX) + TOMBSTONE_GRACE_MS;
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (present == 0 || !isLease(present) || isExpired(present) || !isRequestedVersion(present)) {
      return finishWith(COUNTER_SET_MISS, STATUS_NOT_FOUND);
    }
    const result = write(
      hash, keyAt, keyLength, valueAt, valueLength, newKind, flags,
      isRenewal ? itemVersion(present) : versionOfFill(present), expiry,
    );
    if (result == NO_MEMORY) return DEFERRED;
    if (result == OVER_QUOTA) return finishWith(COUNTER_SET_ERROR, quotaStatus);
    if (result != WRITTEN) continue;
    count(COUNTER_SET_OK);
    if (!isEmpty) notifySet();
    return respondStatus(STATUS_OK);
  }
}

function isRequestedVersion(item: u32): bool {
  return has(FLAG_VERSION) && itemVersion(item) == field(FLAG_VERSION);
}

/** The milliseconds until the lease `item` ends; 0 if it has ended or is no lease. */
function remainingMs(item: u32): u64 {
  if (!isLease(item)) return 0;
  const remaining = i64(itemExpiryMs(item) - TOMBSTONE_GRACE_MS - nowMs);
  // More than the maximum remains only if the clock was set back.
  return remaining > 0 && u64(remaining) <= LEASE_MS_MAX ? u64(remaining) : 0;
}

function respondCurrent(): u32 {
  const isAccepted = hasPlainValue(current) || itemType(current) == kind();
  if (!isAccepted) return finishWith(COUNTER_SET_ERROR, STATUS_WRONG_TYPE);
  if (isStub(current)) return awaitValue(current);
  count(COUNTER_SET_MISS);
  return respondValue(STATUS_OK, current, true);
}

function respondLease(status: u32, version: u64, leaseMs: u64): u32 {
  const at = respond(status, RESPONSE_VERSION | RESPONSE_TTL, 0, 0);
  store<u64>(at, version);
  store<u64>(at, leaseMs, FIELD_BYTES);
  return DONE;
}
