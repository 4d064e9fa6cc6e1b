/**
 * Per-peer replication state: the link, the sender and the hint dispatcher, and the wiring between
 * them.
 */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { PeerCredentials } from '../transport/peerCredentials.js';
import { createWebSocketLink, type Link, type LinkFactory } from '../transport/peerLink.js';
import type { ClockMonitor } from './clockMonitor.js';
import { HintDispatcher } from './hints/hintDispatcher.js';
import type { HintStore } from './hints/hintedHandoff.js';
import type { OutboxLimits } from './outbox.js';
import type { ReplicationFailover } from './replicationFailover.js';
import type { ReplicationProgress } from './replicationProgress.js';
import { Sender } from './sender.js';

/** Starts anti-entropy repair in either direction. */
export interface RepairTrigger {
  /** Schedules a repair of this node from a peer. */
  schedule(id: string): void;
  /** Asks a peer to repair from this node. The callback reports whether it responded. */
  requestRepair(id: string, callback: (acked: boolean) => void): void;
}

export interface PeerStateDeps {
  readonly view: ClusterView;
  readonly progress: ReplicationProgress;
  /** This node's credentials. */
  readonly credentials: PeerCredentials;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Logger;
  /** The lowest topology version in use by any thread of this node. */
  readonly topologyVersion: () => number;
  /** Defaults to WebSocket links. */
  readonly makeLink?: LinkFactory;
  readonly limits?: OutboxLimits;
  readonly hintStore: HintStore;
  readonly clocks: ClockMonitor;
  readonly failover: ReplicationFailover;
  readonly repairs: RepairTrigger;
}

/** Maximum bytes in flight and queued per peer. */
const LIMITS = { window: 4 * 1024 * 1024, capacity: 32 * 1024 * 1024 };
/** Leaves room for a batch of hints and a few frames, however many peers there are. */
const MIN_CAPACITY_BYTES = 512 * 1024;

/** Limits that divide `totalBytes` among the peers of the current topology. */
export function sharedOutboxLimits(totalBytes: number, view: ClusterView): OutboxLimits {
  return dividedOutboxLimits(totalBytes, () => (view.topology?.target.members.length ?? 0) - 1);
}

/** Limits that divide `totalBytes` among a number of senders that may change. */
export function dividedOutboxLimits(totalBytes: number, countSenders: () => number): OutboxLimits {
  return {
    get capacity() {
      const senders = Math.max(1, countSenders());
      return Math.min(LIMITS.capacity, Math.max(MIN_CAPACITY_BYTES, totalBytes / senders));
    },
    get window() {
      return Math.min(LIMITS.window, this.capacity / 2);
    },
  };
}

/** With a data directory, writes queued for a peer that is down this long become hints. */
const HINT_AFTER_MS = 1_000;
/** Reconnect if a peer acknowledges nothing for this long, even if the link looks healthy. */
const ACK_TIMEOUT_MS = 10_000;

/** The replication stream to one other member. */
export class PeerState {
  /** The peer's entry in the latest topology. */
  member: Member;
  /** The peer's row in `ReplicationProgress`. */
  readonly row: number;
  readonly sender: Sender;
  readonly hintDispatcher: HintDispatcher;
  readonly #deps: PeerStateDeps;
  readonly #link: Link;
  /** When the peer last responded or had nothing outstanding. */
  #lastResponseMs: number;
  /** When the link was last seen up. */
  #lastUpMs: number;
  #stopped = false;

  constructor(deps: PeerStateDeps, member: Member, row: number) {
    const { clock, hintStore, clocks, repairs } = deps;
    this.#deps = deps;
    this.member = member;
    this.row = row;
    this.#lastResponseMs = clock.monotonicMs();
    this.#lastUpMs = this.#lastResponseMs;
    this.sender = this.#makeSender();
    this.#link = this.#makeLink();
    this.hintDispatcher = new HintDispatcher({
      id: member.id,
      hints: hintStore.hints,
      sender: this.sender,
      windowBytes: LIMITS.window,
      clocks,
      requestRepair: (callback) => repairs.requestRepair(member.id, callback),
    });
  }

  #makeSender(): Sender {
    const { progress, log, failover, topologyVersion, limits = LIMITS } = this.#deps;
    const { row } = this;
    return new Sender({
      limits,
      onDropped: (frames) => this.#storeHints(frames),
      onFutureTimestamp: (frame, minFutureVersion) =>
        this.#deferFutureWrites(frame, minFutureVersion),
      fence: (frame, number) => failover.fence(frame, number),
      topologyVersion,
      onOutdatedTopology: () => progress.markDropped(row),
      onRejected: (status) => {
        progress.markDropped(row);
        log.warn({ peer: this.member.id, status }, 'peer permanently rejected a replicated write');
      },
    });
  }

  #makeLink(): Link {
    const {
      progress,
      credentials,
      timers,
      random,
      view,
      log,
      makeLink = createWebSocketLink,
    } = this.#deps;
    const { id, host, port } = this.member;
    return makeLink({
      host,
      port,
      name: `peer ${view.self}`,
      credentials,
      timers,
      random,
      expected: () => view.memberOf(id),
      onWrongPeer: ({ node, boot }) => {
        log.warn({ peer: id, found: node, boot }, 'unexpected node at the address of a peer');
      },
      onKeyRejected: () => log.warn({ peer: id }, "peer rejected this node's cluster key"),
      onUp: (send, run, maxFrameBytes) => {
        log.info({ peer: id }, 'connected to a peer');
        this.#onPeerRunId(run);
        this.sender.connect(send, maxFrameBytes);
        progress.setConnected(this.row, true);
        // Either side may have missed writes or lost its data.
        this.#deps.repairs.schedule(id);
        this.#deps.clocks.poll(this.member);
        // Hints may be waiting for this peer.
        progress.wakeIfAsleep();
      },
      onDown: () => {
        this.sender.disconnect();
        progress.setConnected(this.row, false);
      },
      onResponses: (responses) => this.#onResponses(responses),
    });
  }

  #onPeerRunId(run: string | undefined): void {
    const { progress } = this.#deps;
    if (run === undefined) return;
    // The peer restarted and may have lost the hints it had applied.
    if (run !== progress.runIdOf(this.row)) this.hintDispatcher.abandonBatch();
    progress.setPeerRunId(this.row, run);
  }

  #onResponses(responses: ResponseReader): void {
    if (this.#stopped) return;
    const nowMs = this.#deps.clock.monotonicMs();
    this.#lastResponseMs = nowMs;
    this.#deps.progress.batchAcks(() => {
      while (responses.next()) {
        this.sender.onResponse(responses.id, responses.status, nowMs, responses.version());
      }
    });
  }

  /** Stores writes that the peer rejected as future timestamps as hints, to retry later. */
  #deferFutureWrites(frame: Uint8Array, minFutureVersion: bigint): void {
    const { clock, progress, hintStore } = this.#deps;
    const nowMs = clock.monotonicMs();
    progress.markDropped(this.row);
    hintStore.addFrames(this.member.id, [frame], nowMs, minFutureVersion);
    this.hintDispatcher.defer(minFutureVersion, nowMs);
  }

  /** Stores writes dropped from the stream as hints. */
  #storeHints(frames: readonly Uint8Array[]): void {
    const { clock, progress, hintStore, failover } = this.#deps;
    const { id } = this.member;
    this.hintDispatcher.abandonBatch();
    progress.markDropped(this.row);
    hintStore.addFrames(id, frames, clock.monotonicMs());
    failover.onWritesDropped(id);
  }

  get up(): boolean {
    return this.#link.up;
  }

  start(): void {
    this.#link.start();
  }

  /** Handles a peer that has been down or unresponsive for too long. */
  checkTimeouts(nowMs: number): void {
    const { sender, up } = this;
    if (up) this.#lastUpMs = nowMs;
    // Move queued writes to the hint file so that they survive a restart.
    else if (this.#deps.hintStore.isPersistent && nowMs - this.#lastUpMs > HINT_AFTER_MS)
      sender.dropAll();
    if (sender.idle || !up) this.#lastResponseMs = nowMs;
    else if (nowMs - this.#lastResponseMs > ACK_TIMEOUT_MS) this.#link.drop();
  }

  stop(): void {
    this.#stopped = true;
    this.#link.stop();
  }
}
