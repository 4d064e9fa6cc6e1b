/** A node's share of a scan: the keys of which it is the first owner that is not skipped. */
import { isInMask } from '../../base/databases.js';
import { slotOfDatabase } from '../../base/slot.js';
import type { StoreLane } from '../../store/lane.js';
import { partitionOf } from '../../topology/partition.js';
import type { Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';

const LATEST = new WeakMap<ClusterView, KeyShare>();

/** The sum of `Lane.countKeys` over the arenas. */
export function countKeys(lane: StoreLane, database: number, slots?: Uint8Array) {
  const counts = lane.arenaLanes.map((arena) => arena.countKeys(database, slots));
  return counts.every((n) => n !== undefined) ? counts.reduce((sum, n) => sum + n) : undefined;
}

export class KeyShare {
  readonly #hasAllKeys: boolean;
  readonly #topology: Topology | undefined;
  readonly #self: string;
  readonly #skipped: readonly string[];
  /** 1 for each of its partitions. */
  readonly #mask: Uint8Array;

  static of(view: ClusterView, skipped: readonly string[]): KeyShare {
    let share = LATEST.get(view);
    if (share === undefined || !share.#isFor(view, skipped)) {
      share = new KeyShare(view, skipped);
      LATEST.set(view, share);
    }
    return share;
  }

  private constructor(view: ClusterView, skipped: readonly string[]) {
    this.#topology = view.topology;
    this.#self = view.self;
    this.#skipped = skipped;
    this.#mask = Uint8Array.from(view.holders(), (holders) =>
      Number(holders.find(({ id }) => !skipped.includes(id))?.id === view.self),
    );
    this.#hasAllKeys = !this.#mask.includes(0);
  }

  #isFor({ topology, self }: ClusterView, skipped: readonly string[]): boolean {
    const hasSameSkipped =
      skipped.length === this.#skipped.length && this.#skipped.every((id, n) => id === skipped[n]);
    return hasSameSkipped && topology === this.#topology && self === this.#self;
  }

  /** Whether it has the stored key in `bytes[at, end)`. */
  includes(bytes: Uint8Array, at: number, end: number): boolean {
    if (this.#hasAllKeys) return true;
    const { previous, target, partitioner } = this.#topology as Topology;
    return this.#mask[partitionOf(previous ?? target, partitioner, bytes, at, end)] === 1;
  }

  /** Its keys in a database, from the store's counters. Undefined if only a scan can tell. */
  count(lane: StoreLane, database: number): number | undefined {
    if (this.#hasAllKeys) return countKeys(lane, database);
    if (isInMask(this.#topology?.target.unsharded ?? 0, database))
      return this.#mask[slotOfDatabase(database)] ? countKeys(lane, database) : 0;
    return this.#topology?.partitioner === 'hash'
      ? countKeys(lane, database, this.#mask)
      : undefined;
  }
}
