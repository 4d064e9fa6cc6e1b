/** Measures one data point: the misses of the store and the references for a trace and capacity. */
import type { Policy } from '../../src/config/config.js';
import { optimalMisses, pureLfuMisses, referenceMisses } from './reference/references.js';
import { replayOnStore } from './store/storeReplay.js';
import type { Stream } from './stream.js';

/** A result row, as printed by `--json`. */
export interface TraceRow {
  /** Printed only if several traces are replayed. */
  readonly trace?: string;
  readonly policy: Policy;
  readonly threads: number;
  readonly capacity: number;
  readonly requests: number;
  readonly misses: number;
  readonly referenceMisses: number;
}

export interface Plan {
  readonly policies: readonly Policy[];
  readonly threads: readonly number[];
  /** The hits in the small queue that `s3fifo` requires for promotion. */
  readonly promotion: number;
}

/** Miss counts of simulations that are shown for comparison only. */
export interface Baselines {
  readonly opt: number;
  /** LFU without aging. */
  readonly pureLfu: number;
  readonly lru: number;
  /** S3-FIFO with promotion after two hits, as in libCacheSim. */
  readonly s3fifoAtTwo: number;
}

export interface Point {
  readonly stream: Stream;
  readonly capacity: number;
  readonly baselines: Baselines;
  readonly rows: readonly TraceRow[];
  /** Evictions not made by the policy. With ample memory there should be none. */
  readonly otherEvictions: number;
}

const LIBCACHESIM_PROMOTION = 2;

function baselinesOf(stream: Stream, capacity: number): Baselines {
  return {
    opt: optimalMisses(stream, capacity),
    pureLfu: pureLfuMisses(stream, capacity),
    lru: referenceMisses('lru', stream, capacity),
    s3fifoAtTwo: referenceMisses('s3fifo', stream, capacity, LIBCACHESIM_PROMOTION),
  };
}

/** Replays a trace for each policy and thread count, calling `onReplay` after each. */
export async function measurePoint(
  stream: Stream,
  capacity: number,
  plan: Plan,
  onReplay: (row: TraceRow, seconds: number) => void,
): Promise<Point> {
  const rows: TraceRow[] = [];
  let otherEvictions = 0;
  for (const policy of plan.policies) {
    const reference = referenceMisses(policy, stream, capacity, plan.promotion);
    for (const threads of plan.threads) {
      const replay = await replayOnStore(stream, {
        policy,
        capacity,
        threads,
        promotion: plan.promotion,
      });
      const { requests, misses, evicted, seconds } = replay;
      const row = { policy, threads, capacity, requests, misses, referenceMisses: reference };
      rows.push({ trace: stream.name, ...row });
      otherEvictions += evicted.chain + evicted.forced;
      onReplay(row, seconds);
    }
  }
  return { stream, capacity, baselines: baselinesOf(stream, capacity), rows, otherEvictions };
}
