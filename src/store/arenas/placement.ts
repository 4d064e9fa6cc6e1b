/**
 * Maps keys to arenas by slot modulo the number of arenas. Slot ranges would not work: a cluster
 * node owns ranges of slots, and any range must spread evenly over its arenas.
 */

import { slotOf } from '../../base/slot.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import { isKeyed } from '../../protocol/commands.js';
import * as wire from '../../protocol/wire.js';

export function arenaOfSlot(slot: number, arenas: number): number {
  return slot % arenas;
}

/** Returned by `arenaOfFrame` unless the frame is exactly one single-key request. */
export const NO_ARENA = -1;

/**
 * Fast path that avoids splitting in the common case: returns the arena of a frame holding one
 * single-key request, or `NO_ARENA` for any other frame, including malformed ones.
 */
export function arenaOfFrame(frame: Uint8Array, arenas: number): number {
  const { length } = frame;
  if (length < wire.REQUEST_HEADER_BYTES || u32At(frame, wire.SIZE_AT) !== length) return NO_ARENA;
  if (!isKeyed(frame[wire.REQUEST_OPCODE_AT] as number)) return NO_ARENA;
  const keyAt =
    wire.REQUEST_HEADER_BYTES +
    wire.FIELD_BYTES * wire.fieldsIn(frame[wire.REQUEST_FLAGS_AT] as number);
  const keyEnd = keyAt + u16At(frame, wire.REQUEST_KEY_LENGTH_AT);
  if (keyEnd > length) return NO_ARENA;
  return arenaOfSlot(slotOf(frame, keyAt, keyEnd), arenas);
}
