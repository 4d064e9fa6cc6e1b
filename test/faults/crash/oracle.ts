/**
 * The oracle: an external record of the values that each key may hold. A key has a single
 * sequential writer, so its history is a list of states:
 *
 *   checked │ acknowledged │ acknowledged │ in flight
 *      0            1              2            3
 *
 * After a crash the key must be in state 2 or 3. State 0 or 1 means that an acknowledged write was
 * lost. Any other value is a phantom.
 */

/** A value, or undefined if the key is absent. */
export type State = string | undefined;

interface Write {
  readonly state: State;
  /** Timestamps are from `performance.now`. */
  readonly sentMs: number;
  ackedMs: number | undefined;
}

/** A write that awaits its response. */
export interface PendingWrite {
  acknowledge(): void;
  /** The write definitely did not take effect. */
  reject(): void;
}

export interface Verdict {
  /**
   * `lost` and `stale` mean that acknowledged writes are gone, leaving the key absent or with an
   * older value. A `phantom` was never written, or was overwritten before the previous check.
   */
  readonly kind: 'ok' | 'lost' | 'stale' | 'phantom';
  /** When the earliest lost write was acknowledged. */
  readonly lostMs?: number | undefined;
  /** When the recovered value was sent. */
  readonly foundMs?: number | undefined;
}

export class KeyOracle {
  readonly key: string;
  #writes: Write[];

  /** The key starts out absent unless `state` is given. */
  constructor(key: string, state?: State) {
    this.key = key;
    this.#writes = [{ state, sentMs: 0, ackedMs: 0 }];
  }

  /** Returns a copy, for checking another outcome of the same run. */
  copy(): KeyOracle {
    const copy = new KeyOracle(this.key);
    copy.#writes = [...this.#writes];
    return copy;
  }

  /** The state once all writes sent so far have taken effect. */
  get state(): State {
    return this.#writes.at(-1)?.state;
  }

  /** Records a write that results in `state`. */
  send(state: State): PendingWrite {
    const write: Write = { state, sentMs: performance.now(), ackedMs: undefined };
    this.#writes.push(write);
    return {
      acknowledge: () => {
        write.ackedMs ??= performance.now();
      },
      reject: () => {
        this.#writes = this.#writes.filter((other) => other !== write);
      },
    };
  }

  /**
   * Checks the state found after a crash and makes it the new baseline. With `mayEvict`, the key
   * may be absent and reappear after the next restart with the value it had when it was evicted.
   */
  check(found: State, mayEvict = false): Verdict {
    const writes = this.#writes;
    if (mayEvict && found === undefined) {
      this.#writes = writes.slice(writes.findLastIndex(({ ackedMs }) => ackedMs !== undefined));
      return { kind: 'ok' };
    }
    this.#writes = [{ state: found, sentMs: 0, ackedMs: 0 }];
    const at = writes.findLastIndex(({ state }) => state === found);
    if (at < 0) return { kind: 'phantom' };
    const lost = writes.slice(at + 1).find(({ ackedMs }) => ackedMs !== undefined);
    // Values are unique, but an absent key could result from any of its deletes.
    const foundMs = found === undefined ? undefined : writes[at]?.sentMs;
    if (lost === undefined) return { kind: 'ok', foundMs };
    return { kind: found === undefined ? 'lost' : 'stale', lostMs: lost.ackedMs, foundMs };
  }
}

export interface Results {
  /** Acknowledged writes. */
  acked: number;
  /** Keys that lost an acknowledged value, and keys that hold an older one. */
  lost: number;
  stale: number;
  /** Phantom values and all other failures. */
  failed: number;
  faultsFired: number;
  /** Recoveries after which all keys were checked. */
  checks: number;
  /** The longest time from the acknowledgement of a lost write to the crash. */
  lossMs: number;
  problems: string[];
}

export function emptyResults(): Results {
  const counts = { acked: 0, lost: 0, stale: 0, failed: 0, faultsFired: 0 };
  return { ...counts, checks: 0, lossMs: 0, problems: [] };
}

/** Records a failure other than a lost or stale value. */
export function recordFailure(results: Results, problem: string): void {
  results.failed++;
  results.problems.push(problem);
}

/**
 * Records a verdict. Losing a write acknowledged at most `allowedMs` before the crash is permitted,
 * but still measured.
 */
export function recordVerdict(
  results: Results,
  key: string,
  verdict: Verdict,
  crashMs: number,
  allowedMs: number,
): void {
  if (verdict.kind === 'ok') return;
  if (verdict.kind === 'phantom') {
    recordFailure(results, `${key} holds a value that was never written`);
    return;
  }
  const lossMs = crashMs - (verdict.lostMs ?? 0);
  results.lossMs = Math.max(results.lossMs, lossMs);
  if (allowedMs > 0 && lossMs <= allowedMs) return;
  results[verdict.kind]++;
  results.problems.push(
    `${key} lost a write acknowledged ${Math.round(lossMs)} ms before the crash`,
  );
}

/**
 * Checks that recovery restored a prefix of the history: no surviving value may have been sent
 * after a lost write was acknowledged. This holds only for a node with a single I/O thread.
 */
export function checkPrefix(
  results: Results,
  verdicts: readonly (Verdict & { readonly key: string })[],
): void {
  const lostMs = Math.min(...verdicts.map((verdict) => verdict.lostMs ?? Number.POSITIVE_INFINITY));
  for (const { key, foundMs = 0 } of verdicts) {
    if (foundMs <= lostMs) continue;
    const laterMs = Math.round(foundMs - lostMs);
    recordFailure(results, `${key} holds a value sent ${laterMs} ms after a lost write`);
  }
}
