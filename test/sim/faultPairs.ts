/**
 * A round with any two faults at once under the queue workload, on the owners of a durable queue.
 * All nodes may restart before the faults end. Real nodes cannot run this round, because its oracle
 * looks into the stores and disks.
 *
 * A durable queue may lose a write in two cases only. Either a crash has destroyed the last copy
 * that an owner had, or the write has a TTL and the clock of a master was wrong. A queue in the
 * cache may lose any write from before the end of the faults: `queueFaults.ts` checks its limits.
 */
import { ignore } from '../../src/base/ignore.js';
import type { Random } from '../../src/base/random.js';
import type { Flags } from '../../src/config/layers.js';
import { STATUS } from '../../src/protocol/status.js';
import { BURST, DEMOTION_MS } from '../support/queue/queueFaults.js';
import type { QueueHistory, SentWrite } from '../support/queue/queueHistory.js';
import { pick, type QueueWorkload } from '../support/queue/queueWorkload.js';
import { hasTtl, type Queue, TTL_SECONDS, writesIn } from '../support/queue/transactions.js';
import type { SimulatedQueueCluster } from './queueCluster.js';
import type { World } from './world.js';

const CRASHES = ['kill', 'lost disk', 'power failure'] as const;
/** A node has at most one of these at a time. */
const PROCESS_FAULTS = [...CRASHES, 'stop', 'freeze'] as const;
/** The faults that tell the copies apart are drawn more often. */
const FAULTS = [
  ...PROCESS_FAULTS,
  'lost disk',
  'cut',
  'cut of two',
  'broken link',
  'broken link',
  'clock ahead',
  'clock behind',
] as const;
type Fault = (typeof FAULTS)[number];

const SWEEP_EVERY_MS = 500;
/** Too short for the lagging replica to be suspected. */
const LAG_MAX_MS = 600;
const REPLACE_AFTER_MS = 2_000;
const CLOCK_JUMP_MS = 2 * TTL_SECONDS * 1000;
/** About the least memory that a node with I/O threads can have. */
const SMALL_NODE = {
  memory: '7mb',
  arenas: 1,
  'max-value': '64kb',
  quota: '2=768kb:noeviction,3=768kb:noeviction',
};
/** Each step writes pages to the cache, and sets and deletes keys beside a durable queue. */
const FLOOD = {
  steps: 40,
  stepMs: 25,
  pagesPerNode: 2,
  pageBytes: 40_000,
  keys: 50,
  keyBytes: 220,
};

export interface Conditions {
  /** The faults last for longer than `--replace-after`. */
  readonly isOutageLong: boolean;
  readonly isCacheFull: boolean;
  /** A replica lags, another owner is killed, and the third loses its disk. */
  readonly hitsQuorum: boolean;
}

export function drawConditions(seed: number, random: Random): Conditions {
  return {
    isOutageLong: random.below(4) === 0,
    isCacheFull: random.below(6) === 0,
    hitsQuorum: seed % 15 === 8,
  };
}

export function flagsFor({ isOutageLong, isCacheFull }: Conditions): Flags {
  return {
    ...(isOutageLong && { 'replace-after': `${REPLACE_AFTER_MS}ms` }),
    ...(isCacheFull && SMALL_NODE),
  };
}

export interface FaultPairDeps {
  readonly world: World;
  readonly cluster: SimulatedQueueCluster;
  readonly workload: QueueWorkload;
  readonly random: Random;
  readonly conditions: Conditions;
}

/** The nodes on either side. */
type Cut = [string[], string[]];

interface ActiveFault {
  readonly fault: Fault;
  readonly node: string;
  readonly cut?: Cut | undefined;
}

const isAmong = (faults: readonly Fault[], fault: Fault): boolean => faults.includes(fault);
const losesData = (fault: Fault): boolean => fault === 'lost disk' || fault === 'power failure';

/** The durable writes that an owner has in its memory or, if it is down, on its disk. */
export async function findCopiedWrites(
  cluster: SimulatedQueueCluster,
  durable: readonly QueueHistory[],
): Promise<Set<SentWrite>> {
  const found = new Set<SentWrite>();
  for (const node of cluster.members) {
    const owned = durable.filter(({ queue }) => cluster.ownersOf(queue).includes(node));
    const peek = owned.length > 0 ? await cluster.openCopy(node) : undefined;
    if (peek === undefined) continue;
    for (const { queue, writes } of owned) {
      const storedValueOf = (key: string): string | undefined => {
        const { status, value } = peek(key, queue.database);
        return status === STATUS.OK ? value : undefined;
      };
      for (const write of writesIn(queue, writes, storedValueOf)) found.add(write);
    }
  }
  return found;
}

export class FaultPair {
  readonly #deps: FaultPairDeps;
  readonly #durable: readonly QueueHistory[];
  readonly #active = new Set<ActiveFault>();
  /** For each wrong clock, the queues of which its node has been the master meanwhile. */
  readonly #wrongClocks = new Map<string, Set<QueueHistory>>();
  #hasLostData = false;
  /** No fault is aimed at this node. */
  #spared: string | undefined;

  constructor(deps: FaultPairDeps) {
    this.#deps = deps;
    this.#durable = deps.workload.histories.filter(({ queue }) => queue.isDurable);
    deps.cluster.isCacheFull = deps.conditions.isCacheFull;
    deps.cluster.onTopology = (node) => this.#noteMasters(node);
  }

  /** `prepare` may begin a planned change for the faults to interrupt. Throws `QueueViolation`. */
  async run(fired: Record<string, number>, prepare?: () => Promise<void>): Promise<void> {
    const { cluster, workload, random, conditions } = this.#deps;
    await workload.waitWhile(() => cluster.findInstability());
    await workload.awaitProgress(cluster.members);
    await workload.work(300, 5);
    const { queue } = pick(random, this.#durable);
    const [first, second] = this.#drawFaults();
    for (const fault of [first, second]) fired[fault] = (fired[fault] ?? 0) + 1;
    cluster.note(`the owners of database ${queue.database} are ${cluster.ownersOf(queue)}`);
    await prepare?.();
    if (conditions.hitsQuorum || random.below(2) === 0) await this.#injectWithLag(first, queue);
    else await this.#inject(first, queue);
    if (random.below(4) > 0) await this.#workAWhile();
    if (conditions.isCacheFull) await this.#flood(queue);
    // The second fault then meets a node that is catching up. Its copy may be partial, which the
    // oracle cannot see, so no later fault may destroy the other copies.
    const endsEarly = !losesData(second) && random.below(5) === 0;
    if (endsEarly) await this.#undoAll();
    if (endsEarly) await workload.work(random.below(1_500));
    await this.#inject(second, queue);
    await workload.work(conditions.hitsQuorum ? DEMOTION_MS : random.below(DEMOTION_MS));
    if (conditions.isOutageLong) await workload.work(DEMOTION_MS + REPLACE_AFTER_MS);
    if (random.below(conditions.isCacheFull ? 2 : 5) === 0)
      await this.#crashAll(endsEarly || random.below(2) === 0 ? 'kill' : 'power failure');
    await this.#undoAll();
    await workload.workWhile(() => cluster.findInstability());
    const stableMs = cluster.nowMs;
    for (const history of workload.histories)
      history.allowLoss(({ sentMs }) => conditions.isCacheFull || sentMs <= stableMs);
    await workload.awaitProgress(cluster.members);
    cluster.note('stable');
    await workload.check();
  }

  #drawFaults(): [Fault, Fault] {
    const { cluster, random, conditions } = this.#deps;
    if (conditions.hitsQuorum) return ['kill', 'lost disk'];
    let [first, second] = [pick(random, FAULTS), pick(random, FAULTS)];
    // Evicted tombstones matter to a replica that has missed the deletes, and is not demoted.
    if (conditions.isCacheFull && random.below(2) === 0) first = 'broken link';
    // A replacement is most dangerous if the absent owners were a quorum.
    else if (conditions.isOutageLong && random.below(3) === 0) first = 'cut of two';
    // Only an operator can recover a cluster in which half of the members have lost their state.
    if (first === 'lost disk' && second === first && cluster.members.length < 5)
      second = 'power failure';
    return [first, second];
  }

  /** Mostly for a short time, but sometimes for longer than a failover takes. */
  #workAWhile(): Promise<void> {
    return this.#deps.workload.work(DEMOTION_MS * this.#deps.random.fraction() ** 3);
  }

  #faultsOf(node: string): Fault[] {
    return [...this.#active].filter((it) => it.node === node).map(({ fault }) => fault);
  }

  /** An owner if one is left, and more often the master than any other. */
  #pickVictim(fault: Fault, queue: Queue): string {
    const { cluster, random } = this.#deps;
    const group = (it: Fault) => (isAmong(PROCESS_FAULTS, it) ? 'process' : it.split(' ')[0]);
    const isFree = (node: string) =>
      node !== this.#spared && !this.#faultsOf(node).map(group).includes(group(fault));
    const owners = cluster.ownersOf(queue);
    const candidates = [...owners.slice(0, 1), ...owners].filter(isFree);
    return pick(random, candidates.length > 0 ? candidates : cluster.members.filter(isFree));
  }

  /** One replica has missed the master's last writes when the fault begins. */
  async #injectWithLag(fault: Fault, queue: Queue): Promise<void> {
    const { cluster, workload, random } = this.#deps;
    const [master = '', ...replicas] = cluster.ownersOf(queue);
    const replica = pick(random, replicas);
    if (this.#deps.conditions.hitsQuorum) this.#spared = replica;
    cluster.note(`${replica} lags behind ${master}`);
    cluster.cutOff([master], [replica]);
    await workload.work(random.below(LAG_MAX_MS), 10);
    await this.#inject(fault, queue);
    this.#healEndedCuts();
  }

  #healEndedCuts(): void {
    const { cluster } = this.#deps;
    cluster.heal();
    for (const { cut } of this.#active) if (cut !== undefined) cluster.cutOff(...cut);
  }

  #drawCut(fault: Fault, node: string, queue: Queue): Cut | undefined {
    const { cluster, random } = this.#deps;
    const peers = cluster.ownersOf(queue).filter((id) => id !== node);
    const apart = (...ids: string[]): Cut => [
      ids,
      cluster.members.filter((id) => !ids.includes(id)),
    ];
    if (fault === 'broken link') return [[node], [pick(random, peers)]];
    if (fault === 'cut of two') return apart(node, pick(random, peers));
    return fault === 'cut' ? apart(node) : undefined;
  }

  async #inject(fault: Fault, queue: Queue): Promise<void> {
    const { world, cluster, workload } = this.#deps;
    await workload.work(BURST.forMs, BURST.stepMs);
    const node = this.#pickVictim(fault, queue);
    const cut = this.#drawCut(fault, node, queue);
    cluster.note(`${fault} ${cut?.join(' | ') ?? node}`);
    this.#active.add({ fault, node, cut });
    if (cut !== undefined) cluster.cutOff(...cut);
    else if (fault === 'freeze') await cluster.freeze(node);
    else if (fault === 'stop') await workload.workDuring(cluster.stop(node, 'SIGTERM'));
    else if (isAmong(CRASHES, fault)) await this.#crash(fault, [node]);
    else {
      world.host(node).skewMs = fault === 'clock ahead' ? CLOCK_JUMP_MS : -CLOCK_JUMP_MS;
      this.#wrongClocks.set(node, new Set());
      this.#exposeToClock(node);
    }
  }

  async #crashAll(fault: 'kill' | 'power failure'): Promise<void> {
    const { cluster, workload } = this.#deps;
    await workload.work(BURST.forMs, BURST.stepMs);
    const nodes = cluster.listening;
    cluster.note(`${fault} ${nodes}`);
    for (const it of this.#active) if (it.fault === 'freeze') this.#active.delete(it);
    for (const node of nodes) this.#active.add({ fault, node });
    await this.#crash(fault, nodes);
  }

  /** Once a disk has lost data, even a kill may destroy the last copy of a write. */
  async #crash(fault: Fault, nodes: readonly string[]): Promise<void> {
    const { cluster } = this.#deps;
    this.#hasLostData ||= losesData(fault);
    const before = this.#hasLostData ? await findCopiedWrites(cluster, this.#durable) : undefined;
    for (const node of nodes) {
      if (fault === 'lost disk') await cluster.wipe(node);
      else if (fault === 'power failure') await cluster.powerOff(node);
      else await cluster.stop(node, 'SIGKILL');
    }
    if (before === undefined) return;
    const after = await findCopiedWrites(cluster, this.#durable);
    for (const history of this.#durable) {
      const destroyed = history.writes.filter((it) => before.has(it) && !after.has(it));
      history.markDestroyed(destroyed);
      if (destroyed.length > 0)
        cluster.note(`  no copy of ${destroyed.length} writes to ${history.queue.prefix} is left`);
    }
  }

  /** Only a wrong clock lets anything expire, so the other nodes need no sweepers. */
  #exposeToClock(id: string): void {
    const { world, cluster } = this.#deps;
    if (!this.#wrongClocks.has(id) || !world.host(id).running) return;
    const node = cluster.node(id);
    world.host(id).timers.every(SWEEP_EVERY_MS, () => node.sweep());
    node.startFieldSweeper();
    this.#noteMasters(id);
  }

  #noteMasters(node: string): void {
    const { cluster } = this.#deps;
    const mastered = this.#wrongClocks.get(node);
    if (mastered === undefined || !this.#deps.world.host(node).running) return;
    const { view } = cluster.node(node);
    for (const history of this.#durable)
      if (cluster.ownersOf(history.queue, view)[0] === node) mastered.add(history);
  }

  /** Fills the memory, and deletes so many durable keys that the earlier tombstones are evicted. */
  async #flood(queue: Queue): Promise<void> {
    const { cluster, workload, random } = this.#deps;
    await workload.work(200, 2);
    cluster.note('the cache fills up');
    const page = 'x'.repeat(FLOOD.pageBytes);
    const cache = { database: 0, prefix: '', isDurable: false };
    // A connection belongs to a queue object, and the flood must not delay the real queue's writes.
    const beside = { ...queue };
    for (let step = 0; step < FLOOD.steps; step++) {
      const keys = Array.from({ length: FLOOD.keys }, (_, n) =>
        `${queue.prefix}other:${step}:${n}`.padEnd(FLOOD.keyBytes, '.'),
      );
      const via = (): string => pick(random, cluster.listening);
      const churn = [
        ['MSET', ...keys.flatMap((key) => [key, '1'])],
        ['DEL', ...keys],
      ];
      cluster.call(via(), beside, churn, ignore);
      for (let n = 0; n < FLOOD.pagesPerNode * cluster.members.length; n++)
        cluster.call(via(), cache, [['SET', `page:${step}:${n}`, page]], ignore);
      await workload.work(FLOOD.stepMs, FLOOD.stepMs / 2);
    }
  }

  /** In any order. */
  async #undoAll(): Promise<void> {
    const { world, cluster, workload, random } = this.#deps;
    while (this.#active.size > 0) {
      const active = pick(random, [...this.#active]);
      const { fault, node } = active;
      this.#active.delete(active);
      cluster.note(`end of: ${fault} ${node}`);
      if (active.cut !== undefined) this.#healEndedCuts();
      else if (fault === 'freeze') cluster.thaw(node);
      else if (isAmong(PROCESS_FAULTS, fault))
        await workload.workDuring(cluster.start(node).then(() => this.#exposeToClock(node)));
      else {
        world.host(node).skewMs = 0;
        for (const history of this.#wrongClocks.get(node) ?? [])
          history.markDestroyed(history.writes.filter(hasTtl));
        this.#wrongClocks.delete(node);
      }
      if (this.#active.size > 0) await this.#workAWhile();
    }
  }
}
