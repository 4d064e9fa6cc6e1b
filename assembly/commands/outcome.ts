/** The outcomes of running a command. */

/** The command ran and wrote its response. */
export const DONE: u32 = 0;
/** No memory or no space in the feed. Nothing was changed; retry later. */
export const DEFERRED: u32 = 1;
/** Needs a stub's value and queued a read (`pendingReads.ts`). Nothing was changed; retry later. */
export const ON_DISK: u32 = 2;
