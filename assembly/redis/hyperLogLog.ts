/**
 * HyperLogLog (Flajolet, Fusy, Gandouet and Meunier, 2007) in the string format of Redis, so that
 * values can move between the two. An element's hash selects one of 16,384 registers, which keeps
 * the highest rank that it has seen: the position of the first set bit in the rest of the hash.
 *
 *   header  0 "HYLL" | 4 dense 0 or sparse 1, u8 | 8 count u64, outdated if its top bit is set
 *   dense   six bits per register, starting at the lowest bit of each byte
 *   sparse  runs of equal registers, with each length and rank less 1:
 *           00llllll zeros | 01llllll llllllll zeros | 1rrrrrll a rank
 *
 * Redis stores the count at the next PFCOUNT. Here each change stores it, so that PFCOUNT is a
 * read. A value is any string that a client has stored, so its runs are checked as they are read.
 */
import { copyVectors } from "../base/bytes";
import { scratchAt } from "../commands/response";
import { charge, chargeBytes, temporary } from "./context";
import { fail } from "./reply";

const INDEX_BITS: u32 = 14;
const REGISTERS: u32 = 1 << INDEX_BITS;
const RANK_MAX: u32 = 65 - INDEX_BITS;
/** The number of values that six bits can have. */
const RANKS: u32 = 64;
const MAGIC: u32 = 0x4c4c5948;
const ENCODING_AT: u32 = 4;
const COUNT_AT: u32 = 8;
const HEADER_BYTES: u32 = 16;
const DENSE: u32 = 0;
const SPARSE: u32 = 1;
const DENSE_BYTES: u32 = HEADER_BYTES + (REGISTERS * 6) / 8;
/** The default of Redis' `hll-sparse-max-bytes`. */
const SPARSE_BYTES_MAX: u32 = 3000;
const SPARSE_RANK_MAX: u32 = 32;
const RANK_RUN_MAX: u32 = 4;
/** Splitting a run of two bytes can leave five. */
const SPLIT_GROWTH_MAX: u32 = 3;
/** The work of a pass over all registers, sixteen at a time. */
const PASS_COST: u32 = 12;
/** Counting this many registers one by one takes about as long as a pass. */
const FEW_REGISTERS: u32 = 256;
const HASH_SEED: u64 = 0xadc83b19;
/** 1 / (2 ln 2) */
const ALPHA: f64 = 0.7213475204444817;
const CORRUPT = "INVALIDOBJ Corrupted HLL object detected";

/** The current value. A changed one is in scratch space. */
export let sketchAt: u32 = 0;
export let sketchBytes: u32 = 0;
/** Set by `readRun`. */
let runRank: u32 = 0;
let runLength: u32 = 0;

@inline
function isDense(): bool {
  return load<u8>(sketchAt, ENCODING_AT) == DENSE;
}

/** Makes a string the current value, or fails. */
export function openSketch(at: u32, bytes: u32): void {
  sketchAt = at;
  sketchBytes = bytes;
  const isValid = bytes >= HEADER_BYTES && load<u32>(at) == MAGIC
    && (isDense() ? bytes == DENSE_BYTES : load<u8>(at, ENCODING_AT) == SPARSE);
  if (!isValid) fail("WRONGTYPE Key is not a valid HyperLogLog string value.");
}

/** Makes the registers in scratch space, which end at `end`, the current value. */
function finishSketch(encoding: u32, end: u32): void {
  sketchAt = scratchAt();
  sketchBytes = end - sketchAt;
  store<u32>(sketchAt, MAGIC);
  store<u32>(sketchAt, encoding, ENCODING_AT);
}

export function openEmptySketch(): void {
  finishSketch(SPARSE, writeRun(scratchAt() + HEADER_BYTES, 0, REGISTERS));
}

function moveToScratch(): void {
  if (sketchAt == scratchAt()) return;
  chargeBytes(sketchBytes);
  copyVectors(scratchAt(), sketchAt, sketchBytes);
  sketchAt = scratchAt();
}

/** Reads the run that starts with register `index`, and returns the offset of the next. */
@inline
function readRun(at: u32, end: u32, index: u32): u32 {
  const code = u32(load<u8>(at));
  runRank = select<u32>((code >> 2) - 31, 0, code >= 0x80);
  runLength = (code & select<u32>(3, 63, code >= 0x80)) + 1;
  if (code >> 6 == 1) runLength = (((code & 63) << 8) | u32(load<u8>(++at))) + 1;
  if (at >= end || index + runLength > REGISTERS) fail(CORRUPT);
  return at + 1;
}

/** The number of runs of one byte at `at`, up to sixteen. They can be read together. */
@inline
function shortRuns(at: u32, end: u32): u32 {
  const longRuns = i8x16.bitmask(i8x16.gt_s(v128.load(at), i8x16.splat(63)));
  return min<u32>(ctz(longRuns | (1 << 16)), end - at);
}

/** The registers of so many short runs. */
@inline
function lengthOfRuns(at: u32, runs: u32): u32 {
  const codes = v128.load(at);
  const masks = v128.bitselect(i8x16.splat(3), i8x16.splat(63), i8x16.lt_s(codes, i8x16.splat(0)));
  return runs + sumOfBytes(v128.and(v128.and(codes, masks), firstLanes(runs)));
}

/** A mask of the first `count` bytes. */
@inline
function firstLanes(count: u32): v128 {
  const lanes = i8x16(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15);
  return i8x16.lt_s(lanes, i8x16.splat(i8(count)));
}

@inline
function sumOfBytes(bytes: v128): u32 {
  return sumOf(i16x8.extadd_pairwise_i8x16_u(bytes));
}

/** Adds up eight numbers of 16 bits, whose sum has no more. */
@inline
function sumOf(numbers: v128): u32 {
  const four = u64(i64x2.extract_lane(numbers, 0) + i64x2.extract_lane(numbers, 1));
  return u32((four * 0x0001000100010001) >> 48);
}

/** Writes nothing for a length of 0. Returns the end. */
function writeRun(to: u32, rank: u32, length: u32): u32 {
  if (length == 0) return to;
  if (rank == 0 && length > 64) store<u8>(to++, 0x40 | ((length - 1) >> 8));
  store<u8>(to, rank == 0 ? length - 1 : ((rank + 31) << 2) | (length - 1));
  return to + 1;
}

/** Charges for reading all runs of the current value, and returns their end. */
function beginRuns(): u32 {
  charge(1 + (min<u32>(sketchBytes, REGISTERS) >> 6));
  return sketchAt + sketchBytes;
}

/** MurmurHash64A (Appleby). */
function hashOf(at: u32, length: u32): u64 {
  const multiplier: u64 = 0xc6a4a7935bd1e995;
  let hash = HASH_SEED ^ (u64(length) * multiplier);
  for (; length >= 8; at += 8, length -= 8) {
    const word = load<u64>(at) * multiplier;
    hash = (hash ^ ((word ^ (word >> 47)) * multiplier)) * multiplier;
  }
  if (length != 0) hash = (hash ^ (load<u64>(at) & ((u64(1) << u64(8 * length)) - 1))) * multiplier;
  hash = (hash ^ (hash >> 47)) * multiplier;
  return hash ^ (hash >> 47);
}

/** Adds an element to the current value. Returns whether that has changed a register. */
export function addElement(at: u32, length: u32): bool {
  charge(1 + (length >> 9));
  const hash = hashOf(at, length);
  const index = u32(hash) & (REGISTERS - 1);
  const rank = min<u32>(u32(ctz(hash >> INDEX_BITS)) + 1, RANK_MAX);
  return isDense() ? raiseDense(index, rank) : raiseSparse(index, rank);
}

function raiseDense(index: u32, rank: u32): bool {
  const offset = HEADER_BYTES + ((6 * index) >> 3);
  const shift = (6 * index) & 7;
  const bits = u32(load<u16>(sketchAt + offset));
  const previous = (bits >> shift) & (RANKS - 1);
  if (previous >= rank) return false;
  moveToScratch();
  store<u16>(sketchAt + offset, bits ^ ((previous ^ rank) << shift));
  return true;
}

/** Splits the register's run. A value that would become too large is made dense instead. */
function raiseSparse(index: u32, rank: u32): bool {
  const end = beginRuns();
  let at = sketchAt + HEADER_BYTES;
  let first: u32 = 0;
  let next = at;
  for (; ; first += runLength, at = next) {
    const runs = shortRuns(at, end);
    const skipped = lengthOfRuns(at, runs);
    if (first + skipped <= index) {
      first += skipped;
      at += runs;
    }
    next = readRun(at, end, first);
    if (first + runLength > index) break;
  }
  if (runRank >= rank) return false;
  if (rank > SPARSE_RANK_MAX || sketchBytes + SPLIT_GROWTH_MAX > SPARSE_BYTES_MAX) {
    packDense(unpack());
    return raiseDense(index, rank);
  }
  let to = scratchAt() + (at - sketchAt);
  const tail = scratchAt() + SPARSE_BYTES_MAX;
  copyVectors(tail, next, end - next);
  moveToScratch();
  to = writeRun(to, runRank, index - first);
  to = writeRun(to, rank, 1);
  to = writeRun(to, runRank, first + runLength - index - 1);
  copyVectors(to, tail, end - next);
  finishSketch(SPARSE, to + (end - next));
  return true;
}

/** Temporary registers of one byte each, all 0. */
export function newRegisters(): u32 {
  charge(PASS_COST);
  const registers = temporary(REGISTERS);
  memory.fill(registers, 0, REGISTERS);
  return registers;
}

function unpack(): u32 {
  const registers = newRegisters();
  mergeInto(registers);
  return registers;
}

/** Raises each of `registers` to that of the current value. Returns whether the value is dense. */
export function mergeInto(registers: u32): bool {
  let at = sketchAt + HEADER_BYTES;
  if (isDense()) {
    charge(PASS_COST);
    let to = registers;
    // V8 moves vector constants out of a loop only if its test is at the end.
    do {
      v128.store(to, i8x16.max_u(v128.load(to), widen(v128.load(at))));
      at += 12;
    } while ((to += 16) < registers + REGISTERS);
    return true;
  }
  const end = beginRuns();
  let index: u32 = 0;
  for (; index < REGISTERS || at < end; index += runLength) {
    at = readRun(at, end, index);
    if (runRank == 0) continue;
    for (let to = registers + index; to < registers + index + runLength; to++) {
      store<u8>(to, max<u32>(load<u8>(to), runRank));
    }
  }
  return false;
}

/** Six bits of each 32-bit lane, moved from one position to another. */
@inline
function moved(lanes: v128, from: i32, to: i32): v128 {
  const shifted = to > from ? i32x4.shl(lanes, to - from) : i32x4.shr_u(lanes, from - to);
  return v128.and(shifted, i32x4.splat(63 << to));
}

/** Gives a byte to each of the sixteen registers in the first twelve bytes. */
@inline
function widen(packed: v128): v128 {
  const it = i8x16.swizzle(packed, i8x16(0, 1, 2, 2, 3, 4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11));
  const low = v128.or(moved(it, 0, 0), moved(it, 6, 8));
  return v128.or(low, v128.or(moved(it, 12, 16), moved(it, 18, 24)));
}

/** The inverse of `widen`. */
@inline
function narrow(bytes: v128): v128 {
  const low = v128.or(moved(bytes, 0, 0), moved(bytes, 8, 6));
  const it = v128.or(low, v128.or(moved(bytes, 16, 12), moved(bytes, 24, 18)));
  return i8x16.swizzle(it, i8x16(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 3, 3, 3, 3));
}

/** Makes `registers` the current value. */
export function packDense(registers: u32): void {
  charge(PASS_COST);
  let to = scratchAt() + HEADER_BYTES;
  let at = registers;
  do {
    v128.store(to, narrow(v128.load(at)));
    to += 12;
  } while ((at += 16) < registers + REGISTERS);
  finishSketch(DENSE, to);
}

/** Like `packDense`. Returns false if they do not fit into a sparse value. */
export function packSparse(registers: u32): bool {
  charge(10 * PASS_COST);
  const end = registers + REGISTERS;
  let to = scratchAt() + HEADER_BYTES;
  for (let at = registers; at < end; ) {
    const from = at;
    const rank = u32(load<u8>(at));
    if (rank > SPARSE_RANK_MAX || to + 2 > scratchAt() + SPARSE_BYTES_MAX) return false;
    const limit = rank == 0 ? end : min<u32>(at + RANK_RUN_MAX, end);
    while (at + 8 <= limit && load<u64>(at) == 0) at += 8;
    while (at < limit && u32(load<u8>(at)) == rank) at++;
    to = writeRun(to, rank, at - from);
  }
  finishSketch(SPARSE, to);
  return true;
}

/** A histogram has the number of registers with each rank. */
function newHistogram(): u32 {
  const histogram = temporary(RANKS, 4);
  for (let at: u32 = 0; at < 4 * RANKS; at += 16) v128.store(histogram + at, i32x4.splat(0));
  return histogram;
}

@inline
function tally(histogram: u32, rank: u32, registers: u32): void {
  store<u32>(histogram + (rank << 2), load<u32>(histogram + (rank << 2)) + registers);
}

function countWithRank(registers: u32, rank: u32): u32 {
  charge(PASS_COST >> 2);
  const wanted = i8x16.splat(i8(rank));
  let counts = i16x8.splat(0);
  let at = registers;
  do {
    // A lane that is equal becomes -1.
    const a = i8x16.add(i8x16.eq(v128.load(at), wanted), i8x16.eq(v128.load(at, 16), wanted));
    const b = i8x16.add(i8x16.eq(v128.load(at, 32), wanted), i8x16.eq(v128.load(at, 48), wanted));
    counts = i16x8.sub(counts, i16x8.extadd_pairwise_i8x16_s(i8x16.add(a, b)));
  } while ((at += 64) < registers + REGISTERS);
  return sumOf(counts);
}

/** A bit for each of sixteen registers. */
@inline
function atLeast(at: u32, ranks: v128): u64 {
  return i8x16.bitmask(i8x16.ge_s(v128.load(at), ranks));
}

/** Estimates the number of elements. Each rank is half as common as the one before it. */
export function countRegisters(registers: u32): i64 {
  const histogram = newHistogram();
  let rank: u32 = 0;
  for (let left = REGISTERS; left > FEW_REGISTERS; rank++) {
    const count = countWithRank(registers, rank);
    tally(histogram, rank, count);
    left -= count;
  }
  charge(2 * PASS_COST);
  const least = i8x16.splat(i8(rank));
  for (let at = registers; at < registers + REGISTERS; at += 64) {
    let rest = atLeast(at, least) | (atLeast(at + 16, least) << 16);
    rest |= (atLeast(at + 32, least) << 32) | (atLeast(at + 48, least) << 48);
    for (; rest != 0; rest &= rest - 1) tally(histogram, load<u8>(at + u32(ctz(rest))), 1);
  }
  return estimate(histogram);
}

function recount(): i64 {
  if (isDense()) return countRegisters(unpack());
  const histogram = newHistogram();
  const end = beginRuns();
  let at = sketchAt + HEADER_BYTES;
  let zeros = REGISTERS;
  for (let index: u32 = 0; index != REGISTERS || at < end; index += runLength) {
    // The last run is left to `readRun`, which checks the total.
    const runs = shortRuns(at, max<u32>(at, end - 1));
    index += lengthOfRuns(at, runs);
    const codes = v128.and(v128.load(at), firstLanes(runs));
    // Most runs have a rank up to 4, and so a code below 0x90. Their sum in `estimate` is exact, so
    // a register may count as two of the next rank.
    const common = v128.xor(codes, i8x16.splat(-128));
    const lengths = i8x16(1, 2, 3, 4, 1, 2, 3, 4, 1, 2, 3, 4, 1, 2, 3, 4);
    const weights = i8x16(8, 16, 24, 32, 4, 8, 12, 16, 2, 4, 6, 8, 1, 2, 3, 4);
    zeros -= sumOfBytes(i8x16.swizzle(lengths, common));
    tally(histogram, 4, sumOfBytes(i8x16.swizzle(weights, common)));
    const rare = i8x16.ge_u(codes, i8x16.splat(-112));
    for (let rest = i8x16.bitmask(rare); rest != 0; rest &= rest - 1) {
      const code = u32(load<u8>(at + ctz(rest)));
      tally(histogram, (code >> 2) - 31, (code & 3) + 1);
      zeros -= (code & 3) + 1;
    }
    at = readRun(at + runs, end, index);
    tally(histogram, runRank, runLength);
    if (runRank != 0) zeros -= runLength;
  }
  store<u32>(histogram, zeros);
  return estimate(histogram);
}

/** Estimates the number of elements of the current value, which is unchanged. */
export function countSketch(): i64 {
  const stored = load<i64>(sketchAt, COUNT_AT);
  return stored >= 0 ? stored : recount();
}

/** Completes the current value after its last change. */
export function storeCount(): void {
  store<i64>(sketchAt, recount(), COUNT_AT);
}

/**
 * Algorithm 6 of Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017).
 * Redis' counts depend on this order of operations, and on its result for one beyond 63 bits.
 */
function estimate(histogram: u32): i64 {
  charge(2);
  const m = f64(REGISTERS);
  let z = m * tau(1 - f64(load<u32>(histogram, RANK_MAX << 2)) / m);
  for (let rank = RANK_MAX - 1; rank != 0; rank--) {
    z = 0.5 * (z + f64(load<u32>(histogram + (rank << 2))));
  }
  const count = (ALPHA * m * m) / (z + m * sigma(f64(load<u32>(histogram)) / m));
  if (count >= f64(i64.MAX_VALUE)) return i64.MIN_VALUE;
  return i64(count) + i64(count - floor(count) >= 0.5);
}

/** The correction for the share `x` of registers that are still 0. */
function sigma(x: f64): f64 {
  if (x == 1) return Infinity;
  let sum = x;
  for (let weight: f64 = 1, previous: f64 = -1; sum != previous; weight += weight) {
    previous = sum;
    x *= x;
    sum += x * weight;
  }
  return sum;
}

/** The correction for the share `1 - x` of registers that have the highest rank. */
function tau(x: f64): f64 {
  if (x == 0 || x == 1) return 0;
  let sum = 1 - x;
  for (let weight: f64 = 0.5, previous: f64 = -1; sum != previous; weight *= 0.5) {
    previous = sum;
    x = sqrt(x);
    sum -= (1 - x) * (1 - x) * weight;
  }
  return sum / 3;
}
