/**
 * Migrates partitions from the previous layout to the target layout. A node may have any of three
 * roles:
 *
 *   new owner        streams from the previous owners (`streamPlan.ts`)
 *   previous owner   reports its topology version; from then on it replicates to both layouts
 *   controller       polls the new owners, and proposes the commit once all are done
 *
 *   version 8: previous L, target M       version 9: layout M
 *   ├── d streams from a, b, c ──┤ commit ├──▶
 *         writes go to L and M
 *
 * No state here needs to survive a crash. A restarted new owner compares again without transferring
 * the data it kept, a restarted previous owner is streamed from again, and a new controller repeats
 * the polling.
 */

import { ConditionalTimer } from '../../base/conditionalTimer.js';
import * as field from '../../base/fieldCodec.js';
import { invariant } from '../../base/invariant.js';
import { sumOf } from '../../base/sum.js';
import { attempt, runTask, type Task } from '../../base/task.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { ownershipKey } from '../../topology/change.js';
import { isInRange, migrationsOf, type Partition } from '../../topology/migrations.js';
import { hasFullyDemotedPartition } from '../../topology/placement.js';
import { memberOf, NO_DIGEST, type Topology } from '../../topology/topology.js';
import type { MasterConsent } from '../durable/masterConsent.js';
import { isAmong, type PartitionFilter } from '../repair/keySelection.js';
import type { StreamRequest } from '../repair/operations.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import {
  keyOf,
  type MigrationProgress,
  type SourceState,
  StreamPlan,
  type StreamTask,
} from './streamPlan.js';

export interface RebalancerDeps extends Pick<NodeContext, 'clock' | 'timers' | 'view'> {
  /** The lowest topology version in use by any thread of this node. */
  readonly minThreadVersion: () => number;
  /** The boot id of this process: 16 hex digits. */
  readonly bootId: string;
  readonly rpc: Rpc;
  /** See `RepairOperations.stream`. */
  readonly stream: (request: StreamRequest) => Task;
  /** Whether this node may have lost writes that it acknowledged. */
  readonly isRecovering: () => boolean;
  /** The masters of durable databases copy those themselves, so a commit needs their consent. */
  readonly durable: () => Pick<MasterConsent, 'masters' | 'mayCommitMigration'> | undefined;
  /** Whether this node is the active controller. */
  readonly isController: () => boolean;
  /** Proposes to commit the migration of topology `version`. */
  readonly commit: (version: number) => void;
  /** All incoming partitions are here. Called repeatedly until the migration is committed. */
  readonly onComplete: () => void;
  readonly onStreamEvent: (event: 'started' | 'complete' | 'interrupted', task: StreamTask) => void;
  /** Rate limit for incoming data. */
  readonly bytesPerSecond: number;
}

const TICK_MS = 200;
const RETRY_DELAY_MS = 2_000;
const RPC_TIMEOUT_MS = 2_000;
/**
 * The most streams at a time. Only checks run concurrently: streams of partitions that another
 * source has already brought. A check is mostly work for its source, and hash trees that are built
 * at the same time differ least, so fewer keys are compared.
 */
const MAX_STREAMS = 2;
const COMPLETE = 1 << 0;
const RECOVERING = 1 << 1;

/** A node's topology version and migration progress, as reported to its peers. */
export interface MigrationReport extends MigrationProgress {
  /** Scan cursors are valid only within one boot of the source. */
  readonly bootId: string;
  readonly cluster: string;
  readonly version: number;
  readonly complete: boolean;
  /** The node must not be used as a source yet. */
  readonly recovering: boolean;
}

const wireReport = field.struct({
  bootId: field.hex64,
  cluster: field.hex64,
  version: field.count,
  flags: field.u8,
  total: field.count,
  done: field.count,
  stuck: field.count,
  bytes: field.count,
  items: field.count,
});

export function encodeReport(report: MigrationReport): Uint8Array {
  const flags = (report.complete ? COMPLETE : 0) | (report.recovering ? RECOVERING : 0);
  return field.encode(wireReport, { ...report, flags });
}

export function decodeReport(body: Uint8Array): MigrationReport | undefined {
  const decoded = field.decodeIfValid(wireReport, body);
  if (decoded === undefined) return undefined;
  const { flags, ...report } = decoded;
  return { ...report, complete: (flags & COMPLETE) !== 0, recovering: (flags & RECOVERING) !== 0 };
}

/** Runs one node's part of a migration. */
export class Rebalancer {
  readonly #deps: RebalancerDeps;
  readonly #bandwidth: TokenBucket;
  #plan = new StreamPlan([]);
  /** Ownership in the previous layout. Completed streams stay valid while it is unchanged. */
  #previousOwnership = '';
  /** The topology version of the current plan. */
  #version = 0;
  /** Ids of the nodes that receive partitions, and of the masters that send durable ones. */
  #targets: readonly string[] = [];
  /** The sources of the streams in progress. */
  readonly #streaming = new Set<string>();
  /** Scan cursors by source id and boot id. Valid for the current plan only. */
  readonly #cursors = new Map<string, bigint>();
  /** The partitions of this migration for which a stream has started. */
  readonly #started = new Set<number | string>();
  /** The latest report of each peer. */
  readonly #reports = new Map<string, MigrationReport>();
  /** No stream starts before this monotonic time. */
  #pausedUntilMs = 0;
  readonly #timer: ConditionalTimer;
  #stopped = false;
  /** Total data received since this node started. */
  readonly received = { items: 0, bytes: 0 };

  constructor(deps: RebalancerDeps) {
    this.#deps = deps;
    this.#bandwidth = new TokenBucket(deps.clock, {
      perSecond: deps.bytesPerSecond,
      burstSeconds: 1,
    });
    const { rpc, view } = deps;
    rpc.serve(RPC_TOPICS.rebalance, (_, __, reply) => reply(encodeReport(this.report())));
    const isMigrating = (): boolean => view.topology?.previous !== undefined;
    this.#timer = new ConditionalTimer(deps.timers, TICK_MS, isMigrating, () => this.#tick());
    view.onTopology(() => this.#timer.resume());
    view.onTopology(() => this.#replan());
    this.#replan();
  }

  start(): void {
    this.#timer.start();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer.stop();
  }

  /** Rate limit for incoming data. */
  get bytesPerSecond(): number {
    return this.#bandwidth.perSecond;
  }

  /** Also applies to a stream in progress. */
  setRate(bytesPerSecond: number): void {
    this.#bandwidth.setRate(bytesPerSecond);
  }

  report(): MigrationReport {
    const { cluster = NO_DIGEST, version: own = 0 } = this.#deps.view.topology ?? {};
    const { bootId, isRecovering, minThreadVersion, durable } = this.#deps;
    const version = Math.min(own, minThreadVersion());
    const progress = this.#plan.progress((source) => this.#stateOf(source));
    const complete = progress.done === progress.total && durable()?.mayCommitMigration() !== false;
    return { bootId, cluster, version, complete, recovering: isRecovering(), ...progress };
  }

  /**
   * Sums the progress of the new owners that respond; undefined without a migration. It asks them,
   * except the `unresponsive` ones, because only the controller keeps their reports.
   */
  async clusterProgress(unresponsive: string[] = []): Promise<MigrationProgress | undefined> {
    const { view } = this.#deps;
    const { self } = view;
    const ask = (id: string) =>
      new Promise<MigrationReport | undefined>((resolve) => this.#requestReport(id, resolve));
    const responds = (id: string): boolean => view.isAlive(id) && !unresponsive.includes(id);
    const live = this.#targets.filter((id) => id === self || responds(id));
    const all = await Promise.all(live.map((id) => (id === self ? this.report() : ask(id))));
    // A migration may have begun or ended meanwhile.
    const { topology } = view;
    if (topology?.previous === undefined) return undefined;
    const current = all.filter((report) => isAbout(report, topology));
    const sum = (name: keyof MigrationProgress): number => sumOf(current, (it) => it[name]);
    const total = sumOf(migrationsOf(topology), ({ count }) => count);
    const done = sum('done');
    const stuck = sum('stuck');
    const bytes = sum('bytes');
    const items = sum('items');
    return { total, done, stuck, bytes, items };
  }

  #replan(): void {
    const { topology, self, durable } = this.#deps.view;
    const { version = 0 } = topology ?? {};
    // During a skipped version, partitions may have been owned and written elsewhere.
    const isConsecutive = version === this.#version + 1;
    this.#version = version;
    this.#cursors.clear();
    if (topology?.previous === undefined) {
      this.#plan = new StreamPlan([]);
      this.#targets = [];
      this.#previousOwnership = '';
      return;
    }
    const migrations = migrationsOf(topology);
    // The durable databases are part of this key, because streams skip them. If one ceases to be
    // durable, the completed streams lack its keys, and must be repeated.
    const leaving = [topology.cluster, durable, ownershipKey(topology.previous)].join();
    const previousPlan =
      isConsecutive && leaving === this.#previousOwnership ? this.#plan : undefined;
    this.#previousOwnership = leaving;
    if (previousPlan === undefined) this.#started.clear();
    const masters = this.#deps.durable()?.masters ?? [];
    this.#targets = [...new Set([...migrations.map(({ target }) => target), ...masters])];
    this.#plan = new StreamPlan(
      migrations.filter(({ target }) => target === self),
      previousPlan,
    );
  }

  #tick(): void {
    const { view, isController } = this.#deps;
    const { topology, self } = view;
    if (topology?.previous === undefined) return;
    const polled = new Set(isController() ? this.#targets : []);
    if (this.#targets.includes(self)) {
      for (const { id } of topology.previous.members) polled.add(id);
    }
    polled.delete(self);
    for (const id of polled) {
      if (view.isAlive(id)) this.#poll(id);
      // The peer may restart and come back with less data.
      else this.#reports.delete(id);
    }
    this.#startStreams();
    if (this.report().complete) this.#deps.onComplete();
    if (isController()) this.#commitIfComplete(topology);
  }

  #poll(id: string): void {
    this.#requestReport(id, (report) => {
      if (report !== undefined) this.#reports.set(id, report);
    });
  }

  #requestReport(id: string, callback: (report: MigrationReport | undefined) => void): void {
    const { rpc } = this.#deps;
    rpc.request(id, RPC_TOPICS.rebalance, new Uint8Array(0), RPC_TIMEOUT_MS, (response) =>
      callback(response && decodeReport(response)),
    );
  }

  /** A peer's report, if it is for the current topology version. */
  #reportOf(id: string): MigrationReport | undefined {
    const report = this.#reports.get(id);
    return isAbout(report, this.#deps.view.topology) ? report : undefined;
  }

  #stateOf(source: string): SourceState {
    const { view } = this.#deps;
    const { topology, previousPlacement } = view;
    const isMember = topology && memberOf(topology.target, source) !== undefined;
    if (view.rules.acks === 'allInSync' && !view.isInSync(source)) {
      // A chain's writes are on the owners in sync, which may be a minority, so a demoted one must
      // not count towards the majority of the sources. It is waited for only if none is in sync.
      return isMember && previousPlacement && hasFullyDemotedPartition(previousPlacement)
        ? 'behind'
        : 'gone';
    }
    // A recovering source is waited for: it is still fetching its lost writes from others.
    if (view.isAlive(source))
      return this.#reportOf(source)?.recovering === false ? 'ready' : 'behind';
    return isMember ? 'down' : 'gone';
  }

  /**
   * Starts the streams that are due. One that brings new partitions starts only while no other
   * runs, so that two sources do not both send the same partition. Checks may join it.
   */
  #startStreams(): void {
    const streaming = this.#streaming;
    const mayStart = (source: string): boolean =>
      streaming.size === 0 || (!streaming.has(source) && this.#plan.isCheck(source));
    while (streaming.size < MAX_STREAMS && this.#deps.clock.monotonicMs() >= this.#pausedUntilMs) {
      const task = this.#plan.next((id) => (mayStart(id) ? this.#stateOf(id) : 'behind'));
      if (task === undefined) return;
      this.#startStream(task);
    }
  }

  #startStream(task: StreamTask): void {
    const { view, onStreamEvent } = this.#deps;
    const plan = this.#plan;
    const boot = this.#reportOf(task.source)?.bootId;
    const cursorKey = `${task.source} ${boot}`;
    const isSourceUp = (): boolean =>
      view.isAlive(task.source) && this.#reports.get(task.source)?.bootId === boot;
    // Keys that this node has of a partition which it is newly given may be stale leftovers from an
    // earlier ownership. That is not so if it has been an owner throughout.
    const isHeld = (it: Partition): boolean =>
      it.kind === 'range' ? view.holds(it.from) : isAmong(view.holdersOf(it.slot), view.self);
    const fresh = task.partitions.filter((it) => !this.#started.has(keyOf(it)) && !isHeld(it));
    for (const partition of fresh) this.#started.add(keyOf(partition));
    invariant(task.source !== view.self, 'a node does not stream from itself');
    this.#streaming.add(task.source);
    onStreamEvent('started', task);
    const stream = this.#deps.stream({
      source: task.source,
      cursor: this.#cursors.get(cursorKey) ?? 0n,
      isWanted: filterOf(task.partitions),
      isLeftover: filterOf(fresh),
      shouldContinue: () => !this.#stopped && this.#plan === plan && isSourceUp(),
      onStep: ({ cursor, repaired, bytes }) => {
        if (this.#plan === plan) this.#cursors.set(cursorKey, cursor);
        plan.recordTransfer(repaired, bytes);
        this.received.items += repaired;
        this.received.bytes += bytes;
        return Math.ceil(this.#bandwidth.take(bytes));
      },
    });
    runTask(attempt(stream), (complete) => this.#onStreamEnd(task, complete, plan));
  }

  #onStreamEnd(task: StreamTask, complete: boolean, plan: StreamPlan): void {
    const wasRunning = this.#streaming.delete(task.source);
    invariant(wasRunning, 'a stream ends once');
    if (this.#stopped || this.#plan !== plan) return;
    if (complete) plan.markComplete(task);
    else {
      this.#pausedUntilMs = this.#deps.clock.monotonicMs() + RETRY_DELAY_MS;
      this.#reports.delete(task.source);
    }
    this.#deps.onStreamEvent(complete ? 'complete' : 'interrupted', task);
    this.#startStreams();
  }

  #commitIfComplete(topology: Topology): void {
    const { view } = this.#deps;
    const complete = this.#targets.every((id) => {
      const report = id === view.self ? this.report() : this.#reportOf(id);
      return report?.complete === true && view.isAlive(id);
    });
    if (complete) this.#deps.commit(topology.version);
  }
}

function isAbout(
  report: MigrationReport | undefined,
  topology: Topology | undefined,
): report is MigrationReport {
  if (report === undefined) return false;
  return report.cluster === topology?.cluster && report.version === topology.version;
}

function filterOf(partitions: readonly Partition[]): PartitionFilter {
  const slots = new Set(partitions.map(keyOf));
  const ranges = partitions.filter((partition) => partition.kind === 'range');
  return (it) =>
    typeof it === 'number' ? slots.has(it) : ranges.some((range) => isInRange(range, it));
}
