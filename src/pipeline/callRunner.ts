/** The pipeline's view of the runner of CALLs. `src/node/` injects that of `src/redis/calls/`. */
import type { WorkLimits } from '../base/workBudget.js';
import type { Origin, Rule } from '../security/audit.js';
import type { StoreLane } from '../store/lane.js';
import type { Store } from '../store/store.js';
import type { ClusterView } from '../topology/view.js';
import type { Executor, ExecutorDeps } from './executor.js';
import type { RequestMonitor } from './monitoring/requestMonitor.js';
import type { ScriptCacheLink } from './scriptCacheLink.js';
import type { FrameQueue } from './sessions/frameQueue.js';
import type { Session } from './sessions/session.js';
import type { Stage } from './stage.js';
import type { TagJudge } from './tags/tagJudge.js';

/** The thread's part of pub/sub. */
export interface Publisher {
  readonly canPublish: boolean;
  /** False only if a channel has no subscriber on this node. */
  mayHaveOnNode(channel: Uint8Array, isSharded: boolean): boolean;
  /** Answered after the earlier messages have reached the threads, which slows their publishers. */
  countOnNode(channel: Uint8Array, isSharded: boolean): Promise<number>;
  /** Takes the PUBLISH requests of a script in that database, while its keys are locked. */
  post(requests: readonly Uint8Array[], database: number): void;
}

export interface EngineOptions {
  readonly lane: StoreLane;
  readonly store: Pick<Store, 'geometry'>;
  readonly work: WorkLimits;
  readonly scriptCache: ScriptCacheLink;
  readonly recorder?: { readonly monitor: RequestMonitor } | undefined;
  /** Without it, scripts cannot publish. */
  readonly publisher?: Publisher | undefined;
}

export type CallView = Pick<
  ClusterView,
  'hasPrimaries' | 'hasPeers' | 'topology' | 'partitionOf' | 'unsharded' | 'expectsLease'
>;

/** Counts and audits a refusal. `action` is the name of the command. */
export type RecordRefusal = (rule: Rule, origin: Origin, action: string) => void;

export interface CallRunnerDeps
  extends EngineOptions,
    Pick<ExecutorDeps, 'clock' | 'timers' | 'log' | 'counters'> {
  readonly executor: Executor;
  readonly view: CallView;
  readonly tagJudge: TagJudge;
  /** See `SharedState.hasBusyThread`. */
  readonly isNodeBusy?: (() => boolean) | undefined;
  readonly onCalled: NonNullable<Stage['called']>;
  readonly onPartsWritten: NonNullable<Stage['partsWritten']>;
  /** Absent on a node without access control. */
  readonly recordRefusal?: RecordRefusal | undefined;
}

/** The CALLs of one session that have not finished. */
export interface CallQueue {
  readonly session: Session;
  /** Its frames hold only well-framed CALLs. */
  readonly calls: FrameQueue;
  /** Set until the runner calls `wake`. */
  isWaiting: boolean;
  readonly wake: () => void;
}

export interface CallRunner {
  /**
   * Runs and removes leading calls, and returns their responses, which are valid until the next
   * `run`. If calls remain and `isWaiting` is not set, the caller runs it again.
   */
  run(queue: CallQueue): Uint8Array;
  /** Runs the leading calls that the core can finish now, and responds. Returns their end. */
  runAtOnce(session: Session, frame: Uint8Array): number;
  /** The distinct stored keys that a CALL request names. An invalid one has only its `own`. */
  keysOf(request: Uint8Array, own: Uint8Array): Uint8Array[];
  /** Whether a CALL request is valid, and all its commands only read. */
  isReadOnly(request: Uint8Array): boolean;
  /** Whether a CALL request is valid, and none of its writes depends on stored data. */
  isPlain(request: Uint8Array): boolean;
  /** Whether a CALL request is valid, and has only commands that set or delete unconditionally. */
  isBlind(request: Uint8Array): boolean;
  /** Whether the well-framed CALL at `at` is one command on the request's key alone. */
  hasOnlyKey(frame: Uint8Array, at: number): boolean;
}

export type CallRunnerClass = new (deps: CallRunnerDeps) => CallRunner;
