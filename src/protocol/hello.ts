/**
 * The HELLO handshake, the first exchange on a connection. The key of the request is the client's
 * name, and its value is:
 *
 *    0          2          4
 *   +----------+----------+ - - - - - - -+
 *   | version  | 0        | token        |
 *   | u16      | u16      | may be empty |
 *   +----------+----------+ - - - - - - -+
 * The response body is JSON with the node's identity and limits.
 */
import { DEFAULT_MAX_VALUE_BYTES, maxFrameBytes } from '../base/frameLimit.js';
import { ProtocolError } from './errors.js';
import { STATUS } from './status.js';
import { textBytes } from './text.js';
import { MAX_KEY_BYTES, PROTOCOL_VERSION } from './wire.js';

const TOKEN_AT = 4;

/** Encodes the value of a HELLO request. Throws `InvalidArgumentError` for a malformed token. */
export function encodeHello(token: string): Uint8Array<ArrayBuffer> {
  const secret = textBytes(token);
  const bytes = new Uint8Array(TOKEN_AT + secret.length);
  new DataView(bytes.buffer).setUint16(0, PROTOCOL_VERSION, true);
  bytes.set(secret, TOKEN_AT);
  return bytes;
}

/** Validates the value of a HELLO request, except for the token. Returns a status. */
export function validateHello(value: Uint8Array): number {
  if (value.length < TOKEN_AT) return STATUS.BAD_REQUEST;
  const head = new DataView(value.buffer, value.byteOffset);
  if (head.getUint16(0, true) !== PROTOCOL_VERSION) return STATUS.UNSUPPORTED_VERSION;
  return head.getUint16(2, true) === 0 ? STATUS.OK : STATUS.BAD_REQUEST;
}

/** A view of the token in a valid HELLO value; empty if there is none. */
export function tokenOf(value: Uint8Array): Uint8Array {
  return value.subarray(TOKEN_AT);
}

/** A user name and a password as one token, in the format of SASL PLAIN (RFC 4616). */
export function passwordToken(username: string, password: string): string {
  return `\0${username}\0${password}`;
}

/** Undefined if the token is of another kind. */
export function parsePasswordToken(
  token: string,
): { username: string; password: string } | undefined {
  const separator = token.startsWith('\0') ? token.indexOf('\0', 1) : -1;
  if (separator < 0) return undefined;
  return { username: token.slice(1, separator), password: token.slice(separator + 1) };
}

/** The body of an IDENTIFY response, and a part of the HELLO response. */
export interface NodeIdentity {
  /** The node's name, if it has one. */
  readonly node?: string | undefined;
  /** The node's cluster, once it has a topology. */
  readonly cluster?: HelloCluster | undefined;
}

/**
 * The body of a HELLO response. Property names are the JSON keys on the wire; missing limits take
 * the protocol defaults.
 */
export interface HelloResponse extends NodeIdentity {
  /** Product name and version, such as `orlop/0.1.0`. */
  readonly server: string;
  /** The protocol version. */
  readonly protocol: number;
  /** Maximum key size in bytes. */
  readonly maxKey: number;
  /** Maximum value size in bytes. */
  readonly maxValue: number;
  /** Maximum frame size in bytes. */
  readonly maxFrame: number;
  /** The instance id: 16 hex digits that identify the node's persisted consensus state. */
  readonly boot?: string | undefined;
  /** The run id: 16 hex digits that change on every process start. */
  readonly run?: string | undefined;
  /** Whether the node supports read-your-writes tokens. */
  readonly session?: boolean | undefined;
  /** The time until the token expires, if it does. Another HELLO before then renews the login. */
  readonly expiresInMs?: number | undefined;
}

/** Identifies the topology that a node has. */
export interface HelloCluster {
  /** The cluster id: 16 hex digits. */
  readonly id: string;
  /** The topology version. */
  readonly number: number;
  /** The cluster name. Nodes that do not support IDENTIFY omit it. */
  readonly name?: string | undefined;
}

/** Encodes the body of a HELLO response. */
export function encodeHelloResponse(hello: PeerHelloResponse): string {
  return JSON.stringify(hello);
}

function parse(text: string): Record<string, unknown> {
  try {
    const parsed: unknown = JSON.parse(text);
    if (typeof parsed === 'object' && parsed !== null) return parsed as Record<string, unknown>;
  } catch (cause) {
    throw new ProtocolError('the HELLO response is not JSON', { cause });
  }
  throw new ProtocolError('the HELLO response is not a JSON object');
}

function limit<T>(field: unknown, fallback: T): number | T {
  return typeof field === 'number' && Number.isSafeInteger(field) && field > 0 ? field : fallback;
}

function textOf(field: unknown): string | undefined {
  return typeof field === 'string' ? field : undefined;
}

function clusterOf(field: unknown): HelloCluster | undefined {
  const { id, number, name } = (field ?? {}) as Record<string, unknown>;
  if (typeof id !== 'string' || !Number.isSafeInteger(number)) return undefined;
  return { id, number: number as number, name: textOf(name) };
}

/** Only peers get `maxJoinedFrame`: the most bytes of writes in one frame of `fragments.ts`. */
export type PeerHelloResponse = HelloResponse & { readonly maxJoinedFrame?: number | undefined };

/** Decodes the body of a HELLO response. Throws `ProtocolError` unless it is a JSON object. */
export function decodeHelloResponse(text: string): PeerHelloResponse {
  const fields = parse(text);
  const maxValue = limit(fields.maxValue, DEFAULT_MAX_VALUE_BYTES);
  return {
    server: typeof fields.server === 'string' ? fields.server : 'unknown',
    protocol: limit(fields.protocol, PROTOCOL_VERSION),
    maxKey: limit(fields.maxKey, MAX_KEY_BYTES),
    maxValue,
    maxFrame: limit(fields.maxFrame, maxFrameBytes(maxValue)),
    maxJoinedFrame: limit(fields.maxJoinedFrame, undefined),
    node: textOf(fields.node),
    boot: textOf(fields.boot),
    run: textOf(fields.run),
    session: fields.session === true ? true : undefined,
    expiresInMs: limit(fields.expiresInMs, undefined),
    cluster: clusterOf(fields.cluster),
  };
}
