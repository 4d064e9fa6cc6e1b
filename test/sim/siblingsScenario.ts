/**
 * The `siblings` scenario. Three or four complete nodes (`fullNode.ts`) serve siblings over a
 * network that loses, duplicates and reorders. In each round a node is cut off while all sides keep
 * writing, another rejects writes for a while, and one is killed: once with its disk, once without.
 *
 * - A write at `quorum` is stored on a majority when it is acknowledged, and later quorum reads
 *   include it.
 * - After healing, the owners of each key agree. They have every acknowledged write that no other
 *   write has seen, and none that one of their siblings replaces.
 * - A write with the context of a read then leaves only its own value.
 */

import { type Random, seededRandom } from '../../src/base/random.js';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_ONE, LEVEL_QUORUM } from '../../src/protocol/wire.js';
import { Cluster } from './cluster.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { healthyConditions } from './network.js';
import { ACKED_MIN, type Report, reportOn } from './report.js';
import { SiblingsWorkload, type SiblingWrite, valuesOn } from './siblingsWorkload.js';
import { World } from './world.js';

const REPLICAS = 3;
const STEP_MS = 20;
/** Keys fall out of use during the faults, so that no later write hides a lost one. */
const ACTIVE_KEYS = 8;
const NEW_KEY_MS = 300;
const SKEW_MAX_MS = 200;
/** Time for requests to complete or time out, and for hints and repair to finish. */
const QUIET_MS = 5_000;
/** If a node restarts before it is declared dead, its unsent writes wait for periodic repair. */
const PERIODIC_REPAIR_MS = 660_000;
const LOSSY = { loss: 0.03, duplication: 0.05, delayMs: 0.5, jitterMs: 4, clogging: 0, clogMs: 0 };

class SiblingsScenario {
  readonly #world: World;
  /** Separate from the world's, so that a seed keeps its faults when the traffic changes. */
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #workload: SiblingsWorkload;
  /** An owner that acknowledged a write may be killed before the client learns of it. */
  #killedMs = Number.NEGATIVE_INFINITY;
  #isWorking = true;

  constructor(seed: number) {
    this.#world = new World(seed, randomProfiles(seed));
    this.#random = seededRandom(seed ^ 0x2545f491);
    this.#workload = new SiblingsWorkload(this.#world, (write) => this.#checkStored(write));
    this.#world.addHosts(seed % 2 === 0 ? 4 : 3);
    this.#cluster = new Cluster(this.#world, { replicas: REPLICAS });
  }

  #kill(host: Host, wipe: boolean): void {
    this.#cluster.crash(host, wipe);
    this.#killedMs = this.#world.nowMs;
    if (!wipe) return;
    // A write at `one` is lost if only this node has it.
    const survivors = this.#cluster.all;
    for (const write of this.#workload.writes.values()) {
      if (write.level !== LEVEL_ONE || write.outcome !== 'ok') continue;
      if (!survivors.some((node) => this.#has(node, write))) write.outcome = 'unknown';
    }
  }

  #has(node: FullNode, { key, value }: SiblingWrite): boolean {
    return this.#workload.historyOf(valuesOn(node, key)).has(value);
  }

  readonly #pickNode = (): FullNode => {
    const nodes = this.#cluster.all;
    return nodes[this.#world.random.below(nodes.length)] as FullNode;
  };

  #work(): void {
    const { random, scheduler, nowMs } = this.#world;
    if (!this.#isWorking) return;
    const key = `key${Math.floor(nowMs / NEW_KEY_MS) + random.below(ACTIVE_KEYS)}`;
    this.#workload.update(key, this.#pickNode);
    scheduler.at(nowMs + 2 * STEP_MS * random.fraction(), () => this.#work());
  }

  #runRound(wipe: boolean): void {
    const [world, random] = [this.#world, this.#random];
    const { network, scheduler, nowMs } = world;
    const hosts = this.#cluster.hosts;
    for (const host of hosts) host.skewMs = random.below(2 * SKEW_MAX_MS) - SKEW_MAX_MS;
    const [isolated] = hosts.splice(random.below(hosts.length), 1) as [Host];
    const other = hosts[random.below(hosts.length)] as Host;
    network.conditions = LOSSY;
    for (const host of hosts) world.cut(isolated, host);
    const { store } = this.#cluster.node(other.id);
    scheduler.at(nowMs + 300, () => store.rejectWrites(STATUS.DISK_FULL));
    scheduler.at(nowMs + 800, () => store.rejectWrites(STATUS.OK));
    const victim = random.below(3) === 0 ? other : isolated;
    const killMs = 1_500 + random.below(2_000);
    const [restartMs, healMs] = [killMs + random.below(1_000), killMs + random.below(2_000)];
    scheduler.at(nowMs + killMs, () => this.#kill(victim, wipe));
    scheduler.at(nowMs + restartMs, () => this.#cluster.launch(victim));
    scheduler.at(nowMs + healMs, () => network.heal());
    world.run(Math.max(restartMs, healMs) + 2_000);
    network.conditions = healthyConditions();
    this.#settle();
  }

  /** Runs until every node reports a healthy cluster. */
  #settle(): void {
    this.#world.run(500);
    if (!this.#world.runUntil(this.#cluster.isHealthy, 500))
      this.#workload.violations.add('not healthy after healing');
  }

  #checkStored(write: SiblingWrite): void {
    if (this.#world.nowMs - this.#killedMs < 1_000) return;
    const copies = this.#cluster.all.filter((node) => this.#has(node, write)).length;
    if (2 * copies <= REPLICAS)
      this.#workload.violations.add(`${write.value} was acknowledged with ${copies} copies`);
  }

  #isConverged(key: string): boolean {
    const states = this.#cluster.holdersOf(key).map((owner) => owner.peek(key).value);
    return states.length === REPLICAS && new Set(states).size === 1;
  }

  /** The values that all owners of the key have, or undefined if they differ. */
  #convergedValues(key: string): string[] | undefined {
    if (this.#isConverged(key)) return valuesOn(this.#cluster.holdersOf(key)[0] as FullNode, key);
    this.#workload.violations.add(`the owners of ${key} did not converge`);
    return undefined;
  }

  #checkSiblings(key: string): void {
    const { violations, writes } = this.#workload;
    const values = this.#convergedValues(key);
    if (values === undefined) return;
    const history = this.#workload.historyOf(values);
    for (const { value, outcome } of this.#workload.writesOf(key)) {
      if (outcome === 'ok' && !history.has(value)) violations.add(`${key} lost the write ${value}`);
      if (!values.includes(value)) continue;
      if (outcome === 'rejected') violations.add(`${key} has the rejected write ${value}`);
      if (values.some((other) => writes.get(other)?.replaces.has(value)))
        violations.add(`${key} still has the replaced write ${value}`);
    }
  }

  #resolveAll(): void {
    const workload = this.#workload;
    const resolved = new Map<string, string>();
    for (const key of workload.keys) {
      workload.get(this.#pickNode(), key, LEVEL_QUORUM, (read) => {
        resolved.set(key, workload.put(this.#pickNode(), key, LEVEL_ONE, read).value);
      });
    }
    this.#world.run(1_000);
    for (const key of workload.keys) {
      if (this.#convergedValues(key)?.join() !== resolved.get(key))
        workload.violations.add(`a write with the context did not resolve ${key}`);
    }
  }

  run(): Report {
    const [world, workload] = [this.#world, this.#workload];
    for (const host of world.hosts.values()) this.#cluster.launch(host);
    this.#settle();
    this.#work();
    const wipesFirst = this.#random.below(2) === 0;
    for (const wipe of [wipesFirst, !wipesFirst]) this.#runRound(wipe);
    world.run(Math.max(0, ACKED_MIN - workload.acked) * STEP_MS);
    this.#isWorking = false;
    world.run(QUIET_MS);
    const untilMs = world.nowMs + PERIODIC_REPAIR_MS;
    while (world.nowMs < untilMs && workload.keys.some((key) => !this.#isConverged(key)))
      world.run(QUIET_MS);
    // Before the reads, which would repair the keys.
    for (const key of workload.keys) this.#checkSiblings(key);
    this.#resolveAll();
    for (const host of world.hosts.values()) host.crash(false);
    const { lost, duplicated, cut } = world.network.stats;
    return reportOn(
      world,
      {
        acked: workload.acked,
        faultsFired: { loss: lost, duplication: duplicated, cut, conflict: workload.conflicts },
      },
      workload.violations,
    );
  }
}

export function runSiblings(seed: number): Report {
  return new SiblingsScenario(seed).run();
}
