/**
 * The node's lease as a master. A write that needs it is checked against `nowMs`, the time that
 * also stamps it. So a thread that freezes after the check still writes a version from before the
 * end of the lease, which loses to the writes of the next master.
 *
 * H_MASTER_LEASE has the end in Unix ms, above a mask of the databases in which blind writes need
 * the lease too. The word is inverted, so that the lease of a new arena never ends.
 */
import { DATABASES } from "../base/database";
import { H_MASTER_LEASE } from "../base/layout";
import { nowMs } from "./version";

const UNTIL_MS_MAX: u64 = u64.MAX_VALUE >> DATABASES;
const ALL_DATABASES: u32 = (1 << DATABASES) - 1;

export function setMasterLease(untilMs: f64, databases: u32): void {
  const until = u64(min<f64>(max<f64>(untilMs, 0), f64(UNTIL_MS_MAX)));
  atomic.store<u64>(H_MASTER_LEASE, ~((until << DATABASES) | (databases & ALL_DATABASES)));
}

@inline
export function hasMasterLease(): bool {
  return nowMs < (~atomic.load<u64>(H_MASTER_LEASE) >> DATABASES);
}

/** Whether every write to the database needs the lease. */
export function isMasterOnly(database: u32): bool {
  return ((~atomic.load<u64>(H_MASTER_LEASE) >> database) & 1) != 0;
}
