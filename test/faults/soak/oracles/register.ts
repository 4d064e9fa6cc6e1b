/**
 * The oracle for a cache key. It needs no versions, so it works for every protocol. A read may
 * return any write that had begun, unless that was rejected, had expired, or was superseded:
 *
 *   write a  ├──┤                 b began after a was acknowledged, and was acknowledged before
 *   write b        ├──┤           the read began, so the read must not return a.
 *   write c     ├ ─ ─ ─ ─ ─ ─ ─   The outcome of c is unknown: it may take effect at any time.
 *   read                ├──┤
 *
 * That is the guarantee of `quorum`, and less than linearizability: two reads may disagree about
 * concurrent writes. Times are from `performance.now()`.
 */

export interface Write {
  readonly via: string;
  /** Undefined for a delete. */
  readonly value: string | undefined;
  readonly ttlMs?: number | undefined;
  readonly startMs: number;
  endMs: number;
  outcome: 'ok' | 'failed' | 'unknown';
}

export interface Read {
  readonly via: string;
  readonly value: string | undefined;
  readonly startMs: number;
  readonly endMs: number;
  /** The read must reflect the writes that were acknowledged before this time. */
  readonly freshAsOfMs: number;
}

/** The `freshAsOfMs` of a read that may be stale. */
export const ANY_AGE = Number.NEGATIVE_INFINITY;
/** Allows for the nodes' clocks, which count whole milliseconds and may be slewed. */
const EXPIRY_SLACK_MS = 50;

function hasExpired({ outcome, endMs, ttlMs }: Write, { startMs }: Read): boolean {
  return outcome === 'ok' && ttlMs !== undefined && startMs > endMs + ttlMs + EXPIRY_SLACK_MS;
}

export class RegisterHistory {
  readonly key: string;
  /** Starts with the absence of the key. */
  writes: Write[] = [
    { via: '', value: undefined, startMs: ANY_AGE, endMs: ANY_AGE, outcome: 'ok' },
  ];
  reads: Read[] = [];

  constructor(key: string) {
    this.key = key;
  }

  /** The caller sets the end and the outcome when it knows them. */
  beginWrite(write: Pick<Write, 'via' | 'value' | 'ttlMs'>): Write {
    const times = { startMs: performance.now(), endMs: Number.POSITIVE_INFINITY };
    const begun: Write = { ...write, ...times, outcome: 'unknown' };
    this.writes.push(begun);
    return begun;
  }

  /** Describes each wrong read. Call it while no write is in flight, which could still fail. */
  problems(): string[] {
    return this.reads.flatMap((read) => {
      const problem = this.#problemOf(read);
      const { via, value, startMs } = read;
      const title = `a read via ${via} at ${Math.round(startMs)} ms returned ${value ?? 'nothing'}`;
      return problem === undefined ? [] : [`${title}, which ${problem}`];
    });
  }

  /** Forgets the reads, and the writes that no later read may return. */
  prune(): void {
    this.writes = this.#notSuperseded(performance.now()).filter((one) => one.outcome !== 'failed');
    this.reads = [];
  }

  #notSuperseded(asOfMs: number): Write[] {
    const earlier = this.writes.filter(({ outcome, endMs }) => outcome === 'ok' && endMs < asOfMs);
    const lastStartMs = Math.max(...earlier.map(({ startMs }) => startMs));
    return this.writes.filter(({ outcome, endMs }) => outcome !== 'ok' || endMs >= lastStartMs);
  }

  #problemOf(read: Read): string | undefined {
    const matches = (one: Write): boolean => one.value === read.value && one.startMs <= read.endMs;
    const current = this.#notSuperseded(read.freshAsOfMs).filter(matches);
    const applied = current.filter(({ outcome }) => outcome !== 'failed');
    if (applied.some((write) => !hasExpired(write, read))) return undefined;
    if (applied.length > 0) return 'had expired';
    if (read.value === undefined) return 'loses an acknowledged write';
    return current.length > 0 ? 'was rejected' : 'was superseded, or never written';
  }
}
