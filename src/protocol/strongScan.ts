/** SCAN in the strong keyspace, which lists keys or held locks (`docs/internals/formats.md`). */
import type { Key, ScanOptions } from './apiTypes.js';
import { copyBytes } from './bytes.js';
import { InvalidArgumentError, ProtocolError } from './errors.js';
import type { FrameWriter } from './frameWriter.js';
import type { Request } from './request.js';
import { checkKey, scanRequest } from './requestBuilders.js';
import type { ResponseReader } from './responseReader.js';
import { readOk } from './results.js';
import { readText, textBytes } from './text.js';
import { FLAG_LOCKS, NAMESPACE_STRONG } from './wire.js';

export const MAX_MATCH_BYTES = 1024;
/** A page names at most this many waiters of a lock, and counts all of them. */
export const MAX_LISTED_WAITERS = 100;

/** Key length u16, encoding u8, name count u8, size u32, version u64, TTL u64. */
const ENTRY_HEADER_BYTES = 24;

export interface StrongScanOptions extends ScanOptions {
  /** List only names that match this glob pattern: `*`, `?`, `[a-z]`. At most 1024 bytes. */
  readonly match?: Key | undefined;
}

/** A key or a lock on a page. */
export interface StrongEntry {
  readonly key: Uint8Array;
  readonly encoding: number;
  /** The bytes of a key's value, or the number of a lock's waiters. */
  readonly size: number;
  /** For a lock: the fencing token. */
  readonly version: bigint;
  readonly ttlMs: number | undefined;
  /** For a lock: its holder, then its first waiters. */
  readonly names: readonly Uint8Array[];
}

export interface StrongPage {
  readonly entries: StrongEntry[];
  /** 0 after the last page. */
  readonly cursor: bigint;
}

/** A lock that is held. */
export interface HeldLock {
  readonly name: string;
  /**
   * The `name` of the holder's client, a slash, and 16 hex digits that differ for each `lock` call.
   * Empty if the key was written as a plain value, and so only blocks its waiters.
   */
  readonly holder: string;
  /** The holder's fencing token. */
  readonly token: bigint;
  /** The rest of the lease, which may be a second too high. Undefined if the key has no TTL. */
  readonly ttlMs: number | undefined;
  /** The first 100 waiters in the order in which they will get the lock, named like `holder`. */
  readonly waiters: string[];
  readonly waiterCount: number;
}

/** Throws `InvalidArgumentError`. */
export function strongScanRequest(
  kind: 'keys' | 'locks',
  { match, ...options }: StrongScanOptions,
  cursor: bigint,
): Request {
  const request = scanRequest(options, cursor);
  request.namespace = NAMESPACE_STRONG;
  if (kind === 'locks') request.flags = (request.flags ?? 0) | FLAG_LOCKS;
  if (match === undefined || match === '') return request;
  const pattern = checkKey(match);
  request.value = typeof pattern === 'string' ? textBytes(pattern) : pattern;
  if (request.value.length <= MAX_MATCH_BYTES) return request;
  throw new InvalidArgumentError(`match must be at most ${MAX_MATCH_BYTES} bytes`);
}

export function writeStrongEntry(writer: FrameWriter, entry: StrongEntry): void {
  const { key, names } = entry;
  writer.u16(key.length);
  writer.u8(entry.encoding);
  writer.u8(names.length);
  writer.u32(entry.size);
  writer.bigU64(entry.version);
  writer.u64(entry.ttlMs ?? 0);
  writer.data(key);
  for (const name of names) {
    writer.u16(name.length);
    writer.data(name);
  }
}

/** Throws the error of the response's status, or `ProtocolError`. */
export function readStrongPage(response: ResponseReader): StrongPage {
  readOk(response);
  const { bytes, view, bodyEnd } = response;
  let at = response.bodyAt;
  /** Returns the offset of the next `length` bytes. */
  const advance = (length: number): number => {
    at += length;
    if (at > bodyEnd) throw new ProtocolError('the SCAN page ends in the middle of an entry');
    return at - length;
  };
  const take = (length: number): Uint8Array => copyBytes(bytes, advance(length), at);
  const entries: StrongEntry[] = [];
  while (at < bodyEnd) {
    const start = advance(ENTRY_HEADER_BYTES);
    const key = take(view.getUint16(start, true));
    const names: Uint8Array[] = [];
    for (let left = view.getUint8(start + 3); left > 0; left--)
      names.push(take(view.getUint16(advance(2), true)));
    const ttlMs = view.getUint32(start + 16, true) + view.getUint32(start + 20, true) * 2 ** 32;
    entries.push({
      key,
      encoding: view.getUint8(start + 2),
      size: view.getUint32(start + 4, true),
      version: view.getBigUint64(start + 8, true),
      ttlMs: ttlMs || undefined,
      names,
    });
  }
  return { entries, cursor: response.cursor() ?? 0n };
}

export function heldLockOf({ key, version, ttlMs, size, names }: StrongEntry): HeldLock {
  const [holder = '', ...waiters] = names.map((name) => readText(name));
  return { name: readText(key), holder, token: version, ttlMs, waiters, waiterCount: size };
}
