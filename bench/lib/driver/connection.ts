/**
 * A load generator socket with minimal overhead. At depth 1 the driver makes two system calls per
 * request, so any extra work shows in the results.
 *
 * All sockets read into one shared buffer. Requests are written directly to the file descriptor,
 * falling back to the stream when the kernel buffer is full. Bypassing the stream is safe because a
 * batch is sent only after all responses to the previous one, when the stream's queue is empty.
 */
import { writeSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { codeOf } from '../../../src/base/errors.js';
import { descriptorOf } from '../../../src/sockets/directSocket.js';
import { checkValue } from '../workload.js';
import type { Protocol } from './protocol.js';

/** Size of the shared read buffer. Callbacks must not retain the buffer. */
const READ_BYTES = 256 * 1024;
const shared = Buffer.allocUnsafeSlow(READ_BYTES);
/** Space for a partial response plus the next read. */
const CARRY_BYTES = 2 * READ_BYTES;
/** Every Nth value is verified byte for byte. N is prime, to cover every position in a batch. */
const CHECK_EVERY = 61;

/** Handles the first `length` bytes of `bytes`. */
export type Receiver = (connection: Connection, bytes: Uint8Array, length: number) => void;

/** A socket to the server and its position in the request pool. */
export class Connection {
  /** The next pool unit to send, and the end of this connection's range. */
  unit = 0;
  unitEnd = 0;
  /** Index in the request sequence of the current batch's first request. */
  entry = 0;
  /** Responses expected for the batch in flight, and received so far. */
  expected = 0;
  received = 0;
  sentMs = 0;
  /** Remaining bytes of the current WebSocket message. */
  messageRemaining = 0;
  hits = 0;
  stored = 0;
  /** Key numbers of the current request sequence. */
  keys: Uint32Array = new Uint32Array(0);

  readonly port: number;
  readonly #socket: Socket;
  #descriptor = -1;
  #receive: Receiver = () => undefined;
  #fail: (error: Error) => void = () => undefined;
  #carry: Buffer | undefined;
  #carried = 0;
  #unchecked = 0;

  private constructor(port: number, tls: boolean) {
    this.port = port;
    const callback = (length: number): boolean => {
      try {
        this.#receive(this, shared, length);
      } catch (error) {
        this.#fail(error as Error);
      }
      return true;
    };
    const onread = { buffer: shared, callback };
    const options = { host: '127.0.0.1', port, onread, rejectUnauthorized: false };
    this.#socket = (tls ? connectTls(options) : connect(options)).setNoDelay();
    this.#socket.on('error', (error) => this.#fail(error));
    this.#socket.on('close', () => this.#fail(new Error('the server closed a connection')));
  }

  /** Connects to `port` on localhost. */
  static open(port: number, tls = false): Promise<Connection> {
    const connection = new Connection(port, tls);
    return new Promise((resolve, reject) => {
      connection.#fail = reject;
      connection.#socket.once(tls ? 'secureConnect' : 'connect', () => {
        connection.#descriptor = descriptorOf(connection.#socket);
        resolve(connection);
      });
    });
  }

  /** Routes incoming bytes to `receive`, and its exceptions and socket errors to `fail`. */
  attach(receive: Receiver, fail: (error: Error) => void): void {
    this.#receive = receive;
    this.#fail = fail;
  }

  /** Sends `request` and collects the response until `isComplete` accepts it. */
  exchange(request: Uint8Array, isComplete: (got: Buffer) => boolean): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      let got = Buffer.alloc(0);
      const receive: Receiver = (_, bytes, length) => {
        got = Buffer.concat([got, bytes.subarray(0, length)]);
        if (isComplete(got)) resolve(got);
      };
      this.attach(receive, reject);
      this.#socket.write(request);
    });
  }

  /** Sends bytes from..to-1, which must not change until the responses arrive. */
  send(bytes: Buffer, from: number, to: number): void {
    const written = this.#writeNow(bytes, from, to - from);
    if (written < to - from) this.#socket.write(bytes.subarray(from + written, to));
  }

  #writeNow(bytes: Buffer, from: number, length: number): number {
    if (this.#descriptor < 0) return 0;
    try {
      return writeSync(this.#descriptor, bytes, from, length);
    } catch (error) {
      if (codeOf(error) === 'EAGAIN') return 0;
      throw error;
    }
  }

  /** Sends a control message outside the batch. */
  sendControl(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  /** Passes the bytes to `parse`, preceded by any partial response from the previous read. */
  feed(bytes: Uint8Array, length: number, parse: Protocol['parse']): void {
    if (this.#carried > 0) {
      this.#feedCarried(bytes, length, parse);
      return;
    }
    const end = parse(this, bytes, 0, length);
    if (end === length) return;
    this.#carry ??= Buffer.allocUnsafeSlow(CARRY_BYTES);
    this.#carry.set(bytes.subarray(end, length));
    this.#carried = length - end;
  }

  #feedCarried(bytes: Uint8Array, length: number, parse: Protocol['parse']): void {
    const carry = this.#carry as Buffer;
    carry.set(bytes.subarray(0, length), this.#carried);
    const to = this.#carried + length;
    const end = parse(this, carry, 0, to);
    carry.copyWithin(0, end, to);
    this.#carried = to - end;
  }

  /** The key number of the next response, for protocols that respond in order. */
  nextKey(): number {
    return this.keys[this.entry + this.received] ?? 0;
  }

  /** Counts a hit for `key` with `length` bytes at `at`, and verifies a sample of values. */
  countHit(bytes: Uint8Array, at: number, key: number, length: number): void {
    this.hits++;
    this.received++;
    if (++this.#unchecked < CHECK_EVERY) return;
    this.#unchecked = 0;
    checkValue(bytes, at, key, length);
  }

  countStored(): void {
    this.stored++;
    this.received++;
  }

  close(): void {
    this.#fail = () => undefined;
    this.#socket.destroy();
  }
}
