import { setImmediate as settle } from 'node:timers/promises';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { MIB } from '../../../src/base/sizes.js';
import { enableGarbagePacing, paceGarbage } from '../../../src/node/garbagePacer.js';
import { COUNTER, SharedState } from '../../../src/pipeline/sharedState.js';
import { ManualTimers } from '../../support/manualTimers.js';

const thread = vi.hoisted(() => ({
  active: 0,
  total: 0,
  liveBytes: 0,
  deadBytes: 0,
  polls: 0,
  actions: [] as string[],
  onCollection: undefined as (() => void) | undefined,
}));

vi.mock('node:perf_hooks', () => ({
  performance: {
    eventLoopUtilization(since = { active: 0, total: 0 }) {
      const [active, total] = [thread.active - since.active, thread.total - since.total];
      return { active, total, utilization: active / total };
    },
  },
  PerformanceObserver: class {
    readonly #callback: () => void;
    constructor(callback: () => void) {
      this.#callback = callback;
    }
    observe(): void {
      thread.onCollection = this.#callback;
    }
    disconnect(): void {
      thread.onCollection = undefined;
    }
  },
}));
vi.mock('node:v8', () => ({
  getHeapStatistics() {
    thread.polls++;
    return { external_memory: thread.liveBytes + thread.deadBytes };
  },
}));
vi.mock('node:vm', () => ({
  runInNewContext: () => (options?: { type: string }) => {
    thread.deadBytes = 0;
    if (options === undefined) thread.liveBytes = 0;
    thread.actions.push(options?.type ?? 'full');
  },
}));
vi.mock('node:inspector/promises', () => ({
  Session: class {
    connect(): void {}
    disconnect(): void {}
    async post(): Promise<void> {
      thread.actions.push('compact');
      timers.advance(PAUSE_MS);
    }
  },
}));
vi.mock('../../../src/node/mallocOptions.js', () => ({
  releaseFreeMemory: () => thread.actions.push('trim'),
}));

const busyAt = new Int32Array(new SharedArrayBuffer(4));
const counters = SharedState.create(1).counters(0);
const LIMIT_BYTES = 512 * MIB;
const PAUSE_MS = 150;
let timers: ManualTimers;
beforeEach(() => {
  Object.assign(thread, { liveBytes: 0, deadBytes: 0, polls: 0, actions: [] });
  timers = new ManualTimers();
  counters.fill(0);
  vi.spyOn(process.memoryUsage, 'rss').mockReturnValue(0);
  enableGarbagePacing(LIMIT_BYTES, busyAt);
  paceGarbage(counters, timers, timers);
});

/** Works for a share of the time, in steps of 10 ms. */
async function run(seconds: number, share: number, step = () => {}): Promise<void> {
  for (let n = 0; n < 100 * seconds; n++) {
    thread.active += 10 * share;
    thread.total += 10;
    step();
    thread.onCollection?.();
    timers.advance(10);
    await settle();
  }
}

test('a thread at rest is left alone', async () => {
  await run(20, 0.01);
  expect([thread.polls, thread.actions]).toEqual([0, []]);
});

test('dead buffers do not pile up', async () => {
  await run(2, 1, () => {
    thread.deadBytes += MIB;
    expect(thread.deadBytes).toBeLessThan(12 * MIB);
  });
});

test('the pacing goes on while the process has no file descriptor left', async () => {
  vi.mocked(process.memoryUsage.rss).mockImplementation(() => {
    throw new Error('EMFILE: too many open files, uv_resident_set_memory');
  });
  await run(2, 1, () => {
    thread.deadBytes += MIB;
    expect(thread.deadBytes).toBeLessThan(12 * MIB);
  });
});

test('buffers that stay alive cause one collection, and one trim', async () => {
  await run(1, 1);
  thread.liveBytes = 50 * MIB;
  await run(12, 1);
  expect(thread.actions).toEqual(['minor', 'trim']);
});

test.each([
  { freeMib: 400, actions: ['minor'] },
  { freeMib: 100, actions: ['minor', 'incremental'] },
  { freeMib: 50, actions: ['minor', 'full', 'trim'] },
])('with $freeMib MiB free, old buffers cause $actions', async ({ freeMib, actions }) => {
  vi.mocked(process.memoryUsage.rss).mockReturnValue(LIMIT_BYTES - freeMib * MIB);
  const construct = (target: ArrayBufferConstructor, [bytes]: [number]): ArrayBuffer => {
    if (bytes >= 64 * MIB) thread.actions.push('incremental');
    return new target(bytes);
  };
  vi.stubGlobal('ArrayBuffer', new Proxy(ArrayBuffer, { construct }));
  onTestFinished(() => void vi.unstubAllGlobals());
  await run(1, 1);
  thread.liveBytes = 20 * MIB;
  await run(1, 1);
  expect(thread.actions).toEqual(actions);
});

test('memory is returned once after each load, and the polling ends', async () => {
  for (let load = 0; load < 2; load++) {
    await run(2, 1);
    await run(8, 0);
    expect(thread.actions).toEqual([]);
    await run(8, 0);
    await expect.poll(() => thread.actions).toEqual(['compact', 'trim']);
    Object.assign(thread, { polls: 0, actions: [] });
    await run(5, 0.01);
    expect(thread.polls).toBe(0);
  }
});

test('the pause of compacting is counted and timed', async () => {
  await run(2, 1);
  expect(counters[COUNTER.heapCompactions]).toBe(0);
  await run(16, 0);
  await expect.poll(() => counters[COUNTER.heapCompactions]).toBe(1);
  expect(counters[COUNTER.heapCompactionMs]).toBe(PAUSE_MS);
});

test('a quiet thread does not stop to compact while another one is busy', async () => {
  await run(2, 1);
  for (let window = 0; window < 6; window++) {
    await run(5.3, 0);
    busyAt[0] = timers.monotonicMs() / 1000;
  }
  expect(thread.actions).toEqual([]);
  await run(14, 0);
  await expect.poll(() => thread.actions).toEqual(['compact', 'trim']);
});
