/**
 * The `combined` scenario. Three or four complete nodes (`fullNode.ts`) bootstrap a cluster and
 * serve `quorum` requests. In each round the clocks are skewed within `max-skew`, one link is cut,
 * and a node is killed; then the link heals and the node restarts, sometimes without its disk. In
 * some seeds another node joins meanwhile. The seed selects the replication strategy.
 *
 * - The recorded history keeps the guarantees of `quorum` (`history.ts`).
 * - Reads, writes and read-modify-writes succeed during the faults, and a running node responds to
 *   every request.
 * - Pipelined requests at level `one` are relayed, and keep their order (`orderWorkload.ts`).
 * - After healing, the owners of each key agree, every node reads it, and the status is healthy.
 * - Large collections keep their acknowledged edits (`editWorkload.ts`).
 */

import { type Random, seededRandom } from '../../src/base/random.js';
import { statusName } from '../../src/protocol/status.js';
import type { Strategy } from '../../src/topology/topology.js';
import { Cluster } from './cluster.js';
import { EditWorkload } from './editWorkload.js';
import type { FullNode } from './fullNode.js';
import { ANOMALIES, type Command, checkHistory } from './history.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { OrderWorkload } from './orderWorkload.js';
import { QuorumWorkload, type RecordedOperation } from './quorumWorkload.js';
import { ACKED_MIN, type Report, reportOn } from './report.js';
import { World } from './world.js';

/** By seed modulo 4. Multi-master, the default, has the most ways to go wrong. */
const STRATEGIES: readonly Strategy[] = [
  'chain',
  'multi-master',
  'primary-replica',
  'multi-master',
];
const ROUNDS = 2;
const STEP_MS = 20;
/** The offset of one clock. Two differ by less than the default `max-skew` of 500 ms. */
const SKEW_MAX_MS = 225;
/** Time for requests to complete or time out, and for hints and repair to finish. */
const QUIET_MS = 6_000;
/** Time without faults before, between and after the rounds. */
const CALM_MS = 2_000;
const COMMAND_CLASSES: Readonly<Record<string, readonly Command[]>> = {
  reads: ['get'],
  writes: ['set', 'delete'],
  'read-modify-writes': ['incr', 'ifAbsent', 'ifVersion'],
};
/** Of each class, this many must succeed while a fault is active. A cut stops most of a chain. */
const PROGRESS_MIN = 3;
/** One step in this many also sends a frame of the `OrderWorkload`. */
const ORDERED_EVERY = 4;
const RELAYED_MIN = 20;

function describe(operation: RecordedOperation): string {
  const { command, key, node, startMs, status, found } = operation;
  const value = found?.kind === 'value' ? found.value : found?.kind;
  const result = status === undefined ? 'no response' : statusName(status);
  const suffix = value === undefined ? '' : `, found ${value}`;
  return `${command} ${key} through ${node} at ${startMs.toFixed(1)} ms: ${result}${suffix}`;
}

class CombinedScenario {
  readonly #world: World;
  /** Separate from the world's, so that a seed keeps its faults when the traffic changes. */
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #workload: QuorumWorkload;
  readonly #ordered: OrderWorkload;
  readonly #edits: EditWorkload;
  readonly #violations = new Set<string>();
  readonly #faults: Record<string, number> = { cut: 0, skew: 0, kill: 0 };
  readonly #sentDuringFaults: RecordedOperation[] = [];
  readonly #killedMs = new Map<string, number>();
  #isWorking = true;

  constructor(seed: number) {
    this.#world = new World(seed, randomProfiles(seed));
    this.#random = seededRandom(seed ^ 0x2545f491);
    this.#workload = new QuorumWorkload(this.#world);
    this.#ordered = new OrderWorkload(seededRandom(seed ^ 0x61c88647));
    this.#edits = new EditWorkload(this.#world, seed);
    this.#world.addHosts(this.#random.below(3) === 0 ? 4 : 3);
    const strategy = STRATEGIES[seed % STRATEGIES.length];
    this.#cluster = new Cluster(this.#world, { strategy, replicas: 3 });
  }

  #start(host: Host): void {
    this.#cluster.launch(host, { onExecute: this.#ordered.onExecute });
  }

  get #acked(): number {
    return this.#workload.history.filter(({ outcome }) => outcome === 'ok').length;
  }

  #count(fault: string): void {
    this.#faults[fault] = (this.#faults[fault] ?? 0) + 1;
  }

  #kill(host: Host, wipe: boolean): void {
    this.#cluster.crash(host, wipe);
    this.#killedMs.set(host.id, this.#world.nowMs);
    this.#count('kill');
    if (wipe) this.#count('wipe');
  }

  #work(): void {
    const { random, scheduler, nowMs } = this.#world;
    if (!this.#isWorking) return;
    const nodes = this.#cluster.all;
    const node = nodes[random.below(nodes.length)] as FullNode;
    this.#workload.sendRandom(node);
    if (random.below(ORDERED_EVERY) === 0) this.#ordered.sendRandom(node);
    this.#edits.step(nodes);
    scheduler.at(nowMs + 2 * STEP_MS * random.fraction(), () => this.#work());
  }

  /** Cuts a link between skewed nodes, kills a node, and undoes both in a random order. */
  #runRound(withJoin: boolean): void {
    const [world, random] = [this.#world, this.#random];
    const { network, scheduler, nowMs } = world;
    const hosts = this.#cluster.hosts;
    const take = (): Host => hosts.splice(random.below(hosts.length), 1)[0] as Host;
    const [a, b, bystander] = [take(), take(), take()];
    const first = this.#workload.history.length;
    for (const host of this.#cluster.hosts)
      host.skewMs = random.below(2 * SKEW_MAX_MS) - SKEW_MAX_MS;
    // The ends of the cut do not see each other's versions, so their skew matters most.
    a.skewMs = random.below(2) === 0 ? SKEW_MAX_MS : -SKEW_MAX_MS;
    this.#count('skew');
    world.cut(a, b);
    this.#count('cut');
    const victim = random.below(4) === 0 ? bystander : a;
    const wipe = random.below(4) === 0;
    const killMs = 500 + random.below(8_000);
    const [restartMs, healMs] = [killMs + random.below(10_000), killMs + random.below(10_000)];
    scheduler.at(nowMs + killMs, () => this.#kill(victim, wipe));
    scheduler.at(nowMs + restartMs, () => this.#start(victim));
    scheduler.at(nowMs + healMs, () => network.heal());
    if (withJoin) {
      scheduler.at(nowMs + random.below(restartMs), () => this.#start(world.addHost()));
      this.#count('join');
    }
    world.run(Math.max(restartMs, healMs));
    this.#sentDuringFaults.push(...this.#workload.history.slice(first));
  }

  #issues(): string[] {
    return [...this.#cluster.nodes].flatMap(([id, node]) => [
      ...node.healthIssues().map((issue) => `${id} reports: ${issue}`),
      ...(node.isRecovering ? [`${id} is recovering`] : []),
      ...(node.view.topology?.target.members.length === this.#cluster.nodes.size
        ? []
        : [`${id} does not have all nodes as members`]),
    ]);
  }

  /** Runs until every node reports a healthy cluster. */
  #settle(): void {
    this.#world.run(1_000);
    this.#world.runUntil(() => this.#issues().length === 0, 1_000);
    for (const issue of this.#issues()) this.#violations.add(`not healthy after healing: ${issue}`);
  }

  #checkConvergence(): void {
    const copiesOf = (key: string) => this.#cluster.holdersOf(key).map((it) => it.peek(key));
    const diverged = this.#workload.keys.find((key) => {
      const states = copiesOf(key);
      const distinct = new Set(states.map(({ status, value }) => `${status} ${value}`));
      return states.length !== 3 || distinct.size > 1;
    });
    if (diverged !== undefined) this.#violations.add(`the owners of ${diverged} did not converge`);
    for (const it of this.#edits.checkConvergence(copiesOf)) this.#violations.add(it);
    for (const it of this.#edits.checkAcknowledged(copiesOf)) this.#violations.add(it);
  }

  #readAllKeys(): void {
    const { history, keys } = this.#workload;
    const first = history.length;
    for (const node of this.#cluster.all) for (const key of keys) this.#workload.read(node, key);
    this.#world.run(1_000);
    const failed = history.slice(first).find(({ outcome }) => outcome !== 'ok');
    if (failed !== undefined) this.#violations.add(`failed after healing: ${describe(failed)}`);
  }

  #checkHistory(): void {
    const { history } = this.#workload;
    const anomalies = checkHistory(history);
    for (const [kind, message] of Object.entries(ANOMALIES)) {
      const found = anomalies.filter((anomaly) => anomaly.kind === kind);
      const first = history.find((operation) => operation === found[0]?.operation);
      if (first === undefined) continue;
      this.#violations.add(`${message} (${found.length} times); first: ${describe(first)}`);
    }
    const unanswered = history.find(({ status, node, startMs }) => {
      return status === undefined && startMs > (this.#killedMs.get(node) ?? 0);
    });
    if (unanswered !== undefined) this.#violations.add(describe(unanswered));
  }

  #checkProgress(): void {
    const succeeded = this.#sentDuringFaults.filter(({ outcome }) => outcome === 'ok');
    for (const [name, commands] of Object.entries(COMMAND_CLASSES)) {
      const { length } = succeeded.filter(({ command }) => commands.includes(command));
      if (length < PROGRESS_MIN)
        this.#violations.add(`only ${length} ${name} succeeded during the faults`);
    }
  }

  #checkOrder(): void {
    const { relayed } = this.#ordered;
    for (const violation of this.#ordered.check()) this.#violations.add(violation);
    if (relayed < RELAYED_MIN) this.#violations.add(`only ${relayed} requests were relayed`);
  }

  run(): CombinedRun {
    const [world, random] = [this.#world, this.#random];
    for (const host of world.hosts.values()) this.#start(host);
    this.#settle();
    this.#work();
    const joinRound = random.below(3 * ROUNDS);
    for (let round = 0; round < ROUNDS; round++) {
      world.run(CALM_MS);
      this.#runRound(round === joinRound);
      this.#settle();
    }
    // Short rounds leave too few requests; `#checkProgress` covers the time of the faults.
    const missing = Math.max(0, ACKED_MIN - this.#acked);
    world.run(CALM_MS + missing * STEP_MS);
    this.#isWorking = false;
    world.run(QUIET_MS);
    this.#settle();
    // Before the reads, which would repair the keys.
    this.#checkConvergence();
    this.#readAllKeys();
    this.#checkHistory();
    this.#checkProgress();
    this.#checkOrder();
    const report = reportOn(
      world,
      { acked: this.#acked, faultsFired: this.#faults },
      this.#violations,
    );
    return { report, history: this.#workload.history };
  }
}

export interface CombinedRun {
  readonly report: Report;
  readonly history: readonly RecordedOperation[];
}

/** Runs a seed and also returns its requests, for diagnosis. */
export function recordCombined(seed: number): CombinedRun {
  return new CombinedScenario(seed).run();
}

export function runCombined(seed: number): Report {
  return recordCombined(seed).report;
}
