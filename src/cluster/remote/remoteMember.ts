/**
 * The stream of this node's writes to one member of a remote cluster. As for a peer, writes are
 * queued, then become hints. Once a hint is lost the member must resync anyway, so nothing more is
 * stored for it: a remote cluster that stays down costs local writes almost nothing. The remaining
 * hints go too, because a discarded write may have replaced any of them. The lost writes are
 * recorded in `gaps.ts`, and count as lag until the member reports that its resync is complete.
 *
 * A late write may find that a newer value has been evicted, and take its place. Both sides
 * therefore resync after a backlog, which brings the newer value back from the other cluster.
 */
import { endpointOf } from '../../base/hosts.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CHECK_RESYNC, OP_RESYNC, OP_WATCH_TOPOLOGY, OP_WITHHOLD } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import { MemberStream, type MemberStreamDeps } from '../replication/memberStream.js';
import type { OutboxLimits } from '../replication/outbox.js';
import type { FeedRecord } from '../replication/replicatedWrite.js';
import type { LostGap } from './forgetting.js';
import type { Gaps } from './gaps.js';
import { resyncBitOf } from './resyncRequest.js';
import type { TopologyWatch, TopologyWatchDeps } from './topologyWatch.js';
import { WITHHOLD_INTERVAL_MS, withholdRequest } from './withholdRequest.js';

export interface RemoteMemberDeps
  extends MemberStreamDeps,
    Pick<TopologyWatchDeps, 'name' | 'log' | 'makeLink' | 'linkName'> {
  readonly limits: OutboxLimits;
  readonly gaps: Gaps;
  readonly topologyWatch: Pick<TopologyWatch, 'onUp' | 'onDown' | 'onResponse' | 'onKeyRejected'>;
  readonly resyncRequest: (isCheck: boolean) => Uint8Array;
  readonly onConnectionChange: (id: string, isUp: boolean) => void;
  /** Called when a backlog has been delivered, and when it is lost. */
  readonly onBacklogEnd: (id: string) => void;
  /** Undefined unless the member has yet to forget keys. */
  readonly doubtAbout: (id: string) => LostGap | undefined;
  /** Called regularly for as long as it has. */
  readonly onDoubt: (id: string) => void;
  readonly onRejected: (status: number) => void;
  /** Whether the remote cluster keeps the key in a durable database. */
  readonly isDurable: (key: Uint8Array) => boolean;
}

/** Queued writes become hints this often while the member is down, because only hints expire. */
const HINT_INTERVAL_MS = 60_000;
const ACK_TIMEOUT_MS = 30_000;
const RESYNC_CHECK_INTERVAL_MS = 1_000;
/** With this much lag, a member has a backlog even while it is connected. */
const BACKLOG_MS = 10_000;

export class RemoteMember extends MemberStream {
  /** Stands for the member's requests in shared memory (`resyncRequest.ts`). */
  readonly resyncBit: number;
  readonly #deps: RemoteMemberDeps;
  #send: ((frame: Uint8Array) => void) | undefined;
  /** At first, because this node's last run, or a former member, may have left writes behind. */
  #needsResync = true;
  #isRequestInFlight = false;
  /** Whether a write was lost, and the member has yet to accept a request that covers it. */
  #isDiscarding = false;
  /** Whether writes were discarded since the last tick. */
  #hasNewLoss = false;
  /** Whether writes were discarded since the last RESYNC request was sent. */
  #hasDiscarded = false;
  /** The time of the oldest undelivered write that is not in the queue, monotonic. */
  #behindSinceMs: number | undefined;
  /** When to ask whether the requested resync is complete; undefined unless lag depends on it. */
  #nextCheckMs: number | undefined;
  /** When the member was last seen to have a backlog, until that is delivered; monotonic. */
  #backlogMs: number | undefined;
  #lastHintedMs: number;
  #nextWithholdMs = 0;
  #run: string | undefined;
  #isOutageLogged = false;

  /** `behindSinceMs` is the monotonic time of the oldest write that was queued for no member. */
  constructor(deps: RemoteMemberDeps, member: Member, behindSinceMs: number | undefined) {
    const { makeLink, limits, onRejected, isDurable } = deps;
    super(deps, member, {
      ackTimeoutMs: ACK_TIMEOUT_MS,
      makeLink,
      link: {
        name: deps.linkName,
        expected: () => this.member,
        onKeyRejected: () => deps.topologyWatch.onKeyRejected(this),
      },
      sender: { limits, onRejected, isDurable },
    });
    this.#deps = deps;
    this.resyncBit = resyncBitOf(deps.name, member.id);
    this.#behindSinceMs = behindSinceMs;
    this.#lastHintedMs = deps.clock.monotonicMs();
    deps.gaps.open(member.id, deps.clock.nowMs());
    if (deps.gaps.isLost(member.id)) this.loseBacklog();
    this.start();
  }

  protected onUp(send: (frame: Uint8Array) => void, run?: string, maxFrameBytes?: number): void {
    const { name: remote, log, topologyWatch, onConnectionChange } = this.#deps;
    const { id } = this.member;
    log.info({ remote, peer: id }, 'connected to a node of a remote cluster');
    this.#send = send;
    this.#isOutageLogged = false;
    // A restart may have undone the member's removals.
    if (run !== this.#run) this.#deps.gaps.revise(id);
    this.#run = run;
    this.#nextWithholdMs = 0;
    this.#withholdIfDue(this.#deps.clock.monotonicMs());
    topologyWatch.onUp(this, send);
    // The member may have restarted, and lost the hints that it had applied.
    this.hintDispatcher.abandonBatch();
    this.sender.connect(send, maxFrameBytes);
    onConnectionChange(id, true);
  }

  protected onDown(): void {
    if (this.isStopped) return;
    this.#logOutage();
    if (this.#send === undefined) return;
    this.#recordCut();
    this.#send = undefined;
    this.sender.disconnect();
    this.#settleResync(false);
    this.#deps.onConnectionChange(this.member.id, false);
    this.#deps.topologyWatch.onDown(this);
  }

  #recordCut(): void {
    const { gaps, clock } = this.#deps;
    gaps.open(this.member.id, clock.nowMs() - this.silentMs);
    this.#openGap();
  }

  #openGap(): void {
    const { gaps, clock } = this.#deps;
    gaps.open(this.member.id, clock.nowMs() - this.lagMs(clock.monotonicMs()));
  }

  #logOutage(): void {
    if (this.#isOutageLogged) return;
    this.#isOutageLogged = true;
    const { name: remote, log } = this.#deps;
    const { id, host, port } = this.member;
    const problem = this.isConnected ? 'lost the connection' : 'cannot connect';
    const fields = { remote, peer: id, address: endpointOf(host, port) };
    log.warn(fields, `${problem} to a node of a remote cluster; retrying`);
  }

  protected onResponses(responses: ResponseReader, nowMs: number): void {
    while (!this.isStopped && responses.next()) {
      const { opcode, status } = responses;
      if (opcode === OP_WATCH_TOPOLOGY) this.#deps.topologyWatch.onResponse(this, responses);
      else if (opcode === OP_RESYNC) this.#settleResync(status === STATUS.OK);
      else if (opcode === OP_WITHHOLD) continue;
      else if (opcode !== OP_CHECK_RESYNC) this.sender.receive(responses, nowMs);
      else if (status === STATUS.OK) this.#nextCheckMs = undefined;
    }
  }

  get isConnected(): boolean {
    return this.#send !== undefined;
  }

  /** Whether writes are on their way to the member. */
  get isSending(): boolean {
    return this.isConnected && this.lagRecords > 0;
  }

  /** Whether the member is down or far behind, so that peers probably have a backlog too. */
  get hasBacklog(): boolean {
    return !this.isConnected || this.#backlogMs !== undefined || this.#isDiscarding;
  }

  /** Whether the member has applied or fetched all but the latest writes. */
  get isCaughtUp(): boolean {
    return !this.hasBacklog && !this.#needsResync && this.#behindSinceMs === undefined;
  }

  /** The age of the oldest write that the member has neither applied nor fetched. */
  lagMs(nowMs: number): number {
    return Math.max(this.queuedMs(nowMs), nowMs - (this.#behindSinceMs ?? nowMs));
  }

  /** Queues a local write. `nowMs` is Unix time. */
  put(record: FeedRecord, nowMs: number): void {
    if (this.isConnected || !this.#isDiscarding) this.sender.put(record, nowMs);
    else this.#onDiscarded();
  }

  protected onDropped(frames: readonly Uint8Array[]): void {
    const { clock, hintStore } = this.#deps;
    if (this.#isDiscarding) this.#onDiscarded();
    else {
      this.#markBehind();
      hintStore.addFrames(this.member.id, frames, clock.monotonicMs());
    }
  }

  #onDiscarded(): void {
    this.#hasDiscarded = true;
    this.#hasNewLoss = true;
    this.#markBehind();
  }

  /** Call when some write for the member is lost, which may be one of another node. */
  loseBacklog(): void {
    const { hintStore, onBacklogEnd } = this.#deps;
    this.#onDiscarded();
    this.#isDiscarding = true;
    this.#needsResync = true;
    hintStore.hints.discardFor(this.member.id);
    this.hintDispatcher.abandonBatch();
    if (!this.isConnected) this.sender.discard();
    this.#recordLosses();
    onBacklogEnd(this.member.id);
  }

  #recordLosses(): void {
    const { hintStore, gaps } = this.#deps;
    if (hintStore.hints.needsRepair(this.member.id)) this.loseBacklog();
    if (!this.#hasNewLoss) return;
    this.#hasNewLoss = false;
    this.#openGap();
    gaps.lose(this.member.id);
  }

  /** A hint is younger than its write and may be lost, so its own age is not enough. */
  #markBehind(): void {
    if (this.#behindSinceMs !== undefined) return;
    const nowMs = this.#deps.clock.monotonicMs();
    this.#behindSinceMs = nowMs - this.lagMs(nowMs);
  }

  /** Has the member fetch the writes that this node has not queued for it. */
  requestResync(): void {
    this.#needsResync = true;
    this.#hasDiscarded = true;
    this.#markBehind();
  }

  protected requestRepair(callback: (isAcked: boolean) => void): void {
    this.loseBacklog();
    callback(true);
  }

  /** The request follows the hints, except those that wait for their timestamps. */
  #requestResyncIfDue(): void {
    const { hintStore, clocks, limits, resyncRequest } = this.#deps;
    if (!this.#needsResync || this.#isRequestInFlight || this.#send === undefined) return;
    if (this.sender.bytes > limits.window) return;
    if (hintStore.hints.hasBelow(this.member.id, clocks.minFutureVersion)) return;
    this.#hasDiscarded = false;
    this.#isRequestInFlight = true;
    this.#send(resyncRequest(false));
  }

  #settleResync(isAcked: boolean): void {
    this.#isRequestInFlight = false;
    // The resync may have passed the keys of writes that were discarded after the request.
    if (!isAcked || this.#hasDiscarded) return;
    this.#needsResync = false;
    this.#isDiscarding = false;
    if (this.#behindSinceMs !== undefined) this.#nextCheckMs = 0;
  }

  /** Sends the queued writes and hints. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    const { sender } = this;
    sender.flush();
    sender.tick(nowMs);
    this.#recordLosses();
    this.#withholdIfDue(nowMs);
    this.hintDispatcher.tick(nowMs);
    this.#requestResyncIfDue();
    if (this.isConnected) this.#lastHintedMs = nowMs;
    else if (nowMs - this.#lastHintedMs > HINT_INTERVAL_MS) {
      this.#lastHintedMs = nowMs;
      if (!sender.idle) this.#markBehind();
      sender.dropAll();
    }
    this.#checkCaughtUp(nowMs);
    this.#checkBacklog(nowMs);
    this.dropLinkIfUnresponsive(nowMs);
  }

  #withholdIfDue(nowMs: number): void {
    const { gaps, doubtAbout, onDoubt } = this.#deps;
    const { id } = this.member;
    if (this.#send === undefined || !gaps.isLost(id) || nowMs < this.#nextWithholdMs) return;
    this.#nextWithholdMs = nowMs + WITHHOLD_INTERVAL_MS;
    const doubt = doubtAbout(id);
    if (doubt === undefined) return;
    if (doubt.mustWithhold) this.#send(withholdRequest(doubt));
    onDoubt(id);
  }

  #checkBacklog(nowMs: number): void {
    const queuedMs = this.queuedMs(nowMs);
    if (this.isConnected ? queuedMs > BACKLOG_MS : this.lagRecords > 0) this.#backlogMs = nowMs;
    if (this.#backlogMs === undefined || !this.isConnected) return;
    this.#openGap();
    if (this.lagRecords > 0 && nowMs - queuedMs <= this.#backlogMs) return;
    this.#backlogMs = undefined;
    this.#needsResync = true;
    this.#deps.onBacklogEnd(this.member.id);
  }

  #checkCaughtUp(nowMs: number): void {
    const { hintStore, resyncRequest } = this.#deps;
    if (this.#behindSinceMs === undefined || this.#needsResync) return;
    if (this.#nextCheckMs === undefined) {
      if (hintStore.hints.countFor(this.member.id) === 0) this.#behindSinceMs = undefined;
    } else if (nowMs >= this.#nextCheckMs) {
      this.#nextCheckMs = nowMs + RESYNC_CHECK_INTERVAL_MS;
      this.#send?.(resyncRequest(true));
    }
  }

  /** Call after `stop`. Turns the queue into hints, for another link or another run. */
  saveBacklog(): void {
    this.#recordCut();
    this.sender.dropAll();
    this.#recordLosses();
  }
}
