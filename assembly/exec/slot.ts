/** Slot layout. */

export const GROUP_SLOT_BYTES: u32 = 40;
export const SLOT_FRAME: u32 = 4;
export const SLOT_HASH: u32 = 8;
export const SLOT_KEY: u32 = 16;
export const SLOT_KEY_LENGTH: u32 = 20;
export const SLOT_REACH: u32 = 22;
export const SLOT_PLAIN: u32 = 23;
export const SLOT_BUCKET: u32 = 24;
export const SLOT_ITEM: u32 = 28;
export const SLOT_ENTRY: u32 = 32;
export const SLOT_FREE: u32 = 36;

/** An empty entry for a key that the whole chain was seen not to have, or 0. */
@inline
export function freeFor(slot: u32): u32 {
  if ((load<u32>(slot, SLOT_ENTRY) | load<u32>(slot, SLOT_BUCKET)) != 0) return 0;
  return load<u32>(slot, SLOT_FREE);
}
