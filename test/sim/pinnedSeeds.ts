/**
 * The planted bugs that `npm run test:ci` runs for the scenarios, each with a seed that finds it.
 * The nightly tier searches for all of them. A change to the cluster or to a scenario can make a
 * seed miss its bug. Then search for another one, and put the last seed that this prints here:
 *
 *   npm run sim -- --planted NAME --seeds 300 --once
 */
export const PINNED_SEEDS: Readonly<Record<string, number>> = {
  'no-rejoin': 26,
  'bootstrap-beside-cluster': 11,
  'unconfirmed-cluster-serves': 1,
  'migration-committed-early': 1,
  'acknowledged-early': 1,
  'acknowledged-on-behind': 1,
  'dot-by-node-name': 1,
  'lower-epoch-accepted': 1,
  'stale-reads': 1,
  'relayed-write-resent': 1,
  'master-without-handover': 1,
  'dead-master-resumes': 5,
  'accepted-before-sync': 1,
};
