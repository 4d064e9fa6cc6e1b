/**
 * Forwards one thread's requests to other nodes, over one link per node. Requests made in the same
 * event-loop iteration are batched into frames of limited size, because the peer's frame limit is
 * only slightly above the maximum value size. Each request gets a per-link id, and its callback
 * runs exactly once: with the response, or with undefined on disconnect or timeout.
 *
 * A frozen or cut-off peer closes nothing. So a link that owes responses and delivers nothing is
 * pinged, and counts as *silent* if the ping has no response either.
 */
import { IdleWatch } from '../../base/clock.js';
import { coalesce } from '../../base/coalesce.js';
import { IdTable } from '../../base/idTable.js';
import { ignore } from '../../base/ignore.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { isPubSub } from '../../protocol/commands.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import { responseMessage } from '../../protocol/response.js';
import { firstResponse, type ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  ID_AT,
  OP_AWAIT_TURN,
  OP_CALL,
  OP_CHECK_REPLICA,
  OP_CLOCK,
  OP_PEER_CALL,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import type { PeerCredentials } from './peerCredentials.js';
import { createWebSocketLink, type Link, type LinkFactory } from './peerLink.js';
import { PendingBatch, type RequestBatch } from './pendingBatch.js';

export interface ForwarderDeps extends Runtime {
  readonly self: () => string;
  readonly credentials: PeerCredentials;
  /** The limit on unsent bytes, which is divided among the peers. */
  readonly maxBufferedBytes?: number | undefined;
  /** Whether to avoid a member although its link is up, as that of a wrong MTU comes up again. */
  readonly isUnreachable?: (id: string) => boolean;
  /** Whether a member runs a long call; see `membership/linkMonitor.ts`. */
  readonly isBusy?: (id: string) => boolean;
  /** Defaults to WebSocket links. */
  readonly makeLink?: LinkFactory | undefined;
}

export interface PendingRequest {
  /** Its id on the link, which the forwarder sets. */
  id: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** When `onSlow` is called, once, if there is no response yet. */
  slowAtMs?: number | undefined;
  /** The peer holds it until something happens, so it says nothing of the link. */
  readonly isLongPoll?: boolean;
  /** Its client has set no deadline, so it does not expire while either node is busy. */
  readonly waitsForBusyPeer?: boolean;
  /**
   * Called once, asynchronously. It may modify the bytes of the response. Without a response,
   * `isUnsent` is true if the request has certainly not left this node.
   */
  callback(response: ResponseReader | undefined, isUnsent?: boolean): void;
  /** Also called when the link falls silent. */
  onSlow?(): void;
}

type Sender = Pick<PendingRequest, 'callback'>;

interface PeerConnection {
  /** The member's entry in the latest topology. */
  member: Member;
  readonly link: Link;
  /** The frame being built. Finished frames wait in `waiting` until the link is up. */
  readonly frame: FrameWriter;
  /** Whether the last request was for a service, so that another such may follow in its frame. */
  endsWithService: boolean;
  /** The prefix of the last request. A prefix covers all requests of its frame. */
  prefix: Uint8Array | undefined;
  waiting: Uint8Array[];
  waitingBytes: number;
  /** The peer's frame limit, from its last handshake. */
  maxFrameBytes: number;
  /** The peer's run id, from its last handshake. */
  run: string | undefined;
  readonly pending: IdTable<PendingRequest>;
  /** The oldest first, which is the one that a response usually belongs to. */
  batches: PendingBatch[];
  nextId: number;
  send: ((frame: Uint8Array) => void) | undefined;
  /** The checks in a row that have found responses due, and none received. */
  quietChecks: number;
  /** As last reported to `onLinkChange`. A link is `lost` until it has tried to connect again. */
  state: 'connecting' | 'up' | 'silent' | 'lost' | 'failed';
}

/** How often deadlines are checked. */
const TIMEOUT_CHECK_MS = 20;
/** Checks are counted instead of time, because a pause of this thread says nothing of a peer. */
const PING_CHECKS = 100 / TIMEOUT_CHECK_MS;
const SILENT_CHECKS = 240 / TIMEOUT_CHECK_MS;
/** The coordinator answers this at once, even while the link's other requests wait. */
const PING = requestFrame({ id: 0, opcode: OP_CLOCK });
const PING_TIMEOUT_MS = 1_000;
/** Maximum frame size, unless a single request is larger. */
const FRAME_BYTES = 256 * 1024;
/** Maximum bytes queued per node. A single request is always accepted. */
const WAITING_MAX = 8 * 1024 * 1024;
/** Maximum bytes buffered in the socket to a slow peer. */
const UNSENT_MAX = 64 * 1024 * 1024;

/** Like those of pub/sub, these requests are served only at the start of a frame. */
const SERVICE_OPCODES: readonly number[] = [OP_AWAIT_TURN, OP_PEER_CALL, OP_CHECK_REPLICA];

/** Sends requests to other nodes and matches their responses. One per thread. */
export class Forwarder {
  /** Called with a member's run id on connect, before any of its responses. */
  onRun: (id: string, run: string) => void = () => {};
  /** Called when a link has connected, failed, fallen silent or recovered. It enables the pings. */
  onLinkChange: ((member: Member) => void) | undefined;
  /** Called after the callbacks for one message, while its bytes are still valid. */
  afterResponses: () => void = ignore;
  /** The number of requests that `relay` and `relayBatch` have taken. */
  relayed = 0;
  readonly #deps: ForwarderDeps;
  readonly #peers = new Map<string, PeerConnection>();
  readonly #flushSoon: () => void;
  readonly #idleWatch: IdleWatch;
  #timer: Timer | undefined;
  /** Whether a request has been made since the last check, so that the timer is worth keeping. */
  #wasUsed = false;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
    this.#idleWatch = new IdleWatch(deps.clock);
    this.#flushSoon = coalesce(deps.timers, () => {
      for (const peer of this.#peers.values()) this.#flush(peer);
    });
  }

  /** Whether no requests are in flight. */
  get idle(): boolean {
    for (const { pending, batches } of this.#peers.values()) {
      if (pending.size > 0 || batches.length > 0) return false;
    }
    return true;
  }

  /** Whether a link holds bytes that its socket has not taken. */
  get isLinkFull(): boolean {
    return [...this.#peers.values()].some(({ link }) => (link.unsentBytes ?? 0) > 0);
  }

  /** Whether the link to a member has not failed. Opens the link if there is none. */
  canReach(member: Member): boolean {
    return !this.#peerFor(member).link.failed && !this.#deps.isUnreachable?.(member.id);
  }

  /** Like `canReach`, but also false while the link is silent. */
  isResponsive(member: Member): boolean {
    const { link, state } = this.#peerFor(member);
    return !link.failed && state !== 'silent' && !this.#deps.isUnreachable?.(member.id);
  }

  /** Whether the link to a member is up. Opens the link if there is none. */
  isConnected(member: Member): boolean {
    return this.#peerFor(member).send !== undefined;
  }

  /** Whether a link has closed, and has not been tried again. Its member may well be serving. */
  isReconnecting(member: Member): boolean {
    return this.#peerFor(member).state === 'lost';
  }

  /** The run id with which a member last connected. It changes with every start. */
  runOf(id: string): string | undefined {
    return this.#peers.get(id)?.run;
  }

  /**
   * Sends a request to a member. `deadlineMs` is on the monotonic clock. A request with a
   * `prefix`, such as an epoch fence, shares its frame only with those given the same array.
   */
  request(
    member: Member,
    request: Uint8Array,
    deadlineMs: number,
    callback: PendingRequest['callback'],
    prefix?: Uint8Array,
  ): void {
    const isLongPoll = request[REQUEST_OPCODE_AT] === OP_AWAIT_TURN;
    this.send(member, request, { id: 0, deadlineMs, isLongPoll, callback }, prefix);
  }

  /** The general form of `request`. */
  send(member: Member, request: Uint8Array, pending: PendingRequest, prefix?: Uint8Array): void {
    const peer = this.#peerFor(member);
    const opcode = request[REQUEST_OPCODE_AT] ?? 0;
    if (!this.#makeRoom(peer, opcode, request.length, pending, prefix)) return;
    peer.frame.data(request);
    addPending(peer, request.length, pending);
    this.#flushSoon();
  }

  /** Like `request`, for the reader's current request, and without allocating. */
  relay(
    member: Member,
    { view, opcode, at, end }: RequestReader,
    pending: PendingRequest,
    prefix?: Uint8Array,
  ): void {
    const peer = this.#peerFor(member);
    this.relayed++;
    if (!this.#makeRoom(peer, opcode, end - at, pending, prefix)) return;
    copyRange(view, at, end, peer.frame);
    addPending(peer, end - at, pending);
    this.#flushSoon();
  }

  /** Sends many requests to a member, without allocating for each. The frame is copied. */
  requestBatch(member: Member, batch: RequestBatch): void {
    const sender = { callback: () => batch.done(false) };
    if (this.#addBatch(this.#peerFor(member), batch, sender)) this.#flushSoon();
  }

  /** Like `requestBatch`, for `count` requests. Returns false unless they can be sent now. */
  relayBatch(member: Member, batch: RequestBatch, count: number): boolean {
    const peer = this.#peerFor(member);
    if (!peer.link.up || !this.#addBatch(peer, batch, undefined)) return false;
    this.relayed += count;
    // A single request that has woken the thread is mostly alone, and would wait for nothing.
    if (count === 1 && this.#idleWatch.hasWaited()) this.#flush(peer);
    else this.#flushSoon();
    return true;
  }

  #addBatch(peer: PeerConnection, batch: RequestBatch, sender: Sender | undefined): boolean {
    const opcode = batch.frame[REQUEST_OPCODE_AT] ?? 0;
    if (!this.#makeRoom(peer, opcode, batch.frame.length, sender, batch.prefix)) return false;
    const { frame, nextId: firstId } = peer;
    frame.data(batch.frame);
    for (let at = frame.at - batch.frame.length; at < frame.at; ) {
      assignId(peer, at);
      at += frame.view.getUint32(at + SIZE_AT, true);
    }
    peer.batches.push(new PendingBatch(batch, firstId, (peer.nextId - firstId) >>> 0));
    return true;
  }

  /** Sends a frame that has no response at once, or drops it if the link is down or backed up. */
  sendOneWay(member: Member, frame: Uint8Array): void {
    const { link, send } = this.#peerFor(member);
    if ((link.unsentBytes ?? 0) <= WAITING_MAX && this.canReach(member)) send?.(frame);
  }

  /** Prepares the current frame for requests of `bytes` in all, or else calls back later. */
  #makeRoom(
    peer: PeerConnection,
    opcode: number,
    bytes: number,
    sender: Sender | undefined,
    prefix?: Uint8Array,
  ): boolean {
    const { frame } = peer;
    const length = bytes + (prefix?.length ?? 0);
    const isForService = isPubSub(opcode) || SERVICE_OPCODES.includes(opcode);
    const needsOwnFrame = prefix !== peer.prefix || (isForService && !peer.endsWithService);
    if (needsOwnFrame || frame.at + length > FRAME_BYTES) this.#finishFrame(peer);
    peer.endsWithService = isForService;
    peer.prefix = prefix;
    const heldBytes = peer.waitingBytes + frame.at;
    const shareBytes = (this.#deps.maxBufferedBytes ?? Number.POSITIVE_INFINITY) / this.#peers.size;
    const maxBytes = Math.min(UNSENT_MAX, Math.max(2 * FRAME_BYTES, shareBytes));
    const rejection = rejectionFor(peer, opcode, length, maxBytes);
    const isFull = heldBytes > 0 && heldBytes + length > Math.min(WAITING_MAX, maxBytes);
    if (rejection !== undefined || isFull) {
      if (sender !== undefined) this.#rejectSoon(sender, rejection);
      return false;
    }
    if (prefix !== undefined && frame.at === 0) {
      frame.data(prefix);
      // Its response is ignored: a peer that rejects the prefix rejects the requests too.
      peer.nextId = peer.pending.nextFreeId(peer.nextId);
      assignId(peer, 0);
    }
    this.#wasUsed = true;
    this.#timer ??= this.#deps.timers.every(TIMEOUT_CHECK_MS, this.#expireRequests);
    return true;
  }

  #rejectSoon(sender: Sender, response?: ResponseReader): void {
    this.#deps.timers.soon(() => {
      sender.callback(response, true);
      this.afterResponses();
    });
  }

  #peerFor(member: Member): PeerConnection {
    const existing = this.#peers.get(member.id);
    if (existing?.member.host === member.host && existing.member.port === member.port) {
      existing.member = member;
      return existing;
    }
    if (existing !== undefined) this.#close(existing);
    return this.#open(member);
  }

  #open(member: Member): PeerConnection {
    const { self, credentials, timers, random, makeLink = createWebSocketLink } = this.#deps;
    const peer: PeerConnection = {
      member,
      link: makeLink({
        host: member.host,
        port: member.port,
        credentials,
        timers,
        random,
        name: `peer ${self()}`,
        expected: () => peer.member,
        isPeerBusy: () => this.#isBusy(peer),
        onUp: (send, run, maxFrameBytes = Number.POSITIVE_INFINITY) => {
          peer.send = send;
          peer.maxFrameBytes = maxFrameBytes;
          peer.run = run;
          if (run !== undefined) this.onRun(peer.member.id, run);
          this.#setState(peer, 'up');
          this.#flush(peer);
        },
        onDown: () => {
          this.#setState(peer, peer.send === undefined ? 'failed' : 'lost');
          this.#failPending(peer);
        },
        onResponses: (responses) => this.#onResponses(peer, responses),
      }),
      frame: new FrameWriter(),
      endsWithService: false,
      prefix: undefined,
      waiting: [],
      waitingBytes: 0,
      maxFrameBytes: Number.POSITIVE_INFINITY,
      run: undefined,
      pending: new IdTable(),
      batches: [],
      nextId: 1,
      send: undefined,
      quietChecks: 0,
      state: 'connecting',
    };
    this.#peers.set(member.id, peer);
    peer.link.start();
    return peer;
  }

  #isBusy({ member }: PeerConnection): boolean {
    return this.#deps.isBusy?.(member.id) === true;
  }

  /** A long call keeps the peer from sending a response, or this thread from reading it. */
  #isEitherBusy(peer: PeerConnection): boolean {
    return this.#isBusy(peer) || this.#deps.isBusy?.(this.#deps.self()) === true;
  }

  #setState(peer: PeerConnection, state: PeerConnection['state']): void {
    if (state === peer.state) return;
    peer.state = state;
    peer.quietChecks = 0;
    if (this.#peers.get(peer.member.id) === peer) this.onLinkChange?.(peer.member);
  }

  #flush(peer: PeerConnection): void {
    if (peer.send === undefined) return;
    for (const frame of peer.waiting.splice(0)) peer.send?.(frame);
    peer.waitingBytes = 0;
    this.#finishFrame(peer);
  }

  /** Sends the current frame, or queues it until the link is up. */
  #finishFrame(peer: PeerConnection): void {
    if (peer.frame.at === 0) return;
    const frame = peer.frame.frame();
    peer.frame.clear(FRAME_BYTES);
    if (peer.send !== undefined) peer.send(frame);
    else {
      peer.waiting.push(frame.slice());
      peer.waitingBytes += frame.length;
    }
  }

  #onResponses(peer: PeerConnection, responses: ResponseReader): void {
    const { pending } = peer;
    peer.quietChecks = 0;
    if (peer.state === 'silent') this.#setState(peer, 'up');
    try {
      while (responses.next()) {
        const request = pending.take(responses.id);
        if (request === undefined) acceptInBatch(peer, responses);
        else request.callback(responses);
      }
    } finally {
      this.afterResponses();
    }
  }

  #failPending(peer: PeerConnection): void {
    const isUnsent = peer.send === undefined;
    peer.send = undefined;
    const failed = inOrder(peer.pending.values());
    for (const { id } of failed) peer.pending.take(id);
    peer.frame.clear(FRAME_BYTES);
    peer.waiting = [];
    peer.waitingBytes = 0;
    failBatches(peer, Number.POSITIVE_INFINITY);
    for (const request of failed) request.callback(undefined, isUnsent);
  }

  /**
   * Fails pending requests explicitly: a link stopped between reconnects does not call `onDown`.
   */
  #close(peer: PeerConnection): void {
    peer.link.stop();
    this.#deps.timers.soon(() => this.#failPending(peer));
  }

  readonly #expireRequests = (): void => {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const peer of this.#peers.values()) {
      const { pending } = peer;
      const requests = pending.values();
      if (this.onLinkChange !== undefined) this.#detectSilence(peer, requests, nowMs);
      const due = requests.filter(({ deadlineMs, slowAtMs = deadlineMs }) => {
        return nowMs >= Math.min(deadlineMs, slowAtMs);
      });
      for (const request of inOrder(due)) {
        request.slowAtMs = undefined;
        if (nowMs < request.deadlineMs) request.onSlow?.();
        else if (!request.waitsForBusyPeer || !this.#isEitherBusy(peer))
          pending.take(request.id)?.callback(undefined);
      }
    }
    for (const peer of this.#peers.values()) failBatches(peer, nowMs, this.#isEitherBusy(peer));
    const wasUsed = this.#wasUsed;
    this.#wasUsed = false;
    if (wasUsed || !this.idle) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  };

  #detectSilence(peer: PeerConnection, requests: PendingRequest[], nowMs: number): void {
    if (peer.state === 'silent' || peer.link.failed) return;
    const isOwing = peer.batches.length > 0 || requests.some(({ isLongPoll }) => !isLongPoll);
    peer.quietChecks = isOwing ? peer.quietChecks + 1 : 0;
    if (peer.quietChecks === PING_CHECKS)
      this.request(peer.member, PING, nowMs + PING_TIMEOUT_MS, ignore);
    if (peer.quietChecks < SILENT_CHECKS) return;
    this.#setState(peer, 'silent');
    for (const request of inOrder([...requests])) request.onSlow?.();
    for (const { batch } of [...peer.batches]) batch.onSlow?.();
  }

  /**
   * Replaces the link to a member. Its requests fail, and a TCP reset keeps those that are still in
   * transit from arriving later.
   */
  reconnect(id: string): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    peer.link.drop();
    this.#close(peer);
    this.#open(peer.member).run = peer.run;
  }

  /** Opens the missing links to `members`, and closes all others. */
  setPeers(members: readonly Member[]): void {
    for (const [id, peer] of [...this.#peers]) {
      if (members.some((member) => member.id === id)) continue;
      this.#peers.delete(id);
      this.#close(peer);
    }
    for (const member of members) {
      const known = this.#peers.get(member.id)?.member ?? member;
      // A node that has lost its state is rejected until it is readmitted. It may then become a
      // master sooner than the link's backoff ends.
      if (!this.canReach(member) && known.instanceId !== member.instanceId)
        this.reconnect(member.id);
    }
  }

  /** Closes all links. */
  stop(): void {
    this.#timer?.cancel();
    this.setPeers([]);
  }
}

/** Gives the link's next id to the request at `at` in the current frame, and returns it. */
function assignId(peer: PeerConnection, at: number): number {
  const id = peer.nextId;
  peer.nextId = (id + 1) >>> 0;
  peer.frame.view.setUint32(at + ID_AT, id, true);
  return id;
}

/** Registers the last request of the current frame. */
function addPending(peer: PeerConnection, length: number, request: PendingRequest): void {
  peer.nextId = peer.pending.nextFreeId(peer.nextId);
  request.id = assignId(peer, peer.frame.at - length);
  peer.pending.add(request);
}

/** Sorts requests into the order in which they were sent. Ids wrap around at 2^32. */
function inOrder(requests: PendingRequest[]): PendingRequest[] {
  return requests.sort((a, b) => (a.id - b.id) | 0);
}

function acceptInBatch(peer: PeerConnection, response: ResponseReader): void {
  for (const pending of peer.batches) {
    if (!pending.accept(response)) continue;
    if (!pending.isComplete) return;
    if (peer.batches[0] === pending) peer.batches.shift();
    else peer.batches = peer.batches.filter((other) => other !== pending);
    pending.batch.done(true);
    return;
  }
}

/** Fails the batches whose deadline is at or before `nowMs`. */
function failBatches(peer: PeerConnection, nowMs: number, isBusy = false): void {
  const isDue = ({ batch }: PendingBatch): boolean =>
    nowMs >= batch.deadlineMs && !(isBusy && batch.waitsForBusyPeer);
  const due = peer.batches.filter(isDue);
  peer.batches = peer.batches.filter((pending) => !isDue(pending));
  for (const { batch } of due) batch.done(false);
}

/** A local error response if the request exceeds the peer's limit or the socket is backed up. */
function rejectionFor(
  { maxFrameBytes, link }: PeerConnection,
  opcode: number,
  length: number,
  maxUnsentBytes: number,
): ResponseReader | undefined {
  // A transaction may have any number of values, and the core takes its commands one by one.
  if (length > maxFrameBytes && opcode !== OP_CALL) return responseTo(opcode, STATUS.TOO_LARGE);
  return (link.unsentBytes ?? 0) > maxUnsentBytes ? responseTo(opcode, STATUS.BUSY) : undefined;
}

function responseTo(opcode: number, status: number): ResponseReader {
  return firstResponse(responseMessage({ id: 0, opcode, status }));
}
