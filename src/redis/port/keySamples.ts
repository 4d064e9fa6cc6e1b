/** The keys of a connection's commands that are kept for the hot keys and for the slow log. */
import { copyInto } from '../../base/byteRanges.js';
import { storedKey } from '../../base/databases.js';
import type { HotKeys } from '../../pipeline/hotKeys.js';
import { SAMPLED_KEY_BYTES, type SampledKey, sampledKey } from '../../pipeline/sampledKey.js';
import type { RecordedCommand } from './recordedCommand.js';

const NO_BYTES = new Uint8Array(0);

function sampleOf(database: number, name: Uint8Array): SampledKey {
  const stored = storedKey(database, name.subarray(0, SAMPLED_KEY_BYTES));
  return { key: sampledKey(stored, 0, stored.length) };
}

/** A random one of the keys of a batch, whose number is not known before: a reservoir sample. */
export class HotKeySample {
  readonly #hotKeys: HotKeys;
  readonly #weight: number;
  #count = 0;
  #key: SampledKey | undefined;
  #isWrite = false;

  constructor(hotKeys: HotKeys, weight: number) {
    this.#hotKeys = hotKeys;
    this.#weight = weight;
  }

  /** `name` is a random one of `count` further keys. */
  offer(command: RecordedCommand, database: number, name: Uint8Array, count: number): void {
    this.#count += count;
    if (this.#hotKeys.choose(this.#count) >= count) return;
    this.#key = sampleOf(database, name);
    this.#isWrite = command.access === 'write';
  }

  finish(): void {
    if (this.#key !== undefined)
      this.#hotKeys.add(this.#key, this.#isWrite, this.#weight * this.#count);
  }
}

/**
 * The costliest of the commands that have no reply yet, which the slow log names if they are slow.
 * Sizes are compared by their powers of two, so that few commands of a batch have their key copied.
 */
export class CostliestCommand {
  /** 0 if there is none. */
  #cost = 0;
  #database = 0;
  #key = NO_BYTES;
  #keyBytes = 0;

  get key(): SampledKey | undefined {
    if (this.#keyBytes === 0) return undefined;
    return sampleOf(this.#database, this.#key.subarray(0, this.#keyBytes));
  }

  /** Returns whether a command of this size is now the costliest. `keepKey` must then follow. */
  offer(isCheap: boolean, bytes: number): boolean {
    const cost = (isCheap ? 33 : 66) - Math.clz32(bytes);
    if (cost <= this.#cost) return false;
    this.#cost = cost;
    return true;
  }

  keepKey(database: number, bytes: Uint8Array, at: number, end: number): void {
    const length = Math.min(end - at, SAMPLED_KEY_BYTES);
    if (length > this.#key.length) this.#key = new Uint8Array(2 * length);
    this.#database = database;
    this.#keyBytes = copyInto(this.#key, 0, bytes, at, at + length);
  }

  clear(): void {
    this.#cost = 0;
  }
}
