import type { Party } from './session.js';

/** A party may have so many times its waiting requests held for it: values are counted, too. */
const TIMES_WAITING = 4;
/** What it takes to keep track of a request, in bytes. */
const REQUEST_BYTES = 1024;

/**
 * What is held for one request while other nodes are asked. It has left its party's queue by then,
 * and without this account one frame could make a node take any amount of memory.
 */
export class Allowance {
  readonly #party: Party;
  readonly #maxBytes: number;
  #bytes = 0;
  #isOver = false;

  private constructor(party: Party, maxBytes: number) {
    this.#party = party;
    this.#maxBytes = maxBytes;
  }

  /** One for a request; nothing when too much is held for its party. */
  static open(party: Party, request: Uint8Array, maxWaitingBytes: number): Allowance | undefined {
    const allowance = new Allowance(party, TIMES_WAITING * maxWaitingBytes);
    return allowance.covers(request.length) ? allowance : undefined;
  }

  /** Whether so many bytes may be held for the request; the most that were are counted. */
  covers(bytes: number): boolean {
    const more = REQUEST_BYTES + bytes - this.#bytes;
    if (more <= 0 || this.#isOver) return true;
    if (this.#party.relayedBytes + more > this.#maxBytes) return false;
    this.#party.relayedBytes += more;
    this.#bytes += more;
    return true;
  }

  /** Nobody is waited for any more. */
  close(): void {
    if (!this.#isOver) this.#party.relayedBytes -= this.#bytes;
    this.#isOver = true;
  }
}
