/**
 * The per-request slot that `batch.ts` fills in while decoding and prefetching a batch.
 *
 *   slot     0 request u32 | 4 frame u32 | 8 hash u64 | 16 key u32, 0 = malformed
 *            20 key length u16, 0 = none | 22 stride of the item's prefetch loads u8
 *            23 opcode u8 if the request qualifies for the fast path, MERGE for a record, else 0
 *            24 next bucket to search u32, 0 = none | 28 item to prefetch u32
 *            32 candidate entry u32, 0 = none
 *            36 first empty entry of the chain u32, 0 = none seen
 */

export const BATCH_SLOT_BYTES: u32 = 40;
export const SLOT_FRAME: u32 = 4;
export const SLOT_HASH: u32 = 8;
export const SLOT_KEY: u32 = 16;
export const SLOT_KEY_LENGTH: u32 = 20;
export const SLOT_STRIDE: u32 = 22;
export const SLOT_FAST_OPCODE: u32 = 23;
export const SLOT_BUCKET: u32 = 24;
export const SLOT_ITEM: u32 = 28;
export const SLOT_ENTRY: u32 = 32;
export const SLOT_FREE: u32 = 36;

/** An empty entry for the key if the whole chain was searched without a match, else 0. */
@inline
export function freeEntryOf(slot: u32): u32 {
  if ((load<u32>(slot, SLOT_ENTRY) | load<u32>(slot, SLOT_BUCKET)) != 0) return 0;
  return load<u32>(slot, SLOT_FREE);
}
