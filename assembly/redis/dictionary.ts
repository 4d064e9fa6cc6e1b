/**
 * A hash table of byte strings in the staging area, with chaining. It keeps the order of insertion.
 * Its memory is temporary, or lasts for the transaction.
 *
 *   dictionary   0 buckets u32 | 4 their number u32 | 8 size u32 | 12 first u32 | 16 last u32
 *                20 bytes of a record's fields u32 | 24 is temporary u32
 *   record       fields | 0 hash u64 | 8 next in its bucket u32 | 12 next in order u32
 *                16 length u32 | 20 bytes
 *
 * The fields are the user's. They lie before the record's offset, and start as zeros.
 */
import { copyVectors, sameBytes } from "../base/bytes";
import { allocateBlock } from "../memory/stagingArea";
import { allocated, temporary } from "./context";

const BUCKET_COUNT: u32 = 4;
const SIZE: u32 = 8;
const FIRST: u32 = 12;
const LAST: u32 = 16;
const FIELD_BYTES: u32 = 20;
const IS_TEMPORARY: u32 = 24;
const DICTIONARY_BYTES: u32 = 32;
const FIRST_BUCKETS: u32 = 16;

const RECORD_CHAIN: u32 = 8;
const RECORD_NEXT: u32 = 12;
const RECORD_LENGTH: u32 = 16;
const RECORD_BYTES: u32 = 20;

/** Whether the last `findOrAdd` has added its record. */
export let isAdded: bool = false;

/** Allocates memory whose first `zeros` bytes, a multiple of 16, are cleared. */
function allocate(isTemporary: bool, bytes: u32, zeros: u32): u32 {
  const at = isTemporary ? temporary(bytes) : allocated(allocateBlock(bytes));
  for (let n: u32 = 0; n < zeros; n += 16) v128.store(at + n, i64x2.splat(0));
  return at;
}

/** `fieldBytes` must be a multiple of 16. */
export function newDictionary(fieldBytes: u32, isTemporary: bool): u32 {
  const bytes = DICTIONARY_BYTES + 4 * FIRST_BUCKETS;
  const dictionary = allocate(isTemporary, bytes, bytes);
  store<u32>(dictionary, dictionary + DICTIONARY_BYTES);
  store<u32>(dictionary, FIRST_BUCKETS, BUCKET_COUNT);
  store<u32>(dictionary, fieldBytes, FIELD_BYTES);
  store<u32>(dictionary, u32(isTemporary), IS_TEMPORARY);
  return dictionary;
}

@inline
export function sizeOf(dictionary: u32): u32 {
  return load<u32>(dictionary, SIZE);
}

@inline
export function firstRecord(dictionary: u32): u32 {
  return load<u32>(dictionary, FIRST);
}

@inline
export function nextRecord(record: u32): u32 {
  return load<u32>(record, RECORD_NEXT);
}

@inline
export function recordHash(record: u32): u64 {
  return load<u64>(record);
}

@inline
export function recordKeyAt(record: u32): u32 {
  return record + RECORD_BYTES;
}

@inline
export function recordKeyLength(record: u32): u32 {
  return load<u32>(record, RECORD_LENGTH);
}

@inline
function bucketOf(dictionary: u32, hash: u64): u32 {
  return load<u32>(dictionary) + ((u32(hash) & (load<u32>(dictionary, BUCKET_COUNT) - 1)) << 2);
}

@inline
function link(dictionary: u32, record: u32): void {
  const bucket = bucketOf(dictionary, recordHash(record));
  store<u32>(record, load<u32>(bucket), RECORD_CHAIN);
  store<u32>(bucket, record);
}

/** Returns the record of a string, or 0. */
export function findRecord(dictionary: u32, hash: u64, at: u32, length: u32): u32 {
  let record = load<u32>(bucketOf(dictionary, hash));
  for (; record != 0; record = load<u32>(record, RECORD_CHAIN)) {
    if (recordHash(record) != hash || recordKeyLength(record) != length) continue;
    if (sameBytes(recordKeyAt(record), at, length)) break;
  }
  return record;
}

export function findOrAdd(dictionary: u32, hash: u64, at: u32, length: u32): u32 {
  let record = findRecord(dictionary, hash, at, length);
  isAdded = record == 0;
  if (!isAdded) return record;
  if (sizeOf(dictionary) == load<u32>(dictionary, BUCKET_COUNT)) grow(dictionary);
  const fields = load<u32>(dictionary, FIELD_BYTES);
  const bytes = fields + RECORD_BYTES + length;
  record = fields + allocate(load<u32>(dictionary, IS_TEMPORARY) != 0, bytes, fields + 16);
  store<u64>(record, hash);
  store<u32>(record, length, RECORD_LENGTH);
  copyVectors(recordKeyAt(record), at, length);
  link(dictionary, record);
  const last = load<u32>(dictionary, LAST);
  store<u32>(last == 0 ? dictionary + FIRST : last + RECORD_NEXT, record);
  store<u32>(dictionary, record, LAST);
  store<u32>(dictionary, sizeOf(dictionary) + 1, SIZE);
  return record;
}

function grow(dictionary: u32): void {
  const buckets = 4 * sizeOf(dictionary);
  const isTemporary = load<u32>(dictionary, IS_TEMPORARY) != 0;
  store<u32>(dictionary, allocate(isTemporary, 4 * buckets, 4 * buckets));
  store<u32>(dictionary, buckets, BUCKET_COUNT);
  for (let it = firstRecord(dictionary); it != 0; it = nextRecord(it)) link(dictionary, it);
}
