/**
 * Wire protocol constants, as specified in `docs/reference/wire.md`. `src/protocol` has the
 * host's copy; a test compares the two.
 *
 *   request  0 size u32 | 4 id u32 | 8 opcode u8 | 9 level u8 | 10 namespace u16 | 12 flags u16
 *            14 key length u16 | 16 deadline u16 | 18 encoding u8 | 19 zero u8
 *            20 fields, 8 bytes each in flag order | key | value
 *   response 0 size u32 | 4 id u32 | 8 status u8 | 9 flags u8 | 10 encoding u8 | 11 opcode u8
 *            12 fields, 8 bytes each in flag order | body
 */
export const REQUEST_HEADER_BYTES: u32 = 20;
export const RESPONSE_HEADER_BYTES: u32 = 12;
export const FIELD_BYTES: u32 = 8;

export const OP_HELLO: u32 = 0x01;
export const OP_PING: u32 = 0x02;
export const OP_GET: u32 = 0x10;
export const OP_SET: u32 = 0x11;
export const OP_DELETE: u32 = 0x12;
export const OP_TOUCH: u32 = 0x13;
export const OP_INCR: u32 = 0x14;
export const OP_MERGE: u32 = 0x15;
export const OP_SCAN: u32 = 0x16;
export const OP_CLEAR: u32 = 0x17;
export const OP_CALL: u32 = 0x18;
export const OP_LEASE: u32 = 0x1b;
export const OP_FILL: u32 = 0x1c;
export const OP_PURGE: u32 = 0x1d;
export const OP_READ_CALL: u32 = 0x1f;
/** Internal to a node: the operations of the disk tier. */
export const OP_LOCATE: u32 = 0x60;
export const OP_PROMOTE: u32 = 0x61;
export const OP_DROP_STUB: u32 = 0x62;

export const FLAG_TTL: u32 = 1 << 0;
export const FLAG_VERSION: u32 = 1 << 1;
export const FLAG_DELTA: u32 = 1 << 2;
export const FLAG_INITIAL: u32 = 1 << 3;
/** The same bit in a MERGE, internal to a node: the item's rank from before a restart. */
export const FLAG_RANK: u32 = FLAG_INITIAL;
/** In a GET, which they make an offer: the version and the fingerprint of a peer's item. */
export const FLAG_OFFER: u32 = FLAG_DELTA;
export const FLAG_FINGERPRINT: u32 = FLAG_INITIAL;
export const FLAG_CURSOR: u32 = 1 << 4;
export const FLAG_LIMIT: u32 = 1 << 5;
/** The same bit in a GET, which it makes a read notice. */
export const FLAG_USAGE: u32 = FLAG_LIMIT;
/** In a MERGE of recovery: the base version and the digest of a renewed value. */
export const FLAG_BASE: u32 = FLAG_DELTA;
export const FLAG_DIGEST: u32 = FLAG_LIMIT;
export const FLAG_EXPIRY: u32 = 1 << 6;
/** Internal to a node: the location of a value in the data log. */
export const FLAG_LOCATION: u32 = 1 << 7;
export const FLAG_IF_ABSENT: u32 = 1 << 8;
/** The same bit in a peer's CALL: it is the part of a split command. */
export const FLAG_SLOTS: u32 = FLAG_IF_ABSENT;
export const FLAG_IF_PRESENT: u32 = 1 << 9;
export const FLAG_KEEP_TTL: u32 = 1 << 10;
/** The same bit in a GET. */
export const FLAG_WITH_EXPIRY: u32 = FLAG_KEEP_TTL;
/** The same bit as the only flag in the GET of a token: see `tagKeys.ts`. */
export const FLAG_WITH_AGE: u32 = FLAG_KEEP_TTL;
export const FLAG_RETURN_OLD: u32 = 1 << 11;
/** The same bit in a MERGE: the value is that of an edit record. */
export const FLAG_EDIT_RECORD: u32 = FLAG_RETURN_OLD;
export const FLAG_WITH_META: u32 = 1 << 12;
export const FLAG_TOMBSTONE: u32 = 1 << 13;
/** The same bit in a GET: a client's read that is no access and is not counted. */
export const FLAG_INSPECT: u32 = FLAG_TOMBSTONE;
/** The same bit in a SCAN. */
export const FLAG_WITH_LEASES: u32 = FLAG_TOMBSTONE;
export const FLAG_NO_VALUE: u32 = 1 << 14;
/** The same bit in a SCAN. */
export const FLAG_WITH_RANK: u32 = FLAG_NO_VALUE;
/** The same bit in a PURGE: the item counts as evicted. */
export const FLAG_EVICT: u32 = FLAG_NO_VALUE;
export const FLAG_PEEK: u32 = 1 << 15;
/** The flags that each add an eight-byte field. */
export const FIELD_FLAGS: u32 = 0xff;

export const RESPONSE_VERSION: u32 = 1 << 0;
export const RESPONSE_TTL: u32 = 1 << 1;
export const RESPONSE_CURSOR: u32 = 1 << 2;
export const RESPONSE_EXPIRY: u32 = 1 << 3;
export const RESPONSE_HAS_VALUE: u32 = 1 << 4;
export const RESPONSE_READ_ONLY: u32 = 1 << 5;
export const RESPONSE_TAGGED: u32 = 1 << 6;

export const ENCODING_RAW: u32 = 0;
export const ENCODING_UTF8: u32 = 1;
export const ENCODING_MSGPACK: u32 = 2;
export const ENCODING_JSON: u32 = 3;
export const ENCODING_PROTOBUF: u32 = 4;
export const ENCODING_CUSTOM: u32 = 5;
/** A bit beside the encoding: a client has compressed the value. */
export const ENCODING_GZIP: u32 = 8;
/** The item type is the high nibble of the encoding byte; a plain value has type 0. */
export const TYPE_MASK: u32 = 0xf0;
export const TYPE_SIBLINGS: u32 = 0x10;
export const TYPE_HASH: u32 = 0x20;
export const TYPE_LIST: u32 = 0x30;
export const TYPE_SET: u32 = 0x40;
export const TYPE_SORTED_SET: u32 = 0x50;
/** A value with tags, which clients check. A read of this type also accepts a plain value. */
export const TYPE_TAGGED: u32 = 0x60;
export const TYPE_STREAM: u32 = 0x70;
/** A hash in which a field has had a deadline (`memory/deadlines.ts`). */
export const TYPE_EXPIRING_HASH: u32 = 0x80;

/** Beside the type of a collection: the value is a part of one (`commands/draft.ts`). */
export const ENCODING_PART: u32 = 1;
export const PART_HEADER_BYTES: u32 = 12;

/** The outputs of a walk. */
export const WALK_OFFERS: u32 = 0;
export const WALK_RECORDS: u32 = 1;
export const WALK_DIGESTS: u32 = 2;
export const WALK_PUTS: u32 = 3;

/** The first byte of each operation of an edit. */
export const EDIT_PUT: u32 = 1;
export const EDIT_REMOVE: u32 = 2;
export const EDIT_PUSH_LEFT: u32 = 4;
export const EDIT_PUSH_RIGHT: u32 = 5;
export const EDIT_DROP_LEFT: u32 = 6;
export const EDIT_DROP_RIGHT: u32 = 7;
export const EDIT_SET: u32 = 8;
export const EDIT_INSERT: u32 = 9;
export const EDIT_REMOVE_RANGE: u32 = 10;

export const STATUS_OK: u32 = 0;
export const STATUS_NOT_FOUND: u32 = 1;
export const STATUS_EXISTS: u32 = 2;
export const STATUS_VERSION_MISMATCH: u32 = 3;
export const STATUS_NOT_A_NUMBER: u32 = 4;
export const STATUS_OVERFLOW: u32 = 5;
export const STATUS_WRONG_TYPE: u32 = 6;
export const STATUS_TOO_MANY_SIBLINGS: u32 = 7;
export const STATUS_BEHIND: u32 = 8;
export const STATUS_BAD_REQUEST: u32 = 16;
export const STATUS_UNSUPPORTED: u32 = 17;
export const STATUS_TOO_LARGE: u32 = 18;
export const STATUS_UNAUTHENTICATED: u32 = 19;
export const STATUS_FORBIDDEN: u32 = 20;
export const STATUS_BUSY: u32 = 21;
export const STATUS_TIMEOUT: u32 = 22;
export const STATUS_NO_SPACE: u32 = 23;
/** Plus a database: NO_SPACE because of its quota. */
export const FIRST_QUOTA_STATUS: u32 = 240;
export const STATUS_SHUTTING_DOWN: u32 = 24;
export const STATUS_BAD_NAMESPACE: u32 = 25;
export const STATUS_UNSUPPORTED_VERSION: u32 = 26;
export const STATUS_INTERNAL: u32 = 27;
export const STATUS_DISK_FULL: u32 = 28;
export const STATUS_DISK_FAILED: u32 = 29;
export const STATUS_UNAVAILABLE: u32 = 30;
export const STATUS_OUTCOME_UNKNOWN: u32 = 31;
export const STATUS_FUTURE_TIMESTAMP: u32 = 32;
export const STATUS_RATE_LIMITED: u32 = 33;
export const STATUS_CROSS_SLOT: u32 = 34;
export const STATUS_BAD_CONTEXT: u32 = 36;
export const STATUS_WRONG_STRATEGY: u32 = 37;
export const STATUS_CORRUPT: u32 = 38;
export const STATUS_NOT_BOOTSTRAPPED: u32 = 39;
export const STATUS_NOT_MASTER: u32 = 40;
export const STATUS_NO_MASTER: u32 = 41;
export const STATUS_NOT_PERSISTENT: u32 = 42;
export const STATUS_READ_ONLY: u32 = 43;

/** The close code for a frame that cannot be split into requests. */
export const CLOSE_MALFORMED: u32 = 4400;
/** The default and maximum number of keys per SCAN. */
export const SCAN_LIMIT_DEFAULT: u32 = 100;
export const SCAN_LIMIT_MAX: u32 = 10000;
/** A longer lease is shortened to this. */
export const LEASE_MS_MAX: u64 = 3600 * 1000;
/** The maximum size of a response message, unless a single response is larger. */
export const MESSAGE_BYTES_MAX: u32 = 1 << 20;
/** A request that finds no memory for this long gets BUSY. */
export const BUSY_AFTER_MS: u32 = 1000;
