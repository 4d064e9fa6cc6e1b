/** The subscriptions of one thread's connections. Names are bytes, held as Latin-1 strings. */
import type { Message } from '../../protocol/pubsub.js';
import { FLAG_PATTERN, FLAG_SHARDED, MAX_KEY_BYTES } from '../../protocol/wire.js';
import { MAX_PATTERN_BYTES, matchesGlob } from '../../redis/datatypes/glob.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { viewOf } from '../../security/roles.js';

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
const MAX_THREAD_BYTES = 64 * 1024 * 1024;
/** One connection must not use up the limit of its thread. */
const MAX_CONNECTION_BYTES = MAX_THREAD_BYTES / 2;
/** The approximate memory of a subscription besides its name. */
const OVERHEAD_BYTES = 256;

export interface Subscriber {
  /** Read for every message, so that a reloaded policy applies at once. Undefined if revoked. */
  principal(): Principal | undefined;
  /** Whether queries from other nodes leave it out. */
  isCountedLocally(): boolean;
  /** The message's bytes do not change later. `pattern` is set if that is what matched. */
  send(message: Message, pattern: Uint8Array | undefined): void;
}

interface Topic {
  /** Only a pattern has it. */
  readonly pattern: Uint8Array | undefined;
  readonly subscribers: Set<Subscriber>;
}

interface Owned extends Record<Kind, Set<string>> {
  bytes: number;
}

const SUBSCRIBE = { name: 'subscribe', category: 'read' } as const;
const NONE: ReadonlySet<string> = new Set();

export function nameOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}

export function mayRead(principal: Principal | undefined, channel: Uint8Array): boolean {
  if (!(principal instanceof ClientPrincipal)) return principal !== undefined;
  if (principal.privileges.checkOperation(SUBSCRIBE) !== undefined) return false;
  const { readable } = principal.privileges;
  return readable.hasAllKeys || readable.includes(viewOf(channel), 0, channel.length);
}

export class Subscriptions {
  readonly #topics: Record<Kind, Map<string, Topic>> = {
    channel: new Map(),
    pattern: new Map(),
    sharded: new Map(),
  };
  readonly #owned = new Map<Subscriber, Owned>();
  readonly #sharedCount: Int32Array;
  #bytes = 0;

  /** `sharedCount` tells the broker whether this thread needs messages. */
  constructor(sharedCount: Int32Array) {
    this.#sharedCount = sharedCount;
  }

  of(subscriber: Subscriber, kind: Kind): ReadonlySet<string> {
    return this.#owned.get(subscriber)?.[kind] ?? NONE;
  }

  /** Whether the limits allow adding all of `names`. */
  hasRoom(subscriber: Subscriber, kind: Kind, names: readonly string[]): boolean {
    const existing = this.of(subscriber, kind);
    const added = [...new Set(names)].filter((name) => !existing.has(name));
    const bytes = added.reduce((sum, { length }) => sum + length + OVERHEAD_BYTES, 0);
    return (
      existing.size + added.length <= MAX_PER_CONNECTION[kind] &&
      (this.#owned.get(subscriber)?.bytes ?? 0) + bytes <= MAX_CONNECTION_BYTES &&
      this.#bytes + bytes <= MAX_THREAD_BYTES
    );
  }

  /** Takes effect at once, for publishers on all threads. Idempotent. */
  add(subscriber: Subscriber, kind: Kind, name: string): void {
    let owned = this.#owned.get(subscriber);
    owned ??= { channel: new Set(), pattern: new Set(), sharded: new Set(), bytes: 0 };
    if (owned[kind].has(name)) return;
    this.#owned.set(subscriber, owned);
    owned[kind].add(name);
    const topic = this.#topics[kind].get(name) ?? {
      pattern: kind === 'pattern' ? Uint8Array.from(Buffer.from(name, 'latin1')) : undefined,
      subscribers: new Set(),
    };
    this.#topics[kind].set(name, topic);
    topic.subscribers.add(subscriber);
    this.#account(owned, name, 1);
  }

  remove(subscriber: Subscriber, kind: Kind, name: string): void {
    const owned = this.#owned.get(subscriber);
    if (owned === undefined || !owned[kind].delete(name)) return;
    const { subscribers } = this.#topics[kind].get(name) as Topic;
    subscribers.delete(subscriber);
    if (subscribers.size === 0) this.#topics[kind].delete(name);
    this.#account(owned, name, -1);
    if (owned.bytes === 0) this.#owned.delete(subscriber);
  }

  removeAll(subscriber: Subscriber): void {
    for (const kind of KINDS) {
      for (const name of this.of(subscriber, kind)) this.remove(subscriber, kind, name);
    }
  }

  #account(owned: Owned, name: string, change: 1 | -1): void {
    const bytes = change * (name.length + OVERHEAD_BYTES);
    owned.bytes += bytes;
    this.#bytes += bytes;
    Atomics.add(this.#sharedCount, 0, change);
  }

  /** Sends a message once for each subscription that matches, and returns their number. */
  deliver(message: Message): number {
    const { channel, isSharded } = message;
    const topic = this.#topics[isSharded ? 'sharded' : 'channel'].get(nameOf(channel));
    let count = topic === undefined ? 0 : sendToAll(topic, message);
    if (isSharded) return count;
    for (const candidate of this.#topics.pattern.values()) {
      if (matchesGlob(candidate.pattern as Uint8Array, channel))
        count += sendToAll(candidate, message);
    }
    return count;
  }

  count(kind: Kind, name: string, isForPeer: boolean): number {
    const subscribers = [...(this.#topics[kind].get(name)?.subscribers ?? [])];
    return subscribers.filter((subscriber) => !(isForPeer && subscriber.isCountedLocally())).length;
  }

  /** The names that have subscribers and match `glob`. */
  list(kind: Kind, glob: Uint8Array, isForPeer: boolean): string[] {
    return [...this.#topics[kind].keys()].filter(
      (name) =>
        matchesGlob(glob, Buffer.from(name, 'latin1')) && this.count(kind, name, isForPeer) > 0,
    );
  }
}

function sendToAll({ pattern, subscribers }: Topic, message: Message): number {
  let count = 0;
  for (const subscriber of subscribers) {
    if (!mayRead(subscriber.principal(), message.channel)) continue;
    subscriber.send(message, pattern);
    count++;
  }
  return count;
}
