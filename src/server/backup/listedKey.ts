/** The keys in a page of a walk. They are offsets, since a view costs more than all other work. */
import { FINGERPRINT_AT } from '../../pipeline/walk.js';
import { u32At, viewOf } from '../../protocol/bytes.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import * as wire from '../../protocol/wire.js';
import type { Source } from './sourceNodes.js';

/** The most keys that are read one by one at a time, so that other sessions are not delayed. */
export const FETCH_KEYS = 256;

/** The layout of an offer. A record has its version in the same place. */
const VERSION_AT = wire.REQUEST_HEADER_BYTES;
const VALUE_BYTES_AT = FINGERPRINT_AT + 4;
const KEY_AT = FINGERPRINT_AT + wire.FIELD_BYTES;

export interface ListedKey
  extends Readonly<Pick<RequestReader, 'at' | 'keyAt' | 'valueAt' | 'end' | 'encoding'>> {
  readonly frame: Uint8Array;
  /** Otherwise it is an offer. */
  readonly isRecord: boolean;
  /** The sources that own it. */
  readonly owners: readonly Source[];
}

export function listedKey(
  frame: Uint8Array,
  request: RequestReader,
  owners: readonly Source[],
): ListedKey {
  const { at, keyAt, valueAt, end, encoding, opcode } = request;
  return { frame, at, keyAt, valueAt, end, encoding, isRecord: opcode === wire.OP_MERGE, owners };
}

export function keyOf({ frame, keyAt, valueAt }: ListedKey): Uint8Array {
  return frame.subarray(keyAt, valueAt);
}

export function versionOf({ frame, at }: ListedKey): bigint {
  return viewOf(frame).getBigUint64(at + VERSION_AT, true);
}

export function valueBytesOf({ frame, at, valueAt, end, isRecord }: ListedKey): number {
  return isRecord ? end - valueAt : u32At(frame, at + VALUE_BYTES_AT);
}

/** Builds a frame of offers. A record gets the fingerprint of a tombstone, which is 0. */
export function offersOf(keys: readonly ListedKey[]): Uint8Array {
  const offers = new Uint8Array(keys.reduce((sum, it) => sum + KEY_AT + it.valueAt - it.keyAt, 0));
  const view = viewOf(offers);
  for (let id = 0, to = 0; id < keys.length; id++) {
    const { frame, at, keyAt, valueAt, isRecord } = keys[id] as ListedKey;
    const keyBytes = valueAt - keyAt;
    wire.writeRequestHeader(
      view,
      to,
      KEY_AT + keyBytes,
      id,
      wire.OP_GET,
      wire.OFFER_FLAGS,
      keyBytes,
    );
    const fieldsEnd = isRecord ? FINGERPRINT_AT : VALUE_BYTES_AT;
    for (let n = VERSION_AT; n < fieldsEnd; n++) offers[to + n] = frame[at + n] as number;
    to += KEY_AT;
    for (let from = keyAt; from < valueAt; from++) offers[to++] = frame[from] as number;
  }
  return offers;
}

/** The requests of some keys of one page, as a frame for each run of adjacent ones. */
export function framesOf(keys: readonly ListedKey[]): Uint8Array[] {
  const frames: Uint8Array[] = [];
  let start: number | undefined;
  keys.forEach(({ frame, at, end }, index) => {
    start ??= at;
    if (keys[index + 1]?.at === end) return;
    frames.push(frame.subarray(start, end));
    start = undefined;
  });
  return frames;
}
