/**
 * The keys of tags, and the rules for them that clients and nodes share.
 *
 * **An entry is valid while the key of each of its tags holds the token that the entry records.**
 *
 * **A tag's key lasts at least as long as its entries.** Whoever gives an entry its expiry extends
 * the keys of its tags first, so a tag is reclaimed soon after its last entry has expired. The
 * extension is a touch, which loses to a concurrent invalidation. It names the key's version, so it
 * never shortens what another writer has extended.
 */
import { memoize } from '../base/memoize.js';
import type { Request } from './request.js';
import { getRequest, touchRequest } from './requestBuilders.js';
import type { ResponseReader } from './responseReader.js';
import { readExists } from './results.js';
import { STATUS } from './status.js';
import { TAG_KEY_PREFIX, type TagSnapshot, TOKEN_LENGTH } from './taggedEntry.js';
import { readText } from './text.js';
import {
  FLAG_EXPIRY,
  FLAG_RETURN_OLD,
  FLAG_TTL,
  FLAG_WITH_META,
  MAX_TTL_MS,
  TYPE_TAGGED,
} from './wire.js';

/** In the order of their tags; undefined for a tag without a key. */
export type Tokens = readonly (string | undefined)[];

export interface TagKey {
  readonly token: string;
  readonly version: bigint;
  /** Infinity if it does not expire. */
  readonly ttlMs: number;
}

/** Covers the time until the entry is written, and the difference between the nodes' clocks. */
const MARGIN_MS = 30_000;
/** Each conflict means that another writer has extended the key. */
const MAX_EXTENSIONS = 8;

/** A new concatenation would have to be flattened for each request. */
export const keyOfTag = memoize((tag: string): string => TAG_KEY_PREFIX + tag);

/** Its encoding tells the node not to count it as a hit or a miss. */
export function tokenRequest(tag: string, flags = 0): Request {
  const request = getRequest(keyOfTag(tag), false);
  request.flags = flags;
  request.encoding = TYPE_TAGGED;
  return request;
}

/** Undefined for an absent key. A value that is too long to be a token is cut. */
export function readToken(response: ResponseReader): string | undefined {
  const { status, bytes, bodyAt, bodyEnd } = response;
  if (status === STATUS.WRONG_TYPE) return '';
  if (status !== STATUS.VERSION_MISMATCH && status !== STATUS.EXISTS && !readExists(response))
    return undefined;
  return readText(bytes, bodyAt, Math.min(bodyEnd, bodyAt + TOKEN_LENGTH + 1));
}

/** For a request with `WITH_META`. */
export function readTagKey(response: ResponseReader): TagKey | undefined {
  const token = readToken(response);
  if (token === undefined) return undefined;
  return { token, version: response.version() ?? 0n, ttlMs: response.ttlMs() ?? Infinity };
}

/** Whether the entry has each of `tags`, with the token that `tokens` has at the same index. */
export function hasTokens(entry: TagSnapshot, tags: readonly string[], tokens: Tokens): boolean {
  return tags.every((tag, at) => tokens[at] !== undefined && entry.get(tag) === tokens[at]);
}

/** For how long the entry of a write will last. */
export function ttlOfWrite(
  { flags = 0, ttlMs = 0, expiryMs = 0 }: Pick<Request, 'flags' | 'ttlMs' | 'expiryMs'>,
  nowMs: number,
): number {
  if (flags & FLAG_TTL) return ttlMs;
  return flags & FLAG_EXPIRY ? Math.max(0, expiryMs - nowMs) : Infinity;
}

/** Whether a tag's key with `remainingMs` outlasts an entry with `ttlMs`. */
export const outlasts = (remainingMs: number, ttlMs: number): boolean =>
  remainingMs >= ttlMs + MARGIN_MS;

/** The TTL of a tag's key for an entry with `ttlMs`. Twice the need makes extensions rare. */
export function ttlOfTag(ttlMs: number): number | 'never' {
  const doubled = Math.ceil(2 * (ttlMs + MARGIN_MS));
  return doubled <= MAX_TTL_MS ? doubled : 'never';
}

/** Makes the key that was `found` outlast an entry with `ttlMs`. Resolves to its latest state. */
export async function extendTag(
  tag: string,
  found: TagKey,
  ttlMs: number,
  send: (request: Request) => Promise<TagKey | undefined>,
): Promise<TagKey | undefined> {
  let key: TagKey | undefined = found;
  for (let n = 0; n < MAX_EXTENSIONS; n++) {
    if (key?.token !== found.token || outlasts(key.ttlMs, ttlMs)) break;
    const request = touchRequest(keyOfTag(tag), ttlOfTag(ttlMs), { ifVersion: key.version });
    request.flags = (request.flags ?? 0) | FLAG_RETURN_OLD | FLAG_WITH_META;
    key = await send(request);
  }
  return key;
}
