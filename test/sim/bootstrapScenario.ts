/**
 * The `bootstrap` scenario: nodes with `--bootstrap-expect N`, which find each other through one
 * DNS name or through a provider. Each node has its own listing, which lags and is empty at first.
 * A node that restarts gets another address, often one that another node had. The cases are:
 *
 *   few     fewer than 2N nodes, under all faults except lost state, most of them during a vote
 *   wiped   the same, and nodes lose their state during a vote
 *   many    2N nodes or more start at once, on a lossy network
 *   grown   N or more nodes start at once beside a cluster, and are later cut off from it
 *
 * Invariants: only one cluster ever exists, and it starts with at least N members. After healing,
 * all nodes are its members, also after all have restarted with other addresses.
 */
import { seededRandom } from '../../src/base/random.js';
import { decodeHardState } from '../../src/cluster/metadata/hardState.js';
import type { HardStateStore } from '../../src/cluster/metadata/metadataService.js';
import type { Topology } from '../../src/topology/topology.js';
import { type Fault, FaultInjector } from './faults.js';
import type { Host } from './host.js';
import { addressOf, GOSSIP_PORT } from './memberNode.js';
import { hardStateStoreOf, type MetadataNode, startMetadataNode } from './metadataNode.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const CASES = ['few', 'wiped', 'many', 'grown'] as const;
const NETWORK_FAULTS: readonly Fault[] = ['loss', 'duplication', 'clogging'];
const ALL_FAULTS: readonly Fault[] = [...NETWORK_FAULTS, 'oneWay', 'partition', 'pause', 'crash'];
const FAULT_PHASE_MS = 60_000;
const HEALING_MS = 90_000;
/** A listing is complete this long after a change, in time for a node's second lookup. */
const LISTING_LAG_MS = 4_000;
const VOTE_FAULTS_MAX = 3;
/** Longer than a Paxos round and the delivery of its result. */
const ROUND_MAX_MS = 5_000;

class BootstrapScenario {
  readonly #seed: number;
  readonly #case: (typeof CASES)[number];
  readonly #world: World;
  readonly #expect: number;
  readonly #usesDns: boolean;
  readonly #nodes = new Map<Host, MetadataNode>();
  /** The addresses that discovery currently returns to each host. */
  readonly #listings = new Map<Host, string[]>();
  readonly #violations = new Set<string>();
  /** The latest topology of each cluster. */
  readonly #clusters = new Map<string, Topology>();
  /** When each instance id was erased. */
  readonly #wipedMs = new Map<string, number>();
  #voteFaults = 0;
  #mayFailVotes = false;

  constructor(seed: number) {
    this.#seed = seed;
    this.#case = CASES[seed % CASES.length] ?? 'few';
    this.#world = new World(seed);
    const { random } = this.#world;
    this.#expect = (this.#case === 'few' || this.#case === 'wiped' ? 2 : 1) + random.below(3);
    this.#usesDns = random.below(2) === 0;
  }

  get #hosts(): Host[] {
    return [...this.#world.hosts.values()];
  }

  #addHosts(count: number): Host[] {
    return this.#world.addHosts(count);
  }

  #within(maxMs: number, task: () => void): void {
    const { scheduler, random, nowMs } = this.#world;
    scheduler.at(nowMs + random.fraction() * maxMs, task);
  }

  /** Brings each entry of each listing up to date after a delay of its own. */
  #updateListings(): void {
    const entryOf = (host: Host): string => (this.#usesDns ? host.address : addressOf(host));
    for (const listing of this.#listings.values()) {
      for (const host of this.#hosts) {
        this.#within(LISTING_LAG_MS, () => {
          const current = this.#hosts.filter(({ running }) => running).map(entryOf);
          const kept = current.filter((one) => listing.includes(one) || one === entryOf(host));
          listing.splice(0, listing.length, ...kept);
        });
      }
    }
  }

  #start(host: Host): void {
    if (host.running) return;
    const { random } = this.#world;
    if (this.#nodes.has(host)) {
      const pool = Array.from({ length: this.#hosts.length + 2 }, (_, n) => `10.0.0.${n + 1}`);
      const free = pool.filter((one) => !this.#hosts.some(({ address }) => address === one));
      host.address = free[random.below(free.length)] ?? host.address;
    }
    // Some listings are partial at first, so that nodes find each other in small groups.
    const known = this.#hosts.filter((other) => other === host || random.below(4) === 0);
    const entries = known.map((other) => (this.#usesDns ? other.address : addressOf(other)));
    const listing = random.below(3) === 0 ? [] : entries;
    this.#listings.set(host, listing);
    const node = startMetadataNode(host, {
      ...(this.#usesDns
        ? { join: [`orlop:${GOSSIP_PORT}`], names: { orlop: listing } }
        : { join: listing, hasDynamicSeeds: true }),
      expect: this.#expect,
      store: this.#storeOf(host),
    });
    this.#nodes.set(host, node);
    this.#updateListings();
  }

  /** Sees every topology that a node saves, and every vote. */
  #storeOf(host: Host): HardStateStore {
    const store = hardStateStoreOf(host);
    const save: HardStateStore['save'] = (bytes, done) => {
      const { current, acceptor } = decodeHardState(bytes);
      store.save(bytes, (error) => {
        if (current !== undefined) this.#record(current);
        const isDeciding = current === undefined ? acceptor.accepted : current.version === 1;
        // Before `done`, so that the node may fail to tell others what it has saved.
        if (isDeciding) this.#failVote(host, current === undefined ? 0.2 : 0.8);
        done(error);
      });
    };
    return { load: store.load, save };
  }

  #record(topology: Topology): void {
    const { cluster, version, target } = topology;
    if (!this.#clusters.has(cluster) && this.#wasLostBy(topology, this.#world.nowMs - ROUND_MAX_MS))
      this.#violations.add('a cluster started with members that had long lost their state');
    if (version === 1 && target.members.length < this.#expect)
      this.#violations.add(`a cluster started with ${target.members.length} members`);
    if (version > (this.#clusters.get(cluster)?.version ?? 0))
      this.#clusters.set(cluster, topology);
    if (this.#clusters.size > 1 && !this.#hasLostMajority) this.#violations.add('two clusters');
  }

  /** Whether a cluster lost the state of half of its members, which ends all guarantees. */
  get #hasLostMajority(): boolean {
    return [...this.#clusters.values()].some((one) => this.#wasLostBy(one, this.#world.nowMs));
  }

  #wasLostBy({ target: { members } }: Topology, timeMs: number): boolean {
    const wipedMs = members.map(({ instanceId }) => this.#wipedMs.get(instanceId) ?? Infinity);
    return 2 * wipedMs.filter((atMs) => atMs <= timeMs).length >= members.length;
  }

  /** A vote takes milliseconds, so faults at random times would rarely hit one. */
  #failVote(host: Host, probability: number): void {
    const { random } = this.#world;
    if (!this.#mayFailVotes || this.#voteFaults >= VOTE_FAULTS_MAX) return;
    if (random.fraction() >= probability) return;
    this.#voteFaults++;
    if (this.#case === 'few' && random.below(2) === 0) {
      this.#isolate([host]);
      return;
    }
    const isWipe = this.#case === 'wiped';
    const others = this.#hosts.filter((other) => other !== host && random.below(3) > 0);
    for (const victim of isWipe ? others : [host]) {
      const node = this.#nodes.get(victim);
      if (node === undefined || !victim.running) continue;
      if (isWipe) this.#wipedMs.set(node.controller.metadata.self.instanceId, this.#world.nowMs);
      victim.crash(isWipe);
      this.#within(isWipe ? 2_000 : 40_000, () => this.#start(victim));
    }
  }

  #isolate(inside: readonly Host[]): void {
    const outside = this.#hosts.filter((host) => !inside.includes(host));
    for (const here of inside) for (const there of outside) this.#world.cut(here, there);
  }

  /** The old nodes cannot admit the new ones, which see them and then lose sight of them. */
  #grow(): void {
    const world = this.#world;
    const old = this.#addHosts(this.#expect);
    for (const host of old) this.#start(host);
    this.#awaitAgreement('the first start');
    const isCutOff = world.random.below(2) === 0;
    if (isCutOff) for (const host of old.slice(1)) host.crash(false);
    const added = this.#addHosts(this.#expect + world.random.below(3));
    for (const host of added) this.#start(host);
    if (isCutOff) world.scheduler.at(world.nowMs + 15_000, () => this.#isolate(old));
  }

  #startNodes(): void {
    const { random } = this.#world;
    const expect = this.#expect;
    if (this.#case === 'grown') this.#grow();
    else if (this.#case === 'many') {
      for (const host of this.#addHosts(2 * expect + random.below(3))) this.#start(host);
    } else {
      const spreadMs = random.below(2) * 20_000;
      const hosts = this.#addHosts(expect + random.below(this.#case === 'few' ? expect : 1));
      for (const host of hosts) this.#within(spreadMs, () => this.#start(host));
      this.#mayFailVotes = true;
    }
  }

  /** Runs until all nodes are members of one topology, which has their current addresses. */
  #awaitAgreement(when: string): void {
    const hasAgreed = (host: Host): boolean => {
      const { topology, isMember } = this.#nodes.get(host)?.controller.metadata ?? {};
      const addresses = topology?.target.members.map((member) => member.host) ?? [];
      return isMember === true && this.#hosts.every(({ address }) => addresses.includes(address));
    };
    for (let elapsedMs = 0; !this.#hosts.every(hasAgreed); elapsedMs += 1_000) {
      if (this.#hasLostMajority) return;
      if (elapsedMs >= HEALING_MS) {
        const reasons = [...this.#nodes.values()].map(({ controller }) => controller.waitReason);
        this.#violations.add(`no agreement after ${when}: ${[...new Set(reasons)].join(' | ')}`);
        return;
      }
      this.#world.run(1_000);
    }
  }

  run(): Report {
    const world = this.#world;
    this.#startNodes();
    const injector = new FaultInjector({
      world,
      random: seededRandom(this.#seed ^ 0x2545f491),
      hosts: this.#hosts,
      maxDown: this.#hosts.length,
      kinds: this.#case === 'few' ? ALL_FAULTS : NETWORK_FAULTS,
      restart: (host) => this.#start(host),
      onCrash: () => undefined,
    });
    injector.start();
    world.run(FAULT_PHASE_MS);
    this.#mayFailVotes = false;
    injector.stop();
    this.#awaitAgreement('healing');
    for (const host of this.#hosts) host.crash(false);
    for (const host of this.#hosts) this.#start(host);
    this.#awaitAgreement('a restart with other addresses');
    // A small cluster sends too few datagrams for every rare fault to fire.
    const fired = Object.entries({ ...injector.fired, vote: this.#voteFaults });
    return reportOn(
      world,
      {
        acked: 0,
        isScripted: true,
        faultsFired: Object.fromEntries(fired.filter(([, times]) => times > 0)),
      },
      [...this.#violations].map((text) => `${this.#case}, N ${this.#expect}: ${text}`),
    );
  }
}

export function runBootstrap(seed: number): Report {
  return new BootstrapScenario(seed).run();
}
