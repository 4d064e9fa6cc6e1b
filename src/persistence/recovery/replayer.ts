/**
 * Replays log records into the store. Each record becomes a MERGE request, and requests are batched
 * into large frames so that the core can overlap their memory accesses. A request's id is its
 * offset in the frame.
 *
 * An edit applies only to the state that it names. The log has the edits of one key out of order if
 * several threads made them, so those that come too early are kept and retried by version.
 *
 * An edit after a gap was never acknowledged, so its key keeps the value from before the gap. Any
 * other edit that does not apply leaves its key absent rather than stale.
 */

import { viewOf } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { firstDeadlineOf } from '../../protocol/packed.js';
import { isEarlyPart } from '../../protocol/parts.js';
import { encodeRequest, requestFrame } from '../../protocol/request.js';
import { firstRequest } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, NO_SPACE_STATUSES, STATUS, statusName } from '../../protocol/status.js';
import {
  FLAG_BASE,
  FLAG_DIGEST,
  FLAG_EDIT_RECORD,
  FLAG_EXPIRY,
  FLAG_LOCATION,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_RANK,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  FLAG_WITH_META,
  ID_AT,
  MAX_TTL_MS,
  OP_GET,
  OP_MERGE,
  OP_PURGE,
  REQUEST_ENCODING_AT,
  REQUEST_HEADER_BYTES,
  TYPE_EXPIRING_HASH,
  writeRequestHeader,
} from '../../protocol/wire.js';
import { DONE, readOutbox, type StoreLane, WAIT } from '../../store/lane.js';
import type { BlockLocation } from '../format/location.js';
import { EDIT_PREVIOUS_VERSION_AT, type LogRecord, type RecordCursor } from '../format/record.js';
import { writeLocation } from '../tier/locationFrame.js';
import type { Renewal } from './renewalIndex.js';

/** A frame is executed when it reaches this size. */
const FRAME_BYTES = 128 * 1024;
/** Replay fails if the core waits this long for memory. */
const MEMORY_TIMEOUT_MS = 10_000;
const PAUSE_MS = 1;
/** Minimum tombstone lifetime. No sweep runs until recovery has finished. */
const TOMBSTONE_MS = 600_000;
const TOMBSTONE_FLAGS = FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE;
const LOOKUP_FLAGS = FLAG_PEEK | FLAG_NO_VALUE | FLAG_WITH_META;
/** Statuses for a record that the store cannot hold. */
const REJECTION_STATUSES: readonly number[] = [
  STATUS.TOO_LARGE,
  ...NO_SPACE_STATUSES,
  STATUS.BAD_REQUEST,
];
/** Early edits are retried when there are this many, and twice as many as the last retry left. */
const RETRY_EDITS = 10_000;
/** The store rounds an expiry up by less than this. */
const EXPIRY_ROUNDING_MS = 1000;

export interface ReplayerDeps {
  readonly lane: StoreLane;
  /** Must include the MERGE permission. */
  readonly permissions: number;
  /** The core's `FINGERPRINT_PREFIX_BYTES`: the bytes of a value that a stub keeps the hash of. */
  readonly fingerprintPrefixBytes: number;
  /** Unix ms, frozen for the duration of the replay. */
  readonly nowMs: number;
  /**
   * Whether expired values stay alive for this replayer, because an edit may have extended their
   * TTL. They get an expiry just before `nowMs`, and the store is given an even earlier clock.
   */
  readonly keepsExpired?: boolean;
  /** Blocks the thread. */
  readonly pause: (ms: number) => void;
}

/** The facts that recovery has about a put besides its record. */
interface PutDetails {
  readonly location?: BlockLocation | undefined;
  readonly rank?: number | undefined;
  /** The record already has this renewal's version and expiry. */
  readonly renewal?: Renewal | undefined;
}

const NO_DETAILS: PutDetails = {};

/** An edit whose previous state the store did not have. */
interface EarlyEdit {
  readonly version: bigint;
  readonly request: Uint8Array;
}

export class Replayer {
  /** Records that were newer than the store's version. */
  applied = 0;
  /** Records that exceed the store's limits. */
  rejected = 0;
  readonly #deps: ReplayerDeps;
  readonly #tombstoneMs: number;
  readonly #frame = new FrameWriter(2 * FRAME_BYTES);
  readonly #clockMs: number;
  #early: EarlyEdit[] = [];
  #retryAt = RETRY_EDITS;

  constructor(deps: ReplayerDeps) {
    this.#deps = deps;
    this.#tombstoneMs = deps.nowMs + TOMBSTONE_MS;
    this.#clockMs = deps.nowMs - (deps.keepsExpired ? 2 * EXPIRY_ROUNDING_MS : 0);
  }

  /** Replays the cursor's current put. */
  put(bytes: Uint8Array, cursor: RecordCursor, details = NO_DETAILS): void {
    this.#addValue(bytes, cursor, 0, details);
    this.#flushIfFull();
  }

  /** Replays the cursor's current edit. Call `finishEdits` after the last one of a file. */
  edit(bytes: Uint8Array, cursor: RecordCursor): void {
    this.#addValue(bytes, cursor, FLAG_EDIT_RECORD);
    this.#flushIfFull();
    if (this.#early.length >= this.#retryAt) this.#retryEdits();
  }

  /** Replays a part of a collection. Its series must be complete, and in order. */
  part(record: LogRecord): void {
    this.#execute(this.#mergeRequest(record), ({ status }) => {
      if (isEarlyPart(record.encoding, record.value.length)) return;
      if (status === STATUS.OK) this.applied++;
      else if (status !== STATUS.EXISTS) this.rejected++;
    });
  }

  /** Like `shadow`. */
  shadowRecord(record: LogRecord): void {
    this.#execute(this.#shadowRequest(this.#mergeRequest(record)), () => undefined);
  }

  #mergeRequest(record: LogRecord): Uint8Array {
    const expiryMs = this.#expiryOf(record);
    const flags = FLAG_VERSION | (expiryMs === 0 ? 0 : FLAG_EXPIRY);
    return requestFrame({ ...record, id: 0, opcode: OP_MERGE, flags, expiryMs });
  }

  #addValue(
    bytes: Uint8Array,
    cursor: RecordCursor,
    modifiers: number,
    details = NO_DETAILS,
  ): void {
    const body = bytes.subarray(cursor.keyAt, cursor.valueAt + cursor.valueLength);
    this.#beginRequest(cursor, modifiers, this.#expiryOf(cursor), body.length, details);
    this.#frame.data(body);
  }

  #expiryOf({ expiryMs }: Pick<LogRecord, 'expiryMs'>): number {
    const { keepsExpired, nowMs } = this.#deps;
    // An expiry that is out of range for the clock counts from its version, and must stay exact.
    const isFar = expiryMs > nowMs + MAX_TTL_MS + EXPIRY_ROUNDING_MS;
    if (expiryMs === 0 || !keepsExpired || isFar) return expiryMs;
    return Math.min(Math.max(expiryMs, nowMs - EXPIRY_ROUNDING_MS), this.#clockMs + MAX_TTL_MS);
  }

  /** Replays the cursor's current put as a stub, leaving the value on disk. */
  putStub(cursor: RecordCursor, location: BlockLocation, renewal?: Renewal): void {
    const value = cursor.value();
    const prefix = value.subarray(0, this.#deps.fingerprintPrefixBytes);
    const bodyBytes = cursor.keyLength + 4 + 8 + prefix.length;
    this.#beginRequest(cursor, FLAG_NO_VALUE, cursor.expiryMs, bodyBytes, { location, renewal });
    this.#frame.data(cursor.key());
    this.#frame.u32(cursor.valueLength);
    const at = this.#frame.extend(8);
    const deadline = cursor.encoding === TYPE_EXPIRING_HASH ? firstDeadlineOf(value) : 0;
    this.#frame.view.setFloat64(at, deadline, true);
    this.#frame.data(prefix);
    this.#flushIfFull();
  }

  /**
   * Replays the cursor's current remove as a tombstone. In a cluster, the record's expiry is the
   * end of the tombstone's grace period.
   */
  remove(cursor: RecordCursor): void {
    this.#addTombstone(cursor, Math.max(this.#tombstoneMs, cursor.expiryMs));
    this.#flushIfFull();
  }

  /**
   * Shadows all older versions of a put or edit that is not loaded itself. The tombstone is one
   * version below it, because it may be replicated and must not delete that write on other
   * replicas.
   */
  shadow(cursor: RecordCursor): void {
    const versionAt = this.#frame.at + REQUEST_HEADER_BYTES;
    this.#addTombstone(cursor, this.#tombstoneMs);
    this.#frame.view.setBigUint64(versionAt, cursor.version() - 1n, true);
    this.#flushIfFull();
  }

  /** Undoes `remove` or `shadow`, once all records of the key have been replayed. */
  forget(cursor: RecordCursor): void {
    const version = cursor.version() - (cursor.kind === 'remove' ? 0n : 1n);
    const key = cursor.key();
    encodeRequest(this.#frame, { id: 0, opcode: OP_PURGE, flags: FLAG_VERSION, key, version });
    this.#flushIfFull();
  }

  /** Whether the store has only a tombstone for the key, older than the cursor's current record. */
  isShadowed(cursor: RecordCursor): boolean {
    const lookup = requestFrame({ id: 0, opcode: OP_GET, flags: LOOKUP_FLAGS, key: cursor.key() });
    let isShadowed = false;
    this.#execute(lookup, (response) => {
      const stored = response.status === STATUS.NOT_FOUND ? response.version() : undefined;
      isShadowed = stored !== undefined && stored < cursor.version();
    });
    return isShadowed;
  }

  #addTombstone(cursor: RecordCursor, expiryMs: number): void {
    this.#beginRequest(cursor, TOMBSTONE_FLAGS, expiryMs, cursor.keyLength);
    this.#frame.data(cursor.key());
  }

  /** Appends a request's header and fields. Its key and value, of `bodyBytes`, must follow. */
  #beginRequest(
    cursor: RecordCursor,
    modifiers: number,
    expiryMs: number,
    bodyBytes: number,
    { location, rank, renewal } = NO_DETAILS,
  ): void {
    const frame = this.#frame;
    const at = frame.extend(REQUEST_HEADER_BYTES);
    frame.u32(cursor.versionLow());
    frame.u32(cursor.versionHigh());
    if (renewal !== undefined) frame.bigU64(renewal.base);
    if (rank !== undefined) frame.u64(rank);
    if (renewal !== undefined) frame.u64(renewal.digest);
    if (expiryMs !== 0) frame.u64(expiryMs);
    if (location !== undefined) writeLocation(frame, location);
    const fields =
      FLAG_VERSION |
      (renewal ? FLAG_BASE | FLAG_DIGEST : 0) |
      (rank === undefined ? 0 : FLAG_RANK) |
      (expiryMs ? FLAG_EXPIRY : 0) |
      (location ? FLAG_LOCATION : 0);
    const size = frame.at - at + bodyBytes;
    writeRequestHeader(frame.view, at, size, at, OP_MERGE, fields | modifiers, cursor.keyLength);
    if ((modifiers & FLAG_TOMBSTONE) === 0) frame.bytes[at + REQUEST_ENCODING_AT] = cursor.encoding;
  }

  #flushIfFull(): void {
    if (this.#frame.at >= FRAME_BYTES) this.flush();
  }

  /** Executes the buffered requests. Throws on a timeout or an unexpected status. */
  flush(): void {
    if (this.#frame.at === 0) return;
    const frame = this.#frame.frame();
    this.#frame.clear();
    const rejected: Uint8Array[] = [];
    this.#execute(frame, ({ id, opcode, status }) => {
      if (opcode === OP_PURGE && status < FIRST_ERROR) return;
      if (status === STATUS.OK) this.applied++;
      else if (status === STATUS.BEHIND) this.#early.push(earlyEditOf(frame.subarray(id)));
      else if (REJECTION_STATUSES.includes(status)) rejected.push(frame.subarray(id));
      else if (status !== STATUS.EXISTS)
        throw new Error(`log replay failed: MERGE returned ${statusName(status)}`);
    });
    this.#reject(rejected);
  }

  #reject(requests: readonly Uint8Array[]): void {
    this.rejected += requests.length;
    for (const request of requests) this.#execute(this.#shadowRequest(request), () => undefined);
  }

  #retryEdits(): void {
    this.flush();
    const edits = this.#early.sort((a, b) => (a.version < b.version ? -1 : 1));
    this.#early = [];
    for (const { request } of edits) {
      const { at } = this.#frame;
      this.#frame.data(request);
      this.#frame.view.setUint32(at + ID_AT, at, true);
      this.#flushIfFull();
    }
    this.flush();
    this.#retryAt = Math.max(RETRY_EDITS, 2 * this.#early.length);
  }

  /**
   * Drops the edits that still do not apply. Their predecessors cannot be in a later file, unless
   * that repeats them too (`RotationOverlap`).
   *
   * An edit that follows a gap was never acknowledged, so its key keeps the value before the gap.
   * Otherwise the stored value is stale, and is shadowed: it is damaged, or only on disk, or the
   * edit was made to another copy.
   */
  finishEdits(): void {
    this.#retryEdits();
    const stale: Uint8Array[] = [];
    const lookups = new FrameWriter();
    const edits = this.#early.splice(0);
    for (const [id, { request }] of edits.entries()) {
      const key = firstRequest(request).key();
      encodeRequest(lookups, { id, opcode: OP_GET, flags: LOOKUP_FLAGS, key });
      if (lookups.at < FRAME_BYTES && id < edits.length - 1) continue;
      this.#execute(lookups.frame(), (response) => {
        const edit = (edits[response.id] as EarlyEdit).request;
        const stored = response.status === STATUS.OK ? response.version() : undefined;
        if (stored !== undefined && stored >= previousVersionOf(edit)) stale.push(edit);
      });
      lookups.clear();
    }
    this.#reject(stale);
  }

  /** Builds the equivalent of `shadow` for the first request in `requests`. */
  #shadowRequest(requests: Uint8Array): Uint8Array {
    return requestFrame({
      id: 0,
      opcode: OP_MERGE,
      flags: TOMBSTONE_FLAGS,
      key: firstRequest(requests).key(),
      version: (firstRequest(requests).field(FLAG_VERSION) ?? 1n) - 1n,
      expiryMs: this.#tombstoneMs,
    });
  }

  #execute(frame: Uint8Array, onResponse: (response: ResponseReader) => void): void {
    const { lane, permissions, pause } = this.#deps;
    const nowMs = this.#clockMs;
    if (!lane.push(0, permissions, nowMs, frame))
      throw new Error('replayed records do not fit in one request frame');
    let waitedMs = 0;
    for (;;) {
      const result = lane.execute(nowMs);
      readOutbox(lane, onResponse);
      if (result === DONE) return;
      if (result !== WAIT) continue;
      if (waitedMs >= MEMORY_TIMEOUT_MS)
        throw new Error('log replay timed out waiting for free memory');
      pause(PAUSE_MS);
      waitedMs += PAUSE_MS;
    }
  }
}

/** Copies the first request in `requests`. */
function earlyEditOf(requests: Uint8Array): EarlyEdit {
  const request = firstRequest(requests);
  return { version: request.field(FLAG_VERSION) ?? 0n, request: requests.slice(0, request.end) };
}

/** The store has checked the length of an edit that it found to be early. */
function previousVersionOf(edit: Uint8Array): bigint {
  return viewOf(edit).getBigUint64(firstRequest(edit).valueAt + EDIT_PREVIOUS_VERSION_AT, true);
}
