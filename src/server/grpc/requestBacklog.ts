/**
 * The bytes of a request stream that has stopped reading. A client may send a whole window of them,
 * in frames of one small message each. As chunks of their own they would take many times their
 * size, so they are packed into blocks until the stream reads again.
 */

export const BLOCK_BYTES = 16 * 1024;

export class RequestBacklog {
  readonly #blocks: Buffer[] = [];
  /** The used part of the last block. */
  #lastBytes = BLOCK_BYTES;

  get memoryBytes(): number {
    return this.#blocks.length * BLOCK_BYTES;
  }

  add(chunk: Buffer): void {
    for (let at = 0; at < chunk.length; ) {
      if (this.#lastBytes === BLOCK_BYTES) {
        this.#blocks.push(Buffer.allocUnsafeSlow(BLOCK_BYTES));
        this.#lastBytes = 0;
      }
      const copied = chunk.copy(this.#blocks.at(-1) as Buffer, this.#lastBytes, at);
      this.#lastBytes += copied;
      at += copied;
    }
  }

  /** Removes the oldest block. */
  take(): Buffer | undefined {
    const block = this.#blocks.shift();
    if (this.#blocks.length > 0) return block;
    const usedBytes = this.#lastBytes;
    this.#lastBytes = BLOCK_BYTES;
    return block?.subarray(0, usedBytes);
  }
}
