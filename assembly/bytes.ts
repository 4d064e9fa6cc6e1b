/**
 * Copying and comparing a few bytes. `memory.copy` is a call out of WebAssembly, which costs more
 * than a short copy itself. So short runs are taken as a head and a tail that overlap, without a
 * loop, and without touching a byte beside them.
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

/** Copies `length` bytes to a place that does not overlap them. */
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
  } else {
    memory.copy(to, from, length);
  }
}

/** Whether `length` bytes at `a` and at `b` are the same. */
@inline
export function sameBytes(a: u32, b: u32, length: u32): bool {
  const tail = length - 16;
  if (tail > 16) return sameWords(a, b, length);
  const heads = v128.xor(v128.load(a), v128.load(b));
  return !v128.any_true(v128.or(heads, v128.xor(v128.load(a + tail), v128.load(b + tail))));
}

function sameWords(a: u32, b: u32, length: u32): bool {
  let i: u32 = 0;
  for (; i + 8 <= length; i += 8) {
    if (load<u64>(a + i) != load<u64>(b + i)) return false;
  }
  if (length & 4) {
    if (load<u32>(a + i) != load<u32>(b + i)) return false;
    i += 4;
  }
  if (length & 2) {
    if (load<u16>(a + i) != load<u16>(b + i)) return false;
    i += 2;
  }
  return !(length & 1) || load<u8>(a + i) == load<u8>(b + i);
}
