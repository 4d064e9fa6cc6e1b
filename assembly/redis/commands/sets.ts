/** The commands on the members of sets. */
import { EDIT_PUT, EDIT_REMOVE, TYPE_SET } from "../../base/wire";
import { EVENTS_SET } from "../../table/events";
import { SYNTAX_ERROR, areSameArguments, integerAtLeast } from "../arguments";
import {
  addArgument, addCode, addPut, addRemoval, applyEdit, beginOperations, findArgument, openElements,
  openTyped, removeArguments, replyCount, replyMember, replyElements,
} from "../elements";
import { nameEvent, notify, silenceWrites } from "../events";
import { AGAIN, READ, WRITE, addedCount, exists, removeElements, selectKey } from "../keyspace";
import { argumentCount } from "../parser";
import { fail, replyArray, replyInteger, replyNull, replySet } from "../reply";
import { ADDS, ONE_KEY, READS, REMOVES, TWO_KEYS, beginGroup, command } from "../table";
import { beginSample, readSample, replyRandom, scanElements } from "./sampling";

function sadd(): void {
  openTyped(1, TYPE_SET, WRITE);
  beginOperations();
  for (let n: u32 = 2; n < argumentCount; n++) addPut(n);
  applyEdit();
  replyInteger(addedCount);
}

function editMember(n: u32, access: u32, code: u32): void {
  openTyped(n, TYPE_SET, access);
  beginOperations();
  addCode(code);
  addArgument(3);
  applyEdit();
}

function smove(): void {
  const isMember = openElements(1, TYPE_SET, READ) != 0 && findArgument(3) != 0;
  if (exists) openTyped(2, TYPE_SET, WRITE);
  if (isMember && !areSameArguments(1, 2)) {
    selectKey(1, WRITE);
    // The destination is written first: if it would grow too large, the member is not lost.
    silenceWrites();
    editMember(2, AGAIN, EDIT_PUT);
    const isAdded = addedCount != 0;
    nameEvent("srem");
    editMember(1, AGAIN, EDIT_REMOVE);
    if (isAdded) notify(2, EVENTS_SET, "sadd");
  }
  replyInteger(i64(isMember));
}

function spop(): void {
  if (argumentCount > 3) fail(SYNTAX_ERROR);
  const limit: i64 = argumentCount == 3 ? integerAtLeast(2, 0) : 1;
  const size = openElements(1, TYPE_SET, READ);
  const count = beginSample(limit);
  if (argumentCount == 3) replySet(count);
  else if (count == 0) replyNull();
  beginOperations();
  for (let n: u32 = 0; n < count; n++) {
    readSample(n);
    replyMember();
    if (count < size) addRemoval();
  }
  if (count != 0 && count == size) removeElements();
  else applyEdit();
}

function smembers(): void {
  const size = openElements(1, TYPE_SET, READ, true);
  replySet(size);
  replyElements(0, size, false);
}

function replyMemberships(isArray: bool): void {
  openElements(1, TYPE_SET, READ);
  if (isArray) replyArray(argumentCount - 2);
  for (let n: u32 = 2; n < argumentCount; n++) replyInteger(i64(findArgument(n) != 0));
}

export function addSetCommands(): void {
  beginGroup("set");
  command("sadd", -3, ADDS, ONE_KEY, sadd, "Adds members to a set.", "SADD set m10; SREM set m10");
  command("srem", -3, REMOVES, ONE_KEY, () => removeArguments(TYPE_SET),
    "Removes members from a set.", "SREM set m5; SADD set m5");
  command("smove", 4, REMOVES, TWO_KEYS, smove, "Moves a member from one set to another.",
    "SMOVE set set2 m1; SMOVE set2 set m1");
  command("spop", -2, REMOVES, ONE_KEY, spop, "Removes and returns random members.",
    "SPOP set; SADD set m0 m1 m2 m3 m4 m5 m6 m7 m8 m9");
  command("srandmember", -2, READS, ONE_KEY, () => replyRandom(TYPE_SET, ""),
    "Returns random members.", "SRANDMEMBER set");
  command("scard", 2, READS, ONE_KEY, () => replyCount(TYPE_SET), "Returns the number of members.",
    "SCARD set");
  command("smembers", 2, READS, ONE_KEY, smembers, "Returns all members.", "SMEMBERS set");
  command("sismember", 3, READS, ONE_KEY, () => replyMemberships(false),
    "Tells whether a set has a member.", "SISMEMBER set m5");
  command("smismember", -3, READS, ONE_KEY, () => replyMemberships(true),
    "Tells which of several members a set has.", "SMISMEMBER set m1 m5 m10");
  command("sscan", -3, READS, ONE_KEY, () => scanElements(TYPE_SET), "Returns a page of members.",
    "SSCAN set 0");
}
