/**
 * Where the time of a GET and of a SET goes. Each line does a little more than another one, so the
 * difference is what that costs; `partsOf` says what it is. Few keys stay in the processor's cache,
 * so they show the work without the waits for memory.
 */
import { Arena } from '../../src/arena/arena.js';
import { LEVEL_ALL, REQUEST_LEVEL_AT } from '../../src/protocol/wire.js';
import { type Draws, draw, fill } from '../draws.js';
import { type Encoder, encodePool, type Pool } from '../driver/pool.js';
import { BenchLane } from '../lane.js';
import { orlopEncoder, writeGet, writeSet } from '../orlopRequests.js';
import { cpuRow, median, type Row, table } from '../report.js';
import type { Settings } from '../settings.js';

const MIB = 1024 * 1024;
const BYTES_PER_KEY = 512;
const PER_FRAME = 64;
const TURN_MS = 250;
const SEED = 53;
/** Added to the number of a key it gives one that is not there. */
const ABSENT = 1_000_000_000;
const FEW_KEYS = 256;
const FEED_BYTES = 8 * MIB;

/** One line of the table, and what it is compared with. */
interface Part {
  readonly name: string;
  readonly above: string | undefined;
  readonly adds: string;
  readonly pool: Pool;
  readonly fed: boolean;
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

function partsOf(reads: Draws, writes: Draws): readonly Part[] {
  const part = (
    name: string,
    above: string | undefined,
    adds: string,
    draws: Draws,
    encoder: Encoder,
    fed = false,
  ): Part => ({ name, above, adds, pool: encodePool(draws, PER_FRAME, encoder), fed });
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

/** Measures the parts, prints the table and returns the rows. */
export function benchParts({ keys, rounds, say }: Settings): Row[] {
  const memoryBytes = keys * BYTES_PER_KEY;
  const arena = Arena.create({ memoryBytes, lanes: 1, feedBytes: FEED_BYTES });
  const lane = new BenchLane(arena, 0);
  const stored = encodePool(fill(0, keys), PER_FRAME, orlopEncoder);
  do for (let unit = 0; unit < stored.starts.length - 1; unit++) lane.frame(unitOf(stored, unit));
  while (arena.stats().segmentsReclaimed === 0);
  const parts = partsOf(draw(keys, 'uniform', 0, SEED), draw(keys, 'uniform', 1, SEED));
  const measured = new Map(parts.map(({ name }): [string, number[]] => [name, []]));
  for (let round = 0; round < rounds; round++) {
    for (const part of parts) measured.get(part.name)?.push(nsOf(arena, lane, part));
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

/** Nanoseconds of processor time for an operation. */
function nsOf(arena: Arena, lane: BenchLane, { pool, fed }: Part): number {
  const units = pool.starts.length - 1;
  const feed = arena.openFeed(0);
  arena.publish(fed);
  const before = process.cpuUsage();
  const endMs = performance.now() + TURN_MS;
  let frames = 0;
  for (; frames % 256 !== 0 || performance.now() < endMs; frames++) {
    lane.frame(unitOf(pool, frames % units));
    if (fed && feed.mark()) {
      while (feed.run(FEED_BYTES));
      feed.release();
    }
  }
  const { user, system } = process.cpuUsage(before);
  arena.publish(false);
  return ((user + system) * 1000) / (frames * PER_FRAME);
}

function tableOf(parts: readonly Part[], nsNamed: (name: string) => number): string {
  const lines = parts.map(({ name, above, adds }) => {
    const ns = nsNamed(name);
    const more = above === undefined ? ns : ns - nsNamed(above);
    return [name, ns.toFixed(0), more.toFixed(0), above ?? '–', adds];
  });
  return table(['CPU, ns', 'all', 'more', 'than', 'for'], lines);
}
