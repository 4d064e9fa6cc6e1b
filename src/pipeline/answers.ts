/**
 * What has to be known about a message of answers before it leaves, and what may have to be changed
 * in it, when changes must be on disk first. The core wrote the messages, so they are whole.
 */
import { u32At } from '../protocol/bytes.js';
import { FIRST_ERROR } from '../protocol/status.js';
import {
  ID_AT,
  OP_CLEAR,
  OP_DELETE,
  OP_INCR,
  OP_MERGE,
  OP_SET,
  OP_TOUCH,
  RESPONSE_HEADER_BYTES,
  RESPONSE_OPCODE_AT,
  RESPONSE_STATUS_AT,
  SIZE_AT,
} from '../protocol/wire.js';

const WRITES: ReadonlySet<number> = new Set([
  OP_SET,
  OP_DELETE,
  OP_TOUCH,
  OP_INCR,
  OP_MERGE,
  OP_CLEAR,
]);

/**
 * Whether the answer at `at` says something about changes: that one was made, or that none was
 * because of those before it. Reads say what is there, on disk or not; errors say nothing.
 */
function tellsOfChange(responses: Uint8Array, at: number): boolean {
  if ((responses[at + RESPONSE_STATUS_AT] ?? 0) >= FIRST_ERROR) return false;
  return WRITES.has(responses[at + RESPONSE_OPCODE_AT] ?? 0);
}

/** Whether any answer of a message tells of changes. */
export function mustWait(responses: Uint8Array): boolean {
  for (let at = 0; at < responses.length; at += u32At(responses, at + SIZE_AT)) {
    if (tellsOfChange(responses, at)) return true;
  }
  return false;
}

/** The same message with `status`, an error, in the place of every answer that tells of changes. */
export function withoutChanges(responses: Uint8Array, status: number): Uint8Array {
  return replaced(responses, status, (at) => tellsOfChange(responses, at));
}

/** The same message with `status`, an error, in the place of the answers to some requests. */
export function withStatus(
  responses: Uint8Array,
  ids: readonly number[],
  status: number,
): Uint8Array {
  const view = new DataView(responses.buffer, responses.byteOffset, responses.byteLength);
  return replaced(responses, status, (at) => ids.includes(view.getUint32(at + ID_AT, true)));
}

/** Copies of the answers to requests whose ids are meant, and of all others. */
export function divided(
  responses: Uint8Array,
  isMeant: (id: number) => boolean,
): readonly [meant: Uint8Array, others: Uint8Array] {
  const meant: Uint8Array[] = [];
  const others: Uint8Array[] = [];
  for (let at = 0; at < responses.length; ) {
    const end = at + u32At(responses, at + SIZE_AT);
    const part = isMeant(u32At(responses, at + ID_AT)) ? meant : others;
    part.push(responses.subarray(at, end));
    at = end;
  }
  return [Buffer.concat(meant), Buffer.concat(others)];
}

function replaced(
  responses: Uint8Array,
  status: number,
  isMeant: (at: number) => boolean,
): Uint8Array {
  const changed = new Uint8Array(responses.length);
  let end = 0;
  for (let at = 0; at < responses.length; ) {
    const size = u32At(responses, at + SIZE_AT);
    const refused = isMeant(at);
    const length = refused ? RESPONSE_HEADER_BYTES : size;
    changed.set(responses.subarray(at, at + length), end);
    if (refused) refuse(changed, end, status);
    end += length;
    at += size;
  }
  return changed.subarray(0, end);
}

/** Makes a header that was copied to `at` an answer that is a status and nothing else. */
function refuse(responses: Uint8Array, at: number, status: number): void {
  const opcode = responses[at + RESPONSE_OPCODE_AT] ?? 0;
  responses.fill(0, at, at + ID_AT);
  responses[at] = RESPONSE_HEADER_BYTES;
  responses.fill(0, at + RESPONSE_STATUS_AT, at + RESPONSE_HEADER_BYTES);
  responses[at + RESPONSE_STATUS_AT] = status;
  responses[at + RESPONSE_OPCODE_AT] = opcode;
}
