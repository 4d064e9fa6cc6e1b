/**
 * Packs requests into frames. Requests are appended to one buffer, which is sent at the end of the
 * tick or when it reaches the target frame size. The buffer is reused, because a socket has copied
 * the data by the time `send` returns.
 *
 * Much of a small call's cost is that of its frame, so the calls of a tick reach each node in one.
 * A second frame lets the client and the node overlap, but costs each about a third more CPU time.
 */
import { isPubSub, isWatch } from '../../protocol/commands.js';
import { TooLargeError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { HelloResponse } from '../../protocol/hello.js';
import { encodeRequest, type Request } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import {
  FIELD_BYTES,
  fieldsIn,
  OP_SYNC_EVICTIONS,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
} from '../../protocol/wire.js';
import type { Settings } from '../options.js';

/** A buffer that grew beyond this size is shrunk after the frame that needed it. */
const KEEP_BYTES = 1024 * 1024;

type Limits = Pick<HelloResponse, 'maxKey' | 'maxValue' | 'maxFrame'>;

function tooLarge(part: string, bytes: number, limit: number): TooLargeError {
  return new TooLargeError(
    STATUS.TOO_LARGE,
    `the ${part} is ${bytes} bytes long, but the node accepts at most ${limit}`,
  );
}

/** Builds frames of at most `maxFrameBytes`; a larger request gets a frame of its own. */
export class FrameBuilder {
  readonly #writer = new FrameWriter();
  readonly #configuredBytes: number;
  #frameBytes: number;
  readonly #send: (frame: Uint8Array<ArrayBuffer>) => void;
  readonly #database: number;
  #limits: Limits | undefined;
  #lastOpcode = 0;

  /** The view passed to `send` is valid only until it returns. Keys are names in `database`. */
  constructor(settings: Settings, send: (frame: Uint8Array<ArrayBuffer>) => void) {
    this.#database = settings.database;
    this.#configuredBytes = settings.maxFrameBytes;
    this.#frameBytes = settings.maxFrameBytes;
    this.#send = send;
  }

  /**
   * Sets the node's limits. Oversized requests are rejected locally, because the node could
   * otherwise close the connection.
   */
  setLimits(limits: Limits): void {
    this.#limits = limits;
    this.#frameBytes = Math.min(this.#configuredBytes, limits.maxFrame);
  }

  /** Whether the current frame is empty. */
  get empty(): boolean {
    return this.#writer.at === 0;
  }

  /** Whether the current frame has reached the target size. */
  get full(): boolean {
    return this.#writer.at >= this.#frameBytes;
  }

  /**
   * Appends a request and returns its size in bytes. If it overflows the frame, the earlier
   * requests are sent first. Throws `InvalidArgumentError` or `TooLargeError` without appending.
   */
  append(request: Request): number {
    const { opcode } = request;
    if (isPubSub(opcode) && !isPubSub(this.#lastOpcode)) this.flush();
    if (isWatch(opcode) && !isWatch(this.#lastOpcode)) this.flush();
    if (opcode === OP_SYNC_EVICTIONS) this.flush();
    this.#lastOpcode = opcode;
    const start = this.#writer.at;
    const size = encodeRequest(this.#writer, request, this.#database);
    const error = this.#limitError(request, start, size);
    if (error !== undefined) {
      this.#writer.truncate(start);
      throw error;
    }
    if (start > 0 && start + size > this.#frameBytes) this.#sendBefore(start, size);
    return size;
  }

  #limitError(request: Request, start: number, size: number): TooLargeError | undefined {
    const limits = this.#limits;
    if (limits === undefined) return undefined;
    const keyBytes = this.#writer.view.getUint16(start + REQUEST_KEY_LENGTH_AT, true);
    if (keyBytes > limits.maxKey) return tooLarge('key', keyBytes, limits.maxKey);
    if (size <= limits.maxValue || request.value === undefined) return undefined;
    const fieldBytes = FIELD_BYTES * fieldsIn(request.flags ?? 0);
    const valueBytes = size - REQUEST_HEADER_BYTES - fieldBytes - keyBytes;
    if (valueBytes > limits.maxValue) return tooLarge('value', valueBytes, limits.maxValue);
    return size > limits.maxFrame ? tooLarge('request', size, limits.maxFrame) : undefined;
  }

  #sendBefore(start: number, size: number): void {
    const { bytes } = this.#writer;
    this.#send(bytes.subarray(0, start));
    bytes.copyWithin(0, start, start + size);
    this.#writer.truncate(size);
  }

  /** Sends the current frame. */
  flush(): void {
    if (this.empty) return;
    this.#send(this.#writer.frame());
    this.#writer.clear(KEEP_BYTES);
  }

  /** Drops the unsent requests. */
  discard(): void {
    this.#writer.clear(KEEP_BYTES);
  }
}
