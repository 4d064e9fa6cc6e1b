/**
 * One call, from its HTTP/2 headers until its stream closes. `@grpc/grpc-js` limits only the size
 * of a message, so this class accounts for all that the call buffers, and times out its request.
 */

import { constants, type ServerHttp2Stream } from 'node:http2';
import { status as Code, type ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { ignore } from '../../base/ignore.js';
import { runBudgeted } from '../../pipeline/budgetedTask.js';
import type { RecordedClient } from '../../pipeline/sessions/localClient.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { Refusal } from '../../security/accessControl.js';
import { type Principal, UNAUTHENTICATED } from '../../security/principal.js';
import { inputSteps } from '../../sockets/transferProgress.js';
import { OperationSession } from '../operations/operationSession.js';
import type { Operation, OperationResult } from '../operations/operations.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import type { ProtocolHost } from '../ports/protocolServer.js';
import { grpcStatusOf, toStatusError } from './grpcStatus.js';
import { MessageFraming } from './messageFraming.js';
import { requestOfPath } from './operationMessages.js';
import { BLOCK_BYTES, RequestBacklog } from './requestBacklog.js';

/** The connection of a call. */
export interface CallOwner extends Pick<ClientConnection, 'label' | 'login'> {
  readonly host: ProtocolHost;
  /** The connection's memory is accounted to the user of its latest call. */
  principal: Principal;
  /** Whether the connection can buffer `bytes` more. */
  hasRoomFor(bytes: number): boolean;
  /** Adds to the memory of the connection, or subtracts from it. */
  charge(bytes: number): void;
}

export interface CallOptions {
  /** The service and the method. */
  readonly path: string;
  readonly token: string;
  /** The client sends a stream of messages. */
  readonly isDuplex: boolean;
  readonly maxMessageBytes: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number | undefined;
}

/** An estimate of the objects of an open call. */
const CALL_BYTES = 8 * 1024;
/** A pipeline's operations stop running while it has this much to send. */
const MAX_UNSENT_BYTES = 1024 * 1024;

/** A stream of requests that has this much unread continues in a `RequestBacklog`. */
const MAX_UNREAD_BYTES = 64 * 1024;

const OK = { code: Code.OK, details: '' };

export const CONNECTION_FULL = new StatusError(
  STATUS.BUSY,
  'the connection buffers too much data; read the responses and try again',
);

/** A session for each call, so that cancelling a call drops only its own operations. */
class CallSession extends OperationSession {
  readonly #call: GrpcCall;

  constructor(call: GrpcCall, { host }: CallOwner) {
    super(host.pipeline, host.limits, call.principal, call.client);
    this.#call = call;
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    if (this.#call.holdResults(responses.length)) super.deliver(responses, closeCode);
    else this.overflow();
    return this.isBackpressured;
  }

  override get isBackpressured(): boolean {
    return this.#call.isBackpressured;
  }

  override resumeIfWritable(): void {
    if (!this.isBackpressured) super.resumeIfWritable();
  }
}

export class GrpcCall {
  readonly owner: CallOwner;
  readonly options: CallOptions;
  /** Unique in its thread. */
  id = '';
  principal: Principal = UNAUTHENTICATED;
  /** Requests that have started, and whose responses have not been sent. */
  inFlight = 0;
  /** Its requests have been passed on, and are counted there whatever becomes of the call. */
  isRecorded = false;
  /** Cancels work outside the call's session. */
  onClose: (() => void) | undefined;
  /** Ends a stream that would otherwise stay open. */
  onShutdown: (() => void) | undefined;
  /** Set when the call has been admitted. */
  libraryCall: ServerInterceptingCallInterface | undefined;
  readonly #stream: ServerHttp2Stream;
  readonly #framing: MessageFraming;
  #receivedBytes = 0;
  #session: CallSession | undefined;
  #hasReads = false;
  #isClosed = false;
  #isAborted = false;
  #chargedBytes = 0;
  #requestBytes = 0;
  #resultBytes = 0;
  #waitingSinceMs: number | undefined;

  constructor(owner: CallOwner, stream: ServerHttp2Stream, options: CallOptions) {
    this.owner = owner;
    this.options = options;
    this.#stream = stream;
    this.#framing = new MessageFraming(options.maxMessageBytes);
    this.#charge(CALL_BYTES + options.token.length);
    this.#watchRequest();
  }

  get client(): RecordedClient {
    return { protocol: 'grpc', label: this.owner.label };
  }

  get isClosed(): boolean {
    return this.#isClosed || this.#isAborted || this.#stream.closed;
  }

  /** The memory of the request messages that have not been answered. */
  get requestBytes(): number {
    return this.#requestBytes;
  }

  get isBackpressured(): boolean {
    if (!this.options.isDuplex) return false;
    return this.#resultBytes + this.#stream.writableLength > MAX_UNSENT_BYTES;
  }

  #charge(bytes: number): void {
    if (this.#isClosed) return;
    this.#chargedBytes += bytes;
    this.owner.charge(bytes);
  }

  /** Wraps `push`, because a paused stream buffers chunks without emitting them. */
  #watchRequest(): void {
    const stream = this.#stream;
    const { push } = stream;
    stream.push = (chunk: Buffer | null): boolean => {
      if (chunk === null) return push.call(stream, null);
      const isFirst = this.#requestBytes === 0;
      if (!this.#receive(chunk)) return true;
      // A chunk of one byte can be a view that keeps 64 KiB of the socket's input alive.
      return push.call(stream, isFirst ? chunk : new Uint8Array(chunk));
    };
    if (this.options.isDuplex) this.#deferUnread();
    if (stream.readableLength === 0) return;
    const early = stream.read() as Buffer;
    if (this.#receive(early)) stream.unshift(early);
  }

  /** Wraps `push` again, and `_read`, which would let the client send more during a backlog. */
  #deferUnread(): void {
    const stream = this.#stream;
    const { push, _read: read } = stream;
    const backlog = new RequestBacklog();
    let hasEnded = false;
    stream.push = (chunk: Buffer | null): boolean => {
      const { memoryBytes } = backlog;
      if (memoryBytes === 0 && (chunk === null || stream.readableLength < MAX_UNREAD_BYTES))
        return push.call(stream, chunk);
      if (chunk === null) hasEnded = true;
      else if (!this.isClosed) {
        backlog.add(chunk);
        this.#charge(backlog.memoryBytes - memoryBytes);
        if (!this.owner.hasRoomFor(0)) this.abort(CONNECTION_FULL);
      }
      return false;
    };
    stream._read = (size): void => {
      for (let block = backlog.take(); block !== undefined; block = backlog.take()) {
        this.#charge(-BLOCK_BYTES);
        push.call(stream, block);
        // An ended call drops its blocks, and a stream reads again only after it has got one.
        if (!this.isClosed && !stream.writableEnded) return;
      }
      if (hasEnded) push.call(stream, null);
      else read.call(stream, size);
    };
  }

  #receive(chunk: Buffer): boolean {
    if (this.isClosed || this.#stream.writableEnded) return false;
    try {
      const messages = this.#framing.completeBytes.length;
      const bytes = this.#framing.push(chunk);
      if (!this.owner.hasRoomFor(bytes)) throw CONNECTION_FULL;
      this.#requestBytes += bytes;
      this.#charge(bytes);
      const steps = inputSteps(this.#receivedBytes);
      this.#receivedBytes += chunk.length;
      const isMoving = this.#framing.isInsideMessage && inputSteps(this.#receivedBytes) !== steps;
      if (isMoving || this.#framing.completeBytes.length > messages)
        this.#waitingSinceMs = undefined;
      return true;
    } catch (error) {
      this.abort(toStatusError(error));
      return false;
    }
  }

  /** Ends a call whose request has made no progress for the frame timeout. */
  checkTimeout(nowMs: number): void {
    const stream = this.#stream;
    // Node keeps a stream that the client has reset until all its data has been read.
    if (stream.closed) stream.resume();
    const isReading = this.#framing.isInsideMessage && !stream.isPaused();
    const expectsMore = !this.options.isDuplex || isReading || stream.writableFinished;
    if (!expectsMore || stream.state.remoteClose === 1) {
      this.#waitingSinceMs = undefined;
      return;
    }
    this.#waitingSinceMs ??= nowMs;
    if (nowMs - this.#waitingSinceMs >= this.owner.host.limits.frameTimeoutMs)
      this.abort(new StatusError(STATUS.TIMEOUT, 'the request was not completed in time'));
  }

  /**
   * Sets `principal`, and calls back with the reason if the call may not continue. A stream does so
   * for each message, because credentials can expire or be revoked.
   */
  login(callback: (error: StatusError | undefined) => void): void {
    const finish = (result: Principal | Refusal): void => {
      if (this.isClosed) return;
      if (!(result instanceof Refusal)) {
        this.principal = result;
        this.owner.principal = result;
      }
      callback(result instanceof Refusal ? new StatusError(STATUS[result.status]) : undefined);
    };
    const result = this.owner.login(this.options.token);
    if (result instanceof Promise) void result.then(finish);
    else finish(result);
  }

  /** Decodes and starts a request, unless the call is closed first. See `runBudgeted`. */
  runBudgeted<T>(action: string, task: () => T): T | undefined | Promise<T | undefined> {
    const { owner, principal } = this;
    const context = { pipeline: owner.host.pipeline, principal, source: owner, action };
    return runBudgeted(context, () => (this.isClosed ? undefined : task()));
  }

  /** The time until the deadline, if there is one. */
  remainingMs(): number | undefined {
    const { deadlineMs } = this.options;
    return deadlineMs === undefined ? undefined : deadlineMs - this.owner.host.clock.monotonicMs();
  }

  /** Runs operations of one kind. `done` is not called if the call is cancelled first. */
  execute(
    operations: readonly Operation[],
    level: number,
    isStrong: boolean,
    done: (results: OperationResult[]) => void,
  ): void {
    if (this.isClosed) return;
    if (!this.#session?.isOpen) this.#session = new CallSession(this, this.owner);
    this.#session.principal = this.principal;
    this.#hasReads ||= operations[0]?.kind === 'get';
    this.#session.execute(operations, { level, isStrong, deadlineMs: this.remainingMs() }, done);
    this.isRecorded = true;
  }

  /** Accounts for responses of the pipeline. Returns false if there is no room for their values. */
  holdResults(responseBytes: number): boolean {
    const { isDuplex, maxMessageBytes } = this.options;
    // A batch keeps no more values than fit in a message.
    const room = isDuplex ? responseBytes : maxMessageBytes - this.#resultBytes;
    const bytes = Math.min(responseBytes, room);
    if (this.#hasReads && !this.owner.hasRoomFor(bytes)) return false;
    this.#resultBytes += bytes;
    this.#charge(bytes);
    return true;
  }

  /** Accounts for a response message, in place of the results that it was made from. */
  onSending(bytes: number): void {
    this.#charge(bytes - this.#resultBytes);
    this.#resultBytes = 0;
  }

  /** Ends a unary call. The library would wait for the message to be written first. */
  sendResponse(message: Buffer): void {
    this.onSending(message.length);
    // The memory of a unary response is released when its stream closes.
    this.libraryCall?.sendMessage(message, ignore);
    this.libraryCall?.sendStatus(OK);
  }

  /** Releases a response of a stream that has been sent, and the oldest request. */
  onSent(bytes: number): void {
    const requestBytes = this.#framing.completeBytes.shift() ?? 0;
    this.#requestBytes -= requestBytes;
    this.#charge(-bytes - requestBytes);
    this.#session?.resumeIfWritable();
  }

  /** The status with which to end the call. Counts it if it has not run. */
  failure(error: StatusError): ReturnType<typeof grpcStatusOf> {
    const request = this.isRecorded ? undefined : requestOfPath(this.options.path);
    if (request !== undefined)
      this.owner.host.pipeline.recordFailure('grpc', request, error.status);
    this.isRecorded = true;
    return grpcStatusOf(error);
  }

  /** Ends the call at once, without reading the rest of its request. */
  abort(error: StatusError): void {
    const stream = this.#stream;
    if (this.isClosed || stream.destroyed) return;
    if (stream.headersSent) {
      // Trailers would wait behind the responses that the client does not read.
      stream.close(stream.writableFinished ? 0 : constants.NGHTTP2_ENHANCE_YOUR_CALM);
    } else {
      // A client may retry after `BUSY`, which must not repeat the writes of a pipeline.
      const hasStarted = this.inFlight > 0 && error.status === STATUS.BUSY;
      const cause = hasStarted ? new StatusError(STATUS.OUTCOME_UNKNOWN, error.message) : error;
      const { code, details, metadata } = this.failure(cause);
      metadata.set('grpc-accept-encoding', 'identity');
      const headers = {
        ':status': 200,
        'content-type': 'application/grpc+proto',
        'grpc-status': code,
        'grpc-message': encodeURI(details),
        ...metadata.toHttp2Headers(),
      };
      // The library must know that its call has ended, or it would respond again.
      if (this.libraryCall === undefined) stream.respond(headers, { endStream: true });
      else this.libraryCall.sendStatus({ code, details, metadata });
      // On Node 26, a reset in the same tick replaces the headers.
      this.#isAborted = true;
      this.owner.host.timers.soon(() => stream.close());
    }
    stream.resume();
    this.#session?.close();
  }

  /** Called when the stream has closed. Operations that have not started are dropped. */
  close(): void {
    this.#charge(-this.#chargedBytes);
    this.#isClosed = true;
    this.#session?.close();
    this.onClose?.();
  }
}
