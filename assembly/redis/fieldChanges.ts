/**
 * Collects a command's changes to the fields of the hash that is its key, and stores them in one
 * write. A field that is named again has the state that the command has given it so far.
 *
 * The first deadline rewrites a plain hash as an expiring one, which it then stays.
 */
import { EDIT_PUT, EDIT_REMOVE, TYPE_EXPIRING_HASH, TYPE_HASH } from "../base/wire";
import { hashKey } from "../memory/hash";
import { compareMember, memberAt, memberLength, parsedScore, readElement } from "../memory/packed";
import { nowMs } from "../memory/version";
import { elementCount } from "../collection/collection";
import { charge, temporary } from "./context";
import {
  findRecord, firstRecord, isAdded, newDictionary, nextRecord, recordKeyAt, recordKeyLength, sizeOf,
} from "./dictionary";
import {
  addCode, addElement, addScored, addString, applyEdit, beginOperations, beginPacked, beginReading,
  bufferAt, bufferLength, fieldValueAt, fieldValueLength, find, findArgument, openElements,
  putPacked, read, readRank, recordOfArgument,
} from "./elements";
import { allowSlack, exists, expiryMs, kind, openContents } from "./keyspace";
import { elementOf, sort } from "./mergeSort";

const FIELD_BYTES: u32 = 32;

/** The fields of a record of `dictionary.ts`, whose string is the name. */
@unmanaged
export class Field {
  /** In Unix ms; infinity if there is none. */
  deadline: f64;
  /** The new value, or 0 to keep the stored one. */
  valueAt: u32;
  valueLength: u32;
  isStored: bool;
  isPresent: bool;
  isChanged: bool;

  /** A deadline that has passed removes the field. */
  setDeadline(deadline: f64): void {
    this.deadline = deadline;
    this.isPresent = deadline > f64(nowMs);
    this.isChanged = true;
  }
}

let fields: u32 = 0;
/** The elements that `convert` sorts. */
let unsortedAt: u32 = 0;

@inline
function fieldOf(record: u32): Field {
  return changetype<Field>(record - FIELD_BYTES);
}

export function openFields(access: u32): void {
  openElements(1, TYPE_HASH, access);
  fields = newDictionary(FIELD_BYTES, true);
}

/** The deadline of the field that was read last. */
export function foundDeadline(): f64 {
  return kind == TYPE_EXPIRING_HASH ? parsedScore() : Infinity;
}

export function fieldOfArgument(n: u32): Field {
  charge(1);
  const field = fieldOf(recordOfArgument(fields, n));
  if (!isAdded) return field;
  field.isStored = findArgument(n) != 0;
  field.isPresent = field.isStored;
  field.deadline = field.isStored ? foundDeadline() : Infinity;
  return field;
}

/** Appends the element of a field that is present. */
function addField(record: u32, type: u32): void {
  const field = fieldOf(record);
  const nameAt = recordKeyAt(record);
  if (type == TYPE_HASH) addString(nameAt, recordKeyLength(record));
  else addScored(field.deadline, nameAt, recordKeyLength(record));
  if (field.valueAt != 0) addString(field.valueAt, field.valueLength);
  else if (find(nameAt, recordKeyLength(record)) == 0) unreachable();
  else addString(fieldValueAt(), fieldValueLength());
}

function hasNewDeadline(): bool {
  for (let record = firstRecord(fields); record != 0; record = nextRecord(record)) {
    const field = fieldOf(record);
    if (field.isChanged && field.isPresent && field.deadline != Infinity) return true;
  }
  return false;
}

/** Returns whether it has written. */
export function storeFields(): bool {
  const type = kind == TYPE_EXPIRING_HASH || hasNewDeadline() ? TYPE_EXPIRING_HASH : TYPE_HASH;
  if (exists && type != kind) {
    convert();
    return true;
  }
  if (!exists) {
    openContents(type, false);
    beginReading(type);
  }
  beginOperations();
  for (let record = firstRecord(fields); record != 0; record = nextRecord(record)) {
    const field = fieldOf(record);
    if (!field.isChanged || !(field.isPresent || field.isStored)) continue;
    addCode(field.isPresent ? EDIT_PUT : EDIT_REMOVE);
    if (field.isPresent) addField(record, type);
    else addString(recordKeyAt(record), recordKeyLength(record));
  }
  applyEdit();
  return bufferLength != 0;
}

function isElementBefore(a: u32, b: u32): bool {
  readElement(TYPE_EXPIRING_HASH, unsortedAt + b);
  const deadline = parsedScore();
  const at = memberAt;
  const length = memberLength;
  readElement(TYPE_EXPIRING_HASH, unsortedAt + a);
  return parsedScore() != deadline ? parsedScore() < deadline : compareMember(at, length) < 0;
}

/** Replaces the open plain hash by an expiring one that has the changes. */
function convert(): void {
  charge(2 * elementCount());
  let offsets = temporary(elementCount() + sizeOf(fields), 4);
  let count: u32 = 0;
  beginOperations();
  for (let rank: u32 = 0; rank < elementCount(); rank++) {
    readRank(rank);
    const record = findRecord(fields, hashKey(memberAt, memberLength), memberAt, memberLength);
    if (record != 0 && fieldOf(record).isChanged) continue;
    store<u32>(offsets + (count++ << 2), bufferLength);
    addScored(Infinity, memberAt, memberLength);
    addString(fieldValueAt(), fieldValueLength());
  }
  for (let record = firstRecord(fields); record != 0; record = nextRecord(record)) {
    if (!fieldOf(record).isChanged || !fieldOf(record).isPresent) continue;
    store<u32>(offsets + (count++ << 2), bufferLength);
    addField(record, TYPE_EXPIRING_HASH);
  }
  unsortedAt = bufferAt;
  offsets = sort(offsets, count, isElementBefore);
  beginReading(TYPE_EXPIRING_HASH);
  beginPacked();
  for (let n: u32 = 0; n < count; n++) addElement(read(unsortedAt + elementOf(offsets, n)));
  // A deadline is a way out of a full quota, so Redis allows it then.
  allowSlack();
  putPacked(1, TYPE_EXPIRING_HASH, count, expiryMs);
}
