/**
 * The durable partitions that this node has taken over: their entries, followers and quorums.
 *
 *   a cut ─▶ one entry per partition ─▶ followers ─▶ a quorum has them ─▶ the round is committed
 *
 * A *round* is a value of a counter that all threads of the node share, and that rises with each
 * cut. A thread notes the round after a write, and replies once the committed round has passed it.
 * There is one committed round for all partitions, so a request need not say which of them it has
 * written. The price is that a partition without a quorum delays the replies of the others.
 */
import { invariant } from '../../base/invariant.js';
import { hasQuorum, type Quorum, type ReplicaSet } from '../../topology/replicaSets.js';
import { SERVES } from '../shared/durableState.js';
import { CatchUp } from './catchUp.js';
import { type DurableContext, randomId } from './context.js';
import type { CutReader } from './cutReader.js';
import { Follower } from './follower.js';
import { createEntry, type Entry } from './partitionLogs.js';

/** An entry that no quorum has yet. */
interface Uncommitted {
  readonly round: number;
  readonly partition: number;
  /**
   * The replica set under which the write may have been routed: a thread can still be using the
   * previous topology. The entry is committed once a quorum of this set or of the current one has
   * it.
   */
  readonly set: ReplicaSet;
  /** When the entry was sent, on the monotonic clock. */
  readonly sinceMs: number;
}

/**
 * How long an entry may wait for its quorum, and so hold up the replies of other partitions. That
 * is long enough for a failed owner to be demoted.
 */
const QUORUM_WAIT_MS = 4_000;

export class Master {
  /** The partitions that this node has taken over, with their replica sets. */
  readonly sets = new Map<number, ReplicaSet>();
  /**
   * The partitions of `sets` that this node is giving up. They take no more writes, and their last
   * entries are still delivered under their old quorums.
   */
  readonly draining = new Set<number>();
  readonly followers = new Map<string, Follower>();
  /** The round of the latest cut. */
  cutRound = 0;
  readonly #context: DurableContext;
  readonly #onChange: () => void;
  /**
   * `sets` as it was before the latest topology changes, for as long as a thread may still route
   * writes by the old topology. `release` drops it.
   */
  #earlierSets: ReadonlyMap<number, ReplicaSet> | undefined;
  #uncommitted: Uncommitted[] = [];
  /**
   * For each owner that a promise relies on, the round in which the promise was made. Later writes
   * meet the promised quorum anyway, and the owner must have acknowledged the earlier ones.
   */
  readonly #promises = new Map<string, number>();

  constructor(context: DurableContext, onChange: () => void) {
    this.#context = context;
    this.#onChange = onChange;
  }

  readonly followerOf = (id: string): Follower => {
    let follower = this.followers.get(id);
    if (follower === undefined) {
      const events = { onAck: this.#onAck, onChange: this.#onChange, quorumWaitMs: this.#waitMs };
      follower = new Follower(this.#context, id, events);
      this.followers.set(id, follower);
    }
    return follower;
  };

  /** Follows a topology change. The partitions that are not in `kept` begin to drain. */
  retain(kept: ReadonlyMap<number, ReplicaSet>): void {
    this.#promises.clear();
    this.#earlierSets ??= new Map(this.sets);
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
    this.#earlierSets = undefined;
    for (const id of this.followers.keys())
      if (this.#context.view.memberOf(id) === undefined) this.followers.delete(id);
  }

  /** Sends the writes up to a new cut. Returns false if none can be taken now. */
  replicate(reader: CutReader): boolean {
    const { progress, logs, clock } = this.#context;
    const round = progress.beginRound();
    const entries: Entry[] = [];
    const isCut = reader.takeCut((partition, records) => {
      if (!this.sets.has(partition)) return this.discard(partition);
      const previous = logs.positionOf(partition);
      // The index normally is the core's count of durable changes. But the core does not count
      // those of a database for which this node lacks the quota, and the index must rise even then.
      const index = Math.max(logs.positions.indexOf(reader.sequence), previous.index + 1);
      entries.push(createEntry(partition, previous, { ...previous, index }, records));
    });
    if (!isCut) return false;
    // The cache's fan-out begins rounds too, so these writes may be of any round since the previous
    // cut. The entries get the earliest of those, so that none of them is committed too soon.
    if (entries.length > 0) this.#send(this.cutRound + 1, entries, clock.monotonicMs());
    logs.positions.replicatedIndex = logs.positions.indexOf(reader.sequence);
    this.cutRound = round;
    this.commit();
    return true;
  }

  #send(round: number, entries: readonly Entry[], sinceMs: number): void {
    for (const entry of entries) {
      this.#context.logs.append(entry);
      const set = (this.#earlierSets ?? this.sets).get(entry.partition);
      invariant(set !== undefined, 'a partition with an entry has a replica set');
      if (set === undefined) continue;
      this.#uncommitted.push({ round, partition: entry.partition, set, sinceMs });
    }
    for (const [id, follower] of this.followers) {
      const owned = entries.filter(({ partition }) =>
        this.sets.get(partition)?.owners.includes(id),
      );
      follower.put(round, owned);
    }
    this.#resumeNeeded(entries);
  }

  /**
   * Commits what an acknowledgement allows. If the entries were committed already, the quorum did
   * not need this follower. It is then the slower one, and is sent fewer and larger batches.
   */
  readonly #onAck = (follower: Follower, round: number): void => {
    if (round < (this.#uncommitted[0]?.round ?? Number.POSITIVE_INFINITY)) {
      follower.defer();
      this.#resumeNeeded(this.#uncommitted);
    }
    this.commit();
  };

  /** Ends the deferral of the followers of each partition that has no quorum without them. */
  #resumeNeeded(waiting: readonly { readonly partition: number }[]): void {
    for (const { partition } of waiting) {
      const set = this.sets.get(partition) as ReplicaSet;
      if (hasQuorum(set, (id) => this.has(id, partition) && !this.followers.get(id)?.isDeferred))
        continue;
      for (const id of set.owners) this.followers.get(id)?.resume();
    }
  }

  /**
   * Handles a write that this node has made to a partition without being its master. The write is
   * not replicated, and its request gets an unknown outcome.
   */
  discard(partition: number): void {
    const { logs, progress, random } = this.#context;
    // A claim of this node's own makes the real master's next batch fail. That master then finds an
    // inexact position, compares the keys, and rolls the write back.
    logs.claim([partition], randomId(random));
    logs.change(() => logs.markInexact(partition));
    progress.durable.markLost(progress.beginRound());
  }

  /**
   * Whether an owner, which may be this node, has a partition's entries up to a round. Without a
   * round, whether the owner is linked.
   */
  has(id: string, partition: number, round = 0): boolean {
    const follower = this.followers.get(id);
    if (follower === undefined) return id === this.#context.view.self;
    return follower.linked.has(partition) && follower.awaitedRound > round;
  }

  #hasQuorum(partition: number, round = 0, set = this.sets.get(partition) as ReplicaSet): boolean {
    return hasQuorum(set, (id) => this.has(id, partition, round));
  }

  /** Advances the committed round to just before the oldest entry that still lacks a quorum. */
  commit(): void {
    const { progress } = this.#context;
    const waiting = this.#uncommitted;
    const count = waiting.findIndex(
      ({ partition, round, set }) =>
        !this.#hasQuorum(partition, round) && !this.#hasQuorum(partition, round, set),
    );
    waiting.splice(0, count < 0 ? waiting.length : count);
    progress.durable.setCommittedRound(waiting[0] ? waiting[0].round - 1 : this.cutRound);
  }

  readonly #waitMs = (): number => {
    const [oldest] = this.#uncommitted;
    return oldest === undefined ? 0 : this.#context.clock.monotonicMs() - oldest.sinceMs;
  };

  /**
   * Stops waiting for the partitions that have had no quorum for `QUORUM_WAIT_MS`. The waiting
   * requests get an unknown outcome, because their writes stay in the store and may yet be copied.
   */
  abandonOverdue(): void {
    if (this.#waitMs() >= QUORUM_WAIT_MS) this.#abandon((partition) => !this.#hasQuorum(partition));
  }

  #abandon(isLost: (partition: number) => boolean): void {
    const { progress } = this.#context;
    const rest = this.#uncommitted.filter(({ partition }) => !isLost(partition));
    if (rest.length === this.#uncommitted.length) return;
    progress.durable.markLost(progress.beginRound());
    this.#uncommitted = rest;
    this.commit();
  }

  /** Whether a follower has yet to acknowledge entries up to this round that it was sent. */
  isSending(round = Number.MAX_SAFE_INTEGER): boolean {
    for (const { awaitedRound } of this.followers.values()) if (awaitedRound <= round) return true;
    return false;
  }

  /** Which requests this node can serve for a partition, as a value of `SERVES`. */
  serves(partition: number): number {
    const set = this.sets.get(partition);
    if (set === undefined || this.draining.has(partition)) return SERVES.nothing;
    return this.#hasQuorum(partition) ? SERVES.writes : SERVES.reads;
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
    // Every poll during a migration repeats the promise, and `#onChange` costs a pass over all
    // partitions. So it is called only if the promise is new.
    if (hasChanged) this.#onChange();
    return [...ids].every((id) => this.followerOf(id).awaitedRound > (this.#promises.get(id) ?? 0));
  }
}
