/**
 * Keeps one client's writes of a key in order while they move between nodes.
 *
 * A node runs a connection's requests in order, but two nodes know nothing of each other's: a slow
 * one would run an old write after another node has run a newer one. So a write waits while an
 * earlier one is pending on another node, or waits itself. A write is pending until it has a
 * response or its connection ends, also if its call has timed out.
 *
 * Pending writes are counted by hash slot, which costs a write far less than a map of keys would.
 * Keys that share a slot may then wait for each other. Waiting writes are rare, and kept by key.
 */
import { SLOTS } from '../../base/slot.js';
import type { Key } from '../../protocol/apiTypes.js';
import { UnavailableError } from '../../protocol/errors.js';
import { mapKeyOf } from '../../protocol/mapKey.js';
import { STATUS } from '../../protocol/status.js';
import type { Peer } from './peer.js';
import { canFailOverOnStatus } from './retryPolicy.js';

/** A call, or part of a batch, with writes that wait to be sent. */
export interface WaitingWrite {
  /** From `nextSequence`. */
  readonly sequence: number;
  fail(error: UnavailableError): void;
}

export class WriteOrder {
  #sequence = 0;
  #pendingCount = 0;
  /** By slot: how many writes are pending, and on which node. Allocated at the first write. */
  #pending: { readonly counts: Uint32Array; readonly peers: (Peer | undefined)[] } | undefined;
  /** By `mapKeyOf`, in the order of their sequence numbers. */
  readonly #waiting = new Map<string, WaitingWrite[]>();

  /** Numbers the calls in the order in which they were made. */
  nextSequence(): number {
    return ++this.#sequence;
  }

  /** Whether a write of `key` that was made before the call `sequence` waits to be sent. */
  followsWaitingWrite(key: Key, sequence: number): boolean {
    if (this.#waiting.size === 0) return false;
    return (this.#waiting.get(mapKeyOf(key))?.[0]?.sequence ?? sequence) < sequence;
  }

  get hasPending(): boolean {
    return this.#pendingCount > 0;
  }

  /** The node on which the writes of the slot are pending, if any are. */
  pendingPeerOf(slot: number): Peer | undefined {
    return this.#pending?.counts[slot] ? this.#pending.peers[slot] : undefined;
  }

  /** Whether a write of the slot is pending on a node other than `peer`. */
  isPendingElsewhere(slot: number, peer: Peer): boolean {
    const pending = this.#pending;
    return pending !== undefined && pending.counts[slot] !== 0 && pending.peers[slot] !== peer;
  }

  /** A write is given to `peer`. `endPending` must follow exactly once. */
  addPending(slot: number, peer: Peer): void {
    this.#pending ??= { counts: new Uint32Array(SLOTS), peers: new Array(SLOTS) };
    (this.#pending.counts[slot] as number)++;
    this.#pending.peers[slot] = peer;
    this.#pendingCount++;
    peer.onWrite();
  }

  endPending(slot: number): void {
    if (!this.#pending?.counts[slot]) return;
    (this.#pending.counts[slot] as number)--;
    this.#pendingCount--;
  }

  /** An interrupted call may have left a wrong count, which would block its slot for ever. */
  resetIdlePeers(): void {
    if (this.#pending === undefined) return;
    const { counts, peers } = this.#pending;
    this.#pendingCount = 0;
    for (let slot = 0; slot < SLOTS; slot++) {
      if (counts[slot] !== 0 && !peers[slot]?.busy) counts[slot] = 0;
      this.#pendingCount += counts[slot] as number;
    }
  }

  /** A node can refuse one write and run the next. The first must then not be tried again. */
  recordResponse(key: Key, sequence: number, status: number): void {
    if (!this.followsWaitingWrite(key, sequence) || canFailOverOnStatus(status, true)) return;
    const writes = this.#waiting.get(mapKeyOf(key)) ?? [];
    const message = 'the write was refused, and a later write of its key has run since';
    while ((writes[0]?.sequence ?? sequence) < sequence)
      writes.shift()?.fail(new UnavailableError(STATUS.UNAVAILABLE, message));
  }

  /** A write of `key` waits, until `clearWaiting`. */
  addWaiting(key: Key, write: WaitingWrite): void {
    const mapKey = mapKeyOf(key);
    const writes = this.#waiting.get(mapKey) ?? [];
    this.#waiting.set(mapKey, writes);
    writes.splice(writes.findLastIndex(({ sequence }) => sequence <= write.sequence) + 1, 0, write);
  }

  clearWaiting(): void {
    if (this.#waiting.size > 0) this.#waiting.clear();
  }
}
