import type { Timers } from '../../base/timers.js';
import { LINK_TOPICS, type Links } from '../transport/rpc.js';
import { decodeDigestResponse, encodeDigestRequest, numberOfBytes } from './digestMessage.js';

/** What handlers are asked with. */
export interface DigestClientDeps {
  readonly timers: Timers;
  /** Whether there is a connection to a peer. */
  readonly isConnected: (id: string) => boolean;
}

/** How long an answer is waited for. */
const RESPONSE_MS = 2_000;

/** Asks the `DigestHandler` of other nodes; whatever is asked is settled once, later. */
export class DigestClient {
  readonly #deps: DigestClientDeps;
  /** Over which nodes are asked, once there are any. */
  links: Links | undefined;

  constructor(deps: DigestClientDeps) {
    this.#deps = deps;
  }

  /** Sends a request; nothing is told when nobody answers. */
  request(
    id: string,
    request: Uint8Array,
    settle: (response: Uint8Array | undefined) => void,
  ): void {
    const { links } = this;
    if (links === undefined) this.#deps.timers.soon(() => settle(undefined));
    else links.request(id, LINK_TOPICS.replication, request, RESPONSE_MS, settle);
  }

  /** Has a peer compare itself with this node; `settle` is told whether it has heard that. */
  askAgain(id: string, settle: (heard: boolean) => void): void {
    this.request(id, encodeDigestRequest({ kind: 'again' }), (response) =>
      settle(response !== undefined),
    );
  }

  /** Asks a peer up to when it knows what was deleted, Unix ms. */
  askKnown(id: string, settle: (knownMs: number | undefined) => void): void {
    this.#askNumber(id, 'known', (ms) => settle(ms === undefined ? undefined : Number(ms)));
  }

  /** Asks a peer, connected or not, for its `doubts`. */
  askDoubts(id: string, settle: (doubts: number | undefined) => void): void {
    this.#askNumber(id, 'doubts', (bits) => settle(bits === undefined ? undefined : Number(bits)));
  }

  /** Asks a peer up to which version the cluster was cleared; 0n for no clear. */
  askCleared(id: string, settle: (version: bigint | undefined) => void): void {
    this.#askNumber(id, 'cleared', settle);
  }

  #askNumber(
    id: string,
    kind: 'known' | 'cleared' | 'doubts',
    settle: (value: bigint | undefined) => void,
  ): void {
    const { timers, isConnected } = this.#deps;
    if (kind !== 'doubts' && !isConnected(id)) {
      timers.soon(() => settle(undefined));
      return;
    }
    this.request(id, encodeDigestRequest({ kind }), (response) => {
      const said = decodeDigestResponse(response);
      settle(said?.kind === 'yes' ? numberOfBytes(said.body) : undefined);
    });
  }
}
