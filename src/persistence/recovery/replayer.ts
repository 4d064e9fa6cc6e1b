/**
 * Replays log records into the store. Each record becomes a MERGE request, and requests are batched
 * into large frames so that the core can overlap their memory accesses. A request's id is its
 * offset in the frame.
 */

import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS, statusName } from '../../protocol/status.js';
import {
  FLAG_EXPIRY,
  FLAG_LOCATION,
  FLAG_NO_VALUE,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  ID_AT,
  OP_MERGE,
  REQUEST_HEADER_BYTES,
  RESPONSE_STATUS_AT,
} from '../../protocol/wire.js';
import type { StoreLane } from '../../store/lane.js';
import { DONE, WAIT } from '../../store/lane.js';
import type { BlockLocation } from '../format/location.js';
import type { RecordCursor } from '../format/record.js';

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
const TWO_32 = 2 ** 32;

export interface ReplayerDeps {
  readonly lane: StoreLane;
  /** Must include the MERGE permission. */
  readonly permissions: number;
  /** Unix ms, frozen for the duration of the replay. */
  readonly nowMs: number;
  /** Blocks the thread. */
  readonly pause: (ms: number) => void;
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

  constructor(deps: ReplayerDeps) {
    this.#deps = deps;
    this.#tombstoneMs = deps.nowMs + TOMBSTONE_MS;
  }

  /** Replays the cursor's current put, with its log location if one is given. */
  put(bytes: Uint8Array, cursor: RecordCursor, location?: BlockLocation): void {
    const { keyLength, valueLength, expiryMs, encoding } = cursor;
    const expires = expiryMs === 0 ? 0 : FLAG_EXPIRY;
    const flags = FLAG_VERSION | expires | (location === undefined ? 0 : FLAG_LOCATION);
    const at = this.#beginRequest(
      cursor,
      flags,
      expiryMs,
      encoding,
      keyLength + valueLength,
      location,
    );
    this.#frame.set(bytes.subarray(cursor.keyAt, cursor.keyAt + keyLength + valueLength), at);
    this.#flushIfFull();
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
   * Shadows all older versions of a put that is not loaded itself. The tombstone is one version
   * below the put, because it may be replicated and must not delete that put on other replicas.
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
    const fieldBytes = 8 + (expires ? 8 : 0) + (location === undefined ? 0 : 8);
    const size = REQUEST_HEADER_BYTES + fieldBytes + bodyBytes;
    const at = this.#end;
    if (at + size > this.#frame.length) this.#grow(at + size);
    const view = this.#view;
    view.setUint32(at, size, true);
    view.setUint32(at + ID_AT, at, true);
    view.setUint32(at + 8, OP_MERGE, true);
    view.setUint32(at + 12, flags | (cursor.keyLength << 16), true);
    view.setUint32(at + 16, encoding << 16, true);
    view.setUint32(at + 20, cursor.versionLow(), true);
    view.setUint32(at + 24, cursor.versionHigh(), true);
    if (location !== undefined) {
      const locationAt = at + REQUEST_HEADER_BYTES + fieldBytes - 8;
      view.setUint32(locationAt, location.offset / 8, true);
      view.setUint32(locationAt + 4, location.file, true);
    }
    if (expires) {
      view.setUint32(at + 28, expiryMs % TWO_32, true);
      view.setUint32(at + 32, Math.floor(expiryMs / TWO_32), true);
    }
    this.#end = at + size;
    return at + REQUEST_HEADER_BYTES + fieldBytes;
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
    const rejected = this.#execute(frame);
    this.rejected += rejected.length;
    for (const at of rejected) this.#execute(this.#shadowRequest(frame.subarray(at)));
  }

  /** Builds the equivalent of `shadow` for the first request in `requests`. */
  #shadowRequest(requests: Uint8Array): Uint8Array {
    const request = new RequestReader(requests);
    request.next();
    return requestFrame({
      id: 0,
      opcode: OP_MERGE,
      flags: TOMBSTONE_FLAGS,
      key: requests.subarray(request.keyAt, request.valueAt),
      version: (request.field(FLAG_VERSION) ?? 1n) - 1n,
      expiryMs: this.#tombstoneMs,
    });
  }

  /** Returns the ids of the rejected requests. */
  #execute(frame: Uint8Array): number[] {
    const { lane, permissions, nowMs, pause } = this.#deps;
    if (!lane.push(0, permissions, nowMs, frame))
      throw new Error('replayed records do not fit in one request frame');
    const rejected: number[] = [];
    let waitedMs = 0;
    for (;;) {
      const result = lane.execute(nowMs);
      while (lane.next()) this.#readResponses(rejected);
      if (result === DONE) return rejected;
      if (result !== WAIT) continue;
      if (waitedMs >= MEMORY_TIMEOUT_MS)
        throw new Error('log replay timed out waiting for free memory');
      pause(PAUSE_MS);
      waitedMs += PAUSE_MS;
    }
  }

  #readResponses(rejected: number[]): void {
    const { memory, messageAt, messageLength } = this.#deps.lane;
    const view = new DataView(memory.buffer, messageAt, messageLength);
    for (let at = 0; at < messageLength; at += view.getUint32(at, true)) {
      const status = view.getUint8(at + RESPONSE_STATUS_AT);
      if (status === STATUS.OK) this.applied++;
      else if (REJECTION_STATUSES.includes(status)) rejected.push(view.getUint32(at + ID_AT, true));
      else if (status !== STATUS.EXISTS)
        throw new Error(`log replay failed: MERGE returned ${statusName(status)}`);
    }
  }
}
