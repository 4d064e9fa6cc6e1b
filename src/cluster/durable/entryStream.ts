/**
 * Turns the writes to a master's partitions into entries, sends those, and counts their quorums.
 * The main thread has one as its `Master`, and a serving thread while the stream is delegated.
 *
 *   a cut ─▶ one entry per partition ─▶ followers ─▶ a quorum has them ─▶ the round is committed
 *
 * A *round* is a value of a counter that all threads of the node share, and that rises with each
 * cut. A thread notes the round after a write, and replies once the committed round has passed it.
 * There is one committed round for all partitions, so a request need not say which of them it has
 * written. The price is that a partition without a quorum delays the replies of the others.
 */
import { invariant } from '../../base/invariant.js';
import { hasQuorum, type ReplicaSet } from '../../topology/replicaSets.js';
import { randomId, type StreamContext } from './context.js';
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

export interface StreamEvents {
  /** The partitions in which a follower is linked have changed. */
  readonly onChange: () => void;
  /** A follower has acknowledged entries, and the committed round follows that already. */
  readonly onAck: () => void;
  /** False while another thread waits for this one's entries to be delivered to all followers. */
  readonly mayDefer: () => boolean;
}

export class EntryStream {
  /** The partitions that this node has taken over, with their replica sets. */
  readonly sets = new Map<number, ReplicaSet>();
  readonly followers = new Map<string, Follower>();
  /** The round of the latest cut. */
  cutRound = 0;
  /**
   * `sets` as it was before the latest topology changes, for as long as a thread may still route
   * writes by the old topology.
   */
  protected earlierSets: ReadonlyMap<number, ReplicaSet> | undefined;
  protected uncommitted: Uncommitted[] = [];
  protected readonly events: StreamEvents;
  readonly #context: StreamContext;

  constructor(context: StreamContext, events: StreamEvents) {
    this.#context = context;
    this.events = events;
  }

  readonly followerOf = (id: string): Follower => {
    let follower = this.followers.get(id);
    if (follower === undefined) {
      const { onChange } = this.events;
      const events = { onAck: this.#onAck, onChange, quorumWaitMs: this.quorumWaitMs };
      follower = new Follower(this.#context, id, events);
      this.followers.set(id, follower);
    }
    return follower;
  };

  /** Sends the writes up to a new cut. Returns false if none can be taken now. */
  replicate(reader: CutReader): boolean {
    const { progress, logs } = this.#context;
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
    if (entries.length > 0) this.#send(this.cutRound + 1, entries);
    logs.positions.replicatedIndex = logs.positions.indexOf(reader.sequence);
    this.cutRound = round;
    this.commit();
    return true;
  }

  #send(round: number, entries: readonly Entry[]): void {
    const partitions = entries.map(({ partition }) => partition);
    for (const entry of entries) this.#context.logs.append(entry);
    this.awaitQuorums(round, partitions);
    for (const [id, follower] of this.followers) {
      const owned = entries.filter(({ partition }) =>
        this.sets.get(partition)?.owners.includes(id),
      );
      follower.put(round, owned);
    }
    this.#resumeNeeded(entries);
  }

  /** Keeps a round from being committed until each of the partitions has it on a quorum. */
  awaitQuorums(round: number, partitions: Iterable<number>): void {
    const sinceMs = this.#context.clock.monotonicMs();
    for (const partition of partitions) {
      const set = (this.earlierSets ?? this.sets).get(partition);
      invariant(set !== undefined, 'a partition with an entry has a replica set');
      if (set !== undefined) this.uncommitted.push({ round, partition, set, sinceMs });
    }
  }

  /**
   * Commits what an acknowledgement allows. If the entries were committed already, the quorum did
   * not need this follower. It is then the slower one, and is sent fewer and larger batches.
   */
  readonly #onAck = (follower: Follower, round: number): void => {
    const isSlower = round < (this.uncommitted[0]?.round ?? Number.POSITIVE_INFINITY);
    if (isSlower && this.events.mayDefer()) {
      follower.defer();
      this.#resumeNeeded(this.uncommitted);
    }
    this.commit();
    this.events.onAck();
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

  protected hasQuorum(partition: number, round = 0, set = this.sets.get(partition)): boolean {
    return hasQuorum(set as ReplicaSet, (id) => this.has(id, partition, round));
  }

  /** Advances the committed round to just before the oldest entry that still lacks a quorum. */
  commit(): void {
    const { progress } = this.#context;
    const waiting = this.uncommitted;
    const count = waiting.findIndex(
      ({ partition, round, set }) =>
        !this.hasQuorum(partition, round) && !this.hasQuorum(partition, round, set),
    );
    waiting.splice(0, count < 0 ? waiting.length : count);
    progress.durable.raiseCommittedRound(waiting[0] ? waiting[0].round - 1 : this.cutRound);
  }

  /** How long the oldest entry without a quorum has waited. */
  protected readonly quorumWaitMs = (): number => {
    const [oldest] = this.uncommitted;
    return oldest === undefined ? 0 : this.#context.clock.monotonicMs() - oldest.sinceMs;
  };

  /** Whether a follower has yet to acknowledge entries up to this round that it was sent. */
  isSending(round = Number.MAX_SAFE_INTEGER): boolean {
    for (const { awaitedRound } of this.followers.values()) if (awaitedRound <= round) return true;
    return false;
  }
}
