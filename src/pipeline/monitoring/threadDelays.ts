/**
 * Finds what a slow request has waited for. Timing the stages of every request would slow them all,
 * so the cause is inferred afterwards, from three things that cost next to nothing:
 *
 * - The kernel counts the time for which the thread was ready but had no core. That is sampled
 *   when requests arrive, at most once in `SAMPLE_MS`.
 * - Work that blocks the thread is timed anyway: a write to the data log, or a client's turn in the
 *   fair queue. It is kept as a span if it took a millisecond or more.
 * - A stage that delivers a response late marks its session (`Session.waitedFor`).
 *
 * The wait for a core, or else the spans, decide if they cover half of the request's time. They
 * come before the mark: a long script still ends with a short fsync, and a thread that is held up
 * reads even the response of a fast peer late.
 */
import type { Clock } from '../../base/clock.js';
import type { WaitCause } from '../../protocol/http/waitCauses.js';

const SAMPLE_MS = 5;
/** Under load, they reach back five seconds. A longer request is judged by its end. */
const SAMPLES = 1024;
const MIN_SPAN_MS = 1;
const MAX_SPANS = 256;

/** What a stage can wait for. */
export type StageWait = Extract<WaitCause, 'peer' | 'disk'>;

export interface Wait {
  readonly waited_for: WaitCause;
  /** The label of the client that has taken the most time, for `other_client`. */
  readonly other_client?: string;
}

/** The sender of a request. */
export interface Waiter {
  readonly label: string;
  readonly waitedFor?: StageWait | undefined;
}

interface Span {
  readonly startMs: number;
  readonly endMs: number;
  /** Absent for the disk. The reference must not keep a closed connection's buffers. */
  readonly client: { readonly label: string; readonly session: WeakRef<Waiter> } | undefined;
}

export class ThreadDelays {
  readonly #clock: Clock;
  readonly #readRunDelayMs: (() => number) | undefined;
  /** Two rings, with `#samples` entries written so far. */
  readonly #sampleTimesMs = new Float64Array(SAMPLES);
  readonly #runDelaysMs = new Float64Array(SAMPLES);
  #samples = 0;
  #nextSampleMs: number;
  /** The oldest first. They do not overlap. */
  readonly #spans: Span[] = [];

  /** `readRunDelayMs` returns the thread's total wait for a core, where the system counts it. */
  constructor(clock: Clock, readRunDelayMs?: () => number) {
    this.#clock = clock;
    this.#readRunDelayMs = readRunDelayMs;
    this.#nextSampleMs = readRunDelayMs ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  }

  /** Like all times here, `nowMs` is monotonic. */
  onArrival(nowMs: number): void {
    if (nowMs >= this.#nextSampleMs) this.#sample(nowMs);
  }

  #sample(nowMs: number): void {
    const slot = this.#samples++ % SAMPLES;
    this.#sampleTimesMs[slot] = nowMs;
    this.#runDelaysMs[slot] = this.#readRunDelayMs?.() ?? 0;
    this.#nextSampleMs = nowMs + SAMPLE_MS;
  }

  /** Until now, the thread has worked for `session`, or without one has waited for the disk. */
  onBlocked(durationMs: number, session?: Waiter): void {
    if (durationMs < MIN_SPAN_MS) return;
    const endMs = this.#clock.monotonicMs();
    const startMs = Math.max(endMs - durationMs, this.#spans.at(-1)?.endMs ?? -Infinity);
    const client = session && { label: session.label, session: new WeakRef(session) };
    if (this.#spans.push({ startMs, endMs, client }) > MAX_SPANS) this.#spans.shift();
  }

  /**
   * For a request that ends now. If `waiter` is no session, as for HTTP, all work under its label
   * counts as its own.
   */
  causeOf(arrivalMs: number, waiter: Waiter, isSession: boolean): Wait {
    const nowMs = this.#clock.monotonicMs();
    const durationMs = nowMs - arrivalMs;
    if (this.#hasLackedCore(arrivalMs, nowMs)) return { waited_for: 'cpu' };
    let diskMs = 0;
    let ownMs = 0;
    let othersMs = 0;
    const msByLabel = new Map<string, number>();
    for (let at = this.#spans.length - 1; at >= 0; at--) {
      const { startMs, endMs, client } = this.#spans[at] as Span;
      if (endMs <= arrivalMs) break;
      const spanMs = endMs - Math.max(startMs, arrivalMs);
      if (client === undefined) diskMs += spanMs;
      else if (isSession ? client.session.deref() === waiter : client.label === waiter.label)
        ownMs += spanMs;
      else {
        othersMs += spanMs;
        msByLabel.set(client.label, spanMs + (msByLabel.get(client.label) ?? 0));
      }
    }
    const blockedMs = diskMs + ownMs + othersMs;
    if (2 * blockedMs <= durationMs) return { waited_for: waiter.waitedFor ?? 'none' };
    if (othersMs <= Math.max(diskMs, ownMs))
      return { waited_for: diskMs > ownMs ? 'disk' : 'none' };
    const [label] = [...msByLabel].reduce((a, b) => (b[1] > a[1] ? b : a));
    return { waited_for: 'other_client', other_client: label };
  }

  #hasLackedCore(arrivalMs: number, nowMs: number): boolean {
    if (this.#readRunDelayMs === undefined || this.#samples === 0) return false;
    const timeOf = (n: number): number => this.#sampleTimesMs[n % SAMPLES] as number;
    const oldest = Math.max(0, this.#samples - SAMPLES);
    let n = this.#samples - 1;
    while (n > oldest && timeOf(n) > arrivalMs) n--;
    const delayMs = this.#readRunDelayMs() - (this.#runDelaysMs[n % SAMPLES] as number);
    return 2 * delayMs > nowMs - timeOf(n);
  }
}
