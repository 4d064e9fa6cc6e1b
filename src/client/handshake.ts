import type { ResponseReader } from '../protocol/answerReader.js';
import {
  DisconnectedError,
  errorOfStatus,
  type OrlopError,
  UnauthenticatedError,
  UnsupportedVersionError,
} from '../protocol/errors.js';
import { decodeGreeting, encodeHello, type Greeting } from '../protocol/hello.js';
import { requestFrame } from '../protocol/request.js';
import { STATUS } from '../protocol/status.js';
import { readText } from '../protocol/text.js';
import { CLOSE_GOING_AWAY, CLOSE_UNAUTHENTICATED, OP_HELLO } from '../protocol/wire.js';

/** The first frame of a connection. */
export function helloFrame(name: string, token: string): Uint8Array<ArrayBuffer> {
  return requestFrame({ id: 0, opcode: OP_HELLO, key: name, value: encodeHello(token) });
}

/** The greeting in the answer to hello. Throws the error of any other answer. */
export function readGreeting(response: ResponseReader): Greeting {
  if (response.status !== STATUS.OK) throw errorOfStatus(response.status);
  return decodeGreeting(readText(response.bytes, response.bodyAt, response.bodyEnd));
}

/** Whether trying again with the same token and version is pointless. */
export function isFinal(error: OrlopError): boolean {
  return error instanceof UnauthenticatedError || error instanceof UnsupportedVersionError;
}

/** Whether the node has answered all that it took, and carried out nothing else. */
export function responsesAll(error: OrlopError): boolean {
  return error instanceof DisconnectedError && error.closeCode === CLOSE_GOING_AWAY;
}

/** The final error that a close code stands for, if it does. */
export function finalErrorOf(closeCode: number, reason: string): OrlopError | undefined {
  if (closeCode !== CLOSE_UNAUTHENTICATED) return undefined;
  const message = `the node refused the token${reason === '' ? '' : ` (${reason})`}`;
  return new UnauthenticatedError(STATUS.UNAUTHENTICATED, message);
}
