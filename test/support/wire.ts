/**
 * An independent implementation of the wire format. Tests check both the protocol module and the
 * core against it, so it must share no code with either.
 */

export const OP = {
  HELLO: 0x01,
  PING: 0x02,
  GET: 0x10,
  SET: 0x11,
  DELETE: 0x12,
  TOUCH: 0x13,
  INCR: 0x14,
  MERGE: 0x15,
  SCAN: 0x16,
  CLEAR: 0x17,
  LEASE: 0x1b,
  FILL: 0x1c,
  PURGE: 0x1d,
  LOCATE: 0x60,
  PROMOTE: 0x61,
  DROP_STUB: 0x62,
} as const;

export const STATUS = {
  OK: 0,
  NOT_FOUND: 1,
  EXISTS: 2,
  VERSION_MISMATCH: 3,
  NOT_A_NUMBER: 4,
  OVERFLOW: 5,
  WRONG_TYPE: 6,
  TOO_MANY_SIBLINGS: 7,
  BEHIND: 8,
  BAD_REQUEST: 16,
  UNSUPPORTED: 17,
  TOO_LARGE: 18,
  UNAUTHENTICATED: 19,
  FORBIDDEN: 20,
  BUSY: 21,
  TIMEOUT: 22,
  NO_SPACE: 23,
  SHUTTING_DOWN: 24,
  BAD_NAMESPACE: 25,
  UNSUPPORTED_VERSION: 26,
  INTERNAL: 27,
  DISK_FULL: 28,
  DISK_FAILED: 29,
  UNAVAILABLE: 30,
  OUTCOME_UNKNOWN: 31,
  FUTURE_TIMESTAMP: 32,
  RATE_LIMITED: 33,
  CROSS_SLOT: 34,
  BAD_CONTEXT: 36,
  WRONG_STRATEGY: 37,
  CORRUPT: 38,
  NOT_BOOTSTRAPPED: 39,
  NOT_MASTER: 40,
  NO_MASTER: 41,
  NOT_PERSISTENT: 42,
  READ_ONLY: 43,
} as const;

export const FLAG = {
  TTL: 1 << 0,
  VERSION: 1 << 1,
  DELTA: 1 << 2,
  INITIAL: 1 << 3,
  RANK: 1 << 3,
  BASE: 1 << 2,
  DIGEST: 1 << 5,
  CURSOR: 1 << 4,
  LIMIT: 1 << 5,
  USAGE: 1 << 5,
  EXPIRY: 1 << 6,
  LOCATION: 1 << 7,
  IF_ABSENT: 1 << 8,
  SLOTS: 1 << 8,
  IF_PRESENT: 1 << 9,
  OFFER: 1 << 2,
  FINGERPRINT: 1 << 3,
  KEEP_TTL: 1 << 10,
  WITH_EXPIRY: 1 << 10,
  WITH_AGE: 1 << 10,
  RETURN_OLD: 1 << 11,
  EDIT_RECORD: 1 << 11,
  WITH_META: 1 << 12,
  TOMBSTONE: 1 << 13,
  INSPECT: 1 << 13,
  WITH_LEASES: 1 << 13,
  NO_VALUE: 1 << 14,
  WITH_RANK: 1 << 14,
  EVICT: 1 << 14,
  PEEK: 1 << 15,
} as const;

export const RESPONSE = { VERSION: 1, TTL: 2, CURSOR: 4, EXPIRY: 8, HAS_VALUE: 16 } as const;

export const ENCODING = { RAW: 0, TEXT: 1, MSGPACK: 2, JSON: 3, PROTOBUF: 4, CUSTOM: 5 } as const;

export const REQUEST_HEADER_BYTES = 20;
export const RESPONSE_HEADER_BYTES = 12;

export const CLOSE_MALFORMED = 4400;

/**
 * Omitted fields are omitted on the wire. `size` and `keyLength` override the real lengths, to
 * build malformed requests.
 */
export interface Request {
  op: number;
  id?: number;
  level?: number;
  namespace?: number;
  deadlineMs?: number;
  encoding?: number;
  reserved?: number;
  key?: string | Uint8Array;
  value?: string | Uint8Array;
  ttlMs?: number | bigint;
  version?: bigint;
  delta?: bigint;
  initial?: bigint;
  cursor?: bigint;
  limit?: number | bigint;
  expiryMs?: number | bigint;
  location?: bigint;
  /** Modifier flags. Setting a field's flag here announces the field without encoding it. */
  flags?: number;
  size?: number;
  keyLength?: number;
}

export interface Response {
  id: number;
  status: number;
  flags: number;
  encoding: number;
  op: number;
  version: bigint | undefined;
  ttlMs: number | undefined;
  cursor: bigint | undefined;
  expiryMs?: number;
  /** The body, or undefined if the response carries no value. */
  value: Uint8Array | undefined;
  body: Uint8Array;
}

const utf8 = new TextEncoder();
const decoder = new TextDecoder();

export function bytesOf(data: string | Uint8Array | undefined): Uint8Array {
  if (data === undefined) return new Uint8Array(0);
  return typeof data === 'string' ? utf8.encode(data) : data;
}

export function textOf(data: Uint8Array | undefined): string | undefined {
  return data === undefined ? undefined : decoder.decode(Uint8Array.from(data));
}

/** The optional fields of a request, in their order. */
export const FIELDS = [
  [FLAG.TTL, 'ttlMs'],
  [FLAG.VERSION, 'version'],
  [FLAG.DELTA, 'delta'],
  [FLAG.INITIAL, 'initial'],
  [FLAG.CURSOR, 'cursor'],
  [FLAG.LIMIT, 'limit'],
  [FLAG.EXPIRY, 'expiryMs'],
  [FLAG.LOCATION, 'location'],
] as const;

/** Frames are assembled here: allocating their parts would take longer than running them. */
let scratch = Buffer.alloc(0);
let scratchView = new DataView(scratch.buffer);

/** Makes room for `bytes` after the first `used`, which it keeps. */
function reserve(used: number, bytes: number): void {
  if (used + bytes <= scratch.length) return;
  const larger = Buffer.alloc(2 * (used + bytes));
  scratch.copy(larger, 0, 0, used);
  scratch = larger;
  scratchView = new DataView(larger.buffer);
}

/** Returns the number of bytes. */
function writeData(data: string | Uint8Array | undefined, at: number): number {
  if (data === undefined) return 0;
  // A UTF-16 code unit has at most three bytes in UTF-8.
  reserve(at, typeof data === 'string' ? 3 * data.length : data.length);
  if (typeof data === 'string') return scratch.write(data, at);
  scratch.set(data, at);
  return data.length;
}

/** Returns the end of the request. */
function writeRequest(request: Request, start: number): number {
  reserve(start, REQUEST_HEADER_BYTES + 8 * FIELDS.length);
  let flags = request.flags ?? 0;
  let keyAt = start + REQUEST_HEADER_BYTES;
  for (const [flag, name] of FIELDS) {
    const field = request[name];
    if (field === undefined) continue;
    scratchView.setBigUint64(keyAt, BigInt(field), true);
    flags |= flag;
    keyAt += 8;
  }
  const valueAt = keyAt + writeData(request.key, keyAt);
  const end = valueAt + writeData(request.value, valueAt);
  const view = scratchView;
  view.setUint32(start, request.size ?? end - start, true);
  view.setUint32(start + 4, request.id ?? 0, true);
  view.setUint8(start + 8, request.op);
  view.setUint8(start + 9, request.level ?? 0);
  view.setUint16(start + 10, request.namespace ?? 0, true);
  view.setUint16(start + 12, flags, true);
  view.setUint16(start + 14, request.keyLength ?? valueAt - keyAt, true);
  view.setUint16(start + 16, request.deadlineMs ?? 0, true);
  view.setUint8(start + 18, request.encoding ?? 0);
  view.setUint8(start + 19, request.reserved ?? 0);
  return end;
}

/** Encodes requests with their indexes as ids. The next encoding overwrites the result. */
export function borrowNumberedFrame(requests: readonly Request[]): Uint8Array {
  let end = 0;
  for (let id = 0; id < requests.length; id++) {
    const start = end;
    end = writeRequest(requests[id] as Request, start);
    scratchView.setUint32(start + 4, id, true);
  }
  return new Uint8Array(scratchView.buffer, 0, end);
}

export function encodeFrame(requests: readonly Request[]): Uint8Array {
  const end = requests.reduce((at, request) => writeRequest(request, at), 0);
  return new Uint8Array(scratchView.buffer, 0, end).slice();
}

export function encodeRequest(request: Request): Uint8Array {
  return encodeFrame([request]);
}

/** The internal MERGE that inserts a stub for a value of `length` bytes that stays on disk. */
export function encodeStub(
  item: { key: Uint8Array; version: bigint; expiryMs: number; kind: number },
  { file, offset }: { file: number; offset: number },
  length: number,
): Uint8Array {
  const { key, version, expiryMs, kind } = item;
  const value = new Uint8Array(12);
  new DataView(value.buffer).setUint32(0, length, true);
  return encodeRequest({
    op: OP.MERGE,
    flags: FLAG.NO_VALUE,
    encoding: kind,
    version,
    ...(expiryMs !== 0 && { expiryMs }),
    location: (BigInt(file) << 32n) | BigInt(offset / 8),
    key,
    value,
  });
}

export function concat(parts: readonly Uint8Array[]): Uint8Array {
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

const KNOWN_RESPONSE_FLAGS =
  RESPONSE.VERSION | RESPONSE.TTL | RESPONSE.CURSOR | RESPONSE.EXPIRY | RESPONSE.HAS_VALUE;

function uint32At(bytes: Uint8Array, at: number): number {
  let value = 0;
  for (let n = 3; n >= 0; n--) value = 256 * value + (bytes[at + n] as number);
  return value;
}

/** Reads no `bytes.buffer`, which would move a small array out of the heap. */
function decodeResponse(bytes: Uint8Array, start: number, end: number): Response {
  const flags = bytes[start + 9] as number;
  if ((flags & ~KNOWN_RESPONSE_FLAGS) !== 0) throw new Error(`response has unknown flags ${flags}`);
  let at = start + RESPONSE_HEADER_BYTES;
  const field = (bit: number): bigint | undefined => {
    if ((flags & bit) === 0) return undefined;
    at += 8;
    if (at > end) throw new Error('response is shorter than its fields');
    return (BigInt(uint32At(bytes, at - 4)) << 32n) | BigInt(uint32At(bytes, at - 8));
  };
  const version = field(RESPONSE.VERSION);
  const ttl = field(RESPONSE.TTL);
  const cursor = field(RESPONSE.CURSOR);
  const expiry = field(RESPONSE.EXPIRY);
  const body = bytes.slice(at, end);
  const response: Response = {
    id: uint32At(bytes, start + 4),
    status: bytes[start + 8] as number,
    flags,
    encoding: bytes[start + 10] as number,
    op: bytes[start + 11] as number,
    version,
    ttlMs: ttl === undefined ? undefined : Number(ttl),
    cursor,
    value: (flags & RESPONSE.HAS_VALUE) === 0 ? undefined : body,
    body,
  };
  if (expiry !== undefined) response.expiryMs = Number(expiry);
  return response;
}

/** Decodes the responses of one message. Throws if their sizes do not add up to its length. */
export function decodeResponses(message: Uint8Array): Response[] {
  // The `slice` of a Buffer would not copy the bodies.
  const bytes = Buffer.isBuffer(message) ? new Uint8Array(message) : message;
  const responses: Response[] = [];
  let at = 0;
  while (at < bytes.length) {
    if (at + RESPONSE_HEADER_BYTES > bytes.length) throw new Error('truncated response header');
    const size = uint32At(bytes, at);
    if (size < RESPONSE_HEADER_BYTES || at + size > bytes.length) {
      throw new Error(`invalid response size ${size} at offset ${at} of ${bytes.length}`);
    }
    responses.push(decodeResponse(bytes, at, at + size));
    at += size;
  }
  return responses;
}

/** Decodes the keys in the body of a SCAN response. */
export function decodeKeys(body: Uint8Array): Uint8Array[] {
  const keys: Uint8Array[] = [];
  let at = 0;
  while (at < body.length) {
    const length = (body[at] ?? 0) | ((body[at + 1] ?? 0) << 8);
    if (at + 2 + length > body.length) throw new Error('truncated key in scan response');
    keys.push(body.slice(at + 2, at + 2 + length));
    at += 2 + length;
  }
  return keys;
}

/** The status of a write that the quota of a database refuses. */
export const overQuota = (database: number): number => 240 + database;
