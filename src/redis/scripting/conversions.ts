/**
 * Between replies and Lua values, by the rules of Redis' "Lua API reference", "Data type
 * conversion".
 */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import {
  double,
  error,
  map,
  type Reply,
  type RespVersion,
  set,
  status,
  verbatim,
} from '../../protocol/resp/reply.js';
import { isShortAscii } from '../../protocol/resp/replyWriter.js';
import { readText } from '../../protocol/text.js';
import { truncateToInt64 } from './integerFormats.js';
import {
  BOOLEAN,
  type LuaVm,
  MAX_MEMORY_BYTES,
  NIL,
  NUMBER,
  outOfMemory,
  STRING,
  TABLE,
} from './luaVm.js';

export const MAX_DEPTH = 1000;
const CR = 0x0d;
const MINUS = 0x2d;
const ZERO = 0x30;
/** The memory of a converted value besides its bytes. */
const VALUE_OVERHEAD_BYTES = 32;

/** Bounds one conversion: a small Lua table can refer to the same large value many times. */
export class ConversionSize {
  #bytes = 0;

  /** Counts one value, also in the running budget. */
  add(bytes = 0): void {
    this.#bytes += VALUE_OVERHEAD_BYTES + bytes;
    if (this.#bytes > MAX_MEMORY_BYTES) throw outOfMemory();
    chargeObjects(1);
  }
}

/** Pushes text as UTF-8. */
function pushText(vm: LuaVm, text: string): void {
  vm.pushString(isShortAscii(text) ? text : Buffer.from(text));
}

/** Pushes `{[field] = text}`. */
export function pushTagged(vm: LuaVm, field: 'ok' | 'err', text: Uint8Array | string): void {
  vm.pushTable();
  if (typeof text === 'string') pushText(vm, text);
  else vm.pushString(text);
  vm.setField(field);
}

/** Pushes the reply at `start`, which the core or `ReplyWriter` has encoded. Returns its end. */
export function pushReply(vm: LuaVm, bytes: Uint8Array, start: number): number {
  const type = String.fromCharCode(bytes[start] as number);
  let number = 0;
  let end = start + 1;
  for (; bytes[end] !== CR; end++) number = 10 * number + (bytes[end] as number) - ZERO;
  const next = end + 2;
  const isNegative = bytes[start + 1] === MINUS;
  chargeWork(4 * COST.step);
  if (type === '_') vm.pushNil();
  else if (type === ':') {
    const isPlain = !isNegative && number <= Number.MAX_SAFE_INTEGER;
    vm.pushNumber(isPlain ? number : numberAt(bytes, start + 1, end));
  } else if (type === '+' || type === '-' || type === ',') {
    vm.pushTable();
    if (type === ',') vm.pushNumber(numberAt(bytes, start + 1, end));
    else vm.pushRange(bytes, start + 1, end);
    vm.setField(type === ',' ? 'double' : type === '+' ? 'ok' : 'err');
  } else if (isNegative) vm.pushBoolean(false);
  else if (type === '$') {
    vm.pushRange(bytes, next, next + number);
    return next + number + 2;
  } else return pushAggregate(vm, type, number, bytes, next);
  return next;
}

function numberAt(bytes: Uint8Array, at: number, end: number): number {
  return Number(String.fromCharCode(...bytes.subarray(at, end)).replace('inf', 'Infinity'));
}

function pushAggregate(vm: LuaVm, type: string, count: number, bytes: Uint8Array, start: number) {
  let at = start;
  vm.reserve();
  vm.pushTable(type === '*' ? count : 0);
  if (type !== '*') vm.pushTable();
  for (let n = 1; n <= count; n++) {
    at = pushReply(vm, bytes, at);
    if (type === '*') {
      vm.setElement(n);
      continue;
    }
    if (type === '%') at = pushReply(vm, bytes, at);
    else vm.pushBoolean(true);
    vm.c.lua_rawset(vm.state, -3);
  }
  if (type !== '*') vm.setField(type === '%' ? 'map' : 'set');
  return at;
}

/** Converts what a script returns. */
export class ReplyReader {
  readonly #vm: LuaVm;
  readonly #version: RespVersion;
  readonly #size = new ConversionSize();

  constructor(vm: LuaVm, version: RespVersion) {
    this.#vm = vm;
    this.#version = version;
  }

  /** Reads the value on top, and leaves it there. */
  read(depth = 0): Reply {
    const vm = this.#vm;
    this.#size.add();
    switch (vm.typeAt(-1)) {
      case STRING:
        return this.#bytes();
      case NUMBER: {
        const value = Math.trunc(vm.numberAt(-1));
        return Number.isSafeInteger(value) ? value : truncateToInt64(value);
      }
      case BOOLEAN:
        if (this.#version === 3) return { type: 'boolean', value: vm.booleanAt(-1) };
        return vm.booleanAt(-1) ? 1 : null;
      case TABLE:
        if (depth >= MAX_DEPTH || !vm.reserve()) return error('ERR reached lua stack limit');
        return this.#tagged(depth + 1) ?? this.#array(depth + 1);
      default:
        return null;
    }
  }

  #bytes(): Buffer {
    const bytes = this.#vm.bytesAt(-1);
    // A `Buffer` object takes more memory than other values.
    this.#size.add(bytes.length + VALUE_OVERHEAD_BYTES);
    return bytes;
  }

  #field(name: string, type: number, read: () => Reply | undefined): Reply | undefined {
    const reply = this.#vm.getField(name) === type ? read() : undefined;
    this.#vm.pop();
    return reply;
  }

  #tagged(depth: number): Reply | undefined {
    const vm = this.#vm;
    chargeWork(2 * COST.object);
    if (!vm.mayHaveFields()) return undefined;
    const text = (): string => readText(this.#bytes());
    return (
      this.#field('err', STRING, () => error(text())) ??
      this.#field('ok', STRING, () => status(text())) ??
      this.#field('double', NUMBER, () => double(vm.numberAt(-1))) ??
      this.#field('big_number', STRING, text) ??
      this.#field('verbatim_string', TABLE, () =>
        this.#field('string', STRING, () => verbatim(text())),
      ) ??
      this.#field('map', TABLE, () => map(this.#pairs(depth, true))) ??
      this.#field('set', TABLE, () => set(this.#pairs(depth, false)))
    );
  }

  #pairs(depth: number, hasValues: boolean): Reply[] {
    const vm = this.#vm;
    const items: Reply[] = [];
    vm.forEachPair(() => {
      vm.c.lua_pushvalue(vm.state, -2);
      items.push(this.read(depth));
      vm.pop();
      if (hasValues) items.push(this.read(depth));
    });
    return items;
  }

  /** Ends at the first nil. */
  #array(depth: number): Reply {
    const vm = this.#vm;
    const items: Reply[] = [];
    for (;;) {
      vm.getElement(items.length + 1);
      const isEnd = vm.typeAt(-1) === NIL;
      if (!isEnd) items.push(this.read(depth));
      vm.pop();
      if (isEnd) return items;
    }
  }
}
