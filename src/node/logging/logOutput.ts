/**
 * A bounded queue between the logger and one sink. The logger never waits: a sink has one batch at
 * a time, and when the queue is full its oldest lines are dropped and counted. The newest are
 * kept because they explain an exit.
 *
 * The sinks are our own, because the queue must know whether a batch has arrived. pino-socket 8.0.0
 * and pino-roll 4.0.0 buffer without a limit, pino-loki 3.0.0 loses a line on status 503, and
 * pino-syslog 4.0.0 writes the priority NaN for levels that are labels. They run on the main
 * thread, because the volume is low. There is no OTLP sink: a collector can read a file or syslog.
 */
import { messageOf } from '../../base/errors.js';
import type { Timer, Timers } from '../../base/timers.js';

/** Where an output's lines go. */
export interface Sink {
  /**
   * Writes JSON lines, each of which ends with a newline. Returns undefined if that is already
   * done. After a failure other than `RejectedError`, the next call has the same lines.
   */
  write(lines: readonly string[]): Promise<void> | undefined;
  /** Frees the sink's resources without waiting for a write in progress. */
  close?(): void;
}

/** The sink has refused a batch, and would refuse it again. */
export class RejectedError extends Error {}

export interface LogOutputDeps {
  readonly sink: Sink;
  readonly timers: Timers;
  /** Called once when the sink starts to fail or to fall behind. */
  readonly onFailure: (reason: string) => void;
  /** Called when it has caught up again. */
  readonly onRecovery: () => void;
}

export const QUEUE_BYTES = 1024 * 1024;
/** A batch ends with the line that reaches this size. */
export const BATCH_BYTES = 64 * 1024;
export const RETRY_MS = 1000;
export const CLOSE_TIMEOUT_MS = 2000;

export class LogOutput {
  readonly #deps: LogOutputDeps;
  readonly #queue: string[] = [];
  #queuedBytes = 0;
  /** The lines that are being written, or that wait for a retry. */
  #batch: string[] = [];
  #isWriting = false;
  #isFailing = false;
  #isClosed = false;
  #retry: Timer | undefined;
  /** Set while `close` waits. */
  #stopWaiting: (() => void) | undefined;
  #dropped = 0;

  constructor(deps: LogOutputDeps) {
    this.#deps = deps;
  }

  /** The number of lines that were given up. */
  get dropped(): number {
    return this.#dropped;
  }

  /** Never blocks or throws. */
  write(line: string): void {
    if (this.#isClosed) return;
    this.#queue.push(line);
    this.#queuedBytes += Buffer.byteLength(line);
    while (this.#queuedBytes > QUEUE_BYTES) {
      this.#dequeue();
      this.#dropped++;
      this.#reportFailure('the queue is full');
    }
    if (!this.#isWriting && this.#retry === undefined) void this.#drain();
  }

  #dequeue(): string {
    const line = this.#queue.shift() ?? '';
    this.#queuedBytes -= Buffer.byteLength(line);
    return line;
  }

  #nextBatch(): string[] {
    const batch: string[] = [];
    const remainingBytes = Math.max(0, this.#queuedBytes - BATCH_BYTES);
    while (this.#queuedBytes > remainingBytes) batch.push(this.#dequeue());
    return batch;
  }

  async #drain(): Promise<void> {
    this.#isWriting = true;
    try {
      while (!this.#isClosed && this.#batch.length + this.#queue.length > 0) {
        if (this.#batch.length === 0) this.#batch = this.#nextBatch();
        const pending = this.#deps.sink.write(this.#batch);
        // Without an await, the next line is also written before the logger returns.
        if (pending !== undefined) await pending;
        this.#batch = [];
      }
      if (this.#isFailing) this.#deps.timers.soon(this.#deps.onRecovery);
      this.#isFailing = false;
    } catch (error) {
      this.#onError(error);
    }
    this.#isWriting = false;
    this.#stopWaiting?.();
  }

  #onError(error: unknown): void {
    if (this.#isClosed) return;
    if (error instanceof RejectedError) this.#dropped += this.#batch.splice(0).length;
    this.#reportFailure(messageOf(error));
    this.#retry = this.#deps.timers.after(RETRY_MS, () => this.#resume()).unref();
  }

  /** An empty queue says nothing about the sink, so it must not count as a recovery. */
  #resume(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    if (this.#batch.length + this.#queue.length > 0) void this.#drain();
    else this.#stopWaiting?.();
  }

  #reportFailure(reason: string): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    // Deferred, because the report is a log line too.
    this.#deps.timers.soon(() => this.#deps.onFailure(reason));
  }

  /** Writes the remaining lines, until the sink fails or `CLOSE_TIMEOUT_MS` have passed. */
  async close(): Promise<void> {
    const { timers, sink } = this.#deps;
    let timeout: Timer | undefined;
    await new Promise<void>((resolve) => {
      this.#stopWaiting = resolve;
      timeout = timers.after(CLOSE_TIMEOUT_MS, resolve);
      if (!this.#isWriting) this.#resume();
    });
    this.#isClosed = true;
    timeout?.cancel();
    this.#retry?.cancel();
    sink.close?.();
  }
}
