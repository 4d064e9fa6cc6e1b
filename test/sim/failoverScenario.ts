/**
 * The `failover` scenario, under `primary-replica` or `chain` replication. Among 3 to 5 nodes, one
 * at a time is partitioned and demoted by a topology change that it does not see, while clients
 * keep writing to all nodes. After the heal it first replicates its writes, and only then learns of
 * the change.
 *
 * - No in-sync node replaces a value with one written under a lower epoch.
 * - In a chain, an acknowledged write is on every in-sync owner, and a later read sees it or a
 *   newer one.
 * - A demoted node's divergent writes never spread to the in-sync nodes.
 * - Finally one node is decommissioned, and no write acknowledged meanwhile is lost.
 *
 * Topology changes are applied directly; the `consensus` scenario covers agreeing on them.
 */
import { Decommission } from '../../src/cluster/metadata/decommission.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_WITH_META, LEVEL_ONE, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { applyChange, type Change } from '../../src/topology/change.js';
import { inSyncOwners } from '../../src/topology/roles.js';
import { membersOf, type Strategy, type Topology } from '../../src/topology/topology.js';
import { DataNode } from './dataNode.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';
import type { Report } from './report.js';
import { topologyOf } from './topology.js';
import { World } from './world.js';

const STEP_MS = 20;
const POLL_MS = 50;
const KEYS = 30;
const DEADLINE_MS = 1_000;

class FailoverScenario {
  readonly #seed: number;
  readonly #world: World;
  readonly #strategy: Strategy;
  readonly #hosts: readonly Host[];
  readonly #nodes = new Map<string, DataNode>();
  readonly #violations = new Set<string>();
  /** The highest epoch observed for each node and key. */
  readonly #seen = new Map<string, number>();
  /** The highest acknowledged version of each key, under `chain`. */
  readonly #acked = new Map<string, bigint>();
  /** The highest version of each key acknowledged during the decommission. */
  readonly #ackedWhileLeaving = new Map<string, bigint>();
  #isLeaving = false;
  readonly #faults = { cut: 0, demoted: 0, isolatedWrites: 0, decommissioned: 0 };
  #newest: Topology;
  #count = 0;

  constructor(seed: number) {
    this.#seed = seed;
    this.#world = new World(seed);
    this.#strategy = seed % 2 === 0 ? 'chain' : 'primary-replica';
    const count = 3 + this.#world.random.below(3);
    this.#hosts = Array.from({ length: count }, () => this.#world.addHost());
    this.#newest = topologyOf(this.#hosts, 1, this.#strategy);
    for (const host of this.#hosts) {
      host.start(() => {
        const node = new DataNode(host, this.#newest, undefined);
        node.view.confirm(1);
        this.#nodes.set(host.id, node);
        return node;
      });
    }
  }

  #isInSync(id: string): boolean {
    const member = membersOf(this.#newest).find((candidate) => candidate.id === id);
    return member?.demoted === false;
  }

  #inSyncNodes(): DataNode[] {
    return [...this.#nodes].filter(([id]) => this.#isInSync(id)).map(([, node]) => node);
  }

  #work(untilMs: number): void {
    const { random, scheduler, nowMs } = this.#world;
    for (const node of this.#nodes.values()) {
      const key = this.#keyFor(node);
      if (random.below(3) > 0) this.#set(node, key);
      else if (this.#strategy === 'chain') this.#get(node, key);
    }
    this.#checkEpochs();
    if (nowMs + STEP_MS < untilMs) scheduler.at(nowMs + STEP_MS, () => this.#work(untilMs));
  }

  /** Picks a key that the node is the primary of, if a few tries find one. */
  #keyFor({ view }: DataNode): string {
    const { random } = this.#world;
    // Use fresh keys during the decommission, so that an overwrite cannot hide a lost write.
    const keyCount = this.#isLeaving ? 1e9 : KEYS;
    const keys = Array.from({ length: 6 }, () => `k${random.below(keyCount)}`);
    return keys.find((key) => view.canServe('write', Buffer.from(key))) ?? (keys[0] as string);
  }

  #set(node: DataNode, key: string): void {
    const value = `${this.#epochOf(node)} ${this.#count}`;
    const isPrimary = node.view.canServe('write', Buffer.from(key));
    const request = { opcode: OP_SET, flags: FLAG_WITH_META, key, value, level: LEVEL_ONE };
    // A forwarded write would run under another node's epoch.
    if (!isPrimary) return;
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status !== STATUS.OK) return;
      this.#count++;
      const { self } = node.view;
      const version = response.version() ?? 0n;
      if (this.#isLeaving) this.#recordWhileLeaving(key, version);
      else if (!this.#isInSync(self)) this.#faults.isolatedWrites++;
      if (this.#strategy === 'chain') this.#checkChain(node, key, version);
    });
  }

  #checkChain(node: DataNode, key: string, version: bigint): void {
    // The first group is the previous owners; new owners may still receive the write by streaming.
    const chain = inSyncOwners(node.view.groupsOf(Buffer.from(key))[0] ?? []);
    if (version > (this.#acked.get(key) ?? 0n)) this.#acked.set(key, version);
    const missing = chain.filter(({ id }) => {
      return (this.#nodes.get(id)?.peek(key).version ?? 0n) < version;
    });
    if (missing.length > 0)
      this.#violations.add('a write was acknowledged before it reached the tail');
  }

  #get(node: DataNode, key: string): void {
    const minVersion = this.#acked.get(key) ?? 0n;
    const request = { opcode: OP_GET, flags: FLAG_WITH_META, key, level: LEVEL_ONE };
    // A partitioned node may serve stale reads.
    if (this.#epochOf(node) !== this.#newest.epoch) return;
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND) return;
      this.#count++;
      if ((response.version() ?? 0n) >= minVersion) return;
      this.#violations.add('a chain read returned a version older than an acknowledged write');
    });
  }

  #epochOf(node: DataNode): number {
    return node.view.topology?.epoch ?? 0;
  }

  /** Checks the epoch of every key on every in-sync node. */
  #checkEpochs(): void {
    for (const node of this.#inSyncNodes()) {
      for (let n = 0; n < KEYS; n++) this.#checkEpoch(node, `k${n}`);
    }
  }

  #checkEpoch(node: DataNode, key: string): void {
    const { status, value } = node.peek(key);
    if (status !== STATUS.OK) return;
    const epoch = Number(value.split(' ')[0]);
    const replicaKey = `${node.view.self} ${key}`;
    const before = this.#seen.get(replicaKey) ?? 0;
    if (epoch < before) this.#violations.add('a write from a lower epoch replaced a newer one');
    this.#seen.set(replicaKey, Math.max(before, epoch));
  }

  /** Gives a node the latest topology. */
  #sendTopology(id: string): void {
    this.#nodes.get(id)?.view.setTopology(this.#newest);
  }

  /** Partitions and demotes a node, and heals the partition before the node learns of it. */
  #demote(host: Host): void {
    const { random, network, scheduler } = this.#world;
    const others = this.#hosts.filter((other) => other !== host);
    host.skewMs = random.below(400);
    for (const { address } of others) {
      network.cut(`${host.address}:${GOSSIP_PORT}`, `${address}:${GOSSIP_PORT}`);
      network.cut(`${address}:${GOSSIP_PORT}`, `${host.address}:${GOSSIP_PORT}`);
    }
    this.#faults.cut++;
    this.#world.run(500 + random.below(2_000));
    this.#newest = applyChange(this.#newest, { kind: 'setDemoted', id: host.id, demoted: true });
    this.#faults.demoted++;
    for (const { id } of others) {
      scheduler.at(this.#world.nowMs + random.below(300), () => this.#sendTopology(id));
    }
    this.#world.run(400);
    this.#confirm();
    this.#world.run(2_000 + random.below(2_000));
    network.heal();
    this.#world.run(1_000 + random.below(2_000));
    this.#sendTopology(host.id);
    host.skewMs = 0;
    this.#world.run(2_000);
  }

  /** Applies a topology change. Each node learns of it after a random delay. */
  #changeTopology(change: Change): void {
    const { random, scheduler, nowMs } = this.#world;
    const next = applyChange(this.#newest, change);
    if (next === this.#newest) return;
    this.#newest = next;
    for (const { view } of this.#nodes.values()) {
      scheduler.at(nowMs + random.below(300), () => {
        if ((view.topology?.version ?? 0) < next.version) view.setTopology(next);
      });
    }
    this.#confirm();
  }

  /** Decommissions a node while writes continue. */
  #decommission({ id, timers }: Host): void {
    this.#isLeaving = true;
    const [controllerId] = this.#nodes.keys();
    const rebalancers = [...this.#nodes].map(([self, node]) =>
      node.createRebalancer((peer) => this.#world.host(peer).address, {
        isController: () => self === controllerId,
        commit: (version) => this.#changeTopology({ kind: 'commit', version }),
      }),
    );
    for (const rebalancer of rebalancers) rebalancer.start();
    const node = this.#nodes.get(id) as DataNode;
    const metadata = { propose: (change: Change): void => this.#changeTopology(change) };
    const decommission = new Decommission({
      view: node.view,
      timers,
      controller: { metadata, suspendJoining: () => undefined, resumeJoining: () => undefined },
      hasDelivered: (other) => node.hasDelivered(other, 0),
    });
    decommission.start();
    this.#world.run(20_000);
    for (const rebalancer of rebalancers) rebalancer.stop();
    if (node.view.memberOf(id) === undefined) this.#faults.decommissioned++;
    node.stop();
    this.#nodes.delete(id);
    this.#checkNothingLost();
  }

  #recordWhileLeaving(key: string, version: bigint): void {
    if (version > (this.#ackedWhileLeaving.get(key) ?? 0n))
      this.#ackedWhileLeaving.set(key, version);
  }

  /** Checks that each key's primary has the writes acknowledged during the decommission. */
  #checkNothingLost(): void {
    const [any] = this.#inSyncNodes();
    for (const [key, version] of this.#ackedWhileLeaving) {
      const [primary] = any?.view.chainOf(Buffer.from(key)) ?? [];
      const known = this.#nodes.get(primary?.id ?? '')?.peek(key).version ?? 0n;
      if (known < version) this.#violations.add('an acknowledged write was lost in a decommission');
    }
  }

  /** Stands in for the RPCs with which production failover confirms a topology. */
  #confirm(): void {
    const { version } = this.#newest;
    const inSync = this.#inSyncNodes();
    const isPending = inSync.some((node) => {
      const others = inSync.filter((other) => other !== node);
      return others.some(({ view }) => !node.hasDelivered(view.self, version));
    });
    if (isPending) this.#world.scheduler.at(this.#world.nowMs + POLL_MS, () => this.#confirm());
    else for (const { view } of inSync) view.confirm(version);
  }

  run(): Report {
    const world = this.#world;
    world.run(3_000);
    this.#work(world.nowMs + 30_000);
    world.run(3_000);
    const rounds = Math.max(1, this.#hosts.length - 3);
    const victims = this.#hosts.slice(0, rounds);
    for (const host of victims) this.#demote(host);
    world.run(10_000);
    this.#checkEpochs();
    this.#work(world.nowMs + 10_000);
    this.#decommission(this.#hosts.at(-1) as Host);
    for (const node of this.#nodes.values()) node.stop();
    // A partitioned node in a chain cannot acknowledge writes.
    const { isolatedWrites, ...others } = this.#faults;
    const faultsFired = this.#strategy === 'chain' ? others : { ...others, isolatedWrites };
    return {
      seed: this.#seed,
      nodes: this.#hosts.length,
      acked: this.#count,
      faultsFired,
      simulatedMs: world.nowMs,
      events: world.scheduler.count,
      hash: world.trace.hash,
      violations: [...this.#violations],
    };
  }
}

export function runFailover(seed: number): Report {
  return new FailoverScenario(seed).run();
}
