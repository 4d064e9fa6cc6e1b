/**
 * Saves the `PositionTable` in the data log, and loads it again.
 *
 * A commit that ends at a cut adds one record with the rows that have changed. It is part of the
 * commit's batch, so a crash keeps both the keys and their positions, or neither. Each file begins
 * with a record of all rows. So a start needs only the last file, and compaction drops the others.
 *
 *   value   0 master's index f64 | 8 scheme | 20 expiry horizon f64
 *           | 28 rows, each after its partition u32
 *
 * The master's index is that of the commit's cut if the node has made changes that no entry has
 * yet, and otherwise 0.
 */
import { SLOTS } from '../../base/slot.js';
import { encodeRecord } from '../format/record.js';
import {
  inexact,
  POSITION_BYTES,
  type Position,
  type PositionTable,
  ROW_BYTES,
  readPosition,
  SCHEME_BYTES,
} from './positionTable.js';

const SCHEME_AT = 8;
const HORIZON_AT = SCHEME_AT + SCHEME_BYTES;
const ROWS_AT = HORIZON_AT + 8;
/** A horizon that has moved this far is logged by itself. A start loads what has expired since. */
const HORIZON_STEP_MS = 60_000;
const PARTITION_BYTES = 4;
const LISTED_BYTES = PARTITION_BYTES + ROW_BYTES;
const IS_USED_AT = ROWS_AT;
const TABLE_AT = IS_USED_AT + 4;
export const LOGGED_POSITIONS_BYTES = TABLE_AT + SLOTS * ROW_BYTES;
const NO_KEY = new Uint8Array(0);

const isZero = (bytes: Uint8Array): boolean => bytes.every((byte) => byte === 0);

const recordOf = (value: Uint8Array): Uint8Array =>
  encodeRecord({ kind: 'positions', encoding: 0, version: 0n, expiryMs: 0, key: NO_KEY, value });

/**
 * The table as of a point in the log: the sum of the records up to there.
 *
 *   memory   0 the start of the last record's value | 28 whether there is one u8 | 32 all rows
 */
export class LoggedPositions {
  readonly #memory: Buffer;
  readonly #head: Buffer;
  readonly #rows: Buffer;

  constructor(memory: Buffer = Buffer.alloc(LOGGED_POSITIONS_BYTES)) {
    this.#memory = memory;
    this.#head = memory.subarray(0, ROWS_AT);
    this.#rows = memory.subarray(TABLE_AT);
  }

  /** Whether a record's value says nothing new. */
  has(value: Buffer): boolean {
    if (value.length > ROWS_AT || value.compare(this.#head, 0, HORIZON_AT, 0, HORIZON_AT) !== 0)
      return false;
    const movedMs = value.readDoubleLE(HORIZON_AT) - this.#head.readDoubleLE(HORIZON_AT);
    return Math.abs(movedMs) < HORIZON_STEP_MS;
  }

  /** The expiry horizon, in Unix ms. Undefined if the node had no durable partition. */
  get horizonMs(): number | undefined {
    const [first] = this.#filledRows();
    return first && this.#head.readDoubleLE(HORIZON_AT);
  }

  get isEmpty(): boolean {
    return this.#memory[IS_USED_AT] === 0;
  }

  add(value: Buffer): void {
    this.#memory[IS_USED_AT] = 1;
    value.copy(this.#head, 0, 0, ROWS_AT);
    for (let at = ROWS_AT; at + LISTED_BYTES <= value.length; at += LISTED_BYTES) {
      const rowAt = value.readUInt32LE(at) * ROW_BYTES;
      value.copy(this.#rows, rowAt, at + PARTITION_BYTES, at + LISTED_BYTES);
    }
  }

  *#filledRows(): Generator<[partition: number, row: Buffer]> {
    for (let partition = 0; !this.isEmpty && partition < SLOTS; partition++) {
      const at = partition * ROW_BYTES;
      if (this.#rows.readDoubleLE(at) !== 0)
        yield [partition, this.#rows.subarray(at, at + ROW_BYTES)];
    }
  }

  /** The record with which a file begins. Undefined if there are no positions. */
  snapshot(): Uint8Array | undefined {
    const listed = [...this.#filledRows()].flatMap(([partition, row]) => {
      const number = Buffer.alloc(PARTITION_BYTES);
      number.writeUInt32LE(partition);
      return [number, row];
    });
    return listed.length === 0 ? undefined : recordOf(Buffer.concat([this.#head, ...listed]));
  }

  /** Fills an empty table. `correct` accounts for the keys that the log or its replay has lost. */
  restore(table: PositionTable, correct: (position: Position) => Position): void {
    if (this.isEmpty) return;
    const masterIndex = this.#head.readDoubleLE(0);
    this.#head.copy(table.scheme, 0, SCHEME_AT, HORIZON_AT);
    table.horizonMs = this.#head.readDoubleLE(HORIZON_AT);
    for (const [partition, row] of this.#filledRows()) {
      let position = readPosition(row, 0);
      if (row[POSITION_BYTES] === 1 && masterIndex !== 0)
        position = inexact({ ...position, index: Math.max(position.index, masterIndex) });
      table.set(partition, correct(position));
    }
  }
}

/** Makes the records. Each thread that commits has one, and they all share `logged`. */
export class PositionLog {
  readonly #table: PositionTable;
  readonly #scheme: Buffer;
  readonly #logged: LoggedPositions;
  /** The partitions whose rows have changed since the last record. */
  readonly #changed = new Set<number>();
  /** The value of the next record, as of the last `capture`. */
  #value: Buffer | undefined;

  constructor(table: PositionTable, logged = new LoggedPositions()) {
    this.#table = table;
    this.#scheme = table.scheme;
    this.#logged = logged;
  }

  /** Takes in the positions with which the node starts. The table must be at rest. */
  start(): void {
    this.capture(0);
    this.takeRecord();
  }

  /** Reads the table. The result is valid only if a cut with this `changeSequence` is found. */
  readonly capture = (sequence: number): void => {
    const table = this.#table;
    if (this.#logged.isEmpty && isZero(this.#scheme)) return;
    // The master sets its rows before this index, so they are read after it.
    const { replicatedIndex } = table;
    const index = table.indexOf(sequence);
    table.takeChanged(this.#changed);
    const value = Buffer.allocUnsafe(ROWS_AT + this.#changed.size * LISTED_BYTES);
    value.writeDoubleLE(index === replicatedIndex ? 0 : index);
    value.set(this.#scheme, SCHEME_AT);
    value.writeDoubleLE(table.horizonMs, HORIZON_AT);
    let at = ROWS_AT;
    for (const partition of this.#changed) {
      value.writeUInt32LE(partition, at);
      table.copyRow(partition, value, at + PARTITION_BYTES);
      at += LISTED_BYTES;
    }
    this.#value = value;
  };

  /** The record for the end of the commit whose cut was captured, if anything has changed. */
  takeRecord(): Uint8Array | undefined {
    const value = this.#value;
    this.#value = undefined;
    if (value === undefined || this.#logged.has(value)) return undefined;
    this.#changed.clear();
    this.#logged.add(value);
    return recordOf(value);
  }

  /** About the size of the record that `takeRecord` would return. */
  get recordBytes(): number {
    return this.#value?.length ?? 0;
  }

  /** Leaves the rows that were captured but not recorded to the next commit, of any thread. */
  putBack(): void {
    this.#value = undefined;
    if (this.#changed.size === 0) return;
    for (const partition of this.#changed) this.#table.markChanged(partition);
    this.#changed.clear();
  }

  /** See `LoggedPositions.snapshot`. It is as of the last record. */
  snapshot(): Uint8Array | undefined {
    return this.#logged.snapshot();
  }
}
