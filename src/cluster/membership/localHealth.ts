/**
 * Lifeguard's local health multiplier. A slow node sees healthy peers miss its deadlines, so it
 * scores evidence of its own slowness and lengthens its probe timeouts accordingly.
 */

/** The worst score. Timeouts are scaled by at most `1 + SCORE_MAX`. */
export const SCORE_MAX = 8;

/** This node's local health score. */
export class Awareness {
  #score = 0;

  /** 0 (healthy) to `SCORE_MAX`. */
  get score(): number {
    return this.#score;
  }

  /** Adds `delta` to the score. Positive values mean worse health. */
  applyDelta(delta: number): void {
    this.#score = Math.min(SCORE_MAX, Math.max(0, this.#score + delta));
  }

  /** Scales a timeout by the current score. */
  scaleTimeout(timeoutMs: number): number {
    return timeoutMs * (1 + this.#score);
  }
}
