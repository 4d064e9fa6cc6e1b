/**
 * Each durable partition's position in its history, and its latest entries, shared by all threads.
 * As in Raft, two owners at the same position have the same keys. Nothing here survives a restart,
 * after which the owners compare their keys instead (`keyComparison.ts`).
 *
 *   memory   0 bytes ever written to the ring u64 | 8 one row per partition | ring
 *   row      0 claim i32 | 4 position | 16 address of the latest entry f64
 *   ring     0 address of the partition's previous entry f64 | 8 entry
 *   entry    0 size u32 | 4 partition u32 | 8 previous position | 20 position | 32 records
 *   position 0 index f64 | 8 author u32
 *
 * Only the master that made a partition's latest *claim* may append to it. While a thread applies
 * a batch, the complement of its lane takes the place of the claim, and locks the row.
 */
import { SLOTS } from '../../base/slot.js';
import { u32At } from '../../protocol/bytes.js';
import { copyOfShared, copyShared } from '../../store/sharedMemoryCopy.js';

export interface Position {
  /** Counts the entries; 0 if the position is unknown. */
  readonly index: number;
  /** A random number of the master, which tells its entries from those of a deposed one. */
  readonly author: number;
}

export const UNKNOWN: Position = { index: 0, author: 0 };

export function isSamePosition(a: Position, b: Position): boolean {
  return a.index !== 0 && a.index === b.index && a.author === b.author;
}

/** The writes to one partition between two cuts. One that follows `UNKNOWN` applies anywhere. */
export interface Entry {
  readonly partition: number;
  readonly previous: Position;
  readonly position: Position;
  /** The encoded entry. */
  readonly bytes: Uint8Array;
}

const PARTITION_AT = 4;
const PREVIOUS_AT = 8;
const POSITION_AT = 20;
const RECORDS_AT = 32;

const ROWS_AT = 8;
const ROW_BYTES = 24;
const ROW_POSITION_AT = 4;
const ROW_LATEST_AT = 16;
const RING_AT = ROWS_AT + SLOTS * ROW_BYTES;
const LINK_BYTES = 8;
const NO_ENTRY = -1;

function readPosition(bytes: Buffer, at: number): Position {
  return { index: bytes.readDoubleLE(at), author: bytes.readUInt32LE(at + 8) };
}

function writePosition(bytes: Buffer, at: number, { index, author }: Position): void {
  bytes.writeDoubleLE(index, at);
  bytes.writeUInt32LE(author, at + 8);
}

/** `records` are MERGE requests. */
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

/** Returns views, or undefined if the bytes are malformed. */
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

  constructor({ buffer, byteOffset, length }: Uint8Array, lane: number) {
    this.#lock = ~lane;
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

  /** Voids the earlier claims. Fails while a batch is being applied to one of the partitions. */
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

  /** Frees the rows that a failed thread on this lane had locked. Its batch may have run. */
  recover(): void {
    for (let partition = 0; partition < SLOTS; partition++) {
      if (this.#claimOf(partition) !== this.#lock) continue;
      this.reset(partition);
      this.unlock([partition], 0);
    }
  }

  positionOf(partition: number): Position {
    return readPosition(this.#bytes, rowOf(partition) + ROW_POSITION_AT);
  }

  /** Moves a partition to a position, without the entries that lead there. */
  reset(partition: number, position = UNKNOWN): void {
    writePosition(this.#bytes, rowOf(partition) + ROW_POSITION_AT, position);
    this.#bytes.writeDoubleLE(NO_ENTRY, rowOf(partition) + ROW_LATEST_AT);
  }

  /** Records an entry that the store has applied. */
  append({ partition, previous, position, bytes }: Entry): void {
    const latestAt = rowOf(partition) + ROW_LATEST_AT;
    const link = this.#bytes.readDoubleLE(latestAt);
    this.reset(partition, position);
    if (previous.index === 0 || bytes.length > this.#ringBytes / 3) return;
    const address = this.#allocate(LINK_BYTES + bytes.length);
    const at = RING_AT + (address % this.#ringBytes);
    this.#bytes.writeDoubleLE(link, at);
    copyShared(this.#bytes, at + LINK_BYTES, bytes);
    this.#bytes.writeDoubleLE(address, latestAt);
    // This thread was preempted for a whole lap, and may have overwritten newer entries.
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
    let address = this.#bytes.readDoubleLE(rowOf(partition) + ROW_LATEST_AT);
    let reached = this.positionOf(partition);
    while (position.index !== 0 && reached.index > position.index && address !== NO_ENTRY) {
      const at = RING_AT + (address % this.#ringBytes);
      const end = at + LINK_BYTES + u32At(this.#bytes, at + LINK_BYTES);
      // Another thread may overwrite the size or the entry while they are read.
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
