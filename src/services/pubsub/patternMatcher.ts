/**
 * Matches messages against the patterns of one user on one thread. That user pays for it, and not
 * the publisher: beyond a small budget, the user's messages wait in a backlog for fair turns. A
 * subscriber is disconnected if a message exceeds the budget of work, or if the backlog is full,
 * like one that does not read.
 */

import type { SharedPool } from '../../base/sharedPool.js';
import { COST, MIN_MAX_WORK, OverBudgetError, type WorkBudget } from '../../base/workBudget.js';
import { InlineBudget, NEEDS_TURN } from '../../pipeline/budgetedTask.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Message } from '../../protocol/pubsub.js';
import { matchesGlob } from '../../protocol/resp/glob.js';
import { DEFAULT_USER } from '../../security/callLimits.js';
import { CLIENT } from '../../security/principal.js';
import { mayRead, type Subscriber, sendToAll } from './subscriber.js';

export interface MatcherDeps {
  /** A function, because the pipeline is built from the services. */
  readonly pipeline: () => Pick<Pipeline, 'budgetFor' | 'turns' | 'recordOverBudget'>;
  /** The memory of the backlogs of all users. */
  readonly backlogs: SharedPool;
  /** Removes all subscriptions of a subscriber. */
  readonly unsubscribe: (subscriber: Subscriber) => void;
  /** Fails the thread. */
  readonly onFailure: (error: unknown) => void;
}

/** A message that waits for a turn. */
export interface Deferred {
  readonly message: Message;
  /** Those of its subscribers that have the channel itself too. They wait, to keep the order. */
  readonly direct: Set<Subscriber>;
  /** Called once, with the number of subscriptions that it was sent to. */
  readonly done: (count: number) => void;
}

interface Pattern {
  readonly bytes: Uint8Array;
  readonly subscribers: Set<Subscriber>;
}

/** The approximate memory of a deferred message besides its bytes. */
const OVERHEAD_BYTES = 512;
/** The work, and the copies of its bytes, for which a message never waits. */
const FREE_WORK = 5;
const FREE_COPIES = 2;
/** A turn starts no further message after this much work. */
const TURN_WORK = 4 * MIN_MAX_WORK;

const bytesOf = ({ channel, payload }: Message): number => channel.length + payload.length;

export class PatternMatcher {
  readonly patterns = new Map<string, Pattern>();
  /** The subscribers that have patterns, with the number of those. */
  readonly subscribers = new Map<Subscriber, number>();
  readonly #deps: MatcherDeps;
  readonly #user: string | null;
  readonly #onIdle: () => void;
  readonly #inlineBudget = new InlineBudget();
  #backlog: Deferred[] = [];
  #hasTurn = false;
  /** The pattern that has cost the most in the latest match. */
  #costliest: Pattern | undefined;

  /** `onIdle` is called when it has neither patterns nor a backlog any more. */
  constructor(deps: MatcherDeps, user: string | null, onIdle: () => void) {
    this.#deps = deps;
    this.#user = user;
    this.#onIdle = onIdle;
  }

  add(subscriber: Subscriber, name: string): void {
    const pattern = this.patterns.get(name) ?? {
      bytes: Uint8Array.from(Buffer.from(name, 'latin1')),
      subscribers: new Set(),
    };
    this.patterns.set(name, pattern);
    pattern.subscribers.add(subscriber);
    this.subscribers.set(subscriber, (this.subscribers.get(subscriber) ?? 0) + 1);
  }

  remove(subscriber: Subscriber, name: string): void {
    const { subscribers } = this.patterns.get(name) as Pattern;
    subscribers.delete(subscriber);
    if (subscribers.size === 0) this.patterns.delete(name);
    const count = (this.subscribers.get(subscriber) as number) - 1;
    if (count > 0) this.subscribers.set(subscriber, count);
    else this.subscribers.delete(subscriber);
    if (this.patterns.size === 0 && !this.#hasTurn) this.#onIdle();
  }

  /** Whether any of its subscribers may read the message. If not, no pattern is looked at. */
  mayRead({ channel, payload }: Message): boolean {
    for (const subscriber of this.subscribers.keys())
      if (mayRead(subscriber.principal(), channel, payload)) return true;
    return false;
  }

  /** Returns a function that sends the message and counts, or undefined if it must be deferred. */
  matchNow(message: Message): (() => number) | undefined {
    if (this.#backlog.length > 0) return undefined;
    // A token bucket, to which each message adds about the work that publishing it took.
    const budget = this.#inlineBudget;
    budget.used -= FREE_WORK + FREE_COPIES * bytesOf(message) * COST.byte;
    const matches = budget.attempt(() => this.#match(message, budget));
    budget.used = Math.min(Math.max(0, budget.used), MIN_MAX_WORK);
    return matches === NEEDS_TURN ? undefined : () => send(matches, message);
  }

  /** Returns false, and disconnects the user's subscribers of patterns, if the backlog is full. */
  reserve(message: Message): boolean {
    const bytes = bytesOf(message) + OVERHEAD_BYTES;
    if (this.#deps.backlogs.hasRoom(this.#user, bytes)) {
      this.#deps.backlogs.add(this.#user, bytes);
      return true;
    }
    this.#disconnect(this.subscribers.keys(), 'too many messages wait for the patterns');
    for (const deferred of this.#backlog.splice(0)) this.#finish(deferred, []);
    return false;
  }

  /** `reserve` must have returned true. */
  defer(deferred: Deferred): void {
    this.#backlog.push(deferred);
    this.#requestTurn();
  }

  #requestTurn(): void {
    if (this.#hasTurn) return;
    this.#hasTurn = true;
    const { pipeline, onFailure } = this.#deps;
    pipeline()
      .turns.run(this.#user ?? DEFAULT_USER, this, () => this.#runTurn())
      .catch(onFailure);
  }

  #runTurn(): void {
    let count = 0;
    for (let used = 0; used < TURN_WORK && count < this.#backlog.length; ) {
      const deferred = this.#backlog[count] as Deferred;
      const [subscriber] = this.subscribers.keys();
      const budget = this.#deps.pipeline().budgetFor(subscriber?.principal() ?? CLIENT);
      try {
        const matches = budget.run(() => this.#match(deferred.message, budget));
        count++;
        this.#finish(deferred, matches);
      } catch (thrown) {
        if (!(thrown instanceof OverBudgetError)) throw thrown;
        // The message is matched again, against the patterns that remain.
        this.#disconnect((this.#costliest as Pattern).subscribers, thrown.message);
      }
      used += COST.command + budget.used;
    }
    this.#backlog.splice(0, count);
    this.#hasTurn = false;
    if (this.#backlog.length > 0) this.#requestTurn();
    else if (this.patterns.size === 0) this.#onIdle();
  }

  /** Charges `budget`, which is running, also for sending the message. */
  #match(message: Message, budget: WorkBudget): Pattern[] {
    const sendCost = COST.object + bytesOf(message) * COST.byte;
    const matches: Pattern[] = [];
    let maxCost = -1;
    for (const pattern of message.isSharded ? [] : this.patterns.values()) {
      const usedBefore = budget.used;
      try {
        if (!matchesGlob(pattern.bytes, message.channel)) continue;
        budget.charge(pattern.subscribers.size * (sendCost + pattern.bytes.length * COST.byte));
        matches.push(pattern);
      } finally {
        if (budget.used - usedBefore > maxCost) {
          maxCost = budget.used - usedBefore;
          this.#costliest = pattern;
        }
      }
    }
    return matches;
  }

  #finish({ message, direct, done }: Deferred, matches: readonly Pattern[]): void {
    this.#deps.backlogs.add(this.#user, -bytesOf(message) - OVERHEAD_BYTES);
    done(sendToAll(direct, message, undefined) + send(matches, message));
  }

  #disconnect(subscribers: Iterable<Subscriber>, reason: string): void {
    for (const subscriber of [...subscribers]) {
      this.#deps.pipeline().recordOverBudget(subscriber.principal() ?? CLIENT, 'subscribe');
      this.#deps.unsubscribe(subscriber);
      subscriber.disconnect(reason);
    }
  }
}

function send(matches: readonly Pattern[], message: Message): number {
  let count = 0;
  for (const { subscribers, bytes } of matches) count += sendToAll(subscribers, message, bytes);
  return count;
}
