/**
 * A cluster of complete nodes whose topologies come from the test instead of from consensus. So a
 * test can hold a migration open, or keep a change from one node. Gossip, the lease, the hand-over,
 * repair and migration all run as on a real node.
 */
import { SUPPORTED_VERSIONS } from '../../src/base/clusterVersion.js';
import { ignore } from '../../src/base/ignore.js';
import { emptyHardState, encodeHardState } from '../../src/cluster/metadata/hardState.js';
import type { HardStateStore } from '../../src/cluster/metadata/metadataService.js';
import { RPC_TOPICS } from '../../src/cluster/transport/rpc.js';
import type { Flags } from '../../src/config/layers.js';
import { OP_SET } from '../../src/protocol/wire.js';
import { applyChange, type Change } from '../../src/topology/change.js';
import type { Member, Topology } from '../../src/topology/topology.js';
import { firstTopology, member } from '../unit/cluster/support/clusters.js';
import { Cluster, configFor, type NodeOptions } from './cluster.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import type { SocketModel } from './sendBuffer.js';
import { World } from './world.js';

export const SECOND_MS = 1_000;
const DAY_MS = 24 * 3_600_000;
/** The repairs that follow a start have ended by then. */
const START_MS = 6 * SECOND_MS;
/** Long enough that expired items linger between sweeps. */
const SWEEP_EVERY_MS = 5_000;
/** Small, so that a slow peer's backlog soon turns into hints. */
const OUTBOX_LIMITS = { window: 8 * 1024, capacity: 32 * 1024 };

export interface ScriptedOptions {
  readonly world?: World;
  readonly flags?: Flags;
  readonly sockets?: SocketModel;
  /** The zone of each node, by id. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Returns the options of a node's first start. */
  readonly nodeOptions?: (host: Host) => NodeOptions;
}

/** A member keeps its instance id even after a wipe. */
function memberOn({ id, address }: Host, zone = ''): Member {
  return member(id, { host: address, zone, versions: SUPPORTED_VERSIONS });
}

function storeWith(host: Host, current: Topology): HardStateStore {
  const hardState = { ...emptyHardState(memberOn(host).instanceId), current };
  return { load: () => encodeHardState(hardState), save: (_, done) => done() };
}

export class ScriptedCluster extends Cluster {
  /** The newest topology. */
  topology: Topology;
  /** The kinds of change that nodes may make themselves. Their other proposals are dropped. */
  accepted: readonly Change['kind'][] = [];
  /** Returns the time until a node learns of a change. It may be infinite. */
  learningDelayMs = (_id: string): number => 0;
  /** Called with each new topology, before any node has it. */
  onChange: (topology: Topology) => void = ignore;
  readonly #flags: Flags;
  /** For each node, a function that sets the members that it takes for down in spite of gossip. */
  readonly #setDown = new Map<string, (ids: readonly string[]) => void>();
  #skippedMs = 0;

  /** Starts the nodes `ids`, and runs them until they serve their keys. */
  constructor(ids: Iterable<string>, options: ScriptedOptions = {}) {
    const { world = new World(1), flags = {}, zones = {}, nodeOptions } = options;
    const hosts = [...ids].map((id) => world.hosts.get(id) ?? world.addHost(id));
    super(world, flags);
    this.#flags = flags;
    this.tcp.sockets = options.sockets;
    const { strategy, replicas } = this.config.cluster;
    const members = hosts.map((host) => memberOn(host, zones[host.id]));
    // A node in the first version would assume that it has lost nothing, even after a wipe.
    this.topology = { ...firstTopology(members, replicas), strategy, version: 2 };
    for (const host of hosts) this.start(host.id, nodeOptions?.(host));
    world.run(START_MS);
    if (!world.runUntil(this.isStable)) throw new Error('the cluster has not started');
  }

  #host(id: string): Host {
    const known = this.world.hosts.get(id);
    if (known !== undefined) return known;
    const host = this.world.addHost(id);
    host.skewMs = this.#skippedMs;
    return host;
  }

  /** Starts a node, or kills and restarts it. */
  start(id: string, options: NodeOptions = {}, topology = this.topology): FullNode {
    const host = this.#host(id);
    if (host.running) host.crash(false);
    const config = configFor(this.world.hosts.values(), this.#flags);
    const hardStateStore = storeWith(host, topology);
    const node = this.launch(host, { config, hardStateStore, limits: OUTBOX_LIMITS, ...options });
    this.#replaceConsensus(node, host);
    this.#overrideGossip(node);
    host.timers.every(SWEEP_EVERY_MS, () => node.sweep());
    return node;
  }

  /** Keeps the node from deciding or fetching a topology, and takes its proposals. */
  #replaceConsensus({ cluster }: FullNode, { timers }: Host): void {
    cluster.gossip.rpc.serve(RPC_TOPICS.metadata, ignore);
    cluster.metadata.fetchTopology = ignore;
    cluster.metadata.setReconcileActions = ignore;
    cluster.metadata.propose = (change) => {
      if (this.accepted.includes(change.kind)) timers.soon(() => this.changeTopology(change));
    };
  }

  #overrideGossip({ view }: FullNode): void {
    const setDown = view.setDown.bind(view);
    let byGossip: readonly string[] = view.down;
    let byScript: readonly string[] = [];
    view.setDown = (ids) => {
      byGossip = [...ids];
      setDown([...new Set([...byGossip, ...byScript])]);
    };
    this.#setDown.set(view.self, (ids) => {
      byScript = ids;
      view.setDown(byGossip);
    });
  }

  /** Makes `observers`, by default all other nodes, take these members for down at once. */
  setDown(ids: readonly string[], observers: Iterable<string> = this.nodes.keys()): void {
    for (const id of observers) if (!ids.includes(id)) this.#setDown.get(id)?.(ids);
  }

  /** Gives a topology to one node, unless that has a newer one. */
  tell(id: string, topology = this.topology): void {
    this.nodes.get(id)?.cluster.metadata.force(topology);
  }

  /** Applies a change, of which only the nodes `ids` learn. By default, all do. */
  changeTopology(change: Change, ids: Iterable<string> = this.nodes.keys()): void {
    const topology = applyChange(this.topology, change);
    if (topology === this.topology) return;
    this.topology = topology;
    this.onChange(topology);
    for (const id of ids) {
      const delayMs = this.learningDelayMs(id);
      if (delayMs === 0) this.tell(id);
      else if (Number.isFinite(delayMs))
        this.world.scheduler.at(this.world.nowMs + delayMs, () => this.tell(id, topology));
    }
  }

  admit(id: string): void {
    this.changeTopology({ kind: 'admit', member: memberOn(this.#host(id)) });
  }

  commit(): void {
    this.changeTopology({ kind: 'commit', version: this.topology.version });
  }

  /**
   * Makes these members, and no others, down and demoted on all other nodes. Returns once those
   * have taken over the keys, which they do when the leases of the failed members have ended.
   */
  setFailed(ids: readonly string[]): void {
    const others = [...this.nodes.keys()].filter((id) => !ids.includes(id));
    this.setDown(ids);
    for (const { id } of this.topology.target.members)
      this.changeTopology({ kind: 'setDemoted', id, demoted: ids.includes(id) }, []);
    for (const id of others) this.tell(id);
    if (!this.world.runUntil(() => others.every((id) => this.node(id).view.hasConfirmedRoles)))
      throw new Error('the keys have not been taken over');
  }

  /**
   * Advances all clocks by a day, in steps short enough that connected nodes stay within the
   * tombstone grace period. The clock of `absent` jumps in one step.
   */
  skipDay(absent?: string): void {
    const { hosts } = this.world;
    for (let step = 0; step < 2; step++) {
      this.#skippedMs += DAY_MS / 2 + SECOND_MS;
      for (const [id, host] of hosts) if (id !== absent) host.skewMs = this.#skippedMs;
      this.world.run(3 * SECOND_MS);
    }
    for (const host of hosts.values()) host.skewMs = this.#skippedMs;
  }

  /** Sends a request to a node. The result's `status` is set when the response arrives. */
  send(id: string, opcode: number, key: string, level = 0): { status: number | undefined } {
    const result: { status: number | undefined } = { status: undefined };
    const value = opcode === OP_SET ? { value: 'v'.repeat(1_000) } : {};
    this.node(id).sendFrame([{ opcode, key, level, ...value }], ({ status }) => {
      result.status = status;
    });
    return result;
  }

  /** Returns the owners of a key, or its previous owners during a migration. */
  ownersOf(key: string): string[] {
    const [owners = []] = this.all[0]?.view.groupsOf(Buffer.from(key)) ?? [];
    return owners.map(({ id }) => id);
  }

  /** Finds a key that has exactly these owners, in this order. */
  keyWithOwners(...ids: readonly string[]): string {
    for (let n = 0; n < 10_000; n++) {
      if (this.ownersOf(`key ${n}`).join() === ids.join()) return `key ${n}`;
    }
    throw new Error(`no key has the owners ${ids.join()}`);
  }
}
