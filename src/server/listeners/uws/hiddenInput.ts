/**
 * Measures the unfinished messages that uWebSockets.js buffers. It reports a message only once that
 * is complete, so the size of an unfinished one is what the process has read from the socket, less
 * the messages that it has reported. The kernel knows the former.
 *
 * No event says that a message has grown either. So a thread samples its sockets after I/O has
 * woken it, and has all sessions measured if the sample has grown much.
 */
import type { Clock } from '../../../base/clock.js';
import { KIB } from '../../../base/sizes.js';
import { SlotTable } from '../../../base/slotTable.js';
import { afterNextEvent, type Timers } from '../../../base/timers.js';

/** More than the headers of WebSocket and TLS take: per message, and as a share of its size. */
const MESSAGE_OVERHEAD_BYTES = 64;
const OVERHEAD_SHARE = 1 / 128;
/** The estimate is corrected once it has assumed this much overhead. */
const MAX_OVERHEAD_BYTES = 64 * KIB;
/** The most that uWebSockets.js reads at once. */
const READ_BYTES = 512 * KIB;
/** Pings and pongs that are closer together count as unfinished input. */
const MIN_CONTROL_INTERVAL_MS = 100;

const SAMPLE_PERIOD_MS = 10;
const SAMPLE_SOCKETS = 16;

/** The unfinished message of one socket. */
export class HiddenInput {
  readonly #readBytes: () => number;
  readonly #clock: Clock;
  /** The bytes that belong to complete messages. It errs upwards, so that no idle socket counts. */
  #finishedBytes: number;
  #overheadBytes = 0;
  #controlMs = Number.NEGATIVE_INFINITY;
  #sampledBytes = 0;

  /** `readBytes` returns how much the process has read from the socket so far. */
  constructor(readBytes: () => number, clock: Clock) {
    this.#clock = clock;
    this.#readBytes = readBytes;
    this.#finishedBytes = readBytes();
  }

  get bytes(): number {
    return Math.max(0, Math.floor(this.#readBytes() - this.#finishedBytes));
  }

  onMessage(payloadBytes: number): void {
    if (!this.#finish(payloadBytes)) return;
    // After a message, only the rest of the current read can be unfinished.
    this.#finishedBytes = Math.max(this.#finishedBytes, this.#readBytes() - READ_BYTES);
  }

  /** Notes a ping or a pong. The assumed overhead of many would hide the fragments between them. */
  onControlFrame(payloadBytes: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#controlMs < MIN_CONTROL_INTERVAL_MS) return;
    this.#controlMs = nowMs;
    this.#finish(payloadBytes);
  }

  /** Returns whether it has corrected the estimate. */
  #finish(payloadBytes: number): boolean {
    const overheadBytes = MESSAGE_OVERHEAD_BYTES + OVERHEAD_SHARE * payloadBytes;
    this.#finishedBytes += payloadBytes + overheadBytes;
    this.#overheadBytes += overheadBytes;
    if (this.#overheadBytes < MAX_OVERHEAD_BYTES) return false;
    this.#finishedBytes = Math.min(this.#finishedBytes, this.#readBytes());
    this.#overheadBytes = 0;
    return true;
  }

  /** Returns the growth since the last sample. */
  sample(): number {
    const before = this.#sampledBytes;
    this.#sampledBytes = this.bytes;
    return Math.max(0, this.#sampledBytes - before);
  }
}

export interface InputSamplerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** See `SessionMemory.onBuffered`. */
  readonly onBuffered: (bytes: number) => void;
}

/** Its work does not grow with the number of sockets, and it never wakes an idle thread. */
export class InputSampler {
  readonly #deps: InputSamplerDeps;
  readonly #inputs = new SlotTable<HiddenInput>();
  #isRunning = false;
  #sampledMs = 0;
  #samples = 0;

  constructor(deps: InputSamplerDeps) {
    this.#deps = deps;
  }

  /** Returns a function that removes the input, which must be called once. */
  add(input: HiddenInput): () => void {
    const slot = this.#inputs.add(input);
    if (!this.#isRunning) afterNextEvent(this.#onEvent);
    this.#isRunning = true;
    return () => this.#inputs.delete(slot);
  }

  readonly #onEvent = (): void => {
    const { clock, timers } = this.#deps;
    if (clock.monotonicMs() - this.#sampledMs >= SAMPLE_PERIOD_MS) this.#sample();
    else timers.after(SAMPLE_PERIOD_MS, this.#sample).unref();
  };

  readonly #sample = (): void => {
    const inputs = this.#inputs;
    this.#isRunning = inputs.size > 0;
    if (!this.#isRunning) return;
    // Sockets that opened together have adjacent slots, and often upload together.
    const stride = Math.ceil(inputs.slots / SAMPLE_SOCKETS);
    let grownBytes = 0;
    for (let slot = this.#samples++ % stride; slot < inputs.slots; slot += stride)
      grownBytes += inputs.get(slot)?.sample() ?? 0;
    this.#deps.onBuffered(stride * grownBytes);
    this.#sampledMs = this.#deps.clock.monotonicMs();
    afterNextEvent(this.#onEvent);
  };
}
