/**
 * Where the time of a GET and of a SET goes. Each line does a little more than another one, so the
 * difference is what that costs; `partsOf` says what it is. Few keys stay in the processor's cache,
 * so they show the work without the waits for memory.
 */

import { LEVEL_ALL, REQUEST_LEVEL_AT } from '../../../src/protocol/wire.js';
import { Arena } from '../../../src/store/arena.js';
import { BenchLane } from '../../core/lane.js';
import { type Draws, draw, fill } from '../../lib/draws.js';
import { type Encoder, encodePool, type Pool } from '../../lib/driver/pool.js';
import { orlopEncoder, writeGet, writeSet } from '../../lib/orlopRequests.js';
import { cpuRow, median, type Row, table } from '../../lib/report.js';
import type { Settings } from '../../lib/settings.js';
import { EVICTING_BYTES_PER_KEY, evictingTurns, nsOf, PER_FRAME } from './work.js';

const MIB = 1024 * 1024;
const BYTES_PER_KEY = 512;
const TURN_MS = 250;
const SEED = 53;
/** Added to the number of a key it gives one that is not there. */
const ABSENT = 1_000_000_000;
const FEW_KEYS = 256;
const FEED_BYTES = 8 * MIB;
/** Frames between two looks at the clock. */
const TURN_FRAMES = 256;
/** About the least arena whose segments are still worth taking: all of it stays near. */
const SMALL_ARENA = { memoryBytes: 3 * MIB, segmentBytes: 65_536, lanes: 1, maxValueBytes: 4096 };

/** One line of the table, and what it is compared with. */
interface Part {
  readonly name: string;
  readonly above: string | undefined;
  readonly adds: string;
  /** Does some of its requests; how many. */
  readonly turn: () => number;
}

const absent: Encoder = {
  ...orlopEncoder,
  writeGet: (bytes, at, key) => writeGet(bytes, at, key + ABSENT),
};

/** A level means nothing to the core, but a request with one is not plain. */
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

const few = ({ keys, sets }: Draws): Draws => ({ keys: keys.map((key) => key % FEW_KEYS), sets });

/** The lines of requests for `keys` keys, over one arena that has them all. */
function residentParts(keys: number): readonly Part[] {
  const memoryBytes = keys * BYTES_PER_KEY;
  const arena = Arena.create({ memoryBytes, lanes: 1, feedBytes: FEED_BYTES });
  const lane = new BenchLane(arena, 0);
  const stored = encodePool(fill(0, keys), PER_FRAME, orlopEncoder);
  do for (let unit = 0; unit < stored.starts.length - 1; unit++) lane.frame(unitOf(stored, unit));
  while (arena.stats().segmentsReclaimed === 0);
  const [reads, writes] = [draw(keys, 'uniform', 0, SEED), draw(keys, 'uniform', 1, SEED)];
  const part = (
    name: string,
    above: string | undefined,
    adds: string,
    draws: Draws,
    encoder: Encoder,
    fed = false,
  ): Part => {
    const pool = encodePool(draws, PER_FRAME, encoder);
    return { name, above, adds, turn: turnsOver(arena, lane, pool, fed) };
  };
  return [
    part(
      'GET, absent, few keys',
      undefined,
      'frame, hash, search, answer, epoch',
      few(reads),
      absent,
    ),
    part('GET, absent', 'GET, absent, few keys', 'waiting for the table', reads, absent),
    part('GET, few keys', undefined, 'one search less; comparing, copy', few(reads), orlopEncoder),
    part('GET', 'GET, few keys', 'waiting for table and item', reads, orlopEncoder),
    part('GET, not plain', 'GET', 'the general way', reads, general),
    part('SET, few keys', 'GET, few keys', 'allocation, swap', few(writes), orlopEncoder),
    part('SET', 'SET, few keys', 'waiting for table and item', writes, orlopEncoder),
    part('SET, not plain', 'SET', 'the general way', writes, general),
    part('SET, fed', 'SET', 'feed', writes, orlopEncoder, true),
  ];
}

/** The lines of SETs that evict, each over an arena of its own. */
function evictingParts(keys: number): readonly Part[] {
  const small = Arena.create(SMALL_ARENA);
  const large = Arena.create({ memoryBytes: keys * EVICTING_BYTES_PER_KEY, lanes: 1 });
  const [near, far] = ['SET, evicting, few keys', 'SET, evicting'];
  return [
    {
      name: near,
      above: 'SET, few keys',
      adds: 'insert, cleaner, ghost',
      turn: evictingTurns(small),
    },
    { name: far, above: near, adds: 'waiting for table and ghost', turn: evictingTurns(large) },
  ];
}

/** Measures the parts, prints the table and returns the rows. */
export function benchParts({ keys, rounds, say }: Settings): Row[] {
  const parts = [...residentParts(keys), ...evictingParts(keys)];
  const measured = new Map(parts.map(({ name }): [string, number[]] => [name, []]));
  for (let round = 0; round < rounds; round++) {
    for (const { name, turn } of parts) measured.get(name)?.push(nsOf(turn, TURN_MS));
  }
  const nsNamed = (name: string): number => median(measured.get(name) ?? []);
  say(tableOf(parts, nsNamed));
  return parts.map(({ name }) => {
    return cpuRow('orlop', `parts ${name}, frames of ${PER_FRAME}`, nsNamed(name));
  });
}

function unitOf({ bytes, starts }: Pool, unit: number): Uint8Array {
  return bytes.subarray(starts[unit] ?? 0, starts[unit + 1] ?? 0);
}

/** Turns of the frames of a pool, round and round; changes are published if they are `fed`. */
function turnsOver(arena: Arena, lane: BenchLane, pool: Pool, fed: boolean): () => number {
  const units = pool.starts.length - 1;
  const feed = arena.openFeed(0);
  let frames = 0;
  return () => {
    arena.publish(fed);
    for (const end = frames + TURN_FRAMES; frames < end; frames++) {
      lane.frame(unitOf(pool, frames % units));
      if (!fed || !feed.mark()) continue;
      while (feed.run(FEED_BYTES));
      feed.release();
    }
    return TURN_FRAMES * PER_FRAME;
  };
}

function tableOf(parts: readonly Part[], nsNamed: (name: string) => number): string {
  const lines = parts.map(({ name, above, adds }) => {
    const ns = nsNamed(name);
    const more = above === undefined ? ns : ns - nsNamed(above);
    return [name, ns.toFixed(0), more.toFixed(0), above ?? '–', adds];
  });
  return table(['CPU, ns', 'all', 'more', 'than', 'for'], lines);
}
