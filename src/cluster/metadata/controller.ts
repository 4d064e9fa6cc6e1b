/**
 * Runs the metadata service on top of gossip. Consensus messages use the gossip RPC, the latest
 * topology version is spread as application state, and member liveness drives the reconcile actions
 * of the node that is currently the controller. Gossip itself never decides ownership.
 *
 * Application state carries only the highest version, and two clusters that meet number their
 * versions independently, so every few seconds a random peer is also polled directly.
 *
 * The controller also decides which cluster the node belongs to. A node without other seeds forms a
 * one-node cluster at once, although it may be a member elsewhere that has lost its state. Until it
 * has had time to hear from such a cluster, its own is *unconfirmed*: it admits no node, and serves
 * neither strong keys nor quorums. Unless it is established (`bootstrapStatus.ts`), it dissolves
 * itself for any cluster that takes precedence, if it is empty (`joinCheck.ts`) or returns to that
 * cluster. All other cases are left to the operator.
 */

import { SUPPORTED_VERSIONS, type VersionRange } from '../../base/clusterVersion.js';
import * as field from '../../base/fieldCodec.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { FAILURE_TIMEOUT_MS } from '../../config/config.js';
import { type Bootstrap, hasOtherSeeds, INITIAL_VERSION } from '../../topology/bootstrap.js';
import type { Change } from '../../topology/change.js';
import {
  isOwnerIn,
  type Member,
  memberOf,
  membersOf,
  type Topology,
} from '../../topology/topology.js';
import { topologyDigest } from '../../topology/topologyCodec.js';
import { haveSameVersions, isTooNew } from '../../topology/versions.js';
import type { Gossip } from '../membership/gossip.js';
import { isPresent } from '../membership/member.js';
import { RPC_TOPICS } from '../transport/rpc.js';
import { findOwnSeed, unshardedFor } from './bootstrap.js';
import { BootstrapGate, viewDigest } from './bootstrapGate.js';
import {
  type BootstrapStatus,
  describeSettings,
  isEstablished,
  preferredOf,
  rankOf,
} from './bootstrapStatus.js';
import { DEPARTED_REASON, Departures, type DeparturesDeps } from './departures.js';
import type { JoinCheck } from './joinCheck.js';
import { MetadataService, type MetadataServiceDeps } from './metadataService.js';
import {
  controllerOf,
  type Liveness,
  type LivenessMap,
  type ReconcilePolicy,
  reachesMajority,
  reconcile,
} from './reconcile.js';
import { STATE_FILE_NAME } from './stateFile.js';
import { LISTEN_TICKS, StatusExchange } from './statusExchange.js';
import { Successors } from './successors.js';

export interface ControllerDeps
  extends Runtime,
    Pick<DeparturesDeps, 'disk'>,
    Pick<MetadataServiceDeps, 'store' | 'onTopology' | 'onRejected' | 'onFailure'> {
  readonly gossip: Gossip;
  /** `HOST:PORT` for clients, if it differs from the address in gossip. */
  readonly clientAddress?: string | undefined;
  /** The mask of this node's `noeviction` databases, which can change at any time. */
  readonly durableDatabases?: () => number;
  readonly hasRemotes?: boolean;
  /** The cluster versions that this node supports. Default: those of this release. */
  readonly versions?: VersionRange | undefined;
  readonly bootstrap: Bootstrap;
  readonly policy: ReconcilePolicy;
  /** Whether this node has strong keys that it would lose in another cluster. Default: never. */
  readonly holdsStrongKeys?: (() => boolean) | undefined;
  /** The live members to demote because of broken links; see `unreachableMembers`. */
  readonly unreachable?: () => readonly string[];
  /** See `watchNameConflicts`. */
  readonly isNameDisputed?: () => boolean;
  /** Absent if the node has no store. */
  readonly joinCheck?: JoinCheck | undefined;
  readonly log?: Logger;
  /**
   * Called when either argument changes. `mayRejoin` says that the node's keys may yet enter
   * another cluster.
   */
  readonly onUnconfirmed?: ((isUnconfirmed: boolean, mayRejoin: boolean) => void) | undefined;
  /** Called when this node has no state for the cluster that it learns of next. */
  readonly onEmptyState?: () => void;
  /** Called periodically, with the reason, while this node has no cluster. */
  readonly onWaiting?: (reason: string) => void;
  /** Called when that reason changes. `isConflict`: an operator must change the settings. */
  readonly onWaitReason?: (reason: string, isConflict: boolean) => void;
}

const TICK_MS = 1000;
/** Grace period before a member that gossip has never seen counts as down. */
const FIRST_CONTACT_GRACE_MS = 15_000;
/** A shorter one before such a member is demoted, because all masters wait for that. */
const FIRST_CONTACT_DEMOTION_MS = 3_000;
/** A member that was falsely reported dead refutes that within this time. */
const REFUTATION_MS = 100;
/** A random peer is polled for a newer topology once in this many ticks. */
const POLL_EVERY_TICKS = 5;
/** Ticks without a cluster before the first warning. */
const WARN_AFTER_TICKS = 10;
const WARN_EVERY_TICKS = 300;
const UNSAVED_REASON = `waiting for the disk to save ${STATE_FILE_NAME}: it is full or slow`;
const LATE_PEER_MESSAGE = 'a member still runs an earlier release; stop and upgrade it';
const SECOND_CLUSTER_MESSAGE =
  'a second cluster has the same name and key; clients of the two can hold the same lock';

export const announcementCodec = field.struct({ cluster: field.hex64, digest: field.hex64 });

export function encodeAnnouncement(topology: Topology): Uint8Array {
  return field.encode(announcementCodec, { ...topology, digest: topologyDigest(topology) });
}

function selfOf({ gossip, clientAddress, versions = SUPPORTED_VERSIONS }: ControllerDeps): Member {
  const { id, bootId, host, port, gossipPort, zone, weight } = gossip.self;
  const member = { id, instanceId: bootId, host, port, gossipPort, zone, weight, demoted: false };
  return { ...member, versions, ...(clientAddress !== undefined && { clientAddress }) };
}

function withDurable({ durable: _, ...member }: Member, deps: ControllerDeps): Member {
  const durable = deps.durableDatabases?.() ?? 0;
  return durable === 0 ? member : { ...member, durable };
}

/** Ids of live peers, followed by the seed addresses. */
function peersOf(gossip: Gossip): string[] {
  const live = gossip.members().filter(isPresent);
  const others = live.filter(({ id }) => id !== gossip.self.id);
  const seeds = gossip.seeds().filter(({ self }) => !self);
  return [...others.map(({ id }) => id), ...seeds.map(({ address }) => `@${address}`)];
}

/** A running metadata service and its reconcile loop. */
export class Controller {
  readonly metadata: MetadataService;
  readonly departures: Departures;
  readonly #deps: ControllerDeps;
  /** Its `self` is set once this node has found itself among the seeds. */
  #bootstrap: Bootstrap;
  /** When each member unknown to gossip was first missed, in monotonic milliseconds. */
  #missingSinceMs = new Map<string, number>();
  readonly #successors: Successors;
  #timer: Timer | undefined;
  #reconcileTimer: Timer | undefined;
  /** When this node last reached no majority. */
  #inMinorityMs = Number.NEGATIVE_INFINITY;
  /** The cluster of the latest topology. */
  #cluster: string | undefined;
  #joiningSuspended = false;
  #ticks = 0;
  readonly #exchange: StatusExchange;
  readonly #gate: BootstrapGate;
  #gateReason: string | undefined;
  /** Whether this node has yet to save the cluster that it forms by itself, without the gate. */
  #isFormingAlone = false;
  /** The tick before which this node's cluster is unconfirmed. */
  #confirmedAtTick = 0;
  #isUnconfirmed = false;
  #mayRejoin = false;
  #seesSecondCluster = false;
  readonly #startedMs: number;
  /** When this process was first in a cluster with others, in monotonic milliseconds. */
  #firstPeersMs: number | undefined;
  /** Whether this process has ever served as a member of a confirmed cluster. */
  #wasConfirmed = false;
  /** The last result of the `JoinCheck` for a cluster that this node has found by itself. */
  #refusal: string | undefined;

  /** Throws the errors of the hard state store. */
  constructor(deps: ControllerDeps) {
    this.#deps = deps;
    const { gossip, bootstrap, random } = deps;
    this.#bootstrap = bootstrap;
    this.#startedMs = deps.clock.monotonicMs();
    this.#successors = new Successors(deps.policy.replaceAfterMs);
    const onTopology = (topology: Topology): void => this.#onTopology(topology);
    const peers = (): string[] => this.#joinPeers();
    const mayAdmit = (id: string): boolean =>
      !this.#isUnconfirmed && !deps.joinCheck?.isRunning && !this.departures.isListed(id);
    const serviceDeps = { ...deps, rpc: gossip.rpc, peers, mayAdmit, onTopology };
    this.metadata = new MetadataService(serviceDeps, withDurable(selfOf(deps), deps), bootstrap);
    this.departures = new Departures(deps);
    this.#exchange = new StatusExchange({
      gossip,
      random,
      ownStatus: () => this.#ownStatus(),
      onStatus: (status) => this.#onStatus(status),
    });
    this.#gate = new BootstrapGate(gossip, this.#exchange);
    this.#watchGossip();
  }

  #onTopology(topology: Topology): void {
    const deps = this.#deps;
    const { gossip } = deps;
    if (this.#cluster !== undefined && this.#cluster !== topology.cluster) {
      // This node may once have been a member of that cluster, but has none of its data.
      deps.onEmptyState?.();
      // The new cluster is unconfirmed at first, because other threads still have the old topology.
      this.#listen();
    }
    this.#cluster = topology.cluster;
    this.#isFormingAlone = false;
    if (topology.target.members.length > 1) this.#firstPeersMs ??= deps.clock.monotonicMs();
    this.#wasConfirmed ||= !this.#isUnconfirmed;
    // A node that crashed just before its removal may have been made an owner again.
    const isOwner = isOwnerIn(topology.target, gossip.self.id);
    if (isOwner && topology.target.members.length > 1 && this.metadata.isMember)
      this.departures.setHasLeft(false);
    this.#successors.onTopology(topology, deps.clock.monotonicMs());
    gossip.publishState(RPC_TOPICS.metadata, topology.version, encodeAnnouncement(topology));
    deps.onTopology(topology);
    this.reconcileSoon();
  }

  #watchGossip(): void {
    const { gossip } = this.#deps;
    gossip.onAppState(RPC_TOPICS.metadata, (version, bytes, from) => {
      const announcement = field.decodeIfValid(announcementCodec, bytes);
      if (announcement === undefined) return;
      this.#gate.onAnnouncement(from);
      this.metadata.onAnnouncement(announcement.cluster, version, announcement.digest, from);
    });
    gossip.onRivalState(RPC_TOPICS.metadata, (version, bytes, from) => {
      const rival = field.decodeIfValid(announcementCodec, bytes);
      if (rival) this.metadata.onAnnouncement(rival.cluster, version, rival.digest, from);
    });
    gossip.onChange((member, before) => {
      if (!isPresent(member) || before === 'suspect') this.reconcileSoon();
      if (before === 'alive' || member.state !== 'alive' || member.id === gossip.self.id) return;
      if (before !== undefined) this.metadata.onMemberAlive(member.id);
      const { topology, isAlone } = this.metadata;
      if (topology === undefined || isAlone) this.#exchange.contact(member.id);
      else if (this.#earlierPeers(topology).includes(member.id)) this.#onEarlierPeer(member.id);
    });
  }

  /** Reports the saved topology, if there is one. Call it before gossip starts. */
  start(): void {
    const { metadata, hasSeeds } = this;
    const { gossip, bootstrap, onEmptyState, holdsStrongKeys, joinCheck } = this.#deps;
    const known = metadata.topology;
    // A node that has strong keys from running without gossip is a cluster already.
    const isEstablishedAlone = (known === undefined || metadata.isAlone) && holdsStrongKeys?.();
    const isOwnSeed = !hasSeeds && bootstrap.expect === undefined;
    const formsAlone = known === undefined && (isOwnSeed || isEstablishedAlone);
    const canBeFound = hasSeeds || !bootstrap.hasRandomPort;
    // A single node that restarts with keys of its own can enter no other cluster.
    const isOwnData =
      known !== undefined && (joinCheck?.savedCluster ?? known.cluster) === known.cluster;
    const staysAlone = isEstablishedAlone || (isOwnData && this.#hasKeys && !hasSeeds);
    // Any other node stays out of all clusters once it has a key, so its edits replace nothing.
    const mayRejoin =
      hasSeeds ||
      this.mayForgetCluster ||
      this.#earlierClusters.some((it) => it !== known?.cluster);
    if ((formsAlone || metadata.isAlone) && !staysAlone && canBeFound) this.#listen(mayRejoin);
    this.#updateConfirmation();
    joinCheck?.setJoining(metadata.isDissolved);
    if (known === undefined) onEmptyState?.();
    else this.#onTopology(known);
    // A standby cannot form a cluster, so it waits at the gate.
    this.#isFormingAlone = formsAlone === true && gossip.self.weight > 0;
    metadata.start();
    if (formsAlone)
      metadata.setDiscoveredVoters([gossip.self.id], unshardedFor(this.#bootstrap, [gossip.self]));
    // At once, so that the version of an upgraded single node can be raised when it is ready.
    else if (known !== undefined && metadata.isAlone) this.#updateOwnEntry(known);
    this.#timer = this.#deps.timers.every(TICK_MS, () => {
      if (this.#isFormingAlone) this.#reportUnsaved();
      else this.#tick();
    });
  }

  /** Whether this node was given any node to contact. */
  get hasSeeds(): boolean {
    return hasOtherSeeds(this.#bootstrap);
  }

  /** Whether this node has been in a cluster with others since it started. */
  get hasHadPeers(): boolean {
    return this.#firstPeersMs !== undefined;
  }

  get #hasKeys(): boolean {
    return (this.#deps.joinCheck?.keys ?? 0) > 0;
  }

  #secondsSince(monotonicMs: number): number {
    return Math.floor((this.#deps.clock.monotonicMs() - monotonicMs) / 1000);
  }

  /** Whether this node has neither seeds nor a data directory to find its cluster again. */
  get mayForgetCluster(): boolean {
    return !this.hasSeeds && !this.#bootstrap.isDurable;
  }

  /** Whether another member has all members as its seeds, and so this node too. */
  get isSeedOfMember(): boolean {
    const { cluster } = this.metadata.topology ?? {};
    return this.#exchange.current.some((it) => it.cluster === cluster && it.listsAllMembers);
  }

  #ownStatus(): BootstrapStatus {
    const { gossip, holdsStrongKeys } = this.#deps;
    const { topology, isAlone, isDissolved } = this.metadata;
    const { hasSeeds } = this;
    const members = topology?.target.members.length ?? 0;
    const { seeds } = this.#bootstrap;
    const configured = gossip.seeds().filter(({ address }) => seeds.includes(`@${address}`));
    const listed = new Set([gossip.self.id, ...configured.map(({ id }) => id)]);
    // A node that was removed has a cluster of other members, so it counts as established.
    const isBound = topology !== undefined && (!isAlone || holdsStrongKeys?.() === true);
    const hasKeys = !isBound && this.#hasKeys;
    const hasHadPeers =
      topology === undefined
        ? this.#deps.joinCheck?.savedCluster !== undefined
        : topology.epoch > INITIAL_VERSION;
    const peersMs = this.#firstPeersMs;
    return {
      id: gossip.self.id,
      bootId: gossip.self.bootId,
      cluster: isDissolved ? undefined : topology?.cluster,
      rank: isDissolved ? 0 : rankOf({ members, isBound, hasKeys, hasHadPeers, hasSeeds }),
      hasSeeds,
      listsAllMembers: topology?.target.members.every(({ id }) => listed.has(id)) ?? false,
      view: viewDigest(gossip),
      settings: topology === undefined ? describeSettings(this.#bootstrap) : '',
      secondsSincePeers: peersMs === undefined ? undefined : this.#secondsSince(peersMs),
    };
  }

  #onStatus(status: BootstrapStatus): void {
    const { metadata } = this;
    this.#gate.onStatus(status);
    if (status.cluster === undefined || status.cluster === metadata.topology?.cluster) return;
    if (metadata.topology === undefined && !this.#isFormingAlone) metadata.setDiscoveredVoters([]);
    if (!this.#shouldJoin(status)) return;
    // A node with keys goes on serving them, unless it was told to join a cluster.
    if (this.hasSeeds || !this.#hasKeys) this.#listen();
    if (this.#returnsWithKeys(status)) this.dissolve([status.id]);
    else this.#checkKeys(status);
  }

  /** Whether this node is a one-node cluster that should give way to that cluster. */
  #shouldJoin(status: BootstrapStatus): boolean {
    if (!this.metadata.isAlone || this.metadata.isDissolved) return false;
    const own = this.#ownStatus();
    return !isEstablished(own) && preferredOf([own, status]) === status;
  }

  /**
   * Whether this node's keys belong to that cluster: it has lost its state or missed the result of
   * its bootstrap, and has since taken only the writes that a member in a minority takes.
   */
  #returnsWithKeys({ cluster }: BootstrapStatus): boolean {
    if (this.#wasConfirmed) return false;
    return this.mayForgetCluster || this.#earlierClusters.some((it) => it === cluster);
  }

  /** The clusters that this node's data or its last vote name. */
  get #earlierClusters(): string[] {
    const clusters = [this.#deps.joinCheck?.savedCluster, this.metadata.acceptedCluster];
    return clusters.filter((it) => it !== undefined);
  }

  /**
   * Dissolves this node's cluster, if it has one, once the node is empty. A first node that its
   * cluster finds late has computed values from an empty store, and must drop them. A node that was
   * running before that cluster had several members cannot be such a node.
   */
  #checkKeys(status: BootstrapStatus): void {
    const isYounger = this.#secondsSince(this.#startedMs) <= (status.secondsSincePeers ?? -1);
    const dropsKeys = this.mayForgetCluster && !this.hasHadPeers && isYounger;
    this.requireEmpty((refusal) => {
      if (refusal !== '' && refusal !== this.#refusal)
        this.#deps.log?.error({ reason: refusal }, 'refusing to join a cluster');
      this.#refusal = refusal;
      if (refusal === '' && this.#shouldJoin(status)) this.dissolve([status.id]);
    }, dropsKeys);
  }

  /** Whether this node, which has no cluster, may ask that one for admission. */
  #mayJoin(status: BootstrapStatus): boolean {
    if (this.#returnsWithKeys(status)) return true;
    if (this.#refusal !== '') this.#checkKeys(status);
    return this.#refusal === '';
  }

  /** Runs the `JoinCheck`. Its result holds only during the call of `done`. */
  requireEmpty(done: (refusal: string) => void, dropsKeys = false): void {
    const { joinCheck } = this.#deps;
    const { topology } = this.metadata;
    const isCurrent = (): boolean => this.metadata.topology === topology;
    if (joinCheck === undefined) done('');
    else joinCheck.run({ dropsKeys, isCurrent, done });
  }

  /** Dissolves a one-node cluster, whatever it holds, and asks these nodes to admit this one. */
  dissolve(targets: readonly string[]): void {
    // The cluster becomes unconfirmed now, because the dissolution may have to wait for the disk.
    this.#listen();
    this.metadata.dissolve(targets);
  }

  #listen(mayRejoin = true): void {
    this.#confirmedAtTick = this.#ticks + LISTEN_TICKS;
    this.#updateConfirmation(mayRejoin);
  }

  #updateConfirmation(expectsCluster = this.#mayRejoin): void {
    const isUnconfirmed = this.#ticks < this.#confirmedAtTick || this.metadata.isDissolved;
    if (!isUnconfirmed) this.#deps.joinCheck?.setJoining(false);
    this.#wasConfirmed ||= !isUnconfirmed && this.metadata.topology !== undefined;
    const mayRejoin = (isUnconfirmed && expectsCluster) || this.metadata.isDissolved;
    if (isUnconfirmed === this.#isUnconfirmed && mayRejoin === this.#mayRejoin) return;
    this.#isUnconfirmed = isUnconfirmed;
    this.#mayRejoin = mayRejoin;
    this.#deps.onUnconfirmed?.(isUnconfirmed, mayRejoin);
  }

  /** The nodes to ask for admission. They are of one cluster, because two could both agree. */
  #joinPeers(): string[] {
    const { topology, isDissolved, joinTargets } = this.metadata;
    if (this.#joiningSuspended || this.departures.hasLeft) return [];
    if (this.#isFormingAlone || this.#deps.isNameDisputed?.()) return [];
    if (topology !== undefined && !isDissolved) return peersOf(this.#deps.gossip);
    const statuses = this.#exchange.current;
    const targets = statuses.filter(({ id }) => joinTargets.includes(id));
    const others = isDissolved ? statuses.filter(isEstablished) : statuses;
    const preferred = preferredOf(targets.length > 0 ? targets : others);
    if (preferred === undefined) return [];
    if (!isDissolved && !this.#mayJoin(preferred)) return [];
    return statuses.filter(({ cluster }) => cluster === preferred.cluster).map(({ id }) => id);
  }

  /** The ids of the running nodes of other established clusters, if this one is established. */
  get foreignNodes(): string[] {
    const { cluster } = this.metadata.topology ?? {};
    const foreign = this.#exchange.current.filter(
      (status) => isEstablished(status) && status.cluster !== cluster,
    );
    if (foreign.length === 0 || !isEstablished(this.#ownStatus())) return [];
    return foreign.map(({ id }) => id).sort();
  }

  #reportSecondCluster(): void {
    const nodes = this.foreignNodes;
    const isNew = nodes.length > 0 && !this.#seesSecondCluster;
    if (isNew) this.#deps.log?.error({ nodes }, SECOND_CLUSTER_MESSAGE);
    this.#seesSecondCluster = nodes.length > 0;
  }

  /**
   * Reports once that the disk delays this node's cluster. No tick is counted meanwhile, so that
   * the cluster is still unconfirmed for the usual time once it is saved.
   */
  #reportUnsaved(): void {
    if (this.#gateReason === UNSAVED_REASON) return;
    this.#gateReason = UNSAVED_REASON;
    this.#deps.onWaitReason?.(UNSAVED_REASON, false);
    this.#deps.onWaiting?.(UNSAVED_REASON);
  }

  #tick(): void {
    const { seeds, self } = this.#bootstrap;
    this.#bootstrap = { ...this.#bootstrap, self: findOwnSeed(seeds, this.#deps.gossip) ?? self };
    const { topology, isMember } = this.metadata;
    const tick = this.#ticks++;
    this.#exchange.tick(topology);
    this.#updateConfirmation();
    if (topology === undefined) this.#tickWithoutCluster();
    const { waitReason } = this;
    if (waitReason !== undefined && tick % WARN_EVERY_TICKS === WARN_AFTER_TICKS)
      this.#deps.onWaiting?.(waitReason);
    if (topology === undefined) return;
    if (tick % POLL_EVERY_TICKS === 0) this.#pollRandomPeer();
    this.#reportSecondCluster();
    if (!isMember) return;
    if (!this.#joiningSuspended) this.#updateOwnEntry(topology);
    this.#reconcile();
  }

  /** Reconciles after a short delay, so that a failover does not wait for the next tick. */
  reconcileSoon(): void {
    this.#reconcileTimer?.cancel();
    this.#reconcileTimer = this.#deps.timers.after(REFUTATION_MS, () => this.#reconcile()).unref();
  }

  #reconcile(): void {
    const { topology, isMember } = this.metadata;
    if (topology === undefined || !isMember) return;
    const { gossip, clock, policy } = this.#deps;
    const nowMs = clock.monotonicMs();
    const liveness = this.#liveness(topology, nowMs);
    const early = this.#liveness(topology, nowMs, FIRST_CONTACT_DEMOTION_MS);
    if (!reachesMajority(topology, liveness)) this.#inMinorityMs = nowMs;
    // After a network partition, gossip reports the members alive one by one. This node therefore
    // demotes none of them until it has reached a majority for a whole failure timeout.
    const mayDemote = nowMs - this.#inMinorityMs >= FAILURE_TIMEOUT_MS;
    const isDemotion = ({ kind }: Change): boolean => kind === 'demote';
    const changesFor = (it: LivenessMap) => reconcile(gossip.self.id, topology, it, nowMs, policy);
    const ids = mayDemote ? (this.#deps.unreachable?.() ?? []) : [];
    this.metadata.setReconcileActions([
      ...(mayDemote ? changesFor(early).filter(isDemotion) : []),
      ...(ids.length > 0 ? [{ kind: 'demote', ids } as const] : []),
      ...changesFor(liveness).filter((change) => !isDemotion(change)),
      ...this.#successors.removals(liveness, nowMs),
    ]);
  }

  #tickWithoutCluster(): void {
    const state = this.#gate.tick(this.#bootstrap, this.#ownStatus());
    const reason = this.departures.hasLeft ? DEPARTED_REASON : this.#refusal || state.reason;
    const isNew = reason !== this.#gateReason;
    this.#gateReason = reason;
    this.metadata.setDiscoveredVoters(state.voters, state.unsharded);
    if (isNew) this.#deps.onWaitReason?.(reason, state.isConflict ?? false);
  }

  #pollRandomPeer(): void {
    const peers = peersOf(this.#deps.gossip);
    const peer = peers[this.#deps.random.below(Math.max(1, peers.length))];
    if (peer !== undefined) this.metadata.fetchTopology(peer);
  }

  /** The live members with another release, if this node is too new for the cluster version. */
  #earlierPeers(topology: Topology): string[] {
    const { gossip } = this.#deps;
    if (!isTooNew(this.metadata.self, topology)) return [];
    const others = gossip.members().filter(({ version }) => version !== gossip.self.version);
    return others
      .filter((it) => isPresent(it) && memberOf(topology.target, it.id))
      .map(({ id }) => id);
  }

  /** A node that a majority has accepted with its release does not give way to a late one. */
  #onEarlierPeer(peer: string): void {
    const { topology, self } = this.metadata;
    const known = topology && memberOf(topology.target, self.id);
    if (known && haveSameVersions(known, self)) this.#deps.log?.error({ peer }, LATE_PEER_MESSAGE);
    else this.metadata.requireVersionOf(peer);
  }

  /** Proposes an update if this node has another address, zone, release or durable databases. */
  #updateOwnEntry(topology: Topology): void {
    const { target } = topology;
    const self = withDurable(this.metadata.self, this.#deps);
    const known = memberOf(target, self.id);
    const keys = ['host', 'port', 'gossipPort', 'clientAddress', 'zone'] as const;
    if (known === undefined) return;
    const isSame = keys.every((key) => known[key] === self[key]) && haveSameVersions(known, self);
    // Only peers and remote clusters read a member's durable databases from the topology.
    const isUnread = target.members.length === 1 && !this.#deps.hasRemotes;
    if (isSame && (known.durable === self.durable || isUnread)) return;
    const earlier = haveSameVersions(known, self) ? [] : this.#earlierPeers(topology);
    for (const peer of earlier) this.metadata.requireVersionOf(peer);
    if (earlier.length === 0) this.metadata.propose({ kind: 'admit', member: self });
  }

  /** A member that gossip has never seen counts as dead since it was first missed. */
  #liveness(
    topology: Topology,
    nowMs: number,
    minGraceMs = FIRST_CONTACT_GRACE_MS,
  ): Map<string, Liveness> {
    const { gossip, policy } = this.#deps;
    const liveness = new Map<string, Liveness>();
    for (const { id, state, sinceMs } of gossip.members())
      liveness.set(id, { state, sinceMs, isReadOnly: policy.isReadOnly?.(id) ?? false });
    const missing = membersOf(topology).filter(({ id }) => !liveness.has(id));
    this.#missingSinceMs = new Map(
      missing.map(({ id }) => [id, this.#missingSinceMs.get(id) ?? nowMs]),
    );
    const graceMs = Math.max(minGraceMs, gossip.failureTimeoutMs);
    for (const [id, sinceMs] of this.#missingSinceMs)
      if (nowMs - sinceMs >= graceMs) liveness.set(id, { state: 'dead', sinceMs });
    return liveness;
  }

  /** The ids of the members that gossip has not seen yet, and that do not count as down yet. */
  get undiscoveredMembers(): string[] {
    const { topology } = this.metadata;
    if (topology === undefined) return [];
    const liveness = this.#liveness(topology, this.#deps.clock.monotonicMs());
    return topology.target.members.map(({ id }) => id).filter((id) => !liveness.has(id));
  }

  /** For operators: why this node has no cluster, or has not joined the one that it should. */
  get waitReason(): string | undefined {
    const { topology, isDissolved, isMember, joinTargets } = this.metadata;
    if (this.departures.hasLeft && (isDissolved || !isMember)) return DEPARTED_REASON;
    if (isDissolved) {
      return (
        `waiting for the cluster of ${joinTargets[0]} to admit this node; if that cluster is ` +
        `gone for good, restart this node without its ${STATE_FILE_NAME}`
      );
    }
    if (topology !== undefined) {
      const isOutranked = (status: BootstrapStatus): boolean => this.#shouldJoin(status);
      return this.#refusal && this.#exchange.current.some(isOutranked) ? this.#refusal : undefined;
    }
    return this.#gateReason ?? 'looking for other nodes';
  }

  /** Whether this node is the active controller, according to its own view of liveness. */
  get isActive(): boolean {
    const { topology } = this.metadata;
    if (topology === undefined) return false;
    const { gossip, clock } = this.#deps;
    const liveness = this.#liveness(topology, clock.monotonicMs());
    return controllerOf(topology, liveness) === gossip.self.id;
  }

  /** Stops sending join requests, so that a decommissioned node is not readmitted. */
  suspendJoining(): void {
    this.#joiningSuspended = true;
  }

  resumeJoining(): void {
    this.#joiningSuspended = false;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#reconcileTimer?.cancel();
    this.metadata.stop();
  }
}
