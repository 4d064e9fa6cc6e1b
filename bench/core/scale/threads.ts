/** The main thread's handle to the scale benchmark's workers. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Arena } from '../../../src/store/arena.js';
import type { Command, ThreadData, ThreadResult } from './messages.js';

const ENTRY = new URL('./thread.js', import.meta.url);

/** Worker threads that share two arenas, each on its own lane. */
export class Threads {
  readonly #workers: readonly Worker[];
  readonly #barrier: SharedArrayBuffer;
  #arrivals = 0;

  constructor(count: number, keys: number, resident: Arena, full: Arena) {
    this.#barrier = new SharedArrayBuffer(4);
    this.#workers = Array.from({ length: count }, (_, lane) => {
      const workerData: ThreadData = {
        lane,
        keys,
        resident: resident.handle,
        full: full.handle,
        barrier: this.#barrier,
      };
      return new Worker(ENTRY, { workerData });
    });
  }

  get count(): number {
    return this.#workers.length;
  }

  /** Sends each thread a command and waits for all of them. */
  async each(command: (lane: number) => Command): Promise<void> {
    await Promise.all(this.#workers.map((worker, lane) => request(worker, command(lane))));
  }

  /** Runs the first `count` threads concurrently and returns their results. */
  run(count: number, perFrame: number, measuredMs: number): Promise<ThreadResult[]> {
    this.#arrivals += count;
    const command: Command = { kind: 'run', startsAt: this.#arrivals, perFrame, measuredMs };
    return Promise.all(this.#workers.slice(0, count).map((worker) => request(worker, command)));
  }

  async close(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.terminate()));
  }
}

/** Rejects if the thread throws. */
async function request(worker: Worker, command: Command): Promise<ThreadResult> {
  const response = once(worker, 'message');
  worker.postMessage(command);
  const [done] = (await response) as [ThreadResult];
  return done;
}
