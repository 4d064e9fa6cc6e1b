/**
 * The durable partitions that this node has taken over. To their stream (`entryStream.ts`), it adds
 * what only the main thread does: following the topology, catch-ups and promises.
 */
import { hasQuorum, type Quorum, type ReplicaSet } from '../../topology/replicaSets.js';
import { SERVES } from '../shared/durableState.js';
import { CatchUp } from './catchUp.js';
import type { DurableContext } from './context.js';
import { EntryStream, type StreamEvents } from './entryStream.js';
import type { Follower } from './follower.js';

/**
 * How long an entry may wait for its quorum, and so hold up the replies of other partitions. That
 * is long enough for a failed owner to be demoted.
 */
export const QUORUM_WAIT_MS = 4_000;

export class Master extends EntryStream {
  /**
   * The partitions of `sets` that this node is giving up. They take no more writes, and their last
   * entries are still delivered under their old quorums.
   */
  readonly draining = new Set<number>();
  /** Whether the last `catchUp` has found an owner that is not linked in all its partitions. */
  hasLaggingOwners = false;
  readonly #context: DurableContext;
  /**
   * For each owner that a promise relies on, the round in which the promise was made. Later writes
   * meet the promised quorum anyway, and the owner must have acknowledged the earlier ones.
   */
  readonly #promises = new Map<string, number>();

  constructor(context: DurableContext, events: StreamEvents) {
    super(context, events);
    this.#context = context;
  }

  /** Follows a topology change. The partitions that are not in `kept` begin to drain. */
  retain(kept: ReadonlyMap<number, ReplicaSet>): void {
    this.#promises.clear();
    this.earlierSets ??= new Map(this.sets);
    for (const [partition, { owners }] of this.sets) {
      const set = this.draining.has(partition) ? undefined : kept.get(partition);
      if (set === undefined) this.draining.add(partition);
      else this.sets.set(partition, set);
      for (const id of owners) {
        const follower = this.followers.get(id);
        const stays = set ? set.owners.includes(id) : !follower?.catchingUp.has(partition);
        if (!stays) follower?.unlink(partition);
      }
    }
    for (const follower of this.followers.values()) follower.retryNow();
  }

  /** Begins to serve partitions whose takeover has ended. */
  add(sets: ReadonlyMap<number, ReplicaSet>): void {
    const { logs } = this.#context;
    logs.change(() => {
      for (const partition of sets.keys()) logs.positions.setMaster(partition, true);
    });
    for (const [partition, set] of sets) this.sets.set(partition, set);
  }

  /**
   * Gives up the draining partitions. Requests whose entries in them have no quorum yet get an
   * unknown outcome.
   */
  release(): void {
    this.commit();
    this.#abandon((partition) => this.draining.has(partition));
    for (const partition of this.draining) {
      for (const id of this.sets.get(partition)?.owners ?? [])
        this.followers.get(id)?.unlink(partition);
      this.sets.delete(partition);
    }
    const { logs } = this.#context;
    if (this.draining.size > 0)
      logs.change(() => {
        for (const partition of this.draining) logs.positions.setMaster(partition, false);
      });
    this.draining.clear();
    this.earlierSets = undefined;
    for (const id of this.followers.keys())
      if (this.#context.view.memberOf(id) === undefined) this.followers.delete(id);
  }

  /**
   * Stops waiting for the partitions that have had no quorum for `QUORUM_WAIT_MS`. The waiting
   * requests get an unknown outcome, because their writes stay in the store and may yet be copied.
   */
  abandonOverdue(): void {
    if (this.quorumWaitMs() >= QUORUM_WAIT_MS)
      this.#abandon((partition) => !this.hasQuorum(partition));
  }

  #abandon(isLost: (partition: number) => boolean): void {
    const { progress } = this.#context;
    const rest = this.uncommitted.filter(({ partition }) => !isLost(partition));
    if (rest.length === this.uncommitted.length) return;
    progress.durable.markLost(progress.beginRound());
    this.uncommitted = rest;
    this.commit();
  }

  /** Which requests this node can serve for a partition, as a value of `SERVES`. */
  serves(partition: number): number {
    const set = this.sets.get(partition);
    if (set === undefined || this.draining.has(partition)) return SERVES.nothing;
    return this.hasQuorum(partition) ? SERVES.writes : SERVES.reads;
  }

  /** The partitions in which each follower is not linked. */
  lagging(): Map<Follower, number[]> {
    const lagging = new Map<Follower, number[]>();
    for (const [partition, { owners }] of this.sets) {
      for (const id of owners) {
        if (this.draining.has(partition) || this.has(id, partition)) continue;
        const follower = this.followerOf(id);
        if (lagging.get(follower)?.push(partition) === undefined)
          lagging.set(follower, [partition]);
      }
    }
    return lagging;
  }

  /** Starts the catch-ups that are due. Returns the time of the next. */
  catchUp(nowMs: number): number {
    const { view, propose } = this.#context;
    const lagging = this.lagging();
    this.hasLaggingOwners = lagging.size > 0;
    let dueMs = Number.POSITIVE_INFINITY;
    for (const [id, follower] of this.followers) {
      if (!lagging.has(follower)) follower.missedRound = Number.POSITIVE_INFINITY;
      const unlinked = lagging.get(follower)?.filter((it) => follower.isUnlinked(it)) ?? [];
      if (unlinked.length === 0) continue;
      // A follower that a promise relies on has failed, so writes may be waiting for it. A promise
      // cannot be withdrawn, but it ends with its topology version, so this node ends that.
      if (this.#promises.delete(id))
        propose({ kind: 'advance', version: view.topology?.version ?? 0 });
      if (!view.isAlive(id)) continue;
      if (nowMs < follower.retryAtMs) dueMs = Math.min(dueMs, follower.retryAtMs);
      else this.#startCatchUps(follower, unlinked);
    }
    return dueMs;
  }

  /**
   * Starts one catch-up for the partitions that the follower already holds, and another for those
   * that migrate to it. The first may have to fit in one batch, which the others must not enlarge.
   */
  #startCatchUps(follower: Follower, partitions: readonly number[]): void {
    const isHeld = (it: number) => this.sets.get(it)?.holders.owners.includes(follower.id);
    for (const group of [partitions.filter(isHeld), partitions.filter((it) => !isHeld(it))])
      if (group.length > 0) new CatchUp(this.#context, this, follower, group).start();
  }

  /** Whether the other owners are a quorum, and have a partition's entries up to a round. */
  hasQuorumWithout(id: string, partition: number, round: number): boolean {
    const set = this.sets.get(partition);
    return set !== undefined && hasQuorum(set, (it) => it !== id && this.has(it, partition, round));
  }

  /**
   * Promises that this node's writes also meet the `future` quorum of each set, which the next
   * topology change would bring into force. This node may learn of that change late. Without the
   * promise, it could meanwhile acknowledge a write that a takeover under the new quorum would
   * miss.
   *
   * Returns whether the change may be proposed, which is once the future `owners` have all earlier
   * writes. Callers poll until then.
   */
  promise(future: (set: ReplicaSet) => { owners: readonly string[]; quorum: Quorum }): boolean {
    const futures = new Map([...new Set(this.sets.values())].map((set) => [set, future(set)]));
    for (const [partition, set] of this.sets)
      if (!futures.get(set)?.owners.every((id) => this.has(id, partition))) return false;
    const ids = new Set<string>();
    let hasChanged = false;
    for (const [set, { owners, quorum }] of futures) {
      const isKnown = ({ voters, size }: Quorum): boolean =>
        size === quorum.size && voters.join() === quorum.voters.join();
      const isNew = !set.quorums.some(isKnown);
      if (isNew) set.quorums.push(quorum);
      hasChanged ||= isNew || owners.some((id) => !this.#promises.has(id));
      for (const id of owners) {
        if (isNew || !this.#promises.has(id)) this.#promises.set(id, this.cutRound);
        ids.add(id);
      }
    }
    ids.delete(this.#context.view.self);
    // Every poll during a migration repeats the promise, and `onChange` costs a pass over all
    // partitions. So it is called only if the promise is new.
    if (hasChanged) this.events.onChange();
    return [...ids].every((id) => this.followerOf(id).awaitedRound > (this.#promises.get(id) ?? 0));
  }
}
