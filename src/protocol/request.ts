/** Encodes requests. The layout is described in `wire.ts`. */

import { needsPrefix, PREFIX_BYTES, PREFIX_MARK } from '../base/databases.js';
import { isRouted, usesDatabase } from './commands.js';
import { InvalidArgumentError } from './errors.js';
import { FrameWriter } from './frameWriter.js';
import {
  FIELD_FLAGS,
  FLAG_AUTHOR,
  FLAG_CURSOR,
  FLAG_DELTA,
  FLAG_EXPIRY,
  FLAG_INITIAL,
  FLAG_LIMIT,
  FLAG_TTL,
  FLAG_VERSION,
  LEVEL_DEFAULT,
  MAX_KEY_BYTES,
  REQUEST_DEADLINE_AT,
  REQUEST_ENCODING_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_LEVEL_AT,
  REQUEST_NAMESPACE_AT,
  writeRequestHeader,
} from './wire.js';

/** A request. An optional field is written only if its flag is set in `flags`. */
export interface Request {
  id: number;
  opcode: number;
  /** The consistency level, a `LEVEL_…` constant. Default: `LEVEL_DEFAULT`. */
  level?: number;
  /** `NAMESPACE_STRONG`, or by default the cache. */
  namespace?: number;
  /** `FLAG_…` bits: the optional fields present, and modifiers. */
  flags?: number;
  /** Milliseconds after arrival at which the node gives up on it; 0 or undefined for no limit. */
  deadlineMs?: number;
  /** `ENCODING_…` of the value. */
  encoding?: number;
  /** Relative TTL in milliseconds; needs `FLAG_TTL`. */
  ttlMs?: number | undefined;
  version?: bigint | undefined;
  delta?: bigint | undefined;
  initial?: bigint | undefined;
  cursor?: bigint | undefined;
  limit?: number | undefined;
  /** Absolute expiry in Unix milliseconds; needs `FLAG_EXPIRY`. */
  expiryMs?: number | undefined;
  /** If it is set, `key` is a name in this database. Otherwise it is the stored key. */
  database?: number | undefined;
  /** Needs `FLAG_AUTHOR`. */
  author?: number;
  /** A string is written as UTF-8. */
  key?: string | Uint8Array | undefined;
  /** The encoded value; a string is written as UTF-8. */
  value?: string | Uint8Array | undefined;
}

export type FullRequest = Request & { flags: number };

/**
 * Every request of a client is one of these, and has all fields from the start. With one hidden
 * class, V8 reads them several times faster. For the same reason, a request is changed and not
 * spread. It is no literal, because after one large burst of calls V8 would allocate all further
 * objects of that literal in the old generation.
 */
class ClientRequest implements Request {
  /** With a number from the start, one large control id would make V8 box the ids of all. */
  id!: number;
  opcode = 0;
  level = LEVEL_DEFAULT;
  namespace = 0;
  flags = 0;
  deadlineMs = 0;
  encoding = 0;
  ttlMs: Request['ttlMs'];
  version: Request['version'];
  delta: Request['delta'];
  initial: Request['initial'];
  cursor: Request['cursor'];
  limit: Request['limit'];
  expiryMs: Request['expiryMs'];
  database: Request['database'];
  key: Request['key'];
  value: Request['value'];
}

export function newRequest(opcode: number, key: Request['key'], flags = 0): FullRequest {
  const request = new ClientRequest();
  request.id = 0;
  request.opcode = opcode;
  request.flags = flags;
  request.key = key;
  return request;
}

/** Like `newRequest`, for a rare request. A few literals would slow down the encoding of all. */
export function uniformRequest(fields: Request): Request {
  return Object.assign(newRequest(fields.opcode, fields.key), fields);
}

/** Optional fields appear on the wire in the order of their flag bits. */
function writeFields(writer: FrameWriter, request: Request, flags: number): void {
  if (flags & FLAG_TTL) writer.u64(request.ttlMs ?? 0);
  if (flags & FLAG_VERSION) writer.bigU64(request.version ?? 0n);
  if (flags & FLAG_DELTA) writer.bigI64(request.delta ?? 0n);
  if (flags & FLAG_INITIAL) writer.bigI64(request.initial ?? 0n);
  if (flags & FLAG_CURSOR) writer.bigU64(request.cursor ?? 0n);
  if (flags & FLAG_LIMIT) writer.u64(request.limit ?? 0);
  if (flags & FLAG_EXPIRY) writer.u64(request.expiryMs ?? 0);
  if (flags & FLAG_AUTHOR && request.author !== undefined) writer.u64(request.author);
}

function throwKeyTooLong(keyBytes: number, prefixBytes: number): never {
  const bytes = keyBytes - prefixBytes;
  const maxBytes = MAX_KEY_BYTES - prefixBytes;
  throw new InvalidArgumentError(`the key is ${bytes} bytes long; the maximum is ${maxBytes}`);
}

/** The longest name that a key like `name` can have. */
export function maxNameBytes(database: number, name: Uint8Array): number {
  return MAX_KEY_BYTES - (needsPrefix(database, name) ? PREFIX_BYTES : 0);
}

/** An empty key stays empty, and so invalid. An empty prefix of keys still names its database. */
function hasPrefix({ opcode, namespace = 0, key = '' }: Request, database: number): boolean {
  if (typeof key === 'string' ? database === 0 : !needsPrefix(database, key)) return false;
  return namespace === 0 && usesDatabase(opcode) && (key.length > 0 || !isRouted(opcode));
}

/** Returns the size of the stored key. */
function writeKey(writer: FrameWriter, request: Request, database?: number): number {
  const keyAt = writer.at;
  if (database !== undefined && hasPrefix(request, database))
    writer.u16(PREFIX_MARK | (database << 8));
  const nameAt = writer.at;
  if (request.key !== undefined) writer.data(request.key);
  const keyBytes = writer.at - keyAt;
  if (keyBytes > MAX_KEY_BYTES) throwKeyTooLong(keyBytes, nameAt - keyAt);
  return keyBytes;
}

function writeRequest(
  writer: FrameWriter,
  request: Request,
  start: number,
  database?: number,
): void {
  const flags = request.flags ?? 0;
  writer.extend(REQUEST_HEADER_BYTES);
  if (flags & FIELD_FLAGS) writeFields(writer, request, flags);
  const keyBytes = writeKey(writer, request, request.database ?? database);
  if (request.value !== undefined) writer.data(request.value);
  const { view } = writer;
  const { id, opcode, level, namespace, deadlineMs, encoding } = request;
  writeRequestHeader(view, start, writer.at - start, id, opcode, flags, keyBytes);
  if (level) view.setUint8(start + REQUEST_LEVEL_AT, level);
  if (namespace) view.setUint16(start + REQUEST_NAMESPACE_AT, namespace, true);
  if (deadlineMs) view.setUint16(start + REQUEST_DEADLINE_AT, deadlineMs, true);
  if (encoding) view.setUint8(start + REQUEST_ENCODING_AT, encoding);
}

/** The header plus all eight optional fields. */
const FIXED_BYTES = REQUEST_HEADER_BYTES + 8 * 8;

/**
 * Appends a request and returns its size in bytes. Throws `InvalidArgumentError` for an oversized
 * key or a lone surrogate, in which case nothing is appended. `database` is the default of
 * `request.database`.
 */
export function encodeRequest(writer: FrameWriter, request: Request, database?: number): number {
  const start = writer.at;
  try {
    writeRequest(writer, request, start, database);
  } catch (error) {
    writer.truncate(start);
    throw error;
  }
  return writer.at - start;
}

/** Encodes a single request into a newly allocated frame. Throws like `encodeRequest`. */
export function requestFrame(request: Request): Uint8Array<ArrayBuffer> {
  const { key = '', value = '' } = request;
  const writer = new FrameWriter(FIXED_BYTES + PREFIX_BYTES + key.length + value.length);
  encodeRequest(writer, request);
  return writer.frame();
}
