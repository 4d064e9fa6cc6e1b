/**
 * The counts that a client expects of its node. They follow from the responses that it got, so a
 * request that fails because a node is slow or suspected is simply expected as a failure.
 */
import type { ConsistencyLevel } from '../../../src/base/consistencyLevel.js';
import type { TestServer } from '../support/server.js';

export type Outcome = 'hit' | 'miss' | 'ok' | 'error' | 'refused' | 'canceled';
export type Database = number | 'none';

/** One client's part of a round. The other nodes get the same requests for the same slots. */
export interface Turn {
  readonly server: TestServer;
  readonly token: string;
  readonly level: ConsistencyLevel;
  readonly database: number;
  /** Starts the names of its keys. */
  readonly prefix: string;
  readonly counts: ExpectedCounts;
}

export interface Workload {
  readonly protocol: string;
  /** The Redis commands that prepare its keys, each with one key. */
  setup(prefix: string): (readonly string[])[];
  send(turn: Turn): Promise<void>;
}

/** The database that the clears empty, so that the other requests keep their keys. */
export const CLEARED_DATABASE = 15;

const RESULTS = /^(OK|NOT_FOUND|EXISTS|VERSION_MISMATCH)$/;
const REFUSALS = /^(FORBIDDEN|RATE_LIMITED|TOO_LARGE|BUSY)$/;

export class ExpectedCounts {
  /** By `protocol command database outcome`. */
  readonly requests: Record<string, number> = {};
  hits = 0;
  misses = 0;
  /** False after a request on several nodes has failed: some of them may have read their keys. */
  hasExactLookups = true;
  readonly #protocol: string;

  constructor(protocol: string) {
    this.#protocol = protocol;
  }

  static sum(expectedCounts: readonly ExpectedCounts[]): ExpectedCounts {
    const sum = new ExpectedCounts('');
    for (const { requests, hits, misses, hasExactLookups } of expectedCounts) {
      for (const [series, count] of Object.entries(requests))
        sum.requests[series] = (sum.requests[series] ?? 0) + count;
      sum.addLookups(hits, misses);
      sum.hasExactLookups &&= hasExactLookups;
    }
    return sum;
  }

  add(command: string, database: Database, outcome: Outcome): void {
    const series = `${this.#protocol} ${command} ${database} ${outcome}`;
    this.requests[series] = (this.requests[series] ?? 0) + 1;
    this.addLookups(Number(outcome === 'hit'), Number(outcome === 'miss'));
  }

  addLookups(hits: number, misses: number): void {
    this.hits += hits;
    this.misses += misses;
  }

  /** For a response with the name of a native status. An inspection is no hit or miss. */
  addStatus(command: string, database: Database, status: string, isInspection = false): void {
    const isLookup = !isInspection && /^(get|strong_get|elements)$/.test(command);
    if (isLookup && status === 'OK') this.add(command, database, 'hit');
    else if (isLookup && status === 'NOT_FOUND') this.add(command, database, 'miss');
    else if (RESULTS.test(status)) this.add(command, database, 'ok');
    else this.add(command, database, REFUSALS.test(status) ? 'refused' : 'error');
  }
}

const VALUES = 40;

/** The keys of the protocols other than Redis'. Each is in the same slot in every turn. */
export class Keys {
  readonly #prefix: string;
  #values = 0;
  #absent = 0;

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  static setup(prefix: string): string[][] {
    const keys = new Keys(prefix);
    const values = Array.from({ length: VALUES }, () => ['set', keys.value(), '1']);
    return [...values, ['rpush', keys.list, 'a']];
  }

  /** A key with a number, which no earlier request has used. */
  value(): string {
    if (this.#values === VALUES) throw new Error('too few values have been prepared');
    return `${this.#prefix}{${this.#values++}}`;
  }

  absent(): string {
    return `${this.#prefix}absent{${this.#absent++}}`;
  }

  get list(): string {
    return `${this.#prefix}{list}`;
  }

  /** For a hit, a miss, and an error of the commands that check the type. */
  ofEachKind(): string[] {
    return [this.value(), this.absent(), this.list];
  }
}
