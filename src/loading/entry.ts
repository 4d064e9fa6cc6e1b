/** Reads and writes of an entry that may have tags. */
import type { Key, Meta } from '../protocol/apiTypes.js';
import { ValueError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { getRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readExists } from '../protocol/results.js';
import { copyToSlab } from '../protocol/slab.js';
import {
  decodeTaggedEntry,
  encodeTaggedEntry,
  type TaggedEntry,
  type TagSnapshot,
} from '../protocol/taggedEntry.js';
import { TYPE_TAGGED } from '../protocol/wire.js';

export type Entry = Meta<TaggedEntry>;

export const NO_TAGS: TagSnapshot = new Map();

/** Builds a GET that accepts a plain value and a tagged entry. */
export function entryRequest(key: Key): Request {
  const request = getRequest(key, true);
  request.encoding = TYPE_TAGGED;
  return request;
}

/** The stale period of an entry whose inner value the node has sent, in response to a plain GET. */
export function stalePeriodOf(response: ResponseReader): number {
  return response.cursorNumber();
}

/** Copies the item of a response. A plain value becomes an entry without tags. */
export function entryOf(response: ResponseReader): Entry {
  const { encoding } = response;
  const bytes = copyToSlab(response.bytes, response.bodyAt, response.bodyEnd);
  const value =
    encoding === TYPE_TAGGED
      ? decodeTaggedEntry(bytes)
      : { tags: NO_TAGS, staleMs: stalePeriodOf(response), encoding, value: bytes };
  if (value === undefined) throw new ValueError('the stored tagged entry is malformed');
  return { value, version: response.version() ?? 0n, ttlMs: response.ttlMs() };
}

export function readEntry(response: ResponseReader): Entry | undefined {
  return readExists(response) ? entryOf(response) : undefined;
}

/** Turns the value of a write into a tagged entry, in place. */
export function withTags(request: Request, tags: TagSnapshot, staleMs = 0): Request {
  if (tags.size === 0 && staleMs === 0) return request;
  request.value = encodeTaggedEntry(tags, request.value ?? '', request.encoding ?? 0, staleMs);
  request.encoding = TYPE_TAGGED;
  return request;
}
