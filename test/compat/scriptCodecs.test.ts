/** Compares `cjson`, `cmsgpack` and `struct` with those of Redis, on random and damaged input. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { RespClient } from '../support/respClient.js';
import { type RunScript, scriptRunner } from '../support/scripts.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { Draw } from './differential/draw.js';

/** `cmsgpack` shows each bit of a decoded number, but NaN has many encodings. */
const ROUND_TRIPS = `
  local ok, value = pcall(cjson.decode, ARGV[1])
  if not ok then return value end
  local ok, text = pcall(cjson.encode, value)
  if not ok and ARGV[1]:lower():find('nan') then return text end
  local packed = cmsgpack.pack(value)
  return {text, packed, cmsgpack.pack(cmsgpack.unpack(packed)),
    select(2, pcall(cmsgpack.unpack, packed:sub(1, -2)))}`;
/** Assigns and removes keys, so that both parts of a table have holes. */
const TABLES = `
  local t = {}
  for _, step in ipairs(cjson.decode(ARGV[1])) do t[step[1]] = step[2] end
  return {select(2, pcall(cjson.encode, t)), cmsgpack.pack(t), t}`;
/** Takes a format, a position and values. It unpacks what it has packed, and other bytes. */
const STRUCTS = `
  local args = cjson.decode(ARGV[1])
  local format, position = table.remove(args, 1), table.remove(args, 1)
  local function show(...)
    local shown = {...}
    for i, it in ipairs(shown) do
      if type(it) == 'number' then shown[i] = it ~= it and 'nan' or string.format('%.17g', it) end
    end
    return shown
  end
  local ok, packed = pcall(struct.pack, format, unpack(args))
  return {packed, show(pcall(struct.size, format)), show(pcall(struct.unpack, format, packed)),
    show(pcall(struct.unpack, format, '\\3\\255\\128' .. packed .. '\\0', position))}`;

const ODD_NUMBERS = `-0 0.0001 0.00009 99999999999999 99999999999999.5 100000000000000 1e400 1. -.5
  .5 +1 + - 007 1e 1e+ 1.2.3 0x 0x1F -0x.8p1 0x1.8 inf -Infinity infin NaN nan(1) -nan 5e-324
  True nul truex`.split(/\s+/);
const PIECES = String.raw`a bc / \/ \" \\ \b \f \n \r \t \u0000 \u001f \u007F \u00e9 \u20AC \uffff
  \ud83d\ude00 \uDBFF\uDFFF`.split(/\s+/);
const BAD_PIECES = String.raw`\x \U0041 \u12 \ud800 \udc00 \ud800\u0041 \ud800\Udc00`.split(' ');
const DAMAGE = ['', '\0', ...'{}[]:,"\\ -.e0u'];

const draw = new Draw(seededRandom(seed));

function number(): string {
  if (draw.chance(0.1)) return draw.pick(ODD_NUMBERS);
  const sign = draw.pick(['', '', '-']);
  if (draw.chance(0.2))
    return `${sign}${2 ** draw.pick([5, 7, 8, 15, 16, 31, 32, 53]) + draw.between(-1, 1)}`;
  const digits = (): string => draw.some(() => draw.pick([...'0001234567899']), 1, 10).join('');
  const fraction = draw.chance(0.5) ? `.${digits()}` : '';
  const exponent = draw.chance(0.1) ? `e${draw.between(-30, 8)}` : '';
  return `${sign}${draw.pick(['0', digits(), digits()])}${fraction}${exponent}`;
}

function string(maxPieces: number): string {
  const piece = (): string => {
    if (draw.chance(0.005)) return draw.pick(BAD_PIECES);
    return draw.chance(0.3) ? String.fromCharCode(draw.between(1, 255)) : draw.pick(PIECES);
  };
  return `"${draw.some(piece, 0, maxPieces).join('')}"`;
}

function document(depth: number): string {
  const space = draw.pick(['', '', '', ' ', '\t\r\n']);
  const several = (make: () => string): string => draw.several(make, 0).join(`${space},`);
  const kinds = [
    number,
    number,
    () => string(8),
    () => `"${draw.pick(['x', '\\n']).repeat(draw.pick([31, 32, 49, 255, 256]))}"`,
    () => draw.pick(['true', 'false', 'null']),
    () => `[${several(() => document(depth + 1))}]`,
    // Redis hashes long strings differently, which changes the order of keys.
    () => `{${several(() => `${string(3)}${space}:${document(depth + 1)}`)}}`,
  ];
  return space + draw.pick(depth < 2 ? kinds : kinds.slice(0, -2))();
}

function damaged(): string {
  const text = document(0);
  const at = draw.between(0, text.length);
  return text.slice(0, at) + draw.pick(DAMAGE) + text.slice(at + draw.pick([0, 1, text.length]));
}

function steps(): string {
  const key = () => (draw.chance(0.95) ? draw.between(1, 14) : draw.pick([0, -1, 1.5, 'a', true]));
  return JSON.stringify(draw.some(() => (draw.chance(0.3) ? [key()] : [key(), key()]), 0, 30));
}

function structure(): string {
  const integer = () => draw.pick([-1, 1]) * (2 ** draw.between(0, 65) - draw.pick([0, 1, 0.5]));
  const text = () => draw.pick(['', 'a', 'abc', '2', 'a\0b', 7]);
  const kinds: (() => [string, ...unknown[]])[] = [
    () => [draw.pick([...'bBhHiIlLTfd']), integer()],
    () => [draw.pick([...'bBhHiIlLTfd']), draw.chance(0.9) ? draw.between(-9, 300) / 2 : text()],
    // Redis extends the sign of a wider integer from the wrong bit.
    () => [draw.pick([`i${draw.between(0, 8)}`, `I${draw.between(0, 33)}`]), integer()],
    () => [draw.pick(['s', 'c', 'c2', 'c0']), text()],
    () => [`${draw.pick([...'BhLd'])}c0`, 3, 'abc'],
    () => [draw.pick(['<', '>', '>', ' ', 'x', '!', '!2', '!4', '!16'])],
  ];
  // No unknown letter, which Redis ignores in `struct.size` alone.
  const bad = ['=', '!3', '!0', '\0', 'c9999999999', 'i'];
  const fields = draw.some(() => (draw.chance(0.02) ? [draw.pick(bad)] : draw.pick(kinds)()), 0, 6);
  const values = fields.flatMap((field) => field.slice(1));
  return JSON.stringify([fields.map(([code]) => code).join(''), draw.between(0, 4), ...values]);
}

/** Longer than the buffers of the libraries, and at last long enough to grow Lua's heap. */
function large(): string {
  const text = `"${draw.pick(['ab', 'a\\n', '\\u0001']).repeat(draw.between(8000, 70_000))}"`;
  return `[${draw.some(() => `${text},${draw.between(0, 999)}.5`, 1, 8)}]`;
}

let redis: RedisServer;
let run: RunScript;

beforeAll(async () => {
  [redis, run] = await Promise.all([startRedis(), scriptRunner()]);
}, 300_000);
afterAll(() => redis.stop());

it.each([
  ['documents', ROUND_TRIPS, 2000, () => document(0)],
  ['damaged documents', ROUND_TRIPS, 2000, damaged],
  ['large documents', ROUND_TRIPS, 8, large],
  ['tables with holes', TABLES, 1000, steps],
  ['structures', STRUCTS, 1000, structure],
] as const)('converts %s as Redis does', async (_name, script, count, make) => {
  const client = await RespClient.connect(redis.port, 2);
  for (let n = 0; n < count * effort * bySet({ ci: 0.5, nightly: 1 }); n++) {
    const text = make();
    const value = Buffer.from(text, 'latin1');
    const expected = await client.raw('EVAL', script, 0, value);
    const hint = `${JSON.stringify(text.slice(0, 500))}\n${replayLine(import.meta.filename)}`;
    expect(run(script, { values: [value] }), hint).toBe(expected);
  }
  await client.close();
});
