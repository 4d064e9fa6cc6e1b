/**
 * Reads a request body: buffers or streams it if a handler wants it, and discards it otherwise.
 *
 * The body is always consumed before the reply ends (a lingering close, as in nginx). If a
 * server replies and closes while the client is still sending, the TCP reset makes the client's
 * kernel drop the reply, and a rejection looks like a broken connection. After `LINGER_BYTES` of
 * unwanted body the reply ends regardless.
 */

import { FrameWriter } from '../../protocol/frameWriter.js';

/** Maximum bytes discarded before ending the reply to a client that is still sending. */
const LINGER_BYTES = 64 * 1024 * 1024;

const EMPTY = new Uint8Array(0);

export class RequestBody {
  #pending: boolean;
  #collector: ((body: Uint8Array | undefined) => void) | undefined;
  #limitBytes = 0;
  /** Most bodies are one chunk. Further ones are copied, because each may be a single byte. */
  #first: Uint8Array = EMPTY;
  #joined: FrameWriter | undefined;
  #bytes = 0;
  #onRead: (() => void) | undefined;
  #sink: ((chunk: Uint8Array, isLast: boolean) => void) | undefined;
  /** `expected` is whether the headers announce a body. */
  constructor(expected: boolean) {
    this.#pending = expected;
  }

  get memoryBytes(): number {
    return this.#joined?.bytes.length ?? this.#first.length;
  }

  /** Calls `done` with the complete body, or with undefined as soon as it exceeds `limitBytes`. */
  collect(limitBytes: number, done: (body: Uint8Array | undefined) => void): void {
    this.#collector = done;
    this.#limitBytes = limitBytes;
    if (!this.#pending) this.#complete(EMPTY);
  }

  /** Passes each chunk to `sink` as it arrives, until the request is replied to. */
  receive(sink: (chunk: Uint8Array, isLast: boolean) => void): void {
    this.#sink = sink;
    if (!this.#pending) sink(EMPTY, true);
  }

  /** Calls back once the body is consumed; synchronously if it already is. */
  whenRead(callback: () => void): void {
    // The remainder is discarded, and only it counts toward `LINGER_BYTES`.
    if (this.#sink !== undefined) this.#bytes = 0;
    this.#sink = undefined;
    if (this.#pending) this.#onRead = callback;
    else callback();
  }

  /** The last chunk is empty. */
  push(chunk: Uint8Array, isLast: boolean): void {
    if (!this.#pending) return;
    if (this.#sink !== undefined) {
      if (isLast) this.#pending = false;
      this.#sink(chunk, isLast);
      return;
    }
    this.#bytes += chunk.length;
    if (this.#collector !== undefined) this.#buffer(chunk, isLast);
    if (!isLast && this.#bytes <= LINGER_BYTES + this.#limitBytes) return;
    this.#pending = false;
    this.#onRead?.();
    this.#onRead = undefined;
  }

  #buffer(chunk: Uint8Array, isLast: boolean): void {
    if (this.#bytes > this.#limitBytes) {
      this.#complete(undefined);
      return;
    }
    if (this.#bytes === chunk.length) this.#first = chunk;
    else if (chunk.length > 0) this.#join(chunk);
    if (!isLast) return;
    const joined = this.#joined;
    this.#complete(joined ? Buffer.from(joined.bytes.buffer, 0, joined.at) : this.#first);
  }

  #join(chunk: Uint8Array): void {
    this.#joined ??= new FrameWriter(this.#bytes);
    this.#joined.data(this.#first);
    this.#joined.data(chunk);
    this.#first = EMPTY;
  }

  #complete(body: Uint8Array | undefined): void {
    const collector = this.#collector;
    this.#collector = undefined;
    this.#first = EMPTY;
    this.#joined = undefined;
    collector?.(body);
  }
}
