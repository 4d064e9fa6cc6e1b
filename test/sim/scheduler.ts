/** The discrete-event scheduler that drives virtual time. */

/** A scheduled event. `task` is undefined once it is cancelled. */
export interface ScheduledEvent {
  readonly atMs: number;
  /** Breaks ties between events at the same time. */
  readonly sequence: number;
  task: (() => void) | undefined;
}

/** V8 limits only its heap, so the buffers of a run that never ends could fill the machine. */
const MAX_PROCESS_BYTES = 6 * 2 ** 30;
const EVENTS_PER_CHECK = 2 ** 14;

function isEarlier(a: ScheduledEvent, b: ScheduledEvent): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.sequence < b.sequence);
}

/** A virtual clock and a min-heap of events. */
export class Scheduler {
  readonly #heap: ScheduledEvent[] = [];
  #nowMs = 0;
  #count = 0;

  /** Virtual milliseconds since the start. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** Number of events scheduled so far. */
  get count(): number {
    return this.#count;
  }

  /** Schedules `task` at `atMs`, or now if that time has passed. */
  at(atMs: number, task: () => void): ScheduledEvent {
    if (++this.#count % EVENTS_PER_CHECK === 0 && process.memoryUsage.rss() > MAX_PROCESS_BYTES)
      throw new Error('the simulation has taken too much memory, and may never end');
    const entry: ScheduledEvent = {
      atMs: Math.max(atMs, this.#nowMs),
      sequence: this.#count,
      task,
    };
    this.#push(entry);
    return entry;
  }

  /** Runs all events up to `untilMs` and advances the clock to it. */
  run(untilMs: number): void {
    for (;;) {
      const [next] = this.#heap;
      if (next === undefined || next.atMs > untilMs) break;
      this.#runNext();
    }
    this.#nowMs = Math.max(this.#nowMs, untilMs);
  }

  /** Runs the next `count` events, even if further ones are due at the same time. */
  runEvents(count: number): void {
    for (let n = 0; n < count && this.#heap.length > 0; n++) this.#runNext();
  }

  #runNext(): void {
    const next = this.#heap[0] as ScheduledEvent;
    this.#pop();
    this.#nowMs = next.atMs;
    next.task?.();
  }

  #push(entry: ScheduledEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(entry);
    while (at > 0) {
      const parentIndex = (at - 1) >> 1;
      const parent = heap[parentIndex] as ScheduledEvent;
      if (!isEarlier(entry, parent)) break;
      heap[at] = parent;
      at = parentIndex;
    }
    heap[at] = entry;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop() as ScheduledEvent;
    const { length } = heap;
    if (length === 0) return;
    let at = 0;
    for (;;) {
      let childIndex = 2 * at + 1;
      if (childIndex >= length) break;
      const right = childIndex + 1;
      if (
        right < length &&
        isEarlier(heap[right] as ScheduledEvent, heap[childIndex] as ScheduledEvent)
      )
        childIndex = right;
      const child = heap[childIndex] as ScheduledEvent;
      if (!isEarlier(child, last)) break;
      heap[at] = child;
      at = childIndex;
    }
    heap[at] = last;
  }
}
