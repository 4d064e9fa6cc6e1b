/**
 * A Merkle-style hash tree, with which two replicas find their differences with little traffic.
 *
 *   root ── 128 groups ── 512 leaves each ── keys
 *
 * A leaf holds keys of one partition, so a tree of all keys serves every peer: each looks at the
 * partitions that it shares. A leaf's digest sums a hash of each key with its version and its value
 * fingerprint (`assembly/commands/walk.ts`). Keys from the tree's *cutoff* on are summed apart, so
 * that live writes can be told from lasting differences. Only trees with one cutoff are comparable.
 */
import { hasBit, type Selection, setBit } from '../../pipeline/walk.js';
import { DIGEST_LEAVES, DIGEST_WORDS } from '../../store/geometry.js';
import { partitionCount } from './keySelection.js';

export const GROUPS = 128;
const GROUP_LEAVES = DIGEST_LEAVES / GROUPS;
export const GROUP_WORDS = GROUP_LEAVES * DIGEST_WORDS;

/** The words of a digest. A group has only the sums. */
const OLD_SUM = 0;
const RECENT_SUM = 1;
const KEYS = 2;
const RECENT_KEYS = 3;
const SUMS = 2;

/** The leaves in which a peer may have something that this node lacks. */
export class TreeDifference {
  readonly mask = new Uint8Array(DIGEST_LEAVES / 8);
  partitions = 0;
  lastPartition = -1;
  leaves = 0;
  /** How many leaves no write between the two walks explains. */
  lasting = 0;
  /** Those that two such writes would explain, but also a key that is written all the time. */
  readonly unclear: number[] = [];
  /** The keys that each side has in them. */
  ownKeys = 0;
  peerKeys = 0;
}

export function leafBitsFor(selection: Selection): number {
  return Math.floor(Math.log2(DIGEST_LEAVES / partitionCount(selection)));
}

/** The mask of the selected partitions' leaves that are not among the `differing` ones. */
export function equalLeaves(selection: Selection, differing: Uint8Array): Uint8Array {
  const leafBits = leafBitsFor(selection);
  // A partition has at least four leaves, so each half of a byte belongs to one.
  const half = (leaf: number): number => (hasBit(selection.mask, leaf >> leafBits) ? 0x0f : 0);
  return differing.map((bits, n) => ~bits & (half(8 * n) | (half(8 * n + 4) << 4)));
}

export class HashTree {
  readonly leafBits: number;
  /** The store's checkpoint from before the walk. The tree may lack the changes since. */
  readonly checkpoint: number;
  readonly #words: Int32Array;

  /** Takes the digests of each arena. */
  constructor(
    [first = [], ...others]: readonly ArrayLike<number>[],
    leafBits: number,
    checkpoint: number,
  ) {
    const words = new Int32Array(first);
    for (const other of others)
      for (let n = 0; n < words.length; n++) words[n] = (words[n] as number) + (other[n] as number);
    this.#words = words;
    this.leafBits = leafBits;
    this.checkpoint = checkpoint;
  }

  /** The sums of each group, over the partitions of `mask`. */
  groupSums(mask: Uint8Array | undefined): Int32Array {
    const words = this.#words;
    const sums = new Int32Array(SUMS * GROUPS);
    for (let leaf = 0, at = 0; leaf < DIGEST_LEAVES; leaf++, at += DIGEST_WORDS) {
      if (words[at + KEYS] === 0 || !hasBit(mask, leaf >> this.leafBits)) continue;
      const to = SUMS * Math.floor(leaf / GROUP_LEAVES);
      for (let n = 0; n < SUMS; n++)
        sums[to + n] = (sums[to + n] as number) + (words[at + n] as number);
    }
    return sums;
  }

  leavesOf(group: number): Int32Array {
    return this.#words.subarray(group * GROUP_WORDS, (group + 1) * GROUP_WORDS);
  }

  /** Compares with a peer's `groupSums`. */
  differingGroups(theirs: Int32Array, mask: Uint8Array | undefined, isOldOnly: boolean): number[] {
    const own = this.groupSums(mask);
    const groups = Array.from({ length: GROUPS }, (_, group) => group);
    return groups.filter((group) => differs(own, theirs, SUMS * group, isOldOnly));
  }

  /** Compares with a peer's `leavesOf`, and adds the result to `difference`. */
  compareLeaves(
    group: number,
    theirs: Int32Array,
    mask: Uint8Array | undefined,
    isOldOnly: boolean,
    difference: TreeDifference,
  ): void {
    const own = this.leavesOf(group);
    for (let leaf = group * GROUP_LEAVES, at = 0; at < GROUP_WORDS; leaf++, at += DIGEST_WORDS) {
      if (theirs[at + KEYS] === 0 || !hasBit(mask, leaf >> this.leafBits)) continue;
      if (!differs(own, theirs, at, isOldOnly)) continue;
      setBit(difference.mask, leaf);
      difference.leaves++;
      if (leaf >> this.leafBits !== difference.lastPartition) difference.partitions++;
      difference.lastPartition = leaf >> this.leafBits;
      // An overwrite between the walks makes an old key recent in only one tree.
      if (own[at + RECENT_KEYS] === theirs[at + RECENT_KEYS]) {
        if (own[at + RECENT_SUM] === theirs[at + RECENT_SUM]) difference.lasting++;
        else difference.unclear.push(leaf);
      }
      difference.ownKeys += own[at + KEYS] as number;
      difference.peerKeys += theirs[at + KEYS] as number;
    }
  }
}

function differs(a: Int32Array, b: Int32Array, at: number, isOldOnly: boolean): boolean {
  return (
    a[at + OLD_SUM] !== b[at + OLD_SUM] || (!isOldOnly && a[at + RECENT_SUM] !== b[at + RECENT_SUM])
  );
}
