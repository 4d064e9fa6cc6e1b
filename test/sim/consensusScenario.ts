/**
 * The `consensus` scenario. 3 to 7 nodes with the same join list bootstrap a cluster. Random faults
 * follow while weights change and dead nodes are replaced. After healing, all nodes must be members
 * of the same topology.
 *
 * Invariants: each version has at most one topology, and no topology demotes every member.
 */
import { SUPPORTED_VERSIONS } from '../../src/base/clusterVersion.js';
import { seededRandom } from '../../src/base/random.js';
import { Controller } from '../../src/cluster/metadata/controller.js';
import type { MetadataService } from '../../src/cluster/metadata/metadataService.js';
import { createBootstrap } from '../../src/topology/bootstrap.js';
import type { Topology } from '../../src/topology/topology.js';
import { topologyDigest } from '../../src/topology/topologyCodec.js';
import { EchoWorkload } from './echoWorkload.js';
import { FaultInjector } from './faults.js';
import type { Host } from './host.js';
import { addressOf, createMemberNode } from './memberNode.js';
import { hardStateStoreOf, restoreWhenDemoted } from './metadataNode.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const BOOTSTRAP_MS = 30_000;
const FAULT_PHASE_MS = 90_000;
const HEALING_MS = 60_000;
const PROPOSAL_INTERVAL_MS = 1_000;
const REPLACE_AFTER_MS = 15_000;
const SETTINGS = {
  name: 'sim',
  partitioner: 'hash',
  replicas: 3,
  clusterVersion: SUPPORTED_VERSIONS.highest,
} as const;

/** Checks every topology that any node learns. */
class TopologyHistory {
  readonly violations: string[] = [];
  readonly #digests = new Map<string, string>();
  readonly #clusters = new Set<string>();
  newest: Topology | undefined;
  /**
   * True once at least half the members, or a majority of the join list, lacked their hard state at
   * the same time. Consensus may then stall, or a second cluster may bootstrap.
   */
  quorumLost = false;

  /** Topology changes learned, counted once per node. */
  acked = 0;

  record(id: string, topology: Topology, before: Topology | undefined): void {
    this.acked++;
    const { cluster, version } = topology;
    const digest = topologyDigest(topology);
    const known = this.#digests.get(`${cluster}/${version}`) ?? digest;
    if (known !== digest) this.violations.push(`two topologies have version ${version}`);
    this.#digests.set(`${cluster}/${version}`, digest);
    this.#clusters.add(cluster);
    if (this.#clusters.size > 1 && !this.quorumLost) this.violations.push('two clusters');
    if (before?.cluster === cluster && before.version >= version) {
      this.violations.push(`${id} went back to topology version ${version}`);
    }
    if (topology.target.members.every(({ demoted }) => demoted)) {
      this.violations.push(`every member is demoted in topology version ${version}`);
    }
    const { newest } = this;
    const later = newest?.cluster !== cluster || newest.version < version;
    if (later) this.newest = topology;
  }
}

class ConsensusScenario {
  readonly #world: World;
  readonly #history = new TopologyHistory();
  /** RPC load that shares the transport with consensus. */
  readonly #echoes = new EchoWorkload();
  readonly #services = new Map<Host, MetadataService>();
  readonly #instanceIds = new Map<Host, string>();
  /** Hosts that lost their hard state and have not been readmitted. */
  readonly #wiped = new Set<Host>();
  /** The highest topology version that the last wiped host may have voted on. */
  #votedFor = 0;
  readonly #join: string[];
  readonly #seed: number;

  constructor(seed: number) {
    this.#seed = seed;
    this.#world = new World(seed);
    const count = 3 + this.#world.random.below(5);
    const hosts = this.#world.addHosts(count);
    this.#join = hosts.map(addressOf);
  }

  get #hosts(): Host[] {
    return [...this.#world.hosts.values()];
  }

  #start(host: Host): void {
    host.start(() => {
      const node = createMemberNode(host, { join: this.#join });
      const { gossip } = node;
      const others = this.#hosts.filter((other) => other !== host).map(({ id }) => id);
      this.#echoes.attach(host, node, () => others);
      const list = this.#join.map((address) => `@${address}`);
      const cluster = Buffer.from(host.random.bytes(8)).toString('hex');
      const strategy = this.#seed % 2 === 0 ? 'primary-replica' : 'multi-master';
      const bootstrap = createBootstrap(list, `@${addressOf(host)}`, cluster, {
        ...SETTINGS,
        strategy,
      });
      const { clock, timers, random } = host;
      let known: Topology | undefined;
      const controller = new Controller({
        gossip,
        bootstrap,
        clock,
        timers,
        random,
        store: hardStateStoreOf(host),
        policy: { replaceAfterMs: REPLACE_AFTER_MS },
        onTopology: (topology) => {
          this.#history.record(host.id, topology, known);
          known = topology;
          this.#wiped.delete(host);
          if (topology.version === this.#votedFor) this.#checkQuorumLoss();
        },
        onRejected: () => undefined,
        onFailure: (error) => this.#history.violations.push(`${host.id}: ${error.message}`),
      });
      controller.start();
      restoreWhenDemoted(host, controller);
      this.#services.set(host, controller.metadata);
      this.#instanceIds.set(host, controller.metadata.self.instanceId);
      gossip.start();
      return {
        stop: () => {
          controller.stop();
          gossip.stop();
        },
      };
    });
  }

  /** Tracks wiped hosts: consensus cannot progress once a majority has lost its hard state. */
  #onCrash(host: Host, wiped: boolean): void {
    this.#services.delete(host);
    if (!wiped) return;
    this.#instanceIds.delete(host);
    this.#wiped.add(host);
    this.#votedFor = (this.#history.newest?.version ?? 0) + 1;
    this.#checkQuorumLoss();
  }

  #checkQuorumLoss(): void {
    const members = this.#history.newest?.target.members ?? [];
    const instanceIds = new Set(this.#instanceIds.values());
    const intact = members.filter(({ instanceId }) => instanceIds.has(instanceId)).length;
    const mayBootstrap = 2 * this.#wiped.size > this.#join.length;
    if (mayBootstrap || 2 * intact <= members.length) this.#history.quorumLost = true;
  }

  #proposeRepeatedly(): void {
    const { random, scheduler, nowMs } = this.#world;
    const services = [...this.#services.values()];
    const id = this.#hosts[random.below(this.#hosts.length)]?.id ?? '';
    const weight = 1 + random.below(4);
    services[random.below(services.length)]?.propose({ kind: 'setWeight', id, weight });
    if (nowMs < BOOTSTRAP_MS + FAULT_PHASE_MS)
      scheduler.at(nowMs + PROPOSAL_INTERVAL_MS, () => this.#proposeRepeatedly());
  }

  run(): Report {
    const world = this.#world;
    for (const host of this.#hosts) {
      world.scheduler.at(world.random.fraction() * 5_000, () => this.#start(host));
    }
    world.run(BOOTSTRAP_MS);
    this.#checkAgreement('founding');
    const injector = new FaultInjector({
      world,
      random: seededRandom(this.#seed ^ 0x2545f491),
      hosts: this.#hosts,
      maxDown: Math.floor((this.#hosts.length - 1) / 2),
      restart: (host) => this.#start(host),
      onCrash: (host, wiped) => this.#onCrash(host, wiped),
    });
    injector.start();
    this.#proposeRepeatedly();
    world.run(FAULT_PHASE_MS);
    injector.stop();
    world.run(HEALING_MS);
    if (!this.#history.quorumLost) this.#checkAgreement('healing');
    return reportOn(
      world,
      { acked: this.#history.acked + this.#echoes.acked, faultsFired: injector.fired },
      [...this.#history.violations, ...this.#echoes.violations],
    );
  }

  /** Checks that all nodes are members of the same topology. */
  #checkAgreement(when: string): void {
    const digests = new Set<string>();
    for (const [host, { topology, isMember }] of this.#services) {
      if (!isMember) this.#history.violations.push(`after ${when}, ${host.id} is not a member`);
      if (topology !== undefined) digests.add(topologyDigest(topology));
    }
    if (digests.size !== 1) {
      this.#history.violations.push(`after ${when}, there are ${digests.size} topologies`);
    }
  }
}

export function runConsensus(seed: number): Report {
  return new ConsensusScenario(seed).run();
}
