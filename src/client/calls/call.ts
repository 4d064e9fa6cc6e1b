/** The interfaces between a call and the dispatcher that sends its requests. */
import type { Counters } from '../../loading/counters.js';
import type { Key } from '../../protocol/apiTypes.js';
import { OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { decodeCall } from '../../protocol/resp/call.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { LEVEL_DEFAULT, OP_CALL, OP_CLEAR } from '../../protocol/wire.js';

/** The destination of a call's requests. */
export interface RequestSink {
  /** Whether the in-flight limits allow another request. */
  hasCapacity(): boolean;
  /**
   * Appends request `index` of `call` to the current frame. Throws, and appends nothing, if the
   * request cannot be encoded or exceeds the node's limits.
   */
  put(call: Call, index: number, request: Request): void;
}

/** One API call: a single request or a batch. */
export interface Call {
  /** The deadline on the monotonic clock. */
  readonly deadlineMs: number;
  /** The original timeout, for error messages. */
  readonly timeoutMs: number;
  /** Whether the call has settled. Later responses are ignored. */
  readonly done: boolean;
  /** Whether at least one of its requests has been written to a frame. */
  readonly sent: boolean;
  readonly readOnly: boolean;
  /** Whether the call fails immediately on a connection whose circuit breaker is open. */
  readonly failFast?: boolean | undefined;
  readonly policy?: CallPolicy;
  /** Bytes counted against `maxQueuedBytes` while it is queued. */
  readonly queuedBytes: number;
  /**
   * Copies the caller's buffers, which may be modified while the call is queued. Those of a batch
   * must not change until its promise settles, and those of a routed call are copies already.
   */
  copyArguments?(): void;
  /** The keys that it may read or write; undefined for any. */
  keys(): readonly Key[] | undefined;
  /** The requests that may have a value, to be changed before sending. Throws like `put`. */
  requests?(): readonly Request[];
  /** Writes requests while `sink` has capacity; true when all are written. Throws like `put`. */
  writeTo(outlet: RequestSink): boolean;
  /** Delivers the reader's current response, which belongs to request `index`. */
  settle(index: number, response: ResponseReader): void;
  /**
   * Request `index` is no longer in flight: it has a response with `status`, or its connection has
   * ended. Called before `settle` or `fail`, and also if the call has settled.
   */
  onRequestEnd?(index: number, status?: number): void;
  /** The call has settled in a queue, and is taken out of it. */
  onDiscard?(): void;
  /** Rejects the call, unless it has already settled. */
  fail(error: OrlopError): void;
  /**
   * Called when the connection is lost before request `index` has a response; `executed` says
   * whether the node may have run it. Returns true if the call should be queued to send it again.
   */
  requeue?(index: number, executed: boolean): boolean;
  /**
   * Called periodically while a routed call is pending, so that it can hedge on another node.
   * `silentMs` is how long this node has not responded; Infinity if it has failed.
   */
  maybeHedge?(nowMs: number, silentMs: number): void;
}

/** A node as a connection has reached it. It has no name before the handshake. */
export interface ContactedNode {
  readonly url: string;
  readonly name?: string | undefined;
}

/** For tracing: the last node that was given an operation, responded to it, or failed it. */
export interface LastContact {
  node?: ContactedNode;
}

/** The consistency level and retry rule of a call. */
export interface CallPolicy {
  /** The consistency level, a `LEVEL_…` constant. */
  readonly level: number;
  /** Whether the call may be resent even if it may have run: a read, or with `retryWrites`. */
  readonly idempotent: boolean;
  /** Whether the caller has a fallback, and so prefers an error to waiting for a failed node. */
  readonly failFast?: boolean | undefined;
  /**
   * Whether a request that has been sent waits for its response as long as the connection lasts,
   * because that response has the only copy of what the request removed.
   */
  readonly outlastsDeadline?: boolean | undefined;
  /** In a cluster, routes a single request to the owners with this role, whatever its opcode. */
  readonly intent?: 'read' | 'write' | undefined;
  /** In a cluster, called with the name of each node that a single request is given to. */
  readonly onAttempt?: ((node: string | undefined) => void) | undefined;
  /**
   * In a cluster, called while a single request is pending, and the master of its key is
   * disconnected or has been declared dead.
   */
  readonly onMasterLost?: (() => void) | undefined;
  readonly contact?: LastContact | undefined;
  /** The database of its keys, unless that is the client's. */
  readonly database?: number | undefined;
  /** Where a failure is counted. */
  readonly counters?: Counters | undefined;
}

/** Counts the failure of a call, unless its caller has aborted it. */
export function countFailure({ counters }: CallPolicy, error: unknown): void {
  if (counters !== undefined && error instanceof OrlopError) counters.errors++;
}

/** The keys that a request names; undefined for all keys. */
export function keysOf({ opcode, key, value }: Request): readonly Key[] | undefined {
  if (opcode === OP_CLEAR) return undefined;
  // Any argument of a Redis command may be a key.
  if (opcode === OP_CALL) return decodeCall(value as Uint8Array)?.commands.flat();
  return key === undefined ? [] : [key];
}

/** Like a spread, but all policies keep one hidden class. Many would slow down every call. */
export function changePolicy(policy: CallPolicy, changes: Partial<CallPolicy>): CallPolicy {
  return {
    level: changes.level ?? policy.level,
    idempotent: changes.idempotent ?? policy.idempotent,
    failFast: changes.failFast ?? policy.failFast,
    outlastsDeadline: changes.outlastsDeadline ?? policy.outlastsDeadline,
    intent: changes.intent ?? policy.intent,
    onAttempt: changes.onAttempt ?? policy.onAttempt,
    onMasterLost: changes.onMasterLost ?? policy.onMasterLost,
    contact: changes.contact ?? policy.contact,
    database: changes.database ?? policy.database,
    counters: changes.counters ?? policy.counters,
  };
}

export const AT_MOST_ONCE = changePolicy({ level: LEVEL_DEFAULT, idempotent: false }, {});
export const IDEMPOTENT = changePolicy(AT_MOST_ONCE, { idempotent: true });
