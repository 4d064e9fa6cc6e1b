/**
 * All that a command may do with keys: select or open one, read it, and `put`, `edit`, `expire` or
 * `remove` it. A command keeps no state, and may be repeated. It writes last, and checks before its
 * first write whatever could refuse a later one. Each write raises its event (`events.ts`).
 *
 * A lone command on one key works on the store itself. Any other works in the staging area
 * (`transaction.ts`). For a key of another arena, each call is passed on to that arena's instance
 * (`foreignRequest.ts`).
 */
import { copyVectors } from "../base/bytes";
import { COUNTER_GET_MISS, COUNTER_GET_OK, count } from "../base/counters";
import { PREFIX_BYTES, PREFIX_MARK, prefixLength } from "../base/database";
import {
  FEED_LOG, FEED_PEERS, H_ALWAYS_DURABLE, H_FEED_CONSUMERS, packedBytesMax, pageBytes, pageShift,
  storedBytesMax, valueBytesMax,
} from "../base/layout";
import { isFollowing, readOnlyStatus } from "../base/readOnly";
import {
  ENCODING_RAW, STATUS_OK, STATUS_READ_ONLY, TYPE_EXPIRING_HASH, TYPE_SIBLINGS, TYPE_STREAM,
  TYPE_TAGGED,
} from "../base/wire";
import { spent } from "../base/workBudget";
import { firstDeadline, hasOnlyExpiredFields } from "../memory/deadlines";
import { hashKey } from "../memory/hash";
import {
  ITEM_SPECIAL_FLAGS, itemBytesFor, itemExpiryMs, itemFlags, itemInlineAt, itemInlineLength,
  itemKind, itemVersion,
} from "../memory/item";
import {
  copyValue, isIndirect, isPaged, itemFootprint, statedCount, valueLength,
} from "../memory/itemStatus";
import { sampleRead } from "../memory/keySample";
import { PACKED_HEADER_BYTES, hasScores, isCollection } from "../memory/packed";
import { PAGE_LIST_HEADER } from "../memory/pages";
import { isInStagingArea, releaseTemporary } from "../memory/stagingArea";
import { isStub, stubLength } from "../memory/stub";
import {
  VERDICT_INVALID, VERDICT_PENDING, hasTags, headerAt, headerBytes, parseTagged,
} from "../memory/taggedValue";
import { HEAD_BYTES, isOversized, isTree } from "../memory/treeNode";
import { nowMs } from "../memory/version";
import { EVENTS_ALL, EVENTS_GENERIC } from "../table/events";
import { isIncomplete } from "../table/incompleteDatabases";
import { countWaiters } from "../table/waiters";
import { onHit } from "../policy/policy";
import { buildCost } from "../collection/build";
import {
  elementCount, isTreeOpen, openCollection, openEmpty, openSizeOfTree, openValue, packedLength,
} from "../collection/collection";
import {
  added, isChanged, largestOperand, limitLength, operationCount, readOperations, removed,
} from "../collection/operations";
import { passCost } from "../collection/packedCollection";
import { scratchEnd } from "../commands/collectionAccess";
import { mayHideValue } from "../commands/missedWrite";
import { TTL_MS_MAX } from "../commands/request";
import { scratchAt } from "../commands/response";
import { CONFLICT, beginWrite, current, grantSlack, lookUp, present } from "../commands/write";
import { arenaOfName, takeFrom } from "./arenas";
import { isWorthEditing, storeEdit, storeExpiry, storeRemoval, storeValue } from "./commit";
import {
  charge, chargeBytes, database, hasMode, interrupt, liftBudget, noteCommandEnd, noteWrite,
  refuseWithStatus, requireBudget, requireTurn, setWord, temporary, word, workspace,
} from "./context";
import { addPart, buildPart, openDraft } from "./drafts";
import { waitIfLocked } from "./editLocks";
import { notify, notifyChange, raisesEvents, resetEventName } from "./events";
import {
  ADD_FIRST_PART, ADD_PART, CHECK_ABSENCE, EDIT, EXPIRE, GET_VALUE, OPEN, OPEN_DRAFT, OPEN_TREE,
  PUT, REMOVE, sendRequest,
} from "./foreignRequest";
import {
  collectionBytesLimit, editBytesLimit, isInScope, storedBytesLimit, valueBytesLimit,
} from "./limits";
import {
  OUTCOME_BUILDING, OUTCOME_CONFLICT, OUTCOME_ON_DISK, OUTCOME_REFUSED, REFUSAL_KEY,
} from "./outcome";
import {
  argumentAt, argumentCount, argumentHash, argumentLength, replaceArgument, setArgumentHash,
} from "./parser";
import { addToReadSet, closeReadSet, hasRoomInReadSet } from "./readSet";
import { fail, failWithNumber, replyBulk, reserveBulk } from "./reply";
import {
  BLOCKS, GROWS, IS_INTERNAL, LOOKS_UP, OPENS_ONCE, WRITES, firstKey, hasSeveralKeys, rowFlags,
} from "./table";
import {
  CORRUPT, Entry, HAD_TAGS, IS_REVEALED, IS_TOUCH, IS_WHOLE, IS_WRITTEN, PACKED_OPERATIONS_MAX,
  PASSES_MAX, USES_SLACK, adoptCurrent, checkDraftUnused, checkResult, countPasses, currentWitness,
  editEntry, entryOf, failTooLarge, fitsStagedItem, hasEntry, isCurrent, lookUpKey, markChanged,
  newStagedItem, openStored, patchEntry, readEntry, setItem, stageOversized, stageValue,
} from "./transaction";
import {
  FOREIGN_ADDED, FOREIGN_COUNT, FOREIGN_DATA_AT, FOREIGN_DATA_LENGTH, FOREIGN_EXPIRY, FOREIGN_KEY,
  FOREIGN_KIND, FOREIGN_LENGTH, FOREIGN_REMOVED, FOREIGN_STATE, FOREIGN_WAITERS, KEY_ABSENT,
  KEY_ON_DISK, KEY_TREE_OPEN, MODE_EXCLUSIVE, MODE_LIMITS, WORK_SLICE, W_ARENA, W_ARENAS, W_FOREIGN,
  W_REFUSAL,
} from "./workspace";

/** Copies the value of this version to `to`, if the host has read it from the disk tier. */
@external("env", "fetch")
declare function fetch(keyAt: u32, keyLength: u32, version: u64, to: u32, length: u32): bool;

/**
 * The `VERDICT_…` on the header of a tagged entry whose tags have to last until `untilMs`. With
 * `mayGuess`, the host may say that it is valid, and discard the command afterwards.
 */
@external("env", "judge")
declare function judge(headerAt: u32, headerBytes: u32, untilMs: f64, mayGuess: bool): u32;

export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";
const KEY_BYTES_MAX: u32 = 0xffff;
/** More than an element adds to each argument that it is made from. */
const ARGUMENT_OVERHEAD_BYTES: u32 = 32;
/** The work of one attempt at `copyOversized`, which covers at most about 1 MiB. */
const COPY_STEP_WORK: u32 = 4 * WORK_SLICE;

/** The permission with which a key is used. A read is a lookup if the command's row says so. */
export const READ: u32 = 1;
export const WRITE: u32 = 2;
/** The command has opened the key before. */
export const AGAIN: u32 = 0;
/** With READ: an absent key is no miss. */
export const NO_MISS: u32 = 4;
const IS_LOOKUP: u32 = 8;
/** A client may cache what it learns. As in Redis, that is not so for a command that writes. */
const REVEALS: u32 = 16;
/** A hash whose fields have all expired exists too. */
export const AS_STORED: u32 = 32;
/** See `isTarget`. */
const IS_TARGET: u32 = 64;

/** The state of the open key. The expiry is in Unix ms; it is 0 if there is none. */
export let exists: bool = false;
export let kind: u32 = 0;
export let expiryMs: u64 = 0;
/** The outcome of `edit`. */
export let addedCount: u32 = 0;
export let removedCount: u32 = 0;
export let editedCount: u32 = 0;
/** The lookups and the state of the current command. */
export let hits: u32 = 0;
export let misses: u32 = 0;
export let isStaging: bool = false;
export let isBlocked: bool = false;

/** The selected key, in its stored form. */
let argument: u32 = 0;
let keyAt: u32 = 0;
let keyLength: u32 = 0;
let hash: u64 = 0;
/** The selected key's arena, or -1 if it is this one. */
export let foreignArena: i32 = -1;
export let item: u32 = 0;
let entry: Entry = changetype<Entry>(0);
/** Without the staging area, a command looks its key up once, and its write depends on that. */
let isLookedUp: bool = false;
let isCollectionOpen: bool = false;
/** Whether a command without the staging area has missed its key, perhaps after an eviction. */
let hasMissed: bool = false;
/** A command may read an argument twice in a row, which is one lookup. */
let lastLookup: u32 = 0;

@inline
export function beginCommand(usesStagingArea: bool): void {
  releaseTemporary();
  closeReadSet();
  beginWrite();
  resetEventName();
  isStaging = usesStagingArea;
  isLookedUp = isBlocked = hasMissed = false;
  hits = misses = lastLookup = 0;
}

/** The command has found nothing to take, and is to wait for its keys. */
export function block(): void {
  isBlocked = true;
}

/** For a command that has run in another arena. */
@inline
export function setLookups(found: u32, missing: u32): void {
  hits = found;
  misses = missing;
}

@inline
function prefixBytesOf(at: u32, length: u32): u32 {
  return database() != 0 ? PREFIX_BYTES : prefixLength(at, length);
}

/** Puts a key together with its prefix in W_FOREIGN, and returns its offset there. */
function withPrefix(at: u32, length: u32): u32 {
  const to = workspace + W_FOREIGN + FOREIGN_KEY;
  store<u16>(to, PREFIX_MARK | (database() << 8));
  copyVectors(to + PREFIX_BYTES, at, length);
  return to;
}

/** Must precede any use of argument `n` as a key. Returns the hash, or 0 for an invalid key. */
export function hashArgument(n: u32): u64 {
  const at = argumentAt(n);
  const length = argumentLength(n);
  const prefix = prefixBytesOf(at, length);
  if (length - 1 >= KEY_BYTES_MAX - prefix) return 0;
  const keyHash = hashKey(prefix == 0 ? at : withPrefix(at, length), prefix + length);
  setArgumentHash(n, keyHash);
  return keyHash;
}

@inline
function checkAccess(access: u32): void {
  if (!hasMode(MODE_LIMITS) || (access & (READ | WRITE)) == 0) return;
  if (!isInScope(argument, (access & WRITE) != 0)) refuseKey();
}

function refuseKey(): void {
  setWord(W_REFUSAL, REFUSAL_KEY);
  interrupt(OUTCOME_REFUSED);
}

/** Makes argument `n` the key of the calls below, without looking it up. */
export function selectKey(n: u32, access: u32): void {
  const at = argumentAt(n);
  const length = argumentLength(n);
  const prefix = prefixBytesOf(at, length);
  hash = argumentHash(n);
  argument = n;
  keyLength = prefix + length;
  foreignArena = -1;
  entry = changetype<Entry>(0);
  isCollectionOpen = false;
  checkAccess(access);
  if (hash == 0) failWithNumber("ERR a key must have 1 to ", KEY_BYTES_MAX - prefix, " bytes");
  keyAt = prefix == 0 ? at : withPrefix(at, length);
  assert(isStaging || n == firstKey);
  // A command runs in the arena of its first key.
  if (n == firstKey || word(W_ARENAS) == 1) return;
  const arena = arenaOfName(at, length);
  if (arena != word(W_ARENA)) foreignArena = i32(arena);
}

/** Selects a key and looks it up. Returns whether it exists. */
export function open(n: u32, access: u32): bool {
  // With the lookup inlined, a read of several keys takes 4 % less time.
  inline.always(selectKey(n, access));
  if ((access & READ) != 0 && (rowFlags & LOOKS_UP) != 0 && n != lastLookup) access |= IS_LOOKUP;
  if ((rowFlags & (WRITES | IS_INTERNAL)) == 0) access |= REVEALS;
  else if (isTarget(n, access)) access |= IS_TARGET;
  assert((rowFlags & OPENS_ONCE) == 0 || ((access & IS_LOOKUP) != 0 && n > lastLookup));
  if (foreignArena < 0) inline.always(find(access));
  else ask(OPEN, access, 0, 0, 0);
  if ((access & IS_LOOKUP) == 0) return exists;
  lastLookup = n;
  if (exists) hits++;
  else if ((access & NO_MISS) == 0) misses++;
  return exists;
}

/**
 * Like `open` with READ, for a key that is no argument, after `useStagingArea`. Its name takes the
 * place of the command's, as argument 0. A name that no key can have is absent.
 */
export function openUndeclared(at: u32, length: u32): bool {
  replaceArgument(0, at, length);
  lastLookup = u32.MAX_VALUE;
  return hashArgument(0) != 0 && open(0, READ);
}

/** Lets a command that has just opened its only key continue like one with several. */
export function useStagingArea(): void {
  stagedEntry();
}

function find(access: u32): void {
  const hasReadSet = hasRoomInReadSet();
  if (hasReadSet || !(isStaging || isLookedUp)) lookUpKey(hash, keyAt, keyLength);
  if (isStaging && !(hasReadSet && addToReadSet(hash))) {
    readEntry(stagedEntry(), hasReadSet);
    if (access & REVEALS) entry.state |= IS_REVEALED;
    item = entry.item;
    expiryMs = entry.expiryMs;
  } else {
    isLookedUp = true;
    item = current;
    expiryMs = item == 0 ? 0 : itemExpiryMs(item);
  }
  exists = item != 0;
  kind = exists ? itemKind(item) : 0;
  if (!exists && (access & IS_TARGET) != 0) noteMiss();
  if (kind == TYPE_EXPIRING_HASH && (access & AS_STORED) == 0) hideIfExpired();
  if (kind == TYPE_TAGGED) hideIfInvalidated(access);
  if ((access & IS_LOOKUP) == 0 || isInStagingArea(item)) return;
  count(exists ? COUNTER_GET_OK : COUNTER_GET_MISS);
  // A value read from disk is new to the policy once it is promoted.
  if (exists && !isStub(item)) onHit(hash, item);
  sampleRead(hash, keyAt, keyLength, item);
}

/** A hash without a live field is absent. It stays in the store until its master removes it. */
function hideIfExpired(): void {
  if (firstDeadline(item) > nowMs || !hasOnlyExpiredFields(residentItem())) return;
  hide();
}

/** An invalidated entry is absent. It stays in the store until it expires or is replaced. */
function hideIfInvalidated(access: u32): void {
  if (isInvalidated(0)) hide();
  else if (hasTags && (access & REVEALS) != 0 && changetype<u32>(entry) != 0) {
    entry.state |= HAD_TAGS;
  }
}

/** For the open key, a tagged entry. Guesses let a command on many keys ask about all at once. */
function isInvalidated(untilMs: f64): bool {
  if (!parseTagged(value(), length()) || !hasTags) return false;
  const verdict = judge(headerAt, headerBytes, untilMs, isStaging && hasSeveralKeys());
  if (verdict == VERDICT_PENDING) interrupt(OUTCOME_ON_DISK);
  return verdict == VERDICT_INVALID;
}

function hide(): void {
  exists = false;
  item = kind = 0;
  expiryMs = 0;
}

/** The entry of the selected key. From now on, the command uses the staging area. */
function stagedEntry(): Entry {
  if (changetype<u32>(entry) == 0) entry = entryOf(hash, keyAt, keyLength);
  if (!isStaging) {
    adoptCurrent(entry);
    entry.witness = currentWitness(hash);
  }
  isStaging = true;
  return entry;
}

/** The length of the open key's value, which is 0 if it is absent. */
export function length(): u32 {
  if (foreignArena >= 0) return word(W_FOREIGN + FOREIGN_LENGTH);
  return item == 0 ? 0 : isStub(item) ? stubLength(item) : valueLength(item);
}

/** The number of elements that the open key's collection states. */
export function statedSize(): u32 {
  if (foreignArena >= 0 && word(W_FOREIGN + FOREIGN_STATE) == KEY_ON_DISK) value();
  if (foreignArena >= 0) return word(W_FOREIGN + FOREIGN_COUNT);
  return item == 0 ? 0 : statedCount(residentItem());
}

/** The number of blocked commands that wait for an element of the open key. */
export function waiterCount(): u32 {
  return foreignArena < 0 ? countWaiters(hash, kind) : word(W_FOREIGN + FOREIGN_WAITERS);
}

/** The memory that the open key occupies. It exists, and is the command's only key. */
export function footprint(): u32 {
  assert(exists && foreignArena < 0);
  return isInStagingArea(item) ? itemBytesFor(keyLength, length()) : itemFootprint(item);
}

export function hasValueOnDisk(): bool {
  return isStub(item);
}

/** The version of an open key whose value is on disk, as the transaction first found it. */
export function version(): u64 {
  return isStaging ? entry.version : itemVersion(item);
}

/** The open item, which exists, with its value in memory. */
@inline
function residentItem(): u32 {
  assert(exists);
  if (isStub(item)) fetchValue();
  return item;
}

function fetchValue(): void {
  const copy = newStagedItem(kind, stubLength(item));
  if (!fetch(keyAt, keyLength, itemVersion(item), itemInlineAt(copy), stubLength(item))) {
    interrupt(OUTCOME_ON_DISK);
  }
  setItem(stagedEntry(), item = copy, IS_WHOLE);
}

/** Whether the open key is in this arena, and can only be copied in parts. */
@inline
export function isOversizedTree(): bool {
  return foreignArena < 0 && isOversized(item);
}

/** The offset of the open key's value. It may be in scratch space, until another key is opened. */
export function value(): u32 {
  if (!exists) return scratchAt();
  if (isOversizedTree()) failTooLarge();
  if (foreignArena >= 0) {
    if (word(W_FOREIGN + FOREIGN_DATA_LENGTH) != length()) ask(GET_VALUE, 0, 0, 0, 0);
    return scratchAt();
  }
  if (!isIndirect(residentItem())) return itemInlineAt(item);
  chargeBytes(length());
  copyValue(scratchAt(), item, length());
  return scratchAt();
}

/** Like `value`, for `bytes` from `offset` on, which must be within it. */
export function valuePart(offset: u32, bytes: u32): u32 {
  if (!ASC_NO_ASSERT) assert(bytes == 0 || offset + bytes <= length());
  const inPage = offset & (pageBytes - 1);
  if (foreignArena >= 0 || !exists || !isPaged(item) || bytes == 0 || inPage + bytes > pageBytes) {
    return value() + offset;
  }
  return load<u32>(itemInlineAt(item) + ((offset >> pageShift) << 2), PAGE_LIST_HEADER) + inPage;
}

/** Replies with the value of the open key, which exists. */
export function replyValue(): void {
  assert(exists);
  if (foreignArena < 0 && (itemFlags(item) & ITEM_SPECIAL_FLAGS) == 0) {
    inline.always(replyBulk(itemInlineAt(item), itemInlineLength(item)));
    return;
  }
  const to = foreignArena < 0 && isPaged(item) ? reserveBulk(length()) : 0;
  if (to != 0) copyValue(to, item, length());
  else replyBulk(value(), length());
}

/**
 * Makes the open key's value, which is absent or of this type, the open collection. A large one
 * becomes a tree, unless the command is to visit all of it anyway.
 */
export function openContents(type: u32, isWhole: bool): void {
  assert(!exists || kind == type);
  let isValid = true;
  if (!exists) openEmpty(type, scratchAt());
  else if (foreignArena >= 0) isValid = openForeign(type, isWhole);
  else if (
    isInStagingArea(residentItem()) || isTree(item) || isWhole || length() <= packedBytesMax
  ) {
    isValid = openCollection(item, scratchAt());
  } else {
    buildStored();
  }
  if (!isValid) fail(CORRUPT);
  charge(0);
  isCollectionOpen = true;
  if (isTreeOpen || packedLength() <= packedBytesMax || isWhole || foreignArena >= 0) return;
  if (!isStaging && argumentCount < PASSES_MAX) return;
  countPasses(stagedEntry(), type, argumentCount);
  item = entry.item;
}

/** Opens the stored collection, which is large and packed, and makes it a tree if it can be one. */
function buildStored(): void {
  requireTurn(buildCost(length(), statedCount(item)));
  if (isStaging && !isCurrent(entry)) interrupt(OUTCOME_CONFLICT);
  checkResult(openStored(hash, keyAt, keyLength, true));
  item = current;
  if (isStaging) entry.item = item;
}

/** A tree stays in its arena, where `elements.ts` asks for single elements. */
function openForeign(type: u32, isWhole: bool): bool {
  if (length() > (isWhole ? valueBytesMax : packedBytesMax)) ask(OPEN_TREE, type, 0, 0, 0);
  if (word(W_FOREIGN + FOREIGN_STATE) != KEY_TREE_OPEN) return openValue(type, value(), length());
  openSizeOfTree(type, length(), statedSize());
  return true;
}

function beginWriting(): void {
  assert(rowFlags & WRITES);
  hasMissed = false;
  checkAccess(WRITE);
  if (readOnlyStatus != STATUS_OK) refuseWithStatus(readOnlyStatus);
  if (isFollowing(database())) refuseWithStatus(STATUS_READ_ONLY);
}

/** Lets the next write of the open key exceed a full quota a little. */
export function allowSlack(): void {
  stagedEntry().state |= USES_SLACK;
}

/** Runs a write of the open key that no client has asked for, and that must not undo another. */
export function writeAsTouch(write: () => void): void {
  const isFirst = (stagedEntry().state & IS_WRITTEN) == 0;
  write();
  if (isFirst) stagedEntry().state |= IS_TOUCH;
}

/**
 * Replaces the selected key by a value. An expiry that has passed removes the key. The limit of
 * clients does not apply to the copy of a stored value.
 */
export function put(valueKind: u32, at: u32, bytes: u32, expiry: u64, isCopy: bool = false): void {
  beginWriting();
  const limit = isCopy ? storedBytesLimit() : valueBytesLimit();
  if (bytes > limit && !mayBeOversized(valueKind, bytes)) failTooLarge();
  // Siblings cannot be copied, because their causal contexts are valid for one key only.
  if (valueKind == TYPE_SIBLINGS) fail(WRONG_TYPE);
  if (expiry - 1 < nowMs) {
    remove();
    return;
  }
  putValue(valueKind, at, bytes, min<u64>(expiry, nowMs + TTL_MS_MAX));
  noteWrite(isStaging);
  if (raisesEvents(EVENTS_ALL)) notifyChange(argument, valueKind, false);
}

/** Whether the open key is a raw string of this transaction that can grow to `bytes` in place. */
export function isPatchable(bytes: u32): bool {
  if (!isStaging || foreignArena >= 0 || kind != ENCODING_RAW || expiryMs - 1 < nowMs) return false;
  return isInStagingArea(item) && fitsStagedItem(item, bytes);
}

/**
 * Like `put`, for a key that `isPatchable`. Only the bytes `[from, to)` of the value change, and
 * they are at these offsets in scratch space.
 */
export function putPatch(from: u32, to: u32): void {
  beginWriting();
  patchEntry(entry, from, scratchAt() + from, to - from);
  noteWrite(true);
  if (raisesEvents(EVENTS_ALL)) notifyChange(argument, kind, false);
}

function mayBeOversized(valueKind: u32, bytes: u32): bool {
  return isCollection(valueKind) && isStaging && (rowFlags & IS_INTERNAL) == 0
    && bytes <= collectionBytesLimit();
}

/**
 * Replaces key `n` by the first key, which is open and above the largest value. Until the draft is
 * complete, this takes a step and ends the attempt. The steps are outside the call's budget.
 */
export function copyOversized(n: u32): void {
  assert(argument == firstKey);
  const type = kind;
  const expiry = expiryMs;
  const head = item;
  const total = statedCount(head);
  waitIfLocked(hash);
  open(n, WRITE);
  beginWriting();
  if (valueLength(head) > collectionBytesLimit()) failTooLarge();
  memory.copy(scratchAt(), itemInlineAt(head), HEAD_BYTES);
  const first = changeDraft(OPEN_DRAFT, type, HEAD_BYTES, expiry);
  if (first == total) {
    noteWrite(true);
    return;
  }
  liftBudget();
  for (let rank = first, end = spent + COPY_STEP_WORK; rank < total && spent < end;) {
    open(firstKey, AGAIN);
    // The memory for the copy should come from other keys.
    if (!isInStagingArea(item)) onHit(hash, item);
    const bytes = buildPart(item, rank);
    selectKey(n, AGAIN);
    rank = changeDraft(rank == first ? ADD_FIRST_PART : ADD_PART, type, bytes, 0);
  }
  interrupt(OUTCOME_BUILDING);
}

/** Passes the `bytes` in scratch space to the selected key's draft, and returns its count. */
function changeDraft(operation: u32, type: u32, bytes: u32, expiry: u64): u32 {
  if (foreignArena >= 0) {
    ask(operation, type, scratchAt(), bytes, expiry);
    return word(W_FOREIGN + FOREIGN_COUNT);
  }
  checkDraftUnused(stagedEntry());
  if (operation != OPEN_DRAFT) return addPart(entry, type, bytes, operation == ADD_FIRST_PART);
  entry.expiryMs = expiry;
  return openDraft(entry, type, scratchAt());
}

/** Raises the event for an expiry that the command has given the selected key, or 0 for none. */
@inline
export function notifyExpiry(expiry: u64): void {
  if (!raisesEvents(EVENTS_GENERIC) || expiry - 1 < nowMs) return;
  notify(argument, EVENTS_GENERIC, expiry == 0 ? "persist" : "expire");
}

function putValue(valueKind: u32, at: u32, bytes: u32, expiry: u64): void {
  if (foreignArena >= 0) {
    ask(PUT, valueKind, at, bytes, expiry);
  } else if (isStaging) {
    const isWhole = bytes <= valueBytesMax || !isCollection(valueKind);
    const staged = isWhole ? stageValue(valueKind, at, bytes)
      : stageOversized(stagedEntry(), valueKind, at, bytes);
    setItem(stagedEntry(), staged, IS_WRITTEN | IS_WHOLE);
    entry.expiryMs = expiry;
  } else {
    chargeBytes(bytes);
    let result = CONFLICT;
    // A write that has read nothing need not repeat its command.
    do {
      if (!isLookedUp) lookUpKey(hash, keyAt, keyLength);
      result = storeValue(hash, keyAt, keyLength, valueKind, at, bytes, expiry);
    } while (result == CONFLICT && !isLookedUp);
    checkResult(result);
  }
}

/** Changes the expiry of the open key, which exists, like `put`. */
export function expire(expiry: u64): void {
  assert(exists);
  beginWriting();
  if (kind == TYPE_SIBLINGS) fail(WRONG_TYPE);
  if (expiry - 1 < nowMs) remove();
  else setExpiry(min<u64>(expiry, nowMs + TTL_MS_MAX));
  noteWrite(isStaging);
  notifyExpiry(expiry);
}

function setExpiry(expiry: u64): void {
  if (foreignArena >= 0) {
    ask(EXPIRE, 0, 0, 0, expiry);
    return;
  }
  residentItem();
  // This ends the attempt, unless the host has made the tags last as long.
  if (kind == TYPE_TAGGED) isInvalidated(expiry == 0 ? Infinity : f64(expiry));
  // A tree is built in steps, whereas the digest for a renewal takes one pass over all elements.
  const isPacked = isCollection(kind) && !isTree(item);
  if (isPacked && length() > packedBytesMax && !isInStagingArea(item)) buildStored();
  if (isStaging) {
    markChanged(entry);
    entry.expiryMs = expiry;
  } else {
    checkResult(storeExpiry(hash, keyAt, keyLength, expiry));
  }
}

/** An absent key is removed too: after an eviction, the log or a peer may still have it. */
export function remove(): void {
  beginWriting();
  const isReported = raisesEvents(EVENTS_GENERIC) && open(argument, AGAIN);
  removeValue();
  noteWrite(isStaging);
  if (isReported) notify(argument, EVENTS_GENERIC, "del");
}

/**
 * Whether the removal of key `n` may be skipped, because no copy of it exists. In the exclusive
 * section none can appear either, so the transaction need not even remember the key. A script that
 * deletes a job names several keys that most jobs lack, which would take most of its memory.
 */
export function isAbsentEverywhere(n: u32): bool {
  if (!hasMode(MODE_EXCLUSIVE) || !isStaging || readOnlyStatus != STATUS_OK) return false;
  const hasCopies = (atomic.load<u32>(H_FEED_CONSUMERS) & (FEED_LOG | FEED_PEERS)) != 0;
  if (hasCopies && ((atomic.load<u32>(H_ALWAYS_DURABLE) >> database()) & 1) == 0) return false;
  selectKey(n, WRITE);
  if (foreignArena < 0) return isAbsentHere();
  ask(CHECK_ABSENCE, 0, 0, 0, 0);
  return word(W_FOREIGN + FOREIGN_COUNT) != 0;
}

function isAbsentHere(): bool {
  charge(1);
  lookUpKey(hash, keyAt, keyLength);
  return present == 0 && !hasEntry(hash, keyAt, keyLength);
}

/** Removes all elements of the open collection, which has some, and so its key. */
export function removeElements(): void {
  assert(exists);
  beginWriting();
  removeValue();
  noteWrite(isStaging);
  if (raisesEvents(EVENTS_ALL)) notifyChange(argument, kind, true);
}

function removeValue(): void {
  if (foreignArena >= 0) {
    ask(REMOVE, 0, 0, 0, 0);
  } else if (isStaging) {
    setItem(stagedEntry(), 0, IS_WRITTEN | IS_WHOLE);
  } else {
    if (!isLookedUp) lookUpKey(hash, keyAt, keyLength);
    checkResult(storeRemoval(hash, keyAt, keyLength));
  }
}

/**
 * Whether the command would change argument `n` if it existed (`commands/missedWrite.ts`). That is
 * not so for a key that it only computes its result from, or waits for.
 */
function isTarget(n: u32, access: u32): bool {
  if (rowFlags & (IS_INTERNAL | BLOCKS)) return false;
  if (access & WRITE) return true;
  const isSource = (rowFlags & LOOKS_UP) != 0 && (n != firstKey || hasSeveralKeys());
  return (access & READ) != 0 && !isSource && (!hasMode(MODE_LIMITS) || isInScope(n, true));
}

/**
 * Removes an absent key that may hide an evicted value. In the staging area that happens now,
 * because a later write of the key replaces the removal. Otherwise `removeIfMissed` does it.
 */
function noteMiss(): void {
  if (!isIncomplete(database())) return;
  if (!isStaging) hasMissed = mayHideValue();
  else if ((entry.state & IS_WRITTEN) == 0) {
    lookUp(hash, keyAt, keyLength);
    if (mayHideValue()) removeValue();
  }
}

/** Ends a command that may write: deletes its only key, if it has missed and not written that. */
@inline
export function removeIfMissed(): void {
  if (!hasMissed) return;
  selectKey(firstKey, WRITE);
  remove();
  noteCommandEnd();
}

/**
 * Applies the operations of `collection/operations.ts` to the open key, which is absent or of this
 * type. They must not be in scratch space. The key is removed if no element is left.
 */
export function edit(type: u32, at: u32, bytes: u32): void {
  beginWriting();
  const sentBytes = PACKED_HEADER_BYTES + bytes > valueBytesMax ? commandBytes() : 0;
  if (foreignArena < 0) {
    editValue(type, at, bytes, sentBytes);
  } else {
    ask(EDIT, type, at, bytes, sentBytes);
    addedCount = word(W_FOREIGN + FOREIGN_ADDED);
    removedCount = word(W_FOREIGN + FOREIGN_REMOVED);
    editedCount = word(W_FOREIGN + FOREIGN_COUNT);
  }
  noteWrite(isStaging);
  if (!raisesEvents(EVENTS_ALL)) return;
  const hasChanged = foreignArena < 0 ? isChanged : addedCount + removedCount != 0;
  if (hasChanged) notifyChange(argument, type, editedCount == 0);
}

/** About the work that `storeEdit` charges for the operations, if the collection is a tree. */
function editCost(type: u32, bytes: u32): u32 {
  return (4 * operationCount + (bytes >> 7)) << u32(hasScores(type));
}

/** No element that is made from the command's arguments is longer than this. */
function commandBytes(): u64 {
  let bytes: u64 = 0;
  for (let n: u32 = 0; n < argumentCount; n++) bytes += argumentLength(n) + ARGUMENT_OVERHEAD_BYTES;
  return bytes;
}

/** An element above `sentBytes` has been stored before, so the limit of clients does not apply. */
function editValue(type: u32, at: u32, bytes: u32, sentBytes: u64): void {
  if (!ASC_NO_ASSERT) assert(at + bytes <= scratchAt() || at >= scratchEnd());
  waitIfLocked(hash);
  if (!isCollectionOpen) openContents(type, false);
  isCollectionOpen = false;
  if (!readOperations(type, at, at + bytes)) unreachable();
  const limit = largestOperand > sentBytes ? storedBytesMax : valueBytesMax;
  if (PACKED_HEADER_BYTES + largestOperand > limit) failTooLarge();
  const isFew = operationCount <= PACKED_OPERATIONS_MAX
    || (isTreeOpen && isWorthEditing(type, keyLength));
  if (isStaging || !isFew) {
    editEntry(stagedEntry(), type);
    // The entry may have had the expiry of a hidden hash.
    if (!exists) entry.expiryMs = 0;
  } else {
    charge(isTreeOpen ? operationCount : operationCount * passCost() + (packedLength() >> 9));
    if (operationCount > PACKED_OPERATIONS_MAX) requireBudget(editCost(type, bytes));
    limitLength(editBytesLimit(type));
    grantSlack(type == TYPE_STREAM && (rowFlags & GROWS) == 0);
    const result = storeEdit(hash, keyAt, keyLength, type, expiryMs);
    grantSlack(false);
    checkResult(result);
  }
  addedCount = added;
  removedCount = removed;
  editedCount = elementCount();
}

/** Sends a request for the selected key to its arena, and opens the key as the response has it. */
function ask(operation: u32, option: u32, at: u32, bytes: u32, expiry: u64): void {
  const response = workspace + W_FOREIGN;
  sendRequest(u32(foreignArena), keyAt, keyLength, hash, operation, option, at, bytes, expiry);
  if (operation > OPEN_TREE) return;
  const dataBytes = load<u32>(response, FOREIGN_DATA_LENGTH);
  chargeBytes(dataBytes);
  takeFrom(u32(foreignArena), scratchAt(), load<u32>(response, FOREIGN_DATA_AT), dataBytes);
  exists = load<u32>(response, FOREIGN_STATE) != KEY_ABSENT;
  kind = load<u32>(response, FOREIGN_KIND);
  expiryMs = load<u64>(response, FOREIGN_EXPIRY);
}

/**
 * Runs an operation on the key in W_FOREIGN, for `foreignResponse.ts` only. It checks no
 * permission, because the command's own arena has done that.
 */
@inline
export function runForeignOperation(
  operation: u32, option: u32, keyBytes: u32, keyHash: u64, bytes: u32, expiry: u64,
): void {
  keyAt = workspace + W_FOREIGN + FOREIGN_KEY;
  keyLength = keyBytes;
  hash = keyHash;
  foreignArena = -1;
  entry = changetype<Entry>(0);
  isCollectionOpen = false;
  let operations: u32 = 0;
  if (operation == EDIT) memory.copy(operations = temporary(bytes), scratchAt(), bytes);
  if (operation != PUT && operation < REMOVE) find(operation == OPEN ? option : AGAIN);
  if (operation == PUT) putValue(option, scratchAt(), bytes, expiry);
  else if (operation == EDIT) editValue(option, operations, bytes, expiry);
  else if (operation == OPEN_TREE) openContents(option, false);
  else if (operation == EXPIRE) setExpiry(expiry);
  else if (operation == REMOVE) removeValue();
  else if (operation == CHECK_ABSENCE) editedCount = u32(isAbsentHere());
  else if (operation >= OPEN_DRAFT) editedCount = changeDraft(operation, option, bytes, expiry);
}
