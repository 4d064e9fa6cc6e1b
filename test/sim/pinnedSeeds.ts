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
  'bootstrap-by-majority': 1,
  'bootstrap-beside-cluster': 11,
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
  'old-term-committed': 1,
  'change-before-commit': 1,
  'configuration-on-commit': 1,
  'read-before-commit': 1,
  'read-without-quorum': 1,
  'accepted-before-sync': 1,
  'raft-id-without-instance': 1,
  'missing-raft-file-ignored': 1,
  'raft-file-cut-at-damage': 1,
  'shard-generation-ignored': 1,
  'cluster-ignored': 1,
  'removed-replica-forgotten': 1,
  'proposal-by-index': 1,
  'forwarded-write-resent': 1,
  'quota-on-apply': 1,
  'quota-on-deletes': 1,
  'cluster-time-from-wall-clock': 1,
  'ready-before-voting': 1,
  'stop-without-leaving': 1,
  'decommission-before-raft': 1,
};
