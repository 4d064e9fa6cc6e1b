/**
 * Decides whether the store's clear versions apply to the whole cluster.
 *
 * The data log keeps the clear version, so it survives restarts and compaction, and peers copy it
 * before each repair or stream. A clear from before this node had peers must not spread: adding
 * the node would erase the cluster's older keys. The node therefore records its highest clear
 * version at the moment it first has peers in a cluster, and only a higher one is the cluster's.
 * Saving that baseline, instead of each clear, leaves no moment at which the log has a clear that
 * the record lacks.
 */
import { type ClearVersions, higherVersion } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Store } from '../../store/store.js';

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

export interface ClusterClearDeps {
  readonly store: Pick<Store, 'clearVersions' | 'setLocalClearVersion'>;
  readonly log: Logger;
  /** Absent without a data directory. */
  readonly clearBaseline?: ClearBaselineStore | undefined;
}

const ALL_VERSIONS = 2n ** 64n - 1n;

export class ClusterClear {
  readonly #deps: ClusterClearDeps;
  #baseline: ClearBaseline | undefined;
  /** Clears up to this version are local. All are, until the node knows that it has peers. */
  #localVersion = ALL_VERSIONS;

  constructor(deps: ClusterClearDeps) {
    this.#deps = deps;
    this.#baseline = deps.clearBaseline?.load();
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
  }

  /** A clear that a peer reports is the cluster's, even if it arrived before the topology. */
  onPeerVersions(versions: ClearVersions): void {
    const baseline = this.#baseline;
    if (baseline === undefined || !versions.includes(baseline.version)) return;
    // Earlier clears of other databases may still be local.
    const version = this.#deps.store.clearVersions
      .filter((own, target) => own <= baseline.version && own !== versions[target])
      .reduce(higherVersion, 0n);
    this.#setBaseline({ ...baseline, version });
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
