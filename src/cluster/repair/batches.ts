/**
 * Batches of requests. A batch is one frame with one set of callbacks, because a callback and a
 * buffer per key would cost many times more than the store's own work.
 */
import { interrupt, suspend, type Task } from '../../base/task.js';
import type { SendRequest } from '../../pipeline/scan.js';
import type { FrameCallback } from '../../pipeline/sessions/localClient.js';
import { u16At, u32At, viewOf } from '../../protocol/bytes.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import type { RequestBatch } from '../transport/pendingBatch.js';

/** The id of each request in `frame` must be its position. */
export type Batch = Omit<RequestBatch, 'deadlineMs'>;

/** Sends a batch to a store. */
export type SendBatch = (batch: Batch) => void;

/** The store of this node or of a peer. */
export interface StoreLink {
  readonly send: SendRequest;
  readonly sendBatch: SendBatch;
}

/** The responses to an offer, by the receiver's state of the key. */
export const OFFER = {
  equal: STATUS.OK,
  /** It has a newer version, or has cleared this one. */
  newer: STATUS.EXISTS,
  /** It has this version with other contents. */
  tied: STATUS.VERSION_MISMATCH,
  /** It lacks this version, which its eviction watermark or an expired tombstone covers. */
  evicted: STATUS.NOT_FOUND,
  /** It lacks this version otherwise, or has siblings, which any version may add to. */
  missing: STATUS.BEHIND,
} as const;

/** Whether the receiver of an offer has that version or a newer one. */
export function hasOffered(status: number): boolean {
  return status === OFFER.equal || status === OFFER.newer || status === OFFER.tied;
}

/** `Pipeline.callLocalFrame`. */
export type CallLocalFrame = (frame: Uint8Array, callback: FrameCallback) => () => void;

/** Returns the function that sends batches to this node's store. */
export function localBatchSender(callLocalFrame: CallLocalFrame): SendBatch {
  return ({ frame, onResponse, done }) => {
    let remaining = countRequests(frame);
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

/** Sends single requests, whose ids must be 0, as batches. */
export function requestSenderOf(sendBatch: SendBatch): SendRequest {
  return (frame, callback) => {
    let copy: ResponseReader | undefined;
    const onResponse: Batch['onResponse'] = (_, response) => {
      copy = response.copy();
    };
    sendBatch({ frame, onResponse, done: () => callback(copy) });
  };
}

export function countRequests(frame: Uint8Array): number {
  let count = 0;
  for (let at = 0; at < frame.length; at += u32At(frame, at + wire.SIZE_AT)) count++;
  return count;
}

/** Returns the status of each request: UNAVAILABLE if it got no response. */
export function* execute(
  send: SendBatch,
  frame: Uint8Array,
  observe?: Batch['onResponse'],
): Task<Uint8Array> {
  const statuses = new Uint8Array(countRequests(frame)).fill(STATUS.UNAVAILABLE);
  const onResponse: Batch['onResponse'] = (index, response) => {
    statuses[index] = response.status;
    observe?.(index, response);
  };
  if (statuses.length > 0) yield* suspend<boolean>((done) => send({ frame, onResponse, done }));
  return statuses;
}

/** Returns views of a frame's requests, selected by their positions. */
export function requestsOf(frame: Uint8Array, isSelected = (_: number) => true): Uint8Array[] {
  const requests: Uint8Array[] = [];
  for (let at = 0, index = 0; at < frame.length; index++) {
    const end = at + u32At(frame, at + wire.SIZE_AT);
    if (isSelected(index)) requests.push(frame.subarray(at, end));
    at = end;
  }
  return requests;
}

/** Executes a frame, and returns the requests that got a selected status. */
export function* selectByStatus(
  send: SendBatch,
  frame: Uint8Array,
  isSelected: (status: number) => boolean,
): Task<Uint8Array[]> {
  const statuses = yield* execute(send, frame);
  return requestsOf(frame, (index) => isSelected(statuses[index] as number));
}

function keyOffset(flags: number): number {
  return wire.REQUEST_HEADER_BYTES + wire.FIELD_BYTES * wire.fieldsIn(flags & 0xff);
}

export function keyOf(request: Uint8Array): Uint8Array {
  const at = keyOffset(u16At(request, wire.REQUEST_FLAGS_AT));
  return request.subarray(at, at + u16At(request, wire.REQUEST_KEY_LENGTH_AT));
}

/** The version in an offer or a record of a walk. */
export function versionOf(request: Uint8Array): bigint {
  return viewOf(request).getBigUint64(wire.REQUEST_HEADER_BYTES, true);
}

/** About the size of the item in an offer or a record of a walk. A notice does not tell. */
export function itemBytesOf(request: Uint8Array): number {
  if (u16At(request, wire.REQUEST_FLAGS_AT) !== wire.OFFER_FLAGS) return request.length;
  return request.length + u32At(request, wire.REQUEST_HEADER_BYTES + wire.FIELD_BYTES + 4);
}

/** Builds a frame of requests with the keys of `sources`, and with their leading fields. */
export function frameFor(
  sources: readonly Uint8Array[],
  opcode: number,
  flags: number,
): Uint8Array {
  const offset = keyOffset(flags);
  let length = 0;
  for (const source of sources) length += offset + u16At(source, wire.REQUEST_KEY_LENGTH_AT);
  const frame = new Uint8Array(length);
  const view = viewOf(frame);
  for (let id = 0, at = 0; id < sources.length; id++) {
    const source = sources[id] as Uint8Array;
    const keyAt = keyOffset(u16At(source, wire.REQUEST_FLAGS_AT));
    const keyBytes = u16At(source, wire.REQUEST_KEY_LENGTH_AT);
    wire.writeRequestHeader(view, at, offset + keyBytes, id, opcode, flags, keyBytes);
    // Keys are short, and `set` would need a new view for each.
    for (let n = wire.REQUEST_HEADER_BYTES; n < offset; n++) frame[at + n] = source[n] as number;
    at += offset;
    for (let n = 0; n < keyBytes; n++) frame[at++] = source[keyAt + n] as number;
  }
  return frame;
}

export function offerFrame(offers: readonly Uint8Array[]): Uint8Array {
  return frameFor(offers, wire.OP_GET, wire.OFFER_FLAGS);
}

/**
 * Like `offerFrame`, with versions of at least `lowestFor`. The receiver then reports a key as
 * evicted only if it may have evicted a write of that key from that version on.
 */
export function offersAtLeast(
  offers: readonly Uint8Array[],
  lowestFor: (offer: Uint8Array) => bigint,
): Uint8Array {
  const frame = offerFrame(offers);
  for (const offer of requestsOf(frame)) {
    const lowest = lowestFor(offer);
    if (versionOf(offer) < lowest)
      viewOf(offer).setBigUint64(wire.REQUEST_HEADER_BYTES, lowest, true);
  }
  return frame;
}

export function noticeFrame(notices: readonly Uint8Array[]): Uint8Array {
  return frameFor(notices, wire.OP_GET, wire.FLAG_PEEK | wire.FLAG_USAGE);
}

/** The requests that drop the offered versions. A key that has been written since stays. */
export function purgeFrame(offers: readonly Uint8Array[]): Uint8Array {
  return frameFor(offers, wire.OP_PURGE, wire.FLAG_VERSION);
}

/** Like `purgeFrame`, but no repair brings those versions or older ones back. */
export function evictFrame(offers: readonly Uint8Array[]): Uint8Array {
  return frameFor(offers, wire.OP_PURGE, wire.FLAG_VERSION | wire.FLAG_EVICT);
}

/** Like `execute`, but is interrupted unless every request gets a response that is no error. */
export function* executeAll(send: SendBatch, frame: Uint8Array): Task<Uint8Array> {
  const statuses = yield* execute(send, frame);
  return statuses.every((it) => it < FIRST_ERROR) ? statuses : interrupt();
}

/** Returns the offers that their receiver may have evicted. */
export function* selectEvicted(send: SendBatch, offers: Uint8Array[]): Task<Uint8Array[]> {
  const verdicts = yield* executeAll(send, offerFrame(offers));
  return offers.filter((_, n) => verdicts[n] === OFFER.evicted);
}
