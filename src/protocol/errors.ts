/**
 * The errors of the public API. Callers distinguish them by class or by the stable `code`;
 * `outcome` says whether a failed write may still have been applied.
 */
import { type StatusName, statusOf } from './status.js';

/**
 * The effect of a failed call on the store.
 * - `none`: it was not applied, because it was never sent or was rejected.
 * - `unknown`: it was sent and may or may not have been applied.
 */
export type Outcome = 'none' | 'unknown';

/** Optional constructor arguments of an `OrlopError`. `outcome` defaults to `none`. */
export interface ErrorDetails {
  readonly outcome?: Outcome;
  readonly cause?: unknown;
}

/** Base class of all errors thrown by the client and the embedded cache. */
export class OrlopError extends Error {
  override readonly name: string = 'OrlopError';
  /** Stable machine-readable identifier, such as `TIMEOUT`. */
  readonly code: string;
  /** Whether the failed call may have modified the store. */
  readonly outcome: Outcome;

  constructor(code: string, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.outcome = details.outcome ?? 'none';
  }
}

/** Returns the error with outcome `unknown`, as a copy because several calls may share it. */
export function withUnknownOutcome(error: unknown): unknown {
  if (!(error instanceof OrlopError) || error.outcome === 'unknown') return error;
  // The subclasses' constructors differ, so the copy gets its class and fields without them.
  const { message, cause, stack } = error;
  const options = cause === undefined ? undefined : { cause };
  const copy: Error = Reflect.construct(Error, [message, options], error.constructor);
  return Object.assign(copy, error, { stack, outcome: 'unknown' });
}

/** `INVALID_ARGUMENT`: an argument or option is invalid. */
export class InvalidArgumentError extends OrlopError {
  override readonly name = 'InvalidArgumentError';
  constructor(message: string, details?: ErrorDetails) {
    super('INVALID_ARGUMENT', message, details);
  }
}

/** `PROTOCOL`: the peer sent bytes that violate the wire protocol. */
export class ProtocolError extends OrlopError {
  override readonly name = 'ProtocolError';
  constructor(message: string, details?: ErrorDetails) {
    super('PROTOCOL', message, { outcome: 'unknown', ...details });
  }
}

/**
 * `BAD_VALUE`: a stored value cannot be decoded with its declared encoding. If that is the old
 * value of a write that was applied, the outcome is `unknown`.
 */
export class ValueError extends OrlopError {
  override readonly name = 'ValueError';
  constructor(message: string, details?: ErrorDetails) {
    super('BAD_VALUE', message, details);
  }
}

/**
 * `SERIALIZER_MISMATCH`: the value was stored with another serializer, message type or custom name.
 * If it is the old value of a write that was applied, the outcome is `unknown`.
 */
export class SerializerMismatchError extends OrlopError {
  override readonly name = 'SerializerMismatchError';
  /** The value's encoding and its type name, if any: `json`, or `protobuf shop.v1.User`. */
  readonly stored: string;
  /** The reader's serializer, in the same form. */
  readonly expected: string;
  constructor(stored: string, expected: string) {
    super(
      'SERIALIZER_MISMATCH',
      `the value is stored as ${stored}, but the serializer is ${expected}`,
    );
    this.stored = stored;
    this.expected = expected;
  }
}

/** `UNSAFE_INTEGER`: the counter was updated, but its new value does not fit a `number`. */
export class UnsafeIntegerError extends OrlopError {
  override readonly name = 'UnsafeIntegerError';
  /** The new value of the counter. */
  readonly value: bigint;
  constructor(value: bigint) {
    super(
      'UNSAFE_INTEGER',
      `counter value ${value} is not a safe integer: pass the delta as a bigint`,
      { outcome: 'unknown' },
    );
    this.value = value;
  }
}

/**
 * `COMMAND_FAILED`: a Redis command replied with an error, which is the message. The outcome is
 * `unknown`, because a script keeps the writes that it made before its error.
 */
export class CommandError extends OrlopError {
  override readonly name = 'CommandError';
  /** The first word of the reply, such as `ERR` or `WRONGTYPE`. */
  readonly prefix: string;
  constructor(reply: string) {
    super('COMMAND_FAILED', reply, { outcome: 'unknown' });
    this.prefix = reply.split(' ', 1)[0] ?? '';
  }
}

/** `TIMEOUT`: the deadline passed. With outcome `none`, the call was not and will not be run. */
export class TimeoutError extends OrlopError {
  override readonly name = 'TimeoutError';
  constructor(message: string, details?: ErrorDetails) {
    super('TIMEOUT', message, details);
  }
}

/** `DISCONNECTED`: there is no connection, or it was lost while the call was in flight. */
export class DisconnectedError extends OrlopError {
  override readonly name = 'DisconnectedError';
  /** The WebSocket close code, if there was one. */
  readonly closeCode: number | undefined;
  constructor(message: string, details: ErrorDetails & { readonly closeCode?: number } = {}) {
    super('DISCONNECTED', message, details);
    this.closeCode = details.closeCode;
  }
}

/** `QUEUE_FULL`: the call would exceed `maxQueuedCalls` or `maxQueuedBytes`; it was not sent. */
export class QueueFullError extends OrlopError {
  override readonly name = 'QueueFullError';
  constructor(message: string) {
    super('QUEUE_FULL', message);
  }
}

/** `CLOSED`: the client or cache has been closed. */
export class ClosedError extends OrlopError {
  override readonly name = 'ClosedError';
  constructor(message = 'the client is closed', details?: ErrorDetails) {
    super('CLOSED', message, details);
  }
}

/** `LOCK_TIMEOUT`: another owner held the lock for the whole `wait`. */
export class LockTimeoutError extends OrlopError {
  override readonly name = 'LockTimeoutError';
  constructor(message: string) {
    super('LOCK_TIMEOUT', message);
  }
}

/** `LOCK_LOST`: the reason of a lock's aborted signal. The holder must stop its work. */
export class LockLostError extends OrlopError {
  override readonly name = 'LockLostError';
  constructor(message: string, details?: ErrorDetails) {
    super('LOCK_LOST', message, details);
  }
}

/** The node responded with an error status; `code` is the status name. */
export class StatusError extends OrlopError {
  override readonly name: string = 'StatusError';
  /** The numeric status on the wire. */
  readonly status: number;
  constructor(status: number, message?: string, details?: ErrorDetails) {
    const row = statusOf(status);
    super(row?.name ?? `STATUS_${status}`, message ?? row?.message ?? `status ${status}`, details);
    this.status = status;
  }
}

/** `NOT_A_NUMBER`: `incr` or `decr` found a value that is not a 64-bit decimal integer. */
export class NotANumberError extends StatusError {
  override readonly name = 'NotANumberError';
}

/** `OVERFLOW`: the counter would overflow a signed 64-bit integer; it is unchanged. */
export class CounterOverflowError extends StatusError {
  override readonly name = 'CounterOverflowError';
}

/** `WRONG_TYPE`: the key holds another type of item than the call needs, such as siblings. */
export class WrongTypeError extends StatusError {
  override readonly name = 'WrongTypeError';
}

/** `TOO_MANY_SIBLINGS`: the write would leave more than 32 siblings; the key is unchanged. */
export class TooManySiblingsError extends StatusError {
  override readonly name = 'TooManySiblingsError';
}

/** `BEHIND`: a replica could not apply an edit record. Only nodes get it. */
export class BehindError extends StatusError {
  override readonly name = 'BehindError';
}

/** `CORRUPT`: the stored collection is malformed. Deleting or replacing the key repairs it. */
export class CorruptError extends StatusError {
  override readonly name = 'CorruptError';
}

/** `BAD_CONTEXT`: the context is not one that `getSiblings` returned for this key. */
export class BadContextError extends StatusError {
  override readonly name = 'BadContextError';
}

/** `WRONG_STRATEGY`: siblings were used in a cluster whose strategy is not `multi-master`. */
export class WrongStrategyError extends StatusError {
  override readonly name = 'WrongStrategyError';
}

/** `BAD_REQUEST`: the node rejected the request as malformed. */
export class BadRequestError extends StatusError {
  override readonly name = 'BadRequestError';
}

/** `UNSUPPORTED`: the node does not support the command. */
export class UnsupportedError extends StatusError {
  override readonly name = 'UnsupportedError';
}

/** `TOO_LARGE`: the key or value exceeds the node's limit. */
export class TooLargeError extends StatusError {
  override readonly name = 'TooLargeError';
}

/** `UNAUTHENTICATED`: the credentials are missing or invalid. */
export class UnauthenticatedError extends StatusError {
  override readonly name = 'UnauthenticatedError';
}

/** `FORBIDDEN`: the connection lacks permission for the command. */
export class ForbiddenError extends StatusError {
  override readonly name = 'ForbiddenError';
}

/** `BUSY`: the node is temporarily out of free memory; the call can be retried. */
export class BusyError extends StatusError {
  override readonly name = 'BusyError';
}

/** `NO_SPACE`: the item exceeds a quota, or does not fit in memory even after eviction. */
export class NoSpaceError extends StatusError {
  override readonly name = 'NoSpaceError';
}

/** `SHUTTING_DOWN`: the node is shutting down and did not run the request. */
export class ShuttingDownError extends StatusError {
  override readonly name = 'ShuttingDownError';
}

/** `BAD_NAMESPACE`: the namespace does not exist. */
export class BadNamespaceError extends StatusError {
  override readonly name = 'BadNamespaceError';
}

/** `UNSUPPORTED_VERSION`: the client and the node have no protocol version in common. */
export class UnsupportedVersionError extends StatusError {
  override readonly name = 'UnsupportedVersionError';
}

/** `INTERNAL`: the node failed; the request may or may not have been applied. */
export class InternalError extends StatusError {
  override readonly name = 'InternalError';
}

/**
 * `DISK_FULL`: the disk of the node's data log is full. The write was either rejected, or applied
 * in memory only and may be lost on restart.
 */
export class DiskFullError extends StatusError {
  override readonly name = 'DiskFullError';
}

/** `DISK_FAILED`: the data log cannot be written. The write may have been applied in memory. */
export class DiskFailedError extends StatusError {
  override readonly name = 'DiskFailedError';
}

/**
 * `UNAVAILABLE`: too few owners are reachable for the consistency level. `NO_MASTER`: no master of
 * the key is confirmed by a majority of the nodes. In both cases nothing was written.
 */
export class UnavailableError extends StatusError {
  override readonly name = 'UnavailableError';
}

/**
 * `OUTCOME_UNKNOWN`: the write may have started, but the node that ran it did not respond, or fewer
 * owners acknowledged it than the consistency level requires. It may persist or be lost.
 */
export class OutcomeUnknownError extends StatusError {
  override readonly name = 'OutcomeUnknownError';
}

/** `FUTURE_TIMESTAMP`: a replicated write is further in the future than the maximum clock skew. */
export class FutureTimestampError extends StatusError {
  override readonly name = 'FutureTimestampError';
}

/** `RATE_LIMITED`: the node's firewall refused the request or the login; try again later. */
export class RateLimitedError extends StatusError {
  override readonly name = 'RateLimitedError';
}

/** `CROSS_SLOT`: the keys of a transaction are in different slots; nothing was changed. */
export class CrossSlotError extends StatusError {
  override readonly name = 'CrossSlotError';
}

/** `NOT_BOOTSTRAPPED`: the node cannot know that it is alone, and so serves no strong keys. */
export class NotBootstrappedError extends StatusError {
  override readonly name = 'NotBootstrappedError';
}

/** `NOT_PERSISTENT`: the node has nowhere to keep a strong key or a long lock over a restart. */
export class NotPersistentError extends StatusError {
  override readonly name = 'NotPersistentError';
}

/** `READ_ONLY`: the database follows another region, and takes no writes in this one. */
export class ReadOnlyError extends StatusError {
  override readonly name = 'ReadOnlyError';
}

/** Statuses after which the request may or may not have been applied. */
const UNKNOWN_OUTCOMES: readonly StatusName[] = [
  'INTERNAL',
  'DISK_FULL',
  'DISK_FAILED',
  'OUTCOME_UNKNOWN',
];

const ERROR_CLASSES: Partial<Record<StatusName, typeof StatusError>> = {
  NOT_A_NUMBER: NotANumberError,
  OVERFLOW: CounterOverflowError,
  WRONG_TYPE: WrongTypeError,
  TOO_MANY_SIBLINGS: TooManySiblingsError,
  BEHIND: BehindError,
  CORRUPT: CorruptError,
  BAD_CONTEXT: BadContextError,
  WRONG_STRATEGY: WrongStrategyError,
  BAD_REQUEST: BadRequestError,
  UNSUPPORTED: UnsupportedError,
  TOO_LARGE: TooLargeError,
  UNAUTHENTICATED: UnauthenticatedError,
  FORBIDDEN: ForbiddenError,
  BUSY: BusyError,
  NO_SPACE: NoSpaceError,
  SHUTTING_DOWN: ShuttingDownError,
  BAD_NAMESPACE: BadNamespaceError,
  UNSUPPORTED_VERSION: UnsupportedVersionError,
  INTERNAL: InternalError,
  DISK_FULL: DiskFullError,
  DISK_FAILED: DiskFailedError,
  UNAVAILABLE: UnavailableError,
  NO_MASTER: UnavailableError,
  NOT_MASTER: UnavailableError,
  OUTCOME_UNKNOWN: OutcomeUnknownError,
  FUTURE_TIMESTAMP: FutureTimestampError,
  RATE_LIMITED: RateLimitedError,
  CROSS_SLOT: CrossSlotError,
  NOT_BOOTSTRAPPED: NotBootstrappedError,
  NOT_PERSISTENT: NotPersistentError,
  READ_ONLY: ReadOnlyError,
};

/** Creates the error for a status. An unknown status yields a `StatusError`, outcome `unknown`. */
export function errorOfStatus(status: number, message?: string): OrlopError {
  const name = statusOf(status)?.name as StatusName | undefined;
  if (name === undefined) return new StatusError(status, message, { outcome: 'unknown' });
  if (name === 'TIMEOUT') {
    return new TimeoutError(message ?? 'the deadline passed before the node ran the request');
  }
  const ErrorClass = ERROR_CLASSES[name] ?? StatusError;
  const outcome = UNKNOWN_OUTCOMES.includes(name) ? 'unknown' : 'none';
  return new ErrorClass(status, message, { outcome });
}
