/** Lists, reads and writes strong keys over the HTTP API. */
import type { StrongKeyPage } from '../../protocol/http/diagnostics.js';
import { ApiError, request } from '../api/http.js';
import { addressProblem, decodeText, parseHex, toHex } from '../keys/encoding.js';
import { IF_ABSENT, ifUnchanged, requestWrite } from '../keys/keyApi.js';

export const KEYS_PATH = '/v1/strong/keys';
export const LOCKS_PATH = '/v1/strong/locks';
const PAGE_ENTRIES = 500;

export type ListedKey = StrongKeyPage['keys'][number];

export interface StrongItem {
  readonly key: string;
  readonly value: Uint8Array;
  /** The value as it is edited: its text, or else hex. */
  readonly text: string;
  readonly isHex: boolean;
  readonly contentType: string;
  readonly version: string;
  readonly ttlMs: number | undefined;
}

/** Text without a wildcard is a prefix. */
export function listUrl(path: string, search: string, cursor: string | undefined): string {
  const filter = /[*?[\\]/.test(search) ? { match: search } : { prefix: search };
  const query = new URLSearchParams({ ...filter, limit: `${PAGE_ENTRIES}`, cursor: cursor ?? '' });
  return `${path}?${query}`;
}

/** Throws if the key cannot be addressed, so that no request reaches another key. */
function urlOf(listed: Pick<ListedKey, 'key' | 'key_base64'>): string {
  const problem = addressProblem(listed);
  if (problem !== undefined) throw new Error(`${problem} Use a client library.`);
  return `${KEYS_PATH}/${encodeURIComponent(listed.key)}`;
}

/** Null if the key does not exist. */
export async function readItem(listed: ListedKey, signal: AbortSignal): Promise<StrongItem | null> {
  try {
    const response = await request(urlOf(listed), { signal });
    const { headers } = response;
    const value = new Uint8Array(await response.arrayBuffer());
    const contentType = headers.get('content-type') ?? '';
    const hasText = /^(text\/plain|application\/(json|octet-stream))/.test(contentType);
    const decoded = hasText ? decodeText(value) : undefined;
    // A text area would change carriage returns, and hide the other control characters.
    const text = /[^\P{Cc}\n\t]/u.test(decoded ?? '') ? undefined : decoded;
    return {
      key: listed.key,
      value,
      text: text ?? toHex(value),
      isHex: text === undefined,
      contentType,
      version: /\d+/.exec(headers.get('etag') ?? '')?.[0] ?? '',
      ttlMs: Number(headers.get('orlop-ttl-ms')) || undefined,
    };
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

export function createItem(key: string, text: string, ttl: string): Promise<Response> {
  const url = urlOf({ key }) + (ttl === '' ? '' : `?${new URLSearchParams({ ttl })}`);
  const headers = { ...IF_ABSENT, 'content-type': 'text/plain' };
  return requestWrite(url, { method: 'PUT', headers, body: text });
}

export function updateItem(item: StrongItem, text: string): Promise<Response> {
  const headers = { ...ifUnchanged(item), 'content-type': item.contentType };
  const body = item.isHex ? parseHex(text) : text;
  return requestWrite(`${urlOf(item)}?ttl=keep`, { method: 'PUT', headers, body });
}

export function deleteItem(item: StrongItem): Promise<Response> {
  return requestWrite(urlOf(item), { method: 'DELETE', headers: ifUnchanged(item) });
}
