import type { Hints } from './hints/hints.js';
import type { Sender } from './sender.js';

/** How far a peer is behind this node. */
export interface PeerLag {
  readonly id: string;
  readonly connected: boolean;
  /** Changes that it has not acknowledged, hints among them. */
  readonly records: number;
  /** For how long the oldest of them has waited, in milliseconds. */
  readonly ageMs: number;
  readonly hints: number;
  readonly hintBytes: number;
}

/** The lags of peers in the order of their ids; `nowMs` is on the monotonic clock. */
export function lagsOf(
  senders: Iterable<readonly [string, Sender]>,
  hints: Hints,
  nowMs: number,
): PeerLag[] {
  const peers = [...senders].sort(([a], [b]) => (a < b ? -1 : 1));
  return peers.map(([id, sender]) => ({
    id,
    connected: sender.connected,
    ageMs: Math.max(sender.lagMs(nowMs), hints.ageMs(id, nowMs)),
    records: sender.lag + hints.countFor(id),
    hints: hints.countFor(id),
    hintBytes: hints.bytesFor(id),
  }));
}
