import cliProgress from 'cli-progress';
import { systemClock } from '../../base/clock.js';
import { systemTimers, type Timer } from '../../base/timers.js';
import type { Output } from '../context.js';

const UPDATE_MS = 200;

/** A bar that follows steps of an expected duration. Without a terminal, each step is a line. */
export class Progress {
  readonly #stream: Output;
  readonly #bar: cliProgress.SingleBar;
  #timer: Timer | undefined;
  #plannedMs = 0;

  /** `totalMs` is the sum of the steps' expected durations. */
  constructor(stream: Output, totalMs: number) {
    const format = '{bar} {percentage}% | {step}';
    // By default the library turns the terminal's line wrapping off, and a kill would leave it so.
    const options = { stream, format, barsize: 30, clearOnComplete: true, linewrap: true };
    this.#stream = stream;
    this.#bar = new cliProgress.SingleBar(options, cliProgress.Presets.shades_classic);
    this.#bar.start(totalMs, 0, { step: '' });
  }

  step(step: string, expectedMs: number): void {
    if (!this.#stream.isTTY) this.#stream.write(`${step}\n`);
    const doneMs = this.#plannedMs;
    const startMs = systemClock.monotonicMs();
    this.#plannedMs += expectedMs;
    this.#timer?.cancel();
    this.#timer = systemTimers.every(UPDATE_MS, () => {
      const elapsedMs = systemClock.monotonicMs() - startMs;
      this.#bar.update(doneMs + Math.min(expectedMs, elapsedMs), { step });
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#bar.stop();
  }
}
