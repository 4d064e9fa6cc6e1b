/**
 * The exchange between a node's threads, on the main thread. It passes each batch of requests to
 * every thread that has subscriptions, and returns the merged results to the sender. So all
 * subscribers of a node get its messages in one order.
 *
 * It has no queue limit of its own: a batch stays charged to the memory budget of its publishers
 * until every thread has processed it.
 */

/** The result of a listing that has exceeded its budget of work. */
export const OVER_BUDGET = 'over budget';

/** A count of subscriptions, or the names of channels or patterns as Latin-1. */
export type Result = number | readonly string[] | typeof OVER_BUDGET;

/** A frame of PUBLISH and CHANNELS requests, or one result for each of them. */
export type BrokerMessage =
  | { readonly id: number; readonly requests: Uint8Array }
  | { readonly id: number; readonly results: readonly Result[] };

export interface BrokerLink {
  /** One word of shared memory: the number of the thread's subscriptions. */
  readonly subscriptions: Int32Array;
  send(message: BrokerMessage): void;
}

export type ConnectBroker = (deliver: (message: BrokerMessage) => void) => BrokerLink;

interface Thread {
  readonly subscriptions: Int32Array;
  readonly deliver: (message: BrokerMessage) => void;
}

interface Batch {
  readonly sender: Thread;
  readonly senderId: number;
  readonly waitingFor: Set<Thread>;
  /** Empty until a thread has responded. */
  results: readonly Result[];
}

/** An absent result is that of a thread or node without subscriptions. */
export function mergeResults(a: Result | undefined, b: Result): Result {
  if (a === OVER_BUDGET || b === OVER_BUDGET) return OVER_BUDGET;
  if (typeof b === 'number') return typeof a === 'number' ? a + b : b;
  return typeof a === 'object' ? [...new Set([...a, ...b])] : b;
}

export class Broker {
  readonly #threads = new Set<Thread>();
  readonly #batches = new Map<number, Batch>();
  #nextId = 0;

  /** `close` must be called when the thread has exited. */
  readonly connect = (deliver: Thread['deliver']): BrokerLink & { close(): void } => {
    const subscriptions = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    const thread = { subscriptions, deliver };
    this.#threads.add(thread);
    return {
      subscriptions,
      send: (message) => {
        if ('requests' in message) this.#scatter(thread, message.id, message.requests);
        else this.#gather(thread, message.id, message.results);
      },
      close: () => {
        this.#threads.delete(thread);
        for (const id of [...this.#batches.keys()]) this.#gather(thread, id, []);
      },
    };
  };

  #scatter(sender: Thread, senderId: number, requests: Uint8Array): void {
    const targets = [...this.#threads].filter(
      ({ subscriptions }) => Atomics.load(subscriptions, 0) > 0,
    );
    if (targets.length === 0) {
      sender.deliver({ id: senderId, results: [] });
      return;
    }
    const id = this.#nextId++;
    this.#batches.set(id, { sender, senderId, waitingFor: new Set(targets), results: [] });
    for (const target of targets) target.deliver({ id, requests });
  }

  #gather(thread: Thread, id: number, results: readonly Result[]): void {
    const batch = this.#batches.get(id);
    if (batch === undefined || !batch.waitingFor.delete(thread)) return;
    if (results.length > 0)
      batch.results = results.map((result, n) => mergeResults(batch.results[n], result));
    if (batch.waitingFor.size > 0) return;
    this.#batches.delete(id);
    batch.sender.deliver({ id: batch.senderId, results: batch.results });
  }
}
