/** A connection with subscriptions, on any protocol. */
import type { Message } from '../../protocol/pubsub.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';

export interface Subscriber {
  /** Read for every message, so that a reloaded policy applies at once. Undefined if revoked. */
  principal(): Principal | undefined;
  /** Whether queries from other nodes leave it out. */
  isCountedLocally(): boolean;
  /** The message's bytes do not change later. `pattern` is set if that is what matched. */
  send(message: Message, pattern: Uint8Array | undefined): void;
  /** Closes the connection, which tells the client that it has missed messages. */
  disconnect(reason: string): void;
}

const SUBSCRIBE = { name: 'subscribe', category: 'read' } as const;

/** Without a `payload`, whether it may subscribe to the channel. */
export function mayRead(
  principal: Principal | undefined,
  channel: Uint8Array,
  payload?: Uint8Array,
): boolean {
  if (!(principal instanceof ClientPrincipal)) return principal !== undefined;
  if (principal.privileges.checkOperation(SUBSCRIBE) !== undefined) return false;
  return principal.privileges.readable.includesChannel(channel, payload);
}

/** Sends a message to the subscribers that may read it, and returns their number. */
export function sendToAll(
  subscribers: Iterable<Subscriber>,
  message: Message,
  pattern: Uint8Array | undefined,
): number {
  let count = 0;
  for (const subscriber of subscribers) {
    if (!mayRead(subscriber.principal(), message.channel, message.payload)) continue;
    subscriber.send(message, pattern);
    count++;
  }
  return count;
}
