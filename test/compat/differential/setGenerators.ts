/** Random commands on sets and sorted sets. */
import type { Draw, Generator, Generators, Nested } from './draw.js';
import { timeout } from './hashAndListGenerators.js';

/** Lexicographical ranges are defined only if all scores are equal, so they have their own keys. */
const lexKey = (draw: Draw): string => draw.keyFor('lex');

const ODD_SCORES = [
  ...['inf', '-inf', '+Infinity', '-0', '0.1', '.5', '5.', '1e3', '1e21', '-1.5e-7', '1e308'],
  ...['9007199254740993', '0x10', '1e999', '1e-999', 'nan', '', ' 1', '1 ', 'x'],
];

function score(draw: Draw): string {
  return draw.chance(0.12) ? draw.pick(ODD_SCORES) : `${draw.between(-8, 8) / 2}`;
}

const scoreBound = (draw: Draw): string => (draw.chance(0.3) ? '(' : '') + score(draw);

function scoreRange(draw: Draw, isReversed = false): Nested[] {
  const range = [
    draw.chance(0.3) ? '-inf' : scoreBound(draw),
    draw.chance(0.3) ? '+inf' : scoreBound(draw),
  ];
  return isReversed ? range.reverse() : range;
}

function lexBound(draw: Draw): Nested {
  if (draw.chance(0.1)) return draw.pick(['-', '+', '', 'a', '-a', '+ ']);
  const member = draw.element();
  const bytes = member instanceof Uint8Array ? member : Buffer.from(String(member));
  return Buffer.concat([Buffer.from(draw.pick(['(', '['])), bytes]);
}

function lexRange(draw: Draw, isReversed = false): Nested[] {
  const range = [draw.chance(0.3) ? '-' : lexBound(draw), draw.chance(0.3) ? '+' : lexBound(draw)];
  return isReversed ? range.reverse() : range;
}

const rankRange = (draw: Draw): Nested[] => [draw.integer(), draw.integer()];
const limit = (draw: Draw): Nested => ['LIMIT', draw.integer(-1, 3), draw.integer(-2, 5)];
const rangeOptions = (draw: Draw): Nested => draw.options([limit(draw), 'WITHSCORES'], 0.4);
const members = (draw: Draw, max = 4): Nested => draw.some(() => draw.element(), 1, max);
const setKeys = (draw: Draw): string[] => draw.several(() => draw.key('set'));

function scoredKeys(draw: Draw): string[] {
  return draw.some(() => draw.key(draw.chance(0.2) ? 'set' : 'zset'), 1, 3);
}

/** The arguments of ZRANGE. */
function zrange(draw: Draw): Nested[] {
  const isReversed = draw.chance(0.4);
  const common = [isReversed ? 'REV' : [], draw.options([limit(draw), 'withscores'])];
  return draw.pick([
    [draw.key('zset'), rankRange(draw), common],
    [draw.key('zset'), scoreRange(draw, isReversed), draw.options(['BYSCORE', ...common], 1)],
    [lexKey(draw), lexRange(draw, isReversed), draw.options(['BYLEX', ...common], 1)],
  ]);
}

function combination(draw: Draw, hasScoring: boolean, isStore: boolean): Nested[] {
  const keys = scoredKeys(draw);
  const weights = ['WEIGHTS', keys.map(() => score(draw))];
  const aggregate = ['AGGREGATE', draw.pick(['SUM', 'min', 'MAX', 'COUNT', 'AVG'])];
  return [
    isStore ? draw.key('zset') : [],
    draw.counted(keys),
    draw.options([weights, aggregate], hasScoring ? 0.4 : 0.03),
    draw.options(['WITHSCORES'], isStore ? 0.03 : 0.7),
  ];
}

function zadd(draw: Draw): Nested[] {
  if (draw.chance(0.15)) return [lexKey(draw), draw.some(() => [0, draw.element()], 1, 8)];
  const options = draw.options(['NX', 'XX', 'GT', 'lt', 'CH', 'INCR'], 0.15);
  const most = options.includes('INCR') && draw.chance(0.9) ? 1 : 8;
  return [draw.key('zset'), options, draw.some(() => [score(draw), draw.element()], 1, most)];
}

const setStore: Generator = (draw) => [draw.key('set'), setKeys(draw)];
const cardLimit = (draw: Draw): Nested => draw.options([['LIMIT', draw.integer(-1, 3)]]);
const zrank: Generator = (draw) => [draw.key('zset'), draw.element(), draw.options(['WITHSCORE'])];
const zpop: Generator = (draw) => [draw.key('zset'), draw.options([draw.integer(-1, 3)], 0.5)];

const zmpop: Generator = (draw) => [
  draw.counted(scoredKeys(draw)),
  draw.pick(['MIN', 'max']),
  draw.some(() => ['COUNT', draw.integer(0, 3)], 0, draw.chance(0.1) ? 2 : 1),
];

export const SET_GENERATORS: Generators = {
  sadd: (draw) => [draw.key('set'), members(draw, 10)],
  srem: (draw) => [draw.key('set'), members(draw)],
  smove: (draw) => [draw.key('set'), draw.key('set'), draw.element()],
  spop: (draw) => [draw.key('set'), draw.options([draw.integer(-1, 5)], 0.6)],
  srandmember: (draw) => [draw.key('set'), draw.options([draw.sampleSize()], 0.7)],
  scard: (draw) => [draw.key('set')],
  smembers: (draw) => [draw.key('set')],
  sismember: (draw) => [draw.key('set'), draw.element()],
  smismember: (draw) => [draw.key('set'), members(draw)],
  sscan: (draw) => [draw.key('set'), draw.scan()],
  sunion: setKeys,
  sinter: setKeys,
  sdiff: setKeys,
  sunionstore: setStore,
  sinterstore: setStore,
  sdiffstore: setStore,
  sintercard: (draw) => [draw.counted(setKeys(draw)), cardLimit(draw)],

  zadd,
  zincrby: (draw) => [draw.key('zset'), draw.chance(0.02) ? 'NX' : score(draw), draw.element()],
  zrem: (draw) => [draw.key('zset'), members(draw)],
  zcard: (draw) => [draw.key('zset')],
  zscore: (draw) => [draw.key('zset'), draw.element()],
  zmscore: (draw) => [draw.key('zset'), members(draw)],
  zrank,
  zrevrank: zrank,
  zpopmin: zpop,
  zpopmax: zpop,
  zmpop,
  bzpopmin: (draw) => [scoredKeys(draw), timeout(draw)],
  bzpopmax: (draw) => [scoredKeys(draw), timeout(draw)],
  bzmpop: (draw) => [timeout(draw), zmpop(draw)],
  zrandmember: (draw) => [
    draw.key('zset'),
    draw.options([[draw.sampleSize(), draw.options(['WITHSCORES'], 0.5)]], 0.8),
  ],
  zscan: (draw) => [draw.key('zset'), draw.scan()],
  zrange,
  zrangestore: (draw) => [draw.key('zset'), zrange(draw)],
  zrevrange: (draw) => [draw.key('zset'), rankRange(draw), rangeOptions(draw)],
  zrangebyscore: (draw) => [draw.key('zset'), scoreRange(draw), rangeOptions(draw)],
  zrevrangebyscore: (draw) => [draw.key('zset'), scoreRange(draw, true), rangeOptions(draw)],
  zrangebylex: (draw) => [lexKey(draw), lexRange(draw), rangeOptions(draw)],
  zrevrangebylex: (draw) => [lexKey(draw), lexRange(draw, true), rangeOptions(draw)],
  zcount: (draw) => [draw.key('zset'), scoreRange(draw)],
  zlexcount: (draw) => [lexKey(draw), lexRange(draw)],
  zremrangebyrank: (draw) => [draw.key('zset'), rankRange(draw)],
  zremrangebyscore: (draw) => [draw.key('zset'), scoreRange(draw)],
  zremrangebylex: (draw) => [lexKey(draw), lexRange(draw)],
  zunion: (draw) => combination(draw, true, false),
  zinter: (draw) => combination(draw, true, false),
  zdiff: (draw) => combination(draw, false, false),
  zunionstore: (draw) => combination(draw, true, true),
  zinterstore: (draw) => combination(draw, true, true),
  zdiffstore: (draw) => combination(draw, false, true),
  zintercard: (draw) => [draw.counted(scoredKeys(draw)), cardLimit(draw)],
};
