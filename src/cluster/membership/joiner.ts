/**
 * Getting in, and back in. Each endpoint of the list to join that is neither this node nor a
 * present member is asked for its state, again and again: so nodes find each other in whatever
 * order they start. Members that are dead are pinged now and then, so that two halves of a cluster
 * that was cut find each other again without a list, too.
 */

import type { Random } from '../../base/random.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Discovery } from '../discovery/discovery.js';
import { LINK_TOPICS, type Links } from '../transport/rpc.js';
import type { Exchange } from './exchange.js';
import { endpointOfMember, type Member, type Seed } from './member.js';
import type { Roster } from './roster.js';

/** How often the list is gone through, in milliseconds. */
export const JOIN_EVERY_MS = 1_000;
/** After so many rounds without success an endpoint is asked every `PATIENT_ROUNDS` only. */
const EAGER_ROUNDS = 30;
const PATIENT_ROUNDS = 10;
/** How long one attempt takes, in milliseconds. */
const ATTEMPT_MS = 3_000;

/** What a joiner works with. */
export interface JoinerDeps {
  readonly discovery: Discovery;
  readonly roster: Roster;
  readonly links: Links;
  readonly timers: Timers;
  readonly random: Random;
  readonly exchange: Exchange;
  /** Pings a member that is dead as far as is known. */
  readonly knock: (member: Member) => void;
  /** Whether what is sent there comes back: a machine may call itself by an address of its own. */
  readonly isOwn: (endpoint: string) => boolean;
}

interface Attempt {
  rounds: number;
  open: boolean;
  id: string | undefined;
}

/** Asks who is on the list, and knocks at the dead. */
export class Joiner {
  readonly #deps: JoinerDeps;
  readonly #attempts = new Map<string, Attempt>();
  readonly #own = new Set<string>();
  #timer: Timer | undefined;

  constructor(deps: JoinerDeps) {
    this.#deps = deps;
    this.#own.add(endpointOfMember(deps.roster.self));
  }

  /** Begins at once. */
  start(): void {
    const { timers, discovery } = this.#deps;
    discovery.start();
    this.#timer = timers.every(JOIN_EVERY_MS, () => this.#round());
    timers.soon(() => this.#round());
  }

  /** Ends. */
  stop(): void {
    this.#timer?.cancel();
    this.#deps.discovery.stop();
  }

  /** The list to join, and who answered. */
  seeds(): Seed[] {
    return this.#deps.discovery.places().map(({ address, endpoints }) => {
      const self = this.#isOwn(endpoints);
      const id = self ? this.#deps.roster.self.id : this.#idAt(endpoints);
      return { address, id, endpoints, self };
    });
  }

  /**
   * Whether all that can be reached there is this node. A machine may have addresses of both
   * families, of which it gossips on one.
   */
  #isOwn(endpoints: readonly string[]): boolean {
    const isV6 = (endpoint: string): boolean => endpoint.startsWith('[');
    const family = isV6(endpointOfMember(this.#deps.roster.self));
    const reachable = endpoints.filter((endpoint) => isV6(endpoint) === family);
    return reachable.length > 0 && reachable.every((endpoint) => this.#own.has(endpoint));
  }

  #idAt(endpoints: readonly string[]): string | undefined {
    for (const endpoint of endpoints) {
      const id = this.#memberAt(endpoint)?.id ?? this.#attempts.get(endpoint)?.id;
      if (id !== undefined) return id;
    }
    return undefined;
  }

  #memberAt(endpoint: string): Member | undefined {
    return this.#deps.roster.others().find((member) => endpointOfMember(member) === endpoint);
  }

  #round(): void {
    this.#knock();
    for (const { endpoints } of this.#deps.discovery.places()) {
      for (const endpoint of endpoints) this.#consider(endpoint);
    }
  }

  #consider(endpoint: string): void {
    if (this.#own.has(endpoint)) return;
    const attempt = this.#attempts.get(endpoint) ?? { rounds: 0, open: false, id: undefined };
    this.#attempts.set(endpoint, attempt);
    const member = this.#memberAt(endpoint);
    if (member !== undefined) {
      attempt.rounds = 0;
      attempt.id = member.id;
      return;
    }
    attempt.rounds++;
    const due = attempt.rounds <= EAGER_ROUNDS || attempt.rounds % PATIENT_ROUNDS === 0;
    if (!due || attempt.open) return;
    if (this.#deps.isOwn(endpoint)) this.#own.add(endpoint);
    else this.#ask(endpoint, attempt);
  }

  #ask(endpoint: string, attempt: Attempt): void {
    const { links, exchange } = this.#deps;
    attempt.open = true;
    links.request(`@${endpoint}`, LINK_TOPICS.members, exchange.state(), ATTEMPT_MS, (response) => {
      attempt.open = false;
      if (response !== undefined) attempt.id = exchange.learn(response)?.id;
    });
  }

  #knock(): void {
    const { roster, random, knock } = this.#deps;
    const dead = roster.all().filter(({ state }) => state === 'dead');
    const member = dead[random.below(Math.max(1, dead.length))];
    if (member !== undefined) knock(member);
  }
}
