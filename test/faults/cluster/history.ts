/**
 * The oracle: an external record, per key, of the values sent and the versions acknowledged. A key
 * can have several writers, and an unacknowledged write may take effect at any later time, so the
 * check uses versions rather than real-time order:
 *
 *   acknowledged  v3 v7 v5      a read must return v7 or newer,
 *   unknown       'x'           and its value must be one that was sent
 */
import type { ConsistencyLevel } from '../../../src/client/index.js';

/** The result of a read. Version 0 means that the key is absent. */
export interface ReadResult {
  readonly version: bigint;
  readonly value: string | undefined;
}

export const ABSENT: ReadResult = { version: 0n, value: undefined };

interface Acknowledgement {
  readonly version: bigint;
  readonly level: ConsistencyLevel;
  readonly atMs: number;
}

export type Verdict =
  | { readonly kind: 'ok' }
  /** A write acknowledged at `atMs` (from `performance.now`) is missing. */
  | { readonly kind: 'lost' | 'stale'; readonly atMs: number }
  | { readonly kind: 'phantom' };

const OK: Verdict = { kind: 'ok' };

export class History {
  readonly key: string;
  readonly #sent = new Set<string>();
  /** Values that were definitely not written, with the error for each. */
  readonly #rejected = new Map<string, string>();
  #acknowledged: Acknowledgement[] = [];

  constructor(key: string) {
    this.key = key;
  }

  send(value: string): void {
    this.#sent.add(value);
  }

  /** Records that a write definitely did not take effect. */
  reject(value: string, reason: string): void {
    this.#sent.delete(value);
    this.#rejected.set(value, reason);
  }

  /** Explains why a value should never have been read. */
  explainPhantom(value: string | undefined): string {
    const reason = this.#rejected.get(value ?? '');
    return reason === undefined
      ? 'the value was never written'
      : `the write was rejected: ${reason}`;
  }

  acknowledge(version: bigint, level: ConsistencyLevel): void {
    this.#acknowledged.push({ version, level, atMs: performance.now() });
    // Only the highest version at each consistency level matters.
    if (this.#acknowledged.length > 64) this.#acknowledged = this.#highestPerLevel();
  }

  #highestPerLevel(): Acknowledgement[] {
    return (['one', 'quorum', 'all'] as const).flatMap((level) => {
      const acks = this.#acknowledged.filter((ack) => ack.level === level);
      acks.sort((a, b) => (a.version < b.version ? 1 : -1));
      return acks.slice(0, 1);
    });
  }

  /** The size of the key and the last value sent. Both are ASCII. */
  get bytes(): number {
    return this.key.length + ([...this.#sent].at(-1)?.length ?? 0);
  }

  get hasAck(): boolean {
    return this.#acknowledged.length > 0;
  }

  /** The highest version acknowledged at `quorum` or `all`. */
  get quorumVersion(): bigint {
    let highest = 0n;
    for (const { version, level } of this.#acknowledged) {
      if (level !== 'one' && version > highest) highest = version;
    }
    return highest;
  }

  /** Checks the final value, after convergence. */
  checkFinal({ version, value }: ReadResult): Verdict {
    if (value !== undefined && !this.#sent.has(value)) return { kind: 'phantom' };
    const missing = this.#acknowledged.filter((ack) => ack.version > version);
    const [first] = missing.sort((a, b) => a.atMs - b.atMs);
    if (first === undefined) return OK;
    return { kind: value === undefined ? 'lost' : 'stale', atMs: first.atMs };
  }

  /** Checks a read that started after `minVersion` was acknowledged at `quorum`. */
  checkRead({ version, value }: ReadResult, minVersion: bigint): 'ok' | 'stale' | 'phantom' {
    if (value !== undefined && !this.#sent.has(value)) return 'phantom';
    return version < minVersion ? 'stale' : 'ok';
  }
}

export class Histories {
  readonly #keys = new Map<string, History>();

  of(key: string): History {
    let history = this.#keys.get(key);
    if (history === undefined) {
      history = new History(key);
      this.#keys.set(key, history);
    }
    return history;
  }

  /** The keys with at least one acknowledged write. */
  get acknowledged(): History[] {
    return [...this.#keys.values()].filter(({ hasAck }) => hasAck);
  }
}
