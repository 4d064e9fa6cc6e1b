/**
 * A paged scan of a store. With FLAG_PEEK it lists keys with their versions, and includes
 * tombstones. It suits samples; work on all keys belongs in a walk (`walk.ts`).
 */
import { suspend, type Task } from '../base/task.js';
import { u16At, u32At } from '../protocol/bytes.js';
import { type Request, requestFrame } from '../protocol/request.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { FIELD_BYTES, FLAG_CURSOR, FLAG_LIMIT, OP_SCAN } from '../protocol/wire.js';
import type { ResponseCallback } from './sessions/localClient.js';

/** Sends a request to a store. The callback is called once, asynchronously. */
export type SendRequest = (request: Uint8Array, callback: ResponseCallback) => void;

export interface ScanEntry {
  readonly key: Uint8Array;
  /**
   * The value's fingerprint, which is 0 for a tombstone or an expired item. With FLAG_WITH_META it
   * is the value's size instead, and in a read notice the item's usage.
   */
  readonly detail: number;
}

export interface Page {
  /** 0 on the last page. */
  readonly cursor: bigint;
  readonly body: Uint8Array;
}

/** The version (8 bytes) and detail (4 bytes) that follow each key. */
const ENTRY_TRAILER_BYTES = 12;
/** Attempts per page. */
const MAX_ATTEMPTS = 3;

/** The cursor is 0 at first. Returns undefined if the store keeps failing, or rejects it. */
export function* readScanPage(
  send: SendRequest,
  fields: Pick<Request, 'database' | 'key' | 'cursor' | 'limit' | 'flags'>,
): Task<Page | undefined> {
  const flags = FLAG_CURSOR | FLAG_LIMIT | (fields.flags ?? 0);
  const request = requestFrame({ ...fields, id: 0, opcode: OP_SCAN, flags });
  for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
    const response = yield* suspend<ResponseReader | undefined>((resume) => send(request, resume));
    const next = response?.cursor();
    if (response?.status === STATUS.OK && next !== undefined)
      return { cursor: next, body: response.body() };
  }
  return undefined;
}

/** Decodes the body of a page with FLAG_PEEK, or read notices. The keys are views into it. */
export function entriesOf(body: Uint8Array): ScanEntry[] {
  const entries: ScanEntry[] = [];
  for (let at = 0; at < body.length; ) {
    const keyEnd = at + 2 + u16At(body, at);
    entries.push({ key: body.subarray(at + 2, keyEnd), detail: u32At(body, keyEnd + FIELD_BYTES) });
    at = keyEnd + ENTRY_TRAILER_BYTES;
  }
  return entries;
}
