/**
 * The exchange between a node's threads, on the main thread. Of each batch of requests, it passes
 * every thread those that it needs, and returns the merged results to the sender. So all
 * subscribers of a node get its messages in one order.
 *
 * It has no queue limit of its own: a batch stays charged to the memory budget of its publishers
 * until every thread has processed it.
 */
import { InterestTable, type ThreadInterest } from './interestTable.js';
import type { ScriptPost } from './messageSequencer.js';
import { mergeResults, type Result, type Results, selectRequests } from './requests.js';

/** A frame of PUBLISH and CHANNELS requests, messages for the main thread to send, or results. */
export type BrokerMessage =
  | { readonly id: number; readonly requests: Uint8Array }
  | { readonly id: number; readonly posts: readonly ScriptPost[] }
  | { readonly id: number; readonly results: Results };

export interface BrokerLink {
  readonly interest: InterestTable;
  /** The thread's row of `interest`. */
  readonly lane: number;
  send(message: BrokerMessage): void;
}

export type ConnectBroker = (deliver: (message: BrokerMessage) => void) => BrokerLink;

interface Thread {
  readonly interest: ThreadInterest;
  readonly deliver: (message: BrokerMessage) => void;
}

interface Batch {
  readonly sender: Thread;
  readonly senderId: number;
  /** With the positions of the requests that each thread was given. */
  readonly waitingFor: Map<Thread, readonly number[]>;
  readonly results: (Result | undefined)[];
}

export class Broker {
  readonly #interest: InterestTable;
  readonly #threads = new Set<Thread>();
  readonly #batches = new Map<number, Batch>();
  #main: Thread | undefined;
  #nextId = 0;

  constructor(lanes = 1) {
    this.#interest = InterestTable.create(lanes);
  }

  /** `close` must be called when the thread has exited, before another one takes its lane. */
  readonly connect = (deliver: Thread['deliver'], lane = 0): BrokerLink & { close(): void } => {
    const thread = { interest: this.#interest.of(lane), deliver };
    this.#threads.add(thread);
    if (lane === 0) this.#main = thread;
    return {
      interest: this.#interest,
      lane,
      send: (message) => {
        if ('requests' in message) this.#scatter(thread, message.id, message.requests);
        else if ('posts' in message) this.#passToMain(thread, message.id, message.posts);
        else this.#gather(thread, message.id, message.results);
      },
      close: () => {
        this.#threads.delete(thread);
        thread.interest.clear();
        for (const id of [...this.#batches.keys()]) this.#gather(thread, id, []);
      },
    };
  };

  #scatter(sender: Thread, senderId: number, frame: Uint8Array): void {
    const parts = [...this.#threads].flatMap((thread) => {
      const selection = selectRequests(frame, (request) => thread.interest.accepts(frame, request));
      return selection === undefined ? [] : [{ thread, selection }];
    });
    if (parts.length === 0) {
      sender.deliver({ id: senderId, results: [] });
      return;
    }
    const id = this.#nextId++;
    const waitingFor = new Map(parts.map(({ thread, selection }) => [thread, selection.positions]));
    this.#batches.set(id, { sender, senderId, waitingFor, results: [] });
    for (const { thread, selection } of parts) thread.deliver({ id, requests: selection.requests });
  }

  #passToMain(sender: Thread, senderId: number, posts: readonly ScriptPost[]): void {
    // The main thread connects before it starts any other.
    const main = this.#main as Thread;
    const id = this.#nextId++;
    this.#batches.set(id, { sender, senderId, waitingFor: new Map([[main, []]]), results: [] });
    main.deliver({ id, posts });
  }

  #gather(thread: Thread, id: number, results: Results): void {
    const batch = this.#batches.get(id);
    const positions = batch?.waitingFor.get(thread);
    if (batch === undefined || positions === undefined) return;
    batch.waitingFor.delete(thread);
    positions.forEach((position, n) => {
      const result = results[n];
      if (result !== undefined)
        batch.results[position] = mergeResults(batch.results[position], result);
    });
    if (batch.waitingFor.size > 0) return;
    this.#batches.delete(id);
    batch.sender.deliver({ id: batch.senderId, results: batch.results });
  }
}
