/**
 * A remote cluster that has lost writes for this node removes the copies that they may have
 * replaced (`src/cluster/remote/forgetting.ts`). Until it is done, all older items are *withheld*:
 * clients find them absent, while replication and the data log still see them.
 *
 * H_WITHHELD has the time of the newest such item in Unix ms, above a mask of the databases.
 * H_WITHHELD_END is the time at which it lapses, unless the remote cluster renews it.
 */
import { DATABASES } from "../base/database";
import {
  H_INCOMPLETE_DATABASES, H_WITHHELD, H_WITHHELD_END, VERSION_COUNTER_BITS,
} from "../base/layout";

const ALL_DATABASES: u64 = (1 << DATABASES) - 1;

/** The highest withheld version as of the start of the call; 0 if nothing is withheld. */
export let withheldVersion: u64 = 0;
let withheldDatabases: u32 = 0;

@inline
export function readWithholding(now: u64): void {
  withheldVersion = 0;
  if (now < atomic.load<u64>(H_WITHHELD_END)) adoptWithholding();
}

function adoptWithholding(): void {
  const word = atomic.load<u64>(H_WITHHELD);
  withheldVersion = (((word >> DATABASES) + 1) << VERSION_COUNTER_BITS) - 1;
  withheldDatabases = u32(word & ALL_DATABASES);
}

@inline
export function isWithheldIn(database: u32): bool {
  return ((withheldDatabases >> database) & 1) != 0;
}

/** Any thread may call it. The time and the mask only grow, so no sender undoes another's. */
export function withhold(writtenMs: f64, databases: u32, endMs: f64): void {
  // A write that misses a withheld value must delete it.
  atomic.or<u32>(H_INCOMPLETE_DATABASES, databases);
  while (true) {
    const old = atomic.load<u64>(H_WITHHELD);
    const word = (max<u64>(old >> DATABASES, u64(writtenMs)) << DATABASES)
      | ((old | databases) & ALL_DATABASES);
    if (atomic.cmpxchg<u64>(H_WITHHELD, old, word) == old) break;
  }
  atomic.store<u64>(H_WITHHELD_END, u64(endMs));
}
