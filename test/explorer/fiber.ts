/**
 * One instance of the instrumented core, whose calls can be suspended at any memory access and
 * resumed later. While it is suspended, Asyncify keeps its stack in memory after the arena.
 */
import { INTERRUPTED } from '../../src/redis/engine/workspace.js';
import type { CoreFunctions } from '../../src/store/core.js';

/** Maximum size of a suspended stack. Without optimization, some exceed 32 KiB. */
export const STACK_BYTES = 262_144;
const STACK_HEADER_BYTES = 8;

/** Exports of the instrumented core. */
export interface FiberExports extends CoreFunctions {
  sipHash13(at: number, length: number, key0: bigint, key1: bigint): bigint;
  asyncify_start_unwind(stackAt: number): void;
  asyncify_stop_unwind(): void;
  asyncify_start_rewind(stackAt: number): void;
  asyncify_stop_rewind(): void;
}

/** Called before each memory access (`writes` is 1 or 0). It may suspend the fiber. */
export type AccessHook = (address: number, bytes: number, writes: number) => void;

function throwUnexpected(): never {
  throw new Error('the core has called an import');
}

function unwind(): never {
  throw INTERRUPTED;
}

export class Fiber {
  readonly exports: FiberExports;
  /** Return value of the last completed call. */
  result = 0;
  /** Whether the stack is being rewound. The next hook call is then the suspension point. */
  rewinding = false;
  readonly #words: Uint32Array;
  readonly #stackAt: number;
  readonly #globals: WebAssembly.Global[];
  #globalValues: unknown[] = [];
  #call: (() => number) | undefined;
  #suspended = false;
  #unwinding = false;

  constructor(
    module: WebAssembly.Module,
    memory: WebAssembly.Memory,
    stackAt: number,
    point: AccessHook,
  ) {
    // The others are for several arenas, the disk tier and large replies.
    const unused = WebAssembly.Module.imports(module).map(({ name }) => [name, throwUnexpected]);
    const env = { ...Object.fromEntries(unused), memory, point, unwind };
    const instance = new WebAssembly.Instance(module, { env });
    this.exports = instance.exports as unknown as FiberExports;
    this.#words = new Uint32Array(memory.buffer);
    this.#stackAt = stackAt;
    this.#globals = Object.entries(instance.exports)
      .filter(([name]) => name.includes('/'))
      .map(([, global]) => global as WebAssembly.Global);
  }

  /** The value of a constant that the core exports. Throws if it does not exist. */
  constant(name: string): number {
    const global = (this.exports as unknown as Record<string, unknown>)[name];
    if (!(global instanceof WebAssembly.Global))
      throw new Error(`the core does not export ${name}`);
    return Number(global.value);
  }

  /** Whether a call is in progress. */
  get busy(): boolean {
    return this.#call !== undefined;
  }

  /** Prepares a call for `resume` to run. */
  begin(call: () => number): void {
    this.#call = call;
  }

  /** Runs the call until it is suspended (false) or completes (true). */
  resume(): boolean {
    const call = this.#call;
    if (call === undefined) throw new Error('there is no call to resume');
    if (this.#suspended) {
      this.#suspended = false;
      this.rewinding = true;
      this.exports.asyncify_start_rewind(this.#stackAt);
    }
    const result = call();
    if (this.#unwinding) {
      this.#unwinding = false;
      this.exports.asyncify_stop_unwind();
      this.#suspended = true;
      return false;
    }
    this.result = result;
    this.#call = undefined;
    return true;
  }

  /** Suspends the call. Valid only inside the access hook, which must then return immediately. */
  suspend(): void {
    const at = this.#stackAt >> 2;
    this.#words[at] = this.#stackAt + STACK_HEADER_BYTES;
    this.#words[at + 1] = this.#stackAt + STACK_BYTES;
    this.#unwinding = true;
    this.exports.asyncify_start_unwind(this.#stackAt);
  }

  /** Ends the rewind. Must be called from the access hook at the suspension point. */
  finishRewind(): void {
    this.rewinding = false;
    this.exports.asyncify_stop_rewind();
  }

  /** Saves the instance's globals. */
  snapshot(): void {
    this.#globalValues = this.#globals.map((global) => global.value);
  }

  /** Abandons the call in progress and restores the saved globals. */
  reset(): void {
    this.#call = undefined;
    this.#suspended = false;
    this.#unwinding = false;
    this.rewinding = false;
    this.#globals.forEach((global, index) => {
      global.value = this.#globalValues[index];
    });
  }
}
