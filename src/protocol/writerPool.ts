/**
 * Reuses the writers of large values. A new buffer costs several times as much as filling it: it is
 * zeroed, takes page faults, and makes V8 collect its whole heap sooner.
 *
 * The spare writers are held weakly, so they are freed like garbage once a load has ended.
 */
import type { FrameWriter } from './frameWriter.js';

/** A larger buffer is rare, so it gets its exact size and is not kept. */
const MAX_CAPACITY = 2 * 1024 * 1024;

interface Spares<Writer> {
  /** The capacity that was released last comes last. */
  readonly byCapacity: Map<number, Writer[]>;
  bytes: number;
}

/** Rounds up to one of four sizes between two powers of two. */
function capacityFor(bytes: number): number {
  const step = 1 << Math.max(0, 29 - Math.clz32(bytes));
  return bytes > MAX_CAPACITY ? bytes : Math.ceil(bytes / step) * step;
}

export class WriterPool<Writer extends FrameWriter> {
  /** The most memory that the spare writers may have together. */
  maxSpareBytes = MAX_CAPACITY;
  readonly #create: (capacity: number) => Writer;
  #spares: WeakRef<Spares<Writer>> | undefined;

  constructor(create: (capacity: number) => Writer) {
    this.#create = create;
  }

  /** Returns an empty writer with room for `bytes`, and for at most a quarter more. */
  take(bytes: number): Writer {
    const capacity = capacityFor(bytes);
    const spares = this.#spares?.deref();
    const writer = spares?.byCapacity.get(capacity)?.pop();
    if (spares === undefined || writer === undefined) return this.#create(capacity);
    spares.bytes -= capacity;
    return writer;
  }

  /** Nothing may use the writer or a view of its bytes afterwards. */
  release(writer: Writer): void {
    const capacity = writer.bytes.length;
    if (capacity > MAX_CAPACITY || capacity !== capacityFor(capacity)) return;
    let spares = this.#spares?.deref();
    if (spares === undefined) {
      spares = { byCapacity: new Map(), bytes: 0 };
      this.#spares = new WeakRef(spares);
    }
    const { byCapacity } = spares;
    const writers = byCapacity.get(capacity) ?? [];
    writer.clear();
    writers.push(writer);
    byCapacity.delete(capacity);
    byCapacity.set(capacity, writers);
    spares.bytes += capacity;
    if (spares.bytes <= this.maxSpareBytes) return;
    // The sizes of an earlier load make room for those of this one.
    for (const [size, unused] of byCapacity)
      while (spares.bytes > this.maxSpareBytes && unused.pop()) spares.bytes -= size;
  }
}
