/**
 * Writes responses directly into the outbox, grouped into messages:
 *
 *   0 connection u32 | 4 length u32 | 8 close code u32 | 12 summary | 48 responses, padded to 8
 *
 * Consecutive responses to one connection share a message of up to MESSAGE_BYTES_MAX.
 */
import { count } from "../base/counters";
import { outboxAt_, outboxBytes_ } from "../base/layout";
import {
  FIELD_BYTES, FLAG_PEEK, FLAG_WITH_EXPIRY, MESSAGE_BYTES_MAX, OP_GET, RESPONSE_CURSOR,
  RESPONSE_EXPIRY, RESPONSE_HAS_VALUE, RESPONSE_HEADER_BYTES, RESPONSE_TAGGED, RESPONSE_TTL,
  RESPONSE_VERSION, STATUS_EXISTS, STATUS_OK, STATUS_TOO_LARGE, TYPE_TAGGED,
} from "../base/wire";
import { itemExpiryMs, itemKind, itemVersion, renewedDigest } from "../memory/item";
import { copyValue, valueLength } from "../memory/itemStatus";
import { recordedDigest } from "../memory/renewal";
import {
  hasTags, innerAt, innerKind, innerLength, parseTaggedItem, staleMs,
} from "../memory/taggedValue";
import { headDigest, isOversized } from "../memory/treeNode";
import { nowMs } from "../memory/version";
import { clearSummary } from "./messageSummary";
import { has, isOfRecord, opcode, requestId } from "./request";

/* The outcomes of running a command. */
/** The command ran and wrote its response. */
export const DONE: u32 = 0;
/** No memory or no space in the feed. Nothing was changed; retry later. */
export const DEFERRED: u32 = 1;
/** Needs a stub's value and queued a read (`pendingReads.ts`). Nothing was changed; retry later. */
export const ON_DISK: u32 = 2;
/** Has taken a step of a long task, and changed no value. Retry after other connections. */
export const UNFINISHED: u32 = 3;
/** Another lane is committing the key (`keyLocks.ts`). Nothing was changed; retry later. */
export const LOCKED: u32 = 4;
/** The host has taken the request, and will have it run again (`tagCheck.ts`). */
export const HELD: u32 = 5;

export const MESSAGE_HEADER_BYTES: u32 = 48;
const MESSAGE_LENGTH: u32 = 4;
const MESSAGE_CLOSE: u32 = 8;
const SCRATCH_GAP_BYTES: u32 = 160;
const FIELDS: u32 = RESPONSE_VERSION | RESPONSE_TTL | RESPONSE_CURSOR | RESPONSE_EXPIRY;

/** The write position in the outbox. */
let next: u32 = 0;
/** The open message (0 = none) and its connection. */
export let currentMessage: u32 = 0;
let messageConnection: u32 = 0;
/** The offset the open message may grow to; below `next` if no message is open. */
let messageLimit: u32 = 0;
/** The connection of the current request. */
export let currentConnection: u32 = 0;
/** The status that `respond` was last given, or NO_STATUS. */
let lastStatus: u32 = 0;
const NO_STATUS: u32 = 0xff;
/** The tagged entry that is valid for the current request, and stands for its inner value, or 0. */
export let validItem: u32 = 0;

@inline
export function setValidItem(item: u32): void {
  validItem = item;
}

/** The first `reserved` bytes are kept free of responses and of scratch space. */
export function openOutbox(reserved: u32 = 0): void {
  next = outboxAt_ + reserved;
  currentMessage = 0;
  messageLimit = next - 1;
}

@inline
export function responseBytes(): u32 {
  return next - outboxAt_;
}

@inline
export function outboxFull(): bool {
  return responseBytes() >= MESSAGE_BYTES_MAX;
}

/** Scratch space in the outbox, past any headers that the next response can need. */
@inline
export function scratchAt(): u32 {
  return next + SCRATCH_GAP_BYTES;
}

@inline
export function setConnection(to: u32): void {
  currentConnection = to;
}

/** Returns the status of the latest `respond`, once. It is NO_STATUS if it named a tagged entry. */
@inline
export function takeStatus(): u32 {
  const status = lastStatus;
  lastStatus = NO_STATUS;
  return status;
}

/** Completes the open message; returns the end of the outbox. */
export function closeMessage(): u32 {
  if (currentMessage != 0) {
    store<u32>(currentMessage, next - currentMessage - MESSAGE_HEADER_BYTES, MESSAGE_LENGTH);
    next = (next + 7) & ~7;
    currentMessage = 0;
    messageLimit = next - 1;
  }
  return next;
}

/** Ensures that the open message belongs to the current connection and has space. */
@inline
function openMessage(bytes: u32): void {
  if ((u32(i32(messageLimit - next) < i32(bytes)) | (messageConnection ^ currentConnection)) != 0) {
    beginMessage();
  }
}

function beginMessage(): void {
  closeMessage();
  currentMessage = next;
  messageConnection = currentConnection;
  store<u32>(currentMessage, currentConnection);
  store<u32>(currentMessage, 0, MESSAGE_CLOSE);
  clearSummary(currentMessage);
  next += MESSAGE_HEADER_BYTES;
  messageLimit = next + MESSAGE_BYTES_MAX;
}

/** Tells the host to close the connection with `code` after sending the responses so far. */
export function requestClose(code: u32): void {
  openMessage(0);
  store<u32>(currentMessage, code, MESSAGE_CLOSE);
  closeMessage();
}

/**
 * Writes a response header and returns the offset of its fields and body. The caller must write
 * exactly the fields selected by `flags`, then `bodyBytes` of body.
 */
export function respond(status: u32, flags: u32, kind: u32, bodyBytes: u32): u32 {
  lastStatus = select<u32>(NO_STATUS, status, kind == TYPE_TAGGED);
  return respondTo(requestId(), opcode(), status, flags, kind, bodyBytes);
}

/** Like `respond`, for a request that has not been parsed by `readRequest`. */
@inline
export function respondTo(
  id: u32, op: u32, status: u32, flags: u32, kind: u32, bodyBytes: u32,
): u32 {
  const bytes = RESPONSE_HEADER_BYTES + popcnt<u32>(flags & FIELDS) * FIELD_BYTES + bodyBytes;
  assert(responseBytes() + bytes + 2 * MESSAGE_HEADER_BYTES <= outboxBytes_);
  openMessage(bytes);
  const at = next;
  store<u32>(at, bytes);
  store<u32>(at, id, 4);
  store<u32>(at, status | (flags << 8) | (kind << 16) | (op << 24), 8);
  next = at + bytes;
  return at + RESPONSE_HEADER_BYTES;
}

/** Returns DONE, as do the following functions that write a whole response. */
@inline
export function respondStatus(status: u32): u32 {
  respond(status, 0, 0, 0);
  return DONE;
}

/** Responds with `status` alone, unless a record has been merged, and counts that in `counter`. */
export function finishWith(counter: u32, status: u32): u32 {
  count(counter);
  if (isOfRecord() && (status == STATUS_OK || status == STATUS_EXISTS)) return DONE;
  return respondStatus(status);
}

@inline
function metaFlags(item: u32): u32 {
  if (itemExpiryMs(item) == 0) return RESPONSE_VERSION;
  const expiry = has(FLAG_WITH_EXPIRY) && opcode() == OP_GET ? RESPONSE_EXPIRY : 0;
  return RESPONSE_VERSION | RESPONSE_TTL | expiry;
}

/** Writes the fields of `item` that `flags` selects at `at`; returns the offset after them. */
function writeMeta(at: u32, item: u32, flags: u32): u32 {
  if (flags & RESPONSE_VERSION) {
    store<u64>(at, itemVersion(item));
    at += FIELD_BYTES;
  }
  if (flags & RESPONSE_TTL) {
    const expiry = itemExpiryMs(item);
    store<u64>(at, expiry > nowMs ? expiry - nowMs : 0);
    at += FIELD_BYTES;
  }
  if (flags & RESPONSE_EXPIRY) {
    store<u64>(at, itemExpiryMs(item));
    at += FIELD_BYTES;
  }
  return at;
}

/** Responds with the value of `item`, plus its version and TTL if `meta`. */
export function respondValue(status: u32, item: u32, meta: bool): u32 {
  return isOversized(item) ? respondOversized(item) : respondWrite(status, item, meta, item);
}

/** A peer gets the item's metadata, and the digest that an edit record must name. */
function respondOversized(head: u32): u32 {
  if (!has(FLAG_PEEK)) return respondStatus(STATUS_TOO_LARGE);
  const flags = metaFlags(head);
  const at = respond(STATUS_TOO_LARGE, flags, itemKind(head), 4);
  store<u32>(writeMeta(at, head, flags), recordedDigest(headDigest(head)));
  return DONE;
}

/** Responds with the metadata of a renewed item, and its digest in place of the value. */
export function respondRenewal(item: u32): u32 {
  const flags = metaFlags(item);
  const at = respond(STATUS_OK, flags, itemKind(item), 4);
  store<u32>(writeMeta(at, item, flags), renewedDigest(item));
  return DONE;
}

/** Responds with the plain value of `item`, and `cursor` as the only field. */
export function respondWithCursor(item: u32, cursor: u64): u32 {
  const length = valueLength(item);
  const at = respond(STATUS_OK, RESPONSE_HAS_VALUE | RESPONSE_CURSOR, itemKind(item), length);
  store<u64>(at, cursor);
  copyValue(at + FIELD_BYTES, item, length);
  return DONE;
}

/** Responds with the version and TTL of `item`, without its value. */
export function respondMeta(status: u32, item: u32): u32 {
  const flags = metaFlags(item) | (item == validItem ? RESPONSE_TAGGED : 0);
  writeMeta(respond(status, flags, itemKind(item), 0), item, flags);
  return DONE;
}

/**
 * Responds to a write, with the metadata of `subject` if `meta` and the value of `old` unless 0.
 */
export function respondWrite(status: u32, subject: u32, meta: bool, old: u32): u32 {
  let flags: u32 = meta && subject != 0 ? metaFlags(subject) : 0;
  if (old == 0) {
    const at = respond(status, flags, 0, 0);
    if (flags != 0) writeMeta(at, subject, flags);
    return DONE;
  }
  flags |= RESPONSE_HAS_VALUE;
  if (old == validItem) return respondInner(status, subject, flags);
  const length = valueLength(old);
  const at = respond(status, flags, itemKind(old), length);
  copyValue(writeMeta(at, subject, flags), old, length);
  return DONE;
}

/** With its metadata, a GET also gets the entry's stale period, in CURSOR. */
function respondInner(status: u32, subject: u32, flags: u32): u32 {
  parseTaggedItem(validItem, scratchAt());
  const hasPeriod = staleMs != 0 && opcode() == OP_GET && (flags & RESPONSE_VERSION) != 0;
  const extra = (hasPeriod ? RESPONSE_CURSOR : 0) | (hasTags ? RESPONSE_TAGGED : 0);
  const at = writeMeta(respond(status, flags | extra, innerKind, innerLength), subject, flags);
  if (hasPeriod) store<u64>(at, staleMs);
  memory.copy(hasPeriod ? at + FIELD_BYTES : at, innerAt(), innerLength);
  return DONE;
}
