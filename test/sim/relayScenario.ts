/**
 * The `relay` scenario. Three or four complete nodes with two or three copies serve pipelined
 * requests (`orderWorkload.ts`). In the middle of their batches, a node is killed and restarted,
 * paused, cut off from another, or loses its connections; in some seeds a node joins. The seed
 * selects the strategy.
 */

import { type Random, seededRandom } from '../../src/base/random.js';
import { STATUS } from '../../src/protocol/status.js';
import type { Strategy } from '../../src/topology/topology.js';
import { Cluster } from './cluster.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { addressOf } from './memberNode.js';
import { OrderWorkload } from './orderWorkload.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const STRATEGIES: readonly Strategy[] = [
  'chain',
  'multi-master',
  'primary-replica',
  'multi-master',
];
/** Several frames of a client are in flight at once, and those on different links overtake. */
const NETWORK = { delayMs: 2, jitterMs: 10 };
const STEP_MS = 10;
/** Longer than any deadline. */
const QUIET_MS = 6_000;
const RELAYED_MIN = 100;

class RelayScenario {
  readonly #world: World;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #workload: OrderWorkload;

  constructor(seed: number) {
    this.#world = new World(seed, randomProfiles(seed));
    this.#random = seededRandom(seed ^ 0x2545f491);
    this.#workload = new OrderWorkload(seededRandom(seed ^ 0x61c88647));
    this.#world.addHosts(3 + this.#random.below(2));
    const strategy = STRATEGIES[seed % STRATEGIES.length];
    const replicas = 2 + this.#random.below(2);
    this.#cluster = new Cluster(this.#world, { strategy, replicas });
  }

  #start(host: Host): void {
    this.#cluster.launch(host, { onExecute: this.#workload.onExecute });
  }

  /** Ends right after a frame has been sent, so that the next fault hits requests in flight. */
  #work(forMs: number): void {
    const [world, random] = [this.#world, this.#random];
    for (const endMs = world.nowMs + forMs; world.nowMs < endMs; ) {
      world.run(2 * STEP_MS * random.fraction());
      const nodes = this.#cluster.all;
      this.#workload.sendRandom(nodes[random.below(nodes.length)] as FullNode);
    }
    world.run(2 * NETWORK.delayMs * random.fraction());
  }

  #injectFaults(): void {
    const [world, random] = [this.#world, this.#random];
    const hosts = [...world.hosts.values()];
    const take = (): Host => hosts.splice(random.below(hosts.length), 1)[0] as Host;
    const [victim, a, b] = [take(), take(), take()];
    // After more than 2 s it refuses counters, which its peers learn only later.
    const pauseMs = random.below(2) === 0 ? random.below(600) : 2_100;
    a.pause(pauseMs);
    this.#work(pauseMs + 1_000);
    world.network.cut(addressOf(a), addressOf(b));
    this.#work(random.below(1_500));
    world.network.heal();
    for (const host of [a, b, victim]) {
      this.#work(300);
      this.#cluster.tcp.abortTo(host);
    }
    this.#work(500);
    this.#cluster.crash(victim);
    // Before or after the others have declared it dead.
    this.#work(random.below(8_000));
    this.#start(victim);
    if (random.below(3) === 0) this.#start(world.addHost());
    this.#work(5_000);
  }

  run(): Report {
    const [world, workload] = [this.#world, this.#workload];
    for (const host of world.hosts.values()) this.#start(host);
    world.runUntil(this.#cluster.isHealthy, 1_000);
    Object.assign(world.network.conditions, NETWORK);
    this.#work(2_000);
    this.#injectFaults();
    world.run(QUIET_MS);
    const violations = workload.check();
    if (workload.relayed < RELAYED_MIN)
      violations.push(`only ${workload.relayed} requests were relayed`);
    return reportOn(
      world,
      {
        acked: workload.count(STATUS.OK),
        faultsFired: { unansweredWrite: workload.count(STATUS.OUTCOME_UNKNOWN) },
      },
      violations,
    );
  }
}

export function runRelay(seed: number): Report {
  return new RelayScenario(seed).run();
}
