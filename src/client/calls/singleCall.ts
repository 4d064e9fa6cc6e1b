import type { Key } from '../../protocol/apiTypes.js';
import { copyBytes } from '../../protocol/bytes.js';
import { isRead } from '../../protocol/commands.js';
import type { OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { ENCODING_RAW, OP_CALL, OP_SCAN, OP_TXN } from '../../protocol/wire.js';
import { type Call, type CallPolicy, countFailure, keysOf, type RequestSink } from './call.js';

/**
 * Converts a response to a command's result, or throws the error for its status. A call also passes
 * its request, whose key the caller can no longer modify.
 */
export type ReadResult<T> = (response: ResponseReader, request?: Request) => T;

function copyIfBytes(data: string | Uint8Array): string | Uint8Array {
  return typeof data === 'string' ? data : copyBytes(data);
}

/** Replaces the caller's buffers in `request` with copies. */
export function copyArguments(request: Request): void {
  if (request.key !== undefined) request.key = copyIfBytes(request.key);
  const { opcode, encoding, value } = request;
  // Other values are strings, or were encoded for this call.
  if (encoding === ENCODING_RAW && value !== undefined && opcode !== OP_CALL && opcode !== OP_TXN)
    request.value = copyIfBytes(value);
}

/** A call that consists of one request. */
export class SingleCall<T> implements Call {
  readonly deadlineMs: number;
  readonly timeoutMs: number;
  readonly queuedBytes: number;
  done = false;
  sent = false;
  readonly policy: CallPolicy;
  #request: Request | undefined;
  /** Whether the caller's buffers have been copied. */
  #copied = false;
  readonly #read: ReadResult<T>;
  readonly #resolve: (result: T) => void;
  readonly #reject: (error: unknown) => void;

  constructor(
    request: Request,
    read: ReadResult<T>,
    deadlineMs: number,
    timeoutMs: number,
    policy: CallPolicy,
    resolve: (result: T) => void,
    reject: (error: unknown) => void,
  ) {
    this.#request = request;
    this.queuedBytes = (request.key?.length ?? 0) + (request.value?.length ?? 0);
    this.#read = read;
    this.deadlineMs = deadlineMs;
    this.timeoutMs = timeoutMs;
    this.policy = policy;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /** The request, or undefined once the call has failed. */
  get request(): Request | undefined {
    return this.#request;
  }

  get readOnly(): boolean {
    return this.#request === undefined || isRead(this.#request.opcode);
  }

  get failFast(): boolean {
    return this.policy.failFast === true;
  }

  copyArguments(): void {
    const request = this.#request;
    if (this.#copied || request === undefined) return;
    this.#copied = true;
    copyArguments(request);
  }

  keys(): readonly Key[] | undefined {
    const request = this.#request;
    if (request === undefined) return [];
    return request.opcode === OP_SCAN ? undefined : keysOf(request);
  }

  requests(): readonly Request[] {
    return this.#request === undefined ? [] : [this.#request];
  }

  writeTo(outlet: RequestSink): boolean {
    const request = this.#request;
    if (request === undefined) return true;
    if (!outlet.hasCapacity()) return false;
    request.level = this.policy.level;
    outlet.put(this, 0, request);
    this.sent = true;
    // The request may have to be resent.
    this.copyArguments();
    return true;
  }

  settle(_place: number, response: ResponseReader): void {
    this.done = true;
    try {
      this.#resolve(this.#read(response, this.#request));
    } catch (error) {
      countFailure(this.policy, error);
      this.#reject(error);
    }
  }

  fail(error: OrlopError): void {
    if (this.done) return;
    this.done = true;
    this.#request = undefined;
    countFailure(this.policy, error);
    this.#reject(error);
  }

  requeue(_place: number, executed: boolean): boolean {
    if (this.done || (executed && !this.policy.idempotent)) return false;
    this.sent = executed;
    return true;
  }
}

/** Submits one request, which fails unless it has a response `timeoutMs` after `nowMs`. */
export function submitRequest<T>(
  target: { submit(call: Call, nowMs: number): void },
  request: Request,
  read: ReadResult<T>,
  policy: CallPolicy,
  nowMs: number,
  timeoutMs: number,
): Promise<T> {
  const deadlineMs = nowMs + timeoutMs;
  return new Promise((resolve, reject) => {
    const call = new SingleCall(request, read, deadlineMs, timeoutMs, policy, resolve, reject);
    target.submit(call, nowMs);
  });
}
