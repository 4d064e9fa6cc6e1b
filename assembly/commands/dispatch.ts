/**
 * Validates and authorizes one request, then dispatches it to its command. The checks run in the
 * order in which `docs/internals/formats.md` lists their statuses.
 */
import { COUNTER_GET_ERROR, COUNTER_UNKNOWN, count } from "../base/counters";
import { CLEAR_TARGETS, databaseOf } from "../base/database";
import { tierMinBytes } from "../base/layout";
import {
  COMMAND_CLEAR, COMMAND_DELETE, COMMAND_GET, COMMAND_INCR, COMMAND_MERGE, COMMAND_NONE,
  COMMAND_PING, COMMAND_SCAN, COMMAND_SET, COMMAND_TOUCH, PERMISSION_PEER, PERMISSION_REMOTE,
  authorize,
} from "../base/permissions";
import {
  followingDatabases, isFollowing, isReadOnlyDatabase, readOnlyDatabases, readOnlyStatus,
} from "../base/readOnly";
import {
  ENCODING_GZIP, FLAG_BASE, FLAG_CURSOR, FLAG_DELTA, FLAG_DIGEST, FLAG_EDIT_RECORD, FLAG_EVICT,
  FLAG_EXPIRY, FLAG_FINGERPRINT, FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_INITIAL, FLAG_INSPECT,
  FLAG_KEEP_TTL, FLAG_LIMIT, FLAG_LOCATION, FLAG_NO_VALUE, FLAG_OFFER, FLAG_PEEK, FLAG_RANK,
  FLAG_RETURN_OLD, FLAG_TOMBSTONE, FLAG_TTL, FLAG_USAGE, FLAG_VERSION, FLAG_WITH_EXPIRY,
  FLAG_WITH_LEASES, FLAG_WITH_META, FLAG_WITH_RANK, OP_CLEAR, OP_DELETE, OP_DROP_STUB, OP_FILL,
  OP_GET, OP_HELLO, OP_INCR, OP_LEASE, OP_LOCATE, OP_MERGE, OP_PING, OP_PROMOTE, OP_PURGE, OP_SCAN,
  OP_SET, OP_TOUCH, PART_HEADER_BYTES, SCAN_LIMIT_MAX, STATUS_BAD_NAMESPACE, STATUS_BAD_REQUEST,
  STATUS_FORBIDDEN, STATUS_NO_MASTER, STATUS_OK, STATUS_READ_ONLY, STATUS_TIMEOUT,
  STATUS_UNAVAILABLE, STATUS_UNSUPPORTED, TYPE_SIBLINGS, TYPE_TAGGED,
} from "../base/wire";
import { hasExpiryHorizon, setSeesRetained } from "../memory/expiryHorizon";
import { isSampled, sampleWrite } from "../memory/keySample";
import { hasMasterLease, isMasterOnly } from "../memory/masterLease";
import { isCollection, isPart } from "../memory/packed";
import { isDurable } from "../memory/quota";
import { CLEAR_VERSION_MAX, VERSION_MAX, nowMs } from "../memory/version";
import { withheldVersion } from "../memory/withholding";
import { isApplyingBatch } from "../table/consistentCut";
import { EDIT_HEADER_BYTES, RENEWAL_BYTES, isFeedEnabled, setOrigin } from "../table/feed";
import { awaitUnlocked, beginClear, beginKeyWrite, endKeyWrite, lockOf } from "../table/keyLocks";
import { clear } from "./clear";
import { remove } from "./delete";
import { get, offer, readNotice } from "./get";
import { incr } from "./incr";
import { fill, lease } from "./lease";
import { mayBeLate, merge, mergeLate } from "./merge";
import { mayMiss, removeIfMissed } from "./missedWrite";
import { ping } from "./ping";
import { purge, purgeBeforeMerge } from "./purge";
import { readPart } from "./readPart";
import {
  deadlineMs, field, flags, has, isExpiryValid, keyAt, keyLength, kind, level, namespace_,
  reservedByte, valueLength,
} from "./request";
import { DEFERRED, DONE, LOCKED, respondStatus } from "./response";
import { scan } from "./scan";
import { set } from "./set";
import { beginTagCheck, endTagCheck } from "./tagCheck";
import { STUB_REQUEST_PREFIX, dropStub, locate, promote } from "./tier";
import { touch } from "./touch";
import { current, lookUp } from "./write";
import { writePart } from "./writePart";

/** Less than the 1.5 s for which the lease of a node outlasts the start of its freeze. */
const FORWARDED_WAIT_MS: u32 = 1000;

const GET_FLAGS: u32 = FLAG_WITH_META | FLAG_WITH_EXPIRY | FLAG_NO_VALUE | FLAG_PEEK | FLAG_VERSION
  | FLAG_CURSOR | FLAG_INSPECT | FLAG_USAGE | FLAG_OFFER | FLAG_FINGERPRINT;
const OFFER_FLAGS: u32 = FLAG_PEEK | FLAG_OFFER | FLAG_FINGERPRINT;
const WALK_FLAGS: u32 = FLAG_PEEK | FLAG_CURSOR | FLAG_LIMIT;
const SET_FLAGS: u32 = FLAG_TTL | FLAG_EXPIRY | FLAG_VERSION | FLAG_IF_ABSENT | FLAG_IF_PRESENT
  | FLAG_KEEP_TTL | FLAG_RETURN_OLD | FLAG_WITH_META;
const DELETE_FLAGS: u32 = FLAG_VERSION | FLAG_RETURN_OLD | FLAG_WITH_META | FLAG_IF_PRESENT;
const TOUCH_FLAGS: u32 = FLAG_TTL | FLAG_EXPIRY | FLAG_VERSION | FLAG_WITH_META | FLAG_RETURN_OLD;
const INCR_FLAGS: u32 = FLAG_DELTA | FLAG_INITIAL | FLAG_TTL | FLAG_EXPIRY | FLAG_IF_PRESENT
  | FLAG_WITH_META;
const MERGE_FLAGS: u32 = FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE | FLAG_LOCATION
  | FLAG_NO_VALUE | FLAG_CURSOR | FLAG_EDIT_RECORD | FLAG_RANK | FLAG_BASE | FLAG_DIGEST;
const EDIT_RECORD_FLAGS: u32 = FLAG_VERSION | FLAG_EXPIRY | FLAG_EDIT_RECORD;
const SET_PART_FLAGS: u32 = FLAG_TTL | FLAG_EXPIRY | FLAG_IF_ABSENT | FLAG_WITH_META;
const TIER_FLAGS: u32 = FLAG_VERSION | FLAG_LOCATION;
const LEASE_FLAGS: u32 = FLAG_TTL | FLAG_VERSION | FLAG_IF_PRESENT;
const FILL_FLAGS: u32 = FLAG_TTL | FLAG_EXPIRY | FLAG_VERSION | FLAG_NO_VALUE;
const SCAN_FLAGS: u32 = FLAG_CURSOR | FLAG_LIMIT | FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY
  | FLAG_WITH_RANK | FLAG_WITH_LEASES;
const CONDITION_FLAGS: u32 = FLAG_VERSION | FLAG_IF_ABSENT | FLAG_IF_PRESENT | FLAG_KEEP_TTL;
/** The highest consistency level. The coordinator enforces levels; the core only validates them. */
export const LEVEL_MAX: u32 = 3;
/** The highest kind of an uncompressed plain value: type 0 and ENCODING_CUSTOM. */
export const KIND_MAX: u32 = 5;

@inline
function flagsFor(op: u32): u32 {
  switch (op) {
    case OP_GET: return GET_FLAGS;
    case OP_SET: return SET_FLAGS;
    case OP_DELETE: return DELETE_FLAGS;
    case OP_TOUCH: return TOUCH_FLAGS;
    case OP_INCR: return INCR_FLAGS;
    case OP_MERGE: return MERGE_FLAGS;
    case OP_SCAN: return SCAN_FLAGS;
    case OP_CLEAR: return FLAG_VERSION;
    case OP_PURGE: return FLAG_VERSION | FLAG_IF_ABSENT | FLAG_EVICT;
    case OP_LEASE: return LEASE_FLAGS;
    case OP_FILL: return FILL_FLAGS;
    default: return isTierOperation(op) ? TIER_FLAGS : 0;
  }
}

@inline
function commandFor(op: u32): u32 {
  switch (op) {
    case OP_GET: return COMMAND_GET;
    case OP_SET:
    case OP_LEASE:
    case OP_FILL: return COMMAND_SET;
    case OP_DELETE: return COMMAND_DELETE;
    case OP_TOUCH: return COMMAND_TOUCH;
    case OP_INCR: return COMMAND_INCR;
    case OP_MERGE:
    case OP_PURGE: return COMMAND_MERGE;
    case OP_SCAN: return COMMAND_SCAN;
    case OP_CLEAR: return COMMAND_CLEAR;
    case OP_PING: return COMMAND_PING;
    default: return isTierOperation(op) ? COMMAND_MERGE : COMMAND_NONE;
  }
}

@inline
export function hasKey(op: u32): bool {
  return op - OP_GET <= OP_MERGE - OP_GET || isLeaseFillOrPurge(op) || isTierOperation(op);
}

@inline
function isLeaseFillOrPurge(op: u32): bool {
  return op - OP_LEASE <= OP_PURGE - OP_LEASE;
}

@inline
function isTierOperation(op: u32): bool {
  return op - OP_LOCATE <= OP_DROP_STUB - OP_LOCATE;
}

/** Runs the request parsed by `readRequest` with the given permissions. */
export function dispatch(op: u32, hash: u64, permissions: u32, arrivalMs: u32): u32 {
  const status = validate(op, permissions, arrivalMs);
  if (status != STATUS_OK) return reject(op, status);
  if (!awaitCommits(op, hash)) return LOCKED;
  setSeesRetained((hasExpiryHorizon() || withheldVersion != 0) && isForCopy(op));
  beginTagCheck(arrivalMs);
  const outcome = mayMiss(op) ? runOrRemove(op, hash, permissions) : run(op, hash, permissions);
  endTagCheck();
  setSeesRetained(false);
  endKeyWrite();
  if (isSampled(hash) && outcome == DONE) sampleResult(op, hash);
  return outcome;
}

/** The delete comes first, because a request that has responded cannot be deferred. */
function runOrRemove(op: u32, hash: u64, permissions: u32): u32 {
  if (!removeIfMissed(hash)) return DEFERRED;
  const wasAlive = current != 0;
  const outcome = run(op, hash, permissions);
  // Another lane may have evicted the value between the two lookups.
  if (wasAlive && current == 0) removeIfMissed(hash);
  return outcome;
}

/**
 * Whether the request applies, copies or compares stored items. Other peeks read for a client or
 * list keys for an operator.
 */
function isForCopy(op: u32): bool {
  if (!has(FLAG_PEEK)) return op == OP_MERGE || op == OP_PURGE;
  return !has(op == OP_SCAN ? FLAG_WITH_META : FLAG_VERSION | FLAG_INSPECT);
}

/** Returns false if another lane's commit keeps the request from running. */
@inline
function awaitCommits(op: u32, hash: u64): bool {
  if (op == OP_GET) return awaitUnlocked(lockOf(hash));
  return hasKey(op) ? beginKeyWrite(lockOf(hash)) : op != OP_CLEAR || beginClear();
}

/**
 * Samples the state in which a write has left its key. A delete counts even if the key was absent,
 * since a larger cache may have it. A lease only announces the write that follows a miss.
 */
function sampleResult(op: u32, hash: u64): void {
  if (!hasKey(op) || !isWrite(op) || op == OP_LEASE) return;
  lookUp(hash, keyAt, keyLength);
  const mayDelete = op == OP_DELETE || op == OP_MERGE || op == OP_PURGE;
  if (current != 0 || mayDelete) sampleWrite(hash, keyAt, keyLength, current);
}

@inline
function run(op: u32, hash: u64, permissions: u32): u32 {
  if (isPart(kind()) && op != OP_MERGE) return op == OP_GET ? readPart(hash) : writePart(hash);
  switch (op) {
    case OP_GET:
      return has(FLAG_USAGE) ? readNotice(hash) : has(FLAG_OFFER) ? offer(hash) : get(hash);
    case OP_SET: return set(hash, permissions);
    case OP_DELETE: return remove(hash);
    case OP_TOUCH: return touch(hash);
    case OP_INCR: return incr(hash);
    case OP_MERGE:
    case OP_PURGE: return runRecord(op, hash, permissions);
    case OP_SCAN: return scan();
    case OP_CLEAR: return isReplayedClear(op) ? runRecord(op, hash, permissions) : clear();
    case OP_LEASE: return lease(hash);
    case OP_FILL: return fill(hash);
    default: return isTierOperation(op) ? runTierOperation(op, hash) : ping();
  }
}

function runTierOperation(op: u32, hash: u64): u32 {
  if (op == OP_LOCATE) return locate(hash);
  return op == OP_PROMOTE ? promote(hash) : dropStub(hash);
}

/** Runs a merge, purge or replayed clear. Its feed record is marked if it came from a peer. */
function runRecord(op: u32, hash: u64, permissions: u32): u32 {
  // Replication would take the record of a purge for an empty value.
  setOrigin(PERMISSION_PEER);
  const isFeedFull = op == OP_MERGE && !purgeBeforeMerge(hash);
  if (op != OP_PURGE) setOrigin(permissions & PERMISSION_PEER);
  const outcome = isFeedFull ? DEFERRED : op != OP_MERGE ? (op == OP_PURGE ? purge(hash) : clear())
    : mayBeLate(permissions) ? mergeLate(hash) : merge(hash);
  setOrigin(0);
  return outcome;
}

/** Returns the status to reject the request with, or STATUS_OK. */
function validate(op: u32, permissions: u32, arrivalMs: u32): u32 {
  const command = commandFor(op);
  if (command == COMMAND_NONE) return op == OP_HELLO ? STATUS_BAD_REQUEST : STATUS_UNSUPPORTED;
  if (isTierOperation(op) && !isOwn(permissions)) return STATUS_UNSUPPORTED;
  if (level() > LEVEL_MAX) return STATUS_UNSUPPORTED;
  if (namespace_() != 0) return STATUS_BAD_NAMESPACE;
  if ((flags & ~flagsFor(op)) != 0 || reservedByte() != 0 || !isKindValid(op, permissions)) {
    return STATUS_BAD_REQUEST;
  }
  if (!hasKey(op) ? !isKeylessValid(op) : !isKeyedValid(op)) return STATUS_BAD_REQUEST;
  // Disk locations, ranks and bases are local to a node, so only the node itself may use them.
  const isLocal = (op == OP_MERGE && has(FLAG_LOCATION | FLAG_RANK | FLAG_BASE | FLAG_DIGEST))
    || (op == OP_SCAN && has(FLAG_WITH_RANK));
  if (isLocal && !isOwn(permissions)) return STATUS_BAD_REQUEST;
  if (!authorize(permissions, command)) return STATUS_FORBIDDEN;
  if (isInternal(op) && !authorize(permissions, COMMAND_MERGE)) {
    return STATUS_FORBIDDEN;
  }
  if (readOnlyStatus != STATUS_OK && isWrite(op) && !isApplyingBatch) return readOnlyStatus;
  if (isPastDeadline(deadlineMs(), arrivalMs)) return STATUS_TIMEOUT;
  if (!hasMasterLease() && (needsMasterLease(op) || mayBeRepeated(op, permissions, arrivalMs))) {
    return STATUS_NO_MASTER;
  }
  if (readOnlyDatabases() != 0 && isNewWriteToReadOnly(op, permissions)) return STATUS_UNAVAILABLE;
  return (followingDatabases() | (permissions & PERMISSION_REMOTE)) != 0
    ? checkRegion(op, permissions) : STATUS_OK;
}

/** Only one region writes a durable database: this one, or the one that the database follows. */
function checkRegion(op: u32, permissions: u32): u32 {
  if (!isWrite(op) || op == OP_CLEAR || op == OP_PURGE || isApplyingBatch) return STATUS_OK;
  const database = databaseOf(keyAt, keyLength);
  if (isFollowing(database)) return op == OP_MERGE ? STATUS_OK : STATUS_READ_ONLY;
  const isRemote = (permissions & PERMISSION_REMOTE) != 0;
  return isRemote && isDurable(database) ? STATUS_FORBIDDEN : STATUS_OK;
}

/**
 * Replication goes on, so that it does not stall for other databases. That of a durable database
 * comes in batches, and any other merge into it is a new write, from a restore or a remote cluster.
 */
function isNewWriteToReadOnly(op: u32, permissions: u32): bool {
  if (!isWrite(op) || op == OP_CLEAR || op == OP_PURGE || isApplyingBatch) return false;
  const database = databaseOf(keyAt, keyLength);
  const isReplicated = op == OP_MERGE && !isOwn(permissions) && !isDurable(database);
  return !isReplicated && isReadOnlyDatabase(database);
}

/**
 * Agrees with `isReadModifyWrite` of `src/protocol/commands.ts`. The condition of a SET of siblings
 * guards only against other threads: the results of several nodes are joined.
 */
function needsMasterLease(op: u32): bool {
  if (op == OP_TOUCH || op == OP_INCR || op == OP_LEASE || op == OP_FILL) return true;
  if (op != OP_SET && op != OP_DELETE) return false;
  return (has(CONDITION_FLAGS) && kind() != TYPE_SIBLINGS)
    || isMasterOnly(databaseOf(keyAt, keyLength));
}

/**
 * Whether a peer's blind write has waited through a freeze of this thread. Once the lease has
 * ended, that peer may have repeated the write at another owner and sent later ones, which this
 * attempt would replace.
 */
function mayBeRepeated(op: u32, permissions: u32, arrivalMs: u32): bool {
  const isForwarded = (permissions & PERMISSION_PEER) != 0 && (op == OP_SET || op == OP_DELETE);
  return isForwarded && isPastDeadline(FORWARDED_WAIT_MS, arrivalMs);
}

/** Whether the request is from the node itself. */
@inline
function isOwn(permissions: u32): bool {
  return (permissions & (PERMISSION_PEER | (1 << COMMAND_MERGE))) == 1 << COMMAND_MERGE;
}

/**
 * Only the node itself may SET siblings and collections, whose format it relies on. A peer may not,
 * because it forwards the requests of clients with its own permissions.
 */
@inline
function isKindValid(op: u32, permissions: u32): bool {
  if (kind() <= KIND_MAX) return true;
  if (op == OP_CLEAR) return kind() < CLEAR_TARGETS;
  if ((kind() ^ ENCODING_GZIP) <= KIND_MAX) return op == OP_SET || op == OP_FILL || op == OP_MERGE;
  if (kind() == TYPE_TAGGED) return op == OP_GET || op == OP_MERGE || commandFor(op) == COMMAND_SET;
  if (isPart(kind())) return isPartValid(op);
  if (kind() != TYPE_SIBLINGS && !isCollection(kind())) return false;
  return op == OP_GET || op == OP_MERGE || (op == OP_SET && isOwn(permissions));
}

/** Anyone may SET a part, because its elements are checked. */
function isPartValid(op: u32): bool {
  if (op == OP_GET) return flags == (FLAG_PEEK | FLAG_CURSOR | FLAG_WITH_META | FLAG_WITH_EXPIRY);
  if ((op != OP_SET && op != OP_MERGE) || valueLength < PART_HEADER_BYTES) return false;
  return (flags & ~(op == OP_SET ? SET_PART_FLAGS : FLAG_VERSION | FLAG_EXPIRY)) == 0;
}

/** Whether a request has waited past its deadline (0 = none). */
@inline
export function isPastDeadline(deadlineMs: u32, arrivalMs: u32): bool {
  return waitedMs(arrivalMs) > select<i32>(deadlineMs, i32.MAX_VALUE, deadlineMs != 0);
}

/** How long a request has waited; negative if the clock has gone back since. */
@inline
export function waitedMs(arrivalMs: u32): i32 {
  return i32(u32(nowMs) - arrivalMs);
}

/** Whether the request is a write that the data log must record. */
@inline
function isWrite(op: u32): bool {
  // A merge with a location refers to a record that is already in the data log.
  return (op >= OP_SET && op <= OP_MERGE && !has(FLAG_LOCATION)) || op == OP_CLEAR
    || isLeaseFillOrPurge(op);
}

/** Whether the request replays a clear made elsewhere. */
@inline
function isReplayedClear(op: u32): bool {
  return op == OP_CLEAR && has(FLAG_VERSION);
}

/** Whether the request is reserved for the data log and peers, and so needs MERGE permission. */
@inline
function isInternal(op: u32): bool {
  return isReplayedClear(op) || has(FLAG_PEEK);
}

/** PING has a body and no key, SCAN a prefix or a body, CLEAR nothing but a version. */
@inline
function isKeylessValid(op: u32): bool {
  if (op == OP_PING) return keyLength == 0;
  if (isReplayedClear(op) && field(FLAG_VERSION) > CLEAR_VERSION_MAX) return false;
  if (op == OP_SCAN && has(FLAG_WITH_META) && !has(FLAG_PEEK)) return false;
  if (op == OP_SCAN && has(FLAG_WITH_EXPIRY | FLAG_WITH_RANK) && !has(FLAG_WITH_META)) return false;
  if (op == OP_SCAN && has(FLAG_LIMIT)) {
    const limit = field(FLAG_LIMIT);
    if (limit == 0 || limit > u64(SCAN_LIMIT_MAX)) return false;
  }
  if (op == OP_SCAN && valueLength != 0) return flags == WALK_FLAGS && keyLength == 0;
  return valueLength == 0 && (op == OP_SCAN || keyLength == 0);
}

@inline
function isKeyedValid(op: u32): bool {
  if (keyLength == 0) return false;
  // The version in a PEEK is used only for routing.
  if (op == OP_GET) {
    if (has(FLAG_USAGE) && flags != (FLAG_USAGE | FLAG_PEEK)) return false;
    if (has(FLAG_OFFER | FLAG_FINGERPRINT) && flags != OFFER_FLAGS) return false;
    return valueLength == 0 && (has(FLAG_PEEK) || !has(FLAG_VERSION | FLAG_CURSOR));
  }
  if (isTierOperation(op)) {
    return tierMinBytes != 0 && flags == TIER_FLAGS && (op == OP_PROMOTE || valueLength == 0);
  }
  if (!isExpiryValid(op == OP_MERGE)) return false;
  if (op == OP_FILL) return has(FLAG_VERSION) && !(has(FLAG_NO_VALUE) && valueLength != 0);
  if (op != OP_SET && op != OP_MERGE && valueLength != 0) return false;
  if (op == OP_LEASE) return has(FLAG_TTL);
  if (op == OP_PURGE) return has(FLAG_VERSION);
  if (has(FLAG_KEEP_TTL) && has(FLAG_TTL | FLAG_EXPIRY)) return false;
  return !(has(FLAG_IF_ABSENT) && has(FLAG_IF_PRESENT | FLAG_VERSION))
    && (op != OP_MERGE || isMergeValid());
}

/** A record has a version, and a tombstone has no value. */
@inline
function isMergeValid(): bool {
  // Only recovery, which has no feed, may store a value without a record of its version.
  if (has(FLAG_BASE | FLAG_DIGEST) && (isFeedEnabled || has(FLAG_TOMBSTONE))) return false;
  return has(FLAG_VERSION) && field(FLAG_VERSION) <= VERSION_MAX
    && !(has(FLAG_TOMBSTONE) && valueLength != 0)
    && (has(FLAG_EDIT_RECORD) ? isEditRecordValid() : isLocationValid());
}

@inline
function isEditRecordValid(): bool {
  const others = flags & ~EDIT_RECORD_FLAGS;
  if (valueLength != RENEWAL_BYTES) {
    return others == 0 && isCollection(kind()) && valueLength >= EDIT_HEADER_BYTES;
  }
  return (others & ~FLAG_NO_VALUE) == 0 && kind() != TYPE_SIBLINGS && !isPart(kind());
}

/** With a disk tier, a record may carry its location, and then only a description of its value. */
@inline
function isLocationValid(): bool {
  if (!has(FLAG_LOCATION)) return !has(FLAG_NO_VALUE);
  if (tierMinBytes == 0 || (has(FLAG_NO_VALUE) && has(FLAG_TOMBSTONE))) return false;
  return !has(FLAG_NO_VALUE) || valueLength >= STUB_REQUEST_PREFIX;
}

/** Responds with an error status and counts it. */
export function reject(op: u32, status: u32): u32 {
  const command = commandFor(op);
  count(command == COMMAND_NONE ? COUNTER_UNKNOWN : COUNTER_GET_ERROR + command * 3);
  return respondStatus(status);
}
