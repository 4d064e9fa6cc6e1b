/** The commands on strings, except counters. A plain item of any encoding reads as its data. */
import { copyVectors } from "../../base/bytes";
import { ENCODING_GZIP, ENCODING_RAW } from "../../base/wire";
import { nowMs } from "../../memory/version";
import { EVENTS_GENERIC } from "../../table/events";
import { scratchAt } from "../../commands/response";
import {
  SYNTAX_ERROR, equalsArgument, integerArgument, integerAtLeast, optionBit,
} from "../arguments";
import { chargeBytes, workspace } from "../context";
import { nameEvent, notify } from "../events";
import {
  NO_MISS, READ, WRITE, WRONG_TYPE, exists, expire, expiryMs, isPatchable, notifyExpiry, open, put,
  putPatch, remove, selectKey,
} from "../keyspace";
import { valueBytesLimit } from "../limits";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { fail, replyArray, replyBulk, replyInteger, replyNull, replyOk } from "../reply";
import {
  openString, replyString, stringKind, stringLength, stringPart, stringValue, updateString,
  viewAsString,
} from "../stringValue";
import {
  ADDS, ALL_KEYS, AS_DELETE, AS_TOUCH, COUNTED_KEYS_WITH_VALUES, IS_BLIND, KEYS_WITH_VALUES,
  LOOKS_UP, ONE_KEY, OPENS_ONCE, READS, SPLITS, WRITES, beginGroup, command, failArity,
} from "../table";
import { W_TEXT } from "../workspace";
import { EX, PX, TIME_OPTIONS, parseExpiry } from "./expiry";

@external("env", "digest")
declare function xxh3(at: u32, length: u32): u64;

const DIGEST_DIGITS: u32 = 16;
const INVALID_KEY_COUNT = "ERR invalid numkeys value";

/** Each option has the bit of its position. The first four are those of `expiry.ts`. */
const OPTIONS = "EX PX EXAT PXAT NX XX GET KEEPTTL PERSIST IFEQ IFNE IFDEQ IFDNE";
const NX: u32 = 1 << 4;
const XX: u32 = 1 << 5;
const GET: u32 = 1 << 6;
const KEEPTTL: u32 = 1 << 7;
const PERSIST: u32 = 1 << 8;
const IFEQ: u32 = 1 << 9;
const IFNE: u32 = 1 << 10;
const IFDEQ: u32 = 1 << 11;
const COMPARISONS: u32 = 15 << 9;

/** Set by `parseOptions`: their bits, and the arguments with the time and the compared value. */
let options: u32 = 0;
let timeArgument: u32 = 0;
let operand: u32 = 0;

/** Fails unless a string may have this length. */
export function checkLength(bytes: u64): u32 {
  if (bytes > valueBytesLimit()) {
    fail("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  return u32(bytes);
}

/** Set by `editableString`: the bytes that are in scratch space, and whether others are not. */
let editedFrom: u32 = 0;
let editedTo: u32 = 0;
export let isPatch: bool = false;

/**
 * Copies at least the bytes `[from, to)` of the open string to the same offsets in scratch space,
 * padded with zeros. `putEdited` stores them. A transaction copies no more than that of a string
 * that it has written before, or many small edits would take quadratic time.
 */
export function editableString(from: u32, to: u32): u32 {
  if (stringKind & ENCODING_GZIP) fail("WRONGTYPE A compressed value cannot be edited");
  const at = stringValue();
  const bytes = stringLength();
  isPatch = isPatchable(max<u32>(bytes, to));
  editedFrom = isPatch ? min<u32>(from, bytes) : 0;
  editedTo = isPatch ? to : max<u32>(bytes, to);
  chargeBytes(editedTo - editedFrom);
  const copied = min<u32>(bytes, editedTo) - editedFrom;
  if (at != scratchAt()) memory.copy(scratchAt() + editedFrom, at + editedFrom, copied);
  if (to > bytes) memory.fill(scratchAt() + bytes, 0, to - bytes);
  return scratchAt();
}

export function putEdited(): void {
  if (isPatch) putPatch(editedFrom, editedTo);
  else updateString(ENCODING_RAW, scratchAt(), editedTo);
}

function putArgument(n: u32, expiry: u64): void {
  nameEvent("set");
  put(ENCODING_RAW, argumentAt(n), argumentLength(n), expiry);
}

/** An option may be repeated, and its last argument counts, but it excludes its alternatives. */
function parseOptions(from: u32, allowed: u32): void {
  options = 0;
  for (let n = from; n < argumentCount; n++) {
    const option = optionBit(n, OPTIONS) & (allowed | TIME_OPTIONS);
    let excluded = NX | XX;
    if (option & (TIME_OPTIONS | KEEPTTL | PERSIST)) excluded = TIME_OPTIONS | KEEPTTL | PERSIST;
    // Redis accepts NX or XX after a comparison, but not before it.
    else if (option & COMPARISONS) excluded |= COMPARISONS;
    else if (option == GET) excluded = 0;
    if (option & TIME_OPTIONS) timeArgument = ++n;
    else if (option & COMPARISONS) operand = ++n;
    if (option == 0 || n == argumentCount || (options & excluded & ~option) != 0) {
      fail(SYNTAX_ERROR);
    }
    options |= option;
  }
}

/** The expiry that the options give, or 0. */
function givenExpiry(): u64 {
  return options & TIME_OPTIONS ? parseExpiry(timeArgument, options) : 0;
}

/** Writes the XXH3 hash of the open string in hexadecimal digits, and returns their offset. */
function digestOfValue(): u32 {
  chargeBytes(3 * stringLength());
  let hash = xxh3(stringValue(), stringLength());
  for (let n = DIGEST_DIGITS; n != 0; n--, hash >>= 4) {
    const digit = u32(hash) & 15;
    store<u8>(workspace + W_TEXT + n - 1, u8(digit + (digit < 10 ? 0x30 : 0x57)));
  }
  return workspace + W_TEXT;
}

/** Compares the open key with argument `n`. */
function satisfies(comparison: u32, n: u32): bool {
  const wantsEqual = (comparison & (IFEQ | IFDEQ)) != 0;
  if (!exists) return !wantsEqual;
  if (!viewAsString()) fail(WRONG_TYPE);
  if (comparison & (IFEQ | IFNE)) {
    const bytes = stringLength();
    return (bytes == argumentLength(n) && equalsArgument(n, stringValue(), bytes)) == wantsEqual;
  }
  if (argumentLength(n) != DIGEST_DIGITS) fail("ERR must be exactly 16 hexadecimal characters");
  const digits = digestOfValue();
  for (let i: u32 = 0; i < DIGEST_DIGITS; i++) {
    const byte = u32(load<u8>(argumentAt(n) + i));
    if ((byte >= 0x41 ? byte | 0x20 : byte) != u32(load<u8>(digits + i))) return !wantsEqual;
  }
  return wantsEqual;
}

function hasPresence(n: u32): bool {
  return (options & (NX | XX)) == 0 || open(n, WRITE) == ((options & XX) != 0);
}

/** Sets key `n` to argument `from`, with its expiry and tags if the options say so. */
function setString(n: u32, from: u32, expiry: u64): void {
  if ((options & KEEPTTL) == 0) selectKey(n, WRITE);
  else if (open(n, WRITE)) {
    nameEvent("set");
    updateString(ENCODING_RAW, argumentAt(from), argumentLength(from));
    return;
  }
  putArgument(from, expiry);
}

function get(): void {
  if (openString(1, READ)) replyString();
  else replyNull();
}

function set(): void {
  parseOptions(3, ~PERSIST);
  const expiry = givenExpiry();
  if (options & GET) get();
  let isSet = hasPresence(1);
  if (isSet && (options & COMPARISONS) != 0) {
    // Redis reads the key for the comparison only if it exists, so an absent one is no miss.
    open(1, READ | NO_MISS);
    isSet = satisfies(options, operand);
  }
  if (isSet) setString(1, 2, expiry);
  if (isSet && expiry != 0) notifyExpiry(expiry);
  if (options & GET) return;
  if (isSet) replyOk();
  else replyNull();
}

function setExpiring(unit: u32): void {
  const expiry = parseExpiry(2, unit);
  selectKey(1, WRITE);
  putArgument(3, expiry);
  notifyExpiry(expiry);
  replyOk();
}

function getSet(): void {
  get();
  putArgument(2, 0);
}

function getDel(): void {
  get();
  if (exists) remove();
}

function getEx(): void {
  parseOptions(2, PERSIST);
  get();
  if (exists && options != 0 && (options != PERSIST || expiryMs != 0)) expire(givenExpiry());
}

function delEx(): void {
  if (argumentCount != 2 && argumentCount != 4) failArity();
  let isRemoved = open(1, argumentCount == 4 ? READ : WRITE);
  if (isRemoved && argumentCount == 4) {
    if (!viewAsString()) fail("ERR Key should be of string type if conditions are specified");
    const comparison = optionBit(2, OPTIONS) & COMPARISONS;
    if (comparison == 0) fail("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    isRemoved = satisfies(comparison, 3);
  }
  removeIf(isRemoved);
}

function removeIf(isRemoved: bool): void {
  if (isRemoved) remove();
  replyInteger(i64(isRemoved));
}

function delIfEq(): void {
  removeIf(open(1, READ) && satisfies(IFEQ, 2));
}

function digest(): void {
  if (openString(1, READ)) replyBulk(digestOfValue(), DIGEST_DIGITS);
  else replyNull();
}

function mget(): void {
  replyArray(argumentCount - 1);
  for (let n: u32 = 1; n < argumentCount; n++) {
    if (open(n, READ) && viewAsString()) replyString();
    else replyNull();
  }
}

/** Sets all of the alternating keys and values, or returns false and sets none. */
function setAll(from: u32, end: u32): bool {
  if ((end - from) & 1) failArity();
  const expiry = givenExpiry();
  for (let n = from; n < end; n += 2) {
    if (!hasPresence(n)) return false;
    checkLength(argumentLength(n + 1));
    selectKey(n, WRITE);
  }
  for (let n = from; n < end; n += 2) {
    // Unlike SET, MSETEX reports the expiry first.
    if (expiry > nowMs) notify(n, EVENTS_GENERIC, "expire");
    setString(n, n + 1, expiry);
  }
  return true;
}

function mset(): void {
  options = 0;
  setAll(1, argumentCount);
  replyOk();
}

function msetNx(): void {
  options = NX;
  replyInteger(i64(setAll(1, argumentCount)));
}

function msetEx(): void {
  const keys = integerAtLeast(1, 1, INVALID_KEY_COUNT);
  if (keys > i32.MAX_VALUE) fail(INVALID_KEY_COUNT);
  if (2 + 2 * keys > i64(argumentCount)) fail("ERR wrong number of key-value pairs");
  const end = 2 + 2 * u32(keys);
  parseOptions(end, NX | XX | KEEPTTL);
  replyInteger(i64(setAll(2, end)));
}

/** Writes argument `n` into the open string, and replies with its new length. */
function patch(offset: u64, n: u32): void {
  const end = checkLength(offset + argumentLength(n));
  const bytes = max<u32>(stringLength(), end);
  copyVectors(editableString(u32(offset), end) + u32(offset), argumentAt(n), argumentLength(n));
  putEdited();
  replyInteger(bytes);
}

function append(): void {
  openString(1, WRITE);
  patch(stringLength(), 2);
}

function setRange(): void {
  const offset = integerArgument(2);
  if (offset < 0) fail("ERR offset is out of range");
  openString(1, WRITE);
  if (argumentLength(3) == 0) replyInteger(stringLength());
  else patch(u64(offset), 3);
}

function strlen(): void {
  openString(1, READ);
  replyInteger(stringLength());
}

/** Unlike LRANGE, an end before the start of the string still includes the first byte. */
function getRange(): void {
  const start = integerArgument(2);
  const last = integerArgument(3);
  openString(1, READ);
  const bytes = i64(stringLength());
  const from = min<i64>(max<i64>(0, start < 0 ? start + bytes : start), bytes);
  const to = min<i64>(max<i64>(0, last < 0 ? last + bytes : last), bytes - 1) + 1;
  const count = from >= to || (start < 0 && start > last) ? 0 : u32(to - from);
  replyBulk(stringPart(u32(from), count), count);
}

export function addStringCommands(): void {
  beginGroup("string");
  command("get", 2, READS, ONE_KEY, get, "Returns a string.", "GET string");
  command("set", -3, ADDS | IS_BLIND | LOOKS_UP, ONE_KEY, set,
    "Sets a string, optionally with an expiry or on a condition.", "SET string value");
  command("setnx", 3, ADDS, ONE_KEY, msetNx, "Sets a string if the key does not exist.",
    "SETNX other value; DEL other");
  command("setex", 4, ADDS | IS_BLIND, ONE_KEY, () => setExpiring(EX),
    "Sets a string and its TTL in seconds.", "SETEX string 3600 value");
  command("psetex", 4, ADDS | IS_BLIND, ONE_KEY, () => setExpiring(PX),
    "Sets a string and its TTL in milliseconds.", "PSETEX string 3600000 value");
  command("getset", 3, ADDS | LOOKS_UP, ONE_KEY, getSet,
    "Sets a string and returns the previous one.", "GETSET string value");
  command("getdel", 2, WRITES | LOOKS_UP | AS_DELETE, ONE_KEY, getDel,
    "Returns a string and deletes it.", "GETDEL string; SET string value");
  command("getex", -2, WRITES | READS | AS_TOUCH, ONE_KEY, getEx,
    "Returns a string and changes its expiry.", "GETEX string EX 3600");
  command("delex", -2, WRITES | IS_BLIND | LOOKS_UP | AS_DELETE, ONE_KEY, delEx,
    "Deletes a key, optionally depending on its value or digest.",
    "DELEX string IFEQ value; SET string value");
  command("delifeq", 3, WRITES | AS_DELETE, ONE_KEY, delIfEq,
    "Deletes a key if it has a given value.", "DELIFEQ string value; SET string value");
  command("digest", 2, READS, ONE_KEY, digest, "Returns the XXH3 hash of a string.",
    "DIGEST string");
  command("mget", -2, READS | OPENS_ONCE | SPLITS, ALL_KEYS, mget, "Returns several strings.",
    "MGET string string2 number");
  command("mset", -3, ADDS | IS_BLIND | SPLITS, KEYS_WITH_VALUES, mset, "Sets several strings.",
    "MSET string value string2 value");
  command("msetnx", -3, ADDS, KEYS_WITH_VALUES, msetNx,
    "Sets several strings if none of them exists.",
    "MSETNX other value string value; MSETNX other value; DEL other");
  command("msetex", -4, ADDS | IS_BLIND, COUNTED_KEYS_WITH_VALUES, msetEx,
    "Sets several strings with one expiry.", "MSETEX 2 string value string2 value EX 3600");
  command("append", 3, ADDS, ONE_KEY, append, "Appends to a string.",
    "APPEND string abcdefgh; SET string value");
  command("strlen", 2, READS, ONE_KEY, strlen, "Returns the length of a string.", "STRLEN string");
  command("getrange", 4, READS, ONE_KEY, getRange, "Returns part of a string.",
    "GETRANGE string 10 29");
  command("substr", 4, READS, ONE_KEY, getRange, "The old name of GETRANGE.",
    "SUBSTR string 10 29");
  command("setrange", 4, ADDS, ONE_KEY, setRange, "Overwrites part of a string.",
    "SETRANGE string 10 abcdefgh");
}
