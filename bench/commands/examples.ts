/**
 * The language of the command table's examples, and the data that they run on.
 *
 * An example is a cycle: commands separated by `; ` that together leave the data at a constant
 * size, such as `RPUSH list value; LPOP list`. Each key is named after one of `FIXTURES`.
 */
import type { Random } from '../../src/base/random.js';

export type Words = readonly string[];
export type Cycle = readonly Words[];

export const VALUE = 'x'.repeat(100);
/** Enough for a tree of several levels. */
const LARGE_ELEMENTS = 10_000;
export const HUNDRED_STRINGS = range(0, 100, (n) => [`key${n}`]);
export const TEN_STRINGS = HUNDRED_STRINGS.slice(0, 10);

function range(from: number, count: number, wordsOf: (n: number) => Words): string[] {
  return Array.from({ length: count }, (_, n) => wordsOf(from + n)).flat();
}

const member = (n: number): Words => [`m${n}`];
const scoredMember = (n: number): Words => [`${n}`, `m${n}`];

/** By key name, the command that creates it, without the key. `other` is absent at first. */
const FIXTURES = new Map<string, Words | undefined>([
  ['string', ['SET', VALUE]],
  ['string2', ['SET', VALUE]],
  ['number', ['SET', '1000']],
  ['hash', ['HSET', ...range(0, 10, (n) => [`f${n}`, 'x'.repeat(20)]), 'n', '1000']],
  ['list', ['RPUSH', ...range(0, 10, (n) => [`e${n}`])]],
  ['set', ['SADD', ...range(0, 10, member)]],
  ['set2', ['SADD', ...range(5, 10, member)]],
  ['zset', ['ZADD', ...range(0, 10, scoredMember)]],
  ['zset2', ['ZADD', ...range(5, 10, scoredMember)]],
  ['names', ['ZADD', ...range(0, 10, (n) => ['0', `m${n}`])]],
  ['visitors', ['PFADD', ...range(0, 10, member)]],
  ['visitors2', ['PFADD', ...range(5, 10, member)]],
  ['stream', undefined],
  ['other', undefined],
  ['json', ['SET', JSON.stringify({ id: 7, name: 'Ada', roles: ['read', 'write'], visits: 0 })]],
  ...HUNDRED_STRINGS.map((name): [string, Words] => [name, ['SET', VALUE]]),
  ['mediumSet', ['SADD', ...range(0, 100, member)]],
  ['largeList', ['RPUSH', ...range(0, LARGE_ELEMENTS, () => [VALUE])]],
  ['largeZset', ['ZADD', ...range(0, LARGE_ELEMENTS, scoredMember)]],
  ['largeVisitors', ['PFADD', ...range(0, LARGE_ELEMENTS, member)]],
]);

/** Ten entries, of which the consumer `c` of the group `g` has read five. */
function createStream(key: string): Words[] {
  return [
    ...Array.from({ length: 10 }, (_, n) => ['XADD', key, `${n + 1}-0`, 'f', VALUE]),
    ['XGROUP', 'CREATE', key, 'g', '0'],
    ['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', '5', 'STREAMS', key, '>'],
  ];
}

export function parseExample(example: string): Cycle {
  return example.split('; ').map((command) => command.split(' '));
}

export const isFixture = (word: string): boolean => FIXTURES.has(word);

/** The fixtures that a cycle names, once each. */
export function fixturesOf(cycle: Cycle): string[] {
  return [...new Set(cycle.flat().filter(isFixture))];
}

/** The commands that create the keys `NAME:id` of these fixtures. */
export function createFixtures(names: readonly string[], id: string, value = VALUE): Words[] {
  return names.flatMap((name) => {
    if (name === 'stream') return createStream(`${name}:${id}`);
    const [command, ...args] = FIXTURES.get(name) ?? [];
    if (command === undefined) return [];
    return [[command, `${name}:${id}`, ...args.map((word) => (word === VALUE ? value : word))]];
  });
}

/**
 * The commands of one pass through a cycle. A key `NAME` becomes `NAME:id`, and `value` becomes the
 * value. `member` is one random member of `largeZset` for the whole pass. Each `score` is random.
 */
export function expand(cycle: Cycle, id: string, random: Random, value = VALUE): Words[] {
  const draw = (): number => random.below(LARGE_ELEMENTS);
  const drawnMember = `m${draw()}`;
  const replace = (word: string): string => {
    if (word === 'value') return value;
    if (word === 'member') return drawnMember;
    if (word === 'score') return `${draw()}`;
    return isFixture(word) ? `${word}:${id}` : word;
  };
  return cycle.map((words) => words.map(replace));
}
