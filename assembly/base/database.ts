/** The database of a stored key. `src/base/databases.ts` describes the prefix. */

export const DATABASES: u32 = 16;
/** A CLEAR's encoding byte is its target: this for all databases, or the database plus 1. */
export const CLEAR_ALL: u32 = 0;
export const CLEAR_TARGETS: u32 = DATABASES + 1;

export const PREFIX_MARK: u32 = 0xff;
export const PREFIX_BYTES: u32 = 2;

/** The length of the key's database prefix, or 0. */
@inline
export function prefixLength(keyAt: u32, keyLength: u32): u32 {
  if (u32(load<u8>(keyAt)) != PREFIX_MARK) return 0;
  return keyLength >= PREFIX_BYTES && u32(load<u8>(keyAt, 1)) < DATABASES ? PREFIX_BYTES : 0;
}

@inline
export function databaseOf(keyAt: u32, keyLength: u32): u32 {
  return prefixLength(keyAt, keyLength) == 0 ? 0 : u32(load<u8>(keyAt, 1));
}
