/**
 * Keeps a message from overtaking the writes that it announces, on a node with local reads.
 * Messages are sent at once and writes are replicated later, so a subscriber could otherwise read
 * an old copy, and never be told again.
 *
 * Before this node delivers a message, the copies that its reads may use must have all that the
 * other owners have executed so far. Messages wait for that in batches. If the wait would be long,
 * they are delivered at once instead, and the checks of `localReads.ts` are voided: reads then go
 * to the masters until the copies have been checked again. That alone would be correct too, but
 * a steady stream of messages would leave no read local.
 */
import type { Topology } from '../../../topology/topology.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { MAX_STALENESS_MS } from '../routing/localReads.js';
import { askAll, type Delivery, type Question } from './delivery.js';

export interface MessageBarrierDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  readonly delivery: Pick<Delivery, 'confirm'>;
  /** Runs a task, and fails the thread if it throws. */
  readonly guard: (task: () => void) => void;
}

/** A message waits for at most two batches, which must end before its publisher gives up. */
const MAX_BATCH_WAIT_MS = 50;
/** After a batch has failed or timed out, no message waits for this long. */
const BACKOFF_MS = 1_000;

/** One per thread. */
export class MessageBarrier {
  readonly #deps: MessageBarrierDeps;
  /** The pairs of a writer and a holder to check, and the topology that they belong to. */
  #pairs: readonly Question[] = [];
  #topology: Topology | undefined;
  /** The deliveries of the next batch. */
  readonly #waiting: (() => void)[] = [];
  #isChecking = false;
  /** On the monotonic clock. */
  #backoffEndMs = Number.NEGATIVE_INFINITY;

  constructor(deps: MessageBarrierDeps) {
    this.#deps = deps;
  }

  /** Returns true if newly arrived messages may be delivered now. Otherwise call `wait`. */
  tryPass(): boolean {
    if (this.#isChecking || this.#isWorthWaiting()) return false;
    this.#deps.progress.forwardedWrites.recordAllSlots();
    return true;
  }

  /** Calls back later, in the order of the calls. */
  wait(deliver: () => void): void {
    this.#waiting.push(deliver);
    if (this.#isChecking) return;
    this.#isChecking = true;
    // The other messages of this tick join the batch.
    this.#deps.timers.soon(() => this.#checkBatch());
  }

  #isWorthWaiting(): boolean {
    const { view, progress, clock } = this.#deps;
    if (!progress.forwardedWrites.hasSlots) return false;
    const nowMs = clock.monotonicMs();
    const hasLocalReads = progress.forwardedWrites.isCheckedWithin(MAX_STALENESS_MS, nowMs);
    return hasLocalReads && nowMs >= this.#backoffEndMs && view.down.length === 0;
  }

  #checkBatch(): void {
    const { view, timers, delivery, guard } = this.#deps;
    const batch = this.#waiting.splice(0);
    let isFinished = false;
    const finish = (isCurrent: boolean): void => {
      if (isFinished) return;
      isFinished = true;
      timer.cancel();
      guard(() => this.#release(batch, isCurrent));
    };
    const timer = timers.after(MAX_BATCH_WAIT_MS, () => finish(false));
    if (this.#topology !== view.topology) this.#pairs = this.#findPairs();
    this.#topology = view.topology;
    askAll(this.#pairs, (pair, done) => delivery.confirm(pair, done), finish);
  }

  #release(batch: (() => void)[], isCurrent: boolean): void {
    if (!isCurrent) {
      this.#backoffEndMs = this.#deps.clock.monotonicMs() + BACKOFF_MS;
      this.#deps.progress.forwardedWrites.recordAllSlots();
      batch.push(...this.#waiting.splice(0));
    }
    for (const deliver of batch) deliver();
    this.#isChecking = this.#waiting.length > 0;
    if (this.#isChecking) this.#checkBatch();
  }

  /**
   * Covers every copy that `LocalReads` could choose, and every owner that could be its master,
   * because another thread may learn of a failover first.
   */
  #findPairs(): Question[] {
    const { view } = this.#deps;
    const ownZone = view.memberOf(view.self)?.zone;
    const pairs = new Map<string, Question>();
    for (const owners of view.distinctHolders()) {
      const isOwner = owners.some(({ id }) => id === view.self);
      for (const { id: holder, zone } of owners) {
        if (isOwner ? holder !== view.self : !ownZone || zone !== ownZone) continue;
        for (const { id: writer } of owners)
          if (writer !== holder) pairs.set(`${writer} ${holder}`, { writer, holder });
      }
    }
    return [...pairs.values()];
  }
}
