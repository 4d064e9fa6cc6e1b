/** Why `serve` has stopped, or how a command or a transaction has ended. */

/** For `serve`: all input has been consumed. */
export const OUTCOME_DONE: u32 = 0;
/** Send the replies, and call `serve` again. */
export const OUTCOME_MORE: u32 = 1;
/** The command has ended with an error reply, and without any effect. */
export const OUTCOME_FAILED: u32 = 2;

/* The input is not a whole command. */
export const OUTCOME_INCOMPLETE: u32 = 3;
export const OUTCOME_INLINE: u32 = 4;
/** The reply is the error, after which the connection is closed. */
export const OUTCOME_MALFORMED: u32 = 5;
/** Like MALFORMED, unless the client turns out to have a login. */
export const OUTCOME_NEEDS_LOGIN: u32 = 6;

/* The command has not started. */
/** The table has no such command for this caller, so the host runs or rejects it. */
export const OUTCOME_FOR_HOST: u32 = 7;
export const OUTCOME_WRONG_ARITY: u32 = 8;
/** The user's limits refuse the command; see W_REFUSAL. */
export const OUTCOME_REFUSED: u32 = 9;
export const OUTCOME_SCRIPT: u32 = 10;
/** The host has not said whether this node serves its slot. */
export const OUTCOME_UNKNOWN_SLOT: u32 = 11;
export const OUTCOME_OTHER_NODE: u32 = 12;
/** The command has to run in the arena W_KEY_ARENA. */
export const OUTCOME_OTHER_ARENA: u32 = 13;
/** The mode does not let the command run now. */
export const OUTCOME_NOT_NOW: u32 = 14;

/* The command, and its transaction, have had no effect and can be repeated. */
/** Another thread has changed a key. */
export const OUTCOME_CONFLICT: u32 = 15;
/** Memory was short, and has been cleaned. */
export const OUTCOME_CLEANED: u32 = 16;
/** Other threads hold the memory, the feed, a key's lock or the gate. */
export const OUTCOME_WAIT: u32 = 17;
/** The command needs a value from the disk tier, or the host's verdict on an entry's tags. */
export const OUTCOME_ON_DISK: u32 = 18;
export const OUTCOME_STAGING_FULL: u32 = 19;
export const OUTCOME_OVER_BUDGET: u32 = 20;
/** The whole request ends with W_STATUS. */
export const OUTCOME_STATUS: u32 = 21;
/** The CALL W_REQUEST_ID, above level `one`, has ended without a write for its replicas. */
export const OUTCOME_UNCHANGED: u32 = 22;
/** A blocking command has found nothing to take, and has had no effect. */
export const OUTCOME_BLOCKED: u32 = 23;
/** The command has taken a step in building a tree that it needs, and has had no other effect. */
export const OUTCOME_BUILDING: u32 = 24;
/** The transaction has begun a draft, and must be repeated with MODE_DRAFTS. */
export const OUTCOME_NEW_DRAFT: u32 = 25;

/* The command of `serve` has not started, and is for other nodes; see `forwardList.ts`. */
/** It has to wait for the replies to all earlier commands. */
export const OUTCOME_AFTER_REPLIES: u32 = 30;
/** It may be listed. The host never gets this outcome. */
export const OUTCOME_FORWARD: u32 = 31;

/** The role grants the category of the command for no key. */
export const REFUSAL_CATEGORY: u32 = 1;
export const REFUSAL_DENIED_COMMAND: u32 = 2;
export const REFUSAL_KEY: u32 = 3;
export const REFUSAL_KEY_SIZE: u32 = 4;

/** The state of a transaction in one arena. */
export const HAS_KEYS: u32 = 1;
export const HAS_SEVERAL_KEYS: u32 = 2;
export const HAS_WRITES: u32 = 4;
export const HAS_REMOVALS: u32 = 8;
