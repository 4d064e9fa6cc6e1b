/**
 * The summary in the header of an outbox message, from which the host counts all its requests at
 * once. It covers only GET, SET, DELETE, TOUCH and INCR that ran without an error and involve no
 * tags. The host knows how many bytes it has sent, and so notices if a request is missing.
 *
 *   12 request bytes u32 | 16 mask of databases u32 | 20 misses u32 | 24 requests, u32 by opcode
 */
import { databaseOf } from "../base/database";
import { OP_GET, OP_INCR } from "../base/wire";

const SUMMARY_REQUEST_BYTES: u32 = 12;
const SUMMARY_DATABASES: u32 = 16;
const SUMMARY_MISSES: u32 = 20;
const SUMMARY_COUNTS: u32 = 24;

@inline
export function clearSummary(message: u32): void {
  store<u32>(message, 0, SUMMARY_REQUEST_BYTES);
  for (let at = SUMMARY_DATABASES; at < SUMMARY_COUNTS + 24; at += 8) store<u64>(message + at, 0);
}

@inline
export function isSummarized(op: u32): bool {
  return op - OP_GET <= OP_INCR - OP_GET;
}

/** Adds a request whose response is in `message`. */
@inline
export function summarize(message: u32, op: u32, size: u32, keyAt: u32, keyLength: u32): void {
  const count = message + ((op - OP_GET) << 2);
  store<u32>(count, load<u32>(count, SUMMARY_COUNTS) + 1, SUMMARY_COUNTS);
  const bytes = load<u32>(message, SUMMARY_REQUEST_BYTES) + size;
  store<u32>(message, bytes, SUMMARY_REQUEST_BYTES);
  const databases = load<u32>(message, SUMMARY_DATABASES) | (1 << databaseOf(keyAt, keyLength));
  store<u32>(message, databases, SUMMARY_DATABASES);
}

/** Marks one of the GETs of `message` as a miss. */
@inline
export function summarizeMiss(message: u32): void {
  store<u32>(message, load<u32>(message, SUMMARY_MISSES) + 1, SUMMARY_MISSES);
}
