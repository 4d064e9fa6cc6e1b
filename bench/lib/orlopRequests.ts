/**
 * A specialized encoder for Orlop requests, fast enough to prepare millions, and the expected shape
 * of the responses.
 *
 * A request's id is its key number, so each response identifies the value it must contain. Values
 * are stored with a TTL, so that the results include the cost of expiry.
 */
import {
  FIELD_BYTES,
  FLAG_TTL,
  ID_AT,
  OP_GET,
  OP_SET,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_LEVEL_AT,
  REQUEST_OPCODE_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_HEADER_BYTES,
  SIZE_AT,
} from '../../src/protocol/wire.js';
import type { Encoder } from './driver/pool.js';
import { KEY_BYTES, VALUE_BYTES, writeKey, writeValue } from './workload.js';

/** Size of a GET. */
export const GET_BYTES = REQUEST_HEADER_BYTES + KEY_BYTES;
/** Offset of the key in a SET. */
export const SET_KEY_AT = REQUEST_HEADER_BYTES + FIELD_BYTES;
/** Size of a SET. */
export const SET_BYTES = SET_KEY_AT + KEY_BYTES + VALUE_BYTES;
/** Size of the response to a GET hit. */
export const HIT_BYTES = RESPONSE_HEADER_BYTES + VALUE_BYTES;
/** Size of the response to a SET. */
export const STORED_BYTES = RESPONSE_HEADER_BYTES;

/** Bytes 8 to 11 of a hit, little-endian: status OK, has a raw value, opcode GET. */
export const HIT_WORD = (RESPONSE_HAS_VALUE << 8) | (OP_GET << 24);
/** Bytes 8 to 11 of a successful SET's response, little-endian: status OK, opcode SET. */
export const STORED_WORD = OP_SET << 24;

/** Longer than any benchmark. */
const TTL_MS = 3_600_000;

function writeHeader(bytes: Buffer, at: number, size: number, key: number, opcode: number): void {
  bytes.fill(0, at, at + REQUEST_HEADER_BYTES);
  bytes.writeUInt32LE(size, at + SIZE_AT);
  bytes.writeUInt32LE(key, at + ID_AT);
  bytes[at + REQUEST_OPCODE_AT] = opcode;
  bytes[at + REQUEST_KEY_LENGTH_AT] = KEY_BYTES;
}

/** Writes a GET for key number `key` (below 2^32) at `at`. */
export function writeGet(bytes: Buffer, at: number, key: number): void {
  writeHeader(bytes, at, GET_BYTES, key, OP_GET);
  writeKey(bytes, at + REQUEST_HEADER_BYTES, key);
}

/** Writes a SET for key number `key` (below 2^32) at `at`. */
export function writeSet(bytes: Buffer, at: number, key: number, valueBytes = VALUE_BYTES): void {
  writeHeader(bytes, at, SET_KEY_AT + KEY_BYTES + valueBytes, key, OP_SET);
  bytes[at + REQUEST_FLAGS_AT] = FLAG_TTL;
  bytes.writeBigUInt64LE(BigInt(TTL_MS), at + REQUEST_HEADER_BYTES);
  writeKey(bytes, at + SET_KEY_AT, key);
  writeValue(bytes, at + SET_KEY_AT + KEY_BYTES, key, valueBytes);
}

/** Encodes requests without WebSocket framing, as a lane accepts them. */
export function orlopEncoderFor(valueBytes: number): Encoder {
  return {
    getBytes: GET_BYTES,
    setBytes: SET_KEY_AT + KEY_BYTES + valueBytes,
    writeGet,
    writeSet: (bytes, at, key) => writeSet(bytes, at, key, valueBytes),
  };
}

/** Wraps an encoder of Orlop requests so that they have the consistency level `level`. */
export function atLevel(encoder: Encoder, level: number): Encoder {
  return {
    ...encoder,
    writeGet(bytes, at, key) {
      encoder.writeGet(bytes, at, key);
      bytes[at + REQUEST_LEVEL_AT] = level;
    },
    writeSet(bytes, at, key) {
      encoder.writeSet(bytes, at, key);
      bytes[at + REQUEST_LEVEL_AT] = level;
    },
  };
}

/** The encoder for values of the default size. */
export const orlopEncoder = orlopEncoderFor(VALUE_BYTES);
