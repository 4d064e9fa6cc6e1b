import { describe, expect, test } from 'vitest';
import { aggregate, parseFamilies } from '../../../src/metrics/aggregation.js';
import { type Family, histogram, labelled, scalar } from '../../../src/metrics/family.js';

function familiesOf(items: number, uptime: number): Family[] {
  const name = 'orlop_probe_seconds';
  const samples = histogram(name, {}, { bounds: [0.1], counts: [items, 1], sum: 2 });
  return [
    scalar('orlop_items', 'Items', items),
    scalar('orlop_uptime_seconds', 'Uptime', uptime),
    scalar('orlop_log_sync_seconds_max', 'Longest sync', uptime),
    scalar('process_start_time_seconds', 'Start', uptime),
    labelled('orlop_cluster_members', 'Members', 'state', [['alive', 3]]),
    { name, help: 'Probes', type: 'histogram', samples },
  ];
}

const valuesOf = (families: readonly Family[], name: string): unknown[] =>
  families
    .find((family) => family.name === name)
    ?.samples.map(({ value, labels }) => [value, labels]) ?? [];

describe('cluster-wide metrics', () => {
  const all = aggregate([
    { id: 'a', families: familiesOf(5, 10) },
    { id: 'b', families: [...familiesOf(7, 30), scalar('orlop_b_total', 'B', 1)] },
    { id: 'c', families: undefined },
  ]);

  test('are sums or maxima, and show which nodes responded', () => {
    expect(valuesOf(all, 'orlop_items')).toEqual([[12, {}]]);
    expect(valuesOf(all, 'orlop_uptime_seconds')).toEqual([[30, {}]]);
    expect(valuesOf(all, 'orlop_log_sync_seconds_max')).toEqual([[30, {}]]);
    expect(valuesOf(all, 'process_start_time_seconds')).toEqual([[30, {}]]);
    expect(valuesOf(all, 'orlop_cluster_members')).toEqual([[3, { state: 'alive' }]]);
    expect(valuesOf(all, 'orlop_b_total')).toEqual([[1, {}]]);
    expect(valuesOf(all, 'orlop_cluster_node_up')).toEqual([
      [1, { node: 'a' }],
      [1, { node: 'b' }],
      [0, { node: 'c' }],
    ]);
    const buckets = [
      [12, { le: 0.1 }],
      [14, { le: '+Inf' }],
      [4, {}],
      [14, {}],
    ];
    expect(valuesOf(all, 'orlop_probe_seconds')).toEqual(buckets);
  });

  test.each([
    ['orlop_tls_certificate_expiry_timestamp_seconds', [30, 10, 20], 10],
    ['orlop_clock_skew_seconds', [0.25, -0.5, 0.25], -0.5],
    ['orlop_cluster_has_majority', [1, 1, 0], 1],
    ['orlop_cluster_degraded_partitions', [7, 7, 9], 7],
    ['orlop_cluster_lost_copies', [1, 1, 1], 1],
  ])('combine %s of %j into %d', (name, values, expected) => {
    const members = values.map((value, at) => {
      return { id: `node-${at}`, families: [scalar(name, 'Help', value)] };
    });
    expect(valuesOf(aggregate(members), name)).toEqual([[expected, {}]]);
  });

  test('ignore malformed responses', () => {
    const received = JSON.parse(JSON.stringify(familiesOf(1, 2)));
    expect(parseFamilies(received)).toEqual(familiesOf(1, 2));
    for (const wrong of [
      undefined,
      {},
      [1],
      [{ ...received[0], type: 'summary' }],
      [{ ...received[0], samples: [{ value: '1', labels: {} }] }],
      [{ ...received[0], samples: [{ value: 1, labels: { a: {} } }] }],
    ]) {
      expect(parseFamilies(wrong)).toBeUndefined();
    }
  });
});
