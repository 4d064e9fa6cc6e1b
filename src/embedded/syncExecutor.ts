/** Runs requests synchronously on a store lane, using the wire format without a socket. */
import type { Clock } from '../base/clock.js';
import { InternalError, OrlopError, ProtocolError, TooLargeError } from '../protocol/errors.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { encodeRequest, type Request } from '../protocol/request.js';
import { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { DONE, type StoreLane, WAIT } from '../store/lane.js';
import { copyOfShared } from '../store/sharedMemoryCopy.js';
import type { Store } from '../store/store.js';

/** Requests are batched into frames of about this many bytes. */
const TARGET_FRAME_BYTES = 256 * 1024;

/** A writer that grew beyond this many bytes for a large value is shrunk afterwards. */
const KEEP_BYTES = 1024 * 1024;

/** The core tags frames with a connection id; an embedded lane has only one. */
const CONNECTION = 0;

/** The outcome of `executeFrame`. */
export interface ExecutedFrame {
  /** The index of the first request that was not part of the frame. */
  readonly end: number;
  /** Copies of the messages. The id of a response is the index of its request. */
  readonly messages: readonly Uint8Array[];
  /** Why requests were left out. */
  readonly errors: readonly OrlopError[];
}

/** Executes requests on a lane, blocking until their responses are available. */
export class SyncExecutor {
  readonly #lane: StoreLane;
  readonly #clock: Clock;
  readonly #wait: (sleeps: number) => void;
  /** The allowed commands, one bit each. */
  readonly #permissions: number;
  /** Maximum request size. The inbox can hold one such request after an almost full frame. */
  readonly #maxFrameBytes: number;
  readonly #writer = new FrameWriter();
  readonly #response = new ResponseReader();

  /** `wait` blocks briefly while other threads hold what is needed. `sleeps` counts its calls. */
  constructor(store: Store, lane: StoreLane, clock: Clock, wait: (sleeps: number) => void) {
    this.#wait = wait;
    this.#lane = lane;
    this.#clock = clock;
    this.#permissions = store.constant('PERMISSIONS_CLIENT');
    this.#maxFrameBytes = store.geometry.maxFrameBytes;
  }

  /** Runs one request. Its response is valid until the next call. */
  execute(request: Request): ResponseReader {
    this.#append(request);
    this.#push();
    const response = this.#response;
    for (let sleeps = 0; ; ) {
      const result = this.#lane.execute(this.#clock.nowMs());
      if (this.#lane.next()) {
        response.reset(this.#lane.memory, this.#lane.messageAt, this.#lane.messageLength);
        if (response.next()) return result === DONE ? response : this.#finish(response.copy());
      }
      if (result === DONE) throw new ProtocolError('the core returned no response');
      if (result === WAIT) this.#wait(++sleeps);
    }
  }

  #finish(response: ResponseReader): ResponseReader {
    this.#drain();
    return response;
  }

  /** Runs as many requests from `start` on as make one frame. */
  executeFrame(requests: readonly Request[], start: number): ExecutedFrame {
    const errors: OrlopError[] = [];
    let end = start;
    for (; end < requests.length && this.#writer.at < TARGET_FRAME_BYTES; end++) {
      try {
        this.#append({ ...(requests[end] as Request), id: end });
      } catch (error) {
        if (!(error instanceof OrlopError)) throw error;
        errors.push(error);
      }
    }
    if (this.#writer.at === 0) return { end, messages: [], errors };
    this.#push();
    return { end, messages: this.#drain(), errors };
  }

  /** Appends a request to the frame, which is unchanged if this throws. */
  #append(request: Request): void {
    const start = this.#writer.at;
    const bytes = encodeRequest(this.#writer, request, 0);
    if (bytes <= this.#maxFrameBytes) return;
    this.#writer.truncate(start);
    throw new TooLargeError(STATUS.TOO_LARGE);
  }

  #push(): void {
    const frame = this.#writer.frame();
    const pushed = this.#lane.push(CONNECTION, this.#permissions, this.#clock.nowMs(), frame);
    this.#writer.clear(KEEP_BYTES);
    if (!pushed) throw new InternalError(STATUS.INTERNAL, 'the frame does not fit in the inbox');
  }

  /** Empties the inbox, and returns copies of the messages. */
  #drain(): Uint8Array[] {
    const lane = this.#lane;
    const messages: Uint8Array[] = [];
    for (let sleeps = 0; ; ) {
      const result = lane.execute(this.#clock.nowMs());
      while (lane.next())
        messages.push(
          copyOfShared(lane.memory, lane.messageAt, lane.messageAt + lane.messageLength),
        );
      if (result === DONE) return messages;
      if (result === WAIT) this.#wait(++sleeps);
    }
  }
}
