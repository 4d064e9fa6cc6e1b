/**
 * The state of Raft. Names follow Ongaro, "Consensus: Bridging Theory and Practice" (2014);
 * section numbers in this folder refer to that dissertation.
 */

/** The servers of a group, by id. Learners receive the log but do not vote (§4.2.1). */
export interface Configuration {
  readonly voters: readonly string[];
  readonly learners: readonly string[];
}

export interface Entry {
  readonly term: number;
  /** The command. Empty in a leader's first entry and in a membership change. */
  readonly data: Uint8Array;
  /** Set in a membership change. */
  readonly configuration: Configuration | undefined;
}

/** The last entry that a snapshot includes, and the configuration as of that entry. */
export interface SnapshotInfo {
  readonly index: number;
  readonly term: number;
  readonly configuration: Configuration;
}

export interface Snapshot extends SnapshotInfo {
  /** The serialized state machine; empty at index 0. */
  readonly data: Uint8Array;
}

export interface HardState {
  readonly term: number;
  /** Empty if the server has not voted in this term. */
  readonly votedFor: string;
}

/** Everything that a server must keep across a restart. */
export interface PersistentState extends HardState {
  readonly snapshot: Snapshot;
  /** The entries that follow the snapshot. */
  readonly entries: readonly Entry[];
}

/** An update of the persistent state: `entries` replace the log from `firstIndex` on. */
export interface StateUpdate extends HardState {
  readonly firstIndex: number;
  readonly entries: readonly Entry[];
}

export const NO_DATA = new Uint8Array(0);

/** The state of a new server. A `founder` is the only voter of a new group; others wait for one. */
export function initialState(founder?: string): PersistentState {
  const none = { voters: [], learners: [] };
  const snapshot = { index: 0, term: 0, configuration: none, data: NO_DATA };
  const entries =
    founder === undefined
      ? []
      : [{ term: 0, data: NO_DATA, configuration: { ...none, voters: [founder] } }];
  return { term: 0, votedFor: '', snapshot, entries };
}
