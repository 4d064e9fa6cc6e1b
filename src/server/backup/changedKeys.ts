/** The keys that the backup of a durable database has to copy again (`pointInTimeCopy.ts`). */
import { asBuffer } from '../../base/asBuffer.js';
import { copyInto } from '../../base/byteRanges.js';
import { higherVersion } from '../../base/databases.js';
import { u16At } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';

/** A key as Latin-1, and the version of its latest known change, or 0 if it has not changed. */
export type Change = readonly [key: string, version: bigint];

const MAX_BYTES = 32 * 1024 * 1024;
/** Approximate cost of an entry of the map, excluding the key's characters. */
const ENTRY_BYTES = 96;
const MAX_COPIED_BYTES = 16 * 1024 * 1024;

export class ChangedKeys {
  /** Why changes are unknown from now on. */
  failure: string | undefined;
  readonly #versions = new Map<string, bigint>();
  #bytes = 0;
  /** The keys in the backup, each behind its length, because a clear does not name its keys. */
  #copied: FrameWriter | undefined = new FrameWriter();
  /** The version of a clear that `takeCleared` has not seen, or 0. */
  #clearVersion = 0n;

  get size(): number {
    return this.#versions.size;
  }

  /** The used share of the memory for them. */
  get fullness(): number {
    return this.#bytes / MAX_BYTES;
  }

  get hasClear(): boolean {
    return this.#clearVersion !== 0n;
  }

  list(): Change[] {
    return [...this.#versions];
  }

  has(key: string): boolean {
    return this.#versions.has(key);
  }

  add(key: string, version: bigint): void {
    if (this.failure !== undefined) return;
    const known = this.#versions.get(key);
    if (known === undefined) this.#bytes += key.length + ENTRY_BYTES;
    if (known === undefined || known < version) this.#versions.set(key, version);
    if (this.#bytes <= MAX_BYTES) return;
    this.failure = 'its keys change faster than the backup is read';
    this.reset();
  }

  reset(): void {
    this.#versions.clear();
    this.#bytes = 0;
  }

  /** Removes a key that has just been read, and returns the version of its latest change. */
  take([key, version]: Change): bigint {
    const known = this.#versions.get(key) ?? 0n;
    if (this.#versions.delete(key)) this.#bytes -= key.length + ENTRY_BYTES;
    return higherVersion(version, known);
  }

  onCopied(bytes: Uint8Array, at: number, end: number): void {
    const copied = this.#copied;
    if (copied === undefined || copied.at + 2 + end - at > MAX_COPIED_BYTES) {
      this.#copied = undefined;
      return;
    }
    copied.u16(end - at);
    const to = copied.extend(end - at);
    copyInto(copied.bytes, to, bytes, at, end);
  }

  onClear(version: bigint): void {
    this.#clearVersion = higherVersion(version, this.#clearVersion);
  }

  /** After a clear, all keys in the backup count as changed by it. */
  *takeCleared(): Generator<Change> {
    const version = this.#clearVersion;
    if (version === 0n) return;
    const keys = this.#copied && asBuffer(this.#copied.frame());
    if (keys === undefined) throw new Error('it was cleared, and had too many keys to undo them');
    this.#clearVersion = 0n;
    this.#copied = new FrameWriter();
    for (let at = 0, end = 0; at < keys.length; at = end) {
      end = at + 2 + u16At(keys, at);
      yield [keys.toString('latin1', at + 2, end), version];
    }
  }
}
