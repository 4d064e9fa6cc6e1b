/** For tests of a single module, in which no link between two live nodes is broken. */
export const WORKING_LINKS = {
  reaches: () => true,
  isBroken: () => false,
  isCutFrom: () => false,
} as const;
