/**
 * Breaks down the cost of GET and SET. Each row does slightly more than another row, so the
 * difference is the cost of that step. "Few keys" fit in the CPU cache and show the work without
 * memory stalls.
 */

import { LEVEL_ALL, REQUEST_LEVEL_AT } from '../../../src/protocol/wire.js';
import { Arena } from '../../../src/store/arena.js';
import { BenchLane } from '../../core/lane.js';
import { type Encoder, encodePool, type Pool } from '../../lib/driver/pool.js';
import { orlopEncoder, writeGet, writeSet } from '../../lib/orlopRequests.js';
import { cpuRow, median, type Row, table } from '../../lib/report.js';
import {
  generateRequests,
  type RequestSequence,
  sequentialWrites,
} from '../../lib/requestSequence.js';
import type { Settings } from '../../lib/settings.js';
import { cpuNsPerOp, EVICTING_BYTES_PER_KEY, PER_FRAME, prepareEvicting } from './work.js';

const MIB = 1024 * 1024;
const BYTES_PER_KEY = 512;
const RUN_MS = 250;
const SEED = 53;
/** Added to a key number to get a key that is not stored. */
const ABSENT = 1_000_000_000;
const FEW_KEYS = 256;
const FEED_BYTES = 8 * MIB;
/** Frames between clock reads. */
const FRAMES_PER_TICK = 256;
/** About the smallest arena with useful segments; it fits in the CPU cache. */
const SMALL_ARENA = { memoryBytes: 3 * MIB, segmentBytes: 65_536, lanes: 1, maxValueBytes: 4096 };

/** One row of the table, the row it is compared with, and the work it adds. */
interface Part {
  readonly name: string;
  readonly baseline: string | undefined;
  readonly adds: string;
  /** Runs some requests and returns their count. */
  readonly tick: () => number;
}

const absent: Encoder = {
  ...orlopEncoder,
  writeGet: (bytes, at, key) => writeGet(bytes, at, key + ABSENT),
};

/** The core ignores the consistency level, but setting one bypasses the fast path. */
const withLevel =
  (write: Encoder['writeGet']): Encoder['writeGet'] =>
  (bytes, at, key) => {
    write(bytes, at, key);
    bytes[at + REQUEST_LEVEL_AT] = LEVEL_ALL;
  };

const general: Encoder = {
  ...orlopEncoder,
  writeGet: withLevel(writeGet),
  writeSet: withLevel(writeSet),
};

const few = ({ keys, sets }: RequestSequence): RequestSequence => ({
  keys: keys.map((key) => key % FEW_KEYS),
  sets,
});

/** The rows that run on an arena holding all `keys` keys. */
function residentParts(keys: number): readonly Part[] {
  const memoryBytes = keys * BYTES_PER_KEY;
  const arena = Arena.create({ memoryBytes, lanes: 1, feedBytes: FEED_BYTES });
  const lane = new BenchLane(arena, 0);
  const stored = encodePool(sequentialWrites(0, keys), PER_FRAME, orlopEncoder);
  do for (let unit = 0; unit < stored.starts.length - 1; unit++) lane.frame(unitOf(stored, unit));
  while (arena.stats().segmentsReclaimed === 0);
  const [reads, writes] = [
    generateRequests(keys, 'uniform', 0, SEED),
    generateRequests(keys, 'uniform', 1, SEED),
  ];
  const part = (
    name: string,
    baseline: string | undefined,
    adds: string,
    sequence: RequestSequence,
    encoder: Encoder,
    withFeed = false,
  ): Part => {
    const pool = encodePool(sequence, PER_FRAME, encoder);
    return { name, baseline, adds, tick: tickerFor(arena, lane, pool, withFeed) };
  };
  return [
    part(
      'GET, miss, few keys',
      undefined,
      'frame, hash, lookup, response, epoch',
      few(reads),
      absent,
    ),
    part('GET, miss', 'GET, miss, few keys', 'table cache misses', reads, absent),
    part(
      'GET, few keys',
      undefined,
      'one less lookup; key compare, copy',
      few(reads),
      orlopEncoder,
    ),
    part('GET', 'GET, few keys', 'table and item cache misses', reads, orlopEncoder),
    part('GET, general path', 'GET', 'no fast path', reads, general),
    part('SET, few keys', 'GET, few keys', 'allocation, entry swap', few(writes), orlopEncoder),
    part('SET', 'SET, few keys', 'table and item cache misses', writes, orlopEncoder),
    part('SET, general path', 'SET', 'no fast path', writes, general),
    part('SET, with change feed', 'SET', 'feed', writes, orlopEncoder, true),
  ];
}

/** The rows for evicting SETs, each on its own arena. */
function evictingParts(keys: number): readonly Part[] {
  const small = Arena.create(SMALL_ARENA);
  const large = Arena.create({ memoryBytes: keys * EVICTING_BYTES_PER_KEY, lanes: 1 });
  const [near, far] = ['SET, evicting, few keys', 'SET, evicting'];
  return [
    {
      name: near,
      baseline: 'SET, few keys',
      adds: 'insert, cleaner, ghost',
      tick: prepareEvicting(small),
    },
    {
      name: far,
      baseline: near,
      adds: 'table and ghost cache misses',
      tick: prepareEvicting(large),
    },
  ];
}

/** Measures all rows, prints the table and returns them. */
export function benchParts({ keys, rounds, print }: Settings): Row[] {
  const parts = [...residentParts(keys), ...evictingParts(keys)];
  const measured = new Map(parts.map(({ name }): [string, number[]] => [name, []]));
  for (let round = 0; round < rounds; round++) {
    for (const { name, tick } of parts) measured.get(name)?.push(cpuNsPerOp(tick, RUN_MS));
  }
  const nsNamed = (name: string): number => median(measured.get(name) ?? []);
  print(tableOf(parts, nsNamed));
  return parts.map(({ name }) => {
    return cpuRow('orlop', `parts ${name}, frames of ${PER_FRAME}`, nsNamed(name));
  });
}

function unitOf({ bytes, starts }: Pool, unit: number): Uint8Array {
  return bytes.subarray(starts[unit] ?? 0, starts[unit + 1] ?? 0);
}

/** Returns a tick function that loops over a pool, publishing to the feed if `withFeed`. */
function tickerFor(arena: Arena, lane: BenchLane, pool: Pool, withFeed: boolean): () => number {
  const units = pool.starts.length - 1;
  const feed = arena.openFeed(0);
  let frames = 0;
  return () => {
    arena.publish(withFeed);
    for (const end = frames + FRAMES_PER_TICK; frames < end; frames++) {
      lane.frame(unitOf(pool, frames % units));
      if (!withFeed || !feed.mark()) continue;
      while (feed.nextSpan(FEED_BYTES));
      feed.release();
    }
    return FRAMES_PER_TICK * PER_FRAME;
  };
}

function tableOf(parts: readonly Part[], nsNamed: (name: string) => number): string {
  const lines = parts.map(({ name, baseline, adds }) => {
    const ns = nsNamed(name);
    const more = baseline === undefined ? ns : ns - nsNamed(baseline);
    return [name, ns.toFixed(0), more.toFixed(0), baseline ?? '–', adds];
  });
  return table(['request', 'CPU, ns', 'extra, ns', 'relative to', 'cause'], lines);
}
