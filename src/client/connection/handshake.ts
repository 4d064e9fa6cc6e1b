/** The client side of the HELLO handshake, and classification of connection errors. */
import {
  DisconnectedError,
  errorOfStatus,
  type OrlopError,
  ProtocolError,
  UnauthenticatedError,
  UnsupportedVersionError,
} from '../../protocol/errors.js';
import {
  decodeHelloResponse,
  encodeHello,
  type HelloResponse,
  type NodeIdentity,
} from '../../protocol/hello.js';
import { newRequest, requestFrame, uniformRequest } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import {
  CLOSE_GOING_AWAY,
  CLOSE_UNAUTHENTICATED,
  OP_HELLO,
  OP_IDENTIFY,
} from '../../protocol/wire.js';

/** The close code that a WebSocket reports if it got no close frame (RFC 6455). */
export const CLOSE_ABNORMAL = 1006;

/** Requests the node's identity, without revealing the token. */
export function identifyFrame(): Uint8Array<ArrayBuffer> {
  return requestFrame(newRequest(OP_IDENTIFY, undefined));
}

/**
 * Decodes the response to IDENTIFY. Any status but OK is a `ProtocolError`, so that a refusal is
 * not mistaken for a rejected token, which would close the client.
 */
export function readIdentity(response: ResponseReader): NodeIdentity {
  if (response.status !== STATUS.OK) throw new ProtocolError('the node did not identify itself');
  return readHelloResponse(response);
}

/** The frame that authenticates a connection. */
export function helloFrame(name: string, token: string, id = 0): Uint8Array<ArrayBuffer> {
  const value = encodeHello(token);
  return requestFrame(uniformRequest({ id, opcode: OP_HELLO, key: name, value }));
}

/** Decodes the response to HELLO. Throws the error for any status but OK. */
export function readHelloResponse(response: ResponseReader): HelloResponse {
  if (response.status !== STATUS.OK) throw errorOfStatus(response.status);
  return decodeHelloResponse(readText(response.bytes, response.bodyAt, response.bodyEnd));
}

/** Whether reconnecting with the same token and protocol version would fail again. */
export function isFatal(error: OrlopError): boolean {
  return error instanceof UnauthenticatedError || error instanceof UnsupportedVersionError;
}

/** Whether the node closed gracefully, in which case it did not run any unanswered request. */
export function isGracefulShutdown(error: OrlopError): boolean {
  return error instanceof DisconnectedError && error.closeCode === CLOSE_GOING_AWAY;
}

/** Whether the connection ended without a close frame from the node. */
export function isBroken(error: OrlopError): boolean {
  if (!(error instanceof DisconnectedError)) return false;
  return error.closeCode === undefined || error.closeCode === CLOSE_ABNORMAL;
}

/** The fatal error for a close code, or undefined if reconnecting may succeed. */
export function fatalErrorOf(closeCode: number, reason: string): OrlopError | undefined {
  if (closeCode !== CLOSE_UNAUTHENTICATED) return undefined;
  const message = `the node rejected the token${reason === '' ? '' : ` (${reason})`}`;
  return new UnauthenticatedError(STATUS.UNAUTHENTICATED, message);
}
