/** Locations of values in the log, and the limits of the disk tier that reads them. */

/** A log file number and the offset of the block that holds a record. */
export interface BlockLocation {
  readonly file: number;
  /** In bytes; a multiple of 8. */
  readonly offset: number;
}

/** Tells the store to keep a value out of the disk tier. */
export const NO_LOCATION: BlockLocation = { file: 0, offset: 0 };

/** The data directory from which the disk tier reads evicted values. */
export interface TierSource {
  readonly folder: string;
}

/**
 * Minimum size of a value kept in the disk tier. A smaller one would save little memory, because
 * its stub stays in the store.
 */
export const TIER_MIN_VALUE_BYTES = 256;
/**
 * Share of the tier size available to live disk-only values. The rest holds overwritten data
 * awaiting compaction; less headroom means more write amplification.
 */
export const TIER_VALUES_SHARE = 0.6;
