/** Messages between the threads of a node that need not pass through the main thread. */
import { BroadcastChannel } from 'node:worker_threads';
import type { Mailbox } from '../server/ports/protocolServer.js';

export class ThreadMailbox implements Mailbox {
  readonly lanes: number;
  readonly #runId: string;
  readonly #lane: number;
  #inbox: BroadcastChannel | undefined;

  constructor(store: { readonly runId: string; readonly lanes: number }, lane: number) {
    this.lanes = store.lanes;
    this.#runId = store.runId;
    this.#lane = lane;
  }

  /** Channels are shared by a whole process, which can have several nodes. */
  #open(lane: number): BroadcastChannel {
    return new BroadcastChannel(`orlop ${this.#runId} ${lane}`);
  }

  listen(receive: (message: unknown) => void): void {
    this.#inbox = this.#open(this.#lane);
    this.#inbox.onmessage = (event) => receive((event as { data: unknown }).data);
    this.#inbox.unref();
  }

  send(lane: number, message: unknown): void {
    // An open channel would also get what other threads send to that lane.
    const channel = this.#open(lane);
    channel.postMessage(message);
    channel.close();
  }

  close(): void {
    this.#inbox?.close();
  }
}
