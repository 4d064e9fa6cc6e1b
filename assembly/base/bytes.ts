/**
 * Copies and compares short byte ranges. `memory.copy` calls out of WebAssembly, which costs more
 * than a short copy. Short ranges are therefore handled as an overlapping head and tail, without a
 * loop and without accessing any byte outside the range.
 */

@inline
function copy32(to: u32, from: u32): void {
  v128.store(to, v128.load(from));
  v128.store(to, v128.load(from, 16), 16);
}

@inline
function copy64(to: u32, from: u32): void {
  copy32(to, from);
  v128.store(to, v128.load(from, 32), 32);
  v128.store(to, v128.load(from, 48), 48);
}

/** Copies `length` bytes. The ranges must not overlap. */
@inline
export function copyBytes(to: u32, from: u32, length: u32): void {
  if (length - 64 <= 64) {
    copy64(to, from);
    copy64(to + length - 64, from + length - 64);
  } else if (length - 32 <= 32) {
    copy32(to, from);
    copy32(to + length - 32, from + length - 32);
  } else if (length - 16 <= 16) {
    v128.store(to, v128.load(from));
    v128.store(to + length - 16, v128.load(from + length - 16));
  } else if (length < 16) {
    copyWords(to, from, length);
  } else {
    memory.copy(to, from, length);
  }
}

@inline
function copyWords(to: u32, from: u32, length: u32): void {
  if (length >= 8) {
    store<u64>(to, load<u64>(from));
    store<u64>(to + length - 8, load<u64>(from + length - 8));
  } else if (length >= 4) {
    store<u32>(to, load<u32>(from));
    store<u32>(to + length - 4, load<u32>(from + length - 4));
  } else if (length != 0) {
    store<u8>(to, load<u8>(from));
    store<u8>(to + (length >> 1), load<u8>(from + (length >> 1)));
    store<u8>(to + length - 1, load<u8>(from + length - 1));
  }
}

/** Like `copyBytes`, and faster than `memory.copy` up to a few kilobytes. */
export function copyVectors(to: u32, from: u32, length: u32): void {
  if (length < 16) {
    copyWords(to, from, length);
  } else if (length > 128) {
    for (let at: u32 = 0; at < length - 64; at += 64) copy64(to + at, from + at);
    copy64(to + length - 64, from + length - 64);
  } else {
    copyBytes(to, from, length);
  }
}

@inline
export function sameBytes(a: u32, b: u32, length: u32): bool {
  return difference(a, b, length) == 0;
}

/** Returns 0 if the ranges are equal. Branching on this takes fewer instructions than on a bool. */
@inline
export function difference(a: u32, b: u32, length: u32): u64 {
  if (length - 8 <= 8) return difference8(a, b, 0) | difference8(a, b, length - 8);
  if (length - 16 > 16) return differenceOfWords(a, b, length);
  const tail = length - 16;
  const heads = v128.xor(v128.load(a), v128.load(b));
  return u64(v128.any_true(v128.or(heads, v128.xor(v128.load(a + tail), v128.load(b + tail)))));
}

@inline
function difference8(a: u32, b: u32, at: u32): u64 {
  return load<u64>(a + at) ^ load<u64>(b + at);
}

@inline
function differenceOfBytes(a: u32, b: u32, length: u32): u64 {
  if (length >= 4) {
    return (load<u32>(a) ^ load<u32>(b)) | (load<u32>(a + length - 4) ^ load<u32>(b + length - 4));
  }
  let diff: u32 = 0;
  for (let i: u32 = 0; i < length; i++) diff |= load<u8>(a + i) ^ load<u8>(b + i);
  return diff;
}

function differenceOfWords(a: u32, b: u32, length: u32): u64 {
  if (length < 8) return differenceOfBytes(a, b, length);
  let diff: u64 = 0;
  for (let i: u32 = 0; diff == 0 && i < length - 8; i += 8) diff = difference8(a, b, i);
  return diff | difference8(a, b, length - 8);
}

/** The number of bytes with which both ranges start. It may load 15 bytes beyond them. */
@inline
export function commonPrefix(a: u32, b: u32, length: u32): u32 {
  let at: u32 = 0;
  for (; at < length; at += 16) {
    const different = i8x16.bitmask(i8x16.ne(v128.load(a + at), v128.load(b + at)));
    if (different == 0) continue;
    at += ctz(different);
    break;
  }
  return min<u32>(at, length);
}

/** The offset of the first occurrence of `byte`, or `end`. It may load 15 bytes beyond that. */
export function indexOf(at: u32, end: u32, byte: u32): u32 {
  for (; at < end; at += 16) {
    const found = i8x16.bitmask(i8x16.eq(v128.load(at), i8x16.splat(i8(byte))));
    if (found != 0) return min<u32>(at + ctz(found), end);
  }
  return end;
}

/** Whether no byte has its high bit set. `length` is at least 16. */
@inline
export function isAscii(at: u32, length: u32): bool {
  const last = at + length - 16;
  let bits = v128.load(last);
  for (; at < last; at += 16) bits = v128.or(bits, v128.load(at));
  return i8x16.bitmask(bits) == 0;
}
