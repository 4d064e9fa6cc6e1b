/**
 * Where a node's copy of each durable partition stands in that partition's history. The threads
 * share the table, and the data log saves its changes with the keys (`positionLog.ts`).
 * docs/internals/cluster.md#positions has the protocol.
 *
 *   memory    0 index of the last replicated cut u64 | 8 expiry horizon u64 | 16 cluster id u64
 *             24 number of ranges u32 | 28 one bit for each changed row | one row per partition
 *   row       0 position | 23 whether this node is the master u8
 *   position  0 term f64 | 8 index f64 | 16 author u32 | 20 databases u16 | 22 condition u8
 *
 * A position must be true for the keys at every cut (`store/consistentCut.ts`). So a row changes
 * only within a batch of durable writes, which no cut divides.
 *
 * A master is the exception, because it writes first and makes entries afterwards. Its indexes
 * count the changes that the node has made up to a cut. The log can therefore name the index of
 * its own cuts too, although no entry may end there.
 */
import { SLOTS } from '../../base/slot.js';

/**
 * The condition of a copy, from worst to best.
 * - `partial`: it is empty or being copied, and may have a part of a transaction.
 * - `damaged`: it had the history up to its position, but may have lost any of those records.
 * - `truncated`: it has a whole history, but may have lost writes that the node had acknowledged.
 * - `complete`: it has every write that the node has acknowledged.
 */
export const CONDITION = { partial: 0, damaged: 1, truncated: 2, complete: 3 } as const;

export interface Position {
  /** Rises with each takeover. */
  readonly term: number;
  /** 0 at the takeover, and rises with each entry of the term. */
  readonly index: number;
  /**
   * A random number of the takeover. It is 0 if the position is *inexact*: the copy has the history
   * up to there, but may differ from another copy at the same place.
   */
  readonly author: number;
  /** The mask of the databases that were durable at the takeover. */
  readonly databases: number;
  readonly condition: number;
}

/** The position of an empty copy. Its bytes are zeros. */
export const UNKNOWN: Position = { term: 0, index: 0, author: 0, databases: 0, condition: 0 };

export const POSITION_BYTES = 23;
export const ROW_BYTES = POSITION_BYTES + 1;
/** The cluster id and the number of ranges. */
export const SCHEME_BYTES = 12;

const SCHEME_AT = 16;
const RANGES_AT = 24;
const CHANGED_AT = 28;
/** Aligned, so that a master's index is written in one piece. */
const ROWS_AT = CHANGED_AT + SLOTS / 8 + 4;
const TABLE_BYTES = ROWS_AT + SLOTS * ROW_BYTES;
/** A `changeSequence` counts in its upper 24 bits. */
const SEQUENCE_SHIFT = 8;
const SEQUENCE_MASK = 2 ** 24 - 1;

export function readPosition(bytes: Buffer, at: number): Position {
  return {
    term: bytes.readDoubleLE(at),
    index: bytes.readDoubleLE(at + 8),
    author: bytes.readUInt32LE(at + 16),
    databases: bytes.readUInt16LE(at + 20),
    condition: bytes.readUInt8(at + 22),
  };
}

export function writePosition(bytes: Buffer, at: number, position: Position): void {
  bytes.writeDoubleLE(position.term, at);
  bytes.writeDoubleLE(position.index, at + 8);
  bytes.writeUInt32LE(position.author, at + 16);
  bytes.writeUInt16LE(position.databases, at + 20);
  bytes.writeUInt8(position.condition, at + 22);
}

/** The position of a copy whose keys may have changed in other ways than by its history. */
export function inexact(position: Position, atBest: number = CONDITION.complete): Position {
  return { ...position, author: 0, condition: Math.min(position.condition, atBest) };
}

const rowAt = (partition: number): number => ROWS_AT + partition * ROW_BYTES;

/** A view of the shared buffer. Each thread constructs its own. */
export class PositionTable {
  readonly buffer: SharedArrayBuffer;
  readonly #bytes: Buffer;
  readonly #changed: Int32Array;
  readonly #replicated: BigUint64Array;
  readonly #horizon: BigUint64Array;

  constructor(buffer = new SharedArrayBuffer(TABLE_BYTES)) {
    this.buffer = buffer;
    this.#bytes = Buffer.from(buffer);
    this.#changed = new Int32Array(buffer, CHANGED_AT, SLOTS / 32);
    this.#replicated = new BigUint64Array(buffer, 0, 1);
    this.#horizon = new BigUint64Array(buffer, 8, 1);
  }

  /** The id of the cluster to which the positions belong, as 16 hex digits. */
  get cluster(): string {
    return this.#bytes.toString('hex', SCHEME_AT, RANGES_AT);
  }

  set cluster(id: string) {
    this.#bytes.write(id, SCHEME_AT, 'hex');
  }

  /** The number of ranges that the rows describe. A range with a higher id is part of another. */
  get ranges(): number {
    return this.#bytes.readUInt32LE(RANGES_AT);
  }

  set ranges(count: number) {
    this.#bytes.writeUInt32LE(count, RANGES_AT);
  }

  /** A view of the bytes of `cluster` and `ranges`. */
  get scheme(): Buffer {
    return this.#bytes.subarray(SCHEME_AT, SCHEME_AT + SCHEME_BYTES);
  }

  get(partition: number): Position {
    return readPosition(this.#bytes, rowAt(partition));
  }

  /** Whether the position is `UNKNOWN`. Every other has a term. */
  isEmpty(partition: number): boolean {
    return this.#bytes.readDoubleLE(rowAt(partition)) === 0;
  }

  set(partition: number, position: Position): void {
    writePosition(this.#bytes, rowAt(partition), position);
    this.markChanged(partition);
  }

  /** A master's keys may be ahead of its row. Set this before its first write. */
  setMaster(partition: number, isMaster: boolean): void {
    this.#bytes[rowAt(partition) + POSITION_BYTES] = Number(isMaster);
    this.markChanged(partition);
  }

  markChanged(partition: number): void {
    Atomics.or(this.#changed, partition >>> 5, 1 << (partition & 31));
  }

  /** The index of the cut with this `changeSequence`, which must not precede the replicated one. */
  indexOf(sequence: number): number {
    const replicated = this.replicatedIndex;
    return replicated + (((sequence >>> SEQUENCE_SHIFT) - replicated) & SEQUENCE_MASK);
  }

  /** The index of the last cut of which the master's rows have all entries. */
  get replicatedIndex(): number {
    return Number(Atomics.load(this.#replicated, 0));
  }

  set replicatedIndex(index: number) {
    Atomics.store(this.#replicated, 0, BigInt(index));
  }

  /** A copy of the store's expiry horizon, in Unix ms, from which the next start continues. */
  get horizonMs(): number {
    return Number(Atomics.load(this.#horizon, 0));
  }

  set horizonMs(timeMs: number) {
    Atomics.store(this.#horizon, 0, BigInt(timeMs));
  }

  /** Adds the partitions whose rows have changed since the last call. Only the log calls it. */
  takeChanged(partitions: Set<number>): void {
    const changed = this.#changed;
    for (let word = 0; word < changed.length; word++) {
      if (changed[word] === 0) continue;
      for (let bits = Atomics.exchange(changed, word, 0); bits !== 0; bits &= bits - 1)
        partitions.add(32 * word + 31 - Math.clz32(bits & -bits));
    }
  }

  copyRow(partition: number, target: Uint8Array, at: number): void {
    const from = rowAt(partition);
    for (let n = 0; n < ROW_BYTES; n++) target[at + n] = this.#bytes[from + n] as number;
  }

  /** Makes all positions `UNKNOWN`, in no cluster. Touches no page that is empty already. */
  clear(): void {
    if (this.scheme.every((byte) => byte === 0)) return;
    for (let partition = 0; partition < SLOTS; partition++)
      if (!this.isEmpty(partition)) this.set(partition, UNKNOWN);
    this.scheme.fill(0);
  }
}
