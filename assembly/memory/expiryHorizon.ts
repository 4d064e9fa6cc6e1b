/**
 * The expiry horizon: a time that has passed by the clocks of the cluster, whatever this node's
 * clock shows. Nothing compares the owners of a durable database while they follow its stream, so
 * none of them may lose an item to its own clock. An item of such a database is therefore
 * *retained* until the horizon has passed its expiry too. It is hidden from clients, but nothing
 * removes it, and it is alive to replication and to the data log.
 *
 * H_EXPIRY_HORIZON has the time in Unix ms, above a mask of the databases. It is 0 without peers.
 */
import { DATABASES } from "../base/database";
import { H_EXPIRY_HORIZON } from "../base/layout";

/** The word as of the start of the call, so that no item expires in the middle of a request. */
let horizon: u64 = 0;
/** Whether the running request copies or compares stored items, and so sees the retained ones. */
export let seesRetained: bool = false;

@inline
export function readExpiryHorizon(): void {
  horizon = atomic.load<u64>(H_EXPIRY_HORIZON);
}

@inline
export function setSeesRetained(sees: bool): void {
  seesRetained = sees;
}

@inline
export function hasExpiryHorizon(): bool {
  return horizon != 0;
}

/** Whether the horizon applies to the database, and has yet to reach `expiryMs`. */
@inline
export function isBeyondHorizon(database: u32, expiryMs: u64): bool {
  return ((horizon >> database) & 1) != 0 && expiryMs > horizon >> DATABASES;
}

/** The time up to which the items of all databases may be removed, if the clock shows `now`. */
@inline
export function removableUntil(now: u64): u64 {
  return horizon == 0 ? now : min<u64>(now, horizon >> DATABASES);
}

/** Like `removableUntil`, for one database. */
@inline
export function removableIn(database: u32, now: u64): u64 {
  return isBeyondHorizon(database, now) ? horizon >> DATABASES : now;
}
