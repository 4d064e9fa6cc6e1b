/**
 * The council of a node over its gossip: requests go by the links that gossip has, the number of
 * the newest configuration is spread by it, and who is alive decides whom the steward replaces.
 * Gossip itself never decides who owns what.
 *
 * Heralds say the highest number there is, and two clusters that meet have numbers of their own; so
 * every few seconds somebody is asked directly, too.
 */
import type { Clock } from '../../base/clock.js';
import { FieldReader, FieldWriter, soundly } from '../../base/fields.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import type { Gossip } from '../membership/gossip.js';
import { isPresent, type Seed } from '../membership/member.js';
import type { Change } from '../topology/change.js';
import { type Configuration, type Member, memberOf } from '../topology/configuration.js';
import { digestOfConfiguration } from '../topology/configurationCodec.js';
import type { Founding } from '../topology/founding.js';
import { LINK_TOPICS } from '../transport/rpc.js';
import { Council, type MemoryStore } from './council.js';
import { type Custody, dutiesOf, type Sighting, stewardOf } from './custody.js';
import { obstacleTo, ownEntryIn } from './founders.js';

/** What a council is seated with. */
export interface CouncilSeat {
  readonly gossip: Gossip;
  readonly founding: Founding;
  readonly store: MemoryStore;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly custody: Custody;
  /** Nothing is remembered of the cluster that is learned of next, if there is one. */
  readonly blank?: () => void;
  readonly learned: (configuration: Configuration) => void;
  readonly refused: (change: Change, why: string) => void;
  /** There is no cluster yet, and why; told now and then while it lasts. */
  readonly waiting?: (why: string) => void;
  readonly failed: (error: Error) => void;
}

/** A council that runs. */
export interface SeatedCouncil {
  readonly council: Council;
  /** Whether this node looks after the configuration, as far as it sees. */
  readonly isSteward: boolean;
  /** Why this node has no cluster yet, in words for people; nothing once it has. */
  readonly obstacle: string | undefined;
  /** This node asks nobody any more to be taken in. */
  depart(): void;
  /** It does again. */
  stay(): void;
  stop(): void;
}

/** How often the steward looks, in milliseconds. */
const DUTY_MS = 1000;
/** So long after a start members may be missing before they count as away, in milliseconds. */
const MEETING_MS = 15_000;
/** Every so many times somebody is asked for what is new. */
const ASK_EVERY = 5;
/** So many times a node that is alone waits for the first of its list, and then for others. */
const PATIENCE = 15;
/** After so many times without a cluster it is said why, and from then on every `SAY_EVERY`. */
const SAY_AFTER = 10;
const SAY_EVERY = 300;

function heraldOf(configuration: Configuration): Uint8Array {
  const writer = new FieldWriter();
  writer.hex64(configuration.cluster);
  writer.hex64(digestOfConfiguration(configuration));
  return writer.done();
}

function selfOf(gossip: Gossip): Member {
  const { id, boot, host, port, gossipPort, zone, weight } = gossip.self;
  return { id, boot, host, port, gossipPort, zone, weight, passedOver: false };
}

/** Living members, and the addresses where somebody was expected. */
function peersOf(gossip: Gossip): string[] {
  const living = gossip.members().filter(isPresent);
  const others = living.filter(({ id }) => id !== gossip.self.id);
  const seeds = gossip.seeds().filter(({ self }) => !self);
  return [...others.map(({ id }) => id), ...seeds.map(({ address }) => `@${address}`)];
}

/** What a herald says, or nothing when it is none. */
function readHerald(bytes: Uint8Array): { cluster: string; digest: string } | undefined {
  return soundly(() => {
    const reader = new FieldReader(bytes);
    const herald = { cluster: reader.hex64(), digest: reader.hex64() };
    reader.end();
    return herald;
  });
}

/** A council at its place; see the top of this file. */
class Seat implements SeatedCouncil {
  readonly council: Council;
  readonly #parts: CouncilSeat;
  readonly #founders: readonly string[];
  /** Since when members are missed whom nobody has met, in monotonic milliseconds. */
  readonly #missed = new Map<string, number>();
  readonly #duties;
  #departing = false;
  #rounds = 0;
  /** Whether there is a cluster somewhere. */
  #isFounded = false;

  constructor(parts: CouncilSeat) {
    this.#parts = parts;
    const { gossip, founding, timers } = parts;
    this.#founders = founding.list;
    const { links } = gossip;
    const topic = LINK_TOPICS.ring;
    let cluster: string | undefined;
    const learned = (configuration: Configuration): void => {
      // It may have been a member there once, and it has only what it got elsewhere.
      if (cluster !== undefined && cluster !== configuration.cluster) parts.blank?.();
      cluster = configuration.cluster;
      this.#announce(configuration);
      parts.learned(configuration);
    };
    const peers = (): string[] => (this.#departing ? [] : peersOf(gossip));
    const { store, random, refused, failed } = parts;
    const own = { links, topic, peers, learned, refused, failed };
    this.council = new Council({ store, timers, random, ...own }, selfOf(gossip), founding);
    gossip.onHerald(topic, (number, bytes, from) => {
      const herald = readHerald(bytes);
      this.#isFounded ||= herald !== undefined;
      if (herald !== undefined) this.council.heard(herald.cluster, number, herald.digest, from);
    });
    gossip.onChange((member, before) => {
      const isBack = before !== undefined && before !== 'alive' && member.state === 'alive';
      if (isBack) this.council.returned(member.id);
    });
    const known = this.council.configuration;
    if (this.council.wasBlank) parts.blank?.();
    if (known !== undefined) learned(known);
    this.council.start();
    this.#duties = timers.every(DUTY_MS, () => this.#attend());
  }

  #announce(configuration: Configuration): void {
    this.#parts.gossip.herald(LINK_TOPICS.ring, configuration.number, heraldOf(configuration));
  }

  /** What has to be looked after again and again. */
  #attend(): void {
    this.council.recognise(ownEntryIn(this.#founders, this.#parts.gossip), this.#first());
    const { configuration, isMember } = this.council;
    const round = this.#rounds++;
    if (configuration === undefined) {
      if (round % SAY_EVERY === SAY_AFTER) this.#parts.waiting?.(this.obstacle ?? '');
      return;
    }
    if (round % ASK_EVERY === 0) this.#ask();
    if (this.council.isAlone) this.#seek();
    if (!isMember) return;
    if (!this.#departing) this.#moveIn(configuration);
    const { gossip, clock, custody } = this.#parts;
    const nowMs = clock.monotonicMs();
    const sightings = this.#sightings(configuration, nowMs);
    this.council.attend(dutiesOf(gossip.self.id, configuration, sightings, nowMs, custody));
  }

  #ask(): void {
    const peers = peersOf(this.#parts.gossip);
    const peer = peers[this.#parts.random.below(Math.max(1, peers.length))];
    if (peer !== undefined) this.council.ask(peer);
  }

  /** One that runs alone may have to join the first of its list. */
  #seek(): void {
    const first = this.#first();
    if (first !== undefined && peersOf(this.#parts.gossip).includes(first)) this.council.ask(first);
  }

  /**
   * Of several that run alone and are to be one cluster, all join the first of their list, and
   * after a while the first that is there. One that nobody has joined by then goes itself.
   */
  #first(): string | undefined {
    if (this.#rounds < PATIENCE) return this.#founders[0];
    const { gossip } = this.#parts;
    const isThere = ({ id, self }: Seed): boolean => {
      const member = id === undefined ? undefined : gossip.member(id);
      return self ? this.#rounds < 2 * PATIENCE : member !== undefined && isPresent(member);
    };
    const there = gossip.seeds().filter(isThere);
    return this.#founders.find((entry) => there.some(({ address }) => entry === `@${address}`));
  }

  /** A member that came back may have another address or zone. */
  #moveIn({ layout }: Configuration): void {
    const { me } = this.council;
    const known = memberOf(layout, me.id);
    const keys = ['host', 'port', 'gossipPort', 'zone'] as const;
    if (known === undefined || keys.every((key) => known[key] === me[key])) return;
    this.council.wish({ kind: 'admit', member: me });
  }

  /** A member whom this node has never met is away since it was first missed. */
  #sightings({ layout }: Configuration, nowMs: number): Map<string, Sighting> {
    const sightings = new Map<string, Sighting>(
      this.#parts.gossip.members().map((member) => [member.id, member]),
    );
    for (const { id } of layout.members) {
      if (sightings.has(id)) {
        this.#missed.delete(id);
        continue;
      }
      const sinceMs = this.#missed.get(id) ?? nowMs;
      this.#missed.set(id, sinceMs);
      if (nowMs - sinceMs >= MEETING_MS) sightings.set(id, { state: 'dead', sinceMs });
    }
    return sightings;
  }

  get obstacle(): string | undefined {
    if (this.council.configuration !== undefined) return undefined;
    // It would be a mistake to found another one, whatever keeps this node out.
    if (this.#isFounded) return 'there is a cluster, and a majority of it has to take this node in';
    return obstacleTo(this.#founders, this.#parts.gossip);
  }

  get isSteward(): boolean {
    const { configuration } = this.council;
    if (configuration === undefined) return false;
    const { gossip, clock } = this.#parts;
    const sightings = this.#sightings(configuration, clock.monotonicMs());
    return stewardOf(configuration, sightings) === gossip.self.id;
  }

  depart(): void {
    this.#departing = true;
  }

  stay(): void {
    this.#departing = false;
  }

  stop(): void {
    this.#duties.cancel();
    this.council.stop();
  }
}

/** Starts the council of a node whose gossip is about to start. Throws what its store throws. */
export function startCouncil(parts: CouncilSeat): SeatedCouncil {
  return new Seat(parts);
}
