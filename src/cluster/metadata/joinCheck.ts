/** The controller's interface to the store, so that only an empty node enters another cluster. */

export interface JoinCheckRequest {
  /** Whether keys are dropped, with a warning, instead of keeping the node out. */
  readonly dropsKeys: boolean;
  /** False once the node's topology has changed: the store may then hold a cluster's keys. */
  readonly isCurrent: () => boolean;
  /** Receives the reason why the node must stay out, or an empty string. */
  readonly done: (refusal: string) => void;
}

export interface JoinCheck {
  /** An estimate, which includes expired and cleared items until they are swept. */
  readonly keys: number;
  /** The cluster whose keys the data directory held when the node started, if any. */
  readonly savedCluster: string | undefined;
  readonly isRunning: boolean;
  /** After a check has passed, clients are rejected until the node has peers, or this ends it. */
  setJoining(isJoining: boolean): void;
  /** Calls back at once if there is nothing to wait for. */
  run(request: JoinCheckRequest): void;
}
