import { expect, test, vi } from 'vitest';
import {
  type DiagnosticsDeps,
  NodeDiagnostics,
} from '../../../src/admin/diagnostics/diagnostics.js';
import { History, sampleOf } from '../../../src/admin/diagnostics/history.js';
import type { DiagnosticRequest } from '../../../src/admin/diagnostics/messages.js';
import { RPC_BODY_MAX } from '../../../src/cluster/transport/rpc.js';
import { takeSnapshot } from '../../../src/metrics/snapshot.js';
import { OUTCOME } from '../../../src/pipeline/requests/requestTable.js';
import { OP_DELETE } from '../../../src/protocol/wire.js';
import { frameOf, set } from '../../e2e/support/rawSocket.js';
import { metricSourcesOf } from '../../support/metricSources.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

function createNode(overrides: Partial<DiagnosticsDeps> = {}) {
  const harness = new PipelineHarness(2);
  const { timers, pipeline, view, store } = harness;
  const run = (frame: Uint8Array): void => {
    pipeline.submit(harness.session(), frame);
    timers.runUntilIdle();
  };
  const deps: DiagnosticsDeps = {
    view,
    clock: timers,
    timers: {
      soon: (task) => timers.soon(task),
      every: (periodMs, task) => timers.every(periodMs, task),
      after(_, task) {
        queueMicrotask(task);
        return timers.after(0, () => {});
      },
    },
    send(request, callback) {
      pipeline.callLocal(request, callback);
      timers.runUntilIdle();
    },
    runId: store.runId,
    history: { rows: () => [] },
    inspectThreads: async () => [],
    slowlogThresholdMs: () => 10,
    logLines: () => [],
    settings: () => [],
    incompleteReason: () => undefined,
    rpc: () => undefined,
    ...overrides,
  };
  const diagnostics = new NodeDiagnostics(deps);
  const collect = async (topic: DiagnosticRequest['topic']) => {
    const request = { topic, scope: 'cluster', sinceMs: 0, readable: [''] } as const;
    return JSON.parse(JSON.stringify(await diagnostics.collect(request)));
  };
  return { ...harness, run, deps, diagnostics, collect };
}

function startHistory() {
  const { timers, store } = createNode();
  const sources = metricSourcesOf(store, timers);
  const snapshot = vi.fn(() => takeSnapshot(sources));
  timers.advance(500);
  const history = new History({ lagMs: () => 7, clock: timers, timers });
  history.start(snapshot);
  timers.advance(1500);
  const seriesOf = (lane: number, access: 'read' | 'write') =>
    sources.shared.requests(lane).series({ protocol: 'http', command: access, access });
  return { timers, history, snapshot, reads: seriesOf(0, 'read'), writes: seriesOf(1, 'write') };
}

test('the history has rates for 15 minutes, at aligned times, and fits an RPC response', () => {
  const { timers, history, snapshot, reads, writes } = startHistory();
  reads.count(0, OUTCOME.hit, 3);
  reads.count(0, OUTCOME.miss);
  writes.count(0, OUTCOME.error);
  writes.count(0, OUTCOME.refused, 2);
  timers.advance(4000);
  const [, busy, idle] = history.rows(0).map(sampleOf);
  expect(busy).toMatchObject({ requests: 3.5, reads: 2, writes: 1.5, hits: 1.5, misses: 0.5 });
  expect(busy).toMatchObject({ errors: 0.5, refused: 1, lag_ms: 7, disk_size_bytes: null });
  expect(busy?.time_ms).toBe(timers.nowMs() - 2000);
  expect(idle).toMatchObject({ reads: 0, p50_us: null });
  expect(history.rows(busy?.time_ms ?? 0)).toHaveLength(1);
  snapshot.mockReturnValue(snapshot());
  timers.advance(16 * 60_000);
  expect(history.rows(0)).toHaveLength(450);
  const longest = history.rows(0).map((row) => row.map(() => 10 ** 13));
  expect(JSON.stringify(longest).length).toBeLessThan(RPC_BODY_MAX);
});

test('the percentiles of the history cover a minute', () => {
  const { timers, history, reads, writes } = startHistory();
  reads.count(0, OUTCOME.hit, 90);
  reads.time(0.005, 90);
  timers.advance(30_000);
  writes.count(0, OUTCOME.ok, 10);
  writes.time(0.8, 10);
  timers.advance(30_000);
  expect(history.latest).toMatchObject({ p50_us: 6, p99_us: 780 });
  timers.advance(2000);
  expect(history.latest).toMatchObject({ p50_us: 700 });
  timers.advance(30_000);
  expect(history.latest).toMatchObject({ p50_us: null });
});

test('big keys are the live ones, are not counted as reads, and are cached', async () => {
  const { run, collect, timers, store } = createNode();
  run(frameOf(set(0, 'small', 'x'), set(1, 'paged', 'x'.repeat(500_000)), set(2, 'gone', 'xx')));
  run(frameOf({ id: 0, opcode: OP_DELETE, key: 'gone' }));
  const keys = [
    { key: 'paged', bytes: 500_000 },
    { key: 'small', bytes: 1 },
  ];
  expect((await collect('bigkeys')).nodes).toEqual([{ node: 'standalone', sampled: 2, keys }]);
  expect(store.stats().hits).toBe(0);
  run(frameOf(set(0, 'new', 'x')));
  expect((await collect('bigkeys')).nodes[0].sampled).toBe(2);
  timers.advance(10_000);
  expect((await collect('bigkeys')).nodes[0].sampled).toBe(3);
});

test('a member that is down is not asked, and one that is silent is reported', async () => {
  const callAll = vi.fn(async (_ids: readonly string[]) => new Map());
  const { view, collect } = createNode({ rpc: () => ({ call: vi.fn(), callAll }) });
  view.identify('a');
  view.setTopology(firstTopology(['a', 'b', 'c'].map((id) => member(id))));
  view.setDown(['b']);
  expect(await collect('logs')).toMatchObject({ nodes: [{ node: 'a' }], unreachable: ['b', 'c'] });
  expect(callAll.mock.calls.flatMap(([ids]) => ids)).toEqual(['c']);
});

test('a report fits an RPC response, and hides credentials in URLs', async () => {
  const url = 'https://me:p@ss@host/path?token=t';
  const line = { time_ms: 1, level: 'info', message: '\u0000'.repeat(500), fields: {} };
  const { diagnostics, collect } = createNode({
    logLines: () => Array(500).fill(line),
    settings: () => [
      { name: 'url', value: url, after_restart: url, origin: 'flag', dynamic: false, help: '' },
    ],
  });
  const { length } = JSON.stringify(await diagnostics.report('logs', 0));
  expect([length > 10_000, length < RPC_BODY_MAX]).toEqual([true, true]);
  const [{ value, after_restart }] = (await collect('config')).nodes[0].settings;
  expect(value).toBe('https://********@host/path?********');
  expect(after_restart).toBe(value);
});

test('a key list starts again after a restart, and is refused if keys may be missing', async () => {
  const { run, deps, diagnostics } = createNode();
  run(frameOf(set(0, 'a', ''), set(1, 'b', '')));
  const page = ({ keyList }: NodeDiagnostics, cursor?: string | null) =>
    keyList.page({
      database: 0,
      prefix: '',
      limit: 1,
      cursor: cursor ?? undefined,
      readable: [''],
    });
  const { keys, cursor } = await page(diagnostics);
  expect((await page(diagnostics, cursor)).keys).not.toEqual(keys);
  expect((await page(new NodeDiagnostics({ ...deps, runId: 'next' }), cursor)).keys).toEqual(keys);
  const recovering = new NodeDiagnostics({ ...deps, incompleteReason: () => 'it is recovering' });
  await expect(page(recovering)).rejects.toThrow(/cannot be complete: it is recovering/);
});
