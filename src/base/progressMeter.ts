/** How far some work is, and an estimate of the time that it still needs. */
import type { Clock } from './clock.js';
import { MS_PER_S } from './durations.js';

export interface WorkProgress {
  /** From 0 to 1. */
  readonly share: number;
  /** Absent while there is no rate to estimate it from. */
  readonly remainingMs?: number | undefined;
}

/** The rate is that of the last one or two such windows, so it follows a new rate limit. */
const WINDOW_MS = 15_000;
/** Longer times are given in minutes. */
const MAX_SECONDS = 120;

export class ProgressMeter {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** The starts of the windows, oldest first. */
  #samples: { readonly share: number; readonly atMs: number }[] = [];
  #share = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  record(share: number): void {
    const atMs = this.#clock.monotonicMs();
    const last = this.#samples.at(-1);
    if (last === undefined || share < this.#share) this.#samples = [{ share, atMs }];
    else if (atMs - last.atMs >= WINDOW_MS) this.#samples = [last, { share, atMs }];
    this.#share = share;
  }

  read(): WorkProgress {
    const share = this.#share;
    const [first] = this.#samples;
    if (first === undefined || share === first.share || share >= 1) return { share };
    const elapsedMs = this.#clock.monotonicMs() - first.atMs;
    return { share, remainingMs: Math.round((elapsedMs * (1 - share)) / (share - first.share)) };
  }
}

/** Work that is still reported has not ended, so this is at most 99. */
export function percentOf({ share }: WorkProgress): number {
  return Math.min(Math.floor(100 * share), 99);
}

/** A suffix such as ", about 40 s left"; empty without an estimate. */
export function timeLeftSuffix({ remainingMs }: WorkProgress): string {
  if (remainingMs === undefined) return '';
  const seconds = Math.ceil(remainingMs / MS_PER_S);
  const time = seconds <= MAX_SECONDS ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
  return `, about ${time} left`;
}
