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
 * The topologies are scripted. Anti-entropy is off, because it would hide missing writes.
 */

import { STATUS } from '../../src/protocol/status.js';
import { FLAG_WITH_META, LEVEL_QUORUM, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { ClusterView } from '../../src/topology/view.js';
import { EditWorkload } from './editWorkload.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import { addressOf } from './memberNode.js';
import { type Report, reportOn } from './report.js';
import { ScriptedCluster } from './scriptedCluster.js';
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

class StaleScenario {
  readonly #world: World;
  readonly #hosts: readonly Host[];
  readonly #joiner: Host;
  readonly #stale: Host;
  readonly #cluster: ScriptedCluster;
  readonly #view = new ClusterView();
  readonly #violations = new Set<string>();
  /** The highest acknowledged version of each key. */
  readonly #acked = new Map<string, bigint>();
  readonly #faults = { cut: 0, committed: 0, failedWrites: 0, failedReads: 0 };
  readonly #edits: EditWorkload;
  #count = 0;
  #uniqueKeys = 0;

  constructor(seed: number) {
    this.#world = new World(seed);
    this.#edits = new EditWorkload(this.#world, seed, (...edit) => this.#onAcknowledged(...edit));
    const { random } = this.#world;
    this.#hosts = this.#world.addHosts(4 + random.below(3));
    this.#joiner = this.#hosts.at(-1) as Host;
    this.#stale = this.#hosts[random.below(this.#hosts.length - 1)] as Host;
    const ids = this.#hosts.slice(0, -1).map(({ id }) => id);
    this.#cluster = new ScriptedCluster(ids, { world: this.#world });
    this.#cluster.accepted = ['commit'];
    const { controller } = this.#cluster.start(this.#joiner.id).cluster;
    // The new node commits the migration, because the stale one may be the controller.
    Object.defineProperty(controller, 'isActive', { value: true });
    for (const node of this.#cluster.all) node.stopRepairs();
    this.#view.identify('observer');
    this.#view.setTopology(this.#cluster.topology);
    this.#cluster.onChange = ({ previous }) => {
      if (previous === undefined) this.#onCommit();
    };
  }

  /** Keeps later topologies from the stale node, and gives them `lagMs` earlier to the new node. */
  #delayTopologies(lagMs: number): void {
    this.#cluster.learningDelayMs = (id) => {
      if (id === this.#stale.id) return Number.POSITIVE_INFINITY;
      return 1 + this.#world.random.below(300) + (id === this.#joiner.id ? 0 : lagMs);
    };
  }

  #onCommit(): void {
    this.#view.setTopology(this.#cluster.topology);
    this.#faults.committed++;
    for (const [key, version] of this.#acked) this.#checkQuorum(key, version);
  }

  #checkQuorum(key: string, version: bigint): void {
    const [owners = []] = this.#view.groupsOf(Buffer.from(key));
    const upToDate = owners.filter(({ id }) => {
      return (this.#cluster.nodes.get(id)?.peek(key).version ?? 0n) >= version;
    });
    if (2 * upToDate.length >= owners.length + (owners.length % 2)) return;
    this.#violations.add('a majority of the new owners lacks an acknowledged write');
  }

  #write(nodes: Iterable<FullNode> = this.#cluster.all): void {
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
      owners(key).flatMap(({ id }) => this.#cluster.nodes.get(id)?.peek(key) ?? []);
    for (const violation of this.#edits.checkAcknowledged(copiesOf))
      this.#violations.add(violation);
  }

  #read(): void {
    const { random } = this.#world;
    for (const node of this.#cluster.all) {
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
    this.#edits.step(this.#cluster.all);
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
    const ids = hosts.map(({ id }) => id);
    this.#cluster.cut(this.#stale.id, ids);
    this.#cluster.setDown([this.#stale.id], ids);
    this.#faults.cut++;
  }

  /**
   * Silences the stale node between the two phases of many writes. The other owners have confirmed
   * its topology in the first phase, but receive the writes only after the migration.
   */
  #delayReplication(delayMs: number, cut: readonly Host[]): void {
    const { network, scheduler } = this.#world;
    const node = this.#cluster.nodes.get(this.#stale.id) as FullNode;
    this.#write(Array.from({ length: KEYS }, () => node));
    // A cut holds back the messages in transit, so the first round trip must have ended.
    this.#world.run(2.5 * delayMs);
    for (const host of this.#hosts) network.cut(addressOf(this.#stale), addressOf(host));
    scheduler.at(this.#world.nowMs + SILENCE_MS, () => {
      network.heal();
      this.#cut(cut);
    });
  }

  run(): Report {
    const world = this.#world;
    // Without jitter, `#delayReplication` can tell when the first phase of its writes has ended.
    const delayMs = 0.2 + 5 * world.random.fraction();
    Object.assign(world.network.conditions, { delayMs, jitterMs: 0 });
    const workEndMs = world.nowMs + WORK_MS;
    this.#work(workEndMs);
    world.run(2_000);
    const cut = this.#chooseCut();
    this.#cut(cut);
    // The cut links must time out first, or the stale node would send version checks over them.
    world.run(2_000);
    const isSilenced = this.#world.seed % 2 === 0;
    if (isSilenced) this.#delayReplication(delayMs, cut);
    this.#delayTopologies(isSilenced ? 0 : LAG_MS);
    this.#cluster.admit(this.#joiner.id);
    this.#delayTopologies(0);
    // The stale node's writes wait for the newer topology, and fail only at their deadline.
    world.run(workEndMs + WRITE_DEADLINE_MS - world.nowMs);
    this.#checkEdits();
    return reportOn(world, { acked: this.#count, faultsFired: this.#faults }, this.#violations);
  }
}

export function runStale(seed: number): Report {
  return new StaleScenario(seed).run();
}
