/**
 * Graceful removal of this node, in two topology changes: it sets its weight to zero, and is
 * removed once the other nodes have all its data. Until then it is a normal member and keeps
 * serving, because the new owners wait for it and need its latest writes. If it crashes in between,
 * it comes back as a standby.
 *
 * A decommissioning node sends no join requests. Decommissioning is cancelled if the other members
 * leave first or cannot take over its data.
 */
import type { Timer, Timers } from '../../base/timers.js';
import { type Change, validateChange } from '../../topology/change.js';
import { type Layout, memberOf, type Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { Controller } from './controller.js';
import type { MetadataService } from './metadataService.js';

const POLL_MS = 500;
/** Time for the other nodes to learn of the removal before this one shuts down. */
const LINGER_MS = 3_000;

export interface DecommissionDeps {
  readonly view: ClusterView;
  readonly controller: Pick<Controller, 'suspendJoining' | 'resumeJoining'> & {
    readonly metadata: Pick<MetadataService, 'propose'>;
  };
  readonly timers: Timers;
  /** Whether node `id` has all writes made here before topology `version` was known. */
  readonly hasDelivered: (id: string, version: number) => boolean;
  /** Whether the owners have been offered this node's keys. Absent if nodes have no data. */
  readonly hasHandedOver?: () => boolean;
  /** Whether node `id` may have lost writes. Absent if nodes never lose data. */
  readonly isRecovering?: (id: string) => boolean;
  /** Whether a Raft group still counts on this node's vote. */
  readonly isRaftVoter?: (() => boolean) | undefined;
}

export class Decommission {
  /** Resolves when the node can be shut down safely. */
  readonly done: Promise<void>;
  readonly #deps: DecommissionDeps;
  /** Set while decommissioning is in progress. */
  #timer: Timer | undefined;
  #finish: () => void = () => {};

  constructor(deps: DecommissionDeps) {
    this.#deps = deps;
    this.done = new Promise((resolve) => {
      this.#finish = resolve;
    });
  }

  get started(): boolean {
    return this.#timer !== undefined;
  }

  /** Starts decommissioning, or returns the reason why the node cannot leave. */
  start(): string | undefined {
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
    const { view, controller, timers } = this.#deps;
    const { topology, self } = view;
    if (topology === undefined) return;
    if (this.#rejection !== undefined) {
      this.#timer?.cancel();
      this.#timer = undefined;
      controller.resumeJoining();
    } else if (view.memberOf(self) === undefined) {
      this.#timer?.cancel();
      timers.after(LINGER_MS, () => this.#finish());
    } else {
      const change = this.#nextChange(topology);
      if (change !== undefined) controller.metadata.propose(change);
    }
  }

  /** The next change to propose, if any. */
  #nextChange({ target, previous, version }: Topology): Change | undefined {
    const id = this.#deps.view.self;
    const member = memberOf(target, id);
    if (member === undefined) return undefined;
    if (member.weight > 0)
      return this.#isNeededForRecovery(target) ? undefined : { kind: 'setWeight', id, weight: 0 };
    // No migration covers the keys that this node has brought from another cluster.
    if (previous !== undefined || this.#deps.hasHandedOver?.() === false) return undefined;
    if (this.#deps.isRaftVoter?.()) return undefined;
    return this.#isReplicated(version) ? { kind: 'remove', id } : undefined;
  }

  /** An owner that stays streams nothing, so it can get its lost writes only from an owner. */
  #isNeededForRecovery({ members }: Layout): boolean {
    const { view, isRecovering } = this.#deps;
    return members.some(({ id }) => id !== view.self && view.isAlive(id) && isRecovering?.(id));
  }

  /** Whether all live peers have this node's writes. They would reject them after removal. */
  #isReplicated(version: number): boolean {
    const { view, hasDelivered } = this.#deps;
    const others = view.inSyncMembers.filter(({ id }) => id !== view.self && view.isAlive(id));
    return others.every(({ id }) => hasDelivered(id, version));
  }
}
