/** Replication lag per peer, for metrics and the admin API. */
import type { HintBuffer } from './hints/hintBuffer.js';
import type { Sender } from './sender.js';

export interface PeerLag {
  readonly id: string;
  readonly connected: boolean;
  /** Unacknowledged writes, including hints. */
  readonly records: number;
  /** Age of the oldest unacknowledged write. */
  readonly ageMs: number;
  readonly hints: number;
  readonly hintBytes: number;
  /** Totals: the edits of large collections, and the whole values sent in place of edits. */
  readonly sentEdits: number;
  readonly sentWholeValues: number;
}

/** The age of the oldest write that a connected peer has not acknowledged. */
export function maxLagMs(lags: readonly PeerLag[]): number {
  return Math.max(0, ...lags.filter(({ connected }) => connected).map(({ ageMs }) => ageMs));
}

/** Returns the lag of each peer, sorted by id. `nowMs` is monotonic. */
export function lagsOf(
  peers: ReadonlyMap<string, { readonly sender: Sender }>,
  hints: HintBuffer,
  nowMs: number,
): PeerLag[] {
  const sorted = [...peers].sort(([a], [b]) => (a < b ? -1 : 1));
  return sorted.map(([id, { sender }]) => ({
    id,
    connected: sender.connected,
    ageMs: Math.max(sender.lagMs(nowMs), hints.ageMs(id, nowMs)),
    records: sender.lag + hints.countFor(id),
    hints: hints.countFor(id),
    hintBytes: hints.bytesFor(id),
    sentEdits: sender.sentEdits,
    sentWholeValues: sender.sentWholeValues,
  }));
}
