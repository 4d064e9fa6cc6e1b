/**
 * Adapts a uWebSockets.js WebSocket to `Socket`, and bounds the memory that it keeps.
 *
 * uWebSockets.js empties a socket's two buffers without freeing them, so each stays as large as its
 * largest content until the socket closes. That is fast, and a thread's sockets share a budget
 * for it. Beyond that, the pages of a received message are returned to the kernel, and a message is
 * sent in small fragments. In any case the output of a slow reader waits here.
 */
import { Fifo } from '../../../base/fifo.js';
import { MIN_FRAGMENT_BYTES } from '../../../sockets/frameFastPath.js';
import type { Connection } from '../../websocket/connection.js';
import { BUFFERED, DROPPED, SENT, type Socket } from '../../websocket/socket.js';
import type { UwsSocket } from './binding.js';
import type { HiddenInput } from './hiddenInput.js';

/** The memory of a waiting message besides its bytes. */
const WAITING_OVERHEAD_BYTES = 192;

/** Shared by the sockets of a thread. */
export interface SocketBuffers {
  /** The part of the budget that no socket has taken. */
  spareBytes: number;
  /** Messages are dropped while a socket has more output than this. */
  readonly maxBufferedBytes: number;
  /** Returns the pages of bytes that are no longer needed to the kernel. */
  readonly discard: (bytes: Uint8Array) => void;
}

export class NativeSocket implements Socket {
  /** Undefined if the connection was rejected, or has closed. */
  connection: Connection | undefined;
  readonly #socket: UwsSocket;
  readonly #buffers: SocketBuffers;
  readonly #input: HiddenInput | undefined;
  /** The sizes that the buffers in uWebSockets.js may keep. */
  #inputBytes = MIN_FRAGMENT_BYTES;
  #outputBytes = MIN_FRAGMENT_BYTES;
  /** Defined from a send that was not complete until all output has been sent. */
  #waiting: Fifo<Uint8Array> | undefined;
  #waitingBytes = 0;
  /** The part of the first waiting message that has been sent as fragments. */
  #sentBytes = 0;
  #isDraining = false;

  constructor(socket: UwsSocket, buffers: SocketBuffers, input?: HiddenInput) {
    this.#socket = socket;
    this.#input = input;
    this.#buffers = buffers;
  }

  /** `message` is a view of the buffer in uWebSockets.js, which has no further use for it. */
  receive(message: Uint8Array, isBinary: boolean): void {
    this.#input?.onMessage(message.length);
    if (isBinary) this.connection?.receive(message);
    else this.connection?.receiveText();
    // A socket that has closed meanwhile has freed the buffer.
    if (message.length <= this.#inputBytes || this.connection === undefined) return;
    if (this.#tryTake(message.length - this.#inputBytes)) this.#inputBytes = message.length;
    else this.#buffers.discard(message);
  }

  onControlFrame(payloadBytes: number): void {
    this.#input?.onControlFrame(payloadBytes);
  }

  getUnfinishedBytes(): number {
    return this.#input?.bytes ?? 0;
  }

  /** Peers are few and always busy, so idle clients must not slow them down. */
  #tryTake(bytes: number): boolean {
    if (bytes > this.#buffers.spareBytes && this.connection?.isPeer !== true) return false;
    this.#buffers.spareBytes -= bytes;
    return true;
  }

  send(bytes: Uint8Array): number {
    if (this.#waiting === undefined) {
      if (this.#maySendWhole(bytes)) {
        const result = this.#socket.send(bytes, true);
        if (result === BUFFERED) this.#waiting = new Fifo();
        return result;
      }
      const hasEnded = this.#sendFragments(bytes);
      if (this.#socket.getBufferedAmount() === 0) return SENT;
      this.#waiting = new Fifo();
      if (hasEnded) return BUFFERED;
    } else if (this.getBufferedAmount() > this.#buffers.maxBufferedBytes) return DROPPED;
    this.#waiting.push(new Uint8Array(bytes));
    this.#waitingBytes += bytes.length + WAITING_OVERHEAD_BYTES;
    return BUFFERED;
  }

  #maySendWhole({ length }: Uint8Array): boolean {
    // uWebSockets.js never completes a partial write of 16 KiB or more that its drain event made.
    if (this.#isDraining) return length <= MIN_FRAGMENT_BYTES;
    if (length <= this.#outputBytes) return true;
    if (!this.#tryTake(length - this.#outputBytes)) return false;
    this.#outputBytes = length;
    return true;
  }

  /** Continues a message while the kernel takes its fragments. Returns whether it has ended. */
  #sendFragments(message: Uint8Array): boolean {
    const socket = this.#socket;
    while (socket.getBufferedAmount() === 0) {
      const at = this.#sentBytes;
      const fragment = message.subarray(at, at + MIN_FRAGMENT_BYTES);
      if (at + fragment.length === message.length) {
        this.#sendRest(message);
        return true;
      }
      if (at === 0) socket.sendFirstFragment(fragment, true);
      else socket.sendFragment(fragment);
      this.#sentBytes += fragment.length;
    }
    return false;
  }

  #sendRest(message: Uint8Array): void {
    if (this.#sentBytes === 0) this.#socket.send(message, true);
    else this.#socket.sendLastFragment(message.subarray(this.#sentBytes));
    this.#sentBytes = 0;
  }

  /** Called when the buffer in uWebSockets.js has shrunk. */
  onDrain(): void {
    while (this.#waiting !== undefined && this.#socket.getBufferedAmount() === 0) {
      const message = this.#waiting.peek();
      if (message === undefined) this.#waiting = undefined;
      else if (this.#sendFragments(message)) {
        this.#waiting.shift();
        this.#waitingBytes -= message.length + WAITING_OVERHEAD_BYTES;
      }
    }
    this.#isDraining = true;
    this.connection?.onDrain();
    this.#isDraining = false;
  }

  getBufferedAmount(): number {
    return this.#socket.getBufferedAmount() + this.#waitingBytes - this.#sentBytes;
  }

  ping(payload?: Uint8Array): void {
    // uWebSockets.js takes an argument that is undefined for an invalid one.
    if (payload === undefined) this.#socket.ping();
    else this.#socket.ping(payload);
  }

  end(code: number, reason: string): void {
    for (const message of this.#waiting?.takeAll() ?? []) this.#sendRest(message);
    this.#socket.end(code, reason);
  }

  close(): void {
    this.#socket.close();
  }

  /** Must be called exactly once, when the socket has closed. */
  onClose(): void {
    const { connection } = this;
    this.connection = this.#waiting = undefined;
    this.#buffers.spareBytes += this.#inputBytes + this.#outputBytes - 2 * MIN_FRAGMENT_BYTES;
    connection?.onClose();
  }
}
