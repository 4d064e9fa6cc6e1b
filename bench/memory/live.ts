/**
 * Measures memory utilization after heavy churn: the bytes of readable items as a fraction of all
 * segment bytes. Runs against both an arena shared by two threads and a node.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { type Clock, systemClock } from '../../src/base/clock.js';
import { mergeHistograms, percentileUs } from '../../src/cli/bench/latencies.js';
import { connect } from '../../src/client/index.js';
import { createCache } from '../../src/embedded/index.js';
import { Server } from '../lib/servers.js';
import type { ChurnData, ChurnResult } from './churnThread.js';
import { ExpiryTracker } from './expiryTracker.js';
import { hotKeysOf, LARGE_MIX, type Mix, MixedWrites, SMALL_MIX } from './mixedWrites.js';
import { type Reachable, reachableIn } from './reachable.js';
import { type NodeStats, nodeStatsOf } from './readings.js';
import type { MemorySettings } from './settings.js';
import { storeSmall } from './smallReads.js';

const THREAD = new URL('./churnThread.js', import.meta.url);
const THREADS = 2;
const SEED = 20_250_923;
/** The volume written, as a multiple of the memory. */
const ROUNDS = 20;
/**
 * The small keys read during large writes. Each is read about ten times per memory turnover, so all
 * are worth keeping. The baseline runs `READ_ONLY_BATCHES` batches without writes.
 */
const SMALL_KEYS = 5000;
const READ_ONLY_BATCHES = 7000;
/** Pipelined writes per client. */
const BATCH = 500;
const MIB = 2 ** 20;

export interface LiveResult {
  readonly through: 'arena' | 'node';
  readonly mix: Mix;
  readonly memoryBytes: number;
  /** The total value bytes written. */
  readonly writtenBytes: number;
  readonly reachable: Reachable;
  /** The total size of all segments. */
  readonly segmentBytes: number;
  /** Headers, keys and values according to the core's counters. */
  readonly countedBytes: number;
  /** Readable bytes divided by segment bytes. */
  readonly liveShare: number;
}

export interface SmallResult {
  readonly reads: number;
  /** From 0 to 1. Every value is present at the start. */
  readonly hitRatio: number;
  /** Per batch of 64 reads. */
  readonly p50Us: number;
  readonly p99Us: number;
}

/** Reads of small values, without and with concurrent large writes. */
export interface InterferenceResult {
  readonly mix: Mix;
  readonly alone: SmallResult;
  readonly beside: SmallResult;
}

export interface LiveBench {
  readonly live: readonly LiveResult[];
  readonly beside: InterferenceResult;
}

type Stats = Pick<NodeStats, 'segments'> & { readonly itemBytes: number };

function resultOf(
  about: Pick<LiveResult, 'through' | 'mix' | 'memoryBytes' | 'writtenBytes'>,
  reachable: Reachable,
  { segments, itemBytes }: Stats,
): LiveResult {
  const segmentBytes = segments.total * segments.bytes;
  return {
    ...about,
    reachable,
    segmentBytes,
    countedBytes: itemBytes,
    liveShare: reachable.bytes / segmentBytes,
  };
}

/** Runs the small mix on an arena and a node, and the large mix on an arena. */
export async function benchLive(settings: MemorySettings): Promise<LiveBench> {
  const { memoryMb, print } = settings;
  print(`small values on an arena, ${THREADS} threads`);
  const { live: arena } = await churnArena({ mix: SMALL_MIX, memoryMb });
  print('small values on a node');
  const node = await churnNode(SMALL_MIX, memoryMb);
  print(`values of all sizes on an arena, ${THREADS} threads`);
  const [large, beside] = await benchInterference(memoryMb);
  return { live: [arena, node, large], beside };
}

interface ArenaChurnOptions {
  readonly mix: Mix;
  readonly memoryMb: number;
  readonly smallKeys?: number | undefined;
  readonly readOnlyBatches?: number | undefined;
}

interface ArenaChurnResult {
  readonly live: LiveResult;
  readonly small: SmallResult;
}

/**
 * Reading everything back takes a second or more. With TTLs as short as 500 ms, several percent of
 * the items would expire meanwhile unless the clock is frozen.
 */
class FreezableClock implements Clock {
  #frozenMs: number | undefined;

  nowMs(): number {
    return this.#frozenMs ?? systemClock.nowMs();
  }

  monotonicMs(): number {
    return systemClock.monotonicMs();
  }

  freeze(): void {
    this.#frozenMs = systemClock.nowMs();
  }
}

/** Churns one arena from two threads, then measures the readable items. */
async function churnArena(churn: ArenaChurnOptions): Promise<ArenaChurnResult> {
  const { mix } = churn;
  const memoryBytes = churn.memoryMb * MIB;
  const clock = new FreezableClock();
  const cache = createCache({ memory: memoryBytes, maxThreads: THREADS + 1 }, { clock });
  storeSmall(cache, churn.smallKeys ?? 0);
  const done = await Promise.all(
    Array.from({ length: THREADS }, (_, thread) => {
      const workerData: ChurnData = {
        handle: cache.handle(),
        mix,
        hotKeys: hotKeysOf(mix, memoryBytes),
        thread,
        seed: SEED,
        bytes: (memoryBytes * ROUNDS) / THREADS,
        smallKeys: churn.smallKeys ?? 0,
        readOnlyBatches: churn.readOnlyBatches ?? 0,
      };
      return runThread(workerData);
    }),
  );
  clock.freeze();
  const writtenBytes = sumOf(done.map((result) => result.writtenBytes));
  const about = { through: 'arena', mix, memoryBytes, writtenBytes } as const;
  const live = resultOf(about, await reachableIn(cache), cache.stats());
  cache.close();
  return { live, small: smallResultOf(done) };
}

async function runThread(workerData: ChurnData): Promise<ChurnResult> {
  const worker = new Worker(THREAD, { workerData });
  const [done] = (await once(worker, 'message')) as [ChurnResult];
  return done;
}

function smallResultOf(done: readonly ChurnResult[]): SmallResult {
  const latencies = mergeHistograms(done.map((result) => result.latencies));
  const reads = sumOf(done.map((result) => result.reads));
  return {
    reads,
    hitRatio: reads === 0 ? 0 : sumOf(done.map((result) => result.hits)) / reads,
    p50Us: percentileUs(latencies, 50),
    p99Us: percentileUs(latencies, 99),
  };
}

const sumOf = (numbers: readonly number[]): number =>
  numbers.reduce((sum, value) => sum + value, 0);

/** Reads small values from an idle arena, then from one that receives large writes. */
async function benchInterference(memoryMb: number): Promise<[LiveResult, InterferenceResult]> {
  const small = { mix: LARGE_MIX, memoryMb, smallKeys: SMALL_KEYS };
  const alone = await churnArena({ ...small, readOnlyBatches: READ_ONLY_BATCHES });
  const beside = await churnArena(small);
  return [beside.live, { alone: alone.small, beside: beside.small, mix: LARGE_MIX }];
}

/** Churns a node with two I/O threads from two clients. */
async function churnNode(mix: Mix, memoryMb: number): Promise<LiveResult> {
  const memoryBytes = memoryMb * MIB;
  const server = await Server.start('orlop', { threads: THREADS, memoryMb });
  try {
    const share = (memoryBytes * ROUNDS) / THREADS;
    const expiries = new ExpiryTracker();
    const written = await Promise.all(
      Array.from({ length: THREADS }, (_, client) =>
        writeTo(server, mix, memoryBytes, client, share, expiries),
      ),
    );
    const client = connect(`ws://127.0.0.1:${server.port}`);
    const { segments, items } = await nodeStatsOf(server.port);
    const reachable = await reachableIn(client, expiries.soonest(systemClock.nowMs()));
    await client.close();
    const writtenBytes = sumOf(written);
    const about = { through: 'node', mix, memoryBytes, writtenBytes } as const;
    return resultOf(about, reachable, { segments, itemBytes: items.bytes });
  } finally {
    await server.stop();
  }
}

async function writeTo(
  server: Server,
  mix: Mix,
  memoryBytes: number,
  thread: number,
  bytes: number,
  expiries: ExpiryTracker,
): Promise<number> {
  const client = connect(`ws://127.0.0.1:${server.port}`);
  const writes = new MixedWrites(mix, hotKeysOf(mix, memoryBytes), thread, SEED);
  const blob = new Uint8Array(mix.valueBytesMax).fill(7);
  let written = 0;
  while (written < bytes) {
    const nowMs = systemClock.nowMs();
    const batch = Array.from({ length: BATCH }, () => {
      const { key, valueBytes, ttl } = writes.next();
      if (ttl !== undefined) expiries.record(key, nowMs + ttl, nowMs);
      written += valueBytes;
      return client.set(key, blob.subarray(0, valueBytes), { ttl });
    });
    await Promise.all(batch);
  }
  await client.close();
  return written;
}
