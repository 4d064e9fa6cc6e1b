import { describe, expect, test } from 'vitest';
import {
  type NodeStats,
  parseNodeStats,
  type ShardReport,
} from '../../../src/admin/nodeStatsSchemas.js';
import { ownerRunsOf } from '../../../src/admin/responseBodies.js';
import { type MemberView, type StatusSources, statusDocument } from '../../../src/admin/status.js';
import { MIB } from '../../../src/base/sizes.js';
import type { Flags } from '../../../src/config/layers.js';
import { configFromFlags } from '../../../src/config/load.js';
import { RunningSettings } from '../../../src/config/runningSettings.js';
import { applyChange, type Change } from '../../../src/topology/change.js';
import { ownersOf, placementOf } from '../../../src/topology/placement.js';
import { raftIdOf } from '../../../src/topology/shards.js';
import type { Topology } from '../../../src/topology/topology.js';
import { decodeTopology, encodeTopology } from '../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const three = firstTopology(['a', 'b', 'c'].map((id) => member(id)));

function memberView(id: string, state: MemberView['state'] = 'alive'): MemberView {
  return { id, host: '10.0.0.1', port: 7700, version: '1.2.3', state, stateAgeMs: 12_400 };
}

function sourcesOf(
  topology: Topology | undefined,
  views: readonly MemberView[],
  more: Partial<StatusSources> = {},
): StatusSources {
  const placement = topology && placementOf(topology.target, topology.partitioner);
  const base = {
    cluster: 'test',
    stats: new Map(),
    migrated: undefined,
    thresholdPercent: 10,
  };
  return { ...base, topology, placement, members: views, ...more };
}

const all = ['a', 'b', 'c'].map((id) => memberView(id));

/** The nodes `a` to `d`. */
function fourWith(replicas: number): Topology {
  const four = firstTopology([...'abcd'].map((id) => member(id)));
  return { ...four, target: { ...four.target, replicas } };
}

test.each([
  { replicas: 3, unsharded: 0xffff, warnings: [/^further nodes add no .*\(all\).* on 3 of/] },
  { replicas: 3, unsharded: 0b101, warnings: [/\(0,2\).*"orlop cluster shard/] },
  { replicas: 3, unsharded: 0b100, warnings: [] },
  { replicas: 4, unsharded: 0xffff, warnings: [] },
])('says when further nodes cannot help unsharded databases: %o', (it) => {
  const four = fourWith(it.replicas);
  const topology = { ...four, target: { ...four.target, unsharded: it.unsharded } };
  const views = [...'abcd'].map((id) => memberView(id));
  const { overall, warnings = [] } = statusDocument(sourcesOf(topology, views)).health;
  expect(overall).toBe('healthy');
  expect(warnings).toEqual(it.warnings.map((text) => expect.stringMatching(text)));
});

describe('the warning before a removal', () => {
  function warningOfA(topology: Topology, down: string, recovering = ''): string | undefined {
    const views = [...'abcd'].map((id) => memberView(id, down.includes(id) ? 'dead' : 'alive'));
    const report = { keys: 0, memoryBytes: 0, uptimeMs: 0, recovering: true };
    const stats = new Map([...recovering].map((id) => [id, report]));
    return statusDocument(sourcesOf(topology, views, { stats })).nodes[0]?.removal_warning;
  }

  test.each([
    { replicas: 3, down: '', warning: undefined },
    { replicas: 3, down: 'ab', warning: undefined },
    { replicas: 1, down: '', warning: undefined },
    { replicas: 4, down: '', warning: /leaves 3 copies of each key instead of 4/ },
    { replicas: 5, down: 'a', warning: /leaves 3 copies of each key instead of 4/ },
    { replicas: 1, down: 'a', warning: /can lose 25 % of the keys/ },
    { replicas: 2, down: 'ab', warning: /can lose \d+ % of the keys/ },
    { replicas: 2, down: 'a', recovering: 'b', warning: /can lose \d+ % of the keys/ },
  ])('with four nodes and %o', ({ replicas, down, recovering, warning }) => {
    const expected = warning && expect.stringMatching(warning);
    expect(warningOfA(fourWith(replicas), down, recovering)).toEqual(expected);
  });

  test('is absent for a standby and for the last owner, and names the only copy', () => {
    const withoutWeight = (ids: string): Topology =>
      [...ids].reduce((it, id) => applyChange(it, { kind: 'setWeight', id, weight: 0 }), three);
    expect(warningOfA(withoutWeight('a'), '')).toBeUndefined();
    expect(warningOfA(withoutWeight('bc'), '')).toBeUndefined();
    expect(warningOfA(withoutWeight('b'), '')).toContain('only one copy');
  });
});

test('distinct keys count no copies, with all owners or only some, and no joining node', () => {
  const countWith = (keys: Record<string, number>): number | null => {
    const reports = Object.entries(keys).map(
      ([id, count]) => [id, { keys: count, memoryBytes: 0, uptimeMs: 0 }] as const,
    );
    return statusDocument(sourcesOf(fourWith(2), all, { stats: new Map(reports) })).distinct_keys;
  };
  expect(countWith({ a: 510, b: 490, c: 503, d: 497, joining: 300 })).toBe(1000);
  expect(Number(countWith({ a: 510, b: 490 })) / 1000).toBeCloseTo(1, 1);
  expect(countWith({ joining: 300 })).toBeNull();
});

test('distinct keys are right while a new owner has not heard of the end of its migration', () => {
  const settled = { keys: 500, strayKeys: 0, keyspaceShare: 0.5, memoryBytes: 0, uptimeMs: 0 };
  const stats = new Map([...'abc'].map((id) => [id, settled]));
  stats.set('d', { ...settled, strayKeys: 500, keyspaceShare: 0 });
  expect(statusDocument(sourcesOf(fourWith(2), all, { stats })).distinct_keys).toBe(1000);
});

describe('cluster status', () => {
  test('names a node that reports a problem with its disk', () => {
    const diskIssue = 'rejects writes: the disk of /data is full';
    const report = parseNodeStats({ keys: 0, memoryBytes: 0, uptimeMs: 0, diskIssue });
    const stats = new Map([['b', report as NodeStats]]);
    const { health } = statusDocument(sourcesOf(three, all, { stats }));
    expect(health).toEqual({ overall: 'degraded', issues: [`b ${diskIssue}`] });
  });

  /** The nodes `a`, `b` and `c` have these flags. */
  function healthWith(flags: readonly Flags[], topology = three, more = {}) {
    const stats = new Map(
      flags.map((own, n) => {
        const { shared } = new RunningSettings(configFromFlags({ memory: '64mb', ...own }));
        const report = { keys: 0, memoryBytes: 0, uptimeMs: 0, sharedSettings: shared };
        return ['abc'.charAt(n), parseNodeStats(report) as NodeStats];
      }),
    );
    return statusDocument(sourcesOf(topology, all, { stats, ...more })).health;
  }

  test.each([
    ['consistency', 'quorum', 'one', 'quorum on a, c; one on b'],
    ['max-value', '1mb', '2mb', '1mb on a, c; 2mb on b'],
    ['quota', '1=4mb', 'none', '1=4mb:evict on a, c; none on b'],
    ['quota', '1=4mb', '1=2mb', '1=4mb:evict on a, c; 1=2mb:evict on b'],
    ['quota', '1=4mb', '1=4mb:volatile', '1=4mb:evict on a, c; 1=4mb:volatile on b'],
  ])('is degraded while %s is "%s" and "%s"', (name, most, other, groups) => {
    expect(healthWith([most, other, most].map((value) => ({ [name]: value })))).toEqual({
      overall: 'degraded',
      issues: [`the setting ${name} differs: ${groups}`],
    });
  });

  test('compares quotas by their meaning, and their sizes only if the weights are equal', () => {
    const healthy = { overall: 'healthy', issues: [] };
    const quotas = (...texts: string[]) => texts.map((quota) => ({ quota }));
    expect(healthWith(quotas('1=1mb,2=2mb', '2=2048kb:evict, 1=1mb'))).toEqual(healthy);
    const weighted = firstTopology([{ ...member('a'), weight: 200 }, member('b'), member('c')]);
    expect(healthWith(quotas('1=2mb', '1=1mb'), weighted)).toEqual(healthy);
    expect(healthWith(quotas('1=2mb', '2=1mb'), weighted).issues).toEqual([
      'the setting quota differs: 1:evict on a; 2:evict on b',
    ]);
  });

  test('is degraded by a setting also during a migration, and names both', () => {
    expect(healthWith([{ quota: '1=1mb' }, {}], three, { migrated: 0.5 })).toEqual({
      overall: 'degraded',
      issues: [expect.stringContaining('migration'), expect.stringContaining('quota')],
    });
  });

  test('warns of a change that protects data and that a restart would undo', () => {
    const report = { keys: 0, memoryBytes: 0, uptimeMs: 0, unsavedSettings: ['quota'] };
    const stats = new Map([...'ca'].map((id) => [id, parseNodeStats(report) as NodeStats]));
    expect(statusDocument(sourcesOf(three, all, { stats })).health.warnings).toEqual([
      'a restart of a, c undoes the change of quota: configure it too',
    ]);
  });

  test('shows a remote cluster as the worst placed node sees it, and stays healthy', () => {
    const totals = {
      sentWrites: 0,
      sentWholeValues: 0,
      rejectedWrites: 0,
      resyncs: 0,
      resyncedItems: 0,
    };
    const statsOf = (state: 'replicating' | 'degraded', connected: number, lagMs: number) => ({
      keys: 0,
      memoryBytes: 0,
      uptimeMs: 0,
      remotes: [{ name: 'eu', state, members: 3, connected, lagRecords: 4, lagMs, ...totals }],
    });
    const stats = new Map([
      ['a', statsOf('degraded', 2, 1500)],
      ['b', statsOf('replicating', 3, 20)],
    ]);
    expect(statusDocument(sourcesOf(three, all, { stats }))).toMatchObject({
      remotes: [
        {
          name: 'eu',
          state: 'degraded',
          nodes: 3,
          connected_nodes: 2,
          lag_records: 8,
          lag_seconds: 1.5,
        },
      ],
      health: { overall: 'healthy' },
    });
  });

  test('has exactly the documented fields', () => {
    const load = { requestsPerSecond: 12, cpuPercent: 3, lags: [{ id: 'c', ageMs: 1500 }] };
    const report = { keys: 7, memoryBytes: 4096, memoryLimitBytes: 8192, uptimeMs: 61_700 };
    const figures = new Map([['b', parseNodeStats({ ...report, ...load }) as NodeStats]]);
    const status = statusDocument(sourcesOf(three, all, { stats: figures }));
    expect(status).toEqual({
      cluster_version: 1,
      max_cluster_version: 1,
      cluster_name: 'test',
      nodes: ['a', 'b', 'c'].map((id) => ({
        id,
        host: '10.0.0.1',
        port: 7700,
        status: 'alive',
        role: 'owner',
        zone: '',
        weight: 1,
        ...(id === 'b'
          ? { memory_usage: 4096, memory_limit: 8192, keys: 7, uptime: 62 }
          : { memory_usage: null, memory_limit: null, keys: null, uptime: null }),
        max_cluster_version: 1,
        version: '1.2.3',
        requests_per_second: id === 'b' ? 12 : null,
        cpu_percent: id === 'b' ? 3 : null,
        lag_seconds: { a: null, b: 0, c: 1.5 }[id],
        removal_warning: expect.stringContaining('leaves 2 copies of each key instead of 3'),
      })),
      distinct_keys: 7,
      partitioning: {
        algorithm: 'consistent-hashing',
        distribution: { a: 33.33, b: 33.33, c: 33.33 },
      },
      replication: {
        factor: 3,
        copies: 3,
        strategy: 'multi-master',
        consistency: 'one',
        sync_status: 'in_sync',
      },
      shards: [],
      health: { overall: 'healthy', issues: [] },
    });
  });

  test('is degraded while a node rejects writes because of a clock', () => {
    const stats = new Map([['b', { keys: 0, memoryBytes: 0, uptimeMs: 0, clockIssue: 'rejects' }]]);
    const { health } = statusDocument(sourcesOf(three, all, { stats }));
    expect(health).toEqual({ overall: 'degraded', issues: ['b rejects'] });
  });

  test('is degraded by a certificate for other hosts, unless all nodes share a name', () => {
    const healthOf = (...covers: boolean[]) => {
      const base = { keys: 0, memoryBytes: 0, uptimeMs: 0 };
      const entries = covers.map(
        (it, n) => ['abc'.charAt(n), { ...base, certificateCoversHost: it }] as const,
      );
      return statusDocument(sourcesOf(three, all, { stats: new Map(entries) })).health;
    };
    expect(healthOf(false, false, false).overall).toBe('healthy');
    expect(healthOf(true, true, false)).toEqual({
      overall: 'degraded',
      issues: [expect.stringContaining('the TLS certificate of c is not valid')],
    });
  });

  test('is degraded by a foreign node or a member without state', () => {
    const healthOf = (id: string, cluster: string): unknown => {
      const figures = new Map([[id, { keys: 0, memoryBytes: 0, uptimeMs: 0, cluster }]]);
      return statusDocument(sourcesOf(three, [...all, memberView('d')], { stats: figures })).health;
    };
    expect([healthOf('d', 'ab'.repeat(8)), healthOf('b', ''), healthOf('d', '')]).toEqual([
      { overall: 'degraded', issues: ['d is in another cluster with the same name'] },
      {
        overall: 'degraded',
        issues: [
          'b has lost its cluster state and has not been readmitted yet',
          '16384 partitions are under-replicated',
        ],
      },
      { overall: 'rebalancing', issues: ['d has not been admitted yet'] },
    ]);
    expect(healthOf('b', three.cluster)).toEqual({ overall: 'healthy', issues: [] });
  });

  test('reports one copy on a one-node cluster', () => {
    const { replication } = statusDocument(
      sourcesOf(firstTopology([member('a')]), [memberView('a')]),
    );
    expect(replication).toMatchObject({ factor: 3, copies: 1 });
  });

  test('reports down nodes and the loss of a majority', () => {
    const one = statusDocument(
      sourcesOf(three, [memberView('a'), memberView('b'), memberView('c', 'dead')]),
    );
    expect(one.health).toEqual({
      overall: 'degraded',
      issues: ['c has been dead for 12 s', '16384 partitions are under-replicated'],
    });
    expect(one.replication.sync_status).toBe('degraded');
    const two = statusDocument(sourcesOf(three, [memberView('a'), memberView('b', 'left')]));
    expect(two.health.issues).toContain('b has been stopped for 12 s');
    expect(two.health.issues).toContain('c has not been seen since this node started');
    expect(two.health.issues.join()).toContain('a majority of the members is unreachable');
    expect(two.health.overall).toBe('degraded');
    expect(statusDocument(sourcesOf(three, [])).health.overall).toBe('unavailable');
  });

  test('is degraded until the copies of removed owners are restored', () => {
    const healthAfter = (...changes: Change[]): unknown => {
      const topology = decodeTopology(encodeTopology(changes.reduce(applyChange, three)));
      return statusDocument(sourcesOf(topology, all)).health;
    };
    const removals = ['b', 'c'].map((id) => ({ kind: 'remove', id }) as const);
    const [b, c] = [member('b'), member('c')];
    const degraded = (copies: number): object => ({
      overall: 'degraded',
      issues: [`owners were removed, and each key has only ${copies} of 3 copies: add a node`],
    });
    expect(healthAfter(...removals)).toEqual(degraded(1));
    const twoAgain = [...removals, { kind: 'admit', member: b } as const];
    expect(healthAfter(...twoAgain)).toEqual(degraded(2));
    expect(healthAfter(...twoAgain, { kind: 'admit', member: c })).toMatchObject({ issues: [] });
  });

  test('is not healthy while a node is recovering or its state is unknown', () => {
    const stats = new Map([['b', { keys: 0, memoryBytes: 0, uptimeMs: 0, recovering: true }]]);
    expect(statusDocument(sourcesOf(three, all, { stats }))).toMatchObject({
      replication: { sync_status: 'degraded' },
      health: { issues: ['b is recovering', '16384 partitions are under-replicated'] },
    });
    const { health } = statusDocument(sourcesOf(three, all, { unresponsive: ['c'] }));
    expect(health).toEqual({ overall: 'degraded', issues: ['c did not report its state'] });
  });

  test('is not healthy until every member votes in its shards', () => {
    const topology = { ...three, shards: [{ generation: 1, founder: '' }] };
    const healthWith = (voterIds: string[]) => {
      const report = { leader: 'a', voterIds, bytes: 0, quotaBytes: 1 } as unknown as ShardReport;
      const shards = [{ shard: 0, report, hasMajority: true, state: 'available' } as const];
      return statusDocument(sourcesOf(topology, all, { shards })).health;
    };
    const voters = three.target.members.map(raftIdOf);
    expect(healthWith(voters)).toEqual({ overall: 'healthy', issues: [] });
    // A node that has restarted without its data is not the voter with its name.
    for (const earlier of [[], ['c/earlier']]) {
      expect(healthWith([...voters.slice(0, 2), ...earlier])).toEqual({
        overall: 'rebalancing',
        issues: ['c does not vote in shard 0 yet'],
      });
    }
  });

  test('does not count nodes without cluster state towards the majority', () => {
    const empty = { keys: 0, memoryBytes: 0, uptimeMs: 0, cluster: '' };
    const stats = new Map(['b', 'c'].map((id) => [id, empty]));
    const { issues } = statusDocument(sourcesOf(three, all, { stats })).health;
    expect(issues.join()).toContain('a majority of the members is unreachable');
  });

  test('judges availability by the owners that have the data during a migration', () => {
    const one = firstTopology([member('a')], 1);
    const moving = applyChange(one, { kind: 'admit', member: member('b') });
    const more = { previousPlacement: placementOf(one.target, 'hash'), migrated: 0 };
    const healthWith = (id: string) =>
      statusDocument(sourcesOf(moving, [memberView(id)], more)).health;
    expect(healthWith('a').overall).toBe('degraded');
    expect(healthWith('b').issues).toContain('16384 partitions have no reachable owner');
  });

  test('says how far a node is with catching up, and the slowest one with a migration', () => {
    const base = { keys: 0, memoryBytes: 0, uptimeMs: 0 };
    const stats = new Map([
      ['a', { ...base, migration: { share: 1 } }],
      ['b', { ...base, recovering: true, catchUp: { share: 0.4, remainingMs: 24_100 } }],
      ['c', { ...base, migration: { share: 0.1, remainingMs: 600_000 } }],
    ]);
    const { health, nodes } = statusDocument(sourcesOf(three, all, { stats, migrated: 0 }));
    expect(health.issues).toContain('b is recovering: 40 % done, about 25 s left');
    expect(health.issues).toContain('migration in progress: 10 % done, about 10 min left');
    expect(nodes.map((it) => it.progress_percent)).toEqual([99, 40, 10]);
    expect(nodes.map((it) => it.remaining_seconds)).toEqual([undefined, 25, 600]);
  });

  test('reports node roles and migration progress', () => {
    const twoCopies = firstTopology(three.target.members, 2);
    const four = applyChange(twoCopies, { kind: 'remove', id: 'c' });
    const moving = applyChange(four, { kind: 'admit', member: member('d', { weight: 0 }) });
    const views = [...all, memberView('d'), memberView('e')];
    const status = statusDocument(sourcesOf(moving, views, { migrated: 0.257 }));
    const roles = Object.fromEntries(status.nodes.map(({ id, role }) => [id, role]));
    expect(roles).toEqual({ a: 'owner', b: 'owner', c: 'leaving', d: 'standby', e: 'joining' });
    expect(status.replication.sync_status).toBe('migrating');
    expect(status.health).toEqual({
      overall: 'rebalancing',
      issues: ['migration in progress: 25 % done'],
    });
  });

  test('reports a node that is handing over its partitions as leaving', () => {
    const sources = sourcesOf(applyChange(three, { kind: 'setWeight', id: 'c', weight: 0 }), all);
    expect(statusDocument(sources).nodes.map(({ role }) => role)).toEqual([
      'owner',
      'owner',
      'leaving',
    ]);
  });

  test('labels a decommissioned node as leaving until its removal, and never as joining', () => {
    const own = { keys: 0, memoryBytes: 0, uptimeMs: 0, isDecommissioned: true };
    const stats = new Map<string, NodeStats>([
      ['c', { ...own, leaveWaitsFor: 'a to get its writes' }],
      ['d', { ...own, cluster: '', roleIssue: 'is not in sync' }],
    ]);
    const views = [...all, memberView('d'), memberView('e')];
    const { nodes } = statusDocument(sourcesOf(three, views, { stats, unresponsive: ['e'] }));
    expect(nodes.slice(2).map(({ role }) => role)).toEqual(['leaving', 'none', 'none']);
    const { issues } = statusDocument(sourcesOf(three, views, { stats })).health;
    expect(issues).toEqual(['c is leaving, and waits for a to get its writes']);
  });

  test.each([
    [6, false],
    [2, true],
  ])('reports replication lag of %i s (the peer is behind: %s)', (seconds, isBehind) => {
    const lags = [{ id: 'c', ageMs: 1000 * seconds, isBehind }];
    const own = { keys: 0, memoryBytes: 0, uptimeMs: 0, lags };
    const stats = new Map([['b', own]]);
    const { replication, health } = statusDocument(sourcesOf(three, all, { stats }));
    expect(replication.sync_status).toBe('lagging');
    const issues = [`c lacks writes that are ${seconds} s old`];
    expect(health).toEqual({ overall: 'degraded', issues });
  });

  test('is unavailable without a topology', () => {
    const { health, replication } = statusDocument(sourcesOf(undefined, all));
    expect(health.overall).toBe('unavailable');
    expect(replication.sync_status).toBe('unknown');
  });

  test('is healthy with full replication, whatever the weights', () => {
    const heavy = applyChange(three, { kind: 'setWeight', id: 'a', weight: 2 });
    expect(statusDocument(sourcesOf(heavy, all)).health).toEqual({
      overall: 'healthy',
      issues: [],
    });
  });

  test('distinguishes former members from joining nodes', () => {
    const { nodes } = statusDocument(
      sourcesOf(three, [...all, memberView('d', 'left'), memberView('e')]),
    );
    expect(nodes.slice(3).map(({ id, role }) => [id, role])).toEqual([
      ['d', 'none'],
      ['e', 'joining'],
    ]);
  });
});

describe('an uneven layout', () => {
  interface Nodes {
    readonly zones?: string;
    readonly weights: readonly number[];
    /** In MiB. A node with 0 does not report its memory. */
    readonly memory?: readonly number[];
    readonly replicas?: number;
  }

  function healthOf({ zones = '', weights, memory = [], replicas = 3 }: Nodes, more = {}) {
    const members = weights.map((weight, n) =>
      member('abcdefgh'.charAt(n), { weight, zone: zones.charAt(n) }),
    );
    const reports = members.map(({ id }, n) => {
      const memoryLimitBytes = (memory[n] ?? 64) * MIB || undefined;
      return [id, { keys: 0, memoryBytes: 0, uptimeMs: 0, memoryLimitBytes }] as const;
    });
    const views = members.map(({ id }) => memberView(id));
    const topology = firstTopology(members, replicas);
    return statusDocument(sourcesOf(topology, views, { stats: new Map(reports), ...more })).health;
  }

  test.each<[Nodes, RegExp]>([
    [{ zones: 'xyzxy', weights: [1, 1, 1, 1, 1] }, /^c owns 67 % .* zones .*\(x: 2, y: 2, z: 1\)/],
    [{ zones: 'xyyyy', weights: [1, 1, 1, 1, 1] }, /^a owns 67 % .* zones .*\(x: 1, y: 4\)/],
    [{ zones: 'xxx', weights: [1, 1, 1, 1] }, /^d owns 33 % .*\(x: 3, no zone: 1\)/],
    [
      { weights: [4, 4, 1], memory: [128, 128, 32] },
      /^c has 11 % of the memory but 33 %.*replace it$/,
    ],
    [{ zones: 'xyzxy', weights: [1, 1, 2, 1, 1] }, /^c has 20 % of the memory.*to its zone$/],
    [{ weights: [1, 1, 1], memory: [128, 0, 32] }, /^c has 20 % of the memory but 50 %/],
    [
      { weights: [1, 1, 1, 1], memory: [64, 64, 64, 32] },
      /^d has 14 % of the memory.*less weight$/,
    ],
    [{ weights: [1, 1, 2], replicas: 1 }, /^c has 33 % of the memory.*less weight$/],
  ])('%j is healthy with a warning', (nodes, warning) => {
    const warnings = [expect.stringMatching(warning)];
    expect(healthOf(nodes)).toEqual({ overall: 'healthy', issues: [], warnings });
    expect(healthOf(nodes, { thresholdPercent: 250 }).warnings).toBeUndefined();
  });

  test.each<Nodes>([
    { zones: 'xyzxyz', weights: [1, 1, 1, 1, 1, 1], memory: [63] },
    { zones: 'xyzxy', weights: [1, 1, 2, 1, 1], memory: [64, 64, 128] },
    { weights: [4, 4, 1], memory: [128, 128, 32], replicas: 1 },
    { weights: [4, 4, 1] },
    { weights: [1, 1, 1, 0], memory: [64, 64, 64, 1024] },
  ])('%j needs no warning', (nodes) => {
    expect(healthOf(nodes)).toEqual({ overall: 'healthy', issues: [] });
  });

  test('does not blame the memory of equal nodes while one does not report', () => {
    const nodes = { zones: 'xyzx', weights: [1, 1, 1, 1] };
    expect(healthOf({ ...nodes, memory: [64, 0] })).toEqual(healthOf(nodes));
  });

  test('is healthy with fewer ranges than nodes', () => {
    const ranges = [{ id: 0, from: new Uint8Array() }];
    const target = { ...three.target, replicas: 1, ranges };
    const { health } = statusDocument(sourcesOf({ ...three, partitioner: 'range', target }, all));
    const warnings = [expect.stringMatching(/^. owns 200 % more than its share$/)];
    expect(health).toEqual({ overall: 'healthy', issues: [], warnings });
  });
});

describe('ownerRunsOf', () => {
  test('covers every partition exactly once with its owners', () => {
    const placement = placementOf(firstTopology([member('a'), member('b')], 1).target, 'hash');
    const runs = ownerRunsOf(placement);
    let next = 0;
    for (const { from, to, owners } of runs) {
      expect(from).toBe(next);
      for (let slot = from; slot <= to; slot++) {
        expect(ownersOf(placement, slot).map(({ id }) => id)).toEqual(owners);
      }
      next = to + 1;
    }
    expect(next).toBe(16_384);
    expect(runs.length).toBeLessThan(1000);
  });
});

test('says what a leaving node waits for, which is no fault', () => {
  const report = { keys: 0, memoryBytes: 0, uptimeMs: 0, leaveWaitsFor: 'b to recover' };
  const stats = new Map([['a', parseNodeStats(report) as NodeStats]]);
  for (const migrated of [undefined, 0.5]) {
    const { health } = statusDocument(sourcesOf(three, all, { stats, migrated }));
    expect(health.overall).toBe('rebalancing');
    expect(health.issues).toContain('a is leaving, and waits for b to recover');
  }
});
