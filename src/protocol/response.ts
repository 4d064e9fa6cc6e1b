/** Encodes responses. The layout is described in `wire.ts`. */
import { FrameWriter } from './frameWriter.js';
import {
  FIELD_BYTES,
  FLAG_NO_VALUE,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  ID_AT,
  RESPONSE_CURSOR,
  RESPONSE_ENCODING_AT,
  RESPONSE_EXPIRY,
  RESPONSE_FIELD_FLAGS,
  RESPONSE_FLAGS_AT,
  RESPONSE_HEADER_BYTES,
  RESPONSE_OPCODE_AT,
  RESPONSE_STATUS_AT,
  RESPONSE_TTL,
  RESPONSE_VERSION,
  SIZE_AT,
} from './wire.js';

/** A response. An optional field is written only if its flag is set in `flags`. */
export interface Response {
  id: number;
  status: number;
  /** The opcode of the request. */
  opcode: number;
  /** `RESPONSE_…` bits. */
  flags?: number;
  /** `ENCODING_…` of the body when it is a value. */
  encoding?: number;
  version?: bigint;
  /** Remaining TTL in milliseconds; needs `RESPONSE_TTL`. */
  ttlMs?: number;
  cursor?: bigint;
  /** Absolute expiry in Unix milliseconds; needs `RESPONSE_EXPIRY`. */
  expiryMs?: number;
  /** A string is written as UTF-8. */
  body?: string | Uint8Array;
}

/**
 * The flags of the metadata in the response to a GET with `requestFlags`, for an item that expires
 * at `expiryMs` (0 = never).
 */
export function metaFlagsFor(requestFlags: number, expiryMs: number): number {
  if ((requestFlags & (FLAG_WITH_META | FLAG_NO_VALUE)) === 0) return 0;
  if (expiryMs === 0) return RESPONSE_VERSION;
  return RESPONSE_VERSION | RESPONSE_TTL | (requestFlags & FLAG_WITH_EXPIRY ? RESPONSE_EXPIRY : 0);
}

function writeFields(writer: FrameWriter, response: Response, flags: number): void {
  if (flags & RESPONSE_VERSION) writer.bigU64(response.version ?? 0n);
  if (flags & RESPONSE_TTL) writer.u64(response.ttlMs ?? 0);
  if (flags & RESPONSE_CURSOR) writer.bigU64(response.cursor ?? 0n);
  if (flags & RESPONSE_EXPIRY) writer.u64(response.expiryMs ?? 0);
}

/** The header plus all four optional fields. */
const FIXED_BYTES = RESPONSE_HEADER_BYTES + 4 * FIELD_BYTES;

/** Appends a response and returns its size in bytes. */
export function encodeResponse(writer: FrameWriter, response: Response): number {
  const start = writer.extend(RESPONSE_HEADER_BYTES);
  const flags = response.flags ?? 0;
  const view = writer.view;
  view.setUint32(start + ID_AT, response.id, true);
  view.setUint8(start + RESPONSE_STATUS_AT, response.status);
  view.setUint8(start + RESPONSE_FLAGS_AT, flags);
  view.setUint8(start + RESPONSE_ENCODING_AT, response.encoding ?? 0);
  view.setUint8(start + RESPONSE_OPCODE_AT, response.opcode);
  if (flags & RESPONSE_FIELD_FLAGS) writeFields(writer, response, flags);
  if (response.body !== undefined) writer.data(response.body);
  writer.view.setUint32(start + SIZE_AT, writer.at - start, true);
  return writer.at - start;
}

/** Encodes a single response into a newly allocated message. */
export function responseMessage(response: Response): Uint8Array {
  const writer = new FrameWriter(FIXED_BYTES + (response.body?.length ?? 0));
  encodeResponse(writer, response);
  return writer.frame().slice();
}
