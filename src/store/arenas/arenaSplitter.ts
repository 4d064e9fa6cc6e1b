/**
 * Groups the requests of a frame by arena, using the core's splitter in a small private memory.
 * Each thread has its own.
 */

import { type Core, instantiateCore } from '../core.js';
import { copyShared } from '../sharedMemoryCopy.js';
import { createMemory, PAGE_BYTES, type WasmModule } from '../wasm.js';

/** Enough memory to query the core for the size it needs. */
const PROBE_PAGES = 2;

export class ArenaSplitter {
  readonly frameBytesMax: number;
  readonly #arenas: number;
  readonly #core: Core;
  readonly #memory: Uint8Array<SharedArrayBuffer>;
  readonly #ends: Uint32Array<SharedArrayBuffer>;
  readonly #frameAt: number;
  readonly #partsAt: number;

  constructor(module: WasmModule, arenas: number, frameBytesMax: number) {
    this.frameBytesMax = frameBytesMax;
    this.#arenas = arenas;
    const probe = instantiateCore(module, createMemory(PROBE_PAGES));
    const bytes = probe.functions.splitFormat(frameBytesMax) >>> 0;
    const memory = createMemory(Math.ceil(bytes / PAGE_BYTES));
    this.#core = instantiateCore(module, memory);
    this.#core.functions.splitFormat(frameBytesMax);
    this.#core.functions.fillCrcTables();
    this.#memory = new Uint8Array(memory.buffer);
    this.#ends = new Uint32Array(memory.buffer, 0, arenas);
    this.#frameAt = this.#core.constant('SPLIT_FRAME_AT');
    this.#partsAt = this.#core.functions.splitPartsAt() >>> 0;
  }

  /**
   * Groups the leading single-arena requests of `frame` and returns their total length. `stop`
   * tells why splitting ended.
   */
  split(frame: Uint8Array, permissions = 0): number {
    copyShared(this.#memory, this.#frameAt, frame);
    return this.#core.functions.split(frame.length, this.#arenas, permissions) >>> 0;
  }

  /**
   * The opcode of the barrier request that ended the last split, the core's `SPLIT_MALFORMED`, or 0
   * if the whole frame was split.
   */
  get stop(): number {
    return this.#core.functions.splitStop();
  }

  #partAt(arena: number): number {
    return arena === 0 ? this.#partsAt : (this.#ends[arena - 1] as number);
  }

  /** Length of the last frame's requests for `arena`. */
  partBytes(arena: number): number {
    return (this.#ends[arena] as number) - this.#partAt(arena);
  }

  /** The last frame's requests for `arena`, valid until the next `split`. */
  part(arena: number): Uint8Array {
    return this.#memory.subarray(this.#partAt(arena), this.#ends[arena]);
  }
}
