/**
 * Random SORT commands. They leave out what Redis does not define: the order of equal weights with
 * ALPHA, and that of a set without sorting. Without STORE, its ALPHA follows the locale.
 */
import type { Draw, Generators, Nested } from './draw.js';

/** Sorting by these gives numbers, since the lists and sets of other commands seldom do. */
const ABSENT = 'absent:*';

const source = (draw: Draw): string => draw.key(draw.pick(['list', 'set', 'zset'] as const));
/** The elements 0 and 1 complete the names of other commands' keys. */
const pattern = (draw: Draw): string =>
  draw.tag + draw.pick(['string:*', 'hash:*->a', 'hash:*->b', 'hash:*->', 'list:*', ABSENT]);
const gets = (draw: Draw): Nested[] =>
  draw.some(() => ['GET', draw.pick(['#', 'constant', pattern(draw), pattern(draw)])], 0, 3);
const common = (draw: Draw): Nested[] =>
  draw.options(['ASC', 'desc', ['LIMIT', draw.integer(-1, 3), draw.integer(-1, 5)]]);

const byNumbers = (draw: Draw): Nested[] => [
  draw.options([['BY', pattern(draw)]], 0.8),
  gets(draw),
  common(draw),
];

/** The caller reads the destination, which is the third argument. */
function stored(draw: Draw): Nested[] {
  const options = draw.pick([
    byNumbers(draw),
    ['ALPHA', gets(draw), common(draw)],
    ['BY', 'nosort', gets(draw), common(draw)],
  ]);
  return ['STORE', draw.key('list'), options];
}

export const SORT_GENERATORS: Generators = {
  sort: (draw) => [source(draw), draw.chance(0.6) ? stored(draw) : byNumbers(draw)],
  sort_ro: (draw) => [source(draw), byNumbers(draw)],
};
