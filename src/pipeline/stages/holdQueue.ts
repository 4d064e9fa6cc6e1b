/**
 * Responses that may not be sent yet, in arrival order. The fsync stage and the replica
 * acknowledgement stage each have one queue; both charge the session's `heldBytes`, and a session
 * that exceeds the limit is paused until a queue has released all that it holds of it.
 */

import { invariant } from '../../base/invariant.js';
import type { StageWait } from '../monitoring/threadDelays.js';
import type { Session } from '../sessions/session.js';
import type { Deliver } from '../stage.js';

export interface Held {
  readonly session: Session;
  /** A copy that the queue owns. */
  readonly responses: Uint8Array;
  readonly closeCode: number;
}

/** The dependencies of a stage that holds responses. */
export interface HoldDeps {
  /** A session with more bytes of held responses is paused. */
  readonly maxHeldBytes: number;
  readonly deliver: Deliver;
}

/** A message without responses only closes the session, but still has its place in the queue. */
const sizeOf = ({ responses }: Held): number => responses.length + 1;

export class HoldQueue<T extends Held> {
  /** What the slow log names as the cause for the responses that are released next. */
  waitsFor: StageWait = 'peer';
  readonly #maxHeldBytes: number;
  readonly #deliver: Deliver;
  readonly #counts = new WeakMap<Session, number>();
  #entries: T[] = [];
  #isDelivering = false;

  constructor(maxHeldBytes: number, deliver: Deliver) {
    this.#maxHeldBytes = maxHeldBytes;
    this.#deliver = deliver;
  }

  get idle(): boolean {
    return this.#entries.length === 0;
  }

  holds(session: Session): boolean {
    return session.heldBytes > 0 && (this.#counts.get(session) ?? 0) > 0;
  }

  /** The newest of a session's entries that matches. */
  findLast(session: Session, matches: (entry: T) => boolean): T | undefined {
    if (!this.holds(session)) return undefined;
    return this.#entries.findLast((entry) => entry.session === session && matches(entry));
  }

  get entries(): readonly T[] {
    return this.#entries;
  }

  isOverLimit(session: Session): boolean {
    return session.heldBytes > this.#maxHeldBytes;
  }

  push(entry: T): void {
    const { session } = entry;
    this.#entries.push(entry);
    this.#counts.set(session, (this.#counts.get(session) ?? 0) + 1);
    session.heldBytes += sizeOf(entry);
    session.memory?.onBuffered(sizeOf(entry));
  }

  /**
   * Delivers the entries for which `resolve` returns the responses to send. It is called in queue
   * order, and not for an entry behind one of the same session that still waits.
   */
  release(resolve: (entry: T) => Uint8Array | undefined): void {
    // A delivery can cause further responses; releasing those from within it would reorder them.
    if (this.#isDelivering) return;
    const blocked = new Set<Session>();
    const waiting: T[] = [];
    const released: [T, Uint8Array][] = [];
    for (const entry of this.#entries) {
      const responses = blocked.has(entry.session) ? undefined : resolve(entry);
      if (responses !== undefined) released.push([entry, responses]);
      else {
        blocked.add(entry.session);
        waiting.push(entry);
      }
    }
    if (released.length === 0) return;
    this.#entries = waiting;
    const waitingCount = waiting.length;
    this.#isDelivering = true;
    try {
      for (const [entry, responses] of released) this.#send(entry, responses);
    } finally {
      this.#isDelivering = false;
    }
    if (this.#entries.length > waitingCount) this.release(resolve);
  }

  #send(entry: T, responses: Uint8Array): void {
    const { session } = entry;
    this.#counts.set(session, (this.#counts.get(session) ?? 0) - 1);
    session.heldBytes -= sizeOf(entry);
    invariant(session.heldBytes >= 0, 'a held response is released once');
    if (!session.isOpen) return;
    session.waitedFor = this.waitsFor;
    if (this.#deliver(session, responses, entry.closeCode)) session.pause();
    else if (session.isPaused && !this.holds(session)) session.resumeIfWritable();
  }
}
