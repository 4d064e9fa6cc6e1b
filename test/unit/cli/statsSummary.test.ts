import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../src/base/clock.js';
import { GIB, MIB } from '../../../src/base/sizes.js';
import { formatSummary } from '../../../src/cli/statsSummary.js';
import { type StatsDocument, statsDocument } from '../../../src/metrics/stats.js';
import { WalState } from '../../../src/persistence/wal/walState.js';
import { curveOf } from '../../../src/protocol/http/hitRatioCurve.js';
import { Store } from '../../../src/store/store.js';
import { metricSourcesOf } from '../../support/metricSources.js';

const store = Store.create({ memoryBytes: 16 * MIB, lanes: 2, maxValueBytes: MIB });
const sources = metricSourcesOf(store, systemClock);
const MANY = 987_654_321_987;

/** A node with every optional part, long after its start. */
function busyNode(): StatsDocument {
  const stats = statsDocument({ ...sources, log: { walState: WalState.create('everysec') } });
  const latency = { p50_us: 123_456, p99_us: 987_654, p999_us: 0 };
  const outcomes = { hit: 0, miss: 0, ok: 0, error: MANY, refused: MANY, canceled: 0 };
  const command = (name: string, access: 'read' | 'none', calls: number) => {
    const times = { total_us: 0, ...latency };
    return { protocol: 'websocket', command: name, access, calls, ...outcomes, ...times } as const;
  };
  const database = (index: number, bytes: number) => {
    const counts = { keys: 1, evicted: 0, refused: 0 };
    return { database: index, bytes, quota_bytes: 4 * GIB, mode: 'evict', ...counts } as const;
  };
  const rates = { requests_per_second: 1_234_567, errors_per_second: 0, refused_per_second: 0 };
  const tierCounts = { demotions: 0, requested: 0, held: 0, promoted: 0, dropped: 0, lost: 0 };
  return {
    ...stats,
    incomplete: 'the disk of this node is full or has failed',
    recent: { ...rates, cpu_percent: 1234.5, lag_ms: 0, ...latency },
    requests: { ...stats.requests, total: MANY, errors: MANY, refused: MANY },
    reads: { hits: 3 * MANY, misses: MANY, hit_ratio: 0.75 },
    items: { ...stats.items, evicted: { policy: 1000, chain: 200, forced: 30 } },
    commands: [
      ...['get', 'hget', 'zrevrangebyscore', 'mget'].map((name, at) => command(name, 'read', at)),
      command('ping', 'none', MANY),
    ],
    databases: [database(1, GIB), database(2, 3 * GIB)],
    disk: { size_bytes: MANY, free_bytes: MANY, reserved_bytes: 0 },
    tier: { items: MANY, bytes: MANY, hits: MANY, failed: 0, reads: 0, ...tierCounts },
    hit_ratio_curve: curveOf('warming', GIB, [0.5, 0.75, 0.75, 0.9]),
  };
}

describe('the summary of orlop stats', () => {
  it('fits 24 lines of 80 columns with every optional part', () => {
    const lines = formatSummary(busyNode()).split('\n');
    expect(lines.length).toBeLessThanOrEqual(24);
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
  });

  it('shows the problem, the totals, the fullest quota and the busiest commands on keys', () => {
    const text = formatSummary(busyNode()).replace(/ +/g, ' ');
    expect(text).toContain('\n! the disk of this node is full or has failed\n');
    expect(text).toContain('\nnow 1.23M requests/s, p50 123.46ms, p99 987.65ms, CPU 1234.5%\n');
    expect(text).toContain('\nhit ratio 75.0%: 2.96T found, 988B missed\n');
    expect(text).toContain(', 1.23K evicted, ');
    expect(text).toContain('\nfullest quota database 2, 3gb of 4gb (75.0%)\n');
    expect(text.match(/^\w+(?= websocket)/gm)).toEqual(['mget', 'zrevrangebyscore', 'hget']);
  });

  it('shows a new node without ratios or commands', () => {
    const text = formatSummary(statsDocument(sources));
    expect(text).toMatch(/^hit ratio +-: 0 found, 0 missed$/m);
    expect(text).toMatch(/^data log +off$/m);
    expect(text).not.toMatch(/NaN|undefined|busiest/);
  });
});
