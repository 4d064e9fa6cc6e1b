import { expect, test, vi } from 'vitest';
import {
  type DiagnosticsDeps,
  NodeDiagnostics,
} from '../../../src/admin/diagnostics/diagnostics.js';
import { History, sampleOf } from '../../../src/admin/diagnostics/history.js';
import type {
  DiagnosticRequest,
  InspectThreads,
  KeyFilter,
} from '../../../src/admin/diagnostics/messages.js';
import { DEFAULT_MAX_WORK, MIN_MAX_WORK } from '../../../src/base/workBudget.js';
import { RPC_BODY_MAX } from '../../../src/cluster/transport/rpc.js';
import { takeSnapshot } from '../../../src/metrics/snapshot.js';
import { SLOW_LOG_ENTRIES } from '../../../src/pipeline/monitoring/slowLog.js';
import { OUTCOME } from '../../../src/pipeline/requestStats/requestTable.js';
import { FLAG_TTL, OP_DELETE } from '../../../src/protocol/wire.js';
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
      queueMicrotask(() => timers.runUntilIdle());
    },
    runId: store.runId,
    lane: harness.lane,
    maxWork: () => DEFAULT_MAX_WORK,
    history: { rows: () => [] },
    inspectThreads: async () => [],
    pollThreads: async () => [],
    slowlogThresholdMs: () => 10,
    databases: () => ({
      keyspace_share: 1,
      unsharded: [],
      durable: [],
      quota_usage: [],
      databases: [],
    }),
    logLines: () => [],
    readsByPrefix: () => undefined,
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

test('the history goes on at the time 0, where the fake clock of a test starts', () => {
  const { timers, history } = startHistory();
  vi.spyOn(timers, 'nowMs').mockReturnValue(0);
  timers.advance(4000);
  expect(history.rows(-1).map(([timeMs]) => timeMs)).toEqual([0]);
});

test('the rate of hits is never negative, although a hit can become a miss', () => {
  const { timers, history, reads } = startHistory();
  reads.count(0, OUTCOME.hit, 2);
  timers.advance(2000);
  reads.turnHitIntoMiss(0);
  timers.advance(2000);
  expect(history.latest).toMatchObject({ hits: 0, misses: 0.5 });
  reads.count(0, OUTCOME.hit, 3);
  timers.advance(2000);
  expect(history.latest).toMatchObject({ hits: 1 });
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
  expect((await collect('bigkeys')).nodes).toEqual([
    { node: 'standalone', sampled: 2, first_copies: 2, keys },
  ]);
  expect(store.stats().hits).toBe(0);
  run(frameOf(set(0, 'new', 'x')));
  expect((await collect('bigkeys')).nodes[0].sampled).toBe(2);
  timers.advance(10_000);
  expect((await collect('bigkeys')).nodes[0].sampled).toBe(3);
});

test('a scan for big keys sees all keys, and resumes where its time has run out', async () => {
  let nowMs = 0;
  const clock = { nowMs: () => nowMs, monotonicMs: () => (nowMs += 600) };
  const { run, diagnostics } = createNode({ clock });
  for (let n = 0; n < 10; n++)
    run(frameOf(...Array.from({ length: 500 }, (_, at) => set(at, `${n}:${at}`, 'x'))));
  run(frameOf(set(0, 'large', 'x'.repeat(1000))));
  const next = (scanId: string) => diagnostics.report({ topic: 'bigkeys', sinceMs: 0, scanId });
  expect(await next('a')).toMatchObject({ complete: false });
  for (let n = 0; n < 20; n++) await next('a');
  expect(await next('a')).toMatchObject({ complete: true, sampled: 5001 });
  expect(await next('a')).toHaveProperty('keys.0', { key: 'large', bytes: 1000 });
  expect(await next('b')).toMatchObject({ complete: false });
});

test('a role sees only the prefixes of which it may read all keys', async () => {
  const causes = { never_stored: 0, expired: 0, evicted: 0, deleted: 0 };
  const rows = [
    ['', 0],
    ['shop:', 0],
    ['shop:cart:', 0],
    ['shop:cart:', 1],
    ['', 2],
  ] as const;
  const prefixes = rows.map(([prefix, database]) => ({
    prefix,
    database,
    reads: 1,
    misses: 0,
    causes,
  }));
  const { diagnostics } = createNode({ readsByPrefix: () => ({ window_ms: 1, prefixes }) });
  const readable = [
    ['shop:cart:', 0b1],
    ['', 0b100],
  ] as const;
  const request = { topic: 'prefixes', scope: 'node', sinceMs: 0, readable } as const;
  const { nodes } = await diagnostics.collect(request);
  expect(nodes).toMatchObject([{ hidden: 3, prefixes: [prefixes[2], prefixes[4]] }]);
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
  const { length } = JSON.stringify(await diagnostics.report({ topic: 'logs', sinceMs: 0 }));
  expect([length > 10_000, length < RPC_BODY_MAX]).toEqual([true, true]);
  const [{ value, after_restart }] = (await collect('config')).nodes[0].settings;
  expect(value).toBe('https://********@host/path?********');
  expect(after_restart).toBe(value);
});

test('the slow log is cut only for a peer, so that SLOWLOG has all of it', async () => {
  const entry = { time_ms: 1, duration_ms: 20, protocol: 'resp', command: 'get', batch: 1 };
  const key = '\u0001'.repeat(256);
  const entries = Array.from({ length: SLOW_LOG_ENTRIES }, (_, id) => ({ ...entry, id, key }));
  const { diagnostics } = createNode({ inspectThreads: (async () => [entries]) as InspectThreads });
  const request = { topic: 'slowlog', scope: 'node', sinceMs: 0, readable: [''] } as const;
  const { nodes } = await diagnostics.collect(request);
  expect(nodes[0]).toHaveProperty('requests.length', SLOW_LOG_ENTRIES);
  const sent = await diagnostics.report(request);
  expect(sent).not.toHaveProperty('requests.length', SLOW_LOG_ENTRIES);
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
  const restarted = new NodeDiagnostics({ ...deps, runId: 'next' });
  expect(await page(restarted, cursor)).toMatchObject({ keys, restarted: true });
  const recovering = new NodeDiagnostics({ ...deps, incompleteReason: () => 'it is recovering' });
  await expect(page(recovering)).rejects.toThrow(/cannot be complete: it is recovering/);
});

const SCAN = { database: 0, prefix: '', limit: 1000, cursor: undefined };
const COUNT = { ...SCAN, hasDetails: true, separator: ':', isSample: false };

/** Follows the cursor, and returns all pages. */
async function pagesOf<Page extends { cursor: string | null }>(
  fetch: (cursor: string | undefined) => Promise<Page>,
): Promise<Page[]> {
  const pages = [await fetch(undefined)];
  for (let page = pages[0]; page?.cursor; page = pages.at(-1)) pages.push(await fetch(page.cursor));
  return pages;
}

function fill(run: (frame: Uint8Array) => void, count: number, keyOf: (n: number) => string): void {
  for (let from = 0; from < count; from += 500)
    run(frameOf(...Array.from({ length: 500 }, (_, n) => set(n, keyOf(from + n), 'x'))));
}

test('a key list filters and describes the keys of its database, and reads none', async () => {
  const { run, diagnostics, store } = createNode();
  fill(run, 3000, (n) => `user:${n}`);
  const expiring = { ...set(0, 'large', 'x'.repeat(500_000)), flags: FLAG_TTL, ttlMs: 9000 };
  run(frameOf(expiring, { ...set(1, 'user:other', ''), database: 2 }));
  const list = async (filter: Partial<KeyFilter>) => {
    const request = { ...SCAN, limit: 40, hasDetails: true, ...filter };
    const pages = await pagesOf((cursor) => diagnostics.keyList.page({ ...request, cursor }));
    const progress = pages.map((page) => page.progress);
    expect(progress).toEqual([...progress.slice(0, -1).sort((a, b) => a - b), 1]);
    return pages.flatMap(({ keys }) => keys);
  };
  const names = async (filter: Partial<KeyFilter>) => (await list(filter)).map(({ key }) => key);
  expect(await names({ match: 'user:*7' })).toHaveLength(300);
  expect(await names({ match: '*:[1-2]?', prefix: 'user:2' })).toHaveLength(10);
  expect(await names({ match: 'user:1*', prefix: 'x' })).toEqual([]);
  expect(await names({ database: 2 })).toEqual(['user:other']);
  const [large, ...others] = await list({ exclude: 'user:' });
  expect([large, others]).toMatchObject([{ type: 'string', bytes: 500_000, ttl_ms: 9000 }, []]);
  expect(large?.memory_bytes).toBeGreaterThan(500_000);
  expect(store.stats()).toMatchObject({ hits: 0, misses: 0 });
});

test('the pages of a search do not depend on whether hidden keys match', async () => {
  const { run, diagnostics } = createNode();
  fill(run, 500, (n) => `secret:${n}`);
  const search = (match: string) =>
    diagnostics.keyList.page({ ...SCAN, limit: 1, match, readable: ['shop:'] });
  expect(await search('*secret*')).toEqual(await search('*absent*'));
});

test('a pattern is matched within the budget of work', async () => {
  const { run, diagnostics } = createNode();
  fill(run, 2000, (n) => `${n}`.padStart(100, 'a'));
  const search = (match: string, cursor?: string) =>
    diagnostics.keyList.page({ ...SCAN, match, cursor, maxWork: MIN_MAX_WORK });
  const pages = await pagesOf((cursor) => search('*99', cursor));
  expect(pages.flatMap(({ keys }) => keys)).toHaveLength(20);
  await expect(search(`*${'a'.repeat(20)}b`)).rejects.toThrow(/exceeds the budget of work/);
});

test('prefixes are counted, or estimated from a sample, and fit an RPC response', async () => {
  const { run, diagnostics } = createNode();
  fill(run, 2000, (n) => (n % 4 ? `é:${`${n}`.padStart(120, '\u0001')}:x` : `b:${n}`));
  run(frameOf(set(0, 'leaf', ''), set(1, Uint8Array.of(0xfe, 0x3a, 0x61), '')));
  const { keyList } = diagnostics;
  const [root] = await pagesOf((cursor) => keyList.prefixes({ ...COUNT, cursor }));
  expect(root).toMatchObject({
    prefixes: [
      { prefix: 'é:', count: 1500 },
      { prefix: 'b:', count: 500 },
    ],
    leaves: { count: 2 },
    examples: { length: 2 },
    cursor: null,
  });
  const level = await keyList.prefixes({ ...COUNT, prefix: 'é:' });
  expect([level.prefixes.length, level.other.count]).toEqual([200, 1300]);
  const start = { version: 0, skipped: [], node: '', run: '', position: '0' };
  const page = await keyList.nodePage({ ...COUNT, ...start, prefix: 'é:' });
  expect(JSON.stringify(page).length).toBeLessThan(RPC_BODY_MAX / 4);

  // With steps of ten keys, a page has only some of them.
  const sample = await keyList.prefixes({ ...COUNT, isSample: true, maxWork: 100 });
  expect([sample.cursor, sample.counted < 1000]).toEqual([null, true]);
  const estimate = sample.prefixes.reduce((sum, { count }) => sum + count, 0);
  expect(estimate / (sample.counted / sample.progress)).toBeCloseTo(1, 1);
});
