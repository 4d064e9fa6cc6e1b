import { describe, expect, test } from 'vitest';
import type { NodeStats, ShardReport } from '../../../src/admin/nodeStatsSchemas.js';
import { ResetShardRequest } from '../../../src/admin/requestSchemas.js';
import { type ResetInputs, resetChanges } from '../../../src/admin/shardReset.js';
import { shardIssues, shardViews, statusShardOf } from '../../../src/admin/shardStatus.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const instanceOf = (id: string): string => id.repeat(16);
const GENERATION = 5_000;
const topology = {
  ...firstTopology(['a', 'b', 'c'].map((id) => ({ ...member(id), instanceId: instanceOf(id) }))),
  shards: [{ generation: GENERATION, founder: instanceOf('c') }],
};
const votersOf = (ids: string): string[] => [...ids].map((id) => `${id}/${instanceOf(id)}`);

function node(id: string, report: Partial<ShardReport> = {}, more: Partial<NodeStats> = {}) {
  const group = { term: 1, commitIndex: 1, voterIds: votersOf('abc'), learners: [] };
  const election = { isLeader: false, leader: undefined, leaderlessMs: 0 };
  const size = { keys: 0, bytes: 0, quotaBytes: 9 };
  const shards = [{ shard: 0, generation: GENERATION, ...group, ...election, ...size, ...report }];
  const stats = { keys: 0, memoryBytes: 0, uptimeMs: 0, instanceId: instanceOf(id), shards };
  return [id, { ...stats, ...more }] as const;
}

const viewsOf = (...nodes: ReturnType<typeof node>[]) => shardViews(topology, new Map(nodes));

describe('the view of a shard', () => {
  test('is the report of the newest leader', () => {
    const views = viewsOf(
      node('a', { isLeader: true, leader: 'a', commitIndex: 3 }),
      node('b', { leader: 'c', term: 2, commitIndex: 4 }),
      node('c', { isLeader: true, leader: 'c', term: 2, commitIndex: 4, keys: 2, bytes: 7 }),
    );
    const group = { leader: 'c', term: 2, commit_index: 4, voters: ['a', 'b', 'c'], learners: [] };
    const size = { keys: 2, bytes: 7, quota_bytes: 9 };
    expect(views.map(statusShardOf)).toEqual([{ shard: 0, ...group, ...size }]);
  });

  test('is an issue above nine tenths of the quota', () => {
    const issuesAt = (bytes: number): string[] =>
      shardIssues(viewsOf(node('a', { isLeader: true, leader: 'a', bytes, quotaBytes: 100 })));
    expect(issuesAt(90)).toEqual([]);
    expect(issuesAt(91)).toEqual([expect.stringMatching(/quota .* shard 0: .*--strong-memory/)]);
  });

  const long = { leaderlessMs: 60_000 };
  const lost = [expect.stringMatching(/^no leader in shard 0: .*reset-shard/)];
  test.each([
    ['an election', [node('a', long), node('b')], []],
    ['a group that its founder has yet to start', [node('c', {}, { shards: [] })], []],
    ['a stalled election', [node('a', long), node('b', long)], [expect.stringMatching('disks')]],
    ['a minority', [node('a')], lost],
    ['a voter without its state', [node('a'), node('b', {}, { instanceId: '0' })], lost],
    ['a voter in another cluster', [node('a'), node('b', {}, { cluster: 'other' })], lost],
    ['a leader of an older generation', [node('a', { leader: 'a', generation: 1 })], lost],
    ['a founder that died first', [node('a', { voterIds: [] }), node('b', { voterIds: [] })], lost],
  ])('has the right health issues for %s', (_, nodes, issues) => {
    expect(shardIssues(viewsOf(...nodes))).toEqual(issues);
  });
});

describe('a shard reset', () => {
  const orphaned = { voterIds: votersOf('acd') };
  const reset = (nodes: ReturnType<typeof node>[], more: Partial<ResetInputs> = {}) => {
    const base = { topology, unresponsive: [], founder: instanceOf('a'), nowMs: 9_000 };
    return resetChanges({ ...base, shard: 0, confirm: [0], stats: new Map(nodes), ...more });
  };
  const survivors = [node('a', orphaned), node('b', orphaned)];

  test('starts a higher generation, whatever the clock', () => {
    const change = { kind: 'resetShard', shard: 0, founder: instanceOf('a') };
    expect(reset(survivors, { shard: 'all' })).toEqual([{ ...change, generation: 9_000 }]);
    expect(reset(survivors, { nowMs: 1 })).toEqual([{ ...change, generation: GENERATION + 1 }]);
  });

  test.each<[string, ReturnType<typeof node>[], Partial<ResetInputs>]>([
    ['"orlop cluster reset-shard 0 --confirm 0"', survivors, { confirm: [] }],
    ['"orlop cluster reset-shard all --confirm 0"', survivors, { shard: 'all', confirm: [0, 1] }],
    ['there is no shard 1', survivors, { shard: 1, confirm: [1] }],
    ['c does not respond', survivors, { unresponsive: ['c'] }],
    ['"orlop cluster recover" first', [node('a')], {}],
    [
      'b has a newer topology',
      [node('a', orphaned), node('b', orphaned, { topologyVersion: 9 })],
      {},
    ],
    ['has a leader, c', [node('a', { ...orphaned, leader: 'c' }), node('b', orphaned)], {}],
    ['can elect a leader', [node('a'), node('b')], {}],
    ['no shard has lost', [node('a'), node('b')], { shard: 'all' }],
  ])('is refused with: %s', (reason, nodes, more) => {
    expect(() => reset(nodes, more)).toThrow(reason);
  });

  test.each([undefined, 1, { shard: '0' }, { shard: -1 }, { shard: 0, confirm: true }])(
    'does not accept the body %j',
    (body) => expect(ResetShardRequest.safeParse(body).success).toBe(false),
  );
});
