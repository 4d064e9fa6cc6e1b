/**
 * The driver's implementation of Orlop's protocol. A message may contain many responses, so they
 * are counted individually. Each response's id is its key number.
 */

import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { encodeHello } from '../../../src/protocol/hello.js';
import { encodeRequest } from '../../../src/protocol/request.js';
import {
  ID_AT,
  OP_HELLO,
  RESPONSE_HEADER_BYTES,
  RESPONSE_STATUS_AT,
  SOCKET_PATH,
  SUBPROTOCOL,
} from '../../../src/protocol/wire.js';
import { HIT_WORD, orlopEncoderFor, STORED_BYTES, STORED_WORD } from '../orlopRequests.js';
import { API_KEY, VALUE_BYTES } from '../workload.js';
import type { Connection } from './connection.js';
import { type Protocol, throwUnexpected } from './protocol.js';
import {
  BINARY,
  CLOSE,
  handshake,
  headBytesAt,
  maskedHeadBytes,
  maskedMessage,
  PING,
  PONG,
  payloadBytesAt,
  writeMaskedFrame,
} from './websocket.js';

function hello(): Buffer {
  const writer = new FrameWriter();
  const value = encodeHello(API_KEY);
  encodeRequest(writer, { id: 0, opcode: OP_HELLO, key: 'orlop-bench', value });
  return maskedMessage(writer.frame());
}

function isCompleteMessage(got: Buffer): boolean {
  const head = headBytesAt(got, 0, got.length);
  return head > 0 && got.length >= head + payloadBytesAt(got, 0);
}

async function open(connection: Connection): Promise<void> {
  const opening = handshake(SOCKET_PATH, connection.port, SUBPROTOCOL);
  opening.check(await connection.exchange(opening.request, opening.isComplete));
  const response = await connection.exchange(hello(), isCompleteMessage);
  if (response[0] !== BINARY) rejectMessage(response, 0, response.length);
  const status = response[headBytesAt(response, 0, response.length) + RESPONSE_STATUS_AT];
  if (status !== 0) throw new Error(`HELLO failed with status ${status}`);
}

function word(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] ?? 0) |
    ((bytes[at + 1] ?? 0) << 8) |
    ((bytes[at + 2] ?? 0) << 16) |
    ((bytes[at + 3] ?? 0) << 24)
  );
}

/** Parses the complete responses of the current message. Returns the offset it stopped at. */
function parseResponses(
  connection: Connection,
  bytes: Uint8Array,
  from: number,
  to: number,
  valueBytes: number,
): number {
  const hitBytes = RESPONSE_HEADER_BYTES + valueBytes;
  let at = from;
  while (connection.messageRemaining > 0 && to - at >= RESPONSE_HEADER_BYTES) {
    const size = word(bytes, at);
    const kind = word(bytes, at + RESPONSE_STATUS_AT);
    if (size === hitBytes && kind === HIT_WORD) {
      if (to - at < hitBytes) return at;
      connection.countHit(bytes, at + RESPONSE_HEADER_BYTES, word(bytes, at + ID_AT), valueBytes);
    } else if (size === STORED_BYTES && kind === STORED_WORD) connection.countStored();
    else throwUnexpected(bytes, at, to);
    at += size;
    connection.messageRemaining -= size;
  }
  return at;
}

/** Parses a control frame. Returns its end, or `at` if it is incomplete. */
function parseControl(connection: Connection, bytes: Uint8Array, at: number, to: number): number {
  const payloadAt = at + headBytesAt(bytes, at, to);
  const end = payloadAt + payloadBytesAt(bytes, at);
  if (end > to) return at;
  if (bytes[at] !== PING) rejectMessage(bytes, at, to);
  connection.sendControl(maskedMessage(bytes.subarray(payloadAt, end), PONG));
  return end;
}

function rejectMessage(bytes: Uint8Array, at: number, to: number): never {
  if (bytes[at] !== CLOSE) throwUnexpected(bytes, at, to);
  const payload = Buffer.from(bytes.subarray(at + 2, to));
  const reason =
    payload.length < 2 ? '' : `${payload.readUInt16BE(0)} ${payload.toString('utf8', 2)}`;
  throw new Error(`the server closed the connection: ${reason}`);
}

function parse(
  connection: Connection,
  bytes: Uint8Array,
  from: number,
  to: number,
  valueBytes: number,
): number {
  let at = from;
  for (;;) {
    if (connection.messageRemaining > 0) {
      at = parseResponses(connection, bytes, at, to, valueBytes);
      if (connection.messageRemaining > 0) return at;
    }
    const head = headBytesAt(bytes, at, to);
    if (head === 0) return at;
    if (bytes[at] === BINARY) {
      connection.messageRemaining = payloadBytesAt(bytes, at);
      at += head;
    } else {
      const end = parseControl(connection, bytes, at, to);
      if (end === at) return at;
      at = end;
    }
  }
}

/** Orlop's binary protocol over WebSocket. */
export function orlopFor(valueBytes: number): Protocol {
  return {
    encoder: {
      ...orlopEncoderFor(valueBytes),
      headBytes: maskedHeadBytes,
      finish: writeMaskedFrame,
    },
    open,
    parse: (connection, bytes, from, to) => parse(connection, bytes, from, to, valueBytes),
  };
}

/** The protocol for values of the default size. */
export const orlop = orlopFor(VALUE_BYTES);
