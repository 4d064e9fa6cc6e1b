/**
 * Replays log records into the store. Each record becomes a MERGE request, and requests are batched
 * into large frames so that the core can overlap their memory accesses. A request's id is its
 * offset in the frame.
 *
 * An edit applies only to the state that it names. The log has the edits of one key out of order if
 * several threads made them, so those that come too early are kept and retried by version.
 */

import { viewOf } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest, requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS, statusName } from '../../protocol/status.js';
import {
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
  REQUEST_ENCODING_AT,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import type { StoreLane } from '../../store/lane.js';
import { DONE, WAIT } from '../../store/lane.js';
import type { BlockLocation } from '../format/location.js';
import { EDIT_PREVIOUS_VERSION_AT, type RecordCursor } from '../format/record.js';

/** A frame is executed when it reaches this size. */
const FRAME_BYTES = 128 * 1024;
/** Replay fails if the core waits this long for memory. */
const MEMORY_TIMEOUT_MS = 10_000;
const PAUSE_MS = 1;
/** Minimum tombstone lifetime. No sweep runs until recovery has finished. */
const TOMBSTONE_MS = 600_000;
const TOMBSTONE_FLAGS = FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE;
/** Statuses for a record that the store cannot hold. */
const REJECTION_STATUSES: readonly number[] = [
  STATUS.TOO_LARGE,
  STATUS.NO_SPACE,
  STATUS.BAD_REQUEST,
];
/** Early edits are retried when there are this many, and twice as many as the last retry left. */
const RETRY_EDITS = 10_000;
/** The store rounds an expiry up by less than this. */
const EXPIRY_ROUNDING_MS = 1000;
const TWO_32 = 2 ** 32;

export interface ReplayerDeps {
  readonly lane: StoreLane;
  /** Must include the MERGE permission. */
  readonly permissions: number;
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
  #frame = new Uint8Array(2 * FRAME_BYTES);
  #view = new DataView(this.#frame.buffer);
  #end = 0;
  readonly #clockMs: number;
  readonly #responses = new ResponseReader();
  #early: EarlyEdit[] = [];
  #retryAt = RETRY_EDITS;

  constructor(deps: ReplayerDeps) {
    this.#deps = deps;
    this.#tombstoneMs = deps.nowMs + TOMBSTONE_MS;
    this.#clockMs = deps.nowMs - (deps.keepsExpired ? 2 * EXPIRY_ROUNDING_MS : 0);
  }

  /** Replays the cursor's current put, with its log location and its rank if they are given. */
  put(bytes: Uint8Array, cursor: RecordCursor, location?: BlockLocation, rank?: number): void {
    const rankAt = this.#end + REQUEST_HEADER_BYTES + 8;
    const flags = (location ? FLAG_LOCATION : 0) | (rank === undefined ? 0 : FLAG_RANK);
    this.#addValue(bytes, cursor, flags, location);
    if (rank !== undefined) this.#view.setUint32(rankAt, rank, true);
    this.#flushIfFull();
  }

  /** Replays the cursor's current edit. Call `finishEdits` after the last one of a file. */
  edit(bytes: Uint8Array, cursor: RecordCursor): void {
    this.#addValue(bytes, cursor, FLAG_EDIT_RECORD);
    this.#flushIfFull();
    if (this.#early.length >= this.#retryAt) this.#retryEdits();
  }

  #addValue(
    bytes: Uint8Array,
    cursor: RecordCursor,
    modifiers: number,
    location?: BlockLocation,
  ): void {
    const { keyLength, valueLength, encoding } = cursor;
    const expiryMs = this.#expiryOf(cursor);
    const flags = FLAG_VERSION | modifiers | (expiryMs === 0 ? 0 : FLAG_EXPIRY);
    const at = this.#beginRequest(
      cursor,
      flags,
      expiryMs,
      encoding,
      keyLength + valueLength,
      location,
    );
    this.#frame.set(bytes.subarray(cursor.keyAt, cursor.keyAt + keyLength + valueLength), at);
  }

  #expiryOf({ expiryMs }: RecordCursor): number {
    const { keepsExpired, nowMs } = this.#deps;
    if (expiryMs === 0 || !keepsExpired) return expiryMs;
    return Math.min(Math.max(expiryMs, nowMs - EXPIRY_ROUNDING_MS), this.#clockMs + MAX_TTL_MS);
  }

  /** Replays the cursor's current put as a stub, leaving the value on disk. */
  putStub(bytes: Uint8Array, cursor: RecordCursor, location: BlockLocation): void {
    const { keyLength, valueLength, expiryMs, encoding } = cursor;
    const expires = expiryMs === 0 ? 0 : FLAG_EXPIRY;
    const flags = FLAG_VERSION | FLAG_LOCATION | FLAG_NO_VALUE | expires;
    const at = this.#beginRequest(cursor, flags, expiryMs, encoding, keyLength + 4, location);
    this.#frame.set(bytes.subarray(cursor.keyAt, cursor.keyAt + keyLength), at);
    this.#view.setUint32(at + keyLength, valueLength, true);
    this.#flushIfFull();
  }

  /**
   * Replays the cursor's current remove as a tombstone. In a cluster, the record's expiry is the
   * end of the tombstone's grace period.
   */
  remove(bytes: Uint8Array, cursor: RecordCursor): void {
    this.#addTombstone(bytes, cursor, Math.max(this.#tombstoneMs, cursor.expiryMs));
    this.#flushIfFull();
  }

  /**
   * Shadows all older versions of a put or edit that is not loaded itself. The tombstone is one
   * version below it, because it may be replicated and must not delete that write on other
   * replicas.
   */
  shadow(bytes: Uint8Array, cursor: RecordCursor): void {
    const versionAt = this.#end + REQUEST_HEADER_BYTES;
    this.#addTombstone(bytes, cursor, this.#tombstoneMs);
    this.#view.setBigUint64(versionAt, cursor.version() - 1n, true);
    this.#flushIfFull();
  }

  #addTombstone(bytes: Uint8Array, cursor: RecordCursor, expiryMs: number): void {
    const at = this.#beginRequest(cursor, TOMBSTONE_FLAGS, expiryMs, 0, cursor.keyLength);
    this.#frame.set(bytes.subarray(cursor.keyAt, cursor.keyAt + cursor.keyLength), at);
  }

  /** Writes a request's header and fields. Returns the offset for its key and value. */
  #beginRequest(
    cursor: RecordCursor,
    flags: number,
    expiryMs: number,
    encoding: number,
    bodyBytes: number,
    location?: BlockLocation,
  ): number {
    const expires = (flags & FLAG_EXPIRY) !== 0;
    const expiryOffset = flags & FLAG_RANK ? 16 : 8;
    const fieldBytes = expiryOffset + (expires ? 8 : 0) + (location === undefined ? 0 : 8);
    const size = REQUEST_HEADER_BYTES + fieldBytes + bodyBytes;
    const at = this.#reserve(size);
    const view = this.#view;
    writeRequestHeader(view, at, size, at, OP_MERGE, flags, cursor.keyLength);
    view.setUint8(at + REQUEST_ENCODING_AT, encoding);
    view.setUint32(at + REQUEST_HEADER_BYTES, cursor.versionLow(), true);
    view.setUint32(at + REQUEST_HEADER_BYTES + 4, cursor.versionHigh(), true);
    if (location !== undefined) {
      const locationAt = at + REQUEST_HEADER_BYTES + fieldBytes - 8;
      view.setUint32(locationAt, location.offset / 8, true);
      view.setUint32(locationAt + 4, location.file, true);
    }
    if (expires) {
      const expiryAt = at + REQUEST_HEADER_BYTES + expiryOffset;
      view.setUint32(expiryAt, expiryMs % TWO_32, true);
      view.setUint32(expiryAt + 4, Math.floor(expiryMs / TWO_32), true);
    }
    return at + REQUEST_HEADER_BYTES + fieldBytes;
  }

  /** Extends the frame, and returns the offset of the new bytes. */
  #reserve(bytes: number): number {
    const at = this.#end;
    if (at + bytes > this.#frame.length) this.#grow(at + bytes);
    this.#end = at + bytes;
    return at;
  }

  #grow(need: number): void {
    const frame = new Uint8Array(Math.max(need, 2 * this.#frame.length));
    frame.set(this.#frame.subarray(0, this.#end));
    this.#frame = frame;
    this.#view = new DataView(frame.buffer);
  }

  #flushIfFull(): void {
    if (this.#end >= FRAME_BYTES) this.flush();
  }

  /** Executes the buffered requests. Throws on a timeout or an unexpected status. */
  flush(): void {
    if (this.#end === 0) return;
    const frame = this.#frame.subarray(0, this.#end);
    this.#end = 0;
    this.#merge(frame);
  }

  #merge(frame: Uint8Array): void {
    const rejected: Uint8Array[] = [];
    this.#execute(frame, ({ id, status }) => {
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
      const at = this.#reserve(request.length);
      this.#frame.set(request, at);
      this.#view.setUint32(at + ID_AT, at, true);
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
      const flags = FLAG_PEEK | FLAG_NO_VALUE | FLAG_WITH_META;
      encodeRequest(lookups, { id, opcode: OP_GET, flags, key: keyOf(request) });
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
      key: keyOf(requests),
      version: (readFirst(requests).field(FLAG_VERSION) ?? 1n) - 1n,
      expiryMs: this.#tombstoneMs,
    });
  }

  #execute(frame: Uint8Array, onResponse: (response: ResponseReader) => void): void {
    const { lane, permissions, pause } = this.#deps;
    const nowMs = this.#clockMs;
    const responses = this.#responses;
    if (!lane.push(0, permissions, nowMs, frame))
      throw new Error('replayed records do not fit in one request frame');
    let waitedMs = 0;
    for (;;) {
      const result = lane.execute(nowMs);
      while (lane.next()) {
        responses.reset(lane.memory, lane.messageAt, lane.messageLength);
        while (responses.next()) onResponse(responses);
      }
      if (result === DONE) return;
      if (result !== WAIT) continue;
      if (waitedMs >= MEMORY_TIMEOUT_MS)
        throw new Error('log replay timed out waiting for free memory');
      pause(PAUSE_MS);
      waitedMs += PAUSE_MS;
    }
  }
}

function readFirst(requests: Uint8Array): RequestReader {
  const request = new RequestReader(requests);
  request.next();
  return request;
}

function keyOf(requests: Uint8Array): Uint8Array {
  const { keyAt, valueAt } = readFirst(requests);
  return requests.subarray(keyAt, valueAt);
}

/** Copies the first request in `requests`. */
function earlyEditOf(requests: Uint8Array): EarlyEdit {
  const request = readFirst(requests);
  return { version: request.field(FLAG_VERSION) ?? 0n, request: requests.slice(0, request.end) };
}

/** The store has checked the length of an edit that it found to be early. */
function previousVersionOf(edit: Uint8Array): bigint {
  return viewOf(edit).getBigUint64(readFirst(edit).valueAt + EDIT_PREVIOUS_VERSION_AT, true);
}
