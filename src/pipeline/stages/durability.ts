/**
 * The pipeline stage that waits for the data log. With `fsync: always`, no write is acknowledged
 * before it is on disk.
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
 * Under the other policies, a session that has written to a durable database waits in the same way
 * until the kernel has a cut with all changes of those databases so far. That includes the changes
 * of other threads, on which even a write without an effect may depend.
 *
 * While the disk is full or has failed, the core rejects writes. Held acknowledgements are then
 * replaced by the same status: their writes were applied but may not survive. When space is only
 * low they keep waiting, because accepted writes are still flushed.
 */

import { coalesceBurst } from '../../base/coalesce.js';
import { CLEAR_ALL, databaseOf, isInMask } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import { ABANDONED, type WalState } from '../../persistence/wal/walState.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import { isWrite } from '../../protocol/commands.js';
import { isWellFramed, valueOffsetOf } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  OP_CLEAR,
  REQUEST_ENCODING_AT,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_OPCODE_AT,
} from '../../protocol/wire.js';
import { changeSequence } from '../../store/consistentCut.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import type { Session } from '../sessions/session.js';
import { type Confirm, DIRECT, type Stage } from '../stage.js';
import { type Held, type HoldDeps, HoldQueue } from './holdQueue.js';
import { acknowledgesWrite, failWrites } from './responses.js';

export interface DurabilityDeps extends HoldDeps, Pick<Runtime, 'clock' | 'timers'> {
  readonly walState: WalState;
  /** Writes the published records, or else wakes the log thread for that. */
  readonly commit: () => void;
  readonly store: Pick<Store, 'durableDatabases' | 'openAllFeeds' | 'openFeeds'>;
  readonly lane: Pick<StoreLane, 'index'>;
}

/** The required log progress. With neither, an entry waits only for those before it. */
interface Wait {
  readonly syncSequence: number | undefined;
  readonly changeSequence: number | undefined;
}

/** Whether a frame has a write to one of the databases in a mask. */
function writesTo(databases: number, frame: Uint8Array): boolean {
  for (let at = 0; isWellFramed(frame, at); at += u32At(frame, at)) {
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    if (opcode === OP_CLEAR) {
      const target = frame[at + REQUEST_ENCODING_AT] as number;
      if (target === CLEAR_ALL || isInMask(databases, target - 1)) return true;
    } else if (isWrite(opcode)) {
      const keyEnd = valueOffsetOf(frame, at);
      const keyAt = keyEnd - u16At(frame, at + REQUEST_KEY_LENGTH_AT);
      if (isInMask(databases, databaseOf(frame, keyAt, keyEnd))) return true;
    }
  }
  return false;
}

export class Durability implements Stage {
  readonly #deps: DurabilityDeps;
  readonly #held: HoldQueue<Held & Wait>;
  readonly #callbacks: (Wait & { readonly done: Confirm })[] = [];
  /** Only for their `changeSequence`: those of all lanes, and those of this thread. */
  readonly #feeds: readonly FeedReader[];
  readonly #ownFeeds: readonly FeedReader[];
  /** All writes of a burst share one commit, and so one system call. */
  readonly #commitSoon: () => void;
  #ownChanges = 0;
  #syncSequence = 0;
  /** That of the latest execution under `always`, until it is known to be durable. */
  #promisedSequence: number | undefined;
  /** The log's progress counter at the last release. */
  #seenProgress = 0;
  /** The sync sequence that the log thread was last woken for, until it is known to be durable. */
  #wokenFor: number | undefined;
  #watching = false;

  constructor(deps: DurabilityDeps) {
    this.#deps = deps;
    this.#held = new HoldQueue(deps.maxHeldBytes, deps.deliver);
    this.#held.waitsFor = 'disk';
    this.#feeds = deps.store.openAllFeeds();
    this.#ownFeeds = deps.store.openFeeds(deps.lane.index);
    this.#commitSoon = coalesceBurst(deps, () => {
      if (this.#unwrittenChanges() !== undefined) deps.commit();
      if (this.#watching) this.release();
      else this.#watch();
    });
  }

  get idle(): boolean {
    return this.#held.idle && this.#callbacks.length === 0;
  }

  /** While the log cannot write, a CALL gets an error where `confirmDirect` could only close. */
  directAccess(): number {
    const { fsync, writeFailure } = this.#deps.walState;
    const isDirect = fsync !== 'always' && writeFailure === undefined;
    return isDirect ? DIRECT.all : DIRECT.reads;
  }

  submitted(session: Session, frame: Uint8Array): void {
    const { durableDatabases } = this.#deps.store;
    if (durableDatabases !== 0) session.writesDurably ||= writesTo(durableDatabases, frame);
  }

  /** Records the group commit that will cover the writes just executed. */
  executed(): void {
    const { walState } = this.#deps;
    this.#syncSequence = walState.syncSequence();
    if (walState.fsync === 'always') this.#promisedSequence = this.#syncSequence;
    // The log writes while the responses still wait for replicas.
    const ownChanges = changeSequence(this.#ownFeeds);
    if (ownChanges !== this.#ownChanges) this.#commitSoon();
    this.#ownChanges = ownChanges;
  }

  /** The commit that the acknowledgement of a write must wait for, if any. */
  #requiredSequence(): number | undefined {
    const { walState } = this.#deps;
    if (walState.fsync === 'always') return this.#syncSequence;
    if (this.#promisedSequence !== undefined && walState.isDurable(this.#promisedSequence))
      this.#promisedSequence = undefined;
    return this.#promisedSequence;
  }

  /** The `changeSequence` that the acknowledgement of a durable write must wait for, if any. */
  #unwrittenChanges(): number | undefined {
    const { walState } = this.#deps;
    if (walState.fsync === 'always' || walState.status === ABANDONED) return undefined;
    const sequence = changeSequence(this.#feeds);
    return walState.isWritten(sequence) ? undefined : sequence;
  }

  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    const isLocal = responses !== session.relayedResponses;
    // With many connections, delivering one tick's responses takes longer than an fsync.
    if (!this.idle && this.#deps.walState.progress !== this.#seenProgress) this.release();
    const syncSequence = isLocal ? this.#requiredSequence() : undefined;
    const changeSequence = isLocal && session.writesDurably ? this.#unwrittenChanges() : undefined;
    const mayWait = syncSequence !== undefined || changeSequence !== undefined;
    if (!this.#held.holds(session) && !(mayWait && acknowledgesWrite(responses)))
      return this.#deps.deliver(session, responses, closeCode);
    const entry = {
      session,
      responses: responses.slice(),
      closeCode,
      syncSequence,
      changeSequence,
    };
    this.#held.push(entry);
    this.#beginWait(entry);
    return this.#held.isOverLimit(session);
  }

  confirmDirect(_session: Session, _database: number, done: Confirm): void {
    this.whenLogged(done);
  }

  whenLogged(done: Confirm): void {
    const syncSequence = this.#requiredSequence();
    const entry = { done, syncSequence, changeSequence: this.#unwrittenChanges() };
    this.#callbacks.push(entry);
    this.#beginWait(entry);
    this.#callBack();
  }

  #beginWait({ syncSequence, changeSequence }: Wait): void {
    if (syncSequence !== undefined && this.#wokenFor !== syncSequence) {
      this.#wokenFor = syncSequence;
      this.#deps.walState.requestSync();
    }
    // This thread mostly makes that commit itself, and then has nothing to watch for.
    if (changeSequence !== undefined) this.#commitSoon();
    else if (!this.#watching) this.#watch();
  }

  #watch(): void {
    this.#watching = true;
    const { walState } = this.#deps;
    const { progress } = walState;
    this.release();
    if (this.#wokenFor !== undefined && walState.isDurable(this.#wokenFor))
      this.#wokenFor = undefined;
    if (this.idle) {
      this.#watching = false;
      return;
    }
    if (this.#wokenFor !== undefined && walState.fsync !== 'always') walState.requestSync();
    walState.onProgress(progress, () => this.#watch());
  }

  /** Undefined while the wait continues. */
  #resultOf({ syncSequence, changeSequence }: Wait): number | undefined {
    const { walState } = this.#deps;
    const failure = walState.writeFailure;
    if (syncSequence !== undefined && !walState.isDurable(syncSequence)) return failure;
    if (changeSequence === undefined || walState.status === ABANDONED) return STATUS.OK;
    return walState.isWritten(changeSequence) ? STATUS.OK : failure;
  }

  /** Delivers the held responses that are durable or can no longer become so. */
  release(): void {
    this.#seenProgress = this.#deps.walState.progress;
    this.#callBack();
    if (this.#held.idle) return;
    this.#held.release((entry) => {
      const status = this.#resultOf(entry);
      if (status === undefined) return undefined;
      return status === STATUS.OK ? entry.responses : failWrites(entry.responses, status);
    });
  }

  #callBack(): void {
    for (let first = this.#callbacks[0]; first !== undefined; first = this.#callbacks[0]) {
      const status = this.#resultOf(first);
      if (status === undefined) return;
      this.#callbacks.shift();
      first.done(status, 'disk');
    }
  }
}
