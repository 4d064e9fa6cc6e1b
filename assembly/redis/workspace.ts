/**
 * A lane's workspace: the memory in which it runs Redis commands, and through which it talks to the
 * host. Offsets are from its start. A gap follows each area that input can fill, so that tests can
 * see an overrun. The large staging area, for the lane in the exclusive section, follows the last
 * workspace.
 */
import { STAGING_AREA_AT, STAGING_AREA_BYTES } from "../base/layout";

/** The words that the host sets when it attaches. */
export const W_ARENA: u32 = 0;
export const W_ARENAS: u32 = 4;
export const W_COMMAND_BYTES_MAX: u32 = 8;
export const W_STAGING_BYTES_MAX: u32 = 12;

/* The words of the result. A position is an offset in the arena. */
/** With OUTCOME_STATUS: the status with which the whole request ends. */
export const W_STATUS: u32 = 16;
/** With OUTCOME_REFUSED: a `REFUSAL_…`. `serve` leaves 0 if the command had already started. */
export const W_REFUSAL: u32 = 20;
export const W_REPLY_BYTES: u32 = 24;
/** Where the reply of the command that has failed starts, counted like W_REPLY_BYTES. */
export const W_ERROR_AT: u32 = 28;
export const W_WORK: u32 = 32;
export const W_HITS: u32 = 36;
export const W_MISSES: u32 = 40;
/** The first position that `serve` has not consumed. The next words describe the command there. */
export const W_AT: u32 = 44;
export const W_END: u32 = 48;
export const W_ROW: u32 = 52;
/** The number of arguments, with the name. For an incomplete command, the number after W_END. */
export const W_COUNT: u32 = 56;
/** The command's first key that is not empty, or else its name. */
export const W_KEY_AT: u32 = 60;
export const W_KEY_LENGTH: u32 = 64;
/** The routing slot of its keys. */
export const W_SLOT: u32 = 68;
export const NO_KEY: i32 = -1;
/** The command's keys are in several slots, or too many to tell. */
export const SEVERAL_SLOTS: i32 = -2;

/** The results of `serve` since the host last cleared these words. */
export const W_COUNTED_ROWS: u32 = 72;
export const W_COSTLIEST_WORK: u32 = 76;
export const W_COSTLIEST_ROW: u32 = 80;
export const W_COSTLIEST_KEY_AT: u32 = 84;
export const W_COSTLIEST_KEY_LENGTH: u32 = 88;

/** With OUTCOME_OTHER_ARENA: the arena of the command's first key. */
export const W_KEY_ARENA: u32 = 92;
/** With OUTCOME_UNCHANGED: the id of the CALL. */
export const W_REQUEST_ID: u32 = 96;
/** Whether the transaction has built the tree of a stored collection. */
export const W_HAS_BUILT: u32 = 100;
export const W_ROW_COUNT: u32 = 104;
/** The position of the scratch space, which takes the data of W_FOREIGN. */
export const W_SCRATCH_AT: u32 = 108;
/** The position of a script's W_COUNT arguments, as in `parser.ts`. */
export const W_TABLE: u32 = 112;
/** Set by the host: the mask of the unsharded databases. */
export const W_UNSHARDED: u32 = 120;
/** Set by the host: where the functions of `arenas.ts` start in the instance's table. */
export const W_LINKS: u32 = 124;
/** The number of commands in W_FORWARD_LIST that the host is to send. */
export const W_FORWARDED: u32 = 160;
/** Set by the host: how many more commands or keys the connection may have in flight. */
export const W_FORWARD_ROOM: u32 = 164;
/** Set by the host: the `USE_…` bits of all that the connection has in flight. */
export const W_IN_FLIGHT: u32 = 168;
/** Set by the host: the highest number in W_SLOT_PEERS. */
export const W_PEER_COUNT: u32 = 172;
/**
 * The routing slot plus 1 of the writes that `serve` has met in a cluster, also for other nodes,
 * since the host last cleared this word. Negative unless they have one slot.
 */
export const W_WRITTEN_SLOT: u32 = 176;
/** The last chunk of a copy from another arena. */
export const W_RECEIVED: u32 = 192;

export const ROWS_MAX: u32 = 256;
/** The W_COUNTED_ROWS rows that have counts, a byte each. MULTI and EXEC follow the last row. */
export const W_COUNTED: u32 = 256;
/** Per row, u32 each: commands | those with one hit | with one miss | other hits | other misses. */
export const W_COUNTS: u32 = 512;
export const ROW_COUNTS_BYTES: u32 = 20;
/** See `table.ts`. */
export const W_ROWS: u32 = 8 << 10;
export const ROW_BYTES: u32 = 64;
export const W_ROW_INDEX: u32 = 24 << 10;
/** The text of a number. */
export const W_TEXT: u32 = 26 << 10;
export const W_BIG_INTEGER: u32 = 32 << 10;
export const BIG_INTEGER_BYTES: u32 = 12 << 10;
/** The commands that `serve` runs together. */
export const W_BATCH: u32 = 46 << 10;
/** During a commit, two bytes for each arena that has keys: its number and its `HAS_…` bits. */
export const W_SEALED: u32 = (48 << 10) - 512;
/** A byte per routing slot, from the host: 0, SLOT_RELAYED, or SLOT_KNOWN and the allowed modes. */
export const W_SLOTS: u32 = 48 << 10;
export const SLOT_KNOWN: u32 = 1;
/** All its commands go to another node, so they need no order with those that run here. */
export const SLOT_RELAYED: u32 = 2;

/**
 * The response to a request for a key of this arena, from a command that runs in another.
 *
 *   0 data u32 | 4 its length u32 | 8 kind u32 | 12 state of the key u32 | 16 expiry u64
 *   24 length u32 | 28 count u32 | 32 added u32 | 36 removed u32 | 40 waiters u32
 *   44 work u32 | 64 the request's stored key
 */
export const W_FOREIGN: u32 = 64 << 10;
export const FOREIGN_DATA_AT: u32 = 0;
export const FOREIGN_DATA_LENGTH: u32 = 4;
export const FOREIGN_KIND: u32 = 8;
export const FOREIGN_STATE: u32 = 12;
export const FOREIGN_EXPIRY: u32 = 16;
export const FOREIGN_LENGTH: u32 = 24;
export const FOREIGN_COUNT: u32 = 28;
export const FOREIGN_ADDED: u32 = 32;
export const FOREIGN_REMOVED: u32 = 36;
export const FOREIGN_WAITERS: u32 = 40;
export const FOREIGN_WORK: u32 = 44;
export const FOREIGN_KEY: u32 = 64;
export const KEY_ABSENT: u32 = 0;
export const KEY_IN_MEMORY: u32 = 1;
export const KEY_ON_DISK: u32 = 2;
/** Its tree is the open collection of its arena. */
export const KEY_TREE_OPEN: u32 = 3;

/** See `limits.ts`. */
export const W_LIMITS: u32 = 132 << 10;
export const LIMITS_BYTES: u32 = 248 << 10;
/** From the host: for each SLOT_RELAYED a number of its peer, or 0 if there are too many peers. */
export const W_SLOT_PEERS: u32 = 384 << 10;
/** See `forwardList.ts`, like the next areas. A byte per slot: how the listed commands use it. */
export const W_SLOT_USES: u32 = 400 << 10;
export const USE_READ: u32 = 1;
export const USE_WRITE: u32 = 2;
/** The bits of a use by the part of a split command are further left by this much. */
export const USE_PART_SHIFT: u32 = 2;
export const W_FORWARD_LIST: u32 = 416 << 10;
export const FORWARDED_MAX: u32 = 128;
export const LISTED_BYTES: u32 = 52;
export const W_KEY_PEERS: u32 = 424 << 10;
export const KEY_PEERS_BYTES: u32 = 16 << 10;
export const W_REQUESTS: u32 = 444 << 10;
export const REQUESTS_BYTES: u32 = 63 << 10;
/** See `parser.ts`. The second table is for `run`, which a script calls within a batch. */
export const W_ARGUMENTS: u32 = 512 << 10;
export const ARGUMENTS_BYTES: u32 = 440 << 10;
/** The result of `packForwarded`. It follows `serve`, which has no more use for its arguments. */
export const W_PACKED: u32 = W_ARGUMENTS;
export const W_RUN_ARGUMENTS: u32 = 956 << 10;
export const RUN_ARGUMENTS_BYTES: u32 = 64 << 10;
/** The input of `serve`, which the host divides further. */
export const W_INPUT: u32 = 1 << 20;
export const INPUT_AREA_BYTES: u32 = 2044 << 10;
export const W_STAGING_AREA: u32 = STAGING_AREA_AT;
export const STAGING_BYTES: u32 = STAGING_AREA_BYTES;
/** The last WAITERS_BYTES of WORKSPACE_BYTES; see `table/waiters.ts`. */
export const W_WAITERS: u32 = 7 << 20;

/**
 * The work that may be done without a turn in the host's fair queue: about a millisecond, in the
 * units of `workBudget.ts`.
 */
export const WORK_SLICE: u32 = 4000;

/** The bits of a mode. The lowest four are the database. */
export const MODE_RESP3: u32 = 1 << 4;
/** Without these two, `serve` only parses. */
export const MODE_READS: u32 = 1 << 5;
export const MODE_WRITES: u32 = 1 << 6;
/** `serve` asks W_SLOTS whether a key may be used, and `run` the host. */
export const MODE_CLUSTER: u32 = 1 << 7;
export const MODE_LIMITS: u32 = 1 << 8;
export const MODE_ANONYMOUS: u32 = 1 << 9;
/** `serve` runs a transaction that has arrived whole, from MULTI to EXEC. */
export const MODE_MULTI: u32 = 1 << 10;
/** The transaction has one command, which need not use the staging area. */
export const MODE_ALONE: u32 = 1 << 11;
/** The host is in the exclusive section. */
export const MODE_EXCLUSIVE: u32 = 1 << 12;
/** `serve` has the host run scripts in their turn. */
export const MODE_SCRIPTS: u32 = 1 << 13;
/** A blocking command may wait: it is neither in a transaction, nor has it been given its turn. */
export const MODE_BLOCKS: u32 = 1 << 14;
/** Keys of one slot can have different owners. */
export const MODE_RANGES: u32 = 1 << 15;
/** Even a blind write depends on what was read: it is part of a script, or keys are watched. */
export const MODE_CONDITIONAL: u32 = 1 << 16;
/** The transaction has a turn in the fair queue, so it may build a tree of any size. */
export const MODE_IN_TURN: u32 = 1 << 17;
/** The transaction may fill drafts, and the host locks its keys between attempts. */
export const MODE_DRAFTS: u32 = 1 << 18;
/** `serve` asks the host whether a read may use this node's copy of a SLOT_RELAYED. */
export const MODE_LOCAL_READS: u32 = 1 << 19;
/** `serve` lists the commands for other nodes, and continues. */
export const MODE_FORWARDS: u32 = 1 << 24;
/** It also splits commands by node. MSET loses its atomicity that way, so it has its own bit. */
export const MODE_SPLITS: u32 = 1 << 25;
export const MODE_SPLITS_MSET: u32 = 1 << 26;
/** The calls come from a peer, and may be parts of split commands. */
export const MODE_PARTS: u32 = 1 << 27;
/** Reads may go to other copies than the master's, which the host finds slot by slot. */
export const MODE_ZONE_READS: u32 = 1 << 28;
