/**
 * Maps keys to arenas by slot modulo the number of arenas. Slot ranges would not work: a cluster
 * node owns ranges of slots, and any range must spread evenly over its arenas.
 */

import { slotOf } from '../../base/slot.js';
import { isKeyed } from '../../protocol/commands.js';

export function arenaOfSlot(slot: number, arenas: number): number {
  return slot % arenas;
}

/** Returned by `arenaOfFrame` unless the frame is exactly one single-key request. */
export const NO_ARENA = -1;

/** Request field offsets from `docs/internals/protocol.md`; a test checks them. */
export const SIZE_AT = 0;
export const OPCODE_AT = 8;
export const FLAGS_AT = 12;
export const KEY_LENGTH_AT = 14;
export const DEADLINE_AT = 16;
export const HEADER_BYTES = 20;
export const FIELD_BYTES = 8;

/** Reads a little-endian u32. */
export function readU32(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  const high = (bytes[at + 2] as number) | ((bytes[at + 3] as number) << 8);
  return (low | (high << 16)) >>> 0;
}

/** Number of set bits in a byte. */
export function popcount(byte: number): number {
  const pairs = byte - ((byte >> 1) & 0x55);
  const nibbles = (pairs & 0x33) + ((pairs >> 2) & 0x33);
  return (nibbles + (nibbles >> 4)) & 0x0f;
}

/**
 * Fast path that avoids splitting in the common case: returns the arena of a frame holding one
 * single-key request, or `NO_ARENA` for any other frame, including malformed ones.
 */
export function arenaOfFrame(frame: Uint8Array, arenas: number): number {
  const { length } = frame;
  if (length < HEADER_BYTES || readU32(frame, SIZE_AT) !== length) return NO_ARENA;
  const opcode = frame[OPCODE_AT] as number;
  if (!isKeyed(opcode)) return NO_ARENA;
  const keyAt = HEADER_BYTES + FIELD_BYTES * popcount(frame[FLAGS_AT] as number);
  const low = frame[KEY_LENGTH_AT] as number;
  const keyEnd = keyAt + low + ((frame[KEY_LENGTH_AT + 1] as number) << 8);
  if (keyEnd > length) return NO_ARENA;
  return arenaOfSlot(slotOf(frame, keyAt, keyEnd), arenas);
}
