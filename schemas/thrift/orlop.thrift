/*
 * The Thrift interface of Orlop's cache. Connect to `--thrift-port` with the framed transport and
 * the binary or the compact protocol. docs/reference/rpc.md has examples and the limits.
 *
 * Rules for changing this file:
 * - `set` and `delete` are reserved in Thrift or in target languages, hence `put` and `remove`.
 * - No `list<bool>`: Apache Thrift 0.24.0 for Node.js reads its compact form as all false.
 * - A field has the same id in all request structs, because the server reads them with one decoder.
 */

namespace * orlop
namespace java io.orlop.thrift

/** How many owners (replicas) of a key must respond to a call. */
enum Consistency {
  /** The cluster's default level. */
  DEFAULT = 0,
  ONE = 1,
  QUORUM = 2,
  ALL = 3,
}

/** How a value's data is to be decoded. It is stored with the value, for every protocol. */
enum Encoding {
  BYTES = 0,
  /** UTF-8, which the server validates. */
  TEXT = 1,
  MSGPACK = 2,
  /** A JSON document in UTF-8, which the server validates. */
  JSON = 3,
  PROTOBUF = 4,
  /** The output of an application's own serializer. */
  CUSTOM = 5,
}

/** Why a write was not applied. */
enum Reason {
  NOT_FOUND = 1,
  EXISTS = 2,
  VERSION_MISMATCH = 3,
}

struct Value {
  1: required binary data,
  2: optional Encoding encoding = Encoding.BYTES,
  /**
   * The full name of a PROTOBUF message, or the name of a CUSTOM serializer: 1 to 255 letters,
   * digits, "_", ".", "+" or "-". Other encodings have none.
   */
  3: optional string type_name,
}

/** The failure of a whole call. The connection stays usable. */
exception CacheError {
  /** Orlop's status name, such as FORBIDDEN or UNAVAILABLE. New ones may be added. */
  1: required string status,
  2: required string message,
}

/** The failure of one entry of a batch, with the fields of CacheError. */
struct EntryError {
  1: required string status,
  2: required string message,
}

/** Either a token, or a username and a password. */
struct Credentials {
  /** The node's auth token, an API key or a JWT. */
  1: optional string token,
  2: optional string username,
  3: optional string password,
}

struct PutRequest {
  1: required binary key,
  2: required Value value,
  /** At least 1. Without it, the item does not expire. */
  3: optional i64 ttl_ms,
  /** Keeps the expiry of the item that is replaced. Excludes ttl_ms. */
  4: optional bool keep_ttl,
  /** Writes only if the key does not exist. Excludes the other conditions. */
  5: optional bool if_absent,
  /** Writes only if the key exists. */
  6: optional bool if_present,
  /** Writes only if the item has this version. */
  7: optional i64 if_version,
}

struct RemoveRequest {
  1: required binary key,
  /** Removes the item only if it has this version. */
  7: optional i64 if_version,
}

struct TouchRequest {
  1: required binary key,
  /** The new TTL, at least 1. Without it, the item no longer expires. */
  3: optional i64 ttl_ms,
  /** Changes the TTL only if the item has this version. */
  7: optional i64 if_version,
}

struct IncrementRequest {
  1: required binary key,
  /** Applies only if the call creates the key. */
  3: optional i64 ttl_ms,
  /** Does not create a missing key. */
  6: optional bool if_present,
  /** May be negative. Without it, 1. */
  8: optional i64 delta,
  /** The value of a missing key before the addition. Without it, 0. */
  9: optional i64 initial,
}

struct GetResult {
  /** False for a miss, and for an entry with an error. */
  1: required bool found,
  2: optional Value value,
  /** 64 opaque bits, for if_version. They do not fit a double. */
  3: optional i64 version,
  /** The remaining TTL. Absent if the item does not expire. */
  4: optional i64 ttl_ms,
  /** Only in a batch; a single call throws CacheError instead. */
  5: optional EntryError error,
}

struct WriteResult {
  /** If false, either reason or error is set. */
  1: required bool applied,
  2: optional Reason reason,
  /** The version of the item, if the operation reports one. */
  3: optional i64 version,
  /** The value after an increment. */
  4: optional i64 counter,
  /**
   * Only in a batch; a single call throws CacheError instead. With the status OUTCOME_UNKNOWN, the
   * write may have been applied nevertheless.
   */
  5: optional EntryError error,
}

struct ScanRequest {
  /** Without it, all keys. */
  1: optional string prefix,
  /** The most keys in a page, from 1 to 1000. Without it, 100. */
  2: optional i32 limit,
  /** From the previous page. */
  3: optional string cursor,
  /** Without it, 0. */
  4: optional i32 database,
}

struct ScanPage {
  /** May be empty before the scan is complete. Keys may repeat if the cluster changes meanwhile. */
  1: required list<binary> keys,
  /** Opaque, and valid on every node. Absent after the last page. */
  2: optional string cursor,
}

/**
 * Any node serves any key. Calls may be pipelined, and the replies come in the same order.
 *
 * A miss or a failed condition is a result, not an exception. A batch has at most 1000 entries,
 * returns one result for each in the same order, and is not atomic. A database is from 0 to 15.
 */
service Cache {
  /**
   * Authenticates the connection for the calls that follow. Not needed if the node requires no
   * credentials, or if a client certificate names the user. After a refused login, every call fails
   * until a login succeeds.
   */
  void login(1: Credentials credentials) throws (1: CacheError error),

  GetResult get(
    1: binary key,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  /** The SET command. */
  WriteResult put(
    1: PutRequest request,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  /** The DELETE command. */
  WriteResult remove(
    1: RemoveRequest request,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  /** Changes the TTL of an item. */
  WriteResult touch(
    1: TouchRequest request,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  /** Adds to a counter, which is stored as decimal text. Fails with NOT_A_NUMBER or OVERFLOW. */
  WriteResult increment(
    1: IncrementRequest request,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  list<GetResult> get_batch(
    1: list<binary> keys,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  list<WriteResult> put_batch(
    1: list<PutRequest> requests,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  list<WriteResult> remove_batch(
    1: list<RemoveRequest> requests,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  list<WriteResult> touch_batch(
    1: list<TouchRequest> requests,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  list<WriteResult> increment_batch(
    1: list<IncrementRequest> requests,
    2: Consistency consistency = Consistency.DEFAULT,
    3: i32 database = 0,
  ) throws (1: CacheError error),

  /** One page of the keys of the whole cluster that the user may read, in no particular order. */
  ScanPage scan(1: ScanRequest request) throws (1: CacheError error),
}
