/** Runs requests synchronously on a store lane, using the wire format without a socket. */
import type { Clock } from '../base/clock.js';
import { InternalError, ProtocolError, TooLargeError } from '../protocol/errors.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { encodeRequest, type Request } from '../protocol/request.js';
import { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { DONE, LaneTrap, type StoreLane, WAIT } from '../store/lane.js';
import type { Store } from '../store/store.js';

/** Requests are batched into frames of about this many bytes. */
const TARGET_FRAME_BYTES = 256 * 1024;

/** A writer that grew beyond this many bytes for a large value is shrunk afterwards. */
const KEEP_BYTES = 1024 * 1024;

/** How long to sleep while other threads hold the memory needed, in milliseconds. */
const SLEEP_MS = 1;

/** The core tags frames with a connection id; an embedded lane has only one. */
const CONNECTION = 0;

const sleepCell = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** Converts a response to a command's result. */
export type Read<T> = (response: ResponseReader) => T;

/** Executes requests on a lane, blocking until their responses are available. */
export class SyncExecutor {
  readonly #lane: StoreLane;
  readonly #clock: Clock;
  /** The allowed commands, one bit each. */
  readonly #permissions: number;
  /** Maximum request size. The inbox can hold one such request after an almost full frame. */
  readonly #maxFrameBytes: number;
  readonly #writer = new FrameWriter();
  readonly #response = new ResponseReader();

  constructor(store: Store, lane: StoreLane, clock: Clock) {
    this.#lane = lane;
    this.#clock = clock;
    this.#permissions = store.constant('PERMISSIONS_CLIENT');
    this.#maxFrameBytes = store.geometry.maxFrameBytes;
  }

  /** Runs one request and returns its response, converted by `read`. */
  execute<T>(request: Request, read: Read<T>): T {
    this.#append(request);
    this.#push();
    for (;;) {
      const result = this.#lane.execute(this.#clock.nowMs());
      if (this.#nextMessage() && this.#response.next()) {
        try {
          return read(this.#response);
        } finally {
          if (result !== DONE) this.#drain(() => {});
        }
      }
      if (result === DONE) throw new ProtocolError('the core returned no response');
      if (result === WAIT) sleep();
    }
  }

  /**
   * Runs requests in as few frames as possible and returns their results in order. If some fail,
   * the rest still run and the first error is thrown.
   */
  executeMany<T>(requests: readonly Request[], read: Read<T>): T[] {
    const results: T[] = new Array(requests.length);
    const errors: unknown[] = [];
    const attempt = (work: () => void): void => {
      try {
        work();
      } catch (error) {
        if (error instanceof LaneTrap) throw error;
        errors.push(error);
      }
    };
    const onResponse: Read<void> = (response) =>
      attempt(() => {
        results[response.id] = read(response);
      });
    requests.forEach((request, id) => {
      attempt(() => this.#append({ ...request, id }));
      if (this.#writer.at >= TARGET_FRAME_BYTES) this.#flush(onResponse);
    });
    if (this.#writer.at > 0) this.#flush(onResponse);
    if (errors.length > 0) throw errors[0];
    return results;
  }

  /** Appends a request to the frame, which is unchanged if this throws. */
  #append(request: Request): void {
    const start = this.#writer.at;
    const bytes = encodeRequest(this.#writer, request, 0);
    if (bytes <= this.#maxFrameBytes) return;
    this.#writer.truncate(start);
    throw new TooLargeError(STATUS.TOO_LARGE);
  }

  #flush(onResponse: Read<void>): void {
    this.#push();
    this.#drain(onResponse);
  }

  #push(): void {
    const frame = this.#writer.frame();
    const pushed = this.#lane.push(CONNECTION, this.#permissions, this.#clock.nowMs(), frame);
    this.#writer.clear(KEEP_BYTES);
    if (!pushed) throw new InternalError(STATUS.INTERNAL, 'the frame does not fit in the inbox');
  }

  #drain(onResponse: Read<void>): void {
    for (;;) {
      const result = this.#lane.execute(this.#clock.nowMs());
      while (this.#nextMessage()) {
        while (this.#response.next()) onResponse(this.#response);
      }
      if (result === DONE) return;
      if (result === WAIT) sleep();
    }
  }

  #nextMessage(): boolean {
    const lane = this.#lane;
    if (!lane.next()) return false;
    this.#response.reset(lane.memory, lane.messageAt, lane.messageLength);
    return true;
  }
}

/** Blocks briefly so that other threads can free memory; a synchronous call cannot yield. */
function sleep(): void {
  Atomics.wait(sleepCell, 0, 0, SLEEP_MS);
}
