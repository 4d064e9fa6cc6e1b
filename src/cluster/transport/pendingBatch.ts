/** Tracks a batch of forwarded requests, which have consecutive ids and share their callbacks. */
import type { ResponseReader } from '../../protocol/responseReader.js';

export interface RequestBatch {
  /** Whole requests, at least one, that fit a frame. Their ids are replaced. */
  readonly frame: Uint8Array;
  /** A request that must start its frame, such as `FOR_MASTER`. */
  readonly prefix?: Uint8Array | undefined;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** See `PendingRequest`. */
  readonly waitsForBusyPeer?: boolean;
  /** Called at most once per request, in any order, with its position in the frame. */
  readonly onResponse: (index: number, response: ResponseReader) => void;
  /** Called once, asynchronously: after the last response, or with false on a failure. */
  readonly done: (isComplete: boolean) => void;
  /** Called when the link falls silent. */
  readonly onSlow?: () => void;
}

export class PendingBatch {
  readonly batch: RequestBatch;
  readonly #firstId: number;
  readonly #count: number;
  #answered = 0;
  /** Absent while the responses have arrived in order. */
  #hasResponse: Uint8Array | undefined;

  constructor(batch: RequestBatch, firstId: number, count: number) {
    this.batch = batch;
    this.#firstId = firstId;
    this.#count = count;
  }

  get isComplete(): boolean {
    return this.#answered === this.#count;
  }

  /** Passes the response on and returns true, if it is one that this batch waits for. */
  accept(response: ResponseReader): boolean {
    // Ids wrap around at 2^32.
    const index = (response.id - this.#firstId) >>> 0;
    if (index >= this.#count) return false;
    if (index !== this.#answered || this.#hasResponse !== undefined) {
      this.#hasResponse ??= new Uint8Array(this.#count).fill(1, 0, this.#answered);
      if (this.#hasResponse[index] === 1) return false;
      this.#hasResponse[index] = 1;
    }
    this.#answered++;
    this.batch.onResponse(index, response);
    return true;
  }
}
