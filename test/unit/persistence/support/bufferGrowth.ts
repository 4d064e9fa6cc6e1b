/** Watches how many bytes of buffers wait for the collector. */
export class BufferGrowth {
  /** The most that there were beyond the least: what other tests left may go meanwhile. */
  bytes = 0;
  #leastBytes = Number.POSITIVE_INFINITY;

  /** Takes one reading. */
  look(): void {
    const { arrayBuffers } = process.memoryUsage();
    this.#leastBytes = Math.min(this.#leastBytes, arrayBuffers);
    this.bytes = Math.max(this.bytes, arrayBuffers - this.#leastBytes);
  }
}
