/**
 * A worker of the utilization benchmark. It writes a fixed volume to the shared cache, optionally
 * reading small values between writes.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { attachCache, type CacheHandle } from '../../src/embedded/index.js';
import { type Mix, MixedWrites } from './mixedWrites.js';
import { SmallReads } from './smallReads.js';

export interface ChurnData {
  readonly handle: CacheHandle;
  readonly mix: Mix;
  readonly hotKeys: number;
  readonly thread: number;
  readonly seed: number;
  /** The total value bytes to write. */
  readonly bytes: number;
  /** The number of small keys to read between writes, or 0 for none. */
  readonly smallKeys: number;
  /** If positive, runs this many read batches and no writes. */
  readonly readOnlyBatches: number;
}

export interface ChurnResult {
  readonly writtenBytes: number;
  readonly reads: number;
  readonly hits: number;
  /** Read batch latencies, as a compressed base64 HDR histogram. */
  readonly latencies: string;
}

const data = workerData as ChurnData;
const cache = attachCache(data.handle);
const reads = new SmallReads(cache, data.smallKeys, data.seed + data.thread);

/** Returns the bytes written. */
function churn(): number {
  const { mix, hotKeys, thread, seed, bytes, smallKeys } = data;
  const writes = new MixedWrites(mix, hotKeys, thread, seed);
  const blob = new Uint8Array(mix.valueBytesMax).fill(7);
  let written = 0;
  while (written < bytes) {
    const { key, valueBytes, ttl } = writes.next();
    cache.set(key, blob.subarray(0, valueBytes), { ttl });
    written += valueBytes;
    if (smallKeys > 0) reads.batch();
  }
  return written;
}

for (let n = 0; n < data.readOnlyBatches; n++) reads.batch();
const done: ChurnResult = {
  writtenBytes: data.readOnlyBatches > 0 ? 0 : churn(),
  reads: reads.reads,
  hits: reads.hits,
  latencies: encodeIntoCompressedBase64(reads.latencies),
};
cache.close();
parentPort?.postMessage(done);
