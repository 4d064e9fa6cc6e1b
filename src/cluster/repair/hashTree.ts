/**
 * A Merkle-style hash tree that lets two replicas find their differences with little traffic.
 *
 * Each key is hashed to 64 bits together with its version and its value fingerprint. The digest of
 * a tree node is the count and the sum of the hashes below it, so insertion order does not matter.
 * Equal digests mean equal contents, except with probability 2^-64. There are three levels:
 *
 *   root ── 128 groups ── 128 slots each ── 16 leaves each, by key hash ── keys
 *
 * The tree is not maintained incrementally, which would cost every write two key hashes and a
 * shared counter. It is built by a scan for each repair session. Each session uses a new random
 * seed, so an attacker cannot choose keys whose differences cancel out.
 */

import { SLOTS } from '../../base/slot.js';
import { mix32 } from '../../topology/murmur.js';

export const GROUPS = 128;
export const GROUP_SLOTS = SLOTS / GROUPS;
export const SLOT_LEAVES = 16;
export const LEAVES = SLOTS * SLOT_LEAVES;
/** A digest is the key count and the two halves of the hash sum. */
export const DIGEST_WORDS = 3;

const PENDING_KEYS = 1024;
const LEAF_SHIFT = 32 - Math.log2(SLOT_LEAVES);

/** A tree level: all groups, the slots of a group, or the leaves of a slot. */
export type Depth = 'groups' | 'slots' | 'leaves';

/** The number of children per parent at a level. */
export const FANOUT = { groups: GROUPS, slots: GROUP_SLOTS, leaves: SLOT_LEAVES } as const;

/** Sets each digest of `parents` to the sum of its consecutive `children`. */
function sumInto(parents: Uint32Array, children: Uint32Array): void {
  const width = (DIGEST_WORDS * children.length) / parents.length;
  for (let word = 0; word < parents.length; word++) {
    const offset = word % DIGEST_WORDS;
    const start = ((word - offset) / DIGEST_WORDS) * width;
    let sum = 0;
    for (let at = start + offset; at < start + width; at += DIGEST_WORDS)
      sum = (sum + (children[at] as number)) | 0;
    parents[word] = sum;
  }
}

export class HashTree {
  readonly #seed: number;
  readonly #leaves = new Uint32Array(DIGEST_WORDS * LEAVES);
  readonly #slots = new Uint32Array(DIGEST_WORDS * SLOTS);
  readonly #groups = new Uint32Array(DIGEST_WORDS * GROUPS);
  /** The upper levels are computed on demand, so that a key touches only one cache line. */
  #isSummed = true;
  /** The leaf index and the two halves of the hash of each key that is not in its leaf yet. */
  readonly #pending = new Int32Array(3 * PENDING_KEYS);
  #pendingWords = 0;

  /** `seed` is 32 bits. Only trees with the same seed are comparable. */
  constructor(seed: number) {
    this.#seed = seed | 0;
  }

  /** The leaf index of the key `bytes[start, end)`, which belongs to `slot`. */
  leafOf(slot: number, bytes: Uint8Array, start: number, end: number): number {
    let a = this.#seed;
    for (let at = start; at < end; at++) a = Math.imul(a ^ (bytes[at] as number), 0x01000193);
    return slot * SLOT_LEAVES + (mix32(a) >>> LEAF_SHIFT);
  }

  /** Adds the key `bytes[start, end)`. `low` and `high` are the halves of its version. */
  add(
    slot: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    low: number,
    high: number,
    fingerprint = 0,
  ): void {
    let a = this.#seed;
    let b = ~this.#seed;
    for (let at = start; at < end; at++) {
      const byte = bytes[at] as number;
      a = Math.imul(a ^ byte, 0x01000193);
      b = Math.imul(b ^ (b >>> 15) ^ byte, 0x2c1b3c6d);
    }
    const first = mix32(mix32(a ^ low) ^ high ^ fingerprint);
    const second = mix32((mix32(b ^ high) + low + Math.imul(fingerprint, 0x2545f491)) | 0);
    const pending = this.#pending;
    pending[this.#pendingWords++] = slot * SLOT_LEAVES + (mix32(a) >>> LEAF_SHIFT);
    pending[this.#pendingWords++] = first;
    pending[this.#pendingWords++] = second;
    this.#isSummed = false;
    if (this.#pendingWords === pending.length) this.#flush();
  }

  /** Adds the pending hashes to their leaves. In a loop of its own, the cache misses overlap. */
  #flush(): void {
    const pending = this.#pending;
    const leaves = this.#leaves;
    for (let from = 0; from < this.#pendingWords; from += 3) {
      const at = DIGEST_WORDS * (pending[from] as number);
      leaves[at] = (leaves[at] as number) + 1;
      leaves[at + 1] = (leaves[at + 1] as number) + (pending[from + 1] as number);
      leaves[at + 2] = (leaves[at + 2] as number) + (pending[from + 2] as number);
    }
    this.#pendingWords = 0;
  }

  /** The digests of all groups, of a group's slots, or of a slot's leaves. */
  children(depth: Depth, parent: number): Uint32Array {
    if (!this.#isSummed) {
      this.#flush();
      sumInto(this.#slots, this.#leaves);
      sumInto(this.#groups, this.#slots);
      this.#isSummed = true;
    }
    if (depth === 'groups') return this.#groups;
    const words = depth === 'slots' ? this.#slots : this.#leaves;
    const width = DIGEST_WORDS * FANOUT[depth];
    return words.subarray(parent * width, (parent + 1) * width);
  }
}

/** The indexes at which two digest lists differ and `theirs` is not empty. */
export function diffDigests(mine: Uint32Array, theirs: Uint32Array): number[] {
  const found: number[] = [];
  for (let at = 0; at < theirs.length; at += DIGEST_WORDS) {
    if (theirs[at] === 0) continue;
    let same = true;
    for (let n = at; n < at + DIGEST_WORDS; n++) same = same && mine[n] === theirs[n];
    if (!same) found.push(at / DIGEST_WORDS);
  }
  return found;
}

/** The total key count of the digests at `indexes`. */
export function countKeys(words: Uint32Array, indexes: readonly number[]): number {
  return indexes.reduce((sum, index) => sum + (words[DIGEST_WORDS * index] ?? 0), 0);
}
