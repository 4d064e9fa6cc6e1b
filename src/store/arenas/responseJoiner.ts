/**
 * Merges the arenas' responses into one message per connection. Otherwise a frame split over three
 * arenas would yield three messages, and each message costs a system call, which is more than
 * executing its requests. A merged message never exceeds the single-arena message size limit.
 *
 *   arena 0   | a | b | c |          a, from 0 and 2 · b, from 0 and 1 · c, from 0
 *   arena 1   | b |
 *   arena 2   | a | d |              d, from 2
 *
 * Every arena responds to connections in push order, so walking that order lines up their messages.
 * After a partial execution the orders may diverge; a connection then receives more messages, but
 * the same responses.
 */

import { type Lane, MessageSummary } from '../lane.js';
import { copyShared } from '../sharedMemoryCopy.js';

const EMPTY = new Uint8Array(0);
/** Initial size of the merge buffer. */
const JOINED_BYTES_MIN = 64 * 1024;

/** Presents the outboxes of several lanes as one. */
export class ResponseJoiner {
  memory: Uint8Array = EMPTY;
  buffer: ArrayBufferLike = EMPTY.buffer;
  messageConnection = 0;
  messageAt = 0;
  messageLength = 0;
  closeCode = 0;
  readonly summary = new MessageSummary();

  protected readonly messageBytesMax: number;
  /** Lanes that still have a current message. */
  readonly #open: Lane[] = [];
  /** Connections in push order, without consecutive duplicates. */
  #order: number[] = [];
  /** All pushed frames were executed, so the next push starts a new order. */
  #finished = false;
  #at = 0;
  #joined = new Uint8Array(JOINED_BYTES_MIN);
  /** An extra message, delivered after all outbox messages. */
  #last: { connection: number; closeCode: number; bytes: Uint8Array } | undefined;

  /** Messages are merged only up to `messageBytesMax`. */
  constructor(messageBytesMax: number) {
    this.messageBytesMax = messageBytesMax;
  }

  /** True once all messages have been consumed. */
  protected get isDrained(): boolean {
    return this.#open.length === 0 && this.#last === undefined;
  }

  protected recordPush(connection: number): void {
    if (this.#finished) {
      this.#finished = false;
      this.#order = [];
    }
    if (this.#order[this.#order.length - 1] !== connection) this.#order.push(connection);
  }

  /** Marks all pushed frames as executed. */
  protected finishPushes(): void {
    this.#finished = true;
  }

  /** Discards unconsumed messages. */
  protected discardMessages(): void {
    this.#open.length = 0;
    this.#last = undefined;
    this.#at = 0;
  }

  /** Adds the outbox of a lane that has just executed. */
  protected addOutbox(lane: Lane): void {
    if (lane.next()) this.#open.push(lane);
  }

  /** Adds a message that is not in any outbox. */
  protected addLastMessage(connection: number, closeCode: number, bytes: Uint8Array): void {
    this.#last = { connection, closeCode, bytes };
  }

  /** Advances to the next message; false if there is none. */
  next(): boolean {
    this.summary.clear();
    const [first] = this.#open;
    if (first === undefined) return this.#nextLast();
    const { length } = this.#order;
    for (; this.#at < length; this.#at++) {
      if (this.#take(this.#order[this.#at] as number)) return true;
    }
    return this.#take(first.messageConnection);
  }

  #nextLast(): boolean {
    const last = this.#last;
    if (last === undefined) return false;
    this.#last = undefined;
    this.#setCurrent(last.bytes, last.bytes.buffer, 0, last.bytes.length);
    this.messageConnection = last.connection;
    this.closeCode = last.closeCode;
    return true;
  }

  /** Merges the lanes' current messages for `connection`; false if there are none. */
  #take(connection: number): boolean {
    const open = this.#open;
    let sources = 0;
    let bytes = 0;
    let source: Lane | undefined;
    for (let n = 0; n < open.length; n++) {
      const lane = open[n] as Lane;
      if (lane.messageConnection !== connection) continue;
      if (sources > 0 && bytes + lane.messageLength > this.messageBytesMax) break;
      source ??= lane;
      sources++;
      this.summary.add(lane.summary);
      bytes += lane.messageLength;
    }
    if (source === undefined) return false;
    this.messageConnection = connection;
    if (sources === 1) this.#passThrough(source);
    else this.#join(connection, sources, bytes);
    return true;
  }

  /** Only one arena responded, so its message is used without copying. */
  #passThrough(lane: Lane): void {
    this.#setCurrent(lane.memory, lane.buffer, lane.messageAt, lane.messageLength);
    this.closeCode = lane.closeCode;
    if (!lane.next()) this.#open.splice(this.#open.indexOf(lane), 1);
  }

  #join(connection: number, sources: number, bytes: number): void {
    if (bytes > this.#joined.length) this.#joined = new Uint8Array(bytes * 2);
    const open = this.#open;
    let at = 0;
    let remaining = sources;
    this.closeCode = 0;
    for (let n = 0; n < open.length && remaining > 0; n++) {
      const lane = open[n] as Lane;
      if (lane.messageConnection !== connection) continue;
      remaining--;
      copyShared(this.#joined, at, lane.message());
      at += lane.messageLength;
      this.closeCode ||= lane.closeCode;
      if (!lane.next()) open.splice(n--, 1);
    }
    this.#setCurrent(this.#joined, this.#joined.buffer, 0, bytes);
  }

  #setCurrent(memory: Uint8Array, buffer: ArrayBufferLike, at: number, length: number): void {
    this.memory = memory;
    this.buffer = buffer;
    this.messageAt = at;
    this.messageLength = length;
  }
}
