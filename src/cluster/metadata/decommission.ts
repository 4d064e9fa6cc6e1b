/**
 * Graceful removal of this node, in two topology changes: it sets its weight to zero, and is
 * removed once the other nodes have all its data. Until then it is a normal member and keeps
 * serving, because the new owners wait for it and need its latest writes. If it crashes in between,
 * it comes back as a standby.
 *
 * A decommissioning node sends no join requests, and after a restart neither (`departures.ts`).
 * Decommissioning is cancelled if the other members leave first or cannot take over its data.
 */

import type { Logger } from '../../base/logger.js';
import { withResolvers } from '../../base/promises.js';
import type { Timer, Timers } from '../../base/timers.js';
import { type Change, validateChange } from '../../topology/change.js';
import { type Member, memberOf, type Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { Controller } from './controller.js';
import type { Departures } from './departures.js';
import type { MetadataService } from './metadataService.js';

const POLL_MS = 500;
/** Time for the other nodes to learn of the removal before this one shuts down. */
const LINGER_MS = 3_000;

export interface DecommissionDeps {
  readonly view: ClusterView;
  readonly controller: Pick<Controller, 'suspendJoining' | 'resumeJoining'> & {
    readonly metadata: Pick<MetadataService, 'propose'>;
    readonly departures: Pick<Departures, 'setHasLeft'>;
  };
  readonly timers: Timers;
  readonly log: Logger;
  /** Whether node `id` has all writes made here before the latest topology was known. */
  readonly hasDelivered: (id: string) => boolean;
  /** Whether the owners have been offered this node's keys. */
  readonly hasHandedOver: () => boolean;
  /** Whether node `id` may have lost writes. */
  readonly isRecovering: (id: string) => boolean;
  /** Whether a Raft group still counts on this node's vote. */
  readonly isRaftVoter: () => boolean;
}

export class Decommission {
  /** Resolves when the node can be shut down safely. */
  readonly done: Promise<void>;
  readonly #deps: DecommissionDeps;
  /** Set while decommissioning is in progress. */
  #timer: Timer | undefined;
  #waitsFor: string | undefined;
  #isFinal = false;
  readonly #finished = withResolvers<void>();

  constructor(deps: DecommissionDeps) {
    this.#deps = deps;
    this.done = this.#finished.promise;
  }

  get started(): boolean {
    return this.#timer !== undefined;
  }

  /** The words that follow "waits for" in a report. Undefined unless it is leaving. */
  get waitsFor(): string | undefined {
    return this.#waitsFor;
  }

  /**
   * Starts decommissioning, or returns the reason why the node cannot leave. Without `isFinal`, the
   * node joins again at its next start, as a pod must after a scale-up.
   */
  start({ isFinal = false } = {}): string | undefined {
    this.#isFinal = isFinal;
    const rejection = this.#rejection;
    if (rejection !== undefined || this.started) return rejection;
    const { view, controller, timers } = this.#deps;
    if (view.isInMinority)
      return 'the node cannot leave: it cannot reach a majority of the members';
    this.#timer = timers.every(POLL_MS, () => this.#advance());
    controller.suspendJoining();
    this.#advance();
    return undefined;
  }

  get #rejection(): string | undefined {
    const { topology, self } = this.#deps.view;
    const reason = topology && validateChange(topology, { kind: 'remove', id: self });
    return reason && `the node cannot leave: ${reason}`;
  }

  #advance(): void {
    const { view, controller, timers, log } = this.#deps;
    const { topology, self } = view;
    if (topology === undefined) return;
    const before = this.#waitsFor;
    this.#waitsFor = undefined;
    if (this.#rejection !== undefined) {
      this.#timer?.cancel();
      this.#timer = undefined;
      controller.resumeJoining();
      controller.departures.setHasLeft(false);
    } else if (view.memberOf(self) === undefined) {
      this.#timer?.cancel();
      controller.departures.setHasLeft(this.#isFinal);
      timers.after(LINGER_MS, () => this.#finished.resolve());
    } else {
      const step = this.#nextStep(topology);
      const waitsFor = typeof step === 'string' ? step : 'a majority to accept the next step';
      this.#waitsFor = waitsFor;
      if (waitsFor !== before) log.info({ waitsFor }, 'decommissioning is waiting');
      if (typeof step === 'string') return;
      // First, because the node may crash before it learns of its removal.
      if (step.kind === 'remove') controller.departures.setHasLeft(this.#isFinal);
      controller.metadata.propose(step);
    }
  }

  /** The next change to propose, or what it waits for. */
  #nextStep({ target, previous }: Topology): Change | string {
    const { view, isRecovering, hasHandedOver, isRaftVoter, hasDelivered } = this.#deps;
    const id = view.self;
    const livePeers = (members: readonly Member[]): string[] =>
      members.map((member) => member.id).filter((peer) => peer !== id && view.isAlive(peer));
    const weight = memberOf(target, id)?.weight ?? 0;
    if (weight > 0) {
      // An owner that stays streams nothing, so it can get its lost writes only from an owner.
      const recovering = livePeers(target.members).filter((peer) => isRecovering(peer));
      if (recovering.length > 0) return `${recovering.join(', ')} to recover`;
      return { kind: 'setWeight', id, weight: 0 };
    }
    const down = target.members.map((member) => member.id).filter((peer) => !view.isAlive(peer));
    const cause = down.length > 0 ? ` (down: ${down.join(', ')})` : '';
    if (previous !== undefined) return `the migration to end${cause}`;
    // No migration covers the keys that this node has brought from another cluster.
    if (!hasHandedOver()) return `the owners to confirm its keys${cause}`;
    if (isRaftVoter()) return `other nodes to take over its strong shards${cause}`;
    // The peers would reject its writes after the removal.
    const behind = livePeers(view.inSyncMembers).filter((peer) => !hasDelivered(peer));
    return behind.length > 0 ? `${behind.join(', ')} to get its writes` : { kind: 'remove', id };
  }
}
