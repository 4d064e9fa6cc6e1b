/**
 * The arena of a scenario, with one instance of the instrumented core per lane. Restoring a
 * snapshot copies only dirty blocks, which makes thousands of schedules cheap.
 */

import { WORKSPACE_BYTES } from '../../src/base/frameLimit.js';
import { W } from '../../src/redis/engine/workspace.js';
import { Arena, type ArenaOptions } from '../../src/store/arena.js';
import { workspacesAt } from '../../src/store/geometry.js';
import { HASH_KEY } from '../support/rig.js';
import { Fiber, STACK_BYTES } from './fiber.js';

const WASM_PAGE_BYTES = 65_536;
const DIRTY_SHIFT = 10;

/** Called before each memory access of `lane`. */
export type LaneAccessHook = (
  lane: number,
  address: number,
  bytes: number,
  writes: boolean,
) => void;

export class World {
  readonly fibers: readonly Fiber[];
  readonly bytes: Uint8Array;
  readonly words: Uint32Array;
  readonly longs: BigUint64Array;
  readonly lanes: number;
  readonly feedBytes: number;
  /** Keys that the setup chose by their placement in the table. */
  readonly keys: string[] = [];
  /** End of the memory shared by all lanes. The inboxes and outboxes follow it. */
  readonly sharedEnd: number;
  /** The access hook; a no-op during setup. */
  onPoint: LaneAccessHook = () => undefined;
  readonly #dirty: Uint8Array;
  #start: Uint8Array = new Uint8Array(0);
  #feeds: Uint8Array[] = [];

  constructor(module: WebAssembly.Module, options: Partial<ArenaOptions> & { lanes: number }) {
    const arena = Arena.create({
      memoryBytes: 600_000,
      segmentBytes: 4096,
      maxValueBytes: 16_384,
      hashKey: HASH_KEY,
      build: 'release',
      ...options,
    });
    const { lanes, feedBytes } = arena.geometry;
    const pages = Math.ceil(workspacesAt(arena.geometry) / WASM_PAGE_BYTES);
    const arenaBytes = pages * WASM_PAGE_BYTES;
    const all = pages + Math.ceil((lanes * STACK_BYTES) / WASM_PAGE_BYTES);
    // The workspaces come last and are not watched: they are private, and the explorer has tables
    // as large as `bytes`.
    const initial = all + (lanes * WORKSPACE_BYTES) / WASM_PAGE_BYTES;
    const memory = new WebAssembly.Memory({ initial, maximum: initial, shared: true });
    this.lanes = lanes;
    this.feedBytes = feedBytes;
    this.bytes = new Uint8Array(memory.buffer, 0, all * WASM_PAGE_BYTES);
    this.words = new Uint32Array(memory.buffer);
    this.longs = new BigUint64Array(memory.buffer);
    this.fibers = Array.from(
      { length: lanes },
      (_, lane) =>
        new Fiber(module, memory, arenaBytes + lane * STACK_BYTES, (address, bytes, writes) =>
          this.#point(lane, address, bytes, writes === 1),
        ),
    );
    const buffersWord = arena.constant('H_BUFFERS_AT') >> 2;
    this.sharedEnd = new Uint32Array(arena.handle.memory.buffer)[buffersWord] ?? 0;
    this.bytes.set(new Uint8Array(arena.handle.memory.buffer, 0, this.sharedEnd));
    this.#dirty = new Uint8Array((this.sharedEnd >> DIRTY_SHIFT) + 1);
    this.words[arena.constant('H_WORKSPACES_AT') >> 2] = this.bytes.length;
    // Each spin is a scheduling point.
    this.words[arena.constant('H_LOCK_SPINS') >> 2] = 2;
    this.fibers.forEach((fiber, lane) => {
      fiber.exports.attach(lane);
      const workspace = fiber.exports.attachWorkspace();
      this.words[(workspace + W.ARENAS) >> 2] = 1;
      for (const limit of [W.COMMAND_BYTES_MAX, W.STAGING_BYTES_MAX])
        this.words[(workspace + limit) >> 2] = arena.geometry.maxFrameBytes;
    });
  }

  /** The value of a constant that the core exports. */
  constant(name: string): number {
    return this.first.constant(name);
  }

  get first(): Fiber {
    return this.fibers[0] as Fiber;
  }

  /** The word at the offset `W.…` of a lane's workspace. */
  workspaceWord(lane: number, offset: number): number {
    return this.words[(this.bytes.length + lane * WORKSPACE_BYTES + offset) >> 2] ?? 0;
  }

  /** The lane's feed ring. */
  feedRing(lane: number): Uint8Array {
    const at = this.first.exports.feedAt(lane) >>> 0;
    return this.bytes.subarray(at, at + this.feedBytes);
  }

  #point(lane: number, address: number, bytes: number, writes: boolean): void {
    const from = address >>> 0;
    if (from >= this.bytes.length) return;
    if (writes && from < this.sharedEnd) {
      const last = (from + bytes - 1) >> DIRTY_SHIFT;
      for (let block = from >> DIRTY_SHIFT; block <= last; block++) this.#dirty[block] = 1;
    }
    this.onPoint(lane, from, bytes, writes);
  }

  /** Runs a task in which no access is a scheduling point. */
  withoutSwitches(task: () => void): void {
    const { onPoint } = this;
    this.onPoint = () => undefined;
    try {
      task();
    } finally {
      this.onPoint = onPoint;
    }
  }

  /** Saves the current state for `restore`. */
  snapshot(): void {
    this.#start = this.bytes.slice(0, this.sharedEnd);
    this.#feeds = this.fibers.map((_, lane) => this.feedRing(lane).slice());
    this.#dirty.fill(0);
    for (const fiber of this.fibers) fiber.snapshot();
  }

  /** Restores the last snapshot. */
  restore(): void {
    for (let page = 0; page < this.#dirty.length; page++) {
      if (this.#dirty[page] === 0) continue;
      const from = page << DIRTY_SHIFT;
      this.bytes.set(this.#start.subarray(from, from + (1 << DIRTY_SHIFT)), from);
      this.#dirty[page] = 0;
    }
    if (this.feedBytes > 0) this.#feeds.forEach((ring, lane) => void this.feedRing(lane).set(ring));
    for (const fiber of this.fibers) fiber.reset();
  }
}
