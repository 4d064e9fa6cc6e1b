/**
 * The HELLO handshake. The core knows nothing about client names or tokens, so requests before a
 * successful HELLO are handled here: HELLO, IDENTIFY and PING get their normal responses, and all
 * others get UNAUTHENTICATED. Once a HELLO succeeds, the rest of the frame goes to the pipeline.
 * A client that has logged in may send HELLO again, to replace a token that is about to expire.
 */
import { isUtf8 } from 'node:buffer';
import { VERSION } from '../../base/version.js';
import type { PeerAuthenticator } from '../../cluster/transport/peerCredentials.js';
import { type Limits, MAX_HANDSHAKE_UNREAD_BYTES } from '../../pipeline/sessions/limits.js';
import { commandOf } from '../../protocol/commands.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import {
  encodeHelloResponse,
  type NodeIdentity,
  tokenOf,
  validateHello,
} from '../../protocol/hello.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { encodeResponse, responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  CLOSE_MALFORMED,
  CLOSE_TOO_MANY,
  CLOSE_UNAUTHENTICATED,
  ENCODING_MASK,
  ENCODING_UTF8,
  MAX_CLIENT_NAME_BYTES,
  MAX_KEY_BYTES,
  OP_HELLO,
  OP_IDENTIFY,
  OP_PING,
  PROTOCOL_VERSION,
  REQUEST_OPCODE_AT,
  RESPONSE_HAS_VALUE,
} from '../../protocol/wire.js';
import { type AccessControl, type Login, Refusal } from '../../security/accessControl.js';
import { type Caller, ClientPrincipal } from '../../security/clientPrincipal.js';
import { CLIENT, type Principal, principalOfPeer } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';

/** An admitted client, or the address of a node or of a client without access control. */
export type Initiator = Caller | string;

export interface Accepted {
  readonly principal: Principal;
  /** The name that the client gave itself. */
  readonly name: string;
  /** The rest of the frame, possibly empty. */
  readonly rest: Uint8Array;
  /** Must be called when the connection closes. */
  readonly release: (() => void) | undefined;
}

/** The result of processing one frame from an unauthenticated connection. */
export interface HandshakeResult {
  /** Responses to send first. May be empty. */
  readonly responses: Uint8Array;
  /** The status of a HELLO whose token has been checked, unless it is that of a node. */
  readonly loginStatus?: number | undefined;
  /** Set if a HELLO succeeded. */
  readonly accepted?: Accepted;
  /**
   * Set if a HELLO is still being verified; the next frames must wait for it. The function counts
   * the connection against its user's cap, so it must be called only if the connection is open.
   */
  readonly pending?: Promise<() => HandshakeResult>;
  /** The code to close with after sending the responses, or 0 to stay open. */
  readonly closeCode: number;
  /** Overrides the default reason for `closeCode`. */
  readonly reason?: string;
}

/** The outcome of a HELLO on a connection that has logged in. */
export interface Renewal {
  readonly response: Uint8Array;
  readonly status: number;
  /** Undefined after a refusal, which leaves the previous login in place. */
  readonly principal?: ClientPrincipal;
}

export class Handshake {
  readonly #access: AccessControl | undefined;
  readonly #peers: PeerAuthenticator;
  readonly #limits: Limits;
  readonly #cluster: ClusterView;
  readonly #runId: string | undefined;

  /** Without `access`, every client is accepted. `runId` is the run id of the node's store. */
  constructor(
    access: AccessControl | undefined,
    peers: PeerAuthenticator,
    limits: Limits,
    cluster: ClusterView,
    runId?: string | undefined,
  ) {
    this.#runId = runId;
    this.#access = access;
    this.#peers = peers;
    this.#limits = limits;
    this.#cluster = cluster;
  }

  get #identity(): NodeIdentity {
    const { topology, self } = this.#cluster;
    return {
      node: self === '' ? undefined : self,
      cluster: topology && { id: topology.cluster, number: topology.version, name: topology.name },
    };
  }

  #helloBody(principal: Principal): string {
    const { self, instanceId } = this.#cluster;
    const named = self !== '';
    return encodeHelloResponse({
      server: `orlop/${VERSION}`,
      protocol: PROTOCOL_VERSION,
      maxKey: MAX_KEY_BYTES,
      maxValue: this.#limits.maxValueBytes,
      maxFrame: this.#limits.maxFrameBytes,
      maxJoinedFrame: principal.kind === 'peer' ? this.#limits.maxStoredFrameBytes : undefined,
      ...this.#identity,
      boot: named && instanceId !== '' ? instanceId : undefined,
      run: this.#runId,
      session: named && this.#runId !== undefined ? true : undefined,
      expiresInMs:
        principal instanceof ClientPrincipal ? this.#access?.expiresInMs(principal) : undefined,
    });
  }

  /**
   * Responds to the requests in `frame` up to and including the first successful HELLO. A
   * connection that has proved a cluster key (`hasKey`) is a peer and needs no token.
   */
  process(frame: Uint8Array, initiator: Initiator, hasKey = false): HandshakeResult {
    const writer = new FrameWriter(256);
    const reader = new RequestReader(frame);
    // The connection is closed beyond this limit, so further responses would be wasted.
    while (writer.at <= MAX_HANDSHAKE_UNREAD_BYTES && reader.next()) {
      const isAdmitted = this.#access === undefined || typeof initiator !== 'string' || hasKey;
      const status = validate(reader, frame, isAdmitted);
      if (reader.opcode === OP_HELLO && status === STATUS.OK)
        return this.#hello(reader, frame, writer, initiator, hasKey);
      this.#respond(reader, frame, writer, status);
      if (reader.opcode !== OP_HELLO || status !== STATUS.UNSUPPORTED_VERSION) continue;
      const reason = `only protocol version ${PROTOCOL_VERSION} is supported`;
      return { responses: writer.frame(), closeCode: CLOSE_MALFORMED, reason };
    }
    const malformed = reader.malformed || frame.length === 0;
    if (malformed && reader.hasId) rejectMalformed(reader, frame, writer);
    return { responses: writer.frame(), closeCode: malformed ? CLOSE_MALFORMED : 0 };
  }

  /** Verifies the HELLO at `reader` for a client that has logged in. `frame` is not retained. */
  async renew(
    reader: RequestReader,
    frame: Uint8Array,
    principal: ClientPrincipal,
  ): Promise<Renewal> {
    const { id, valueAt, end } = reader;
    const refuse = (status: number): Renewal => ({
      response: responseMessage({ id, opcode: OP_HELLO, status }),
      status,
    });
    const status = validate(reader, frame, true);
    if (status !== STATUS.OK || this.#access === undefined)
      return refuse(status || STATUS.BAD_REQUEST);
    const token = decodeToken(tokenOf(frame.subarray(valueAt, end)));
    const login = await this.#access.renew(principal, token);
    if (login instanceof Refusal) return refuse(STATUS[login.status]);
    const writer = new FrameWriter(256);
    encodeText(writer, id, OP_HELLO, this.#helloBody(login));
    return { response: writer.frame(), status: STATUS.OK, principal: login };
  }

  #hello(
    reader: RequestReader,
    frame: Uint8Array,
    writer: FrameWriter,
    initiator: Initiator,
    hasKey: boolean,
  ): HandshakeResult {
    const { id, valueAt, end } = reader;
    const hello = { id, name: new TextDecoder().decode(reader.key()) };
    const token = tokenOf(frame.subarray(valueAt, end));
    const login =
      hasKey || this.#peers.accepts(token)
        ? principalOfPeer(hello.name)
        : this.#login(token, initiator);
    if (!(login instanceof Promise)) return this.#finish(hello, login, frame.subarray(end), writer);
    const rest = frame.slice(end);
    const pending = login.then((result) => () => this.#finish(hello, result, rest, writer));
    return { responses: NO_RESPONSES, closeCode: 0, pending };
  }

  #login(token: Uint8Array, initiator: Initiator): Principal | Login | Promise<Login> {
    const access = this.#access;
    if (access === undefined) return CLIENT;
    if (typeof initiator === 'string') return access.refusePeer(initiator);
    return access.login(initiator, decodeToken(token));
  }

  #finish(
    hello: { readonly id: number; readonly name: string },
    login: Principal | Refusal,
    rest: Uint8Array,
    writer: FrameWriter,
  ): HandshakeResult {
    const { id, name } = hello;
    if (login instanceof Refusal) {
      encodeResponse(writer, { id, opcode: OP_HELLO, status: STATUS[login.status] });
      const isTemporary = login.status !== 'UNAUTHENTICATED';
      const closeCode = isTemporary ? CLOSE_TOO_MANY : CLOSE_UNAUTHENTICATED;
      return { responses: writer.frame(), loginStatus: STATUS[login.status], closeCode };
    }
    const isUser = login instanceof ClientPrincipal;
    const release = isUser ? this.#access?.openConnection(login) : undefined;
    if (release instanceof Refusal) return this.#finish(hello, release, rest, writer);
    encodeText(writer, id, OP_HELLO, this.#helloBody(login));
    return {
      responses: writer.frame(),
      loginStatus: login.kind === 'peer' ? undefined : STATUS.OK,
      accepted: { principal: login, name, rest, release },
      closeCode: 0,
    };
  }

  #respond(reader: RequestReader, frame: Uint8Array, writer: FrameWriter, status: number): void {
    const { id, opcode } = reader;
    if (status !== STATUS.OK) encodeResponse(writer, { id, opcode, status });
    else if (opcode === OP_IDENTIFY) encodeText(writer, id, opcode, JSON.stringify(this.#identity));
    else {
      const encoding = reader.encoding & ENCODING_MASK;
      const body = frame.subarray(reader.valueAt, reader.end);
      encodeResponse(writer, { id, opcode, status, flags: RESPONSE_HAS_VALUE, encoding, body });
    }
  }
}

const NO_RESPONSES = new Uint8Array(0);
/** Longer than any valid token. */
const MAX_DECODED_BYTES = 64 * 1024;

function decodeToken(token: Uint8Array): string {
  return new TextDecoder().decode(token.subarray(0, MAX_DECODED_BYTES));
}

function encodeText(writer: FrameWriter, id: number, opcode: number, body: string): void {
  const flags = RESPONSE_HAS_VALUE;
  encodeResponse(writer, { id, opcode, status: STATUS.OK, flags, encoding: ENCODING_UTF8, body });
}

/** The status of a request, apart from its token. Without `isAdmitted`, only HELLO is valid. */
function validate(reader: RequestReader, frame: Uint8Array, isAdmitted: boolean): number {
  const { opcode } = reader;
  if (opcode === OP_IDENTIFY && isAdmitted) return reader.validate(commandOf(opcode));
  if (opcode === OP_PING && isAdmitted) return reader.validate();
  if (opcode !== OP_HELLO) return STATUS.UNAUTHENTICATED;
  const validation = reader.validate();
  if (validation !== STATUS.OK) return validation;
  if (!isClientName(frame.subarray(reader.keyAt, reader.valueAt))) return STATUS.BAD_REQUEST;
  return validateHello(frame.subarray(reader.valueAt, reader.end));
}

function isClientName(name: Uint8Array): boolean {
  return name.length <= MAX_CLIENT_NAME_BYTES && isUtf8(name);
}

/** Responds with BAD_REQUEST to the request at which the frame is malformed. */
function rejectMalformed(reader: RequestReader, frame: Uint8Array, writer: FrameWriter): void {
  const opcode = frame[reader.at + REQUEST_OPCODE_AT] ?? 0;
  encodeResponse(writer, { id: reader.id, opcode, status: STATUS.BAD_REQUEST });
}
