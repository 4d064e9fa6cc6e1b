/**
 * Seeded fault injection. Each seed enables a random subset of the fault kinds (swarm testing,
 * Groce et al. 2012): states that are rare when all faults mix are common in some subsets.
 */
import type { Random } from '../../src/base/random.js';
import type { Host } from './host.js';
import type { World } from './world.js';

export const FAULTS = [
  'loss',
  'duplication',
  'clogging',
  'oneWay',
  'partition',
  'pause',
  'skew',
  'crash',
  'wipe',
] as const;
export type Fault = (typeof FAULTS)[number];

/** How often each enabled kind of fault fired. */
export type FaultCounts = Partial<Record<Fault, number>>;

export interface FaultInjectorDeps {
  readonly world: World;
  readonly random: Random;
  /** The hosts that faults may target. */
  readonly hosts: readonly Host[];
  /** Maximum number of hosts that are crashed at the same time. */
  readonly maxDown: number;
  /** Restarts a crashed host. */
  readonly restart: (host: Host) => void;
  /** The kinds that may be enabled. Defaults to all. */
  readonly kinds?: readonly Fault[];
  /** Maximum downtime after a crash, in milliseconds. Defaults to 25 s. */
  readonly downMaxMs?: number;
  /** Whether a host may be wiped now. Defaults to always. */
  readonly mayWipe?: () => boolean;
  /** Called after a host's clock is skewed. */
  readonly onSkew?: (host: Host) => void;
  /** Called just before a host crashes. */
  readonly onCrash: (host: Host, wiped: boolean) => void;
}

/** Probability that a kind of fault is enabled. */
const ENABLE_PROBABILITY = 0.6;
/** Maximum clock skew, in milliseconds. */
const SKEW_MAX_MS = 288_000;
const PAUSE_MAX_MS = 20_000;
const DOWN_MAX_MS = 25_000;
const CUT_MAX_MS = 60_000;
/** Mean time between faults, in milliseconds. */
const FAULT_INTERVAL_MS = 6_000;
/** Delay before retrying a first fault that could not be injected, in milliseconds. */
const RETRY_MS = 1_000;

/** These faults last for the whole fault phase, and the network counts them. */
const CONTINUOUS_FAULTS: readonly Fault[] = ['loss', 'duplication', 'clogging'];

/** Injects random faults between `start()` and `stop()`. */
export class FaultInjector {
  readonly fired: FaultCounts = {};
  readonly #deps: FaultInjectorDeps;
  readonly #enabled: readonly Fault[];
  readonly #down = new Set<Host>();
  #stopped = false;

  constructor(deps: FaultInjectorDeps) {
    this.#deps = deps;
    const { random } = deps;
    const enabled = (deps.kinds ?? FAULTS).filter(() => random.fraction() < ENABLE_PROBABILITY);
    this.#enabled = enabled.length === 0 ? ['loss'] : enabled;
    for (const fault of this.#enabled) this.fired[fault] = 0;
  }

  start(): void {
    this.#degradeNetwork();
    const discrete = this.#enabled.filter((fault) => !CONTINUOUS_FAULTS.includes(fault));
    // Each kind fires at least once, and after that at random.
    for (const fault of discrete) this.#scheduleFirst(this.#deps.random.fraction() * 20_000, fault);
    if (discrete.length > 0) this.#scheduleNext(discrete);
  }

  #degradeNetwork(): void {
    const { world, random } = this.#deps;
    const rateOf = (fault: Fault, max: number): number =>
      this.#enabled.includes(fault) ? max * (0.05 + 0.95 * random.fraction()) : 0;
    world.network.conditions = {
      loss: rateOf('loss', 0.3),
      duplication: rateOf('duplication', 0.3),
      delayMs: 0.1 + random.fraction() * 5,
      jitterMs: 0.1 + random.fraction() * 20,
      clogging: rateOf('clogging', 0.05),
      clogMs: 2_000,
    };
  }

  #scheduleNext(discrete: readonly Fault[]): void {
    const { world, random } = this.#deps;
    const delayMs = -FAULT_INTERVAL_MS * Math.log(1 - random.fraction());
    world.scheduler.at(world.nowMs + delayMs, () => {
      if (this.#stopped) return;
      this.#inject(discrete[random.below(discrete.length)] as Fault);
      this.#scheduleNext(discrete);
    });
  }

  #scheduleFirst(delayMs: number, fault: Fault): void {
    const { world } = this.#deps;
    world.scheduler.at(world.nowMs + delayMs, () => {
      if (!this.#stopped && !this.#inject(fault)) this.#scheduleFirst(RETRY_MS, fault);
    });
  }

  /** Injects a fault on a random host. Returns false if that was not possible. */
  #inject(fault: Fault): boolean {
    const { hosts, random } = this.#deps;
    const host = hosts[random.below(hosts.length)] as Host;
    const injected = this.#injectOn(fault, host);
    if (injected) this.fired[fault] = (this.fired[fault] ?? 0) + 1;
    return injected;
  }

  #injectOn(fault: Fault, host: Host): boolean {
    const { random } = this.#deps;
    switch (fault) {
      case 'oneWay':
        return this.#cut(host, false);
      case 'partition':
        return this.#cut(host, true);
      case 'pause':
        host.pause(random.fraction() ** 2 * PAUSE_MAX_MS);
        return host.running;
      case 'skew':
        host.skewMs = (2 * random.fraction() - 1) * SKEW_MAX_MS;
        this.#deps.onSkew?.(host);
        return true;
      case 'crash':
        return this.#crash(host, false);
      case 'wipe':
        return this.#crash(host, true);
      default:
        return false;
    }
  }

  #crash(host: Host, wiped: boolean): boolean {
    const { world, random, maxDown, restart, onCrash, downMaxMs = DOWN_MAX_MS } = this.#deps;
    if (!host.running || this.#down.size >= maxDown) return false;
    if (wiped && this.#deps.mayWipe?.() === false) return false;
    onCrash(host, wiped);
    host.crash(wiped);
    this.#down.add(host);
    world.scheduler.at(world.nowMs + random.fraction() * downMaxMs, () => {
      this.#down.delete(host);
      if (!host.running) restart(host);
    });
    return true;
  }

  /** Partitions a random subset of the hosts from the rest, in one or both directions. */
  #cut(first: Host, both: boolean): boolean {
    const { world, hosts, random } = this.#deps;
    const inside = hosts.filter((host) => host === first || random.fraction() < 0.3);
    const outside = hosts.filter((host) => !inside.includes(host));
    if (outside.length === 0) return false;
    for (const here of inside) {
      for (const there of outside) {
        world.network.cut(endpointAt(here), endpointAt(there));
        if (both) world.network.cut(endpointAt(there), endpointAt(here));
      }
    }
    world.scheduler.at(world.nowMs + random.fraction() * CUT_MAX_MS, () => world.network.heal());
    return true;
  }

  /** Heals the network, and resumes or restarts every host. Clocks stay skewed. */
  stop(): void {
    const { world, hosts, restart } = this.#deps;
    this.#stopped = true;
    const { lost, duplicated, clogged } = world.network.stats;
    const counts: readonly [Fault, number][] = [
      ['loss', lost],
      ['duplication', duplicated],
      ['clogging', clogged],
    ];
    for (const [fault, count] of counts)
      if (this.#enabled.includes(fault)) this.fired[fault] = count;
    world.network.heal();
    world.network.conditions = {
      loss: 0,
      duplication: 0,
      clogging: 0,
      clogMs: 0,
      delayMs: 0.2,
      jitterMs: 0.5,
    };
    for (const host of hosts) {
      host.resume();
      if (!host.running) restart(host);
    }
  }
}

/** Partitions are between endpoints, and all simulated nodes use the same gossip port. */
function endpointAt({ address }: Host): string {
  return `${address}:7701`;
}
