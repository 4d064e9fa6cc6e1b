/**
 * Excludes a node from quorum reads from the time it starts without all its acknowledged writes
 * until it has repaired from enough peers (`repairRecord.ts`). This happens when it has no saved
 * cluster state, or after an unclean shutdown if writes are acknowledged before fsync. A node that
 * just bootstrapped the cluster has lost nothing, and one that just joined owns nothing yet, so
 * neither waits.
 *
 * The unclean-shutdown marker exists:
 *
 *   acks before fsync   from startup until a clean shutdown with recovery complete
 *   acks after fsync    only while the node is recovering
 *
 * The first line applies for the rest of a run once it has applied at all.
 */
import { messageOf } from '../../../base/errors.js';
import { INITIAL_VERSION } from '../../../topology/bootstrap.js';
import { ownershipKey } from '../../../topology/change.js';
import { memberOf, type Topology } from '../../../topology/topology.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import {
  DISCOVERY_MS,
  GRADE,
  type Grade,
  hasRecovered,
  type RepairRecord,
} from './repairRecord.js';

/** Persists across restarts that the node may be missing acknowledged writes. */
export interface ShutdownMarker {
  /** Whether writes are acknowledged before they reach the disk. */
  readonly acksBeforeSync: boolean;
  load(): boolean;
  save(unclean: boolean): void;
}

export interface RecoveryGateDeps extends Pick<NodeContext, 'clock' | 'log' | 'view' | 'progress'> {
  readonly record: RepairRecord;
  /** Schedules a repair from every peer. */
  readonly repairAll: () => void;
  /** Absent without a data directory. */
  readonly shutdownMarker?: ShutdownMarker | undefined;
}

const CHECK_INTERVAL_MS = 1_000;

export class RecoveryGate {
  readonly #deps: RecoveryGateDeps;
  /** Whether migrated data may have been lost and has not been streamed again. */
  #mayMissMigrated: boolean;
  /** The previous ownership of the migration that was in progress at startup. */
  #previousOwnership: string | undefined;
  readonly #startMs: number;
  /**
   * Whether the marker existed at startup. If so, having bootstrapped the cluster is not enough.
   */
  readonly #wasUnclean: boolean;
  #acksBeforeSync: boolean;
  #dueMs = 0;

  constructor(deps: RecoveryGateDeps) {
    this.#deps = deps;
    this.#startMs = deps.clock.monotonicMs();
    this.#wasUnclean = deps.shutdownMarker?.load() ?? false;
    this.#mayMissMigrated = this.#wasUnclean;
    if (this.#wasUnclean) deps.progress.replicaState.setLostWrites(true);
    this.#acksBeforeSync = deps.shutdownMarker?.acksBeforeSync === true;
    if (this.#acksBeforeSync) this.#saveMarker(true);
    const evaluate = (): void => this.evaluate();
    deps.view.onTopology(evaluate);
    deps.view.onLiveness(evaluate);
  }

  /** Starts recovery because this node has no saved cluster state or has joined another cluster. */
  beginRecovery(): void {
    this.#restartRecovery();
    // No owner can have run read-modify-writes in its place before it was a member.
    this.#deps.progress.replicaState.setCatchingUp(false);
  }

  /** Invalidates all repairs so far. */
  #restartRecovery(): void {
    // A repair that began in this millisecond may have begun before.
    this.#deps.record.lostDataMs = this.#deps.clock.monotonicMs() + 1;
    this.#deps.progress.replicaState.setLostWrites(true);
    this.#saveMarker(true);
    this.#deps.repairAll();
  }

  /** Call before `fsync` ceases to be `always`. Throws if the marker cannot be saved. */
  allowAcksBeforeSync(): void {
    this.#deps.shutdownMarker?.save(true);
    this.#acksBeforeSync = true;
  }

  /** Call at shutdown, once all writes are on disk and no more can arrive. */
  onCleanShutdown(): void {
    if (!this.#deps.progress.replicaState.mayHaveLostWrites && !this.#mayMissMigrated)
      this.#saveMarker(false);
  }

  #saveMarker(unclean: boolean): void {
    try {
      this.#deps.shutdownMarker?.save(unclean);
    } catch (error) {
      const reason = messageOf(error);
      this.#deps.log.warn(
        { reason },
        'failed to update the unclean-shutdown marker; recovery state may be wrong after a restart',
      );
    }
  }

  /** Records that all incoming partitions were streamed during this run. */
  onMigrationStreamed(): void {
    this.#mayMissMigrated = false;
  }

  /** A migration may commit on the previous run's report, and repair does not cover its data. */
  #trackMigration({ previous }: Topology): void {
    const owners = previous && ownershipKey(previous);
    this.#previousOwnership ??= owners;
    if (owners !== undefined && owners === this.#previousOwnership) return;
    this.#mayMissMigrated = false;
    if (this.#previousOwnership !== undefined) this.#restartRecovery();
  }

  /** Whether a peer may still have writes that this node lost. */
  needsRepairFrom(id: string): boolean {
    return this.#deps.progress.replicaState.mayHaveLostWrites && this.#gradeOf(id) === GRADE.none;
  }

  #gradeOf(id: string): Grade {
    const { record } = this.#deps;
    return record.gradeSince(id, record.lostDataMs);
  }

  /** Re-evaluates periodically, since an awaited owner may be gone by now. */
  tick(nowMs: number): void {
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + CHECK_INTERVAL_MS;
    this.evaluate();
  }

  /** Ends the recovery if the record allows it. */
  evaluate(): void {
    const { view, progress, log } = this.#deps;
    const { topology } = view;
    if (topology === undefined) return;
    if (this.#mayMissMigrated) this.#trackMigration(topology);
    if (!progress.replicaState.mayHaveLostWrites || !view.isMember) return;
    const hasBootstrapped = topology.version === INITIAL_VERSION && !this.#wasUnclean;
    if (!hasBootstrapped && !this.#hasRecovered(topology)) return;
    progress.replicaState.setLostWrites(false);
    if (!this.#acksBeforeSync) this.#saveMarker(false);
    log.info({ topologyVersion: topology.version }, 'recovery complete; serving quorum reads');
  }

  #hasRecovered({ target }: Topology): boolean {
    const { view, clock } = this.#deps;
    const isDiscoveryOver = clock.monotonicMs() - this.#startMs > DISCOVERY_MS;
    const isGone = (id: string): boolean =>
      isDiscoveryOver && memberOf(target, id) === undefined && !view.isAlive(id);
    const groups = view.distinctHolders().map((owners) => owners.map(({ id }) => id));
    return hasRecovered({ self: view.self, groups, gradeOf: (id) => this.#gradeOf(id), isGone });
  }
}
