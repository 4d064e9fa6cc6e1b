/** Commands on streams. Their ids are given, because those of `*` depend on the clock. */
import type { Draw, Generators, Nested } from './draw.js';

const MAX = '18446744073709551615';
const BAD_IDS = [
  '',
  'x',
  '-',
  '+',
  '1-',
  '-1',
  '1-x',
  '1-1-1',
  '1-1-*',
  '18446744073709551616',
  '$',
];
const ODD_IDS = [
  '0',
  '0-0',
  '0-1',
  '007-+1',
  ' 3',
  `3-${MAX}`,
  `${MAX}-${MAX}`,
  '9223372036854775808',
];
/** No entry is idle for this long, unless XCLAIM has set its time. */
const LONG_MS = 100_000_000;

/** By key, about the milliseconds of the latest id that XADD has been given. */
const clocks = new WeakMap<Draw, Map<string, number>>();

function clockOf(draw: Draw, key: string, step = 0): number {
  const times = clocks.get(draw) ?? new Map<string, number>();
  const ms = (times.get(key) ?? 3) + step;
  clocks.set(draw, times.set(key, ms));
  return ms;
}

function id(draw: Draw, key: string): string {
  if (draw.chance(0.05)) return draw.pick(draw.chance(0.4) ? BAD_IDS : ODD_IDS);
  const ms = Math.max(0, clockOf(draw, key) + 1 - draw.between(0, draw.pick([3, 8, 40])));
  return draw.chance(0.7) ? `${ms}` : `${ms}-${draw.between(0, 1)}`;
}

function bound(draw: Draw, key: string, open: string): string {
  return draw.chance(0.5) ? open : `${draw.chance(0.3) ? '(' : ''}${id(draw, key)}`;
}

function newId(draw: Draw, key: string): string {
  if (draw.chance(0.02)) return id(draw, key);
  const ms = clockOf(draw, key, draw.pick([0, 1, 1, 1, 2]));
  return draw.pick([`${ms}`, `${ms}-*`, `${ms}-*`, `${ms}-1`]);
}

/** With `~`, Redis trims by its own blocks, so that gets a threshold which removes nothing. */
function trim(draw: Draw, key: string): Nested {
  const limit = draw.options([['LIMIT', draw.smallInteger(-1, 3)]], 0.05);
  if (draw.chance(0.1))
    return [
      draw.pick([
        ['MAXLEN', '~', 9999],
        ['MINID', '~', 0],
      ]),
      limit,
    ];
  const exact = draw.options(['=']);
  const length = draw.smallInteger(-1, draw.pick([4, 60]));
  return [draw.chance(0.6) ? ['MAXLEN', exact, length] : ['MINID', exact, id(draw, key)], limit];
}

const group = (draw: Draw): string => draw.pick(['g', 'g', 'g', 'g', 'g', 'streams', '']);
const consumer = (draw: Draw): string => draw.pick(['c', 'c', 'c2', 'b\xff', '']);
const minIdle = (draw: Draw): Nested => draw.pick([0, 0, 0, 0, 0, -1, LONG_MS, LONG_MS, 'x']);
const count = (draw: Draw): Nested => ['COUNT', draw.integer(-1, 5)];
const entriesRead = (draw: Draw): Nested => ['ENTRIESREAD', draw.smallInteger(-2, 9)];
const groupId = (draw: Draw, key: string) => draw.pick([0, 0, '$', id(draw, key)]);

/** The arguments after the key. */
const onStream =
  (rest: (draw: Draw, key: string) => readonly Nested[]) =>
  (draw: Draw): Nested[] => {
    const key = draw.key('stream');
    return [key, rest(draw, key)];
  };

function read(draw: Draw, options: Nested[], idOf: (key: string) => string): Nested[] {
  const keys = [...new Set(draw.some(() => draw.key('stream'), 1, draw.pick([1, 1, 3])))];
  // One that finds nothing takes milliseconds.
  const block = draw.options([['BLOCK', draw.pick([1, 1, -1, '0.5'])]], 0.04);
  return [draw.options([count(draw), ...options]), block, 'STREAMS', keys, keys.map(idOf)];
}

export const STREAM_GENERATORS: Generators = {
  xadd: onStream((draw, key) => [
    draw.options(['NOMKSTREAM', trim(draw, key), 'KEEPREF'], 0.08),
    newId(draw, key),
    draw.some(() => [draw.element(), draw.element()], 1, 2),
  ]),
  xtrim: onStream((draw, key) => [trim(draw, key), draw.options([trim(draw, key)], 0.03)]),
  xdel: onStream((draw, key) => draw.some(() => id(draw, key))),
  xsetid: onStream((draw, key) => [
    draw.chance(0.7) ? clockOf(draw, key, 1) : id(draw, key),
    draw.options([
      ['ENTRIESADDED', draw.smallInteger(-1, 60)],
      ['MAXDELETEDID', id(draw, key)],
    ]),
  ]),
  xlen: onStream(() => []),
  xrange: onStream((draw, key) => [
    [bound(draw, key, '-'), bound(draw, key, '+')],
    draw.options([count(draw)]),
  ]),
  xrevrange: onStream((draw, key) => [
    [bound(draw, key, '+'), bound(draw, key, '-')],
    draw.options([count(draw)]),
  ]),
  xread: (draw) =>
    read(draw, draw.options(['NOACK', ['GROUP', 'g', 'c']], 0.05), (key) =>
      draw.chance(0.7) ? id(draw, key) : draw.pick(['$', '+', '+', '>']),
    ),
  xreadgroup: (draw) => [
    ['GROUP', group(draw), consumer(draw)],
    read(draw, draw.options(['NOACK']), (key) => draw.pick(['>', '>', '>', '0', id(draw, key)])),
  ],
  'xgroup|create': onStream((draw, key) => [
    [group(draw), groupId(draw, key)],
    draw.options(['MKSTREAM', entriesRead(draw)]),
  ]),
  'xgroup|setid': onStream((draw, key) => [
    [group(draw), groupId(draw, key)],
    draw.options([entriesRead(draw)]),
  ]),
  'xgroup|destroy': onStream((draw) => [draw.pick(['g', 'streams', '', 'absent'])]),
  'xgroup|createconsumer': onStream((draw) => [group(draw), consumer(draw)]),
  'xgroup|delconsumer': onStream((draw) => [group(draw), consumer(draw)]),
  xack: onStream((draw, key) => [group(draw), draw.some(() => id(draw, key))]),
  xpending: onStream((draw, key) => [
    group(draw),
    draw.options(
      [
        [
          draw.options([['IDLE', minIdle(draw)]]),
          [bound(draw, key, '-'), bound(draw, key, '+'), draw.integer(-1, 20)],
          draw.options([consumer(draw)]),
        ],
      ],
      0.6,
    ),
  ]),
  xclaim: onStream((draw, key) => [
    [group(draw), consumer(draw), minIdle(draw), draw.some(() => id(draw, key), 1, 6)],
    draw.options(['FORCE', 'JUSTID', ['RETRYCOUNT', draw.smallInteger(-1, 5)]]),
    draw.options(
      [
        ['IDLE', draw.pick([0, -5000, 2 * LONG_MS])],
        ['TIME', draw.pick([-1, 5, 4_000_000_000_000])],
        ['LASTID', id(draw, key)],
      ],
      0.15,
    ),
  ]),
  xautoclaim: onStream((draw, key) => [
    [group(draw), consumer(draw), minIdle(draw), bound(draw, key, '-')],
    draw.options([count(draw), 'JUSTID']),
  ]),
  'xinfo|stream': onStream((draw) => draw.options([['FULL', draw.options([count(draw)])]], 0.7)),
  'xinfo|groups': onStream(() => []),
  'xinfo|consumers': onStream((draw) => [group(draw)]),
};

/** Most commands need a group with pending entries, which a draw among all names seldom builds. */
export const STREAM_NAMES = [
  ...Object.keys(STREAM_GENERATORS),
  ...new Array<string>(10).fill('xadd'),
  ...['xgroup|create', 'xreadgroup', 'xreadgroup', 'xreadgroup'],
];
