import { asBuffer } from '../../base/asBuffer.js';
import { viewOf } from '../../protocol/bytes.js';
import { ROWS } from './commandTable.js';
import type { KeyspaceCommand } from './redisCommand.js';

/**
 * An EVAL or its like, in the core's table of arguments (`assembly/redis/parser.ts`), of which the
 * first is the name. It is valid until the next command runs.
 */
export class Script {
  command = ROWS[0] as KeyspaceCommand;
  /** From the cache, in place of the first argument. It recurs and never changes. */
  source: Buffer | undefined;
  count = 0;
  /** Argument `n` is `bytes[at(n), end(n))`. */
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly #memory: Int32Array;
  readonly #bytesAt: number;
  #table = 0;

  /** The table is in the same memory as `bytes`, and has positions in that. */
  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    this.#memory = new Int32Array(bytes.buffer);
    this.#bytesAt = bytes.byteOffset | 0;
  }

  select(row: number, tableAt: number, count: number): this {
    this.command = ROWS[row] as KeyspaceCommand;
    this.#table = tableAt >>> 2;
    this.count = count;
    return this;
  }

  at(n: number): number {
    return ((this.#memory[this.#table + 4 * n] as number) - this.#bytesAt) | 0;
  }

  end(n: number): number {
    return this.at(n) + (this.#memory[this.#table + 4 * n + 1] as number);
  }

  /** A view on an argument. */
  buffer(n: number): Buffer {
    return asBuffer(this.bytes.subarray(this.at(n), this.end(n)));
  }
}
