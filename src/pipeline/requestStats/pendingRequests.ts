/**
 * Copies of a session's requests that have no response yet. A response has neither the key nor the
 * database, and the frame is gone by the time it is sent.
 *
 * Frames are copied whole to a buffer that the thread's sessions share, and most are forgotten in
 * the same tick without having been parsed. Responses mostly come in order, so a cursor finds their
 * requests. Only those that the cursor has to skip are indexed by id.
 */
import { copyInto } from '../../base/byteRanges.js';
import { u32At } from '../../protocol/bytes.js';
import { isWellFramed, valueOffsetOf } from '../../protocol/requestReader.js';
import { FIELD_BYTES, ID_AT, REQUEST_HEADER_BYTES } from '../../protocol/wire.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import { SAMPLED_KEY_BYTES } from '../monitoring/sampledKey.js';
import { RequestIndex } from './requestIndex.js';

/** Room for the frames of a tick, which ends when the inbox of about 1 MiB is full. */
const BUFFER_BYTES = 2 * 1024 * 1024;
/** A larger frame is copied request by request, without the values. */
const MAX_COPY_BYTES = 16 * 1024;
/** The header, all optional fields, and as much of the key as the diagnostics keep. */
const MAX_HEAD_BYTES = REQUEST_HEADER_BYTES + 8 * FIELD_BYTES + SAMPLED_KEY_BYTES;
/** The memory of a frame with a copy of its own, besides its bytes. */
const FRAME_OVERHEAD_BYTES = 384;

/** The buffer that the sessions of a thread share. */
export class CopyBuffer {
  /** Not zeroed, so that its pages become resident only when they are used. */
  readonly bytes = new Uint8Array(Buffer.allocUnsafeSlow(BUFFER_BYTES).buffer);
  readonly view = new DataView(this.bytes.buffer);
  readonly #users: () => Iterable<PendingRequests | undefined>;
  #end = 0;
  #frames = 0;

  /** `users` lists all that may have frames in it. */
  constructor(users: () => Iterable<PendingRequests | undefined>) {
    this.#users = users;
  }

  /** Returns the offset of `length` bytes for a frame, which must be released. */
  allocate(length: number): number {
    if (this.#end + length > BUFFER_BYTES) for (const user of this.#users()) user?.leaveBuffer();
    this.#frames++;
    this.#end += length;
    return this.#end - length;
  }

  /** Lengthens the allocation that ends at `end`, if it is the latest and there is room. */
  tryExtend(end: number, length: number): boolean {
    if (end !== this.#end || end + length > BUFFER_BYTES) return false;
    this.#end += length;
    return true;
  }

  /** Gives back the end of the latest allocation. */
  trim(end: number): void {
    this.#end = end;
  }

  release(): void {
    if (--this.#frames === 0) this.#end = 0;
  }
}

/** Requests that arrived together. Their values may be missing, and long keys are cut. */
export class CopiedFrame {
  view: DataView;
  start: number;
  length: number;
  /** On the monotonic clock. */
  readonly arrivalMs: number;
  /** The position of the cursor, from `start`. */
  cursor = 0;
  /** The number of its requests in the index, plus 1 until the cursor has passed it. */
  holds = 1;
  next: CopiedFrame | undefined = undefined;

  constructor(view: DataView, start: number, length: number, arrivalMs: number) {
    this.view = view;
    this.start = start;
    this.length = length;
    this.arrivalMs = arrivalMs;
  }
}

export class PendingRequests {
  /** The offset in its frame's `view` of the request that `take` has found. */
  at = 0;
  readonly #buffer: CopyBuffer;
  readonly #hashSeed: number;
  /** The frames that the cursor has not passed. */
  #first: CopiedFrame | undefined;
  #last: CopiedFrame | undefined;
  /** The first of them that is still in the shared buffer. */
  #firstShared: CopiedFrame | undefined;
  #skipped: RequestIndex<CopiedFrame> | undefined;
  #arrivedBytes = 0;
  #ownBytes = 0;

  constructor(buffer: CopyBuffer, hashSeed: number) {
    this.#buffer = buffer;
    this.#hashSeed = hashSeed;
  }

  get isEmpty(): boolean {
    return this.#first === undefined && !this.#skipped?.size;
  }

  /** The memory that it takes besides the shared buffer. */
  get memoryBytes(): number {
    return this.#ownBytes + (this.#skipped?.memoryBytes ?? 0);
  }

  /** The arrival of the oldest request if the pending ones had `bytes` in all; otherwise NaN. */
  arrivalOfAll(bytes: number): number {
    return bytes === this.#arrivedBytes ? (this.#first?.arrivalMs ?? Number.NaN) : Number.NaN;
  }

  add(frame: Uint8Array, arrivalMs: number): void {
    const { length } = frame;
    this.#arrivedBytes = this.isEmpty ? length : this.#arrivedBytes + length;
    if (this.#tryJoin(frame, arrivalMs)) return;
    if (length <= MAX_COPY_BYTES)
      copyShared(this.#buffer.bytes, this.#append(length, arrivalMs), frame);
    else for (let at = 0; isWellFramed(frame, at); ) at = this.#addHeads(frame, at, arrivalMs);
  }

  /** Adds a frame to the latest one, if they have arrived together and fit together. */
  #tryJoin(frame: Uint8Array, arrivalMs: number): boolean {
    const last = this.#last;
    const { length } = frame;
    if (last?.arrivalMs !== arrivalMs || last.view !== this.#buffer.view) return false;
    if (last.length + length > MAX_COPY_BYTES) return false;
    if (!this.#buffer.tryExtend(last.start + last.length, length)) return false;
    copyShared(this.#buffer.bytes, last.start + last.length, frame);
    last.length += length;
    return true;
  }

  /** Copies some requests from `from` on without their values. Returns the offset after them. */
  #addHeads(frame: Uint8Array, from: number, arrivalMs: number): number {
    const buffer = this.#buffer;
    const start = this.#append(MAX_COPY_BYTES, arrivalMs);
    let at = from;
    let to = start;
    while (to + MAX_HEAD_BYTES <= start + MAX_COPY_BYTES && isWellFramed(frame, at)) {
      const size = Math.min(valueOffsetOf(frame, at) - at, MAX_HEAD_BYTES);
      copyInto(buffer.bytes, to, frame, at, at + size);
      buffer.view.setInt32(to, size, true);
      to += size;
      at += u32At(frame, at);
    }
    buffer.trim(to);
    (this.#last as CopiedFrame).length = to - start;
    return at;
  }

  #append(length: number, arrivalMs: number): number {
    const start = this.#buffer.allocate(length);
    const frame = new CopiedFrame(this.#buffer.view, start, length, arrivalMs);
    if (this.#last === undefined) this.#first = frame;
    else this.#last.next = frame;
    this.#last = frame;
    this.#firstShared ??= frame;
    return start;
  }

  /**
   * Removes the request with this id, sets `at`, and returns its frame, whose bytes are valid until
   * any session adds one. Returns undefined if there is no such request.
   */
  take(id: number): CopiedFrame | undefined {
    this.#arrivedBytes = Number.NaN;
    const skipped = this.#skipped?.take(id);
    if (skipped !== undefined) {
      this.at = skipped.start + (this.#skipped as RequestIndex<CopiedFrame>).offset;
      this.#release(skipped);
      return skipped;
    }
    for (let frame = this.#advance(); frame !== undefined; frame = this.#advance()) {
      const found = frame.view.getInt32(this.at + ID_AT, true);
      const isWanted = found === (id | 0);
      if (!isWanted) {
        this.#skipped ??= new RequestIndex(this.#hashSeed);
        this.#skipped.add(found, frame, this.at - frame.start);
        frame.holds++;
      }
      if (frame.cursor === frame.length) this.#dropFirst(frame);
      if (isWanted) return frame;
    }
    return undefined;
  }

  /** Moves the cursor past one request, and sets `at`. A malformed one ends its frame. */
  #advance(): CopiedFrame | undefined {
    for (let frame = this.#first; frame !== undefined; frame = this.#first) {
      const left = frame.length - frame.cursor;
      this.at = frame.start + frame.cursor;
      const size = left < REQUEST_HEADER_BYTES ? 0 : frame.view.getInt32(this.at, true);
      if (size >= REQUEST_HEADER_BYTES && size <= left) {
        frame.cursor += size;
        return frame;
      }
      this.#dropFirst(frame);
    }
    return undefined;
  }

  #dropFirst(frame: CopiedFrame): void {
    this.#first = frame.next;
    if (frame === this.#last) this.#last = undefined;
    if (frame === this.#firstShared) this.#firstShared = frame.next;
    frame.next = undefined;
    this.#release(frame);
  }

  #release(frame: CopiedFrame): void {
    if (--frame.holds > 0) return;
    if (frame.view === this.#buffer.view) this.#buffer.release();
    else this.#ownBytes -= frame.length + FRAME_OVERHEAD_BYTES;
  }

  /** Forgets all requests, after `arrivalOfAll` has found them. */
  dropAll(): void {
    while (this.#first !== undefined) this.#dropFirst(this.#first);
  }

  /** Removes all requests, and shows each as `take` would. */
  takeAll(visit: (frame: CopiedFrame) => void): void {
    this.#skipped?.forEach((frame, offset) => {
      this.at = frame.start + offset;
      visit(frame);
      this.#release(frame);
    });
    this.#skipped = undefined;
    for (let frame = this.#advance(); frame !== undefined; frame = this.#advance()) visit(frame);
  }

  /** Gives the frames that are in the shared buffer copies of their own. */
  leaveBuffer(): void {
    for (let frame = this.#firstShared; frame !== undefined; frame = frame.next) this.#move(frame);
    this.#firstShared = undefined;
    this.#skipped?.forEachNew((frame) => this.#move(frame));
  }

  #move(frame: CopiedFrame): void {
    const buffer = this.#buffer;
    if (frame.view !== buffer.view) return;
    frame.view = new DataView(buffer.bytes.buffer.slice(frame.start, frame.start + frame.length));
    frame.start = 0;
    this.#ownBytes += frame.length + FRAME_OVERHEAD_BYTES;
    buffer.release();
  }
}
