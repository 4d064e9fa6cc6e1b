/** Random commands on strings, counters, keys and expiry. No key expires while the test runs. */
import type { RespArgument } from '../../support/respClient.js';
import { type Draw, type Generator, type Generators, KEY_TYPES, type Nested } from './draw.js';

const HOUR_MS = 3_600_000;
/**
 * Absolute times lie beyond all relative ones, so that their order does not depend on the clock.
 */
const FAR_MS = (Math.floor(Date.now() / HOUR_MS) + 240) * HOUR_MS;
const TIME_OPTIONS = ['EX', 'PX', 'EXAT', 'PXAT'] as const;
type TimeOption = (typeof TIME_OPTIONS)[number];

const BAD_TIMES = ['0', '-1', 'x', '', '1.5', '-9223372036854775808', '9223372036854775808'];
const NUMBERS = [
  ...['0', '1', '-1', '41', '9007199254740993', '9223372036854775806', '-9223372036854775807'],
  ...['0.1', '3.0', '1e3', '-0', '+1', ' 1', '1 ', 'inf'],
];
const ODD_FLOATS = [
  ...['0.1', '0.2', '1234.56', '1e-20', '-1e-18', '1e30', '9007199254740993', '.5', '5.', '-0'],
  ...['0x1p4', '1e4932', '1e5000', '1e-5000', 'inf', '-inf', 'nan', '', ' 1', '1 ', 'x'],
];
/** Those of `a` and `b`, and one that is not hexadecimal. */
const DIGESTS = ['e6c632b61e964e1f', 'E6C632B61E964E1F', '575a0b1c44d8843f', 'z'.repeat(16)];

/** A value of a string or a field. Many are numbers, so that counters have something to add to. */
export function value(draw: Draw): RespArgument {
  if (draw.chance(0.3)) return draw.pick(['a', 'b']);
  return draw.chance(0.6) ? draw.pick(NUMBERS) : draw.element();
}

export function float(draw: Draw): string {
  return draw.chance(0.4) ? draw.pick(ODD_FLOATS) : `${draw.between(-40, 40) / 8}`;
}

/** A relative time is an even number of hours, or an odd one with `isOdd`. */
function time(draw: Draw, option: TimeOption, isOdd = false): RespArgument {
  if (draw.chance(0.08)) return draw.pick(BAD_TIMES);
  if (option !== 'PXAT' && draw.chance(0.02)) return '9223372036854775807';
  const unitMs = option.startsWith('E') ? 1000 : 1;
  if (!option.endsWith('AT')) return ((2 * draw.between(1, 4) + Number(isOdd)) * HOUR_MS) / unitMs;
  if (draw.chance(0.15)) return 1;
  return Math.floor((FAR_MS + draw.pick([0, 499, 500, 1000, HOUR_MS])) / unitMs);
}

function expiry(draw: Draw): Nested {
  const option = draw.pick(TIME_OPTIONS);
  return [draw.chance(0.3) ? option.toLowerCase() : option, time(draw, option)];
}

function comparison(draw: Draw): Nested {
  if (draw.chance(0.6)) return [draw.pick(['IFEQ', 'ifne']), value(draw)];
  return [draw.pick(['IFDEQ', 'IFDNE']), draw.pick(DIGESTS)];
}

/** Some of `usual`, and seldom one of `rare`, which may repeat or contradict them. */
function options(draw: Draw, usual: readonly Nested[], rare: readonly Nested[]): Nested {
  return draw.options([...draw.options(usual, 0.35), ...draw.options(rare, 0.03)], 1);
}

const key = (draw: Draw): string => draw.key('string');
const presence = (draw: Draw): string => draw.pick(['NX', 'xx']);
const oneKey: Generator = (draw) => [key(draw)];
const keyAndValue: Generator = (draw) => [key(draw), value(draw)];
const entries = (draw: Draw): Nested[] => draw.several(() => keyAndValue(draw));
const anyKey: Generator = (draw) => [draw.key()];
const anyKeys: Generator = (draw) => draw.several(() => draw.key());
const range: Generator = (draw) => [key(draw), draw.integer(), draw.integer()];
const delta: Generator = (draw) => [key(draw), draw.integer()];

function set(draw: Draw): Nested[] {
  const condition = draw.chance(0.5) ? presence(draw) : comparison(draw);
  const usual = [condition, 'GET', draw.chance(0.7) ? expiry(draw) : 'KEEPTTL'];
  const rare = [presence(draw), comparison(draw), expiry(draw), 'KEEPTTL', 'PERSIST', 'get'];
  return [keyAndValue(draw), draw.chance(0.3) ? [] : options(draw, usual, rare)];
}

function msetex(draw: Draw): Nested[] {
  const pairs = entries(draw);
  const count = draw.chance(0.05) ? draw.pick([0, -1, 99, 'x', 2 ** 31]) : pairs.length;
  const rare = [presence(draw), expiry(draw), 'KEEPTTL', 'GET', 'PERSIST'];
  return [count, pairs, options(draw, [presence(draw), expiry(draw)], rare)];
}

function increx(draw: Draw): Nested[] {
  const isFloat = draw.chance(0.4);
  const number = (): RespArgument => (isFloat ? float(draw) : draw.integer(-50, 50));
  const step = [isFloat ? 'BYFLOAT' : 'byint', number()];
  const lifetime = draw.chance(0.8) ? [expiry(draw), draw.options(['ENX'])] : 'PERSIST';
  const usual = [['LBOUND', number()], ['UBOUND', number()], 'SATURATE', lifetime];
  const rare = [['BYINT', 1], ['LBOUND', 0], 'SATURATE', 'ENX', 'PERSIST', expiry(draw)];
  return [key(draw), draw.chance(0.8) ? step : [], options(draw, usual, rare)];
}

function expire(option: TimeOption): Generator {
  return (draw) => {
    const conditions = draw.options(['NX', 'xx', 'GT', 'LT'], 0.2);
    const isCompared = conditions.includes('GT') || conditions.includes('LT');
    return [draw.key(), time(draw, option, isCompared), conditions];
  };
}

/**
 * Whether a TTL is greater than the same TTL set earlier depends on the clock. So GT and LT use odd
 * hours, and these commands read such a TTL and replace it.
 */
export function afterRelativeExpiry(name: RespArgument): RespArgument[][] {
  return [
    ['pttl', name],
    ['pexpireat', name, FAR_MS, 'XX'],
  ];
}

/** Mostly of one type, or else few keys would hold the type that they are meant for. */
function twoKeys(draw: Draw): Nested[] {
  const type = draw.pick(KEY_TYPES);
  return [draw.keyFor(type), draw.chance(0.1) ? draw.key() : draw.keyFor(type)];
}

export const STRING_GENERATORS: Generators = {
  get: oneKey,
  set,
  setnx: keyAndValue,
  setex: (draw) => [key(draw), time(draw, 'EX'), value(draw)],
  psetex: (draw) => [key(draw), time(draw, 'PX'), value(draw)],
  getset: keyAndValue,
  getdel: oneKey,
  getex: (draw) => [key(draw), options(draw, [expiry(draw), 'PERSIST'], [expiry(draw), 'NX'])],
  delex: (draw) => [key(draw), draw.options([comparison(draw)], 0.8)],
  delifeq: keyAndValue,
  digest: oneKey,
  mget: (draw) => draw.several(() => key(draw)),
  mset: entries,
  msetnx: entries,
  msetex,
  append: keyAndValue,
  strlen: oneKey,
  getrange: range,
  substr: range,
  setrange: (draw) => [
    key(draw),
    draw.chance(0.05) ? 2 ** 32 : draw.smallInteger(-1, 12),
    draw.element(),
  ],

  incr: oneKey,
  decr: oneKey,
  incrby: delta,
  decrby: delta,
  incrbyfloat: (draw) => [key(draw), float(draw)],
  increx,

  del: anyKeys,
  unlink: anyKey,
  exists: anyKeys,
  touch: anyKeys,
  type: anyKey,
  'object|encoding': anyKey,
  rename: twoKeys,
  renamenx: twoKeys,
  copy: (draw) => [
    twoKeys(draw),
    options(draw, ['REPLACE'], [['DB', draw.pick([0, -1, 99, 'x', 2 ** 31])]]),
  ],
  'memory|usage': (draw) => [draw.key(), draw.options([['SAMPLES', draw.integer(-1, 5)]])],

  expire: expire('EX'),
  pexpire: expire('PX'),
  expireat: expire('EXAT'),
  pexpireat: expire('PXAT'),
  ttl: anyKey,
  pttl: anyKey,
  expiretime: anyKey,
  pexpiretime: anyKey,
  persist: anyKey,
};
