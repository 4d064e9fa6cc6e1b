/**
 * The pipeline stage that makes a write leave the process before its answer does. Then killing the
 * node undoes no write that it has acknowledged.
 *
 * Before the first response that follows some writes, the thread hands all of its new records to
 * the kernel: with one write to the data log, and one frame for each of their owners. It waits for
 * no sync. Where a sink has to wait for a socket or for another thread, the responses that report
 * writes are held until it is done, and so are later ones of their sessions.
 */
import { STATUS } from '../../protocol/status.js';
import { isStream } from '../../security/principal.js';
import { cacheRecordsOf, type FeedReader } from '../../store/feedReader.js';
import type { StageWait } from '../monitoring/threadDelays.js';
import type { Session } from '../sessions/session.js';
import type { Confirm, Stage } from '../stage.js';
import { type Held, type HoldDeps, HoldQueue } from './holdQueue.js';
import { acknowledgesWrite, failWrites } from './responses.js';

/** A place outside the process that gets a thread's writes. */
export interface WriteSink {
  /**
   * Hands over what this thread has published. Returns false if that takes until `done`, which it
   * never calls at once. Durable databases have stricter waits of their own.
   */
  flush(done: Confirm): boolean;
  stop?(): void;
}

export interface HandOverDeps extends HoldDeps {
  readonly sinks: readonly WriteSink[];
  /** The feeds of this thread's lane. */
  readonly feeds: readonly FeedReader[];
}

/** One hand-over that some sinks have not finished. */
interface Wait {
  sinks: number;
  /** The first failure, if there is one. */
  status: number;
  readonly callbacks: Confirm[];
}

export class HandOver implements Stage {
  readonly #deps: HandOverDeps;
  readonly #held: HoldQueue<Held & { readonly wait: Wait | undefined }>;
  #records: number;
  /** The wait of the next hand-over, which only one that cannot finish at once uses up. */
  #next = this.#createWait();
  /** The latest wait, until it ends. */
  #latest: Wait | undefined;

  constructor(deps: HandOverDeps) {
    this.#deps = deps;
    this.#held = new HoldQueue(deps.maxHeldBytes, deps.deliver);
    this.#records = cacheRecordsOf(deps.feeds);
  }

  get idle(): boolean {
    return this.#held.idle && this.#latest === undefined;
  }

  #createWait(): { readonly wait: Wait; readonly done: Confirm } {
    const wait: Wait = { sinks: 0, status: STATUS.OK, callbacks: [] };
    return { wait, done: (status, cause) => this.#onFlushed(wait, status, cause) };
  }

  /** Returns false if answers to this thread's writes have to wait for `whenHandedOver`. */
  handOver(): boolean {
    const records = cacheRecordsOf(this.#deps.feeds);
    if (records !== this.#records) {
      this.#records = records;
      const { wait, done } = this.#next;
      for (const sink of this.#deps.sinks) if (!sink.flush(done)) wait.sinks++;
      if (wait.sinks > 0) this.#beginWait();
    }
    return this.#latest === undefined;
  }

  /** A wait includes the earlier ones, because an answer does not know which write is its own. */
  #beginWait(): void {
    const { wait, done } = this.#next;
    if (this.#latest !== undefined) wait.sinks++;
    this.#latest?.callbacks.push((_, cause) => done(STATUS.OK, cause));
    this.#latest = wait;
    this.#next = this.#createWait();
  }

  whenHandedOver(done: Confirm): void {
    if (this.#latest === undefined) done(STATUS.OK);
    else this.#latest.callbacks.push(done);
  }

  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    // Two nodes would wait for each other if they held the responses to their replicated writes.
    const isOfOthers = responses === session.relayedResponses || isStream(session.principal);
    const isFree = isOfOthers || this.handOver();
    const wait = isFree || !acknowledgesWrite(responses) ? undefined : this.#latest;
    if (wait === undefined && !this.#held.holds(session))
      return this.#deps.deliver(session, responses, closeCode);
    this.#held.push({ session, responses: responses.slice(), closeCode, wait });
    return this.#held.isOverLimit(session);
  }

  stop(): void {
    for (const sink of this.#deps.sinks) sink.stop?.();
  }

  #onFlushed(wait: Wait, result: number, cause: StageWait = 'peer'): void {
    wait.status ||= result;
    if (--wait.sinks > 0) return;
    if (this.#latest === wait) this.#latest = undefined;
    for (const callback of wait.callbacks.splice(0)) callback(wait.status, cause);
    this.#held.waitsFor = cause;
    this.#held.release(({ wait: awaited, responses }) => {
      if (awaited === undefined) return responses;
      if (awaited.sinks > 0) return undefined;
      return awaited.status === STATUS.OK ? responses : failWrites(responses, awaited.status);
    });
  }
}
