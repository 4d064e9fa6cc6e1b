/**
 * How a node becomes the master of durable partitions, as in the view change of Viewstamped
 * Replication. It claims them at their *holders*, the owners that have the data. Those then
 * acknowledge nothing more from the previous master, and answer with their positions.
 *
 *   enough answers (`mayTakeOver`) ─▶ adopt the latest history ─▶ log an empty entry of a new term
 *
 * The node with the latest history is the *source*. This node fetches the entries that it lacks
 * from there or, if the source no longer has them, compares the keys. It applies the result as one
 * batch, so that its own copy stays whole if the takeover fails halfway. The exception is an
 * oversized collection that does not fit into memory beside its older value.
 *
 * If the latest history is only in damaged copies, none of them can replace the others: each may
 * lack any key. This node then merges all copies, and keeps the highest version of each key. It
 * also merges if no copy has a history: the database has just become durable, or its copies are
 * from a release that logged no positions.
 *
 * The new term plays the part of Raft's no-op. Writes begin only once a quorum has it, so no older
 * history can be adopted after them, however long it is.
 *
 * Waiting for an operator would only offer worse choices: an older whole copy lacks every write
 * since its node failed, and the latest damaged one lacks whatever was in its lost blocks. But a
 * merge keeps a key that only an older copy has, because a delete whose tombstone is gone looks
 * like a lost record. This node's own copy counts as damaged until the new term, so an interrupted
 * takeover merges again.
 */

import { invariant } from '../../base/invariant.js';
import { interrupt, runTask, suspend, type Task } from '../../base/task.js';
import type { Timer } from '../../base/timers.js';
import { CONDITION, inexact, type Position, UNKNOWN } from '../../persistence/wal/positionTable.js';
import { STATUS } from '../../protocol/status.js';
import { toLatin1 } from '../../protocol/text.js';
import {
  haveAllWrites,
  isAmongLastInSync,
  mayTakeOver,
  type ReplicaSet,
} from '../../topology/replicaSets.js';
import { memberOf, type Topology } from '../../topology/topology.js';
import {
  mergeRequest,
  peekRequest,
  readReplica,
  tombstoneRequest,
} from '../replication/replicaRequests.js';
import { type DurableContext, randomId } from './context.js';
import type { Follower } from './follower.js';
import {
  COPY_PART_BYTES,
  copyAhead,
  KeyComparison,
  RecordBuffer,
  type Surplus,
  storeOf,
  versionAbove,
} from './keyComparison.js';
import { type Batch, batchOfEarlyPart, NO_BYTES } from './messages.js';
import {
  comparePositions,
  createEntry,
  type Entry,
  isDamaged,
  isSamePosition,
  isWhole,
} from './partitionLogs.js';
import { applyLocally, claimAll } from './replicaService.js';
import type { StampExchange } from './stampExchange.js';

export interface TakeoverOptions {
  readonly topology: Topology;
  readonly digest: string;
  /** A database has become sharded, so the partitions have keys that their entries do not show. */
  readonly hasNewKeys: boolean;
  /** The first topology with a durable database that this run of the node has had. */
  readonly firstTopology: Pick<Topology, 'version'>;
  readonly sets: ReadonlyMap<number, ReplicaSet>;
  readonly followerOf: (id: string) => Follower;
  readonly stamps: Pick<StampExchange, 'exchange'>;
  readonly shouldContinue: () => boolean;
  /** Called at the end of the task, with the partitions that had enough answers. */
  readonly onTakenOver: (sets: ReadonlyMap<number, ReplicaSet>) => void;
}

/**
 * The positions of one partition, by the id of the holder. This node's comes first, so that it wins
 * a tie in `latestOf`, and nothing is fetched.
 */
type Answers = Map<string, Position>;

/**
 * The number of terms that are reserved for each topology version. A version needs several, because
 * its master may restart and take over again within it.
 */
const TERMS_PER_VERSION = 2 ** 20;
/**
 * How long a takeover that has enough answers still waits for the others. With one more answer it
 * may be able to do without a source whose keys it would otherwise have to compare.
 */
const LAST_ANSWERS_MS = 100;
const LOST_QUORUM_MESSAGE =
  'a quorum of the owners of durable partitions has lost data; acknowledged writes may be missing';
const MERGED_MESSAGE =
  'merged the copies of durable partitions whose latest copy is damaged; transactions may be torn';

export const firstTermOf = ({ version }: Pick<Topology, 'version'>): number =>
  version * TERMS_PER_VERSION;

/** The holder with the latest history. Any whole copy is preferred to those that are not. */
function latestOf(answers: Answers): [id: string, position: Position] {
  return [...answers].reduce((best, other) => {
    const order =
      Number(isWhole(other[1])) - Number(isWhole(best[1])) || comparePositions(other[1], best[1]);
    return order > 0 ? other : best;
  });
}

export class Takeover {
  /** The other nodes that have answered. */
  readonly answered = new Set<string>();
  /** Whether the latest history has a value that is too large for this node. */
  isTooLarge = false;
  readonly #context: DurableContext;
  readonly #options: TakeoverOptions;
  readonly #claim: number;
  readonly #answers = new Map<number, Answers>();
  /** The latest clears of the nodes that have answered. */
  readonly #preambles: Uint8Array[] = [];
  #term: number;

  constructor(context: DurableContext, options: TakeoverOptions) {
    this.#context = context;
    this.#options = options;
    this.#claim = randomId(context.random);
    this.#term = firstTermOf(options.topology);
  }

  *run(): Task {
    const { logs, view } = this.#context;
    const { topology, sets } = this.#options;
    if (!claimAll(logs, topology, [...sets.keys()], this.#claim)) interrupt();
    for (const partition of sets.keys())
      this.#addAnswer(partition, view.self, logs.positionOf(partition));
    yield* suspend((resume) => this.#claimAtHolders(resume));
    const decided = new Map([...sets].filter(([partition]) => this.#hasEnough(partition)));
    if (decided.size === 0) return;
    const partitions = [...decided].filter(([it, set]) => this.#mayHaveLostWrites(it, set)).length;
    yield* this.#apply({ preamble: Buffer.concat(this.#preambles), entries: [] });
    const damaged = this.#latestDamaged(decided);
    const unordered = this.#withoutHistory(decided);
    yield* this.#merge(damaged, (it, id) => this.#answers.get(it)?.has(id) === true);
    yield* this.#merge(unordered, (it, id) => this.#isLatestInSync(it, id));
    let left = [...decided.keys()].filter((it) => !damaged.has(it) && !unordered.has(it));
    while (left.length > 0) left = yield* this.#adopt(left);
    yield* this.#beginTerm([...decided.keys()]);
    if (partitions > 0) this.#context.log.warn({ partitions }, LOST_QUORUM_MESSAGE);
    if (damaged.size > 0) this.#context.log.warn({ partitions: damaged.size }, MERGED_MESSAGE);
    this.#options.onTakenOver(decided);
  }

  /**
   * Whether acknowledged writes may be gone, which is worth a warning: the partition has a history,
   * and the owners whose copies are not complete are enough to have been a write's whole quorum.
   */
  #mayHaveLostWrites(partition: number, { holders }: ReplicaSet): boolean {
    const answers = [...(this.#answers.get(partition) as Answers)];
    const lost = answers.filter(
      ([id, { condition }]) =>
        condition !== CONDITION.complete && holders.quorum.voters.includes(id),
    );
    return lost.length >= holders.quorum.size && answers.some(([, it]) => it.databases !== 0);
  }

  #addAnswer(partition: number, id: string, position: Position): void {
    this.#answers.set(partition, (this.#answers.get(partition) ?? new Map()).set(id, position));
    this.#term = Math.max(this.#term, position.term + 1);
  }

  /** Whether a partition has enough answers, even `without` that of one node. */
  #hasEnough(partition: number, without?: string): boolean {
    const answers = this.#answers.get(partition) as Answers;
    return mayTakeOver(
      (this.#options.sets.get(partition) as ReplicaSet).holders,
      (id) => id !== without && answers.has(id),
      (id) => answers.get(id)?.condition === CONDITION.complete,
    );
  }

  /** Calls `done` once all holders have answered or failed, or soon after enough have answered. */
  #claimAtHolders(done: () => void): void {
    const { view, timers } = this.#context;
    const { sets } = this.#options;
    const partitions = [...sets.keys()];
    const awaited = new Set([...new Set(sets.values())].flatMap(({ holders }) => holders.owners));
    let timer: Timer | undefined;
    const finish = (): void => {
      awaited.clear();
      timer?.cancel();
      done();
    };
    const onReply = (id: string, reply?: Batch): void => {
      if (!awaited.delete(id)) return;
      if (reply !== undefined) {
        this.answered.add(id);
        this.#preambles.push(reply.preamble);
        for (const { partition, position } of reply.entries)
          if (sets.has(partition)) this.#addAnswer(partition, id, position);
      }
      if (awaited.size === 0) finish();
      else if (timer === undefined && partitions.every((it) => this.#hasEnough(it)))
        timer = timers.after(LAST_ANSWERS_MS, finish);
    };
    for (const id of [...awaited].filter((it) => it !== view.self)) {
      const held = partitions.filter((it) => sets.get(it)?.holders.owners.includes(id));
      runTask(this.#claimAt(id, held), (reply) => onReply(id, reply));
    }
    onReply(view.self);
  }

  /**
   * A holder's answer counts only once it and this node have checked each other's data directory,
   * since either may be an older copy whose positions claim to be complete. Such a copy has also
   * forgotten its votes, so two nodes may be masters in different topologies of one version.
   */
  *#claimAt(id: string, partitions: readonly number[]): Task<Batch | undefined> {
    const { followerOf, stamps, digest, shouldContinue } = this.#options;
    const answer = yield* followerOf(id).claim(partitions);
    const peer = answer && (yield* stamps.exchange(id));
    if (peer === undefined || peer.digest !== digest || !shouldContinue()) return undefined;
    return peer.isOutdated ? yield* followerOf(id).claim(partitions) : answer;
  }

  /**
   * Finds the partitions whose copies must be merged, because a damaged copy may be the only one
   * with an acknowledged write. Returns the position of the latest damaged copy of each.
   */
  #latestDamaged(sets: ReadonlyMap<number, ReplicaSet>): Map<number, Position> {
    const positions = new Map<number, Position>();
    for (const [partition, { holders }] of sets) {
      const answers = this.#answers.get(partition) as Answers;
      const latest = [...answers.values()].filter(isDamaged).sort(comparePositions).at(-1);
      const isComplete = (id: string) => answers.get(id)?.condition === CONDITION.complete;
      if (latest === undefined || haveAllWrites(holders, isComplete)) continue;
      const [, best] = latestOf(answers);
      if (!isWhole(best) || comparePositions(latest, best) > 0) positions.set(partition, latest);
    }
    return positions;
  }

  /** This node's positions in the partitions of which no copy has been through a takeover. */
  #withoutHistory(sets: ReadonlyMap<number, ReplicaSet>): Map<number, Position> {
    const positions = new Map<number, Position>();
    for (const partition of sets.keys()) {
      const answers = [...(this.#answers.get(partition) as Answers).values()];
      if (answers.every((it) => it.databases === 0 && !isDamaged(it)))
        positions.set(partition, this.#context.logs.positionOf(partition));
    }
    return positions;
  }

  /**
   * Whether a holder's copy belongs in a merge of copies without history. No write has run since
   * the partition became durable, which their terms tell, or else since this node's start. So a
   * later demotion does not outdate a copy.
   */
  #isLatestInSync(partition: number, id: string): boolean {
    const { topology, sets, firstTopology } = this.#options;
    const { holders } = sets.get(partition) as ReplicaSet;
    const answers = this.#answers.get(partition) as Answers;
    const origin = Math.max(...[...answers.values()].map(({ term }) => term));
    const version = memberOf(topology.previous ?? topology.target, id)?.demotedAt ?? 0;
    const wasInSync = firstTermOf({ version }) > (origin || firstTermOf(firstTopology));
    return answers.has(id) && (wasInSync || isAmongLastInSync(topology, holders, id));
  }

  /**
   * Merges the copies of other nodes into this node's. The result keeps its position until the new
   * term begins, so if this takeover is interrupted, the next one merges again.
   */
  *#merge(
    positions: ReadonlyMap<number, Position>,
    isSource: (partition: number, id: string) => boolean,
  ): Task {
    for (const id of this.answered) {
      const held = new Map([...positions].filter(([it]) => isSource(it, id)));
      if (held.size > 0) yield* this.#copy(this.#options.followerOf(id), held, 'merge');
    }
  }

  /**
   * Adopts the latest history of each partition. If that would take a comparison of the keys, and
   * the other answers are enough without its source, the source's answer is dropped instead: the
   * writes that only it has were never acknowledged. Returns the partitions for which that
   * happened, and which need another source.
   */
  *#adopt(partitions: readonly number[]): Task<number[]> {
    const { view, logs } = this.#context;
    const bySource = new Map<string, Map<number, Position>>();
    for (const partition of partitions) {
      const [id, position] = latestOf(this.#answers.get(partition) as Answers);
      if (id !== view.self)
        bySource.set(id, (bySource.get(id) ?? new Map()).set(partition, position));
    }
    const skipped: number[] = [];
    for (const [id, positions] of bySource) {
      const source = this.#options.followerOf(id);
      const entries = yield* this.#fetch(source, [...positions.keys()]);
      yield* this.#apply({ preamble: NO_BYTES, entries });
      for (const [partition, position] of positions) {
        if (isSamePosition(position, logs.positionOf(partition))) positions.delete(partition);
        else if (this.#hasEnough(partition, id)) {
          this.#answers.get(partition)?.delete(id);
          positions.delete(partition);
          skipped.push(partition);
        }
      }
      if (positions.size > 0) yield* this.#copy(source, positions, 'replace');
    }
    return skipped;
  }

  *#fetch(source: Follower, partitions: readonly number[]): Task<readonly Entry[]> {
    const { logs } = this.#context;
    const own = partitions.map((it) => createEntry(it, UNKNOWN, logs.positionOf(it)));
    return ((yield* source.fetch(own)) ?? interrupt()).entries;
  }

  /** Replaces this node's keys with a source's, or merges the two, and moves to these positions. */
  *#copy(source: Follower, positions: Map<number, Position>, mode: 'replace' | 'merge'): Task {
    const { view, logs, log } = this.#context;
    const partitions = [...positions.keys()];
    const isInParts = mode === 'merge' || partitions.every((it) => !isWhole(logs.positionOf(it)));
    const copy: Copy = { source: source.id, records: new RecordBuffer(), oversized: new Map() };
    let rolledBack = 0;
    const onSurplus = (surplus: Surplus): Task => {
      rolledBack++;
      return rollBack(this.#context, copy, surplus);
    };
    yield* new KeyComparison(this.#context, {
      ...copy,
      target: view.self,
      partitions: positions,
      onOversized: (key) =>
        copy.oversized.set(toLatin1(key), copy.oversized.get(toLatin1(key)) ?? 0n),
      onSurplus: mode === 'replace' ? onSurplus : undefined,
      onStep: () => {
        const isDue = isInParts && copy.records.bytes >= COPY_PART_BYTES;
        const entries = isDue ? copy.records.takePart(positions) : [];
        return this.#apply({ preamble: NO_BYTES, entries });
      },
      shouldContinue: this.#options.shouldContinue,
    }).run();
    const send = (part: Uint8Array) => this.#tryToApply(batchOfEarlyPart(part));
    const makeRoom = (removal: Uint8Array) => this.#makeRoom(copy.records, positions, removal);
    for (const [name, minVersion] of copy.oversized) {
      const options = { ...copy, minVersion, send, makeRoom };
      yield* copyAhead(this.#context, options, Buffer.from(name, 'latin1'));
    }
    // A fetch succeeds only while this node's claim is the latest at the source. So it shows that
    // the source has neither restarted nor taken another master's entries during the comparison.
    yield* this.#fetch(source, partitions);
    // After a rollback, this node has versions that the source lacks. The two copies then differ,
    // and must not have the same exact position.
    if (rolledBack > 0)
      for (const [it, position] of positions) positions.set(it, inexact(position));
    yield* this.#apply({ preamble: NO_BYTES, entries: copy.records.takeEntries(positions) });
    log.info({ peer: source.id, rolledBack }, 'copied the durable databases from a peer');
  }

  /**
   * Begins the new term with an empty entry, and waits until the data log has it. No other node may
   * learn of the term before that. Otherwise this node could restart and choose a lower term, and a
   * follower that has the unused higher one would outrank the writes that are acknowledged later.
   */
  *#beginTerm(partitions: readonly number[]): Task {
    const { logs, view, pipeline, afterCut } = this.#context;
    const { durable: databases } = view;
    const position = { term: this.#term, index: 0, author: this.#claim, databases };
    const complete = { ...position, condition: CONDITION.complete };
    const entries = partitions.map((partition) => {
      const own = logs.positionOf(partition);
      invariant(own.term < this.#term, 'a takeover begins a higher term');
      // The copies of a database that has just become durable may differ. An unknown previous
      // position makes the followers compare their keys.
      const isKnown = own.databases === databases && !this.#options.hasNewKeys;
      return createEntry(partition, isKnown ? own : UNKNOWN, complete);
    });
    yield* this.#apply({ preamble: NO_BYTES, entries });
    if ((yield* suspend<number>((done) => pipeline.whenLogged(done))) !== STATUS.OK) interrupt();
    // The records that the takeover has applied are still in the feeds. A cut must pass them before
    // this node counts as the master, or it would send them out as new entries.
    yield* suspend(afterCut);
    if (!this.#options.shouldContinue()) interrupt();
  }

  *#tryToApply(batch: Batch): Task<number> {
    if (!this.#options.shouldContinue()) interrupt();
    const status = yield* applyLocally(this.#context, this.#claim, batch);
    this.isTooLarge ||= status === STATUS.TOO_LARGE;
    return status;
  }

  /**
   * Removes this node's older value of a collection that does not fit beside the new one. Its copy
   * is then partial, which loses nothing, because the source has all its acknowledged writes.
   */
  *#makeRoom(
    records: RecordBuffer,
    positions: ReadonlyMap<number, Position>,
    removal: Uint8Array,
  ): Task<boolean> {
    records.add(removal);
    yield* this.#apply({ preamble: NO_BYTES, entries: records.takePart(positions) });
    return true;
  }

  *#apply(batch: Batch): Task {
    if ((yield* this.#tryToApply(batch)) !== STATUS.OK) interrupt();
  }
}

/** The results so far of a comparison with a source. */
interface Copy {
  readonly source: string;
  readonly records: RecordBuffer;
  /**
   * The oversized collections, which are copied after the comparison. Maps `toLatin1(key)` to the
   * lowest version that the copy may get, which is 0 unless it is a rollback.
   */
  readonly oversized: Map<string, bigint>;
}

/** Adds the record that replaces a write of this node with the source's state of the key. */
function* rollBack(context: DurableContext, copy: Copy, surplus: Surplus): Task {
  const { key, isLiveAtSource } = surplus;
  const version = versionAbove(surplus.version);
  const nowMs = context.clock.nowMs();
  if (!isLiveAtSource) return copy.records.add(tombstoneRequest(key, version, nowMs));
  const { send } = storeOf(context, copy.source);
  const item = (yield* readReplica(send, peekRequest(key, true))) ?? interrupt();
  if (item.isOversized) copy.oversized.set(toLatin1(key), version);
  else if (item.version === undefined) copy.records.add(tombstoneRequest(key, version, nowMs));
  else copy.records.add(mergeRequest(key, { ...item, version }, nowMs));
}
