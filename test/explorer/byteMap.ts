/**
 * A number for each byte of a memory, forgotten all at once. Every run of a scenario asks this for
 * every byte it touches, and with a `Map` that was most of what a run cost.
 */
export class ByteMap {
  readonly #values: Int32Array;
  /** A value counts if it was set in the present round. */
  readonly #rounds: Uint32Array;
  #round = 1;

  constructor(memoryBytes: number) {
    this.#values = new Int32Array(memoryBytes);
    this.#rounds = new Uint32Array(memoryBytes);
  }

  /** The number of a byte; -1 if it has none. */
  get(address: number): number {
    return this.#rounds[address] === this.#round ? (this.#values[address] as number) : -1;
  }

  set(address: number, value: number): void {
    this.#rounds[address] = this.#round;
    this.#values[address] = value;
  }

  clear(): void {
    this.#round++;
  }
}
