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
import type { Config } from '../../src/config/config.js';
import { STATUS } from '../../src/protocol/status.js';
import { LEVEL_ONE, LEVEL_QUORUM } from '../../src/protocol/wire.js';
import { simulatedConfig } from './config.js';
import { FullNode, Volume } from './fullNode.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { addressOf } from './memberNode.js';
import { healthyConditions } from './network.js';
import { ACKED_MIN, type Report } from './report.js';
import { SiblingsWorkload, type SiblingWrite, valuesOn } from './siblingsWorkload.js';
import { TcpNetwork } from './tcpLinks.js';
import { World } from './world.js';

const REPLICAS = 3;
const STEP_MS = 20;
/** Keys fall out of use during the faults, so that no later write hides a lost one. */
const ACTIVE_KEYS = 8;
const NEW_KEY_MS = 300;
const SKEW_MAX_MS = 200;
const SETTLE_MAX_MS = 60_000;
/** Time for requests to complete or time out, and for hints and repair to finish. */
const QUIET_MS = 5_000;
/** If a node restarts before it is declared dead, its unsent writes wait for periodic repair. */
const PERIODIC_REPAIR_MS = 660_000;
const LOSSY = { loss: 0.03, duplication: 0.05, delayMs: 0.5, jitterMs: 4, clogging: 0, clogMs: 0 };

class SiblingsScenario {
  readonly #seed: number;
  readonly #world: World;
  /** Separate from the world's, so that a seed keeps its faults when the traffic changes. */
  readonly #random: Random;
  readonly #network: TcpNetwork;
  readonly #workload: SiblingsWorkload;
  readonly #config: Config;
  readonly #nodes = new Map<Host, FullNode>();
  readonly #volumes = new Map<Host, Volume>();
  /** An owner that acknowledged a write may be killed before the client learns of it. */
  #killedMs = Number.NEGATIVE_INFINITY;
  #isWorking = true;

  constructor(seed: number) {
    this.#seed = seed;
    this.#world = new World(seed, randomProfiles(seed));
    this.#random = seededRandom(seed ^ 0x2545f491);
    this.#network = new TcpNetwork(this.#world);
    this.#workload = new SiblingsWorkload(this.#world, (write) => this.#checkStored(write));
    const length = seed % 2 === 0 ? 4 : 3;
    const join = Array.from({ length }, () => addressOf(this.#world.addHost())).join(',');
    this.#config = simulatedConfig({ cluster: 'sim', join, replicas: REPLICAS });
  }

  #start(host: Host): void {
    host.start(() => {
      const volume = this.#volumes.get(host) ?? new Volume(host);
      this.#volumes.set(host, volume);
      const node = new FullNode({ host, volume, config: this.#config, network: this.#network });
      this.#nodes.set(host, node);
      return node;
    });
  }

  #kill(host: Host, wipe: boolean): void {
    host.crash(wipe);
    this.#nodes.delete(host);
    this.#killedMs = this.#world.nowMs;
    if (!wipe) return;
    this.#volumes.delete(host);
    // A write at `one` is lost if only this node has it.
    const survivors = [...this.#nodes.values()];
    for (const write of this.#workload.writes.values()) {
      if (write.level !== LEVEL_ONE || write.outcome !== 'ok') continue;
      if (!survivors.some((node) => this.#has(node, write))) write.outcome = 'unknown';
    }
  }

  #has(node: FullNode, { key, value }: SiblingWrite): boolean {
    return this.#workload.historyOf(valuesOn(node, key)).has(value);
  }

  readonly #pickNode = (): FullNode => {
    const nodes = [...this.#nodes.values()];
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
    const hosts = [...this.#nodes.keys()];
    for (const host of hosts) host.skewMs = random.below(2 * SKEW_MAX_MS) - SKEW_MAX_MS;
    const [isolated] = hosts.splice(random.below(hosts.length), 1) as [Host];
    const other = hosts[random.below(hosts.length)] as Host;
    network.conditions = LOSSY;
    for (const host of hosts) {
      network.cut(addressOf(isolated), addressOf(host));
      network.cut(addressOf(host), addressOf(isolated));
    }
    const { store } = this.#volumes.get(other) as Volume;
    scheduler.at(nowMs + 300, () => store.rejectWrites(STATUS.DISK_FULL));
    scheduler.at(nowMs + 800, () => store.rejectWrites(STATUS.OK));
    const victim = random.below(3) === 0 ? other : isolated;
    const killMs = 1_500 + random.below(2_000);
    const [restartMs, healMs] = [killMs + random.below(1_000), killMs + random.below(2_000)];
    scheduler.at(nowMs + killMs, () => this.#kill(victim, wipe));
    scheduler.at(nowMs + restartMs, () => this.#start(victim));
    scheduler.at(nowMs + healMs, () => network.heal());
    world.run(Math.max(restartMs, healMs) + 2_000);
    network.conditions = healthyConditions();
    this.#settle();
  }

  /** Runs until every node reports a healthy cluster. */
  #settle(): void {
    const untilMs = this.#world.nowMs + SETTLE_MAX_MS;
    const isHealthy = (node: FullNode): boolean =>
      node.isReady &&
      node.healthIssues().length === 0 &&
      node.view.topology?.target.members.length === this.#nodes.size;
    do this.#world.run(500);
    while (![...this.#nodes.values()].every(isHealthy) && this.#world.nowMs < untilMs);
    if (this.#world.nowMs >= untilMs) this.#workload.violations.add('not healthy after healing');
  }

  #checkStored(write: SiblingWrite): void {
    if (this.#world.nowMs - this.#killedMs < 1_000) return;
    const copies = [...this.#nodes.values()].filter((node) => this.#has(node, write)).length;
    if (2 * copies <= REPLICAS)
      this.#workload.violations.add(`${write.value} was acknowledged with ${copies} copies`);
  }

  #ownersOf(key: string): FullNode[] {
    return [...this.#nodes.values()].filter(({ view }) => view.holds(Buffer.from(key)));
  }

  #isConverged(key: string): boolean {
    const states = this.#ownersOf(key).map((owner) => owner.peek(key).value);
    return states.length === REPLICAS && new Set(states).size === 1;
  }

  /** The values that all owners of the key have, or undefined if they differ. */
  #convergedValues(key: string): string[] | undefined {
    if (this.#isConverged(key)) return valuesOn(this.#ownersOf(key)[0] as FullNode, key);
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
    for (const host of world.hosts.values()) this.#start(host);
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
    return {
      seed: this.#seed,
      nodes: world.hosts.size,
      acked: workload.acked,
      faultsFired: { loss: lost, duplication: duplicated, cut, conflict: workload.conflicts },
      simulatedMs: world.nowMs,
      events: world.scheduler.count,
      hash: world.trace.hash,
      violations: [...workload.violations],
    };
  }
}

export function runSiblings(seed: number): Report {
  return new SiblingsScenario(seed).run();
}
