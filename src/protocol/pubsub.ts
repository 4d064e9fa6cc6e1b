/**
 * The bodies of pub/sub responses. A message reaches a subscriber as a response with `MESSAGE_ID`,
 * the publisher's encoding, and this body:
 *
 *   flags u16 | pattern length u16 | channel length u16 | pattern | channel | payload
 *
 * The flags are those of the SUBSCRIBE that it matched.
 */
import { u16At, u32At } from './bytes.js';
import { errorOfStatus, ProtocolError } from './errors.js';
import type { FrameWriter } from './frameWriter.js';
import { encodeResponse } from './response.js';
import type { ResponseReader } from './responseReader.js';
import { STATUS } from './status.js';
import {
  FLAG_PATTERN,
  FLAG_SHARDED,
  OP_PUBLISH,
  OP_SUBSCRIBE,
  RESPONSE_HAS_VALUE,
  SIZE_AT,
} from './wire.js';

/** The id of every response that carries a message. */
export const MESSAGE_ID = 0xffff_fffd;

export interface Message {
  readonly channel: Uint8Array;
  readonly isSharded: boolean;
  readonly payload: Uint8Array;
  /** The `ENCODING_…` of the payload. */
  readonly encoding: number;
  /** On a node: whether it was published on another. */
  readonly isFromPeer?: boolean;
}

const FIXED_BYTES = 6;

/** Appends the response for a subscriber of the channel, or of `pattern`. */
export function encodeMessage(writer: FrameWriter, message: Message, pattern?: Uint8Array): void {
  const { channel, isSharded, payload, encoding } = message;
  const start = writer.at;
  const flags = RESPONSE_HAS_VALUE;
  const status = STATUS.OK;
  encodeResponse(writer, { id: MESSAGE_ID, opcode: OP_SUBSCRIBE, status, flags, encoding });
  writer.u16((pattern ? FLAG_PATTERN : 0) | (isSharded ? FLAG_SHARDED : 0));
  writer.u16(pattern?.length ?? 0);
  writer.u16(channel.length);
  if (pattern !== undefined) writer.data(pattern);
  writer.data(channel);
  writer.data(payload);
  writer.view.setUint32(start + SIZE_AT, writer.at - start, true);
}

/** Returns views on the response. Throws `ProtocolError` if it is malformed. */
export function readMessage(response: ResponseReader): Message & { pattern?: Uint8Array } {
  const { bytes, bodyAt, bodyEnd, encoding } = response;
  const patternAt = bodyAt + FIXED_BYTES;
  const channelAt = patternAt + u16At(bytes, bodyAt + 2);
  const payloadAt = channelAt + u16At(bytes, bodyAt + 4);
  if (payloadAt > bodyEnd) throw new ProtocolError('the node sent a truncated message');
  const flags = u16At(bytes, bodyAt);
  const channel = bytes.subarray(channelAt, payloadAt);
  const isSharded = (flags & FLAG_SHARDED) !== 0;
  const payload = bytes.subarray(payloadAt, bodyEnd);
  if ((flags & FLAG_PATTERN) === 0) return { channel, isSharded, payload, encoding };
  return { channel, isSharded, payload, encoding, pattern: bytes.subarray(patternAt, channelAt) };
}

/** Appends the response to a PUBLISH that was sent to `count` subscriptions. */
export function encodeReceivers(writer: FrameWriter, id: number, count: number): void {
  const start = writer.at;
  encodeResponse(writer, { id, opcode: OP_PUBLISH, status: STATUS.OK });
  writer.u32(count);
  writer.view.setUint32(start + SIZE_AT, writer.at - start, true);
}

/** The number of subscriptions in the response to a PUBLISH. Throws the error for its status. */
export function readReceivers(response: ResponseReader): number {
  if (response.status !== STATUS.OK) throw errorOfStatus(response.status);
  return u32At(response.bytes, response.bodyAt);
}
