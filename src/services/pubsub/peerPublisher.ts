/**
 * Sends one thread's messages to one other node. That node gets all of them, except while this
 * thread holds a lease on its channel filter (see `filterLeases.ts`). A lease is requested after a
 * message that had no subscriber there, so a link that carries no such messages has none.
 *
 * The request for a lease stays unanswered until the lease is revoked. So the lease also ends when
 * the link does, which covers a restart of the node, and of the thread that granted it.
 */
import type { Clock } from '../../base/clock.js';
import { ignore } from '../../base/ignore.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { ResponseCallback } from '../../pipeline/localClient.js';
import { requestFrame } from '../../protocol/request.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CHANNELS } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import { FILTER_BYTES, mayMatch } from './channelFilter.js';
import { LEASE_MS } from './filterLeases.js';
import { decodeCount, FLAG_FILTER, FLAG_LEASE, FLAG_RELEASE, selectRequests } from './requests.js';

/** After this time a publisher gets its response without the count of a silent node. */
const PUBLISH_WAIT_MS = 250;
/** The holder counts from before its request, and allows for a clock that runs slower. */
const USABLE_MS = 0.9 * LEASE_MS;
/** Limits the revocations while a node keeps getting new subscriptions. */
const MIN_LEASE_INTERVAL_MS = 100;

interface Lease {
  filter: Uint8Array | undefined;
  usableUntilMs: number;
}

export class PeerPublisher {
  #member: Member;
  readonly #forwarder: Forwarder;
  readonly #clock: Clock;
  #lease: Lease | undefined;
  #nextLeaseMs = Number.NEGATIVE_INFINITY;

  constructor(member: Member, forwarder: Forwarder, clock: Clock) {
    this.#member = member;
    this.#forwarder = forwarder;
    this.#clock = clock;
  }

  get member(): Member {
    return this.#member;
  }

  /** The member may be another process now, so its filter is no longer used. */
  set member(member: Member) {
    this.#member = member;
    if (this.#lease !== undefined) this.#lease.usableUntilMs = Number.NEGATIVE_INFINITY;
  }

  /** Whether the node must get the reader's PUBLISH. `nowMs` is monotonic. */
  accepts(frame: Uint8Array, request: RequestReader, nowMs: number): boolean {
    const lease = this.#lease;
    if (lease?.filter === undefined || nowMs >= lease.usableUntilMs) return true;
    return mayMatch(lease.filter, frame, request);
  }

  /**
   * Sends the messages that the node must get, and adds its counts to `counts`. Calls `done` later,
   * unless the result is false because there are none.
   */
  publish(frame: Uint8Array, counts: number[], done: () => void): boolean {
    const nowMs = this.#clock.monotonicMs();
    const selection = selectRequests(frame, (request) => this.accepts(frame, request, nowMs));
    if (selection === undefined) return false;
    let wasNeedless = false;
    this.#forwarder.requestBatch(this.#member, {
      frame: selection.requests,
      deadlineMs: nowMs + PUBLISH_WAIT_MS,
      onResponse: (index, response) => {
        const [position, count] = [selection.positions[index] as number, decodeCount(response)];
        counts[position] = (counts[position] as number) + (count ?? 0);
        wasNeedless ||= count === 0;
      },
      done: (isComplete) => {
        if (isComplete && wasNeedless) this.#acquireLease();
        done();
      },
    });
    return true;
  }

  #acquireLease(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < Math.max(this.#nextLeaseMs, this.#lease?.usableUntilMs ?? nowMs)) return;
    this.#nextLeaseMs = nowMs + MIN_LEASE_INTERVAL_MS;
    const lease: Lease = { filter: undefined, usableUntilMs: nowMs + USABLE_MS };
    this.#lease = lease;
    this.#request(FLAG_LEASE, (response) => this.#onLeaseEnd(lease, response));
    this.#request(FLAG_FILTER, (response) => {
      const filter = response?.status === STATUS.OK ? response.body() : undefined;
      if (filter?.length === FILTER_BYTES) lease.filter = filter;
    });
  }

  #onLeaseEnd(lease: Lease, response: ResponseReader | undefined): void {
    // The request for a later lease has released this one.
    if (lease !== this.#lease) return;
    this.#lease = undefined;
    if (response?.status === STATUS.OK) this.#request(FLAG_RELEASE, ignore);
  }

  #request(flags: number, callback: ResponseCallback): void {
    const deadlineMs = this.#clock.monotonicMs() + LEASE_MS + PUBLISH_WAIT_MS;
    const request = requestFrame({ id: 0, opcode: OP_CHANNELS, flags });
    this.#forwarder.request(this.#member, request, deadlineMs, callback);
  }

  /** Releases the lease, and requests no further one. */
  stopLeasing(): void {
    this.#nextLeaseMs = Number.POSITIVE_INFINITY;
    if (this.#lease !== undefined) this.#request(FLAG_RELEASE, ignore);
    this.#lease = undefined;
  }
}
