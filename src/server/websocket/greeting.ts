/**
 * What a connection may say before it is greeted. The core knows neither names nor tokens, so the
 * requests before a successful hello are answered here: hello and ping by what they are, all others
 * with UNAUTHENTICATED. As soon as a hello succeeds, the rest of the frame belongs to the core.
 */
import { isUtf8 } from 'node:buffer';
import { VERSION } from '../../base/version.js';
import type { ClusterView } from '../../cluster/topology/view.js';
import type { PeerGate } from '../../cluster/transport/secret.js';
import { type Limits, MAX_STRANGE_UNREAD_BYTES } from '../../pipeline/limits.js';
import { encodeResponse } from '../../protocol/answer.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeGreeting, flawOfHello, tokenOf } from '../../protocol/hello.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  CLOSE_MALFORMED,
  CLOSE_UNAUTHENTICATED,
  ENCODING_MASK,
  ENCODING_UTF8,
  MAX_CLIENT_NAME_BYTES,
  MAX_KEY_BYTES,
  OP_HELLO,
  OP_PING,
  PROTOCOL_VERSION,
  REQUEST_OPCODE_AT,
  RESPONSE_HAS_VALUE,
} from '../../protocol/wire.js';
import type { TokenGate } from '../../security/token.js';

/** What came of a frame before the greeting. */
export interface Reception {
  /** Answers to send first; perhaps none. */
  readonly responses: Uint8Array;
  /** Set when the hello succeeded: the rest of the frame, perhaps empty, belongs to the core. */
  readonly rest?: Uint8Array;
  /** Whether another node of the cluster says hello. */
  readonly isPeer?: boolean;
  /** The code to close with after the answers; 0 to go on. */
  readonly closeCode: number;
  /** What is said with that code, if not what always is. */
  readonly reason?: string;
}

/** Answers what connections say before they are greeted. */
export class Greeter {
  readonly #gate: TokenGate;
  readonly #peers: PeerGate;
  readonly #limits: Limits;
  readonly #cluster: ClusterView;
  readonly #run: string | undefined;

  /** `run` is that of the node's store. */
  constructor(
    gate: TokenGate,
    peers: PeerGate,
    limits: Limits,
    cluster: ClusterView,
    run?: string | undefined,
  ) {
    this.#run = run;
    this.#gate = gate;
    this.#peers = peers;
    this.#limits = limits;
    this.#cluster = cluster;
  }

  /** What the node says of itself. */
  get #welcome(): string {
    const { configuration, self, boot } = this.#cluster;
    const named = self !== '';
    return encodeGreeting({
      server: `orlop/${VERSION}`,
      protocol: PROTOCOL_VERSION,
      maxKey: MAX_KEY_BYTES,
      maxValue: this.#limits.maxValueBytes,
      maxFrame: this.#limits.maxFrameBytes,
      node: named ? self : undefined,
      boot: named && boot !== '' ? boot : undefined,
      run: this.#run,
      session: named && this.#run !== undefined ? true : undefined,
      cluster: configuration && { id: configuration.cluster, number: configuration.number },
    });
  }

  /**
   * Answers the requests of `frame` up to and including the first hello that succeeds. Whoever
   * could seal it is another node, and needs no token.
   */
  greet(frame: Uint8Array, isSealed = false): Reception {
    const writer = new FrameWriter(256);
    const reader = new RequestReader(frame);
    // Whoever leaves more unread than this is let go, so more need not be answered either.
    while (writer.at <= MAX_STRANGE_UNREAD_BYTES && reader.next()) {
      const { status, isPeer } = this.#response(reader, frame, writer, isSealed);
      if (reader.opcode !== OP_HELLO) continue;
      if (status === STATUS.OK) {
        const rest = frame.subarray(reader.end);
        return { responses: writer.frame(), rest, isPeer, closeCode: 0 };
      }
      const end = endAfter(status);
      if (end !== undefined) return { responses: writer.frame(), ...end };
    }
    const malformed = reader.malformed || frame.length === 0;
    if (malformed && reader.hasId) refuse(reader, frame, writer);
    return { responses: writer.frame(), closeCode: malformed ? CLOSE_MALFORMED : 0 };
  }

  #response(
    reader: RequestReader,
    frame: Uint8Array,
    writer: FrameWriter,
    isSealed: boolean,
  ): Verdict {
    const { id, opcode } = reader;
    const verdict = this.#judge(reader, frame, isSealed);
    const { status } = verdict;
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
        body: this.#welcome,
      });
    }
    return verdict;
  }

  #judge(reader: RequestReader, frame: Uint8Array, isSealed: boolean): Verdict {
    const { opcode } = reader;
    if (opcode !== OP_HELLO && opcode !== OP_PING) return nobody(STATUS.UNAUTHENTICATED);
    const form = reader.formStatus();
    if (form !== STATUS.OK || opcode === OP_PING) return nobody(form);
    const value = frame.subarray(reader.valueAt, reader.end);
    const isNamed = isClientName(frame.subarray(reader.keyAt, reader.valueAt));
    const flaw = isNamed ? flawOfHello(value) : STATUS.BAD_REQUEST;
    return flaw === STATUS.OK ? this.#admit(tokenOf(value), isSealed) : nobody(flaw);
  }

  #admit(token: Uint8Array, isSealed: boolean): Verdict {
    const isPeer = isSealed || this.#peers.admits(token);
    const isKnown = isPeer || this.#gate.admits(token);
    return { status: isKnown ? STATUS.OK : STATUS.UNAUTHENTICATED, isPeer };
  }
}

/** What is thought of a request before the greeting. */
interface Verdict {
  readonly status: number;
  /** Whether it is the hello of another node of the cluster. */
  readonly isPeer: boolean;
}

function nobody(status: number): Verdict {
  return { status, isPeer: false };
}

function isClientName(name: Uint8Array): boolean {
  return name.length <= MAX_CLIENT_NAME_BYTES && isUtf8(name);
}

/** How a connection ends whose hello got this status; nothing when it may try again. */
function endAfter(status: number): Pick<Reception, 'closeCode' | 'reason'> | undefined {
  if (status === STATUS.UNAUTHENTICATED) return { closeCode: CLOSE_UNAUTHENTICATED };
  if (status !== STATUS.UNSUPPORTED_VERSION) return undefined;
  const reason = `only version ${PROTOCOL_VERSION} of the protocol is spoken here`;
  return { closeCode: CLOSE_MALFORMED, reason };
}

/** Answers the request at which the frame stops making sense. */
function refuse(reader: RequestReader, frame: Uint8Array, writer: FrameWriter): void {
  const opcode = frame[reader.at + REQUEST_OPCODE_AT] ?? 0;
  encodeResponse(writer, { id: reader.id, opcode, status: STATUS.BAD_REQUEST });
}
