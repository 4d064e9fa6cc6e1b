/**
 * Makes empty databases unsharded, by a two-phase commit whose log is the topology:
 *
 *   `beginUnsharding` ─▶ each member refuses writes, and then looks for a key ─▶ `endUnsharding`
 *
 * A write that races with the change is therefore either refused, or found by the search, in which
 * case the databases stay sharded. The controller collects the votes; if it fails, the next one
 * collects them again. A member that does not respond may have keys, and counts as a vote against.
 *
 * Only an empty database can become unsharded, because migrations, hand-overs and route tables
 * assume that a key has the same slot in both layouts.
 */
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { databasesIn } from '../../base/databases.js';
import { attempt, pause, runTask, type Task } from '../../base/task.js';
import { hasValue, OFFERS, readWalkPage } from '../../pipeline/walk.js';
import { RequestReader } from '../../protocol/requestReader.js';
import type { Store } from '../../store/store.js';
import { membersOf, type Topology } from '../../topology/topology.js';
import type { DurableReplication } from '../durable/durableReplication.js';
import type { Controller } from '../metadata/controller.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { AdminRpc, ClusterMethods } from '../transport/adminRpc.js';

export interface UnshardingDeps extends Omit<NodeContext, 'random' | 'log'> {
  readonly rpc: AdminRpc;
  readonly store: Pick<Store, 'setReadOnlyDatabases' | 'stats'>;
  readonly durable: () => Pick<DurableReplication, 'hasDeliveredEarlierTerms'> | undefined;
  /** A thread reports a version once it has executed the requests that it had accepted before. */
  readonly minThreadVersion: () => number;
  readonly controller: Pick<Controller, 'isActive' | 'metadata'>;
}

type Question = ClusterMethods['isEmpty']['args'];

const POLL_MS = 20;
/** How long a member may take to vote, which is enough to walk tens of millions of keys. */
export const VOTE_TIMEOUT_MS = 15_000;

export class Unsharding {
  readonly #deps: UnshardingDeps;
  readonly #timer: ConditionalTimer;
  /** The mask of the databases in which this node refuses writes. */
  #readOnly = 0;
  /** The last topology for which this node has collected votes. */
  #polled: Topology | undefined;
  #isStopped = false;

  constructor(deps: UnshardingDeps) {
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
   * "empty" and then restarted could accept a write to them.
   */
  beforeTopology({ target }: Topology): void {
    if (target.unsharding === undefined) return;
    this.#setReadOnly(this.#readOnly | target.unsharding);
    this.#timer.resume();
  }

  /**
   * Asks all members whether the `databases`, a mask, are empty. Resolves to undefined if they are,
   * and otherwise to the reason why they may have keys.
   */
  async checkEmpty(topology: Topology, databases: number): Promise<string | undefined> {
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
    return votes[at] === false
      ? `${ids[at]} has keys in database ${databasesIn(databases).join(' or ')}`
      : `${ids[at]} did not confirm that it has no keys`;
  }

  #setReadOnly(mask: number): void {
    this.#readOnly = mask;
    this.#deps.store.setReadOnlyDatabases(mask);
  }

  #tick(): void {
    const { topology } = this.#deps.view;
    if (topology === undefined) return;
    const { version, target } = topology;
    const { unsharding = 0 } = target;
    if (this.#isInUse(version)) this.#setReadOnly(unsharding);
    const controller = this.#deps.controller;
    if (unsharding === 0 || topology === this.#polled || !controller.isActive) return;
    this.#polled = topology;
    void this.checkEmpty(topology, unsharding).then((reason) => {
      const areEmpty = reason === undefined;
      if (!this.#isStopped)
        controller.metadata.propose({ kind: 'endUnsharding', version, areEmpty });
    });
  }

  /** Whether all parts of this node assign keys to slots by that version, or a later one. */
  #isInUse(version: number): boolean {
    const { view, progress, minThreadVersion } = this.#deps;
    const isSettled = view.durable === 0 || progress.durable.settledVersion >= version;
    return isSettled && minThreadVersion() >= version;
  }

  /** Resolves to whether the databases are empty on this node, or undefined if it cannot tell. */
  #vote(question: Question): Promise<boolean | undefined> {
    return new Promise((resolve) =>
      runTask(attempt(this.#search(question, resolve)), () => resolve(undefined)),
    );
  }

  *#search({ cluster, version, databases }: Question, vote: (isEmpty: boolean) => void): Task {
    const { view, clock, timers, store, sendLocal, controller, durable } = this.#deps;
    const endMs = clock.monotonicMs() + VOTE_TIMEOUT_MS;
    const hasTime = (): boolean => !this.#isStopped && clock.monotonicMs() < endMs;
    const isReady = (): boolean =>
      view.topology?.cluster === cluster &&
      this.#isInUse(version) &&
      this.#readOnly === (view.topology?.target.unsharding ?? 0) &&
      // Unsharding moves a durable key to another partition, whose entries have no order with those
      // of the old one. So the old entries must be delivered first, or a late delete among them
      // could follow a new write of the key.
      ((databases & view.durable) === 0 || durable()?.hasDeliveredEarlierTerms === true) &&
      !controller.metadata.hasUnsavedTopology;
    while (!isReady()) {
      if (!hasTime()) return;
      yield* pause(timers, POLL_MS);
    }
    // Counters of 0 prove that the databases are empty. Higher ones prove nothing, because they
    // include expired and cleared keys until those are swept, so the keys are then walked.
    const counts = store.stats().databases;
    if (databasesIn(databases).every((it) => counts[it]?.keys === 0)) return vote(true);
    for (let cursor = 0n; hasTime(); ) {
      const page = yield* readWalkPage(sendLocal, { databases }, OFFERS, cursor);
      for (const offer = new RequestReader(page.frame); offer.next(); )
        if (hasValue(offer)) return vote(false);
      cursor = page.cursor;
      if (cursor === 0n) return vote(true);
    }
  }
}
