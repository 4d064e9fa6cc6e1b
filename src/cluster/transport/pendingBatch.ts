/** Tracks a batch of forwarded requests, which have consecutive ids and share their callbacks. */
import type { ResponseReader } from '../../protocol/responseReader.js';

export interface RequestBatch {
  /** Whole requests, at least one, that fit a frame. Their ids are replaced. */
  readonly frame: Uint8Array;
  /** An epoch fence, which merges need under a strategy with primaries. */
  readonly fence?: Uint8Array | undefined;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** Called at most once per request, in any order, with its position in the frame. */
  readonly onResponse: (index: number, response: ResponseReader) => void;
  /** Called once, asynchronously: after the last response, or with false on a failure. */
  readonly done: (isComplete: boolean) => void;
}

export class PendingBatch {
  readonly batch: RequestBatch;
  readonly #firstId: number;
  readonly #hasResponse: Uint8Array;
  #remaining: number;

  constructor(batch: RequestBatch, firstId: number, count: number) {
    this.batch = batch;
    this.#firstId = firstId;
    this.#hasResponse = new Uint8Array(count);
    this.#remaining = count;
  }

  get isComplete(): boolean {
    return this.#remaining === 0;
  }

  /** Passes the response on and returns true, if it is one that this batch waits for. */
  accept(response: ResponseReader): boolean {
    // Ids wrap around at 2^32.
    const index = (response.id - this.#firstId) >>> 0;
    if (index >= this.#hasResponse.length || this.#hasResponse[index] === 1) return false;
    this.#hasResponse[index] = 1;
    this.#remaining--;
    this.batch.onResponse(index, response);
    return true;
  }
}
