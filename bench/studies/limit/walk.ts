/** Runs the raw memory accesses of `assembly/walk.ts` over a memory the size of an arena. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { packageFile, packageRoot } from '../../../src/base/packageRoot.js';
import { adviseHugePages } from '../../../src/store/hugePages.js';
import { createMemory, instantiate, PAGE_BYTES, type WasmMemory } from '../../../src/store/wasm.js';
import { KEY_BYTES, VALUE_BYTES } from '../../lib/workload.js';

/** An operation's memory access pattern. */
export type Access = 'read' | 'write' | 'replace';

const LINE_BYTES = 64;
const BUCKET_BYTES = 128;
/**
 * Fractions of the memory used by the base table and the ghost. An arena full of the benchmark's
 * items has about as much again of each.
 */
const TABLE_SHARE = 0.044;
const GHOST_SHARE = 0.01;
const HEADER_BYTES = 18;
const ITEM_BYTES = HEADER_BYTES + KEY_BYTES + VALUE_BYTES;
/** Size of the ring buffer that requests are read from and responses are written to. */
const BUFFER_BYTES = 1 << 20;
/** The last record may extend past the end of the buffer. */
const SLACK_BYTES = 4096;
const TARGET_WORDS = 4;
const TARGET_BYTES = 4 * TARGET_WORDS;
/** Operations per tick, and per prefetch batch as in the core. */
const OPS_PER_TICK = 65_536;
const BATCH = 64;

/** One of several walks that share a memory. Each writes its own part of the store. */
export interface Share {
  readonly memory: WasmMemory;
  readonly index: number;
  readonly count: number;
}

interface Exports {
  compute(rounds: number): void;
  read(
    targets: number,
    count: number,
    bytes: number,
    head: number,
    out: number,
    mask: number,
  ): void;
  write: Writer;
  replace: Writer;
}

type Writer = (
  targets: number,
  count: number,
  bytes: number,
  requests: number,
  requestMask: number,
  storeFrom: number,
  storeEnd: number,
  storeAt: number,
  gap: number,
) => number;

/** Hashes a key to a number below `limit`. */
function scattered(key: number, salt: number, limit: number): number {
  let word = Math.imul(key ^ salt, 0x9e3779b1);
  word = Math.imul(word ^ (word >>> 15), 0x85ebca6b);
  return Math.floor((((word ^ (word >>> 13)) >>> 0) / 2 ** 32) * limit);
}

/** The layout of a memory of `memoryBytes`. */
function layoutOf(memoryBytes: number): { tableBytes: number; ghostBytes: number; end: number } {
  return {
    tableBytes: alignDown(memoryBytes * TABLE_SHARE, BUCKET_BYTES),
    ghostBytes: alignDown(memoryBytes * GHOST_SHARE, LINE_BYTES),
    end: alignDown(memoryBytes, LINE_BYTES),
  };
}

/** Memory that a walk needs for its buffer and precomputed addresses. */
function privateBytes(requests: number): number {
  return BUFFER_BYTES + 2 * SLACK_BYTES + requests * TARGET_BYTES;
}

/** Creates and prefaults a memory for `count` walks of `requests` requests each. */
export function walkMemory(memoryBytes: number, requests: number, count: number): WasmMemory {
  const { end } = layoutOf(memoryBytes);
  const bytes = end + SLACK_BYTES + count * privateBytes(requests);
  const memory = createMemory(Math.ceil(bytes / PAGE_BYTES) + 1);
  // Use huge pages like the core does, or the comparison would be unfair.
  adviseHugePages(memory);
  new Uint8Array(memory.buffer).fill(1);
  return memory;
}

/** Precomputed addresses for a request sequence, and the loop that accesses them. */
export class Walk {
  readonly #exports: Exports;
  readonly #access: Access;
  readonly #count: number;
  readonly #storeFrom: number;
  readonly #storeEnd: number;
  readonly #gap: number;
  readonly #bufferAt: number;
  readonly #targetsAt: number;
  #storeAt: number;
  #next = 0;

  /**
   * Scatters `keys` keys over `memoryBytes` and prepares requests for `requestedKeys`. Uses its own
   * memory unless given a share of one from `walkMemory`.
   */
  constructor(
    memoryBytes: number,
    keys: number,
    requestedKeys: Uint32Array,
    access: Access,
    share: Share = { memory: walkMemory(memoryBytes, requestedKeys.length, 1), index: 0, count: 1 },
  ) {
    const { tableBytes, ghostBytes, end } = layoutOf(memoryBytes);
    const { memory, index, count } = share;
    this.#gap = alignDown(tableBytes + ghostBytes, BUCKET_BYTES);
    const storeFrom = tableBytes + ghostBytes + (access === 'replace' ? this.#gap : 0);
    const filled = (part: number): number =>
      storeFrom + alignDown(((end - storeFrom) / count) * part, LINE_BYTES);
    this.#access = access;
    this.#count = requestedKeys.length;
    this.#storeFrom = filled(index);
    this.#storeEnd = filled(index + 1);
    this.#storeAt = this.#storeFrom;
    this.#bufferAt = end + SLACK_BYTES + index * privateBytes(requestedKeys.length);
    this.#targetsAt = this.#bufferAt + BUFFER_BYTES + SLACK_BYTES;
    this.#exports = load(memory);
    const targets = new Uint32Array(
      memory.buffer,
      this.#targetsAt,
      requestedKeys.length * TARGET_WORDS,
    );
    const stride = (end - 3 * LINE_BYTES - storeFrom) / keys;
    requestedKeys.forEach((key, index) => {
      const at = index * TARGET_WORDS;
      const lines = tableBytes / LINE_BYTES;
      targets[at] = scattered(key, 1, lines) * LINE_BYTES;
      targets[at + 1] = storeFrom + alignDown(scattered(key, 2, keys) * stride, 2);
      targets[at + 2] = scattered(key, 3, lines) * LINE_BYTES;
      targets[at + 3] = tableBytes + scattered(key, 4, ghostBytes / 8) * 8;
    });
  }

  /** Runs a batch of 64 with `rounds` multiplications each. Returns the operation count. */
  batch(rounds: number): number {
    const count = this.tick(BATCH);
    this.#exports.compute(count * rounds);
    return count;
  }

  /** Runs up to `maxCount` operations and returns their count. */
  tick(maxCount = OPS_PER_TICK): number {
    const from = this.#next >= this.#count ? 0 : this.#next;
    const count = Math.min(maxCount, this.#count - from);
    const targets = this.#targetsAt + from * TARGET_BYTES;
    const head = HEADER_BYTES + KEY_BYTES;
    const mask = BUFFER_BYTES - 1;
    this.#next = from + count;
    if (this.#access === 'read') {
      this.#exports.read(targets, count, VALUE_BYTES, head, this.#bufferAt, mask);
      return count;
    }
    this.#storeAt =
      this.#exports[this.#access](
        targets,
        count,
        ITEM_BYTES,
        this.#bufferAt,
        mask,
        this.#storeFrom,
        this.#storeEnd,
        this.#storeAt,
        this.#gap,
      ) >>> 0;
    return count;
  }
}

function alignDown(bytes: number, to: number): number {
  return Math.floor(bytes / to) * to;
}

/** Compiles `build/limit.wasm`, which nothing else needs, in a process of its own. */
export function buildWalk(): void {
  const compiler = fileURLToPath(import.meta.resolve('assemblyscript/bin/asc.js'));
  const args = [compiler, 'bench/studies/limit/assembly/walk.ts', '--target', 'limit'];
  execFileSync(process.execPath, args, { cwd: packageRoot() });
}

function load(memory: WasmMemory): Exports {
  return instantiate(readFileSync(packageFile('build', 'limit.wasm')), memory);
}
