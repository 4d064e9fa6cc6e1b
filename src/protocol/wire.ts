/**
 * Constants of wire protocol version 1. `docs/reference/wire.md` and
 * `docs/internals/formats.md` are the specification, and tests check their vectors.
 * All integers are little-endian.
 *
 * A request is a header, the optional fields whose flags are set, the key, and the value:
 *
 *    0      4      8    9       10          12      14           16         18         19   20
 *   +------+------+----+-------+-----------+-------+------------+----------+----------+----+- - -
 *   | size | id   | op | level | namespace | flags | key length | deadline | encoding | 0  |
 *   | u32  | u32  | u8 | u8    | u16       | u16   | u16        | u16      | u8       | u8 |
 *   +------+------+----+-------+-----------+-------+------------+----------+----------+----+- - -
 *
 * A response is a header, the optional fields whose flags are set, and the body:
 *
 *    0        4        8       9       10      11      12
 *   +--------+--------+-------+-------+-------+-------+ - - - - - - - + - - - - +
 *   | size   | id     | status| flags | en-   | op    | 8 B each      | body    |
 *   | u32    | u32    | u8    | u8    | code  | u8    |               |         |
 */

/** The protocol version sent in HELLO. */
export const PROTOCOL_VERSION = 1;
/** The WebSocket subprotocol, required by both sides. */
export const SUBPROTOCOL = 'orlop.v1';
/** Offered in the TLS handshake by a client that will open a WebSocket. */
export const ALPN_PROTOCOLS: readonly string[] = ['http/1.1', SUBPROTOCOL];
/** The URL path of the WebSocket endpoint. */
export const SOCKET_PATH = '/v1';
/** The default port of a node. */
export const DEFAULT_PORT = 7700;

/** Size of the request header, without optional fields. */
export const REQUEST_HEADER_BYTES = 20;
/** Size of the response header, without optional fields. */
export const RESPONSE_HEADER_BYTES = 12;
/** Size of each optional field. */
export const FIELD_BYTES = 8;

/** Offset of the size in requests and responses: u32, including the header. */
export const SIZE_AT = 0;
/** Offset of the id in requests and responses: u32, chosen by the client. */
export const ID_AT = 4;

/** Offset of a request's opcode: u8. */
export const REQUEST_OPCODE_AT = 8;
/** Offset of a request's consistency level: u8, a `LEVEL_…` constant. */
export const REQUEST_LEVEL_AT = 9;
/** Offset of a request's namespace: u16, 0 for the cache or `NAMESPACE_STRONG`. */
export const REQUEST_NAMESPACE_AT = 10;
/** Offset of a request's flags: u16. */
export const REQUEST_FLAGS_AT = 12;
/** Offset of the length of a request's key: u16. */
export const REQUEST_KEY_LENGTH_AT = 14;
/** Offset of a request's deadline: u16 milliseconds from its arrival, 0 for none. */
export const REQUEST_DEADLINE_AT = 16;
/** Offset of the type and encoding of a request's value: u8. */
export const REQUEST_ENCODING_AT = 18;
/** Offset of a byte that must be zero. */
export const REQUEST_RESERVED_AT = 19;

/** Offset of a response's status: u8. */
export const RESPONSE_STATUS_AT = 8;
/** Offset of a response's flags: u8. */
export const RESPONSE_FLAGS_AT = 9;
/** Offset of the type and encoding of a response's value: u8. */
export const RESPONSE_ENCODING_AT = 10;
/** Offset of a response's opcode, echoed from the request: u8. */
export const RESPONSE_OPCODE_AT = 11;

/** Identifies and authenticates the client. */
export const OP_HELLO = 0x01;
/** Echoes its value. */
export const OP_PING = 0x02;
/** Returns the node's name and cluster. Valid only before HELLO, and needs no token. */
export const OP_IDENTIFY = 0x03;
/** Returns the owners of all slots, for clients that do not compute them from the topology. */
export const OP_SLOT_TABLE = 0x04;
/** Responds once the keys that the node's scans have passed over as evicted cannot return. */
export const OP_SYNC_EVICTIONS = 0x05;
/** Reads a value. */
export const OP_GET = 0x10;
/** Stores a value. */
export const OP_SET = 0x11;
/** Deletes a key. */
export const OP_DELETE = 0x12;
/** Updates a key's expiry. */
export const OP_TOUCH = 0x13;
/** Adds to a counter. */
export const OP_INCR = 0x14;
/** Applies a versioned record if it is newer than the stored one (last write wins). */
export const OP_MERGE = 0x15;
/** Lists keys, page by page. */
export const OP_SCAN = 0x16;
/** Deletes the keys of one database or of all: its encoding byte is a `clearTarget`. */
export const OP_CLEAR = 0x17;
/** Runs Redis commands on the owner of their keys: see `resp/call.ts`. */
export const OP_CALL = 0x18;
/** Adds a sibling, which replaces the siblings that its context covers. */
export const OP_PUT_SIBLING = 0x19;
/** Joins a whole register of siblings, such as one from a backup, with the stored one. */
export const OP_JOIN_SIBLINGS = 0x1a;
/** Returns a key's value, or else grants one client at a time the right to compute it. */
export const OP_LEASE = 0x1b;
/** Stores a value in place of a lease, or releases the lease. */
export const OP_FILL = 0x1c;
/** Drops a node's copy of a key up to a version, without a tombstone. Not for clients. */
export const OP_PURGE = 0x1d;
/** A CALL that may only read, and so is routed and retried as a read. */
export const OP_READ_CALL = 0x1f;
/** The longest lease, in milliseconds. */
export const MAX_LEASE_MS = 3_600_000;

/** Returns the latest cluster topology. */
export const OP_TOPOLOGY = 0x30;
/** Returns the latest cluster topology, then pushes every later version. */
export const OP_WATCH_TOPOLOGY = 0x31;
/** Sets the connection's read-your-writes token. */
export const OP_SESSION = 0x32;
/** Node to node: checks whether the sender has applied the receiver's acknowledged writes. */
export const OP_CHECK_WATERMARK = 0x33;
/** Node to node: returns the receiver's clock, to measure skew. */
export const OP_CLOCK = 0x34;
/** Node to node: stamps the rest of the frame with the sender and its epoch. */
export const OP_FENCE = 0x35;
/** Node to node, in the strong namespace: a batch of Raft messages. It has no response. */
export const OP_RAFT = 0x36;
/** For backups, in the strong namespace: returns all keys of one shard. */
export const OP_DUMP_SHARD = 0x37;
/** Node to node: the rest of the frame must run on the masters of its keys. It has no response. */
export const OP_FOR_MASTER = 0x38;
/** Node to node: its value is a request to pass on to the node that its key names. */
export const OP_INDIRECT = 0x39;
/** Node to node: keeps the place of a blocked command among the waiters for a key. */
export const OP_AWAIT_TURN = 0x3a;
/** Peers only: a part of a message from the master of durable partitions. */
export const OP_DURABLE = 0x3b;
/** Peers only: asks the master of durable partitions for a page of their backup. */
export const OP_BACKUP_PAGE = 0x3c;
/** Peers only: its value is a call for the receiver's main thread, such as for a page of keys. */
export const OP_PEER_CALL = 0x3d;
/** Peers only: a probe of the link, or a gossip datagram that UDP may not deliver. */
export const OP_CONTROL = 0x3e;
/** Peers only: asks whether the member that its key names has all writes of the receiver so far. */
export const OP_CHECK_REPLICA = 0x3f;
/** Between clusters: asks the receiver to resync from the sender, which has dropped writes. */
export const OP_RESYNC = 0x48;
/** Between clusters: asks whether the resync that the sender has requested is complete. */
export const OP_CHECK_RESYNC = 0x49;
/** A piece of a frame that exceeds a peer's limit (`fragments.ts`). */
export const OP_FRAGMENT = 0x4a;
/** Between clusters: has the receiver hide the items that lost writes may have replaced. */
export const OP_WITHHOLD = 0x4b;

/** Sends a message to the subscribers of a channel on all nodes. */
export const OP_PUBLISH = 0x40;
/** Subscribes the connection to a channel or pattern: see `pubsub.ts`. */
export const OP_SUBSCRIBE = 0x41;
/** Ends a subscription. */
export const OP_UNSUBSCRIBE = 0x42;
/** Node to node: counts or lists the receiver's subscriptions. */
export const OP_CHANNELS = 0x43;
/** Adds a prefix or a key to those whose changes the connection gets: see `changes.ts`. */
export const OP_WATCH = 0x44;
/** Undoes a WATCH. */
export const OP_UNWATCH = 0x45;
/** Starts the connection's change stream, now or at an earlier position. */
export const OP_CHANGES = 0x46;
/** Responds once the change stream has sent every change that was applied before it arrived. */
export const OP_SYNC_CHANGES = 0x47;

/** In the strong namespace: compares keys of one slot, then runs one of two lists of operations. */
export const OP_TXN = 0x50;
/** A comparison within a TXN. */
export const OP_COMPARE = 0x51;
/** In the strong namespace: acquires or renews a lock, or waits for it in order of arrival. */
export const OP_LOCK = 0x52;
/** In the strong namespace: passes a lock on to its first waiter, or leaves its queue. */
export const OP_UNLOCK = 0x53;

/** Internal to a node: records where a value is in the data log. */
export const OP_LOCATE = 0x60;
/** Internal to a node: replaces a stub with the value that was read from the data log. */
export const OP_PROMOTE = 0x61;
/** Internal to a node: removes a stub whose value can no longer be read. */
export const OP_DROP_STUB = 0x62;

/** The linearizable keyspace, which is replicated with Raft. */
export const NAMESPACE_STRONG = 1;

/** The request names no level, and gets the default of its node. Between nodes, it means `one`. */
export const LEVEL_DEFAULT = 0;
/** One owner of the key must respond. */
export const LEVEL_ONE = 1;
/** A majority of the key's owners in the topology must respond. */
export const LEVEL_QUORUM = 2;
/** All owners must respond. */
export const LEVEL_ALL = 3;

/** Optional field: relative time to live in milliseconds, u64. */
export const FLAG_TTL = 1 << 0;
/** Optional field: the expected version, or the version of a merged record, u64. */
export const FLAG_VERSION = 1 << 1;
/** Optional field: the amount to add to a counter, i64. */
export const FLAG_DELTA = 1 << 2;
/** Optional field: the starting value of an absent counter, i64. */
export const FLAG_INITIAL = 1 << 3;
/** The same bit in a MERGE, internal to a node: the item's rank from before a restart. */
export const FLAG_RANK = FLAG_INITIAL;
/** Optional field: the scan cursor, or the stored version that a merge expects, u64. */
export const FLAG_CURSOR = 1 << 4;
/** Optional field: the approximate number of keys in a scan page, u64. */
export const FLAG_LIMIT = 1 << 5;
/** Optional field: absolute expiry in Unix milliseconds, u64. */
export const FLAG_EXPIRY = 1 << 6;
/** Optional field: the value's location in the data log, u64. Rejected from the network. */
export const FLAG_LOCATION = 1 << 7;
/** The field of `FLAG_LOCATION` in a strong write that a node passes on: the tag of its user. */
export const FLAG_AUTHOR = FLAG_LOCATION;
/** Flags that each add an 8-byte field. Fields appear in bit order. */
export const FIELD_FLAGS = 0x00ff;
/** Modifier: only if the key is absent. */
export const FLAG_IF_ABSENT = 1 << 8;
/** Modifier: only if the key is present. */
export const FLAG_IF_PRESENT = 1 << 9;
/** The bit of `FLAG_IF_ABSENT` in pub/sub: the key is a glob pattern. */
export const FLAG_PATTERN = FLAG_IF_ABSENT;
/** The bit of `FLAG_IF_PRESENT` in pub/sub: the key is one of Redis' sharded channels. */
export const FLAG_SHARDED = FLAG_IF_PRESENT;
/** The bit of `FLAG_IF_ABSENT` in WATCH and UNWATCH: the key is a whole key, not a prefix. */
export const FLAG_EXACT = FLAG_IF_ABSENT;
/** The bit of `FLAG_IF_ABSENT` in a SCAN of the strong keyspace: list locks, and not keys. */
export const FLAG_LOCKS = FLAG_IF_ABSENT;
/** The bit of `FLAG_IF_ABSENT` in SESSION: reads do without the writes of a dead node. */
export const FLAG_BEST_EFFORT = FLAG_IF_ABSENT;
/** The bit of `FLAG_IF_ABSENT` in a peer's CALL: it has keys in several slots (`resp/call.ts`). */
export const FLAG_SLOTS = FLAG_IF_ABSENT;
/** In a peer's GET, which they make an offer: the version and the fingerprint of its item. */
export const FLAG_OFFER = FLAG_DELTA;
export const FLAG_FINGERPRINT = FLAG_INITIAL;
/** The field of `FLAG_LIMIT` in a peer's GET, which it makes a read notice: the key's usage. */
export const FLAG_USAGE = FLAG_LIMIT;
/** Two fields in a MERGE of recovery: the base version and the digest of a renewed value. */
export const FLAG_BASE = FLAG_DELTA;
export const FLAG_DIGEST = FLAG_LIMIT;

export const MAX_U64 = 2n ** 64n - 1n;

/** The outputs of a walk. */
export const WALK_OFFERS = 0;
export const WALK_RECORDS = 1;
export const WALK_DIGESTS = 2;
export const WALK_PUTS = 3;

/** Modifier: keep the current expiry. */
export const FLAG_KEEP_TTL = 1 << 10;
/** The same bit in a GET: return the absolute expiry along with the remaining TTL. */
export const FLAG_WITH_EXPIRY = FLAG_KEEP_TTL;
/** GET of a token, as its only flag: CURSOR is for how many ms the tag has not been invalidated. */
export const FLAG_WITH_AGE = FLAG_KEEP_TTL;
/** Modifier: return the previous value. */
export const FLAG_RETURN_OLD = 1 << 11;
/** The same bit in a MERGE: the value is that of an edit record. */
export const FLAG_EDIT_RECORD = FLAG_RETURN_OLD;
/** An edit record whose value has this length is a renewal. */
export const RENEWAL_BYTES = 20;
/** Modifier: return the version and remaining TTL. */
export const FLAG_WITH_META = 1 << 12;
/** Modifier: the merged record is a tombstone. */
export const FLAG_TOMBSTONE = 1 << 13;
/** The same bit in a GET: neither a hit nor a miss, and no access for eviction. */
export const FLAG_INSPECT = FLAG_TOMBSTONE;
/** SCAN: also lists the keys that have a lease. */
export const FLAG_WITH_LEASES = FLAG_TOMBSTONE;
/** Modifier: omit the value from the response. In a PUT_SIBLING: the sibling is a delete. */
export const FLAG_NO_VALUE = 1 << 14;
/** The same bit in a SCAN. */
export const FLAG_WITH_RANK = FLAG_NO_VALUE;
/** The same bit in a PURGE: the item counts as evicted. */
export const FLAG_EVICT = FLAG_NO_VALUE;
/** Modifier: do not count as an access for eviction. For the data log and peers only. */
export const FLAG_PEEK = 1 << 15;
/** An offer has exactly these. */
export const OFFER_FLAGS = FLAG_PEEK | FLAG_OFFER | FLAG_FINGERPRINT;

/** Optional response field: the item's version, u64. */
export const RESPONSE_VERSION = 1 << 0;
/** Optional response field: remaining TTL in milliseconds, u64. */
export const RESPONSE_TTL = 1 << 1;
/** Optional response field: the next scan cursor, u64; 0 when the scan is complete. */
export const RESPONSE_CURSOR = 1 << 2;
/** Optional response field: absolute expiry in Unix milliseconds, u64. */
export const RESPONSE_EXPIRY = 1 << 3;
/** Response flags that each add an 8-byte field. */
export const RESPONSE_FIELD_FLAGS = 0x000f;
/** The response body is a value, possibly an empty one. */
export const RESPONSE_HAS_VALUE = 1 << 4;
/** All commands of the CALL only read, so its response acknowledges no write. */
export const RESPONSE_READ_ONLY = 1 << 5;
/** The item is a tagged entry that the node has found valid. No change will report its end. */
export const RESPONSE_TAGGED = 1 << 6;

/** The low four bits of the encoding byte: the value encoding. */
export const ENCODING_MASK = 0x0f;
/** The high four bits of the encoding byte: the item type, 0 for a plain value. */
export const TYPE_MASK = 0xf0;
/** Beside the type of a collection: the value is a part of one (`parts.ts`). */
export const ENCODING_PART = 1;
export const PART_HEADER_BYTES = 12;
/** The whole encoding byte of a register of siblings, and of a GET that asks for one. */
export const TYPE_SIBLINGS = 0x10;
/** The whole encoding byte of a hash. Collections are described in `packed.ts`. */
export const TYPE_HASH = 0x20;
/** The whole encoding byte of a list. */
export const TYPE_LIST = 0x30;
/** The whole encoding byte of a set. */
export const TYPE_SET = 0x40;
/** The whole encoding byte of a sorted set. */
export const TYPE_SORTED_SET = 0x50;
/** A hash in which a field has had a deadline. Clients see it as a hash. */
export const TYPE_EXPIRING_HASH = 0x80;
/** The whole encoding byte of a tagged entry, and of a read that accepts one or a plain value. */
export const TYPE_TAGGED = 0x60;
/** The elements of a stream: see `streams.ts`. */
export const TYPE_STREAM = 0x70;
/** The value is opaque bytes. */
export const ENCODING_RAW = 0;
/** The value is UTF-8 text. */
export const ENCODING_UTF8 = 1;
/** The value is one MessagePack object. */
export const ENCODING_MSGPACK = 2;
/** The value is one JSON document in UTF-8. */
export const ENCODING_JSON = 3;
/** The value is a type name and a protobuf message: see `typedValue.ts`. */
export const ENCODING_PROTOBUF = 4;
/** The value is the name of an application's serializer and its output. The highest encoding. */
export const ENCODING_CUSTOM = 5;
/** A bit beside any of the encodings: the data is compressed. See `compression.ts`. */
export const ENCODING_GZIP = 8;

/** Maximum size of a stored key in bytes. */
export const MAX_KEY_BYTES = 65_535;
/** Maximum TTL in milliseconds: 2^30 - 1 seconds, a little over 34 years. */
export const MAX_TTL_MS = (2 ** 30 - 1) * 1000;
/** Maximum version of a merged record. Leaves about fifty days of timestamps as headroom. */
export const MAX_MERGE_VERSION = 2n ** 64n - 1n - 2n ** 54n;
/** Maximum version of a replicated CLEAR; higher than that of any merged record. */
export const MAX_CLEAR_VERSION = 2n ** 64n - 1n - 2n ** 53n;
/** Maximum deadline that fits in the header, in milliseconds. */
export const MAX_DEADLINE_MS = 65_535;
/** Default number of keys in a scan page. */
export const DEFAULT_SCAN_LIMIT = 100;
/** Maximum number of keys that can be requested for a scan page. */
export const MAX_SCAN_LIMIT = 10_000;
/** Maximum size of a client name in UTF-8 bytes. */
export const MAX_CLIENT_NAME_BYTES = 255;

/** Close code: normal closure. */
export const CLOSE_NORMAL = 1000;
/** Close code: received a text message; the protocol is binary only. */
export const CLOSE_TEXT = 1003;
/** Close code: a message exceeded the frame limit. */
export const CLOSE_TOO_BIG = 1009;
/** Close code: the node is at its connection limit; retry later. */
export const CLOSE_TOO_MANY = 1013;
/** Close code: a malformed frame or an unsupported protocol version. */
export const CLOSE_MALFORMED = 4400;
/** Close code: invalid token. */
export const CLOSE_UNAUTHENTICATED = 4401;
/** Close code: a partially received frame timed out. */
export const CLOSE_FRAME_TIMEOUT = 4408;
/** Close code: too many bytes of pipelined requests. */
export const CLOSE_TOO_MUCH_PIPELINED = 4413;
/** Close code: the client did not read its responses. */
export const CLOSE_SLOW_READER = 4429;
/**
 * Close code: the node is shutting down and has responded to every request that it ran. Not 1001,
 * because proxies also send that code and cannot give this guarantee.
 */
export const CLOSE_GOING_AWAY = 4503;

/** The number of optional fields in a request with these flags. */
export function fieldsIn(flags: number): number {
  let count = 0;
  for (let rest = flags & FIELD_FLAGS; rest !== 0; rest &= rest - 1) count++;
  return count;
}

/**
 * Writes the header of a request at `at`. `size` is that of the whole request, in bytes. The level,
 * namespace, deadline and encoding become 0, so a caller that has one sets it afterwards.
 */
export function writeRequestHeader(
  view: DataView,
  at: number,
  size: number,
  id: number,
  opcode: number,
  flags: number,
  keyBytes: number,
): void {
  // The offsets are literals, because V8 loads and checks an exported constant at each use.
  view.setInt32(at, size, true);
  view.setInt32(at + 4, id, true);
  view.setInt32(at + 8, opcode, true);
  view.setInt32(at + 12, flags | (keyBytes << 16), true);
  view.setInt32(at + 16, 0, true);
}

/**
 * Plus a database: the status of a write that its quota refuses. A status is all that the batches,
 * scripts and forwarded requests of every protocol pass on, so it has to name the database itself.
 */
export const FIRST_QUOTA_STATUS = 240;
