import { setImmediate } from 'node:timers/promises';
import { type Random, seededRandom } from '../../src/base/random.js';
import { Host } from './host.js';
import { DEFAULT_PROFILE, type HostProfile } from './hostProfile.js';
import { addressOf } from './memberNode.js';
import { Network } from './network.js';
import { Scheduler } from './scheduler.js';
import { Trace } from './trace.js';

/** The longest that a cluster may take to become stable. */
export const WAIT_MAX_MS = 60_000;

/**
 * Await this between seeds. Nodes leave wake-ups behind that only the real event loop delivers, and
 * those keep their worlds in memory until then.
 */
export function freeWorlds(): Promise<void> {
  return setImmediate();
}

/** A set of hosts and their network, all derived from one seed. */
export class World {
  readonly scheduler = new Scheduler();
  readonly trace = new Trace();
  readonly network: Network;
  readonly random: Random;
  readonly hosts = new Map<string, Host>();
  readonly seed: number;
  readonly #nextProfile: () => HostProfile;

  constructor(seed: number, nextProfile = () => DEFAULT_PROFILE) {
    this.#nextProfile = nextProfile;
    this.seed = seed;
    this.random = seededRandom(seed);
    this.network = new Network(this.scheduler, seededRandom(seed ^ 0x27d4eb2f), this.trace);
  }

  /** Virtual milliseconds since the start. */
  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  /** Adds a host, named `n1`, `n2` and so on by default. */
  addHost(id = `n${this.hosts.size + 1}`): Host {
    const index = this.hosts.size + 1;
    const seed = Math.imul(this.seed ^ index, 0x2c1b3c6d) ^ Math.imul(index, 0x297a2d39);
    const { scheduler, network } = this;
    const host = new Host({ id, index, scheduler, network, seed, profile: this.#nextProfile() });
    this.hosts.set(id, host);
    return host;
  }

  addHosts(count: number): Host[] {
    return Array.from({ length: count }, () => this.addHost());
  }

  /** Cuts the link between two hosts in both directions, until the network heals. */
  cut(a: Host, b: Host): void {
    this.network.cut(addressOf(a), addressOf(b));
    this.network.cut(addressOf(b), addressOf(a));
  }

  /** Looks up a host. Throws a `RangeError` for an unknown id. */
  host(id: string): Host {
    const host = this.hosts.get(id);
    if (host === undefined) throw new RangeError(`unknown host ${id}`);
    return host;
  }

  /** Advances virtual time by `forMs`. */
  run(forMs: number): void {
    this.scheduler.run(this.scheduler.nowMs + forMs);
  }

  /** Runs in steps until the condition holds. Returns false if it does not within `maxMs`. */
  runUntil(isDone: () => boolean, stepMs = 10, maxMs = WAIT_MAX_MS): boolean {
    for (const endMs = this.nowMs + maxMs; !isDone(); this.run(stepMs))
      if (this.nowMs >= endMs) return false;
    return true;
  }

  /** Like `run`, but lets promises settle after each step, as Redis connections need. */
  async runAsync(forMs: number, stepMs = 1): Promise<void> {
    for (let ms = 0; ms < forMs; ms += stepMs) {
      this.run(stepMs);
      await setImmediate();
    }
  }
}
