/** Reads the core's per-lane counters and gauges, and aggregates them over lanes and arenas. */
import { DATABASES } from '../base/databases.js';
import { sumOf } from '../base/sum.js';
import type { Core } from './core.js';

/** Commands that the core counts, named as in its counters. */
export const COMMANDS = [
  'get',
  'set',
  'delete',
  'touch',
  'incr',
  'merge',
  'scan',
  'clear',
  'ping',
] as const;

export type Command = (typeof COMMANDS)[number];

/** A number for each field of a table that names the core's counters or gauges. */
type Counts<Table> = { readonly [Field in keyof Table]: number };

/** Outcomes of one command. For `get`, `ok` counts hits. */
const OUTCOMES = {
  ok: 'OK',
  /** A precondition failed: the key was absent, present, or at a different version. */
  miss: 'MISS',
  error: 'ERROR',
};

/** Evicted items by cause. */
const EVICTIONS = {
  /** Chosen by the eviction policy. */
  policy: 'EVICTED_POLICY',
  /** Displaced from a full hash chain by another key. */
  chain: 'EVICTED_CHAIN',
  /** Dropped because their segment had to be freed and there was no space to relocate them. */
  forced: 'EVICTED_FORCED',
};

export type EvictionCounts = Counts<typeof EVICTIONS>;

/** Segment counts by use. */
const SEGMENTS = {
  total: 'SEGMENTS',
  free: 'SEGMENTS_FREE',
  small: 'SEGMENTS_SMALL',
  main: 'SEGMENTS_MAIN',
  overflow: 'SEGMENTS_OVERFLOW',
  pages: 'SEGMENTS_PAGES',
  /** Segments of stubs: items whose value is on disk only. */
  stubs: 'SEGMENTS_STUBS',
  /** Segments of the nodes of large collections. */
  nodes: 'SEGMENTS_NODES',
  /** Size of one segment. */
  bytes: 'SEGMENT_BYTES',
};

/** Disk tier statistics. */
export interface TierCounts {
  readonly items: number;
  /** Size of the items' records on disk. */
  readonly bytes: number;
  /** Evictions that left a stub, keeping the value readable on disk. */
  readonly demoted: number;
  /** Requests that needed a value from disk. */
  readonly requested: number;
  readonly held: number;
  /** Values loaded back into memory. */
  readonly promoted: number;
  /** Stubs dropped because there were too many or their record was no longer on disk. */
  readonly dropped: number;
}

/** Every byte of the store is in exactly one part. */
export type MemoryParts = {
  /** Headers, keys and small values, also of tombstones, and of expired items until swept. */
  readonly items: number;
  /** The pages of large values. */
  readonly large: number;
  /** The nodes of large collections. */
  readonly trees: number;
  /** The keys and disk locations of the items in the disk tier. */
  readonly stubs: number;
  readonly table: number;
  /** The eviction policy's ghost queue or frequency sketch. */
  readonly ghost: number;
  /** The headers of the arena and its segments, and room for more of the table. */
  readonly overhead: number;
  /** Replaced and removed items and nodes, until a write needs their memory. */
  readonly garbage: number;
  /** The unused ends of full segments. */
  readonly slack: number;
  readonly free: number;
};

/** The source of every figure of the store's memory. */
export interface MemoryUse {
  /** The limit, and the sum of `parts`. */
  readonly storeBytes: number;
  /** All parts except `garbage`, `slack` and `free`. */
  readonly usedBytes: number;
  /** The parts `items`, `large`, `trees` and `stubs`. */
  readonly dataBytes: number;
  readonly parts: MemoryParts;
  /** The smallest store that supports the same lanes and maximum value size. */
  readonly minStoreBytes: number;
}

export interface DatabaseStats {
  /** Includes expired and cleared keys until they are swept. */
  readonly keys: number;
  /** Those of `keys` that have a TTL. */
  readonly expiring: number;
  /** The memory that counts towards a quota. */
  readonly bytes: number;
  readonly evicted: number;
  /** Writes that its quota has refused. */
  readonly refused: number;
}

/** Cumulative counters since the arena was created, and current gauges. */
export interface ArenaStats {
  readonly commands: Readonly<Record<Command, Counts<typeof OUTCOMES>>>;
  readonly hits: number;
  readonly misses: number;
  readonly items: number;
  /** Tombstones, which are included in `items`. */
  readonly tombstones: number;
  /** Total size of item headers, keys and values. */
  readonly itemBytes: number;
  readonly itemsAdded: number;
  readonly itemsRemoved: number;
  readonly evicted: EvictionCounts;
  readonly expired: number;
  /** Operations rejected because other threads held the memory for too long. */
  readonly busy: number;
  readonly segmentsReclaimed: number;
  /** Live items copied by the cleaner. */
  readonly relocated: number;
  /** Trees built for large collections, and their nodes that the cleaner has copied. */
  readonly trees: { readonly built: number; readonly nodesMoved: number };
  /** Writes retried because the feed was full. */
  readonly feedDeferred: number;
  readonly segments: Counts<typeof SEGMENTS>;
  readonly memory: MemoryUse;
  readonly tier: TierCounts;
  /** By database. */
  readonly databases: readonly DatabaseStats[];
}

const WORD_BYTES = 8;

type Read = (name: string) => number;

function counterReader(core: Core, words: BigUint64Array, lanes: number): Read {
  return (name) => {
    const index = core.constant(`COUNTER_${name}`);
    let sum = 0n;
    for (let lane = 0; lane < lanes; lane++) {
      const block = (core.functions.countersAt(lane) >>> 0) / WORD_BYTES;
      sum += Atomics.load(words, block + index);
    }
    return Number(BigInt.asIntN(64, sum));
  };
}

function gaugeReader(core: Core, words: BigUint64Array): Read {
  const block = (core.functions.collectGauges() >>> 0) / WORD_BYTES;
  return (name) => Number(Atomics.load(words, block + core.constant(`GAUGE_${name}`)));
}

function readCounts<Table extends Record<string, string>>(table: Table, read: Read): Counts<Table> {
  const pairs = Object.entries(table).map(([field, name]) => [field, read(name)]);
  return Object.fromEntries(pairs);
}

function readCommands(counter: Read): ArenaStats['commands'] {
  const outcomesOf = (name: string) => readCounts(OUTCOMES, (it) => counter(`${name}_${it}`));
  const pairs = COMMANDS.map((command) => [command, outcomesOf(command.toUpperCase())]);
  return Object.fromEntries(pairs);
}

function readMemory(gauge: Read): MemoryUse {
  const sum = (parts: Record<string, number>): number =>
    Object.values(parts).reduce((total, bytes) => total + bytes);
  const data = {
    items: gauge('ITEM_BYTES'),
    large: gauge('PAGE_BYTES'),
    trees: gauge('NODE_BYTES'),
    stubs: gauge('STUB_BYTES'),
  };
  const index = { table: gauge('TABLE_BYTES'), ghost: gauge('GHOST_BYTES') };
  const unused = {
    garbage: gauge('DEAD_BYTES'),
    slack: gauge('SLACK_BYTES'),
    free: gauge('FREE_BYTES'),
  };
  const storeBytes = gauge('STORE_BYTES');
  const usedBytes = storeBytes - sum(unused);
  const dataBytes = sum(data);
  return {
    storeBytes,
    usedBytes,
    dataBytes,
    parts: { ...data, ...index, overhead: usedBytes - dataBytes - sum(index), ...unused },
    minStoreBytes: gauge('MIN_STORE_BYTES'),
  };
}

function readTier(counter: Read): TierCounts {
  const net = (name: string): number =>
    Math.max(0, counter(`${name}_ADDED`) - counter(`${name}_REMOVED`));
  return {
    items: net('STUBS'),
    bytes: net('STUB_BYTES'),
    demoted: counter('TIER_DEMOTED'),
    requested: counter('TIER_READS'),
    held: counter('TIER_BLOCKED'),
    promoted: counter('TIER_PROMOTED'),
    dropped: counter('TIER_DROPPED'),
  };
}

function readDatabases(core: Core, words: BigUint64Array, lanes: number): DatabaseStats[] {
  const view = new DataView(words.buffer);
  const { functions, constant } = core;
  const stride = constant('DATABASE_COUNTERS_BYTES');
  const offset = constant('L_DATABASES') - constant('L_COUNTERS');
  const blocks = Array.from({ length: lanes }, (_, n) => (functions.countersAt(n) >>> 0) + offset);
  const long = (at: number): number =>
    Number(BigInt.asIntN(64, Atomics.load(words, at / WORD_BYTES)));
  return Array.from({ length: DATABASES }, (_, database) => {
    const sum = (field: string, read: (at: number) => number): number => {
      const fieldAt = database * stride + constant(field);
      return sumOf(blocks, (block) => read(block + fieldAt));
    };
    const expiringAt = constant('L_EXPIRING_KEYS') - constant('L_DATABASES') + 4 * database;
    return {
      // A lane that only inserts or only removes wraps around, but the sum does not.
      keys: Math.max(0, sum('DATABASE_KEYS', (at) => view.getInt32(at, true)) | 0),
      expiring: Math.max(0, sumOf(blocks, (at) => view.getInt32(at + expiringAt, true)) | 0),
      bytes: Math.max(0, sum('DATABASE_BYTES', long)),
      evicted: sum('DATABASE_EVICTED', long),
      refused: sum('DATABASE_REFUSED', (at) => view.getUint32(at, true)),
    };
  });
}

/**
 * Sums the counters of all lanes and reads the gauges. Lanes keep running, so the result is not an
 * atomic snapshot.
 */
export function readStats(core: Core, words: BigUint64Array, lanes: number): ArenaStats {
  const counter = counterReader(core, words, lanes);
  const gauge = gaugeReader(core, words);
  const commands = readCommands(counter);
  const itemsAdded = counter('ITEMS_ADDED');
  const itemsRemoved = counter('ITEMS_REMOVED');
  return {
    commands,
    hits: commands.get.ok,
    misses: commands.get.miss,
    items: Math.max(0, itemsAdded - itemsRemoved),
    tombstones: Math.max(0, counter('TOMBSTONES_ADDED') - counter('TOMBSTONES_REMOVED')),
    itemBytes: Math.max(0, counter('BYTES_ADDED') - counter('BYTES_REMOVED')),
    itemsAdded,
    itemsRemoved,
    evicted: readCounts(EVICTIONS, counter),
    expired: counter('EXPIRED'),
    busy: counter('BUSY'),
    segmentsReclaimed: counter('SEGMENTS_RECLAIMED'),
    relocated: counter('RELOCATED'),
    trees: { built: counter('TREES_BUILT'), nodesMoved: counter('NODES_MOVED') },
    feedDeferred: counter('FEED_DEFERRED'),
    segments: readCounts(SEGMENTS, gauge),
    memory: readMemory(gauge),
    tier: readTier(counter),
    databases: readDatabases(core, words, lanes),
  };
}

/** Sums objects of the same shape field by field, recursively. */
function deepSum<T extends object>(all: readonly T[]): T {
  const [first] = all;
  const pairs = Object.entries(first ?? {}).map(([name, value]) => {
    const values = all.map((item) => (item as Record<string, unknown>)[name]);
    return [name, typeof value === 'number' ? sumOf(values, Number) : deepSum(values as object[])];
  });
  return Object.fromEntries(pairs) as T;
}

/**
 * Aggregates the statistics of several arenas. A CLEAR runs in every arena, so only the first
 * arena's count is used. The segment size is not summed.
 */
export function sumStats(all: readonly ArenaStats[]): ArenaStats {
  const [first] = all;
  if (first === undefined) throw new Error('a store needs at least one arena');
  if (all.length === 1) return first;
  const sum = deepSum<ArenaStats>(all);
  return {
    ...sum,
    databases: Object.values(sum.databases),
    commands: { ...sum.commands, clear: first.commands.clear },
    segments: { ...sum.segments, bytes: first.segments.bytes },
  };
}
