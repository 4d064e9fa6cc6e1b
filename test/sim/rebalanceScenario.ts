/**
 * The `rebalance` scenario. Among 5 to 7 nodes, some join late, one leaves and weights change,
 * under random faults and while clients write at quorum. Whenever a migration commits:
 *
 * - every majority of a key's owners includes one that has each acknowledged write;
 * - each new owner has every write that was acknowledged while no migration was running.
 *
 * Gossip, RPC, consensus and the rebalancer are production code. Stores are maps of versions that
 * survive crashes. Replication is a minimal model: the node that accepts a write sends it to the
 * owners in its topology at that time, and retries until they respond. As in production, a replica
 * with a newer topology applies the write, but its acknowledgement does not count.
 */

import { SUPPORTED_VERSIONS } from '../../src/base/clusterVersion.js';
import { seededRandom } from '../../src/base/random.js';
import { slotOf } from '../../src/base/slot.js';
import { interrupt, pause, suspend, type Task } from '../../src/base/task.js';
import type { Gossip } from '../../src/cluster/membership/gossip.js';
import { isPresent } from '../../src/cluster/membership/member.js';
import { Controller } from '../../src/cluster/metadata/controller.js';
import { Decommission } from '../../src/cluster/metadata/decommission.js';
import type { MetadataService } from '../../src/cluster/metadata/metadataService.js';
import { Rebalancer } from '../../src/cluster/rebalance/rebalancer.js';
import type { StreamRequest } from '../../src/cluster/repair/operations.js';
import { RPC_TOPICS } from '../../src/cluster/transport/rpc.js';
import { createBootstrap } from '../../src/topology/bootstrap.js';
import { ownersOf, placementOf } from '../../src/topology/placement.js';
import type { Layout, Topology } from '../../src/topology/topology.js';
import { topologyDigest } from '../../src/topology/topologyCodec.js';
import { ClusterView } from '../../src/topology/view.js';
import { SILENT_LOG } from '../support/silentLog.js';
import { FaultInjector } from './faults.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { addressOf, createMemberNode } from './memberNode.js';
import { hardStateStoreOf } from './metadataNode.js';
import { ACKED_MIN, type Report, reportOn } from './report.js';
import {
  decodeJson,
  encodeJson,
  keyBytes,
  merge,
  type Versions,
  versionsIn,
} from './versionMap.js';
import { World } from './world.js';

const WARMUP_MS = 20_000;
const FAULT_PHASE_MS = 70_000;
const HEALING_MS = 120_000;
const WRITE_MS = 25;
const CHANGE_MS = 12_000;
const RETRY_MS = 500;
const RESPONSE_MS = 1_000;
const KEYS = 300;
/** Consensus may stall once two of the three seed nodes have lost their hard state. */
const QUORUM_LOSS_WIPES = 2;
const PAGE_KEYS = 40;
const SETTINGS = {
  clusterVersion: SUPPORTED_VERSIONS.highest,
  name: 'sim',
  strategy: 'multi-master',
  partitioner: 'hash',
  replicas: 3,
} as const;

interface Node {
  readonly host: Host;
  readonly gossip: Gossip;
  readonly view: ClusterView;
  readonly metadata: MetadataService;
  readonly rebalancer: Rebalancer;
  readonly decommission: Decommission;
  readonly data: Versions;
}

class RebalanceScenario {
  readonly #world: World;
  readonly #seed: number;
  readonly #data = new Map<Host, Versions>();
  readonly #nodes = new Map<Host, Node>();
  readonly #seedHosts: readonly Host[];
  readonly #lateHosts: readonly Host[];
  /**
   * The highest acknowledged version of each key: over all writes, and over those outside a
   * migration. Kept per cluster id, because wiped seed nodes may bootstrap a new cluster, which
   * guarantees nothing about the old one's writes.
   */
  readonly #acked = new Map<string, Versions>();
  readonly #ackedWhileStable = new Map<string, Versions>();
  readonly #violations = new Set<string>();
  readonly #committed = new Set<string>();
  readonly #topologies = new Map<string, Topology>();
  /** The newest topology of each cluster; `#newest` is the last one that changed. */
  readonly #newestIn = new Map<string, Topology>();
  #newest: Topology | undefined;
  #versions = 0;
  /** Number of times a seed node was wiped. */
  #wipes = 0;
  #acks = 0;

  constructor(seed: number) {
    this.#seed = seed;
    this.#world = new World(seed, randomProfiles(seed));
    const count = 5 + this.#world.random.below(3);
    const hosts = this.#world.addHosts(count);
    this.#seedHosts = hosts.slice(0, 3);
    this.#lateHosts = hosts.slice(3);
    for (const host of hosts) this.#data.set(host, new Map());
  }

  #start(host: Host): void {
    host.start(() => {
      const { gossip } = createMemberNode(host, { join: this.#seedHosts.map(addressOf) });
      const { clock, timers } = host;
      const view = this.#createView(host, gossip);
      const data = this.#data.get(host) ?? new Map();
      const controller = this.#startController(host, gossip, view);
      const { metadata } = controller;
      const rebalancer = new Rebalancer({
        view,
        timers,
        clock,
        bootId: gossip.self.bootId,
        rpc: gossip.rpc,
        stream: (request) => this.#stream(host, gossip, data, request),
        // Stores survive crashes in this scenario.
        isRecovering: () => false,
        isController: () => controller.isActive,
        commit: (version) => metadata.propose({ kind: 'commit', version }),
        minThreadVersion: () => Number.POSITIVE_INFINITY,
        durable: () => undefined,
        onComplete: () => undefined,
        onStreamEvent: () => undefined,
        bytesPerSecond: 20_000,
      });
      // The replication model keeps retrying until the node is removed.
      const decommission = new Decommission({
        view,
        controller,
        timers,
        log: SILENT_LOG,
        hasDelivered: () => true,
        hasHandedOver: () => true,
        isRecovering: () => false,
        isRaftVoter: () => false,
      });
      this.#serve(gossip, view, data);
      this.#nodes.set(host, { host, gossip, view, metadata, rebalancer, decommission, data });
      rebalancer.start();
      gossip.start();
      const stop = (): void => {
        rebalancer.stop();
        controller.stop();
        gossip.stop();
        this.#nodes.delete(host);
      };
      return { stop };
    });
  }

  #createView(host: Host, gossip: Gossip): ClusterView {
    const view = new ClusterView();
    view.identify(host.id);
    const updateDown = (): void => {
      const members = gossip.members().filter(isPresent);
      const present = new Set(members.map(({ id }) => id));
      view.setDown([...this.#world.hosts.keys()].filter((id) => !present.has(id)));
    };
    gossip.onChange(updateDown);
    view.onTopology(updateDown);
    return view;
  }

  #startController(host: Host, gossip: Gossip, view: ClusterView): Controller {
    const { clock, timers, random } = host;
    const list = this.#seedHosts.map((seedHost) => `@${addressOf(seedHost)}`);
    const own = `@${addressOf(host)}`;
    const cluster = Buffer.from(random.bytes(8)).toString('hex');
    const controller = new Controller({
      gossip,
      bootstrap: createBootstrap(list, list.includes(own) ? own : undefined, cluster, SETTINGS),
      clock,
      timers,
      random,
      store: hardStateStoreOf(host),
      policy: { replaceAfterMs: 1e9 },
      onTopology: (topology) => {
        this.#onTopology(topology);
        view.setTopology(this.#intern(topology));
      },
      onRejected: () => undefined,
      onFailure: (error) => this.#violations.add(`${host.id}: ${error.message}`),
    });
    controller.start();
    return controller;
  }

  /** Shares one object among equal topologies, so that placement is computed only once. */
  #intern(topology: Topology): Topology {
    const digest = topologyDigest(topology);
    const known = this.#topologies.get(digest) ?? topology;
    this.#topologies.set(digest, known);
    return known;
  }

  /**
   * Serves replicated writes, each tagged with the sender's topology version, and page requests for
   * streaming, which have an empty key.
   */
  #serve({ rpc }: Gossip, view: ClusterView, data: Versions): void {
    rpc.serve(RPC_TOPICS.replication, (_, body, reply) => {
      const [key, version, at] = decodeJson<[string, number, number]>(body);
      if (key !== '') {
        merge(data, key, version);
        reply(encodeJson(at >= (view.topology?.version ?? 0)));
        return;
      }
      const keys = [...data.keys()].sort().slice(at, at + PAGE_KEYS);
      reply(encodeJson(keys.map((pageKey) => [pageKey, data.get(pageKey)])));
    });
  }

  /** New keys shift the pages, so an interrupted stream restarts from the beginning. */
  *#stream(host: Host, { rpc }: Gossip, data: Versions, request: StreamRequest): Task {
    const { source, shouldContinue, isWanted, onStep } = request;
    for (let cursor = 0; ; cursor += PAGE_KEYS) {
      const body = encodeJson(['', 0, cursor]);
      const response = yield* suspend<Uint8Array | undefined>((resume) =>
        rpc.request(source, RPC_TOPICS.replication, body, RESPONSE_MS, resume),
      );
      if (!shouldContinue() || response === undefined) interrupt();
      const page = decodeJson<[string, number][]>(response);
      const wanted = page.filter(([key]) => [slotOf(keyBytes(key)), keyBytes(key)].some(isWanted));
      const repaired = wanted.filter(([key, version]) => merge(data, key, version)).length;
      const pauseMs = onStep({ cursor: BigInt(cursor), repaired, bytes: 100 * repaired });
      if (page.length < PAGE_KEYS) return;
      yield* pause(host.timers, pauseMs);
    }
  }

  /** Writes a random key at quorum through a random node, if that node owns it. */
  #write(): void {
    const { random } = this.#world;
    const nodes = [...this.#nodes.values()];
    const node = nodes[random.below(nodes.length)];
    if (node === undefined) return;
    const key = `k${random.below(KEYS)}`;
    const owners = node.view.route(keyBytes(key));
    if (!owners.some(({ id }) => id === node.host.id)) return;
    const version = ++this.#versions;
    merge(node.data, key, version);
    this.#replicate(node, key, version, new Set([node.host.id]));
  }

  /** Sends a write to the owners that have not acknowledged it, and schedules a retry. */
  #replicate(
    node: Node,
    key: string,
    version: number,
    ackedBy: Set<string>,
    groups = node.view.groupsOf(keyBytes(key)),
    topology = node.view.topology,
  ): void {
    if (this.#nodes.get(node.host) !== node) return;
    const { cluster = '', version: topologyVersion = 0 } = topology ?? {};
    const check = (): void => {
      const isQuorum = groups.every((group) => {
        return 2 * group.filter(({ id }) => ackedBy.has(id)).length > group.length;
      });
      if (!isQuorum || groups.length === 0 || cluster !== node.view.topology?.cluster) return;
      if (groups.length === 1) merge(versionsIn(this.#ackedWhileStable, cluster), key, version);
      if (merge(versionsIn(this.#acked, cluster), key, version)) this.#acks++;
    };
    const missing = new Set(
      groups
        .flat()
        .map(({ id }) => id)
        .filter((id) => !ackedBy.has(id)),
    );
    check();
    for (const id of missing) {
      const body = encodeJson([key, version, topologyVersion]);
      node.gossip.rpc.request(id, RPC_TOPICS.replication, body, RESPONSE_MS, (response) => {
        if (response === undefined || !decodeJson<boolean>(response)) return;
        ackedBy.add(id);
        check();
      });
    }
    const isNew = (data: number | undefined): boolean => (data ?? 0) <= version;
    if (missing.size === 0 || !isNew(node.data.get(key))) return;
    node.host.timers.after(RETRY_MS + RESPONSE_MS, () =>
      this.#replicate(node, key, version, ackedBy, groups, topology),
    );
  }

  #onTopology(topology: Topology): void {
    const { cluster, version, previous } = topology;
    const newest = this.#newestIn.get(cluster);
    if (newest !== undefined && newest.version >= version) return;
    const isCommit = newest?.previous !== undefined && previous === undefined;
    this.#newestIn.set(cluster, topology);
    this.#newest = topology;
    const name = `${cluster}/${version}`;
    if (!isCommit || this.#committed.has(name)) return;
    this.#committed.add(name);
    this.#checkQuorums(topology);
    this.#checkNewOwners(topology, newest?.previous);
  }

  /** Checks that every majority of a key's owners includes one with the acknowledged version. */
  #checkQuorums({ cluster, target, partitioner, version: topologyVersion }: Topology): void {
    const placement = placementOf(target, partitioner);
    const view = [...this.#nodes.values()].find((node) => node.view.topology !== undefined);
    for (const [key, version] of this.#acked.get(cluster) ?? []) {
      const partition = view?.view.partitionOf(keyBytes(key)) ?? 0;
      const owners = ownersOf(placement, partition);
      const upToDate = owners.filter(({ id }) => {
        return (this.#data.get(this.#world.host(id))?.get(key) ?? 0) >= version;
      });
      if (2 * upToDate.length >= owners.length + (owners.length % 2)) continue;
      this.#violations.add(
        `topology ${topologyVersion} was committed without version ${version} of ${key}`,
      );
    }
  }

  /** Checks that new owners have every write acknowledged outside a migration. */
  #checkNewOwners(
    { cluster, target, partitioner, version: topologyVersion }: Topology,
    former?: Layout,
  ): void {
    if (former === undefined) return;
    const [now, before] = [placementOf(target, partitioner), placementOf(former, partitioner)];
    for (const [key, version] of this.#ackedWhileStable.get(cluster) ?? []) {
      const partition = slotOf(keyBytes(key));
      const old = new Set(ownersOf(before, partition).map(({ id }) => id));
      for (const { id } of ownersOf(now, partition)) {
        if (old.has(id)) continue;
        const has = this.#data.get(this.#world.host(id))?.get(key) ?? 0;
        if (has >= version) continue;
        this.#violations.add(
          `topology ${topologyVersion} was committed, but a new owner lacks ${key}`,
        );
      }
    }
  }

  /** Decommissions a node once it is a member, and stops it once it is removed. */
  #decommission(host: Host): void {
    const { view, decommission } = this.#nodes.get(host) ?? {};
    const isMember = view?.memberOf(host.id) !== undefined;
    if (isMember) decommission?.start();
    if (!isMember && decommission?.started === true) host.crash(false);
    else this.#world.scheduler.at(this.#world.nowMs + RETRY_MS, () => this.#decommission(host));
  }

  #checkEnd(nodes: number): void {
    if (this.#newest?.previous !== undefined)
      this.#violations.add('a migration was never committed');
    if (this.#newest?.target.members.length === nodes) return;
    this.#violations.add('not all nodes are members');
  }

  #writeRepeatedly(untilMs: number): void {
    const { scheduler, nowMs } = this.#world;
    this.#write();
    if (nowMs >= untilMs && this.#acks >= ACKED_MIN) return;
    scheduler.at(nowMs + WRITE_MS, () => this.#writeRepeatedly(untilMs));
  }

  #changeWeightRepeatedly(untilMs: number): void {
    const { scheduler, nowMs, random } = this.#world;
    const nodes = [...this.#nodes.values()];
    const { metadata } = nodes[random.below(Math.max(1, nodes.length))] ?? {};
    const ids = [...this.#world.hosts.keys()];
    const id = ids[random.below(ids.length)] ?? '';
    metadata?.propose({ kind: 'setWeight', id, weight: 1 + random.below(3) });
    if (nowMs < untilMs)
      scheduler.at(nowMs + CHANGE_MS, () => this.#changeWeightRepeatedly(untilMs));
  }

  run(): Report {
    const world = this.#world;
    const hosts = [...world.hosts.values()];
    for (const host of this.#seedHosts) {
      world.scheduler.at(world.random.fraction() * 2_000, () => this.#start(host));
    }
    for (const host of this.#lateHosts) {
      const atMs = WARMUP_MS / 2 + world.random.fraction() * FAULT_PHASE_MS;
      world.scheduler.at(atMs, () => this.#start(host));
    }
    world.run(WARMUP_MS / 2);
    this.#writeRepeatedly(WARMUP_MS + FAULT_PHASE_MS);
    world.run(WARMUP_MS / 2);
    const injector = new FaultInjector({
      world,
      hosts: this.#seedHosts,
      maxDown: 1,
      random: seededRandom(this.#seed ^ 0x2545f491),
      restart: (host) => this.#start(host),
      onCrash: (_, wiped) => {
        if (wiped) this.#wipes++;
      },
    });
    injector.start();
    this.#changeWeightRepeatedly(WARMUP_MS + FAULT_PHASE_MS);
    world.scheduler.at(WARMUP_MS + FAULT_PHASE_MS / 2, () =>
      this.#decommission(this.#lateHosts[0] as Host),
    );
    world.run(FAULT_PHASE_MS);
    injector.stop();
    world.run(HEALING_MS);
    const hasQuorum = this.#wipes < QUORUM_LOSS_WIPES;
    if (hasQuorum) this.#checkEnd(hosts.length - 1);
    // A cluster that loses its majority early commits nothing, because no operator recovers it.
    const committed = this.#committed.size;
    return reportOn(
      world,
      {
        acked: this.#acks,
        faultsFired: { ...injector.fired, ...((hasQuorum || committed > 0) && { committed }) },
      },
      this.#violations,
    );
  }
}

export function runRebalance(seed: number): Report {
  return new RebalanceScenario(seed).run();
}
