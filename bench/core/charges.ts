/**
 * Calibrates the work that Redis commands are charged. Every row's example, and costlier arguments,
 * run in the core on large values of several shapes: as they were written, as trees, and as trees
 * in a transaction, whose commit repeats the edits.
 */
import { MIB } from '../../src/base/sizes.js';
import { DEFAULT_WORK_LIMITS } from '../../src/base/workBudget.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { writeCommand } from '../../src/protocol/resp/command.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { Engine } from '../../src/redis/engine/engine.js';
import { CORE_UNITS, MODE, OUTCOME, W } from '../../src/redis/engine/workspace.js';
import { ExclusiveSection } from '../../src/store/exclusiveSection.js';
import { Store } from '../../src/store/store.js';
import { type Row, table } from '../lib/report.js';
import { isSelected, type Settings } from '../lib/settings.js';

/** The number of elements, and their size. They differ only at their ends. */
const SHAPES = [
  [50_000, 6],
  [2000, 1000],
  [20, 100_000],
] as const;
const FORMS = ['packed', 'tree', 'transaction'] as const;
type Form = (typeof FORMS)[number];
const REPEATS = 3;
/** The time of a shorter command is mostly that of cache misses after its data was replaced. */
const MIN_MICROS = 100;

/** `E` is an element, `MANY` a tenth of all, and `SCORED` those with a number before each. */
const COSTLY = [
  ...['HSET hash SCORED', 'HMGET hash MANY', 'HDEL hash MANY', 'HRANDFIELD hash -100 WITHVALUES'],
  ...[
    'RPUSH list MANY',
    'LPOP list 9000',
    'LREM list 0 E',
    'LINSERT list AFTER E E',
    'LPOS list E',
  ],
  ...['SADD other MANY', 'SREM set MANY', 'SMISMEMBER set MANY', 'SPOP set 9000'],
  ...['SRANDMEMBER set 9000', 'ZADD zset SCORED', 'ZADD names GT SCORED', 'ZREM names MANY'],
  ...['ZMSCORE zset MANY', 'ZPOPMIN zset 9000', 'ZRANK names E', 'ZRANGEBYLEX names - +'],
  ...['ZREMRANGEBYRANK names 1 -2', 'ZREMRANGEBYRANK zset 1 -2', 'ZUNION 1 names WITHSCORES'],
  ...['ZRANGESTORE other zset 0 -1', 'ZSCAN zset 0 COUNT 99999', 'DEL zset', 'EXPIRE zset 99'],
  ...['LTRIM list 0 999', 'LPOS list none RANK -1', 'SRANDMEMBER set -100', 'SET zset 1'],
  ...['RENAME zset other', 'PFADD other MANY', 'MGET MANY', 'MSET SCORED', 'DEL MANY'],
  ...['*y', `*${'x'.repeat(60)}y`, '*[a-c][x-z]y'].map((it) => `SSCAN set 0 COUNT 999 MATCH ${it}`),
];

const READS = ['HEXISTS', 'LINDEX', 'SISMEMBER', 'ZSCORE'];
const HOST = { limits: undefined, isLocal: () => true, valueOnDisk: () => undefined };

interface Cost {
  readonly micros: number;
  readonly units: number;
}

function run(engine: Engine, words: readonly string[], isAlone = true): Cost {
  const command = new FrameWriter();
  writeCommand(
    command,
    words.map((word) => Buffer.from(word)),
  );
  const mode = MODE.WRITES | (isAlone ? MODE.ALONE : 0);
  for (;;) {
    const startMs = performance.now();
    engine.begin(HOST, MODE.EXCLUSIVE, Date.now());
    let outcome = engine.run(command.bytes, 0, command.at, mode, 2 ** 30);
    const units = engine.current.word(W.WORK) / CORE_UNITS;
    if (outcome === OUTCOME.DONE) outcome = engine.commit(false);
    const micros = 1000 * (performance.now() - startMs);
    engine.end();
    if (outcome === OUTCOME.DONE || outcome === OUTCOME.FAILED) return { micros, units };
    if (outcome !== OUTCOME.CLEANED && outcome !== OUTCOME.BUILDING)
      throw new Error(`${words[0]} has the outcome ${outcome}`);
  }
}

/** By the name of a key in the examples, the command that creates it, without the key. */
function fixturesOf(elements: readonly string[]): Record<string, string[]> {
  return {
    string: ['SET', elements.join('')],
    hash: ['HSET', ...elements.flatMap((element) => [element, '1'])],
    list: ['RPUSH', ...elements],
    set: ['SADD', ...elements],
    zset: ['ZADD', ...elements.flatMap((element, n) => [`${n / 7}`, element])],
    names: ['ZADD', ...elements.flatMap((element) => ['0', element])],
    visitors: ['PFADD', ...elements],
  };
}

/** The fastest of several runs, each on new copies of `keys`. */
function measure(engine: Engine, words: string[], keys: string[], form: Form): Cost {
  const costs = Array.from({ length: REPEATS }, () => {
    run(engine, ['DEL', 'other']);
    for (const key of keys) {
      run(engine, ['COPY', `original ${key.replace('2', '')}`, key, 'REPLACE']);
      if (form !== 'packed') for (const read of READS) run(engine, [read, key, '0']);
    }
    return run(engine, words, form !== 'transaction');
  });
  return costs.reduce((best, cost) => (cost.micros < best.micros ? cost : best));
}

export function benchCharges(settings: Settings): Row[] {
  const store = Store.create({ memoryBytes: 128 * MIB, lanes: 1 });
  const lane = store.openLane(0);
  const engine = Engine.of(lane, store.geometry, DEFAULT_WORK_LIMITS);
  new ExclusiveSection(lane).enter();
  const examples = KEYSPACE_COMMANDS.map(({ example }) => example.replace(/;.*/, ''));
  const worst = new Map<string, Cost & { readonly data: string }>();
  const ratioOf = (cost?: Cost): number => (cost === undefined ? 0 : cost.micros / cost.units);
  for (const [length, bytes] of SHAPES) {
    const elements = Array.from({ length }, (_, n) => `${n}`.padStart(bytes, 'x'));
    const fixtures = fixturesOf(elements);
    for (const [key, [name = '', ...rest]] of Object.entries(fixtures)) {
      run(engine, ['DEL', `original ${key}`]);
      run(engine, [name, `original ${key}`, ...rest]);
    }
    const MANY = elements.filter((_, n) => n % 10 === 0);
    const SCORED = MANY.flatMap((element, n) => [`${n}.5`, element]);
    const operands: Record<string, string[]> = { E: [elements[length / 2] ?? ''], MANY, SCORED };
    for (const line of [...examples, ...COSTLY].filter((it) => isSelected(settings, it))) {
      const words = line.split(' ').flatMap((word) => operands[word] ?? word);
      const keys = line.split(' ').filter((word) => word.replace('2', '') in fixtures);
      for (const form of FORMS) {
        const cost = measure(engine, words, keys, form);
        if (cost.micros >= MIN_MICROS && ratioOf(cost) > ratioOf(worst.get(line)))
          worst.set(line, { ...cost, data: `${length} of ${bytes} B, ${form}` });
      }
    }
  }
  const lines = [...worst]
    .sort(([, a], [, b]) => ratioOf(b) - ratioOf(a))
    .map(([line, it]) => [
      line.slice(0, 40),
      it.data,
      it.micros.toFixed(0),
      ratioOf(it).toFixed(2),
    ]);
  settings.print(table(['command', 'worst data', 'µs', 'µs per unit'], lines));
  return [];
}
