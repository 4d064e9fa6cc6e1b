/**
 * The `membership` scenario. 3 to 7 nodes form a cluster and must keep the invariants under random
 * faults. After healing, their member lists must converge and stay stable.
 */
import { seededRandom } from '../../src/base/random.js';
import {
  type GossipMember,
  isPresent,
  type MemberState,
} from '../../src/cluster/membership/member.js';
import { EchoWorkload } from './echoWorkload.js';
import { FaultInjector } from './faults.js';
import type { Host } from './host.js';
import { addressOf, createMemberNode, type MemberNode } from './memberNode.js';
import { ReplayAttacker } from './replayAttacker.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const BOOTSTRAP_MS = 20_000;
/** The share of seeds that use encryption, which dominates their run time. */
const ENCRYPTED_SHARE = 0.3;
const FAULT_PHASE_MS = 90_000;
/** Time allowed for convergence after the faults stop. */
const HEALING_MS = 45_000;
const QUIET_MS = 30_000;
/** Time allowed for all nodes to detect a death. */
const DETECTION_MS = 10_000;

/** Checks every change to a node's member list. */
class MemberListChecker {
  readonly violations: string[] = [];
  /** Number of member list changes on all nodes. */
  changes = 0;
  readonly #highest = new Map<string, number>();
  readonly #left = new Set<string>();

  /** Records that the process with this boot id left gracefully. */
  recordLeave(bootId: string): void {
    this.#left.add(bootId);
  }

  attach({ gossip, bootId }: MemberNode): void {
    gossip.onChange((member, before) => this.#onChange(gossip.self, bootId, member, before));
  }

  #onChange(
    self: GossipMember,
    bootId: string,
    member: GossipMember,
    _before: MemberState | undefined,
  ): void {
    this.changes++;
    if (member.id === self.id && (member.state === 'dead' || member.state === 'suspect')) {
      this.violations.push(`${self.id} considers itself ${member.state}`);
    }
    const key = `${bootId}/${member.id}`;
    const highest = this.#highest.get(key) ?? 0;
    if (member.incarnation < highest) {
      this.violations.push(`${self.id} went back to an earlier incarnation of ${member.id}`);
    }
    this.#highest.set(key, Math.max(highest, member.incarnation));
    if (this.#left.has(member.bootId) && member.state === 'dead') {
      this.violations.push(`${self.id} declared ${member.id} dead, but it left gracefully`);
    }
  }
}

class MembershipScenario {
  readonly #world: World;
  readonly #checker = new MemberListChecker();
  readonly #echoes = new EchoWorkload();
  readonly #nodes = new Map<Host, MemberNode>();
  readonly #key: Uint8Array | undefined;
  readonly #join: string[];
  /** In half the seeds the join list expires, and nodes must reconnect without it. */
  readonly #joinForMs: number | undefined;
  readonly #seed: number;
  readonly #replayer: ReplayAttacker | undefined;

  constructor(seed: number) {
    this.#seed = seed;
    this.#world = new World(seed);
    const { random } = this.#world;
    const count = 3 + random.below(5);
    const hosts = this.#world.addHosts(count);
    this.#key = random.fraction() < ENCRYPTED_SHARE ? random.bytes(32) : undefined;
    const seeds = 1 + random.below(count);
    this.#join = hosts.slice(0, seeds).map(addressOf);
    this.#joinForMs = random.fraction() < 0.5 ? BOOTSTRAP_MS : undefined;
    if (this.#key !== undefined) this.#replayer = new ReplayAttacker(this.#world, seed);
  }

  get #hosts(): Host[] {
    return [...this.#world.hosts.values()];
  }

  #start(host: Host): void {
    host.start(() => {
      const endMs = this.#world.nowMs + (this.#joinForMs ?? Number.POSITIVE_INFINITY);
      // Nodes that have not met since they started need the join list to find each other.
      const hasJoinList = (): boolean =>
        this.#world.nowMs < endMs || this.#hosts.some(({ id }) => !node.gossip.member(id));
      const node = createMemberNode(host, { join: this.#join, hasJoinList, key: this.#key });
      this.#checker.attach(node);
      const others = this.#hosts.filter((other) => other !== host).map(({ id }) => id);
      this.#echoes.attach(host, node, () => others);
      this.#nodes.set(host, node);
      this.#replayer?.attach(host, node);
      node.gossip.start();
      return node;
    });
  }

  run(): Report {
    const world = this.#world;
    for (const host of this.#hosts) {
      world.scheduler.at(world.random.fraction() * 5_000, () => this.#start(host));
    }
    world.run(BOOTSTRAP_MS);
    const injector = this.#createInjector();
    injector.start();
    this.#replayer?.start();
    world.run(FAULT_PHASE_MS);
    injector.stop();
    this.#replayer?.stop();
    world.run(HEALING_MS);
    this.#checkAgreement();
    this.#checkStable();
    this.#checkLeaving();
    this.#checkDeath();
    return this.#report(injector);
  }

  #createInjector(): FaultInjector {
    return new FaultInjector({
      world: this.#world,
      random: seededRandom(this.#seed ^ 0x165667b1),
      hosts: this.#hosts,
      maxDown: Math.floor((this.#hosts.length - 1) / 2),
      restart: (host) => this.#start(host),
      onCrash: (host) => this.#nodes.delete(host),
    });
  }

  /** Checks that all nodes see each other alive, with the current boot id and incarnation. */
  #checkAgreement(): void {
    for (const [host, { gossip }] of this.#nodes) {
      for (const [other, { gossip: theirs }] of this.#nodes) {
        const seen = gossip.member(other.id);
        const { bootId, incarnation } = theirs.self;
        if (seen?.state === 'alive' && seen.bootId === bootId && seen.incarnation === incarnation) {
          continue;
        }
        const description = seen === undefined ? 'unknown' : `${seen.state} at ${seen.incarnation}`;
        this.#checker.violations.push(`after healing, ${other.id} is ${description} to ${host.id}`);
      }
    }
  }

  /** Checks that no member list changes while there are no faults. */
  #checkStable(): void {
    const before = this.#checker.changes;
    this.#world.run(QUIET_MS);
    const changes = this.#checker.changes - before;
    if (changes > 0)
      this.#checker.violations.push(`${changes} member list changes without any fault`);
  }

  /** Checks that all nodes see a graceful leave as `left`, not as `dead`. */
  #checkLeaving(): void {
    const [first] = this.#nodes;
    if (first === undefined) return;
    const [host, { gossip, bootId }] = first;
    this.#checker.recordLeave(bootId);
    gossip.leave(() => {
      this.#nodes.delete(host);
      host.crash(false);
    });
    this.#world.run(10_000);
    for (const [other, node] of this.#nodes) {
      const seen = node.gossip.member(host.id);
      if (seen === undefined || isPresent(seen) || seen.state === 'dead') {
        this.#checker.violations.push(`${host.id} left, and is ${seen?.state} to ${other.id}`);
      }
    }
  }

  /** Checks that all nodes declare a killed node dead in time. */
  #checkDeath(): void {
    const [first] = this.#nodes;
    if (first === undefined) return;
    const [host] = first;
    this.#nodes.delete(host);
    host.crash(false);
    this.#world.run(DETECTION_MS);
    for (const [other, { gossip }] of this.#nodes) {
      const state = gossip.member(host.id)?.state;
      if (state === 'dead') continue;
      this.#checker.violations.push(`${host.id} was killed, and is ${state} to ${other.id}`);
    }
  }

  #report({ fired }: FaultInjector): Report {
    const world = this.#world;
    const violations = [
      ...this.#checker.violations,
      ...this.#echoes.violations,
      ...(this.#replayer?.violations ?? []),
    ];
    const replayed = this.#replayer === undefined ? {} : { replay: this.#replayer.sent };
    return reportOn(
      world,
      { acked: this.#echoes.acked, faultsFired: { ...fired, ...replayed } },
      violations,
    );
  }
}

export function runMembership(seed: number): Report {
  return new MembershipScenario(seed).run();
}
