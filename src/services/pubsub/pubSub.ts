/**
 * One thread's part of pub/sub. A PUBLISH, or a query about subscriptions, goes to the subscribers'
 * threads through the broker, and to every other node over this thread's peer links. Each of these
 * paths keeps its order and never resends, so delivery is at most once and in order per publisher.
 *
 *   publisher's thread ─┬─▶ broker ─▶ threads with subscriptions
 *                       └─▶ each peer ─▶ its broker ─▶ its threads with subscriptions
 *
 * The results come back the same way. Nodes do not exchange their subscriptions, so a new
 * subscription needs no round trip to take effect.
 */

import type { Clock } from '../../base/clock.js';
import { tryParseJson } from '../../base/json.js';
import type { Timer, Timers } from '../../base/timers.js';
import { DEFAULT_WORK_LIMITS, OverBudgetError, WorkBudget } from '../../base/workBudget.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { Limits } from '../../pipeline/limits.js';
import { StatusError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_SHARDED, OP_CHANNELS, OP_PUBLISH, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import { ClientPrincipal, readableKeys, userOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { type KeyPrefix, KeyScope } from '../../security/roles.js';
import { type Member, membersOf } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import {
  type BrokerLink,
  type BrokerMessage,
  type ConnectBroker,
  mergeResults,
  OVER_BUDGET,
  type Result,
} from './broker.js';
import type { MatcherDeps } from './patternMatcher.js';
import { KIND_FLAGS, type Kind, kindOf, nameOf, Subscriptions } from './subscriptions.js';

export interface PubSubDeps extends Pick<MatcherDeps, 'pipeline' | 'onFailure'> {
  readonly limits: Pick<Limits, 'work' | 'maxBackpressureBytes'>;
  readonly connect: ConnectBroker;
  readonly view: ClusterView;
  /** Absent on a standalone node. */
  readonly forwarder: Forwarder | undefined;
  readonly clock: Clock;
  readonly timers: Timers;
}

/** In a CHANNELS request: list the names that match the key, which is a glob. Without it, count. */
export const FLAG_LIST = 1 << 10;
/** In a CHANNELS request: it comes from another node. */
export const FLAG_FROM_PEER = 1 << 11;

/** The value of a CHANNELS request with `FLAG_LIST`, as JSON: whose turn, budget and keys apply. */
interface Requester {
  readonly user: string;
  readonly maxWork: number | undefined;
  readonly readable: readonly KeyPrefix[];
}

/** After this time a publisher gets its response without the count of deferred messages. */
const DEFERRED_WAIT_MS = 100;
/** After this time a publisher gets its response without the count of a silent node. */
const PUBLISH_WAIT_MS = 250;
const QUERY_WAIT_MS = 2000;
const KEEP_BYTES = 16 * 1024;
const COUNT_BYTES = 4;
const LENGTH_BYTES = 2;

type Names = readonly string[];

/** The result is undefined if no thread has a subscription. */
type Callback = (result: Result | undefined) => void;

export class PubSub {
  readonly subscriptions: Subscriptions;
  readonly #deps: PubSubDeps;
  readonly #broker: BrokerLink;
  readonly #batch = new FrameWriter(0);
  #batchCallbacks: Callback[] = [];
  readonly #sent = new Map<number, readonly Callback[]>();
  #nextId = 0;
  #peers: readonly Member[] | undefined;

  constructor(deps: PubSubDeps) {
    this.#deps = deps;
    this.#broker = deps.connect((message) => this.#receive(message));
    this.subscriptions = new Subscriptions({
      ...deps,
      sharedCount: this.#broker.subscriptions,
      maxBacklogBytes: deps.limits.maxBackpressureBytes,
    });
    deps.view.onTopology(() => {
      this.#peers = undefined;
    });
  }

  /** False while the node waits to join its cluster, whose subscribers it cannot reach yet. */
  get canPublish(): boolean {
    return this.#deps.forwarder === undefined || this.#deps.view.topology !== undefined;
  }

  /** Runs a PUBLISH or CHANNELS request on this node. Copies it, and calls back later. */
  runOnNode(request: Uint8Array, callback: Callback): void {
    // A listing waits for a turn, and must not delay a batch.
    if (isListing(request)) {
      this.#send(Uint8Array.from(request), [callback]);
      return;
    }
    if (this.#batchCallbacks.push(callback) === 1) this.#deps.timers.soon(this.#flush);
    this.#batch.data(request);
  }

  /** Like `runOnNode`, on all nodes. Those that fail or respond late add nothing to the result. */
  publish(request: Uint8Array, callback: Callback): void {
    this.#runEverywhere(request, request, false, PUBLISH_WAIT_MS, callback);
  }

  /** The number of subscribers of a channel on this node. */
  countOnNode(key: Uint8Array, isSharded: boolean): Promise<number> {
    const flags = isSharded ? FLAG_SHARDED : 0;
    const request = requestFrame({ id: 0, opcode: OP_CHANNELS, flags, key });
    return new Promise((resolve) =>
      this.runOnNode(request, (count) => resolve(Number(count ?? 0))),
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
    const request = { id: 0, opcode: OP_CHANNELS, flags, key, value };
    const forPeers = requestFrame({ ...request, flags: flags | FLAG_FROM_PEER });
    const isList = (flags & FLAG_LIST) !== 0;
    return new Promise((resolve) => {
      this.#runEverywhere(requestFrame(request), forPeers, isList, QUERY_WAIT_MS, resolve);
    });
  }

  #runEverywhere(
    request: Uint8Array,
    forPeers: Uint8Array,
    isList: boolean,
    waitMs: number,
    callback: Callback,
  ): void {
    const { view, forwarder, clock } = this.#deps;
    let merged: Result | undefined;
    let remaining = 1;
    const add: Callback = (result) => {
      if (result !== undefined) merged = mergeResults(merged, result);
      if (--remaining === 0) callback(merged);
    };
    this.runOnNode(request, add);
    if (forwarder === undefined) return;
    this.#peers ??= membersOf(view.topology).filter(({ id }) => id !== view.self);
    for (const peer of this.#peers) {
      // A node that seems down may be back, so the request waits for the link's next attempt.
      const isAwaited = view.isAlive(peer.id) && forwarder.canReach(peer);
      if (isAwaited) remaining++;
      forwarder.request(peer, forPeers, clock.monotonicMs() + waitMs, (response) => {
        if (isAwaited) add(decodeResult(response, isList));
      });
    }
  }

  readonly #flush = (): void => {
    const [requests, callbacks] = [this.#batch.frame().slice(), this.#batchCallbacks];
    this.#batchCallbacks = [];
    this.#batch.clear(KEEP_BYTES);
    this.#send(requests, callbacks);
  };

  #send(requests: Uint8Array, callbacks: readonly Callback[]): void {
    const id = this.#nextId++;
    this.#sent.set(id, callbacks);
    this.#broker.send({ id, requests });
  }

  #receive(message: BrokerMessage): void {
    const { id } = message;
    if ('requests' in message) {
      const respond = (results: Result[]): void => this.#broker.send({ id, results });
      if (!isListing(message.requests)) this.#execute(message.requests, respond);
      else this.#list(message.requests).then((names) => respond([names]), this.#deps.onFailure);
      return;
    }
    const callbacks = this.#sent.get(id) ?? [];
    this.#sent.delete(id);
    for (const [n, callback] of callbacks.entries()) callback(message.results[n]);
  }

  /** Waiting briefly for deferred messages keeps counts exact, and slows a fast publisher. */
  #execute(frame: Uint8Array, respond: (counts: number[]) => void): void {
    const { subscriptions } = this;
    const counts: number[] = [];
    let deferred = 0;
    let timer: Timer | undefined;
    const finish = (): void => {
      timer?.cancel();
      timer = undefined;
      respond(counts);
    };
    const onDeferred = (): ((count: number) => void) => {
      const n = counts.length;
      deferred++;
      return (count) => {
        counts[n] = (counts[n] as number) + count;
        if (--deferred === 0 && timer !== undefined) finish();
      };
    };
    for (const reader = new RequestReader(frame); reader.next(); ) {
      const { opcode, flags, encoding, keyAt, valueAt, end } = reader;
      const key = frame.subarray(keyAt, valueAt);
      const isForPeer = (flags & FLAG_FROM_PEER) !== 0;
      if (opcode === OP_PUBLISH) {
        const isSharded = (flags & FLAG_SHARDED) !== 0;
        const message = {
          channel: key,
          isSharded,
          payload: frame.subarray(valueAt, end),
          encoding,
        };
        counts.push(subscriptions.deliver(message, onDeferred));
      } else counts.push(subscriptions.count(kindOf(flags), nameOf(key), isForPeer));
    }
    if (deferred === 0) finish();
    else timer = this.#deps.timers.after(DEFERRED_WAIT_MS, finish);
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

/** Whether the first request of a frame lists names. */
function isListing(frame: Uint8Array): boolean {
  if (frame[REQUEST_OPCODE_AT] !== OP_CHANNELS) return false;
  const reader = new RequestReader(frame);
  return reader.next() && (reader.flags & FLAG_LIST) !== 0;
}

/** A count is a u32. A list is each name after its length, a u16. */
export function encodeResult(result: number | Names): Uint8Array {
  if (typeof result === 'number') {
    const body = Buffer.allocUnsafe(COUNT_BYTES);
    body.writeUInt32LE(result);
    return body;
  }
  const writer = new FrameWriter();
  for (const name of result) {
    writer.u16(name.length);
    writer.data(Buffer.from(name, 'latin1'));
  }
  return writer.frame();
}

function decodeResult(response: ResponseReader | undefined, isList: boolean): Result | undefined {
  if (isList && response?.status === STATUS.TOO_LARGE) return OVER_BUDGET;
  if (response?.status !== STATUS.OK) return undefined;
  const { bytes, bodyAt, bodyEnd } = response;
  const body = Buffer.from(bytes.buffer, bytes.byteOffset + bodyAt, bodyEnd - bodyAt);
  if (!isList) return body.length === COUNT_BYTES ? body.readUInt32LE() : undefined;
  const names: string[] = [];
  for (let at = 0; at + LENGTH_BYTES <= body.length; ) {
    const end = at + LENGTH_BYTES + body.readUInt16LE(at);
    names.push(body.toString('latin1', at + LENGTH_BYTES, end));
    at = end;
  }
  return names;
}
