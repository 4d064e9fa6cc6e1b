/**
 * Keeps a time that no single wrong clock can move, and advances the store's expiry horizon
 * (`assembly/memory/expiryHorizon.ts`) with it.
 *
 * The time is an offset from the monotonic clock, so it needs no peer to go on. Until a majority of
 * the members agrees, it is the latest time that a majority of their clocks has passed. From then
 * on it is moved only if all clocks that answer a poll are on one side of it. So neither a node's
 * own clock, nor one of two, nor a second jump in between makes a difference.
 *
 * Recovery can ask no peer, so the data log saves the time with the positions.
 */
import { invariant } from '../../base/invariant.js';
import type { Timer } from '../../base/timers.js';
import type { PositionTable } from '../../persistence/wal/positionTable.js';
import type { Store } from '../../store/store.js';
import type { NodeContext } from './nodeContext.js';

export interface ClusterClockDeps extends Pick<NodeContext, 'clock' | 'timers'> {
  readonly store: Pick<Store, 'expiryHorizon'>;
  readonly positions: Pick<PositionTable, 'horizonMs'>;
  readonly progress: Pick<NodeContext['progress'], 'clocks'>;
  readonly view: Pick<NodeContext['view'], 'peerIds' | 'inSyncPeerIds' | 'isDemoted'>;
}

/** An expired item keeps its memory, and its event waits, for up to this much longer. */
const ADVANCE_MS = 100;

export class ClusterClock {
  readonly #deps: ClusterClockDeps;
  /** The cluster's time minus the local monotonic clock. */
  #offsetMs: number;
  #isAgreed = false;
  #databases = 0;
  #timer: Timer | undefined;

  /** It starts at the horizon that recovery has left, or else in 1970. */
  constructor(deps: ClusterClockDeps) {
    this.#deps = deps;
    this.#offsetMs = deps.store.expiryHorizon.timeMs - deps.clock.monotonicMs();
  }

  /** Sets the mask of the databases whose items wait for the horizon. */
  setDatabases(databases: number): void {
    this.#databases = databases;
    this.#advance();
    if (databases === 0) this.stop();
    else this.#timer ??= this.#deps.timers.every(ADVANCE_MS, () => this.#advance()).unref();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #advance(): void {
    const { store, positions, clock } = this.#deps;
    const timeMs = Math.max(0, Math.floor(clock.monotonicMs() + this.#offsetMs));
    store.expiryHorizon = { timeMs, databases: this.#databases };
    if (this.#databases !== 0) positions.horizonMs = timeMs;
  }

  /** Takes the clocks of one poll, this node's among them, as offsets from the monotonic clock. */
  observe(offsetsMs: readonly number[]): void {
    invariant(offsetsMs.length > 0, 'a poll includes the local clock');
    const { view, progress } = this.#deps;
    // One of two members that restarts as the only master may never hear from the other.
    const isAlone = view.peerIds.length === 1 && view.inSyncPeerIds.length === 0 && !view.isDemoted;
    const needsNoPeer = isAlone && !this.#isAgreed && offsetsMs.length === 1;
    const majority = needsNoPeer ? 1 : Math.floor((view.peerIds.length + 1) / 2) + 1;
    if (offsetsMs.length < majority || view.peerIds.length === 0) return;
    if (this.#isAgreed) {
      const earliestMs = Math.min(...offsetsMs);
      const latestMs = Math.max(...offsetsMs);
      this.#offsetMs = Math.min(Math.max(this.#offsetMs, earliestMs), latestMs);
      return;
    }
    const passedMs = offsetsMs.toSorted((a, b) => b - a)[majority - 1] as number;
    const agreeing = offsetsMs.filter((it) => Math.abs(it - passedMs) <= progress.clocks.maxSkewMs);
    this.#offsetMs = passedMs;
    this.#isAgreed = agreeing.length >= majority;
  }
}
