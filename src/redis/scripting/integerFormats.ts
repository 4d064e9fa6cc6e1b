/**
 * In WebAssembly, C's `long` has 32 bits, so `string.format('%d', n)` would garble a time in ms.
 */
import { COST, chargeWork } from '../../base/workBudget.js';
import type { LuaVm } from './luaVm.js';

const SPECIFIER = /%([-+ #0]{0,5})(\d{0,2})(?:\.(\d{0,2}))?(.)/gs;
const RADIXES: Readonly<Record<string, number>> = { d: 10, i: 10, u: 10, o: 8, x: 16, X: 16 };
const PREFIXES: Readonly<Record<string, string>> = { o: '0', x: '0x', X: '0X' };

const isNarrow = (value: number): boolean => value >= 0 && value < 2 ** 31;

/** C's conversion of a double to a 64-bit integer on x86: the minimum if it is out of range. */
export function truncateToInt64(value: number): bigint {
  return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : -(2n ** 63n);
}

function format(
  value: number,
  [, flags = '', width, precision, type = '']: RegExpExecArray,
): string {
  const isSigned = type === 'd' || type === 'i';
  const isHigh = !isSigned && value >= 2 ** 63 && value < 2 ** 64;
  const integer = isHigh ? BigInt(value) : truncateToInt64(value);
  const magnitude = isSigned && integer < 0n ? -integer : BigInt.asUintN(64, integer);
  const digits = magnitude.toString(RADIXES[type]).padStart(Number(precision ?? 0), '0');
  const sign = integer < 0n ? '-' : (['+', ' '].find((flag) => flags.includes(flag)) ?? '');
  const prefix = isSigned ? sign : (flags.includes('#') && PREFIXES[type]) || '';
  const isZeroPadded = flags.includes('0') && !flags.includes('-') && precision === undefined;
  const number = prefix + digits.padStart(isZeroPadded ? Number(width) - prefix.length : 0, '0');
  const text = flags.includes('-') ? number.padEnd(Number(width)) : number.padStart(Number(width));
  return type === 'X' ? text.toUpperCase() : text;
}

/** Rewrites the arguments of `string.format`: integers beyond 31 bits become strings for `%s`. */
export function widenIntegerFormats(vm: LuaVm): void {
  const { top } = vm;
  let wide = 2;
  while (wide <= top && isNarrow(vm.numberAt(wide))) wide++;
  if (wide > top) return;
  const template = vm.textArgument(1);
  let rewritten = '';
  let copied = 0;
  let index = 1;
  for (const match of template.matchAll(SPECIFIER)) {
    const type = match[4] as string;
    chargeWork(COST.object);
    if (type === '%') continue;
    if (++index > top) break;
    const value = type in RADIXES ? vm.numberAt(index) : 0;
    if (isNarrow(value)) continue;
    vm.pushString(format(value, match));
    vm.c.lua_replace(vm.state, index);
    rewritten += `${template.slice(copied, match.index)}%s`;
    copied = match.index + match[0].length;
  }
  if (copied === 0) return;
  vm.pushString(rewritten + template.slice(copied));
  vm.c.lua_replace(vm.state, 1);
}
