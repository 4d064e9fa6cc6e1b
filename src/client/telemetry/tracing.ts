/**
 * The messages of a client's tracing channels. None holds a value (docs/guides/adapters.md).
 *
 * The client uses channels, as node-redis and ioredis do, because patching a module fails in
 * bundles and needs a loader hook for ES modules. A subscriber wraps an operation through `run`,
 * since `bindStore` would need OpenTelemetry's private storage.
 */
import type { Key } from '../../protocol/apiTypes.js';
import type { Request } from '../../protocol/request.js';
import type { Batch } from '../calls/batchCall.js';
import type { LastContact } from '../calls/call.js';

/** The message of all `orlop:…` tracing channels. One object serves all events of an operation. */
export interface TraceMessage {
  /** A native or Redis command in upper case, or an `Operation`. */
  readonly operation: string;
  /**
   * At the end of a call or a lock operation, the node that served it or was tried last. Until
   * then, and if it was given to no node, the client's first URL.
   */
  readonly serverAddress: string;
  readonly serverPort: number;
  /** The name of that node, if it is known; set at the end. */
  readonly node?: string | undefined;
  /** Absent for a command that uses no database. */
  readonly database?: number | 'strong' | undefined;
  /** The key, prefix, channel or lock name; absent for a batch. Bytes are valid during `start`. */
  readonly key?: Key | undefined;
  /** The number of keys of a batch. */
  readonly batchSize?: number;
  /** The cache result of `getOrSet`; set at its end. An outage counts as a miss. */
  found?: 'hit' | 'miss' | 'stale';
  /** The rejection reason of the operation. */
  readonly error?: unknown;
  /** A subscriber of `start` may wrap this, to run the operation in a context of its own. */
  run: () => Promise<void>;
}

export const TRACING_CHANNELS = ['call', 'getOrSet', 'load', 'lock'] as const;
export type TracingChannelName = (typeof TRACING_CHANNELS)[number];

/** Publishes the operations of one client. Only Node.js and its like have one. */
export interface Tracer {
  /** Whether calls have a subscriber. Check it first, so that a call pays nothing otherwise. */
  readonly tracesCalls: boolean;
  /** The same for `getOrSet`. */
  readonly tracesGetOrSet: boolean;
  /** Makes `task` run in the current asynchronous context, instead of in that of a socket. */
  bind<F extends (...args: never[]) => unknown>(task: F): F;
  /** Publishes a call that has just been submitted, and settles as that does. */
  call<T>(
    request: Request,
    result: Promise<T>,
    contact: LastContact,
    database?: number,
  ): Promise<T>;
  batch<T>(batch: Batch<T>, result: Promise<T>, contact: LastContact, database: number): Promise<T>;
  /** Runs `task`, which gets the message if there is a subscriber. */
  trace<T>(operation: Operation, subject: Subject, task: Task<T>): Promise<T>;
}

export type Operation = 'getOrSet' | 'getOrSetMany' | 'load' | 'lock' | 'unlock';

/** The subject of an operation. A lock has no database. */
export interface Subject {
  readonly key?: Key | undefined;
  readonly database?: number;
  readonly contact?: LastContact | undefined;
}

export type Task<T> = (message?: TraceMessage) => Promise<T>;

/** `Tracer.trace`, also for a runtime that has no tracer. */
export function traced<T>(
  tracer: Tracer | undefined,
  name: Operation,
  subject: Subject,
  task: Task<T>,
) {
  return tracer === undefined ? task() : tracer.trace(name, subject, task);
}
