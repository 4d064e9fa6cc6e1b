/** Random commands on hashes and lists. */
import type { Draw, Generator, Generators, Nested } from './draw.js';
import { float, value } from './stringGenerators.js';

const fields = (draw: Draw): Nested[] => draw.some(() => draw.element());
const hash: Generator = (draw) => [draw.key('hash')];
const field: Generator = (draw) => [draw.key('hash'), draw.element()];
const hset: Generator = (draw) => [
  hash(draw),
  draw.some(() => [draw.element(), value(draw)], 1, 6),
];

function hgetdel(draw: Draw): Nested[] {
  const names = fields(draw);
  const count = draw.chance(0.1) ? draw.integer(-1, 5) : names.length;
  return [hash(draw), 'FIELDS', count, names];
}

function hincrbyfloat(draw: Draw): Nested[] {
  const amount = float(draw);
  // Its 4,933 digits make a hash a tree, whose scan has another order and several pages.
  return [amount === '1e4932' ? 'digits' : hash(draw), draw.element(), amount];
}

export const HASH_GENERATORS: Generators = {
  hset,
  hmset: hset,
  hsetnx: (draw) => [field(draw), value(draw)],
  hincrby: (draw) => [field(draw), draw.integer()],
  hincrbyfloat,
  hdel: (draw) => [hash(draw), fields(draw)],
  hgetdel,
  hget: field,
  hmget: (draw) => [hash(draw), fields(draw)],
  hexists: field,
  hstrlen: field,
  hlen: hash,
  hgetall: hash,
  hkeys: hash,
  hvals: hash,
  hrandfield: (draw) => [
    hash(draw),
    draw.options([[draw.sampleSize(), draw.options(['WITHVALUES'], 0.5)]], 0.8),
  ],
  hscan: (draw) => [hash(draw), draw.scan()],
};

/** Often the same one, so that LREM and LPOS find several. */
const item = (draw: Draw): Nested => (draw.chance(0.4) ? 'a' : draw.element());
const end = (draw: Draw): string => draw.pick(['LEFT', 'right']);
const list: Generator = (draw) => [draw.key('list')];
const push: Generator = (draw) => [list(draw), draw.some(() => item(draw), 1, 6)];
const pop: Generator = (draw) => [list(draw), draw.options([draw.integer(-1, 4)], 0.5)];
const range: Generator = (draw) => [list(draw), draw.integer(), draw.integer()];

const lists = (draw: Draw): string[] => draw.some(() => draw.key('list'), 1, 3);
const lmpop: Generator = (draw) => [
  draw.counted(lists(draw)),
  end(draw),
  draw.some(() => ['COUNT', draw.integer(0, 3)], 0, draw.chance(0.1) ? 2 : 1),
];

/** A millisecond at most, or invalid. */
export function timeout(draw: Draw): string {
  if (draw.chance(0.85)) return draw.pick(['0.001', '.0001', '1e-3', '0x1p-10', '0x.004']);
  return draw.pick([
    '-1',
    '-0.002',
    '-inf',
    'inf',
    'nan',
    '',
    ' 1',
    '1s',
    '1e16',
    '1e400',
    '1e5000',
  ]);
}

export const LIST_GENERATORS: Generators = {
  lpush: push,
  rpush: push,
  lpushx: push,
  rpushx: push,
  lpop: pop,
  rpop: pop,
  lmpop,
  blpop: (draw) => [lists(draw), timeout(draw)],
  brpop: (draw) => [lists(draw), timeout(draw)],
  blmpop: (draw) => [timeout(draw), lmpop(draw)],
  blmove: (draw) => [list(draw), list(draw), end(draw), end(draw), timeout(draw)],
  brpoplpush: (draw) => [list(draw), list(draw), timeout(draw)],
  lmove: (draw) => [list(draw), list(draw), end(draw), end(draw)],
  rpoplpush: (draw) => [list(draw), list(draw)],
  llen: list,
  lindex: (draw) => [list(draw), draw.integer()],
  // Redis 8.8.0 cuts the index of LSET to 32 bits.
  lset: (draw) => [list(draw), draw.smallInteger(-8, 8), item(draw)],
  linsert: (draw) => [list(draw), draw.pick(['BEFORE', 'after']), item(draw), item(draw)],
  lrange: (draw) => (draw.chance(0.4) ? [list(draw), 0, -1] : range(draw)),
  ltrim: range,
  lrem: (draw) => [list(draw), draw.integer(-3, 3), item(draw)],
  lpos: (draw) => [
    list(draw),
    item(draw),
    draw.options([
      ['RANK', draw.integer(-3, 3)],
      ['count', draw.integer(-1, 3)],
      ['MAXLEN', draw.integer(-1, 8)],
    ]),
  ],
};
