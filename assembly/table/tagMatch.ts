/**
 * SIMD tag matching. The tags of each cache line's eight words are packed into one vector and
 * compared with the wanted tag, and both lines' results are combined into one mask.
 *
 *   words     | tag 0 ...   | tag 1 ...   | ... | tag 7 ...   |   tags are the upper 16 bits
 *   tags      | tag 0 | tag 1 | tag 2 | ... | tag 7 |
 *   matches   a bit for each of the fifteen entries, the lowest for the first
 *
 * These are plain loads and only serve as hints: a matching entry is reloaded atomically before
 * use, and only concurrent writes can be missed. That matters only between two inserts of the same
 * key, which `insert.ts` handles.
 */

/** The last word of a bucket is its link. */
export const ENTRIES_MASK: u32 = 0x7fff;

/** The upper halves of the 32-bit words of two vectors. This shuffle takes three instructions. */
@inline
function upperHalves(a: v128, b: v128): v128 {
  return i8x16.shuffle(a, b, 2, 3, 6, 7, 10, 11, 14, 15, 18, 19, 22, 23, 26, 27, 30, 31);
}

/** The upper halves of the 64-bit words of two vectors: one instruction. */
@inline
function upperWords(a: v128, b: v128): v128 {
  return i32x4.shuffle(a, b, 1, 3, 5, 7);
}

/** The tags of the words of a bucket's even and of its odd line. */
@inline
export function evenTags(bucket: u32): v128 {
  const low = upperWords(v128.load(bucket), v128.load(bucket, 16));
  return upperHalves(low, upperWords(v128.load(bucket, 32), v128.load(bucket, 48)));
}

@inline
export function oddTags(bucket: u32): v128 {
  const low = upperWords(v128.load(bucket, 64), v128.load(bucket, 80));
  return upperHalves(low, upperWords(v128.load(bucket, 96), v128.load(bucket, 112)));
}

/** A bit for each entry of a bucket whose tag is `tag`, from the tags of its lines. */
@inline
export function matches(even: v128, odd: v128, tag: u64): u32 {
  const wanted = i16x8.splat(i16(tag));
  const equal = i8x16.narrow_i16x8_s(i16x8.eq(even, wanted), i16x8.eq(odd, wanted));
  return i8x16.bitmask(equal) & ENTRIES_MASK;
}
