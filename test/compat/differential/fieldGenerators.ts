/** Random commands on the deadlines of hash fields. No deadline comes while the test runs. */
import type { RespArgument, RespCommand } from '../../support/respClient.js';
import type { Draw, Generator, Generators, Nested } from './draw.js';
import { value } from './stringGenerators.js';

const FAR_SECONDS = 4_000_000_000;
const EDGES = [0, 0, 0, -1, 'x', '1.5', 2 ** 46, '9223372036854775807'];
const UNITS = ['EX', 'PX', 'EXAT', 'PXAT'] as const;
type Unit = (typeof UNITS)[number];

function time(draw: Draw, unit: Unit): RespArgument {
  if (draw.chance(0.2)) return draw.pick(EDGES);
  const seconds = unit.endsWith('AT') ? FAR_SECONDS + draw.between(0, 3) : draw.between(5000, 9000);
  return unit.startsWith('E') ? seconds : 1000 * seconds + draw.pick([0, 0, 1, 999]);
}

function fields(draw: Draw, field = (): Nested => draw.element()): Nested {
  // The error for a wrong count quotes a field, which Redis would cut at a zero byte.
  if (draw.chance(0.05)) return ['FIELDS', draw.integer(-1, 5), draw.some(() => 'a')];
  const named = draw.several(field, 1, 6);
  return ['FIELDS', named.length, named];
}

/** The options come before or after the fields. */
const around = (draw: Draw, options: Nested, list: Nested): Nested[] =>
  draw.chance(0.8) ? [options, list] : [list, options];

const expire =
  (unit: Unit): Generator =>
  (draw) => [
    draw.key('hash'),
    time(draw, unit),
    around(draw, draw.options(['NX', 'xx', 'GT', 'lt'], 0.15), fields(draw)),
  ];
const onFields: Generator = (draw) => [draw.key('hash'), fields(draw)];
const times = (draw: Draw): Nested[] => UNITS.map((unit) => [unit, time(draw, unit)]);

export const FIELD_GENERATORS: Generators = {
  hexpire: expire('EX'),
  hpexpire: expire('PX'),
  hexpireat: expire('EXAT'),
  hpexpireat: expire('PXAT'),
  httl: onFields,
  hpttl: onFields,
  hexpiretime: onFields,
  hpexpiretime: onFields,
  hpersist: onFields,
  hgetex: (draw) => [
    draw.key('hash'),
    around(draw, draw.options([...times(draw), 'PERSIST'], 0.2), fields(draw)),
  ],
  hsetex: (draw) => [
    draw.key('hash'),
    around(
      draw,
      draw.options([...times(draw), 'KEEPTTL', 'FNX', 'fxx'], 0.17),
      fields(draw, () => [draw.element(), value(draw)]),
    ),
  ],
};

export const SETS_DEADLINES = /^h(p?expire(at)?|[gs]etex)$/;

/** Reads the deadlines of all that could be a field, and replaces those that depend on timing. */
export function afterDeadlines([name, key = '', ...words]: RespCommand): RespCommand[] {
  const list = ['FIELDS', words.length + 1, '', ...words];
  const isRelative = /expire$/i.test(`${name}`) || words.includes('EX') || words.includes('PX');
  const replacement = isRelative ? [['hexpireat', key, FAR_SECONDS, 'XX', ...list]] : [];
  return [['hpexpiretime', key, ...list], ...replacement];
}
