import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.js';
import { RPC_BODY_MAX } from '../../../src/cluster/transport/rpc.js';
import { packFamilies, unpackFamilies } from '../../../src/metrics/aggregation.js';
import { collectNodeMetrics, renderMetrics } from '../../../src/metrics/prometheus.js';
import type { MetricSources } from '../../../src/metrics/snapshot.js';
import { statsDocument } from '../../../src/metrics/stats.js';
import { FULL, WalState } from '../../../src/persistence/wal/walState.js';
import { NO_DATABASE, OUTCOME } from '../../../src/pipeline/requestStats/requestTable.js';
import { COUNTER } from '../../../src/pipeline/sharedState.js';
import { Store } from '../../../src/store/store.js';
import { metricSourcesOf } from '../../support/metricSources.js';

const MIB = 1024 * 1024;
const GET = { protocol: 'http', command: 'get', access: 'read' } as const;

function sources(): MetricSources {
  const store = Store.create({ memoryBytes: 16 * MIB, lanes: 2, maxValueBytes: MIB });
  return metricSourcesOf(store, systemClock);
}

describe('the metrics page', () => {
  test('sums the counters of all threads', async () => {
    const from = sources();
    from.shared.counters(0)[COUNTER.framesIn] = 2;
    from.shared.counters(1)[COUNTER.framesIn] = 3;
    from.shared.counters(1)[COUNTER.closedSlow] = 4;
    const { body, contentType } = await renderMetrics(collectNodeMetrics(from));
    expect(contentType).toMatch(/^text\/plain/);
    expect(body).toMatch(/^orlop_frames_received_total 5$/m);
    expect(body).toMatch(/^orlop_connections_refused_total\{cause="slow_reader"\} 4$/m);
    expect(body).toMatch(/^orlop_info\{version="1\.2\.3",policy="s3fifo",listener="native"/m);
  });

  test('has the pauses for compacting the heap, in seconds', async () => {
    const from = sources();
    from.shared.counters(1)[COUNTER.heapCompactions] = 2;
    from.shared.counters(1)[COUNTER.heapCompactionMs] = 250;
    const { body } = await renderMetrics(collectNodeMetrics(from));
    expect(body).toMatch(/^orlop_heap_compactions_total 2$/m);
    expect(body).toMatch(/^orlop_heap_compaction_seconds_total 0.25$/m);
  });

  test('includes data log metrics only with persistence', async () => {
    expect((await renderMetrics(collectNodeMetrics(sources()))).body).not.toMatch(/orlop_log/);
    const walState = WalState.create('always');
    walState.set('records', 7);
    walState.set('syncMs', 1500);
    walState.status = FULL;
    const from: MetricSources = { ...sources(), log: { walState } };
    const { body } = await renderMetrics(collectNodeMetrics(from));
    expect(body).toMatch(/^orlop_log_records_total 7$/m);
    expect(body).toMatch(/^orlop_log_sync_seconds_total 1.5$/m);
    expect(body).toMatch(/^orlop_log_state\{state="full"\} 1$/m);
    expect(body).toMatch(/^orlop_log_state\{state="running"\} 0$/m);
    expect(statsDocument(from)).toMatchObject({
      log: { fsync: 'always', state: 'full', records: 7 },
    });
  });

  test('has cumulative histogram buckets', async () => {
    const from = sources();
    for (const [lane, durationMs] of [0.02, 0.04].entries()) {
      from.shared
        .requests(lane)
        .series(GET)
        .count(2, OUTCOME.hit, lane + 1);
      from.shared
        .requests(lane)
        .series(GET)
        .time(durationMs, lane + 1);
    }
    const { body } = await renderMetrics(collectNodeMetrics(from));
    const labels = 'protocol="http",command="get",access="read"';
    expect(body.split('\n')).toEqual(
      expect.arrayContaining([
        `orlop_requests_total{${labels},database="2",outcome="hit"} 3`,
        `orlop_request_duration_seconds_bucket{${labels},le="0.000025"} 1`,
        `orlop_request_duration_seconds_bucket{${labels},le="0.00005"} 3`,
        `orlop_request_duration_seconds_bucket{${labels},le="+Inf"} 3`,
        `orlop_request_duration_seconds_count{${labels}} 3`,
      ]),
    );
  });

  test('has no counter that falls when a hit turns out to be a miss', async () => {
    const from = sources();
    const series = from.shared.requests(0).series(GET);
    const scrape = async () =>
      /^orlop_hits_total (.*)$/m.exec((await renderMetrics(collectNodeMetrics(from))).body)?.[1];
    series.count(0, OUTCOME.hit, 2);
    expect(await scrape()).toBe('2');
    series.turnHitIntoMiss(0);
    expect([await scrape(), statsDocument(from).reads.hits]).toEqual(['2', 2]);
    series.count(0, OUTCOME.hit, 2);
    expect(await scrape()).toBe('3');
  });

  test('fits a response to a peer when hundreds of commands are in use', () => {
    const from = sources();
    for (let n = 0; n < 400; n++) {
      const series = from.shared.requests(0).series({ ...GET, command: `command${n}` });
      for (let database = 0; database <= NO_DATABASE; database++)
        series.count(database, OUTCOME.ok, 7919 * n + database + 1);
      series.time(n, 104_729 * n);
    }
    const families = collectNodeMetrics(from);
    const packed = packFamilies(families);
    expect(packed.length).toBeLessThan(RPC_BODY_MAX);
    expect(unpackFamilies(packed)).toHaveLength(families.length);
    expect(unpackFamilies(packed.slice(9))).toBeUndefined();
  });

  test('is well-formed: every sample belongs to a family with help and type', async () => {
    const from = sources();
    from.shared.requests(0).series(GET).count(0, OUTCOME.hit);
    const { body } = await renderMetrics(collectNodeMetrics(from));
    const types = new Map([...body.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, n, t]) => [n, t]));
    const lines = body.split('\n').filter((line) => line !== '' && !line.startsWith('#'));
    expect(lines.length).toBeGreaterThan(100);
    for (const line of lines) {
      expect(line).toMatch(/^[a-z_]+(\{[a-z]+="[^"]*"(,[a-z]+="[^"]*")*\})? -?[\d.e+-]+$/);
      const name = line.replace(/[{ ].*$/, '').replace(/_(bucket|sum|count)$/, '');
      expect([name, types.has(name)]).toEqual([name, true]);
    }
    for (const [name, type] of types) {
      expect([name, name?.endsWith('_total')]).toEqual([name, type === 'counter']);
    }
  });
});

test('the stats document serializes to JSON without null values', () => {
  const document = JSON.parse(JSON.stringify(statsDocument(sources())));
  expect(document.server.uptime_ms).toBeGreaterThanOrEqual(5000);
  const leaves = (value: unknown): unknown[] =>
    typeof value === 'object' && value !== null ? Object.values(value).flatMap(leaves) : [value];
  expect(leaves(document).every((leaf) => leaf !== null && leaf !== undefined)).toBe(true);
});
