/**
 * Keeps each durable partition's claim and latest entries, in memory that all threads share, and
 * advances its position. As in Raft, two owners at the same exact position have the same keys, so
 * an owner that is a little behind needs only the entries since. Only the positions survive a
 * restart (`persistence/wal/positionTable.ts`).
 *
 *   memory   0 bytes ever written to the ring u64 | 8 one row per partition | ring
 *   row      0 claim i32 | 4 address of the latest entry plus 1 f64, 0 = none
 *   ring     0 address of the partition's previous entry f64 | 8 entry
 *   entry    0 size u32 | 4 partition u32 | 8 previous position | 31 position | 54 records
 *
 * Only the master that made a partition's latest *claim* may append to it. Claims are positive.
 * While a thread applies a batch, it replaces the claim with the bitwise complement of its lane's
 * index. That is negative, so it locks the row against other claims and batches.
 */
import { SLOTS } from '../../base/slot.js';
import {
  CONDITION,
  inexact,
  POSITION_BYTES,
  type Position,
  type PositionTable,
  readPosition,
  writePosition,
} from '../../persistence/wal/positionTable.js';
import { u32At } from '../../protocol/bytes.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { copyOfShared, copyShared } from '../../store/sharedMemoryCopy.js';
import type { KeyRange } from '../../topology/topology.js';

/** Whether a position identifies the copy's keys. An inexact one only orders it among others. */
export const isExact = ({ author }: Position): boolean => author !== 0;

/** Whether a copy has a history without gaps, and so no part of a transaction. */
export const isWhole = ({ condition }: Position): boolean => condition >= CONDITION.truncated;

export const isDamaged = ({ condition }: Position): boolean => condition === CONDITION.damaged;

/** Whether two copies are known to have the same keys. */
export function isSamePosition(a: Position, b: Position): boolean {
  return isExact(a) && a.author === b.author && a.term === b.term && a.index === b.index;
}

/** Positive if the history of `a` is the later one. */
export const comparePositions = (a: Position, b: Position): number =>
  a.term - b.term || a.index - b.index;

/**
 * The writes to one partition between two cuts, which lead from `previous` to `position`. If
 * `previous` is not exact, the entry comes from a comparison of the keys, and applies to a copy at
 * any position.
 */
export interface Entry {
  readonly partition: number;
  readonly previous: Position;
  readonly position: Position;
  /** The encoded entry. */
  readonly bytes: Uint8Array;
}

const PARTITION_AT = 4;
const PREVIOUS_AT = 8;
const POSITION_AT = PREVIOUS_AT + POSITION_BYTES;
const RECORDS_AT = POSITION_AT + POSITION_BYTES;

const ROWS_AT = 8;
const ROW_BYTES = 12;
const ROW_LATEST_AT = 4;
const RING_AT = ROWS_AT + SLOTS * ROW_BYTES;
const LINK_BYTES = 8;
const NO_ENTRY = -1;

/** Encodes an entry whose `records` are MERGE requests. */
export function createEntry(
  partition: number,
  previous: Position,
  position: Position,
  records: readonly Uint8Array[] = [],
): Entry {
  const bytes = Buffer.allocUnsafe(records.reduce((sum, { length }) => sum + length, RECORDS_AT));
  bytes.writeUInt32LE(bytes.length);
  bytes.writeUInt32LE(partition, PARTITION_AT);
  writePosition(bytes, PREVIOUS_AT, previous);
  writePosition(bytes, POSITION_AT, position);
  let at = RECORDS_AT;
  for (const record of records) {
    bytes.set(record, at);
    at += record.length;
  }
  return { partition, previous, position, bytes };
}

function entryOf(bytes: Buffer): Entry {
  const previous = readPosition(bytes, PREVIOUS_AT);
  const position = readPosition(bytes, POSITION_AT);
  return { partition: u32At(bytes, PARTITION_AT), previous, position, bytes };
}

/** Decodes consecutive entries into views of `bytes`. Returns undefined if they are malformed. */
export function decodeEntries(bytes: Buffer): Entry[] | undefined {
  const entries: Entry[] = [];
  for (let at = 0, size = 0; at < bytes.length; at += size) {
    size = u32At(bytes, at);
    if (size < RECORDS_AT || at + size > bytes.length) return undefined;
    entries.push(entryOf(bytes.subarray(at, at + size)));
  }
  return entries.every(({ partition }) => partition < SLOTS) ? entries : undefined;
}

export const recordsOf = ({ bytes }: Entry): Uint8Array => bytes.subarray(RECORDS_AT);

export const sizeOf = (entries: readonly Entry[]): number =>
  entries.reduce((sum, { bytes }) => sum + bytes.length, 0);

const rowOf = (partition: number): number => ROWS_AT + partition * ROW_BYTES;

/** A view of the shared memory. Each thread constructs its own. */
export class PartitionLogs {
  readonly #bytes: Buffer;
  readonly #words: Int32Array;
  readonly #end: BigUint64Array;
  readonly #ringBytes: number;
  readonly #lock: number;
  readonly #lane: Pick<StoreLane, 'arenaLanes'>;
  /**
   * The partitions' positions. Change them only within `change`, so that the data log records them
   * together with the keys. The exception is a master that appends its own entries.
   */
  readonly positions: PositionTable;

  constructor(
    { buffer, byteOffset, length }: Uint8Array,
    positions: PositionTable,
    lane: Pick<StoreLane, 'index' | 'arenaLanes'>,
  ) {
    this.positions = positions;
    this.#lane = lane;
    this.#lock = ~lane.index;
    this.#bytes = Buffer.from(buffer, byteOffset, length);
    this.#words = new Int32Array(buffer, byteOffset, RING_AT / 4);
    this.#end = new BigUint64Array(buffer, byteOffset, 1);
    this.#ringBytes = length - RING_AT;
  }

  #replaceClaim(partition: number, from: number, to: number): boolean {
    return Atomics.compareExchange(this.#words, rowOf(partition) / 4, from, to) === from;
  }

  #claimOf(partition: number): number {
    return Atomics.load(this.#words, rowOf(partition) / 4);
  }

  /**
   * Makes `claim` the latest claim to the partitions, which voids the earlier ones. Returns false
   * if a batch is being applied to one of them.
   */
  claim(partitions: readonly number[], claim: number): boolean {
    return partitions.every((it) => this.#replaceClaim(it, Math.max(0, this.#claimOf(it)), claim));
  }

  /** Locks all of these distinct partitions if `claim` is their latest, and otherwise none. */
  lock(partitions: readonly number[], claim: number): boolean {
    const refused = partitions.findIndex((it) => !this.#replaceClaim(it, claim, this.#lock));
    if (refused >= 0) this.unlock(partitions.slice(0, refused), claim);
    return refused < 0;
  }

  unlock(partitions: readonly number[], claim: number): void {
    for (const partition of partitions) this.#replaceClaim(partition, this.#lock, claim);
  }

  /**
   * Frees the rows that a failed thread on this lane had locked. Their positions are true, because
   * the node stops if a thread fails within a batch.
   */
  recover(): void {
    for (let partition = 0; partition < SLOTS; partition++)
      if (this.#claimOf(partition) === this.#lock) this.unlock([partition], 0);
  }

  /** Runs `work` as a batch of durable writes, so that the data log has all its changes or none. */
  change(work: () => void): void {
    const { functions } = (this.#lane.arenaLanes[0] as Lane).core;
    functions.beginDurableBatch();
    work();
    functions.endDurableBatch();
  }

  positionOf(partition: number): Position {
    return this.positions.get(partition);
  }

  #latestOf(partition: number): number {
    return this.#bytes.readDoubleLE(rowOf(partition) + ROW_LATEST_AT) - 1;
  }

  #setLatest(partition: number, address: number): void {
    this.#bytes.writeDoubleLE(address + 1, rowOf(partition) + ROW_LATEST_AT);
  }

  /** Moves a partition to a position, without the entries that lead there. */
  reset(partition: number, position: Position): void {
    this.positions.set(partition, position);
    this.#setLatest(partition, NO_ENTRY);
  }

  /**
   * Records that a partition's keys may differ from those of its position, so that only a
   * comparison can link it again. With `atBest`, its `CONDITION` is also lowered to at most that.
   */
  markInexact(partition: number, atBest?: number): void {
    this.reset(partition, inexact(this.positionOf(partition), atBest));
  }

  /**
   * Gives each range that a split has created an inexact copy of the position of its parent, the
   * range that had its keys. This also voids the claims to the parents, because an earlier master's
   * entries for them could still include those keys. Returns false if a parent is locked, or if
   * another thread has just done the same.
   */
  inheritPositions(ranges: readonly KeyRange[], claim: number): boolean {
    const known = this.positions.ranges;
    if (known >= ranges.length) return true;
    const parents = new Map<number, number>();
    let parent = 0;
    for (const { id } of ranges) {
      if (id < known) parent = id;
      else parents.set(id, parent);
    }
    const locked = [...new Set(parents.values())];
    if (!this.claim(locked, claim) || !this.lock(locked, claim)) return false;
    const isFirst = this.positions.ranges === known;
    if (isFirst)
      this.change(() => {
        for (const [id, from] of parents) this.reset(id, inexact(this.positionOf(from)));
        this.positions.ranges = ranges.length;
      });
    this.unlock(locked, claim);
    return isFirst;
  }

  /**
   * Moves a partition to the position of an entry that the store has applied, and keeps the entry
   * in the ring. One that is very large, or comes from a comparison, is not kept.
   */
  append({ partition, previous, position, bytes }: Entry): void {
    const link = this.#latestOf(partition);
    this.reset(partition, position);
    if (!isExact(previous) || bytes.length > this.#ringBytes / 3) return;
    const address = this.#allocate(LINK_BYTES + bytes.length);
    const at = RING_AT + (address % this.#ringBytes);
    this.#bytes.writeDoubleLE(link, at);
    copyShared(this.#bytes, at + LINK_BYTES, bytes);
    this.#setLatest(partition, address);
    // If the ring has wrapped past this address meanwhile, the thread was preempted, and its copy
    // may have overwritten newer entries. Advancing the end by a whole lap invalidates them all.
    if (!this.#isIntact(address)) Atomics.add(this.#end, 0, BigInt(this.#ringBytes));
  }

  #allocate(size: number): number {
    for (;;) {
      const address = Number(Atomics.add(this.#end, 0, BigInt(size)));
      if ((address % this.#ringBytes) + size <= this.#ringBytes) return address;
    }
  }

  #isIntact(address: number): boolean {
    return address !== NO_ENTRY && Atomics.load(this.#end, 0) <= address + this.#ringBytes;
  }

  /** The entries that lead from `position` to this node's, if the ring still has them. */
  entriesAfter(partition: number, position: Position): Entry[] | undefined {
    const entries: Entry[] = [];
    let address = this.#latestOf(partition);
    let reached = this.positionOf(partition);
    while (isExact(position) && comparePositions(reached, position) > 0 && address !== NO_ENTRY) {
      const at = RING_AT + (address % this.#ringBytes);
      const end = at + LINK_BYTES + u32At(this.#bytes, at + LINK_BYTES);
      // Another thread may overwrite the size or the entry while they are read, so the address is
      // checked after each read, as with a sequence lock.
      const copy = this.#isIntact(address) ? copyOfShared(this.#bytes, at, end) : undefined;
      if (copy === undefined || !this.#isIntact(address)) return undefined;
      const entry = entryOf(copy.subarray(LINK_BYTES));
      entries.push(entry);
      reached = entry.previous;
      address = copy.readDoubleLE(0);
    }
    return isSamePosition(reached, position) ? entries.reverse() : undefined;
  }
}
