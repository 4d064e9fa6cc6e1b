export const CONSISTENCY_LEVELS = ['one', 'quorum', 'all'] as const;
/** How many owners (replicas) of a key must respond to a call: one, a majority, or all. */
export type ConsistencyLevel = (typeof CONSISTENCY_LEVELS)[number];
