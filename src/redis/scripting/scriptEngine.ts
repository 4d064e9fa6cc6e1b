/** Compiles and runs scripts on one thread, within the limits on time and memory. */

import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { error, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import type { WasmModule } from '../../store/wasm.js';
import { CallAborted, type Keyspace } from '../datatypes/keyspace.js';
import type { Arguments } from '../datatypes/redisCommand.js';
import { openBitLibrary } from './bitLibrary.js';
import { pushArray, ReplyReader } from './conversions.js';
import { openJsonLibrary } from './jsonLibrary.js';
import { compileLua } from './luaModule.js';
import { BOOLEAN, LuaVm, NUMBER, REGISTRY, STRING, TABLE, TYPE_NAMES } from './luaVm.js';
import { openMessagePackLibrary } from './messagePackLibrary.js';
import { openRedisLibrary, type Run } from './redisLibrary.js';
import { BYTECODE_MARK, openSandbox } from './sandbox.js';
import { parseScript, sha1Of } from './scriptSource.js';

/** For all scripts of one call together. */
export const TIME_LIMIT_MS = 250;
/** Beyond either, the instance is replaced, and scripts are compiled again when they next run. */
const MAX_COMPILED_SCRIPTS = 2000;
const MAX_COMPILED_BYTES = 4 * 1024 * 1024;
/** How far up the stack to look for the line of an error, past C functions. */
const MAX_ERROR_LEVELS = 4;
const COMPILE_ERROR = 'ERR Error compiling script (new function):';

export interface Invocation {
  readonly script: Buffer;
  readonly keys: Arguments;
  readonly values: Arguments;
  readonly isReadOnly: boolean;
}

interface CompiledScript {
  readonly reference: number;
  readonly flags: readonly string[] | undefined;
}

/** A sandbox and the scripts that it has compiled. */
class Interpreter {
  readonly #vm: LuaVm;
  /** References are those of Lua's registry. */
  readonly #globals: number;
  readonly #errorHandler: number;
  /** By source as Latin-1. */
  readonly #scripts = new Map<string, CompiledScript>();
  #scriptBytes = 0;
  #run: Run | undefined;
  /** Such as `user_script:1`. */
  #errorPosition = '';

  constructor(vm: LuaVm, random: Random) {
    this.#vm = vm;
    const libraries = {
      redis: () => openRedisLibrary(vm, () => this.#run as Run),
      cjson: openJsonLibrary,
      cmsgpack: openMessagePackLibrary,
      bit: openBitLibrary,
    };
    this.#globals = openSandbox(vm, libraries, random.below(2 ** 31));
    vm.pushFunction(() => this.#recordErrorPosition());
    this.#errorHandler = vm.c.luaL_ref(vm.state, REGISTRY);
  }

  get isTooLarge(): boolean {
    const isFull =
      this.#scripts.size > MAX_COMPILED_SCRIPTS || this.#scriptBytes > MAX_COMPILED_BYTES;
    return isFull || this.#vm.hasGrown;
  }

  /** Throws `ReplyError`. */
  compile(script: Buffer): CompiledScript {
    const source = script.toString('latin1');
    const known = this.#scripts.get(source);
    if (known !== undefined) return known;
    const vm = this.#vm;
    const { code, flags } = parseScript(script);
    if (code[0] === BYTECODE_MARK)
      throw new ReplyError(`${COMPILE_ERROR} bytecode cannot be loaded`);
    if (!vm.compile(code, '@user_script')) {
      const message = vm.bytesAt(-1).toString();
      vm.pop();
      throw new ReplyError(`${COMPILE_ERROR} ${message}`);
    }
    const compiled = { reference: vm.c.luaL_ref(vm.state, REGISTRY), flags };
    this.#scripts.set(source, compiled);
    this.#scriptBytes += source.length;
    return compiled;
  }

  run(keyspace: Keyspace, { script, keys, values, isReadOnly }: Invocation): Reply {
    const vm = this.#vm;
    const { c, state } = vm;
    const { reference, flags } = this.compile(script);
    if (isReadOnly && flags?.includes('no-writes') === false)
      throw new ReplyError('ERR Can not execute a script with write flag using *_ro command.');
    const run: Run = {
      keyspace,
      isReadOnly: isReadOnly || flags?.includes('no-writes') === true,
      version: 2,
    };
    this.#run = run;
    this.#errorPosition = '';
    c.lua_rawgeti(state, REGISTRY, this.#globals);
    pushArray(vm, keys, 2);
    vm.setField('KEYS');
    pushArray(vm, values, 2);
    vm.setField('ARGV');
    c.lua_rawgeti(state, REGISTRY, this.#errorHandler);
    c.lua_rawgeti(state, REGISTRY, reference);
    const hasFailed = c.lua_pcall(state, 0, 1, -2) !== 0;
    const reply = hasFailed ? this.#errorReply(script) : new ReplyReader(vm, run.version).read();
    c.lua_settop(state, 0);
    this.#run = undefined;
    return reply;
  }

  #recordErrorPosition(): number {
    const vm = this.#vm;
    for (let level = 1; level <= MAX_ERROR_LEVELS && this.#errorPosition === ''; level++) {
      vm.c.luaL_where(vm.state, level);
      this.#errorPosition = vm.textAt(-1).replace(/: $/, '');
      vm.pop();
    }
    return 1;
  }

  #errorReply(script: Buffer): Reply {
    const vm = this.#vm;
    const type = vm.typeAt(-1);
    let text: string;
    if (type === TABLE)
      text = vm.getField('err') === STRING ? vm.bytesAt(-1).toString() : 'ERR unknown error';
    else if (type === STRING || type === NUMBER) text = `ERR ${vm.bytesAt(-1)}`;
    else text = `ERR ${type === BOOLEAN ? vm.booleanAt(-1) : TYPE_NAMES[type]}`;
    const position = this.#errorPosition;
    return error(position ? `${text} script: ${sha1Of(script)}, on @${position}.` : text);
  }
}

export class ScriptEngine {
  readonly #module: WasmModule;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #usedMs = new WeakMap<Keyspace, number>();
  #interpreter: Interpreter | undefined;
  #deadlineMs = Number.POSITIVE_INFINITY;

  private constructor(module: WasmModule, clock: Clock, random: Random) {
    this.#module = module;
    this.#clock = clock;
    this.#random = random;
  }

  static async load(clock: Clock, random: Random): Promise<ScriptEngine> {
    return new ScriptEngine(await compileLua(), clock, random);
  }

  /** Throws `ReplyError` or `CallAborted` unless the script compiles. */
  check(script: Buffer): void {
    this.#limited(undefined, (interpreter) => interpreter.compile(script));
  }

  /**
   * An error of the script becomes an error reply, and its earlier writes remain, as in Redis.
   * Throws `ReplyError` if it cannot start, and `CallAborted` if it exceeds a limit.
   */
  run(keyspace: Keyspace, invocation: Invocation): Reply {
    return this.#limited(keyspace, (interpreter) => interpreter.run(keyspace, invocation));
  }

  readonly #checkTime = (): void => {
    if (this.#clock.monotonicMs() <= this.#deadlineMs) return;
    throw new CallAborted(
      `ERR the script exceeded the time limit of ${TIME_LIMIT_MS} ms; nothing was stored`,
    );
  };

  #limited<T>(keyspace: Keyspace | undefined, work: (interpreter: Interpreter) => T): T {
    this.#interpreter ??= new Interpreter(new LuaVm(this.#module, this.#checkTime), this.#random);
    const interpreter = this.#interpreter;
    const usedMs = (keyspace && this.#usedMs.get(keyspace)) ?? 0;
    const startMs = this.#clock.monotonicMs() - usedMs;
    this.#deadlineMs = startMs + TIME_LIMIT_MS;
    try {
      if (usedMs > 0) this.#checkTime();
      return work(interpreter);
    } catch (thrown) {
      if (!(thrown instanceof ReplyError)) this.#interpreter = undefined;
      if (thrown instanceof RangeError && /call stack/.test(thrown.message))
        throw new CallAborted('ERR the script exceeded the stack limit; nothing was stored');
      throw thrown;
    } finally {
      this.#deadlineMs = Number.POSITIVE_INFINITY;
      if (keyspace) this.#usedMs.set(keyspace, this.#clock.monotonicMs() - startMs);
      if (interpreter.isTooLarge) this.#interpreter = undefined;
    }
  }
}
