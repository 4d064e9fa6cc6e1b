/**
 * The layout of the commands that `forwardList.ts` leaves to other nodes. The host reads it through
 * the exported offsets (`src/redis/port/forwardedCommands.ts`).
 */

/** An element of W_FORWARD_LIST. */
@unmanaged
export class Listed {
  row: u32;
  /** The end of its requests in W_REQUESTS. Until they are packed, their ids are peer numbers. */
  requestsEnd: u32;
  /** The number of keys of a split command, which have a byte each in W_KEY_PEERS; or else 0. */
  keys: u32;
  /** The routing slot of a whole command. */
  slot: u32;
  /** The place of its reply in the outbox, which has the reply to the local part there. */
  replyAt: u32;
  replyEnd: u32;
  hits: u32;
  misses: u32;
  /** Its first key in the input. */
  keyAt: u32;
  keyLength: u32;
  /** Once it is packed: the offset of its first `PackedCall`, and their number. */
  firstCall: u32;
  calls: u32;
  /** Only the host uses it: the size of the replies to the parts that have arrived. */
  peerReplyBytes: u32;
}

/**
 * The start of the result of `packForwarded`, to which all its offsets refer. Then follow:
 *
 *   the `Listed` commands | their `PackedCall`s | for each peer number, the end of its requests u32
 *   | W_KEY_PEERS | the requests, sorted by peer
 */
@unmanaged
export class Packed {
  callsAt: u32;
  peerEndsAt: u32;
  keyPeersAt: u32;
  requestsAt: u32;
  /** The `USE_…` bits of all calls, and the keys of those that are parts. */
  uses: u32;
  keysInParts: u32;
}

@unmanaged
export class PackedCall {
  listedAt: u32;
  peer: u32;
  /** Its request. */
  at: u32;
  end: u32;
}

export const LISTED_ROW: u32 = offsetof<Listed>("row");
export const LISTED_REQUESTS_END: u32 = offsetof<Listed>("requestsEnd");
export const LISTED_KEYS: u32 = offsetof<Listed>("keys");
export const LISTED_SLOT: u32 = offsetof<Listed>("slot");
export const LISTED_REPLY_AT: u32 = offsetof<Listed>("replyAt");
export const LISTED_REPLY_END: u32 = offsetof<Listed>("replyEnd");
export const LISTED_HITS: u32 = offsetof<Listed>("hits");
export const LISTED_MISSES: u32 = offsetof<Listed>("misses");
export const LISTED_KEY_AT: u32 = offsetof<Listed>("keyAt");
export const LISTED_KEY_LENGTH: u32 = offsetof<Listed>("keyLength");
export const LISTED_FIRST_CALL: u32 = offsetof<Listed>("firstCall");
export const LISTED_CALLS: u32 = offsetof<Listed>("calls");
export const LISTED_PEER_REPLY_BYTES: u32 = offsetof<Listed>("peerReplyBytes");

export const PACKED_CALLS_AT: u32 = offsetof<Packed>("callsAt");
export const PACKED_PEER_ENDS_AT: u32 = offsetof<Packed>("peerEndsAt");
export const PACKED_KEY_PEERS_AT: u32 = offsetof<Packed>("keyPeersAt");
export const PACKED_REQUESTS_AT: u32 = offsetof<Packed>("requestsAt");
export const PACKED_USES: u32 = offsetof<Packed>("uses");
export const PACKED_KEYS_IN_PARTS: u32 = offsetof<Packed>("keysInParts");
export const PACKED_HEADER_BYTES: u32 = offsetof<Packed>();

export const PACKED_CALL_LISTED_AT: u32 = offsetof<PackedCall>("listedAt");
export const PACKED_CALL_PEER: u32 = offsetof<PackedCall>("peer");
export const PACKED_CALL_AT: u32 = offsetof<PackedCall>("at");
export const PACKED_CALL_END: u32 = offsetof<PackedCall>("end");
export const PACKED_CALL_BYTES: u32 = offsetof<PackedCall>();
