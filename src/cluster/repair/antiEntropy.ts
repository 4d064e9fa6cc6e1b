/**
 * Anti-entropy: schedules repair sessions with each peer, one at a time and throttled so that
 * clients are not affected. A repair runs every ten minutes if either store has changed, and when:
 *
 * - a connection comes up, or a peer that was down returns;
 * - a node fails, since it may have replicated a write to only some owners;
 * - a peer reports that it lost hints for this node;
 * - a migration commits (`commitRepair.ts`);
 * - writes deferred for their future timestamps become acceptable.
 *
 * The scheduler also owns the checks for a rejoining replica (`rejoin/`), and provides streaming
 * and rollback to the rebalancer. All of these leave durable databases to their masters.
 */
import { databaseOf, NO_CLEARS } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import { partitionOf } from '../../topology/partition.js';
import { ownedBy, placementOf } from '../../topology/placement.js';
import { decodeWatermarkResponse, watermarkRequest } from '../replication/watermarkCheck.js';
import type { Rpc } from '../transport/rpc.js';
import type { SendBatch } from './batches.js';
import { CommitRepair } from './commitRepair.js';
import { NOTHING_SHARED, type SharedKeyFilter } from './hashTreeBuilder.js';
import { dropEvictedLeftovers } from './leftovers.js';
import type { RollbackRequest, StreamRequest } from './operations.js';
import { CatchUpGate, type CatchUpGateDeps } from './rejoin/catchUpGate.js';
import { RecoveryGate, type RecoveryGateDeps } from './rejoin/recoveryGate.js';
import { rollBackDivergentWrites } from './rejoin/rollback.js';
import { StaleReplicaCheck, type StaleReplicaCheckDeps } from './rejoin/staleReplicaCheck.js';
import { REQUEST_TIMEOUT_MS, RepairClient, type RepairClientDeps } from './repairClient.js';
import { RepairHandler, type RepairHandlerDeps } from './repairHandler.js';
import { type RepairReport, RepairSession, type RepairSessionDeps } from './repairSession.js';
import { type StreamDeps, streamFrom } from './streaming.js';

const WAITS_FOR_ROOM =
  'a migration waits for room in a database: delete keys, or raise --quota and --memory';

export interface RepairSchedulerDeps
  extends Runtime,
    CatchUpGateDeps,
    RepairClientDeps,
    Pick<RepairHandlerDeps, 'changeCount' | 'clearVersions'>,
    Omit<RecoveryGateDeps, 'repairAll'>,
    Pick<StaleReplicaCheckDeps, 'sendLocal' | 'isEmpty' | 'lastContact'> {
  readonly sendLocalBatch: SendBatch;
  /** While this is true, the store would reject a peer's older keys, so none are fetched. */
  readonly hasLocalClears?: () => boolean;
  /** Whether a database refuses writes rather than lose keys. */
  readonly canQuotaRefuse: (database: number) => boolean;
}

export interface LastRepair {
  readonly endedMs: number;
  readonly complete: boolean;
  readonly slots: number;
  readonly items: number;
}

/** Interval of periodic repair with each peer. */
const REPAIR_INTERVAL_MS = 600_000;
/** Delay before a triggered or retried repair. */
const DELAY_MS = 1_000;
/** The same delay while this node is recovering. */
const RECOVERING_DELAY_MS = 100;
/** Minimum delay after deferring future timestamps: a wrong clock tends to stay wrong. */
const DEFERRED_MIN_DELAY_MS = 10_000;

/** Runs anti-entropy repair with all peers. */
export class RepairScheduler {
  readonly #deps: RepairSchedulerDeps;
  readonly #handler: RepairHandler;
  readonly client: RepairClient;
  readonly staleCheck: StaleReplicaCheck;
  readonly recoveryGate: RecoveryGate;
  readonly catchUpGate: CatchUpGate;
  readonly #commitRepair = new CommitRepair();
  /** The monotonic time of each peer's next repair. */
  readonly #dueMs = new Map<string, number>();
  /** Both change counts before the last repair; absent if an event has called for the next one. */
  readonly #changeCounts = new Map<string, string>();
  readonly #last = new Map<string, LastRepair>();
  /** Repair totals since the node started. */
  readonly stats = {
    /** Completed sessions, and how many of them found no difference. */
    runs: 0,
    equal: 0,
    /** Slots that differed, keys examined, and items fetched. */
    slots: 0,
    keys: 0,
    items: 0,
    itemBytes: 0,
    /** Bytes of digests and key lists, in both directions. */
    digestBytes: 0,
  };
  /** Members that are down, with the epoch in which each went down. */
  #down = new Map<string, number>();
  #running = false;
  #migrating = false;
  #epoch = 0;
  #stopped = false;

  constructor(deps: RepairSchedulerDeps) {
    this.#deps = deps;
    const { view } = deps;
    const { replicaState } = deps.progress;
    this.client = new RepairClient(deps);
    this.staleCheck = new StaleReplicaCheck({ ...deps, replicaState, client: this.client });
    this.#handler = new RepairHandler({
      ...deps,
      sharedWith: (peer, cluster, version) =>
        replicaState.isGraceExceeded ? undefined : this.#sharedWith(peer, cluster, version),
      onRepairRequested: (peer) => this.schedule(peer),
      // A node that started empty cannot vouch for deletions until it has recovered.
      deletionHorizonMs: () =>
        deps.isEmpty && replicaState.mayHaveLostWrites ? 0 : this.staleCheck.deletionHorizonMs,
      // The writes of a demoted node, its clears included, must not spread.
      clearVersions: () => (view.mayHaveDiverged ? NO_CLEARS : deps.clearVersions()),
      isRecovering: () => this.isRecovering,
    });
    this.catchUpGate = new CatchUpGate(deps);
    this.recoveryGate = new RecoveryGate({ ...deps, repairAll: () => this.scheduleAll() });
    this.#onLivenessChange();
    view.onLiveness(() => this.#onLivenessChange());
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
    const withinMs = DELAY_MS * this.#dueMs.size;
    for (const id of this.#dueMs.keys())
      this.#scheduleWithin(id, DELAY_MS + this.#deps.random.below(withinMs));
  }

  /** Starts sending and serving repair requests over this transport. */
  serve(links: Rpc): void {
    this.client.links = links;
    this.#handler.serve(links);
  }

  /** Whether this node is still excluded from quorum reads. */
  get isRecovering(): boolean {
    return this.#deps.progress.replicaState.isRecovering;
  }

  lastRepairOf(id: string): LastRepair | undefined {
    return this.#last.get(id);
  }

  /** Updates the set of peers after a topology change. `ids` excludes this node. */
  setPeers(ids: ReadonlySet<string>): void {
    for (const id of [...this.#dueMs.keys()]) if (!ids.has(id)) this.#dueMs.delete(id);
    const { view } = this.#deps;
    const { epoch = 0 } = view.topology ?? {};
    // A former primary may have replicated a write to only some owners.
    const all = view.hasPrimaries && epoch !== this.#epoch;
    this.#epoch = epoch;
    for (const id of ids) if (!this.#dueMs.has(id) || all) this.schedule(id);
    for (const id of this.#commitRepair.onTopology(view.topology, view.self, [...ids]))
      this.schedule(id);
    this.#migrating = view.previousPlacement !== undefined;
  }

  /** Schedules a repair with one peer after a short delay. */
  schedule(id: string): void {
    this.#scheduleWithin(id, this.isRecovering ? RECOVERING_DELAY_MS : DELAY_MS);
  }

  /** Asks a peer to repair from this node. The callback reports whether it responded. */
  requestRepair(id: string, callback: (acked: boolean) => void): void {
    this.client.requestRepair(id, callback);
  }

  /** Schedules a repair with a peer in `inMs` at the latest. */
  #scheduleWithin(id: string, inMs: number): void {
    this.#changeCounts.delete(id);
    const dueMs = this.#deps.clock.monotonicMs() + inMs;
    this.#dueMs.set(id, Math.min(this.#dueMs.get(id) ?? dueMs, dueMs));
  }

  /** Starts the next repair that is due, unless one is running. */
  tick(nowMs: number): void {
    this.staleCheck.tick(nowMs);
    this.recoveryGate.tick(nowMs);
    this.catchUpGate.tick(nowMs);
    if (this.#running || this.client.links === undefined || this.#stopped) return;
    if (this.#deps.isReadOnly()) return;
    for (const [id, dueMs] of this.#dueMs) {
      this.#checkRepairRequest(id);
      if (this.catchUpGate.needsRepairFrom(id)) this.schedule(id);
      if (nowMs < dueMs || !this.client.isConnected(id)) continue;
      if (!this.#deps.view.canRepairFrom(id)) continue;
      this.#dueMs.set(id, nowMs + REPAIR_INTERVAL_MS);
      if (this.#changeCounts.has(id)) this.#repairIfChanged(id);
      else this.#repairFrom(id);
      return;
    }
  }

  #repairIfChanged(id: string): void {
    this.#running = true;
    this.client.requestChangeCount(id, (theirs) => {
      this.#running = false;
      const counts = `${this.#deps.changeCount()} ${theirs}`;
      if (theirs === undefined || counts !== this.#changeCounts.get(id))
        this.#repairFrom(id, counts);
    });
  }

  /** Schedules a repair if a read-your-writes request is waiting for writes the peer dropped. */
  #checkRepairRequest(id: string): void {
    const { progress } = this.#deps;
    const row = progress.rowOf(id);
    if (row !== undefined && !this.#migrating && progress.takeRepairRequest(row)) this.schedule(id);
  }

  /** Repairs from a peer, and records which of its stream generations that covers. */
  #repairFrom(id: string, changeCounts = ''): void {
    const { progress, view } = this.#deps;
    const row = progress.rowOf(id);
    if (row === undefined) return;
    // Until the session has completed, no counts equal these.
    this.#changeCounts.set(id, '');
    this.#running = true;
    const watermark = { id, run: progress.runIdOf(row), round: 0, timeMs: 0 };
    const { version = 0 } = view.topology ?? {};
    const check = { id: view.self, runId: progress.runId, watermark, topologyVersion: version };
    this.client.sendToPeer(id, watermarkRequest(check, REQUEST_TIMEOUT_MS), (response) => {
      const generation = response && decodeWatermarkResponse(response)?.generation;
      // Repair does not cover partitions that are migrating to this node.
      const coversAll = view.previousPlacement === undefined;
      const recordGeneration = (): void => {
        if (this.#changeCounts.has(id)) this.#changeCounts.set(id, changeCounts);
        const isSameRun = progress.runIdOf(row) === watermark.run;
        if (generation !== undefined && isSameRun && coversAll)
          progress.setRepairedGeneration(row, generation);
      };
      // The session may end before `#startSession` returns, if the peer has disconnected.
      if (!this.#startSession(id, recordGeneration)) this.#running = false;
    });
  }

  /** Returns whether a session was started. */
  #startSession(id: string, done: () => void): boolean {
    const { view, clock, random, progress } = this.#deps;
    const { cluster = '', version = 0 } = view.topology ?? {};
    const isShared = this.#sharedWith(id, cluster, version);
    if (isShared === undefined) return false;
    if (this.#migrating && isShared !== NOTHING_SHARED) this.#commitRepair.onPartialRepair();
    const beganMs = clock.monotonicMs();
    const { attempt } = this.recoveryGate;
    const deps: RepairSessionDeps = {
      ...this.#streamDeps(id),
      maxSkewMs: progress.maxVersionLeadMs(clock.nowMs()),
      random,
      cluster,
      topologyVersion: version,
      isShared,
      // It has missed read notices too. Otherwise peers would keep each other's keys in use.
      pullsKeysInUse: progress.replicaState.isCatchingUp && isShared !== NOTHING_SHARED,
      sendToHandler: (request, callback) => this.client.request(id, request, callback),
      // The peer may have disconnected or been demoted since the session began.
      shouldContinue: () => !this.#stopped && this.client.isConnected(id) && view.canRepairFrom(id),
    };
    new RepairSession(deps, (report) => {
      this.#running = false;
      const counts = report.complete && attempt === this.recoveryGate.attempt;
      if (counts) {
        this.catchUpGate.onRepaired(id, beganMs);
        this.recoveryGate.onFetchedFrom(id);
      }
      if (counts && report.deferredUntilMs === Number.POSITIVE_INFINITY) {
        done();
        this.recoveryGate.onRepaired(id, report.peerHealthy);
      }
      this.#onSessionEnd(id, report);
    }).start();
    return true;
  }

  #onSessionEnd(id: string, report: RepairReport): void {
    const { complete, slots, keys, repaired, bytes, digestBytes } = report;
    const { stats } = this;
    if (complete) stats.runs++;
    if (complete && slots === 0) stats.equal++;
    stats.slots += slots;
    stats.keys += keys;
    stats.items += repaired;
    stats.itemBytes += bytes;
    stats.digestBytes += digestBytes;
    const { clock, log } = this.#deps;
    this.#last.set(id, { endedMs: clock.monotonicMs(), complete, slots, items: repaired });
    if (!complete && !this.#stopped) this.schedule(id);
    // Otherwise the deferred writes would wait for the next periodic repair.
    const deferMs = Math.max(report.deferredUntilMs - clock.nowMs(), DEFERRED_MIN_DELAY_MS);
    if (deferMs < REPAIR_INTERVAL_MS) this.#scheduleWithin(id, deferMs);
    if (repaired > 0)
      log.info({ peer: id, complete, slots, repaired }, 'repaired keys from a peer');
  }

  /** The filter for keys that both nodes own; undefined if the topology is not the local one. */
  #sharedWith(peer: string, cluster: string, version: number): SharedKeyFilter | undefined {
    const { view } = this.#deps;
    const { topology, self } = view;
    if (topology?.cluster !== cluster || topology.version !== version) return undefined;
    // During a migration only the previous owners have the data. Targets get it by streaming.
    const { target, previous = target, partitioner } = topology;
    const placement = placementOf(previous, partitioner);
    const isMine = ownedBy(placement, self);
    const isTheirs = ownedBy(placement, peer);
    const shared = new Uint8Array(placement.partitions).map((_, partition) =>
      isMine(partition) && isTheirs(partition) ? 1 : 0,
    );
    if (!shared.includes(1)) return NOTHING_SHARED;
    if (partitioner === 'hash' && (view.unsharded | view.durable) === 0)
      return (slot) => shared[slot] === 1;
    return (_, bytes, start, end) =>
      !view.isDurable(bytes, start, end) &&
      shared[partitionOf(previous, partitioner, bytes, start, end)] === 1;
  }

  #streamDeps(id: string): StreamDeps {
    const { clock, timers, sendLocal, sendLocalBatch } = this.#deps;
    return {
      clock,
      timers,
      sendLocal,
      sendLocalBatch,
      sendRemote: (request, callback) => this.client.sendToPeer(id, request, callback),
      sendRemoteBatch: (batch) => this.client.sendBatchToPeer(id, batch),
      requestClearVersions: (callback) =>
        this.client.requestClearVersions(id, (versions) =>
          callback(this.#deps.hasLocalClears?.() ? undefined : versions),
        ),
    };
  }

  /**
   * Streams the selected keys from a peer. Never throws; the stream ends incomplete if the peer is
   * not connected.
   */
  stream(request: StreamRequest): void {
    const { source, isWanted, isLeftover } = request;
    const { view } = this.#deps;
    const shouldContinue = (): boolean =>
      !this.#stopped && this.client.isConnected(source) && request.shouldContinue();
    let fullDatabase: number | undefined;
    const waitsForRoom = (key: Uint8Array): boolean => {
      const database = databaseOf(key);
      if (!request.isMigration || !this.#deps.canQuotaRefuse(database)) return false;
      fullDatabase = database;
      return true;
    };
    const done: StreamRequest['done'] = (end) => {
      if (!end.complete && fullDatabase !== undefined)
        this.#deps.log.warn({ database: fullDatabase }, WAITS_FOR_ROOM);
      request.done(end);
    };
    const options = {
      ...request,
      isWanted: (key: Uint8Array) => !view.isDurable(key) && isWanted(key),
      shouldContinue,
      done,
      ignoreWatermark: true,
      pullsKeysInUse: true,
    };
    const deps = { ...this.#streamDeps(source), waitsForRoom };
    const start = (): void => streamFrom(deps, options);
    if (isLeftover === undefined) start();
    else
      dropEvictedLeftovers(
        deps,
        (key) => !view.isDurable(key) && isLeftover(key),
        shouldContinue,
        start,
      );
  }

  /** Rolls back local writes that no in-sync owner has. Never throws. */
  rollBack(request: RollbackRequest): void {
    const shouldContinue = (): boolean => !this.#stopped && request.shouldContinue();
    const successorsOf = (key: Uint8Array): readonly string[] =>
      this.#deps.view.isDurable(key) ? [] : request.successorsOf(key);
    rollBackDivergentWrites(
      { ...this.#deps, client: this.client },
      { ...request, shouldContinue, successorsOf },
    );
  }

  stop(): void {
    this.#stopped = true;
    this.staleCheck.stop();
    this.#handler.stop();
  }
}
