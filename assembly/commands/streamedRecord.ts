/**
 * The records of a peer's feed (`feed.ts`), which its threads stream here unchanged. They fill the
 * inbox frames that have PERMISSION_RECORDS. Each runs as the MERGE that it stands for, and gets a
 * response only if it fails. The peer then sends it again as a request, which the host can handle.
 */
import { databaseOf } from "../base/database";
import {
  L_RECORD_REQUEST, RECORD_HEADER_BYTES, VERSION_COUNTER_BITS, laneAt,
} from "../base/layout";
import {
  FIELD_BYTES, FLAG_EDIT_RECORD, FLAG_EXPIRY, FLAG_TOMBSTONE, FLAG_VERSION, OP_MERGE,
  REQUEST_HEADER_BYTES, STATUS_BAD_REQUEST, STATUS_FUTURE_TIMESTAMP, STATUS_OK, STATUS_UNSUPPORTED,
  TYPE_SIBLINGS,
} from "../base/wire";
import { TOMBSTONE_GRACE_MS } from "../memory/itemStatus";
import { isPart } from "../memory/packed";
import { durableDatabases } from "../memory/quota";
import { nowMs } from "../memory/version";
import {
  RECORD_EDIT, RECORD_ENCODING, RECORD_EXPIRY, RECORD_KEY_LENGTH, RECORD_KIND, RECORD_PUT,
  RECORD_REMOVE, RECORD_RENEWAL, RECORD_VALUE_LENGTH, RECORD_VERSION, recordBytes,
} from "../table/feed";
import { readDetachedRequest, writeRequestHeader } from "./request";

/** How far a version may be ahead of this node's clock. */
let maxLeadMs: u64 = 0;
/** The mask of the cluster's durable databases, which have a stream of their own. */
let refusedDatabases: u32 = 0;

export function setRecordLimits(leadMs: f64, databases: u32): void {
  maxLeadMs = u64(min<f64>(leadMs, f64(u64(1) << 52)));
  refusedDatabases = databases;
}

@inline
export function recordKeyLength(at: u32): u32 {
  return u32(load<u16>(at, RECORD_KEY_LENGTH));
}

/** Whether a complete, consistently sized record lies in the `remaining` bytes at `at`. */
@inline
export function isWholeRecord(at: u32, remaining: u32): bool {
  if (remaining < RECORD_HEADER_BYTES) return false;
  const size = load<u32>(at);
  const length = load<u32>(at, RECORD_VALUE_LENGTH);
  if (size > remaining || length > size) return false;
  return size == recordBytes(recordKeyLength(at), length);
}

/** STATUS_OK, or the status for a whole record that needs the checks of the host. */
@inline
export function checkRecord(at: u32): u32 {
  const versionMs = load<u64>(at, RECORD_VERSION) >> VERSION_COUNTER_BITS;
  if (versionMs > nowMs + maxLeadMs) return STATUS_FUTURE_TIMESTAMP;
  const encoding = u32(load<u8>(at, RECORD_ENCODING));
  if (encoding == TYPE_SIBLINGS || isPart(encoding)) return STATUS_UNSUPPORTED;
  const refused = refusedDatabases | durableDatabases;
  if (refused == 0) return STATUS_OK;
  const database = databaseOf(at + RECORD_HEADER_BYTES, recordKeyLength(at));
  return (refused >> database) & 1 ? STATUS_UNSUPPORTED : STATUS_OK;
}

/** Makes the MERGE of a whole record the current request. Returns the status to reject it with. */
export function readRecord(at: u32): u32 {
  const kind = u32(load<u8>(at, RECORD_KIND));
  const isRemoval = kind == RECORD_REMOVE;
  const isEdit = kind == RECORD_EDIT || kind == RECORD_RENEWAL;
  let expiryMs = load<u64>(at, RECORD_EXPIRY);
  if (isRemoval && expiryMs == 0) expiryMs = nowMs + TOMBSTONE_GRACE_MS;
  const flags = FLAG_VERSION | (expiryMs != 0 ? FLAG_EXPIRY : 0)
    | (isEdit ? FLAG_EDIT_RECORD : isRemoval ? FLAG_TOMBSTONE : 0);
  const encoding = isRemoval ? 0 : u32(load<u8>(at, RECORD_ENCODING));
  const request = laneAt + L_RECORD_REQUEST;
  writeRequestHeader(request, 0, 0, OP_MERGE, flags, recordKeyLength(at), encoding);
  store<u64>(request, load<u64>(at, RECORD_VERSION), REQUEST_HEADER_BYTES);
  store<u64>(request, expiryMs, REQUEST_HEADER_BYTES + FIELD_BYTES);
  readDetachedRequest(request, at + RECORD_HEADER_BYTES, load<u32>(at, RECORD_VALUE_LENGTH));
  return kind == RECORD_PUT || isRemoval || isEdit ? checkRecord(at) : STATUS_BAD_REQUEST;
}
