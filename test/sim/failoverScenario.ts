import { STATUS } from '../../src/protocol/status.js';
import { FLAG_WITH_META, LEVEL_ONE, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { inSyncOwners } from '../../src/topology/roles.js';
import { membersOf, type Strategy } from '../../src/topology/topology.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import { type Report, reportOn } from './report.js';
import { ScriptedCluster } from './scriptedCluster.js';
import { World } from './world.js';

const STEP_MS = 20;
const KEYS = 30;
const DEADLINE_MS = 1_000;

class FailoverScenario {
  readonly #world: World;
  readonly #strategy: Strategy;
  readonly #hosts: readonly Host[];
  readonly #cluster: ScriptedCluster;
  readonly #violations = new Set<string>();
  /** The highest epoch observed for each node and key. */
  readonly #seen = new Map<string, number>();
  /** The highest acknowledged version of each key, under `chain`. */
  readonly #acked = new Map<string, bigint>();
  /** The highest version of each key acknowledged during the decommission. */
  readonly #ackedWhileLeaving = new Map<string, bigint>();
  #isLeaving = false;
  readonly #faults = { cut: 0, demoted: 0, isolatedWrites: 0, decommissioned: 0 };
  #count = 0;

  constructor(seed: number) {
    this.#world = new World(seed);
    this.#strategy = seed % 2 === 0 ? 'chain' : 'primary-replica';
    const world = this.#world;
    this.#hosts = world.addHosts(3 + world.random.below(3));
    const flags = { strategy: this.#strategy };
    this.#cluster = new ScriptedCluster(world.hosts.keys(), { world, flags });
    this.#cluster.accepted = ['setWeight', 'commit', 'remove'];
    this.#cluster.learningDelayMs = () => 1 + world.random.below(300);
  }

  #isInSync(id: string): boolean {
    const member = membersOf(this.#cluster.topology).find((candidate) => candidate.id === id);
    return member?.demoted === false;
  }

  #inSyncNodes(): FullNode[] {
    return [...this.#cluster.nodes].filter(([id]) => this.#isInSync(id)).map(([, node]) => node);
  }

  #work(untilMs: number): void {
    const { random, scheduler, nowMs } = this.#world;
    for (const node of this.#cluster.all) {
      const key = this.#keyFor(node);
      if (random.below(3) > 0) this.#set(node, key);
      else if (this.#strategy === 'chain') this.#get(node, key);
    }
    this.#checkEpochs();
    if (nowMs + STEP_MS < untilMs) scheduler.at(nowMs + STEP_MS, () => this.#work(untilMs));
  }

  /** Picks a key that the node is the primary of, if a few tries find one. */
  #keyFor({ view }: FullNode): string {
    const { random } = this.#world;
    // Use fresh keys during the decommission, so that an overwrite cannot hide a lost write.
    const keyCount = this.#isLeaving ? 1e9 : KEYS;
    const keys = Array.from({ length: 6 }, () => `k${random.below(keyCount)}`);
    return keys.find((key) => view.canServe('write', Buffer.from(key))) ?? (keys[0] as string);
  }

  #set(node: FullNode, key: string): void {
    const value = `${this.#epochOf(node)} ${this.#count}`;
    const isPrimary = node.view.canServe('write', Buffer.from(key));
    const request = { opcode: OP_SET, flags: FLAG_WITH_META, key, value, level: LEVEL_ONE };
    // A forwarded write would run under another node's epoch.
    const { progress, clock } = node.thread;
    if (!isPrimary || !progress?.replicaState.hasLease(clock.nowMs() + 100)) return;
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status !== STATUS.OK) return;
      this.#count++;
      const version = response.version() ?? 0n;
      if (this.#isLeaving) this.#recordWhileLeaving(key, version);
      else if (key.startsWith('only on')) this.#faults.isolatedWrites++;
      if (this.#strategy === 'chain') this.#checkChain(node, key, version);
    });
  }

  #checkChain(node: FullNode, key: string, version: bigint): void {
    // The first group is the previous owners; new owners may still receive the write by streaming.
    const chain = inSyncOwners(node.view.groupsOf(Buffer.from(key))[0] ?? []);
    if (version > (this.#acked.get(key) ?? 0n)) this.#acked.set(key, version);
    const missing = chain.filter(({ id }) => {
      return (this.#cluster.nodes.get(id)?.peek(key).version ?? 0n) < version;
    });
    if (missing.length > 0)
      this.#violations.add('a write was acknowledged before it reached the tail');
  }

  #get(node: FullNode, key: string): void {
    const minVersion = this.#acked.get(key) ?? 0n;
    const request = { opcode: OP_GET, flags: FLAG_WITH_META, key, level: LEVEL_ONE };
    // A partitioned node may serve stale reads.
    if (this.#epochOf(node) !== this.#cluster.topology.epoch) return;
    node.send({ ...request, deadlineMs: DEADLINE_MS }, (response) => {
      if (response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND) return;
      this.#count++;
      if ((response.version() ?? 0n) >= minVersion) return;
      this.#violations.add('a chain read returned a version older than an acknowledged write');
    });
  }

  #epochOf(node: FullNode): number {
    return node.view.topology?.epoch ?? 0;
  }

  /** Checks the epoch of every key on every in-sync node. */
  #checkEpochs(): void {
    for (const node of this.#inSyncNodes()) {
      for (let n = 0; n < KEYS; n++) this.#checkEpoch(node, `k${n}`);
    }
  }

  #checkEpoch(node: FullNode, key: string): void {
    const { status, value } = node.peek(key);
    if (status !== STATUS.OK) return;
    const epoch = Number(value.split(' ')[0]);
    const replicaKey = `${node.view.self} ${key}`;
    const before = this.#seen.get(replicaKey) ?? 0;
    if (epoch < before) this.#violations.add('a write from a lower epoch replaced a newer one');
    this.#seen.set(replicaKey, Math.max(before, epoch));
  }

  /** Partitions and demotes a node, and heals the partition before the node learns of it. */
  #demote(host: Host): void {
    const [world, cluster, { id }] = [this.#world, this.#cluster, host];
    const { random, network } = world;
    const others = [...cluster.nodes.keys()].filter((other) => other !== id);
    host.skewMs = random.below(400);
    cluster.cut(id, others);
    this.#faults.cut++;
    // Nothing overwrites these keys, so a write that spreads cannot be hidden.
    const divergent = Array.from({ length: KEYS }, (_, n) => `only on ${id} ${n}`);
    for (const key of divergent) this.#set(cluster.node(id), key);
    world.run(500 + random.below(2_000));
    cluster.changeTopology({ kind: 'setDemoted', id, demoted: true }, others);
    this.#faults.demoted++;
    world.run(2_400 + random.below(2_000));
    network.heal();
    world.run(1_000 + random.below(2_000));
    cluster.tell(id);
    host.skewMs = 0;
    world.run(2_000);
    if (divergent.some((key) => cluster.nodesWith(key).some((it) => this.#isInSync(it))))
      this.#violations.add("a demoted node's write has spread");
  }

  /** Decommissions a node while writes continue. */
  #decommission(host: Host): void {
    this.#isLeaving = true;
    const { cluster, view } = this.#cluster.node(host.id);
    cluster.decommission.start();
    this.#world.run(20_000);
    if (view.memberOf(host.id) === undefined) this.#faults.decommissioned++;
    this.#cluster.crash(host);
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
      const known = this.#cluster.nodes.get(primary?.id ?? '')?.peek(key).version ?? 0n;
      if (known < version) this.#violations.add('an acknowledged write was lost in a decommission');
    }
  }

  run(): Report {
    const world = this.#world;
    this.#work(world.nowMs + 30_000);
    world.run(3_000);
    const rounds = Math.max(1, this.#hosts.length - 3);
    const victims = this.#hosts.slice(0, rounds);
    for (const host of victims) this.#demote(host);
    world.run(10_000);
    this.#checkEpochs();
    this.#work(world.nowMs + 10_000);
    this.#decommission(this.#hosts.at(-1) as Host);
    // A partitioned node in a chain cannot acknowledge writes.
    const { isolatedWrites, ...others } = this.#faults;
    const faultsFired = this.#strategy === 'chain' ? others : { ...others, isolatedWrites };
    return reportOn(world, { acked: this.#count, faultsFired }, this.#violations);
  }
}

export function runFailover(seed: number): Report {
  return new FailoverScenario(seed).run();
}
