/** The Grafana dashboards. `npm run generate -- dashboards` writes them to dashboards/. */
import type { grafana } from '../../../tools/grafana.js';
import { buildDashboard, type Layout, type Panel } from './layout.js';

/** Builds PromQL for the series of the selected cluster or node. */
class Scope {
  readonly #matchers: string;

  constructor(matchers: string) {
    this.#matchers = matchers;
  }

  value(metric: string, ...matchers: string[]): string {
    return `${metric}{${[this.#matchers, ...matchers].join(',')}}`;
  }

  rate(metric: string, ...matchers: string[]): string {
    return `rate(${this.value(metric, ...matchers)}[$__rate_interval])`;
  }

  rateBy(label: string, metric: string, ...matchers: string[]): Panel['queries'] {
    return { [`{{${label}}}`]: `sum by (${label}) (${this.rate(metric, ...matchers)})` };
  }

  maxBy(label: string, metric: string, ...matchers: string[]): Panel['queries'] {
    return { [`{{${label}}}`]: `max by (${label}) (${this.value(metric, ...matchers)})` };
  }

  percentiles(histogram: string, ...matchers: string[]): Panel['queries'] {
    const buckets = `sum by (le) (${this.rate(`${histogram}_bucket`, ...matchers)})`;
    const at = (quantile: number): string => `histogram_quantile(${quantile}, ${buckets})`;
    return { p50: at(0.5), p99: at(0.99), 'p99.9': at(0.999) };
  }

  get hitRatio(): string {
    const [hits, misses] = [this.rate('orlop_hits_total'), this.rate('orlop_misses_total')];
    return `sum(${hits}) / sum(${hits} + ${misses})`;
  }

  get distinctKeys(): string {
    const share = this.value('orlop_keyspace_share');
    return `sum(${this.value('orlop_keys')} and ${share} > 0) / sum(${share})`;
  }
}

const cluster = new Scope('job="orlop",cluster="$cluster"');
const node = new Scope('job="orlop",cluster="$cluster",instance="$instance"');
/** Alerts about a whole cluster have no label `job`. */
const FIRING = 'ALERTS{alertname=~"Orlop.*",alertstate="firing",cluster="$cluster"}';
const FOR_KEYS = 'access!="none"';
const EXPIRY = 'orlop_tls_certificate_expiry_timestamp_seconds';

function panel(title: string, unit: string, description: string, queries: Panel['queries']): Panel {
  return { title, unit, description, queries };
}

function single(title: string, unit: string, description: string, query: string): Panel {
  return panel(title, unit, description, { [title]: query });
}

function problemCount(title: string, description: string, query: string): Panel {
  return { ...single(title, 'short', description, query), isZeroHealthy: true };
}

function requestPanels(scope: Scope): Panel[] {
  const requests = 'orlop_requests_total';
  const duration = 'orlop_request_duration_seconds';
  const byCommand = `sum by (command, le) (${scope.rate(`${duration}_bucket`, FOR_KEYS)})`;
  return [
    panel('Requests', 'ops', 'Requests of clients, by command.', scope.rateBy('command', requests)),
    panel(
      'Requests by protocol',
      'ops',
      'Reads and writes of clients.',
      scope.rateBy('protocol', requests, FOR_KEYS),
    ),
    panel(
      'Requests by database',
      'ops',
      'Strong keys have none.',
      scope.rateBy('database', requests, FOR_KEYS),
    ),
    panel(
      'Latency',
      's',
      'From the arrival of a read or a write to its response.',
      scope.percentiles(duration, FOR_KEYS),
    ),
    panel('Latency by command', 's', 'The 99th percentile.', {
      '{{command}}': `histogram_quantile(0.99, ${byCommand})`,
    }),
    single('Hit ratio', 'percentunit', 'The share of reads that found their key.', scope.hitRatio),
    panel('Errors', 'ops', 'Requests that failed, were refused, or lost their client.', {
      ...scope.rateBy('outcome', requests, 'outcome=~"error|refused|canceled"'),
      'HTTP 5xx': `sum(${scope.rate('orlop_http_requests_total', 'class="5xx"')})`,
    }),
    panel('Connections', 'short', 'Those of clients by node, and all links between nodes.', {
      ...scope.maxBy('instance', 'orlop_connections'),
      'between nodes': `sum(${scope.value('orlop_peer_links')})`,
    }),
    panel(
      'Refusals',
      'ops',
      'Logins and requests that access control refused, by rule.',
      scope.rateBy('rule', 'orlop_refusals_total'),
    ),
  ];
}

function memoryPanels(scope: Scope): Panel[] {
  const [used, limit] = ['used', 'limit'].map((name) => scope.value(`orlop_memory_${name}_bytes`));
  return [
    panel('Memory in use', 'percentunit', 'As a share of the limit, without garbage.', {
      '{{instance}}': `${used} / ${limit}`,
    }),
    panel('Memory by use', 'bytes', 'The parts add up to the limit.', {
      '{{use}}': `sum by (use) (${scope.value('orlop_bytes')})`,
    }),
    panel('Evictions and expirations', 'ops', 'Forced evictions mean that memory is too small.', {
      ...scope.rateBy('cause', 'orlop_evictions_total'),
      expired: `sum(${scope.rate('orlop_expirations_total')})`,
    }),
    panel(
      'Database quota used',
      'percentunit',
      'Of the quotas that refuse writes when they are full.',
      scope.maxBy('database', 'orlop_database_quota_used_ratio'),
    ),
    panel(
      'Writes refused by quotas',
      'ops',
      'By database.',
      scope.rateBy('database', 'orlop_database_refused_writes_total'),
    ),
    panel(
      'Resident memory',
      'bytes',
      'Memory of the whole process.',
      scope.maxBy('instance', 'process_resident_memory_bytes'),
    ),
  ];
}

function replicationPanels(scope: Scope): Panel[] {
  return [
    panel(
      'Replication lag',
      's',
      'Age of the oldest write that each peer has not acknowledged.',
      scope.maxBy('peer', 'orlop_replication_lag_seconds'),
    ),
    panel('Hints', 'bytes', 'Writes that are stored for each unreachable peer.', {
      '{{peer}}': `sum by (peer) (${scope.value('orlop_replication_hint_bytes')})`,
    }),
    panel('Repair and migration', 'Bps', 'Data received outside of replication.', {
      repair: `sum(${scope.rate('orlop_repair_item_bytes_total')})`,
      migration: `sum(${scope.rate('orlop_migration_bytes_total')})`,
    }),
  ];
}

const DEGRADED = 'orlop_cluster_degraded_partitions';
const COMMIT_INDEX = cluster.value('orlop_strong_commit_index');
const SHARD_BYTES = cluster.value('orlop_strong_bytes');
const SHARD_QUOTA = cluster.value('orlop_strong_quota_bytes');
const SHARDS_WITH_LEADER = `sum(max by (shard) (${cluster.value('orlop_strong_has_leader')}))`;

const CLUSTER: Layout = {
  uid: 'orlop-cluster',
  title: 'Orlop cluster',
  variables: ['cluster'],
  summary: [
    single('Nodes up', 'short', 'Nodes that Prometheus can scrape.', `sum(${cluster.value('up')})`),
    problemCount(
      'Nodes down',
      'Nodes that Prometheus cannot scrape.',
      `sum(1 - ${cluster.value('up')})`,
    ),
    problemCount(
      'Degraded partitions',
      'Partitions with an unreachable owner, in the worst view of any node.',
      `max(sum by (instance) (${cluster.value(DEGRADED)}))`,
    ),
    problemCount(
      'Shards without leader',
      'Shards of the strong keyspace that cannot serve.',
      `max(${cluster.value('orlop_strong_shards')}) - (${SHARDS_WITH_LEADER} or vector(0))`,
    ),
    single('Keys', 'short', 'Each key counts once, whatever its copies.', cluster.distinctKeys),
    single(
      'Certificate expiry',
      'dtdurations',
      'Time until the first certificate expires; needs TLS.',
      `min(${cluster.value(EXPIRY)}) - time()`,
    ),
  ],
  rows: {
    Health: [
      panel('Firing alerts', 'short', 'Empty while no alert fires. See the runbook.', {
        '{{alertname}}': `count by (alertname) (${FIRING})`,
      }),
      panel(
        'Members',
        'short',
        'By gossip state; the highest count that any node reports.',
        cluster.maxBy('state', 'orlop_cluster_members'),
      ),
      panel(
        'Clock skew',
        's',
        'Offset from the median of the cluster.',
        cluster.maxBy('instance', 'orlop_clock_skew_seconds'),
      ),
    ],
    Requests: requestPanels(cluster),
    Memory: memoryPanels(cluster),
    Balance: [
      panel(
        'Operations by node',
        'ops',
        'A node far above the others has hot keys.',
        cluster.rateBy('instance', 'orlop_store_operations_total'),
      ),
      panel(
        'Items by node',
        'short',
        'Including tombstones.',
        cluster.maxBy('instance', 'orlop_items'),
      ),
      panel(
        'CPU by node',
        'percentunit',
        '100 % is one core.',
        cluster.rateBy('instance', 'process_cpu_seconds_total'),
      ),
    ],
    Replication: replicationPanels(cluster),
    'Strong keyspace': [
      panel('Commits', 'ops', 'Raft log entries committed in each shard.', {
        '{{shard}}': `max by (shard) (deriv(${COMMIT_INDEX}[$__rate_interval]))`,
      }),
      panel(
        'Raft term',
        'short',
        'Grows with each election in the shard.',
        cluster.maxBy('shard', 'orlop_strong_term'),
      ),
      panel('Quota used', 'percentunit', "The share in use of each shard's quota.", {
        '{{shard}}': `max by (shard) (${SHARD_BYTES} / ${SHARD_QUOTA})`,
      }),
    ],
  },
};

const NODE: Layout = {
  uid: 'orlop-node',
  title: 'Orlop node',
  variables: ['cluster', 'instance'],
  summary: [
    single(
      'Uptime',
      'dtdurations',
      'Time since the node started.',
      node.value('orlop_uptime_seconds'),
    ),
    single('Keys', 'short', 'Those of which the node holds a copy.', node.value('orlop_keys')),
    problemCount(
      'Recovering',
      '1 while the node may be missing writes.',
      node.value('orlop_replica_recovering'),
    ),
    problemCount(
      'Data log stopped',
      '1 if the disk is full or has failed; needs a data directory.',
      `1 - ${node.value('orlop_log_state', 'state="running"')}`,
    ),
    single(
      'Clock skew',
      's',
      'Offset from the median of the cluster.',
      node.value('orlop_clock_skew_seconds'),
    ),
    single(
      'Certificate expiry',
      'dtdurations',
      'Time until the certificate expires; needs TLS.',
      `${node.value(EXPIRY)} - time()`,
    ),
  ],
  rows: {
    Requests: requestPanels(node),
    Memory: memoryPanels(node),
    Process: [
      single('CPU', 'percentunit', '100 % is one core.', node.rate('process_cpu_seconds_total')),
      panel(
        'Event loop delay',
        's',
        'The 99th percentile by thread; 0 is the main thread.',
        node.maxBy('thread', 'orlop_event_loop_delay_seconds', 'percentile="99"'),
      ),
      panel('Traffic', 'Bps', 'Bytes of WebSocket messages.', {
        received: node.rate('orlop_received_bytes_total'),
        sent: node.rate('orlop_sent_bytes_total'),
      }),
    ],
    Replication: replicationPanels(node),
    Gossip: [
      panel(
        'Probe time',
        's',
        'Round-trip time of successful probes.',
        node.percentiles('orlop_gossip_probe_seconds'),
      ),
      single(
        'Failed probes',
        'ops',
        'Probes without a response.',
        node.rate('orlop_gossip_failed_probes_total'),
      ),
    ],
    'Data log (with data-dir)': [
      panel('Size', 'bytes', 'The log files, the unwritten bytes, and the free space.', {
        files: node.value('orlop_log_bytes'),
        pending: node.value('orlop_log_pending_bytes'),
        free: node.value('orlop_disk_free_bytes'),
      }),
      panel('Disk writes', 'Bps', 'New records, and those that compaction copies.', {
        records: node.rate('orlop_log_written_bytes_total'),
        compaction: node.rate('orlop_log_compacted_bytes_total'),
      }),
      single(
        'Fsync time',
        's',
        'The mean duration of an fsync.',
        `${node.rate('orlop_log_sync_seconds_total')} / ${node.rate('orlop_log_syncs_total')}`,
      ),
    ],
    'Disk tier (with tier)': [
      single('Tier size', 'bytes', 'Values that are only on disk.', node.value('orlop_tier_bytes')),
      panel('Tier activity', 'ops', 'Values moved to disk, read from it, and dropped from it.', {
        demoted: node.rate('orlop_tier_demotions_total'),
        read: node.rate('orlop_tier_hits_total'),
        dropped: node.rate('orlop_tier_dropped_total'),
      }),
      panel(
        'Tier read time',
        's',
        'Time to read one value from disk.',
        node.percentiles('orlop_tier_read_duration_seconds'),
      ),
    ],
  },
};

/** By file name, without `.json`. */
export const DASHBOARDS: Record<'cluster' | 'node', grafana.Dashboard> = {
  cluster: buildDashboard(CLUSTER),
  node: buildDashboard(NODE),
};
