/**
 * One thread's part of pub/sub. Messages go in batches to the threads and nodes that may have
 * subscribers for them: to threads through the broker, and to nodes over this thread's peer links.
 * Each of these paths keeps its order and never resends, so delivery is at most once and in order
 * per publisher.
 *
 *   publisher's thread ─┬─▶ broker ─▶ threads with subscribers
 *                       └─▶ peers with subscribers ─▶ their brokers ─▶ threads with subscribers
 *
 * The results come back the same way. Queries about subscriptions take these paths to all nodes.
 */

import { coalesce } from '../../base/coalesce.js';
import { ignore } from '../../base/ignore.js';
import { tryParseJson } from '../../base/json.js';
import { DEFAULT_WORK_LIMITS, OverBudgetError, WorkBudget } from '../../base/workBudget.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { Limits } from '../../pipeline/limits.js';
import type { ThreadCounters } from '../../pipeline/sharedState.js';
import { u32At } from '../../protocol/bytes.js';
import { StatusError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_SHARDED,
  OP_CHANNELS,
  OP_PUBLISH,
  REQUEST_FLAGS_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../protocol/wire.js';
import { ClientPrincipal, readableKeys, userOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { type KeyPrefix, KeyScope } from '../../security/roles.js';
import { type Member, membersOf } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { BrokerLink, BrokerMessage, ConnectBroker } from './broker.js';
import { DeliveryQueue, type DeliveryQueueDeps } from './deliveryQueue.js';
import { FilterLeases, LEASE_MS } from './filterLeases.js';
import type { ThreadInterest } from './interestTable.js';
import { PeerPublisher } from './peerPublisher.js';
import {
  decodeCount,
  decodeListing,
  FLAG_FROM_PEER,
  FLAG_LIST,
  FLAG_REVOKE,
  mergeResults,
  type Names,
  OVER_BUDGET,
  type Result,
  type Results,
  selectRequests,
} from './requests.js';
import { KIND_FLAGS, type Kind, kindOf, Subscriptions } from './subscriptions.js';

export interface PubSubDeps extends DeliveryQueueDeps {
  readonly limits: Pick<Limits, 'work' | 'maxBackpressureBytes'>;
  readonly connect: ConnectBroker;
  readonly counters: ThreadCounters;
  readonly view: ClusterView;
  /** Absent on a standalone node. */
  readonly forwarder: Forwarder | undefined;
}

/** The value of a CHANNELS request with `FLAG_LIST`, as JSON: whose turn, budget and keys apply. */
interface Requester {
  readonly user: string;
  readonly maxWork: number | undefined;
  readonly readable: readonly KeyPrefix[];
}

/** Consecutive requests of a batch, and the callback for their results. */
interface Part {
  readonly count: number;
  readonly callback: (results: Results) => void;
}

const QUERY_WAIT_MS = 2000;
const KEEP_BYTES = 64 * 1024;

export class PubSub {
  readonly subscriptions: Subscriptions;
  readonly leases: FilterLeases;
  readonly #deps: PubSubDeps;
  readonly #broker: BrokerLink;
  readonly #ownInterest: ThreadInterest;
  readonly #deliveries: DeliveryQueue;
  /** The requests of this tick for this node. */
  readonly #batch = new FrameWriter(0);
  #parts: Part[] = [];
  readonly #flushSoon: () => void;
  /** The batches that the broker has not answered. */
  readonly #sent = new Map<number, (results: Results) => void>();
  #nextId = 0;
  #peers: readonly PeerPublisher[] = [];

  constructor(deps: PubSubDeps) {
    this.#deps = deps;
    this.#broker = deps.connect((message) => this.#receive(message));
    const { interest, lane } = this.#broker;
    this.#ownInterest = interest.of(lane);
    this.subscriptions = new Subscriptions({
      ...deps,
      interest: this.#ownInterest,
      maxBacklogBytes: deps.limits.maxBackpressureBytes,
    });
    this.leases = new FilterLeases(interest, this.#ownInterest, deps.timers);
    this.#deliveries = new DeliveryQueue(this.subscriptions, deps);
    this.#flushSoon = coalesce(deps.timers, () => this.#flush());
    deps.view.onTopology(() => this.#updatePeers());
    this.#updatePeers();
  }

  #updatePeers(): void {
    const { view, forwarder, clock } = this.#deps;
    if (forwarder === undefined) return;
    const known = new Map(this.#peers.map((peer) => [peer.member.id, peer]));
    const others = membersOf(view.topology).filter(({ id }) => id !== view.self);
    this.#peers = others.map((member) => {
      const peer = known.get(member.id) ?? new PeerPublisher(member, forwarder, clock);
      peer.member = member;
      return peer;
    });
  }

  /** False while the node waits to join its cluster, whose subscribers it cannot reach yet. */
  get canPublish(): boolean {
    return this.#deps.forwarder === undefined || this.#deps.view.topology !== undefined;
  }

  /** If true after a subscription was added, it may be confirmed only after `announce`. */
  get mustAnnounce(): boolean {
    return this.#broker.interest.hasLeases;
  }

  /** Calls back once all other nodes send the messages for this node's current subscriptions. */
  announce(callback: () => void): void {
    let pending = callback;
    const finish = (): void => {
      const call = pending;
      pending = ignore;
      expiry.cancel();
      call();
    };
    // A thread that is stuck revokes nothing, but its leases expire too.
    const expiry = this.#deps.timers.after(LEASE_MS, finish);
    this.#send(requestFrame({ id: 0, opcode: OP_CHANNELS, flags: FLAG_REVOKE }), finish);
  }

  /** For a drain, which would wait for the unanswered requests of this thread's leases. */
  stopLeasing(): void {
    for (const peer of this.#peers) peer.stopLeasing();
  }

  /** False only if the reader's PUBLISH has no subscriber, on this node if it is from a peer. */
  mayHaveSubscribers(frame: Uint8Array, request: RequestReader, isFromPeer: boolean): boolean {
    if (this.#broker.interest.accepts(frame, request)) return true;
    if (isFromPeer || this.#peers.length === 0) return false;
    const nowMs = this.#deps.clock.monotonicMs();
    return this.#peers.some((peer) => peer.accepts(frame, request, nowMs));
  }

  /**
   * Sends a frame of PUBLISH requests, which is copied; one from a peer is marked as such, and
   * stays on this node. Calls back with the count of each, possibly at once. A node that fails or
   * is late adds nothing.
   */
  publish(frame: Uint8Array, callback: (counts: number[]) => void, isFromPeer = false): void {
    const counts: number[] = [];
    for (let at = 0; at < frame.length; at += u32At(frame, at + SIZE_AT)) {
      counts.push(0);
      if (isFromPeer) (frame[at + REQUEST_FLAGS_AT + 1] as number) |= FLAG_FROM_PEER >> 8;
    }
    let remaining = 1;
    const done = (): void => {
      if (--remaining === 0) callback(counts);
    };
    if (this.#publishOnNode(frame, counts, done)) remaining++;
    for (const peer of isFromPeer ? [] : this.#peers) {
      const isAwaited = this.#isAwaited(peer.member);
      if (peer.publish(frame, counts, isAwaited ? done : ignore) && isAwaited) remaining++;
    }
    done();
  }

  /** Like `PeerPublisher.publish`. */
  #publishOnNode(frame: Uint8Array, counts: number[], done: () => void): boolean {
    const { interest } = this.#broker;
    const selection = selectRequests(frame, (request) => interest.accepts(frame, request));
    if (selection === undefined) return false;
    const { requests, positions } = selection;
    this.#addToBatch(requests, positions.length, (results) => {
      positions.forEach((position, n) => {
        counts[position] = (counts[position] as number) + Number(results[n] ?? 0);
      });
      done();
    });
    return true;
  }

  /** A node that seems down may be back, so it still gets requests, but they are not waited for. */
  #isAwaited(member: Member): boolean {
    const { view, forwarder } = this.#deps;
    return view.isAlive(member.id) && forwarder?.canReach(member) === true;
  }

  /** Runs a query on this node, and copies it. Without subscriptions there may be no result. */
  queryNode(request: Uint8Array, callback: (result: Result | undefined) => void): void {
    const onResults = (results: Results): void => callback(results[0]);
    // A listing waits for a turn, and must not delay a batch.
    if (queryFlagsOf(request) & FLAG_LIST) this.#send(Uint8Array.from(request), onResults);
    else this.#addToBatch(request, 1, onResults);
  }

  /** False only if a channel has no subscriber on this node. */
  mayHaveOnNode(key: Uint8Array, isSharded: boolean): boolean {
    const flags = isSharded ? FLAG_SHARDED : 0;
    const frame = requestFrame({ id: 0, opcode: OP_PUBLISH, flags, key });
    const request = new RequestReader(frame);
    request.next();
    return this.#broker.interest.accepts(frame, request);
  }

  /** The number of subscribers of a channel on this node. */
  countOnNode(key: Uint8Array, isSharded: boolean): Promise<number> {
    const flags = isSharded ? FLAG_SHARDED : 0;
    const request = requestFrame({ id: 0, opcode: OP_CHANNELS, flags, key });
    return new Promise((resolve) =>
      this.queryNode(request, (count) => resolve(Number(count ?? 0))),
    );
  }

  /** The number of subscribers of a channel on the nodes that respond. */
  async count(kind: Kind, name: Uint8Array): Promise<number> {
    return ((await this.#query(KIND_FLAGS[kind], name)) ?? 0) as number;
  }

  /**
   * The names that match `glob` and have subscribers on the nodes that respond. Of channels, only
   * those that the principal may read. Rejects with `TOO_LARGE` if that exceeds its budget.
   */
  async list(principal: Principal, kind: Kind, glob: Uint8Array | string): Promise<Names> {
    const requester: Requester = {
      user: userOf(principal),
      maxWork: principal instanceof ClientPrincipal ? principal.privileges.maxWork : undefined,
      readable: kind === 'pattern' ? [''] : readableKeys(principal).prefixes,
    };
    const result = await this.#query(KIND_FLAGS[kind] | FLAG_LIST, glob, JSON.stringify(requester));
    if (result !== OVER_BUDGET) return (result ?? []) as Names;
    this.#deps.pipeline().recordOverBudget(principal, 'pubsub');
    throw new StatusError(STATUS.TOO_LARGE, 'the request exceeds its budget of work (max-work)');
  }

  #query(flags: number, key: Uint8Array | string, value = ''): Promise<Result | undefined> {
    const { forwarder, clock } = this.#deps;
    const request = { id: 0, opcode: OP_CHANNELS, flags, key, value };
    const forPeers = requestFrame({ ...request, flags: flags | FLAG_FROM_PEER });
    const decode = flags & FLAG_LIST ? decodeListing : decodeCount;
    return new Promise((resolve) => {
      let merged: Result | undefined;
      let remaining = 1;
      const add = (result: Result | undefined): void => {
        if (result !== undefined) merged = mergeResults(merged, result);
        if (--remaining === 0) resolve(merged);
      };
      for (const { member } of this.#peers) {
        const isAwaited = this.#isAwaited(member);
        if (isAwaited) remaining++;
        forwarder?.request(member, forPeers, clock.monotonicMs() + QUERY_WAIT_MS, (response) => {
          if (isAwaited) add(decode(response));
        });
      }
      this.queryNode(requestFrame(request), add);
    });
  }

  #addToBatch(requests: Uint8Array, count: number, callback: Part['callback']): void {
    this.#batch.data(requests);
    this.#parts.push({ count, callback });
    this.#flushSoon();
  }

  #flush(): void {
    const [frame, parts] = [this.#batch.frame().slice(), this.#parts];
    this.#parts = [];
    this.#batch.clear(KEEP_BYTES);
    const onResults = (results: Results): void => {
      let at = 0;
      for (const { count, callback } of parts) {
        callback(results.slice(at, at + count));
        at += count;
      }
    };
    // Without the broker, it would overtake a batch that is still on its way back to this thread.
    if (this.#sent.size > 0 || this.#isForOtherThreads(frame)) this.#send(frame, onResults);
    else this.#deliveries.add(frame, onResults);
  }

  #isForOtherThreads(frame: Uint8Array): boolean {
    for (const reader = new RequestReader(frame); reader.next(); )
      if (this.#broker.interest.accepts(frame, reader, this.#ownInterest)) return true;
    return false;
  }

  #send(requests: Uint8Array, callback: (results: Results) => void): void {
    const id = this.#nextId++;
    this.#sent.set(id, callback);
    this.#broker.send({ id, requests });
  }

  #receive(message: BrokerMessage): void {
    const { id } = message;
    if ('results' in message) {
      const callback = this.#sent.get(id);
      this.#sent.delete(id);
      callback?.(message.results);
      return;
    }
    const respond = (results: Results): void => this.#broker.send({ id, results });
    const flags = queryFlagsOf(message.requests);
    if (flags & FLAG_REVOKE) this.leases.revokeStale(() => respond([]));
    else if (flags & FLAG_LIST)
      this.#list(message.requests).then((names) => respond([names]), this.#deps.onFailure);
    else this.#deliveries.add(message.requests, respond);
  }

  async #list(request: Uint8Array): Promise<Result> {
    const { pipeline, limits } = this.#deps;
    const reader = new RequestReader(request);
    reader.next();
    const requester = tryParseJson(reader.value()) as Requester | null | undefined;
    const { user = '', maxWork, readable = [] } = requester ?? {};
    const [kind, isForPeer] = [kindOf(reader.flags), (reader.flags & FLAG_FROM_PEER) !== 0];
    const budget = new WorkBudget(limits.work ?? DEFAULT_WORK_LIMITS, maxWork);
    const list = (): Names =>
      this.subscriptions.list(kind, reader.key(), new KeyScope(readable), isForPeer);
    try {
      return await pipeline().runInTurnOf(user, this, () => budget.run(list));
    } catch (thrown) {
      if (thrown instanceof OverBudgetError) return OVER_BUDGET;
      throw thrown;
    }
  }
}

/** The flags of the first request of a frame if that is a CHANNELS request, and otherwise 0. */
function queryFlagsOf(frame: Uint8Array): number {
  if (frame[REQUEST_OPCODE_AT] !== OP_CHANNELS) return 0;
  const reader = new RequestReader(frame);
  return reader.next() ? reader.flags : 0;
}
