/** A session's queue of frames that cannot enter the lane's inbox yet. */

export interface QueuedFrame {
  readonly bytes: Uint8Array;
  /** Unix time in ms; request deadlines count from here. */
  readonly arrivalMs: number;
}

const EMPTY_FRAME: QueuedFrame = { bytes: new Uint8Array(0), arrivalMs: 0 };

/** The array is not compacted until at least this many leading entries are consumed. */
const COMPACT_THRESHOLD = 64;

const startsWith = (bytes: Uint8Array, start: Uint8Array): boolean =>
  Buffer.compare(bytes.subarray(0, start.length), start) === 0;

/** A FIFO queue with amortized O(1) removal. */
export class FrameQueue {
  #frames: QueuedFrame[] = [];
  #head = 0;
  #bytes = 0;

  get length(): number {
    return this.#frames.length - this.#head;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Takes ownership of `bytes`. */
  push(bytes: Uint8Array, arrivalMs: number): void {
    this.#frames.push({ bytes, arrivalMs });
    this.#bytes += bytes.length;
  }

  unshift(bytes: Uint8Array, arrivalMs: number): void {
    this.#bytes += bytes.length;
    if (this.#head === 0) this.#frames.unshift({ bytes, arrivalMs });
    else this.#frames[--this.#head] = { bytes, arrivalMs };
  }

  peek(): QueuedFrame | undefined {
    return this.#frames[this.#head];
  }

  /** Removes the oldest frame. */
  drop(): void {
    this.#bytes -= this.#frames[this.#head]?.bytes.length ?? 0;
    this.#frames[this.#head] = EMPTY_FRAME;
    this.#head++;
    if (this.#head < COMPACT_THRESHOLD || this.#head * 2 < this.#frames.length) return;
    this.#frames = this.#frames.slice(this.#head);
    this.#head = 0;
  }

  /** Removes the first `length` bytes of the oldest frame, which may be all of it. */
  skip(length: number): void {
    const { bytes, arrivalMs } = this.peek() ?? EMPTY_FRAME;
    this.drop();
    if (length < bytes.length) this.unshift(bytes.subarray(length), arrivalMs);
  }

  /**
   * Removes a request from the start of a queued frame; returns false if no frame starts with it.
   */
  remove(request: Uint8Array): boolean {
    const at = this.#frames.findIndex(({ bytes }) => startsWith(bytes, request));
    const frame = this.#frames[at];
    if (frame === undefined) return false;
    const bytes = frame.bytes.subarray(request.length);
    this.#frames.splice(at, 1, ...(bytes.length === 0 ? [] : [{ ...frame, bytes }]));
    this.#bytes -= request.length;
    return true;
  }

  /** Removes and returns all frames, oldest first. */
  takeAll(): readonly QueuedFrame[] {
    const frames = this.#frames.slice(this.#head);
    this.clear();
    return frames;
  }

  clear(): void {
    this.#frames = [];
    this.#head = 0;
    this.#bytes = 0;
  }
}
