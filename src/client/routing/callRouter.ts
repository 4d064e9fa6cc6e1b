import type { Key } from '../../protocol/apiTypes.js';
import type { ClientContext } from '../runtime.js';
import type { Peer } from './peer.js';
import type { ParkedCall } from './retryQueue.js';
import type { Intent } from './routingTable.js';
import type { WriteOrder } from './writeOrder.js';

/** The part of the router that routed calls use. */
export interface CallRouter {
  readonly context: ClientContext;
  /** Whether the client has been closed. */
  readonly closed: boolean;
  readonly order: WriteOrder;
  nowMs(): number;
  /** The next node to try for `key` (any node without a key), or undefined if none is eligible. */
  pick(
    key: Key | undefined,
    intent: Intent,
    tried: readonly Peer[],
    slot?: number,
    database?: number,
  ): Peer | undefined;
  firstOwner(key: Key, intent: Intent, database?: number): Peer | undefined;
  /** Whether a call that has waited `waitedMs` for `master` should give it up. */
  hasLost(master: Peer, waitedMs: number): boolean;
  /** Makes `pick` prefer `peer` for a strong key for some time. */
  rememberLeader(key: Key, peer: Peer): void;
  /** Queues a call until a node becomes available. */
  park(parked: ParkedCall): void;
  /** Queues a call that must wait for other writes, and tries it again at the next poll. */
  defer(parked: ParkedCall): void;
}
