/**
 * The fast path for frames that are not all local. The relay splits a frame by the `RouteTable`,
 * copies the requests for each peer into the frame that its link sends at the end of the tick, and
 * passes the responses on as bytes. Links and peers keep the order, so these requests lock no keys.
 *
 * Requests in flight lock their keys (`lockKeys`) only when the link no longer keeps the order: the
 * table has changed, a request of the session takes another path, or a relayed one has failed.
 * Later requests for those keys then wait in the dispatcher, which also takes over the retries
 * (`retryOrder.ts`).
 *
 * The calls that the Redis port has sorted by peer are relayed as batches, without an object for
 * each. They get their objects in the same cases, and if their responses are out of order.
 */
import { ignore } from '../../../base/ignore.js';
import { invariant } from '../../../base/invariant.js';
import { routingSlotOf } from '../../../base/slot.js';
import { releaseWaiting, reserveWaiting } from '../../../pipeline/sessions/memoryBudget.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import { u32At } from '../../../protocol/bytes.js';
import { isCallPart, isRead } from '../../../protocol/commands.js';
import { decodeLevel, isLevelOne } from '../../../protocol/consistencyLevel.js';
import type { FrameWriter } from '../../../protocol/frameWriter.js';
import { firstRequest, RequestReader } from '../../../protocol/requestReader.js';
import { copyRange } from '../../../protocol/resp/replyWriter.js';
import { responseMessage } from '../../../protocol/response.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import {
  FLAG_PEEK,
  ID_AT,
  OP_CALL,
  OP_READ_CALL,
  REQUEST_OPCODE_AT,
} from '../../../protocol/wire.js';
import { MIN_SPARE_BYTES, spareWriters } from '../../../sockets/spareWriters.js';
import type { Member } from '../../../topology/topology.js';
import { countRequests } from '../../repair/batches.js';
import type { PendingRequest } from '../../transport/forwarder.js';
import type { RequestBatch } from '../../transport/pendingBatch.js';
import type { RecentWrites } from '../delivery/recentWrites.js';
import { DEFAULT_TIMEOUT_MS, FrameCopier, KeyRequest, orderHashOf } from '../keyRequest.js';
import type { PeerHealth } from '../peerHealth.js';
import type { WriteAcks } from '../quorum/writeAcks.js';
import type { RequestContext } from '../requestContext.js';
import type { FailoverRouting } from '../routing/failoverRouting.js';
import type { LocalReads } from '../routing/localReads.js';
import { RouteTable } from '../routing/routeTable.js';
import type { WaitingRequests } from '../waitingRequests.js';
import { HEDGE_MS } from './forwarding.js';
import { hasUnknownOutcome, isRefusal } from './lostResponse.js';
import { FOR_MASTER, prefixFor } from './peerRequests.js';
import { type LockingRequest, SharedLock } from './retryOrder.js';

export interface RelayDeps extends RequestContext {
  readonly acks: Pick<WriteAcks, 'cancel' | 'whenAcknowledged'>;
  readonly health: Pick<PeerHealth, 'isUp'>;
  readonly failover: Pick<FailoverRouting, 'copyFor'>;
  readonly recentWrites: Pick<RecentWrites, 'record'>;
  readonly waiting: Pick<WaitingRequests, 'holdsKeys' | 'mustWait' | 'lock' | 'unlock'>;
  readonly localReads: Pick<LocalReads, 'holderFor'>;
}

class RelayedRequest implements PendingRequest, LockingRequest {
  /** The request id on the link, which replaces `clientId` there. */
  id = 0;
  readonly owner: SessionRelay;
  readonly target: Member;
  readonly position: number;
  readonly clientId: number;
  readonly opcode: number;
  readonly isRead: boolean;
  /** The dispatcher cannot send the part of a split command; see `Coordinator.#checkPart`. */
  readonly isPart: boolean;
  /** A copy of part of the frame, kept for a retry. The request starts at `at`. */
  readonly buffer: Uint8Array;
  /** The owner of `buffer` if that is from `spareWriters`, until the request is released. */
  readonly spare: FrameWriter | undefined;
  readonly at: number;
  readonly length: number;
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly timeoutMs: number;
  readonly deadlineMs: number;
  slowAtMs: number | undefined = undefined;
  /** The routing slot of a write, and -1 for a read. */
  writtenSlot = -1;
  state: LockingRequest['state'] = 'sent';
  /** The neighbors in the session's doubly linked list of relayed requests that have no lock. */
  previous: RelayedRequest | undefined = undefined;
  next: RelayedRequest | undefined = undefined;
  lock: SharedLock<RelayedRequest> | undefined = undefined;
  isOvertaken = false;

  constructor(
    owner: SessionRelay,
    target: Member,
    position: number,
    copier: FrameCopier,
    reader: RequestReader,
    nowMs: number,
  ) {
    this.owner = owner;
    this.target = target;
    this.position = position;
    this.clientId = reader.id;
    this.opcode = reader.opcode;
    this.isRead = isRead(reader.opcode);
    this.isPart = isCallPart(reader.opcode, reader.flags);
    this.length = reader.end - reader.at;
    this.spare = this.length < MIN_SPARE_BYTES ? undefined : spareWriters.take(this.length);
    if (this.spare !== undefined) copyRange(reader.view, reader.at, reader.end, this.spare);
    this.buffer = this.spare?.bytes ?? copier.copy(reader.at, reader.end);
    const offset = this.spare === undefined ? copier.offset : reader.at;
    this.at = reader.at - offset;
    this.keyAt = reader.keyAt - offset;
    this.keyEnd = reader.valueAt - offset;
    this.timeoutMs = reader.deadlineMs || DEFAULT_TIMEOUT_MS;
    this.deadlineMs = nowMs + this.timeoutMs;
  }

  callback(response: ResponseReader | undefined, isUnsent = false): void {
    if (this.state === 'sent') this.owner.onResponse(this, response, isUnsent);
  }

  onSlow(): void {
    if (this.isRead && this.state === 'sent') this.owner.hedge(this);
  }

  get waitsForBusyPeer(): boolean {
    return this.owner.routesToMaster && this.timeoutMs === DEFAULT_TIMEOUT_MS;
  }

  get bytes(): Uint8Array {
    return this.buffer.subarray(this.at, this.at + this.length);
  }

  get key(): Uint8Array {
    return this.buffer.subarray(this.keyAt, this.keyEnd);
  }

  /** Converts the request for the dispatcher, and keeps its deadline. See `Retry.isPassed`. */
  toRetry({ view, progress, clock }: RelayDeps, session: Session, isPassed: boolean): KeyRequest {
    const { bytes } = this;
    const reader = firstRequest(bytes);
    const arrivalMs = this.deadlineMs - this.timeoutMs;
    const copier = new FrameCopier(bytes);
    const level = decodeLevel(reader.level) ?? 'one';
    const request = new KeyRequest(session, copier, reader, level, arrivalMs, view.unsharded);
    const ageMs = clock.monotonicMs() - arrivalMs;
    request.isOverdue = ageMs >= HEDGE_MS;
    if (isPassed) request.writtenBeforeMs = clock.nowMs() - ageMs - progress.clocks.clockSpreadMs;
    return request;
  }
}

/** CALLs of one session for one master. */
class RelayedBatch implements RequestBatch {
  readonly prefix = FOR_MASTER;
  readonly waitsForBusyPeer = true;
  readonly owner: SessionRelay;
  readonly target: Member;
  readonly frame: Uint8Array;
  readonly count: number;
  /** That of its first call; see `LockingRequest`. */
  readonly position: number;
  readonly deadlineMs: number;
  /** The index and the offset of the first call without a response. */
  next = 0;
  at = 0;
  /** The index of the last write that has a response, or -1. */
  lastWrite = -1;
  /** Once it has been divided: by index, the calls without a response. */
  requests: (RelayedRequest | undefined)[] | undefined = undefined;

  constructor(
    owner: SessionRelay,
    target: Member,
    position: number,
    frame: Uint8Array,
    nowMs: number,
  ) {
    this.owner = owner;
    this.target = target;
    this.position = position;
    this.frame = frame;
    this.deadlineMs = nowMs + DEFAULT_TIMEOUT_MS;
    this.count = countRequests(frame);
  }

  onResponse(index: number, response: ResponseReader | undefined): void {
    if (this.requests === undefined) {
      if (index === this.next && response !== undefined && !isRefusal(response.status)) {
        this.owner.onBatchResponse(this, response);
        return;
      }
      this.owner.divideBatches();
    }
    const requests = this.requests as (RelayedRequest | undefined)[];
    const request = requests[index];
    requests[index] = undefined;
    request?.callback(response);
  }

  onSlow(): void {
    this.owner.divideBatches();
    for (const request of this.requests ?? []) request?.onSlow();
  }

  done(isComplete: boolean): void {
    if (isComplete) return;
    for (let index = this.next; index < this.count; index++) this.onResponse(index, undefined);
  }
}

/** The relay's state that all sessions of a thread share. */
export class Relay {
  readonly deps: RelayDeps;
  readonly routes: RouteTable;
  /** The number of relayed requests that still have a memory reservation. */
  unfinished = 0;
  readonly #sessions = new WeakMap<Session, SessionRelay>();
  /** Consecutive responses for one session, which are delivered as one message. */
  #runSession: Session | undefined;
  #runBytes: Uint8Array | undefined;
  #runAt = 0;
  #runEnd = 0;

  constructor(deps: RelayDeps) {
    this.deps = deps;
    this.routes = new RouteTable(deps);
    deps.forwarder.afterResponses = () => this.flush();
  }

  /** Must be called for each frame, before its requests are routed. */
  beginFrame(session: Session): SessionRelay {
    this.routes.refresh();
    let relay = this.#sessions.get(session);
    if (relay === undefined) {
      relay = new SessionRelay(this, session);
      this.#sessions.set(session, relay);
    }
    relay.setGeneration(this.routes.generation);
    return relay;
  }

  /** Gives a response its client's id, in place, and adds it to those that `flush` delivers. */
  respond(session: Session, clientId: number, response: ResponseReader): void {
    const { bytes, at } = response;
    if (session !== this.#runSession || at !== this.#runEnd) {
      this.flush();
      this.#runSession = session;
      this.#runBytes = bytes;
      this.#runAt = at;
    }
    invariant(bytes === this.#runBytes, 'joined responses come from one message');
    this.#runEnd = response.bodyEnd;
    response.view.setUint32(at + ID_AT, clientId, true);
  }

  flush(): void {
    const session = this.#runSession;
    const bytes = this.#runBytes;
    if (session === undefined || bytes === undefined) return;
    this.#runSession = undefined;
    this.#runBytes = undefined;
    this.deps.deliver(session, bytes.subarray(this.#runAt, this.#runEnd));
  }
}

/**
 * The relayed requests of one session.
 *
 * Invariant: the requests without a lock were routed under one generation of the route table, found
 * their keys unlocked when they were sent, and are in one order group: a class of commands that
 * run in the order in which they are sent (`RouteTable.orderGroupOf`). The caller must call
 * `lockKeys` before it gives a request to the dispatcher, or holds one back. One that is
 * `localWithLevel` needs no locks, because none of these requests is for its partition.
 */
export class SessionRelay {
  readonly #relay: Relay;
  readonly #deps: RelayDeps;
  readonly #session: Session;
  #generation = 0;
  /** False while local requests of an older route table may still wait for the executor. */
  #isCurrent = false;
  #orderGroup: string | undefined;
  #lastUnlocked: RelayedRequest | undefined;
  /** Oldest first. They count as requests without a lock, and were sent after all others. */
  readonly #batches: RelayedBatch[] = [];
  /** The slots of the local reads that may not have run yet. */
  readonly #readsOfCopies = new Set<number>();
  /** By peer id, the `position` of the last unlocked write that the peer has responded to. */
  #lastWrites: Map<string, number> | undefined;

  constructor(relay: Relay, session: Session) {
    this.#relay = relay;
    this.#deps = relay.deps;
    this.#session = session;
  }

  get routesToMaster(): boolean {
    return this.#session.routesToMaster;
  }

  setGeneration(generation: number): void {
    if (generation !== this.#generation) {
      this.#generation = generation;
      this.#isCurrent = false;
      this.lockKeys();
    }
    const { hasUnexecutedFrames } = this.#session;
    this.#isCurrent ||= !hasUnexecutedFrames;
    if (this.#readsOfCopies.size > 0 && !hasUnexecutedFrames && this.#lastUnlocked === undefined)
      this.#readsOfCopies.clear();
  }

  /** Routes the reader's current request, which has a routed opcode. `nowMs` is monotonic. */
  route(
    frame: Uint8Array,
    reader: RequestReader,
    copier: FrameCopier,
    nowMs: number,
    routesToMaster: boolean,
  ): 'local' | 'localWithLevel' | 'relayed' | 'dispatcher' {
    const session = this.#session;
    this.divideBatches();
    // The master does not order requests that wait for other owners, but reads need no order.
    const hasLevel = !isLevelOne(reader.level);
    if (hasLevel && !(reader.opcode === OP_READ_CALL && session.routesToMaster))
      return 'dispatcher';
    if ((reader.flags & FLAG_PEEK) !== 0 || reader.valueAt === reader.keyAt) return 'dispatcher';
    if (session.tokenState !== undefined) return 'dispatcher';
    const path = this.#relay.routes.pathOf(session, frame, reader, routesToMaster);
    if (path === 'dispatcher') return path;
    if (path === 'local' && hasLevel) return 'localWithLevel';
    if (path === 'local') return this.#isLocked(frame, reader) ? 'dispatcher' : path;
    // A native client's READ_CALL runs on the master, which may lack the client's writes on this
    // node. The dispatcher first sends the master this node's copy of the key (`forwarding.ts`).
    if (routesToMaster && !session.routesToMaster) return 'dispatcher';
    const holder = session.mayReadLocally && !hasLevel ? this.#holderFor(frame, reader) : undefined;
    const { view, health, maxWaitingBytes } = this.#deps;
    if (holder?.id === view.self) {
      if (this.#isLocked(frame, reader)) return 'dispatcher';
      this.#readsOfCopies.add(this.#slotOf(frame, reader.keyAt, reader.valueAt));
      return 'local';
    }
    const orderGroup = hasLevel ? 'unordered' : this.#relay.routes.orderGroupOf(reader.opcode);
    if (orderGroup !== this.#orderGroup) this.lockKeys();
    this.#orderGroup = orderGroup;
    if (!this.#isCurrent || this.#isLocked(frame, reader) || this.#awaitsAcks(frame, reader))
      return 'dispatcher';
    if (this.#mayOvertakeRead(frame, reader)) return 'dispatcher';
    if (!health.isUp(holder ?? path)) return 'dispatcher';
    if (!reserveWaiting(session, reader.end - reader.at, maxWaitingBytes)) return 'dispatcher';
    if (holder !== undefined)
      this.#readsOfCopies.add(this.#slotOf(frame, reader.keyAt, reader.valueAt));
    this.#send(holder ?? path, reader, copier, nowMs, holder !== undefined);
    return 'relayed';
  }

  /** See `Pipeline.submitForPeer`. Returns false unless `route` would relay each to its master. */
  sendBatch(target: Member, frame: Uint8Array): boolean {
    const session = this.#session;
    const { waiting, forwarder, health, clock, maxWaitingBytes } = this.#deps;
    const orderGroup = this.#relay.routes.orderGroupOf(OP_CALL);
    if (this.#lastUnlocked !== undefined && orderGroup !== this.#orderGroup) return false;
    if (!this.#isCurrent || waiting.holdsKeys(session) || session.heldBytes > 0) return false;
    if (session.tokenState !== undefined || this.#readsOfCopies.size > 0) return false;
    if (session.memory?.shouldDelay(session.forwardedBytes, frame.length)) return false;
    if (!health.isUp(target)) return false;
    const batch = new RelayedBatch(this, target, forwarder.relayed, frame, clock.monotonicMs());
    if (!reserveWaiting(session, frame.length, maxWaitingBytes, batch.count)) return false;
    if (!forwarder.relayBatch(target, batch, batch.count)) {
      releaseWaiting(session, frame.length, batch.count);
      return false;
    }
    this.#orderGroup = orderGroup;
    this.#batches.push(batch);
    this.#relay.unfinished += batch.count;
    return true;
  }

  /** For the response to the batch's next call, which is no refusal. */
  onBatchResponse(batch: RelayedBatch, response: ResponseReader): void {
    const { frame, at } = batch;
    batch.at += u32At(frame, at);
    if (frame[at + REQUEST_OPCODE_AT] === OP_CALL) {
      if (batch.lastWrite < 0) this.#session.onWrittenBy(batch.target.id);
      batch.lastWrite = batch.next;
      this.#deps.recentWrites.record(batch.target, frame, at);
    }
    if (++batch.next === batch.count) {
      if (this.#batches[0] === batch) this.#batches.shift();
      else this.#batches.splice(this.#batches.indexOf(batch), 1);
      this.#releaseAnswered(batch);
    }
    this.#relay.respond(this.#session, u32At(frame, at + ID_AT), response);
  }

  #releaseAnswered({ target, position, lastWrite, at, next }: RelayedBatch): void {
    if (lastWrite >= 0) this.#noteWrite(target, position + lastWrite);
    releaseWaiting(this.#session, at, next);
    this.#relay.unfinished -= next;
  }

  /** Makes each call of a batch that has no response a request of its own. */
  divideBatches(): void {
    if (this.#batches.length === 0) return;
    for (const batch of this.#batches.splice(0)) {
      const { target, frame, position } = batch;
      const sentMs = batch.deadlineMs - DEFAULT_TIMEOUT_MS;
      const copier = new FrameCopier(frame);
      const reader = new RequestReader(frame);
      const requests = new Array<RelayedRequest | undefined>(batch.count).fill(undefined);
      reader.reset(batch.at, frame.length);
      for (let index = batch.next; reader.next(); index++) {
        const request = new RelayedRequest(this, target, position + index, copier, reader, sentMs);
        requests[index] = request;
        this.#link(request);
      }
      batch.requests = requests;
      this.#releaseAnswered(batch);
    }
  }

  #slotOf(bytes: Uint8Array, keyAt: number, keyEnd: number): number {
    return routingSlotOf(this.#deps.view.unsharded, bytes, keyAt, keyEnd);
  }

  /** The member other than the master that is to serve a request, if there is one. */
  #holderFor(frame: Uint8Array, reader: RequestReader): Member | undefined {
    const { opcode, flags, keyAt, valueAt } = reader;
    const { view, localReads } = this.#deps;
    if (isCallPart(opcode, flags)) return undefined;
    if (opcode !== OP_READ_CALL || view.isDurable(frame, keyAt, valueAt)) return undefined;
    const slot = this.#slotOf(frame, keyAt, valueAt);
    const holder = localReads.holderFor(view.partitionOf(frame, keyAt, valueAt), slot);
    return holder && !this.#isWriting(slot) ? holder : undefined;
  }

  /** Whether a write to the slot is in flight without a lock. */
  #isWriting(slot: number): boolean {
    for (let it = this.#lastUnlocked; it !== undefined; it = it.previous)
      if (it.writtenSlot === slot) return true;
    return false;
  }

  /** A write could be replicated to a copy before an earlier read of that copy has run. */
  #mayOvertakeRead(frame: Uint8Array, { opcode, keyAt, valueAt }: RequestReader): boolean {
    if (this.#readsOfCopies.size === 0 || isRead(opcode)) return false;
    return this.#readsOfCopies.has(this.#slotOf(frame, keyAt, valueAt));
  }

  #isLocked(frame: Uint8Array, { opcode, keyAt, valueAt }: RequestReader): boolean {
    const { waiting } = this.#deps;
    const session = this.#session;
    if (!waiting.holdsKeys(session)) return false;
    const keyHash = orderHashOf(session, this.#deps.view.unsharded, frame, keyAt, valueAt);
    return waiting.mustWait(session, keyHash, isRead(opcode));
  }

  /** Whether the session's write of the key, run here above level `one`, is unacknowledged. */
  #awaitsAcks(frame: Uint8Array, { keyAt, valueAt }: RequestReader): boolean {
    const session = this.#session;
    if (session.heldBytes === 0) return false;
    const keyHash = orderHashOf(session, this.#deps.view.unsharded, frame, keyAt, valueAt);
    return this.#deps.acks.whenAcknowledged(session, keyHash, ignore);
  }

  #send(
    target: Member,
    reader: RequestReader,
    copier: FrameCopier,
    nowMs: number,
    isForCopy: boolean,
  ): void {
    const { forwarder, acks } = this.#deps;
    const request = new RelayedRequest(this, target, forwarder.relayed, copier, reader, nowMs);
    const isForMaster = this.#session.routesToMaster && !isForCopy;
    if (request.isRead && !isForMaster) request.slowAtMs = nowMs + HEDGE_MS;
    // If this write was to run here until the cluster changed (`Pipeline.reroute`), `WriteAcks`
    // may still expect to hold its response until replicas acknowledge it.
    if (!request.isRead) acks.cancel(this.#session, reader.id);
    this.#link(request);
    this.#relay.unfinished++;
    forwarder.relay(target, reader, request, prefixFor(isForMaster));
  }

  #link(request: RelayedRequest): void {
    if (!request.isRead)
      request.writtenSlot = this.#slotOf(request.buffer, request.keyAt, request.keyEnd);
    const last = this.#lastUnlocked;
    if (last !== undefined) last.next = request;
    request.previous = last;
    this.#lastUnlocked = request;
  }

  #unlink(request: RelayedRequest): void {
    const { previous, next } = request;
    invariant(
      next !== undefined || request === this.#lastUnlocked,
      'only a listed request is unlinked',
    );
    if (previous !== undefined) previous.next = next;
    if (next !== undefined) next.previous = previous;
    else this.#lastUnlocked = previous;
    request.previous = undefined;
    request.next = undefined;
  }

  #release(request: RelayedRequest): void {
    if (request.spare !== undefined) spareWriters.release(request.spare);
    releaseWaiting(this.#session, request.length);
    this.#relay.unfinished--;
    invariant(this.#relay.unfinished >= 0, 'a relayed request is released once');
  }

  /** Makes the requests in flight lock their keys, so that later ones wait for them. */
  lockKeys(): void {
    this.divideBatches();
    if (this.#lastUnlocked === undefined) return;
    const byKey = new Map<number, RelayedRequest[]>();
    while (this.#lastUnlocked !== undefined) {
      const request: RelayedRequest = this.#lastUnlocked;
      const { buffer, keyAt, keyEnd } = request;
      const keyHash = orderHashOf(this.#session, this.#deps.view.unsharded, buffer, keyAt, keyEnd);
      const later = byKey.get(keyHash);
      if (later === undefined) byKey.set(keyHash, [request]);
      else later.push(request);
      this.#unlink(request);
    }
    for (const [keyHash, requests] of byKey) {
      if (requests.some(({ isRead }) => !isRead)) this.#lock(keyHash, false, requests.reverse());
      else for (const request of requests) this.#lock(keyHash, true, [request]);
    }
  }

  #lock(keyHash: number, isRead: boolean, requests: readonly RelayedRequest[]): void {
    const lock = new SharedLock(keyHash, isRead, requests);
    for (const request of requests) {
      invariant(request.lock === undefined, 'a relayed request locks its key once');
      request.lock = lock;
      request.isOvertaken = this.#isOvertaken(request);
    }
    this.#deps.waiting.lock(this.#session, lock);
  }

  /** Whether a later write got its response first, as happens while the peer reads from disk. */
  #isOvertaken({ target, position }: RelayedRequest): boolean {
    return (this.#lastWrites?.get(target.id) ?? -1) > position;
  }

  #noteWrite({ id }: Member, position: number): void {
    this.#lastWrites ??= new Map();
    if ((this.#lastWrites.get(id) ?? -1) < position) this.#lastWrites.set(id, position);
  }

  /** `response` is undefined if the link has failed or the deadline has passed. */
  onResponse(request: RelayedRequest, response: ResponseReader | undefined, isUnsent: boolean) {
    const { recentWrites } = this.#deps;
    const { target, lock, isRead, position } = request;
    if (response === undefined && hasUnknownOutcome(this.#deps, request.bytes, isUnsent))
      this.#reject(request, STATUS.OUTCOME_UNKNOWN);
    else if (response === undefined || isRefusal(response.status)) this.#fail(request);
    // This read ran without an earlier write of its key, which has failed. Both are retried.
    else if (isRead && lock?.hasFailedBefore(request)) this.#fail(request);
    else {
      if (!isRead) {
        recentWrites.record(target, request.buffer, request.at);
        this.#session.onWrittenBy(target.id);
      }
      this.#relay.respond(this.#session, request.clientId, response);
      // `respond` may deliver earlier responses, upon which the session may have locked its keys.
      if (request.lock !== undefined) this.#finish(request, 'responded');
      else {
        if (!isRead) this.#noteWrite(request.target, position);
        this.#unlink(request);
        this.#release(request);
      }
    }
  }

  /** Hands a slow read to the dispatcher if another owner may serve it. */
  hedge(request: RelayedRequest): void {
    const { view, failover } = this.#deps;
    const { isPart, key, target } = request;
    const session = this.#session;
    const isForCopy = session.routesToMaster && view.masterOf(key)?.id !== target.id;
    if (!isPart && !isForCopy && failover.copyFor(session, request, target) === undefined) return;
    this.lockKeys();
    // The lock is not for reading if a write of the key is in flight.
    if (request.lock?.isRead && !request.isOvertaken) this.#fail(request);
  }

  #reject(request: RelayedRequest, status: number): void {
    this.lockKeys();
    this.#deliverStatus(request, status);
    this.#finish(request, 'responded');
  }

  #deliverStatus({ clientId: id, opcode }: RelayedRequest, status: number): void {
    this.#deps.deliver(this.#session, responseMessage({ id, opcode, status }));
  }

  #failureOf({ deadlineMs }: RelayedRequest): number {
    return this.#deps.clock.monotonicMs() >= deadlineMs ? STATUS.TIMEOUT : STATUS.UNAVAILABLE;
  }

  #fail(request: RelayedRequest): void {
    this.lockKeys();
    if (!request.isOvertaken && !request.isPart) this.#finish(request, 'failed');
    else this.#reject(request, this.#failureOf(request));
  }

  /** Once the last request of a key has finished, the dispatcher gets the key and the retries. */
  #finish(request: RelayedRequest, state: 'failed' | 'responded'): void {
    const lock = request.lock as SharedLock<RelayedRequest>;
    if (!lock.finish(request, state)) return;
    const { retried, rejected } = lock.sortFailures(this.#deps.calls);
    const retries = retried.map((it) => it.request.toRetry(this.#deps, this.#session, it.isPassed));
    for (const finished of lock.requests) this.#release(finished);
    for (const failed of rejected) this.#deliverStatus(failed, this.#failureOf(failed));
    this.#deps.waiting.unlock(this.#session, lock, retries);
  }
}
