/**
 * A peer link that carries no data, so that nothing queues before its two kinds of CONTROL request:
 *
 *   probe    has no key. The I/O thread that receives it responds at once, with the same value.
 *   gossip   has the receiver's id as its key, and no response. It goes on to the main thread.
 *
 * A probe can be padded, as the hellos of IS-IS are (ISO 10589, 8.2.3). A path with a wrong MTU
 * passes handshakes and pings, and stops only at the first full packet.
 *
 * The value of a gossip request is the sender's name, its boot id, and the body of a datagram. A
 * node passes it on if the key is not its own name, so gossip gets around any single broken link.
 */
import * as field from '../../base/fieldCodec.js';
import type { Service } from '../../pipeline/stages/services.js';
import { copyBytes } from '../../protocol/bytes.js';
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { OP_CONTROL } from '../../protocol/wire.js';
import { DATAGRAM_MAX } from './channel.js';
import type { Link, LinkFactory, PeerLinkDeps } from './peerLink.js';

/** Fills a jumbo frame. */
const PADDING_BYTES = 9_000;
const PROBE = requestFrame({ id: 0, opcode: OP_CONTROL });
const PADDED_PROBE = requestFrame({
  id: 0,
  opcode: OP_CONTROL,
  value: new Uint8Array(PADDING_BYTES),
});
/** Gossip is dropped beyond this backlog, as a full socket buffer drops datagrams. */
const UNSENT_MAX = 1024 * 1024;

/** The body of a gossip datagram, on its way over the links. */
export interface LinkDatagram {
  /** If this is not the node that receives it, that node passes it on. */
  readonly to: string;
  readonly from: string;
  readonly bootId: string;
  readonly body: Uint8Array;
}

const valueCodec = field.struct({
  from: field.text(),
  bootId: field.hex64,
  body: field.block(DATAGRAM_MAX),
});

export function gossipRequest(datagram: LinkDatagram): Uint8Array {
  const value = field.encode(valueCodec, datagram);
  return requestFrame({ id: 0, opcode: OP_CONTROL, key: datagram.to, value });
}

/** The receiving side. `deliver` hands a datagram to the main thread. */
export function controlService(deliver: (datagram: LinkDatagram) => void): Service {
  return {
    opcodes: [OP_CONTROL],
    handle(session, request, frame) {
      const { id, opcode, keyAt, valueAt, end } = request;
      const respond = (status: number, body: Uint8Array | string): void =>
        session.respond({ id, opcode, status, body });
      if (!session.isPeer) return respond(STATUS.FORBIDDEN, '');
      if (keyAt === valueAt) return respond(STATUS.OK, frame.subarray(valueAt, end));
      const fields = field.decodeIfValid(valueCodec, copyBytes(frame, valueAt, end));
      if (fields !== undefined) deliver({ ...fields, to: readText(frame, keyAt, valueAt) });
    },
  };
}

export interface ControlLinkDeps extends Omit<PeerLinkDeps, 'onUp' | 'onDown' | 'onResponses'> {
  readonly makeLink: LinkFactory;
}

export class ControlLink {
  /** The calls of `probe` since the last response, or since the link was created. */
  unanswered = 0;
  /** Whether a padded probe has been answered on the present connection. */
  isVerified = false;
  readonly #link: Link;
  #send: ((frame: Uint8Array) => void) | undefined;
  #isProbing = false;

  constructor(deps: ControlLinkDeps) {
    this.#link = deps.makeLink({
      ...deps,
      onUp: (send) => {
        this.#send = send;
        this.#sendProbe(PADDED_PROBE);
      },
      onDown: () => {
        this.#send = undefined;
        this.#isProbing = false;
        this.isVerified = false;
      },
      onResponses: (responses) => {
        if (!responses.next() || responses.status !== STATUS.OK) return;
        this.#isProbing = false;
        this.isVerified = true;
        this.unanswered = 0;
      },
    });
    this.#link.start();
  }

  /** Sends nothing while the link is down or an earlier probe is unanswered, but counts. */
  probe(isPadded: boolean): void {
    this.unanswered++;
    this.#sendProbe(isPadded ? PADDED_PROBE : PROBE);
  }

  #sendProbe(frame: Uint8Array): void {
    if (this.#isProbing || this.#send === undefined) return;
    this.#isProbing = true;
    this.#send(frame);
  }

  sendGossip(datagram: LinkDatagram): void {
    if ((this.#link.unsentBytes ?? 0) <= UNSENT_MAX) this.#send?.(gossipRequest(datagram));
  }

  stop(): void {
    this.#link.stop();
  }
}
