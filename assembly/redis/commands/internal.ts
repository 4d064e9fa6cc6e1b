/** The commands that only Orlop's own tools send, in a CALL. */
import { sameBytes } from "../../base/bytes";
import { TYPE_LIST, TYPE_SORTED_SET } from "../../base/wire";
import { hashKey } from "../../memory/hash";
import {
  compareMember, isCollection, memberAt, memberLength, parsedScore,
} from "../../memory/packed";
import { elementCount, openValue } from "../../collection/collection";
import { atMost, integerAtLeast } from "../arguments";
import { charge, temporary } from "../context";
import { beginReading, read, readRank } from "../elements";
import { AGAIN, READ, WRITE, hasValueOnDisk, open, put, selectKey, version } from "../keyspace";
import { argumentAt, argumentLength } from "../parser";
import { fail, replyInteger, replyOk } from "../reply";
import { ADDS, AS_GET, IS_INTERNAL, ONE_KEY, beginGroup, command } from "../table";
import { CORRUPT } from "../transaction";

/** Uses linear probing in a table of offsets: a dictionary would copy all members. */
function hasDistinctMembers(): bool {
  const slots = 2 * elementCount();
  const table = temporary(slots, 4);
  memory.fill(table, 0, slots << 2);
  for (let rank: u32 = 0; rank < elementCount(); rank++) {
    const element = readRank(rank);
    const at = memberAt;
    const bytes = memberLength;
    let slot = u32(hashKey(at, bytes)) % slots;
    for (; load<u32>(table + (slot << 2)) != 0; slot = (slot + 1) % slots) {
      read(load<u32>(table + (slot << 2)));
      if (memberLength == bytes && sameBytes(memberAt, at, bytes)) return false;
    }
    store<u32>(table + (slot << 2), element);
  }
  return true;
}

function isSorted(): bool {
  let score: f64 = -Infinity;
  for (let rank: u32 = 0, at: u32 = 0, bytes: u32 = 0; rank < elementCount(); rank++) {
    readRank(rank);
    if (parsedScore() < score || (parsedScore() == score && compareMember(at, bytes) < 0)) return false;
    score = parsedScore();
    at = memberAt;
    bytes = memberLength;
  }
  return true;
}

/**
 * A client may not SET a collection, because the other commands rely on its format, so this one
 * checks the format first. Its arguments are the key, the encoding byte, the expiry in Unix
 * milliseconds or 0, and the packed value.
 */
function restore(): void {
  const type = atMost(integerAtLeast(2, 0, CORRUPT), 0xff);
  const expiry = u64(integerAtLeast(3, 0));
  const isValid = isCollection(type) && openValue(type, argumentAt(4), argumentLength(4));
  if (!isValid || elementCount() == 0) fail(CORRUPT);
  charge(elementCount());
  beginReading(type);
  if (type != TYPE_LIST && !hasDistinctMembers()) fail(CORRUPT);
  beginReading(type);
  if (type == TYPE_SORTED_SET && !isSorted()) fail(CORRUPT);
  selectKey(1, WRITE);
  put(type, argumentAt(4), argumentLength(4), expiry);
  replyOk();
}

/** Replies with 1 if the key has the version that is its second argument, as eight bytes. */
function hasVersion(): void {
  const found: u64 = open(1, READ) ? version() : 0;
  replyInteger(i64(argumentLength(2) == 8 && load<u64>(argumentAt(2)) == found));
}

function isOnDisk(): void {
  replyInteger(i64(open(1, AGAIN) && hasValueOnDisk()));
}

export function addInternalCommands(): void {
  beginGroup("generic");
  command("orlop.restore", 5, ADDS | IS_INTERNAL, ONE_KEY, restore,
    "Replaces a key with a collection from a backup.", "");
  command("orlop.hasversion", 3, AS_GET | IS_INTERNAL, ONE_KEY, hasVersion,
    "Checks a key that a transaction watches.", "");
  command("orlop.isondisk", 2, IS_INTERNAL, ONE_KEY, isOnDisk,
    "Tells whether a key's value has to be read from the disk tier.", "");
}
