/**
 * The `crash` scenario. The Redis clients of `crashWorkload.ts` use a healthy node, while another
 * is killed, frozen or cut off, or loses its connections. The faults end before, at and after the
 * time at which it is declared dead. The seed selects the strategy, the numbers of nodes, copies
 * and threads, the lag of replication and the offsets of the clocks.
 *
 * - No read of the `reader` or the `follower` fails, and the former are not held up.
 * - A write is acknowledged, or has an unknown outcome. The `setter` has that only for the writes
 *   that were sent before the fault was noticed, and is not held up by a kill.
 */

import { type Random, seededRandom } from '../../src/base/random.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { Cluster } from './cluster.js';
import { CrashWorkload, type Operation } from './crashWorkload.js';
import { type FullNode, Volume } from './fullNode.js';
import type { Host } from './host.js';
import { addressOf } from './memberNode.js';
import { type Report, reportOn } from './report.js';
import { createStore } from './store.js';
import { WAIT_MAX_MS, World } from './world.js';

const NETWORK = { delayMs: 0.5, jitterMs: 0.5 };
const STEP_MS = 10;
const BURST = 12;
const LAG_MAX_MS = 60;
const SKEW_MAX_MS = 40;
/** A fault ends before the node is declared dead, around that time, or after the failover. */
const BRIEF_MS = { min: 300, max: 1_200 };
const MEDIUM_MS = { min: 1_800, max: 3_000 };
const LONG_MS = { min: 6_000, max: 7_000 };
/** The longest wait that a fault may cause, besides that for the clocks. */
const DELAY_MAX_MS = { kill: 100, other: 400 };
const FAULTS = [
  ['kill', LONG_MS],
  ['freeze', LONG_MS],
  ['kill after lost responses', LONG_MS],
  ['kill', BRIEF_MS],
  ['freeze', BRIEF_MS],
  ['freeze', MEDIUM_MS],
  ['cut', MEDIUM_MS],
  ['reset', BRIEF_MS],
] as const;

type Fault = (typeof FAULTS)[number];

class CrashScenario {
  readonly #world: World;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #threads: number;
  readonly #violations: string[] = [];
  readonly #faults: Record<string, number> = {};
  #acked = 0;

  constructor(seed: number) {
    const random = seededRandom(seed ^ 0x68e31da4);
    this.#world = new World(seed);
    this.#random = random;
    const hosts = this.#world.addHosts(seed % 2 ? 3 : 5);
    for (const host of hosts) host.skewMs = seed % 3 ? random.below(SKEW_MAX_MS) : 0;
    this.#threads = 2 * random.below(2);
    this.#cluster = new Cluster(this.#world, {
      join: hosts.slice(0, 3).map(addressOf).join(','),
      strategy: seed % 5 === 4 ? 'primary-replica' : 'multi-master',
      replicas: 2 + random.below(2),
      'data-dir': '/simulated',
    });
  }

  #start(host: Host): void {
    const lagMs = this.#random.below(LAG_MAX_MS);
    const threads = this.#threads;
    const volume =
      this.#cluster.volumes.get(host.id) ?? new Volume(host, createStore(host, 2 + threads));
    this.#cluster.launch(host, { volume, threads, replicationDelayMs: () => lagMs });
  }

  #runUntilStable(step: () => void): void {
    const { isStable, all } = this.#cluster;
    const isDone = (): boolean => isStable() && all.every(({ view }) => view.down.length === 0);
    const endMs = this.#world.nowMs + WAIT_MAX_MS;
    while (!isDone() && this.#world.nowMs < endMs) step();
    if (!isDone()) this.#violations.push('the cluster did not become stable');
  }

  /** Returns the function that ends the fault. */
  #inject(kind: Fault[0], victim: Host): () => void {
    const { network, hosts } = this.#world;
    const [own = victim] = hosts.values();
    if (kind === 'kill after lost responses') {
      network.fail('connections', addressOf(own), addressOf(victim));
      this.#world.run(LAG_MAX_MS);
      this.#cluster.tcp.abortTo(victim);
      network.heal();
    }
    if (kind.startsWith('kill')) {
      this.#cluster.crash(victim);
      return () => this.#start(victim);
    }
    if (kind === 'freeze') {
      victim.pause(Number.POSITIVE_INFINITY);
      return () => victim.resume();
    }
    for (const other of hosts.values()) {
      if (other === victim) continue;
      if (kind === 'reset') network.fail('connections', addressOf(other), addressOf(victim));
      else this.#world.cut(other, victim);
    }
    if (kind === 'reset') this.#cluster.tcp.abortTo(victim);
    return () => network.heal();
  }

  #runFault(fault: Fault, origin: FullNode, victim: Host): void {
    const [world, random] = [this.#world, this.#random];
    const [kind, { min, max }] = fault;
    const name = `${kind} of ${min} ms or more`;
    const workload = new CrashWorkload(world, random, origin, name);
    let givenUpMs = Number.POSITIVE_INFINITY;
    const giveUp = (): void => {
      givenUpMs = Math.min(givenUpMs, world.nowMs);
    };
    const unsubscribe = origin.view.onLiveness(() => {
      if (!origin.view.isAlive(victim.id) || !origin.view.isInSync(victim.id)) giveUp();
    });
    const step = (): void => {
      workload.sendRandom();
      world.run(2 * STEP_MS * random.fraction());
    };
    const work = (forMs: number): void => {
      for (const endMs = world.nowMs + forMs; world.nowMs < endMs; ) step();
    };
    world.run(2_000);
    workload.fill();
    world.run(500);
    work(2_000);
    // The fault finds requests and responses in transit.
    for (let n = 0; n < BURST; n++) workload.sendRandom();
    world.run(2 * random.fraction());
    const faultMs = world.nowMs;
    const end = this.#inject(kind, victim);
    work(min + random.below(max - min));
    const endMs = world.nowMs;
    if (kind.startsWith('kill')) giveUp();
    end();
    work(3_000);
    this.#runUntilStable(step);
    world.run(6_000);
    workload.readAll();
    world.run(1_000);
    unsubscribe();
    const mayLose = (write: Operation, read: Operation): boolean =>
      write.sentMs <= faultMs && read.answeredMs >= givenUpMs;
    // An idle link shows a fault only once it owes a response.
    const firstLost = workload.operations.find(
      ({ client, status }) => client === 'setter' && status === STATUS.OUTCOME_UNKNOWN,
    );
    const noticedMs = (firstLost?.sentMs ?? 0) + DELAY_MAX_MS.other;
    const failures = workload.operations.flatMap(
      (it) => this.#failureOf(it, fault, noticedMs, endMs) ?? [],
    );
    for (const violation of [...workload.check(mayLose), ...failures.slice(0, 2)])
      this.#violations.push(`${name}: ${violation}`);
    this.#faults[name] = 1;
    this.#acked += workload.operations.filter(({ status }) => status === STATUS.OK).length;
  }

  #failureOf(
    operation: Operation,
    [kind]: Fault,
    noticedMs: number,
    endMs: number,
  ): string | undefined {
    const { id, client, command, status = STATUS.OK, sentMs, answeredMs } = operation;
    const what = `${command} ${id} of the ${client}`;
    // The editor's commands may precede an unanswered write of their key, and cannot be repeated.
    const mayFail =
      client === 'editor'
        ? status === STATUS.OUTCOME_UNKNOWN || status === STATUS.UNAVAILABLE
        : status === STATUS.OUTCOME_UNKNOWN && (kind === 'reset' || sentMs < noticedMs);
    if (status !== STATUS.OK && !mayFail) return `${what} got ${statusName(status)}`;
    const goesOn = kind === 'kill' && this.#cluster.config.cluster.strategy === 'multi-master';
    // While the roles move, every request for the keys concerned waits briefly.
    const isPrompt = (client === 'reader' || (client === 'setter' && goesOn)) && answeredMs < endMs;
    const maxMs = DELAY_MAX_MS[kind === 'kill' ? kind : 'other'] + 2 * SKEW_MAX_MS;
    const tookMs = Math.round(answeredMs - sentMs);
    return isPrompt && tookMs > maxMs ? `${what} took ${tookMs} ms` : undefined;
  }

  run(): Report {
    const world = this.#world;
    const [own, ...others] = [...world.hosts.values()] as [Host, ...Host[]];
    for (const host of world.hosts.values()) this.#start(host);
    this.#runUntilStable(() => world.run(100));
    Object.assign(world.network.conditions, NETWORK);
    for (const fault of FAULTS) {
      const victim = others[this.#random.below(others.length)] as Host;
      this.#runFault(fault, this.#cluster.node(own.id), victim);
    }
    return reportOn(world, { acked: this.#acked, faultsFired: this.#faults }, this.#violations);
  }
}

export function runCrash(seed: number): Report {
  return new CrashScenario(seed).run();
}
