/** Totals of repair since the node started. */
export class RepairStats {
  /** Completed sessions, and how many of them found no difference. */
  runs = 0;
  equal = 0;
  /** Partitions whose digests differed, keys compared, and items received. */
  slots = 0;
  keys = 0;
  items = 0;
  itemBytes = 0;
  /** In both directions. */
  digestBytes = 0;
  /** Hash trees built, each by a walk over all keys. */
  trees = 0;
  /** The items that this node's walks have loaded, in its own store or in a peer's. */
  examinedKeys = 0;
  /** The duration of those walks without their pauses, for repair and catch-up. */
  busyMs = 0;
}
