/**
 * The sending side of failover, for the primary-replica and chain strategies. Under multi-master
 * only the first and the last point apply.
 *
 * - Every frame is prefixed with an epoch fence, so a peer with a newer topology can reject it (or,
 *   under multi-master, report that it is outdated).
 * - A demoted primary discards its unacknowledged writes, which its successors do not have.
 * - A node taking over a role asks whether writes are still on their way to it.
 */

import type { ClockMonitor } from './clockMonitor.js';
import { fenceOf } from './epochFence.js';
import type { FanOut } from './fanOut.js';
import type { HintBuffer } from './hints/hintBuffer.js';
import type { HintDispatcher } from './hints/hintDispatcher.js';
import type { NodeContext } from './nodeContext.js';
import type { FencePrefix, Sender } from './sender.js';

/** The part of `PeerState` that failover uses. */
export interface FailoverPeer {
  readonly sender: Sender;
  readonly hintDispatcher: Pick<HintDispatcher, 'abandonBatch'>;
  readonly row: number;
}

export interface ReplicationFailoverDeps extends Pick<NodeContext, 'view' | 'progress'> {
  readonly hints: HintBuffer;
  readonly peers: ReadonlyMap<string, FailoverPeer>;
  readonly clocks: Pick<ClockMonitor, 'minFutureVersion'>;
  readonly fanOut: Pick<FanOut, 'pumpPublished' | 'isBlocked'>;
}

/** Tracks delivery to one peer of the writes made before a generation of the view. */
interface DeliveryBarrier {
  readonly generation: number;
  /** Versions from here on are not awaited, because new ones keep arriving. */
  readonly endVersion: bigint;
  /** Whether the peer has applied the queued writes, hints aside. Undefined until awaited. */
  done: boolean | undefined;
}

export class ReplicationFailover {
  readonly #deps: ReplicationFailoverDeps;
  readonly #barriers = new Map<string, DeliveryBarrier>();

  constructor(deps: ReplicationFailoverDeps) {
    this.#deps = deps;
  }

  /** Builds the fence for a frame that was opened under `topologyVersion`. */
  fence(id: number, topologyVersion: number): FencePrefix {
    const { view } = this.#deps;
    return { bytes: fenceOf(view, id, topologyVersion), expectsResponse: view.hasPrimaries };
  }

  /** Discards all undelivered writes if the new topology demotes this node. */
  onTopologyChange(): void {
    const { view, peers, hints, progress } = this.#deps;
    if (!view.mayHaveDiverged) return;
    for (const [id, { sender, hintDispatcher, row }] of peers) {
      sender.discard();
      hintDispatcher.abandonBatch();
      hints.discardFor(id);
      progress.peers.markDropped(row);
    }
  }

  /** Restarts the wait for a peer after writes for it were dropped. */
  onWritesDropped(id: string): void {
    const barrier = this.#barriers.get(id);
    if (barrier !== undefined) barrier.done = undefined;
  }

  /**
   * Whether a peer has every write made here before the view's `generation` was first passed. Poll
   * until true. Writes with future timestamps are not awaited, since that could take as long as the
   * clock was wrong by.
   */
  hasDelivered(id: string, generation: number): boolean {
    const { peers, hints, clocks, progress } = this.#deps;
    const peer = peers.get(id);
    if (peer === undefined) return false;
    let barrier = this.#barriers.get(id);
    // A peer without a connection may have restarted, and then needs the writes made since too.
    if (barrier?.generation !== generation || !progress.peers.isConnected(peer.row)) {
      barrier = { generation, endVersion: clocks.minFutureVersion, done: undefined };
      this.#barriers.set(id, barrier);
    }
    if (barrier.done === undefined) this.#awaitDelivery(barrier, peer);
    // A wrong clock does not tell which versions are in the future.
    const hasHints = !progress.clocks.isSkewExceeded && hints.hasBelow(id, barrier.endVersion);
    return barrier.done === true && !hasHints;
  }

  #awaitDelivery(barrier: DeliveryBarrier, { sender }: FailoverPeer): void {
    const { fanOut } = this.#deps;
    fanOut.pumpPublished();
    if (fanOut.isBlocked) return;
    barrier.done = false;
    sender.whenApplied(() => {
      barrier.done = true;
    });
  }
}
