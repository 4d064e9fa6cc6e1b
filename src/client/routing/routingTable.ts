/**
 * Maps a key to the nodes to try: the owners of its partition in the latest known topology.
 *
 * During a migration the previous owners have all the data and the target owners may not, so the
 * previous ones come first. Reads prefer the client's zone if any owner may serve them.
 * Multi-master writes go to the first owner, so that concurrent writes to a key are ordered on one
 * node instead of conflicting later.
 */
import { isInMask, storedKey } from '../../base/databases.js';
import { routingSlotOfName, SLOTS, slotOf, slotOfName } from '../../base/slot.js';
import type { Key } from '../../protocol/apiTypes.js';
import { maxTextBytes, textBytes, writeText } from '../../protocol/text.js';
import { partitionOf } from '../../topology/partition.js';
import { ownersOf, type Placement, placementOf } from '../../topology/placement.js';
import {
  hasPrimaries,
  inSyncOwners,
  lastInSync,
  ownersFor,
  type Role,
} from '../../topology/roles.js';
import { wantedVoters } from '../../topology/shards.js';
import {
  durableDatabasesOf,
  type Layout,
  type Member,
  membersOf,
  type Partitioner,
  type Topology,
} from '../../topology/topology.js';

/** The purpose of a call, which selects owners by replication strategy; `list` is a scan. */
export type Intent = Role | 'list' | 'strong';
type OwnerIntent = Exclude<Intent, 'strong'>;

/** Size of the reusable buffer for encoding string keys, in bytes. */
const SCRATCH_BYTES = 1024;
const scratch = new Uint8Array(SCRATCH_BYTES);

/** The hash slot of a key. Throws `InvalidArgumentError` for a lone surrogate. */
export function slotOfKey(key: Key): number {
  if (typeof key !== 'string') return slotOfName(key);
  if (maxTextBytes(key) > SCRATCH_BYTES) return slotOfName(textBytes(key));
  return slotOfName(scratch, 0, writeText(scratch, 0, key));
}

/** After this time the preferred leaders are tried again, because they take their shards back. */
const REMEMBER_LEADERS_MS = 30_000;

/** A layout with its lazily computed placement. */
class OwnerMap {
  readonly #layout: Layout;
  readonly #partitioner: Partitioner;
  readonly #database: number;
  #placement: Placement | undefined;

  constructor(layout: Layout, partitioner: Partitioner, database: number) {
    this.#database = database;
    this.#layout = layout;
    this.#partitioner = partitioner;
  }

  ownersOf(partition: number): readonly Member[] {
    this.#placement ??= placementOf(this.#layout, this.#partitioner);
    return ownersOf(this.#placement, partition);
  }

  partitionOf(key: Key): number {
    if (typeof key !== 'string') return this.#partitionOfBytes(key);
    if (maxTextBytes(key) > SCRATCH_BYTES) return this.#partitionOfBytes(textBytes(key));
    const end = writeText(scratch, 0, key);
    if (this.#partitioner === 'hash')
      return routingSlotOfName(this.#layout.unsharded ?? 0, this.#database, scratch, 0, end);
    return this.#partitionOfBytes(scratch.subarray(0, end));
  }

  #partitionOfBytes(key: Uint8Array): number {
    return partitionOf(this.#layout, this.#partitioner, storedKey(this.#database, key));
  }
}

/** Cached routes by partition, filled on demand. */
type Routes = (readonly Member[] | undefined)[];

/** V8 would turn an array that grows by scattered writes into a hash table. */
const newRoutes = (): Routes => new Array(SLOTS);

const noRoutes = () => ({ read: undefined, write: undefined, list: undefined });

/** The client's view of key ownership. */
export class RoutingTable {
  readonly #zone: string;
  readonly #database: number;
  #topology: Topology | undefined;
  #isDurable = false;
  /** A key's partition is its hash slot. */
  #isRoutedBySlot = false;
  #target: OwnerMap | undefined;
  #previous: OwnerMap | undefined;
  #routes: Record<OwnerIntent, Routes | undefined> = noRoutes();
  /** By shard of the strong keyspace, computed on first use. */
  #voters: readonly (readonly Member[])[] | undefined;
  /** The monotonic time at which `#voters` returns to the preferred order, if it has left it. */
  #leadersExpiryMs = Number.POSITIVE_INFINITY;

  /** `zone` is the client's zone, or empty for no preference. Keys are names in `database`. */
  constructor(zone = '', database = 0) {
    this.#database = database;
    this.#zone = zone;
  }

  /** The latest accepted topology. */
  get topology(): Topology | undefined {
    return this.#topology;
  }

  /** All members of the topology, including those that are leaving. */
  get members(): Member[] {
    return membersOf(this.#topology);
  }

  /** Accepts a topology if it is newer or from a different cluster; returns whether it did. */
  update(topology: Topology): boolean {
    const known = this.#topology;
    const sameCluster = known?.cluster === topology.cluster;
    if (sameCluster && known.version >= topology.version) return false;
    const { target, previous, partitioner } = topology;
    this.#topology = topology;
    this.#isDurable = isInMask(durableDatabasesOf(topology), this.#database);
    this.#isRoutedBySlot =
      partitioner === 'hash' && !isInMask(target.unsharded ?? 0, this.#database);
    this.#target = new OwnerMap(target, partitioner, this.#database);
    this.#previous = previous && new OwnerMap(previous, partitioner, this.#database);
    this.#routes = noRoutes();
    this.#forgetLeaders();
    return true;
  }

  /**
   * The nodes to try for a key, in order of preference; empty if no topology is known. Throws
   * `InvalidArgumentError` for a key with a lone surrogate. `slot` is its `slotOfKey`, if known.
   */
  routeOf(key: Key, intent: Intent, slot?: number): readonly Member[] {
    const target = this.#target;
    if (target === undefined) return [];
    if (intent === 'strong') return this.#votersOf(key);
    const partition = slot !== undefined && this.#isRoutedBySlot ? slot : target.partitionOf(key);
    const routes = this.#routesOf(intent);
    const known = routes[partition];
    if (known !== undefined) return known;
    const route = this.#jointRoute(key, intent, target, partition);
    // Hash slots are the same in both layouts, but ranges may differ and cannot be cached.
    const cacheable = this.#previous === undefined || this.#topology?.partitioner === 'hash';
    if (cacheable) routes[partition] = route;
    return route;
  }

  /** A property whose name varies is looked up slowly, so those of most calls are named. */
  #routesOf(intent: OwnerIntent): Routes {
    const all = this.#routes;
    const known = intent === 'read' ? all.read : intent === 'write' ? all.write : all.list;
    if (known !== undefined) return known;
    all[intent] = newRoutes();
    return all[intent];
  }

  /** The first voter usually leads, which saves a write the forwarding. */
  #votersOf(key: Key): readonly Member[] {
    this.#voters ??= wantedVoters(this.#topology as Topology);
    const slot = typeof key === 'string' ? slotOfKey(key) : slotOf(key);
    return this.#voters[slot % this.#voters.length] ?? [];
  }

  /** The voters before the leader of the shard of `key` have failed, and go last in all shards. */
  rememberLeader(key: Key, leaderId: string, nowMs: number): void {
    const voters = this.#votersOf(key);
    const rank = voters.findIndex(({ id }) => id === leaderId);
    const failed = voters.filter((_, at) => at < rank);
    this.#voters = this.#voters?.map((others) => moveToEnd(others, (it) => failed.includes(it)));
    this.#leadersExpiryMs = Math.min(this.#leadersExpiryMs, nowMs + REMEMBER_LEADERS_MS);
  }

  expireLeaders(nowMs: number): void {
    if (nowMs >= this.#leadersExpiryMs) this.#forgetLeaders();
  }

  #forgetLeaders(): void {
    this.#voters = undefined;
    this.#leadersExpiryMs = Number.POSITIVE_INFINITY;
  }

  #jointRoute(key: Key, intent: OwnerIntent, target: OwnerMap, partition: number) {
    const previous = this.#previous?.ownersOf(this.#previous.partitionOf(key));
    const old = previous === undefined ? [] : this.#owners(previous, intent);
    // Primary and chain roles stay with the previous owners until the migration commits.
    if (old.length > 0 && hasPrimaries(this.#topology?.strategy)) return old;
    const isNew = ({ id }: Member): boolean => !old.some((other) => other.id === id);
    return [...old, ...this.#owners(target.ownersOf(partition), intent).filter(isNew)];
  }

  #owners(all: readonly Member[], intent: OwnerIntent): readonly Member[] {
    const { strategy = 'multi-master' } = this.#topology ?? {};
    // Only the master is sure to have all writes to a durable database, and the others forward.
    if (this.#isDurable) return intent === 'list' ? lastInSync(all) : all;
    if (intent === 'list') return hasPrimaries(strategy) ? inSyncOwners(all) : all;
    const owners = ownersFor(intent, strategy, all);
    if (intent === 'write') return owners;
    return this.#zone === '' ? owners : moveToEnd(owners, ({ zone }) => zone !== this.#zone);
  }
}

/** A stable partition that moves the members matching `isLast` to the end. */
function moveToEnd(members: readonly Member[], isLast: (member: Member) => boolean): Member[] {
  return [...members.filter((member) => !isLast(member)), ...members.filter(isLast)];
}
