/**
 * Anti-entropy: schedules repair sessions with each peer, one at a time. A session asks for the
 * peer's changes since a checkpoint (`checkpoints.ts`) when:
 *
 * - a connection comes up, or a peer that was down returns;
 * - a node fails or restarts, since it may have replicated a write to only some owners;
 * - a peer reports that it lost hints for this node;
 * - writes deferred for their future timestamps become acceptable.
 *
 * It compares all keys if it has no checkpoint, as after a migration (`commitRepair.ts`), and every
 * ten minutes if either store has changed.
 *
 * The scheduler also owns the checks for a rejoining replica (`rejoin/`), and the operations that
 * the rebalancer needs (`operations.ts`). All of these leave durable databases to their masters.
 */
import { createHash } from 'node:crypto';
import { decodeIfValid, encode } from '../../base/fieldCodec.js';
import type { Runtime } from '../../base/runtime.js';
import { attempt, interrupt, runTask, type Task } from '../../base/task.js';
import { selectsNothing } from '../../pipeline/walk.js';
import { ownershipKey } from '../../topology/change.js';
import type { Topology } from '../../topology/topology.js';
import { hasFeature } from '../../topology/versions.js';
import { RPC_TOPICS } from '../transport/rpc.js';
import { Checkpoints, type CheckpointsDeps } from './checkpoints.js';
import { CommitRepair } from './commitRepair.js';
import { Forgetting, type ForgettingDeps } from './forgetting.js';
import { HashTreeCache } from './hashTreeCache.js';
import { RepairOperations, type RepairOperationsDeps } from './operations.js';
import { CatchUpGate, type CatchUpGateDeps } from './rejoin/catchUpGate.js';
import { RecoveryGate, type RecoveryGateDeps } from './rejoin/recoveryGate.js';
import { RepairRecord } from './rejoin/repairRecord.js';
import { StaleReplicaCheck, type StaleReplicaCheckDeps } from './rejoin/staleReplicaCheck.js';
import { RepairClient, type RepairClientDeps } from './repairClient.js';
import { handleRepairRequest, type RepairHandlerDeps } from './repairHandler.js';
import { requestCodec, responseCodec } from './repairMessage.js';
import type { RepairReport } from './repairSession.js';
import { RepairStats } from './repairStats.js';
import { UnlistedCopies, type UnlistedCopiesDeps } from './unlistedCopies.js';

export interface RepairSchedulerDeps
  extends Runtime,
    Omit<CatchUpGateDeps, 'record'>,
    Omit<RepairClientDeps, 'stats'>,
    Omit<RepairOperationsDeps, 'client' | 'trees' | 'checkpoints' | 'stats' | 'forgetting'>,
    Pick<RepairHandlerDeps, 'changeCount' | 'clearVersions'>,
    Pick<CheckpointsDeps, 'checkpointStore' | 'walState' | 'hasKeptKeys'>,
    Omit<RecoveryGateDeps, 'repairAll' | 'record'>,
    Pick<UnlistedCopiesDeps, 'scanSignals'>,
    Pick<StaleReplicaCheckDeps, 'isEmpty' | 'lastContact'> {
  readonly hints: ForgettingDeps['hints'] & UnlistedCopiesDeps['hints'];
  readonly lostWrites: ForgettingDeps['lostWrites'] & UnlistedCopiesDeps['lostWrites'];
}

export interface LastRepair {
  readonly endedMs: number;
  readonly complete: boolean;
  readonly slots: number;
  readonly items: number;
}

/** The times are monotonic. */
interface Peer {
  /** When to run the repair that an event has called for; infinite if there is none. */
  dueMs: number;
  periodicDueMs: number;
  /** Both change counts before the last comparison of all keys. */
  changeCounts?: string | undefined;
  /** Where the last periodic repair has reached its limit. */
  cursor: bigint;
  unclearLeaves?: readonly number[];
  last?: LastRepair;
}

const NEVER = Number.POSITIVE_INFINITY;
/** Interval of periodic repair with each peer. */
const REPAIR_INTERVAL_MS = 600_000;
/** Full nodes evict different keys, so all leaves differ. They compare this many in a period. */
const PERIODIC_KEYS = 1_000_000;
/** Delay before a triggered or retried repair. */
const DELAY_MS = 1_000;
/** The same delay while this node is recovering, or keys wait for the repair. */
const RECOVERING_DELAY_MS = 100;
/** Minimum delay after deferring future timestamps: a wrong clock tends to stay wrong. */
const DEFERRED_MIN_DELAY_MS = 10_000;
/** For this long after a scan, a peer that crashes may load an unlisted key from its log. */
const AFTER_SCAN_MS = 600_000;

/** Names the keys that a node holds and repairs. */
function scopeOf({ cluster, target, previous = target }: Topology, durable: number): string {
  return createHash('sha256')
    .update([cluster, durable, ownershipKey(previous)].join())
    .digest('hex');
}

/** Runs anti-entropy repair with all peers. */
export class RepairScheduler {
  readonly #deps: RepairSchedulerDeps;
  readonly stats = new RepairStats();
  readonly client: RepairClient;
  readonly operations: RepairOperations;
  readonly staleCheck: StaleReplicaCheck;
  readonly unlisted: UnlistedCopies;
  readonly recoveryGate: RecoveryGate;
  readonly catchUpGate: CatchUpGate;
  readonly record = new RepairRecord();
  readonly #trees: HashTreeCache;
  readonly #checkpoints: Checkpoints;
  readonly #forgetting: Forgetting;
  readonly #commitRepair = new CommitRepair();
  readonly #peers = new Map<string, Peer>();
  /** Members that are down, with the epoch in which each went down. */
  #down = new Map<string, number>();
  #running = false;
  #migrating = false;
  #durable = 0;
  #stopped = false;

  constructor(deps: RepairSchedulerDeps) {
    this.#deps = deps;
    const { view, store, clock } = deps;
    const { stats, record } = this;
    const { replicaState } = deps.progress;
    // From now on, writes are stamped by their arrival.
    store.takeCheckpoint(clock.nowMs());
    const client = new RepairClient({ ...deps, stats });
    const trees = new HashTreeCache({ ...deps, stats });
    const checkpoints = new Checkpoints({
      ...deps,
      client,
      isRepaired: () =>
        !this.#running && [...this.#peers.values()].every(({ dueMs }) => dueMs === NEVER),
      repair: (id) => this.schedule(id),
    });
    this.client = client;
    this.#trees = trees;
    this.#checkpoints = checkpoints;
    this.unlisted = new UnlistedCopies({ ...deps, client });
    const forgetting = new Forgetting({
      ...deps,
      client,
      record,
      earlierPeers: checkpoints.peers,
      quietSinceMs: () => this.#quietSinceMs,
    });
    this.#forgetting = forgetting;
    const parts = { client, trees, checkpoints, stats, forgetting };
    this.operations = new RepairOperations({ ...deps, ...parts });
    this.staleCheck = new StaleReplicaCheck({ ...deps, replicaState, client });
    this.catchUpGate = new CatchUpGate({ ...deps, record });
    const repairAll = (): void => {
      checkpoints.drop();
      this.scheduleAll();
    };
    this.recoveryGate = new RecoveryGate({ ...deps, record, repairAll });
    this.#onLivenessChange();
    view.onLiveness(() => this.#onLivenessChange());
    this.#serveRequests();
  }

  /** Infinite while peers may run a release that loses the record of its gaps in a crash. */
  get #quietSinceMs(): number {
    const { topology } = this.#deps.view;
    if (topology === undefined || !hasFeature(topology, 'savedDoubts')) return NEVER;
    return Math.max(this.#checkpoints.quietSinceMs, this.unlisted.lastScanMs + AFTER_SCAN_MS);
  }

  /**
   * A failed node may have replicated a write to only some owners, and a returning node still
   * replicates to the owners of its old topology. Schedule repair in both cases.
   */
  #onLivenessChange(): void {
    const { view } = this.#deps;
    const { epoch = 0 } = view.topology ?? {};
    const before = this.#down;
    this.#down = new Map([...view.down].map((id) => [id, before.get(id) ?? epoch]));
    const returned = [...before].filter(([id]) => !this.#down.has(id));
    for (const [id] of returned) this.schedule(id);
    const hasNewFailure = [...this.#down.keys()].some((id) => !before.has(id));
    if (hasNewFailure || returned.some(([, downEpoch]) => downEpoch !== epoch)) this.scheduleAll();
  }

  /** Schedules a repair with every peer, with jitter that grows with the cluster size. */
  scheduleAll(): void {
    const withinMs = DELAY_MS * this.#peers.size;
    for (const id of this.#peers.keys())
      this.#scheduleWithin(id, DELAY_MS + this.#deps.random.below(withinMs));
  }

  #serveRequests(): void {
    const { rpc, progress, isEmpty } = this.#deps;
    const deps: RepairHandlerDeps = {
      ...this.#deps,
      trees: this.#trees,
      forgetting: this.#forgetting,
      unlisted: this.unlisted,
      onRepairRequested: (peer) => this.schedule(peer),
      onPeriodicRepair: () => this.#joinPeriodicRepair(),
      // A node that started empty cannot vouch for deletions until it has recovered.
      deletionHorizonMs: () =>
        isEmpty && progress.replicaState.mayHaveLostWrites ? 0 : this.staleCheck.deletionHorizonMs,
    };
    rpc.serve(RPC_TOPICS.replication, (from, body, reply) => {
      const request = decodeIfValid(requestCodec, body);
      if (request !== undefined && !this.#stopped)
        reply(encode(responseCodec(request.kind), handleRepairRequest(deps, from, request)));
    });
  }

  /** Brings periodic repairs forward to share a tree. So all nodes come to have the same period. */
  #joinPeriodicRepair(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const peer of this.#peers.values())
      if (peer.periodicDueMs - nowMs < REPAIR_INTERVAL_MS / 2) peer.periodicDueMs = nowMs;
  }

  /** Whether this node is still excluded from quorum reads. */
  get isRecovering(): boolean {
    return this.#deps.progress.replicaState.isRecovering;
  }

  lastRepairOf(id: string): LastRepair | undefined {
    return this.#peers.get(id)?.last;
  }

  /** Updates the set of peers after a topology change. `ids` excludes this node. */
  setPeers(ids: ReadonlySet<string>): void {
    const { view, clock } = this.#deps;
    const { topology, self, durable } = view;
    const known = [...this.#peers.keys()];
    for (const id of known) if (!ids.has(id)) this.#peers.delete(id);
    const periodicDueMs = clock.monotonicMs() + REPAIR_INTERVAL_MS;
    for (const id of ids) {
      if (known.includes(id)) continue;
      this.#peers.set(id, { dueMs: NEVER, periodicDueMs, cursor: 0n });
      this.schedule(id);
    }
    const compared = this.#commitRepair.onTopology(topology, self, [...ids]);
    const isCommit =
      this.#migrating && topology?.previous === undefined && durable === this.#durable;
    const spared = isCommit ? [...ids].filter((id) => !compared.includes(id)) : [];
    const before = this.#checkpoints.epoch;
    if (topology !== undefined) this.#checkpoints.setScope(scopeOf(topology, durable), spared);
    const isDropped = (id: string): boolean =>
      this.#checkpoints.epoch !== before && !spared.includes(id);
    for (const id of ids) if (compared.includes(id) || isDropped(id)) this.schedule(id);
    this.#migrating = topology?.previous !== undefined;
    this.#durable = durable;
  }

  /** Schedules a repair with one peer after a short delay. */
  schedule(id: string): void {
    const isUrgent = this.isRecovering || this.record.formerMasterMs.has(id);
    this.#scheduleWithin(id, isUrgent ? RECOVERING_DELAY_MS : DELAY_MS);
  }

  /** Asks a peer to repair from this node. The callback reports whether it responded. */
  requestRepair(id: string, callback: (acked: boolean) => void): void {
    runTask(this.client.request(id, { kind: 'repair' }), (response) =>
      callback(response !== undefined),
    );
  }

  /** Schedules a repair with a peer in `inMs` at the latest. */
  #scheduleWithin(id: string, inMs: number): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined)
      peer.dueMs = Math.min(peer.dueMs, this.#deps.clock.monotonicMs() + inMs);
  }

  /** Starts the next repair that is due, unless one is running. */
  tick(nowMs: number): void {
    this.staleCheck.tick(nowMs);
    this.unlisted.tick(nowMs);
    this.recoveryGate.tick(nowMs);
    this.catchUpGate.tick(nowMs);
    this.operations.progress.forgetEnded();
    this.#trees.expire(nowMs);
    if (this.#stopped || this.#deps.isReadOnly()) return;
    if (!this.#running) this.#startNext(nowMs);
    this.#checkpoints.tick(nowMs);
  }

  #startNext(nowMs: number): void {
    for (const [id, peer] of this.#peers) {
      this.#checkRepairRequest(id);
      if (this.catchUpGate.needsRepairFrom(id)) this.schedule(id);
      const isPeriodic = nowMs >= peer.periodicDueMs && !this.#isAwaited;
      if ((nowMs < peer.dueMs && !isPeriodic) || !this.client.isConnected(id)) continue;
      this.#running = true;
      runTask(attempt(this.#repairFrom(id, peer, isPeriodic)), (isComplete) => {
        this.#running = false;
        if (isComplete) return;
        peer.periodicDueMs = Math.max(
          peer.periodicDueMs,
          this.#deps.clock.monotonicMs() + DELAY_MS,
        );
        this.schedule(id);
      });
      return;
    }
  }

  /** Whether this node's return waits for a repair, to which periodic ones then give way. */
  get #isAwaited(): boolean {
    const { view } = this.#deps;
    return view.peerIds.some(
      (id) => this.catchUpGate.needsRepairFrom(id) && this.client.isConnected(id),
    );
  }

  /** Schedules a repair if a read-your-writes request is waiting for writes the peer dropped. */
  #checkRepairRequest(id: string): void {
    const { progress } = this.#deps;
    const row = progress.peers.rowOf(id);
    if (row !== undefined && !this.#migrating && progress.peers.takeRepairRequest(row))
      this.schedule(id);
  }

  /** Repairs from a peer, and records which of its stream generations that covers. */
  *#repairFrom(id: string, peer: Peer, isDue: boolean): Task {
    const { progress, clock, changeCount } = this.#deps;
    const { client, operations, record } = this;
    const isTriggered = peer.dueMs !== NEVER;
    peer.dueMs = NEVER;
    const row = progress.peers.rowOf(id) ?? interrupt();
    const run = progress.peers.runIdOf(row);
    const stream = yield* client.checkWatermark(id, { id, run, round: 0, timeMs: 0 });
    const beganMs = clock.monotonicMs();
    // Repair does not cover partitions that are migrating to this node.
    const coversAll = !this.#migrating;
    const plan = yield* operations.plan(id);
    const changeCounts = `${changeCount()} ${plan.status.changeCount}`;
    const comparesAll =
      plan.checkpoint === undefined || (isDue && changeCounts !== peer.changeCounts);
    const isPeriodic = comparesAll && plan.checkpoint !== undefined;
    if (isDue && !comparesAll) peer.periodicDueMs = beganMs + REPAIR_INTERVAL_MS;
    if (!isTriggered && !comparesAll) return;
    if (isPeriodic) this.#joinPeriodicRepair();
    if (this.#migrating && !selectsNothing(plan.selection)) this.#commitRepair.onPartialRepair();
    const report = yield* operations.repair(plan, {
      ...(isPeriodic && { cursor: peer.cursor, maxEqualKeys: PERIODIC_KEYS / this.#peers.size }),
      unclearLeaves: peer.unclearLeaves,
      maxSkewMs: progress.clocks.maxVersionLeadMs(clock.nowMs()),
      shouldContinue: () => !(isPeriodic && this.#isAwaited),
    });
    this.#onSessionEnd(id, peer, report);
    // A cursor of the peer's last run may be invalid.
    if (comparesAll) peer.cursor = report.complete ? report.cursor : 0n;
    if (!report.complete) interrupt();
    const hasAll = report.deferredUntilMs === NEVER;
    if (comparesAll) {
      peer.periodicDueMs = beganMs + REPAIR_INTERVAL_MS;
      peer.unclearLeaves = report.unclearLeaves;
      peer.changeCounts = hasAll && report.cursor === 0n ? changeCounts : undefined;
    }
    if (beganMs < record.lostDataMs) interrupt();
    record.add(id, { beganMs, hasAll, wasPeerRecovering: plan.status.isRecovering });
    if (!hasAll) return;
    if (stream !== undefined && progress.peers.runIdOf(row) === run && coversAll)
      progress.peers.setRepairedGeneration(row, stream.generation);
    this.recoveryGate.evaluate();
  }

  #onSessionEnd(
    id: string,
    peer: Peer,
    { complete, slots, repaired, deferredUntilMs }: RepairReport,
  ): void {
    const { clock, log } = this.#deps;
    peer.last = { endedMs: clock.monotonicMs(), complete, slots, items: repaired };
    const deferMs = Math.max(deferredUntilMs - clock.nowMs(), DEFERRED_MIN_DELAY_MS);
    if (deferMs !== NEVER) this.#scheduleWithin(id, Math.min(deferMs, REPAIR_INTERVAL_MS));
    if (repaired > 0)
      log.info({ peer: id, complete, slots, repaired }, 'repaired keys from a peer');
  }

  /** Call at shutdown, once all writes are on disk and no more can arrive. */
  onCleanShutdown(): void {
    this.recoveryGate.onCleanShutdown();
    this.#checkpoints.onCleanShutdown();
  }

  stop(): void {
    this.#stopped = true;
    this.staleCheck.stop();
    this.unlisted.stop();
    this.operations.stop();
    this.#trees.clear();
  }
}
