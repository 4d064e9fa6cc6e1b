/** The replication stream to a member of this cluster, and its row in `ReplicationProgress`. */
import type { ResponseReader } from '../../protocol/responseReader.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { NO_RUN_ID } from '../shared/peerRows.js';
import { createWebSocketLink, type LinkFactory } from '../transport/peerLink.js';
import type { ClockMonitor } from './clockMonitor.js';
import { fenceOf } from './epochFence.js';
import { FlowControl } from './flowControl.js';
import type { LostWrites } from './lostWrites.js';
import { MemberStream, type MemberStreamDeps } from './memberStream.js';
import type { NodeContext } from './nodeContext.js';
import type { OutboxLimits } from './outbox.js';
import type { ReplicationFailover } from './replicationFailover.js';

/** Starts anti-entropy repair in either direction. */
export interface RepairTrigger {
  /** Schedules a repair of this node from a peer. */
  schedule(id: string): void;
  scheduleAll(): void;
  /** Asks a peer to repair from this node. The callback reports whether it responded. */
  requestRepair(id: string, callback: (acked: boolean) => void): void;
}

export interface PeerStateDeps
  extends MemberStreamDeps,
    Pick<NodeContext, 'log' | 'view' | 'progress'> {
  /** The lowest topology version in use by any thread of this node. */
  readonly topologyVersion: () => number;
  /** Defaults to WebSocket links. */
  readonly makeLink?: LinkFactory;
  readonly limits: OutboxLimits;
  readonly clocks: ClockMonitor;
  readonly failover: ReplicationFailover;
  readonly repairs: RepairTrigger;
  readonly lostWrites: Pick<LostWrites, 'note'>;
}

/** Maximum bytes in flight and queued per peer. */
export const OUTBOX_LIMITS = { window: 4 * 1024 * 1024, capacity: 32 * 1024 * 1024 };
/** Leaves room for a batch of hints and a few frames, however many peers there are. */
const MIN_CAPACITY_BYTES = 512 * 1024;

/** Limits that divide `totalBytes` among the peers of the current topology. */
export function sharedOutboxLimits(totalBytes: () => number, view: ClusterView): OutboxLimits {
  return dividedOutboxLimits(totalBytes, () => (view.topology?.target.members.length ?? 0) - 1);
}

/** Limits that divide `totalBytes` among a number of senders. Both may change. */
export function dividedOutboxLimits(
  totalBytes: () => number,
  countSenders: () => number,
): OutboxLimits {
  return {
    get capacity() {
      const senders = Math.max(1, countSenders());
      return Math.min(OUTBOX_LIMITS.capacity, Math.max(MIN_CAPACITY_BYTES, totalBytes() / senders));
    },
    get window() {
      return Math.min(OUTBOX_LIMITS.window, this.capacity / 2);
    },
  };
}

/** With a data directory, writes queued for a peer that is down this long become hints. */
const HINT_AFTER_MS = 1_000;
const ACK_TIMEOUT_MS = 10_000;

export class PeerState extends MemberStream {
  /** The peer's row in `ReplicationProgress`. */
  readonly row: number;
  readonly flow: FlowControl;
  readonly #deps: PeerStateDeps;
  /** When the link was last seen up. */
  #lastUpMs: number;

  constructor(deps: PeerStateDeps, member: Member, row: number) {
    const { view, progress, log, topologyVersion, limits } = deps;
    const { id } = member;
    super(deps, member, {
      ackTimeoutMs: ACK_TIMEOUT_MS,
      makeLink: deps.makeLink ?? createWebSocketLink,
      link: {
        name: `peer ${view.self}`,
        expected: () => view.memberOf(id),
        isPeerBusy: () => progress.peers.isBusy(id, view.self),
        onWrongPeer: ({ node, boot }) => {
          log.warn({ peer: id, found: node, boot }, 'unexpected node at the address of a peer');
        },
        onKeyRejected: () => log.warn({ peer: id }, "peer rejected this node's cluster key"),
      },
      sender: {
        limits: {
          get window() {
            return limits.window;
          },
          // Nothing is dropped for a peer that keeps up: the fan-out waits for `hasRoom` instead.
          get capacity() {
            return progress.peers.keepsUp(id) ? Number.POSITIVE_INFINITY : limits.capacity;
          },
        },
        fence: (frame, version) => ({
          bytes: fenceOf(view, frame, version),
          expectsResponse: view.hasPrimaries,
        }),
        topologyVersion,
        onOutdatedTopology: () => progress.peers.markDropped(row),
        onRejected: (status) => {
          progress.peers.markDropped(row);
          log.warn({ peer: id, status }, 'peer permanently rejected a replicated write');
        },
      },
    });
    this.#deps = deps;
    this.row = row;
    this.#lastUpMs = deps.clock.monotonicMs();
    this.flow = new FlowControl({
      clock: deps.clock,
      link: this.link,
      sender: this.sender,
      hasHints: () => deps.hintStore.hints.countFor(id) > 0,
      isReadOnly: () => progress.peers.isReadOnly(id),
      onChange: (state) => {
        progress.peers.setBehind(row, state === 'behind');
        if (state === 'behind') log.info({ peer: id }, 'a peer is behind, and delays no answer');
      },
    });
  }

  /** Whether the sender may be given another write. */
  get hasRoom(): boolean {
    return this.flow.state !== 'streaming' || this.sender.bytes < this.#deps.limits.capacity;
  }

  protected onUp(send: (frame: Uint8Array) => void, run?: string, maxFrameBytes?: number): void {
    const { progress, log, repairs, clocks } = this.#deps;
    const { id } = this.member;
    log.info({ peer: id }, 'connected to a peer');
    if (run !== undefined && run !== progress.peers.runIdOf(this.row)) {
      // The peer restarted and may have lost the hints it had applied.
      this.hintDispatcher.abandonBatch();
      // Its last writes may have reached only other owners, without gossip noticing the failure.
      if (progress.peers.runIdOf(this.row) !== NO_RUN_ID) repairs.scheduleAll();
      progress.peers.setRunId(this.row, run);
    }
    this.sender.connect(send, maxFrameBytes);
    this.flow.update();
    progress.peers.setConnected(this.row, true);
    // Either side may have missed writes or lost its data.
    repairs.schedule(id);
    clocks.poll(this.member);
    // Hints may be waiting for this peer.
    progress.wakeups.requestTick();
  }

  protected onDown(): void {
    this.sender.disconnect();
    this.#deps.progress.peers.setConnected(this.row, false);
    this.flow.update();
  }

  protected onResponses(responses: ResponseReader, nowMs: number): void {
    const { progress } = this.#deps;
    const { needsTicks } = this.sender;
    this.flow.onResponse(nowMs);
    progress.wakeups.batchAcks(() => {
      while (responses.next()) this.sender.receive(responses, nowMs);
    });
    if (!needsTicks && this.sender.needsTicks) progress.wakeups.requestTick();
  }

  protected override deferFutureWrites(frame: Uint8Array, minFutureVersion: bigint): void {
    this.#deps.progress.peers.markDropped(this.row);
    super.deferFutureWrites(frame, minFutureVersion);
  }

  protected onDropped(frames: readonly Uint8Array[]): void {
    const { clock, progress, hintStore, failover } = this.#deps;
    const { id } = this.member;
    progress.peers.markDropped(this.row);
    hintStore.addFrames(id, frames, clock.monotonicMs());
    failover.onWritesDropped(id);
  }

  protected requestRepair(callback: (isAcked: boolean) => void): void {
    const { repairs, lostWrites } = this.#deps;
    const { id } = this.member;
    repairs.requestRepair(id, (isAcked) => {
      // The hint buffer forgets the loss now, but the peer has yet to ask about it.
      lostWrites.note(id);
      callback(isAcked);
    });
  }

  /** Handles a peer that has been down or unresponsive for too long. */
  checkTimeouts(nowMs: number): void {
    if (this.up) this.#lastUpMs = nowMs;
    // Move queued writes to the hint file so that they survive a restart.
    else if (this.#deps.hintStore.isPersistent && nowMs - this.#lastUpMs > HINT_AFTER_MS)
      this.sender.dropAll();
    this.dropLinkIfUnresponsive(nowMs);
    this.flow.update();
  }

  override stop(): void {
    super.stop();
    this.sender.disconnect();
    this.flow.update();
  }
}
