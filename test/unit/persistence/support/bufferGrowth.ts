/** Measures the growth of ArrayBuffer memory that awaits garbage collection. */
export class BufferGrowth {
  /** Peak above the lowest sample, since garbage from other tests may be collected meanwhile. */
  bytes = 0;
  #minBytes = Number.POSITIVE_INFINITY;

  sample(): void {
    const { arrayBuffers } = process.memoryUsage();
    this.#minBytes = Math.min(this.#minBytes, arrayBuffers);
    this.bytes = Math.max(this.bytes, arrayBuffers - this.#minBytes);
  }
}
