/** The commands on keys of any type. */
import { DATABASES } from "../../base/database";
import { parseNumber } from "../../base/decimal";
import { packedBytesMax } from "../../base/layout";
import {
  TYPE_EXPIRING_HASH, TYPE_HASH, TYPE_LIST, TYPE_MASK, TYPE_SET, TYPE_SORTED_SET, TYPE_STREAM,
  TYPE_TAGGED,
} from "../../base/wire";
import { EVENTS_GENERIC } from "../../table/events";
import { SYNTAX_ERROR, areSameArguments, integerArgument, isWord } from "../arguments";
import { database } from "../context";
import { notify, silenceWrites } from "../events";
import {
  AGAIN, READ, WRITE, copyOversized, expiryMs, footprint, isAbsentEverywhere, isOversizedTree,
  kind, length, open, put, remove, selectKey, value,
} from "../keyspace";
import { argumentCount } from "../parser";
import { appendText, fail, replyInteger, replyNull, replyOk } from "../reply";
import {
  ADDS, ALL_KEYS, AS_DELETE, AS_GET, AS_SET, IS_BLIND, LOOKS_UP, ONE_KEY, OPENS_ONCE, READS,
  SECOND_IS_KEY, SPLITS, TWO_KEYS, WRITES, beginGroup, command,
} from "../table";

export const NO_SUCH_KEY = "ERR no such key";
const MOVES: u32 = WRITES | AS_SET | AS_DELETE;
const INTEGER_BYTES_MAX: u32 = 20;
/** The longest string that Redis documents as `embstr`. */
const EMBEDDED_BYTES_MAX: u32 = 44;

function del(): void {
  let deleted: u32 = 0;
  for (let n: u32 = 2; n < argumentCount; n++) selectKey(n, WRITE);
  for (let n: u32 = 1; n < argumentCount; n++) {
    if (isAbsentEverywhere(n)) continue;
    deleted += u32(open(n, WRITE));
    remove();
  }
  replyInteger(deleted);
}

function countExisting(): void {
  let found: u32 = 0;
  for (let n: u32 = 1; n < argumentCount; n++) found += u32(open(n, READ));
  replyInteger(found);
}

/** A type that Redis lacks, such as siblings, is `orlop`. */
function typeName(): string {
  switch (kind & TYPE_MASK) {
    case 0:
    case TYPE_TAGGED: return "+string\r\n";
    case TYPE_EXPIRING_HASH:
    case TYPE_HASH: return "+hash\r\n";
    case TYPE_LIST: return "+list\r\n";
    case TYPE_SET: return "+set\r\n";
    case TYPE_SORTED_SET: return "+zset\r\n";
    case TYPE_STREAM: return "+stream\r\n";
    default: return "+orlop\r\n";
  }
}

function replyType(): void {
  appendText(open(1, READ) ? typeName() : "+none\r\n");
}

/** The name of the encoding in Redis that is closest to the open key's: packed, or a tree. */
function encodingName(): string {
  const isPacked = length() <= packedBytesMax;
  switch (kind & TYPE_MASK) {
    case TYPE_EXPIRING_HASH: return isPacked ? "$10\r\nlistpackex\r\n" : "$9\r\nhashtable\r\n";
    case TYPE_HASH:
    case TYPE_SET: return isPacked ? "$8\r\nlistpack\r\n" : "$9\r\nhashtable\r\n";
    case TYPE_LIST: return isPacked ? "$8\r\nlistpack\r\n" : "$9\r\nquicklist\r\n";
    case TYPE_SORTED_SET: return isPacked ? "$8\r\nlistpack\r\n" : "$8\r\nskiplist\r\n";
    case TYPE_STREAM: return "$6\r\nstream\r\n";
  }
  if ((kind & TYPE_MASK) != 0 || length() > EMBEDDED_BYTES_MAX) return "$3\r\nraw\r\n";
  const isInteger = length() <= INTEGER_BYTES_MAX && parseNumber(value(), length());
  return isInteger ? "$3\r\nint\r\n" : "$6\r\nembstr\r\n";
}

function objectEncoding(): void {
  if (open(2, READ)) appendText(encodingName());
  else replyNull();
}

/** Copies the first key, which exists, to the second. Returns false if that exists and stays. */
function copyKey(replaces: bool): bool {
  if (!replaces && open(2, WRITE)) return false;
  open(1, AGAIN);
  silenceWrites();
  if (isOversizedTree()) {
    copyOversized(2);
    return true;
  }
  const at = value();
  const bytes = length();
  selectKey(2, WRITE);
  put(kind, at, bytes, expiryMs, true);
  return true;
}

/** Returns whether the item has moved. */
function move(replaces: bool): bool {
  if (!open(1, READ)) fail(NO_SUCH_KEY);
  if (areSameArguments(1, 2)) return false;
  selectKey(1, WRITE);
  if (!copyKey(replaces)) return false;
  selectKey(1, WRITE);
  remove();
  notify(1, EVENTS_GENERIC, "rename_from");
  notify(2, EVENTS_GENERIC, "rename_to");
  return true;
}

function rename(): void {
  move(true);
  replyOk();
}

function parseDatabase(n: u32): u32 {
  const index = integerArgument(n);
  if (index != i64(i32(index))) {
    fail("ERR value is out of range, value must between -2147483648 and 2147483647");
  }
  if (u64(index) >= DATABASES) fail("ERR DB index is out of range");
  return u32(index);
}

function copy(): void {
  let replaces = false;
  let target = database();
  for (let n: u32 = 3; n < argumentCount; n++) {
    if (isWord(n, "REPLACE")) replaces = true;
    else if (isWord(n, "DB") && n + 1 < argumentCount) target = parseDatabase(++n);
    else fail(SYNTAX_ERROR);
  }
  if (target != database()) fail("ERR Copying to another database is not supported");
  if (areSameArguments(1, 2)) fail("ERR source and destination objects are the same");
  const isCopied = open(1, READ) && copyKey(replaces);
  if (isCopied) notify(2, EVENTS_GENERIC, "copy_to");
  replyInteger(i64(isCopied));
}

/** SAMPLES is checked but not needed: the size of a collection is known. */
function memoryUsage(): void {
  for (let n: u32 = 3; n < argumentCount; n += 2) {
    const isSamples = isWord(n, "SAMPLES") && n + 1 < argumentCount;
    if (!isSamples || integerArgument(n + 1) < 0) fail(SYNTAX_ERROR);
  }
  if (open(2, READ)) replyInteger(footprint());
  else replyNull();
}

export function addKeyCommands(): void {
  beginGroup("generic");
  command("del", -2, WRITES | IS_BLIND | AS_DELETE | SPLITS, ALL_KEYS, del, "Deletes keys.",
    "DEL string; SET string value");
  command("unlink", -2, WRITES | IS_BLIND | AS_DELETE | SPLITS, ALL_KEYS, del, "The same as DEL.",
    "UNLINK string; SET string value");
  command("exists", -2, READS | OPENS_ONCE | SPLITS, ALL_KEYS, countExisting,
    "Counts the keys that exist.", "EXISTS string");
  command("touch", -2, READS | OPENS_ONCE | SPLITS, ALL_KEYS, countExisting,
    "Counts the keys that exist, and marks them as used.", "TOUCH string");
  command("type", 2, READS, ONE_KEY, replyType, "Returns a key's type.", "TYPE string");
  command("object|encoding", 3, READS, SECOND_IS_KEY, objectEncoding,
    "Returns the name of the Redis encoding that is closest to a value's.",
    "OBJECT ENCODING string");
  command("rename", 3, MOVES, TWO_KEYS, rename, "Renames a key.",
    "RENAME string other; RENAME other string");
  command("renamenx", 3, MOVES, TWO_KEYS, () => replyInteger(i64(move(false))),
    "Renames a key if the new one does not exist.", "RENAMENX string other; RENAMENX other string");
  command("copy", -3, ADDS | LOOKS_UP, TWO_KEYS, copy,
    "Copies a key's value and expiry to another key.", "COPY string string2 REPLACE");
  beginGroup("server");
  command("memory|usage", -3, AS_GET, SECOND_IS_KEY, memoryUsage,
    "Returns the memory that a key and its value occupy.", "MEMORY USAGE string");
}
