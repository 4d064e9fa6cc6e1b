/** The cases for `promtool test rules`, by alert. */

/** Values in the notation of promtool, one per minute: `0+60x5 1x3`; `_` is a missing sample. */
type Series = Readonly<Record<string, string>>;

export interface AlertCase {
  readonly title: string;
  readonly series: Series;
  /** When the case ends. */
  readonly minute: number;
  /** The labels of the one alert that fires at the end. If absent, none may fire at any time. */
  readonly fires?: string;
}

const CLUSTER = 'cluster="c"';
const labelsOf = (node: string): string => `job="orlop",${CLUSTER},instance="${node}"`;
const A = labelsOf('a');

function of(node: string, metric: string, values: string, ...labels: string[]): Series {
  return { [`${metric}{${[labelsOf(node), ...labels].join(',')}}`]: values };
}

function firing(title: string, minute: number, fires: string, ...series: Series[]): AlertCase {
  return { ...silent(title, minute, ...series), fires };
}

function silent(title: string, minute: number, ...series: Series[]): AlertCase {
  return { title, minute, series: Object.assign({}, ...series) };
}

const up = (node: string, values: string): Series => of(node, 'up', values);
const majority = (node: string, values: string): Series =>
  of(node, 'orlop_cluster_has_majority', values);
const degraded = (node: string, state: string, values: string): Series =>
  of(node, 'orlop_cluster_degraded_partitions', values, `state="${state}"`);
const lagOfB = (values: string): Series =>
  of('a', 'orlop_replication_lag_seconds', values, 'peer="b"');
const remote = (node: string, name: string, values: string): Series =>
  of(node, `orlop_remote_${name}`, values, 'remote="eu"');
const TWO_SHARDS = of('a', 'orlop_strong_shards', '2x10');
const leader = (node: string, shard: number, values: string): Series =>
  of(node, 'orlop_strong_has_leader', values, `shard="${shard}"`);
const QUEUE = `${CLUSTER},database="2"`;
const quotaUse = (node: string, values: string): Series =>
  of(node, 'orlop_database_quota_used_ratio', values, 'database="2"');
const quotaRefusals = (values: string): Series =>
  of('a', 'orlop_database_refused_writes_total', values, 'database="2"');
const logState = (state: string, values: string): Series =>
  of('a', 'orlop_log_state', values, `state="${state}"`);
const diskFull = (values: string): Series => of('a', 'orlop_log_full_total', values);
const diskSpace = (free: string, reserved: string): Series[] => [
  of('a', 'orlop_disk_size_bytes', '100x10'),
  of('a', 'orlop_disk_free_bytes', free),
  of('a', 'orlop_disk_reserved_bytes', reserved),
];
const shardUse = (node: string, bytes: string): Series[] => [
  of(node, 'orlop_strong_bytes', bytes, 'shard="0"'),
  of(node, 'orlop_strong_quota_bytes', '100x5', 'shard="0"'),
];
const rejected = (values: string): Series =>
  of('a', 'orlop_replication_future_writes_rejected_total', values);
const level = (node: string, name: string): Series =>
  of(node, 'orlop_info', '1x6', `consistency="${name}"`);
const evictions = (values: string): Series =>
  of('a', 'orlop_evictions_total', values, 'cause="policy"');
const started = (values: string): Series => of('a', 'process_start_time_seconds', values);
const reads = (hits: string, misses: string): Series[] => [
  of('a', 'orlop_hits_total', hits),
  of('a', 'orlop_misses_total', misses),
];
const requests = (outcome: string, values: string): Series =>
  of('a', 'orlop_requests_total', values, `outcome="${outcome}"`);
const refusals = (node: string, rule: string, values: string): Series =>
  of(node, 'orlop_refusals_total', values, `rule="${rule}"`);

function certificateCases(limitDays: number): AlertCase[] {
  const expiry = (values: string): Series =>
    of('a', 'orlop_tls_certificate_expiry_timestamp_seconds', values);
  const [near, far] = [(limitDays - 1) * 86_400, (limitDays + 1) * 86_400];
  const lastScrape = expiry('120x2 stale');
  return [
    firing('a day within the limit', 6, A, expiry(`${near}x6`), up('a', '1x6')),
    firing('expired, so that scrapes fail', 20, A, lastScrape, up('a', '1x2 0x20')),
    silent('a day beyond the limit', 10, expiry(`${far}x10`), up('a', '1x10')),
    silent('renewed', 10, expiry(`${near}x2 ${far}x10`), up('a', '1x10')),
    silent('a node that was removed', 20, lastScrape, up('a', '1x2 stale')),
  ];
}

export const ALERT_CASES: Readonly<Record<string, readonly AlertCase[]>> = {
  OrlopNodeDown: [
    firing('one of two nodes', 4, A, up('a', '1 0x4'), up('b', '1x4')),
    silent('a quick restart', 6, up('a', '1 0 0 1x4')),
    silent('a target of another job', 6, { 'up{job="other"}': '0x6' }),
  ],
  OrlopThreadStuck: [
    firing('at the first sample', 1, A, of('a', 'orlop_io_threads_stuck', '0 1')),
    silent('threads that respond', 5, of('a', 'orlop_io_threads_stuck', '0x5')),
  ],
  OrlopInvariantViolated: [
    firing('before the first scrape', 1, A, of('a', 'orlop_invariant_violations_total', '1 1')),
    silent('no violation', 5, of('a', 'orlop_invariant_violations_total', '0x5')),
  ],
  OrlopTargetsMissing: [
    firing('only other jobs', 6, 'job="orlop"', { 'up{job="other"}': '1x6' }),
    silent('a target that is down', 10, up('a', '0x10')),
  ],
  OrlopNoMajority: [
    firing('the last node of three', 3, CLUSTER, majority('a', '1 0x3'), majority('b', '1 stale')),
    firing('beside a healthy cluster', 3, CLUSTER, majority('a', '0x3'), {
      'orlop_cluster_has_majority{cluster="other"}': '1x3',
    }),
    silent('one node is cut off', 10, majority('a', '0x10'), majority('b', '1x10')),
  ],
  OrlopNodeIsolated: [
    firing('one node is cut off', 6, A, majority('a', '0x6'), majority('b', '1x6')),
    silent('no node has a majority', 10, majority('a', '0x10'), majority('b', '0x10')),
  ],
  OrlopPartitionsUnavailable: [
    firing(
      'seen by the majority',
      2,
      CLUSTER,
      degraded('a', 'unavailable', '9x2'),
      majority('a', '1x2'),
    ),
    silent(
      'seen only by a node that is cut off',
      5,
      degraded('a', 'unavailable', '9x5'),
      majority('a', '0x5'),
      degraded('b', 'unavailable', '0x5'),
      degraded('b', 'under_replicated', '9x5'),
      majority('b', '1x5'),
    ),
  ],
  OrlopUnderReplicated: [
    firing(
      'an owner stays down',
      11,
      CLUSTER,
      degraded('a', 'under_replicated', '9x11'),
      majority('a', '1x11'),
    ),
    silent(
      'an owner restarts',
      20,
      degraded('a', 'under_replicated', '9x5 0x15'),
      majority('a', '1x20'),
    ),
  ],
  OrlopTooFewOwners: [
    firing('an owner was forgotten', 11, CLUSTER, of('a', 'orlop_cluster_lost_copies', '1x11')),
    silent('it is replaced at once', 20, of('a', 'orlop_cluster_lost_copies', '1x5 0x15')),
  ],
  OrlopSecondCluster: [
    firing('a node sees one', 2, CLUSTER, of('a', 'orlop_cluster_foreign_nodes', '2x2')),
    silent('its nodes are stopped at once', 5, of('a', 'orlop_cluster_foreign_nodes', '2 0x4')),
  ],
  OrlopNodeRecovering: [
    firing('for half an hour', 31, A, of('a', 'orlop_replica_recovering', '1x31')),
    silent('for ten minutes', 40, of('a', 'orlop_replica_recovering', '1x10 0x30')),
  ],
  OrlopReplicationLag: [
    firing('a running peer', 7, `${CLUSTER},peer="b"`, lagOfB('0+60x7'), up('b', '1x7')),
    firing(
      'while another node is down',
      7,
      `${CLUSTER},peer="b"`,
      lagOfB('0+60x7'),
      up('d', '0x7'),
    ),
    silent(
      'a peer that is down, and then receives its hints',
      20,
      lagOfB('0+60x12 0x8'),
      up('b', '0x10 1x10'),
    ),
    silent('a small lag', 10, lagOfB('2x10'), up('b', '1x10')),
  ],
  OrlopRemoteLag: [
    firing(
      'a slow link',
      8,
      `${CLUSTER},remote="eu"`,
      remote('a', 'lag_seconds', '0+60x8'),
      remote('a', 'up', '1x8'),
    ),
    firing(
      'one node cannot connect',
      6,
      `${CLUSTER},remote="eu"`,
      remote('a', 'up', '1x6'),
      remote('b', 'up', '0x6'),
    ),
    silent(
      'a short outage',
      10,
      remote('a', 'lag_seconds', '0+60x2 0x8'),
      remote('a', 'up', '0x2 1x8'),
    ),
  ],
  OrlopShardWithoutLeader: [
    firing(
      'no voter knows a leader',
      2,
      CLUSTER,
      TWO_SHARDS,
      leader('a', 0, '1x2'),
      leader('b', 0, '1x2'),
      leader('a', 1, '0x2'),
    ),
    firing('all voters of one shard are down', 2, CLUSTER, TWO_SHARDS, leader('a', 0, '1x2')),
    firing('all voters of all shards are down', 2, CLUSTER, TWO_SHARDS),
    silent(
      'one voter is cut off',
      5,
      TWO_SHARDS,
      leader('a', 0, '1x5'),
      leader('a', 1, '0x5'),
      leader('b', 1, '1x5'),
    ),
    silent('an election', 5, TWO_SHARDS, leader('a', 0, '1x5'), leader('a', 1, '1 0 1x3')),
    silent('no strong keyspace', 5, of('a', 'orlop_strong_shards', '0x5')),
  ],
  OrlopShardFull: [
    firing('on two replicas', 2, CLUSTER, ...shardUse('a', '95x2'), ...shardUse('b', '95x2')),
    silent('below the limit', 5, ...shardUse('a', '89x5')),
  ],
  OrlopQuotaAlmostFull: [
    firing('on the fullest node', 3, QUEUE, quotaUse('a', '0.85x3'), quotaUse('b', '0x3')),
    silent('a short burst', 5, quotaUse('a', '0.7 0.9 0.7x3')),
  ],
  OrlopQuotaRefusingWrites: [
    firing('one write', 3, QUEUE, quotaRefusals('0 0 1 1')),
    silent('old refusals and a restart', 6, quotaRefusals('700x3 0x3')),
  ],
  OrlopDefaultLevelDiffers: [
    firing('one node has restarted', 6, CLUSTER, level('a', 'quorum'), level('b', 'one')),
    silent('all agree', 6, level('a', 'quorum'), level('b', 'quorum')),
  ],
  OrlopDiskSpaceLow: [
    firing('little space beyond the reserve', 6, A, ...diskSpace('24x6', '10x6')),
    silent('enough space', 10, ...diskSpace('26x10', '10x10')),
    silent('during a compaction', 10, ...diskSpace('30 12 12 30x7', '10x10')),
  ],
  OrlopDiskFull: [
    firing('the log was abandoned', 2, A, logState('abandoned', '0 1 1')),
    firing('full', 3, A, logState('full', '0 1x3'), diskFull('0 1x3')),
    firing(
      'alternating between short and full',
      2,
      A,
      logState('short', '1 0 1'),
      logState('full', '0 1 0'),
    ),
    firing('full only between scrapes', 3, A, logState('full', '0x3'), diskFull('0+1x3')),
    silent(
      'full long ago, then restarted',
      10,
      logState('running', '1x10'),
      logState('full', '0x10'),
      diskFull('4x4 0x6'),
    ),
  ],
  OrlopDiskFailed: [
    firing('at the first sample', 1, A, logState('failed', '0 1')),
    firing('a hung disk', 1, A, logState('hung', '0 1')),
    silent('a full disk', 5, logState('failed', '0x5'), logState('full', '1x5')),
  ],
  OrlopClockSkew: [
    firing('a lasting offset', 2, A, of('a', 'orlop_clock_skew_exceeded', '1x2')),
    silent('corrected at once', 5, of('a', 'orlop_clock_skew_exceeded', '0 1 0x3')),
  ],
  OrlopFutureWritesRejected: [
    firing('continuously', 7, A, rejected('0+5x7')),
    silent('once, and then a restart', 15, rejected('0 50x6 0x8')),
  ],
  OrlopEvictionSurge: [
    firing(
      'from 100 to 1000 per second',
      120,
      A,
      evictions('0+6000x100 660000+60000x20'),
      started('5x120'),
    ),
    firing('the first evictions', 120, A, evictions('0x100 60000+60000x20'), started('5x120')),
    silent('a steady 1000 per second', 120, evictions('0+60000x120'), started('5x120')),
    silent('from 0 to 10 per second', 120, evictions('0x100 600+600x20'), started('5x120')),
    silent(
      'memory fills up after a restart',
      120,
      evictions('0+60000x40 0x50 60000+60000x30'),
      started('5x40 2400x79'),
    ),
    silent('Prometheus has just started', 90, evictions('900000+60000x90'), started('5x90')),
  ],
  OrlopRequestsFailing: [
    firing(
      'a tenth fails',
      12,
      CLUSTER,
      requests('ok', '0+5400x12'),
      requests('error', '0+600x12'),
    ),
    firing(
      'all but the keepalives are refused',
      12,
      CLUSTER,
      requests('refused', '0+600x12'),
      of('a', 'orlop_requests_total', '0+60000x12', 'command="sync_changes",outcome="ok"'),
    ),
    silent('one in a hundred', 12, requests('hit', '0+59400x12'), requests('error', '0+600x12')),
    silent('few requests', 12, requests('error', '0+30x12')),
  ],
  OrlopHitRatioFalling: [
    firing(
      'from 90 % to 50 %',
      120,
      CLUSTER,
      ...reads('0+5400x100 543000+3000x20', '0+600x100 63000+3000x20'),
    ),
    firing(
      'to no hits at all',
      120,
      CLUSTER,
      ...reads('0+5400x100 540000x20', '0+600x100 66000+6000x20'),
    ),
    silent('a steady 30 %', 120, ...reads('0+1800x120', '0+4200x120')),
    silent('few reads now', 130, ...reads('0+5400x100 540000x30', '0+600x100 60060+60x30')),
    silent('few reads before', 120, ...reads('0+60x100 9000+3000x20', '0x100 3000+3000x20')),
    silent('no reads', 130, ...reads('0+5400x100 540000x30', '0+600x100 60000x30')),
    silent(
      'counters reset by a restart',
      130,
      ...reads('0+5400x100 0+5400x30', '0+600x100 0+600x30'),
    ),
  ],
  OrlopBackupFailing: [
    firing('every attempt', 17, CLUSTER, of('a', 'orlop_backup_failing', '0 1x17')),
    firing('no attempt', 16, CLUSTER, of('a', 'orlop_backup_overdue_seconds', '22000+60x16')),
    silent('a retry succeeds', 20, of('a', 'orlop_backup_failing', '0 1x5 0x15')),
    silent('a long backup', 30, of('a', 'orlop_backup_overdue_seconds', '0+60x30')),
  ],
  OrlopCertificateExpiresSoon: certificateCases(21),
  OrlopCertificateExpiryImminent: certificateCases(3),
  OrlopFailedLogins: [
    firing(
      'spread over nodes',
      7,
      CLUSTER,
      refusals('a', 'authentication', '0+5x7'),
      refusals('b', 'authentication', '0+5x7'),
    ),
    firing(
      'one burst that meets the back-off',
      3,
      CLUSTER,
      refusals('a', 'authentication', '0 10x3'),
      refusals('a', 'login_backoff', '0 500x3'),
    ),
    silent('a mistyped password', 10, refusals('a', 'authentication', '0 1 2 3x7')),
    silent('old failures, and then a restart', 10, refusals('a', 'authentication', '900x4 0x6')),
    silent('rate limiting', 10, refusals('a', 'user_rate', '0+900x10')),
  ],
};
