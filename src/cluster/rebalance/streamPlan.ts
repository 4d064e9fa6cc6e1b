/**
 * Tracks which partitions a new owner still has to stream, and from which previous owners. A stream
 * scans all keys of one source and pulls those of the incoming partitions that are missing or older
 * locally. One stream covers all partitions from that source, so its keys are scanned only once.
 *
 * Streaming from one previous owner is not enough, because it may lack a write that a majority
 * acknowledged. So every previous owner is streamed from, after it has learned the new topology and
 * replicates to the new owners. Data already received is compared, not transferred again. Once a
 * majority has been streamed from, owners that are down are not waited for: repair delivers their
 * writes when they return. Owners that are down and were removed from the cluster are never waited
 * for.
 *
 * A previous owner that appears down may keep accepting writes, unaware of the migration. Every
 * source that was streamed from knows the new topology, and epoch fencing keeps its acknowledgement
 * of such a write from counting. The remaining owners are a minority, so the write cannot reach a
 * quorum.
 *
 * This module performs no I/O.
 */

import { invariant } from '../../base/invariant.js';
import { type Migration, type Partition, partitionsOf } from '../../topology/migrations.js';

/**
 * `ready`: can be streamed from. `behind`: not yet, but must be waited for. `down`: unreachable.
 * `gone`: no longer needed as a source.
 */
export type SourceState = 'ready' | 'behind' | 'down' | 'gone';

/** Migration progress of a new owner. */
export interface MigrationProgress {
  /** Number of incoming partitions. */
  readonly total: number;
  readonly done: number;
  /** Partitions for which no source is currently ready. */
  readonly stuck: number;
  /** Data transferred so far. */
  readonly bytes: number;
  readonly items: number;
}

/** The partitions to stream from one source. */
export interface StreamTask {
  readonly source: string;
  readonly partitions: readonly Partition[];
}

type GroupState = 'done' | 'pending' | 'stuck';

/**
 * Partitions with the same sources and owners. There are thousands of partitions but few groups.
 */
interface PartitionGroup {
  readonly sources: readonly string[];
  /** The target owners, as in `Migration.owners`. */
  readonly owners: string;
  /** The sources whose stream has completed. */
  readonly streamed: Set<string>;
  readonly partitions: Partition[];
}

export function keyOf(partition: Partition): number | string {
  if (partition.kind === 'slot') return partition.slot;
  return `${partition.from.join('.')}-${partition.to?.join('.') ?? ''}`;
}

function groupStateOf(
  { sources, streamed }: PartitionGroup,
  stateOf: (source: string) => SourceState,
): GroupState {
  const states = sources.filter((source) => !streamed.has(source)).map(stateOf);
  const hasLiveSource = states.includes('ready') || states.includes('behind');
  // A source that is down may hold the only remaining copy of a majority-acknowledged write.
  if (!hasLiveSource && (!states.includes('down') || 2 * streamed.size > sources.length))
    return 'done';
  return states.includes('ready') ? 'pending' : 'stuck';
}

/** The streaming state of one node's incoming partitions. */
export class StreamPlan {
  readonly #groups: readonly PartitionGroup[];
  /** Keyed by `keyOf(partition)`. */
  readonly #groupOf = new Map<number | string, PartitionGroup>();
  #bytes = 0;
  #items = 0;

  /**
   * `migrations` are those that target this node. Streams completed under the `previous` plan still
   * count unless the partition's target owners have changed: in that case a write may since have
   * reached a majority of the earlier owners, but neither this node nor enough of the new ones.
   */
  constructor(migrations: readonly Migration[], previous?: StreamPlan) {
    const groups = new Map<string, PartitionGroup>();
    const groupFor = ({ sources, owners }: Migration, before?: PartitionGroup): PartitionGroup => {
      const streamed =
        before?.owners === owners ? sources.filter((id) => before.streamed.has(id)) : [];
      const key = `${sources} ${owners} ${streamed}`;
      if (!groups.has(key))
        groups.set(key, { sources, owners, streamed: new Set(streamed), partitions: [] });
      return groups.get(key) as PartitionGroup;
    };
    for (const migration of migrations) {
      let group: PartitionGroup | undefined;
      let lastBefore: PartitionGroup | undefined;
      for (const partition of partitionsOf(migration)) {
        const before = previous === undefined ? undefined : previous.#groupOf.get(keyOf(partition));
        if (group === undefined || before !== lastBefore) group = groupFor(migration, before);
        lastBefore = before;
        group.partitions.push(partition);
        this.#groupOf.set(keyOf(partition), group);
      }
    }
    this.#groups = [...groups.values()];
    if (previous !== undefined) this.recordTransfer(previous.#items, previous.#bytes);
  }

  /** The next stream to start, if any: the ready source with the most outstanding partitions. */
  next(stateOf: (source: string) => SourceState): StreamTask | undefined {
    let best: StreamTask | undefined;
    for (const source of new Set(this.#groups.flatMap(({ sources }) => sources))) {
      if (stateOf(source) !== 'ready') continue;
      const partitions = this.#missingFrom(source).flatMap((group) => group.partitions);
      if (partitions.length > (best?.partitions.length ?? 0)) best = { source, partitions };
    }
    return best;
  }

  #missingFrom(source: string): PartitionGroup[] {
    return this.#groups.filter(
      ({ sources, streamed }) => sources.includes(source) && !streamed.has(source),
    );
  }

  /**
   * Whether a stream from `source` would be only a *check*: other sources have already brought all
   * its partitions, so it compares them and transfers little.
   */
  isCheck(source: string): boolean {
    return this.#missingFrom(source).every(({ streamed }) => streamed.size > 0);
  }

  /** Adds to the transfer counters. */
  recordTransfer(items: number, bytes: number): void {
    this.#items += items;
    this.#bytes += bytes;
  }

  /** Marks a stream returned by `next` as complete. */
  markComplete({ source }: StreamTask): void {
    for (const { streamed } of this.#missingFrom(source)) streamed.add(source);
  }

  progress(stateOf: (source: string) => SourceState): MigrationProgress {
    const counts = { done: 0, pending: 0, stuck: 0 };
    for (const group of this.#groups)
      counts[groupStateOf(group, stateOf)] += group.partitions.length;
    const { done, stuck } = counts;
    invariant(
      done + stuck + counts.pending === this.#groupOf.size,
      'each incoming partition is in one group',
    );
    return { total: this.#groupOf.size, done, stuck, bytes: this.#bytes, items: this.#items };
  }
}
