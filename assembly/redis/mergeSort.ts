/** Sorts arrays of u32, such as the offsets of records, in temporary memory. */
import { charge, temporary } from "./context";

@inline
export function elementOf(array: u32, index: u32): u32 {
  return load<u32>(array + (index << 2));
}

/** The sort is stable. Returns the sorted array, which may be another. */
export function sort(array: u32, count: u32, isBefore: (a: u32, b: u32) => bool): u32 {
  let other = temporary(count, 4);
  for (let width: u32 = 1; width < count; width <<= 1) {
    charge(count >> 3);
    for (let from: u32 = 0; from < count; from += 2 * width) {
      const middle = min<u32>(from + width, count);
      const end = min<u32>(middle + width, count);
      for (let left = from, right = middle, to = from; to < end; to++) {
        const takesRight = left == middle
          || (right < end && isBefore(elementOf(array, right), elementOf(array, left)));
        store<u32>(other + (to << 2), elementOf(array, takesRight ? right++ : left++));
      }
    }
    const sorted = other;
    other = array;
    array = sorted;
  }
  return array;
}
