/**
 * How a node gives up its roles by being *demoted*, and how it is *restored* to be in sync again.
 * It proposes both topology changes itself; the controller demotes only the members that cannot
 * (`reconcile.ts`). `roleState.ts` makes the decisions, and this class supplies the facts and the
 * timers. A node is *unfit* if its clock is wrong, or if it may lack writes.
 *
 *   stopping, or unfit ─▶ run no more writes as a master ─▶ deliver the others ─▶ demoted
 *   stopping, under multi-master ─▶ tell the others ─▶ demoted ─▶ deliver its writes
 *   demoted ─▶ catch up ─▶ restored, unless the topology has changed ─▶ hand-over
 *
 * Catching up is a repair from the other owners (`catchUpGate.ts`), in which the last write wins.
 * No state here needs to survive a crash, because a restarted node polls and repairs again.
 */

import { alignedDelayMs } from '../../base/alignedTimers.js';
import type { Timer } from '../../base/timers.js';
import type { Change } from '../../topology/change.js';
import { membersOf, type Topology } from '../../topology/topology.js';
import type { LinkMonitor } from '../membership/linkMonitor.js';
import type { RepairRecord } from '../repair/rejoin/repairRecord.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { MasterHandover } from './masterHandover.js';
import type { MasterLease } from './masterLease.js';
import {
  nextStep,
  ownDataWait,
  type RoleFacts,
  type Step,
  servesUntilDemoted,
  shouldStepDown,
  type Wait,
} from './roleState.js';
import { WaitReporter } from './waitReporter.js';

export interface FailoverDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'log' | 'view' | 'progress'> {
  /** Polls the other members. */
  readonly handover: Pick<
    MasterHandover,
    'hasDeliveredTo' | 'knowsState' | 'canSucceed' | 'isReachedBy' | 'wait' | 'setOwnState'
  >;
  readonly links: Pick<LinkMonitor, 'reaches' | 'isBroken'>;
  readonly lease: Pick<MasterLease, 'mayActAlone' | 'actsAlone' | 'wait' | 'absentee'>;
  /** See `MasterConsent.hasCaughtUp`. */
  readonly hasDurableWrites: () => boolean;
  readonly propose: (change: Change) => void;
  /** Whether this node may have lost acknowledged writes that node `id` still has. */
  readonly mayBeMissingWritesFrom: (id: string) => boolean;
  readonly record: Pick<RepairRecord, 'hasRepairedFrom' | 'formerMasterMs'>;
}

const TICK_MS = { steppingDown: 10, rejoining: 50, idle: 500 };
/**
 * How long a stopping node may go on writing as a master (`servesUntilDemoted`). If the hand-over
 * takes longer, its successors are behind, and further writes would keep them from catching up.
 */
const SERVING_MS = 300;

export const NO_HANDOVER_MESSAGE =
  'keys changed their master without a hand-over; recent writes at level one may be lost';
const HANDOVER_TIMEOUT_MESSAGE =
  'the hand-over exceeded --drain-timeout; requests may fail until the failover';

/** Runs one node's part of failover and catch-up. */
export class Failover {
  readonly waits: WaitReporter;
  readonly #deps: FailoverDeps;
  /** Whether this node has caught up at least once since it started. */
  #hasEverCaughtUp = false;
  #steppingDownSinceMs: number | undefined;
  /** The topology in which this node has last proposed a change. */
  #proposedIn: Topology | undefined;
  #isStopping = false;
  /** Called when a stopping node has handed its keys over, or cannot. */
  #onSteppedDown: (() => void) | undefined;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(deps: FailoverDeps) {
    this.#deps = deps;
    this.waits = new WaitReporter(deps);
    let before = deps.view.topology;
    deps.view.onTopology(() => {
      const { topology } = deps.view;
      // These members were demoted because they are down, and not at their own request.
      const failed = membersOf(before).filter(
        ({ id, demoted }) => !demoted && deps.view.memberOf(id)?.demoted && !deps.view.isAlive(id),
      );
      const previous = failed.map(({ id }) => id);
      if (previous.length > 0) deps.log.warn({ previous }, NO_HANDOVER_MESSAGE);
      before = topology;
      this.#schedule(TICK_MS.steppingDown);
    });
  }

  start(): void {
    this.#schedule(TICK_MS.rejoining);
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /**
   * Hands this node's keys over before it stops. Calls `done` once the other members serve them,
   * if they can, or after `timeoutMs`.
   */
  stepDown(timeoutMs: number, done: () => void): void {
    const timeout = this.#deps.timers.after(timeoutMs, () => {
      this.#deps.log.warn({ timeoutMs }, HANDOVER_TIMEOUT_MESSAGE);
      this.#onSteppedDown?.();
    });
    this.#isStopping = true;
    this.#onSteppedDown = () => {
      timeout.cancel();
      this.#onSteppedDown = undefined;
      done();
    };
    if (this.#deps.view.livePeerIds.length === 0) this.#onSteppedDown();
    else this.#tick();
  }

  /** See `ownDataWait`. */
  ownDataWait(): Wait | undefined {
    return ownDataWait(this.#facts());
  }

  #facts(): RoleFacts {
    const { view, progress, lease, handover, links, record, hasDurableWrites } = this.#deps;
    const nowMs = this.#deps.clock.monotonicMs();
    const { absentee } = lease;
    return {
      view,
      progress,
      isStopping: this.#isStopping,
      mayActAlone: lease.mayActAlone,
      actsAlone: lease.actsAlone,
      leaseWait: lease.wait,
      absentee: absentee !== undefined && handover.knowsState(absentee) ? absentee : undefined,
      confirmationWait: handover.wait,
      hasEverCaughtUp: this.#hasEverCaughtUp,
      missedMs: new Map([...record.formerMasterMs].map(([id, ms]) => [id, nowMs - ms])),
      hasRepairedFrom: (id) => record.hasRepairedFrom(id),
      mayBeMissingWritesFrom: this.#deps.mayBeMissingWritesFrom,
      canSucceed: (id) => handover.canSucceed(id),
      hasHandedOverTo: (id) => handover.hasDeliveredTo(id) && handover.knowsState(id),
      isReachedBy: (id) => handover.isReachedBy(id),
      reaches: (id) => links.reaches(id),
      isBroken: (from, to) => links.isBroken(from, to),
      hasDurableWrites,
    };
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#stopped) this.#timer = this.#deps.timers.after(delayMs, () => this.#tick()).unref();
  }

  #tick(): void {
    const { view, handover, record, clock } = this.#deps;
    const { isDemoted } = view;
    const facts = this.#facts();
    const stepsDown = shouldStepDown(facts);
    const nowMs = clock.monotonicMs();
    this.#steppingDownSinceMs = stepsDown ? (this.#steppingDownSinceMs ?? nowMs) : undefined;
    const forMs = nowMs - (this.#steppingDownSinceMs ?? nowMs);
    const stopsWriting = stepsDown && (forMs >= SERVING_MS || !servesUntilDemoted(facts));
    handover.setOwnState(this.#isStopping, stopsWriting);
    if (stepsDown || this.#onSteppedDown) this.#schedule(TICK_MS.steppingDown);
    else if (view.hasPeers || isDemoted)
      this.#schedule(
        isDemoted || !view.hasRejoined ? TICK_MS.rejoining : alignedDelayMs(clock, TICK_MS.idle),
      );
    const step = nextStep(facts, stepsDown ? forMs : undefined);
    // A node without peers reports no wait. It has no further tick that would end the report, and
    // its status already says why it has no cluster.
    this.waits.record(view.hasPeers ? step : { phase: step.phase });
    if (step.phase === 'awaitingRestoration') {
      this.#hasEverCaughtUp = true;
      record.formerMasterMs.clear();
    }
    if (step.proposal !== undefined) this.#propose(step.proposal);
    if (!stepsDown && view.isSettled) this.#onSteppedDown?.();
  }

  #propose({ id, demoted }: NonNullable<Step['proposal']>): void {
    const { view, propose } = this.#deps;
    const { topology } = view;
    // An isolated node proposes nothing. A proposal is retried until a majority decides it, and by
    // then its reason may have passed. For the same reason, one proposal per topology is enough.
    if (topology === undefined || topology === this.#proposedIn || view.isIsolated) return;
    if (view.isInSync(id) !== demoted) return;
    this.#proposedIn = topology;
    propose({ kind: 'setDemoted', id, demoted, version: topology.version });
  }
}
