/**
 * Calls between the instances that one thread has in several arenas. An instance sees only its own
 * memory, but the host adds these functions of each to the tables of all, so that they call each
 * other without JavaScript. Bytes travel as arguments. All arenas have the same layout and hash
 * function, so positions, rows and hashes are valid in each.
 */
import { copyVectors } from "../base/bytes";
import { slotOfName } from "../base/slot";
import { word, workspace } from "./context";
import { W_ARENA, W_ARENAS, W_LINKS, W_RECEIVED } from "./workspace";

/** The exports of these names, in the order of `LINKED` in `src/store/core.ts`. */
const RECEIVE: u32 = 0;
const SEND: u32 = 1;
export const JOIN: u32 = 2;
export const EXPECT_KEY: u32 = 3;
export const PREFETCH_EXPECTED: u32 = 4;
export const RUN_FORWARDED: u32 = 5;
export const SERVE_FOREIGN_KEY: u32 = 6;
export const TAKE_STEP: u32 = 7;
export const SERVE_FOREIGN_TREE: u32 = 8;
const LINKED: u32 = 9;

const CHUNK_BYTES: u32 = 64;

/** The index of an arena's function, for `call_indirect`. */
@inline
export function linked(arena: u32, name: u32): u32 {
  return word(W_LINKS) + arena * LINKED + name;
}

export function arenaOfName(at: u32, length: u32): u32 {
  return slotOfName(at, length) % word(W_ARENAS);
}

/** Copies bytes of this arena to another. It loads up to a chunk beyond them. */
export function send(arena: u32, to: u32, from: u32, length: u32): void {
  for (let at: u32 = 0; at < length; at += CHUNK_BYTES) {
    call_indirect<void>(
      linked(arena, RECEIVE), to + at, length - at, v128.load(from + at), v128.load(from + at, 16),
      v128.load(from + at, 32), v128.load(from + at, 48),
    );
  }
}

/** Stores the chunk, or only its first `length` bytes. */
export function receive(to: u32, length: u32, a: v128, b: v128, c: v128, d: v128): void {
  const at = length < CHUNK_BYTES ? workspace + W_RECEIVED : to;
  v128.store(at, a);
  v128.store(at, b, 16);
  v128.store(at, c, 32);
  v128.store(at, d, 48);
  if (length < CHUNK_BYTES) copyVectors(to, at, length);
}

/** Copies bytes of another arena to this one. */
@inline
export function takeFrom(arena: u32, to: u32, from: u32, length: u32): void {
  call_indirect<void>(linked(arena, SEND), word(W_ARENA), to, from, length);
}
