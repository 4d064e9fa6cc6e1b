/** Decides which statuses and errors allow a call to fail over or to wait for a retry. */
import {
  ClosedError,
  DisconnectedError,
  type OrlopError,
  ShuttingDownError,
  UnauthenticatedError,
  UnavailableError,
  UnsupportedVersionError,
} from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';

/** Node-specific statuses, mapped to whether the request is certain not to have been applied. */
const FAILOVER_STATUSES: ReadonlyMap<number, boolean> = new Map([
  [STATUS.BUSY, true],
  [STATUS.SHUTTING_DOWN, true],
  [STATUS.UNAVAILABLE, true],
  [STATUS.NO_MASTER, true],
  [STATUS.INTERNAL, false],
  [STATUS.DISK_FULL, false],
  [STATUS.DISK_FAILED, false],
]);

/** Whether a request that got `status` may be retried on another node. */
export function canFailOverOnStatus(status: number, idempotent: boolean): boolean {
  const unchanged = FAILOVER_STATUSES.get(status);
  return unchanged !== undefined && (unchanged || idempotent);
}

const FAILOVER_ERRORS = [
  DisconnectedError,
  ClosedError,
  UnauthenticatedError,
  UnsupportedVersionError,
] as const;

/** Whether a request that failed with `error` may be retried on another node. */
export function canFailOverOnError(error: OrlopError, idempotent: boolean): boolean {
  if (error.outcome === 'unknown' && !idempotent) return false;
  return FAILOVER_ERRORS.some((kind) => error instanceof kind);
}

/** Whether the error is likely to clear by itself, so that the call should wait and retry. */
export function isTransient(error: OrlopError | undefined): boolean {
  if (error === undefined) return true;
  const transient = [DisconnectedError, ClosedError, ShuttingDownError, UnavailableError];
  return transient.some((kind) => error instanceof kind);
}
