/** A connection with subscriptions, on any protocol. */
import { viewOf } from '../../protocol/bytes.js';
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

export function mayRead(principal: Principal | undefined, channel: Uint8Array): boolean {
  if (!(principal instanceof ClientPrincipal)) return principal !== undefined;
  if (principal.privileges.checkOperation(SUBSCRIBE) !== undefined) return false;
  const { readable } = principal.privileges;
  return readable.hasAllKeys || readable.includes(viewOf(channel), 0, channel.length);
}

/** Sends a message to the subscribers that may read it, and returns their number. */
export function sendToAll(
  subscribers: Iterable<Subscriber>,
  message: Message,
  pattern: Uint8Array | undefined,
): number {
  let count = 0;
  for (const subscriber of subscribers) {
    if (!mayRead(subscriber.principal(), message.channel)) continue;
    subscriber.send(message, pattern);
    count++;
  }
  return count;
}
