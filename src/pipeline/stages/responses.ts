/**
 * Inspects and rewrites messages of encoded responses for the stages that hold them back. The
 * messages were written by this node, so they are not validated.
 */

import { pooledCopy } from '../../base/byteRanges.js';
import { u32At } from '../../protocol/bytes.js';
import { isWrite } from '../../protocol/commands.js';
import { responseMessage } from '../../protocol/response.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import {
  ID_AT,
  OP_GET,
  RESPONSE_FLAGS_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_OPCODE_AT,
  RESPONSE_READ_ONLY,
  RESPONSE_STATUS_AT,
  RESPONSE_TAGGED,
  RESPONSE_VERSION,
  SIZE_AT,
  TYPE_TAGGED,
} from '../../protocol/wire.js';

/**
 * Whether the response at `at` is the outcome of a write. That includes a failed condition, which
 * depends on earlier writes. Reads may return data that is not durable yet; errors promise nothing.
 */
function isWriteOutcome(responses: Uint8Array, at: number): boolean {
  if ((responses[at + RESPONSE_STATUS_AT] ?? 0) >= FIRST_ERROR) return false;
  if (!isWrite(responses[at + RESPONSE_OPCODE_AT] ?? 0)) return false;
  return ((responses[at + RESPONSE_FLAGS_AT] ?? 0) & RESPONSE_READ_ONLY) === 0;
}

export function acknowledgesWrite(responses: Uint8Array): boolean {
  for (let at = 0; at < responses.length; at += u32At(responses, at + SIZE_AT)) {
    if (isWriteOutcome(responses, at)) return true;
  }
  return false;
}

/** A copy of the message with every write outcome replaced by the error `status`. */
export function failWrites(responses: Uint8Array, status: number): Uint8Array {
  return replaceWithStatus(responses, status, (at) => isWriteOutcome(responses, at));
}

/** A copy of the message with the responses to `ids` replaced by the error `status`. */
export function withStatus(
  responses: Uint8Array,
  ids: readonly number[],
  status: number,
): Uint8Array {
  return replaceWithStatus(responses, status, (at) => ids.includes(u32At(responses, at + ID_AT)));
}

const TAGGED_VALUE = RESPONSE_TAGGED | RESPONSE_HAS_VALUE | RESPONSE_VERSION;

/** The message, or a copy that refuses what `Session.mayHaveNearCache` must not get. */
export function refuseTaggedValues(responses: Uint8Array): Uint8Array {
  const isTagged = (at: number): boolean =>
    ((responses[at + RESPONSE_FLAGS_AT] ?? 0) & TAGGED_VALUE) === TAGGED_VALUE &&
    responses[at + RESPONSE_OPCODE_AT] === OP_GET;
  for (let at = 0; at < responses.length; at += u32At(responses, at + SIZE_AT)) {
    if (isTagged(at)) return replaceWithStatus(responses, STATUS.WRONG_TYPE, isTagged, TYPE_TAGGED);
  }
  return responses;
}

/** Splits a message by request id into two copies. */
export function partitionResponses(
  responses: Uint8Array,
  matches: (id: number) => boolean,
): readonly [matching: Uint8Array, others: Uint8Array] {
  const matching: Uint8Array[] = [];
  const others: Uint8Array[] = [];
  for (let at = 0; at < responses.length; ) {
    const end = at + u32At(responses, at + SIZE_AT);
    const part = matches(u32At(responses, at + ID_AT)) ? matching : others;
    part.push(responses.subarray(at, end));
    at = end;
  }
  return [Buffer.concat(matching), Buffer.concat(others)];
}

function replaceWithStatus(
  responses: Uint8Array,
  status: number,
  matches: (at: number) => boolean,
  encoding = 0,
): Uint8Array {
  const parts: Uint8Array[] = [];
  for (let at = 0; at < responses.length; ) {
    const end = at + u32At(responses, at + SIZE_AT);
    const id = u32At(responses, at + ID_AT);
    const opcode = responses[at + RESPONSE_OPCODE_AT] ?? 0;
    const replacement = matches(at) && responseMessage({ id, opcode, status, encoding });
    parts.push(replacement || responses.subarray(at, end));
    at = end;
  }
  return Buffer.concat(parts);
}

/** Copies the reader's current response under another request id. */
export function responseWithId(id: number, response: ResponseReader): Uint8Array {
  const bytes = pooledCopy(response.bytes, response.at, response.bodyEnd);
  bytes.writeUInt32LE(id, ID_AT);
  return bytes;
}
