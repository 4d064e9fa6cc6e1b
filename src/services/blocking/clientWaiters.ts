/**
 * The waits of one thread's blocked commands. Each has a place in the queue at the master of its
 * key, which is this node or a peer (`peerWaiters.ts`), and moves with its ticket to a new master.
 */
import { ignore } from '../../base/ignore.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { forwardRequest } from '../../cluster/requests/forwarding/indirect.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { ResponseCallback } from '../../pipeline/sessions/localClient.js';
import { STATUS } from '../../protocol/status.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { RENEW_MS, turnRequest } from './peerWaiters.js';
import { type Waiter, WaitQueues, type WaitQueuesDeps } from './waitQueues.js';

export interface ClientWaitersDeps extends WaitQueuesDeps, Runtime {
  readonly view: ClusterView;
  /** Absent on a standalone node. */
  readonly forwarder: Forwarder | undefined;
}

/** A blocked command, as its waits see it. */
export interface WaitOwner extends Pick<Waiter, 'type' | 'ticket'> {
  /** As in `SharedPool`. */
  readonly user: string | null;
  /** The `state` of a wait has changed. It must not use the wait during the call. */
  wake(): void;
}

/** The shortest time from one request to the next, if a master refuses or cannot be reached. */
const RETRY_MS = 100;

export class ClientWaiters {
  readonly deps: ClientWaitersDeps;
  readonly queues: WaitQueues;
  /** Those that have asked a peer and not ended. */
  readonly remote = new Set<ClientWaiter>();
  #lastId: number | undefined;

  constructor(deps: ClientWaitersDeps) {
    this.deps = deps;
    this.queues = new WaitQueues(deps);
    const follow = (): void => {
      for (const waiter of [...this.remote, ...this.queues.all()])
        if (waiter instanceof ClientWaiter) waiter.followMaster();
    };
    deps.view.onTopology(follow);
    deps.view.onLiveness(follow);
  }

  /** A master knows the waiters of all nodes and threads by their ids, so these start at random. */
  nextId(): number {
    this.#lastId ??= this.deps.random.below(2 ** 32) * 2 ** 20;
    return ++this.#lastId;
  }

  /** The master of a stored key, unless that is this node. */
  peerFor(key: Uint8Array): Member | undefined {
    const { view } = this.deps;
    if (!view.hasPeers) return undefined;
    const master = view.masterOf(key);
    return master?.id === view.self ? undefined : master;
  }
}

export class ClientWaiter implements Waiter {
  readonly key: Uint8Array;
  readonly type: number;
  readonly ticket: number;
  readonly awaited: Uint8Array | undefined;
  /** `refused`: the master has no room for it. */
  state: 'idle' | 'listening' | 'turn' | 'refused' = 'idle';
  place: Waiter['place'];
  readonly #waits: ClientWaiters;
  readonly #owner: WaitOwner;
  #peer: Member | undefined;
  #id: number | undefined;
  /** Only the response to the latest request counts. */
  #requests = 0;
  #retryTimer: Timer | undefined;

  constructor(waits: ClientWaiters, owner: WaitOwner, key: Uint8Array, awaited?: Uint8Array) {
    this.key = key;
    this.awaited = awaited;
    this.type = owner.type;
    this.ticket = owner.ticket;
    this.#waits = waits;
    this.#owner = owner;
  }

  /** Asks for a turn. After one that has brought nothing, it keeps its place. */
  listen(): void {
    const waits = this.#waits;
    const peer = waits.peerFor(this.key);
    if (peer?.id !== this.#peer?.id) this.end();
    if (peer !== undefined) waits.remote.add(this);
    this.#peer = peer;
    this.state = 'listening';
    if (peer !== undefined) this.#ask(peer);
    else if (!waits.queues.listen(this, this.#owner.user)) this.#settle('refused');
  }

  followMaster(): void {
    if (this.state !== 'listening' || this.#waits.peerFor(this.key)?.id === this.#peer?.id) return;
    this.listen();
  }

  onTurn(): void {
    this.#settle('turn');
  }

  #settle(state: 'turn' | 'refused'): void {
    this.state = state;
    this.#owner.wake();
  }

  #ask(peer: Member): void {
    const { clock, timers, guard } = this.#waits.deps;
    const retryAtMs = clock.monotonicMs() + RETRY_MS;
    const request = ++this.#requests;
    this.#send(peer, false, (response) => {
      if (request !== this.#requests) return;
      if (response?.status === STATUS.OK) this.#settle('turn');
      else if (response?.status === STATUS.NO_SPACE) this.#settle('refused');
      else {
        const delayMs = Math.max(0, Math.ceil(retryAtMs - clock.monotonicMs()));
        this.#retryTimer = timers.after(delayMs, () => guard(() => this.listen()));
      }
    });
  }

  #send(peer: Member, leaves: boolean, callback: ResponseCallback): void {
    const { view, clock, forwarder } = this.#waits.deps;
    // A request would open a new link to a member that has been removed.
    if (forwarder === undefined || view.memberOf(peer.id) === undefined) return;
    this.#id ??= this.#waits.nextId();
    const bytes = turnRequest(this.#id, this, leaves);
    const pending = {
      id: 0,
      deadlineMs: clock.monotonicMs() + RENEW_MS,
      isLongPoll: true,
      callback,
    };
    forwardRequest({ view, clock, forwarder }, peer, { bytes, routesToMaster: false }, pending);
  }

  /** Leaves the queue, which ends its turn. */
  end(): void {
    this.state = 'idle';
    this.#requests++;
    this.#retryTimer?.cancel();
    if (this.#peer === undefined) this.#waits.queues.leave(this);
    else if (this.#waits.remote.delete(this)) this.#send(this.#peer, true, ignore);
  }
}
