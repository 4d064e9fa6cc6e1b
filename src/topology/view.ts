/**
 * One thread's view of the cluster: the latest topology, its placements, and the members that are
 * down. Other components read it and subscribe to changes; only its creator updates it.
 *
 * Liveness affects the order in which owners are tried, never ownership. A node assumes a new
 * role only after confirmation (`masters.ts`).
 */

import { databaseOf, isInMask } from '../base/databases.js';
import { ownershipKey } from './change.js';
import { type MasterState, masterAmong, NORMAL_STATE, RoleHistory } from './masters.js';
import { partitionOf } from './partition.js';
import { byOwners, distinctRuns, type Placement, placementOf } from './placement.js';
import { inSyncOwners, ownersFor, type Role, rulesOf, type StrategyRules } from './roles.js';
import {
  durableDatabasesOf,
  idsOf,
  isMajorityIn,
  type Layout,
  type Member,
  memberOf,
  membersOf,
  type Partitioner,
  type Strategy,
  type Topology,
} from './topology.js';

const ROLES_KNOWN = 1;
const ROLE_BITS = { read: 2, write: 4, hold: 8 } as const;

/** Removes a listener. */
export type Unsubscribe = () => void;

/** A node's ports for plain Redis clients and for Redis Cluster clients. */
interface RespPorts {
  readonly plain?: number | undefined;
  readonly cluster?: number | undefined;
}

function distinctMembers(members: readonly Member[]): Member[] {
  return [...new Map(members.map((member) => [member.id, member])).values()];
}

/** The owners under one layout. Partitions share their lists, which are built lazily. */
class Owners {
  readonly layout: Layout;
  readonly placement: Placement;
  readonly selfIndex: number;
  readonly #partitioner: Partitioner;
  readonly #strategy: Strategy;
  #self: string;
  #listOf: ((partition: number) => readonly Member[]) | undefined;
  #chainOf: ((partition: number) => readonly Member[]) | undefined;
  #partners: { self: string; groups: (readonly Member[])[]; ids: Set<string> } | undefined;
  /** This node's `ROLE_BITS` per partition; 0 if not computed yet. */
  readonly #roles: Uint8Array;

  constructor(layout: Layout, { partitioner, strategy }: Topology, self: string) {
    this.layout = layout;
    this.placement = placementOf(layout, partitioner);
    this.selfIndex = layout.members.findIndex(({ id }) => id === self);
    this.#partitioner = partitioner;
    this.#strategy = strategy;
    this.#self = self;
    this.#roles = new Uint8Array(this.placement.partitions);
  }

  partitionOf(bytes: Uint8Array, at?: number, end?: number): number {
    return partitionOf(this.layout, this.#partitioner, bytes, at, end);
  }

  /** Whether the node `self` has a role in a partition, or for `hold`, owns it. */
  has(role: Role | 'hold', partition: number, self: string): boolean {
    if (self !== this.#self) {
      this.#self = self;
      this.#roles.fill(0);
    }
    let bits = this.#roles[partition] ?? 0;
    if (bits === 0) {
      bits = ROLES_KNOWN | this.#bitOf('read', partition) | this.#bitOf('write', partition);
      if (this.of(partition).some(({ id }) => id === self)) bits |= ROLE_BITS.hold;
      this.#roles[partition] = bits;
    }
    return (bits & ROLE_BITS[role]) !== 0;
  }

  #bitOf(role: Role, partition: number): number {
    const eligible = ownersFor(role, this.#strategy, this.of(partition));
    return eligible.some(({ id }) => id === this.#self) ? ROLE_BITS[role] : 0;
  }

  /** The lists of owners without repetitions. */
  distinct(): (readonly Member[])[] {
    return distinctRuns(this.placement).map(({ from }) => this.of(from));
  }

  /** The distinct lists that include the node `self`, and the ids in them. */
  partnersOf(self: string) {
    if (this.#partners?.self !== self) {
      const groups = this.distinct().filter((owners) => owners.some(({ id }) => id === self));
      this.#partners = { self, groups, ids: new Set(idsOf(groups.flat())) };
    }
    return this.#partners;
  }

  /** The in-sync owners of a partition. */
  chain(partition: number): readonly Member[] {
    this.#chainOf ??= byOwners(this.placement, inSyncOwners);
    return this.#chainOf(partition);
  }

  of(partition: number): readonly Member[] {
    this.#listOf ??= byOwners(this.placement, (owners) => owners);
    return this.#listOf(partition);
  }
}

/** The inputs that decide the roles. */
interface Assignment {
  readonly holders: Owners;
  readonly bypassed: readonly string[];
}

function masterIn({ holders, bypassed }: Assignment, key: Uint8Array): Member | undefined {
  return masterAmong(holders.of(holders.partitionOf(key)), bypassed);
}

/** Topology, ownership and liveness as seen by one thread. */
export class ClusterView {
  #self = '';
  #instanceId = '';
  #topology: Topology | undefined;
  #rules = rulesOf();
  #target: Owners | undefined;
  #previous: Owners | undefined;
  #down: ReadonlySet<string> = new Set();
  #respPorts: ReadonlyMap<string, RespPorts> = new Map();
  #isInMinority = false;
  #isInSyncMemberDown = false;
  #masterState = NORMAL_STATE;
  #assignment: Assignment | undefined;
  /** The last assignment under which all members have served their keys. */
  #servedAssignment: Assignment | undefined;
  #hasRejoined = false;
  #generation = 0;
  #durable = 0;
  readonly #roles = new RoleHistory<Assignment>();
  #isSettled = false;
  readonly #onTopology = new Set<() => void>();
  readonly #onLiveness = new Set<() => void>();

  /** This node's id; empty while it is standalone. */
  get self(): string {
    return this.#self;
  }

  /** The name under which this node reports: `self`, which it lacks if gossip is disabled. */
  get name(): string {
    return this.#self || 'standalone';
  }

  /** The other members. */
  get peers(): Member[] {
    return membersOf(this.topology).filter(({ id }) => id !== this.#self);
  }

  get peerIds(): string[] {
    return this.peers.map(({ id }) => id);
  }

  get livePeerIds(): string[] {
    return this.peerIds.filter((id) => this.isAlive(id));
  }

  /** This node's instance id; empty until known. */
  get instanceId(): string {
    return this.#instanceId;
  }

  /** Sets this node's id and instance id, and notifies liveness listeners. */
  identify(self: string, instanceId = ''): void {
    if (self === this.#self && instanceId === this.#instanceId) return;
    this.#self = self;
    this.#instanceId = instanceId;
    this.#notifyLiveness();
  }

  #notifyLiveness(): void {
    // A node that stays unconfirmed must not keep its clients from the members that serve.
    const isDone = this.hasConfirmedRoles || this.isDemoted || this.#masterState.isStalled;
    if (this.#isSettled && isDone) this.#servedAssignment = this.#assignment;
    for (const listener of [...this.#onLiveness]) listener();
  }

  /** The latest topology; undefined until the node has joined a cluster. */
  get topology(): Topology | undefined {
    return this.#topology;
  }

  /** Placement under the target layout. */
  get placement(): Placement | undefined {
    return this.#target?.placement;
  }

  /** Placement under the previous layout, during a migration. */
  get previousPlacement(): Placement | undefined {
    return this.#previous?.placement;
  }

  /** Whether keys may have other owners: another node is a member, or a migration is running. */
  get hasPeers(): boolean {
    const members = this.placement?.members.length ?? 0;
    if (members > 1 || this.#previous !== undefined) return true;
    // A view of a remote cluster is not that of any node.
    return members === 1 && this.selfIndex < 0 && this.#self !== '';
  }

  /** The mask of the unsharded databases. */
  get unsharded(): number {
    return this.#topology?.target.unsharded ?? 0;
  }

  /** The mask of the databases that are replicated as durable ones; 0 without peers. */
  get durable(): number {
    return this.#durable;
  }

  /** Whether the key in `bytes[at, end)` is in one of them. */
  isDurable(bytes: Uint8Array, at = 0, end = bytes.length): boolean {
    return this.#durable !== 0 && isInMask(this.#durable, databaseOf(bytes, at, end));
  }

  /** This node's index in `placement.members`, or -1. */
  get selfIndex(): number {
    return this.#target?.selfIndex ?? -1;
  }

  /** The slot or range of the key in `bytes[at, end)` under the target layout; 0 without one. */
  partitionOf(bytes: Uint8Array, at = 0, end = bytes.length): number {
    return this.#target?.partitionOf(bytes, at, end) ?? 0;
  }

  /**
   * The replica groups of a key: one, or two during a migration, with the previous owners first. A
   * quorum needs a majority of each. Empty without a topology.
   */
  groupsOf(key: Uint8Array): (readonly Member[])[] {
    return this.#layouts().map((owners) => owners.of(owners.partitionOf(key)));
  }

  /** Like `groupsOf`, for a routing slot of the `hash` partitioner. */
  groupsOfSlot(slot: number): (readonly Member[])[] {
    return this.#layouts().map((owners) => owners.of(slot));
  }

  /** For each partition, the owners that hold its data: the first group of `groupsOf`. */
  *holders(): Iterable<readonly Member[]> {
    const [first] = this.#layouts();
    const { partitions = 0 } = first?.placement ?? {};
    for (let at = 0; at < partitions; at++) yield first?.of(at) ?? [];
  }

  /** The list of `holders` for one partition. Partitions with the same owners share it. */
  holdersOf(partition: number): readonly Member[] {
    return this.#holders()?.of(partition) ?? [];
  }

  /** The lists of `holders` without repetitions. */
  distinctHolders(): (readonly Member[])[] {
    return this.#holders()?.distinct() ?? [];
  }

  /** Those of `distinctHolders` that include this node. */
  get ownGroups(): readonly (readonly Member[])[] {
    return this.#holders()?.partnersOf(this.#self).groups ?? [];
  }

  /** Whether a member and this node own any partition together, under either layout. */
  sharesKeysWith(id: string): boolean {
    return this.#layouts().some((owners) => owners.partnersOf(this.#self).ids.has(id));
  }

  /** Whether this node holds a key's data. A target owner may still be receiving it. */
  holds(bytes: Uint8Array, at = 0, end = bytes.length): boolean {
    const first = this.#holders();
    return first?.has('hold', first.partitionOf(bytes, at, end), this.#self) ?? false;
  }

  /** Whether this node owns a key under either layout. */
  owns(key: Uint8Array): boolean {
    return this.groupsOf(key).some((group) => group.some(({ id }) => id === this.#self));
  }

  /** A key's owners in the order to try: live before down, then previous before target. */
  route(key: Uint8Array): Member[] {
    return this.#aliveFirst(distinctMembers(this.groupsOf(key).flat()));
  }

  /** The rules of the cluster's replication strategy. */
  get rules(): StrategyRules {
    return this.#rules;
  }

  /** Whether only a key's master takes its writes. */
  get hasPrimaries(): boolean {
    return this.#rules.writes === 'master';
  }

  /** Whether this node is a member of either layout, with the state that it was admitted with. */
  get isMember(): boolean {
    return this.memberOf(this.#self)?.instanceId === this.#instanceId;
  }

  /** Whether this node has a topology in which it is demoted, or no member. */
  get isDemoted(): boolean {
    return this.#topology !== undefined && !this.isInSync(this.#self);
  }

  /** Whether this node has been confirmed in sync since it started, or entered its cluster. */
  get hasRejoined(): boolean {
    return this.#hasRejoined;
  }

  /** Whether this node waits for its roles. Under multi-master it can serve without any. */
  get awaitsRoles(): boolean {
    if (this.hasPrimaries) return this.isDemoted || !this.#roles.wasConfirmed;
    return !this.#hasRejoined && this.isDemoted && this.isMember && this.hasMajority;
  }

  /** Finds a member in either layout. */
  memberOf(id: string): Member | undefined {
    const { target, previous } = this.#topology ?? {};
    return (target && memberOf(target, id)) ?? (previous && memberOf(previous, id));
  }

  /** Whether `id` is a member and is not demoted. */
  isInSync(id: string): boolean {
    return this.memberOf(id)?.demoted === false;
  }

  /**
   * Whether a member's copy may serve reads, and counts towards a consistency level. Some
   * strategies exclude a demoted member, because it may lack acknowledged writes.
   */
  countsCopyOf(id: string): boolean {
    return this.#rules.reads === 'anyOwner' || this.isInSync(id);
  }

  /** The members of either layout that are not demoted. */
  get inSyncMembers(): Member[] {
    return membersOf(this.#topology).filter(({ id }) => this.isInSync(id));
  }

  /** The other members that may be masters: they are neither demoted nor bypassed. */
  get inSyncPeerIds(): string[] {
    return this.peerIds.filter((id) => this.isInSync(id) && !this.bypassed.includes(id));
  }

  /**
   * The owners that serve a role for a key, live ones first. A target owner still receiving data
   * has no role, except that it accepts writes under multi-master.
   */
  candidatesFor(role: Role, key: Uint8Array): readonly Member[] {
    const { strategy = 'multi-master' } = this.#topology ?? {};
    if (role === 'write' && !this.hasPrimaries) return this.route(key);
    return this.#aliveFirst(ownersFor(role, strategy, this.groupsOf(key)[0] ?? []));
  }

  #aliveFirst(members: readonly Member[]): Member[] {
    const isAlive = ({ id }: Member): boolean => this.isAlive(id);
    return [...members.filter(isAlive), ...members.filter((member) => !isAlive(member))];
  }

  /**
   * Whether this node may serve a role for a key, under a strategy with primaries. Writes and the
   * reads of a chain also need the lease. A node that is stepping down refuses writes, because its
   * successor needs all of them.
   */
  canServe(role: Role, key: Uint8Array): boolean {
    const holders = this.#holders();
    if (holders === undefined) return false;
    const hasRole = (owners: Owners): boolean =>
      owners.has(role, owners.partitionOf(key), this.#self);
    if (!hasRole(holders)) return false;
    if (role === 'write' && this.#masterState.isSteppingDown) return false;
    if (this.#roles.isConfirmed) return true;
    return this.#roles.heldThroughout((it) => hasRole(it.holders));
  }

  /** The master of a key, which may be down. Undefined if all its owners are demoted. */
  masterOf(key: Uint8Array): Member | undefined {
    return this.#assignment && masterIn(this.#assignment, key);
  }

  /** Whether this node is the master of a slot of the `hash` partitioner, and has taken it over. */
  isMasterOfSlot(slot: number): boolean {
    const assignment = this.#assignment;
    if (assignment === undefined || this.#topology?.partitioner !== 'hash') return false;
    const master = masterAmong(assignment.holders.of(slot), assignment.bypassed);
    return master?.id === this.#self && this.hasConfirmedRoles && !this.#masterState.isSteppingDown;
  }

  /** Whether this node, which is the master of a key, neither awaits nor makes a hand-over. */
  hasTakenOver(key: Uint8Array): boolean {
    if (this.#masterState.isSteppingDown) return false;
    if (this.#roles.isConfirmed) return true;
    return this.#roles.heldThroughout((it) => masterIn(it, key)?.id === this.#self);
  }

  /** Whether all roles that this node has yet to confirm come from members that were demoted. */
  get gainsOnlyFromDemoted(): boolean {
    const current = this.#holders();
    const owners = current && ownershipKey(current.layout);
    return this.#roles.heldThroughout(
      ({ holders: { layout }, bypassed }) =>
        bypassed.length === 0 &&
        memberOf(layout, this.#self)?.demoted === false &&
        ownershipKey(layout) === owners,
    );
  }

  /**
   * Returns a lookup of the ids of the present masters, whatever changes later. The first owner
   * stands in for a master that is missing, and this node if there is no topology.
   */
  currentMasters(): (key: Uint8Array) => string {
    if (this.#assignment === undefined) return () => this.#self;
    const { holders, bypassed } = this.#assignment;
    return (key) => {
      const owners = holders.of(holders.partitionOf(key));
      return (masterAmong(owners, bypassed) ?? owners[0])?.id ?? this.#self;
    };
  }

  get masterState(): MasterState {
    return this.#masterState;
  }

  /** This getter, `isIsolated`, `isUnreachable` and `isStopping` read `MasterState`. */
  get bypassed(): readonly string[] {
    return this.#masterState.bypassed;
  }

  get isIsolated(): boolean {
    return this.#masterState.isIsolated;
  }

  /**
   * Whether this node has a lease unless that has only just ended. A peer's blind call then needs
   * the lease too. Otherwise one that is routed right before a freeze would be stamped after it,
   * and win over all later writes at the next master.
   */
  get expectsLease(): boolean {
    const { isIsolated, isStalled } = this.#masterState;
    return !isIsolated && !isStalled && !this.isDemoted;
  }

  isUnreachable(id: string): boolean {
    const { unreachable } = this.#masterState;
    return unreachable.length > 0 && unreachable.includes(id);
  }

  isStopping(id: string): boolean {
    return this.#masterState.stopping.includes(id);
  }

  /** Numbers the views of a node. It increases right after each change that may move a master. */
  get generation(): number {
    return this.#generation;
  }

  /** Replaces the state, if `generation` is new, and notifies liveness listeners. */
  setMasterState(state: MasterState, generation: number): void {
    if (generation === this.#generation) return;
    const before = this.bypassed;
    const { bypassed } = state;
    this.#masterState = state;
    this.#generation = generation;
    this.#isSettled = false;
    if (bypassed.length !== before.length || bypassed.some((id) => !before.includes(id)))
      this.#reassign();
    this.#notifyLiveness();
  }

  #reassign(): void {
    const holders = this.#holders();
    this.#assignment = holders && { holders, bypassed: this.bypassed };
    if (this.#assignment) this.#roles.assign(this.#assignment);
    this.#isSettled = false;
  }

  /** Whether the other members have taken up their roles since the last change. */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  settle(): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#notifyLiveness();
  }

  /** Whether a member is down, and the members have not taken up their roles since a change. */
  get isFailingOver(): boolean {
    return this.#down.size > 0 && this.#servedAssignment !== this.#assignment;
  }

  /** A 32-bit number that is the same for the threads that have the same roles. */
  get stamp(): number {
    return ((this.#topology?.version ?? 0) << 16) | (this.#generation & 0xffff);
  }

  /** Ends `isFailingOver` in this thread, before the main thread's message says so. */
  endFailover(): void {
    this.#servedAssignment = this.#assignment;
  }

  /** Whether a key's master is dead, or was until a successor that may not serve yet. */
  hasLostMaster(key: Uint8Array): boolean {
    if (this.#down.size === 0) return false;
    const isDead = (assignment: Assignment | undefined): boolean =>
      assignment !== undefined && this.#down.has(masterIn(assignment, key)?.id ?? '');
    return isDead(this.#assignment) || (this.isFailingOver && isDead(this.#servedAssignment));
  }

  /** Whether most members are reachable, so that they can demote the others. */
  get hasMajority(): boolean {
    return this.isMajority((id) => this.isAlive(id));
  }

  /** Whether a test holds for more than half of the voters of this view's topology. */
  isMajority(test: (id: string) => boolean): boolean {
    return isMajorityIn(this.#topology, test);
  }

  /** Whether a majority of members is unreachable, and so may proceed without this node. */
  get isInMinority(): boolean {
    return this.#isInMinority;
  }

  /** Whether a member is unreachable and has not been demoted yet, so that it may be a master. */
  get isInSyncMemberDown(): boolean {
    return this.#isInSyncMemberDown;
  }

  #countDown(): void {
    this.#isInMinority = this.isMajority((id) => this.#down.has(id));
    this.#isInSyncMemberDown = this.down.some((id) => this.isInSync(id));
  }

  /** The in-sync owners of a key in chain order, without duplicates. */
  chainOf(key: Uint8Array): readonly Member[] {
    if (this.#previous === undefined && this.#target !== undefined) {
      return this.#target.chain(this.#target.partitionOf(key));
    }
    return distinctMembers(this.groupsOf(key).flatMap(inSyncOwners));
  }

  /** Whether this node's roles under the latest topology are confirmed. */
  get hasConfirmedRoles(): boolean {
    return this.#roles.isConfirmed;
  }

  /** Records that all in-sync peers know the topology and have sent their pending writes. */
  confirm(): void {
    if (this.hasConfirmedRoles) return;
    this.#roles.confirm();
    this.#hasRejoined ||= !this.isDemoted;
    this.#notifyLiveness();
  }

  /** Whether a member is believed to be reachable. */
  isAlive(id: string): boolean {
    return !this.#down.has(id);
  }

  /** The ids of unreachable members. */
  get down(): readonly string[] {
    return [...this.#down];
  }

  /** Subscribes to topology changes. */
  onTopology(listener: () => void): Unsubscribe {
    this.#onTopology.add(listener);
    return () => this.#onTopology.delete(listener);
  }

  /** Subscribes to changes of liveness, the master state, this node's identity and confirmation. */
  onLiveness(listener: () => void): Unsubscribe {
    this.#onLiveness.add(listener);
    return () => this.#onLiveness.delete(listener);
  }

  /** Installs a topology and notifies listeners. */
  setTopology(topology: Topology): void {
    const { target, previous, cluster } = topology;
    if (this.#topology?.cluster !== cluster) this.#hasRejoined = false;
    // A role may have been lost in a version that this node has not seen.
    if (this.#topology?.cluster !== cluster || this.#topology.version + 1 !== topology.version)
      this.#roles.reset();
    this.#topology = topology;
    this.#rules = rulesOf(topology.strategy);
    this.#target = new Owners(target, topology, this.self);
    this.#previous = previous && new Owners(previous, topology, this.self);
    this.#durable = this.hasPeers ? durableDatabasesOf(topology) : 0;
    this.#countDown();
    this.#reassign();
    for (const listener of [...this.#onTopology]) listener();
  }

  /** Replaces the set of unreachable members. */
  setDown(ids: readonly string[]): void {
    if (ids.length === this.#down.size && ids.every((id) => this.#down.has(id))) return;
    this.#down = new Set(ids);
    this.#countDown();
    this.#isSettled = false;
    this.#notifyLiveness();
  }

  /** By node id, the Redis ports. A change replaces the map. */
  get respPorts(): ReadonlyMap<string, RespPorts> {
    return this.#respPorts;
  }

  /** Notifies liveness listeners of a change. */
  setRespPorts(ports: ReadonlyMap<string, RespPorts>): void {
    const known = this.#respPorts;
    const isKnown = ([id, { plain, cluster }]: [string, RespPorts]): boolean =>
      known.get(id)?.plain === plain && known.get(id)?.cluster === cluster;
    if (ports.size === known.size && [...ports].every(isKnown)) return;
    this.#respPorts = ports;
    this.#notifyLiveness();
  }

  /** The owners that hold the data: the previous ones during a migration. */
  #holders(): Owners | undefined {
    return this.#previous ?? this.#target;
  }

  #layouts(): Owners[] {
    return [this.#previous, this.#target].filter((owners) => owners !== undefined);
  }
}
