import type { ResponseReader } from '../protocol/answerReader.js';
import { OrlopError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import type { Key } from '../protocol/verbs.js';
import type { Call, Outlet, Passage } from './call.js';
import { Fifo } from './fifo.js';

/** Many requests that make one result. */
export interface Batch<T> {
  /** How many requests there are; at least one. */
  readonly count: number;
  /** Whether nothing is changed. */
  readonly reads: boolean;
  /** The key of a place. */
  keyAt(place: number): Key;
  /**
   * The request of a place; used before the next one is asked for, so it may be the same object.
   */
  request(place: number): Request;
  /** Takes the answer of a place, or throws the error that it stands for. */
  accept(place: number, response: ResponseReader): void;
  /** The result when all answers were taken. */
  result(): T;
}

/**
 * The most requests that a batch puts before it lets others put theirs: a batch of a million keys
 * must not make a single get wait for all of them.
 */
export const TURN = 4096;

/** Many requests under one promise; they are encoded as room comes up, never all at once. */
export class BatchCall<T> implements Call {
  readonly deadlineMs: number;
  readonly timeoutMs: number;
  done = false;
  sent = false;
  readonly waitingBytes = 0;
  readonly passage: Passage;
  #batch: Batch<T> | undefined;
  #next = 0;
  /** Places that have to be asked again. */
  readonly #recalled = new Fifo<number>();
  #open: number;
  readonly #resolve: (result: T) => void;
  readonly #reject: (error: unknown) => void;

  constructor(
    batch: Batch<T>,
    deadlineMs: number,
    timeoutMs: number,
    passage: Passage,
    resolve: (result: T) => void,
    reject: (error: unknown) => void,
  ) {
    this.#batch = batch;
    this.#open = batch.count;
    this.deadlineMs = deadlineMs;
    this.timeoutMs = timeoutMs;
    this.passage = passage;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /** What it asks, until it has ended. */
  get batch(): Batch<T> | undefined {
    return this.#batch;
  }

  /** Nothing is copied: the arguments of a batch must not change until its promise settles. */
  keep(): void {}

  feed(outlet: Outlet): boolean {
    const batch = this.#batch;
    if (batch === undefined) return true;
    for (let n = 0; n < TURN && this.#place < batch.count && outlet.hasRoom(); n++) {
      const request = batch.request(this.#place);
      request.level = this.passage.level;
      outlet.put(this, this.#place, request);
      if (this.#recalled.shift() === undefined) this.#next++;
      this.sent = true;
    }
    return this.#place === batch.count;
  }

  /** The place to ask next; `count` when there is none. */
  get #place(): number {
    return this.#recalled.peek() ?? this.#next;
  }

  settle(place: number, response: ResponseReader): void {
    const batch = this.#batch;
    if (batch === undefined) return;
    try {
      batch.accept(place, response);
      this.#open--;
      if (this.#open === 0) this.#finish(batch);
    } catch (error) {
      this.#end(error);
    }
  }

  #finish(batch: Batch<T>): void {
    this.done = true;
    this.#batch = undefined;
    this.#resolve(batch.result());
  }

  /** An error is about one request; others of the batch may have been executed. */
  #end(error: unknown): void {
    this.done = true;
    if (this.sent && error instanceof OrlopError) error.outcome = 'unknown';
    this.#batch = undefined;
    this.#reject(error);
  }

  fail(error: OrlopError): void {
    if (!this.done) this.#end(error);
  }

  recall(place: number, executed: boolean): boolean {
    if (this.done || (executed && !this.passage.again)) return false;
    this.#recalled.push(place);
    return true;
  }
}
