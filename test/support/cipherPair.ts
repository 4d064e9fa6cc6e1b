import { expect } from 'vitest';
import { type Random, seededRandom } from '../../src/base/random.js';
import {
  InitiatorCipher,
  NO_FRAME,
  ResponderCipher,
} from '../../src/cluster/transport/linkCipher.js';
import { LinkKeyring } from '../../src/cluster/transport/linkKeyring.js';

/** Three distinct cluster keys. */
export const KEYS = [1, 2, 3].map((seed) => seededRandom(seed).bytes(32)) as [
  Uint8Array,
  Uint8Array,
  Uint8Array,
];
export const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes && Buffer.from(bytes).toString('latin1');
export const frame = (content: string): Uint8Array => Buffer.from(content, 'latin1');

export interface CipherPairOptions {
  readonly initiatorKeys?: readonly Uint8Array[];
  readonly responderKeys?: readonly Uint8Array[];
  readonly clusters?: readonly [string, string];
  readonly randoms?: readonly [Random, Random];
}

/** Both ends of an encrypted link. Messages are queued until the test delivers them. */
export class CipherPair {
  readonly toResponder: Uint8Array[] = [];
  readonly toInitiator: Uint8Array[] = [];
  readonly initiatorKeyring: LinkKeyring;
  readonly responderKeyring: LinkKeyring;
  readonly initiator: InitiatorCipher;
  readonly responder: ResponderCipher;
  handshakes = 0;

  constructor({
    initiatorKeys = [KEYS[0]],
    responderKeys = [KEYS[0]],
    clusters,
    randoms,
  }: CipherPairOptions = {}) {
    this.initiatorKeyring = new LinkKeyring(initiatorKeys, clusters?.[0] ?? 'c');
    this.responderKeyring = new LinkKeyring(responderKeys, clusters?.[1] ?? 'c');
    const [initiatorRandom, responderRandom] = randoms ?? [seededRandom(7), seededRandom(8)];
    this.initiator = new InitiatorCipher(
      {
        keys: this.initiatorKeyring,
        random: initiatorRandom,
        send: (bytes) => this.toResponder.push(bytes),
      },
      () => this.handshakes++,
    );
    this.responder = new ResponderCipher({
      keys: this.responderKeyring,
      random: responderRandom,
      send: (bytes) => this.toInitiator.push(bytes),
    });
  }

  /** Completes the handshake. */
  open(): this {
    this.initiator.startHandshake();
    expect(this.deliverAll()).toEqual([]);
    expect(this.handshakes).toBe(1);
    return this;
  }

  /** Delivers messages until both queues are empty. Returns the frames received, in order. */
  deliverAll(): string[] {
    const received: string[] = [];
    while (this.toResponder.length + this.toInitiator.length > 0) {
      for (const side of ['responder', 'initiator'] as const) {
        const content = this.#step(side);
        if (content !== undefined) received.push(content);
      }
    }
    return received;
  }

  #step(side: 'responder' | 'initiator'): string | undefined {
    const queue = side === 'responder' ? this.toResponder : this.toInitiator;
    const message = queue.shift();
    if (message === undefined) return undefined;
    const result = this[side].receive(message);
    if (result === undefined) throw new Error(`the ${side} rejected a message`);
    return result === NO_FRAME ? undefined : `${side}: ${text(result)}`;
  }

  sendRequest(content: string): void {
    this.toResponder.push(this.initiator.encrypt(frame(content)));
  }

  sendResponse(content: string): void {
    this.toInitiator.push(this.responder.encrypt(frame(content)));
  }
}
