/**
 * One thread's counts and latencies of client requests. The table is in shared memory, so the main
 * thread reads it without a message, and it outlives a thread that fails.
 *
 *   table   | rows in use, i32 atomic | row | row | …
 *   row     | name, 64 bytes | latency histogram | 8 counts for each database and for none |
 *
 * A row is added when a command is first used, so the memory of the others is never touched.
 */
import { DATABASES } from '../../base/databases.js';
import {
  HISTOGRAM_WORDS,
  type LatencyHistogram,
  readHistogram,
  recordLatency,
} from '../../base/latencyHistogram.js';

export type Protocol = 'websocket' | 'http' | 'grpc' | 'thrift' | 'resp';

/**
 * - `hit`, `miss`: a read of one key has found it, or has not.
 * - `ok`: any other request that has run, also a write whose condition did not hold.
 * - `error`: it was invalid, or it failed.
 * - `refused`: access control or a limit has kept it from running.
 * - `canceled`: the client left before the response.
 */
export const OUTCOMES = ['hit', 'miss', 'ok', 'error', 'refused', 'canceled'] as const;
export type OutcomeName = (typeof OUTCOMES)[number];
export const OUTCOME = { hit: 0, miss: 1, ok: 2, error: 3, refused: 4, canceled: 5 } as const;
export type Outcome = (typeof OUTCOME)[OutcomeName];

/** Stands for the database of strong keys, channels and commands without keys. */
export const NO_DATABASE = DATABASES;

export interface SeriesName {
  readonly protocol: Protocol;
  /** A name from a command table, or `unknown`. Never text from a client. */
  readonly command: string;
  /** Whether it counts among the reads, the writes or neither. */
  readonly access: 'read' | 'write' | 'none';
}

export interface DatabaseCounts {
  /** May be `NO_DATABASE`. */
  readonly database: number;
  readonly outcomes: Readonly<Record<OutcomeName, number>>;
  /** Keys that reads have found: those of the outcome `hit`, and those of `countLookups`. */
  readonly hits: number;
  readonly misses: number;
}

/** The totals of one command of one protocol since the node started. */
export interface SeriesStats extends SeriesName {
  /** Only those with requests. */
  readonly databases: readonly DatabaseCounts[];
  /** From arrival to response. Canceled requests and those that wait on purpose are not timed. */
  readonly latency: LatencyHistogram;
}

const WORD_BYTES = 8;
const HEADER_WORDS = 8;
const NAME_WORDS = 8;
const HISTOGRAM_AT = NAME_WORDS;
const COUNTS_AT = HISTOGRAM_AT + HISTOGRAM_WORDS;
const KEYS_FOUND = OUTCOMES.length;
const KEYS_MISSING = KEYS_FOUND + 1;
const DATABASE_WORDS = KEYS_MISSING + 1;
const ROW_WORDS = COUNTS_AT + (NO_DATABASE + 1) * DATABASE_WORDS;
/** More than the commands of all protocols together. */
const MAX_ROWS = 768;

export const REQUEST_TABLE_BYTES = (HEADER_WORDS + MAX_ROWS * ROW_WORDS) * WORD_BYTES;

export const seriesKey = ({ protocol, command, access }: SeriesName): string =>
  `${protocol} ${command} ${access}`;

/** The row of one command of one protocol. Only the table's thread may write to it. */
export class Series implements SeriesName {
  readonly protocol: Protocol;
  readonly command: string;
  readonly access: SeriesName['access'];
  readonly #words: Float64Array;

  constructor({ protocol, command, access }: SeriesName, words: Float64Array) {
    this.protocol = protocol;
    this.command = command;
    this.access = access;
    this.#words = words;
  }

  count(database: number, outcome: Outcome, requests = 1): void {
    (this.#words[COUNTS_AT + database * DATABASE_WORDS + outcome] as number) += requests;
  }

  /** For a read of a tagged entry, which only the client can find to be invalid. */
  turnHitIntoMiss(database: number): void {
    this.count(database, OUTCOME.hit, -1);
    this.count(database, OUTCOME.miss);
  }

  /** Counts the keys of a request that reads several, and whose own outcome is `ok`. */
  countLookups(database: number, hits: number, misses: number): void {
    const at = COUNTS_AT + database * DATABASE_WORDS;
    (this.#words[at + KEYS_FOUND] as number) += hits;
    (this.#words[at + KEYS_MISSING] as number) += misses;
  }

  /** Records the time from arrival to response of `requests` that arrived and ended together. */
  time(durationMs: number, requests = 1): void {
    recordLatency(this.#words, HISTOGRAM_AT, durationMs * 1000, requests);
  }

  read(): SeriesStats {
    const databases: DatabaseCounts[] = [];
    for (let database = 0; database <= NO_DATABASE; database++) {
      const at = COUNTS_AT + database * DATABASE_WORDS;
      // Most databases have no counts, and a view for each would take longer than all the rest.
      let hasCounts = false;
      for (let n = 0; n < DATABASE_WORDS; n++) hasCounts ||= (this.#words[at + n] as number) > 0;
      if (hasCounts)
        databases.push(databaseCounts(database, this.#words.subarray(at, at + DATABASE_WORDS)));
    }
    const { protocol, command, access } = this;
    const latency = readHistogram(this.#words, HISTOGRAM_AT);
    return { protocol, command, access, databases, latency };
  }
}

function databaseCounts(database: number, counts: Float64Array): DatabaseCounts {
  const [hit = 0, miss = 0, ok = 0, error = 0, refused = 0, canceled = 0] = counts;
  return {
    database,
    outcomes: { hit, miss, ok, error, refused, canceled },
    hits: hit + (counts[KEYS_FOUND] ?? 0),
    misses: miss + (counts[KEYS_MISSING] ?? 0),
  };
}

export class RequestTable {
  readonly #words: Float64Array<SharedArrayBuffer>;
  readonly #rowCount: Int32Array<SharedArrayBuffer>;
  readonly #series = new Map<string, Series>();

  constructor(buffer = new SharedArrayBuffer(REQUEST_TABLE_BYTES), at = 0) {
    this.#words = new Float64Array(buffer, at, REQUEST_TABLE_BYTES / WORD_BYTES);
    this.#rowCount = new Int32Array(buffer, at, 1);
  }

  /** Finds or adds a row. Only for the table's thread, which should keep the result. */
  series(name: SeriesName): Series {
    this.#loadRows();
    const key = seriesKey(name);
    const known = this.#series.get(key);
    if (known !== undefined) return known;
    const row = this.#series.size;
    if (row === MAX_ROWS || this.#nameAt(row).fill(0).write(key) < key.length)
      throw new RangeError(`the request table has no room for ${key}`);
    Atomics.store(this.#rowCount, 0, row + 1);
    return this.series(name);
  }

  read(): SeriesStats[] {
    this.#loadRows();
    return [...this.#series.values()].map((series) => series.read());
  }

  #loadRows(): void {
    for (let row = this.#series.size; row < Atomics.load(this.#rowCount, 0); row++) {
      const key = this.#nameAt(row).toString().replace(/\0+$/, '');
      const [protocol, command, access] = key.split(' ');
      const name = { protocol, command, access } as SeriesName;
      this.#series.set(key, new Series(name, this.#rowAt(row)));
    }
  }

  #rowAt(row: number): Float64Array<SharedArrayBuffer> {
    const at = HEADER_WORDS + row * ROW_WORDS;
    return this.#words.subarray(at, at + ROW_WORDS);
  }

  #nameAt(row: number): Buffer {
    const { buffer, byteOffset } = this.#rowAt(row);
    return Buffer.from(buffer, byteOffset, NAME_WORDS * WORD_BYTES);
  }
}
