/**
 * How a node becomes the master of durable partitions. It claims them at all their sources, which
 * then acknowledge nothing more of the previous master, and adopts the longest history.
 *
 *   all positions are known ─▶ fetch the entries up to the highest, or else copy that source's keys
 *   a source has restarted  ─▶ take the newest version of each key from all sources
 *
 * The sources hold prefixes of one history, so both ways give the same keys. Each source's
 * records are applied as one batch, so that this node holds a prefix too if the takeover fails.
 */

import { all, interrupt, suspend, type Task } from '../../base/task.js';
import { copyBytes } from '../../protocol/bytes.js';
import { STATUS } from '../../protocol/status.js';
import { tombstoneRequest } from '../replication/replicaRequests.js';
import { type DurableContext, randomId } from './context.js';
import type { Follower } from './follower.js';
import { copyAhead, KeyComparison, RecordBuffer, type Surplus } from './keyComparison.js';
import { type Batch, batchOfEarlyPart, NO_BYTES } from './messages.js';
import {
  createEntry,
  type Entry,
  isSamePosition,
  type Position,
  UNKNOWN,
} from './partitionLogs.js';
import { applyLocally } from './replicaService.js';
import type { ReplicaSet } from './replicaSets.js';

export interface TakeoverOptions {
  readonly sets: ReadonlyMap<number, ReplicaSet>;
  readonly followerOf: (id: string) => Follower;
  readonly shouldContinue: () => boolean;
  /** Called for each partition whose sources have all responded, at the end of the task. */
  readonly onTakenOver: (partition: number) => void;
}

interface Source {
  readonly follower: Follower;
  readonly preamble: Uint8Array;
  readonly positions: ReadonlyMap<number, Position>;
  /** The partitions in which it has the highest position, and that position. */
  readonly ahead: Map<number, Position>;
  /** Those whose keys are merged with this node's, each with `UNKNOWN`. */
  readonly unordered: Map<number, Position>;
}

/** A history that starts anew is numbered from the time, and so above all earlier ones. */
const INDEXES_PER_MS = 1000;

export class Takeover {
  readonly #context: DurableContext;
  readonly #options: TakeoverOptions;
  readonly #claim: number;
  readonly #sources = new Map<string, Source>();
  /** The partitions whose sources have all responded, and the positions at which they continue. */
  readonly #results = new Map<number, Position>();

  constructor(context: DurableContext, options: TakeoverOptions) {
    this.#context = context;
    this.#options = options;
    this.#claim = randomId(context.random);
  }

  *run(): Task {
    const { logs, view, afterCut } = this.#context;
    const { sets, shouldContinue, onTakenOver } = this.#options;
    if (!logs.claim([...sets.keys()], this.#claim)) interrupt();
    const ids = new Set([...new Set(sets.values())].flatMap(({ sources }) => sources));
    ids.delete(view.self);
    yield* all([...ids].map((id) => this.#claimAt(id)));
    for (const [partition, set] of sets) this.#plan(partition, set);
    for (const source of this.#sources.values()) yield* this.#pull(source);
    // The records that this node has applied must not become entries of its own.
    yield* suspend(afterCut);
    if (!shouldContinue()) interrupt();
    for (const [partition, position] of this.#results) {
      if (!isSamePosition(position, logs.positionOf(partition))) logs.reset(partition, position);
      onTakenOver(partition);
    }
  }

  *#claimAt(id: string): Task {
    const { sets, followerOf } = this.#options;
    const follower = followerOf(id);
    const partitions = [...sets.keys()].filter((it) => sets.get(it)?.sources.includes(id));
    const reply = yield* follower.claim(partitions);
    if (reply === undefined) return;
    const { preamble, entries } = reply;
    const positions = new Map(entries.map((it) => [it.partition, it.position]));
    this.#sources.set(id, {
      follower,
      preamble,
      positions,
      ahead: new Map(),
      unordered: new Map(),
    });
  }

  #plan(partition: number, set: ReplicaSet): void {
    const { logs, clock } = this.#context;
    const others = set.sources.flatMap((id) => this.#sources.get(id) ?? []);
    if (others.length < set.sources.length - 1) return;
    const positionAt = (source: Source): Position => source.positions.get(partition) ?? UNKNOWN;
    const own = logs.positionOf(partition);
    const positions = [own, ...others.map(positionAt)];
    const highest = positions.reduce((a, b) => (b.index > a.index ? b : a));
    if (positions.every(({ index }) => index !== 0)) {
      others.find((source) => positionAt(source) === highest)?.ahead.set(partition, highest);
      this.#results.set(partition, highest);
      return;
    }
    for (const source of others) {
      const position = positionAt(source);
      if (position.index === 0 || position === highest) source.unordered.set(partition, UNKNOWN);
    }
    const index = Math.max(highest.index + 1, Math.floor(clock.nowMs()) * INDEXES_PER_MS);
    this.#results.set(partition, { index, author: this.#claim });
  }

  *#pull({ follower, preamble, ahead, unordered }: Source): Task {
    const entries = yield* this.#fetch(follower, [...ahead.keys()]);
    for (const { partition } of entries) ahead.delete(partition);
    yield* this.#apply({ preamble, entries });
    yield* this.#copy(follower, ahead, 'replace');
    yield* this.#copy(follower, unordered, 'merge');
  }

  *#fetch(follower: Follower, partitions: readonly number[]): Task<readonly Entry[]> {
    const { logs } = this.#context;
    const own = partitions.map((it) => createEntry(it, UNKNOWN, logs.positionOf(it)));
    return own.length === 0 ? [] : ((yield* follower.fetch(own)) ?? interrupt()).entries;
  }

  *#copy(from: Follower, positions: Map<number, Position>, mode: 'replace' | 'merge'): Task {
    if (positions.size === 0) return;
    const { view, clock } = this.#context;
    const records = new RecordBuffer();
    const oversized: Uint8Array[] = [];
    const remove = ({ key, version, isTie }: Surplus): undefined => {
      // The source is ahead, so its value has won that tie before, and its record does so again.
      if (!isTie) records.add(tombstoneRequest(key, version, clock.nowMs()));
    };
    yield* new KeyComparison(this.#context, {
      source: from.id,
      target: view.self,
      partitions: positions,
      records,
      onOversized: (key) => oversized.push(copyBytes(key)),
      onSurplus: mode === 'replace' ? remove : undefined,
      shouldContinue: this.#options.shouldContinue,
    }).run();
    for (const key of oversized)
      yield* copyAhead(this.#context, { source: from.id, records }, key, (part) =>
        this.#applyEarlyPart(part),
      );
    // The claim shows that the source has neither restarted nor changed during the walk.
    yield* this.#fetch(from, [...positions.keys()]);
    yield* this.#apply({ preamble: NO_BYTES, entries: records.takeEntries(positions) });
  }

  *#applyEarlyPart(request: Uint8Array): Task<number> {
    yield* this.#apply(batchOfEarlyPart(request));
    return STATUS.OK;
  }

  *#apply(batch: Batch): Task {
    if (!this.#options.shouldContinue()) interrupt();
    yield* applyLocally(this.#context, this.#claim, batch);
  }
}
