/**
 * The `full` scenario. Complete nodes (`fullNode.ts`) have room for an eighth to a quarter of the
 * keys of a `SkewedLoad`. One is killed, all restart empty in turn, one joins, one leaves, and one
 * misses a clear. The seed selects the policy and the replication strategy.
 *
 * - After each event, and with no key refilled, the hit ratio is close to the steady one.
 *   Unequal nodes under LRU are the exception: see `#expectHits`.
 * - No read returns a wrong, deleted or cleared value.
 */

import { seededRandom } from '../../src/base/random.js';
import { POLICIES, type Policy } from '../../src/config/config.js';
import { encodeLevel } from '../../src/protocol/consistencyLevel.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { FIRST_ERROR, STATUS, statusName } from '../../src/protocol/status.js';
import { OP_CLEAR, OP_DELETE, OP_GET, OP_SET } from '../../src/protocol/wire.js';
import { SkewedLoad, type Values } from '../support/skewedLoad.js';
import { Cluster } from './cluster.js';
import { type FullNode, Volume } from './fullNode.js';
import type { Host } from './host.js';
import { randomProfiles } from './hostProfile.js';
import { type Report, reportOn } from './report.js';
import { createSmallStore } from './store.js';
import { World } from './world.js';

const STRATEGIES = ['chain', 'multi-master', 'primary-replica'];
/** FIFO knows of no reads, so it cannot tell a restarted node which keys to prefer. */
const READ_AWARE_POLICIES = POLICIES.filter((policy) => policy !== 'fifo');
const VALUE_BYTES = 500;
const WARM_READS = 20_000;
const REWARM_READS = 5000;
const READS_PER_STEP = 200;
const STEPS_PER_UPDATE = 5;
const STEP_MS = 30;
/** Longer than the failure detector needs. */
const DOWN_MS = 8000;

class FullScenario {
  readonly #world: World;
  readonly #cluster: Cluster;
  readonly #policy: Policy;
  readonly #load: SkewedLoad;
  readonly #violations = new Set<string>();
  readonly #faults: Record<string, number> = {};
  #acked = 0;

  constructor(seed: number) {
    this.#world = new World(seed, randomProfiles(seed));
    this.#world.addHosts(3);
    const strategy = STRATEGIES[seed % STRATEGIES.length];
    this.#cluster = new Cluster(this.#world, { strategy, replicas: 3 });
    this.#policy = READ_AWARE_POLICIES[(seed - 1) % READ_AWARE_POLICIES.length] ?? 's3fifo';
    const random = seededRandom(seed ^ 0x2545f491);
    this.#load = new SkewedLoad(random, VALUE_BYTES, (problem) => this.#violations.add(problem));
  }

  #start(host: Host): void {
    const volume =
      this.#cluster.volumes.get(host.id) ?? new Volume(host, createSmallStore(host, this.#policy));
    this.#cluster.launch(host, { volume });
  }

  #runUntil(what: string, stepMs: number, isDone: () => boolean): void {
    this.#world.run(stepMs);
    if (!this.#world.runUntil(isDone, stepMs)) this.#violations.add(`timed out until ${what}`);
  }

  #settle(): void {
    const { isHealthy, isStable } = this.#cluster;
    this.#runUntil('the cluster is healthy', 1000, () => isHealthy() && isStable());
  }

  /** Sends a pipeline to a random node, as a Redis client does, and waits for the responses. */
  #call(requests: readonly Omit<Request, 'id'>[]): Values {
    if (requests.length === 0) return [];
    const values = new Map<number, string | undefined>();
    const node = this.#cluster.all[this.#world.random.below(this.#cluster.nodes.size)] as FullNode;
    const response = new ResponseReader();
    const connection = node.connect((responses) => {
      for (response.reset(responses); response.next(); ) {
        const { id, status } = response;
        values.set(id, status === STATUS.OK ? `${Buffer.from(response.body())}` : undefined);
        if (status < FIRST_ERROR) this.#acked++;
        else this.#violations.add(`a request got ${statusName(status)}`);
      }
    }, true);
    const frames = requests.map((request, id) => requestFrame({ ...request, id }));
    connection.receive(Uint8Array.from(Buffer.concat(frames)));
    this.#runUntil('all responses arrive', STEP_MS, () => values.size === requests.length);
    connection.close();
    return requests.map((_, id) => values.get(id));
  }

  #read(keys: readonly string[]): Values {
    return this.#call(keys.map((key) => ({ opcode: OP_GET, key })));
  }

  #update(): void {
    const { keys, onDeleted } = this.#load.update();
    this.#call(keys.map((key) => ({ opcode: OP_DELETE, key, level: encodeLevel('quorum') })));
    onDeleted();
  }

  #warm(reads: number): void {
    for (let step = 0; step < reads / READS_PER_STEP; step++) {
      if (step % STEPS_PER_UPDATE === 0) this.#update();
      const { keys, fillsFor } = this.#load.read(READS_PER_STEP);
      this.#call(
        fillsFor(this.#read(keys)).map(([key, value]) => ({ opcode: OP_SET, key, value })),
      );
    }
  }

  #measure(): number {
    const { keys, hitsOf } = this.#load.measurement();
    return hitsOf(this.#read(keys));
  }

  #expectHits(event: string): void {
    this.#faults[event] = 1;
    // An event may move the reads from the largest node to the smallest.
    const sizes = [...this.#world.hosts.values()].map(({ profile }) => profile.memoryFactor);
    const shrinkFactor = Math.max(...sizes) / Math.min(...sizes);
    if (shrinkFactor === 1 || this.#policy !== 'lru') {
      this.#load.expectHits(event, this.#measure(), shrinkFactor);
      return;
    }
    // The read notices of LRU do not rank the keys in use. So a node that refills from a larger one
    // keeps an arbitrary part of them, and has to learn from reads which are hot.
    this.#load.expectHitsOfPart(event, this.#measure(), shrinkFactor);
    this.#warm(REWARM_READS);
    this.#load.expectHits(`reads after ${event}`, this.#measure(), shrinkFactor);
  }

  /** Kills a node, deletes keys that it holds, runs `meanwhile`, and starts the node again. */
  #restart(host: Host, wipe: boolean, meanwhile?: () => void): void {
    this.#cluster.crash(host, wipe);
    this.#world.run(DOWN_MS);
    this.#update();
    meanwhile?.();
    this.#start(host);
    this.#settle();
  }

  #leave(host: Host): void {
    const { cluster, view } = this.#cluster.node(host.id);
    cluster.decommission.start();
    this.#runUntil('the node has left', 1000, () => view.memberOf(view.self) === undefined);
    this.#cluster.node(host.id).leave(() => this.#cluster.crash(host, true));
    this.#runUntil('the node has stopped', 1000, () => !host.running);
    this.#settle();
  }

  #pickHost(): Host {
    return this.#cluster.hosts[this.#world.random.below(this.#cluster.nodes.size)] as Host;
  }

  run(): Report {
    const world = this.#world;
    for (const host of world.hosts.values()) this.#start(host);
    this.#settle();
    this.#warm(WARM_READS);
    this.#load.expectHits('steady', this.#measure());
    this.#restart(this.#pickHost(), false, () => this.#expectHits('failover'));
    this.#expectHits('restart');
    this.#warm(REWARM_READS);
    for (const host of world.hosts.values()) this.#restart(host, true);
    this.#expectHits('rolling restart');
    this.#warm(REWARM_READS);
    this.#start(world.addHost());
    this.#settle();
    this.#expectHits('join');
    this.#warm(REWARM_READS);
    this.#leave(this.#pickHost());
    this.#expectHits('leave');
    this.#restart(this.#pickHost(), false, () => {
      this.#call([{ opcode: OP_CLEAR }]);
      this.#load.onCleared();
    });
    this.#measure();
    return reportOn(world, { acked: this.#acked, faultsFired: this.#faults }, this.#violations);
  }
}

export function runFull(seed: number): Report {
  return new FullScenario(seed).run();
}
