/**
 * The state and messages of Raft. Names follow Ongaro, "Consensus: Bridging Theory and Practice"
 * (2014); section numbers in this folder refer to that dissertation.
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

export type MessageBody =
  /** Pre-Vote (§9.6) carries the term that the sender would use, and changes no state. */
  | { readonly type: 'preVote'; readonly lastIndex: number; readonly lastTerm: number }
  | { readonly type: 'preVoteResponse'; readonly granted: boolean }
  | {
      readonly type: 'requestVote';
      readonly lastIndex: number;
      readonly lastTerm: number;
      /** The current leader asked for this election, so voters do not protect it. */
      readonly isTransfer: boolean;
    }
  | { readonly type: 'voteGranted' }
  | {
      readonly type: 'appendEntries';
      readonly prevIndex: number;
      readonly prevTerm: number;
      readonly commitIndex: number;
      readonly entries: readonly Entry[];
    }
  /** The sender's log matches the leader's up to `matchIndex`, and is durable. */
  | { readonly type: 'appendAccepted'; readonly matchIndex: number }
  /** The logs differ at `prevIndex`. They may match at `hintIndex`. */
  | { readonly type: 'appendRejected'; readonly prevIndex: number; readonly hintIndex: number }
  /** `readRound` is 0 unless reads wait for the response. */
  | { readonly type: 'heartbeat'; readonly commitIndex: number; readonly readRound: number }
  | { readonly type: 'heartbeatResponse'; readonly readRound: number }
  | {
      readonly type: 'installSnapshot';
      readonly lastIndex: number;
      readonly lastTerm: number;
      readonly configuration: Configuration;
      readonly offset: number;
      readonly done: boolean;
      readonly chunk: Uint8Array;
    }
  /** The sender has `offset` bytes of that snapshot. */
  | { readonly type: 'snapshotResponse'; readonly lastIndex: number; readonly offset: number }
  | { readonly type: 'readIndex'; readonly context: number }
  | {
      readonly type: 'readIndexResponse';
      readonly context: number;
      readonly commitIndex: number;
      readonly commitTerm: number;
    }
  | { readonly type: 'timeoutNow' };

export type Message = MessageBody & { readonly term: number };
export type MessageOf<T extends Message['type']> = Extract<Message, { readonly type: T }>;

export interface Envelope {
  readonly to: string;
  readonly message: Message;
}

/** The read with this context, and all earlier ones, may run once `index` has been applied. */
export interface ReadState {
  readonly context: number;
  readonly index: number;
}

/** The work that a server's driver must do, in the order of these fields. */
export interface Ready {
  /** Replaces the state machine. The whole persistent state must then be saved. */
  readonly snapshot: Snapshot | undefined;
  /** Must be saved. */
  readonly update: StateUpdate | undefined;
  /** May be sent at once: a leader writes to its disk in parallel with its followers (§10.2.1). */
  readonly messages: readonly Envelope[];
  /**
   * Must wait until everything saved so far is durable. Some are addressed to the server itself,
   * whose own vote and log count only then.
   */
  readonly messagesAfterSync: readonly Envelope[];
  /** The index of the first entry in `committed`. */
  readonly committedFrom: number;
  /** Must be applied to the state machine. */
  readonly committed: readonly Entry[];
  readonly readStates: readonly ReadState[];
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
