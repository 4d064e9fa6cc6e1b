/**
 * Keeps a node from running read-modify-writes (counters and conditional writes) on stale values.
 * Another owner may have run them in its place, and continuing from the old local value would
 * overwrite those results.
 *
 * The node is catching up after startup, after a process pause, after being cut off from most of
 * the cluster or declared dead, and after its disk has made it read-only, until it has repaired
 * from every live member. Meanwhile the next owner is the master, unless all are catching up.
 */
import { membersOf } from '../../../topology/topology.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { MAX_PAUSE_MS, type ReplicaState } from '../../replication/replicaState.js';
import { DISCOVERY_MS } from './recoveryGate.js';

export interface CatchUpGateDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  /** Whether the store currently rejects writes, in which case repair could apply nothing. */
  readonly isReadOnly: () => boolean;
  /** Whether the disk had no space for the latest topology. */
  readonly hasUnsavedTopology?: (() => boolean) | undefined;
}

/** For this long after startup, gossip may not have found any live member yet. */
const STARTUP_MS = 3_000;

export class CatchUpGate {
  /** Whether it is catching up for another reason than that most of the others were down. */
  isReturning = true;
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
    deps.view.onTopology(() => this.#checkSingleNode());
    this.#checkSingleNode();
  }

  /** A single-node cluster cannot fall behind. */
  #checkSingleNode(): void {
    const { view } = this.#deps;
    const members = membersOf(view.topology);
    if (members.length === 1 && members[0]?.id === view.self) this.#state.setCatchingUp(false);
  }

  /** Whether a repair from this peer is still needed. */
  needsRepairFrom(id: string): boolean {
    const { view } = this.#deps;
    return this.#state.isCatchingUp && !view.isInMinority && !this.#repairedFrom.has(id);
  }

  /** Records a completed repair that started at the monotonic time `beganMs`. */
  onRepaired(id: string, beganMs: number): void {
    if (beganMs >= this.#sinceMs) this.#repairedFrom.add(id);
  }

  /** Must be called continually, as it drives the heartbeat. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    const { view, clock } = this.#deps;
    // A suspended machine shows only on the wall clock, so check both clocks.
    const wasPaused = this.#state.detectPause(clock.nowMs()) || nowMs - this.#tickMs > MAX_PAUSE_MS;
    this.#tickMs = nowMs;
    const wasAway = wasPaused || this.#state.isReadOnly;
    if (wasAway || view.isInMinority) this.restart(nowMs, wasAway);
    this.#checkDisk();
    this.#state.heartbeat(clock.nowMs());
    if (this.#state.isCatchingUp || this.#state.isStarting) this.#evaluate(nowMs);
  }

  /** Starts catching up, whatever was repaired before the monotonic time `nowMs`. */
  restart(nowMs: number, isReturning = true): void {
    this.isReturning = isReturning || (this.isReturning && this.#state.isCatchingUp);
    this.#sinceMs = nowMs;
    this.#repairedFrom.clear();
    this.#state.setCatchingUp(true);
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
    const isRequired = (id: string): boolean => isDiscovering || view.isAlive(id);
    if (view.peerIds.every((id) => this.#repairedFrom.has(id) || !isRequired(id)))
      this.#state.setCatchingUp(false);
  }
}
