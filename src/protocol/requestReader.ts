/**
 * The reference request decoder. It parses frames and validates the syntax of each request as the
 * core does before it looks up the key. Used by tests, and by the server for requests that it
 * handles outside the core, such as the handshake.
 */

import { CLEAR_TARGETS } from '../base/databases.js';
import { copyBytes, u32At } from './bytes.js';
import { collectionTypeOf } from './collections.js';
import { type Command, commandOf } from './commands.js';
import { isPart, isPartRequestValid } from './parts.js';
import { STATUS } from './status.js';
import {
  ENCODING_CUSTOM,
  ENCODING_GZIP,
  FIELD_BYTES,
  FIELD_FLAGS,
  FLAG_CURSOR,
  FLAG_EDIT_RECORD,
  FLAG_EXPIRY,
  FLAG_FINGERPRINT,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_KEEP_TTL,
  FLAG_LIMIT,
  FLAG_NO_VALUE,
  FLAG_OFFER,
  FLAG_PEEK,
  FLAG_TOMBSTONE,
  FLAG_TTL,
  FLAG_USAGE,
  FLAG_VERSION,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  fieldsIn,
  ID_AT,
  LEVEL_ALL,
  MAX_CLEAR_VERSION,
  MAX_MERGE_VERSION,
  MAX_SCAN_LIMIT,
  MAX_TTL_MS,
  MAX_U64,
  NAMESPACE_STRONG,
  OFFER_FLAGS,
  OP_AWAIT_TURN,
  OP_CLEAR,
  OP_FILL,
  OP_GET,
  OP_IDENTIFY,
  OP_LEASE,
  OP_MERGE,
  OP_PURGE,
  OP_SCAN,
  OP_SET,
  RENEWAL_BYTES,
  REQUEST_DEADLINE_AT,
  REQUEST_ENCODING_AT,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_LEVEL_AT,
  REQUEST_NAMESPACE_AT,
  REQUEST_OPCODE_AT,
  REQUEST_RESERVED_AT,
  TYPE_SIBLINGS,
  TYPE_TAGGED,
} from './wire.js';

const TAGGED_OPCODES = [OP_GET, OP_SET, OP_MERGE, OP_LEASE, OP_FILL];
const COMPRESSED_OPCODES = [OP_SET, OP_MERGE, OP_FILL];

/** The flags, key and value that a command accepts. */
type RequestSyntax = Pick<Command, 'flags' | 'key' | 'value'>;

const EDIT_RECORD_FLAGS = FLAG_VERSION | FLAG_EXPIRY | FLAG_EDIT_RECORD;
/** The ticket, the previous version and two digests. */
const EDIT_RECORD_HEADER_BYTES = 24;

/** Whether more than one bit of `mask` is set in `flags`. */
function hasMultipleBits(flags: number, mask: number): boolean {
  const bits = flags & mask;
  return (bits & (bits - 1)) !== 0;
}

/** Whether a field is absent or within `[min, max]`. */
function isInRange(field: bigint | undefined, min: bigint, max: bigint): boolean {
  return field === undefined || (field >= min && field <= max);
}

/** The offset of the value of the request at `at`, whose header must be in `frame`. */
export function valueOffsetOf(frame: Uint8Array, at: number): number {
  const flagsAndKeyLength = u32At(frame, at + REQUEST_FLAGS_AT);
  const fieldBytes = FIELD_BYTES * fieldsIn(flagsAndKeyLength);
  return at + REQUEST_HEADER_BYTES + fieldBytes + (flagsAndKeyLength >>> 16);
}

/** Whether a `RequestReader` would find a request at `at`. */
export function isWellFramed(frame: Uint8Array, at: number): boolean {
  if (at + REQUEST_HEADER_BYTES > frame.length) return false;
  const end = at + u32At(frame, at);
  return end <= frame.length && valueOffsetOf(frame, at) <= end;
}

/** A cursor over the requests of one frame; its fields describe the current request. */
export class RequestReader {
  /** The rest of the frame cannot be parsed, so the connection must be closed. */
  malformed = false;
  id = 0;
  opcode = 0;
  level = 0;
  namespace = 0;
  flags = 0;
  deadlineMs = 0;
  /** The raw encoding byte: item type and value encoding. */
  encoding = 0;
  reserved = 0;
  keyAt = 0;
  valueAt = 0;
  /** End offset of the value, which is also the end of the request. */
  end = 0;
  /** A view of the frame. */
  readonly view: DataView;

  readonly #bytes: Uint8Array;
  #fieldsAt = 0;
  #next = 0;
  #limit: number;

  constructor(frame: Uint8Array) {
    this.#bytes = frame;
    this.#limit = frame.length;
    this.view = new DataView(frame.buffer, frame.byteOffset, frame.byteLength);
  }

  /** Offset of the current request in the frame. */
  at = 0;

  /** Starts again, with `bytes[at, end)` as the frame. */
  reset(at: number, end: number): void {
    this.malformed = false;
    this.#next = at;
    this.#limit = end;
  }

  /** Advances to the next request; false at the end of the frame or if it is malformed. */
  next(): boolean {
    const at = this.#next;
    const remaining = this.#limit - at;
    this.at = at;
    if (remaining === 0 || this.malformed) return false;
    this.id = remaining >= ID_AT + 4 ? this.view.getUint32(at + ID_AT, true) : 0;
    const size = remaining >= REQUEST_HEADER_BYTES ? this.view.getUint32(at, true) : 0;
    this.malformed = size < REQUEST_HEADER_BYTES || size > remaining;
    if (!this.malformed) this.#readHeader(at, size);
    return !this.malformed;
  }

  /** Whether a malformed request is long enough to have an id to respond to. */
  get hasId(): boolean {
    return this.#limit - this.at >= ID_AT + 4;
  }

  #readHeader(at: number, size: number): void {
    const view = this.view;
    this.opcode = view.getUint8(at + REQUEST_OPCODE_AT);
    this.level = view.getUint8(at + REQUEST_LEVEL_AT);
    this.namespace = view.getUint16(at + REQUEST_NAMESPACE_AT, true);
    this.flags = view.getUint16(at + REQUEST_FLAGS_AT, true);
    this.deadlineMs = view.getUint16(at + REQUEST_DEADLINE_AT, true);
    this.encoding = view.getUint8(at + REQUEST_ENCODING_AT);
    this.reserved = view.getUint8(at + REQUEST_RESERVED_AT);
    this.#fieldsAt = at + REQUEST_HEADER_BYTES;
    this.keyAt = this.#fieldsAt + FIELD_BYTES * fieldsIn(this.flags);
    this.valueAt = this.keyAt + view.getUint16(at + REQUEST_KEY_LENGTH_AT, true);
    this.end = at + size;
    this.malformed = this.valueAt > this.end;
    this.#next = this.end;
  }

  /** A copy of the key. */
  key(): Uint8Array<ArrayBuffer> {
    return copyBytes(this.#bytes, this.keyAt, this.valueAt);
  }

  /** A copy of the value. */
  value(): Uint8Array<ArrayBuffer> {
    return copyBytes(this.#bytes, this.valueAt, this.end);
  }

  /** The optional field for `flag` as a u64, or undefined if the flag is not set. */
  field(flag: number): bigint | undefined {
    if ((this.flags & flag & FIELD_FLAGS) === 0) return undefined;
    const at = this.#fieldsAt + FIELD_BYTES * fieldsIn(this.flags & (flag - 1));
    return this.view.getBigUint64(at, true);
  }

  /** Like `field`, as an i64. */
  signedField(flag: number): bigint | undefined {
    const field = this.field(flag);
    return field === undefined ? undefined : BigInt.asIntN(64, field);
  }

  /**
   * Returns `STATUS.OK` for a syntactically valid request, otherwise the error status. The checks
   * run in the same order as in the core. Those that need a clock or the hash table (an expiry too
   * far ahead, an unknown cursor) are left to the core, and so are queries and operations on
   * elements. For a command that the core does not implement, pass its `syntax` and `namespace`.
   */
  validate(syntax: RequestSyntax | undefined = defaultSyntax(this.opcode), namespace = 0): number {
    if (syntax === undefined || this.level > LEVEL_ALL) return STATUS.UNSUPPORTED;
    if (this.namespace !== namespace) return STATUS.BAD_NAMESPACE;
    const valid =
      this.#isHeaderValid(syntax) &&
      this.#areKeyAndValueValid(syntax) &&
      this.#areFieldsValid() &&
      this.#areFlagsCompatible();
    return valid ? STATUS.OK : STATUS.BAD_REQUEST;
  }

  #isHeaderValid(syntax: RequestSyntax): boolean {
    const { opcode, encoding } = this;
    const isType = (encoding & ~TYPE_SIBLINGS) === 0 || collectionTypeOf(encoding) !== undefined;
    const isTyped =
      (isPart(encoding) && isPartRequestValid(opcode, this.flags, this.end - this.valueAt)) ||
      (isType && (opcode === OP_GET || opcode === OP_MERGE || opcode === OP_AWAIT_TURN)) ||
      ((encoding ^ ENCODING_GZIP) <= ENCODING_CUSTOM && COMPRESSED_OPCODES.includes(opcode)) ||
      (encoding === TYPE_TAGGED && TAGGED_OPCODES.includes(opcode));
    const maxEncoding = opcode === OP_CLEAR ? CLEAR_TARGETS - 1 : ENCODING_CUSTOM;
    if (this.reserved !== 0 || (encoding > maxEncoding && !isTyped)) return false;
    return (this.flags & ~syntax.flags) === 0;
  }

  #areKeyAndValueValid(syntax: RequestSyntax): boolean {
    const keyBytes = this.valueAt - this.keyAt;
    if (syntax.key === 'required' && keyBytes === 0) return false;
    if (syntax.key === 'none' && keyBytes !== 0) return false;
    return syntax.value || this.end === this.valueAt;
  }

  #areFieldsValid(): boolean {
    return (
      isInRange(this.field(FLAG_TTL), 1n, BigInt(MAX_TTL_MS)) &&
      isInRange(this.field(FLAG_EXPIRY), 1n, MAX_U64) &&
      (this.opcode === OP_GET || isInRange(this.field(FLAG_LIMIT), 1n, BigInt(MAX_SCAN_LIMIT)))
    );
  }

  /** MERGE needs a version. Versions of MERGE and CLEAR must leave headroom for later writes. */
  #isRecordValid(): boolean {
    const version = this.field(FLAG_VERSION);
    if (version === undefined) return this.opcode !== OP_MERGE;
    if (this.flags & FLAG_EDIT_RECORD && !this.#isEditRecordValid()) return false;
    return version <= (this.opcode === OP_CLEAR ? MAX_CLEAR_VERSION : MAX_MERGE_VERSION);
  }

  #isEditRecordValid(): boolean {
    const { encoding } = this;
    const length = this.end - this.valueAt;
    if ((this.flags & ~EDIT_RECORD_FLAGS) !== 0) return false;
    if (length === RENEWAL_BYTES) return encoding !== TYPE_SIBLINGS && !isPart(encoding);
    return collectionTypeOf(encoding) !== undefined && length >= EDIT_RECORD_HEADER_BYTES;
  }

  /** FILL names its lease, and a release has no value. */
  #isFillValid(): boolean {
    if ((this.flags & FLAG_VERSION) === 0) return false;
    return (this.flags & FLAG_NO_VALUE) === 0 || this.end === this.valueAt;
  }

  #areFlagsCompatible(): boolean {
    const { opcode, flags } = this;
    const isPeek = (flags & FLAG_PEEK) !== 0;
    if (opcode === OP_GET && flags & FLAG_USAGE) return flags === (FLAG_USAGE | FLAG_PEEK);
    if (opcode === OP_GET && flags & (FLAG_OFFER | FLAG_FINGERPRINT)) return flags === OFFER_FLAGS;
    // In the strong namespace, the value is a pattern. Otherwise it makes the scan a walk.
    if (opcode === OP_SCAN && this.end !== this.valueAt && this.namespace !== NAMESPACE_STRONG)
      return flags === (FLAG_PEEK | FLAG_CURSOR | FLAG_LIMIT) && this.valueAt === this.keyAt;
    if (opcode === OP_GET && flags & (FLAG_VERSION | FLAG_CURSOR) && !isPeek) return false;
    if (opcode === OP_SCAN && flags & FLAG_WITH_META && !isPeek) return false;
    if (opcode === OP_SCAN && flags & FLAG_WITH_EXPIRY && !(flags & FLAG_WITH_META)) return false;
    if (opcode === OP_PURGE) return (flags & FLAG_VERSION) !== 0;
    if (hasMultipleBits(flags, FLAG_TTL | FLAG_EXPIRY | FLAG_KEEP_TTL)) return false;
    if (flags & FLAG_IF_ABSENT && flags & (FLAG_IF_PRESENT | FLAG_VERSION)) return false;
    if (opcode === OP_MERGE && flags & FLAG_TOMBSTONE && this.end !== this.valueAt) return false;
    if (opcode === OP_LEASE) return (flags & FLAG_TTL) !== 0;
    if (opcode === OP_FILL) return this.#isFillValid();
    const isRecord = this.opcode === OP_MERGE || this.opcode === OP_CLEAR;
    return !isRecord || this.#isRecordValid();
  }
}

/** The core responds UNSUPPORTED to IDENTIFY, TXN and services, which are handled before it. */
function defaultSyntax(opcode: number): RequestSyntax | undefined {
  const command = commandOf(opcode);
  const isHandledBefore = command?.handler === 'service' || command?.handler === 'strong';
  return isHandledBefore || opcode === OP_IDENTIFY ? undefined : command;
}

/** A reader that is on the first request of a frame. */
export function firstRequest(frame: Uint8Array): RequestReader {
  const request = new RequestReader(frame);
  request.next();
  return request;
}
