/**
 * Between replies and Lua values, by the rules of Redis' "Lua API reference", "Data type
 * conversion".
 */
import {
  double,
  error,
  type Reply,
  type RespVersion,
  status,
  verbatim,
} from '../../protocol/resp/reply.js';
import { isShortAscii, ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { readText } from '../../protocol/text.js';
import { truncateToInt64 } from './integerFormats.js';
import {
  BOOLEAN,
  checkMemory,
  type LuaVm,
  NIL,
  NUMBER,
  OBJECT_CHARGE,
  STEP_CHARGE,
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
  readonly #vm: LuaVm;
  #bytes = 0;

  constructor(vm: LuaVm) {
    this.#vm = vm;
  }

  reset(): void {
    this.#bytes = 0;
  }

  /** Counts one value, also in the running budget. */
  add(bytes = 0): void {
    this.#bytes += VALUE_OVERHEAD_BYTES + bytes;
    checkMemory(this.#bytes);
    this.#vm.charge(OBJECT_CHARGE);
  }
}

/** Pushes `{[field] = text}`. A string is encoded as UTF-8. */
export function pushTagged(vm: LuaVm, field: 'ok' | 'err', text: Uint8Array | string): void {
  vm.pushTable();
  vm.pushString(typeof text !== 'string' || isShortAscii(text) ? text : Buffer.from(text));
  vm.setField(field);
}

/** Pushes the reply at `start`, which the core or `ReplyWriter` has encoded. Returns its end. */
export function pushReply(vm: LuaVm, view: DataView, start: number): number {
  const type = String.fromCharCode(view.getUint8(start));
  let number = 0;
  let end = start + 1;
  for (; view.getUint8(end) !== CR; end++) number = 10 * number + (view.getUint8(end) - ZERO);
  const next = end + 2;
  const isNegative = view.getUint8(start + 1) === MINUS;
  vm.charge(4 * STEP_CHARGE);
  if (type === '_') vm.pushNil();
  else if (type === ':') {
    const isPlain = !isNegative && number <= Number.MAX_SAFE_INTEGER;
    vm.pushNumber(isPlain ? number : numberAt(view, start + 1, end));
  } else if (type === '+' || type === '-' || type === ',') {
    vm.pushTable(0, 1);
    vm.pushString(type === ',' ? 'double' : type === '+' ? 'ok' : 'err');
    if (type === ',') vm.pushNumber(numberAt(view, start + 1, end));
    else vm.pushRange(view, start + 1, end);
    vm.c.lua_rawset(vm.state, -3);
  } else if (isNegative) vm.pushBoolean(false);
  else if (type === '$') {
    vm.pushRange(view, next, next + number);
    return next + number + 2;
  } else return pushAggregate(vm, type, number, view, next);
  return next;
}

function numberAt(view: DataView, at: number, end: number): number {
  let text = '';
  for (let n = at; n < end; n++) text += String.fromCharCode(view.getUint8(n));
  return Number(text.replace('inf', 'Infinity'));
}

function pushAggregate(vm: LuaVm, type: string, count: number, view: DataView, start: number) {
  let at = start;
  vm.reserve();
  vm.pushTable(type === '*' ? count : 0);
  if (type !== '*') vm.pushTable();
  for (let n = 1; n <= count; n++) {
    at = pushReply(vm, view, at);
    if (type === '*') {
      vm.setElement(n);
      continue;
    }
    if (type === '%') at = pushReply(vm, view, at);
    else vm.pushBoolean(true);
    vm.c.lua_rawset(vm.state, -3);
  }
  if (type !== '*') vm.setField(type === '%' ? 'map' : 'set');
  return at;
}

/** Encodes what a script returns. */
export class ReplyEncoder {
  readonly #vm: LuaVm;
  #out = new ReplyWriter(2, 0);
  /** The one that the script has chosen, which may not be the client's. */
  #version: RespVersion = 2;
  readonly #size: ConversionSize;

  constructor(vm: LuaVm) {
    this.#size = new ConversionSize(vm);
    this.#vm = vm;
  }

  encodeTop(out: ReplyWriter, version: RespVersion): void {
    this.#out = out;
    this.#version = version;
    this.#size.reset();
    this.encode(this.#vm.slot(-1), 0);
  }

  encode(slot: number, depth: number): void {
    const vm = this.#vm;
    const out = this.#out;
    const type = vm.typeOf(slot);
    this.#size.add();
    if (type === STRING) {
      const at = vm.stringOf(slot);
      const length = vm.chargeString(at);
      this.#size.add(length);
      out.bulkRange(vm.view, at, at + length);
    } else if (type === NUMBER) {
      const value = Math.trunc(vm.numberOf(slot));
      out.integer(Number.isSafeInteger(value) ? value : truncateToInt64(value));
    } else if (type === TABLE) this.#table(slot, depth + 1);
    else if (type !== BOOLEAN) out.null();
    else if (this.#version === 3) out.write({ type: 'boolean', value: vm.booleanOf(slot) });
    else out.write(vm.booleanOf(slot) ? 1 : null);
  }

  #table(slot: number, depth: number): void {
    const vm = this.#vm;
    vm.pushCopy(slot);
    vm.charge(2 * OBJECT_CHARGE);
    if (depth > MAX_DEPTH || !vm.reserve()) this.#out.write(error('ERR reached lua stack limit'));
    else if (!vm.hasNodes() || !this.#tagged(depth)) this.#array(depth);
    vm.pop();
  }

  #text(): string {
    const bytes = this.#vm.bytesAt(-1);
    this.#size.add(bytes.length);
    return readText(bytes);
  }

  /** If the table on top has such a field, calls `encode` with its value on top. */
  #field(name: string, type: number, encode: () => boolean): boolean {
    const isEncoded = this.#vm.getField(name) === type && encode();
    this.#vm.pop();
    return isEncoded;
  }

  #tagged(depth: number): boolean {
    const write = (reply: Reply): true => {
      this.#out.write(reply);
      return true;
    };
    return (
      this.#field('err', STRING, () => write(error(this.#text()))) ||
      this.#field('ok', STRING, () => write(status(this.#text()))) ||
      this.#field('double', NUMBER, () => write(double(this.#vm.numberAt(-1)))) ||
      this.#field('big_number', STRING, () => write(this.#text())) ||
      this.#field('verbatim_string', TABLE, () =>
        this.#field('string', STRING, () => write(verbatim(this.#text()))),
      ) ||
      this.#field('map', TABLE, () => this.#pairs('map', depth)) ||
      this.#field('set', TABLE, () => this.#pairs('set', depth))
    );
  }

  #pairs(type: 'map' | 'set', depth: number): true {
    const vm = this.#vm;
    const width = type === 'map' ? 2 : 1;
    let left = width * vm.countKeys().count;
    this.#out.aggregateHeader(type, left);
    vm.forEachPair((key, value) => {
      this.encode(key, depth);
      if (type === 'map') this.encode(value, depth);
      left -= width;
    });
    // The collector may have taken some out of a weak table meanwhile.
    for (; left > 0; left--) this.#out.null();
    return true;
  }

  /** Ends at the first nil. */
  #array(depth: number): void {
    const vm = this.#vm;
    let count = 0;
    while (vm.typeOf(vm.elementAt(count + 1)) !== NIL) count++;
    vm.charge(count * STEP_CHARGE);
    this.#out.arrayHeader(count);
    for (let position = 1; position <= count; position++)
      this.encode(vm.elementAt(position), depth);
  }
}
