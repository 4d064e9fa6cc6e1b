/** `Cache.Pipeline`. `FlowControl` limits the operations that are in progress. */

import type { ServerDuplexStream } from '@grpc/grpc-js';
import { isFromBudget } from '../../pipeline/budgetedTask.js';
import type { FailedRequest } from '../../pipeline/requestStats/recorder.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { OPCODES, type OperationResult } from '../operations/operations.js';
import type { GrpcCall } from './grpcCall.js';
import { toStatusError } from './grpcStatus.js';
import {
  kindOf,
  levelOf,
  type OneOperation,
  operationOf,
  responseOf,
} from './operationMessages.js';
import { decode, encode, type Long } from './schema.js';
import type { MessageTypes } from './serviceBuilder.js';

type PipelineRequest = OneOperation & { readonly id: Long };

export class PipelineStream {
  readonly #stream: ServerDuplexStream<Buffer, Buffer>;
  readonly #call: GrpcCall;
  readonly #types: MessageTypes;
  /** Requests that have been read and not answered. */
  #pending = 0;
  #isEnding = false;
  #error: StatusError | undefined;

  constructor(stream: ServerDuplexStream<Buffer, Buffer>, call: GrpcCall, types: MessageTypes) {
    this.#stream = stream;
    this.#call = call;
    this.#types = types;
  }

  start(): void {
    this.#call.isRecorded = true;
    this.#stream.on('data', (bytes: Buffer) => this.#receive(bytes));
    this.#stream.on('end', () => this.#end(undefined));
    this.#call.onShutdown = () => this.#end(new StatusError(STATUS.SHUTTING_DOWN));
  }

  #receive(bytes: Buffer): void {
    if (this.#isEnding) {
      this.#call.inFlight--;
      return;
    }
    this.#pending++;
    let isWaiting = true;
    const proceed = (): void => {
      isWaiting = false;
      if (this.#stream.isPaused()) this.#stream.resume();
    };
    this.#call.login((refusal) => {
      let turn: unknown;
      try {
        if (refusal !== undefined) throw refusal;
        if (this.#call.owner.host.isDraining) throw new StatusError(STATUS.SHUTTING_DOWN);
        const run = (): void => this.#run(decode(this.#types.request, bytes));
        turn = this.#call.runBudgeted('Pipeline', run);
      } catch (error) {
        this.#fail(error);
      }
      if (turn instanceof Promise) void turn.catch((error) => this.#fail(error)).then(proceed);
      else proceed();
    });
    // Later requests must not overtake this one.
    if (isWaiting) this.#stream.pause();
  }

  #fail(error: unknown): void {
    this.#call.inFlight--;
    this.#end(this.#count(error, { opcode: 0 }));
    this.#finishOne();
  }

  /** Throws `StatusError` if the request has no operation, and so no kind of response. */
  #run(request: PipelineRequest): void {
    const kind = kindOf(request);
    const { id, [kind]: message } = request;
    const respond = ([result]: OperationResult[]): void => {
      if (this.#call.isClosed) return;
      const response = { id, [kind]: responseOf(kind, result as OperationResult) };
      this.#stream.write(encode(this.#types.response, response));
      this.#finishOne();
    };
    try {
      const operation = operationOf(kind, message);
      this.#call.execute([operation], levelOf(message.consistency), false, respond);
    } catch (error) {
      if (isFromBudget(error)) throw error;
      respond([this.#count(error, { opcode: OPCODES[kind], database: message.database })]);
    }
  }

  /** Counts a request that has failed before it ran. */
  #count(error: unknown, request: FailedRequest): StatusError {
    const failure = toStatusError(error);
    this.#call.owner.host.pipeline.recordFailure('grpc', request, failure.status);
    return failure;
  }

  #finishOne(): void {
    this.#pending--;
    this.#endIfAnswered();
  }

  /** Runs no more requests. Every request that has run gets its response before the status. */
  #end(error: StatusError | undefined): void {
    if (this.#isEnding && this.#pending === 0) return;
    this.#isEnding = true;
    this.#error ??= error;
    this.#endIfAnswered();
  }

  #endIfAnswered(): void {
    if (!this.#isEnding || this.#pending > 0) return;
    if (this.#error !== undefined) this.#stream.emit('error', this.#call.failure(this.#error));
    else this.#stream.end();
  }
}
