/**
 * The HELLO handshake. The core knows nothing about client names or tokens, so requests before a
 * successful HELLO are handled here: HELLO, IDENTIFY and PING get their normal responses, and all
 * others get UNAUTHENTICATED. Once a HELLO succeeds, the rest of the frame goes to the pipeline.
 */
import { isUtf8 } from 'node:buffer';
import { VERSION } from '../../base/version.js';
import type { ClusterView } from '../../cluster/topology/view.js';
import type { PeerAuthenticator } from '../../cluster/transport/peerCredentials.js';
import { type Limits, MAX_HANDSHAKE_UNREAD_BYTES } from '../../pipeline/limits.js';
import { commandOf } from '../../protocol/commands.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import {
  encodeHelloResponse,
  type NodeIdentity,
  tokenOf,
  validateHello,
} from '../../protocol/hello.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { encodeResponse } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  CLOSE_MALFORMED,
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
import type { Authenticator } from '../../security/authenticator.js';

/** The result of processing one frame from an unauthenticated connection. */
export interface HandshakeResult {
  /** Responses to send first. May be empty. */
  readonly responses: Uint8Array;
  /** Set if a HELLO succeeded: the rest of the frame, possibly empty. */
  readonly rest?: Uint8Array;
  /** Whether the HELLO came from another node of the cluster. */
  readonly isPeer?: boolean;
  /** The code to close with after sending the responses, or 0 to stay open. */
  readonly closeCode: number;
  /** Overrides the default reason for `closeCode`. */
  readonly reason?: string;
}

export class Handshake {
  readonly #clients: Authenticator;
  readonly #peers: PeerAuthenticator;
  readonly #limits: Limits;
  readonly #cluster: ClusterView;
  readonly #runId: string | undefined;

  /** `runId` is the run id of the node's store. */
  constructor(
    clients: Authenticator,
    peers: PeerAuthenticator,
    limits: Limits,
    cluster: ClusterView,
    runId?: string | undefined,
  ) {
    this.#runId = runId;
    this.#clients = clients;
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

  get #helloBody(): string {
    const { self, instanceId } = this.#cluster;
    const named = self !== '';
    return encodeHelloResponse({
      server: `orlop/${VERSION}`,
      protocol: PROTOCOL_VERSION,
      maxKey: MAX_KEY_BYTES,
      maxValue: this.#limits.maxValueBytes,
      maxFrame: this.#limits.maxFrameBytes,
      ...this.#identity,
      boot: named && instanceId !== '' ? instanceId : undefined,
      run: this.#runId,
      session: named && this.#runId !== undefined ? true : undefined,
    });
  }

  /**
   * Responds to the requests in `frame` up to and including the first successful HELLO. An
   * encrypted connection has proved that it holds a cluster key, so it is a peer and needs no
   * token.
   */
  process(frame: Uint8Array, isEncrypted = false): HandshakeResult {
    const writer = new FrameWriter(256);
    const reader = new RequestReader(frame);
    // The connection is closed beyond this limit, so further responses would be wasted.
    while (writer.at <= MAX_HANDSHAKE_UNREAD_BYTES && reader.next()) {
      const { status, isPeer } = this.#respond(reader, frame, writer, isEncrypted);
      if (reader.opcode !== OP_HELLO) continue;
      if (status === STATUS.OK) {
        const rest = frame.subarray(reader.end);
        return { responses: writer.frame(), rest, isPeer, closeCode: 0 };
      }
      const end = closeAfter(status);
      if (end !== undefined) return { responses: writer.frame(), ...end };
    }
    const malformed = reader.malformed || frame.length === 0;
    if (malformed && reader.hasId) rejectMalformed(reader, frame, writer);
    return { responses: writer.frame(), closeCode: malformed ? CLOSE_MALFORMED : 0 };
  }

  #respond(
    reader: RequestReader,
    frame: Uint8Array,
    writer: FrameWriter,
    isEncrypted: boolean,
  ): Outcome {
    const { id, opcode } = reader;
    const outcome = this.#evaluate(reader, frame, isEncrypted);
    const { status } = outcome;
    const response = { id, opcode, status };
    if (status !== STATUS.OK) encodeResponse(writer, response);
    else if (opcode === OP_PING) {
      const encoding = reader.encoding & ENCODING_MASK;
      const body = frame.subarray(reader.valueAt, reader.end);
      encodeResponse(writer, { ...response, flags: RESPONSE_HAS_VALUE, encoding, body });
    } else {
      const encoding = ENCODING_UTF8;
      encodeResponse(writer, {
        ...response,
        flags: RESPONSE_HAS_VALUE,
        encoding,
        body: opcode === OP_IDENTIFY ? JSON.stringify(this.#identity) : this.#helloBody,
      });
    }
    return outcome;
  }

  #evaluate(reader: RequestReader, frame: Uint8Array, isEncrypted: boolean): Outcome {
    const { opcode } = reader;
    if (opcode === OP_IDENTIFY) return unauthenticated(reader.validate(commandOf(opcode)));
    if (opcode !== OP_HELLO && opcode !== OP_PING) return unauthenticated(STATUS.UNAUTHENTICATED);
    const validation = reader.validate();
    if (validation !== STATUS.OK || opcode === OP_PING) return unauthenticated(validation);
    const value = frame.subarray(reader.valueAt, reader.end);
    const hasValidName = isClientName(frame.subarray(reader.keyAt, reader.valueAt));
    const status = hasValidName ? validateHello(value) : STATUS.BAD_REQUEST;
    return status === STATUS.OK
      ? this.#authenticate(tokenOf(value), isEncrypted)
      : unauthenticated(status);
  }

  #authenticate(token: Uint8Array, isEncrypted: boolean): Outcome {
    const isPeer = isEncrypted || this.#peers.accepts(token);
    const isAccepted = isPeer || this.#clients.accepts(token);
    return { status: isAccepted ? STATUS.OK : STATUS.UNAUTHENTICATED, isPeer };
  }
}

interface Outcome {
  readonly status: number;
  readonly isPeer: boolean;
}

function unauthenticated(status: number): Outcome {
  return { status, isPeer: false };
}

function isClientName(name: Uint8Array): boolean {
  return name.length <= MAX_CLIENT_NAME_BYTES && isUtf8(name);
}

/** Returns how to close after a HELLO failed with `status`, or undefined if it may be retried. */
function closeAfter(status: number): Pick<HandshakeResult, 'closeCode' | 'reason'> | undefined {
  if (status === STATUS.UNAUTHENTICATED) return { closeCode: CLOSE_UNAUTHENTICATED };
  if (status !== STATUS.UNSUPPORTED_VERSION) return undefined;
  const reason = `only protocol version ${PROTOCOL_VERSION} is supported`;
  return { closeCode: CLOSE_MALFORMED, reason };
}

/** Responds with BAD_REQUEST to the request at which the frame is malformed. */
function rejectMalformed(reader: RequestReader, frame: Uint8Array, writer: FrameWriter): void {
  const opcode = frame[reader.at + REQUEST_OPCODE_AT] ?? 0;
  encodeResponse(writer, { id: reader.id, opcode, status: STATUS.BAD_REQUEST });
}
