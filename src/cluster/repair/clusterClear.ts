/**
 * Decides whether the store's clear versions apply to the whole cluster.
 *
 * The data log keeps the clear version, so it survives restarts and compaction, and peers copy it
 * before each repair or stream. A clear from before this node had peers must not spread: adding
 * the node would erase the cluster's older keys. The node therefore records its highest clear
 * version at the moment it first has peers in a cluster, and only a higher one is the cluster's.
 * Saving that baseline, instead of each clear, leaves no moment at which the log has a clear that
 * the record lacks.
 *
 * The local clears then end, because the store would reject the cluster's older keys too. That must
 * not bring back what they removed, so the cleared items first go from memory and from the data
 * log. After a crash, the baseline makes the node start over.
 */
import { type ClearVersions, higherVersion } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import type { Timer } from '../../base/timers.js';
import type { DataLog } from '../../persistence/dataLog.js';
import type { StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import type { NodeContext } from '../replication/nodeContext.js';

export interface ClearBaseline {
  /** The id of the cluster. */
  readonly cluster: string;
  /** Clears up to this version were local to the node. */
  readonly version: bigint;
}

/** Persists a `ClearBaseline` across restarts. Both methods throw on an I/O error. */
export interface ClearBaselineStore {
  load(): ClearBaseline | undefined;
  /** Undefined removes the baseline. */
  save(baseline: ClearBaseline | undefined): void;
}

export interface ClusterClearDeps extends Pick<NodeContext, 'clock' | 'timers' | 'log'> {
  readonly store: Pick<Store, 'clearVersions' | 'setLocalClearVersion' | 'arenas'>;
  /** The main thread's lane. */
  readonly lane: Pick<StoreLane, 'sweep' | 'sweepLines'>;
  /** Both are absent without a data directory. */
  readonly dataLog?: Pick<DataLog, 'hasDroppedClears'> | undefined;
  readonly clearBaseline?: ClearBaselineStore | undefined;
}

const ALL_VERSIONS = 2n ** 64n - 1n;
/** The table lines that one step sweeps, which takes a millisecond or two. */
const STEP_LINES = 2048;
const STEP_PAUSE_MS = 1;

export class ClusterClear {
  readonly #deps: ClusterClearDeps;
  #baseline: ClearBaseline | undefined;
  /** Clears up to this version are local. All are, until the node knows that it has peers. */
  #localVersion = ALL_VERSIONS;
  /** The cluster in which the node had peers when it last ran, if any. */
  readonly savedCluster: string | undefined;
  #timer: Timer | undefined;

  constructor(deps: ClusterClearDeps) {
    this.#deps = deps;
    this.#baseline = deps.clearBaseline?.load();
    this.savedCluster = this.#baseline?.cluster;
    deps.store.setLocalClearVersion(this.#localVersion);
  }

  /** The latest clears of the cluster that this node knows. */
  get versions(): ClearVersions {
    const { clearVersions } = this.#deps.store;
    return clearVersions.map((version) => (version > this.#localVersion ? version : 0n));
  }

  /** Call with each topology. `isReplicating` says that the node has, or once had, peers in it. */
  onTopology(cluster: string, isReplicating: boolean): void {
    const clearVersion = this.#deps.store.clearVersions.reduce(higherVersion);
    const known = this.#baseline?.cluster === cluster ? this.#baseline.version : ALL_VERSIONS;
    // The store is below the baseline if the tail of its log was lost.
    const version = known < clearVersion ? known : clearVersion;
    this.#setBaseline(isReplicating ? { cluster, version } : undefined);
    this.stop();
    if (!this.hasLocalClears) return;
    this.#deps.log.info({}, 'removing cleared keys; migration and repair wait for that');
    this.#endLocalClears({ cluster, version }, this.#deps.lane.sweepLines());
  }

  /** Makes all clears local until the next topology, whichever cluster that is of. */
  makeLocal(): void {
    this.stop();
    this.#setBaseline(undefined);
  }

  /** Whether the node has peers, and clears from before that have yet to end. */
  get hasLocalClears(): boolean {
    return (this.#baseline?.version ?? 0n) > 0n;
  }

  #endLocalClears(baseline: ClearBaseline, linesLeft: number): void {
    const { store, lane, dataLog, clock, timers, log } = this.#deps;
    if (linesLeft > 0) lane.sweep(clock.nowMs(), STEP_LINES);
    if (linesLeft > STEP_LINES || dataLog?.hasDroppedClears(baseline.version) === false) {
      const next = (): void => this.#endLocalClears(baseline, linesLeft - STEP_LINES);
      this.#timer = timers.after(STEP_PAUSE_MS, next);
      return;
    }
    for (const arena of store.arenas) arena.forgetClears(baseline.version);
    this.#setBaseline({ ...baseline, version: 0n });
    log.info({}, 'ended the clears from before this node had peers');
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #setBaseline(baseline: ClearBaseline | undefined): void {
    const { store, clearBaseline, log } = this.#deps;
    const before = this.#baseline;
    this.#baseline = baseline;
    this.#localVersion = baseline?.version ?? ALL_VERSIONS;
    store.setLocalClearVersion(this.#localVersion);
    if (before?.cluster === baseline?.cluster && before?.version === baseline?.version) return;
    try {
      clearBaseline?.save(baseline);
    } catch (error) {
      log.warn(
        { reason: messageOf(error) },
        'failed to save the clear baseline; after a restart, this node may not pass on a clear',
      );
    }
  }
}
