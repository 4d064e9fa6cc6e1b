/** Lists, reads and writes strong keys over the HTTP API. */
import type { JsonKey, StrongKeyPage } from '../../protocol/http/diagnostics.js';
import { request } from '../api/http.js';
import { addressProblem, type Draft } from '../keys/encoding.js';
import {
  deleteOptions,
  formatOf,
  IF_ABSENT,
  type Item,
  ifUnchanged,
  putOptions,
  readPacked,
  requestWrite,
  savedTypeOf,
  versionOf,
} from '../keys/keyApi.js';

export const KEYS_PATH = '/v1/strong/keys';
export const LOCKS_PATH = '/v1/strong/locks';
const PAGE_ENTRIES = 500;

export type ListedKey = StrongKeyPage['keys'][number];

export interface StrongItem
  extends Pick<Item, 'key' | 'value' | 'format' | 'packed' | 'contentType' | 'version'> {
  readonly ttlMs: number | undefined;
}

export function listUrl(path: string, pattern: string, cursor: string): string {
  // A node finds a prefix without reading the other keys.
  const prefix = /^([^*?[\\]*)\*$/.exec(pattern)?.[1];
  const filter = prefix === undefined ? { match: pattern } : { prefix };
  return `${path}?${new URLSearchParams({ ...filter, limit: `${PAGE_ENTRIES}`, cursor })}`;
}

/** Throws if the key cannot be addressed, so that no request reaches another key. */
function urlOf(listed: JsonKey): string {
  const problem = addressProblem(listed);
  if (problem !== undefined) throw new Error(`${problem} Use a client library.`);
  return `${KEYS_PATH}/${encodeURIComponent(listed.key)}`;
}

export async function readItem(listed: JsonKey, signal: AbortSignal): Promise<StrongItem> {
  const response = await request(urlOf(listed), { signal });
  const { headers } = response;
  const value = new Uint8Array(await response.arrayBuffer());
  const contentType = headers.get('content-type') ?? '';
  return {
    key: listed.key,
    value,
    format: formatOf(contentType, { value, isTruncated: false }),
    packed: await readPacked(response, urlOf(listed), { signal }),
    contentType,
    version: versionOf(response),
    ttlMs: Number(headers.get('orlop-ttl-ms')) || undefined,
  };
}

export function createItem(key: string, text: string, ttl: string): Promise<Response> {
  const url = urlOf({ key }) + (ttl === '' ? '' : `?${new URLSearchParams({ ttl })}`);
  const headers = { ...IF_ABSENT, 'content-type': 'text/plain' };
  return requestWrite(url, { method: 'PUT', headers, body: text });
}

export function updateItem(item: StrongItem, draft: Draft): Promise<Response> {
  const options = putOptions(draft, ifUnchanged(item), savedTypeOf(item));
  return requestWrite(`${urlOf(item)}?ttl=keep`, options);
}

export function deleteItem(item: StrongItem, isForced: boolean): Promise<Response> {
  return requestWrite(urlOf(item), deleteOptions(item, isForced));
}
