/** GET, including the PEEK form that peers use for quorum reads and repair. */
import { COUNTER_GET_ERROR, COUNTER_GET_MISS, COUNTER_GET_OK, count } from "../base/counters";
import { databaseOf } from "../base/database";
import { H_LOCAL_CLEAR_VERSION } from "../base/layout";
import {
  FIELD_BYTES, FLAG_CURSOR, FLAG_FINGERPRINT, FLAG_INSPECT, FLAG_NO_VALUE, FLAG_OFFER, FLAG_PEEK,
  FLAG_USAGE, FLAG_VERSION, FLAG_WITH_AGE, FLAG_WITH_EXPIRY, FLAG_WITH_META, RESPONSE_CURSOR,
  RESPONSE_VERSION, STATUS_BEHIND, STATUS_BUSY, STATUS_EXISTS, STATUS_NOT_FOUND, STATUS_OK,
  STATUS_VERSION_MISMATCH, STATUS_WRONG_TYPE, TYPE_MASK, TYPE_SIBLINGS, TYPE_TAGGED,
} from "../base/wire";
import { valueFingerprint } from "../memory/fingerprint";
import { isRenewed, itemBaseVersion, itemType, itemVersion } from "../memory/item";
import {
  isAlive, isCleared, isExpired, isTombstone, isVisibleToPeers, isWithheld, replicatedVersion,
} from "../memory/itemStatus";
import { sampleRead, turnHitIntoMiss } from "../memory/keySample";
import { awaitsDisk, isStub } from "../memory/stub";
import { VERDICT_INVALID, VERDICT_PENDING, VERDICT_VALID } from "../memory/taggedValue";
import { intactMs, isTagKey } from "../memory/tagKeys";
import { headBaseVersion, isTree } from "../memory/treeNode";
import { clearVersionOf } from "../memory/version";
import { isCommittingDraft } from "../table/entry";
import { evictionWatermark } from "../table/evictionWatermark";
import { entryItem, find, findAtHint, foundAt, foundEntry } from "../table/table";
import { onHit } from "../policy/policy";
import { applyUsage } from "../policy/usage";
import { draft, dropDraft, findDraft, hasDraftOfParts, hasLiveDraft } from "./draft";
import { awaitValue, queueRead } from "./pendingReads";
import { field, flags as requestFlags, has, keyAt, keyLength, kind } from "./request";
import {
  DONE, finishWith, respond, respondMeta, respondRenewal, respondStatus, respondValue,
  respondWithCursor,
} from "./response";
import { judge, pendingOutcome } from "./tagCheck";

/**
 * Responds with a key's value. Writes only the policy state. A PEEK is not counted in the
 * statistics, and counts as a policy hit only when made on behalf of a client. An INSPECT is
 * neither.
 */
export function get(hash: u64): u32 {
  if (has(FLAG_CURSOR) && isForParts() && isArriving(hash)) return respondStatus(STATUS_BUSY);
  if (!findAtHint(keyAt, keyLength) && !find(hash, keyAt, keyLength)) return miss(hash, 0);
  const item = entryItem(foundEntry);
  if (has(FLAG_CURSOR) && hasBaseRecord(item)) {
    return isRenewed(item) ? respondRenewal(item) : respondMeta(STATUS_OK, item);
  }
  if (!isAlive(item)) return miss(hash, item);
  let type = itemType(item);
  if (type == TYPE_TAGGED && !readsAsStored()) {
    const verdict = judge(hash, item, COUNTER_GET_ERROR);
    if (verdict == VERDICT_PENDING) return pendingOutcome;
    if (verdict == VERDICT_INVALID) return miss(hash, 0);
    if (verdict == VERDICT_VALID) type = 0;
  }
  if (type != (kind() & TYPE_MASK) && !acceptsOther(type)) return refuse(type);
  // Without a location the read runs again, so later writes of its connection must wait.
  if (isStub(item) && awaitsDisk(item) && !has(FLAG_NO_VALUE)) return awaitValue(item);
  const isPeek = has(FLAG_PEEK | FLAG_INSPECT);
  // A value read from disk is new to the policy once it is promoted.
  if ((!isPeek || isForClient()) && !isStub(item)) onHit(hash, item);
  if (!isPeek) count(COUNTER_GET_OK);
  if (!isPeek || isForClient()) sample(hash, item);
  if (has(FLAG_CURSOR) && dependsOnRecord(item)) return respondValue(STATUS_OK, item, true);
  if (has(FLAG_NO_VALUE)) return respondMeta(STATUS_OK, item);
  if (!isStub(item) && asksForAge(type)) return respondWithCursor(item, intactMs(hash, item));
  if (!isStub(item)) return respondValue(STATUS_OK, item, has(FLAG_WITH_META));
  queueRead(item);
  return DONE;
}

/** Whether the reader judges tags itself, or copies the item, which must not lose them. */
function readsAsStored(): bool {
  return kind() == TYPE_TAGGED || has(FLAG_PEEK | FLAG_INSPECT | FLAG_WITH_EXPIRY);
}

/** A read of a tagged entry counts once, and as a miss if the client has found it invalid. */
function sample(hash: u64, item: u32): void {
  if (isTagKey(keyAt, keyLength)) return;
  if (kind() != TYPE_TAGGED || !has(FLAG_NO_VALUE)) sampleRead(hash, keyAt, keyLength, item);
  else if (item != 0) turnHitIntoMiss();
}

function asksForAge(type: u32): bool {
  return requestFlags == FLAG_WITH_AGE && kind() == TYPE_TAGGED && type == 0;
}

/**
 * Applies another owner's read notice. Responds NOT_FOUND only if the key has no entry at all, so
 * that the sender does not offer its copy in place of a tombstone.
 */
export function readNotice(hash: u64): u32 {
  const isFound = findAtHint(keyAt, keyLength) || find(hash, keyAt, keyLength);
  if (isFound && isAlive(entryItem(foundEntry)) && !isStub(entryItem(foundEntry))) {
    applyUsage(hash, foundAt, foundEntry, u32(field(FLAG_USAGE)));
  }
  return respondStatus(isFound ? STATUS_OK : STATUS_NOT_FOUND);
}

/** Tells a peer how its version of a key compares (`docs/internals/formats.md#walks`). */
export function offer(hash: u64): u32 {
  const isFound = findAtHint(keyAt, keyLength) || find(hash, keyAt, keyLength);
  return respondStatus(compareOffer(hash, isFound ? entryItem(foundEntry) : 0, field(FLAG_OFFER)));
}

function compareOffer(hash: u64, item: u32, offered: u64): u32 {
  if (offered <= clearVersionOf(databaseOf(keyAt, keyLength))) return STATUS_EXISTS;
  const isLive = item != 0 && isAlive(item);
  // Any other version may add to siblings.
  if (isLive && itemType(item) == TYPE_SIBLINGS) return STATUS_BEHIND;
  const version = item == 0 ? 0 : replicatedVersion(item);
  // No walk lists an expired tombstone, so the peer must not wait for it to replace its copy.
  if (version > offered) return isVisibleToPeers(item) ? STATUS_EXISTS : STATUS_NOT_FOUND;
  if (version == offered) {
    const isEqual = valueFingerprint(item) == u32(field(FLAG_FINGERPRINT));
    return isEqual ? STATUS_OK : STATUS_VERSION_MISMATCH;
  }
  // The watermark also applies behind an older tombstone: a restart with too little memory can
  // load that, but not the later write.
  const isEvicted = !isLive && offered <= evictionWatermark(hash, keyAt, keyLength);
  return isEvicted ? STATUS_NOT_FOUND : STATUS_BEHIND;
}

/**
 * For compaction of the data log: whether the item has its value from the record whose version is
 * the request's CURSOR. It may have expired, since a lane with an earlier time can still renew it.
 */
function hasBaseRecord(item: u32): bool {
  if (isTombstone(item) || isCleared(item) || isTree(item)) return false;
  return itemBaseVersion(item) == field(FLAG_CURSOR);
}

/**
 * For compaction of the data log: whether the item is a tree that only edit records have changed
 * since the whole record whose version is the request's CURSOR.
 */
function dependsOnRecord(item: u32): bool {
  const version = field(FLAG_CURSOR);
  if (!isTree(item)) return false;
  return isForParts() || (headBaseVersion(item) <= version && version < itemVersion(item));
}

/** Whether compaction is about to drop the first part of a series, on which any tree may depend. */
@inline
function isForParts(): bool {
  return field(FLAG_CURSOR) == u64.MAX_VALUE;
}

/** Whether a series may yet become the key's value. */
function isArriving(hash: u64): bool {
  for (findDraft(hash, keyAt, keyLength); draft != 0; findDraft(hash, keyAt, keyLength)) {
    if (hasDraftOfParts()) return true;
    if (hasLiveDraft()) break;
    // By the clock of another lane, it may not have expired.
    dropDraft();
  }
  return isCommittingDraft(hash);
}

/** Whether the request accepts an item of `type`, which is not the one that it names. */
function acceptsOther(type: u32): bool {
  return has(FLAG_PEEK | FLAG_NO_VALUE) || (kind() == TYPE_TAGGED && type == 0);
}

/** Refusing a tagged entry is not counted as an error: it tells a client to read the tags too. */
function refuse(type: u32): u32 {
  if (type != TYPE_TAGGED) return finishWith(COUNTER_GET_ERROR, STATUS_WRONG_TYPE);
  respond(STATUS_WRONG_TYPE, 0, TYPE_TAGGED, 0);
  return DONE;
}

/**
 * Whether this PEEK is part of a client's quorum read. NO_VALUE implies WITH_META, so a lookup on
 * the node's own behalf marks itself by setting both.
 */
function isForClient(): bool {
  return has(FLAG_VERSION) && !(has(FLAG_NO_VALUE) && has(FLAG_WITH_META));
}

/** Responds with NOT_FOUND. `item` is the key's dead item or tombstone, or 0. */
function miss(hash: u64, item: u32): u32 {
  if (!has(FLAG_INSPECT) && (!has(FLAG_PEEK) || isForClient())) {
    sample(hash, 0);
  }
  if (!has(FLAG_PEEK | FLAG_INSPECT)) count(COUNTER_GET_MISS);
  else if (has(FLAG_PEEK) && has(FLAG_WITH_META | FLAG_NO_VALUE)) {
    // With its version, a withheld value would count as deleted.
    return respondAbsent(hash, item != 0 && isWithheld(item) && !isExpired(item) ? 0 : item);
  }
  return respondStatus(STATUS_NOT_FOUND);
}

/**
 * Responds to a peer's lookup of an absent key with the version of its tombstone or dead item, if
 * any, and the higher of its eviction watermark and the clear version. In a quorum read the body is
 * the version of the cluster's last clear of the key's database, which overrules the older copies
 * of other replicas.
 */
function respondAbsent(hash: u64, item: u32): u32 {
  const flags = item == 0 ? RESPONSE_CURSOR : RESPONSE_VERSION | RESPONSE_CURSOR;
  const clearVersion = clearVersionOf(databaseOf(keyAt, keyLength));
  const hasClear = has(FLAG_VERSION) && clearVersion > atomic.load<u64>(H_LOCAL_CLEAR_VERSION);
  let at = respond(STATUS_NOT_FOUND, flags, 0, hasClear ? FIELD_BYTES : 0);
  if (item != 0) {
    store<u64>(at, replicatedVersion(item));
    at += FIELD_BYTES;
  }
  store<u64>(at, max<u64>(evictionWatermark(hash, keyAt, keyLength), clearVersion));
  if (hasClear) store<u64>(at + FIELD_BYTES, clearVersion);
  return DONE;
}
