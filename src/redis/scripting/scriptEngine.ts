/**
 * Compiles and runs scripts on one thread, within the budget of work and the limit on memory.
 *
 * A limit throws a JavaScript exception, which Lua cannot catch. The instance is then discarded,
 * with the call's buffered writes and messages. The timeout of `node:vm` would not do, because it
 * could stop a script in the middle of an operation on the store.
 */

import { BytesMemo } from '../../base/bytesMemo.js';
import { mapKeyOf } from '../../base/mapKey.js';
import type { Random } from '../../base/random.js';
import { MIB } from '../../base/sizes.js';
import { COST, chargeWork, withoutCharge } from '../../base/workBudget.js';
import { NOTHING_STORED } from '../../protocol/resp/call.js';
import { error, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { WasmModule } from '../../store/wasm.js';
import { parseInteger } from '../engine/arguments.js';
import type { Script } from '../engine/script.js';
import { openBitLibrary } from './bitLibrary.js';
import { ReplyEncoder } from './conversions.js';
import { openJsonLibrary } from './jsonLibrary.js';
import { compileLua } from './luaModule.js';
import {
  BOOLEAN,
  LuaVm,
  maxMemoryBytes,
  NUMBER,
  REGISTRY,
  STRING,
  TABLE,
  TYPE_NAMES,
} from './luaVm.js';
import { openMessagePackLibrary } from './messagePackLibrary.js';
import { openRedisLibrary, type Run } from './redisLibrary.js';
import { BYTECODE_MARK, openSandbox } from './sandbox.js';
import { CallAborted, type ScriptHost } from './scriptHost.js';
import { MAX_SCRIPT_BYTES, parseScript, sha1Of } from './scriptSource.js';
import { openStructLibrary } from './structLibrary.js';

/** Beyond any, the instance is replaced, and scripts are compiled again when they next run. */
const MAX_COMPILED_SCRIPTS = 2000;
const MAX_COMPILED_BYTES = 4 * MIB;
const MAX_KEPT_BYTES = 10 * MIB;
/** For the instances of all users. Beyond it, the least recently used ones are discarded. */
const MAX_TOTAL_BYTES = 64 * MIB;
/** The work of replacing an instance. */
const INSTANCE_COST = 3000;
/** How far up the stack to look for the line of an error, past C functions. */
const MAX_ERROR_LEVELS = 4;
/** The bottom of the main stack, which no script can reach. KEYS and ARGV are the latest ones. */
const STACK = { globals: 1, errorHandler: 2, KEYS: 3, ARGV: 4 } as const;
const FIRST_KEY = 3;
const ZERO = 0x30;
const COMPILE_ERROR = 'ERR Error compiling script (new function):';

interface CompiledScript {
  /** The address of its function, which Lua's registry keeps alive. */
  readonly closure: number;
  readonly sha: string;
  /** Undefined without a shebang. */
  readonly mayWrite: boolean | undefined;
}

/** Parses a plain argument of one or two digits, without making a string. */
function shortNumberOf(script: Script, n: number): number | undefined {
  const length = script.end(n) - script.at(n);
  const ones = (script.bytes[script.end(n) - 1] as number) - ZERO;
  const tens = length === 2 ? (script.bytes[script.at(n)] as number) - ZERO : 0;
  const isPlain = ones >= 0 && ones <= 9 && (length === 1 || (tens > 0 && tens <= 9));
  return isPlain ? 10 * tens + ones : undefined;
}

/** Throws `ReplyError`. */
function keyCountOf(script: Script): number {
  const count = shortNumberOf(script, 2) ?? parseInteger(script.buffer(2));
  if (count > script.count - FIRST_KEY)
    throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new ReplyError("ERR Number of keys can't be negative");
  return count;
}

/** A sandbox and the scripts that it has compiled. */
class Interpreter {
  readonly #vm: LuaVm;
  /** By source. */
  readonly #scripts = new Map<string, CompiledScript>();
  readonly #recentScripts = new BytesMemo<CompiledScript>(MAX_SCRIPT_BYTES);
  /** By the `Buffer` in the cache of sources, which saves comparing them. */
  readonly #cachedScripts = new WeakMap<Buffer, CompiledScript>();
  readonly #encoder: ReplyEncoder;
  #scriptBytes = 0;
  #run: Run | undefined;
  /** Such as `user_script:1`. */
  #errorPosition = '';

  constructor(vm: LuaVm, random: Random) {
    this.#vm = vm;
    this.#encoder = new ReplyEncoder(vm);
    const libraries = {
      redis: () => openRedisLibrary(vm, () => this.#run as Run),
      cjson: openJsonLibrary,
      cmsgpack: openMessagePackLibrary,
      bit: openBitLibrary,
      struct: openStructLibrary,
    };
    openSandbox(vm, libraries, random.below(2 ** 31));
    vm.pushFunction(() => this.#recordErrorPosition());
    vm.c.lua_settop(vm.state, STACK.ARGV);
    vm.settle();
  }

  get isTooLarge(): boolean {
    const isFull =
      this.#scripts.size > MAX_COMPILED_SCRIPTS || this.#scriptBytes > MAX_COMPILED_BYTES;
    return isFull || this.memoryBytes > MAX_KEPT_BYTES;
  }

  get memoryBytes(): number {
    return this.#vm.memoryBytes;
  }

  /** `isCached` says that `script` recurs and never changes. Throws `ReplyError`. */
  compile(script: Buffer, isCached = false): CompiledScript {
    const recent = this.#recentScripts;
    const { length } = script;
    chargeWork(2 * COST.command + length * COST.byte);
    let found = isCached ? this.#cachedScripts.get(script) : recent.get(script, 0, length);
    if (found !== undefined) return found;
    found = this.#compileOnce(script);
    if (isCached) this.#cachedScripts.set(script, found);
    else recent.set(script, 0, length, found);
    return found;
  }

  #compileOnce(script: Buffer): CompiledScript {
    const source = mapKeyOf(script);
    const known = this.#scripts.get(source);
    if (known !== undefined) return known;
    const vm = this.#vm;
    const { code, flags } = parseScript(script);
    if (code[0] === BYTECODE_MARK)
      throw new ReplyError(`${COMPILE_ERROR} bytecode cannot be loaded`);
    if (!vm.compile(code, '@user_script')) {
      const message = vm.bytesAt(-1).toString();
      vm.pop();
      vm.settle();
      throw new ReplyError(`${COMPILE_ERROR} ${message}`);
    }
    const closure = vm.c.lua_topointer(vm.state, -1);
    vm.c.luaL_ref(vm.state, REGISTRY);
    const mayWrite = flags && !flags.includes('no-writes');
    const compiled = { closure, sha: sha1Of(script), mayWrite };
    this.#scripts.set(source, compiled);
    this.#scriptBytes += script.length;
    vm.settle();
    return compiled;
  }

  run(host: ScriptHost, script: Script, isReadOnly: boolean, output: ReplyWriter): void {
    const vm = this.#vm;
    const { source } = script;
    const keysEnd = FIRST_KEY + keyCountOf(script);
    const { closure, sha, mayWrite } = this.compile(
      source ?? script.buffer(1),
      source !== undefined,
    );
    if (isReadOnly && mayWrite)
      throw new ReplyError('ERR Can not execute a script with write flag using *_ro command.');
    const run: Run = { host, isReadOnly: isReadOnly || mayWrite === false, version: 2 };
    this.#run = run;
    this.#errorPosition = '';
    this.#setArray(STACK.KEYS, script, FIRST_KEY, keysEnd);
    this.#setArray(STACK.ARGV, script, keysEnd, script.count);
    vm.pushClosure(closure);
    if (vm.c.lua_pcall(vm.state, 0, 1, STACK.errorHandler) !== 0)
      output.write(this.#errorReply(sha));
    else this.#encoder.encodeTop(output, run.version);
    vm.pop(vm.top - STACK.ARGV);
    this.#run = undefined;
    vm.settle();
  }

  /**
   * A script can keep nothing for the next one. So the last table is used again, if overwriting its
   * elements leaves it exactly like a new one.
   */
  #setArray(index: number, script: Script, from: number, to: number): void {
    const vm = this.#vm;
    if (!vm.isPlainArray(index, to - from)) this.#replaceArray(index, to - from);
    for (let n = from; n < to; n++) {
      vm.pushRange(script.view, script.at(n), script.end(n));
      vm.c.lua_rawseti(vm.state, index, n - from + 1);
    }
  }

  /** A stack has room for the few values that this takes. */
  #replaceArray(index: number, length: number): void {
    const vm = this.#vm;
    vm.pushTable(length);
    vm.pushString(index === STACK.KEYS ? 'KEYS' : 'ARGV');
    vm.pushCopy(vm.slot(-2));
    vm.c.lua_rawset(vm.state, STACK.globals);
    vm.c.lua_replace(vm.state, index);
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

  #errorReply(sha: string): Reply {
    const vm = this.#vm;
    const type = vm.typeAt(-1);
    let text: string;
    if (type === TABLE)
      text = vm.getField('err') === STRING ? vm.bytesAt(-1).toString() : 'ERR unknown error';
    else if (type === STRING || type === NUMBER) text = `ERR ${vm.bytesAt(-1)}`;
    else text = `ERR ${type === BOOLEAN ? vm.booleanAt(-1) : TYPE_NAMES[type]}`;
    const position = this.#errorPosition;
    return error(position ? `${text} script: ${sha}, on @${position}.` : text);
  }
}

/**
 * Each user has an instance of the interpreter. In a shared one, a script could seed another user's
 * `math.random`, and tell from the memory in use whether a string is already interned.
 */
export class ScriptEngine {
  readonly #module: WasmModule;
  readonly #random: Random;
  /** By user, the most recently used one last. */
  readonly #interpreters = new Map<string, Interpreter>();
  #lastUser: string | undefined;

  private constructor(module: WasmModule, random: Random) {
    this.#module = module;
    this.#random = random;
  }

  static async load(random: Random): Promise<ScriptEngine> {
    return new ScriptEngine(await compileLua(), random);
  }

  /** Throws like `run` unless the script compiles. */
  check(user: string, script: Buffer): void {
    this.#withInterpreter(user, (interpreter) => interpreter.compile(script));
  }

  /**
   * Appends the reply. After an error of the script, its earlier writes remain, as in Redis.
   * Throws `ReplyError` if it cannot start, and `CallAborted` or `OverBudgetError` at a limit.
   */
  run(host: ScriptHost, script: Script, isReadOnly: boolean, output: ReplyWriter): void {
    this.#withInterpreter(host.user, (own) => own.run(host, script, isReadOnly, output));
  }

  /** After any exception but `ReplyError`, the instance is in an undefined state. */
  #withInterpreter(user: string, task: (interpreter: Interpreter) => void): void {
    const known = this.#interpreters.get(user);
    const interpreter =
      known ?? withoutCharge(() => new Interpreter(new LuaVm(this.#module), this.#random));
    const knownBytes = known?.memoryBytes;
    let isUsable = true;
    try {
      task(interpreter);
    } catch (thrown) {
      isUsable = thrown instanceof ReplyError;
      if (thrown instanceof RangeError && /call stack/.test(thrown.message))
        throw new CallAborted(`ERR the script exceeded the stack limit${NOTHING_STORED}`);
      throw thrown;
    } finally {
      if (isUsable) this.#keep(user, interpreter, interpreter.memoryBytes !== knownBytes);
      else this.#interpreters.delete(user);
    }
  }

  #keep(user: string, interpreter: Interpreter, hasGrown: boolean): void {
    const interpreters = this.#interpreters;
    if (user === this.#lastUser && !hasGrown && !interpreter.isTooLarge) return;
    this.#lastUser = user;
    interpreters.delete(user);
    if (interpreter.isTooLarge) chargeWork(INSTANCE_COST);
    else interpreters.set(user, interpreter);
    if (!hasGrown) return;
    let bytes = 0;
    for (const [owner, { memoryBytes }] of [...interpreters].reverse()) {
      bytes += memoryBytes;
      if (bytes > Math.min(2 * maxMemoryBytes(), MAX_TOTAL_BYTES)) interpreters.delete(owner);
    }
  }
}
