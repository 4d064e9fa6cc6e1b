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

import { all, runTask, suspend } from '../../base/task.js';
import { STATUS } from '../../protocol/status.js';
import { tombstoneRequest } from '../replication/replicaRequests.js';
import { type DurableContext, randomId } from './context.js';
import type { Follower } from './follower.js';
import { KeyComparison, type KeyComparisonOptions } from './keyComparison.js';
import { type Batch, NO_BYTES } from './messages.js';
import { createEntry, isSamePosition, type Position, UNKNOWN } from './partitionLogs.js';
import { applyEntries } from './replicaService.js';
import type { ReplicaSet } from './replicaSets.js';

export interface TakeoverOptions {
  readonly sets: ReadonlyMap<number, ReplicaSet>;
  readonly followerOf: (id: string) => Follower;
  readonly shouldContinue: () => boolean;
  /** Gets the partitions that this node has taken over, which may be none. */
  readonly done: (partitions: readonly number[]) => void;
}

interface Source {
  readonly follower: Follower;
  readonly clears: Uint8Array;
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

  start(): void {
    const { logs, view } = this.#context;
    const { sets, done } = this.#options;
    if (!logs.claim([...sets.keys()], this.#claim)) {
      done([]);
      return;
    }
    const ids = new Set([...new Set(sets.values())].flatMap(({ sources }) => sources));
    ids.delete(view.self);
    const claim = (id: string) => suspend((next) => this.#claimAt(id, next));
    runTask(all([...ids].map(claim)), () => {
      for (const [partition, set] of sets) this.#plan(partition, set);
      this.#pull([...this.#sources.values()]);
    });
  }

  #claimAt(id: string, next: () => void): void {
    const { sets, followerOf } = this.#options;
    const follower = followerOf(id);
    const partitions = [...sets.keys()].filter((it) => sets.get(it)?.sources.includes(id));
    follower.claim(partitions, (reply) => {
      if (reply !== undefined) {
        const positions = new Map(reply.entries.map((it) => [it.partition, it.position]));
        const { clears } = reply;
        this.#sources.set(id, {
          follower,
          clears,
          positions,
          ahead: new Map(),
          unordered: new Map(),
        });
      }
      next();
    });
  }

  #plan(partition: number, set: ReplicaSet): void {
    const { logs, clock } = this.#context;
    const others = set.sources.flatMap((id) => this.#sources.get(id) ?? []);
    if (others.length < set.sources.length - 1) return;
    const positionAt = ({ positions }: Source): Position => positions.get(partition) ?? UNKNOWN;
    const own = logs.positionOf(partition);
    const all = [own, ...others.map(positionAt)];
    const highest = all.reduce((a, b) => (b.index > a.index ? b : a));
    if (all.every(({ index }) => index !== 0)) {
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

  #pull([source, ...rest]: readonly Source[]): void {
    if (source === undefined) {
      // The records that this node has applied must not become entries of its own.
      this.#context.afterCut(() => this.#finish());
      return;
    }
    const { clock } = this.#context;
    const remove: KeyComparisonOptions['onSurplus'] = (keys, next) =>
      next(keys.map(({ key, version }) => tombstoneRequest(key, version, clock.nowMs())));
    const merge = (): void =>
      this.#copy(source, source.unordered, undefined, () => this.#pull(rest));
    this.#fetch(source, [...source.ahead.keys()], ({ entries }) => {
      for (const { partition } of entries) source.ahead.delete(partition);
      const batch = { clears: source.clears, entries };
      this.#apply(batch, () => this.#copy(source, source.ahead, remove, merge));
    });
  }

  #fetch({ follower }: Source, partitions: readonly number[], next: (batch: Batch) => void): void {
    const { logs } = this.#context;
    const own = partitions.map((it) => createEntry(it, UNKNOWN, logs.positionOf(it)));
    if (own.length === 0) next({ clears: NO_BYTES, entries: [] });
    else follower.fetch(own, (batch) => (batch ? next(batch) : this.#options.done([])));
  }

  #copy(
    source: Source,
    positions: ReadonlyMap<number, Position>,
    onSurplus: KeyComparisonOptions['onSurplus'],
    next: () => void,
  ): void {
    const { view } = this.#context;
    new KeyComparison(this.#context, {
      source: source.follower.id,
      target: view.self,
      positions,
      shouldContinue: this.#options.shouldContinue,
      onSurplus,
      done: (entries) => {
        if (entries === undefined) return this.#options.done([]);
        // The claim shows that the source has neither restarted nor changed during the scan.
        const apply = (): void => this.#apply({ clears: NO_BYTES, entries }, next);
        this.#fetch(source, [...positions.keys()], apply);
      },
    }).start();
  }

  #apply(batch: Batch, next: () => void): void {
    const { pipeline, logs } = this.#context;
    const { shouldContinue, done } = this.#options;
    const onApplied = (status: number): void => (status === STATUS.OK ? next() : done([]));
    if (shouldContinue()) applyEntries(pipeline, logs, this.#claim, batch, onApplied);
    else done([]);
  }

  #finish(): void {
    const { logs } = this.#context;
    if (!this.#options.shouldContinue()) this.#results.clear();
    for (const [partition, position] of this.#results)
      if (!isSamePosition(position, logs.positionOf(partition))) logs.reset(partition, position);
    this.#options.done([...this.#results.keys()]);
  }
}
