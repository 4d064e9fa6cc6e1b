/** Metrics for the shards of the strong keyspace. */
import type { ShardStatus } from '../strong/raftGroups.js';
import { type Family, perItem, prefixed, scalar } from './family.js';

export const STRONG_PREFIX = 'orlop_strong_';

export function strongFamilies(all: readonly ShardStatus[]): Family[] {
  // A node outside a group has no current knowledge of it.
  const shards = all.filter(({ isMember }) => isMember);
  const gauge = perItem('shard', shards, ({ shard }) => String(shard));
  const leaders = shards.flatMap(({ shard, leader }) =>
    leader === undefined ? [] : [{ value: 1, labels: { shard: String(shard), leader } }],
  );
  return prefixed(STRONG_PREFIX, [
    scalar('shards', 'Shards of the strong keyspace', all.length),
    {
      name: 'leader',
      help: 'Always 1; names the leader of the shard, if it has one',
      type: 'gauge',
      samples: leaders,
    },
    gauge('has_leader', '1 if the shard has a leader', ({ leader }) => (leader ? 1 : 0)),
    gauge('term', 'Raft term of the shard', ({ term }) => term),
    gauge('commit_index', 'Index of the last committed log entry', (it) => it.commitIndex),
    gauge('voters', 'Voters in the Raft group of the shard', ({ voters }) => voters.length),
    gauge('keys', 'Keys in the shard', ({ keys }) => keys),
    gauge('lock_waiters', 'Clients that wait for a lock of the shard', (it) => it.waiters),
    gauge('bytes', 'Bytes that count toward the quota of the shard', ({ bytes }) => bytes),
    gauge('quota_bytes', 'Quota of the shard', ({ quotaBytes }) => quotaBytes),
  ]);
}
