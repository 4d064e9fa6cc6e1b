/** A RESP2 connection for load: it sends encoded requests, and only counts the replies. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';

const [LF, BLOB, ARRAY, MINUS, ZERO, INTEGER] = [0x0a, 0x24, 0x2a, 0x2d, 0x30, 0x3a];
const CRLF_BYTES = 2;
const NOTHING = Buffer.alloc(0);
const SILENCE_TIMEOUT_MS = 60_000;
/** Each read is consumed before the next, so all connections share it. */
const READ_BUFFER = Buffer.allocUnsafe(1024 * 1024);

/** Counts the replies in a stream that may be cut anywhere. */
export class ReplyCounter {
  /** The replies that were the integer 0. */
  zeros = 0;
  /** The start of a line whose end has not arrived. */
  #partialLine: Buffer = NOTHING;
  #blobBytesLeft = 0;
  /** The elements that the current reply still lacks, at all levels. */
  #elementsLeft = 1;

  /**
   * Returns the number of replies that `chunk` completes. Throws on an error or a null, also inside
   * an array: both are cheap, so they would flatter the server.
   */
  count(chunk: Buffer): number {
    const bytes = this.#partialLine.length > 0 ? Buffer.concat([this.#partialLine, chunk]) : chunk;
    this.#partialLine = NOTHING;
    let replies = 0;
    for (let at = 0; at < bytes.length; ) {
      if (this.#blobBytesLeft > 0) {
        const skipped = Math.min(this.#blobBytesLeft, bytes.length - at);
        at += skipped;
        this.#blobBytesLeft -= skipped;
      } else {
        let end = at;
        while (end < bytes.length && bytes[end] !== LF) end++;
        if (end === bytes.length) {
          this.#partialLine = Buffer.from(bytes.subarray(at));
          break;
        }
        this.#readLine(bytes, at, end - 1);
        at = end + 1;
      }
      if (this.#blobBytesLeft === 0 && --this.#elementsLeft === 0) {
        this.#elementsLeft = 1;
        replies++;
      }
    }
    return replies;
  }

  #readLine(bytes: Buffer, at: number, end: number): void {
    const type = bytes[at];
    if (type === MINUS) throw new Error(`replied ${bytes.toString('latin1', at + 1, end)}`);
    if (type === INTEGER && bytes[at + 1] === ZERO) this.zeros++;
    if (type !== BLOB && type !== ARRAY) return;
    if (bytes[at + 1] === MINUS) throw new Error('replied with a null');
    let length = 0;
    for (let n = at + 1; n < end; n++) length = 10 * length + (bytes[n] as number) - ZERO;
    if (type === BLOB) this.#blobBytesLeft = length + CRLF_BYTES;
    else this.#elementsLeft += length;
  }
}

export class Connection {
  readonly #socket: Socket;
  readonly #counter = new ReplyCounter();
  #repliesLeft = 0;
  #waiting: { resolve(): void; reject(error: unknown): void } | undefined;

  private constructor(port: number) {
    const onread = { buffer: READ_BUFFER, callback: (length: number) => this.#read(length) };
    const socket = connect({ port, host: '127.0.0.1', noDelay: true, onread });
    socket.setTimeout(SILENCE_TIMEOUT_MS, () => this.#waiting?.reject(new Error('did not reply')));
    socket.on('error', (error) => this.#waiting?.reject(error));
    socket.on('close', () => this.#waiting?.reject(new Error('closed the connection')));
    this.#socket = socket;
  }

  static async open(port: number): Promise<Connection> {
    const connection = new Connection(port);
    await once(connection.#socket, 'connect');
    return connection;
  }

  /** Sends `count` commands in one write, and waits for their replies. One call at a time. */
  send(requests: Buffer, count: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#repliesLeft = count;
      this.#waiting = { resolve, reject };
      this.#socket.write(requests, this.#failOnError);
    });
  }

  /** The replies that were the integer 0, which for some commands means a failure. */
  get zeros(): number {
    return this.#counter.zeros;
  }

  close(): void {
    this.#socket.destroy();
  }

  /** A write to a socket that has already closed raises no event. */
  readonly #failOnError = (error?: Error | null): void => {
    if (error) this.#waiting?.reject(error);
  };

  #read(length: number): boolean {
    try {
      this.#repliesLeft -= this.#counter.count(READ_BUFFER.subarray(0, length));
      if (this.#repliesLeft === 0) this.#waiting?.resolve();
    } catch (error) {
      this.#waiting?.reject(error);
    }
    return true;
  }
}
