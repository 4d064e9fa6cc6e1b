/**
 * The sending side of failover. A node that takes over a role asks whether writes are still on
 * their way to it. A master that is demoted goes on delivering its writes, and they win or lose by
 * their versions.
 */

import type { ClockMonitor } from './clockMonitor.js';
import type { FanOut, FanOutPeer } from './fanOut.js';
import type { HintBuffer } from './hints/hintBuffer.js';
import type { NodeContext } from './nodeContext.js';
import type { Sender } from './sender.js';

export interface ReplicationFailoverDeps extends Pick<NodeContext, 'view' | 'progress'> {
  readonly hints: HintBuffer;
  readonly peers: ReadonlyMap<string, Pick<FanOutPeer, 'sender' | 'row'>>;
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

  /**
   * Once a primary is demoted, its waiting writes get no acknowledgement. Its successor may have
   * edited their keys without them, and the other owners would confirm them all the same.
   */
  onTopologyChange(): void {
    const { view, peers, progress } = this.#deps;
    if (view.countsCopyOf(view.self)) return;
    for (const { row } of peers.values()) progress.peers.markDropped(row);
  }

  /** Makes `hasDelivered` cover all writes so far, although the view has not changed. */
  restartWaits(): void {
    this.#barriers.clear();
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
    if (barrier.done === undefined) this.#awaitDelivery(barrier, peer.sender);
    // A wrong clock does not tell which versions are in the future.
    const hasHints = !progress.clocks.isSkewExceeded && hints.hasBelow(id, barrier.endVersion);
    return barrier.done === true && !hasHints;
  }

  #awaitDelivery(barrier: DeliveryBarrier, sender: Sender): void {
    const { fanOut } = this.#deps;
    fanOut.pumpPublished();
    if (fanOut.isBlocked) return;
    barrier.done = false;
    sender.whenApplied(() => {
      barrier.done = true;
    });
  }
}
