/**
 * Joining and rejoining. The node repeatedly tries a push/pull with every seed endpoint that is
 * neither itself nor a live member, so nodes find each other in any start order. It also pings dead
 * members, so a network partition heals even without seeds.
 */

import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { Discovery } from '../discovery/discovery.js';
import type { Channel } from '../transport/channel.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import { endpointOfMember, type GossipMember, isPresent, type Seed } from './member.js';
import type { MemberList } from './memberList.js';
import type { PushPull } from './pushPull.js';

/** Interval between join rounds. */
export const JOIN_INTERVAL_MS = 1_000;
/** After this many failed rounds, an endpoint is tried only every `SLOW_RETRY_ROUNDS`. */
const FAST_RETRY_ROUNDS = 30;
const SLOW_RETRY_ROUNDS = 10;
/** Timeout of one join attempt. */
const ATTEMPT_TIMEOUT_MS = 3_000;

export interface JoinerDeps extends Pick<Runtime, 'timers' | 'random'> {
  readonly discovery: Discovery;
  readonly memberList: MemberList;
  readonly rpc: Rpc;
  readonly pushPull: PushPull;
  /** Pings a member that is considered dead. */
  readonly ping: (member: GossipMember) => void;
  /** Tells whether an endpoint is this node, which may be listed under any of its addresses. */
  readonly channel: Pick<Channel, 'isOwn'>;
}

interface Attempt {
  rounds: number;
  inFlight: boolean;
  id: string | undefined;
}

/** Contacts seeds and dead members periodically. */
export class Joiner {
  readonly #deps: JoinerDeps;
  readonly #attempts = new Map<string, Attempt>();
  readonly #own = new Set<string>();
  #timer: Timer | undefined;

  constructor(deps: JoinerDeps) {
    this.#deps = deps;
    this.#own.add(endpointOfMember(deps.memberList.self));
  }

  /** Starts discovery, with a first join round right away. */
  start(): void {
    const { timers, discovery } = this.#deps;
    discovery.start();
    this.#timer = timers.every(JOIN_INTERVAL_MS, () => this.#round());
    timers.soon(() => this.#round());
  }

  /** Stops joining and discovery. */
  stop(): void {
    this.#timer?.cancel();
    this.#deps.discovery.stop();
  }

  /** The seeds, and the node found at each. */
  seeds(): Seed[] {
    return this.#deps.discovery.seeds().map(({ address, endpoints }) => {
      const self = this.#isAdvertised(address) || this.#isOwn(endpoints);
      const id = self ? this.#deps.memberList.self.id : this.#idAt([address, ...endpoints]);
      return { address, id, endpoints, self };
    });
  }

  /** The seed endpoints at which no live node is known, and the names that do not resolve. */
  silentSeeds(): string[] {
    const isKnown = (endpoint: string): boolean =>
      this.#own.has(endpoint) || this.#isLive(endpoint);
    return this.#deps.discovery.seeds().flatMap(({ address, endpoints }) => {
      if (isKnown(address)) return [];
      return endpoints.length === 0 ? [address] : endpoints.filter((one) => !isKnown(one));
    });
  }

  /** Where to send to an address. Of several endpoints, one with a live member is preferred. */
  endpointAt(address: string): string | undefined {
    const { discovery } = this.#deps;
    const endpoints = discovery.seeds().find((seed) => seed.address === address)?.endpoints ?? [];
    const live = [address, ...endpoints].find((endpoint) => this.#isLive(endpoint));
    return live ?? discovery.endpointAt(address);
  }

  #isLive(endpoint: string): boolean {
    const member = this.#deps.memberList.get(this.#idAt([endpoint]) ?? '');
    return member !== undefined && isPresent(member);
  }

  #isAdvertised(address: string): boolean {
    return address === endpointOfMember(this.#deps.memberList.self);
  }

  /**
   * Whether all endpoints of one IP family are this node. A host may have IPv4 and IPv6 addresses,
   * but listen on only one family.
   */
  #isOwn(endpoints: readonly string[]): boolean {
    return [false, true].some((isV6) => {
      const family = endpoints.filter((endpoint) => endpoint.startsWith('[') === isV6);
      return family.length > 0 && family.every((endpoint) => this.#own.has(endpoint));
    });
  }

  #idAt(endpoints: readonly string[]): string | undefined {
    for (const endpoint of endpoints) {
      const id = this.#memberAt(endpoint)?.id ?? this.#attempts.get(endpoint)?.id;
      if (id !== undefined) return id;
    }
    return undefined;
  }

  #memberAt(endpoint: string): GossipMember | undefined {
    return this.#deps.memberList.others().find((member) => endpointOfMember(member) === endpoint);
  }

  #round(): void {
    this.#pingDeadMember();
    this.#forgetUnlisted();
    for (const { address, endpoints } of this.#deps.discovery.seeds()) {
      // The endpoints of an advertised name need no contact while its member is alive.
      const isKnown = this.#isAdvertised(address) || this.#memberAt(address) !== undefined;
      if (isKnown && !endpoints.includes(address)) continue;
      for (const endpoint of endpoints) this.#joinIfDue(endpoint);
    }
  }

  /** A provider lists ever new addresses, and may reuse one for another node. */
  #forgetUnlisted(): void {
    const listed = new Set(this.#deps.discovery.seeds().flatMap(({ endpoints }) => endpoints));
    for (const endpoint of this.#attempts.keys()) {
      if (!listed.has(endpoint)) this.#attempts.delete(endpoint);
    }
  }

  #joinIfDue(endpoint: string): void {
    if (this.#isAdvertised(endpoint)) return;
    const attempt = this.#attempts.get(endpoint) ?? { rounds: 0, inFlight: false, id: undefined };
    this.#attempts.set(endpoint, attempt);
    const member = this.#memberAt(endpoint);
    if (member !== undefined) {
      this.#own.delete(endpoint);
      attempt.rounds = 0;
      attempt.id = member.id;
      return;
    }
    attempt.rounds++;
    const due = attempt.rounds <= FAST_RETRY_ROUNDS || attempt.rounds % SLOW_RETRY_ROUNDS === 0;
    if (!due || attempt.inFlight) return;
    // Checked each time, because the advertised name may have pointed to an earlier address.
    this.#own.delete(endpoint);
    if (this.#deps.channel.isOwn(endpoint)) this.#own.add(endpoint);
    else this.#join(endpoint, attempt);
  }

  #join(endpoint: string, attempt: Attempt): void {
    const { rpc, pushPull } = this.#deps;
    attempt.inFlight = true;
    const state = pushPull.localState();
    rpc.request(`@${endpoint}`, RPC_TOPICS.members, state, ATTEMPT_TIMEOUT_MS, (response) => {
      attempt.inFlight = false;
      if (response !== undefined) attempt.id = pushPull.learn(response)?.id;
    });
  }

  #pingDeadMember(): void {
    const { memberList, random, ping } = this.#deps;
    const dead = memberList.all().filter(({ state }) => state === 'dead');
    const member = dead[random.below(Math.max(1, dead.length))];
    if (member !== undefined) ping(member);
  }
}
