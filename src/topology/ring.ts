/**
 * The consistent hash ring: 2^32 positions, with 160 virtual nodes per unit of member weight.
 * Virtual node `n` is at the MurmurHash3 of the member id with seed `n`, so a member's positions
 * depend only on its id and weight. Ties are ordered by member id.
 */

import { murmur3 } from './murmur.js';
import type { Member } from './topology.js';

/** Virtual nodes per unit of weight. */
export const VNODES_PER_WEIGHT = 160;
/** Number of positions on the ring. */
export const RING_SIZE = 2 ** 32;

/** Packs a 32-bit position and an 8-bit member index into one double for sorting. */
const MEMBER_RADIX = 256;

/** All virtual nodes, sorted by position. */
export interface Ring {
  readonly positions: Uint32Array;
  /** The member index of each virtual node. */
  readonly members: Uint16Array;
}

/** Builds the ring. `members` must be sorted by id. */
export function buildRing(members: readonly Pick<Member, 'id' | 'weight'>[]): Ring {
  const count = members.reduce((sum, { weight }) => sum + weight * VNODES_PER_WEIGHT, 0);
  const vnodes = new Float64Array(count);
  let at = 0;
  for (const [index, { id, weight }] of members.entries()) {
    const bytes = Uint8Array.from(id, (char) => char.charCodeAt(0));
    for (let n = 0; n < weight * VNODES_PER_WEIGHT; n++) {
      vnodes[at++] = murmur3(bytes, n) * MEMBER_RADIX + index;
    }
  }
  vnodes.sort();
  const positions = new Uint32Array(count);
  const owners = new Uint16Array(count);
  for (let i = 0; i < count; i++) {
    const vnode = vnodes[i] as number;
    owners[i] = vnode % MEMBER_RADIX;
    positions[i] = Math.floor(vnode / MEMBER_RADIX);
  }
  return { positions, members: owners };
}

/** The index of the first virtual node at or after `position`, wrapping around. */
export function vnodeAt(ring: Ring, position: number): number {
  let low = 0;
  let high = ring.positions.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ring.positions[middle] as number) < position) low = middle + 1;
    else high = middle;
  }
  return low === ring.positions.length ? 0 : low;
}
