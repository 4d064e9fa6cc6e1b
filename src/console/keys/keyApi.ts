/** Reads and writes keys over the HTTP API. */
import { COLLECTION_TYPES, type CollectionPage } from '../../protocol/collections.js';
import type { JsonKey, KeyMeta, KeyPage } from '../../protocol/diagnostics.js';
import { ApiError, type RequestOptions, request, requestJson } from '../api/http.js';
import { keyUrl, parseHex } from './encoding.js';

/** The most that is read of a value. */
export const MAX_VALUE_BYTES = 64 * 1024;
const MAX_ELEMENTS = 1000;
const PAGE_KEYS = 50;
/** Bounds the work of one search for a rare prefix. The user can continue with the next page. */
const MAX_SCANS_PER_PAGE = 50;

export const FORMATS = ['Text', 'JSON', 'Hex'] as const;
export type Format = (typeof FORMATS)[number];

const CONTENT_TYPES: Readonly<Record<Format, string>> = {
  Text: 'text/plain',
  JSON: 'application/json',
  Hex: 'application/octet-stream',
};

const HAS_TYPE_NAME = /^application\/(protobuf|vnd\.orlop\.custom);/;

/** A key and its database, which is 0 by default. */
export interface Address {
  readonly key: string;
  readonly database?: number;
}

function queryOf(database: number, parameters: Record<string, string>): URLSearchParams {
  return new URLSearchParams({ ...parameters, ...(database !== 0 && { database: `${database}` }) });
}

function urlOf(resource: Parameters<typeof keyUrl>[0], address: Address, parameters = {}): string {
  const query = queryOf(address.database ?? 0, parameters);
  return keyUrl(resource, address.key) + (query.size === 0 ? '' : `?${query}`);
}

export async function scanKeys(
  database: number,
  prefix: string,
  start: string | null,
  signal: AbortSignal,
): Promise<KeyPage> {
  const keys = new Map<string, JsonKey>();
  let cursor = start;
  for (let scans = 0; scans < MAX_SCANS_PER_PAGE && keys.size < PAGE_KEYS; scans++) {
    const query = queryOf(database, { limit: `${PAGE_KEYS}`, ...(cursor && { cursor }) });
    const path = `/v1/keys?prefix=${encodeURIComponent(prefix)}&${query}`;
    const page = await requestJson<KeyPage>(path, { signal });
    for (const key of page.keys) keys.set(identityOf(key), key);
    cursor = page.cursor;
    if (cursor === null) break;
  }
  return { keys: [...keys.values()].sort((a, b) => (a.key < b.key ? -1 : 1)), cursor };
}

/** Unlike `key`, this differs for any two keys. */
export const identityOf = ({ key, key_base64 }: JsonKey): string => `${key_base64 ?? ''}:${key}`;

export interface Item extends KeyMeta, Address {
  /** At most `MAX_VALUE_BYTES`. */
  readonly value: Uint8Array;
  readonly isTruncated: boolean;
  readonly format: Format;
  /** Set for protobuf and custom values: an edit must keep their encoding and type name. */
  readonly fixedContentType?: string | undefined;
  /** Set for a collection, whose `value` is empty. */
  readonly collection?: CollectionPage;
}

/** An edit or a deletion must name the version that the user saw. */
const versionOf = ({ headers }: Response, meta: KeyMeta): string =>
  /\d+/.exec(headers.get('etag') ?? '')?.[0] ?? meta.version;

const NO_VALUE = { value: new Uint8Array(0), isTruncated: false, format: 'JSON' } as const;

async function readCollection(at: Address, meta: KeyMeta, options: RequestOptions): Promise<Item> {
  const response = await request(urlOf('collections', at, { limit: `${MAX_ELEMENTS}` }), options);
  const collection = (await response.json()) as CollectionPage;
  return { ...meta, ...NO_VALUE, ...at, collection, version: versionOf(response, meta) };
}

async function readPrefix({ body }: Response): Promise<Pick<Item, 'value' | 'isTruncated'>> {
  const buffer = new Uint8Array(MAX_VALUE_BYTES);
  const reader = body?.getReader();
  let length = 0;
  while (reader !== undefined && length <= MAX_VALUE_BYTES) {
    const { done, value } = await reader.read();
    if (done) break;
    buffer.set(value.subarray(0, MAX_VALUE_BYTES - length), length);
    length += value.length;
  }
  await reader?.cancel();
  return { value: buffer.subarray(0, length), isTruncated: length > MAX_VALUE_BYTES };
}

/** Null if the key does not exist. `session` is the read-your-writes token of a write. */
export async function readItem(
  at: Address,
  session: string | undefined,
  signal: AbortSignal,
): Promise<Item | null> {
  const options = { signal, headers: session ? { 'orlop-session': session } : {} };
  try {
    const meta = await requestJson<KeyMeta>(urlOf('meta', at), options);
    if (COLLECTION_TYPES.some((type) => type === meta.type))
      return await readCollection(at, meta, options);
    if (meta.type === 'tagged') return { ...meta, ...NO_VALUE, ...at };
    const isSiblings = meta.type === 'siblings';
    const response = await request(urlOf(isSiblings ? 'siblings' : 'keys', at), options);
    const type = response.headers.get('content-type') ?? '';
    return {
      ...meta,
      ...(await readPrefix(response)),
      ...at,
      format: FORMATS.find((format) => type.startsWith(CONTENT_TYPES[format])) ?? 'Hex',
      fixedContentType: HAS_TYPE_NAME.test(type) ? type : undefined,
      version: versionOf(response, meta),
    };
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

const CHANGED = 'The key has changed since it was loaded. Reload it, and try again.';

/** Resolves to a read-your-writes token. `conflict` is the message if a condition fails. */
async function write(url: string, options: RequestOptions, conflict = CHANGED): Promise<string> {
  try {
    const headers = { ...options.headers, 'orlop-session': 'new' };
    return (await request(url, { ...options, headers })).headers.get('orlop-session') ?? '';
  } catch (error) {
    throw error instanceof ApiError && error.status === 412 ? new Error(conflict) : error;
  }
}

export interface Draft {
  readonly format: Format;
  readonly text: string;
}

function putOptions(
  { format, text }: Draft,
  condition: Record<string, string>,
  type = CONTENT_TYPES[format],
): RequestOptions {
  const headers = { ...condition, 'content-type': type };
  return { method: 'PUT', headers, body: format === 'Hex' ? parseHex(text) : text };
}

const withTtl = (at: Address, ttl: string): string => urlOf('keys', at, ttl === '' ? {} : { ttl });

const ifUnchanged = ({ version }: Item): Record<string, string> => ({ 'if-match': `"${version}"` });

export function createItem(at: Address, draft: Draft, ttl: string): Promise<string> {
  const options = putOptions(draft, { 'if-none-match': '*' });
  return write(withTtl(at, ttl), options, 'This key exists already.');
}

/** Keeps the expiry time, which a PUT would remove. */
export async function updateItem(item: Item, draft: Draft): Promise<string> {
  const current = await requestJson<KeyMeta>(urlOf('meta', item));
  // A replica that is behind would report the TTL of an earlier version.
  const { ttl_ms: ttlMs } = current.version === item.version ? current : item;
  const ttl = ttlMs === null ? '' : `${Math.max(1, ttlMs)}ms`;
  return write(withTtl(item, ttl), putOptions(draft, ifUnchanged(item), item.fixedContentType));
}

export function expireItem(item: Item, ttl: string): Promise<string> {
  return write(withTtl(item, ttl || 'never'), { method: 'PATCH' });
}

export function deleteItem(item: Item): Promise<string> {
  return write(urlOf('keys', item), { method: 'DELETE', headers: ifUnchanged(item) });
}
