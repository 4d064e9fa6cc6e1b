/**
 * Keeps the places of other nodes' waiters at the master of their key. AWAIT_TURN joins the queue,
 * or renews a place, and gets OK when the turn starts. With TOMBSTONE, it leaves the queue. Either
 * form first responds NOT_FOUND to an earlier request of the same waiter.
 *
 *   request   encoding: the awaited type | VERSION: the waiter's ticket | CURSOR: its id
 *             value: for a stream, the member of the entry to wait beyond, or that of the group
 *
 * A turn lasts two seconds, and a place five. The response is NO_SPACE if there are too many
 * waiters. All waiters of a connection leave when it closes.
 */

import type { Session } from '../../pipeline/sessions/session.js';
import type { Service } from '../../pipeline/stages/services.js';
import { requestFrame } from '../../protocol/request.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import { isAwaitable } from '../../protocol/streams.js';
import {
  FLAG_CURSOR,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_AWAIT_TURN,
  TYPE_STREAM,
} from '../../protocol/wire.js';
import { TURN_MS, type Waiter, type WaitQueues } from './waitQueues.js';

/** The sender repeats a request after this long, so that one that has gone loses its place. */
export const RENEW_MS = 3000;
/** The memory of a waiter for one key, besides two copies of the key. */
export const WAITER_BYTES = 512;
const FIELDS = FLAG_VERSION | FLAG_CURSOR;
const SYNTAX = { flags: FIELDS | FLAG_TOMBSTONE, key: 'required', value: true } as const;
/** Peers share the tables like one user, whose name is none that a user can have. */
const PEERS = '';

/** `id` tells the waiters of all nodes apart. */
export function turnRequest(
  id: number,
  { key, type, ticket, awaited }: Pick<Waiter, 'key' | 'type' | 'ticket' | 'awaited'>,
  leaves: boolean,
): Uint8Array {
  const flags = FIELDS | (leaves ? FLAG_TOMBSTONE : 0);
  const fields = { version: BigInt(ticket), cursor: BigInt(id), encoding: type };
  return requestFrame({
    id: 0,
    opcode: OP_AWAIT_TURN,
    deadlineMs: RENEW_MS,
    flags,
    key,
    ...fields,
    ...(awaited && { value: awaited }),
  });
}

interface PeerWaiter extends Waiter {
  /** The connection of its latest request, and that request's id until it has a response. */
  session: Session;
  requestId: number | undefined;
  onExpired(): void;
}

function respond(session: Session, id: number | undefined, status: number): void {
  if (id !== undefined && session.isOpen) session.respond({ id, opcode: OP_AWAIT_TURN, status });
}

function hasValidValue(request: RequestReader): boolean {
  if (request.encoding === TYPE_STREAM) return isAwaitable(request.value());
  return request.valueAt === request.end;
}

function finishRequest(waiter: PeerWaiter, status: number): void {
  const { session, requestId } = waiter;
  waiter.requestId = undefined;
  respond(session, requestId, status);
}

export class PeerWaiters implements Service {
  readonly opcodes = [OP_AWAIT_TURN];
  readonly #queues: WaitQueues;
  /** By id alone, because a peer may replace a connection before this node sees it close. */
  readonly #waiters = new Map<bigint, PeerWaiter>();

  constructor(queues: WaitQueues) {
    this.#queues = queues;
  }

  handle(session: Session, request: RequestReader): void {
    let status = session.isPeer ? request.validate(SYNTAX) : STATUS.FORBIDDEN;
    if (status === STATUS.OK && !hasValidValue(request)) status = STATUS.BAD_REQUEST;
    if (status === STATUS.OK) {
      const id = request.field(FLAG_CURSOR) ?? 0n;
      const known = this.#waiters.get(id);
      if (known !== undefined) finishRequest(known, STATUS.NOT_FOUND);
      // Sending a response may have closed the session, which must not be registered afterwards.
      if (request.flags & FLAG_TOMBSTONE || !session.isOpen) known?.onExpired();
      else if (this.#listen(id, session, request)) return;
      else status = STATUS.NO_SPACE;
    }
    respond(session, request.id, status);
  }

  /** Returns false if there is no room. */
  #listen(id: bigint, session: Session, request: RequestReader): boolean {
    const waiter = this.#waiters.get(id) ?? this.#add(id, session, request);
    if (waiter === undefined) return false;
    waiter.session = session;
    waiter.requestId = request.id;
    if (this.#queues.listen(waiter, PEERS, RENEW_MS + TURN_MS)) return true;
    waiter.requestId = undefined;
    waiter.onExpired();
    return false;
  }

  /** Waiters leave half of the memory for waiting requests to those that are brief. */
  #add(id: bigint, session: Session, request: RequestReader): PeerWaiter | undefined {
    const { memory } = session;
    const key = request.key();
    const awaited = request.encoding === TYPE_STREAM ? new Uint8Array(request.value()) : undefined;
    const bytes = WAITER_BYTES + 2 * (key.length + (awaited?.length ?? 0));
    if (memory?.shouldDelay(Infinity, bytes) || memory?.tryReserve(bytes, true) === false)
      return undefined;
    const waiter: PeerWaiter = {
      key,
      type: request.encoding,
      awaited,
      ticket: Math.min(Number(request.field(FLAG_VERSION) ?? 0), Number.MAX_SAFE_INTEGER),
      session,
      requestId: undefined,
      onTurn: () => finishRequest(waiter, STATUS.OK),
      onExpired: () => {
        if (!this.#waiters.delete(id)) return;
        memory?.release(bytes);
        this.#queues.leave(waiter);
        finishRequest(waiter, STATUS.NOT_FOUND);
      },
    };
    this.#waiters.set(id, waiter);
    return waiter;
  }

  close(session: Session): void {
    if (!session.isPeer) return;
    for (const waiter of this.#waiters.values()) if (waiter.session === session) waiter.onExpired();
  }
}
