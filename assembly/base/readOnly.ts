/**
 * Read-only mode: writes are rejected with a status while the data log's disk is full or has
 * failed. Replicated writes are rejected too, since they would fill the unconsumed feeds and block
 * all requests behind them.
 */
import { H_FOLLOWING_DATABASES, H_READ_ONLY_DATABASES, H_READ_ONLY_STATUS } from "./layout";

/** The status for writes as of the start of this batch; `STATUS_OK` if they are accepted. */
export let readOnlyStatus: u32 = 0;

@inline
export function refreshReadOnlyStatus(): void {
  readOnlyStatus = atomic.load<u32>(H_READ_ONLY_STATUS);
}

/** Rejects writes with `status` from the next batch on; `STATUS_OK` accepts them again. */
export function rejectWrites(status: u32): void {
  atomic.store<u32>(H_READ_ONLY_STATUS, status);
}

/** The mask of the databases that take no new writes, because they are being resharded. */
@inline
export function readOnlyDatabases(): u32 {
  return atomic.load<u16>(H_READ_ONLY_DATABASES);
}

@inline
export function isReadOnlyDatabase(database: u32): bool {
  return ((readOnlyDatabases() >> database) & 1) != 0;
}

export function setReadOnlyDatabases(mask: u32): void {
  atomic.store<u16>(H_READ_ONLY_DATABASES, u16(mask));
}

/** The mask of the databases that follow a remote cluster, and so take only merges. */
@inline
export function followingDatabases(): u32 {
  return atomic.load<u16>(H_FOLLOWING_DATABASES);
}

@inline
export function isFollowing(database: u32): bool {
  return ((followingDatabases() >> database) & 1) != 0;
}

export function setFollowingDatabases(mask: u32): void {
  atomic.store<u16>(H_FOLLOWING_DATABASES, u16(mask));
}
