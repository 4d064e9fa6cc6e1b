/**
 * A paged scan of a local or remote store with FLAG_PEEK, which lists keys with their versions and
 * includes tombstones. It suits samples; work on all keys belongs in a walk (`walk.ts`).
 */
import { suspend, type Task } from '../base/task.js';
import { u64Of } from '../protocol/bytes.js';
import { requestFrame } from '../protocol/request.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { FLAG_CURSOR, FLAG_LIMIT, FLAG_PEEK, OP_SCAN } from '../protocol/wire.js';
import type { ResponseCallback } from './sessions/localClient.js';

/** Sends a request to a store. The callback is called once, asynchronously. */
export type SendRequest = (request: Uint8Array, callback: ResponseCallback) => void;

export interface ScanEntry {
  readonly key: Uint8Array;
  readonly version: bigint;
  /** Distinguishes values with the same version; 0 for a tombstone or an expired item. */
  readonly fingerprint: number;
}

/** The cursor of the next page, and entries for `entriesOf` or `visitEntries`. */
export interface Page {
  /** 0 on the last page. */
  readonly cursor: bigint;
  readonly body: Uint8Array;
}

/** The version (8 bytes) and fingerprint (4 bytes) that follow each key. */
const ENTRY_TRAILER_BYTES = 12;
/** Attempts per page. */
const MAX_ATTEMPTS = 3;

/** Reads the page at `cursor`, which is 0 at first. Returns undefined if that keeps failing. */
export function* readScanPage(
  send: SendRequest,
  cursor: bigint,
  limit: number,
): Task<Page | undefined> {
  const flags = FLAG_CURSOR | FLAG_LIMIT | FLAG_PEEK;
  for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
    const request = requestFrame({ id: 0, opcode: OP_SCAN, flags, cursor, limit });
    const response = yield* suspend<ResponseReader | undefined>((resume) => send(request, resume));
    const next = response?.cursor();
    if (response?.status === STATUS.OK && next !== undefined)
      return { cursor: next, body: response.bytes.slice(response.bodyAt, response.bodyEnd) };
  }
  return undefined;
}

/**
 * Receives the key's range in `bytes`, the two halves of its version, and its fingerprint. The
 * three words are signed, because V8 allocates a number that does not fit 32 signed bits.
 */
export type Visitor = (
  bytes: Uint8Array,
  start: number,
  end: number,
  low: number,
  high: number,
  fingerprint: number,
) => void;

export function visitEntries({ body }: Page, visitor: Visitor): void {
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  for (let at = 0; at < body.length; ) {
    const end = at + 2 + view.getUint16(at, true);
    const low = view.getInt32(end, true);
    visitor(body, at + 2, end, low, view.getInt32(end + 4, true), view.getInt32(end + 8, true));
    at = end + ENTRY_TRAILER_BYTES;
  }
}

/** Whether to select the key `bytes[start, end)`. */
export type KeyFilter = (bytes: Uint8Array, start: number, end: number) => boolean;

/** Selects entries without allocating for each: an entry is the offset of its key in the body. */
export function selectEntries({ body }: Page, filter: KeyFilter): number[] {
  const entries: number[] = [];
  for (let keyAt = 2; keyAt < body.length; ) {
    const keyEnd = keyEndOf(body, keyAt);
    if (filter(body, keyAt, keyEnd)) entries.push(keyAt);
    keyAt = keyEnd + ENTRY_TRAILER_BYTES + 2;
  }
  return entries;
}

/** The end of an entry's key, where its version begins. */
export function keyEndOf(body: Uint8Array, keyAt: number): number {
  return keyAt + ((body[keyAt - 2] as number) | ((body[keyAt - 1] as number) << 8));
}

export function keyOfEntry({ body }: Page, entry: number): Uint8Array {
  return body.subarray(entry, keyEndOf(body, entry));
}

/** The keys are views into the page. */
export function entriesOf(page: Page): ScanEntry[] {
  const entries: ScanEntry[] = [];
  visitEntries(page, (bytes, start, end, low, high, fingerprint) => {
    const version = u64Of(low >>> 0, high >>> 0);
    entries.push({ key: bytes.subarray(start, end), version, fingerprint: fingerprint >>> 0 });
  });
  return entries;
}
