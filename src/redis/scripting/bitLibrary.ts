/** The `bit` table of scripts: the API of Lua BitOp, on signed 32-bit integers. */
import type { LuaVm } from './luaVm.js';

/** Adding it rounds a double to an integer, ties to even, as BitOp does. */
const ROUNDER = 2 ** 52 + 2 ** 51;

export function openBitLibrary(vm: LuaVm): void {
  const bitsAt = (index: number): number => (vm.numberArgument(index) + ROUNDER) | 0;
  const result = (value: number): number => {
    vm.pushNumber(value | 0);
    return 1;
  };
  const unary = (apply: (a: number) => number) => () => result(apply(bitsAt(1)));
  const shift = (apply: (a: number, n: number) => number) => () =>
    result(apply(bitsAt(1), bitsAt(2)));
  const fold = (apply: (a: number, b: number) => number) => () => {
    let value = bitsAt(1);
    for (let index = vm.top; index > 1; index--) value = apply(value, bitsAt(index));
    return result(value);
  };
  vm.setFunctions({
    tobit: unary((a) => a),
    bnot: unary((a) => ~a),
    bswap: unary((a) => (a >>> 24) | ((a >>> 8) & 0xff00) | ((a & 0xff00) << 8) | (a << 24)),
    band: fold((a, b) => a & b),
    bor: fold((a, b) => a | b),
    bxor: fold((a, b) => a ^ b),
    lshift: shift((a, n) => a << n),
    rshift: shift((a, n) => a >>> n),
    arshift: shift((a, n) => a >> n),
    rol: shift((a, n) => (a << n) | (a >>> -n)),
    ror: shift((a, n) => (a >>> n) | (a << -n)),
    tohex: () => {
      const digits = (bitsAt(1) >>> 0).toString(16).padStart(8, '0');
      const count = vm.top < 2 ? 8 : bitsAt(2);
      const text = digits.slice(8 - Math.min(Math.abs(count), 8));
      vm.pushString(count < 0 ? text.toUpperCase() : text);
      return 1;
    },
  });
}
