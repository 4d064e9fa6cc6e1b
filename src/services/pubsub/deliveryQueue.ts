/**
 * Runs the batches of messages and counts for one thread's subscriptions, in order. A batch times
 * its subscribers can be much work, so after each slice of time the rest waits for a fair turn.
 * Publishers wait for their batches, which bounds the queue.
 */
import type { Clock } from '../../base/clock.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { FLAG_SHARDED, OP_PUBLISH } from '../../protocol/wire.js';
import type { Deferred } from './patternMatcher.js';
import { FLAG_FROM_PEER } from './requests.js';
import { kindOf, nameOf, type Subscriptions } from './subscriptions.js';

export interface DeliveryQueueDeps {
  /** A function, because the pipeline is built from the services. */
  readonly pipeline: () => Pick<Pipeline, 'turns'>;
  /** Fails the thread. */
  readonly onFailure: (error: unknown) => void;
  readonly clock: Clock;
  readonly timers: Timers;
}

/** After this time a publisher gets its response without the count of deferred messages. */
const DEFERRED_WAIT_MS = 100;
const SLICE_MS = 2;
/** Delivery as a whole has the share of one user in the fair queue. */
const DELIVERY_USER = '(pub/sub)';

type Respond = (counts: readonly number[]) => void;

class Batch {
  readonly #frame: Uint8Array;
  readonly #reader: RequestReader;
  readonly #respond: Respond;
  readonly #counts: number[] = [];
  #deferred = 0;
  #timer: Timer | undefined;

  constructor(frame: Uint8Array, respond: Respond) {
    this.#frame = frame;
    this.#reader = new RequestReader(frame);
    this.#respond = respond;
  }

  /** Returns false if no request is left. */
  runNext(subscriptions: Subscriptions): boolean {
    if (!this.#reader.next()) return false;
    const { opcode, flags, encoding, keyAt, valueAt, end } = this.#reader;
    const channel = this.#frame.subarray(keyAt, valueAt);
    const isFromPeer = (flags & FLAG_FROM_PEER) !== 0;
    if (opcode === OP_PUBLISH) {
      const payload = this.#frame.subarray(valueAt, end);
      const message = {
        channel,
        isSharded: (flags & FLAG_SHARDED) !== 0,
        payload,
        encoding,
        isFromPeer,
      };
      this.#counts.push(subscriptions.deliver(message, this.#onDeferred));
    } else {
      this.#counts.push(subscriptions.count(kindOf(flags), nameOf(channel), isFromPeer));
    }
    return true;
  }

  readonly #onDeferred = (): Deferred['done'] => {
    const position = this.#counts.length;
    this.#deferred++;
    return (count) => {
      this.#counts[position] = (this.#counts[position] as number) + count;
      if (--this.#deferred === 0 && this.#timer !== undefined) this.#finish();
    };
  };

  /** Waiting briefly for deferred messages keeps counts exact, and slows a fast publisher. */
  respondSoon(timers: Timers): void {
    if (this.#deferred === 0) this.#finish();
    else this.#timer = timers.after(DEFERRED_WAIT_MS, () => this.#finish());
  }

  #finish(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#respond(this.#counts);
  }
}

export class DeliveryQueue {
  readonly #subscriptions: Subscriptions;
  readonly #deps: DeliveryQueueDeps;
  readonly #batches: Batch[] = [];
  /** The time that delivery has taken since the start of its last turn. */
  #usedMs = 0;
  #awaitsTurn = false;

  constructor(subscriptions: Subscriptions, deps: DeliveryQueueDeps) {
    this.#subscriptions = subscriptions;
    this.#deps = deps;
  }

  /** Keeps the frame. `respond` gets a count for each request, possibly during the call. */
  add(frame: Uint8Array, respond: Respond): void {
    this.#batches.push(new Batch(frame, respond));
    if (!this.#awaitsTurn) this.#run();
  }

  #run(): void {
    const { clock, timers } = this.#deps;
    const startMs = clock.monotonicMs() - this.#usedMs;
    for (let batch = this.#batches[0]; batch !== undefined; batch = this.#batches[0]) {
      if (this.#usedMs >= SLICE_MS) {
        this.#requestTurn();
        return;
      }
      if (!batch.runNext(this.#subscriptions)) this.#batches.shift()?.respondSoon(timers);
      this.#usedMs = clock.monotonicMs() - startMs;
    }
  }

  #requestTurn(): void {
    const { pipeline, onFailure } = this.#deps;
    this.#awaitsTurn = true;
    const turn = (): void => {
      this.#awaitsTurn = false;
      this.#usedMs = 0;
      this.#run();
    };
    pipeline().turns.run(DELIVERY_USER, this, turn).catch(onFailure);
  }
}
