/**
 * One thread's part of pub/sub. Messages go in batches through the broker to the threads that may
 * have subscribers for them, and over this thread's peer links to all other nodes. Each of these
 * paths keeps its order and never resends, so delivery is at most once and in order per publisher.
 *
 *   publisher's thread ─┬─▶ broker ─▶ threads with subscribers
 *                       └─▶ all peers ─▶ their brokers ─▶ threads with subscribers
 *
 * The results come back the same way. Queries about subscriptions take the same paths. On a node
 * with local reads, messages pass a barrier before the broker (`messageBarrier.ts`).
 *
 * On a node with several threads, the main thread is the publisher of all scripts' messages, so
 * that they keep the order of their commits (`messageSequencer.ts`).
 */

import { coalesce, coalesceBurst } from '../../base/coalesce.js';
import { isInMask } from '../../base/databases.js';
import { ignore } from '../../base/ignore.js';
import { tryParseJson } from '../../base/json.js';
import { DEFAULT_WORK_LIMITS, OverBudgetError, WorkBudget } from '../../base/workBudget.js';
import type { MessageBarrier } from '../../cluster/requests/delivery/messageBarrier.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Limits } from '../../pipeline/sessions/limits.js';
import type { ThreadCounters } from '../../pipeline/sharedState.js';
import { copyBytes, u16At, u32At } from '../../protocol/bytes.js';
import { StatusError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import { firstRequest, RequestReader } from '../../protocol/requestReader.js';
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
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { BrokerLink, BrokerMessage, ConnectBroker } from './broker.js';
import { DeliveryQueue, type DeliveryQueueDeps } from './deliveryQueue.js';
import type { ThreadInterest } from './interestTable.js';
import { MessageSequencer, type ScriptPost } from './messageSequencer.js';
import {
  decodeCount,
  decodeListing,
  FLAG_FROM_PEER,
  FLAG_LIST,
  mergeResults,
  type Names,
  OVER_BUDGET,
  type Result,
  type Results,
  selectRequests,
} from './requests.js';
import { KIND_FLAGS, type Kind, kindOf, Subscriptions } from './subscriptions.js';

export interface PubSubDeps extends DeliveryQueueDeps {
  readonly pipeline: () => Pick<Pipeline, 'budgetFor' | 'turns' | 'recordOverBudget'>;
  readonly limits: Pick<Limits, 'work' | 'maxBackpressureBytes' | 'tableBytes'>;
  readonly connect: ConnectBroker;
  readonly counters: ThreadCounters;
  readonly view: ClusterView;
  /** Both are absent on a standalone node. */
  readonly forwarder: Forwarder | undefined;
  readonly barrier?: MessageBarrier | undefined;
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

/** The messages of the scripts of one tick, on their way through the main thread. */
interface PostBatch {
  readonly posts: ScriptPost[];
  /** The later calls of `publish`, which must not overtake them. */
  readonly followers: (() => void)[];
  isConfirmed: boolean;
}

interface ReceivedPost extends ScriptPost {
  /** Set for the last of its batch. */
  readonly confirm: (() => void) | undefined;
}

/** After this time a publisher gets its response without the count of a silent node. */
const PUBLISH_WAIT_MS = 250;
const QUERY_WAIT_MS = 2000;
const KEEP_BYTES = 64 * 1024;

export class PubSub {
  readonly subscriptions: Subscriptions;
  readonly #deps: PubSubDeps;
  readonly #broker: BrokerLink;
  readonly #ownInterest: ThreadInterest;
  readonly #deliveries: DeliveryQueue;
  /** The requests of this tick for this node. */
  readonly #batch = new FrameWriter(0);
  #parts: Part[] = [];
  readonly #flushSoon: () => void;
  /** The messages of `post` that the peers have not been sent. */
  readonly #posted = new FrameWriter(0);
  readonly #sendPostedSoon: () => void;
  /** Oldest first. The last may be `#openPosts`, which has not been sent. */
  readonly #postBatches: PostBatch[] = [];
  #openPosts: PostBatch | undefined;
  readonly #sequencer: MessageSequencer<ReceivedPost>;
  /** The batches that the broker has not answered. */
  readonly #sent = new Map<number, (results: Results) => void>();
  #nextId = 0;
  #peers: readonly Member[] = [];

  constructor(deps: PubSubDeps) {
    this.#deps = deps;
    this.#broker = deps.connect((message) => this.#receive(message));
    const { interest, lane } = this.#broker;
    this.#ownInterest = interest.of(lane);
    this.subscriptions = new Subscriptions({ ...deps, interest: this.#ownInterest });
    this.#deliveries = new DeliveryQueue(this.subscriptions, deps);
    this.#flushSoon = coalesce(deps.timers, () => this.#flush());
    this.#sendPostedSoon = coalesceBurst(deps, () => this.#sendPosted());
    this.#sequencer = new MessageSequencer(deps.timers, (posts) => this.#publishPosts(posts));
    deps.view.onTopology(() => this.#updatePeers());
    this.#updatePeers();
  }

  #updatePeers(): void {
    const { view, forwarder } = this.#deps;
    if (forwarder === undefined) return;
    this.#peers = view.peers;
  }

  /** False while the node waits to join its cluster, whose subscribers it cannot reach yet. */
  get canPublish(): boolean {
    return this.#deps.forwarder === undefined || this.#deps.view.topology !== undefined;
  }

  /** False only if the reader's PUBLISH has no subscriber, on this node if it is from a peer. */
  mayHaveSubscribers(frame: Uint8Array, request: RequestReader, isFromPeer: boolean): boolean {
    if (!isFromPeer && this.#peers.length > 0) return true;
    return this.#broker.interest.accepts(frame, request);
  }

  /**
   * Sends a frame of PUBLISH requests, which is copied; one from a peer is marked as such, and
   * stays on this node. Calls back with the count of each, possibly at once. A node that fails or
   * is late adds nothing.
   */
  publish(frame: Uint8Array, callback: (counts: number[]) => void, isFromPeer = false): void {
    const earlier = isFromPeer ? undefined : this.#postBatches.at(-1);
    if (earlier === undefined) this.#publishNow(frame, callback, isFromPeer);
    else {
      const copy = Uint8Array.from(frame);
      earlier.followers.push(() => this.#publishNow(copy, callback, false));
    }
  }

  #publishNow(frame: Uint8Array, callback: (counts: number[]) => void, isFromPeer: boolean): void {
    if (!isFromPeer) this.#sendPosted();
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
    for (const member of isFromPeer || counts.length === 0 ? [] : this.#peers) {
      const isAwaited = this.#isAwaited(member);
      if (isAwaited) remaining++;
      this.#deps.forwarder?.requestBatch(member, {
        frame,
        deadlineMs: this.#deps.clock.monotonicMs() + PUBLISH_WAIT_MS,
        onResponse: (n, response) => {
          counts[n] = (counts[n] as number) + (decodeCount(response) ?? 0);
        },
        done: isAwaited ? done : ignore,
      });
    }
    done();
  }

  /**
   * Like `publish` without the counts, for the PUBLISH requests of a script in a `database`, which
   * it keeps. They leave the node in the order of these calls on all of its threads.
   */
  post(requests: readonly Uint8Array[], database: number): void {
    const { interest } = this.#broker;
    if (interest.lanes === 1) {
      for (const request of requests) this.#postDirectly(request, database);
      return;
    }
    const wanted = requests.filter((it) => this.mayHaveSubscribers(it, firstRequest(it), false));
    if (wanted.length === 0) return;
    const { posts } = this.#openPosts ?? this.#openPostBatch();
    const first = interest.takeTickets(wanted.length);
    for (const [n, request] of wanted.entries()) posts.push({ ticket: (first + n) | 0, request });
  }

  #openPostBatch(): PostBatch {
    const batch: PostBatch = { posts: [], followers: [], isConfirmed: false };
    this.#openPosts = batch;
    this.#postBatches.push(batch);
    this.#deps.timers.soon(() => {
      this.#openPosts = undefined;
      const id = this.#expectResults(() => this.#confirmPosts(batch));
      this.#broker.send({ id, posts: batch.posts });
    });
    return batch;
  }

  #confirmPosts(batch: PostBatch): void {
    batch.isConfirmed = true;
    while (this.#postBatches[0]?.isConfirmed)
      for (const follow of this.#postBatches.shift()?.followers ?? []) follow();
  }

  /** On the main thread. */
  #publishPosts(posts: readonly ReceivedPost[]): void {
    const writer = new FrameWriter(0);
    let start = 0;
    for (const [n, { request }] of posts.entries()) {
      writer.data(request);
      if (writer.at + (posts[n + 1]?.request.length ?? Infinity) <= KEEP_BYTES) continue;
      const sent = posts.slice(start, n + 1);
      const confirmAll = (): void => {
        for (const { confirm } of sent) confirm?.();
      };
      this.#publishNow(writer.frame(), confirmAll, false);
      writer.clear();
      start = n + 1;
    }
  }

  /**
   * If the database is durable, the reply waits for the end of a burst of writes, and the messages
   * for the peers do so too.
   */
  #postDirectly(frame: Uint8Array, database: number): void {
    this.#publishOnNode(frame, [], ignore);
    if (this.#peers.length === 0) return;
    if (this.#posted.at + frame.length > KEEP_BYTES) this.#sendPosted();
    this.#posted.data(frame);
    if (isInMask(this.#deps.view.durable, database)) this.#sendPostedSoon();
    else this.#sendPosted();
  }

  #sendPosted(): void {
    if (this.#posted.at === 0) return;
    const { forwarder, clock } = this.#deps;
    const deadlineMs = clock.monotonicMs() + PUBLISH_WAIT_MS;
    const batch = { frame: this.#posted.frame(), deadlineMs, onResponse: ignore, done: ignore };
    for (const member of this.#peers) forwarder?.requestBatch(member, batch);
    this.#posted.clear(KEEP_BYTES);
  }

  /** Adds to `counts` and calls `done` later, or returns false if no thread needs a message. */
  #publishOnNode(frame: Uint8Array, counts: number[], done: () => void): boolean {
    const { interest } = this.#broker;
    const selection = selectRequests(frame, (request) => interest.accepts(frame, request));
    if (selection === undefined) return false;
    const { requests, positions } = selection;
    const onResults = (results: Results): void => {
      positions.forEach((position, n) => {
        counts[position] = (counts[position] ?? 0) + Number(results[n] ?? 0);
      });
      done();
    };
    const { barrier } = this.#deps;
    if (barrier === undefined || barrier.tryPass())
      this.#addToBatch(requests, positions.length, onResults);
    else {
      const copy = copyBytes(requests);
      barrier.wait(() => this.#addToBatch(copy, positions.length, onResults));
    }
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
    if (isListing(request)) this.#send(Uint8Array.from(request), onResults);
    else this.#addToBatch(request, 1, onResults);
  }

  /** False only if a channel has no subscriber on this node. */
  mayHaveOnNode(key: Uint8Array, isSharded: boolean): boolean {
    const flags = isSharded ? FLAG_SHARDED : 0;
    const channel = { opcode: OP_PUBLISH, flags, keyAt: 0, valueAt: key.length };
    return this.#broker.interest.accepts(key, channel);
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
      for (const member of this.#peers) {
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
    const frame = this.#batch.frame().slice();
    const parts = this.#parts;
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
    this.#broker.send({ id: this.#expectResults(callback), requests });
  }

  /** Returns the id for a message to the broker. */
  #expectResults(callback: (results: Results) => void): number {
    this.#sent.set(this.#nextId, callback);
    return this.#nextId++;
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
    if ('posts' in message) {
      const last = message.posts.at(-1);
      const confirmOf = (post: ScriptPost) => (post === last ? () => respond([]) : undefined);
      this.#sequencer.add(message.posts.map((post) => ({ ...post, confirm: confirmOf(post) })));
    } else if (isListing(message.requests))
      this.#list(message.requests).then((names) => respond([names]), this.#deps.onFailure);
    else this.#deliveries.add(message.requests, respond);
  }

  async #list(request: Uint8Array): Promise<Result> {
    const { pipeline, limits } = this.#deps;
    const reader = firstRequest(request);
    const requester = tryParseJson(reader.value()) as Requester | null | undefined;
    const { user = '', maxWork, readable = [] } = requester ?? {};
    const kind = kindOf(reader.flags);
    const isForPeer = (reader.flags & FLAG_FROM_PEER) !== 0;
    const budget = new WorkBudget(limits.work ?? DEFAULT_WORK_LIMITS, maxWork);
    const list = (): Names =>
      this.subscriptions.list(kind, reader.key(), new KeyScope(readable), isForPeer);
    try {
      return await pipeline().turns.run(user, this, () => budget.run(list));
    } catch (thrown) {
      if (thrown instanceof OverBudgetError) return OVER_BUDGET;
      throw thrown;
    }
  }
}

/** Whether a frame starts with a CHANNELS request that lists names. */
function isListing(frame: Uint8Array): boolean {
  if (frame[REQUEST_OPCODE_AT] !== OP_CHANNELS) return false;
  return (u16At(frame, REQUEST_FLAGS_AT) & FLAG_LIST) !== 0;
}
