/**
 * Partitions the requests of one frame by the arena that holds their key.
 *
 * A node with more memory than one arena can address has several, and a key's slot selects its
 * arena. Parsing a frame in JavaScript costs as much as executing it, and an instance of the core
 * cannot access two memories. Each thread therefore has a splitter: an instance with a small
 * private memory. The host copies a frame in, `split` groups the requests by arena, and the host
 * copies each part to that arena's inbox.
 *
 *   0               ends          4 bytes per arena: the end of its part
 *   4096            CRC tables and static data, as in an arena
 *   SPLIT_FRAME_AT  frame         frameBytes
 *   targetsAt       targets       one byte per request: its arena
 *   partsAt         parts         frameBytes: the requests grouped by arena, arena 0 first
 *
 * `split` stops before CLEAR, SCAN and malformed input, which the host handles.
 */
import { BUFFER_ALIGN, RECORD_HEADER_BYTES, STATIC_END, alignUp } from "../base/layout";
import { PERMISSION_RECORDS } from "../base/permissions";
import { slotOf } from "../base/slot";
import { OP_CLEAR, OP_SCAN, REQUEST_HEADER_BYTES } from "../base/wire";
import { hasKey } from "../commands/dispatch";
import { isWellFramed, keyAtOf, keyLengthOf, opcodeAt, requestSize } from "../commands/request";
import { isWholeRecord, recordKeyLength } from "../commands/streamedRecord";

/** An arena index must fit in a byte. */
export const SPLIT_ARENAS_MAX: u32 = 256;
export const SPLIT_FRAME_AT: u32 = STATIC_END;
/** Results of `splitStop` for a fully split frame and for a malformed one. */
export const SPLIT_COMPLETE: u32 = 0;
export const SPLIT_MALFORMED: u32 = 0x100;

let targetsAt: u32 = 0;
let partsAt: u32 = 0;
let stop: u32 = 0;

/** Lays out a zeroed memory for frames of up to `frameBytes`; returns how long it must be. */
export function splitFormat(frameBytes: u32): u32 {
  targetsAt = alignUp(SPLIT_FRAME_AT + frameBytes, BUFFER_ALIGN);
  partsAt = alignUp(targetsAt + frameBytes / REQUEST_HEADER_BYTES + 1, BUFFER_ALIGN);
  return partsAt + frameBytes;
}

/** The offset of the first part. The parts are contiguous. */
export function splitPartsAt(): u32 {
  return partsAt;
}

/** Why the last `split` stopped: SPLIT_COMPLETE, SPLIT_MALFORMED, or the opcode it stopped at. */
export function splitStop(): u32 {
  return stop;
}

/**
 * Splits the first `length` bytes of the frame across `arenas` arenas; returns the bytes consumed.
 * Requests without a key go to arena 0. The frame has the `permissions` of its connection.
 */
export function split(length: u32, arenas: u32, permissions: u32): u32 {
  const hasRecords = (permissions & PERMISSION_RECORDS) != 0;
  for (let arena: u32 = 0; arena < arenas; arena++) store<u32>(arena << 2, 0);
  const end = SPLIT_FRAME_AT + length;
  let at = SPLIT_FRAME_AT;
  let target = targetsAt;
  stop = SPLIT_COMPLETE;
  while (at < end) {
    if (!hasRecords) stop = reasonToStop(at, end - at);
    else if (!isWholeRecord(at, end - at)) stop = SPLIT_MALFORMED;
    if (stop != SPLIT_COMPLETE) break;
    const slot = hasRecords ? slotOf(at + RECORD_HEADER_BYTES, recordKeyLength(at))
      : hasKey(opcodeAt(at)) ? slotOf(keyAtOf(at), keyLengthOf(at)) : 0;
    const arena = slot % arenas;
    const size = requestSize(at);
    store<u8>(target++, u8(arena));
    store<u32>(arena << 2, load<u32>(arena << 2) + size);
    at += size;
  }
  writeParts(at, arenas);
  return at - SPLIT_FRAME_AT;
}

@inline
function reasonToStop(at: u32, remaining: u32): u32 {
  if (!isWellFramed(at, remaining)) return SPLIT_MALFORMED;
  const op = opcodeAt(at);
  return op == OP_SCAN || op == OP_CLEAR ? op : SPLIT_COMPLETE;
}

/** Copies the requests before `end` to their parts, turning the part sizes into end offsets. */
function writeParts(end: u32, arenas: u32): void {
  let next = partsAt;
  for (let arena: u32 = 0; arena < arenas; arena++) {
    const size = load<u32>(arena << 2);
    store<u32>(arena << 2, next);
    next += size;
  }
  let target = targetsAt;
  for (let at = SPLIT_FRAME_AT; at < end;) {
    const size = requestSize(at);
    const part = u32(load<u8>(target++)) << 2;
    const to = load<u32>(part);
    memory.copy(to, at, size);
    store<u32>(part, to + size);
    at += size;
  }
}
