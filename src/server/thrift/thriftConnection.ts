/**
 * The flow control of one Thrift connection. Pipelined calls run concurrently, and their replies
 * are sent in order. A call stays in flight until the socket has taken its reply, so a client that
 * does not read reaches the limit of calls in flight, and then its socket is no longer read.
 */
import type { Socket } from 'node:net';
import { coalesce, microtasks } from '../../base/coalesce.js';
import { inputSteps, unwrittenBytes } from '../../sockets/transferProgress.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import type { ProtocolConnection } from '../ports/connectionSet.js';
import type { ProtocolHost } from '../ports/protocolServer.js';
import { CallHandler, MAX_UNAUTHENTICATED_FRAME_BYTES } from './callHandler.js';
import { FrameSplitter } from './frameSplitter.js';
import { MessageReader } from './messageReader.js';
import { ThriftSession } from './thriftSession.js';

export const MAX_CALLS_IN_FLIGHT = 32;
/** No further call starts while those in flight have frames of this total size. */
const MAX_REQUEST_BYTES_IN_FLIGHT = 1024 * 1024;
/** How often `check` must be called within the frame timeout. */
export const CHECKS_PER_TIMEOUT = 4;

interface Message {
  readonly reader: MessageReader;
  readonly bytes: number;
  readonly isOversized: boolean;
}

interface CallInFlight {
  readonly requestBytes: number;
  reply: Buffer | undefined;
}

export class ThriftConnection implements ProtocolConnection {
  readonly #host: ProtocolHost;
  readonly #socket: Socket;
  readonly #session: ThriftSession;
  readonly #handler: CallHandler;
  readonly #splitter = new FrameSplitter();
  readonly #calls: CallInFlight[] = [];
  /** A login that waits for the calls before it, which must run as the previous user. */
  #waitingLogin: Message | undefined;
  #isVerifying = false;
  #isClosing = false;
  /** The replies of one tick share one write. */
  readonly #scheduleFlush = coalesce(microtasks, () => this.#flush());
  #requestBytes = 0;
  #replyBytes = 0;
  /** The checks since the last whole frame, and since the socket last took all of its output. */
  #inputChecks = 0;
  #outputChecks = 0;
  /** At the last check. */
  #inputSteps = 0;
  #unwrittenBytes = 0;

  constructor(host: ProtocolHost, connection: ClientConnection) {
    const { socket } = connection;
    this.#host = host;
    this.#socket = socket;
    this.#session = new ThriftSession(host, connection, this);
    this.#handler = new CallHandler(host, connection, this.#session);
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('drain', () => this.#onDrain());
    socket.on('close', () => this.#session.close());
    socket.resume();
  }

  get isIdle(): boolean {
    return this.#calls.length === 0 && this.#socket.writableLength === 0;
  }

  get memoryBytes(): number {
    const inputBytes = this.#splitter.memoryBytes + (this.#waitingLogin?.bytes ?? 0);
    return inputBytes + this.#requestBytes + this.#replyBytes + this.#socket.writableLength;
  }

  /** Starts no more calls, and ends the connection after the replies to those in flight. */
  close(): void {
    this.#isClosing = true;
    this.#scheduleFlush();
  }

  /** Destroys a connection whose frame, reply or close has made no progress for a whole timeout. */
  check(): void {
    const socket = this.#socket;
    const awaitsInput = this.#splitter.hasInput && this.#canStartCall();
    const awaitsClose = socket.writableEnded && socket.writableLength === 0;
    const steps = inputSteps(socket.bytesRead);
    const unwritten = unwrittenBytes(socket);
    if (awaitsInput && steps !== this.#inputSteps) this.#inputChecks = 0;
    if (unwritten !== this.#unwrittenBytes) this.#outputChecks = 0;
    this.#inputSteps = steps;
    this.#unwrittenBytes = unwritten;
    this.#inputChecks = awaitsInput || awaitsClose ? this.#inputChecks + 1 : 0;
    this.#outputChecks = socket.writableLength > 0 ? this.#outputChecks + 1 : 0;
    if (Math.max(this.#inputChecks, this.#outputChecks) > CHECKS_PER_TIMEOUT) socket.destroy();
  }

  #canStartCall(): boolean {
    if (this.#isClosing || this.#isVerifying || this.#socket.destroyed) return false;
    if (this.#waitingLogin !== undefined) return this.#calls.length === 0;
    return (
      this.#calls.length < MAX_CALLS_IN_FLIGHT && this.#requestBytes < MAX_REQUEST_BYTES_IN_FLIGHT
    );
  }

  #onData(chunk: Buffer): void {
    // Input is still read, because closing a socket with unread input discards its output.
    if (this.#isClosing) return;
    this.#splitter.push(chunk);
    this.#startCalls();
    if (this.#splitter.hasInput) this.#session.memory?.onBuffered(chunk.length);
  }

  #onDrain(): void {
    this.#outputChecks = 0;
    this.#flush();
    this.#session.resumeIfWritable();
  }

  #startCalls(): void {
    while (this.#canStartCall()) {
      const message = this.#waitingLogin ?? this.#nextMessage();
      if (message === undefined) break;
      const mustWait = message.reader.header.name === 'login' && this.#calls.length > 0;
      this.#waitingLogin = mustWait ? message : undefined;
      if (!mustWait) this.#start(message);
    }
    const isFull = this.#splitter.hasInput && !this.#canStartCall() && !this.#isClosing;
    if (isFull) this.#socket.pause();
    else if (this.#socket.isPaused()) this.#socket.resume();
  }

  #nextMessage(): Message | undefined {
    try {
      const size = this.#splitter.nextSize();
      if (size === undefined) return undefined;
      const isSmall = size <= MAX_UNAUTHENTICATED_FRAME_BYTES;
      const maxBytes =
        isSmall || this.#handler.allowsLargeFrames()
          ? this.#host.limits.maxFrameBytes
          : MAX_UNAUTHENTICATED_FRAME_BYTES;
      const frame = this.#splitter.take(size, maxBytes);
      if (frame === undefined) return undefined;
      this.#inputChecks = 0;
      const { bytes, isOversized } = frame;
      return { reader: new MessageReader(bytes), bytes: bytes.length, isOversized };
    } catch {
      // Without the header of a call, there is nothing to reply to.
      this.close();
      return undefined;
    }
  }

  #start({ reader, bytes, isOversized }: Message): void {
    this.#session.calls++;
    const call: CallInFlight = { requestBytes: bytes, reply: undefined };
    this.#calls.push(call);
    this.#requestBytes += bytes;
    const reply = (frame: Buffer, isLast = false): void => {
      call.reply = frame;
      this.#replyBytes += frame.length;
      this.#isClosing ||= isLast;
      this.#scheduleFlush();
    };
    const verification = this.#handler.handle({ reader, isOversized, reply });
    if (verification === undefined) return;
    this.#isVerifying = true;
    void verification.then(() => {
      this.#isVerifying = false;
      this.#startCallsSoon();
    });
  }

  /** Refused calls finish at once, so without yielding a backlog of them would hold the thread. */
  #startCallsSoon(): void {
    if (this.#splitter.hasInput || this.#waitingLogin !== undefined)
      this.#host.timers.soon(() => this.#startCalls());
  }

  #flush(): void {
    const socket = this.#socket;
    if (!socket.writable) return;
    if (socket.writableLength === 0) this.#outputChecks = 0;
    const hasSeveral = this.#calls[1]?.reply !== undefined;
    if (hasSeveral) socket.cork();
    while (!socket.writableNeedDrain) {
      const call = this.#calls[0];
      if (call?.reply === undefined) break;
      this.#calls.shift();
      this.#requestBytes -= call.requestBytes;
      this.#replyBytes -= call.reply.length;
      if (!socket.write(call.reply)) this.#session.memory?.onBuffered(call.reply.length);
    }
    if (hasSeveral) socket.uncork();
    if (this.#isClosing && this.#calls.length === 0) socket.end();
    this.#startCallsSoon();
  }
}
