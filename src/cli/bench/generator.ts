/**
 * One thread of the load generator. It uses the public client, so it routes, logs in and batches
 * as an application does.
 *
 * Without a rate, each response triggers the next request, which finds the highest throughput. Such
 * a loop sends nothing while the server stalls, and so hides the stall from its percentiles
 * ("coordinated omission"). With a rate, requests follow a schedule, and as in wrk2, a latency
 * counts from when its request was due.
 */
import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { systemClock } from '../../base/clock.js';
import { MS_PER_S } from '../../base/durations.js';
import { pause } from '../../base/futex.js';
import { type Random, seededRandom, systemRandom } from '../../base/random.js';
import { sleep, systemTimers } from '../../base/timers.js';
import { type Client, connect } from '../../client/index.js';
import type { ClientOptions } from '../../client/options.js';
import { ValueError } from '../../protocol/errors.js';
import { classifyError } from '../failure.js';
import { LatencyCounts } from './latencies.js';

/** GETs and SETs of uniformly random keys. */
export interface Load {
  readonly urls: readonly string[];
  /** Threads get a copy, so these cannot be functions. */
  readonly clientOptions: ClientOptions;
  readonly threads: number;
  /** The number of clients, each of which has a connection to every node. */
  readonly connections: number;
  /** The most requests in flight, per client. */
  readonly depth: number;
  /** Requests per second; undefined for as many as possible. */
  readonly rate?: number | undefined;
  /** The keys are this and a number below `keys`. */
  readonly prefix: string;
  readonly keys: number;
  readonly valueBytes: number;
  /** From 0 to 1. */
  readonly writeShare: number;
  readonly ttlMs: number;
  readonly warmUpMs: number;
  readonly durationMs: number;
}

/** The words that the threads share: how many have warmed up, and whether they should stop. */
export const WARM_THREADS = 0;
export const IS_STOPPED = 1;

export interface Task {
  /** Its connections and rate are this thread's share. */
  readonly load: Load;
  readonly state: Int32Array;
}

/** The failed requests with one error code, and the message of the first. */
export interface ErrorCount {
  readonly code: string;
  readonly message: string;
  readonly count: number;
}

export interface ThreadResult {
  /** The encoded histogram of the successful requests. */
  readonly latencies: string;
  readonly elapsedMs: number;
  readonly idleMs: number;
  readonly misses: number;
  /** Includes those of the warm-up. */
  readonly errors: readonly ErrorCount[];
}

/** Timers are only accurate to a millisecond, and spinning would take a core from the server. */
const SCHEDULE_PAUSE_MS = 0.05;

/** The depth already limits what a client queues. */
const NO_QUEUE_LIMITS = { maxQueuedCalls: 2 ** 31 - 1, maxQueuedBytes: 2 ** 31 - 1 };

const nextTurn = (): Promise<void> => new Promise(systemTimers.soon);
const idleMs = (): number => systemClock.idleMs?.() ?? 0;

export function addError(errors: Map<string, ErrorCount>, error: ErrorCount): void {
  const known = errors.get(error.code);
  errors.set(error.code, known ? { ...known, count: known.count + error.count } : error);
}

class LoadGenerator {
  readonly #load: Load;
  readonly #state: Int32Array;
  readonly #clients: readonly Client[];
  readonly #value: Uint8Array;
  readonly #random: Random = seededRandom(systemRandom.below(2 ** 32));
  readonly #latencies = new LatencyCounts();
  readonly #errors = new Map<string, ErrorCount>();
  #misses = 0;
  #inFlight = 0;

  constructor({ load, state }: Task) {
    this.#load = load;
    this.#state = state;
    this.#value = systemRandom.bytes(load.valueBytes);
    this.#clients = Array.from({ length: load.connections }, () =>
      connect(load.urls, { ...load.clientOptions, ...NO_QUEUE_LIMITS }),
    );
  }

  async run(): Promise<ThreadResult> {
    const { threads, warmUpMs, durationMs } = this.#load;
    await Promise.all(this.#clients.map((client) => client.ping().catch(this.#countError)));
    await this.#sendFor(warmUpMs);
    this.#latencies.clear();
    this.#misses = 0;
    Atomics.add(this.#state, WARM_THREADS, 1);
    while (Atomics.load(this.#state, WARM_THREADS) < threads && !this.#isStopped())
      await sleep(systemTimers, 1);

    const startMs = systemClock.monotonicMs();
    const idleBeforeMs = idleMs();
    await this.#sendFor(durationMs);
    const result = {
      elapsedMs: systemClock.monotonicMs() - startMs,
      idleMs: idleMs() - idleBeforeMs,
      latencies: encodeIntoCompressedBase64(this.#latencies.histogram()),
      misses: this.#misses,
      errors: [...this.#errors.values()],
    };
    await Promise.all(this.#clients.map((client) => client.close({ drainMs: 1 })));
    return result;
  }

  #isStopped(): boolean {
    return Atomics.load(this.#state, IS_STOPPED) !== 0;
  }

  /** Resolves when every request that was sent has ended. */
  async #sendFor(ms: number): Promise<void> {
    const { rate, depth } = this.#load;
    const startMs = systemClock.monotonicMs();
    if (rate !== undefined) return this.#followSchedule(startMs, startMs + ms, MS_PER_S / rate);
    const loop = async (client: Client): Promise<void> => {
      for (let nowMs = startMs; nowMs < startMs + ms && !this.#isStopped(); )
        nowMs = await this.#send(client, nowMs);
    };
    const callers = this.#clients.flatMap((client) => new Array<Client>(depth).fill(client));
    await Promise.all(callers.map(loop));
  }

  async #followSchedule(startMs: number, endMs: number, intervalMs: number): Promise<void> {
    const clients = this.#clients;
    const limit = clients.length * this.#load.depth;
    let sent = 0;
    for (let nowMs = startMs; nowMs < endMs && !this.#isStopped(); ) {
      for (; this.#inFlight < limit && startMs + sent * intervalMs <= nowMs; sent++)
        void this.#send(clients[sent % clients.length] as Client, startMs + sent * intervalMs);
      await nextTurn();
      pause(SCHEDULE_PAUSE_MS);
      nowMs = systemClock.monotonicMs();
    }
    while (this.#inFlight > 0) await sleep(systemTimers, 1);
  }

  /** Sends one request, and resolves to the time at which it ended. */
  async #send(client: Client, dueMs: number): Promise<number> {
    const { prefix, keys, writeShare, valueBytes, ttlMs } = this.#load;
    const key = prefix + this.#random.below(keys);
    this.#inFlight++;
    try {
      if (this.#random.fraction() < writeShare) await client.set(key, this.#value, { ttl: ttlMs });
      else {
        const value = await client.get<Uint8Array>(key);
        if (value === undefined) this.#misses++;
        else if (value.length !== valueBytes) throw new ValueError(`${key} has a wrong value`);
      }
      const nowMs = systemClock.monotonicMs();
      this.#latencies.record(nowMs - dueMs, 1);
      return nowMs;
    } catch (error) {
      this.#countError(error);
      // A client that rejects calls at once must still get to run its sockets and timers.
      await nextTurn();
      return systemClock.monotonicMs();
    } finally {
      this.#inFlight--;
    }
  }

  readonly #countError = (error: unknown): void => {
    const { code, message } = classifyError(error);
    addError(this.#errors, { code, message, count: 1 });
  };
}

export function generate(task: Task): Promise<ThreadResult> {
  return new LoadGenerator(task).run();
}
