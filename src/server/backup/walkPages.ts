/** Reads the pages of a walk, whose requests a backup keeps instead of executing them. */
import { offerFrame } from '../../cluster/repair/batches.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import * as wire from '../../protocol/wire.js';

/** The most keys that are read one by one at a time, so that other sessions are not delayed. */
export const FETCH_KEYS = 256;

const FINGERPRINT_AT = wire.REQUEST_HEADER_BYTES + wire.FIELD_BYTES;
const VALUE_BYTES_AT = FINGERPRINT_AT + 4;

export const isRecord = (request: Uint8Array): boolean =>
  request[wire.REQUEST_OPCODE_AT] === wire.OP_MERGE;

/** Whether a record or an offer stands for a value, and not for a tombstone. */
export function hasValue(request: Uint8Array): boolean {
  if (!isRecord(request)) return u32At(request, FINGERPRINT_AT) !== 0;
  return (u16At(request, wire.REQUEST_FLAGS_AT) & wire.FLAG_TOMBSTONE) === 0;
}

/** Turns records and offers into offers. A record gets the fingerprint of a tombstone. */
export function offersOf(requests: readonly Uint8Array[]): Uint8Array {
  const frame = offerFrame(requests);
  let at = 0;
  for (const request of requests) {
    if (isRecord(request)) frame.fill(0, at + FINGERPRINT_AT, at + VALUE_BYTES_AT);
    at += u32At(frame, at + wire.SIZE_AT);
  }
  return frame;
}

/** The size of the item of a record or an offer, roughly. */
export function itemBytesOf(request: Uint8Array): number {
  return request.length + (isRecord(request) ? 0 : u32At(request, VALUE_BYTES_AT));
}
