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
import { expandRanges, formatDouble, isShortAscii } from '../../protocol/resp/replyWriter.js';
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

function pushArray(vm: LuaVm, items: readonly Reply[], version: RespVersion): void {
  vm.reserve();
  vm.pushTable(items.length);
  for (let at = 0; at < items.length; at++) {
    pushReply(vm, items[at] as Reply, version);
    vm.setElement(at + 1);
  }
}

/** `version` is the one that the script chose with `redis.setresp`. */
export function pushReply(vm: LuaVm, reply: Reply, version: RespVersion): void {
  chargeWork(4 * COST.step);
  if (reply === null) {
    if (version === 3) vm.pushNil();
    else vm.pushBoolean(false);
  } else if (typeof reply === 'number' || typeof reply === 'bigint') vm.pushNumber(Number(reply));
  else if (typeof reply === 'string') pushText(vm, reply);
  else if (reply instanceof Uint8Array) vm.pushString(reply);
  else if (!('type' in reply)) pushArray(vm, reply, version);
  else if (reply.type === 'ranges') {
    chargeObjects(reply.hasScores ? reply.bounds.length : reply.bounds.length / 2);
    pushReply(vm, expandRanges(reply), version);
  } else if ('items' in reply) {
    if (version === 2 || reply.type === 'push') pushArray(vm, reply.items, version);
    else pushAggregate(vm, reply.type, reply.items);
  } else if (reply.type === 'nullArray') pushReply(vm, null, version);
  else if (reply.type === 'boolean') {
    if (version === 3) vm.pushBoolean(reply.value);
    else vm.pushNumber(Number(reply.value));
  } else if (reply.type === 'double') {
    if (version === 2) vm.pushString(reply.text ?? formatDouble(reply.value));
    else {
      vm.pushTable();
      vm.pushNumber(reply.value);
      vm.setField('double');
    }
  } else if (reply.type === 'verbatim') pushReply(vm, reply.text, version);
  else pushTagged(vm, reply.type === 'status' ? 'ok' : 'err', reply.text);
}

function pushAggregate(vm: LuaVm, type: 'map' | 'set' | 'pairs', items: readonly Reply[]): void {
  if (type === 'pairs') {
    const pairAt = (_: unknown, n: number): Reply => items.slice(2 * n, 2 * n + 2);
    pushArray(vm, Array.from({ length: items.length / 2 }, pairAt), 3);
    return;
  }
  vm.reserve();
  vm.pushTable();
  vm.pushTable();
  for (let at = 0; at < items.length; at++) {
    pushReply(vm, items[at] as Reply, 3);
    if (type === 'map') pushReply(vm, items[++at] as Reply, 3);
    else vm.pushBoolean(true);
    vm.c.lua_rawset(vm.state, -3);
  }
  vm.setField(type);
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
