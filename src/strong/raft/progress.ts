/** A leader's knowledge of another server's log, and the flow control of what it sends there. */
import type { Snapshot } from './types.js';

/** While this many messages are unacknowledged, new entries collect into a larger one. */
const MAX_IN_FLIGHT = 4;
/** A server that has been silent for this many ticks is not relied on. */
const ACTIVE_TICKS = 5;

export class Progress {
  /** The highest index known to be durable on the server. */
  matchIndex = 0;
  nextIndex: number;
  /** The latest round of ReadIndex heartbeats that the server has responded to. */
  readRound = 0;
  silentTicks = 0;
  /** Whether the server has responded to replication since the last tick. */
  hasAdvanced = true;
  /** The snapshot being sent, and the offset of the chunk in flight. */
  transfer: { readonly snapshot: Snapshot; offset: number } | undefined;
  #hasResponded = false;
  /** It is not known where the logs match, so only one message is in flight. */
  #isProbing = true;
  /** The last index of each unacknowledged message. */
  #inFlight: number[] = [];

  constructor(nextIndex: number) {
    this.nextIndex = nextIndex;
  }

  get isActive(): boolean {
    return this.#hasResponded && this.silentTicks < ACTIVE_TICKS;
  }

  /** Whether to send an AppendEntries message now, given the leader's last index. */
  shouldSend(lastIndex: number): boolean {
    if (this.transfer !== undefined) return false;
    if (this.#isProbing) return this.#inFlight.length === 0;
    return this.nextIndex <= lastIndex && this.#inFlight.length < MAX_IN_FLIGHT;
  }

  onResponse(): void {
    this.#hasResponded = true;
    this.silentTicks = 0;
  }

  onSent(lastIndex: number): void {
    this.#inFlight.push(lastIndex);
    if (!this.#isProbing) this.nextIndex = lastIndex + 1;
  }

  onAccepted(matchIndex: number): void {
    if (matchIndex < this.matchIndex) return;
    this.hasAdvanced = true;
    this.matchIndex = matchIndex;
    this.nextIndex = Math.max(this.nextIndex, matchIndex + 1);
    this.#inFlight = this.#isProbing ? [] : this.#inFlight.filter((index) => index > matchIndex);
    this.#isProbing = false;
    if (matchIndex >= (this.transfer?.snapshot.index ?? 0)) this.transfer = undefined;
  }

  onRejected(prevIndex: number, hintIndex: number): void {
    const isStale =
      prevIndex <= this.matchIndex || (this.#isProbing && prevIndex !== this.nextIndex - 1);
    if (isStale) return;
    this.hasAdvanced = true;
    this.nextIndex = Math.max(this.matchIndex, Math.min(prevIndex - 1, hintIndex)) + 1;
    this.#isProbing = true;
    this.#inFlight = [];
  }
}
