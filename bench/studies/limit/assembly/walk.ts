/**
 * An upper bound on the core's throughput: performs only the memory accesses of its operations, at
 * precomputed addresses, without parsing, hashing, key comparison, policy or atomics. `npm run
 * bench -- limit` compares the core against it.
 *
 *   target, 16 bytes  0 table line u32 | 4 item u32 | 8 table line of the victim u32
 *                     12 ghost word u32
 *
 * As in the core, requests run in batches of 64 with prefetching.
 */
const BATCH: u32 = 64;
const TARGET_SHIFT: u32 = 4;
const TARGET_ITEM: u32 = 4;
const TARGET_VICTIM: u32 = 8;
const TARGET_GHOST: u32 = 12;
const LINE_BYTES: u32 = 64;
const RESPONSE_BYTES: u32 = 12;

/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u64 = 0;

@inline
function targetAt(targets: u32, n: u32): u32 {
  return targets + (n << TARGET_SHIFT);
}

function prefetchLines(first: u32, end: u32, part: u32, gap: u32): void {
  let sum: u64 = 0;
  for (let at = first; at < end; at += 1 << TARGET_SHIFT) {
    const line = load<u32>(at + part) + gap;
    sum += load<u64>(line) + load<u64>(line ^ LINE_BYTES);
  }
  sink += sum;
}

/** Prefetches three cache lines of each item, or only its header and a short key. */
function prefetchItems(first: u32, end: u32, gap: u32): void {
  let sum: u64 = 0;
  for (let at = first; at < end; at += 1 << TARGET_SHIFT) {
    const item = load<u32>(at, TARGET_ITEM);
    sum += load<u64>(item) + load<u64>(item + gap) + load<u64>(item + 2 * gap);
  }
  sink += sum;
}

/** A CPU-only load: `rounds` dependent multiplications. */
export function compute(rounds: u32): void {
  let word = sink;
  for (let n: u32 = 0; n < rounds; n++) word = word * 0x9e3779b97f4a7c15 + 1;
  sink = word;
}

/** Simulates `count` GETs: copies `bytes` from each item into a response buffer. */
export function read(
  targets: u32, count: u32, bytes: u32, head: u32, out: u32, outMask: u32,
): void {
  let to: u32 = 0;
  for (let n: u32 = 0; n < count; n += BATCH) {
    const first = targetAt(targets, n);
    const end = targetAt(targets, min<u32>(count, n + BATCH));
    prefetchLines(first, end, 0, 0);
    prefetchItems(first, end, LINE_BYTES);
    for (let at = first; at < end; at += 1 << TARGET_SHIFT) {
      store<u64>(out + to, u64(at));
      memory.copy(out + to + RESPONSE_BYTES, load<u32>(at, TARGET_ITEM) + head, bytes);
      to = (to + RESPONSE_BYTES + bytes) & outMask;
    }
  }
}

/**
 * Simulates `count` overwrites: appends `bytes` of each request to the store, and writes one table
 * word and one byte of the old item. Returns the new append position.
 */
export function write(
  targets: u32, count: u32, bytes: u32, requests: u32, requestMask: u32, storeFrom: u32,
  storeEnd: u32, storeAt: u32,
): u32 {
  let from: u32 = 0;
  let to = storeAt;
  for (let n: u32 = 0; n < count; n += BATCH) {
    const first = targetAt(targets, n);
    const end = targetAt(targets, min<u32>(count, n + BATCH));
    prefetchLines(first, end, 0, 0);
    prefetchItems(first, end, 18);
    for (let at = first; at < end; at += 1 << TARGET_SHIFT) {
      memory.copy(to, requests + from, bytes);
      store<u64>(load<u32>(at), u64(to));
      store<u8>(load<u32>(at, TARGET_ITEM), 1);
      from = (from + bytes) & requestMask;
      to += bytes;
      if (to + bytes > storeEnd) to = storeFrom;
    }
  }
  return to;
}

/**
 * Simulates `count` inserts with eviction. Each appends an item, writes its table word, clears the
 * victim's and writes a ghost word. The store is filled sequentially, so victims are read in order.
 * The lookups in an overflow bucket and in the ghost use a second table and ghost, `apart` bytes
 * after the first.
 */
export function replace(
  targets: u32, count: u32, bytes: u32, requests: u32, requestMask: u32, storeFrom: u32,
  storeEnd: u32, storeAt: u32, gap: u32,
): u32 {
  let from: u32 = 0;
  let to = storeAt;
  let sum: u64 = 0;
  for (let n: u32 = 0; n < count; n += BATCH) {
    const first = targetAt(targets, n);
    const end = targetAt(targets, min<u32>(count, n + BATCH));
    prefetchLines(first, end, 0, 0);
    prefetchLines(first, end, 0, gap);
    prefetchLines(first, end, TARGET_VICTIM, 0);
    for (let at = first; at < end; at += 1 << TARGET_SHIFT) {
      const ghost = load<u32>(at, TARGET_GHOST);
      sum += load<u64>(ghost) + load<u64>(ghost + gap);
    }
    for (let at = first; at < end; at += 1 << TARGET_SHIFT) {
      sum += load<u64>(to);
      memory.copy(to, requests + from, bytes);
      store<u64>(load<u32>(at), u64(to));
      store<u64>(load<u32>(at, TARGET_VICTIM), 0);
      store<u64>(load<u32>(at, TARGET_GHOST), sum);
      from = (from + bytes) & requestMask;
      to += bytes;
      if (to + bytes > storeEnd) to = storeFrom;
    }
  }
  sink += sum;
  return to;
}
