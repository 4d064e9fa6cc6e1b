/**
 * LFU with ageing, as in Redis. The counter grows logarithmically with hits (p = 1 / ((v - 5) * 10
 * + 1)), starts at 5 so that new items are not evicted at once, and drops by one for each period
 * without a hit. The victim is the lowest of a sample of five and a pool of sixteen (`sample.ts`).
 *
 * Redis stores the last access time in two bytes per item. Here a hand sweeps the table twice per
 * period (about ten requests per item), and two credit bits count the visits left before an unused
 * item's counter is decremented.
 *
 *   policy state   7        2 1      0
 *                 +----------+--------+
 *                 | counter  | credit |    63 is about 17,000 hits; order beyond that is moot
 *                 +----------+--------+
 */
import { BUCKET_BYTES, H_LFU_HAND, tableAt, tableBuckets } from "../base/layout";
import { random } from "../base/random";
import { ITEM_POLICY_STATE } from "../memory/item";
import { countResident } from "../memory/stub";
import {
  BUCKET_LINK, ENTRY_BYTES, belongsToOtherChain, entryItem, isTentative, loadEntry, overflowOf,
} from "../table/table";

export const LFU_SAMPLE: u32 = 5;
const CREDIT_MASK: u32 = 3;
/** The credit after a hit, and after a decrement. */
const CREDIT_AFTER_HIT: u32 = 2;
const CREDIT_AFTER_DECAY: u32 = 1;
const COUNTER_SHIFT: u32 = 2;
const COUNTER_INITIAL: u32 = 5;
const COUNTER_MAX: u32 = 63;
/** The policy state of a new item. */
export const LFU_INITIAL: u32 = (5 << 2) | 2;
const LFU_FACTOR: u32 = 10;
/** Requests per item for one round of the hand, in tenths. */
const ROUND_PER_ITEM_TENTHS: u64 = 47;
/** The most buckets aged in one call. */
const BUCKETS_MAX: u32 = 64;

/** Buckets the hand is behind, multiplied by the length of a round. */
let debt: u64 = 0;

export function lfuAfterHit(policyState: u32): u32 {
  const counter = lfuCounter(policyState);
  const excess = counter > COUNTER_INITIAL ? counter - COUNTER_INITIAL : 0;
  const odds = excess * LFU_FACTOR + 1;
  const grows = counter < COUNTER_MAX && (odds == 1 || u64(random()) * odds < u64(1) << 32);
  return ((counter + u32(grows)) << COUNTER_SHIFT) | CREDIT_AFTER_HIT;
}

@inline
export function lfuCounter(policyState: u32): u32 {
  return policyState >> COUNTER_SHIFT;
}

@inline
export function lfuHit(item: u32): void {
  const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
  const after = lfuAfterHit(policyState);
  if (after != policyState) store<u8>(item, u8(after), ITEM_POLICY_STATE);
}

/** How far the counter is above that of a new item. */
export function lfuFrequency(policyState: u32): u32 {
  return max<u32>(lfuCounter(policyState), COUNTER_INITIAL) - COUNTER_INITIAL;
}

/** Like a hit, but raises the counter to a given `lfuFrequency`. */
export function lfuRaise(item: u32, frequency: u32): void {
  const own = lfuCounter(u32(load<u8>(item, ITEM_POLICY_STATE)));
  const counter = max<u32>(own, min<u32>(COUNTER_INITIAL + frequency, COUNTER_MAX));
  store<u8>(item, u8((counter << COUNTER_SHIFT) | CREDIT_AFTER_HIT), ITEM_POLICY_STATE);
}

@inline
function decayed(policyState: u32): u32 {
  return policyState == 0 ? 0 : policyState - (1 << COUNTER_SHIFT) + CREDIT_AFTER_DECAY;
}

/** Advances the hand in proportion to the requests served. */
export function lfuAge(requests: u32): void {
  const round = ROUND_PER_ITEM_TENTHS * max<u64>(countResident(), 1) / 10;
  debt += u64(requests) * tableBuckets();
  for (let n: u32 = 0; n < BUCKETS_MAX && debt >= round; n++) {
    debt -= round;
    ageChain(atomic.add<u32>(H_LFU_HAND, 1) % tableBuckets());
  }
  if (debt > round * tableBuckets()) debt = 0;
}

/** Ages the items of chain `n`. Items of other chains in a shared overflow bucket are skipped. */
function ageChain(n: u32): void {
  const home = tableAt + n * BUCKET_BYTES;
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0 || isTentative(entry)) continue;
      const item = entryItem(entry);
      if (belongsToOtherChain(item, bucket, home)) continue;
      const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
      const after = policyState & CREDIT_MASK ? policyState - 1 : decayed(policyState);
      if (after != policyState) store<u8>(item, u8(after), ITEM_POLICY_STATE);
    }
  }
}
