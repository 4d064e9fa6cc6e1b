/**
 * Maps each byte address to a number, with O(1) `clear`. Every run looks up every byte it accesses,
 * and a `Map` dominated the run time.
 */
export class ByteMap {
  readonly #values: Int32Array;
  /** A value is valid only if it was set in the current generation. */
  readonly #generations: Uint32Array;
  #generation = 1;

  constructor(memoryBytes: number) {
    this.#values = new Int32Array(memoryBytes);
    this.#generations = new Uint32Array(memoryBytes);
  }

  /** The value for an address, or -1 if it has none. */
  get(address: number): number {
    return this.#generations[address] === this.#generation ? (this.#values[address] as number) : -1;
  }

  set(address: number, value: number): void {
    this.#generations[address] = this.#generation;
    this.#values[address] = value;
  }

  clear(): void {
    this.#generation++;
  }
}
