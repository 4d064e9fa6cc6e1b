/** Reads and writes keys over the HTTP API. */
import { slicesOf } from '../../protocol/bytes.js';
import {
  COLLECTION_TYPES,
  type CollectionEdit,
  type CollectionType,
  type JsonBytes,
} from '../../protocol/collections.js';
import type {
  CollectionPage,
  GroupPage,
  JsonElement,
  JsonKey,
  KeyMeta,
  PendingPage,
} from '../../protocol/http/diagnostics.js';
import { hasOnlyJsonTypes } from '../../protocol/messagePackTokens.js';
import {
  ApiError,
  ChangedError,
  postOptions,
  type RequestOptions,
  request,
  requestJson,
} from '../api/http.js';
import {
  bytesOf,
  type Draft,
  decodeText,
  FORMATS,
  type Format,
  indentJson,
  keyUrl,
  readableText,
  requireJson,
} from './encoding.js';

/** The most that is shown of a value. */
export const MAX_VALUE_BYTES = 64 * 1024;
/** A browser decompresses a whole chunk at once, to as much as a thousand times its size. */
const GZIP_CHUNK_BYTES = 1024;
export const PAGE_ELEMENTS = 25;
/** Looking at a key must change neither the hit ratio nor the order of eviction. */
const INSPECT = { inspect: 'true' };

const MESSAGE_PACK = 'application/vnd.msgpack';
const CONTENT_TYPES: Readonly<Record<Format, string>> = {
  Text: 'text/plain',
  JSON: 'application/json',
  Hex: 'application/octet-stream',
};

/** A key and its database, which is 0 by default. */
export interface Address {
  readonly key: string;
  readonly database?: number;
}

export function queryOf(database: number, parameters: Record<string, string>): URLSearchParams {
  return new URLSearchParams({ ...parameters, ...(database !== 0 && { database: `${database}` }) });
}

function urlOf(resource: Parameters<typeof keyUrl>[0], address: Address, parameters = {}): string {
  const query = queryOf(address.database ?? 0, parameters);
  return keyUrl(resource, address.key) + (query.size === 0 ? '' : `?${query}`);
}

/** Unlike `key`, this differs for any two keys. */
export const identityOf = ({ key, key_base64 }: JsonKey): string => `${key_base64 ?? ''}:${key}`;

export interface Item extends KeyMeta, Address {
  /** At most `MAX_VALUE_BYTES`. */
  readonly value: Uint8Array;
  readonly isTruncated: boolean;
  /** The application has stored gzip data, of which `value` is the content. */
  readonly isGzipped?: boolean;
  readonly format: Format;
  /** An edit keeps it, so that clients read the same encoding and type name as before. */
  readonly contentType?: string | undefined;
  /** The bytes of a MessagePack value, of which `value` is the JSON form. They may be cut too. */
  readonly packed?: Uint8Array | undefined;
  /** The read-your-writes token that the item was read with. */
  readonly session?: string | undefined;
}

/** The `value` of a collection is empty. */
export const collectionTypeOf = ({ type }: KeyMeta): CollectionType | undefined =>
  COLLECTION_TYPES.find((candidate) => candidate === type);

/** An edit or a deletion must name the version that the user saw. */
export const versionOf = ({ headers }: Response): string =>
  /\d+/.exec(headers.get('etag') ?? '')?.[0] ?? '';

const NO_VALUE = { value: new Uint8Array(0), isTruncated: false, format: 'JSON' } as const;

function readOptions(session: string | undefined, signal: AbortSignal): RequestOptions {
  // At a higher level, which may be the cluster's default, a read is always an access.
  return {
    signal,
    headers: { 'orlop-level': 'one', ...(session && { 'orlop-session': session }) },
  };
}

/** Where a page of elements starts, or the one field or member to find. */
export type Position = { readonly offset: number } | { readonly member: string } | StreamPosition;

/** A stream is paged by id, because new entries and trimming would shift the offsets. */
export interface StreamPosition {
  readonly before: string;
  /** The page from which the user has come. */
  readonly newer?: StreamPosition | undefined;
}

export interface ElementPage extends CollectionPage {
  readonly position: Position;
  /** That of the collection, when these elements were read. */
  readonly version: string;
  /** The next page of a stream, if there is one. */
  readonly older?: StreamPosition | undefined;
}

export async function readElements(
  item: Item,
  position: Position,
  signal: AbortSignal,
): Promise<ElementPage> {
  // One more entry of a stream tells whether an older page follows.
  const range =
    'before' in position
      ? { before: position.before, limit: PAGE_ELEMENTS + 1 }
      : { ...position, limit: PAGE_ELEMENTS };
  const url = urlOf('collections', item, { ...range, ...INSPECT });
  const response = await request(url, readOptions(item.session, signal));
  const stored: CollectionPage = await response.json();
  const page = { ...stored, position, version: versionOf(response) };
  if (!('before' in position)) return page;
  const elements = stored.elements.slice(-PAGE_ELEMENTS).reverse();
  const older = { before: String(elements.at(-1)?.value), newer: position };
  return { ...page, elements, ...(stored.elements.length > PAGE_ELEMENTS && { older }) };
}

export function readGroups(item: Item, offset: number, signal: AbortSignal): Promise<GroupPage> {
  const url = urlOf('streams/groups', item, { offset, limit: PAGE_ELEMENTS });
  return requestJson(url, readOptions(item.session, signal));
}

export function readPending(
  item: Item,
  group: JsonBytes,
  offset: number,
  signal: AbortSignal,
): Promise<PendingPage> {
  const name = typeof group === 'string' ? { group } : { group_base64: group.base64 };
  const url = urlOf('streams/pending', item, { ...name, offset, limit: PAGE_ELEMENTS });
  return requestJson(url, readOptions(item.session, signal));
}

/** Redis clients store all values as bytes, so the content decides where the encoding does not. */
export function formatOf(
  contentType: string,
  content: Pick<Item, 'value' | 'isTruncated'>,
): Format {
  const stated = FORMATS.find((format) => contentType.startsWith(CONTENT_TYPES[format]));
  if (stated === undefined || stated === 'JSON') return stated ?? 'Hex';
  const text = readableText(content.value, content.isTruncated);
  if (text === undefined) return stated;
  return /^\s*[[{]/.test(text) && indentJson(text) !== undefined ? 'JSON' : 'Text';
}

async function readPrefix(stream: ReadableStream<Uint8Array> | null, maxBytes: number) {
  const buffer = new Uint8Array(maxBytes);
  const reader = stream?.getReader();
  let length = 0;
  while (reader !== undefined && length < maxBytes) {
    const { done, value } = await reader.read();
    if (done) break;
    buffer.set(value.subarray(0, maxBytes - length), length);
    length += value.length;
  }
  await reader?.cancel();
  return buffer.subarray(0, length);
}

/** The start of the content. Undefined unless the bytes are valid gzip up to there. */
async function gunzipPrefix(bytes: Uint8Array<ArrayBuffer>, maxBytes: number) {
  if (bytes[0] !== 0x1f || bytes[1] !== 0x8b) return undefined;
  const content = slicesOf(bytes, GZIP_CHUNK_BYTES).pipeThrough(new DecompressionStream('gzip'));
  return readPrefix(content, maxBytes).catch(() => undefined);
}

async function readContent({ body }: Response) {
  // More than is shown, because gzip makes random data longer.
  const stored = await readPrefix(body, 2 * MAX_VALUE_BYTES);
  const content = (await gunzipPrefix(stored, MAX_VALUE_BYTES + 1)) ?? stored;
  return {
    value: content.subarray(0, MAX_VALUE_BYTES),
    isTruncated: content.length > MAX_VALUE_BYTES,
    isGzipped: content !== stored,
  };
}

/**
 * The stored bytes, if `response` has the JSON form of a MessagePack value. They may be newer than
 * that, but an edit then fails on the version.
 */
export async function readPacked(
  response: Response,
  url: string,
  options: RequestOptions,
  isTruncated = false,
): Promise<Uint8Array | undefined> {
  // Only for MessagePack does the representation depend on the request.
  if (!/(^|[ ,])accept(,|$)/i.test(response.headers.get('vary') ?? '')) return undefined;
  const headers = { ...options.headers, accept: MESSAGE_PACK };
  const stored = await request(url, { ...options, headers });
  if (isTruncated) return readPrefix(stored.body, MAX_VALUE_BYTES + 1);
  return new Uint8Array(await stored.arrayBuffer());
}

/** Whether the value is MessagePack with types that its JSON form would change. */
export const isEditedInHex = ({ packed }: Pick<Item, 'packed'>): boolean =>
  packed !== undefined && !hasOnlyJsonTypes(packed);

/** The content type with which an edit of an item is saved. */
export const savedTypeOf = (item: Pick<Item, 'packed' | 'contentType'>): string | undefined =>
  isEditedInHex(item) ? MESSAGE_PACK : item.contentType;

/**
 * `session` is the read-your-writes token of a write. The value of `previous` is not loaded again
 * while it is current.
 */
export async function readItem(
  at: Address,
  session: string | undefined,
  signal: AbortSignal,
  previous?: Item | null,
): Promise<Item> {
  const options = readOptions(session, signal);
  const meta = await requestJson<KeyMeta>(urlOf('meta', at), options);
  if (collectionTypeOf(meta) !== undefined) return { ...meta, ...NO_VALUE, ...at, session };
  const isSiblings = meta.type === 'siblings';
  if (previous?.version === meta.version && !isSiblings) return { ...previous, ...meta };
  const url = urlOf(isSiblings ? 'siblings' : 'keys', at, INSPECT);
  const response = await request(url, options);
  const type = response.headers.get('content-type') ?? '';
  const content = await readContent(response);
  return {
    ...meta,
    ...content,
    ...at,
    format: formatOf(type, content),
    contentType: type,
    packed: await readPacked(response, url, options, content.isTruncated),
    version: versionOf(response) || meta.version,
  };
}

const EXISTS = 'This key exists already.';
const CHANGED = 'The key has changed meanwhile. Cancel to see it as it is now.';
const ELEMENT_EXISTS = 'An element with this name exists already.';
const ELEMENT_CHANGED = 'The element has changed meanwhile. Cancel to see it as it is now.';
const AMBIGUOUS =
  'The list has changed meanwhile, and several elements have this value. ' +
  'Cancel to see it as it is now.';

/** Explains a condition that has failed. */
export async function requestWrite(
  url: string,
  options: RequestOptions,
  existsMessage = ELEMENT_EXISTS,
): Promise<Response> {
  const { 'if-match': ifMatch, 'if-none-match': ifNoneMatch } = options.headers ?? {};
  try {
    return await request(url, options);
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 412)) throw error;
    if (error.code === 'NOT_FOUND') throw error;
    if (ifMatch ?? ifNoneMatch) throw ifMatch ? new ChangedError(CHANGED) : new Error(EXISTS);
    throw new Error(error.code === 'EXISTS' ? existsMessage : ELEMENT_CHANGED);
  }
}

/** Resolves to a read-your-writes token. */
async function write(
  url: string,
  options: RequestOptions,
  existsMessage?: string,
): Promise<string> {
  const headers = { ...options.headers, 'orlop-session': 'new' };
  const response = await requestWrite(url, { ...options, headers }, existsMessage);
  return response.headers.get('orlop-session') ?? '';
}

/** The options of a PUT with the content type `type`. Throws unless the draft is valid for it. */
export function putOptions(
  draft: Draft,
  condition: Record<string, string>,
  type = CONTENT_TYPES[draft.format],
): RequestOptions {
  if (type === MESSAGE_PACK && draft.format !== 'Hex')
    throw new Error('The value is stored as MessagePack, so it must be written in hex.');
  const body = bytesOf(draft);
  const isJson = type.startsWith(CONTENT_TYPES.JSON);
  if (isJson || type.startsWith(CONTENT_TYPES.Text)) {
    const text = decodeText(body);
    if (text === undefined) throw new Error('The value is stored as text, so it must be UTF-8.');
    if (isJson) requireJson(text);
  }
  return { method: 'PUT', headers: { ...condition, 'content-type': type }, body };
}

const withTtl = (at: Address, ttl: string): string => urlOf('keys', at, ttl === '' ? {} : { ttl });

export const ifUnchanged = ({ version }: { version: string }): Record<string, string> => ({
  'if-match': `"${version}"`,
});
export const IF_ABSENT = { 'if-none-match': '*' };

export function createItem(at: Address, draft: Draft, ttl: string): Promise<string> {
  return write(withTtl(at, ttl), putOptions(draft, IF_ABSENT));
}

export function updateItem(item: Item, draft: Draft): Promise<string> {
  return write(withTtl(item, 'keep'), putOptions(draft, ifUnchanged(item), savedTypeOf(item)));
}

/** `ttl` is a duration, or `never`. */
export function expireItem(item: Item, ttl: string): Promise<string> {
  return write(withTtl(item, ttl), { method: 'PATCH' });
}

/** Unless `isForced`, it deletes only the version that the user saw. */
export const deleteOptions = (item: { version: string }, isForced: boolean): RequestOptions => ({
  method: 'DELETE',
  headers: isForced ? {} : ifUnchanged(item),
});

export function deleteItem(item: Item, isForced: boolean): Promise<string> {
  return write(urlOf('keys', item), deleteOptions(item, isForced));
}

export function editCollection(at: Address, edit: CollectionEdit, condition = {}): Promise<string> {
  return write(urlOf('collections', at), postOptions(edit, condition));
}

/**
 * Replaces or removes the element `seen` of a list. Its index holds only while the list is as on
 * `page`. After that, its value identifies it, unless another element had or has that value too.
 */
export async function editListElement(
  at: Address,
  page: ElementPage,
  seen: JsonElement,
  change: Pick<CollectionEdit, 'put' | 'remove'>,
): Promise<string> {
  const edit = { type: 'list', ...change } as const;
  try {
    return await editCollection(at, edit, ifUnchanged(page));
  } catch (error) {
    if (!(error instanceof ChangedError)) throw error;
  }
  const value = JSON.stringify(seen.value);
  if (page.elements.filter((it) => JSON.stringify(it.value) === value).length > 1)
    throw new Error(AMBIGUOUS);
  const expect = { value: seen.value, unique: true };
  return write(urlOf('collections', at), postOptions({ ...edit, expect }), AMBIGUOUS);
}

export interface Deletion {
  readonly deleted: number;
  /** Why each key that may still exist was not deleted. */
  readonly failures: readonly string[];
  readonly session: string;
}

/** Deletes up to 1000 keys, including those that no URL can name. */
export async function deleteKeys(database: number, keys: readonly JsonKey[]): Promise<Deletion> {
  const items = keys.map(({ key, key_base64 }) => (key_base64 ? { key_base64 } : { key }));
  const options = postOptions({ items }, { 'orlop-session': 'new' });
  const response = await request(`/v1/batch/delete?${queryOf(database, {})}`, options);
  const { results } = (await response.json()) as { results: { code: string; detail?: string }[] };
  const failed = results.filter(({ code }) => code !== 'OK' && code !== 'NOT_FOUND');
  return {
    deleted: results.filter(({ code }) => code === 'OK').length,
    failures: failed.map(({ code, detail }) => detail ?? code),
    session: response.headers.get('orlop-session') ?? '',
  };
}
