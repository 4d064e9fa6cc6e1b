/** The keys of a connection's commands that are kept for the hot keys and for the slow log. */
import { copyInto } from '../../base/byteRanges.js';
import { storedKey } from '../../base/databases.js';
import type { HotKeys } from '../../pipeline/hotKeys.js';
import { SAMPLED_KEY_BYTES, type SampledKey, sampledKey } from '../../pipeline/sampledKey.js';
import { endOf, spanOf, startOf } from '../../protocol/resp/argumentRanges.js';
import type { CommandBytes } from '../../protocol/resp/call.js';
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

  offer(command: RecordedCommand, args: CommandBytes, database: number): void {
    const keys = command.keysIn(args);
    this.#count += keys.length;
    const index = this.#hotKeys.choose(this.#count);
    if (index >= keys.length) return;
    const n = keys[index] as number;
    this.#key = sampleOf(database, args.bytes.subarray(startOf(args, n), endOf(args, n)));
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

  /** Returns whether the command is now the costliest. */
  offer(command: RecordedCommand, args: CommandBytes, database: number): boolean {
    const cost = (command.isCheap ? 33 : 66) - Math.clz32(spanOf(args));
    if (cost <= this.#cost) return false;
    this.#cost = cost;
    this.#database = database;
    this.#keepKey(args, command.firstKeyIn(args));
    return true;
  }

  #keepKey(args: CommandBytes, n: number): void {
    const at = startOf(args, n);
    const length = n === 0 ? 0 : Math.min(endOf(args, n) - at, SAMPLED_KEY_BYTES);
    if (length > this.#key.length) this.#key = new Uint8Array(2 * length);
    this.#keyBytes = copyInto(this.#key, 0, args.bytes, at, at + length);
  }

  clear(): void {
    this.#cost = 0;
  }
}
