/**
 * Rounds of faults under the queue workload. Each begins and ends with a stable cluster.
 *
 * A durable queue may lose nothing. A cache queue may lose what its master acknowledged around the
 * moment at which it failed or lost the majority. That ends with its lease, before a successor
 * starts.
 */
import type { Random } from '../../../src/base/random.js';
import { formatTime, type QueueHistory } from './queueHistory.js';
import { pick, type QueueTarget, QueueWorkload } from './queueWorkload.js';
import type { Queue } from './transactions.js';

export interface QueueCluster extends QueueTarget {
  readonly members: readonly string[];
  /** The longest time that a write or a reply is in transit when there is no fault. */
  readonly lagMs: number;
  /** Adds a line to the report of a failure. */
  note(event: string): void;
  /** As `node` sees it. */
  masterOf(queue: Queue, node: string): Promise<string | undefined>;
  /** Undefined if all members are ready and in sync. */
  findInstability(): Promise<string | undefined>;
  start(node: string): Promise<void>;
  stop(node: string, signal: 'SIGKILL' | 'SIGTERM'): Promise<void>;
  freeze(node: string): Promise<void>;
  thaw(node: string): void;
  /** Separates these nodes from the others, but not from their clients. */
  cutOff(nodes: readonly string[]): void;
  heal(): void;
}

const NODE_FAULTS = ['cut', 'freeze', 'kill'] as const;
export const ROUNDS = [...NODE_FAULTS, 'two faults', 'stop of all', 'short fault'] as const;
export type Round = (typeof ROUNDS)[number];
type Fault = (typeof NODE_FAULTS)[number] | 'stop';

/** The documented length. The product's constant would also excuse a lease that is too long. */
const LEASE_MS = 2_000;
/** A failed replica may count as in sync for this long, and so become the successor. */
export const DEMOTION_MS = 6_000;
/** Before a fault, writes follow each other so closely that it interrupts some. */
export const BURST = { forMs: 30, stepMs: 1 };

export class QueueFaults {
  readonly workload: QueueWorkload;
  /** For how long each failed master's queues took no write through the other nodes. */
  readonly pauses: { fault: Fault; queue: Queue; ms: number }[] = [];
  readonly #cluster: QueueCluster;
  readonly #random: Random;
  readonly #faults = new Map<string, Fault>();
  /** The master of each queue at the start of the round. */
  readonly #masters = new Map<QueueHistory, string | undefined>();
  #firstFaultMs: number | undefined;

  constructor(cluster: QueueCluster, random: Random, name: string) {
    this.#cluster = cluster;
    this.#random = random;
    this.workload = new QueueWorkload(cluster, random, name);
  }

  get #healthy(): string[] {
    return this.#cluster.members.filter((node) => !this.#faults.has(node));
  }

  /** `prepare` may begin a planned change for the faults to interrupt. Throws `QueueViolation`. */
  async run(round: Round, prepare?: () => Promise<void>): Promise<void> {
    const [cluster, random, { workload }] = [this.#cluster, this.#random, this];
    await workload.waitWhile(() => cluster.findInstability());
    await workload.awaitProgress(cluster.members);
    for (const history of workload.histories)
      this.#masters.set(history, await cluster.masterOf(history.queue, this.#pickHealthy()));
    cluster.note(`${round}; the masters of the queues are ${[...this.#masters.values()]}`);
    await prepare?.();
    this.#firstFaultMs = undefined;
    // The master of one queue is a replica of others.
    const victim = pick(random, [...this.#masters.values()].slice(0, -1)) ?? this.#pickHealthy();
    if (round === 'stop of all') await this.#stopAll();
    else if (round === 'two faults') await this.#failTwo(victim);
    else if (round === 'short fault') await this.#failBriefly(victim);
    else await this.#failOver(round, victim);
    await this.#undoAll();
    await workload.workWhile(() => cluster.findInstability());
    await workload.awaitProgress(cluster.members);
    cluster.note('stable');
    await workload.check();
  }

  #pickHealthy(): string {
    return pick(this.#random, this.#healthy);
  }

  /** Mostly for a short time, but sometimes for longer than a failover takes. */
  #workAWhile(): Promise<void> {
    return this.workload.work(DEMOTION_MS * this.#random.fraction() ** 3);
  }

  async #failOver(fault: Fault, victim: string): Promise<void> {
    await this.#inject(fault, [victim]);
    const pausesMs = await this.workload.awaitProgress(this.#healthy);
    for (const [n, history] of this.workload.histories.entries())
      if (this.#masters.get(history) === victim)
        this.pauses.push({ fault, queue: history.queue, ms: pausesMs[n] ?? 0 });
    this.#cluster.note(`the queues have paused for ${pausesMs.map(formatTime).join(', ')}`);
    await this.workload.work(this.#random.below(1_000));
  }

  /** The fault ends before or in the middle of the failover. */
  async #failBriefly(victim: string): Promise<void> {
    await this.#inject(pick(this.#random, NODE_FAULTS), [victim]);
    await this.workload.work(this.#random.below(DEMOTION_MS));
  }

  async #failTwo(master: string): Promise<void> {
    const random = this.#random;
    const others = this.#healthy.filter((node) => node !== master);
    const victims = [master, pick(random, others)];
    if (random.below(2) === 0) victims.reverse();
    if (random.below(4) === 0) await this.#inject(pick(random, NODE_FAULTS), victims);
    else {
      await this.#inject(pick(random, NODE_FAULTS), victims.slice(0, 1));
      await this.#workAWhile();
      await this.#inject(pick(random, NODE_FAULTS), victims.slice(1));
    }
    await this.workload.work(random.below(DEMOTION_MS));
  }

  async #stopAll(): Promise<void> {
    if (this.#random.below(4) === 0) await this.#inject('kill', this.#healthy);
    while (this.#healthy.length > 0) {
      await this.#inject(pick(this.#random, ['stop', 'kill'] as const), [this.#pickHealthy()]);
      if (this.#healthy.length > 0) await this.#workAWhile();
    }
  }

  async #inject(fault: Fault, victims: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const keepsMajority = 2 * (this.#healthy.length - victims.length) > cluster.members.length;
    const failing = fault === 'stop' ? [] : victims;
    const minority = keepsMajority ? failing : this.#healthy;
    const affected = await this.#queuesOf(minority);
    await this.workload.work(BURST.forMs, BURST.stepMs);
    this.#firstFaultMs ??= cluster.nowMs;
    const fromMs = Math.max(this.#firstFaultMs, cluster.nowMs - DEMOTION_MS) - cluster.lagMs;
    cluster.note(`${fault} ${victims}`);
    for (const node of victims) this.#faults.set(node, fault);
    if (fault === 'cut') cluster.cutOff(victims);
    else if (fault === 'freeze') for (const node of victims) await cluster.freeze(node);
    else if (fault === 'kill') await Promise.all(victims.map((it) => cluster.stop(it, 'SIGKILL')));
    else for (const node of victims) await this.workload.workDuring(cluster.stop(node, 'SIGTERM'));
    const failedMs = cluster.nowMs;
    const untilMs = failedMs + LEASE_MS + cluster.lagMs;
    // The reply to a write from before the fault may be in transit until the fault ends.
    for (const history of affected)
      history.allowLoss(({ via, sentMs, endedMs }) =>
        sentMs <= failedMs ? endedMs >= fromMs : endedMs <= untilMs && minority.includes(via),
      );
  }

  /** The queues of which one of `nodes` is the master, or was at the start of the round. */
  async #queuesOf(nodes: readonly string[]): Promise<Set<QueueHistory>> {
    const found = new Set<QueueHistory>();
    for (const [history, first] of this.#masters)
      for (const node of nodes)
        if (first === node || (await this.#cluster.masterOf(history.queue, node)) === node)
          found.add(history);
    return found;
  }

  /** In any order. */
  async #undoAll(): Promise<void> {
    const cluster = this.#cluster;
    while (this.#faults.size > 0) {
      const [node, fault] = pick(this.#random, [...this.#faults]);
      this.#faults.delete(node);
      cluster.note(fault === 'cut' ? 'end of all cuts' : `end of the ${fault} of ${node}`);
      if (fault === 'cut') cluster.heal();
      else if (fault === 'freeze') cluster.thaw(node);
      else await this.workload.workDuring(cluster.start(node));
      if (this.#faults.size > 0) await this.#workAWhile();
    }
  }
}
