/**
 * Faults that affect only a part of the traffic between nodes: UDP, the TCP connections in one
 * direction, or large packets. `Editors` show where writes are available, and the queue workload
 * finds lost and doubled writes.
 *
 * A fault lasts until the cluster has been *calm* for some seconds: every write through a node that
 * is not cut off has succeeded at once, and the topology has not changed.
 *
 * Writes must succeed again within 10 s, and the status must name the port. No node may be both
 * demoted and restored while the fault lasts, unless it has restarted. A durable database may lose
 * nothing, and the cache only what a master with broken links took before it was replaced.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { DEMOTION_MS } from '../../../support/queue/queueFaults.js';
import { pick, QueueWorkload } from '../../../support/queue/queueWorkload.js';
import { type Disruption, Editors } from '../editors.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { GOSSIP_PORT, PORT, type Traffic } from '../network.js';
import { nameOf, until } from '../nodes.js';
import { failoverLimitMs } from '../noMaster.js';
import { othersThan } from '../strong/nodeFaults.js';
import { countWrites, RealQueueCluster } from './queue.js';

export type Round = 'tcp' | 'large' | 'udp' | 'udp, then a freeze' | 'link, then a restart';

const DIRECTIONS = ['inbound', 'outbound', 'link'] as const;
/** On an idle machine, this is longer than a restoration and a second demotion would take. */
const CALM_MS = { idle: 15_000, busy: 3_000 };
/** The status is costly for the nodes. */
const STATUS_POLL_MS = 500;

/** The observations from one step of a fault until the cluster is calm. */
class Observation {
  readonly startMs = performance.now();
  /** When the topology was last seen to change. */
  changedMs = this.startMs;
  /** By node, how often it was demoted or restored. */
  readonly moves = new Map<string, number>();
  /** The nodes that called the cluster healthy, and when they were asked. */
  readonly healthy: { readonly n: number; readonly atMs: number }[] = [];
  readonly #context: ScenarioContext;
  #version = 0;
  #demoted: readonly string[] | undefined;

  constructor(context: ScenarioContext) {
    this.#context = context;
  }

  /** Always ask the same node, because another one may have an older topology. */
  async readRoles(n: number): Promise<void> {
    const { nodes } = this.#context;
    const version = (await nodes.viewOf(n)).topology?.version ?? 0;
    if (version === this.#version) return;
    const demoted = await nodes.demotedSeenBy(n);
    const before = this.#demoted ?? demoted;
    for (const id of new Set([...before, ...demoted]))
      if (before.includes(id) !== demoted.includes(id))
        this.moves.set(id, (this.moves.get(id) ?? 0) + 1);
    this.#version = version;
    this.#demoted = demoted;
    this.changedMs = performance.now();
  }

  async readStatus(n: number): Promise<void> {
    const atMs = performance.now();
    const { health } = await this.#context.nodes.statusOf(n);
    if (health.overall === 'healthy') this.healthy.push({ n, atMs });
  }
}

class TransportFaults {
  readonly workloads: QueueWorkload[] = [];
  readonly #context: ScenarioContext;
  readonly #cluster: RealQueueCluster;
  readonly #editors: Editors;
  /** Each kind of round takes the directions in turn, from a random one on. */
  readonly #directions = new Map<Round, number>();
  /** How many numbers the workload draws depends on timing, so the faults have their own. */
  readonly #random: Random;
  #workload: QueueWorkload;

  constructor(context: ScenarioContext, cluster: RealQueueCluster, editors: Editors) {
    this.#context = context;
    this.#cluster = cluster;
    this.#editors = editors;
    this.#random = seededRandom(context.random.below(2 ** 31));
    this.#workload = this.#newWorkload();
  }

  #newWorkload(): QueueWorkload {
    return new QueueWorkload(this.#cluster, this.#context.random, `q${this.#random.below(1e6)}`);
  }

  /** Begins and ends with a healthy cluster. New queues keep the checks of a round cheap. */
  async run(round: Round): Promise<void> {
    const { nodes, results } = this.#context;
    this.workloads.push(this.#workload);
    await this.#workload.awaitProgress(this.#cluster.members);
    const victim = await this.#masterOfQueue(nodes.running);
    if (round === 'udp, then a freeze') await this.#loseUdpAndFreeze(victim);
    else if (round === 'link, then a restart') await this.#breakLinkAndRestart();
    else {
      const turn = this.#directions.get(round) ?? this.#random.below(DIRECTIONS.length);
      this.#directions.set(round, turn + 1);
      await this.#block(round, DIRECTIONS[turn % DIRECTIONS.length] ?? 'link', victim);
    }
    if (nodes.network.heal() === 0) results.problems.push(`${round}: no packet was dropped`);
    results.faultsFired++;
    await this.#awaitRestoration();
    await this.#workload.check();
    this.#workload = this.#newWorkload();
  }

  /** The first two queues, a durable one and one in the cache, have this master. */
  async #masterOfQueue(askable: readonly number[]): Promise<number> {
    const [history] = this.#workload.histories;
    const via = nameOf(pick(this.#random, askable));
    const master = history && (await this.#cluster.masterOf(history.queue, via));
    if (master === undefined) throw new Error(`${via} names no master of the queue`);
    return this.#cluster.members.indexOf(master);
  }

  async #block(traffic: Traffic, direction: (typeof DIRECTIONS)[number], victim: number) {
    const [{ nodes }, random] = [this.#context, this.#random];
    const others = othersThan(nodes, victim);
    const peers = direction === 'link' ? [pick(random, others)] : others;
    const isInbound = direction === 'link' ? random.below(2) === 0 : direction === 'inbound';
    const [senders, receivers] = isInbound ? [peers, [victim]] : [[victim], peers];
    const title = `${traffic} from ${senders.map(nameOf)} to ${receivers.map(nameOf)}`;
    const ends = direction === 'link' ? [victim, ...peers] : [victim];
    await this.#step(title, traffic === 'udp' ? [] : ends, () =>
      nodes.network.block(senders, receivers, traffic),
    );
    await this.#expectIssue(title, traffic === 'udp' ? GOSSIP_PORT : PORT);
  }

  async #loseUdpAndFreeze(victim: number): Promise<void> {
    const { nodes } = this.#context;
    await this.#step('udp everywhere', [], () => {
      for (const n of nodes.running) nodes.network.block(othersThan(nodes, n), [n], 'udp');
    });
    await this.#expectIssue('udp everywhere', GOSSIP_PORT);
    await this.#step(`freeze of ${nameOf(victim)}`, [victim], () => nodes.freeze(victim));
    nodes.thaw(victim);
  }

  /** With five nodes, the link may belong to no owner of the queue. */
  async #breakLinkAndRestart(): Promise<void> {
    const [{ nodes }, random] = [this.#context, this.#random];
    const first = pick(random, nodes.running);
    const ends = [first, pick(random, othersThan(nodes, first))];
    await this.#step(`link between ${ends.map(nameOf)}`, ends, () =>
      nodes.network.partition(ends.map((n) => [n])),
    );
    const master = await this.#masterOfQueue(nodes.running.filter((n) => !ends.includes(n)));
    const signal = pick(random, ['SIGTERM', 'SIGKILL'] as const);
    const restart = () => nodes.stop(master, signal).then(() => nodes.launch(master));
    // The ends of the link may lose their majority while the master is away.
    await this.#step(`${signal} of ${nameOf(master)}`, [master, ...ends], restart, master);
  }

  /**
   * Injects a fault, and checks the time until the cluster is calm. Cache queues whose master is
   * one of `failing` may lose what it acknowledges until it is replaced, as after a cut.
   */
  async #step(title: string, failing: number[], inject: () => unknown, restarted?: number) {
    const { nodes, results } = this.#context;
    const [cluster, workload] = [this.#cluster, this.#workload];
    const exposed = [];
    for (const history of workload.histories)
      for (const node of failing.map(nameOf))
        if ((await cluster.masterOf(history.queue, node)) === node) exposed.push(history);
    const fromMs = cluster.nowMs - cluster.lagMs;
    cluster.note(title);
    await workload.workDuring(Promise.resolve(inject()).then(() => undefined));
    const seen = new Observation(this.#context);
    const toClusterMs = cluster.nowMs - seen.startMs;
    const served = nodes.running.filter((n) => !nodes.noMaster.isCutOff(n));
    const calmMs = await this.#awaitCalm(title, seen, served);
    results.measurements[`${results.faultsFired + 1}: ${title}: calmMs`] = Math.round(
      calmMs - seen.startMs,
    );
    cluster.note('calm');
    const untilMs = calmMs + toClusterMs;
    for (const history of exposed)
      history.allowLoss(({ sentMs, endedMs }) => endedMs >= fromMs && sentMs <= untilMs);
    for (const [id, count] of seen.moves) {
      const allowed = restarted !== undefined && id === nameOf(restarted) ? 2 : 1;
      if (count > allowed)
        results.problems.push(`${title}: ${id} was demoted or restored ${count} times`);
    }
  }

  /** Returns the time since which it is calm. Throws if writes do not resume in time. */
  async #awaitCalm(title: string, seen: Observation, served: readonly number[]): Promise<number> {
    const { nodes, random, idleMachine } = this.#context;
    const limitMs = failoverLimitMs(idleMachine);
    const calmForMs = idleMachine ? CALM_MS.idle : CALM_MS.busy;
    const witness = pick(random, served);
    let calmMs = seen.startMs;
    const findReason = async (): Promise<string | undefined> => {
      await seen.readRoles(witness);
      const disruptions = this.#disruptionsSince(seen).filter(({ via }) => served.includes(via));
      // On a busy machine, a write can be slow without any fault.
      const counted = disruptions.filter(({ hasFailed }) => hasFailed || idleMachine);
      const late = counted.find(({ sentMs }) => sentMs > seen.startMs + limitMs);
      if (late) throw new Error(`${title}: over ${limitMs} ms later, ${late.description}`);
      if (seen.changedMs > seen.startMs + 2 * limitMs)
        throw new Error(`${title}: the topology still changes after ${2 * limitMs} ms`);
      calmMs = Math.max(seen.changedMs, disruptions.at(-1)?.endedMs ?? 0);
      // A fault may show only once a lease or a timeout has run out.
      const endMs = Math.max(calmMs + calmForMs, seen.startMs + DEMOTION_MS);
      return this.#editors.findStalled(served, endMs);
    };
    let isWaiting = true;
    const pollStatus = async (): Promise<void> => {
      for (; isWaiting; await wait(STATUS_POLL_MS))
        await seen.readStatus(pick(random, nodes.awake));
    };
    const calm = this.#workload.workWhile(findReason).finally(() => {
      isWaiting = false;
      this.#checkHealth(title, seen);
    });
    await Promise.all([calm, pollStatus()]);
    return calmMs;
  }

  #disruptionsSince({ startMs }: Observation): Disruption[] {
    return this.#editors.disruptions.filter(({ endedMs }) => endedMs > startMs);
  }

  /** After time to notice the fault, no status may be healthy between two failed writes. */
  #checkHealth(title: string, seen: Observation): void {
    const { results, idleMachine } = this.#context;
    const failures = this.#disruptionsSince(seen).filter(({ hasFailed }) => hasFailed);
    const [first, last] = [failures[0], failures.at(-1)];
    if (first === undefined || last === undefined) return;
    const fromMs = Math.max(first.endedMs, seen.startMs + failoverLimitMs(idleMachine) / 2);
    const wrong = seen.healthy.find(({ atMs }) => atMs > fromMs && atMs < last.sentMs);
    if (wrong === undefined) return;
    const when = `${Math.round(wrong.atMs - seen.startMs)} ms`;
    results.problems.push(
      `${title}: ${nameOf(wrong.n)} says "healthy" after ${when}, but later ${last.description}`,
    );
  }

  async #expectIssue(title: string, port: number): Promise<void> {
    const { nodes, results } = this.#context;
    const issues = (await Promise.all(nodes.running.map((n) => nodes.explain(n)))).join('\n    ');
    if (!issues.includes(`${port}`))
      results.problems.push(`${title}: no status names port ${port}\n    ${issues}`);
  }

  async #awaitRestoration(): Promise<void> {
    const { nodes, results } = this.#context;
    const healedMs = performance.now();
    this.#cluster.note('healed');
    await this.#workload.workWhile(() => nodes.findInstability());
    await this.#workload.workWhile(async () => {
      const { health } = await nodes.statusOf(0);
      return health.overall === 'healthy' ? undefined : `the status is ${JSON.stringify(health)}`;
    });
    const restoredMs = performance.now();
    results.measurements[`${results.faultsFired}: restoredMs`] = Math.round(restoredMs - healedMs);
    await this.#workload.workWhile(() => this.#editors.findStalled(nodes.running, restoredMs));
    this.#cluster.note('restored');
  }
}

/** Runs each kind of round in turn. The seed decides the nodes and the first direction. */
export function failTransports(...kinds: Round[]): (context: ScenarioContext) => Promise<void> {
  return async (context) => {
    const { nodes, results, seconds: rounds } = context;
    const cluster = new RealQueueCluster(nodes);
    await until('the cluster is stable', async () => !(await nodes.findInstability()));
    const editors = await Editors.start(context);
    const faults = new TransportFaults(context, cluster, editors);
    try {
      for (let n = 0; n < rounds; n++) await faults.run(kinds[n % kinds.length] as Round);
      await editors.stop();
      await editors.check();
    } catch (error) {
      results.problems.push(await cluster.describeFailure(error));
      // A frozen node would never reply to the writes in progress.
      for (const n of nodes.running) nodes.thaw(n);
      await editors.stop();
    }
    cluster.close();
    countWrites(results, faults.workloads);
  };
}
