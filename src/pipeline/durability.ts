/**
 * The pipeline stage for `fsync: always`: no write is acknowledged before it is on disk.
 *
 * A message that acknowledges a write is held until the group commit that covers it has been synced
 * (see `WalState`). The thread keeps serving and checks again whenever the log makes progress. A
 * session's responses stay in order, so those behind a held message are held too; other sessions
 * are not affected.
 *
 *   execute ─▶ acknowledges a write? ──no, and nothing of its session is held──▶ deliver
 *                      │ yes                                                       ▲
 *                      ▼                                                           │
 *               held [sync sequence] ────────── that sequence is durable ──────────┘
 *
 * The policy can change at any time. A write waits if it was `always` when the write ran, or is
 * when its response arrives here. The log thread syncs for such a write under any policy.
 *
 * While the disk is full or has failed, the core rejects writes. Held acknowledgements are then
 * replaced by the same status: their writes were applied but may not survive. When space is only
 * low they keep waiting, because accepted writes are still flushed.
 */

import { LOW_SPACE, readOnlyStatusFor, type WalState } from '../persistence/wal/walState.js';
import { type Held, HoldQueue } from './holdQueue.js';
import { acknowledgesWrite, failWrites } from './responses.js';
import type { Session } from './session.js';
import { type Deliver, DIRECT, type Stage } from './stage.js';

export interface DurabilityDeps {
  readonly walState: WalState;
  /** A session with more bytes of held responses is paused. */
  readonly maxHeldBytes: number;
  readonly deliver: Deliver;
}

interface HeldForSync extends Held {
  /** Undefined if it waits only for earlier responses of its session. */
  readonly syncSequence: number | undefined;
}

export class Durability implements Stage {
  readonly #deps: DurabilityDeps;
  readonly #held: HoldQueue<HeldForSync>;
  #syncSequence = 0;
  /** That of the latest execution under `always`, until it is known to be durable. */
  #promisedSequence: number | undefined;
  /** The log's progress counter at the last release. */
  #seenProgress = 0;
  /** The sync sequence that the log thread was last woken for. */
  #wokenFor: number | undefined;
  #watching = false;

  constructor(deps: DurabilityDeps) {
    this.#deps = deps;
    this.#held = new HoldQueue(deps.maxHeldBytes, deps.deliver);
  }

  get idle(): boolean {
    return this.#held.idle;
  }

  directAccess(): number {
    return this.#deps.walState.fsync === 'always' ? DIRECT.reads : DIRECT.all;
  }

  /** Records the group commit that will cover the writes just executed. */
  executed(): void {
    const { walState } = this.#deps;
    this.#syncSequence = walState.syncSequence();
    if (walState.fsync === 'always') this.#promisedSequence = this.#syncSequence;
  }

  /** The commit that the acknowledgement of a write must wait for, if any. */
  #requiredSequence(): number | undefined {
    const { walState } = this.#deps;
    if (walState.fsync === 'always') return this.#syncSequence;
    if (this.#promisedSequence !== undefined && walState.isDurable(this.#promisedSequence))
      this.#promisedSequence = undefined;
    return this.#promisedSequence;
  }

  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    // With many connections, delivering one tick's responses takes longer than an fsync.
    if (!this.idle && this.#deps.walState.progress !== this.#seenProgress) this.release();
    const syncSequence = this.#requiredSequence();
    if (this.#held.holds(session) || (syncSequence !== undefined && acknowledgesWrite(responses)))
      return this.#hold({ session, responses: responses.slice(), closeCode, syncSequence });
    return this.#deps.deliver(session, responses, closeCode);
  }

  #hold(entry: HeldForSync): boolean {
    const { session, syncSequence } = entry;
    this.#held.push(entry);
    if (this.#wokenFor !== syncSequence) {
      this.#wokenFor = syncSequence;
      this.#deps.walState.requestSync();
    }
    if (!this.#watching) {
      this.#watching = true;
      this.#watch();
    }
    return this.#held.isOverLimit(session);
  }

  #watch(): void {
    const { walState } = this.#deps;
    const { progress } = walState;
    this.release();
    if (this.idle) {
      this.#watching = false;
      return;
    }
    if (walState.fsync !== 'always') walState.requestSync();
    walState.onProgress(progress, () => this.#watch());
  }

  /** Delivers the held responses that are durable or can no longer become so. */
  release(): void {
    const { walState } = this.#deps;
    this.#seenProgress = walState.progress;
    const { status } = walState;
    // Accepted writes are still flushed when space is low.
    const errorStatus = status === LOW_SPACE ? 0 : readOnlyStatusFor(status);
    this.#held.release(({ responses, syncSequence }) => {
      if (syncSequence === undefined || walState.isDurable(syncSequence)) return responses;
      return errorStatus === 0 ? undefined : failWrites(responses, errorStatus);
    });
  }
}
