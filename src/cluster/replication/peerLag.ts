/** Replication lag per peer, for metrics and the admin API. */

export interface PeerLag {
  readonly id: string;
  readonly connected: boolean;
  /** Whether the peer is connected, but so slow that answers do not wait for it. */
  readonly isBehind: boolean;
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
