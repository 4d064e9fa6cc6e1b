/**
 * Server CPU time for reading and writing one element of a collection, by its size, and the memory
 * that an element of a large one takes.
 */
import { Redis } from 'ioredis';
import { seededRandom } from '../../src/base/random.js';
import { type Binary, findPeers, ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { cpuSecondsOfAll, MIN_WARM_UP_MS } from '../lib/cpuComparison.js';
import { cpuRow, median, type Row, table, usText } from '../lib/report.js';
import { type RespServer, startRespServer } from '../lib/respServer.js';
import { isSelected, type Settings } from '../lib/settings.js';

const SIZES = [10, 100, 1000, 10_000, 100_000];
const ELEMENT_BYTES = 32;
/** Commands in flight, so that the cost of the network does not hide that of small collections. */
const DEPTH = 16;
const FILL_BATCH = 10_000;
/** A prime, so that consecutive commands spread over all positions. */
const STRIDE = 7919;
const KEY = 'collection';
const MEMORY_SIZE = 100_000;
/** Enough for dead space to reach its steady level. */
const REWRITES = 3 * MEMORY_SIZE;

type Words = readonly (string | number)[];

interface Operation {
  readonly name: string;
  /** The command without its key, for the element at `at`. `turn` counts the commands. */
  readonly command: (at: number, turn: number) => Words;
  readonly isExpected: (reply: unknown) => boolean;
}

interface CollectionType {
  readonly name: string;
  readonly add: string;
  readonly element: (at: number) => Words;
  /** A read and some writes. A write changes the collection, but keeps its size. */
  readonly operations: readonly Operation[];
  /** The commands that replace an element, if the first write does not. */
  readonly rewrite?: (at: number) => Words[];
}

const text = (n: number): string => String(n).padStart(ELEMENT_BYTES, '0');
const isText = (reply: unknown): boolean => typeof reply === 'string';
const isOne = (reply: unknown): boolean => reply === 1;

function operation(
  name: string,
  args: Operation['command'],
  isExpected: Operation['isExpected'] = isText,
): Operation {
  return { name, command: (at, turn) => [name, ...args(at, turn)], isExpected };
}

/** Two commands in turn, of which the second restores the size. */
function pair(name: string, first: Words, second: Words): Operation {
  return {
    name,
    command: (_, turn) => (turn % 2 === 0 ? first : second),
    isExpected: (reply) => reply !== null && reply !== 0 && reply !== -1,
  };
}

const NEW = 'x'.repeat(ELEMENT_BYTES);

const TYPES: readonly CollectionType[] = [
  {
    name: 'hash',
    add: 'HSET',
    element: (at) => [`f${at}`, text(at)],
    operations: [
      operation('HGET', (at) => [`f${at}`]),
      operation(
        'HSET',
        (at, turn) => [`f${at}`, text(turn)],
        (reply) => reply === 0,
      ),
    ],
  },
  {
    name: 'list',
    add: 'RPUSH',
    element: (at) => [text(at)],
    operations: [
      operation('LINDEX', (at) => [at]),
      operation('LSET', (at, turn) => [at, text(turn)]),
      pair('LPUSH, RPOP', ['LPUSH', NEW], ['RPOP']),
      pair('LPUSH, LTRIM', ['LPUSH', NEW], ['LTRIM', 0, -2]),
      pair('LINSERT, LREM', ['LINSERT', 'AFTER', text(5), NEW], ['LREM', 1, NEW]),
    ],
  },
  {
    name: 'set',
    add: 'SADD',
    rewrite: (at) => ['SREM', 'SADD'].map((name) => [name, text(at)]),
    element: (at) => [text(at)],
    operations: [
      operation('SISMEMBER', (at) => [text(at)], isOne),
      pair('SADD, SREM', ['SADD', NEW], ['SREM', NEW]),
    ],
  },
  {
    name: 'sorted set',
    add: 'ZADD',
    element: (at) => [at, text(at)],
    operations: [
      operation('ZSCORE', (at) => [text(at)]),
      operation('ZINCRBY', (at, turn) => [1 + (turn % 7), text(at)]),
      pair('ZADD, ZPOPMIN', ['ZADD', -1, NEW], ['ZPOPMIN']),
    ],
  },
  {
    name: 'sorted set with equal scores',
    add: 'ZADD',
    element: (at) => [0, text(at)],
    operations: [
      { ...operation('ZRANK', (at) => [text(at)], Number.isInteger), name: 'tied ZRANK' },
      { ...operation('ZINCRBY', (at) => [1, text(at)]), name: 'tied ZINCRBY' },
    ],
  },
];

interface Target extends RespServer {
  readonly client: Redis;
}

async function start(binary: Binary, settings: Settings, defer: Defer): Promise<Target> {
  const started = await startRespServer(
    binary,
    { ...settings, flags: ['--max-value', '8mb'] },
    defer,
  );
  const client = new Redis(started.port, '127.0.0.1', { protocol: 2 });
  defer(() => client.disconnect());
  return { ...started, client };
}

async function fill({ client }: Target, type: CollectionType, size: number): Promise<void> {
  await client.del(KEY);
  for (let from = 0; from < size; from += FILL_BATCH) {
    const length = Math.min(FILL_BATCH, size - from);
    const elements = Array.from({ length }, (_, n) => type.element(from + n));
    await client.call(type.add, [KEY, ...elements.flat()]);
  }
}

/** Returns the microseconds of CPU time per command. */
async function measure(target: Target, op: Operation, size: number, ms: number): Promise<number> {
  const startSeconds = cpuSecondsOfAll([target.server.pid]);
  const endMs = performance.now() + ms;
  let turn = 0;
  do {
    const batch = target.client.pipeline();
    for (const end = turn + DEPTH; turn < end; turn++) {
      const [name, ...args] = op.command((turn * STRIDE) % size, turn);
      batch.call(String(name), KEY, ...args);
    }
    for (const [error, reply] of (await batch.exec()) ?? []) {
      if (error !== null || !op.isExpected(reply)) {
        throw new Error(`${target.binary.name} replied to ${op.name} with ${error ?? reply}`);
      }
    }
  } while (performance.now() < endMs);
  return ((cpuSecondsOfAll([target.server.pid]) - startSeconds) * 1e6) / turn;
}

/** The median for each target. The targets alternate, after a warm-up for V8 and one round more. */
async function compare(
  targets: readonly Target[],
  op: Operation,
  size: number,
  { rounds, measuredMs }: Settings,
): Promise<number[]> {
  const results = targets.map((target) => ({ target, samples: [] as number[] }));
  await measure(targets[0] as Target, op, size, MIN_WARM_UP_MS);
  for (let round = 0; round <= rounds; round++) {
    for (const { target, samples } of results) {
      // There are 70 scenarios, so each gets a tenth of the time.
      samples.push(await measure(target, op, size, measuredMs / 10));
    }
  }
  return results.map(({ samples }) => median(samples.slice(1)));
}

const nameOf = (op: Operation, size: number): string => `${op.name} of ${size}`;

/** In Orlop this includes replaced items, which it reclaims only when it needs their memory. */
async function usedBytes({ client }: Target): Promise<number> {
  const info = await client.info('memory');
  const garbageBytes = Number(/orlop_memory_garbage:(\d+)/.exec(info)?.[1] ?? 0);
  return Number(/used_memory:(\d+)/.exec(info)?.[1]) + garbageBytes;
}

/** The memory that other keys cannot get. In Orlop: the tree's whole segments, dead or alive. */
async function heldBytes(target: Target, emptyBytes: number): Promise<number> {
  if (target.binary !== ORLOP) return (await usedBytes(target)) - emptyBytes;
  const reply = await fetch(`http://127.0.0.1:${target.server.port}/v1/stats`);
  const { segments } = (await reply.json()) as { segments: { nodes: number; bytes: number } };
  return segments.nodes * segments.bytes;
}

/** Replaces elements at random positions. */
async function rewrite({ client }: Target, type: CollectionType): Promise<void> {
  const random = seededRandom(1);
  const write = type.operations[1] as Operation;
  for (let turn = 0; turn < REWRITES; ) {
    const batch = client.pipeline();
    for (const end = turn + FILL_BATCH; turn < end; turn++) {
      const at = random.below(MEMORY_SIZE);
      for (const [name, ...args] of type.rewrite?.(at) ?? [write.command(at, turn)])
        batch.call(String(name), KEY, ...args);
    }
    for (const [error] of (await batch.exec()) ?? []) if (error !== null) throw error;
  }
}

const MEMORY_ROWS = ['filled', 'after writes', 'after writes, with reclaimable memory'];

/** The bytes per element for each of `MEMORY_ROWS`, on a new server. */
async function measureMemory(
  binary: Binary,
  type: CollectionType,
  settings: Settings,
  defer: Defer,
): Promise<number[]> {
  const target = await start(binary, settings, defer);
  const emptyBytes = await usedBytes(target);
  await fill(target, type, MEMORY_SIZE);
  // Orlop builds its tree at the first command on an element.
  await measure(target, type.operations[0] as Operation, MEMORY_SIZE, 0);
  const filledBytes = (await usedBytes(target)) - emptyBytes;
  await rewrite(target, type);
  const allBytes = (await usedBytes(target)) - emptyBytes;
  const bytes = [filledBytes, await heldBytes(target, emptyBytes), allBytes];
  return bytes.map((total) => total / MEMORY_SIZE);
}

async function compareMemory(binaries: readonly Binary[], settings: Settings): Promise<void> {
  const lines: string[][] = [];
  for (const type of TYPES.filter(({ name }) => isSelected(settings, `memory of a ${name}`))) {
    const results: number[][] = [];
    for (const binary of binaries)
      results.push(await withCleanup((defer) => measureMemory(binary, type, settings, defer)));
    for (const [n, moment] of MEMORY_ROWS.entries()) {
      const bytes = results.map((result) => result[n] as number);
      const [ours = 0, theirs = Number.NaN] = bytes;
      const cells = bytes.map((each) => each.toFixed(0));
      lines.push([`${type.name}, ${moment}`, ...cells, (ours / theirs).toFixed(2)]);
    }
  }
  const head = [`bytes per element of ${MEMORY_SIZE}`, ...binaries.map(({ name }) => name)];
  if (lines.length > 0) settings.print(table([...head, 'ratio'], lines));
}

export async function benchCollections(settings: Settings): Promise<Row[]> {
  const binaries = [ORLOP, ...(await findPeers(settings, settings.print, ['redis']))];
  const targets: Target[] = [];
  const rows: Row[] = [];
  const lines: string[][] = [];
  await withCleanup(async (defer) => {
    for (const binary of binaries) targets.push(await start(binary, settings, defer));
    for (const type of TYPES) {
      for (const size of SIZES) {
        const operations = type.operations.filter((op) => isSelected(settings, nameOf(op, size)));
        for (const op of operations) {
          for (const target of targets) await fill(target, type, size);
          const micros = await compare(targets, op, size, settings);
          const [ours = 0, theirs = Number.NaN] = micros;
          lines.push([nameOf(op, size), ...micros.map(usText), (ours / theirs).toFixed(2)]);
          for (const [n, { binary }] of targets.entries()) {
            const row = cpuRow(
              binary.id,
              `collections ${nameOf(op, size)}`,
              (micros[n] as number) * 1000,
            );
            rows.push({ ...row, server: binary.name });
          }
        }
      }
    }
  });
  const names = targets.map(({ binary }) => binary.name);
  settings.print(table(['server CPU µs per command', ...names, 'ratio'], lines));
  await compareMemory(binaries, settings);
  return rows;
}
