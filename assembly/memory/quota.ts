/**
 * The usage of each database, and its quota. As in Memshare, all databases share the segments, and
 * eviction skips the items that a quota protects:
 *
 *   mode         protected                             writes that are refused
 *   default      all items while within the quota      none
 *   noeviction   all items                             those that exceed the quota
 *   volatile     as by default, and all without a TTL  those whose items without a TTL exceed it
 *
 * Each lane counts with plain stores, like `counters.ts`. It sums all lanes' counters only after it
 * has written or evicted STEP_BYTES, or near a limit, so a quota is exact to that much per lane.
 * Tombstones and stubs use no quota, and it protects only those of `recentDeletes.ts`.
 * A database in the mode noeviction is called durable.
 *
 *   counters, per lane and database   0 bytes i64 | 8 bytes without a TTL i64 | 16 evictions u64
 *                                     24 keys i32 | 28 refused writes u32
 *   L_EXPIRING_KEYS + 4 * database    keys with a TTL i32
 *
 * The host may change the quotas at any time. It stores their sizes first, and then H_QUOTAS,
 * whose three masks a lane reads together:
 *
 *   bits   0 enforced | 16 noeviction | 32 volatile | 48 number of changes
 */
import { databaseOf } from "../base/database";
import {
  H_QUOTAS, H_QUOTA_BYTES, H_QUOTA_SLACK, L_DATABASES, L_EXPIRING_KEYS, laneAt, lanes,
  packedBytesMax, sumOverLanes,
} from "../base/layout";
import {
  ITEM_HEADER_BYTES, ITEM_LIFETIME, LIFETIME_NONE, itemDatabase, itemKeyLength, itemKind,
  shortKeyLength,
} from "./item";
import { isTombstone, itemFootprint, statedCount, valueLength } from "./itemStatus";
import { isLargeCollection, statedCountAt } from "./packed";
import { isRecentDelete } from "./recentDeletes";
import { isStub } from "./stub";
import {
  HEAD_BYTES, estimateTreeBytes, headNodeBytes, isBuildDraft, isDraft, isTree,
} from "./treeNode";

export const DATABASE_COUNTERS_BYTES: u32 = 32;
export const DATABASE_BYTES: u32 = 0;
const DATABASE_PERSISTENT: u32 = 8;
export const DATABASE_EVICTED: u32 = 16;
export const DATABASE_KEYS: u32 = 24;
export const DATABASE_REFUSED: u32 = 28;

/** An item's share of the table. */
const ENTRY_CHARGE: u32 = 16;
/** The least that an item is charged besides its key and value. */
export const ITEM_CHARGE: u32 = ITEM_HEADER_BYTES + ENTRY_CHARGE;
/** The nodes of a tree are also charged for the dead space that their segments keep. */
export const NODE_CHARGE_FACTOR: u32 = 2;
const STEP_BYTES: u32 = 16 << 10;

/** H_QUOTAS, and masks of databases, as of the last `refreshQuotas`. */
let quotaWord: u64 = 0;
let quotas: u32 = 0;
let noevictionQuotas: u32 = 0;
let volatileQuotas: u32 = 0;
/** Also while quotas are not enforced. */
export let durableDatabases: u32 = 0;
let withinQuota: u32 = 0;
let nearLimit: u32 = 0;
/** Bytes that this lane may write or evict before the next. */
let stepBytesLeft: i64 = 0;

@inline
function countersOf(database: u32): u32 {
  return laneAt + L_DATABASES + database * DATABASE_COUNTERS_BYTES;
}

@inline
function add<T extends number>(at: u32, n: T): void {
  store<T>(at, load<T>(at) + n);
}

@inline
function countExpiring(database: u32, n: i32): void {
  if (n != 0) add<i32>(laneAt + L_EXPIRING_KEYS + (database << 2), n);
}

@inline
function countKey(database: u32, item: u32, sign: i32): void {
  add<i32>(countersOf(database) + DATABASE_KEYS, sign);
  if (!isPersistent(item)) countExpiring(database, sign);
}

@inline
function includes(mask: u32, database: u32): bool {
  return ((mask >> database) & 1) != 0;
}

@inline
export function isPersistent(item: u32): bool {
  return load<u32>(item, ITEM_LIFETIME) == LIFETIME_NONE;
}

/**
 * The charge for a value of `length` bytes with `count` elements, whose tree has `nodeBytes` or
 * does not exist. A large collection is charged for its tree in either case, because any read may
 * build that. Only edits and a build in steps can make the nodes exceed their estimate.
 */
export function valueCharge(kind: u32, length: u32, count: u32, nodeBytes: u32): i64 {
  if (!isLargeCollection(kind, length)) return length;
  // A damaged value may state any count.
  const estimate = estimateTreeBytes(kind, length, min<u32>(count, length));
  return HEAD_BYTES + i64(max<u64>(estimate, nodeBytes)) * NODE_CHARGE_FACTOR;
}

/** The charge for the value at `at`, once it is stored. */
@inline
export function newValueCharge(kind: u32, at: u32, length: u32): i64 {
  return length <= packedBytesMax ? length : valueCharge(kind, length, statedCountAt(kind, at), 0);
}

/** The charge for the value of an item that `usesQuota`. */
export function storedValueCharge(item: u32): i64 {
  const nodeBytes = isTree(item) ? headNodeBytes(item) : 0;
  return valueCharge(itemKind(item), valueLength(item), statedCount(item), nodeBytes);
}

/** The charge for an item that occupies `bytes`. */
@inline
function chargeOf(item: u32, bytes: u32): i64 {
  return bytes <= packedBytesMax ? bytes + ENTRY_CHARGE : chargeOfLarge(item, bytes);
}

function chargeOfLarge(item: u32, bytes: u32): i64 {
  if (!isLargeCollection(itemKind(item), valueLength(item))) return bytes + ENTRY_CHARGE;
  return storedValueCharge(item) + itemKeyLength(item) + ITEM_CHARGE;
}

/** Counts an item of `bytes` that entered the table (`sign` 1) or left it (-1). */
@inline
export function chargeDatabase(item: u32, bytes: u32, sign: i32): void {
  const database = itemDatabase(item);
  const at = countersOf(database);
  const charge = chargeOf(item, bytes) * sign;
  add<i64>(at + DATABASE_BYTES, charge);
  if (isPersistent(item)) add<i64>(at + DATABASE_PERSISTENT, charge);
  countKey(database, item, sign);
}

/** Like two calls of `chargeDatabase`, for items with short keys that are no large collections. */
@inline
export function chargeOverwrite(old: u32, oldBytes: u32, item: u32, bytes: u32): void {
  const database = databaseOf(old + ITEM_HEADER_BYTES, shortKeyLength(old));
  const at = countersOf(database);
  const added = select<u32>(bytes + ENTRY_CHARGE, 0, isPersistent(item));
  const removed = select<u32>(oldBytes + ENTRY_CHARGE, 0, isPersistent(old));
  add<i64>(at + DATABASE_BYTES, i32(bytes - oldBytes));
  add<i64>(at + DATABASE_PERSISTENT, i32(added - removed));
  countExpiring(database, i32(isPersistent(old)) - i32(isPersistent(item)));
}

/** Like `chargeDatabase`, for an item with any of ITEM_SPECIAL_FLAGS. */
export function chargeSpecial(item: u32, sign: i32): void {
  if (isBuildDraft(item)) return;
  if (usesQuota(item)) chargeDatabase(item, itemFootprint(item), sign);
  else if (isStub(item)) countKey(itemDatabase(item), item, sign);
  if (isDraft(item)) countKey(itemDatabase(item), item, -sign);
}

/** A packed value has been charged for the tree that is built from it. */
@inline
export function usesQuota(item: u32): bool {
  return !isTombstone(item) && !isStub(item) && !isBuildDraft(item);
}

/** Counts the eviction of an item from memory. */
export function countEviction(item: u32): void {
  if (!usesQuota(item)) return;
  const database = itemDatabase(item);
  add<u64>(countersOf(database) + DATABASE_EVICTED, 1);
  if (includes(quotas, database)) step(chargeOf(item, itemFootprint(item)));
}

export function countRefusal(database: u32): void {
  add<u32>(countersOf(database) + DATABASE_REFUSED, 1);
}

function total(database: u32, counter: u32): i64 {
  return sumOverLanes(L_DATABASES + database * DATABASE_COUNTERS_BYTES + counter);
}

/** The bytes of a database's items, or only of those without a TTL. */
export function databaseBytes(database: u32, onlyPersistent: bool): f64 {
  return f64(total(database, onlyPersistent ? DATABASE_PERSISTENT : DATABASE_BYTES));
}

/** The keys of a database, in memory or on disk. The low half of the sum is that of the i32s. */
export function databaseKeys(database: u32): i32 {
  return max<i32>(0, i32(total(database, DATABASE_KEYS)));
}

@inline
function quotaOf(database: u32): i64 {
  return i64(load<u32>(H_QUOTA_BYTES + (database << 2)));
}

/** The bytes that count towards refusing writes. */
@inline
function limitedBytes(database: u32): i64 {
  return total(database, includes(volatileQuotas, database) ? DATABASE_PERSISTENT : DATABASE_BYTES);
}

/** Whether any of those bytes have a TTL. */
export function canExpiryMakeRoom(database: u32): bool {
  return limitedBytes(database) > total(database, DATABASE_PERSISTENT);
}

/** Sums the counters of the databases with a quota. Call before evicting. */
export function refreshQuotas(): void {
  quotaWord = atomic.load<u64>(H_QUOTAS);
  quotas = u32(quotaWord) & 0xffff;
  durableDatabases = u32(quotaWord) >> 16;
  noevictionQuotas = quotas & durableDatabases;
  volatileQuotas = quotas & u32(quotaWord >> 32);
  withinQuota = nearLimit = 0;
  stepBytesLeft = STEP_BYTES;
  for (let rest = quotas; rest != 0; rest &= rest - 1) {
    const database = ctz(rest);
    const quota = quotaOf(database);
    if (total(database, DATABASE_BYTES) <= quota) withinQuota |= 1 << database;
    if (limitedBytes(database) + i64(lanes * STEP_BYTES) > quota) nearLimit |= 1 << database;
  }
}

/** Notices a change of the quotas. Call before each batch. */
@inline
export function followQuotas(): void {
  if (atomic.load<u64>(H_QUOTAS) != quotaWord) refreshQuotas();
}

/** Returns whether the step was complete, and the masks were refreshed. */
@inline
function step(bytes: i64): bool {
  stepBytesLeft -= bytes;
  if (stepBytesLeft > 0) return false;
  refreshQuotas();
  return true;
}

@inline
export function isProtectedByQuota(item: u32): bool {
  return quotas != 0 && isProtectedInDatabase(item);
}

function isProtectedInDatabase(item: u32): bool {
  const mask = withinQuota | noevictionQuotas | (isPersistent(item) ? volatileQuotas : 0);
  if (!includes(mask, itemDatabase(item))) return false;
  return usesQuota(item) || (isDurableItem(item) && isRecentDelete(item));
}

@inline
export function isDurable(database: u32): bool {
  return includes(durableDatabases, database);
}

@inline
export function isDurableItem(item: u32): bool {
  return durableDatabases != 0 && isDurable(itemDatabase(item));
}

export function canQuotaRefuse(database: u32): bool {
  return includes(noevictionQuotas | volatileQuotas, database);
}

/** Whether a write of a value with this `charge` has to be checked with `exceedsQuota`. */
@inline
export function mayExceedQuota(keyAt: u32, keyLength: u32, charge: i64): bool {
  const limited = noevictionQuotas | volatileQuotas;
  if (limited == 0) return false;
  const database = databaseOf(keyAt, keyLength);
  if (!includes(limited, database)) return false;
  return step(charge + keyLength + ITEM_CHARGE) || includes(nearLimit, database);
}

/**
 * Whether the database's mode refuses a change by `bytes`, of which `persistentBytes` have no TTL.
 * With `hasSlack`, the quota is multiplied by H_QUOTA_SLACK. `credit` bytes will soon be freed.
 */
export function exceedsQuota(
  database: u32, bytes: i64, persistentBytes: i64, hasSlack: bool, credit: i64 = 0,
): bool {
  if (!canQuotaRefuse(database)) return false;
  const added = includes(volatileQuotas, database) ? persistentBytes : bytes;
  const quota = quotaOf(database);
  const limit = hasSlack ? i64(f64(quota) * f64(load<f32>(H_QUOTA_SLACK))) : quota;
  return added > 0 && limitedBytes(database) + added - credit > limit;
}
