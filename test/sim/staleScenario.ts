/**
 * The `stale` scenario: 4 to 6 nodes with three owners per key. A new node takes over keys in a
 * topology change that one old owner never learns of. The new node cannot reach that owner and
 * considers it down, while some other nodes still receive its writes. In even seeds, some of those
 * writes arrive only after the migration. In odd seeds, the other old owners learn of the change
 * late.
 *
 * - Once the migration commits, every majority of a key's new owners includes one that has each
 *   write acknowledged at `quorum`, by any node, before or after the commit.
 * - A read at `quorum` on any node sees every earlier write acknowledged at `quorum`.
 * - Large collections that are edited while they migrate keep their acknowledged edits.
 *
 * Topology changes are applied directly; the `consensus` scenario covers agreeing on them.
 * Replication, streaming and rebalancing are production code. Anti-entropy is off, because it would
 * eventually hide missing writes.
 */

import type { Rebalancer } from '../../src/cluster/rebalance/rebalancer.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_WITH_META, LEVEL_QUORUM, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { applyChange } from '../../src/topology/change.js';
import type { Topology } from '../../src/topology/topology.js';
import { ClusterView } from '../../src/topology/view.js';
import { DataNode } from './dataNode.js';
import { EditWorkload } from './editWorkload.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';
import type { Report } from './report.js';
import { topologyOf } from './topology.js';
import { World } from './world.js';

const STEP_MS = 10;
const WORK_MS = 14_000;
const KEYS = 200;
const DEADLINE_MS = 1_000;
/** Long enough for a write to outlast the migration. */
const WRITE_DEADLINE_MS = 8_000;
/** Long enough for the migration to commit. */
const SILENCE_MS = 4_500;
/** The old owners learn of the change this much later than the new node, and write meanwhile. */
const LAG_MS = 4_500;

const endpointOf = ({ address }: Host): string => `${address}:${GOSSIP_PORT}`;

class StaleScenario {
  readonly #seed: number;
  readonly #world: World;
  readonly #hosts: readonly Host[];
  readonly #joiner: Host;
  readonly #stale: Host;
  readonly #nodes = new Map<string, DataNode>();
  readonly #rebalancers = new Map<string, Rebalancer>();
  readonly #view = new ClusterView();
  readonly #violations = new Set<string>();
  /** The highest acknowledged version of each key. */
  readonly #acked = new Map<string, bigint>();
  readonly #faults = { cut: 0, committed: 0, failedWrites: 0, failedReads: 0 };
  readonly #edits: EditWorkload;
  #newest: Topology;
  #count = 0;
  #uniqueKeys = 0;

  constructor(seed: number) {
    this.#seed = seed;
    this.#world = new World(seed);
    this.#edits = new EditWorkload(this.#world, seed, (...edit) => this.#onAcknowledged(...edit));
    const { random } = this.#world;
    this.#hosts = Array.from({ length: 4 + random.below(3) }, () => this.#world.addHost());
    this.#joiner = this.#hosts.at(-1) as Host;
    this.#stale = this.#hosts[random.below(this.#hosts.length - 1)] as Host;
    this.#newest = topologyOf(
      this.#hosts.filter((host) => host !== this.#joiner),
      1,
    );
    this.#view.identify('observer');
    this.#view.setTopology(this.#newest);
    for (const host of this.#hosts) this.#start(host);
  }

  #start(host: Host): void {
    host.start(() => {
      const members = topologyOf(this.#hosts, 1).target.members;
      const addressOf = (id: string): string =>
        members.find((member) => member.id === id)?.host ?? '';
      const node = new DataNode(host, this.#newest);
      const rebalancer = node.createRebalancer(addressOf, {
        isController: () => host === this.#joiner,
        commit: (topologyVersion) => this.#commit(topologyVersion),
      });
      rebalancer.start();
      this.#nodes.set(host.id, node);
      this.#rebalancers.set(host.id, rebalancer);
      return node;
    });
  }

  /** Gives a topology to every node but the stale one; `lagMs` earlier to the new node. */
  #publishTopology(topology: Topology, lagMs = 0): void {
    const { scheduler, random, nowMs } = this.#world;
    this.#newest = topology;
    for (const { id } of this.#hosts) {
      if (id === this.#stale.id) continue;
      const delayMs = random.below(300) + (id === this.#joiner.id ? 0 : lagMs);
      scheduler.at(nowMs + delayMs, () => {
        const { view } = this.#nodes.get(id) as DataNode;
        // A commit that comes too early overtakes the delayed change.
        if (topology.version > (view.topology?.version ?? 0)) view.setTopology(topology);
      });
    }
  }

  #commit(topologyVersion: number): void {
    if (topologyVersion !== this.#newest.version || this.#newest.previous === undefined) return;
    this.#publishTopology(applyChange(this.#newest, { kind: 'commit', version: topologyVersion }));
    this.#view.setTopology(this.#newest);
    this.#faults.committed++;
    for (const [key, version] of this.#acked) this.#checkQuorum(key, version);
  }

  #checkQuorum(key: string, version: bigint): void {
    const [owners = []] = this.#view.groupsOf(Buffer.from(key));
    const upToDate = owners.filter(({ id }) => {
      return (this.#nodes.get(id)?.peek(key).version ?? 0n) >= version;
    });
    if (2 * upToDate.length >= owners.length + (owners.length % 2)) return;
    this.#violations.add('a majority of the new owners lacks an acknowledged write');
  }

  #write(nodes: Iterable<DataNode> = this.#nodes.values()): void {
    const { random } = this.#world;
    for (const node of nodes) {
      // A later write or read repair of the same key would hide the loss of a write.
      const key = random.below(2) === 0 ? `k${random.below(KEYS)}` : `once ${this.#uniqueKeys++}`;
      if (!node.view.holds(Buffer.from(key))) continue;
      const request = { opcode: OP_SET, flags: FLAG_WITH_META, key, value: 'v' };
      node.send({ ...request, level: LEVEL_QUORUM, deadlineMs: WRITE_DEADLINE_MS }, (response) => {
        const isStale = this.#faults.committed > 0 && node.view.self === this.#stale.id;
        if (isStale && response.status !== STATUS.OK) this.#faults.failedWrites++;
        if (response.status === STATUS.OK) this.#onAcknowledged(key, response.version() ?? 0n);
      });
    }
  }

  #onAcknowledged(key: string, version: bigint): void {
    this.#count++;
    if (version > (this.#acked.get(key) ?? 0n)) this.#acked.set(key, version);
    if (this.#faults.committed > 0) this.#checkQuorum(key, version);
  }

  #checkEdits(): void {
    const owners = (key: string) => this.#view.groupsOf(Buffer.from(key)).flat();
    const copiesOf = (key: string) =>
      owners(key).flatMap(({ id }) => this.#nodes.get(id)?.peek(key) ?? []);
    for (const violation of this.#edits.checkAcknowledged(copiesOf))
      this.#violations.add(violation);
  }

  #read(): void {
    const { random } = this.#world;
    for (const node of this.#nodes.values()) {
      const key = `k${random.below(KEYS)}`;
      const minVersion = this.#acked.get(key) ?? 0n;
      const request = { opcode: OP_GET, flags: FLAG_WITH_META, key, level: LEVEL_QUORUM };
      node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
        const isRead = response.status === STATUS.OK || response.status === STATUS.NOT_FOUND;
        if (!isRead && node.view.self === this.#stale.id) this.#faults.failedReads++;
        if (!isRead || (response.version() ?? 0n) >= minVersion) return;
        this.#violations.add('a quorum read missed an acknowledged write');
      });
    }
  }

  #work(untilMs: number): void {
    const { scheduler, nowMs } = this.#world;
    this.#write();
    this.#read();
    this.#edits.step([...this.#nodes.values()]);
    if (nowMs + STEP_MS < untilMs) scheduler.at(nowMs + STEP_MS, () => this.#work(untilMs));
  }

  /**
   * The nodes to partition the stale node from: the new node and one old owner. A write that
   * reached all three old owners would be on a majority of the new ones, even without the new node.
   */
  #chooseCut(): Host[] {
    const others = this.#hosts.filter((host) => host !== this.#stale && host !== this.#joiner);
    return [this.#joiner, others[this.#world.random.below(others.length)] as Host];
  }

  #cut(hosts: readonly Host[]): void {
    for (const host of hosts) {
      this.#world.network.cut(endpointOf(this.#stale), endpointOf(host));
      this.#world.network.cut(endpointOf(host), endpointOf(this.#stale));
      this.#nodes.get(host.id)?.view.setDown([this.#stale.id]);
    }
    this.#faults.cut++;
  }

  /**
   * Silences the stale node between the two phases of many writes. The other owners have confirmed
   * its topology in the first phase, but receive the writes only after the migration.
   */
  #delayReplication(delayMs: number, cut: readonly Host[]): void {
    const { network, scheduler } = this.#world;
    const node = this.#nodes.get(this.#stale.id) as DataNode;
    this.#write(Array.from({ length: KEYS }, () => node));
    this.#world.run(1.5 * delayMs);
    for (const host of this.#hosts) network.cut(endpointOf(this.#stale), endpointOf(host));
    scheduler.at(this.#world.nowMs + SILENCE_MS, () => {
      network.heal();
      this.#cut(cut);
    });
  }

  run(): Report {
    const world = this.#world;
    // No jitter, because a real link preserves order.
    const delayMs = 0.2 + 5 * world.random.fraction();
    Object.assign(world.network.conditions, { delayMs, jitterMs: 0 });
    this.#work(WORK_MS);
    world.run(2_000);
    const cut = this.#chooseCut();
    this.#cut(cut);
    // The cut links must time out first, or the stale node would send version checks over them.
    world.run(2_000);
    const isSilenced = this.#seed % 2 === 0;
    if (isSilenced) this.#delayReplication(delayMs, cut);
    const [member] = topologyOf([this.#joiner], 1).target.members;
    if (member !== undefined)
      this.#publishTopology(
        applyChange(this.#newest, { kind: 'admit', member }),
        isSilenced ? 0 : LAG_MS,
      );
    // The stale node's writes wait for the newer topology, and fail only at their deadline.
    world.run(WORK_MS + WRITE_DEADLINE_MS - world.nowMs);
    this.#checkEdits();
    for (const rebalancer of this.#rebalancers.values()) rebalancer.stop();
    for (const node of this.#nodes.values()) node.stop();
    return {
      seed: this.#seed,
      nodes: this.#hosts.length,
      acked: this.#count,
      faultsFired: this.#faults,
      simulatedMs: world.nowMs,
      events: world.scheduler.count,
      hash: world.trace.hash,
      violations: [...this.#violations],
    };
  }
}

export function runStale(seed: number): Report {
  return new StaleScenario(seed).run();
}
