import type { ResponseReader } from '../protocol/answerReader.js';
import { copyBytes } from '../protocol/bytes.js';
import type { OrlopError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { ENCODING_RAW } from '../protocol/wire.js';
import type { Call, Outlet, Passage } from './call.js';

/** Reads the result of a verb from its answer, or throws the error that the answer stands for. */
export type ReadResult<T> = (response: ResponseReader) => T;

function owned(data: string | Uint8Array): string | Uint8Array {
  return typeof data === 'string' ? data : copyBytes(data);
}

/** One request and the promise of its result. */
export class SingleCall<T> implements Call {
  readonly deadlineMs: number;
  readonly timeoutMs: number;
  readonly waitingBytes: number;
  done = false;
  sent = false;
  readonly passage: Passage;
  #request: Request | undefined;
  /** The request is a copy of what the program passed. */
  #kept = false;
  readonly #read: ReadResult<T>;
  readonly #resolve: (result: T) => void;
  readonly #reject: (error: unknown) => void;

  constructor(
    request: Request,
    read: ReadResult<T>,
    deadlineMs: number,
    timeoutMs: number,
    passage: Passage,
    resolve: (result: T) => void,
    reject: (error: unknown) => void,
  ) {
    this.#request = request;
    this.waitingBytes = (request.key?.length ?? 0) + (request.value?.length ?? 0);
    this.#read = read;
    this.deadlineMs = deadlineMs;
    this.timeoutMs = timeoutMs;
    this.passage = passage;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /** The request, until the call has failed. */
  get request(): Request | undefined {
    return this.#request;
  }

  keep(): void {
    const request = this.#request;
    if (this.#kept || request === undefined) return;
    this.#kept = true;
    if (request.key !== undefined) request.key = owned(request.key);
    // Other values were encoded for this call.
    if (request.encoding === ENCODING_RAW && request.value !== undefined) {
      request.value = owned(request.value);
    }
  }

  feed(outlet: Outlet): boolean {
    const request = this.#request;
    if (request === undefined) return true;
    if (!outlet.hasRoom()) return false;
    request.level = this.passage.level;
    outlet.put(this, 0, request);
    this.sent = true;
    // It may have to be sent again.
    this.keep();
    return true;
  }

  settle(_place: number, response: ResponseReader): void {
    this.done = true;
    try {
      this.#resolve(this.#read(response));
    } catch (error) {
      this.#reject(error);
    }
  }

  fail(error: OrlopError): void {
    if (this.done) return;
    this.done = true;
    this.#request = undefined;
    this.#reject(error);
  }

  recall(_place: number, executed: boolean): boolean {
    if (this.done || (executed && !this.passage.again)) return false;
    this.sent = executed;
    return true;
  }
}
