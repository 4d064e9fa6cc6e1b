/**
 * SCAN for a store with several arenas. It visits them in order, and the top byte of the cursor
 * holds the current arena.
 *
 *   cursor   63        56 55                                0
 *            +-----------+-----------------------------------+
 *            | arena     | the core's own cursor             |
 *            +-----------+-----------------------------------+
 *
 * A page never spans arenas, so it may be shorter than requested, as the protocol allows.
 */
import { viewOf } from '../../protocol/bytes.js';
import * as wire from '../../protocol/wire.js';
import type { Lane } from '../lane.js';
import { executeOne, isOk, type LaneRequest, type LaneResponse } from './barrierRequest.js';

const ARENA_SHIFT = 56n;
const LOCAL_CURSOR_MASK = (1n << ARENA_SHIFT) - 1n;

/** Offset of the optional field selected by `flag`. */
function fieldAt(headerBytes: number, flags: number, flag: number): number {
  return headerBytes + wire.FIELD_BYTES * wire.fieldsIn(flags & (flag - 1));
}

/** Rewrites the arena-local cursor in a response to a store-wide cursor. */
function rewriteCursor(response: LaneResponse, arena: number, arenas: number): void {
  const flags = response.bytes[wire.RESPONSE_FLAGS_AT] ?? 0;
  if ((flags & wire.RESPONSE_CURSOR) === 0) return;
  const at = fieldAt(wire.RESPONSE_HEADER_BYTES, flags, wire.RESPONSE_CURSOR);
  const view = viewOf(response.bytes);
  const local = view.getBigUint64(at, true);
  const next = arena + 1 < arenas ? BigInt(arena + 1) << ARENA_SHIFT : 0n;
  view.setBigUint64(at, local === 0n ? next : local | (BigInt(arena) << ARENA_SHIFT), true);
}

/** Returns the next page from the arena named by the request's cursor. */
export function scanArenas(
  lanes: readonly Lane[],
  request: LaneRequest,
  nowMs: number,
): LaneResponse | undefined {
  const flags = request.bytes[wire.REQUEST_FLAGS_AT] ?? 0;
  const bytes = request.bytes.slice();
  let arena = 0;
  if (flags & wire.FLAG_CURSOR) {
    const view = viewOf(bytes);
    const at = fieldAt(wire.REQUEST_HEADER_BYTES, flags, wire.FLAG_CURSOR);
    const cursor = view.getBigUint64(at, true);
    const cursorArena = Number(cursor >> ARENA_SHIFT);
    // An invalid arena number is left in the cursor, which arena 0 rejects as out of range.
    arena = cursorArena < lanes.length ? cursorArena : 0;
    if (arena === cursorArena) view.setBigUint64(at, cursor & LOCAL_CURSOR_MASK, true);
  }
  const response = executeOne(lanes[arena] as Lane, { ...request, bytes }, nowMs);
  if (response !== undefined && isOk(response)) {
    rewriteCursor(response, arena, lanes.length);
  }
  return response;
}
