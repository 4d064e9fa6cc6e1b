/**
 * Makes databases unsharded or sharded, by a two-phase commit whose log is the topology:
 *
 *   a `begin…` change ─▶ each member refuses writes, and then votes ─▶ `endResharding`
 *
 * The controller collects the votes; if it fails, the next one collects them again. A member that
 * does not respond counts as a vote against, and the databases then stay as they are.
 *
 * The change gives keys other slots, whereas migrations, hand-overs and route tables assume that a
 * key has the same slot in both layouts. So no write may be under way, and no key may have to move.
 * A member votes for the change in one of two cases:
 *
 * - It finds no key. A write that races with the change is either refused, or found.
 * - The database is to be sharded, every member owns every key, and the member has delivered all
 *   its writes. Then all copies are equal, and any owner can be the next master.
 */
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { databasesIn } from '../../base/databases.js';
import { attempt, interrupt, pause, runTask, type Task } from '../../base/task.js';
import type { DataLog } from '../../persistence/dataLog.js';
import { hasValue, OFFERS, readWalkPage } from '../../pipeline/walk.js';
import { RequestReader } from '../../protocol/requestReader.js';
import type { Store } from '../../store/store.js';
import { isFullyReplicated, placementOf } from '../../topology/placement.js';
import { membersOf, type Topology } from '../../topology/topology.js';
import type { DurableReplication } from '../durable/durableReplication.js';
import type { Controller } from '../metadata/controller.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { PHASE } from '../shared/durableState.js';
import type { AdminRpc, ClusterMethods } from '../transport/adminRpc.js';

export interface ReshardingDeps extends Omit<NodeContext, 'random' | 'log'> {
  readonly rpc: AdminRpc;
  readonly store: Pick<Store, 'setReadOnlyDatabases' | 'stats'>;
  readonly durable: () => Pick<DurableReplication, 'hasDeliveredEarlierTerms'> | undefined;
  readonly dataLog?: Pick<DataLog, 'walState'> | undefined;
  /** See `MasterHandover.hasDeliveredTo`. */
  readonly hasDelivered: (id: string) => boolean;
  /** A thread reports a version once it has executed the requests that it had accepted before. */
  readonly minThreadVersion: () => number;
  readonly controller: Pick<Controller, 'isActive' | 'metadata'>;
}

type Question = ClusterMethods['isEmpty']['args'];

const POLL_MS = 20;
/** How long a member may take to vote, which is enough to walk tens of millions of keys. */
export const VOTE_TIMEOUT_MS = 15_000;

/** Those of the `databases`, a mask, that can change sides with their keys. */
function keepingKeys({ target, partitioner }: Topology, databases: number): number {
  const isEverywhere = isFullyReplicated(placementOf(target, partitioner));
  return isEverywhere ? databases & (target.unsharded ?? 0) : 0;
}

export class Resharding {
  readonly #deps: ReshardingDeps;
  readonly #timer: ConditionalTimer;
  /** The mask of the databases in which this node refuses writes. */
  #readOnly = 0;
  /** The mask of the unsharded databases before the latest change. */
  #unshardedBefore = 0;
  /** The last topology for which this node has collected votes. */
  #polled: Topology | undefined;
  #isStopped = false;

  constructor(deps: ReshardingDeps) {
    this.#deps = deps;
    const isNeeded = (): boolean => this.#readOnly !== 0;
    this.#timer = new ConditionalTimer(deps.timers, POLL_MS, isNeeded, () => this.#tick());
    this.#timer.start();
    deps.rpc.serve('isEmpty', (question) => this.#vote({ ...question }));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer.stop();
  }

  /**
   * Makes the databases read-only before any thread gets the topology. Otherwise a node that voted
   * for the change and then restarted could accept a write to them.
   */
  beforeTopology({ target }: Topology): void {
    if (target.resharding === undefined) return;
    if (this.#readOnly === 0) this.#unshardedBefore = target.unsharded ?? 0;
    this.#setReadOnly(this.#readOnly | target.resharding);
    this.#timer.resume();
  }

  /**
   * Asks all members whether the `databases`, a mask, can change sides. Resolves to undefined if
   * they can, and otherwise to the reason.
   */
  async check(topology: Topology, databases: number): Promise<string | undefined> {
    const kept = keepingKeys(topology, databases);
    const demoted = kept === 0 ? undefined : topology.target.members.find((it) => it.demoted);
    if (demoted !== undefined) return `${demoted.id} is demoted, and may lack writes`;
    const reason = await this.#collectVotes(topology, databases);
    // Only now have all members received each other's writes, which the next vote syncs.
    const isDurable = (kept & this.#deps.view.durable) !== 0;
    return reason ?? (isDurable ? this.#collectVotes(topology, kept) : undefined);
  }

  async #collectVotes(topology: Topology, databases: number): Promise<string | undefined> {
    const { view, rpc } = this.#deps;
    const ids = membersOf(topology).map(({ id }) => id);
    const down = ids.find((id) => !view.isAlive(id));
    if (down !== undefined) return `${down} is down, and may have keys`;
    const question = { cluster: topology.cluster, version: topology.version, databases };
    const votes = await Promise.all(
      ids.map((id) =>
        id === view.self
          ? this.#vote(question)
          : rpc.call(id, 'isEmpty', question, VOTE_TIMEOUT_MS),
      ),
    );
    const at = votes.findIndex((vote) => vote !== true);
    if (at < 0) return undefined;
    const toEmpty = databases & ~keepingKeys(topology, databases);
    return votes[at] === false
      ? `${ids[at]} has keys in database ${databasesIn(toEmpty || databases).join(' or ')}`
      : `${ids[at]} did not confirm the change`;
  }

  #setReadOnly(mask: number): void {
    this.#readOnly = mask;
    this.#deps.store.setReadOnlyDatabases(mask);
  }

  #tick(): void {
    const { topology } = this.#deps.view;
    if (topology === undefined) return;
    const { version, target } = topology;
    const { resharding = 0 } = target;
    if (this.#isInUse(version) && !this.#awaitsPeers()) this.#setReadOnly(resharding);
    const controller = this.#deps.controller;
    if (resharding === 0 || topology === this.#polled || !controller.isActive) return;
    this.#polled = topology;
    void this.check(topology, resharding).then((reason) => {
      const areReady = reason === undefined;
      if (!this.#isStopped)
        controller.metadata.propose({ kind: 'endResharding', version, areReady });
    });
  }

  /** A peer that still routes by the earlier slots would read past the next master's writes. */
  #awaitsPeers(): boolean {
    const { unsharded, hasConfirmedRoles, isDemoted, masterState } = this.#deps.view;
    const isHandedOver = hasConfirmedRoles || isDemoted || masterState.isStalled;
    return unsharded !== this.#unshardedBefore && !isHandedOver;
  }

  /** Whether all parts of this node assign keys to slots by that version, or a later one. */
  #isInUse(version: number): boolean {
    const { view, progress, minThreadVersion } = this.#deps;
    const isSettled = view.durable === 0 || progress.durable.settledVersion >= version;
    return isSettled && minThreadVersion() >= version;
  }

  /** Resolves to this node's vote, or to undefined if it cannot tell. */
  #vote(question: Question): Promise<boolean | undefined> {
    return new Promise((resolve) =>
      runTask(attempt(this.#search(question, resolve)), () => resolve(undefined)),
    );
  }

  *#search({ cluster, version, databases }: Question, vote: (isFor: boolean) => void): Task {
    const { view, clock, timers, controller, durable } = this.#deps;
    const endMs = clock.monotonicMs() + VOTE_TIMEOUT_MS;
    const hasTime = (): boolean => !this.#isStopped && clock.monotonicMs() < endMs;
    const isReady = (): boolean =>
      view.topology?.cluster === cluster &&
      this.#isInUse(version) &&
      this.#readOnly === (view.topology?.target.resharding ?? 0) &&
      // The change moves a durable key to another partition, whose entries have no order with those
      // of the old one. So the old entries must be delivered first, or a late delete among them
      // could follow a new write of the key.
      ((databases & view.durable) === 0 || durable()?.hasDeliveredEarlierTerms === true) &&
      !controller.metadata.hasUnsavedTopology;
    function* waitFor(isDone: () => boolean): Task {
      while (!isDone()) {
        if (!hasTime()) interrupt();
        yield* pause(timers, POLL_MS);
      }
    }
    yield* waitFor(isReady);
    const { progress, dataLog } = this.#deps;
    const isSteady = (): boolean => progress.durable.phase === PHASE.steady && isReady();
    // A question about no database follows the change, and asks whether writes have resumed.
    if (databases === 0 && view.durable !== 0) yield* waitFor(isSteady);
    const kept = keepingKeys(view.topology as Topology, databases);
    if (kept !== 0) yield* waitFor(() => view.peerIds.every(this.#deps.hasDelivered));
    if ((kept & view.durable) !== 0) {
      // Until a master has taken over, it has nothing to deliver, although the copies may differ.
      yield* waitFor(isSteady);
      // The positions of the keys' next partitions would not show that a log has lost its end.
      const sequence = dataLog?.walState.syncSequence() ?? 0;
      dataLog?.walState.requestSync();
      yield* waitFor(() => dataLog?.walState.isDurable(sequence) ?? true);
    }
    vote(yield* this.#areEmpty(databases & ~kept, hasTime));
  }

  *#areEmpty(databases: number, hasTime: () => boolean): Task<boolean> {
    const { store, sendLocal } = this.#deps;
    // Counters of 0 prove that the databases are empty. Higher ones prove nothing, because they
    // include expired and cleared keys until those are swept, so the keys are then walked.
    const counts = store.stats().databases;
    if (databasesIn(databases).every((it) => counts[it]?.keys === 0)) return true;
    for (let cursor = 0n; hasTime(); ) {
      const page = yield* readWalkPage(sendLocal, { databases }, OFFERS, cursor);
      for (const offer = new RequestReader(page.frame); offer.next(); )
        if (hasValue(offer)) return false;
      cursor = page.cursor;
      if (cursor === 0n) return true;
    }
    return interrupt();
  }
}
