/**
 * The planted bugs that `npm run test:ci` runs, each with a seed that finds it. The nightly tier
 * searches for all of them. A change to the cluster or to a scenario can make a seed miss its bug.
 * Then search for another one, and put the last seed that this prints here:
 *
 *   npm run sim -- --planted NAME --seeds 300 --once
 */
export const PINNED_SEEDS: Readonly<Record<string, number>> = {
  'no-refutation': 1,
  'no-rejoin': 26,
  'no-replay-window': 1,
  'unverified-peer-accepted': 1,
  'migration-committed-early': 1,
  'ring-from-gossip': 2,
  'acknowledged-early': 1,
  'minority-quorum': 1,
  'no-tombstone': 1,
  'wall-clock-version': 1,
  'lost-hint': 1,
  'token-ignored': 1,
  'join-acknowledged-early': 1,
  'dot-by-node-name': 1,
  'lower-epoch-accepted': 1,
  'stale-reads': 1,
};
