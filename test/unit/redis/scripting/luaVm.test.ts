import { beforeAll, expect, it } from 'vitest';
import { viewOf } from '../../../../src/protocol/bytes.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { compileLua } from '../../../../src/redis/scripting/luaModule.js';
import { LuaVm } from '../../../../src/redis/scripting/luaVm.js';

let vm: LuaVm;

beforeAll(async () => {
  vm = new LuaVm(await compileLua());
});

// The longest makes the heap grow in the middle of the push.
it.each([0, 1, 127, 128, 129, 16_384, 16_385, 5_000_000])(
  'copies %i bytes in and out',
  (length) => {
    const source = Buffer.from(new SharedArrayBuffer(length + 5)).fill('\0\xffabcde', 'latin1');
    const target = new FrameWriter(1);
    target.u8(7);
    vm.pushRange(viewOf(source), 3, 3 + length);
    vm.pushFromHeap(vm.addressAt(-1), length);
    expect(vm.lengthOf(vm.addressAt(-1))).toBe(length);
    vm.appendString(vm.addressAt(-1), target);
    vm.pop(2);
    const expected = Buffer.concat([Uint8Array.of(7), source.subarray(3, 3 + length)]);
    expect(expected.equals(target.frame())).toBe(true);
  },
);

it('reads a number as its text, and other values and popped ones as empty', () => {
  vm.pushNumber(-1.5);
  vm.pushBoolean(true);
  vm.pushString('popped');
  vm.pop();
  expect([1, 2, 3].map((index) => vm.lengthOf(vm.addressAt(index)))).toEqual([4, 0, 0]);
  expect([1, 2, 3].map((index) => vm.textAt(index))).toEqual(['-1.5', '', '']);
  vm.pop(2);
});
