/**
 * Race detection for dynamic partial-order reduction.
 *
 * Preempting a lane before an access matters only if another lane then accesses the same bytes;
 * otherwise the preemption could as well come after it. So for each access, the last conflicting
 * access that another lane made before it stopped is a backtrack point: that lane should be
 * preempted there instead. Each backtrack point reveals the next earlier one, so the search can
 * start from runs without preemptions (Flanagan and Godefroid, "Dynamic partial-order reduction",
 * POPL'05; Coons, Musuvathi and McKinley, "Bounded partial-order reduction", OOPSLA'13). The same
 * applies to killing a lane.
 *
 * Real-time order matters for linearizability, so the end of a call also races with the start of
 * other lanes' earlier calls.
 */
import { ByteMap } from './byteMap.js';

/** A backtrack point: stop lane `stopped` at `tick` and run lane `next`. */
export interface BacktrackPoint {
  readonly tick: number;
  readonly stopped: number;
  readonly next: number;
}

/** An uninterrupted stretch of one lane's execution. */
interface Block {
  /** Log index of its first access. */
  start: number;
  /** The lane that ran next. */
  next: number;
  /** Whether the lane was resumed at the block's first access. */
  resumed: boolean;
  /** Log index of the first access of the last call that started in the block, or -1. */
  call: number;
}

export class RaceDetector {
  readonly backtrackPoints: BacktrackPoint[] = [];
  readonly #blocks: (Block | undefined)[] = [];
  /** Per lane, the log index of the last access and of the last write to each byte. */
  readonly #lastAccess: readonly ByteMap[];
  readonly #lastWrite: readonly ByteMap[];
  readonly #ticks: number[] = [];
  #running = -1;

  constructor(lanes: number, memoryBytes: number) {
    this.#lastAccess = Array.from({ length: lanes }, () => new ByteMap(memoryBytes));
    this.#lastWrite = Array.from({ length: lanes }, () => new ByteMap(memoryBytes));
  }

  reset(): void {
    this.backtrackPoints.length = 0;
    this.#blocks.length = 0;
    this.#ticks.length = 0;
    this.#running = -1;
    for (const indices of [...this.#lastAccess, ...this.#lastWrite]) indices.clear();
  }

  /** Records an access that executes now. `tick` is the time at which the lane reached it. */
  access(lane: number, tick: number, address: number, bytes: number, writes: boolean): void {
    if (lane !== this.#running) this.#switchTo(lane);
    for (let other = 0; other < this.#blocks.length; other++) {
      const block = this.#blocks[other];
      if (other === lane || block === undefined) continue;
      this.#checkRace(lane, block, other, address, bytes, writes);
    }
    const index = this.#ticks.push(tick) - 1;
    const accessed = this.#lastAccess[lane] as ByteMap;
    const written = this.#lastWrite[lane] as ByteMap;
    for (let at = address; at < address + bytes; at++) {
      accessed.set(at, index);
      if (writes) written.set(at, index);
    }
  }

  #switchTo(lane: number): void {
    const before = this.#blocks[this.#running];
    if (before !== undefined) before.next = lane;
    const resumed = this.#blocks[lane] !== undefined;
    this.#blocks[lane] = { start: this.#ticks.length, next: -1, resumed, call: -1 };
    this.#running = lane;
  }

  /** Checks whether an access races with the last block of a stopped lane. */
  #checkRace(
    lane: number,
    block: Block,
    other: number,
    address: number,
    bytes: number,
    writes: boolean,
  ): void {
    const indices = writes ? this.#lastAccess[other] : this.#lastWrite[other];
    let last = -1;
    for (let at = address; at < address + bytes; at++) {
      last = Math.max(last, indices?.get(at) ?? -1);
    }
    this.#add(lane, block, other, last);
  }

  #add(lane: number, block: Block, stopped: number, index: number): void {
    if (index < block.start || (block.resumed && index === block.start)) return;
    const tick = this.#ticks[index] ?? 0;
    for (const next of new Set([block.next, lane])) {
      this.backtrackPoints.push({ tick, stopped, next });
    }
  }

  /** Records that a call starts with the next access of `lane`. */
  onCallStart(lane: number): void {
    if (lane !== this.#running) this.#switchTo(lane);
    const block = this.#blocks[lane];
    if (block !== undefined) block.call = this.#ticks.length;
  }

  /** Records that a call of `lane` has completed. */
  onCallEnd(lane: number): void {
    this.#blocks.forEach((block, other) => {
      if (other !== lane && block !== undefined && block.call >= 0) {
        this.#add(lane, block, other, block.call);
      }
    });
  }
}
