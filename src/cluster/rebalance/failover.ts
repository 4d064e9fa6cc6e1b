/**
 * Failover for strategies with primaries: how a node takes up the primary role, and how a demoted
 * node gets back in sync.
 *
 *   version 8: a is primary        version 9: b is primary, a is demoted
 *   b: all in-sync members know 9 and have delivered their earlier writes ─▶ b takes over
 *   a: stream from the in-sync owners ─▶ roll back writes that they lack ─▶ caught up
 *   controller: a has caught up ─▶ version 10: a is in sync ─▶ a confirms its role as b did
 *
 * A majority decides a topology change, so the old primary may not know of it yet and may still
 * accept writes. Waiting for every member would let one dead node block the cluster. A new primary
 * therefore waits only for the in-sync members. A dead member is demoted by a further change, after
 * which epoch fencing rejects its writes everywhere.
 *
 * Nodes that rejoin concurrently do not restart each other's catch-up: a member that is back in
 * sync also replicates to those that are still demoted, so their progress stays valid.
 *
 * No state here needs to survive a crash: a restarted node polls, streams and rolls back again.
 */

import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { ownershipKey } from '../../topology/change.js';
import { inSyncOwners } from '../../topology/roles.js';
import { type Member, memberOf, membersOf, type Topology } from '../../topology/topology.js';
import type { RollbackRequest, StreamRequest } from '../repair/operations.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { type MasterHandover, NO_HANDOVER_MESSAGE } from './masterHandover.js';

export interface FailoverDeps extends Pick<NodeContext, 'timers' | 'log' | 'view'> {
  /** Polls the other members. */
  readonly handover: Pick<MasterHandover, 'hasWritesOf'>;
  /** The lowest topology version in use by any thread of this node. */
  readonly minThreadVersion: () => number;
  /** Whether this node may have lost acknowledged writes that node `id` still has. */
  readonly mayBeMissingWritesFrom: (id: string) => boolean;
  /** Whether this node is a member with its hard state intact. */
  readonly isMember: () => boolean;
  /** Whether this node must not get its roles back: it is stopping, or its disk takes no writes. */
  readonly mustStayDemoted: () => boolean;
  /** Scans another node's keys and pulls those that are missing or older here. */
  readonly stream: (request: StreamRequest) => void;
  /** Scans the local keys and rolls back the writes that no in-sync owner has. */
  readonly rollBack: (request: RollbackRequest) => void;
}

const TICK_MS = 50;
/** Ticks between catch-up attempts. */
const RETRY_DELAY_TICKS = 20;

/** Whether catch-up progress stays valid: the change at most put other members back in sync. */
function preservesCatchUp(before: Topology | undefined, after: Topology | undefined): boolean {
  if (before === undefined || before.cluster !== after?.cluster) return false;
  if (before.epoch === after.epoch) return true;
  const isDemoted = ({ target }: Topology, id: string): boolean =>
    memberOf(target, id)?.demoted === true;
  return (
    after.version === before.version + 1 &&
    (before.previous === undefined) === (after.previous === undefined) &&
    ownershipKey(before.target) === ownershipKey(after.target) &&
    after.target.members.every(({ id }) => !isDemoted(after, id) || isDemoted(before, id))
  );
}

/** Runs one node's part of failover and catch-up. */
export class Failover {
  readonly #deps: FailoverDeps;
  /** Whether this node has exactly the writes of the in-sync owners. */
  #caughtUp = false;
  /** Whether it has caught up at least once since it started. */
  #hasEverCaughtUp = false;
  #catchingUp = false;
  /** Incremented when the catch-up in progress becomes invalid. */
  #generation = 0;
  #retryAtTick = 0;
  #ticks = 0;
  readonly #timer: ConditionalTimer;
  #stopped = false;

  constructor(deps: FailoverDeps) {
    this.#deps = deps;
    const hasWork = (): boolean => this.#hasWork();
    this.#timer = new ConditionalTimer(deps.timers, TICK_MS, hasWork, () => this.#tick());
    let before = deps.view.topology;
    deps.view.onTopology(() => {
      const { topology } = deps.view;
      if (!preservesCatchUp(before, topology)) this.#invalidateCatchUp();
      // These members were demoted because they are down, and not at their own request.
      const failed = membersOf(before).filter(
        ({ id, demoted }) => !demoted && deps.view.memberOf(id)?.demoted && !deps.view.isAlive(id),
      );
      const previous = failed.map(({ id }) => id);
      if (previous.length > 0) deps.log.warn({ previous }, NO_HANDOVER_MESSAGE);
      before = topology;
      this.#timer.resume();
    });
  }

  #invalidateCatchUp(): void {
    this.#caughtUp = false;
    this.#generation++;
  }

  start(): void {
    this.#timer.start();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer.stop();
  }

  /** Whether this node is demoted, and has exactly the writes of the in-sync owners. */
  get hasCaughtUp(): boolean {
    return this.#caughtUp;
  }

  /** Only a topology change makes this true. */
  #hasWork(): boolean {
    const { view } = this.#deps;
    return view.hasPrimaries && (!view.isConfirmed || view.isDemoted);
  }

  #tick(): void {
    const { view, mustStayDemoted } = this.#deps;
    const { topology } = view;
    this.#ticks++;
    if (topology === undefined) return;
    if (!view.isConfirmed) this.#confirm(topology);
    if (mustStayDemoted()) this.#invalidateCatchUp();
    else if (view.isDemoted) this.#startCatchUp(topology);
  }

  #confirm({ version }: Topology): void {
    const { view, minThreadVersion, isMember, mayBeMissingWritesFrom, log } = this.#deps;
    if (!isMember() || minThreadVersion() < version) return;
    const others = view.inSyncMembers.filter(({ id }) => id !== view.self);
    if (!others.every(({ id }) => this.#deps.handover.hasWritesOf(id))) return;
    // A node that restarts before it is declared dead is never demoted, so nothing else makes it
    // wait for its lost writes.
    const isUnverified = !view.isDemoted && !this.#hasEverCaughtUp;
    if (isUnverified && others.some(({ id }) => mayBeMissingWritesFrom(id))) return;
    view.confirm(version);
    if (!view.isDemoted) log.info({ version, rolledBack: 0 }, 'became primary');
  }

  /** Starts a catch-up attempt if possible. */
  #startCatchUp({ version }: Topology): void {
    if (this.#catchingUp || this.#caughtUp || this.#ticks < this.#retryAtTick) return;
    // A thread on an older topology could still accept writes behind the rollback scan.
    if (!this.#deps.isMember() || this.#deps.minThreadVersion() < version) return;
    const sources = this.#sources();
    if (sources === undefined) return;
    this.#catchingUp = true;
    this.#deps.log.info({ version, rolledBack: 0 }, 'catching up');
    this.#streamFrom(sources, this.#generation);
  }

  /** The members to stream from, or undefined while any of them is down. */
  #sources(): Member[] | undefined {
    const { view } = this.#deps;
    const isSelf = ({ id }: Member): boolean => id === view.self;
    const sources = new Map(view.inSyncMembers.map((member) => [member.id, member]));
    for (const owners of view.distinctHolders()) {
      if (owners.some((member) => !member.demoted) || !owners.some(isSelf)) continue;
      // These keys have no in-sync owner, so the newest version among all owners wins.
      for (const owner of owners) if (!isSelf(owner)) sources.set(owner.id, owner);
    }
    const all = [...sources.values()];
    return all.every(({ id }) => view.isAlive(id)) ? all : undefined;
  }

  #isCurrent(generation: number): boolean {
    return !this.#stopped && this.#generation === generation;
  }

  #endAttempt(): void {
    this.#catchingUp = false;
    this.#retryAtTick = this.#ticks + RETRY_DELAY_TICKS;
  }

  #streamFrom(sources: readonly Member[], generation: number): void {
    const [source, ...rest] = sources;
    if (source === undefined) {
      this.#rollBack(generation);
      return;
    }
    const { view, stream } = this.#deps;
    stream({
      source: source.id,
      cursor: 0n,
      isWanted: (key) => view.owns(key),
      onPage: () => 0,
      shouldContinue: () => this.#isCurrent(generation),
      done: ({ complete }) => {
        if (complete && this.#isCurrent(generation)) this.#streamFrom(rest, generation);
        else this.#endAttempt();
      },
    });
  }

  #rollBack(generation: number): void {
    const { view, rollBack, log } = this.#deps;
    rollBack({
      // Owners that are still receiving the key by migration are not authoritative.
      successorsOf: (key) => inSyncOwners(view.groupsOf(key)[0] ?? []).map(({ id }) => id),
      shouldContinue: () => this.#isCurrent(generation),
      done: ({ complete, rolledBack }) => {
        if (complete && this.#isCurrent(generation)) {
          this.#caughtUp = true;
          this.#hasEverCaughtUp = true;
          log.info({ version: view.topology?.version ?? 0, rolledBack }, 'caught up');
        }
        this.#endAttempt();
      },
    });
  }
}
