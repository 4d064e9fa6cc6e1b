/** The subscriptions of one thread's connections. Names are bytes, held as Latin-1 strings. */

import { SharedPool } from '../../base/sharedPool.js';
import { sumOf } from '../../base/sum.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { MAX_TABLE_BYTES } from '../../config/processBudget.js';
import type { Limits } from '../../pipeline/sessions/limits.js';
import { COUNTER, type ThreadCounters } from '../../pipeline/sharedState.js';
import type { Message } from '../../protocol/pubsub.js';
import { MAX_PATTERN_BYTES, matchesGlob } from '../../protocol/resp/glob.js';
import { FLAG_PATTERN, FLAG_SHARDED, MAX_KEY_BYTES } from '../../protocol/wire.js';
import { poolUserOf } from '../../security/clientPrincipal.js';
import type { KeyScope } from '../../security/roles.js';
import { bitOf } from './channelFilter.js';
import type { ThreadInterest } from './interestTable.js';
import { type Deferred, type MatcherDeps, PatternMatcher } from './patternMatcher.js';
import { type Subscriber, sendToAll } from './subscriber.js';

/** Each kind is a namespace of its own. Patterns match only plain channels. */
export const KIND_FLAGS = { channel: 0, pattern: FLAG_PATTERN, sharded: FLAG_SHARDED } as const;
export type Kind = keyof typeof KIND_FLAGS;
const KINDS = Object.keys(KIND_FLAGS) as Kind[];

export function kindOf(flags: number): Kind {
  if (flags & FLAG_PATTERN) return 'pattern';
  return flags & FLAG_SHARDED ? 'sharded' : 'channel';
}

/** Every message is compared with every pattern, so those have lower limits. */
export const MAX_NAME_BYTES = {
  channel: MAX_KEY_BYTES,
  pattern: MAX_PATTERN_BYTES,
  sharded: MAX_KEY_BYTES,
};
export const MAX_PER_CONNECTION = { channel: 100_000, pattern: 1000, sharded: 100_000 };
/** The approximate memory of a subscription besides its name. */
const OVERHEAD_BYTES = 256;

/** A pattern is kept twice: as a string, and as bytes for matching. */
const bytesOf = (kind: Kind, name: string): number =>
  (kind === 'pattern' ? 2 : 1) * (name.length + OVERHEAD_BYTES);

export interface SubscriptionsDeps extends Pick<MatcherDeps, 'pipeline' | 'onFailure'> {
  /** Tells all threads which messages this thread needs. */
  readonly interest: ThreadInterest;
  /** `maxBackpressureBytes` limits the messages that wait for the patterns of all users. */
  readonly limits: Pick<Limits, 'tableBytes' | 'maxBackpressureBytes'>;
  readonly counters: ThreadCounters;
}

interface Owned extends Record<Kind, Set<string>> {
  /** The user at the first subscription, who is charged for all of them. */
  readonly user: string | null;
  bytes: number;
}

const NONE: ReadonlySet<string> = new Set();

export function nameOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}

export class Subscriptions {
  readonly #channels = {
    channel: new Map<string, Set<Subscriber>>(),
    sharded: new Map<string, Set<Subscriber>>(),
  };
  readonly #matchers = new Map<string | null, PatternMatcher>();
  readonly #owned = new Map<Subscriber, Owned>();
  readonly #pool: SharedPool;
  readonly #interest: ThreadInterest;
  readonly #matcherDeps: MatcherDeps;
  readonly #counters: ThreadCounters;

  constructor(deps: SubscriptionsDeps) {
    this.#pool = new SharedPool(deps.limits.tableBytes ?? MAX_TABLE_BYTES);
    this.#interest = deps.interest;
    this.#matcherDeps = {
      ...deps,
      backlogs: new SharedPool(deps.limits.maxBackpressureBytes),
      unsubscribe: (subscriber) => this.removeAll(subscriber),
    };
    this.#counters = deps.counters;
    // A thread that has failed leaves its figures behind.
    this.#updateGauges();
  }

  get subscribers(): Iterable<Subscriber> {
    return this.#owned.keys();
  }

  of(subscriber: Subscriber, kind: Kind): ReadonlySet<string> {
    return this.#owned.get(subscriber)?.[kind] ?? NONE;
  }

  /** Whether the limits allow adding all of `names`. */
  hasRoom(subscriber: Subscriber, kind: Kind, names: readonly string[]): boolean {
    const existing = this.of(subscriber, kind);
    const added = [...new Set(names)].filter((name) => !existing.has(name));
    const bytes = sumOf(added, (name) => bytesOf(kind, name));
    const owned = this.#owned.get(subscriber);
    const user = owned === undefined ? poolUserOf(subscriber.principal()) : owned.user;
    return (
      existing.size + added.length <= MAX_PER_CONNECTION[kind] &&
      // One connection must not use up the limit of its thread.
      (owned?.bytes ?? 0) + bytes <= this.#pool.capacityBytes / 2 &&
      (bytes === 0 || this.#pool.hasRoom(user, bytes))
    );
  }

  /** Takes effect at once, for publishers on all nodes. Idempotent. */
  add(subscriber: Subscriber, kind: Kind, name: string): void {
    const owned = this.#owned.get(subscriber) ?? {
      user: poolUserOf(subscriber.principal()),
      channel: new Set(),
      pattern: new Set(),
      sharded: new Set(),
      bytes: 0,
    };
    if (owned[kind].has(name)) return;
    this.#owned.set(subscriber, owned);
    owned[kind].add(name);
    if (kind === 'pattern') this.#matcherOf(owned.user).add(subscriber, name);
    else {
      const channels = this.#channels[kind];
      channels.set(name, (channels.get(name) ?? new Set<Subscriber>()).add(subscriber));
    }
    this.#account(owned, kind, name, 1);
    this.#updateGauges();
  }

  #matcherOf(user: string | null): PatternMatcher {
    const matcher =
      this.#matchers.get(user) ??
      new PatternMatcher(this.#matcherDeps, user, () => this.#matchers.delete(user));
    this.#matchers.set(user, matcher);
    return matcher;
  }

  remove(subscriber: Subscriber, kind: Kind, name: string): void {
    const owned = this.#owned.get(subscriber);
    if (owned === undefined || !owned[kind].delete(name)) return;
    if (kind === 'pattern') this.#matcherOf(owned.user).remove(subscriber, name);
    else {
      const subscribers = this.#channels[kind].get(name) as Set<Subscriber>;
      subscribers.delete(subscriber);
      if (subscribers.size === 0) this.#channels[kind].delete(name);
    }
    this.#account(owned, kind, name, -1);
    if (owned.bytes === 0) this.#owned.delete(subscriber);
    this.#updateGauges();
  }

  #updateGauges(): void {
    const counters = this.#counters;
    counters[COUNTER.subscribers] = this.#owned.size;
    counters[COUNTER.subscribedChannels] = this.#channels.channel.size;
    counters[COUNTER.subscribedShardChannels] = this.#channels.sharded.size;
    let patterns = 0;
    for (const matcher of this.#matchers.values()) patterns += matcher.patterns.size;
    counters[COUNTER.subscribedPatterns] = patterns;
  }

  removeAll(subscriber: Subscriber): void {
    for (const kind of KINDS) {
      for (const name of this.of(subscriber, kind)) this.remove(subscriber, kind, name);
    }
  }

  #account(owned: Owned, kind: Kind, name: string, change: 1 | -1): void {
    const bytes = change * bytesOf(kind, name);
    owned.bytes += bytes;
    this.#pool.add(owned.user, bytes);
    this.#interest.count(bitOf(KIND_FLAGS[kind], name), change);
  }

  /**
   * Sends a message once for each subscription that matches, and returns their number. That leaves
   * out the users for whom it is deferred: `onDeferred` returns the callback for each one's number.
   */
  deliver(message: Message, onDeferred: () => Deferred['done']): number {
    const { channel, isSharded } = message;
    const direct = this.#channels[isSharded ? 'sharded' : 'channel'].get(nameOf(channel)) ?? [];
    if (this.#matchers.size === 0) return sendToAll(direct, message, undefined);
    const sends: (() => number)[] = [];
    const waiting = new Map<string | null | undefined, Set<Subscriber>>();
    let copy: Message | undefined;
    for (const [user, matcher] of this.#matchers) {
      if (!matcher.mayRead(message)) continue;
      const send = matcher.matchNow(message);
      if (send !== undefined) sends.push(send);
      else if (matcher.reserve(message)) {
        // The views would keep their whole batch in memory.
        copy ??= { ...message, channel: channel.slice(), payload: message.payload.slice() };
        const deferred = { message: copy, direct: new Set<Subscriber>(), done: onDeferred() };
        waiting.set(user, deferred.direct);
        matcher.defer(deferred);
      }
    }
    const now =
      waiting.size === 0
        ? direct
        : [...direct].filter((subscriber) => {
            const owned = this.#owned.get(subscriber);
            return !(owned?.pattern.size && waiting.get(owned.user)?.add(subscriber));
          });
    return sends.reduce((count, send) => count + send(), sendToAll(now, message, undefined));
  }

  count(kind: Kind, name: string, isForPeer: boolean): number {
    const countOf = (subscribers: Set<Subscriber> = new Set()): number =>
      isForPeer ? countForPeer(subscribers) : subscribers.size;
    if (kind !== 'pattern') return countOf(this.#channels[kind].get(name));
    const matchers = [...this.#matchers.values()];
    return sumOf(matchers, ({ patterns }) => countOf(patterns.get(name)?.subscribers));
  }

  /** The names in `scope` that have subscribers and match `glob`. Charges the running budget. */
  list(kind: Kind, glob: Uint8Array, scope: KeyScope, isForPeer: boolean): string[] {
    const names = new Set<string>();
    const check = (name: string, subscribers: Set<Subscriber>): void => {
      chargeWork(2 * COST.object + name.length * COST.byte + subscribers.size * COST.step);
      const bytes = Buffer.from(name, 'latin1');
      if (!scope.includesChannel(bytes) || !matchesGlob(glob, bytes)) return;
      if (isForPeer && countForPeer(subscribers) === 0) return;
      // A name is copied between threads and nodes, and merged.
      chargeObjects(1);
      chargeWork(COST.command + name.length * COST.textByte);
      names.add(name);
    };
    if (kind !== 'pattern') {
      for (const [name, subscribers] of this.#channels[kind]) check(name, subscribers);
      return [...names];
    }
    for (const { patterns } of this.#matchers.values())
      for (const [name, { subscribers }] of patterns) check(name, subscribers);
    return [...names];
  }
}

function countForPeer(subscribers: Iterable<Subscriber>): number {
  let count = 0;
  for (const subscriber of subscribers) if (!subscriber.isCountedLocally()) count++;
  return count;
}
