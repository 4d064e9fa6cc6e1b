/**
 * Chooses the memory budget shared by all servers, and the number of trace copies to fill it.
 *
 * memcached allocates 1 MiB pages, and at that size Redis' connection buffers take several percent
 * of its memory. The trace is therefore copied until its items fill several megabytes. The budget
 * is a whole number of pages plus the hash table that memcached needs for them.
 */
import type { Copies } from '../copies.js';
import { ITEM_HEADER_BYTES, KEY_BYTES, VALUE_BYTES } from '../store/sizing.js';
import type { Stream } from '../stream.js';

/** Orlop's minimum cost per item: header, key, value, and its table and ghost entries. */
const BYTES_PER_ITEM = ITEM_HEADER_BYTES + KEY_BYTES + VALUE_BYTES + 18;

/** memcached's slab page size. */
export const PAGE_BYTES = 1024 * 1024;
/** memcached's chunk size for an item of this benchmark. */
const CHUNK_BYTES = 120;
/** memcached doubles its hash table at this load factor. */
const HASH_LOAD_MAX = 1.5;
const HASH_POWER_MIN = 12;
const POINTER_BYTES = 8;

export interface Limits {
  /** The minimum memory. */
  readonly memoryBytes: number;
  /** The maximum number of requests over all copies. */
  readonly requests: number;
}

export interface Budget {
  readonly copies: Copies;
  /** The whole trace, or the longest prefix within the request limit. */
  readonly requestsPerCopy: number;
  readonly pages: number;
  /** memcached's hash table has `2 ** hashPower` buckets. */
  readonly hashPower: number;
  /** The memory that each server gets for its items. */
  readonly memoryBytes: number;
}

/** The hash power that memcached reaches with `pages` full pages. */
function hashPowerFor(pages: number): number {
  const items = (pages * PAGE_BYTES) / CHUNK_BYTES;
  let power = HASH_POWER_MIN;
  while (items > HASH_LOAD_MAX * 2 ** power) power++;
  return power;
}

/** The size of the pages plus their hash table. */
function bytesOf(pages: number): number {
  return pages * PAGE_BYTES + POINTER_BYTES * 2 ** hashPowerFor(pages);
}

/** The largest page count that fits in `bytes` with its hash table. At least 1. */
function pagesIn(bytes: number): number {
  let pages = Math.max(1, Math.floor(bytes / PAGE_BYTES));
  while (pages > 1 && bytesOf(pages) > bytes) pages--;
  return pages;
}

/** The budget that gives each copy of the trace space for `capacity` items. */
export function budgetFor(stream: Stream, capacity: number, limits: Limits): Budget {
  const perCopy = capacity * BYTES_PER_ITEM;
  const wanted = Math.max(limits.memoryBytes, perCopy);
  // Round to the nearest page.
  const pages = pagesIn(wanted + PAGE_BYTES / 2);
  const memoryBytes = bytesOf(pages);
  const count = Math.max(1, Math.round(memoryBytes / perCopy));
  const requestsPerCopy = Math.min(
    stream.keys.length,
    Math.max(1, Math.floor(limits.requests / count)),
  );
  return {
    copies: { count, keyCount: stream.keyCount, requests: requestsPerCopy * count },
    requestsPerCopy,
    pages,
    hashPower: hashPowerFor(pages),
    memoryBytes,
  };
}
