/** Delivers invalidations to a connection of the node, on whichever thread it is. */
import { SlotTable } from '../../../base/slotTable.js';
import type { Timer } from '../../../base/timers.js';
import { push, type Reply } from '../../../protocol/resp/reply.js';
import { userOf } from '../../../security/clientPrincipal.js';
import { UNAUTHENTICATED } from '../../../security/principal.js';
import type { Mailbox, ProtocolHost } from '../../../server/ports/protocolServer.js';
import { ID_STEP, INVALIDATION_CHANNEL, type RespClient } from '../serverCommand.js';

/** Each message has the names of keys as Latin-1, or is null for all keys. */
export type Invalidations = readonly (readonly string[] | null)[];

interface Delivery {
  readonly clientId: number;
  readonly user: string;
  readonly messages: Invalidations;
}

type ThreadMessage =
  | { readonly id: number; readonly lane: number; readonly delivery: Delivery }
  | { readonly id: number; readonly isFound: boolean };

/** Undefined if the connection's thread has not responded in time. */
type Callback = (isFound: boolean | undefined) => void;

const TIMEOUT_MS = 5000;

export function pushesOf({ version }: RespClient, messages: Invalidations): Reply[] {
  const head = version === 2 ? ['message', INVALIDATION_CHANNEL] : ['invalidate'];
  return messages.map((names) =>
    push([...head, names?.map((name) => Buffer.from(name, 'latin1')) ?? null]),
  );
}

/** A RESP2 connection can take messages only while it is subscribed. */
export function sendInvalidations(client: RespClient, messages: Invalidations): void {
  if (client.version === 2 && client.subscriptionCount === 0) return;
  for (const message of pushesOf(client, messages)) client.push(message);
}

export class Redirects {
  readonly #thread: ProtocolHost;
  readonly #mailbox: Mailbox;
  readonly #clients = new SlotTable<RespClient>();
  readonly #slotsById = new Map<number, number>();
  readonly #pending = new Map<number, { readonly callback: Callback; readonly timer: Timer }>();
  #nextId = 0;

  constructor(thread: ProtocolHost, mailbox: Mailbox) {
    this.#thread = thread;
    this.#mailbox = mailbox;
    mailbox.listen((message) => thread.guard(() => this.#receive(message as ThreadMessage)));
  }

  add(client: RespClient): void {
    const slot = this.#clients.add(client);
    this.#slotsById.set(client.id, slot);
    client.socket.once('close', () => {
      this.#slotsById.delete(client.id);
      this.#clients.delete(slot);
    });
  }

  /** A connection of another user counts as not found. */
  send(delivery: Delivery, callback: Callback): void {
    const { lane, timers } = this.#thread;
    const target = delivery.clientId % (ID_STEP / 2);
    if (target === lane.index) callback(this.#deliver(delivery));
    else if (target < 0 || target >= this.#mailbox.lanes) callback(false);
    else {
      const id = this.#nextId++;
      const timer = timers.after(TIMEOUT_MS, () => this.#finish(id, undefined)).unref();
      this.#pending.set(id, { callback, timer });
      this.#mailbox.send(target, { id, lane: lane.index, delivery } satisfies ThreadMessage);
    }
  }

  #receive(message: ThreadMessage): void {
    if ('isFound' in message) this.#finish(message.id, message.isFound);
    else {
      const isFound = this.#deliver(message.delivery);
      this.#mailbox.send(message.lane, { id: message.id, isFound } satisfies ThreadMessage);
    }
  }

  #finish(id: number, isFound: boolean | undefined): void {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    pending?.timer.cancel();
    pending?.callback(isFound);
  }

  #deliver({ clientId, user, messages }: Delivery): boolean {
    const client = this.#clients.get(this.#slotsById.get(clientId) ?? -1);
    if (client === undefined || client.isClosed || client.isClosing) return false;
    const { principal } = client;
    if (principal === UNAUTHENTICATED || userOf(principal) !== user) return false;
    sendInvalidations(client, messages);
    return true;
  }
}
