/** Replays a trace on the real store, with one or more concurrent threads. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { systemClock } from '../../../src/base/clock.js';
import type { Policy } from '../../../src/config/config.js';
import { Arena } from '../../../src/store/arena.js';
import type { EvictionCounts } from '../../../src/store/stats.js';
import { type Copies, oneCopy } from '../copies.js';
import type { Stream } from '../stream.js';
import type { ReplayCounts, ReplayState } from './replayer.js';
import type { ThreadData } from './replayThread.js';
import { type Sizing, sizingFor, sizingForMemory } from './sizing.js';

const ENTRY = new URL('./replayThread.js', import.meta.url);
const MAX_VALUE_BYTES = 64 * 1024;
const WORD_BYTES = 4;

export interface StoreReplay extends ReplayCounts {
  readonly threads: readonly ReplayCounts[];
  /** Evictions by cause. With an item limit, only the policy should evict. */
  readonly evicted: EvictionCounts;
  /** The item count at the end. */
  readonly items: number;
  readonly seconds: number;
}

function sharedWords(words: ArrayLike<number>): SharedArrayBuffer {
  const buffer = new SharedArrayBuffer(words.length * WORD_BYTES);
  new Uint32Array(buffer).set(words);
  return buffer;
}

function createState(stream: Stream, copies: Copies, sizing: Sizing): ReplayState {
  return {
    keys: new Uint32Array(sharedWords(stream.keys)),
    copies,
    expiries: new Uint32Array(sharedWords(stream.expiries ?? [])),
    locks: new Int32Array(new SharedArrayBuffer(copies.count * copies.keyCount * WORD_BYTES)),
    cursor: new Int32Array(new SharedArrayBuffer(WORD_BYTES)),
    startMs: systemClock.nowMs(),
    sizing,
  };
}

export interface StoreReplayOptions {
  readonly policy: Policy;
  /** The item limit. */
  readonly capacity: number;
  readonly threads: number;
  readonly promotion?: number | undefined;
}

/** Replays a trace on a new store with an item limit. */
export function replayOnStore(stream: Stream, options: StoreReplayOptions): Promise<StoreReplay> {
  const { policy, capacity, threads, promotion } = options;
  const sizing = sizingFor(capacity, threads);
  const { memoryBytes, segmentBytes } = sizing;
  const bounds = { memoryBytes, segmentBytes, maxItems: capacity, maxValueBytes: MAX_VALUE_BYTES };
  const arena = Arena.create({ ...bounds, policy, promotion, lanes: threads });
  return replayOn(arena, createState(stream, oneCopy(stream), sizing));
}

/** Replays copies of a trace on a new store with a memory limit, using one thread. */
export function replayInMemory(
  stream: Stream,
  copies: Copies,
  memoryBytes: number,
): Promise<StoreReplay> {
  const sizing = sizingForMemory(memoryBytes);
  const { segmentBytes } = sizing;
  const arena = Arena.create({
    memoryBytes,
    segmentBytes,
    maxValueBytes: MAX_VALUE_BYTES,
    lanes: 1,
  });
  // The peers use the real clock, so nothing expires there. Disable expiry here to match.
  return replayOn(arena, createState({ ...stream, expiries: undefined }, copies, sizing));
}

async function replayOn(arena: Arena, shared: ReplayState): Promise<StoreReplay> {
  const startMs = systemClock.monotonicMs();
  const threads = await runThreads(arena, shared, arena.geometry.lanes);
  const sum = (pick: (counts: ReplayCounts) => number): number =>
    threads.reduce((total, counts) => total + pick(counts), 0);
  const { evicted, items } = arena.stats();
  return {
    requests: sum(({ requests }) => requests),
    misses: sum(({ misses }) => misses),
    waits: sum(({ waits }) => waits),
    threads,
    evicted,
    items,
    seconds: (systemClock.monotonicMs() - startMs) / 1000,
  };
}

/** Starts the threads together once all are ready. Rejects if any of them throws. */
async function runThreads(
  arena: Arena,
  shared: ReplayState,
  threads: number,
): Promise<ReplayCounts[]> {
  const workers = Array.from({ length: threads }, (_, lane) => {
    const workerData: ThreadData = { arena: arena.handle, lane, shared };
    return new Worker(ENTRY, { workerData });
  });
  try {
    await Promise.all(workers.map((worker) => once(worker, 'message')));
    const responses = workers.map((worker) => once(worker, 'message'));
    for (const worker of workers) worker.postMessage('begin');
    return (await Promise.all(responses)).map(([done]) => done as ReplayCounts);
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()));
  }
}
