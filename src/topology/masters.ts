/**
 * The master of each key under multi-master replication: the one owner that runs its
 * read-modify-writes and the requests of Redis clients. It is the first owner of the best rank.
 *
 * Each node works that out from its own view of the cluster, and two views differ while a change
 * spreads. So a node serves a key that it has gained only once the view is confirmed, which means
 * that the previous master has stopped and has delivered its writes (`masterHandover.ts`). The same
 * goes for the roles of the other strategies (`roles.ts`).
 */
import { byOwners, type Placement } from './placement.js';
import type { Layout, Member } from './topology.js';

/** How fit a member is to be a master; the lowest is best. The numbers are sent between nodes. */
export const RANK = {
  eligible: 0,
  /** It may have missed writes. */
  catchingUp: 1,
  /** It is catching up after a time in which the others have run without it. */
  returning: 2,
  stopping: 3,
  /** Its disk or its clock keeps it from writing. */
  unwritable: 4,
  /** It is alive, but has not reported its rank since it was down. */
  unknown: 5,
  down: 6,
} as const;

/** The owners that hold the data of each partition. */
export interface Holders {
  readonly layout: Layout;
  readonly placement: Placement;
  partitionOf(bytes: Uint8Array): number;
  of(partition: number): readonly Member[];
}

/** The inputs that decide the masters. They must not change. */
export interface Assignment<H = Holders> {
  readonly holders: H;
  readonly rankOf: (id: string) => number;
}

/** After this many unconfirmed changes, all keys need confirmation again. */
const MAX_HISTORY = 64;

/** The first of the owners that have the best rank. */
export function masterAmong(
  owners: readonly Member[],
  rankOf: Assignment['rankOf'],
): Member | undefined {
  let best = owners[0];
  for (const owner of owners) if (best && rankOf(owner.id) < rankOf(best.id)) best = owner;
  return best;
}

function masterIn({ holders, rankOf }: Assignment, key: Uint8Array): Member | undefined {
  return masterAmong(holders.of(holders.partitionOf(key)), rankOf);
}

function partitionsMasteredBy(id: string, { holders, rankOf }: Assignment): number[] {
  const { placement } = holders;
  const isMaster = byOwners(placement, (owners) => masterAmong(owners, rankOf)?.id === id);
  const partitions: number[] = [];
  for (let partition = 0; partition < placement.partitions; partition++)
    if (isMaster(partition)) partitions.push(partition);
  return partitions;
}

/** The distinct lists of owners that these partitions of `layout` had under earlier `holders`. */
function ownersThen(partitions: number[], layout: Layout, holders: Holders): Set<Member[]> {
  const listOf = byOwners(holders.placement, (owners) => owners);
  const lists = new Set<Member[]>();
  for (const partition of partitions) {
    // Ranges are only ever split, so this one lies within one range of each earlier layout.
    const from = layout.ranges[partition]?.from;
    lists.add(listOf(from ? holders.partitionOf(from) : partition));
  }
  return lists;
}

export class Masters<H extends Holders> {
  /** The last confirmed assignment if `#wasConfirmed`, and all since then. */
  #history: Assignment<H>[] = [];
  #wasConfirmed = false;
  /** By partition, those of the current assignment that have been looked up. */
  #masters: (Member | undefined)[] | undefined;

  get isConfirmed(): boolean {
    return this.#wasConfirmed && this.#history.length === 1;
  }

  /** Whether any assignment since the last `reset` has been confirmed. */
  get wasConfirmed(): boolean {
    return this.#wasConfirmed;
  }

  assign(assignment: Assignment<H>): void {
    if (this.#history.length === MAX_HISTORY) this.reset();
    this.#history.push(assignment);
    this.#masters = undefined;
  }

  /** Makes every role need a confirmation. An assignment must follow. */
  reset(): void {
    this.#history = [];
    this.#wasConfirmed = false;
  }

  confirm(): void {
    this.#history = this.#history.slice(-1);
    this.#wasConfirmed = true;
  }

  masterOf(key: Uint8Array): Member | undefined {
    const current = this.#history.at(-1);
    if (current === undefined) return undefined;
    this.#masters ??= new Array(current.holders.placement.partitions).fill(undefined);
    const partition = current.holders.partitionOf(key);
    this.#masters[partition] ??= masterIn(current, key);
    return this.#masters[partition];
  }

  /** Whether `self`, which is the master of a key, needs no hand-over for it. */
  hasTakenOver(self: string, key: Uint8Array): boolean {
    if (this.isConfirmed) return true;
    return this.heldThroughout(
      (it) => this.#isReliable(it, self) && masterIn(it, key)?.id === self,
    );
  }

  /** Whether this node has had a role ever since the last confirmation. */
  heldThroughout(hasRole: (assignment: Assignment<H>) => boolean): boolean {
    return this.#wasConfirmed && this.#history.every(hasRole);
  }

  /** A node that is not eligible may have been out of touch, and wrong about the masters. */
  #isReliable({ rankOf }: Assignment, self: string): boolean {
    return this.#wasConfirmed && rankOf(self) === RANK.eligible;
  }

  /** The other members that may have been masters of the keys of `self` since the confirmation. */
  predecessorsOf(self: string): Set<string> {
    const ids = new Set<string>();
    const current = this.#history.at(-1);
    if (current === undefined || this.isConfirmed) return ids;
    const mastered = partitionsMasteredBy(self, current);
    for (const it of this.#history) {
      for (const owners of ownersThen(mastered, current.holders.layout, it.holders)) {
        if (this.#isReliable(it, self)) ids.add(masterAmong(owners, it.rankOf)?.id ?? self);
        else for (const { id } of owners) if (it.rankOf(id) !== RANK.down) ids.add(id);
      }
    }
    ids.delete(self);
    return ids;
  }
}
