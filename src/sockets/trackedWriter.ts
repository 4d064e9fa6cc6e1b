/**
 * Writes to a socket, and knows which of the writes are *sent*: the kernel has transmitted them.
 * The others can be lost if the process is killed. A TLS socket reports even a small write only in
 * the next turn of the event loop, and keeps all later ones in the process until then. The kernel
 * discards what it has yet to transmit as soon as the peer sends anything to a dead process.
 */
import type { Socket } from 'node:net';
import { Fifo } from '../base/fifo.js';
import { invariant } from '../base/invariant.js';
import type { Timer, Timers } from '../base/timers.js';
import { descriptorOf, writeDirectly } from './directSocket.js';
import { TcpInfo } from './tcpInfo.js';
import { encryptedBytes, tcpDescriptorOf, writtenBytes } from './transferProgress.js';

/** No event reports that the kernel has transmitted something. */
const POLL_MS = 1;

let sharedInfo: TcpInfo | undefined;

export class TrackedWriter {
  readonly socket: Socket;
  readonly #timers: Timers;
  readonly #descriptor: number;
  readonly #tcpDescriptor: number;
  readonly #info: TcpInfo;
  /** The numbers of writes that the stream has buffered, and of those that it has passed on. */
  #buffered = 0;
  #passed = 0;
  /** The number of a buffered write that the kernel has, although the stream has yet to say so. */
  #unreported = 0;
  /** These wait for the stream, and then for the kernel to have transmitted `endBytes` in all. */
  readonly #inProcess = new Fifo<{ readonly write: number; readonly done: () => void }>();
  readonly #inKernel = new Fifo<{ readonly endBytes: number; readonly done: () => void }>();
  #timer: Timer | undefined;

  constructor(socket: Socket, timers: Timers) {
    this.socket = socket;
    this.#timers = timers;
    this.#descriptor = descriptorOf(socket);
    this.#tcpDescriptor = tcpDescriptorOf(socket);
    sharedInfo ??= new TcpInfo();
    this.#info = sharedInfo;
  }

  /** The parts may be reused afterwards. */
  write(parts: readonly Uint8Array[]): void {
    const { socket } = this;
    const isIdleTls = this.#descriptor < 0 && socket.writableLength === 0;
    const before = isIdleTls ? writtenBytes(socket) : Number.POSITIVE_INFINITY;
    if (writeDirectly(socket, this.#descriptor, parts, this.#onPassed)) return;
    this.#buffered++;
    // Waiting for the report would cost each write a turn of the event loop.
    const takenBytes = writtenBytes(socket) - before;
    if (takenBytes > 0 && takenBytes === encryptedBytes(socket)) this.#unreported = this.#buffered;
  }

  /** Returns true if all writes so far are sent. Otherwise it calls back once that is so. */
  whenSent(done: () => void): boolean {
    if (this.#buffered !== Math.max(this.#passed, this.#unreported)) {
      this.#inProcess.push({ write: this.#buffered, done });
      return false;
    }
    this.#info.read(this.#tcpDescriptor);
    if (this.#info.waitingBytes === 0 && this.#inKernel.length === 0) return true;
    this.#awaitKernel(done);
    this.#pollLater();
    return false;
  }

  #awaitKernel(done: () => void): void {
    const { transmittedBytes, waitingBytes } = this.#info;
    this.#inKernel.push({ endBytes: transmittedBytes + waitingBytes, done });
  }

  readonly #onPassed = (): void => {
    this.#passed++;
    invariant(this.#passed <= this.#buffered, 'only a buffered write is reported as passed on');
    if (this.#inProcess.at(0)?.write === this.#passed) this.#release();
  };

  #release(): void {
    // The descriptor of a closed socket may belong to another.
    if (this.socket.destroyed) return;
    this.#info.read(this.#tcpDescriptor);
    const { transmittedBytes, waitingBytes } = this.#info;
    for (let first = this.#inProcess.at(0); first?.write === this.#passed; ) {
      this.#awaitKernel(first.done);
      this.#inProcess.shift();
      first = this.#inProcess.at(0);
    }
    // A callback may write again, and what it then waits for is not covered by these counters.
    for (let count = this.#inKernel.length; count > 0; count--) {
      if (waitingBytes > 0 && (this.#inKernel.at(0)?.endBytes ?? 0) > transmittedBytes) break;
      this.#inKernel.shift()?.done();
    }
    if (this.#inKernel.length > 0) this.#pollLater();
  }

  #pollLater(): void {
    this.#timer ??= this.#timers.after(POLL_MS, () => {
      this.#timer = undefined;
      this.#release();
    });
  }
}
