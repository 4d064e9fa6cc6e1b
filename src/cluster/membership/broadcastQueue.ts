/**
 * The queue of updates to disseminate, like memberlist's TransmitLimitedQueue. Each is transmitted
 * O(log n) times, enough to reach all n nodes with high probability, and then dropped. A newer
 * broadcast on the same subject replaces the older one.
 */

/** Transmissions per power of ten of cluster size. */
const RETRANSMIT_MULTIPLIER = 4;

/**
 * How many times each node transmits a broadcast in a cluster of `nodes`. A small one gets as many
 * as one of ten nodes: pings to a suspect use some up, and a member that misses the suspicion
 * delays the failover by its whole timeout.
 */
export function retransmitLimit(nodes: number): number {
  return RETRANSMIT_MULTIPLIER * Math.max(2, Math.ceil(Math.log10(nodes + 1)));
}

interface Broadcast {
  readonly subject: string;
  readonly bytes: Uint8Array;
  /** Insertion order. */
  readonly sequence: number;
  transmits: number;
}

/** Fewest transmissions first, then newest first. */
function byPriority(a: Broadcast, b: Broadcast): number {
  return a.transmits - b.transmits || b.sequence - a.sequence;
}

/** Broadcasts that have not reached their retransmit limit. */
export class BroadcastQueue {
  readonly #bySubject = new Map<string, Broadcast>();
  #count = 0;

  /** The number of queued broadcasts. */
  get size(): number {
    return this.#bySubject.size;
  }

  /** Queues an encoded message, replacing any with the same subject. */
  add(subject: string, bytes: Uint8Array): void {
    this.#count++;
    this.#bySubject.set(subject, { subject, bytes, sequence: this.#count, transmits: 0 });
  }

  /**
   * Passes broadcasts that fit in `maxBytes` to `write`, and drops those that reach the retransmit
   * limit for a cluster of `nodes`.
   */
  fill(maxBytes: number, nodes: number, write: (bytes: Uint8Array) => void): void {
    if (this.#bySubject.size === 0) return;
    let remaining = maxBytes;
    const limit = retransmitLimit(nodes);
    for (const broadcast of [...this.#bySubject.values()].sort(byPriority)) {
      if (broadcast.bytes.length > remaining) continue;
      remaining -= broadcast.bytes.length;
      write(broadcast.bytes);
      broadcast.transmits++;
      if (broadcast.transmits >= limit) this.#bySubject.delete(broadcast.subject);
    }
  }
}
