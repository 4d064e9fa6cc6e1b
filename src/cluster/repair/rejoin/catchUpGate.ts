/**
 * Tracks whether a node may have missed writes. It is catching up after startup, a process pause,
 * a time in a minority, a demotion, and while its disk makes it read-only, until it has repaired
 * from every live member. Under multi-master, a demoted member is restored after that.
 *
 * It also catches up when a member fails to which its link had been broken for long. The writes
 * that it has missed were hints there, and now only the other owners have them.
 */

import { FAILURE_TIMEOUT_MS } from '../../../config/config.js';
import { membersOf } from '../../../topology/topology.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import type { ReplicaState } from '../../replication/replicaState.js';
import { DISCOVERY_MS } from './recoveryGate.js';

export interface CatchUpGateDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  /** Whether the store currently rejects writes, in which case repair could apply nothing. */
  readonly isReadOnly: () => boolean;
  readonly failureTimeoutMs?: number | undefined;
  /** Whether the disk had no space for the latest topology. */
  readonly hasUnsavedTopology?: (() => boolean) | undefined;
}

/** For this long after startup, gossip may not have found any live member yet. */
const STARTUP_MS = 3_000;
/** After a crash, the link is down for less than this many failure timeouts until gossip agrees. */
const BROKEN_LINK_TIMEOUTS = 3;

export class CatchUpGate {
  #hasMissedFailedMember = false;
  /** When the link to each live member without one was first found down. */
  #unlinkedSinceMs = new Map<string, number>();
  readonly #deps: CatchUpGateDeps;
  readonly #state: ReplicaState;
  /** Peers repaired from since this node fell behind. */
  readonly #repairedFrom = new Set<string>();
  readonly #startMs: number;
  #sinceMs: number;
  #tickMs = Number.POSITIVE_INFINITY;

  constructor(deps: CatchUpGateDeps) {
    this.#deps = deps;
    this.#state = deps.progress.replicaState;
    this.#startMs = deps.clock.monotonicMs();
    this.#sinceMs = this.#startMs;
    this.#state.markStarting();
    let wasDemoted = false;
    deps.view.onTopology(() => {
      const { isDemoted, hasPrimaries } = deps.view;
      if (isDemoted && !wasDemoted && !hasPrimaries) this.#restart(deps.clock.monotonicMs());
      wasDemoted = isDemoted;
      this.#checkLinks(deps.clock.monotonicMs());
      this.#checkSingleNode();
    });
    deps.view.onLiveness(() => this.#checkLinks(deps.clock.monotonicMs()));
    this.#checkSingleNode();
  }

  /** A single-node cluster cannot fall behind. */
  #checkSingleNode(): void {
    const { view } = this.#deps;
    const members = membersOf(view.topology);
    if (members.length === 1 && members[0]?.id === view.self) this.#state.setCatchingUp(false);
  }

  /** Whether it is catching up because it may lack more than the last writes of a failed member. */
  get hasMissedFailedMember(): boolean {
    return this.#hasMissedFailedMember;
  }

  /** Records that this node has caught up while it was demoted. */
  onCaughtUp(): void {
    this.#hasMissedFailedMember = false;
  }

  /** Whether a repair from this peer is still needed. */
  needsRepairFrom(id: string): boolean {
    const { view } = this.#deps;
    return this.#state.mayBeStale && !view.isInMinority && !this.#repairedFrom.has(id);
  }

  /** Whether this node has repaired from a peer since it last fell behind. */
  hasRepairedFrom(id: string): boolean {
    return this.#repairedFrom.has(id);
  }

  /** Records a completed repair that started at the monotonic time `beganMs`. */
  onRepaired(id: string, beganMs: number): void {
    if (beganMs >= this.#sinceMs) this.#repairedFrom.add(id);
  }

  /** Must be called continually, because a gap counts as a pause. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    const wasPaused = nowMs - this.#tickMs > FAILURE_TIMEOUT_MS;
    this.#tickMs = nowMs;
    if (wasPaused || this.#state.isReadOnly || this.#deps.view.isInMinority) this.#restart(nowMs);
    this.#checkLinks(nowMs);
    this.#checkDisk();
    if (this.#state.mayBeStale || this.#state.isStarting) this.#evaluate(nowMs);
  }

  /** Starts catching up, whatever was repaired before the monotonic time `nowMs`. */
  #restart(nowMs: number): void {
    this.#sinceMs = nowMs;
    this.#repairedFrom.clear();
    this.#state.setCatchingUp(true);
  }

  #checkLinks(nowMs: number): void {
    const { view, progress, failureTimeoutMs = FAILURE_TIMEOUT_MS } = this.#deps;
    const before = this.#unlinkedSinceMs;
    const isMaster = (id: string): boolean => view.isAlive(id) && view.isInSync(id);
    for (const [id, sinceMs] of before) {
      if (isMaster(id) || nowMs - sinceMs < BROKEN_LINK_TIMEOUTS * failureTimeoutMs) continue;
      this.#hasMissedFailedMember = true;
      this.#restart(nowMs);
    }
    const unlinked = view.peerIds.filter((id) => !progress.canAcknowledge(id) && isMaster(id));
    this.#unlinkedSinceMs = new Map(unlinked.map((id) => [id, before.get(id) ?? nowMs]));
  }

  /** Runs after CATCHING_UP is set, so that no thread finds both flags clear in between. */
  #checkDisk(): void {
    const { isReadOnly, hasUnsavedTopology } = this.#deps;
    const isOld = hasUnsavedTopology?.() ?? false;
    this.#state.setOldTopology(isOld);
    this.#state.setReadOnly(isOld || isReadOnly());
  }

  #evaluate(nowMs: number): void {
    const { view } = this.#deps;
    if (view.livePeerIds.length > 0 || nowMs - this.#startMs > STARTUP_MS)
      this.#state.markStarted();
    const isDiscovering = nowMs - this.#sinceMs < DISCOVERY_MS;
    const isRequired = (id: string): boolean =>
      (isDiscovering && view.isInSync(id)) || view.isAlive(id);
    if (view.peerIds.every((id) => this.#repairedFrom.has(id) || !isRequired(id))) {
      this.#state.setCatchingUp(false);
      this.#hasMissedFailedMember = false;
    }
  }
}
