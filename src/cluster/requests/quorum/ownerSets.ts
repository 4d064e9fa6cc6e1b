/**
 * Groups keys by their owners, so that requests for many keys can be sent to the same peers in one
 * frame, and chooses just enough of those peers for a consistency level.
 */
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import { isFullyReplicated } from '../../../topology/placement.js';
import type { Member, Topology } from '../../../topology/topology.js';
import { isLevelMet, type OwnerGroups } from '../../replication/consistencyLevel.js';
import { canReach } from '../peerHealth.js';
import type { ReplicaAccess } from '../requestContext.js';
import { countedOwners } from '../routing/cacheRouting.js';

/** Under one topology, all keys with the same owners, in whatever order, share one instance. */
export interface OwnerSet {
  readonly topology: Topology | undefined;
  /** The ids that count towards a level: one group, or two during a migration. */
  readonly groups: OwnerGroups;
  /** The members in `groups`, except this node. */
  readonly peers: readonly Member[];
}

interface OwnedRequest {
  readonly buffer: Uint8Array;
  readonly keyAt: number;
  readonly keyEnd: number;
  owners: OwnerSet | undefined;
}

/** How long a peer is chosen last after it was slow or rejected a request. */
const AVOID_MS = 5000;

export class OwnerSets {
  readonly #deps: ReplicaAccess;
  #topology: Topology | undefined;
  #self = '';
  #byPartition: (OwnerSet | undefined)[] = [];
  /** Every owner has every key, so there is no need to hash it. */
  #isFullyReplicated = false;
  readonly #byIds = new Map<string, OwnerSet>();
  readonly #avoidedUntilMs = new Map<string, number>();
  readonly #rotations = new WeakMap<OwnerSet, number>();

  constructor(deps: ReplicaAccess) {
    this.#deps = deps;
  }

  /** The owners of the key in `bytes[at, end)`. Allocates only for a new partition or migration. */
  #of(bytes: Uint8Array, at: number, end: number): OwnerSet {
    const { view } = this.#deps;
    if (view.topology !== this.#topology || view.self !== this.#self) this.#reset();
    // The two layouts of a migration may have different partitions.
    if (view.previousPlacement !== undefined) return this.#intern(bytes.subarray(at, end));
    const partition = this.#isFullyReplicated ? 0 : view.partitionOf(bytes, at, end);
    this.#byPartition[partition] ??= this.#intern(bytes.subarray(at, end));
    return this.#byPartition[partition];
  }

  /** Like `#of`, but looks a request's key up only once per topology. */
  ofRequest(request: OwnedRequest): OwnerSet {
    const { owners, buffer, keyAt, keyEnd } = request;
    if (owners !== undefined && owners.topology === this.#deps.view.topology) return owners;
    request.owners = this.#of(buffer, keyAt, keyEnd);
    return request.owners;
  }

  #reset(): void {
    const { view } = this.#deps;
    this.#topology = view.topology;
    this.#self = view.self;
    this.#byPartition = new Array(view.placement?.partitions ?? 0).fill(undefined);
    this.#isFullyReplicated = isFullyReplicated(view.placement);
    this.#byIds.clear();
    this.#avoidedUntilMs.clear();
  }

  #intern(key: Uint8Array): OwnerSet {
    const { view } = this.#deps;
    const members = view.groupsOf(key);
    const name = JSON.stringify(members.map((group) => group.map(({ id }) => id).sort()));
    const known = this.#byIds.get(name);
    if (known !== undefined) return known;
    const groups = countedOwners(view, members);
    const counted = groups.flat();
    const peers = view.route(key).filter(({ id }) => id !== view.self && counted.includes(id));
    const owners = { topology: view.topology, groups, peers };
    this.#byIds.set(name, owners);
    return owners;
  }

  /**
   * Just enough reachable peers to meet `level` together with this node, or undefined if there are
   * too few. Successive calls rotate through the peers, so that all share the load. `owners` must
   * be from the current topology, and the caller checks that this node counts for the level.
   */
  choosePeers(owners: OwnerSet, level: ConsistencyLevel): Member[] | undefined {
    const chosen: Member[] = [];
    const has = (id: string): boolean =>
      id === this.#deps.view.self || chosen.some((member) => member.id === id);
    for (const peer of this.#candidates(owners)) {
      const isNeeded = (group: readonly string[]): boolean =>
        group.includes(peer.id) && !isLevelMet([group], level, has);
      if (owners.groups.some(isNeeded)) chosen.push(peer);
    }
    return isLevelMet(owners.groups, level, has) ? chosen : undefined;
  }

  /** The reachable peers, with those last that are likely to be slow or to reject a request. */
  #candidates(owners: OwnerSet): Member[] {
    const { progress, clock } = this.#deps;
    const reachable = owners.peers.filter((peer) => canReach(this.#deps, peer));
    const rotation = this.#rotations.get(owners) ?? 0;
    this.#rotations.set(owners, rotation + 1);
    reachable.push(...reachable.splice(0, rotation % Math.max(1, reachable.length)));
    const nowMs = clock.monotonicMs();
    const isAvoided = ({ id }: Member): boolean =>
      nowMs < (this.#avoidedUntilMs.get(id) ?? 0) || progress.peers.isRecovering(id);
    return reachable.sort((a, b) => Number(isAvoided(a)) - Number(isAvoided(b)));
  }

  /** Prefers other peers for a while. */
  avoid({ id }: Member): void {
    this.#avoidedUntilMs.set(id, this.#deps.clock.monotonicMs() + AVOID_MS);
  }
}
