/**
 * The parts that the blocking pops share. In the core they never wait: one that finds nothing
 * replies with a null, and in MODE_BLOCKS also stops `serve`. The host repeats it in its turn.
 */
import { nowMs } from "../memory/version";
import { hasMode } from "./context";
import { openElements } from "./elements";
import { PARSED, parseDouble, parseLongDouble, parseResult } from "./floats";
import { READ, block, waiterCount } from "./keyspace";
import { argumentAt, argumentLength } from "./parser";
import { fail, replyArray, replyBulk, replyNullArray } from "./reply";
import { BLOCKS, rowFlags } from "./table";
import { MODE_BLOCKS } from "./workspace";

/** Checks a timeout in seconds. Redis reads it as a long double, and rounds it up to 1 ms. */
export function checkTimeout(n: u32): void {
  const ms = ceil(1000 * parseDouble(argumentAt(n), argumentLength(n)));
  if (parseResult != PARSED) parseLongDouble(argumentAt(n), argumentLength(n));
  if (parseResult != PARSED) fail("ERR timeout is not a float or out of range");
  if (ms < 0) fail("ERR timeout is negative");
  if (ms + f64(nowMs) >= f64(i64.MAX_VALUE)) fail("ERR timeout is out of range");
}

@inline
export function mayBlock(): bool {
  return (rowFlags & BLOCKS) != 0 && hasMode(MODE_BLOCKS);
}

/**
 * Opens a collection to pop from, and returns the number of elements that may be taken. A command
 * that could wait leaves one for each that already does.
 */
export function openForPop(n: u32, type: u32): u32 {
  const size = openElements(n, type, READ);
  return size != 0 && mayBlock() ? size - min<u32>(size, waiterCount()) : size;
}

/** Ends a pop that has found nothing to take. */
export function blockIfAllowed(): void {
  if (mayBlock()) block();
}

/**
 * Like `openForPop`, for the first key from `from` up to `to` that has elements to take. It starts
 * a reply of `length` parts with the key. If there is none, it ends the command and returns 0.
 */
export function openFirstForPop(from: u32, to: u32, type: u32, length: u32): u32 {
  for (let n = from; n < to; n++) {
    const available = openForPop(n, type);
    if (available == 0) continue;
    replyArray(length);
    replyBulk(argumentAt(n), argumentLength(n));
    return available;
  }
  replyNullArray();
  blockIfAllowed();
  return 0;
}
