/**
 * Batches of requests for the keys of a scan page. A batch is one frame with one set of callbacks,
 * because a callback and a buffer per key would cost many times more than the store's own work.
 */
import type { FrameCallback } from '../../pipeline/localClient.js';
import { keyEndOf, type Page } from '../../pipeline/scan.js';
import { u32At } from '../../protocol/bytes.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import {
  FIELD_BYTES,
  FLAG_USAGE,
  FLAG_VERSION,
  REQUEST_HEADER_BYTES,
  SIZE_AT,
  writeRequestHeader,
} from '../../protocol/wire.js';
import type { RequestBatch } from '../transport/pendingBatch.js';

/** The id of each request in `frame` must be its position. */
export type Batch = Omit<RequestBatch, 'deadlineMs'>;

/** Sends a batch to a store. */
export type SendBatch = (batch: Batch) => void;

/** `Pipeline.callLocalFrame`. */
export type CallLocalFrame = (frame: Uint8Array, callback: FrameCallback) => () => void;

/** Returns the function that sends batches to this node's store. */
export function localBatchSender(callLocalFrame: CallLocalFrame): SendBatch {
  return ({ frame, onResponse, done }) => {
    let remaining = 0;
    for (let at = 0; at < frame.length; at += u32At(frame, at + SIZE_AT)) remaining++;
    const reader = new ResponseReader();
    const end = callLocalFrame(frame, (responses) => {
      reader.reset(responses);
      for (; reader.next(); remaining--) onResponse(reader.id, reader);
      if (remaining > 0) return;
      end();
      done(true);
    });
  };
}

/**
 * Builds a frame with one request for each of a page's `entries`, as returned by `selectEntries`.
 * A request may carry one field: its entry's version (`FLAG_VERSION`) or usage (`FLAG_USAGE`).
 */
export function frameFor(
  { body }: Page,
  entries: readonly number[],
  opcode: number,
  flags: number,
): Uint8Array {
  const fieldBytes = flags & (FLAG_VERSION | FLAG_USAGE) ? FIELD_BYTES : 0;
  // The usage follows the version, and has half as many bytes.
  const [fieldAt, copiedBytes] = flags & FLAG_USAGE ? [FIELD_BYTES, 4] : [0, fieldBytes];
  const keyOffset = REQUEST_HEADER_BYTES + fieldBytes;
  let length = 0;
  for (const keyAt of entries) length += keyOffset + keyEndOf(body, keyAt) - keyAt;
  const frame = new Uint8Array(length);
  const view = new DataView(frame.buffer);
  for (let id = 0, at = 0; id < entries.length; id++) {
    const keyAt = entries[id] as number;
    const keyEnd = keyEndOf(body, keyAt);
    writeRequestHeader(view, at, keyOffset + keyEnd - keyAt, id, opcode, flags, keyEnd - keyAt);
    at += REQUEST_HEADER_BYTES;
    // Keys are short, and `set` would need a new view for each.
    for (let n = 0; n < copiedBytes; n++) frame[at + n] = body[keyEnd + fieldAt + n] as number;
    at += fieldBytes;
    for (let from = keyAt; from < keyEnd; from++) frame[at++] = body[from] as number;
  }
  return frame;
}
