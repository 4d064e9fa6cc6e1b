/**
 * Runs the metadata service on top of gossip. Consensus messages use the gossip RPC, the latest
 * topology version is spread as application state, and member liveness drives the reconcile actions
 * of the node that is currently the controller. Gossip itself never decides ownership.
 *
 * Application state carries only the highest version, and two clusters that meet number their
 * versions independently, so every few seconds a random peer is also polled directly.
 */
import { FieldReader, FieldWriter, tryDecode } from '../../base/fields.js';
import type { Runtime } from '../../base/runtime.js';
import type { Bootstrap } from '../../topology/bootstrap.js';
import type { Change } from '../../topology/change.js';
import { type Member, memberOf, type Topology } from '../../topology/topology.js';
import { topologyDigest } from '../../topology/topologyCodec.js';
import type { Gossip } from '../membership/gossip.js';
import { isPresent, type Seed } from '../membership/member.js';
import { RPC_TOPICS } from '../transport/rpc.js';
import { bootstrapWaitReason, findOwnSeed } from './bootstrap.js';
import { BootstrapGate, type GateState, ownStatus } from './bootstrapGate.js';
import { encodeStatus } from './bootstrapStatus.js';
import { type HardStateStore, MetadataService } from './metadataService.js';
import { controllerOf, type Liveness, type ReconcilePolicy, reconcile } from './reconcile.js';
import { Successors } from './successors.js';

export interface ControllerDeps extends Runtime {
  readonly gossip: Gossip;
  /** `HOST:PORT` for clients, if it differs from the address in gossip. */
  readonly clientAddress?: string | undefined;
  readonly bootstrap: Bootstrap;
  readonly store: HardStateStore;
  readonly policy: ReconcilePolicy;
  /** Called when this node has no state for the cluster that it learns of next. */
  readonly onEmptyState?: () => void;
  readonly onTopology: (topology: Topology) => void;
  readonly onRejected: (change: Change, reason: string) => void;
  /** Called periodically, with the reason, while this node has no cluster. */
  readonly onWaiting?: (reason: string) => void;
  /** Called when that reason changes. `isConflict`: nodes have different bootstrap settings. */
  readonly onWaitReason?: (reason: string, isConflict: boolean) => void;
  readonly onFailure: (error: Error) => void;
}

/** A running metadata service and its reconcile loop. */
export interface Controller {
  readonly metadata: MetadataService;
  /** Whether this node is the active controller, according to its own view of liveness. */
  readonly isActive: boolean;
  /** Why this node has no cluster yet, for operators; undefined once it has one. */
  readonly waitReason: string | undefined;
  /** Stops sending join requests, so that a decommissioned node is not readmitted. */
  suspendJoining(): void;
  resumeJoining(): void;
  stop(): void;
}

const TICK_MS = 1000;
/** Grace period before a member that gossip has never seen counts as down. */
const FIRST_CONTACT_GRACE_MS = 15_000;
/** A random peer is polled for a newer topology once in this many ticks. */
const POLL_EVERY_TICKS = 5;
/** Ticks that a lone node waits for the first seed before it considers the others. */
const FIRST_SEED_TIMEOUT_TICKS = 15;
/** Ticks without a cluster before the first warning. */
const WARN_AFTER_TICKS = 10;
const WARN_EVERY_TICKS = 300;

function encodeAnnouncement(topology: Topology): Uint8Array {
  const writer = new FieldWriter();
  writer.hex64(topology.cluster);
  writer.hex64(topologyDigest(topology));
  return writer.toBytes();
}

function selfOf({ gossip, clientAddress }: ControllerDeps): Member {
  const { id, bootId, host, port, gossipPort, zone, weight } = gossip.self;
  const member = { id, instanceId: bootId, host, port, gossipPort, zone, weight, demoted: false };
  return clientAddress === undefined ? member : { ...member, clientAddress };
}

/** Ids of live peers, followed by the seed addresses. */
function peersOf(gossip: Gossip): string[] {
  const live = gossip.members().filter(isPresent);
  const others = live.filter(({ id }) => id !== gossip.self.id);
  const seeds = gossip.seeds().filter(({ self }) => !self);
  return [...others.map(({ id }) => id), ...seeds.map(({ address }) => `@${address}`)];
}

/** Returns undefined for malformed input. */
function decodeAnnouncement(bytes: Uint8Array): { cluster: string; digest: string } | undefined {
  return tryDecode(() => {
    const reader = new FieldReader(bytes);
    const announcement = { cluster: reader.hex64(), digest: reader.hex64() };
    reader.end();
    return announcement;
  });
}

class GossipController implements Controller {
  readonly metadata: MetadataService;
  readonly #deps: ControllerDeps;
  readonly #seeds: readonly string[];
  /** When each member unknown to gossip was first missed, in monotonic milliseconds. */
  readonly #missingSinceMs = new Map<string, number>();
  readonly #successors: Successors;
  readonly #timer;
  #joiningSuspended = false;
  #ticks = 0;
  /** Whether gossip has shown that a cluster exists. */
  #clusterExists = false;
  readonly #gate: BootstrapGate | undefined;
  #gateState: GateState | undefined;
  #reportedReason: string | undefined;

  constructor(deps: ControllerDeps) {
    this.#deps = deps;
    const { gossip, bootstrap, timers } = deps;
    this.#seeds = bootstrap.seeds;
    this.#successors = new Successors(deps.policy.replaceAfterMs);
    if (bootstrap.expect !== undefined)
      this.#gate = new BootstrapGate(gossip, bootstrap, bootstrap.expect);
    const { rpc } = gossip;
    const topic = RPC_TOPICS.metadata;
    let cluster: string | undefined;
    const onTopology = (topology: Topology): void => {
      // This node may once have been a member of that cluster, but has none of its data.
      if (cluster !== undefined && cluster !== topology.cluster) deps.onEmptyState?.();
      cluster = topology.cluster;
      this.#successors.onTopology(topology, deps.clock.monotonicMs());
      this.#announce(topology);
      deps.onTopology(topology);
    };
    const peers = (): string[] => (this.#joiningSuspended ? [] : peersOf(gossip));
    const { store, random, onRejected, onFailure } = deps;
    const wiring = { rpc, topic, peers, onTopology, onRejected, onFailure };
    this.metadata = new MetadataService(
      { store, timers, random, ...wiring },
      selfOf(deps),
      bootstrap,
    );
    rpc.serve(RPC_TOPICS.bootstrap, (_from, _body, reply) => {
      const hasCluster = this.metadata.topology !== undefined;
      const self = findOwnSeed(this.#seeds, gossip);
      reply(encodeStatus(ownStatus(gossip, { ...bootstrap, self }, hasCluster)));
    });
    gossip.onAppState(topic, (version, bytes, from) => {
      const announcement = decodeAnnouncement(bytes);
      if (announcement === undefined) return;
      this.#clusterExists = true;
      this.#gate?.onAnnouncement(from);
      this.metadata.onAnnouncement(announcement.cluster, version, announcement.digest, from);
    });
    gossip.onChange((member, before) => {
      const isBack = before !== undefined && before !== 'alive' && member.state === 'alive';
      if (isBack) this.metadata.onMemberAlive(member.id);
    });
    const known = this.metadata.topology;
    if (this.metadata.startedEmpty) deps.onEmptyState?.();
    if (known !== undefined) onTopology(known);
    this.metadata.start();
    this.#timer = timers.every(TICK_MS, () => this.#tick());
  }

  #announce(topology: Topology): void {
    this.#deps.gossip.publishState(
      RPC_TOPICS.metadata,
      topology.version,
      encodeAnnouncement(topology),
    );
  }

  #tick(): void {
    this.metadata.resolveSeeds(findOwnSeed(this.#seeds, this.#deps.gossip), this.#preferredSeed());
    const { topology, isMember } = this.metadata;
    const tick = this.#ticks++;
    if (topology === undefined) {
      this.#tickWithoutCluster(tick);
      return;
    }
    if (tick % POLL_EVERY_TICKS === 0) this.#pollRandomPeer();
    if (this.metadata.isAlone) this.#pollPreferredSeed();
    if (!isMember) return;
    if (!this.#joiningSuspended) this.#updateOwnEntry(topology);
    const { gossip, clock, policy } = this.#deps;
    const nowMs = clock.monotonicMs();
    const liveness = this.#liveness(topology, nowMs);
    this.metadata.setReconcileActions([
      ...reconcile(gossip.self.id, topology, liveness, nowMs, policy),
      ...this.#successors.removals(liveness, nowMs),
    ]);
  }

  #tickWithoutCluster(tick: number): void {
    this.#gateState = this.#gate?.tick();
    if (this.#gateState !== undefined) this.metadata.setDiscoveredVoters(this.#gateState.voters);
    const reason = this.waitReason ?? '';
    if (reason !== this.#reportedReason)
      this.#deps.onWaitReason?.(reason, this.#gateState?.isConflict ?? false);
    this.#reportedReason = reason;
    if (tick % WARN_EVERY_TICKS === WARN_AFTER_TICKS) this.#deps.onWaiting?.(reason);
  }

  #pollRandomPeer(): void {
    const peers = peersOf(this.#deps.gossip);
    const peer = peers[this.#deps.random.below(Math.max(1, peers.length))];
    if (peer !== undefined) this.metadata.fetchTopology(peer);
  }

  /** A one-node cluster may have to join its preferred seed. */
  #pollPreferredSeed(): void {
    const first = this.#preferredSeed();
    if (first !== undefined && peersOf(this.#deps.gossip).includes(first))
      this.metadata.fetchTopology(first);
  }

  /**
   * The seed that one-node clusters merge into: the first in the list or, after a timeout, the
   * first that is alive. A node that is still alone after a second timeout skips itself.
   */
  #preferredSeed(): string | undefined {
    if (this.#ticks < FIRST_SEED_TIMEOUT_TICKS) return this.#seeds[0];
    const { gossip } = this.#deps;
    const isAvailable = ({ id, self }: Seed): boolean => {
      const member = id === undefined ? undefined : gossip.member(id);
      return self
        ? this.#ticks < 2 * FIRST_SEED_TIMEOUT_TICKS
        : member !== undefined && isPresent(member);
    };
    const available = gossip.seeds().filter(isAvailable);
    return this.#seeds.find((entry) => available.some(({ address }) => entry === `@${address}`));
  }

  /** Proposes an update if this node restarted with another address or zone. */
  #updateOwnEntry({ target }: Topology): void {
    const { self } = this.metadata;
    const known = memberOf(target, self.id);
    const keys = ['host', 'port', 'gossipPort', 'clientAddress', 'zone'] as const;
    if (known === undefined || keys.every((key) => known[key] === self[key])) return;
    this.metadata.propose({ kind: 'admit', member: self });
  }

  /** A member that gossip has never seen counts as dead since it was first missed. */
  #liveness({ target }: Topology, nowMs: number): Map<string, Liveness> {
    const { gossip, policy } = this.#deps;
    const liveness = new Map<string, Liveness>();
    for (const { id, state, sinceMs } of gossip.members())
      liveness.set(id, { state, sinceMs, isReadOnly: policy.isReadOnly?.(id) ?? false });
    for (const { id } of target.members) {
      if (liveness.has(id)) {
        this.#missingSinceMs.delete(id);
        continue;
      }
      const sinceMs = this.#missingSinceMs.get(id) ?? nowMs;
      this.#missingSinceMs.set(id, sinceMs);
      if (nowMs - sinceMs >= FIRST_CONTACT_GRACE_MS) liveness.set(id, { state: 'dead', sinceMs });
    }
    return liveness;
  }

  get waitReason(): string | undefined {
    if (this.metadata.topology !== undefined) return undefined;
    if (this.#gate !== undefined) return this.#gateState?.reason ?? 'looking for other nodes';
    // Do not give bootstrap advice here: a second cluster would be a mistake.
    if (this.#clusterExists)
      return 'a cluster already exists; waiting for a majority of its members to admit this node';
    return bootstrapWaitReason(this.#deps.bootstrap, this.#deps.gossip);
  }

  get isActive(): boolean {
    const { topology } = this.metadata;
    if (topology === undefined) return false;
    const { gossip, clock } = this.#deps;
    const liveness = this.#liveness(topology, clock.monotonicMs());
    return controllerOf(topology, liveness) === gossip.self.id;
  }

  suspendJoining(): void {
    this.#joiningSuspended = true;
  }

  resumeJoining(): void {
    this.#joiningSuspended = false;
  }

  stop(): void {
    this.#timer.cancel();
    this.metadata.stop();
  }
}

/** Call before gossip starts. Throws the errors of the hard state store. */
export function startController(deps: ControllerDeps): Controller {
  return new GossipController(deps);
}
