/**
 * The stream of this node's writes to one member of a remote cluster. As for a peer, writes are
 * queued, then become hints. Once a hint is lost the member must resync anyway, so nothing more is
 * stored for it: a remote cluster that stays down costs local writes almost nothing.
 */
import { endpointOf } from '../../base/hosts.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_RESYNC, OP_WATCH_TOPOLOGY } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import type { ClockMonitor } from '../replication/clockMonitor.js';
import { HintDispatcher } from '../replication/hints/hintDispatcher.js';
import type { HintStore } from '../replication/hints/hintedHandoff.js';
import type { OutboxLimits } from '../replication/outbox.js';
import type { FeedRecord } from '../replication/replicatedWrite.js';
import { Sender } from '../replication/sender.js';
import type { PeerCredentials } from '../transport/peerCredentials.js';
import type { Link, LinkFactory } from '../transport/peerLink.js';
import type { TopologyWatch } from './topologyWatch.js';

export interface RemoteMemberDeps extends Runtime {
  /** The name of the remote cluster. */
  readonly name: string;
  readonly log: Logger;
  readonly credentials: PeerCredentials;
  readonly makeLink: LinkFactory;
  /** The client name of the link. */
  readonly linkName: string;
  readonly limits: OutboxLimits;
  readonly hintStore: HintStore;
  readonly clocks: Pick<ClockMonitor, 'minFutureVersion'>;
  readonly topologyWatch: Pick<TopologyWatch, 'onUp' | 'onDown' | 'onResponse' | 'onKeyRejected'>;
  readonly resyncRequest: () => Uint8Array;
  readonly onConnectionChange: (id: string, isUp: boolean) => void;
  readonly onRejected: (status: number) => void;
}

/** Queued writes become hints this often while the member is down, because only hints expire. */
const HINT_INTERVAL_MS = 60_000;
/** Reconnect if the member acknowledges nothing for this long, even if the link looks healthy. */
const ACK_TIMEOUT_MS = 30_000;

export class RemoteMember {
  /** The entry in the latest remote topology, with the address that this node connects to. */
  member: Member;
  readonly #deps: RemoteMemberDeps;
  readonly #sender: Sender;
  readonly #dispatcher: HintDispatcher;
  readonly #link: Link;
  #send: ((frame: Uint8Array) => void) | undefined;
  /** Settles the RESYNC request in flight. */
  #onResyncResponse: ((isAcked: boolean) => void) | undefined;
  /** Whether writes were discarded since the last RESYNC request was sent. */
  #hasDiscarded = false;
  /** The time of the oldest write that was discarded and not yet reported, monotonic. */
  #behindSinceMs: number | undefined;
  #lastResponseMs: number;
  #lastHintedMs: number;
  #isOutageLogged = false;
  #isStopped = false;

  /** `behindSinceMs` is the monotonic time of the oldest write that was queued for no member. */
  constructor(deps: RemoteMemberDeps, member: Member, behindSinceMs: number | undefined) {
    const { clock, hintStore, limits } = deps;
    this.#deps = deps;
    this.member = member;
    this.#behindSinceMs = behindSinceMs;
    this.#lastResponseMs = clock.monotonicMs();
    this.#lastHintedMs = this.#lastResponseMs;
    this.#sender = new Sender({
      limits,
      onDropped: (frames) => this.#onDropped(frames),
      onFutureTimestamp: (frame, minFutureVersion) => {
        hintStore.addFrames(member.id, [frame], clock.monotonicMs(), minFutureVersion);
        this.#dispatcher.defer(minFutureVersion, clock.monotonicMs());
      },
      onRejected: deps.onRejected,
    });
    this.#dispatcher = new HintDispatcher({
      id: member.id,
      hints: hintStore.hints,
      sender: this.#sender,
      windowBytes: limits.window,
      clocks: deps.clocks,
      requestRepair: (callback) => this.#requestResync(callback),
    });
    // The writes that this node made before it knew of the member were not queued for it.
    hintStore.hints.markNeedsRepair(member.id);
    this.#link = this.#makeLink();
    this.#link.start();
  }

  #makeLink(): Link {
    const { name: remote, log, makeLink, topologyWatch, onConnectionChange } = this.#deps;
    const { credentials, timers, random, linkName } = this.#deps;
    const { id, host, port } = this.member;
    return makeLink({
      host,
      port,
      name: linkName,
      credentials,
      timers,
      random,
      expected: () => this.member,
      onKeyRejected: () => topologyWatch.onKeyRejected(this),
      onUp: (send, _run, maxFrameBytes) => {
        log.info({ remote, peer: id }, 'connected to a node of a remote cluster');
        this.#send = send;
        this.#isOutageLogged = false;
        topologyWatch.onUp(this, send);
        // The member may have restarted, and lost the hints that it had applied.
        this.#dispatcher.abandonBatch();
        this.#sender.connect(send, maxFrameBytes);
        onConnectionChange(id, true);
      },
      onDown: () => {
        if (this.#isStopped) return;
        this.#logOutage();
        if (this.#send === undefined) return;
        this.#send = undefined;
        this.#sender.disconnect();
        this.#settleResync(false);
        onConnectionChange(id, false);
        topologyWatch.onDown(this);
      },
      onResponses: (responses) => this.#onResponses(responses),
    });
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

  #onResponses(responses: ResponseReader): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#lastResponseMs = nowMs;
    while (!this.#isStopped && responses.next()) {
      const { id, opcode, status } = responses;
      if (opcode === OP_WATCH_TOPOLOGY) this.#deps.topologyWatch.onResponse(this, responses);
      else if (opcode === OP_RESYNC) this.#settleResync(status === STATUS.OK);
      else this.#sender.onResponse(id, status, nowMs, responses.version());
    }
  }

  get isConnected(): boolean {
    return this.#send !== undefined;
  }

  /** Whether writes are on their way to the member. */
  get isSending(): boolean {
    return this.isConnected && this.lagRecords > 0;
  }

  get #needsResync(): boolean {
    return this.#deps.hintStore.hints.needsRepair(this.member.id);
  }

  /** Unacknowledged writes, including hints, but not those that are left to a resync. */
  get lagRecords(): number {
    return this.#sender.lag + this.#deps.hintStore.hints.countFor(this.member.id);
  }

  /** The age of the oldest write that the member has neither applied nor been asked to fetch. */
  lagMs(nowMs: number): number {
    const hintAgeMs = this.#deps.hintStore.hints.ageMs(this.member.id, nowMs);
    const behindMs = nowMs - (this.#behindSinceMs ?? nowMs);
    return Math.max(this.#sender.lagMs(nowMs), hintAgeMs, behindMs);
  }

  /** Queues a local write. `nowMs` is Unix time. */
  put(record: FeedRecord, nowMs: number): void {
    if (this.isConnected || !this.#needsResync) this.#sender.put(record, nowMs);
    else this.#onDiscarded();
  }

  #onDropped(frames: readonly Uint8Array[]): void {
    const { clock, hintStore } = this.#deps;
    this.#dispatcher.abandonBatch();
    if (this.#needsResync) this.#onDiscarded();
    else hintStore.addFrames(this.member.id, frames, clock.monotonicMs());
  }

  #onDiscarded(): void {
    this.#hasDiscarded = true;
    if (this.#behindSinceMs !== undefined) return;
    const nowMs = this.#deps.clock.monotonicMs();
    this.#behindSinceMs = nowMs - this.lagMs(nowMs);
  }

  #requestResync(callback: (isAcked: boolean) => void): void {
    if (this.#onResyncResponse !== undefined) {
      callback(false);
      return;
    }
    this.#hasDiscarded = false;
    this.#onResyncResponse = callback;
    this.#send?.(this.#deps.resyncRequest());
  }

  #settleResync(isAcked: boolean): void {
    const callback = this.#onResyncResponse;
    this.#onResyncResponse = undefined;
    // The resync may have passed the keys of writes that were discarded after the request.
    const isCovered = isAcked && !this.#hasDiscarded;
    if (isCovered) this.#behindSinceMs = undefined;
    callback?.(isCovered);
  }

  /** Sends the queued writes and hints. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    const sender = this.#sender;
    sender.flush();
    sender.tick(nowMs);
    this.#dispatcher.tick(nowMs);
    if (this.isConnected) this.#lastHintedMs = nowMs;
    else if (nowMs - this.#lastHintedMs > HINT_INTERVAL_MS) {
      this.#lastHintedMs = nowMs;
      sender.dropAll();
    }
    if (sender.idle || !this.isConnected) this.#lastResponseMs = nowMs;
    else if (nowMs - this.#lastResponseMs > ACK_TIMEOUT_MS) this.#link.drop();
  }

  /** Closes the link, and discards what has not been delivered. */
  stop(): void {
    this.#isStopped = true;
    this.#link.stop();
    this.#deps.hintStore.hints.discardFor(this.member.id);
  }
}
