/**
 * Tells clients who owns what. TOPOLOGY is answered once; FOLLOW is answered at once and then again
 * with each later configuration, always under its id, until the connection ends. The core does not
 * know these requests, so they stand at the beginning of a frame, where looking for them costs a
 * comparison.
 */
import { encodeResponse, type Response } from '../../protocol/answer.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { type Form, RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_VERSION,
  OP_FOLLOW,
  OP_TOPOLOGY,
  REQUEST_HEADER_BYTES,
  REQUEST_OPCODE_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import { encodeConfiguration } from '../topology/configurationCodec.js';
import type { ClusterView } from '../topology/view.js';

/** What a request about the cluster carries. */
const FORM: Form = { flags: FLAG_VERSION, key: 'none', value: false };

/** Whoever may ask. */
export interface Follower {
  /** Sends a message of answers, which may change afterwards. */
  tell(responses: Uint8Array): void;
}

/** Whether the first request of a frame is one for a `TopologyHandler`. */
export function isAboutTopology(frame: Uint8Array): boolean {
  const opcode = frame[REQUEST_OPCODE_AT];
  return (opcode === OP_TOPOLOGY || opcode === OP_FOLLOW) && frame.length >= REQUEST_HEADER_BYTES;
}

/** One thread's; see the top of this file. */
export class TopologyHandler {
  readonly #view: ClusterView;
  /** Who follows, under which id of a request. */
  readonly #followers = new Map<Follower, number>();
  #encoded: Uint8Array | undefined;

  constructor(view: ClusterView) {
    this.#view = view;
    view.onConfiguration(() => this.#push());
  }

  /**
   * Answers the requests about the cluster that a frame begins with; returns the rest. What can't
   * be taken apart is among the rest: the core says what is wrong with it.
   */
  take(follower: Follower, frame: Uint8Array): Uint8Array {
    const reader = new RequestReader(frame);
    let rest = frame;
    while (isAboutTopology(rest) && reader.next()) {
      this.#take(follower, reader);
      rest = frame.subarray(reader.end);
    }
    return rest;
  }

  #take(follower: Follower, reader: RequestReader): void {
    const { id, opcode } = reader;
    const known = reader.field(FLAG_VERSION);
    const form = reader.formStatus(FORM);
    if (known === undefined || form !== STATUS.OK) {
      follower.tell(message({ id, opcode, status: form || STATUS.BAD_REQUEST }));
      return;
    }
    if (opcode === OP_FOLLOW) this.#followers.set(follower, id);
    follower.tell(this.#response(id, opcode, Number(known)));
  }

  /** Forgets who is gone. */
  leave(follower: Follower): void {
    this.#followers.delete(follower);
  }

  #response(id: number, opcode: number, known: number): Uint8Array {
    const { configuration } = this.#view;
    const number = configuration?.number ?? 0;
    if (configuration === undefined || number <= known) {
      const version = BigInt(number);
      return message({ id, opcode, status: STATUS.NOT_FOUND, flags: RESPONSE_VERSION, version });
    }
    this.#encoded ??= encodeConfiguration(configuration);
    const flags = RESPONSE_HAS_VALUE | RESPONSE_VERSION;
    const response = { id, opcode, status: STATUS.OK, flags, version: BigInt(number) };
    return message({ ...response, body: this.#encoded });
  }

  #push(): void {
    this.#encoded = undefined;
    for (const [follower, id] of [...this.#followers]) {
      follower.tell(this.#response(id, OP_FOLLOW, 0));
    }
  }
}

function message(response: Response): Uint8Array {
  const writer = new FrameWriter(256);
  encodeResponse(writer, response);
  return writer.frame();
}
