/** The uses of a repair session: the repair of shared keys, and the stream of a migration. */

import { databaseOf } from '../../base/databases.js';
import { attempt, interrupt, type Task } from '../../base/task.js';
import type { Selection } from '../../pipeline/walk.js';
import { CHECKPOINT_UNIT_MS, type Store } from '../../store/store.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { SendBatch } from './batches.js';
import { purgeFrame, selectEvicted } from './batches.js';
import type { Checkpoints } from './checkpoints.js';
import type { Doubts } from './doubt.js';
import type { Forgetting } from './forgetting.js';
import type { HashTreeCache } from './hashTreeCache.js';
import { isAmong, type PartitionFilter, selectByOwners, selectPartitions } from './keySelection.js';
import type { RepairClient } from './repairClient.js';
import type { RepairResult } from './repairMessage.js';
import {
  type RepairReport,
  RepairSession,
  type RepairSessionDeps,
  type RepairSessionOptions,
} from './repairSession.js';
import type { RepairStats } from './repairStats.js';
import type { TransferStep } from './transfer.js';
import { TransferProgress } from './transferProgress.js';

export interface RepairOperationsDeps extends Omit<NodeContext, 'random'> {
  readonly store: Store;
  readonly sendLocalBatch: SendBatch;
  /** While this is true, the store would reject a peer's older keys, so none are fetched. */
  readonly hasLocalClears: () => boolean;
  readonly client: RepairClient;
  readonly trees: HashTreeCache;
  readonly checkpoints: Checkpoints;
  readonly forgetting: Forgetting;
  readonly doubts: Doubts;
  readonly stats: RepairStats;
}

export interface StreamRequest {
  readonly source: string;
  /** 0n to start, or the cursor at which an interrupted stream stopped. */
  readonly cursor: bigint;
  readonly isWanted: PartitionFilter;
  /** The wanted partitions that no stream has brought yet, so that local copies are old ones. */
  readonly isLeftover: PartitionFilter;
  /** Returns the pause before the next step, in milliseconds. */
  readonly onStep: (step: Pick<TransferStep, 'cursor' | 'repaired' | 'bytes'>) => number;
  readonly shouldContinue: () => boolean;
}

/** The start of a repair of the keys that this node shares with a peer. */
export interface RepairPlan
  extends Pick<RepairSessionOptions, 'peer' | 'selection' | 'checkpoint' | 'keysInUse'> {
  readonly status: RepairResult<'status'>;
  /** Records the peer's new checkpoint. */
  readonly onRepaired: () => void;
}

type SessionOptions = RepairSessionOptions & Pick<RepairSessionDeps, 'maxSkewMs' | 'waitsForRoom'>;

const WAITS_FOR_ROOM =
  'a migration waits for room in a database: delete keys, or raise --quota and --memory';
/** Change stamps recur, so beyond this age many unchanged keys would be offered. */
const CHECKPOINT_MAX_AGE_MS = 3 * 3_600_000;
/** After a longer absence, a node's eviction policy no longer knows which keys are in use. */
const USAGE_MAX_AGE_MS = 300_000;

export class RepairOperations {
  readonly progress: TransferProgress;
  readonly #deps: RepairOperationsDeps;
  /** By peer, for the current topology. */
  readonly #shared = new Map<string, Selection>();
  #isStopped = false;

  constructor(deps: RepairOperationsDeps) {
    this.#deps = deps;
    this.progress = new TransferProgress(deps);
    deps.view.onTopology(() => this.#shared.clear());
  }

  /** During a migration only the previous owners have the data. Targets get it by streaming. */
  #sharedWith(peer: string): Selection {
    const { view } = this.#deps;
    const shared =
      this.#shared.get(peer) ??
      selectByOwners(view, ([holders]) => isAmong(holders, view.self) && isAmong(holders, peer));
    this.#shared.set(peer, shared);
    return shared;
  }

  /** The caller must begin the repair without waiting for anything else. */
  *plan(peer: string): Task<RepairPlan> {
    const { view, clock, client, checkpoints, progress } = this.#deps;
    const { epoch } = checkpoints;
    const beganMs = clock.nowMs();
    const status = yield* client.requestStatus(peer);
    const known = checkpoints.of(peer, status.run);
    const ageMs = (status.checkpoint - (known ?? Number.NaN)) * CHECKPOINT_UNIT_MS;
    const checkpoint = ageMs >= 0 && ageMs < CHECKPOINT_MAX_AGE_MS ? known : undefined;
    const { mayBeStale, isRecovering } = progress.replicaState;
    // Only a node that may be stale pulls the peer's keys in use. If every repair did, peers would
    // keep each other's keys in use forever. Such keys pass the eviction watermark, so they must
    // not come from a peer that may have missed writes.
    const isSource = !status.isRecovering && view.isInSync(peer);
    const hasMissedNotices = mayBeStale && isSource;
    const missed =
      checkpoint !== undefined && ageMs < USAGE_MAX_AGE_MS && !isRecovering ? 'changed' : 'all';
    return {
      peer,
      status,
      checkpoint,
      selection: this.#sharedWith(peer),
      keysInUse: hasMissedNotices ? missed : undefined,
      onRepaired: () => checkpoints.set(peer, status, epoch, beganMs),
    };
  }

  *repair(plan: RepairPlan, options: Omit<SessionOptions, keyof RepairPlan>): Task<RepairReport> {
    const { stats, checkpoints, forgetting } = this.#deps;
    const sinceMs = checkpoints.completeUntilMs(plan.peer);
    // A peer that is recovering too may leave all the work to the next one.
    const onShare = plan.status.isRecovering
      ? undefined
      : this.progress.track('catchUp', plan.selection);
    const report = yield* this.#runSession({ ...plan, ...options, onShare });
    report.complete &&= yield* attempt(forgetting.afterRepair(plan.peer, plan.selection, sinceMs));
    if (report.complete && report.deferredUntilMs === Number.POSITIVE_INFINITY) plan.onRepaired();
    if (report.complete) stats.runs++;
    if (report.complete && report.slots + report.repaired === 0) stats.equal++;
    for (const name of ['slots', 'keys', 'examinedKeys', 'busyMs'] as const)
      stats[name] += report[name];
    stats.items += report.repaired;
    stats.itemBytes += report.bytes;
    return report;
  }

  #runSession({ maxSkewMs, waitsForRoom, ...options }: SessionOptions): Task<RepairReport> {
    const { client, progress, hasLocalClears } = this.#deps;
    const { peer } = options;
    const row = progress.peers.rowOf(peer) ?? interrupt();
    const run = progress.peers.runIdOf(row);
    // Cursors and checkpoints hold for one run of the peer.
    const shouldContinue = (): boolean =>
      !this.#isStopped &&
      client.isConnected(peer) &&
      progress.peers.runIdOf(row) === run &&
      !hasLocalClears() &&
      options.shouldContinue();
    const limits = {
      maxSkewMs,
      waitsForRoom,
      maxValueBytes: this.#deps.store.geometry.maxStoredBytes,
    };
    const target = { send: this.#deps.sendLocal, sendBatch: this.#deps.sendLocalBatch };
    const deps = { ...this.#deps, source: client.storeOf(peer), target, ...limits };
    const arenas = deps.store.arenas.length;
    return new RepairSession(deps, { ...options, shouldContinue, arenas }).run();
  }

  /**
   * Copies incoming partitions from a previous owner. That may drop its copies afterwards, so a key
   * that a quota refuses interrupts the stream.
   */
  *stream({ source: peer, isWanted, isLeftover, ...options }: StreamRequest): Task {
    const { view, store, log } = this.#deps;
    const leftovers = selectPartitions(view, isLeftover);
    yield* attempt(this.#dropEvictedLeftovers(peer, leftovers, options.shouldContinue));
    const selection = selectPartitions(view, isWanted);
    let fullDatabase: number | undefined;
    const { complete } = yield* this.#runSession({
      ...options,
      peer,
      selection,
      onShare: this.progress.track('migration', selection),
      ignoresWatermark: true,
      keysInUse: 'all',
      waitsForRoom: (key) => {
        if (!store.canQuotaRefuse(databaseOf(key))) return false;
        fullDatabase = databaseOf(key);
        return true;
      },
    });
    if (complete) return yield* this.#deps.forgetting.adoptWatermarksOf(peer);
    if (fullDatabase !== undefined) log.warn({ database: fullDatabase }, WAITS_FOR_ROOM);
    interrupt();
  }

  /**
   * Drops the selected local keys that the source may have evicted. A node can become the owner of
   * a partition again before `cleanup.ts` has dropped its old copies. It has missed the writes in
   * between, and a stream cannot bring those that the source has evicted since.
   */
  #dropEvictedLeftovers(peer: string, selection: Selection, shouldContinue: () => boolean): Task {
    const { client, doubts } = this.#deps;
    return doubts.resolve({
      cause: 'migration',
      peer,
      selection,
      untilMs: Number.POSITIVE_INFINITY,
      findUnconfirmed: (offers) =>
        shouldContinue() ? selectEvicted(client.storeOf(peer).sendBatch, offers) : interrupt(),
      removalOf: purgeFrame,
    });
  }

  stop(): void {
    this.#isStopped = true;
  }
}
