/**
 * The elements of a stream. Like those of a hash, each is a member and a value, but they
 * are ordered by member. Its first byte is its section:
 *
 *   section          rest of the member          value
 *   0 group          its name                    last delivered id | entries read i64, or -1
 *   1 consumer       group | its name            seen u64 | active i64, or -1
 *   2 pending        group | id                  delivered u64 | deliveries u64 | consumer's name
 *   3 owned          group | consumer | id       empty: it is the consumer's index of section 2
 *   4 header                                     last id | highest deleted id | entries removed u64
 *   5 entry          id                          its fields and values, as packed strings
 *
 * An id is its milliseconds and its sequence number, each a big-endian u64. A group or consumer
 * that other parts follow is a length u16 and the name. Times are Unix ms.
 *
 * The header keeps an empty stream alive. Adding an entry need not change it, because the last id
 * is the higher of its own and that of the last entry.
 *
 * Trimming with `~` goes by counts and not by nodes, so that its result does not depend on the
 * shape of the tree. Reading in a group writes pending entries, so consumers may exceed a limit on
 * memory by a little, or else a full stream could never be drained.
 */
export const SECTION_GROUP: u32 = 0;
export const SECTION_CONSUMER: u32 = 1;
export const SECTION_PENDING: u32 = 2;
export const SECTION_OWNED: u32 = 3;
export const SECTION_HEADER: u32 = 4;
export const SECTION_ENTRY: u32 = 5;

export const ID_BYTES: u32 = 16;
export const GROUP_VALUE_BYTES: u32 = ID_BYTES + 8;
/** Each pending entry has the names of its group and its consumer twice. */
export const STREAM_NAME_BYTES_MAX: u32 = 1024;

const SEQUENCE_BITS: u64 = 12;
const MS_BITS: u64 = 44;

/** The big-endian number at an offset of a member, which is padded with zeros. */
@inline
function numberIn(at: u32, length: u32, offset: u32): u64 {
  if (length <= offset) return 0;
  const number = bswap<u64>(load<u64>(at + offset));
  return length - offset >= 8 ? number : number & ~(u64.MAX_VALUE >> (8 * (length - offset)));
}

/**
 * A sort key that never decreases as members increase. That of an entry leaves out the bits of its
 * id that are almost always 0, so that few entries share one.
 */
export function streamSortKey(at: u32, length: u32): u64 {
  const start = numberIn(at, length, 0);
  if (u32(start >> 56) != SECTION_ENTRY) return start;
  const ms = numberIn(at, length, 1);
  if (ms >> MS_BITS) return start | (u64.MAX_VALUE >> 8);
  const sequence = min<u64>(numberIn(at, length, 9), (1 << SEQUENCE_BITS) - 1);
  return (u64(SECTION_ENTRY) << 56) | (ms << SEQUENCE_BITS) | sequence;
}
